//! Asks a peer to send a domU here, and follows the migration until the peer's command has ended.
//!
//! The peer does the work, and what it prints comes here line by line. To cancel the migration,
//! this host stops its own *receiver*, the `migrate2` that takes the memory.

use crate::core::report::event::Event;
use crate::core::report::message::Message;
use crate::core::report::names::DomuName;
use crate::host::context::Context;
use crate::host::store::domu_lock;
use crate::migration::progress::Progress;
use crate::migration::session::Session;
use crate::migration::{memory_stream, transfer};
use crate::msg;
use crate::peer::{PeerError, RemoteHost};
use crate::system::console::RedirectedConsole;
use crate::system::{LockSignal, To};
use std::cell::RefCell;
use std::mem;
use std::time::Duration;

/// How the peer has ended a migration to this host.
pub(super) struct FetchReply {
    /// The exit code of its command, or why there is none.
    pub answer: Result<i32, PeerError>,
    /// What it has printed about the result. That is printed here only if the domU has not arrived.
    pub printed_lines: Vec<String>,
    /// How long the migration has taken, as text for the operator.
    pub took: Message,
    /// How long the guest was paused, if the peer has said so.
    pub pause: Option<Duration>,
    /// The migration was cancelled, by `--timeout` here or by the peer.
    pub was_cancelled: bool,
}

/// Asks the peer to send the domU, and shows its progress until it has ended.
pub(super) fn ask_to_send(
    session: &Session<'_>,
    peer: &RemoteHost<'_>,
    options: &[String],
    timeout: Option<Duration>,
) -> FetchReply {
    let (context, domu) = (session.context, &session.domu);
    let output = RefCell::new(SenderOutput {
        progress: Progress::new(context, domu),
        kept_lines: Vec::new(),
        has_cancelled: false,
    });
    let say = |to: To, line: &str| output.borrow_mut().take_line(context, domu, to, line);
    let redirected = RedirectedConsole::new(context.console, &say);

    let until = timeout.map(|time| context.system.clock() + time);
    let (mut is_receiver_stopped, mut has_timed_out) = (false, false);
    // This is called at least once a second while the peer works. After a signal or at the timeout,
    // each call tries to stop the receiver, until there is one to stop.
    let mut cancel_if_due = || {
        let is_late = until.is_some_and(|until| context.system.clock() >= until);
        if (context.should_stop() || is_late) && !is_receiver_stopped {
            is_receiver_stopped = stop_receiver(context, domu);
            has_timed_out = is_receiver_stopped && is_late;
        }
    };
    let answer = peer.send_domu_here(&redirected, domu, options, &mut cancel_if_due);

    let mut output = output.borrow_mut();
    let mut printed_lines = mem::take(&mut output.kept_lines);
    if has_timed_out {
        let text = msg!("{}: {}", domu, transfer::timeout_message());
        printed_lines.insert(0, context.console.language().text(&text));
    }
    output.progress.clear_bar();
    FetchReply {
        answer,
        took: output.progress.timing_summary(),
        pause: output.progress.pause,
        was_cancelled: has_timed_out || output.has_cancelled,
        printed_lines,
    }
}

/// What the sending peer has printed so far.
struct SenderOutput<'a> {
    progress: Progress<'a>,
    /// The lines about the result, which are not shown yet.
    kept_lines: Vec<String>,
    /// The peer has said that the migration was cancelled.
    has_cancelled: bool,
}

impl SenderOutput<'_> {
    /// Takes one line of the peer; `to` says what kind of line it is. Progress and notices are
    /// shown at once, and the rest is kept.
    fn take_line(&mut self, context: Context<'_>, domu: &DomuName, to: To, line: &str) {
        let console = context.console;
        match to {
            To::Progress {
                sent_bytes,
                memory_bytes,
            } => {
                self.progress.note_sent(sent_bytes, memory_bytes);
                if self.progress.needs_lines() {
                    console.say(to, line);
                }
            }
            To::Step => console.say(to, line),
            To::CopyTotals { sent_mib, wire_mib } => {
                console.say(to, line);
                memory_stream::emit_totals_event(context, domu, sent_mib, wire_mib);
            }
            To::PauseTime { pause_ms } => {
                self.progress.pause = Some(Duration::from_millis(pause_ms.into()));
                let domu = domu.clone();
                context.emit(Event::Resumed { domu, pause_ms });
            }
            To::Notice => self.progress.print_above_bar(|| console.say(to, line)),
            To::Cancelled => {
                self.has_cancelled = true;
                self.kept_lines.push(line.to_string());
            }
            _ => self.kept_lines.push(line.to_string()),
        }
    }
}

/// Tells the receiver to refuse the domU, which it does unless the source has given the domU away.
/// Returns false if there is no receiver: not yet, or never, as with `xm`.
fn stop_receiver(context: Context<'_>, domu: &DomuName) -> bool {
    let lock = domu_lock::receive_lock_name(domu);
    let is_told = matches!(
        context.system.signal_lock_holder(&lock, LockSignal::Stop),
        Ok(true)
    );
    if is_told {
        context.warn(msg!("Cancelling the migration of {} ...", domu));
    }
    is_told
}
