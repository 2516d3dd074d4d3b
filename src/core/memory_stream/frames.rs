//! Frames: the pieces in which the memory stream goes over the wire.
//!
//! A frame has a header of four little-endian 32-bit words, and a payload:
//!
//! 1. the length of the payload;
//! 2. the length of the content, at most [`MAX_FRAME_CONTENT`]. If the payload is shorter, it is
//!    the content as one LZ4 block, and otherwise the content itself. With the highest bit set, the
//!    payload is a frame of zstd;
//! 3. the CRC-32 of all content from the beginning of the stream, so that a frame that is missing
//!    or repeated is noticed as well;
//! 4. the CRC-32 of these three words. With a damaged length the target would wait for bytes that
//!    never come, while the domU is suspended.
//!
//! The *content* is the bytes of the stream, and the *payload* is what is sent for them.
//!
//! LZ4's own frame format is not used. It has no check of a block's length, and checks the order of
//! the blocks only at the end of the stream. By then `xl` would have started the domU.

use crc32fast::Hasher;
use std::io::{self, Read};
use thiserror::Error;
use xen_drbd_lz4 as lz4;
use zstd_safe::{CCtx, DCtx};

/// The most content of a frame, in bytes. Larger frames compress no better.
pub const MAX_FRAME_CONTENT: usize = 128 * 1024;

const HEADER_SIZE: usize = 16;

/// The bit of the header's second word that marks zstd. A version that does not know it refuses the
/// frame as too large.
const IS_ZSTD: u32 = 1 << 31;

/// The level of zstd. Higher levels save a few percent, and no longer fill a link of 1 Gbit/s.
const ZSTD_LEVEL: i32 = 1;

/// How the content of a frame is compressed. The order is from the weakest to the strongest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Packing {
    /// Not at all.
    Plain,
    /// LZ4, the faster of the two methods.
    Lz4,
    /// zstd. Its output is a quarter smaller than that of LZ4, and it costs the two ends together
    /// 50% more work.
    Zstd,
}

/// Why a frame cannot be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum BadFrame {
    #[error("the memory stream ends in the middle of a frame")]
    Truncated,
    #[error("a frame of the memory stream is too large")]
    TooLarge,
    #[error("a frame of the memory stream is damaged")]
    Damaged,
}

/// The header of a frame, without its own checksum.
struct FrameHeader {
    /// The length of the payload, in bytes.
    payload: usize,
    /// The length of the content, in bytes.
    content: usize,
    is_zstd: bool,
    /// The CRC-32 of the stream's content, up to the end of this frame.
    checksum: u32,
}

impl FrameHeader {
    fn bytes(&self) -> [u8; HEADER_SIZE] {
        let flag = if self.is_zstd { IS_ZSTD } else { 0 };
        let mut bytes = [0; HEADER_SIZE];
        bytes[0..4].copy_from_slice(&(self.payload as u32).to_le_bytes());
        bytes[4..8].copy_from_slice(&(self.content as u32 | flag).to_le_bytes());
        bytes[8..12].copy_from_slice(&self.checksum.to_le_bytes());
        let own_checksum = crc32fast::hash(&bytes[..12]);
        bytes[12..].copy_from_slice(&own_checksum.to_le_bytes());
        bytes
    }

    fn parse(bytes: &[u8; HEADER_SIZE]) -> Result<FrameHeader, BadFrame> {
        let word = |at: usize| u32::from_le_bytes(std::array::from_fn(|n| bytes[at + n]));
        let header = FrameHeader {
            payload: word(0) as usize,
            content: (word(4) & !IS_ZSTD) as usize,
            is_zstd: word(4) & IS_ZSTD != 0,
            checksum: word(8),
        };
        // Encoding the header again checks its own checksum.
        if header.bytes() != *bytes || header.payload == 0 {
            return Err(BadFrame::Damaged);
        }
        if header.content > MAX_FRAME_CONTENT || header.payload > header.content {
            return Err(BadFrame::TooLarge);
        }
        Ok(header)
    }
}

