//! Serves one file to one confined program, by the oldest form of the Network Block Device protocol.
//! That has no negotiation, so all that root reads from the program is a request of fixed length.
//!
//! ```text
//! server   "NBDMAGIC"  GREETING  size:64  flags:32  124 zeros
//! client   REQUEST  flags:16  command:16  cookie:64  offset:64  length:32  [the data of a write]
//! server   REPLY  error:32  cookie:64  [the data of a read]
//! ```

use crate::system::blocks;
use rustix::fs::OFlags;
use std::fs::File;
use std::io::{self, Read, Write};
use std::net::Shutdown;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::os::unix::net::UnixStream;
use std::path::Path;

const GREETING: u64 = 0x4202_8186_1253;
const REQUEST: u32 = 0x2560_9513;
const REPLY: u32 = 0x6744_6698;

const HAS_FLAGS: u32 = 1;
const READ_ONLY: u32 = 2;

const READ: u16 = 0;
const WRITE: u16 = 1;

const SECTOR_BYTES: u64 = 512;

/// A longer request is served in pieces, so the program cannot choose how much memory we take.
const PIECE_BYTES: u64 = 4 << 20;

/// The bytes of a file that the program gets.
pub(super) struct Export {
    file: File,
    bytes: Range<u64>,
    /// The end of the file when it was opened. Behind it, the program reads `filler`.
    end_of_data: u64,
    filler: u8,
    is_writable: bool,
}

struct NbdRequest {
    command: u16,
    cookie: [u8; 8],
    /// In the file.
    bytes: Range<u64>,
}

impl Export {
    /// The file is followed by `padding` bytes that are not zero.
    pub(super) fn to_read(path: &Path, padding: u64) -> io::Result<Export> {
        let file = blocks::open(path, OFlags::RDONLY | OFlags::NONBLOCK)?;
        let end_of_data = file.metadata()?.len();
        Ok(Export {
            file,
            // QEMU would wait for the rest of a last sector that is incomplete.
            bytes: 0..(end_of_data + padding).next_multiple_of(SECTOR_BYTES),
            end_of_data,
            filler: if padding == 0 { 0 } else { u8::MAX },
            is_writable: false,
        })
    }

    pub(super) fn to_write(path: &Path, bytes: Range<u64>) -> io::Result<Export> {
        Ok(Export {
            file: blocks::open(path, OFlags::WRONLY)?,
            end_of_data: bytes.end,
            bytes,
            filler: 0,
            is_writable: true,
        })
    }

    /// Serves until the program leaves or breaks a rule, and syncs what it has written. An error
    /// is one of the file. The program reports its own.
    pub(super) fn serve(&self, socket: &UnixStream) -> io::Result<()> {
        let served = self.answer_requests(socket);
        // The program must not wait for an answer.
        let _ = socket.shutdown(Shutdown::Both);
        served?;
        if self.is_writable {
            self.file.sync_data()?;
        }
        Ok(())
    }

    fn answer_requests(&self, mut socket: &UnixStream) -> io::Result<()> {
        if socket.write_all(&self.greeting()).is_err() {
            return Ok(());
        }
        let mut memory = Vec::new();
        let buffer = blocks::aligned(&mut memory, PIECE_BYTES as usize);
        while let Some(request) = self.next_request(socket) {
            let reply = [&REPLY.to_be_bytes()[..], &[0; 4], &request.cookie].concat();
            let is_heard = match (request.command, self.is_writable) {
                (READ, false) => {
                    socket.write_all(&reply).is_ok() && self.send(request.bytes, buffer, socket)?
                }
                (WRITE, true) => {
                    self.receive(request.bytes, buffer, socket)? && socket.write_all(&reply).is_ok()
                }
                _ => false,
            };
            if !is_heard {
                break;
            }
        }
        Ok(())
    }

    fn greeting(&self) -> Vec<u8> {
        let size = self.bytes.end - self.bytes.start;
        let flags = if self.is_writable {
            HAS_FLAGS
        } else {
            HAS_FLAGS | READ_ONLY
        };
        let mut greeting = b"NBDMAGIC".to_vec();
        greeting.extend(GREETING.to_be_bytes());
        greeting.extend(size.to_be_bytes());
        greeting.extend(flags.to_be_bytes());
        greeting.extend([0; 124]);
        greeting
    }

