//! The source's end of the wire. `xl migrate` runs this process as its transport, and this process
//! runs ssh, see [`System::send_stream`](crate::system::System::send_stream). Three threads do the
//! work:
//!
//! ```text
//! xl ──► read_stream ───► queue ──► PieceSender ──► ssh     the memory stream
//! xl ◄──────────────── supervise ◄───────────────── ssh     the answers
//! ```
//!
//! This file starts ssh and the threads, and connects them:
//!
//! * [`read_stream`] cuts xl's output into *pieces*, one for each read. It parses the stream,
//!   to know where the rounds of the memory copy end.
//! * The [`PieceSender`] packs each piece into a *frame*, unless compression is off. For frames the
//!   target sends *receipts* among its answers, and these limit how much is under way.
//! * [`supervise`] passes the answers on, and watches ssh and the signals.
//!
//! The *follower* is the caller's code that is told how the copy goes, and can stop it. It can also
//! have the end of a round held back, to choose the moment at which xl may suspend the guest. The
//! reader tells it of its progress through a `Reporter`, whose other end is a `Listener` in the
//! supervising thread ([`events`]).
//!
//! Each direction ends for xl when it ends for ssh.

mod pieces;
mod supervisor;

use crate::core::memory_stream::options::{Compression, WireOptions};
use crate::system::memory_stream::intake::read_stream;
use crate::system::memory_stream::queue::queue;
use crate::system::memory_stream::return_path::ReturnPath;
use crate::system::memory_stream::{LARGE_PIPE_FRAMES, SMALL_PIPE_FRAMES, events, resize_pipe};
use crate::system::real::RealSystem;
use crate::system::{Call, CallResult, StreamFollower, process, transport};
use pieces::{PieceSender, TotalsCounter};
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::process::Stdio;
use std::sync::mpsc::channel;
use std::thread;
use supervisor::supervise;

/// What connects this process with `xl migrate`.
pub(crate) struct XlPipes {
    /// Standard input: the memory stream.
    pub(crate) stream: File,
    /// Standard output: what the target's xl answers.
    pub(crate) answers: File,
    /// Standard error, which goes to xl's log.
    pub(crate) log: File,
}

impl XlPipes {
    /// Takes over the standard streams, so that dropping one closes it.
    fn of_this_process() -> io::Result<XlPipes> {
        let pipes = XlPipes {
            stream: io::stdin().as_fd().try_clone_to_owned()?.into(),
            answers: io::stdout().as_fd().try_clone_to_owned()?.into(),
            log: io::stderr().as_fd().try_clone_to_owned()?.into(),
        };
        let nothing = File::options().read(true).write(true).open("/dev/null")?;
        rustix::stdio::dup2_stdin(&nothing)?;
        rustix::stdio::dup2_stdout(&nothing)?;
        Ok(pipes)
    }
}

/// Sends the stream from standard input through `ssh`.
pub(crate) fn send(
    real: &RealSystem,
    ssh: &Call,
    options: WireOptions,
    follower: StreamFollower<'_>,
) -> CallResult {
    let _ = rustix::thread::set_name(transport::SENDER_PROCESS_NAME);
    let xl = XlPipes::of_this_process().map_err(|why| process::not_started(ssh, &why))?;
    send_between(real, ssh, options, xl, follower)
}

/// Like [`send`], with the given pipes: starts ssh and the threads, and waits until ssh has ended.
pub(crate) fn send_between(
    real: &RealSystem,
    ssh: &Call,
    options: WireOptions,
    xl: XlPipes,
    follower: StreamFollower<'_>,
) -> CallResult {
    let not_started = |why: io::Error| process::not_started(ssh, &why);
    let has_frames = options.compress.unwrap_or_default() != Compression::Never;
    let (reporter, listener) = events::connect(follower, has_frames).map_err(not_started)?;

    let mut command = process::command(real, ssh)?;
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = process::spawn(real, ssh, &mut command)?;
    let (Some(to_ssh), Some(from_ssh)) = (child.stdin.take(), child.stdout.take()) else {
        return Err(process::not_started(ssh, &"it has no pipes"));
    };

    // The way back, from ssh to xl. It takes the receipts out, and puts them into this channel.
    let (receipt_inlet, receipts) = channel();
    let from_ssh = OwnedFd::from(from_ssh);
    let from_ssh_to_poll = from_ssh.try_clone().map_err(not_started)?;
    let return_path = ReturnPath::new(
        from_ssh.into(),
        xl.answers,
        has_frames.then_some(receipt_inlet),
    );

    // The way out, from xl to ssh.
    //
    // A large pipe to ssh keeps the link busy. What waits in a pipe when the domU is suspended adds
    // to its pause, so it may be large only if receipts limit how much waits there.
    let frames = if has_frames {
        LARGE_PIPE_FRAMES
    } else {
        SMALL_PIPE_FRAMES
    };
    resize_pipe(&to_ssh, frames);
    // The pipe from xl keeps the kernel's 64 KiB under a bandwidth limit, where its content could
    // take long. It also does if the end of a round is held back by not reading it, which stops xl
    // only if the unread bytes do not fit into the pipe.
    if options.limit().is_none() && !reporter.holds_round_ends {
        resize_pipe(&xl.stream, SMALL_PIPE_FRAMES);
    }
    let totals = TotalsCounter::new(xl.log);
    let (inlet, outlet) = queue();
    let mut sender = PieceSender::new(
        real,
        to_ssh,
        &options,
        receipts,
        return_path.clone(),
        totals.clone(),
    );
    let read_ahead = sender.read_ahead.clone();
    let read = move || read_stream(xl.stream, inlet, &read_ahead, reporter);
    // The two threads are not joined: after the end of ssh they may still wait for xl.
    thread::Builder::new()
        .spawn(move || outlet.drain(|piece, place| sender.send(piece, place)))
        .and_then(|_| thread::Builder::new().spawn(read))
        .map_err(not_started)?;

    let status = supervise(
        real,
        ssh,
        &mut child,
        &return_path,
        from_ssh_to_poll,
        listener,
    );
    return_path.close();
    let status = status?;
    // Normally the sender has reported the totals with the last piece. But the reader cannot tell
    // which piece is the last if it does not know the format of the stream.
    totals.report_once();
    Ok(process::output(status, Vec::new(), Vec::new()))
}
