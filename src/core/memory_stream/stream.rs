//! Finds the rounds and the end of the memory stream that one `xl` sends to another.
//!
//! The *relay* is the code that passes this stream on. It feeds the bytes to a [`StreamParser`],
//! which reads only the headers and skips the bodies. The parser tells which round is being sent,
//! and gives a [`StreamMark`] before the last byte.
//!
//! The relay can hold that byte back. At that moment the domU is suspended on the source, because
//! that happens before the last pages are written. And it has no disks on the target yet, because
//! libxl attaches them only after it has read its END record (`libxl_create.c`). So the target can
//! still act on the disks, or stop the migration.
//!
//! # The format
//!
//! `xl` begins with a header of its own (`xl.h`, `struct save_file_header`), and the domU's config.
//! Then comes libxl's stream, version 2 since Xen 4.6: a header and records, one of which is
//! followed by libxc's own headers and records (`docs/specs/libxl-migration-stream`,
//! `libxc-migration-stream`).
//!
//! In the words of [`StreamPart`], where a *batch* is a record with pages of memory:
//!
//! ```text
//! SaveFile, Libxl, LibxlRecord (LIBXC_CONTEXT),
//!     LibxcImage, LibxcDomain, LibxcRecord + PageBatch, ..., LibxcRecord (LIBXC_END),
//! LibxlRecord, ..., LibxlRecord (LIBXL_END)
//! ```

/// `savefileheader_magic`, 32 bytes.
const MAGIC: &[u8; 32] = b"Xen saved domain, xl format\n \0 \r";
/// `SAVEFILE_BYTEORDER_VALUE`, as a little-endian host writes it.
const BYTE_ORDER: u32 = 0x0102_0304;
/// `XL_MANDATORY_FLAG_STREAMv2`.
const STREAM_V2: u32 = 2;

// The types of the records that matter here.
const LIBXL_END: u32 = 0;
const LIBXC_CONTEXT: u32 = 1;
const LIBXL_CHECKPOINT_END: u32 = 4;
const LIBXC_END: u32 = 0;
const LIBXC_PAGE_DATA: u32 = 1;

/// The length of a [`PageBatchHeader`] in the stream.
const BATCH_HEADER: u64 = 16;
/// The bytes of a batch before its first entry: the count of its pages, and padding.
const BATCH_COUNT_BYTES: u64 = 8;
/// `MAX_BATCH_SIZE`. Only the last batch of a round has fewer pages.
const FULL_BATCH: u64 = 1024;
/// The most bytes that one page takes in a batch: its content, and its entry.
const BYTES_PER_PAGE: u64 = 4096 + 8;
/// The bits of an entry that hold the frame number. Those above them have the page's type.
const FRAME_MASK: u64 = (1 << 52) - 1;

/// A place in the stream at which the relay stops.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StreamMark {
    /// The format is unknown. There are no more marks after this one.
    UnknownFormat,
    /// The next byte is the last of the stream.
    Complete,
}

/// How far the copy of the memory is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CopyRound {
    /// `number` is 1 for the whole memory, and counts on with each copy of what has changed. It is
    /// 0 before the first page, and in a stream of an unknown format. `bytes`: of this round so
    /// far.
    Pages { number: u32, bytes: u64 },
    /// All pages are sent, so the domU is suspended.
    AllPagesSent,
}

/// The position in the stream. Only the header that is being read is kept in memory.
#[derive(Debug)]
pub struct StreamParser {
    /// The header that comes next, or is being read.
    part: StreamPart,
    /// The bytes of that header that have been read so far.
    header: Vec<u8>,
    /// Bytes left of the body of a record, which are not inspected.
    body_left: u64,
    round: CopyRound,
    /// The frame number of the first page in the latest batch. It begins at `u64::MAX`, so that the
    /// first batch starts a round like any other whose frame numbers start again.
    first_frame: u64,
    /// The latest batch is the last of its round.
    ends_round: bool,
}

/// The header that comes next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum StreamPart {
    SaveFile,
    Libxl,
    LibxlRecord,
    LibxcImage,
    LibxcDomain,
    LibxcRecord,
    /// The start of a batch, inside a record whose body has so many bytes.
    PageBatch(u64),
    /// No header comes any more: a mark was given, and the rest of the stream is not read.
    Over,
}

/// The start of the body of a batch. The body has the count of its pages (4 bytes), padding (4
/// bytes), an *entry* of 8 bytes for each page, and then the contents of the pages. An entry has
/// the *frame number* of its page, which is the position in the guest's memory.
struct PageBatchHeader {
    page_count: u64,
    /// The frame number in the first entry.
    first_frame: u64,
}