/// The content of one frame: up to [`MAX_FRAME_CONTENT`] bytes of the stream.
pub(crate) struct Piece {
    /// Room for a header, and then the content. So a plain frame is built here without a copy.
    bytes: Vec<u8>,
    length: usize,
}

impl Default for Piece {
    fn default() -> Piece {
        Piece {
            bytes: vec![0; HEADER_SIZE + MAX_FRAME_CONTENT],
            length: 0,
        }
    }
}

impl Piece {
    /// Where to put new content. [`Piece::set_length`] then says how much it is.
    pub(crate) fn buffer_mut(&mut self) -> &mut [u8] {
        &mut self.bytes[HEADER_SIZE..]
    }

    pub(crate) fn set_length(&mut self, length: usize) {
        self.length = length;
    }

    pub(crate) fn content(&self) -> &[u8] {
        &self.bytes[HEADER_SIZE..HEADER_SIZE + self.length]
    }
}

/// Makes the frames of one stream.
pub struct FrameEncoder {
    checksum: Hasher,
    /// Where a compressed frame is built: room for a header, and then the payload.
    compressed: Vec<u8>,
    zstd: CCtx<'static>,
}

impl Default for FrameEncoder {
    fn default() -> FrameEncoder {
        FrameEncoder {
            checksum: Hasher::new(),
            compressed: vec![0; HEADER_SIZE + lz4::room_for(MAX_FRAME_CONTENT)],
            zstd: CCtx::create(),
        }
    }
}

impl FrameEncoder {
    /// Like [`FrameEncoder::encode_in_place`], with copies of the content and of the frame.
    pub fn encode(&mut self, content: &[u8], packing: Packing) -> Vec<u8> {
        let mut piece = Piece::default();
        piece.buffer_mut()[..content.len()].copy_from_slice(content);
        piece.set_length(content.len());
        self.encode_in_place(&mut piece, packing).to_vec()
    }

    /// The next frame, of a piece that is not empty. The content stays as it is if compressing does
    /// not make it shorter.
    pub(crate) fn encode_in_place<'a>(
        &'a mut self,
        piece: &'a mut Piece,
        packing: Packing,
    ) -> &'a [u8] {
        let (content, length) = (piece.content(), piece.length);
        self.checksum.update(content);
        let room = &mut self.compressed[HEADER_SIZE..];
        let compressed_length = match packing {
            Packing::Plain => None,
            Packing::Lz4 => lz4::compress(content, room),
            Packing::Zstd => self.zstd.compress(room, content, ZSTD_LEVEL).ok(),
        };
        let payload_length = compressed_length.unwrap_or(length).min(length);
        let is_compressed = payload_length < length;
        let header = FrameHeader {
            payload: payload_length,
            content: length,
            is_zstd: packing == Packing::Zstd && is_compressed,
            checksum: self.checksum.clone().finalize(),
        };
        let frame = if is_compressed {
            &mut self.compressed
        } else {
            &mut piece.bytes
        };
        frame[..HEADER_SIZE].copy_from_slice(&header.bytes());
        &frame[..HEADER_SIZE + payload_length]
    }
}

/// Reads and checks the frames of one stream.
///
/// It needs one buffer of [`MAX_FRAME_CONTENT`] bytes and the tables of zstd, whatever it reads.
/// zstd unpacks straight into the piece. So it needs no buffer of its own for recent output (its
/// *window*), whose size the sender could choose.
pub struct FrameDecoder<R> {
    from: R,
    checksum: Hasher,
    payload: Vec<u8>,
    zstd: DCtx<'static>,
}

impl<R: Read> FrameDecoder<R> {
    pub fn new(from: R) -> FrameDecoder<R> {
        FrameDecoder {
            from,
            checksum: Hasher::new(),
            payload: vec![0; MAX_FRAME_CONTENT],
            zstd: DCtx::create(),
        }
    }

