//! Runs the receiving `xl` on the target of a live migration, and passes on all that it exchanges
//! with the source (see [`System::relay`]). There are two directions, and [`relay`] serves both in
//! one thread:
//!
//! * [`MemoryStream`], from the source to xl: the guest's memory, and then the permission to run
//!   the domU here.
//! * [`Answers`], from xl to the source: a banner, a message that xl is ready, and a report whether
//!   the domU runs. Receipts may be added, which tell the source how much has reached xl.
//!
//! At each [`StreamStage`] the relay waits for the **gate**, a callback in which the caller can act
//! or stop the migration. To stop, the relay drops the `MemoryStream`. That closes xl's standard
//! input, and xl destroys its domain.
//!
//! Only the headers of the memory stream are read. The kernel moves the memory itself from one pipe
//! to the other (splice(2)).

use crate::core::migration::stream::{StreamMark, StreamParser};
use crate::core::protocol::STOPPED_AS_ASKED;
use crate::core::wire::receipts::{BYTES_PER_RECEIPT, RECEIPT};
use crate::system::process;
use crate::system::real::{RealSystem, now};
use crate::system::signals::is_readable;
use crate::system::wire::receiver;
use crate::system::{Call, CallError, Flow, Output, StreamStage, System};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::pipe::{SpliceFlags, fcntl_setpipe_size, splice};
use std::fs::File;
use std::io::{self, Read, Write};
use std::iter;
use std::os::fd::{AsFd, BorrowedFd};
use std::process::{ChildStdin, ChildStdout, Stdio};
use std::time::Duration;

/// The size of the pipe to xl, and how much is moved at once. A pipe has 64 KiB, so without this
/// either side would wait for the other more often.
const PIPE_SIZE: usize = 1024 * 1024;

type Gate<'a> = dyn FnMut(StreamStage) -> Flow + 'a;

/// The two directions of the connection to the source, without buffers.
pub(crate) fn standard_streams(call: &Call) -> Result<(File, File), CallError> {
    let unbuffered = |stream: BorrowedFd<'_>| stream.try_clone_to_owned().map(File::from);
    let streams = unbuffered(io::stdin().as_fd())
        .and_then(|input| Ok((input, unbuffered(io::stdout().as_fd())?)));
    streams.map_err(|why| process::not_started(call, &why))
}

/// Relays a plain memory stream. `input` comes from the source, and `answers` goes to it.
pub(crate) fn relay_between(
    real: &RealSystem,
    call: &Call,
    input: File,
    answers: File,
    gate: &mut Gate<'_>,
) -> Result<Output, CallError> {
    relay(real, call, input, Answers::to(answers), gate)
}

