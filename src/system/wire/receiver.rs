//! The target's end of the wire: turns frames back into the stream that `xl` wrote.

use crate::core::wire::frames::{BadFrame, FrameDecoder};
use crate::system::wire::{MORE_FRAMES, widen};
use std::fs::File;
use std::io::{self, BufReader, Write};
use std::os::fd::OwnedFd;
use std::sync::mpsc::{Receiver, channel};
use std::thread;

/// Only headers go through the buffer. A payload is read straight to its place.
const BUFFER: usize = 64;

/// Returns the plain stream, which ends before the first bad frame, and where that is reported.
///
/// The thread is not waited for: it may wait for a source that never sends again.
pub(crate) fn decode(frames: File) -> io::Result<(File, Receiver<BadFrame>)> {
    let (plain, mut to) = io::pipe()?;
    widen(&frames, MORE_FRAMES);
    widen(&to, MORE_FRAMES);
    let (report, reported) = channel();
    thread::Builder::new().spawn(move || {
        let mut decoder = FrameDecoder::new(BufReader::with_capacity(BUFFER, frames));
        loop {
            match decoder.decode() {
                Ok(Some(content)) if to.write_all(content).is_ok() => {}
                Ok(_) => return,
                Err(bad) => {
                    let _ = report.send(bad);
                    return;
                }
            }
        }
    })?;
    Ok((File::from(OwnedFd::from(plain)), reported))
}