impl Default for StreamParser {
    fn default() -> Self {
        StreamParser {
            part: StreamPart::SaveFile,
            header: Vec::new(),
            body_left: 0,
            round: CopyRound::Pages {
                number: 0,
                bytes: 0,
            },
            first_frame: u64::MAX,
            ends_round: false,
        }
    }
}

impl StreamParser {
    pub fn round(&self) -> CopyRound {
        self.round
    }

    /// How many bytes of the round are still to come, once its last batch has begun. That batch is
    /// known by being short, so this stays `None` in a round that ends with a full one.
    pub(crate) fn rest_of_round(&self) -> Option<u64> {
        (self.ends_round && self.round != CopyRound::AllPagesSent).then_some(self.body_left)
    }

    /// How many bytes come before the next header. They need not be fed.
    pub fn bytes_until_header(&self) -> u64 {
        match self.part {
            StreamPart::Over => u64::MAX,
            _ => self.body_left,
        }
    }

    /// Records that `count` bytes of the body were passed on without being fed.
    pub fn skip(&mut self, count: u64) {
        self.body_left = self.body_left.saturating_sub(count);
    }

    /// Reads the next bytes of the stream, and returns how many of them the relay may pass on. If
    /// there is a mark, the relay handles it first, and then feeds the rest again.
    pub fn feed(&mut self, bytes: &[u8]) -> (usize, Option<StreamMark>) {
        let mut at = 0;
        while at < bytes.len() {
            if self.part == StreamPart::Over {
                return (bytes.len(), None);
            }
            // Skip what is left of the previous body.
            let skipped = self.body_left.min((bytes.len() - at) as u64);
            self.body_left -= skipped;
            at += skipped as usize;
            if self.body_left > 0 || at == bytes.len() {
                continue;
            }
            // Collect the next header, one byte at a time.
            self.header.push(bytes[at]);
            at += 1;
            if self.header.len() < self.part.length() {
                continue;
            }
            // The header is complete. At a mark, its last byte is not passed on yet.
            let header = std::mem::take(&mut self.header);
            self.count_rounds(&header);
            match self.part.next_part(&header) {
                Some((StreamPart::Over, _)) => {
                    self.part = StreamPart::Over;
                    return (at - 1, Some(StreamMark::Complete));
                }
                Some((next, body)) => (self.part, self.body_left) = (next, body),
                None => {
                    self.part = StreamPart::Over;
                    return (at - 1, Some(StreamMark::UnknownFormat));
                }
            }
        }
        (at, None)
    }

    /// Updates the round from a complete header.
    fn count_rounds(&mut self, header: &[u8]) {
        match self.part {
            StreamPart::PageBatch(body_length) => {
                if let Some(batch) = PageBatchHeader::parse(header) {
                    self.count_batch(&batch, body_length);
                }
            }
            // libxc's other records come before the first batch and after the last, but not between
            // two batches.
            StreamPart::LibxcRecord => {
                let have_pages_begun = matches!(self.round, CopyRound::Pages { number: 1.., .. });
                let is_batch = little_endian_word(header, 0) == Some(LIBXC_PAGE_DATA);
                if have_pages_begun && !is_batch {
                    self.round = CopyRound::AllPagesSent;
                }
            }
            _ => {}
        }
    }

    /// Adds a batch to the current round, or begins a new round with it.
    fn count_batch(&mut self, batch: &PageBatchHeader, body_length: u64) {
        let CopyRound::Pages { number, bytes } = &mut self.round else {
            return;
        };
        // The frame numbers ascend within a round. So a new round begins when they start again, or
        // after a batch that has ended the previous round.
        if batch.first_frame <= self.first_frame || self.ends_round {
            *number = number.saturating_add(1);
            *bytes = 0;
        }
        *bytes += body_length;
        self.first_frame = batch.first_frame;
        self.ends_round = batch.is_short(body_length);
    }
}

impl PageBatchHeader {
    fn parse(header: &[u8]) -> Option<PageBatchHeader> {
        let first_entry: &[u8; 8] = header.get(BATCH_COUNT_BYTES as usize..)?.first_chunk()?;
        Some(PageBatchHeader {
            page_count: u64::from(little_endian_word(header, 0)?),
            first_frame: u64::from_le_bytes(*first_entry) & FRAME_MASK,
        })
    }

    /// Whether the batch has fewer pages than a full one, and so is the last of its round. A body
    /// that is longer than so many pages could fill contradicts the count, which is not believed
    /// then.
    fn is_short(&self, body_length: u64) -> bool {
        let longest_body = BATCH_COUNT_BYTES + self.page_count * BYTES_PER_PAGE;
        self.page_count < FULL_BATCH && body_length <= longest_body
    }
}