    /// Fills the piece with the checked content of the next frame. `None` at the end of the stream.
    /// It never waits for a byte beyond that frame.
    pub(crate) fn decode(&mut self, mut piece: Piece) -> Result<Option<Piece>, BadFrame> {
        let truncated = |_: io::Error| BadFrame::Truncated;
        let mut header = [0; HEADER_SIZE];
        // The stream may end before the first byte of a header, but nowhere else. An error in
        // reading that byte counts as the end too.
        let (first, rest) = header.split_at_mut(1);
        if self.from.read_exact(first).is_err() {
            return Ok(None);
        }
        self.from.read_exact(rest).map_err(truncated)?;
        let header = FrameHeader::parse(&header)?;

        piece.set_length(header.content);
        let content = &mut piece.buffer_mut()[..header.content];
        if header.payload == header.content {
            self.from.read_exact(content).map_err(truncated)?;
        } else {
            let payload = &mut self.payload[..header.payload];
            self.from.read_exact(payload).map_err(truncated)?;
            let unpacked = if header.is_zstd {
                self.zstd.decompress(content, payload).ok()
            } else {
                lz4::decompress(payload, content)
            };
            if unpacked != Some(header.content) {
                return Err(BadFrame::Damaged);
            }
        }
        self.checksum.update(content);
        if self.checksum.clone().finalize() != header.checksum {
            return Err(BadFrame::Damaged);
        }
        Ok(Some(piece))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::rngs::SmallRng;
    use rand::{RngExt, SeedableRng};

    const COMPRESSED: [Packing; 2] = [Packing::Lz4, Packing::Zstd];

    /// Runs of zeros, of text and of noise.
    fn memory(rng: &mut SmallRng, length: usize) -> Vec<u8> {
        let mut bytes = Vec::new();
        while bytes.len() < length {
            let run = rng.random_range(1..=length.div_ceil(3));
            match rng.random_range(0..3) {
                0 => bytes.resize(bytes.len() + run, 0),
                1 => bytes.extend(b"root:x:0:0:".iter().cycle().take(run)),
                _ => bytes.extend((0..run).map(|_| rng.random::<u8>())),
            }
        }
        bytes.truncate(length);
        bytes
    }

    /// The frames of pieces of any size, each packed in any way.
    fn frames(rng: &mut SmallRng, mut rest: &[u8]) -> Vec<Vec<u8>> {
        let mut encoder = FrameEncoder::default();
        let mut frames = Vec::new();
        while !rest.is_empty() {
            let most = [1, 40, 700, MAX_FRAME_CONTENT][rng.random_range(0..4)];
            let (piece, later) = rest.split_at(rng.random_range(1..=most).min(rest.len()));
            let packing = [Packing::Plain, Packing::Lz4, Packing::Zstd][rng.random_range(0..3)];
            frames.push(encoder.encode(piece, packing));
            rest = later;
        }
        frames
    }

    /// What xl would get, and how the stream ends.
    fn decoded(wire: impl Read) -> (Vec<u8>, Result<(), BadFrame>) {
        let mut decoder = FrameDecoder::new(wire);
        let mut all = Vec::new();
        loop {
            match decoder.decode(Piece::default()) {
                Ok(Some(piece)) => all.extend(piece.content()),
                Ok(None) => return (all, Ok(())),
                Err(bad) => return (all, Err(bad)),
            }
        }
    }

    /// Delivers a few bytes at a time.
    struct Trickle<'a>(&'a [u8], SmallRng);

