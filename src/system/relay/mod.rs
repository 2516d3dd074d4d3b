//! Runs the receiving `xl` on the target of a live migration, and passes on all that it exchanges
//! with the source (see [`System::relay`]). There are two directions, and [`relay`] serves both in
//! one thread:
//!
//! * [`MemoryStream`], from the source to xl: the guest's memory, and then the permission to run
//!   the domU here.
//! * [`Answers`], from xl to the source: a banner, a message that xl is ready, and a report whether
//!   the domU runs. Receipts may be added, which tell the source how much has reached xl.
//!
//! At each [`StreamStage`] the relay calls the caller's [`Gate`], which can act or stop the
//! migration. It has nothing to do with the gate of a start. To stop, the relay drops the
//! `MemoryStream`. That closes xl's standard input, and xl destroys its domain.

mod answers;
mod memory;

use self::answers::Answers;
use self::memory::MemoryStream;
use super::Look;
use crate::core::protocol::{REFUSAL_PREFIX, STOPPED_AS_ASKED};
use crate::system::memory_stream::receiver;
use crate::system::real::{RealSystem, steady_now};
use crate::system::{Call, CallError, CallResult, Flow, StreamStage, System, process};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::process::Stdio;
use std::time::Duration;

/// The callback that says at each stage whether the migration goes on.
type Gate<'a> = dyn FnMut(StreamStage) -> Flow + 'a;

/// This process's standard input and output, without buffers. They are the connection to the
/// source. A failure is reported as one to start `call`, the receiving xl.
pub(crate) fn standard_streams(call: &Call) -> Result<(File, File), CallError> {
    let unbuffered = |stream: BorrowedFd<'_>| stream.try_clone_to_owned().map(File::from);
    let streams = unbuffered(io::stdin().as_fd())
        .and_then(|input| Ok((input, unbuffered(io::stdout().as_fd())?)));
    streams.map_err(|why| process::not_started(call, &why))
}

/// Relays a plain memory stream. `input` comes from the source, and `answers` goes to it.
pub(crate) fn relay_plain_stream(
    real: &RealSystem,
    call: &Call,
    input: File,
    answers: File,
    gate: &mut Gate<'_>,
) -> CallResult {
    relay(real, call, input, Answers::new(answers, false), gate)
}

/// Relays a memory stream that comes in frames: decodes them, and sends receipts. If a frame is
/// bad, the `stderr` of the result says so.
pub(crate) fn relay_framed_stream(
    real: &RealSystem,
    call: &Call,
    frames: File,
    answers: File,
    gate: &mut Gate<'_>,
) -> CallResult {
    let (input, bad_frame) =
        receiver::decode(frames).map_err(|why| process::not_started(call, &why))?;
    let answers = Answers::new(answers, true);
    let mut output = relay(real, call, input, answers, gate)?;
    if let Ok(bad) = bad_frame.try_recv() {
        output.stderr = bad.to_string();
    }
    Ok(output)
}