impl StreamPart {
    /// The length of this header in bytes.
    fn length(self) -> usize {
        match self {
            // The magic of 32 bytes, and four words.
            StreamPart::SaveFile => 48,
            StreamPart::Libxl | StreamPart::LibxcDomain => 16,
            StreamPart::LibxcImage => 24,
            StreamPart::PageBatch(_) => BATCH_HEADER as usize,
            StreamPart::LibxlRecord | StreamPart::LibxcRecord | StreamPart::Over => 8,
        }
    }

    /// The next header, and the length of the body before it. `None`: this is not a known header.
    fn next_part(self, header: &[u8]) -> Option<(StreamPart, u64)> {
        let little = |at: usize| little_endian_word(header, at);
        let big = |at: usize| big_endian_word(header, at);
        match self {
            StreamPart::SaveFile => {
                let (byte_order_at, mandatory_flags_at, config_length_at) = (32, 36, 44);
                let known = header.starts_with(MAGIC)
                    && little(byte_order_at)? == BYTE_ORDER
                    && little(mandatory_flags_at)? & STREAM_V2 != 0;
                known.then_some((StreamPart::Libxl, u64::from(little(config_length_at)?)))
            }
            StreamPart::Libxl => {
                let (version_at, options_at) = (8, 12);
                // No option may be set: bit 0 means big-endian, and bit 1 a converted legacy
                // stream, which ends differently.
                let known = header.starts_with(b"LibxlFmt")
                    && big(version_at)? == 2
                    && big(options_at)? == 0;
                known.then_some((StreamPart::LibxlRecord, 0))
            }
            StreamPart::LibxlRecord => match record_header(header)? {
                (LIBXL_END, body) => (body == 0).then_some((StreamPart::Over, 0)),
                (LIBXC_CONTEXT, body) => Some((StreamPart::LibxcImage, body)),
                // From Remus or COLO, whose streams do not end like that of a migration.
                (LIBXL_CHECKPOINT_END, _) => None,
                (_, body) => Some((StreamPart::LibxlRecord, body)),
            },
            StreamPart::LibxcImage => {
                let (marker, magic, options) = (&header[..8], &header[8..12], &header[16..18]);
                let version_at = 12;
                let known =
                    marker == [0xff; 8] && magic == b"XENF" && matches!(big(version_at)?, 2 | 3);
                // The only option, bit 0, means big-endian.
                let is_little_endian = options == [0, 0];
                (known && is_little_endian).then_some((StreamPart::LibxcDomain, 0))
            }
            StreamPart::LibxcDomain => Some((StreamPart::LibxcRecord, 0)),
            StreamPart::LibxcRecord => match record_header(header)? {
                (LIBXC_END, body) => Some((StreamPart::LibxlRecord, body)),
                // A batch is read a little further, for its `PageBatchHeader`.
                (LIBXC_PAGE_DATA, body @ BATCH_HEADER..) => Some((StreamPart::PageBatch(body), 0)),
                (_, body) => Some((StreamPart::LibxcRecord, body)),
            },
            StreamPart::PageBatch(body) => Some((StreamPart::LibxcRecord, body - BATCH_HEADER)),
            StreamPart::Over => None,
        }
    }
}

/// The type of a record of libxl or libxc, and the length of its body with the padding to eight
/// bytes.
fn record_header(header: &[u8]) -> Option<(u32, u64)> {
    let record_type = little_endian_word(header, 0)?;
    let length = little_endian_word(header, 4)?;
    Some((record_type, u64::from(length).next_multiple_of(8)))
}

/// The 32-bit word at an offset. Only the `Libxl` and `LibxcImage` headers are big-endian.
fn big_endian_word(header: &[u8], at: usize) -> Option<u32> {
    let word: &[u8; 4] = header.get(at..)?.first_chunk()?;
    Some(u32::from_be_bytes(*word))
}

fn little_endian_word(header: &[u8], at: usize) -> Option<u32> {
    let word: &[u8; 4] = header.get(at..)?.first_chunk()?;
    Some(u32::from_le_bytes(*word))
}

/// A stream as Xen 4.17 writes it, with `memory` bytes of zeros, which look like END records.
#[cfg(test)]
pub(crate) fn example(memory: usize) -> Vec<u8> {
    example_of(&[vec![0; memory]])
}