    impl Read for Trickle<'_> {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            let most = self.1.random_range(1..50).min(buffer.len());
            self.0.read(&mut buffer[..most])
        }
    }

    #[test]
    fn what_is_decoded_is_what_was_encoded_however_it_arrives() {
        for seed in 0..40 {
            let mut rng = SmallRng::seed_from_u64(seed);
            let sent = memory(&mut rng, 1 << (seed % 20));
            let wire = frames(&mut rng, &sent).concat();
            assert!(decoded(Trickle(&wire, rng)) == (sent, Ok(())), "{seed}");
        }
    }

    #[test]
    fn a_frame_is_delivered_without_reading_past_it() {
        let mut encoder = FrameEncoder::default();
        let mut wire = encoder.encode(&[7; 500], Packing::Lz4);
        wire.extend(b"later");
        let mut rest = wire.as_slice();
        let mut decoder = FrameDecoder::new(&mut rest);
        let piece = decoder.decode(Piece::default()).unwrap().unwrap();
        assert_eq!(piece.content(), [7; 500]);
        assert_eq!(rest, b"later");
    }

    #[test]
    fn empty_pages_shrink_and_noise_grows_by_the_header_only() {
        let mut rng = SmallRng::seed_from_u64(1);
        let noise: Vec<u8> = (0..MAX_FRAME_CONTENT).map(|_| rng.random()).collect();
        let mut encoder = FrameEncoder::default();
        for packing in COMPRESSED {
            assert_eq!(
                encoder.encode(&noise, packing).len(),
                HEADER_SIZE + MAX_FRAME_CONTENT
            );
            assert!(
                encoder.encode(&[0; MAX_FRAME_CONTENT], packing).len() < MAX_FRAME_CONTENT / 100
            );
        }
        let plain = encoder.encode(&[0; MAX_FRAME_CONTENT], Packing::Plain);
        assert_eq!(plain.len(), HEADER_SIZE + MAX_FRAME_CONTENT);
    }

    #[test]
    fn a_stream_that_ends_anywhere_yields_its_whole_frames() {
        let mut rng = SmallRng::seed_from_u64(2);
        let sent = memory(&mut rng, 900);
        let mut encoder = FrameEncoder::default();
        let (mut wire, mut ends) = (Vec::new(), vec![0]);
        for (number, piece) in sent.chunks(100).enumerate() {
            wire.extend(encoder.encode(piece, COMPRESSED[number % 2]));
            ends.push(wire.len());
        }
        for cut in 0..=wire.len() {
            let whole = ends.partition_point(|end| *end <= cut) - 1;
            let (content, end) = decoded(&wire[..cut]);
            assert_eq!(content, sent[..100 * whole], "cut at {cut}");
            assert_eq!(
                end.err(),
                (ends[whole] < cut).then_some(BadFrame::Truncated)
            );
        }
    }

    #[test]
    fn no_flipped_bit_reaches_xl() {
        let mut rng = SmallRng::seed_from_u64(3);
        let mut sent = memory(&mut rng, 300);
        let mut wire = Vec::new();
        let mut encoder = FrameEncoder::default();
        for packing in [Packing::Plain, Packing::Lz4, Packing::Zstd] {
            let frame = encoder.encode(&sent, packing);
            assert_eq!(frame.len() < sent.len(), packing != Packing::Plain);
            wire.extend(frame);
        }
        sent = sent.repeat(3);
        for bit in 0..wire.len() * 8 {
            let mut wire = wire.clone();
            wire[bit / 8] ^= 1 << (bit % 8);
            // Another offset into a run of zeros gives the same content.
            match decoded(wire.as_slice()) {
                (content, Ok(())) => assert_eq!(content, sent, "bit {bit}"),
                (content, Err(bad)) => {
                    assert!(sent.starts_with(&content), "bit {bit}");
                    assert_eq!(bad, BadFrame::Damaged, "bit {bit}");
                }
            }
        }
    }

    #[test]
    fn a_missing_or_repeated_frame_is_damage() {
        let mut encoder = FrameEncoder::default();
        let frames = [b"a", b"b", b"c"].map(|piece| encoder.encode(piece, Packing::Lz4));
        for order in [[0, 2], [0, 0]] {
            let wire = order.map(|n| frames[n].clone()).concat();
            let expected = (b"a".to_vec(), Err(BadFrame::Damaged));
            assert_eq!(decoded(wire.as_slice()), expected);
        }
    }

    #[test]
    fn lengths_are_refused_before_any_payload_is_read() {
        let most = u32::MAX as usize;
        for (payload, content, bad) in [
            (most, most, BadFrame::TooLarge),
            (10, MAX_FRAME_CONTENT + 1, BadFrame::TooLarge),
            (MAX_FRAME_CONTENT + 1, MAX_FRAME_CONTENT, BadFrame::TooLarge),
            (0, 0, BadFrame::Damaged),
            (0, 10, BadFrame::Damaged),
        ] {
            for is_zstd in [false, true] {
                let header = FrameHeader {
                    payload,
                    content,
                    is_zstd,
                    checksum: 0,
                };
                assert_eq!(decoded(&header.bytes()[..]), (vec![], Err(bad)));
            }
        }
    }

    #[test]
    fn a_block_that_unpacks_to_another_length_is_damage() {
        for (length, content) in [(2000, 1999), (2000, 2001), (16 << 20, MAX_FRAME_CONTENT)] {
            let mut by_zstd = vec![0; MAX_FRAME_CONTENT];
            let used = zstd_safe::compress(&mut by_zstd[..], &vec![0; length], 1).unwrap();
            let mut by_lz4 = vec![0; lz4::room_for(length)];
            let block = lz4::compress(&vec![0; length], &mut by_lz4).unwrap();
            for (payload, is_zstd) in [(&by_lz4[..block], false), (&by_zstd[..used], true)] {
                let header = FrameHeader {
                    payload: payload.len(),
                    content,
                    is_zstd,
                    checksum: crc32fast::hash(&vec![0; content]),
                };
                let wire = [&header.bytes()[..], payload].concat();
                assert_eq!(decoded(wire.as_slice()), (vec![], Err(BadFrame::Damaged)));
            }
        }
    }

    #[test]
    fn a_frame_of_zstd_that_asks_for_a_large_window_gets_none() {
        // The magic, a window of 1 GiB, and a last block of 100 times the byte 7 (RFC 8878).
        let payload = b"\x28\xb5\x2f\xfd\0\xa0\x23\x03\0\x07";
        let header = FrameHeader {
            payload: payload.len(),
            content: 100,
            is_zstd: true,
            checksum: crc32fast::hash(&[7; 100]),
        };
        let wire = [&header.bytes()[..], payload].concat();
        let mut decoder = FrameDecoder::new(wire.as_slice());
        let piece = decoder.decode(Piece::default()).unwrap().unwrap();
        assert_eq!(piece.content(), [7; 100]);
        assert!(decoder.zstd.sizeof() < 1 << 20);
    }

    #[test]
    fn a_plain_stream_is_no_frame() {
        let plain = crate::core::memory_stream::stream::example(100);
        assert_eq!(decoded(plain.as_slice()), (vec![], Err(BadFrame::Damaged)));
    }

    /// Other versions must read what this one writes.
    #[test]
    fn the_format_stays() {
        let mut encoder = FrameEncoder::default();
        let frame = encoder.encode(b"123456789", Packing::Lz4);
        assert_eq!(frame[..12], *b"\x09\0\0\0\x09\0\0\0\x26\x39\xf4\xcb");
        assert_eq!(frame[12..16], crc32fast::hash(&frame[..12]).to_le_bytes());
        assert_eq!(frame[16..], *b"123456789");
        let frame = encoder.encode(&[7; 500], Packing::Lz4);
        assert_eq!(frame[4..8], *b"\xf4\x01\0\0");
        let frame = encoder.encode(&[7; 500], Packing::Zstd);
        assert_eq!(frame[4..8], *b"\xf4\x01\0\x80");
        assert_eq!(frame[16..20], *b"\x28\xb5\x2f\xfd");
    }
}
