//! The guest's pause as `xen-migrate` sees it: which limit holds, what the transport does about it,
//! and how long the pause was.

use crate::core::advice::Advice;
use crate::core::event::Event;
use crate::core::exit::{Failure, failed};
use crate::core::message::Message;
use crate::core::names::DomuName;
use crate::core::pause::{CopyNote, MaxPause, millis};
use crate::core::snapshot::DomuSnapshot;
use crate::host::act::cap;
use crate::host::context::Context;
use crate::migration::progress::Progress;
use crate::msg;
use crate::system::To;
use crate::xen;
use std::time::Duration;

/// The limit on the pause of one migration.
#[derive(Debug, Clone, Copy)]
pub(super) struct PauseBound {
    pub max_pause: MaxPause,
    pub never_cancel: bool,
    pub domid: u32,
    pub vcpus: u32,
}

impl PauseBound {
    /// The limit as arguments of the transport.
    pub(super) fn arguments(self, domu: &DomuName) -> Vec<String> {
        let mut words = vec![
            self.max_pause.argument(),
            format!("--domu={domu}"),
            format!("--domid={}", self.domid),
            format!("--vcpus={}", self.vcpus),
        ];
        words.extend(self.never_cancel.then(|| "--never-cancel".to_string()));
        words
    }
}

/// Follows the log of `xl migrate`.
pub(super) struct PauseWatch<'a, 'p> {
    context: Context<'a>,
    here: &'p DomuSnapshot,
    /// When the guest's pause began.
    began: Option<Duration>,
    /// The time from the suspend until the guest runs on the target.
    pub pause: Option<Duration>,
    /// Why the transport has ended the stream.
    pub cancelled: Option<Message>,
    was_slowed: bool,
}

impl<'a, 'p> PauseWatch<'a, 'p> {
    pub(super) fn new(context: Context<'a>, here: &'p DomuSnapshot) -> Self {
        PauseWatch {
            context,
            here,
            began: None,
            pause: None,
            cancelled: None,
            was_slowed: false,
        }
    }

    pub(super) fn suspend_is_asked(&mut self) {
        self.began = Some(self.context.system.clock());
    }

    pub(super) fn on_line(&mut self, line: &str, progress: &Progress<'_>) {
        if xen::runs_on_target(line) && self.pause.is_none() {
            let now = self.context.system.clock();
            self.pause = self.began.map(|began| now.saturating_sub(began));
        }
        if let Some(note) = CopyNote::of_line(line) {
            progress.above_bar(|| self.on_note(note));
        }
    }

    /// Takes one note of the transport, and prints the warning that it calls for.
    fn on_note(&mut self, note: CopyNote) {
        let (context, us, domu) = (self.context, &self.here.host, &self.here.domu);
        let notice = |text: Message| context.console.print_message(To::Notice, &text);
        match note {
            CopyNote::NotShrinking(time) => notice(msg!(
                "Warning: {} changes its memory faster than it can be sent.\n  Expect a pause of {}. To limit it, use --max-pause.",
                domu,
                seconds(time)
            )),
            CopyNote::Slowed(cap) => {
                if !self.was_slowed {
                    notice(msg!("Slowing {} to keep its pause short.", domu));
                }
                self.was_slowed = true;
                context.step(msg!("  {}: {} has {} % of a CPU", us, domu, cap));
            }
            CopyNote::FullSpeed if self.was_slowed => {
                context.step(msg!("  {}: {} has its full speed again", us, domu));
            }
            CopyNote::FullSpeed => {}
            CopyNote::NoCap(why) => notice(msg!("Warning: cannot slow {}: {}", domu, why)),
            CopyNote::NotFollowed => notice(msg!(
                "Warning: max-pause has no effect, because this Xen copies memory in an unknown way."
            )),
            CopyNote::WouldTake(time) => {
                self.cancelled = Some(msg!(
                    "the last round would take {}, more than --max-pause",
                    // Rounded up, or it could read as the limit itself.
                    seconds(time.next_multiple_of(100))
                ));
            }
            CopyNote::TooLong => {
                self.cancelled = Some(msg!("the last round took longer than --max-pause"));
            }
            // A guest without Xen's drivers is not asked to suspend through xenstore, so
            // `suspend_is_asked` is not called. Its pause began with the last copy.
            CopyNote::LastCopy(time) => {
                let time = Duration::from_millis(time.into());
                let began = context.system.clock().saturating_sub(time);
                self.began.get_or_insert(began);
            }
        }
    }
}

/// Formats a pause as `0.8 s` or `25 s`.
pub(super) fn seconds(milliseconds: u32) -> Message {
    let seconds = (f64::from(milliseconds) / 1000.0).max(0.1);
    let digits = usize::from(seconds < 9.95);
    msg!("{} s", format!("{seconds:.digits$}"))
}

/// Reports the pause to `--json`, and to the peer whose `reverse` has asked for the migration.
pub(super) fn report(context: Context<'_>, here: &DomuSnapshot, pause: Duration) {
    let pause_ms = millis(pause);
    if context.asked_by.is_some() {
        let text = msg!("  {}: paused {}", here.host, seconds(pause_ms));
        context
            .console
            .print_message(To::Paused { pause_ms }, &text);
    }
    if let Some(events) = context.events {
        let domu = here.domu.clone();
        events(&Event::Paused { domu, pause_ms });
    }
}

/// Removes a cap that an earlier or killed transport has left on the domU, and says so. Otherwise
/// `xl migrate` would take it to the target.
pub(super) fn lift_left_cap(context: Context<'_>, domu: &DomuName) -> Result<(), Failure> {
    let was_left = cap::lift_leftover_cap(context.system, domu).map_err(|why| {
        failed(msg!("{} may still be slowed: {}", domu, why)).advise(Advice::recover(domu))
    })?;
    if was_left {
        context.warn(msg!("{} has its full speed again.", domu));
    }
    Ok(())
}

/// The `--max-pause` in the domU's entry on that host. The migration was asked for without that
/// entry, so an error in it is only a warning.
pub(super) fn limit_in_entry(context: Context<'_>, host: &DomuSnapshot) -> Option<MaxPause> {
    let limit = host.max_pause.as_ref()?.parse().ok();
    if limit.is_none() {
        context.warn_asker(msg!(
            "Warning: ignoring the invalid --max-pause in the entry on {}.",
            host.host
        ));
    }
    limit
}