    /// `None` at the end, and for a request that is malformed or reaches beyond the export.
    fn next_request(&self, mut socket: &UnixStream) -> Option<NbdRequest> {
        let mut header = [0; 28];
        socket.read_exact(&mut header).ok()?;
        let offset = u64::from_be_bytes(*header[16..].first_chunk()?);
        let length = u32::from_be_bytes(*header[24..].first_chunk()?);
        let start = self.bytes.start.checked_add(offset)?;
        let request = NbdRequest {
            command: u16::from_be_bytes(*header[6..].first_chunk()?),
            cookie: *header[8..].first_chunk()?,
            bytes: start..start.checked_add(length.into())?,
        };
        let is_valid = header[..4] == REQUEST.to_be_bytes() && request.bytes.end <= self.bytes.end;
        is_valid.then_some(request)
    }

    /// False: the program has left.
    fn send(&self, bytes: Range<u64>, buffer: &mut [u8], mut to: &UnixStream) -> io::Result<bool> {
        for (offset, length) in pieces(bytes) {
            let in_file = self.end_of_data.saturating_sub(offset).min(length as u64);
            let (data, padding) = buffer[..length].split_at_mut(in_file as usize);
            self.file.read_exact_at(data, offset)?;
            padding.fill(self.filler);
            if to.write_all(&buffer[..length]).is_err() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// False: the program has left.
    fn receive(
        &self,
        bytes: Range<u64>,
        buffer: &mut [u8],
        mut from: &UnixStream,
    ) -> io::Result<bool> {
        for (offset, length) in pieces(bytes) {
            if from.read_exact(&mut buffer[..length]).is_err() {
                return Ok(false);
            }
            self.file.write_all_at(&buffer[..length], offset)?;
        }
        Ok(true)
    }
}

/// The offset and the length of each.
fn pieces(bytes: Range<u64>) -> impl Iterator<Item = (u64, usize)> {
    let end = bytes.end;
    let offsets = bytes.step_by(PIECE_BYTES as usize);
    offsets.map(move |offset| (offset, PIECE_BYTES.min(end - offset) as usize))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    fn request(command: u16, offset: u64, length: u32, data: &[u8]) -> Vec<u8> {
        let mut bytes = REQUEST.to_be_bytes().to_vec();
        bytes.extend([0, 0]);
        bytes.extend(command.to_be_bytes());
        bytes.extend(b"a cookie");
        bytes.extend(offset.to_be_bytes());
        bytes.extend(length.to_be_bytes());
        bytes.extend(data);
        bytes
    }

    /// What the server answers after its greeting.
    fn answer(export: &Export, requests: &[u8]) -> Vec<u8> {
        let (ours, mut theirs) = UnixStream::pair().unwrap();
        theirs.write_all(requests).unwrap();
        theirs.shutdown(Shutdown::Write).unwrap();
        export.serve(&ours).unwrap();
        let mut answer = Vec::new();
        theirs.read_to_end(&mut answer).unwrap();
        answer.split_off(152)
    }

    #[test]
    fn a_program_writes_only_its_own_bytes() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, "0123456789").unwrap();
        let export = Export::to_write(file.path(), 2..6).unwrap();
        assert_eq!(answer(&export, &request(WRITE, 1, 3, b"abc")).len(), 16);
        for refused in [
            request(WRITE, 2, 3, b"xyz"),
            request(WRITE, u64::MAX - 1, 3, b"xyz"),
            request(READ, 0, 1, b""),
            request(WRITE, 0, 1, b"xx")[1..].to_vec(),
        ] {
            assert_eq!(answer(&export, &refused), b"");
        }
        assert_eq!(fs::read(&file).unwrap(), b"012abc6789");
    }

    #[test]
    fn a_source_is_only_read_up_to_a_whole_sector() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, "0123456789").unwrap();
        let export = Export::to_read(file.path(), 0).unwrap();
        assert!(answer(&export, &request(READ, 7, 3, b"")).ends_with(b"a cookie789"));
        assert!(answer(&export, &request(READ, 8, 3, b"")).ends_with(b"a cookie89\0"));
        assert_eq!(answer(&export, &request(READ, 510, 3, b"")), b"");
        assert_eq!(answer(&export, &request(WRITE, 0, 1, b"x")), b"");
        assert_eq!(fs::read(&file).unwrap(), b"0123456789");

        let padded = Export::to_read(file.path(), 600).unwrap();
        assert!(answer(&padded, &request(READ, 8, 3, b"")).ends_with(b"a cookie89\xff"));
        assert!(answer(&padded, &request(READ, 600, 1, b"")).ends_with(b"a cookie\xff"));
    }
}
