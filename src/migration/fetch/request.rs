//! Asks a peer to send a domU here, and follows the migration until the peer's command has ended.
//!
//! The peer does the work, and what it prints comes here line by line. To cancel the migration,
//! this host stops its own *receiver*, the `migrate2` that takes the memory.

use crate::core::report::event::Event;
use crate::core::report::exit::Exit;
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
use std::cell::{Cell, RefCell};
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

impl FetchReply {
    /// Whether it is certain that the peer has changed nothing.
    pub(super) fn is_peer_unchanged(&self) -> bool {
        match &self.answer {
            Ok(code) => matches!(Exit::from_code(*code), Exit::Refused | Exit::Unreachable),
            Err(error) => error.has_changed_nothing(),
        }
    }
}

/// Asks the peer to send the domU, and shows its progress until it has ended.
pub(super) fn ask_to_send(
    session: &Session<'_>,
    peer: &RemoteHost<'_>,
    options: &[String],
    timeout: Option<Duration>,
) -> FetchReply {
    let (context, domu) = (session.context, &session.domu);
    let console = context.console;
    let progress = RefCell::new(Progress::new(context, domu));
    let (kept_lines, has_peer_cancelled) = (RefCell::new(Vec::new()), Cell::new(false));
    // Progress and notices are shown at once, and the lines about the result are kept.
    let say = |to: To, line: &str| {
        let mut progress = progress.borrow_mut();
        match to {
            To::Progress {
                sent_bytes,
                memory_bytes,
            } => {
                progress.record_sent(sent_bytes, memory_bytes);
                if progress.needs_lines() {
                    console.say(to, line);
                }
            }
            To::Step => console.say(to, line),
            To::CopyTotals { sent_mib, wire_mib } => {
                console.say(to, line);
                memory_stream::emit_totals_event(context, domu, sent_mib, wire_mib);
            }
            To::PauseTime { pause_ms } => {
                progress.pause = Some(Duration::from_millis(pause_ms.into()));
                let domu = domu.clone();
                context.emit(Event::Resumed { domu, pause_ms });
            }
            To::Notice => progress.print_above_bar(|| console.say(to, line)),
            _ => {
                has_peer_cancelled.update(|before| before || to == To::Cancelled);
                kept_lines.borrow_mut().push(line.to_string());
            }
        }
    };
    let redirected = RedirectedConsole::new(console, &say);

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

    let (progress, mut printed_lines) = (progress.borrow(), kept_lines.take());
    if has_timed_out {
        let text = msg!("{}: {}", domu, transfer::timeout_message());
        printed_lines.insert(0, context.console.language().text(&text));
    }
    progress.clear_bar();
    FetchReply {
        answer,
        took: progress.timing_summary(),
        pause: progress.pause,
        was_cancelled: has_timed_out || has_peer_cancelled.get(),
        printed_lines,
    }
}

/// Tells the receiver to refuse the domU, which it does unless the source has given the domU away.
/// Returns false if there is no receiver: not yet, or never, as with `xm`.
fn stop_receiver(context: Context<'_>, domu: &DomuName) -> bool {
    let lock = domu_lock::receive_lock_name(domu);
    let signalled = context.system.signal_lock_holder(&lock, LockSignal::Stop);
    let is_told = matches!(signalled, Ok(true));
    if is_told {
        context.warn(msg!("Cancelling the migration of {} ...", domu));
    }
    is_told
}
