//! The source's end of the wire. `xl migrate` runs this process as its transport, and this process
//! runs ssh, see [`System::send_stream`]. Three threads do the work:
//!
//! ```text
//! xl ──► StreamReader ──► queue ──► PieceSender ──► ssh     the memory stream
//! xl ◄──────────────── supervise ◄───────────────── ssh     the answers
//! ```
//!
//! [`supervise`] also watches ssh and the signals. Each direction ends for xl when it ends for ssh.
//!
//! Unless compression is off, each piece of the stream is packed into a *frame*, and the target
//! sends *receipts* for the bytes that it has passed on. They arrive among the answers, and limit
//! how much is under way. The *follower* is the caller's code that is told how the copy goes,
//! through the [`Listener`], and that can hold or stop the stream.

use crate::core::migration::stream::CopyRound;
use crate::core::wire::WireTotals;
use crate::core::wire::choice::{Backlog, PackingChooser};
use crate::core::wire::frames::{FrameEncoder, Packing, Piece};
use crate::core::wire::options::{Compression, WireOptions};
use crate::core::wire::pace;
use crate::core::wire::receipts::RecentReceipts;
use crate::system::real::{RealSystem, now};
use crate::system::wire::bandwidth::Bandwidth;
use crate::system::wire::events::{self, Listener};
use crate::system::wire::intake::{StreamPosition, StreamReader};
use crate::system::wire::queue::queue;
use crate::system::wire::return_path::ReturnPath;
use crate::system::wire::{FEW_FRAMES, MORE_FRAMES, resize_pipe};
use crate::system::{Call, CallError, Flow, Output, StreamFollower, System};
use crate::system::{process, transport};
use rustix::process::{Pid, Signal};
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::process::{Child, ChildStdin, ExitStatus, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

/// How long the sending thread waits before it fetches receipts itself.
const RECEIPTS_ARE_LATE: Duration = Duration::from_millis(2);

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

/// Sends the stream from standard input through `ssh`. `strongest` is the strongest compression
/// that the target can unpack.
pub(crate) fn send(
    real: &RealSystem,
    ssh: &Call,
    options: WireOptions,
    strongest: Packing,
    follower: StreamFollower<'_>,
) -> Result<Output, CallError> {
    let _ = rustix::thread::set_name(transport::SENDER_PROCESS_NAME);
    let xl = XlPipes::of_this_process().map_err(|why| process::not_started(ssh, &why))?;
    send_between(real, ssh, options, strongest, xl, follower)
}

/// Like [`send`], with the given pipes: starts ssh and the threads, and waits until ssh has ended.
pub(crate) fn send_between(
    real: &RealSystem,
    ssh: &Call,
    options: WireOptions,
    strongest: Packing,
    xl: XlPipes,
    follower: StreamFollower<'_>,
) -> Result<Output, CallError> {
    let compression = options.compress.unwrap_or_default();
    let has_frames = compression != Compression::Never;
    let (reporter, listener) =
        events::connect(follower, has_frames).map_err(|why| process::not_started(ssh, &why))?;
    let mut command = process::command(real, ssh)?;
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = process::spawn(real, ssh, &mut command)?;
    let (Some(to_ssh), Some(from_ssh)) = (child.stdin.take(), child.stdout.take()) else {
        return Err(process::not_started(ssh, &"it has no pipes"));
    };
    let (receipt_sender, receipts) = channel();
    let from_ssh = OwnedFd::from(from_ssh);
    let from_ssh_to_poll = from_ssh
        .try_clone()
        .map_err(|why| process::not_started(ssh, &why))?;
    let answers = ReturnPath::new(
        from_ssh.into(),
        xl.answers,
        has_frames.then_some(receipt_sender),
    );
    let counter = Arc::new(Mutex::new(TotalsCounter {
        totals: WireTotals::default(),
        log: Some(xl.log),
    }));
    // What waits in a pipe when the domU is suspended adds to its pause. With frames, the receipts
    // limit that, so the pipe to ssh can be larger.
    match compression {
        Compression::Never => resize_pipe(&to_ssh, FEW_FRAMES),
        Compression::Auto | Compression::Always => resize_pipe(&to_ssh, MORE_FRAMES),
    }
    // The pipe from xl stays small in two cases. With a bandwidth limit, what waits in it when the
    // domU is suspended would go slowly. And the end of a round can be held back only if it does
    // not fit into the pipe.
    if options.limit().is_none() && !reporter.holds_round_ends {
        resize_pipe(&xl.stream, FEW_FRAMES);
    }
    let (inlet, outlet) = queue();
    let read_ahead = Arc::new(AtomicUsize::new(0));
    let reader = StreamReader {
        from: xl.stream,
        queue: inlet,
        read_ahead: Arc::clone(&read_ahead),
        reporter,
    };
    let mut sender = PieceSender {
        to: to_ssh,
        compression,
        chooser: PackingChooser::new(compression, strongest),
        encoder: FrameEncoder::default(),
        bandwidth: options.limit().map(|rate| Bandwidth::new(real, rate)),
        was_held_back: false,
        receipts,
        answers: answers.clone(),
        confirmed: 0,
        recent_receipts: RecentReceipts::default(),
        began: now(),
        read_ahead,
        counter: Arc::clone(&counter),
    };
    // The two threads are not joined: after the end of ssh they may still wait for xl.
    thread::Builder::new()
        .spawn(move || outlet.drain(|piece, place| sender.send(piece, place)))
        .and_then(|_| thread::Builder::new().spawn(move || reader.run()))
        .map_err(|why| process::not_started(ssh, &why))?;
    let status = supervise(real, ssh, &mut child, &answers, from_ssh_to_poll, listener);
    answers.close();
    let status = status?;
    // If the format of the stream is unknown, its end was not recognised, and the totals are still
    // to be reported.
    lock(&counter).report();
    Ok(process::output(status, Vec::new(), Vec::new()))
}

/// Passes the answers on to xl until ssh has ended. It ends ssh when this process is asked to stop,
/// or when the follower gives up before the target is ready: with SIGTERM, and later with SIGKILL.
///
/// `from_ssh` is the pipe that `answers` reads. Here it only serves to wake up when there is data.
fn supervise(
    real: &RealSystem,
    ssh: &Call,
    child: &mut Child,
    answers: &ReturnPath,
    from_ssh: OwnedFd,
    mut listener: Listener<'_>,
) -> Result<ExitStatus, CallError> {
    let exit_fd = process::exit_fd(child);
    let mut from_ssh = Some(from_ssh);
    let mut kill_at = None;
    loop {
        // The exit status is read before the answers are copied, so that ssh's last answer is not
        // lost.
        let status = process::exit_status(ssh, child)?;
        // After a signal no more answers are passed on. If xl heard "ready" from an ssh that is
        // about to end, it would not resume the guest.
        if real.is_stop_requested() {
            answers.close_unless_target_ready();
        }
        // How many bytes of the stream the target has confirmed. `None`: the path is closed.
        let confirmed = answers.forward_answers();
        let is_path_closed = confirmed.is_none();
        if let Some(status) = status {
            return Ok(status);
        }
        let follower_wants_stop = match confirmed {
            Some(bytes) => listener.follow(bytes) == Flow::Stop,
            None => false,
        };
        // Once xl may have heard that the target is ready, it is too late for the follower to stop.
        let is_given_up = follower_wants_stop && answers.close_unless_target_ready();
        // No more answers are read once their path is closed, so they must not end the wait below.
        if is_path_closed || is_given_up {
            from_ssh = None;
        }
        if (is_given_up || real.is_stop_requested()) && kill_at.is_none() {
            let _ = rustix::process::kill_process(Pid::from_child(child), Signal::TERM);
            kill_at = Some(now() + real.timeouts.after_sigterm);
        }
        if kill_at.is_some_and(|time| now() >= time) {
            let _ = child.kill();
        }
        // Wait for an answer, the end of ssh, an event for the follower, or a signal.
        let longest_wait = match exit_fd {
            Some(_) => real.timeouts.tick,
            None => process::POLL_INTERVAL,
        };
        let follower_wakeup = match from_ssh {
            Some(_) => listener.wakeup(),
            None => None,
        };
        let fds = from_ssh
            .iter()
            .chain(&exit_fd)
            .map(AsFd::as_fd)
            .chain(follower_wakeup);
        real.signals
            .wait_for(fds, longest_wait.min(listener.interval()));
    }
}

/// Packs the pieces of the memory stream, and writes them to ssh.
struct PieceSender {
    to: ChildStdin,
    compression: Compression,
    chooser: PackingChooser,
    encoder: FrameEncoder,
    bandwidth: Option<Bandwidth>,
    /// The last piece had to wait for the bandwidth limit.
    was_held_back: bool,
    receipts: Receiver<u64>,
    answers: ReturnPath,
    /// The bytes of the stream that the target has confirmed.
    confirmed: u64,
    recent_receipts: RecentReceipts,
    began: Instant,
    /// Tells the [`StreamReader`] how many bytes may wait in the queue.
    read_ahead: Arc<AtomicUsize>,
    counter: Arc<Mutex<TotalsCounter>>,
}

impl PieceSender {
    fn send(&mut self, piece: &mut Piece, place: StreamPosition) -> io::Result<()> {
        let mut backlog = self.wait_for_room(place.round);
        // To the chooser, a wait for the bandwidth limit shows a full link, like one for a receipt.
        backlog.has_waited |= self.was_held_back;
        let length = piece.content().len();
        let packing = self.chooser.choose(backlog, piece.content());
        let bytes = match self.compression {
            Compression::Never => piece.content(),
            Compression::Auto | Compression::Always => self.encoder.encode_in_place(piece, packing),
        };
        self.chooser.record_sent(packing, length, bytes.len());
        lock(&self.counter).add(length, bytes.len());
        // The totals are reported before the last piece is written, because xl does not wait for
        // this process to end.
        if place.is_end {
            lock(&self.counter).report();
        }
        self.to.write_all(bytes)?;
        self.was_held_back = match &mut self.bandwidth {
            Some(limit) if pace::is_bandwidth_limited(place.round) => limit.throttle(bytes.len()),
            _ => false,
        };
        Ok(())
    }

    /// Waits while the target is too far behind. Returns how far it is. Without frames it does not
    /// wait: the channel of the receipts is closed from the start.
    fn wait_for_room(&mut self, round: CopyRound) -> Backlog {
        self.confirm(self.receipts.try_iter().sum());
        let sent = lock(&self.counter).totals.memory;
        let mut has_waited = false;
        while sent.saturating_sub(self.confirmed) >= self.window(round)
            && let Some(bytes) = self.next_receipt()
        {
            self.confirm(bytes);
            has_waited = true;
        }
        Backlog {
            in_flight: sent.saturating_sub(self.confirmed),
            has_waited,
        }
    }

    /// Waits for the next receipt. If [`supervise`] is slow to deliver one, this thread reads the
    /// answers itself. `None`: no more will come.
    fn next_receipt(&self) -> Option<u64> {
        loop {
            match self.receipts.recv_timeout(RECEIPTS_ARE_LATE) {
                Ok(bytes) => return Some(bytes),
                Err(RecvTimeoutError::Timeout) => self.answers.forward_answers()?,
                Err(RecvTimeoutError::Disconnected) => return None,
            };
        }
    }

    /// Counts the bytes of a receipt, and adapts the read-ahead to the recent receipts.
    fn confirm(&mut self, bytes: u64) {
        if bytes > 0 {
            self.confirmed += bytes;
            self.recent_receipts.add(now() - self.began, bytes);
            let read_ahead = pace::read_ahead(&self.recent_receipts);
            self.read_ahead.store(read_ahead, Ordering::Relaxed);
        }
    }

    /// How many bytes may be under way, which means sent and not yet confirmed.
    fn window(&mut self, round: CopyRound) -> u64 {
        let most = pace::window(round, self.confirmed);
        most.min(self.recent_receipts.window(now() - self.began))
    }
}

/// Counts what is sent, and writes it to xl's log once.
struct TotalsCounter {
    totals: WireTotals,
    log: Option<File>,
}

impl TotalsCounter {
    /// Counts a piece that has `memory` bytes as xl wrote it, and `wire` bytes as it is sent.
    fn add(&mut self, memory: usize, wire: usize) {
        self.totals.memory += memory as u64;
        self.totals.wire += wire as u64;
    }

    fn report(&mut self) {
        if let Some(mut log) = self.log.take() {
            let _ = log.write_all(format!("{}\n", self.totals).as_bytes());
        }
    }
}

fn lock(counter: &Mutex<TotalsCounter>) -> MutexGuard<'_, TotalsCounter> {
    counter.lock().unwrap_or_else(PoisonError::into_inner)
}