/// Starts xl, and copies the memory stream to it and its answers back until it has ended.
///
/// `memory = None` closes xl's standard input, after which xl ends by itself. That happens when the
/// stream ends, the gate refuses, the source goes silent, or a signal cancels the migration.
fn relay(
    real: &RealSystem,
    call: &Call,
    input: File,
    mut answers: Answers,
    gate: &mut Gate<'_>,
) -> CallResult {
    let mut command = process::command(real, call)?;
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = process::spawn(real, call, &mut command)?;
    let exit_fd = process::exit_fd(&child);
    let mut memory = child.stdin.take().map(|xl| MemoryStream::new(input, xl));
    answers.from_xl = child.stdout.take();
    let mut last_heard = steady_now();
    let mut is_cancelled = false;
    let status = loop {
        // The source's silence counts only while xl takes data. While the pipe to xl is full, as
        // when xl receives another domU first, the source cannot send.
        let is_senders_turn = memory.as_ref().is_some_and(MemoryStream::waits_for_source);
        let silence_left = real
            .timeouts
            .sender_silence
            .saturating_sub(steady_now() - last_heard);
        let limit = is_senders_turn.then_some(silence_left);
        let xl_exit = exit_fd.as_ref().map(|fd| fd.as_fd());
        let [has_memory, has_answer, has_ended] =
            wait_for_work(memory.as_ref(), &answers, xl_exit, limit);

        // Move what is ready, in both directions.
        if has_answer && answers.copy(gate) == Flow::Stop {
            memory = None;
        }
        if has_memory
            && let Some(stream) = &mut memory
            && stream.copy(gate) == Flow::Stop
        {
            memory = None;
        }

        // End the migration if the source has gone silent, or a signal cancels it.
        if has_memory || has_answer {
            last_heard = steady_now();
        } else if is_senders_turn && silence_left.is_zero() {
            real.log("migrate2: the sender has gone silent, ending the migration");
            answers.discard_rest();
            memory = None;
        }
        if real.is_stop_requested() && may_cancel(memory.as_ref(), &answers) {
            answers.discard_rest();
            memory = None;
            is_cancelled = true;
            // The source may not wait for the end of xl to hear the reason.
            let line = format!("{REFUSAL_PREFIX}{STOPPED_AS_ASKED}\n");
            let _ = io::stderr().write_all(line.as_bytes());
        }

        if let Some(memory) = &memory {
            answers.send_due_receipts(memory.bytes_to_xl);
        }
        // Without a pidfd, only asking tells whether xl has ended.
        if (has_ended || exit_fd.is_none())
            && let Some(status) = process::exit_status(call, &mut child)?
        {
            break status;
        }
    };
    answers.copy_last(real.timeouts.late_output);
    let mut output = process::output(status, Vec::new(), Vec::new());
    if is_cancelled {
        output.stderr = STOPPED_AS_ASKED.to_string();
    }
    Ok(output)
}

/// Whether SIGINT or SIGTERM may still cancel the migration: the memory is being copied, and the
/// source was not told that xl is ready. Until then, the source keeps the domU if the stream ends.
fn may_cancel(memory: Option<&MemoryStream>, answers: &Answers) -> bool {
    memory.is_some_and(MemoryStream::is_copying) && !answers.has_announced_ready()
}

/// Waits until there is something to do, at most for `limit`. Returns whether the memory stream can
/// go on, whether xl has answered, and whether xl has ended. `xl_exit` is xl's pidfd.
fn wait_for_work(
    memory: Option<&MemoryStream>,
    answers: &Answers,
    xl_exit: Option<BorrowedFd<'_>>,
    limit: Option<Duration>,
) -> [bool; 3] {
    // Without a pidfd nothing tells that xl has ended, so the caller has to look often.
    let timeout = match xl_exit {
        Some(_) => limit,
        None => Some(process::POLL_INTERVAL),
    };
    let from_xl = answers.from_xl.as_ref();
    let fds = [
        memory.map(MemoryStream::poll_target),
        from_xl.map(|from| (from.as_fd(), PollFlags::IN)),
        xl_exit.map(|fd| (fd, PollFlags::IN)),
    ];
    let polled = fds.iter().flatten();
    let mut polled: Vec<PollFd<'_>> = polled
        .map(|(fd, flags)| PollFd::from_borrowed_fd(*fd, *flags))
        .collect();
    let timeout = timeout.and_then(|timeout| Timespec::try_from(timeout).ok());
    let has_polled = poll(&mut polled, timeout.as_ref()).is_ok();
    // `polled` has one result for each entry of `fds` that is `Some`, in the same order.
    let mut are_ready = polled
        .iter()
        .map(|fd| has_polled && !fd.revents().is_empty());
    fds.map(|fd| fd.is_some() && are_ready.next() == Some(true))
}
