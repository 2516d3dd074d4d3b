//! Finds the rounds and the end of the memory stream that one `xl` sends to another.
//!
//! The *relay* is the code that passes this stream on. It feeds the bytes to a [`StreamParser`],
//! which reads only the headers and skips the bodies. The parser tells which round is being sent,
//! and gives a [`StreamMark`] before the last byte, so that the relay can hold that byte back.
//!
//! `xl` begins with a header of its own (`xl.h`, `struct save_file_header`: 32 bytes magic, then
//! byte order, two words of flags and the length of the config that follows). Then comes libxl's
//! stream, version 2 since Xen 4.6: a header and records, one of which is followed by libxc's own
//! headers and records (`docs/specs/libxl-migration-stream`, `libxc-migration-stream`). The domU is
//! suspended before the last pages are written; its disks are attached after libxl's END has been
//! read (`libxl_create.c`).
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

/// The bytes with which a batch of pages begins: their count, and the number of the first.
const BATCH_HEADER: u64 = 16;
/// `MAX_BATCH_SIZE`. Only the last batch of a round has fewer pages.
const FULL_BATCH: u64 = 1024;
/// A page and its number.
const PAGE_ENTRY: u64 = 4096 + 8;
/// The mask for a page's number. The bits above it are the page's type.
const PAGE_NUMBER: u64 = (1 << 52) - 1;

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
    part: StreamPart,
    header: Vec<u8>,
    /// Bytes left of the body of a record, which are not inspected.
    body_left: u64,
    round: CopyRound,
    /// The number of the first page in the latest batch. It begins at `u64::MAX`, so that the first
    /// batch starts a round like any whose page numbers start again.
    batch_start: u64,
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
    /// None: a mark was given, and the rest of the stream is not read.
    Over,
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
            batch_start: u64::MAX,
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

    /// Notes that `count` bytes of the body were passed on without being fed.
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
            let skipped = self.body_left.min((bytes.len() - at) as u64);
            self.body_left -= skipped;
            at += skipped as usize;
            if self.body_left > 0 || at == bytes.len() {
                continue;
            }
            self.header.push(bytes[at]);
            at += 1;
            if self.header.len() < self.part.length() {
                continue;
            }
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

    /// Counts the rounds by the page numbers, which ascend within a round.
    fn count_rounds(&mut self, header: &[u8]) {
        let CopyRound::Pages { number, bytes } = &mut self.round else {
            return;
        };
        if let (StreamPart::PageBatch(length), Some(first)) = (self.part, header.last_chunk()) {
            let page = u64::from_le_bytes(*first) & PAGE_NUMBER;
            // A new round begins when the page numbers start again, or after a short batch.
            if page <= self.batch_start || self.ends_round {
                (*number, *bytes) = (number.saturating_add(1), 0);
            }
            *bytes += length;
            self.batch_start = page;
            let count = header
                .first_chunk()
                .map_or(0, |word| u32::from_le_bytes(*word));
            let count = u64::from(count);
            // Only the last batch of a round is short. Its count is not believed if the record is
            // too long for so many pages. The 8 bytes are the count itself and its padding.
            let is_count_plausible = length <= 8 + count * PAGE_ENTRY;
            self.ends_round = count < FULL_BATCH && is_count_plausible;
        } else if *number > 0 && !header.starts_with(&LIBXC_PAGE_DATA.to_le_bytes()) {
            // Other records come before the first page, and after the last. The pages have begun
            // (`number` is not 0), so all of them are sent.
            self.round = CopyRound::AllPagesSent;
        }
    }
}

impl StreamPart {
    /// The length of this header in bytes.
    fn length(self) -> usize {
        match self {
            StreamPart::SaveFile => 48,
            StreamPart::Libxl | StreamPart::LibxcDomain => 16,
            StreamPart::LibxcImage => 24,
            StreamPart::PageBatch(_) => BATCH_HEADER as usize,
            StreamPart::LibxlRecord | StreamPart::LibxcRecord | StreamPart::Over => 8,
        }
    }

    /// The next header, and the length of the body before it. `None`: this is not a known header.
    fn next_part(self, header: &[u8]) -> Option<(StreamPart, u64)> {
        // The 32-bit word at an offset, in either byte order.
        let word = |at: usize| header.get(at..)?.first_chunk().copied();
        let little = |at| word(at).map(u32::from_le_bytes);
        let big = |at| word(at).map(u32::from_be_bytes);
        match self {
            StreamPart::SaveFile => {
                let (byte_order_at, mandatory_flags_at, config_length_at) = (32, 36, 44);
                let known = header.starts_with(MAGIC)
                    && little(byte_order_at)? == BYTE_ORDER
                    && little(mandatory_flags_at)? & STREAM_V2 != 0;
                known.then_some((StreamPart::Libxl, u64::from(little(config_length_at)?)))
            }
            // The magic, the version and the options. No option may be set: bit 0 means big-endian,
            // bit 1 a converted legacy stream, which ends differently.
            StreamPart::Libxl => (header.starts_with(b"LibxlFmt") && big(8)? == 2 && big(12)? == 0)
                .then_some((StreamPart::LibxlRecord, 0)),
            // The header of a record has its type, and then the length of its body.
            StreamPart::LibxlRecord => match little(0)? {
                LIBXL_END => (little(4)? == 0).then_some((StreamPart::Over, 0)),
                LIBXC_CONTEXT => Some((StreamPart::LibxcImage, padded(little(4)?))),
                // From Remus or COLO, whose streams do not end like that of a migration.
                LIBXL_CHECKPOINT_END => None,
                _ => Some((StreamPart::LibxlRecord, padded(little(4)?))),
            },
            // A marker, the magic, the version and the options.
            StreamPart::LibxcImage => {
                let known = header[..8] == [0xff; 8]
                    && &header[8..12] == b"XENF"
                    && matches!(big(12)?, 2 | 3);
                let little_endian = header[16..18] == [0, 0];
                (known && little_endian).then_some((StreamPart::LibxcDomain, 0))
            }
            StreamPart::LibxcDomain => Some((StreamPart::LibxcRecord, 0)),
            StreamPart::LibxcRecord => match (little(0)?, padded(little(4)?)) {
                (LIBXC_END, body) => Some((StreamPart::LibxlRecord, body)),
                (LIBXC_PAGE_DATA, body @ BATCH_HEADER..) => Some((StreamPart::PageBatch(body), 0)),
                (_, body) => Some((StreamPart::LibxcRecord, body)),
            },
            StreamPart::PageBatch(body) => Some((StreamPart::LibxcRecord, body - BATCH_HEADER)),
            StreamPart::Over => None,
        }
    }
}

/// The length of a body with its padding to eight bytes.
fn padded(length: u32) -> u64 {
    u64::from(length).next_multiple_of(8)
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
