//! The target's end of the wire: turns frames back into the stream that `xl` wrote.
//!
//! The source sends the memory stream of a migration in *frames*, each a header and a payload that
//! may be compressed. Here one thread unpacks them into a queue, and another writes from that queue
//! to a pipe, which the caller relays to the receiving `xl`.
//!
//! `xl` alternates between reading a *batch* of the guest's memory and mapping it. With the queue,
//! the unpacking goes on while `xl` maps and reads nothing.

use crate::core::memory_stream::frames::{BadFrame, FrameDecoder};
use crate::core::memory_stream::pace::MAX_QUEUED_BYTES;
use crate::system::memory_stream::queue::{QueueInlet, queue};
use crate::system::memory_stream::{LARGE_PIPE_FRAMES, resize_pipe};
use std::fs::File;
use std::io::{self, BufReader, Write};
use std::os::fd::OwnedFd;
use std::sync::mpsc::{Receiver, channel};
use std::thread;

/// The size of the read buffer. It is tiny, so that it only serves the headers: `BufReader`
/// bypasses its buffer for a larger read, so a payload is read straight to its place.
const READ_BUFFER_BYTES: usize = 64;

/// How many unpacked bytes may wait in the queue. A whole batch, which is [`MAX_QUEUED_BYTES`],
/// should be ready when xl reads again. 1 MiB of it waits in the relay's pipe to xl.
const UNPACKED_AHEAD: usize = MAX_QUEUED_BYTES - 1024 * 1024;

/// Starts both threads. Returns the plain stream, which ends before the first bad frame, and the
/// channel on which that frame is reported.
///
/// The threads are not waited for: they may wait for a source that never sends again.
pub(crate) fn decode(frames: File) -> io::Result<(File, Receiver<BadFrame>)> {
    let (plain_reader, mut plain_writer) = io::pipe()?;
    resize_pipe(&frames, LARGE_PIPE_FRAMES);
    resize_pipe(&plain_writer, LARGE_PIPE_FRAMES);
    let (mut inlet, outlet) = queue();
    let (bad_frame_sender, bad_frame_receiver) = channel();
    thread::Builder::new()
        .spawn(move || outlet.drain(|piece, ()| plain_writer.write_all(piece.content())))?;
    thread::Builder::new().spawn(move || {
        if let Err(bad) = unpack(frames, &mut inlet) {
            let _ = bad_frame_sender.send(bad);
        }
    })?;
    Ok((File::from(OwnedFd::from(plain_reader)), bad_frame_receiver))
}

/// Unpacks frames into the queue, until they end or the writing thread has ended. The queue can
/// carry a header with each piece of the stream. None is needed here, hence the `()`.
fn unpack(frames: File, queue: &mut QueueInlet<()>) -> Result<(), BadFrame> {
    let mut decoder = FrameDecoder::new(BufReader::with_capacity(READ_BUFFER_BYTES, frames));
    while let Some(piece) = decoder.decode(queue.spare_piece())? {
        let has_writer_ended = queue.push(piece, (), UNPACKED_AHEAD).is_none();
        if has_writer_ended {
            break;
        }
    }
    Ok(())
}
