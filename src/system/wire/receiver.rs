//! The target's end of the wire: turns frames back into the stream that `xl` wrote.
//!
//! One thread unpacks, and goes on while xl maps a batch and reads nothing. The other writes.

use crate::core::wire::frames::{BadFrame, FrameDecoder};
use crate::core::wire::pace::MAX_QUEUED_BYTES;
use crate::system::wire::queue::{QueueInlet, queue};
use crate::system::wire::{MORE_FRAMES, resize_pipe};
use std::fs::File;
use std::io::{self, BufReader, Write};
use std::os::fd::OwnedFd;
use std::sync::mpsc::{Receiver, channel};
use std::thread;

/// The size of the read buffer. Only headers go through the buffer. A payload is read straight to
/// its place.
const BUFFER: usize = 64;

/// How many unpacked bytes may wait in the queue. Together with the 1 MiB in the relay's pipe to
/// xl, a whole batch is ready when xl reads again.
const UNPACKED_AHEAD: usize = MAX_QUEUED_BYTES - 1024 * 1024;

/// Returns the plain stream, which ends before the first bad frame, and the channel on which that
/// frame is reported.
///
/// The threads are not waited for: they may wait for a source that never sends again.
pub(crate) fn decode(frames: File) -> io::Result<(File, Receiver<BadFrame>)> {
    let (plain, mut to) = io::pipe()?;
    resize_pipe(&frames, MORE_FRAMES);
    resize_pipe(&to, MORE_FRAMES);
    let (mut inlet, outlet) = queue();
    let (report, reported) = channel();
    thread::Builder::new()
        .spawn(move || outlet.drain(|piece, ()| to.write_all(piece.content())))?;
    thread::Builder::new().spawn(move || {
        if let Err(bad) = unpack(frames, &mut inlet) {
            let _ = report.send(bad);
        }
    })?;
    Ok((File::from(OwnedFd::from(plain)), reported))
}

fn unpack(frames: File, queue: &mut QueueInlet<()>) -> Result<(), BadFrame> {
    let mut decoder = FrameDecoder::new(BufReader::with_capacity(BUFFER, frames));
    while let Some(piece) = decoder.decode(queue.spare_piece())? {
        if queue.push(piece, (), UNPACKED_AHEAD).is_none() {
            break;
        }
    }
    Ok(())
}