/// Relays a memory stream that comes in frames: decodes them, and sends receipts. If a frame is
/// bad, the `stderr` of the result says so.
pub(crate) fn relay_frames_between(
    real: &RealSystem,
    call: &Call,
    frames: File,
    answers: File,
    gate: &mut Gate<'_>,
) -> Result<Output, CallError> {
    let (input, bad_frame) =
        receiver::decode(frames).map_err(|why| process::not_started(call, &why))?;
    let answers = Answers {
        receipts_sent: Some(0),
        ..Answers::to(answers)
    };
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
) -> Result<Output, CallError> {
    let mut command = process::command(real, call)?;
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = process::spawn(real, call, &mut command)?;
    let exit_fd = process::exit_fd(&child);
    let mut memory = child.stdin.take().map(|xl| MemoryStream::new(input, xl));
    answers.from = child.stdout.take();
    let mut last_heard = now();
    let mut is_cancelled = false;
    let status = loop {
        // The source's silence counts only while xl takes data. While the pipe to xl is full, as
        // when xl receives another domU first, the source cannot send.
        let is_senders_turn = memory
            .as_ref()
            .is_some_and(|stream| stream.room != PipeRoom::Awaited);
        let silence_left = real
            .timeouts
            .sender_silence
            .saturating_sub(now() - last_heard);
        let limit = is_senders_turn.then_some(silence_left);
        let xl_exit = exit_fd.as_ref().map(|fd| fd.as_fd());
        let [has_memory, has_answer, has_ended] =
            wait_for_work(memory.as_ref(), &answers, xl_exit, limit);
        if has_answer && answers.copy(gate) == Flow::Stop {
            memory = None;
        }
        if has_memory
            && let Some(stream) = &mut memory
            && stream.copy(gate) == Flow::Stop
        {
            memory = None;
        }
        if has_memory || has_answer {
            last_heard = now();
        } else if is_senders_turn && silence_left.is_zero() {
            real.log("migrate2: the sender has gone silent, ending the migration");
            answers.next = ReceiverAnswer::Discarded;
            memory = None;
        }
        if real.is_stop_requested() && may_cancel(memory.as_ref(), &answers) {
            answers.next = ReceiverAnswer::Discarded;
            memory = None;
            is_cancelled = true;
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
    copy_last_answers(real, &mut answers);
    let mut output = process::output(status, Vec::new(), Vec::new());
    if is_cancelled {
        output.stderr = STOPPED_AS_ASKED.to_string();
    }
    Ok(output)
}

/// Whether SIGINT or SIGTERM may still cancel the migration: the memory is being copied, and the
/// source was not told that xl is ready. Until then, the source keeps the domU if the stream ends.
fn may_cancel(memory: Option<&MemoryStream>, answers: &Answers) -> bool {
    let is_copying = memory.is_some_and(|stream| stream.progress == StreamProgress::Copying);
    let has_announced_ready = answers.next == ReceiverAnswer::Report;
    is_copying && !has_announced_ready
}

/// Copies the answers that are still in the pipe when xl has ended. The monitor process that xl
/// leaves behind has other outputs, so it does not keep the pipe open.
fn copy_last_answers(real: &RealSystem, answers: &mut Answers) {
    let until = now() + real.timeouts.late_output;
    while let Some(from) = &answers.from
        && now() < until
        && is_readable(iter::once(from.as_fd()), until.duration_since(now())) == Ok(true)
    {
        // An xl that has ended is not ready, whatever it has said, so this gate always stops.
        answers.copy(&mut |_| Flow::Stop);
    }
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
    let from_xl = answers.from.as_ref();
    let fds = [
        memory.map(MemoryStream::poll_target),
        from_xl.map(|from| (from.as_fd(), PollFlags::IN)),
        xl_exit.map(|fd| (fd, PollFlags::IN)),
    ];
    wait_for(fds, timeout)
}

/// Waits until one of these descriptors is ready or closed, and tells for each whether it is. An
/// entry that is `None` is never ready.
fn wait_for<const N: usize>(
    fds: [Option<(BorrowedFd<'_>, PollFlags)>; N],
    timeout: Option<Duration>,
) -> [bool; N] {
    let polled = fds.iter().flatten();
    let mut polled: Vec<PollFd<'_>> = polled
        .map(|(fd, flags)| PollFd::from_borrowed_fd(*fd, *flags))
        .collect();
    let timeout = timeout.and_then(|timeout| Timespec::try_from(timeout).ok());
    let is_done = poll(&mut polled, timeout.as_ref()).is_ok();
    let mut polled = polled.iter();
    fds.map(|fd| {
        fd.is_some()
            && polled
                .next()
                .is_some_and(|fd| is_done && !fd.revents().is_empty())
    })
}

/// The memory stream from the source to xl.
struct MemoryStream {
    from: File,
    xl: ChildStdin,
    parser: StreamParser,
    progress: StreamProgress,
    room: PipeRoom,
    /// How many bytes have gone to xl.
    bytes_to_xl: u64,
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
    /// Next comes the permission to run the domU here.
    Complete,
    /// The permission has begun to arrive.
    Permitted,
}

impl MemoryStream {
    fn new(from: File, xl: ChildStdin) -> MemoryStream {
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

    /// What to wait for next: room in the pipe to xl, or else bytes from the source.
    fn poll_target(&self) -> (BorrowedFd<'_>, PollFlags) {
        match self.room {
            PipeRoom::Awaited => (self.xl.as_fd(), PollFlags::OUT),
            PipeRoom::Unknown | PipeRoom::Available => (self.from.as_fd(), PollFlags::IN),
        }
    }

    /// Moves the next part of the stream, once the descriptor of [`MemoryStream::poll_target`] is
    /// ready. Returns [`Flow::Stop`] if the stream ends here.
    fn copy(&mut self, gate: &mut Gate<'_>) -> Flow {
        // What was ready is the pipe to xl. The source is polled again before it is read.
        if self.room == PipeRoom::Awaited {
            self.room = PipeRoom::Available;
            return Flow::Continue;
        }
        let mut buffer = [0; 4096];
        let mut max_length = buffer.len();
        // The bytes up to the next header need not be read, so they are spliced.
        let body = self.parser.bytes_until_header();
        if self.progress == StreamProgress::Copying && body > 0 {
            let count = usize::try_from(body).map_or(PIPE_SIZE, |body| body.min(PIPE_SIZE));
            max_length = max_length.min(count);
            let flags = SpliceFlags::MOVE | SpliceFlags::NONBLOCK;
            match splice(&self.from, None, &self.xl, None, count, flags) {
                Ok(0) => return Flow::Stop,
                Ok(count) => {
                    self.room = PipeRoom::Unknown;
                    self.parser.skip(count as u64);
                    self.bytes_to_xl += count as u64;
                    return Flow::Continue;
                }
                Err(Errno::INTR) => return Flow::Continue,
                // There is something to move, so the pipe to xl is full.
                Err(Errno::AGAIN) => {
                    self.room = PipeRoom::Awaited;
                    return Flow::Continue;
                }
                // The kernel cannot splice from this kind of input, so the bytes are copied below.
                Err(Errno::INVAL) => {}
                Err(_) => return Flow::Stop,
            }
        }
        // Anything else is read and then written, once the pipe to xl is known to have room.
        if self.room == PipeRoom::Unknown {
            self.room = PipeRoom::Awaited;
            return Flow::Continue;
        }
        self.room = PipeRoom::Unknown;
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
            if self.progress == StreamProgress::Complete {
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
                    let flow = gate(StreamStage::UnknownFormat);
                    if flow == Flow::Stop {
                        return Flow::Stop;
                    }
                }
                Some(StreamMark::Complete) => {
                    if gate(StreamStage::MemoryComplete) == Flow::Stop {
                        return Flow::Stop;
                    }
                    self.progress = StreamProgress::LastByte;
                }
                None if self.progress == StreamProgress::LastByte => {
                    self.progress = StreamProgress::Complete;
                }
                None => {}
            }
            rest = later;
        }
        Flow::Continue
    }
}

/// What xl writes next.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ReceiverAnswer {
    /// One line.
    Banner,
    /// The receiver says that it is ready.
    Ready,
    /// Whether the domU runs.
    Report,
    /// Anything, after the source has gone or the migration was stopped.
    Discarded,
}

/// xl's answers to the source. All of them are read, even if they are discarded.
struct Answers {
    /// The standard output of xl, which [`relay`] sets when it starts xl. `None` again once closed.
    from: Option<ChildStdout>,
    to: File,
    next: ReceiverAnswer,
    /// How many receipts were sent. `None`: the source expects none.
    receipts_sent: Option<u64>,
}

impl Answers {
    fn to(to: File) -> Answers {
        Answers {
            from: None,
            to,
            next: ReceiverAnswer::Banner,
            receipts_sent: None,
        }
    }

    /// Sends the receipts that are due when `bytes_to_xl` have gone to xl. They are sent only
    /// between the banner and the message that xl is ready.
    fn send_due_receipts(&mut self, bytes_to_xl: u64) {
        while let Some(sent) = &mut self.receipts_sent
            && self.next == ReceiverAnswer::Ready
            && *sent < bytes_to_xl / BYTES_PER_RECEIPT
        {
            *sent += 1;
            if self.to.write_all(&[RECEIPT]).is_err() {
                self.next = ReceiverAnswer::Discarded;
            }
        }
    }

    /// Copies what xl has written to the source, and asks the gate before it passes on that xl is
    /// ready. Returns [`Flow::Stop`] if the gate has refused that.
    fn copy(&mut self, gate: &mut Gate<'_>) -> Flow {
        let mut buffer = [0; 4096];
        let count = match self.from.as_mut().map(|from| from.read(&mut buffer)) {
            Some(Ok(count @ 1..)) => count,
            Some(Err(why)) if why.kind() == io::ErrorKind::Interrupted => return Flow::Continue,
            _ => {
                self.from = None;
                return Flow::Continue;
            }
        };
        let mut rest = &buffer[..count];
        if self.next == ReceiverAnswer::Banner {
            let end = rest.iter().position(|b| *b == b'\n').map(|at| at + 1);
            let (line, later) = rest.split_at(end.unwrap_or(rest.len()));
            if self.to.write_all(line).is_err() {
                self.next = ReceiverAnswer::Discarded;
            } else if end.is_some() {
                self.next = ReceiverAnswer::Ready;
            }
            rest = later;
        }
        if self.next == ReceiverAnswer::Ready && !rest.is_empty() {
            if gate(StreamStage::ReceiverReady) == Flow::Stop {
                self.next = ReceiverAnswer::Discarded;
                return Flow::Stop;
            }
            self.next = ReceiverAnswer::Report;
        }
        if self.next == ReceiverAnswer::Report && self.to.write_all(rest).is_err() {
            self.next = ReceiverAnswer::Discarded;
        }
        Flow::Continue
    }
}
