//! The direction from the source to xl: the guest's memory, and then the permission to run the domU
//! here.
//!
//! The stream consists of headers, each followed by a *body*. Only the headers are read, to find
//! the stages at which the gate has to be asked. The kernel moves the bodies from one pipe to the
//! other (splice(2)).

use super::Gate;
use crate::core::memory_stream::stream::{StreamMark, StreamParser};
use crate::system::{Flow, StreamStage};
use rustix::event::PollFlags;
use rustix::io::Errno;
use rustix::pipe::{SpliceFlags, fcntl_setpipe_size, splice};
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::process::ChildStdin;

/// The size of the pipe to xl, and how much is moved at once. A pipe has 64 KiB, so without this
/// either side would wait for the other more often.
const PIPE_SIZE: usize = 1024 * 1024;

/// The most bytes that are read and written at once. A pipe that has room takes that many.
const READ_SIZE: usize = 4096;

/// The memory stream from the source to xl.
pub(super) struct MemoryStream {
    from: File,
    xl: ChildStdin,
    parser: StreamParser,
    progress: StreamProgress,
    room: PipeRoom,
    /// How many bytes have gone to xl.
    pub bytes_to_xl: u64,
}

/// Whether the pipe to xl has room for at least a page. Headers are not written before that is
/// known, because a write that blocks would keep this thread from reading xl's answers.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PipeRoom {
    /// Not checked since the last write.
    Unknown,
    /// There is something to write, and the relay waits for room.
    Awaited,
    /// poll(2) has reported room.
    Available,
}

/// How far the memory stream has come.
#[derive(Clone, Copy, PartialEq, Eq)]
enum StreamProgress {
    /// The memory is being copied. A stream of an unknown format stays in this state.
    Copying,
    /// Only the last byte is missing. xl attaches the disks once it has that byte, so it is held
    /// back until the gate has been asked, which may have to promote them first.
    LastByte,
    /// xl has all of the memory. Next comes the permission to run the domU here.
    AwaitingPermission,
    /// The permission has begun to arrive.
    Permitted,
}

impl MemoryStream {
    pub(super) fn new(from: File, xl: ChildStdin) -> MemoryStream {
        // It also works with a smaller pipe.
        let _ = fcntl_setpipe_size(&xl, PIPE_SIZE);
        MemoryStream {
            from,
            xl,
            parser: StreamParser::default(),
            progress: StreamProgress::Copying,
            room: PipeRoom::Unknown,
            bytes_to_xl: 0,
        }
    }

    /// Whether the relay waits for bytes from the source, and not for room in the pipe to xl.
    pub(super) fn waits_for_source(&self) -> bool {
        self.room != PipeRoom::Awaited
    }

    /// Whether the end of the memory has not been seen yet.
    pub(super) fn is_copying(&self) -> bool {
        self.progress == StreamProgress::Copying
    }

    /// What to wait for next: room in the pipe to xl, or else bytes from the source.
    pub(super) fn poll_target(&self) -> (BorrowedFd<'_>, PollFlags) {
        match self.room {
            PipeRoom::Awaited => (self.xl.as_fd(), PollFlags::OUT),
            PipeRoom::Unknown | PipeRoom::Available => (self.from.as_fd(), PollFlags::IN),
        }
    }

    /// Moves the next part of the stream, once the descriptor of [`MemoryStream::poll_target`] is
    /// ready. Returns [`Flow::Stop`] if the stream ends here.
    pub(super) fn copy(&mut self, gate: &mut Gate<'_>) -> Flow {
        // What was ready is the pipe to xl. The source is polled again before it is read.
        if self.room == PipeRoom::Awaited {
            self.room = PipeRoom::Available;
            return Flow::Continue;
        }
        let body_left = self.parser.bytes_until_header();
        if self.is_copying() && body_left > 0 {
            let max_length =
                usize::try_from(body_left).map_or(PIPE_SIZE, |left| left.min(PIPE_SIZE));
            self.splice_body(max_length, gate)
        } else {
            self.read_and_write(READ_SIZE, gate)
        }
    }

    /// Moves at most `max_length` bytes of a body to xl, if possible without reading them.
    fn splice_body(&mut self, max_length: usize, gate: &mut Gate<'_>) -> Flow {
        let flags = SpliceFlags::MOVE | SpliceFlags::NONBLOCK;
        match splice(&self.from, None, &self.xl, None, max_length, flags) {
            Ok(0) => Flow::Stop,
            Ok(count) => {
                self.room = PipeRoom::Unknown;
                self.parser.skip(count as u64);
                self.bytes_to_xl += count as u64;
                Flow::Continue
            }
            Err(Errno::INTR) => Flow::Continue,
            // There is something to move, so the pipe to xl is full.
            Err(Errno::AGAIN) => {
                self.room = PipeRoom::Awaited;
                Flow::Continue
            }
            // The kernel cannot splice from this kind of input.
            Err(Errno::INVAL) => self.read_and_write(max_length.min(READ_SIZE), gate),
            Err(_) => Flow::Stop,
        }
    }

    /// Reads at most `max_length` bytes and writes them to xl. If it is not known that the pipe to
    /// xl has room, this only has the relay wait for that, and a later call does the work.
    fn read_and_write(&mut self, max_length: usize, gate: &mut Gate<'_>) -> Flow {
        if self.room == PipeRoom::Unknown {
            self.room = PipeRoom::Awaited;
            return Flow::Continue;
        }
        self.room = PipeRoom::Unknown;
        let mut buffer = [0; READ_SIZE];
        match self.from.read(&mut buffer[..max_length]) {
            Ok(count @ 1..) => self.copy_bytes(&buffer[..count], gate),
            Err(why) if why.kind() == io::ErrorKind::Interrupted => Flow::Continue,
            Ok(0) | Err(_) => Flow::Stop,
        }
    }

    /// Writes bytes to xl, and asks the gate at each stage that they reach. Returns [`Flow::Stop`]
    /// if the gate has said so, or the write has failed.
    fn copy_bytes(&mut self, mut rest: &[u8], gate: &mut Gate<'_>) -> Flow {
        while !rest.is_empty() {
            if self.progress == StreamProgress::AwaitingPermission {
                self.progress = StreamProgress::Permitted;
                if gate(StreamStage::PermissionToRun) == Flow::Stop {
                    return Flow::Stop;
                }
            }
            // The parser takes the bytes up to the next point at which the gate has to be asked.
            let (length, mark) = match self.progress {
                StreamProgress::LastByte => (1, None),
                _ => self.parser.feed(rest),
            };
            let (part, later) = rest.split_at(length);
            if self.xl.write_all(part).is_err() {
                return Flow::Stop;
            }
            self.bytes_to_xl += length as u64;
            match mark {
                Some(StreamMark::UnknownFormat) => {
                    if gate(StreamStage::UnknownFormat) == Flow::Stop {
                        return Flow::Stop;
                    }
                }
                // All but the last byte of the memory has gone to xl.
                Some(StreamMark::Complete) => {
                    if gate(StreamStage::MemoryComplete) == Flow::Stop {
                        return Flow::Stop;
                    }
                    self.progress = StreamProgress::LastByte;
                }
                // That was the last byte.
                None if self.progress == StreamProgress::LastByte => {
                    self.progress = StreamProgress::AwaitingPermission;
                }
                None => {}
            }
            rest = later;
        }
        Flow::Continue
    }
}