/// An example of a stream with these bodies of page records.
#[cfg(test)]
pub(crate) fn example_of(batches: &[Vec<u8>]) -> Vec<u8> {
    let record = |kind: u32, body: &[u8]| {
        let mut bytes = [kind.to_le_bytes(), (body.len() as u32).to_le_bytes()].concat();
        bytes.extend(body);
        bytes.resize(bytes.len().next_multiple_of(8), 0);
        bytes
    };
    let mut bytes = MAGIC.to_vec();
    for word in [BYTE_ORDER, 3, 0, 13] {
        bytes.extend(word.to_le_bytes());
    }
    bytes.extend(b"{ \"c_info\": 1");
    bytes.extend(b"LibxlFmt\0\0\0\x02\0\0\0\0");
    bytes.extend(record(LIBXC_CONTEXT, b""));
    bytes.extend([0xff; 8]);
    bytes.extend(b"XENF\0\0\0\x03\0\0\0\0\0\0\0\0");
    bytes.extend([2, 0, 0, 0, 12, 0, 0, 0, 4, 0, 0, 0, 17, 0, 0, 0]);
    for batch in batches {
        bytes.extend(record(LIBXC_PAGE_DATA, batch));
    }
    bytes.extend(record(9, b"hvm context"));
    bytes.extend(record(LIBXC_END, b""));
    bytes.extend(record(2, b"emulator"));
    bytes.extend(record(LIBXL_END, b""));
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stream() -> Vec<u8> {
        example(4099)
    }

    /// Feeds the stream in pieces, and returns the first mark and its position.
    fn marked(bytes: &[u8], piece: usize) -> Option<(usize, StreamMark)> {
        let mut stream = StreamParser::default();
        let mut passed = 0;
        for chunk in bytes.chunks(piece) {
            let (count, mark) = stream.feed(chunk);
            passed += count;
            if let Some(mark) = mark {
                assert_eq!(stream.feed(&chunk[count..]), (chunk.len() - count, None));
                return Some((passed, mark));
            }
            assert_eq!(count, chunk.len());
        }
        None
    }

    #[test]
    fn the_last_byte_is_held_back_for_any_size_of_the_pieces() {
        let mut bytes = stream();
        let whole = bytes.len();
        bytes.extend(b"domain is yours, you are cleared to unpause");
        for piece in [1, 2, 3, 7, 8, 4096, 1 << 20] {
            assert_eq!(
                marked(&bytes, piece),
                Some((whole - 1, StreamMark::Complete)),
                "in pieces of {piece}"
            );
        }
    }

    #[test]
    fn a_stream_that_is_cut_off_is_never_complete() {
        let bytes = stream();
        for cut in 0..bytes.len() {
            assert_eq!(marked(&bytes[..cut], 64), None, "cut at {cut}");
        }
    }

    #[test]
    fn a_round_begins_where_the_pages_start_over() {
        let page_table = 1 << 60;
        let batch = |first: u64| [[0, 4, 0, 0, 0, 0, 0, 0], first.to_le_bytes(), [9; 8]].concat();
        let bytes = example_of(&[0, 1024 | page_table, 2048, 7, 3000, 3000].map(batch));
        let mut stream = StreamParser::default();
        let mut rounds = Vec::new();
        for byte in bytes {
            stream.feed(&[byte]);
            rounds.push(stream.round());
        }
        rounds.dedup();
        let pages = [(0, 0), (1, 24), (1, 48), (1, 72), (2, 24), (2, 48), (3, 24)];
        let pages = pages.map(|(number, bytes)| CopyRound::Pages { number, bytes });
        assert_eq!(rounds, [&pages[..], &[CopyRound::AllPagesSent]].concat());
    }

    #[test]
    fn a_round_ends_with_a_batch_that_is_not_full() {
        let batch = |first: u64| [1, first].map(u64::to_le_bytes).concat();
        let batches = [7, 8, 9].map(|first| [batch(first), vec![0; 4096]].concat());
        let bytes = example_of(&batches);
        let mut stream = StreamParser::default();
        stream.feed(&bytes[..bytes.len() - 1000]);
        assert!(matches!(stream.round(), CopyRound::Pages { number: 3, .. }));
        assert_eq!(stream.rest_of_round(), Some(1000 - 56));
    }

    #[test]
    fn other_formats_are_unknown() {
        let with = |at: usize, byte: u8| {
            let mut bytes = stream();
            bytes[at] = byte;
            marked(&bytes, 4096).map(|(_, mark)| mark)
        };
        let libxl = 48 + 13;
        for (what, at, byte) in [
            ("another magic", 0, b'x'),
            ("another byte order", 32, 1),
            ("the form before Xen 4.6", 36, 1),
            ("another libxl version", libxl + 11, 3),
            ("big-endian", libxl + 15, 1),
            ("another libxc version", libxl + 24 + 15, 9),
            ("a checkpoint", libxl + 16, 4),
        ] {
            assert_eq!(with(at, byte), Some(StreamMark::UnknownFormat), "{what}");
        }
    }

    #[test]
    fn damaged_streams_do_not_panic() {
        use crate::core::property::{check, damage, damaged};
        use proptest::prelude::any;

        let inputs = (damage(any::<u8>()), 1..=5000_usize);
        check(2000, inputs, |(damage, piece)| {
            let bytes = damaged(&stream(), &damage);
            if let Some((passed, _)) = marked(&bytes, piece) {
                assert!(passed < bytes.len());
            }
        });
    }
}
