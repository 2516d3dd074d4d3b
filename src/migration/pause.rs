//! Handles the guest's pause at the end of a live migration, in the `xen-migrate` process on the
//! source. It passes `--max-pause` to the transport, prints what the transport reports about
//! slowing the guest, and measures how long the pause was.

use crate::core::pause::{MaxPause, TransportReport, millis};
use crate::core::report::advice::Advice;
use crate::core::report::event::Event;
use crate::core::report::exit::{Failure, failed};
use crate::core::report::message::Message;
use crate::core::report::names::DomuName;
use crate::core::view::DomuView;
use crate::host::act::cap;
use crate::host::context::Context;
use crate::migration::progress::Progress;
use crate::msg;
use crate::system::To;
use crate::xen;
use std::time::Duration;

/// The limit on the pause of one migration, and what the transport must know to keep it.
#[derive(Debug, Clone, Copy)]
pub(super) struct TransportPauseLimit {
    pub max_pause: MaxPause,
    /// Only slow the guest, and go on even if the pause will be too long.
    pub never_cancel: bool,
    pub domid: u32,
    pub vcpus: u32,
}

impl TransportPauseLimit {
    /// `None` for `--max-pause 0`, which means no limit, or if the domU has no running domain.
    pub(super) fn new(context: Context<'_>, here: &DomuView, max_pause: MaxPause) -> Option<Self> {
        let domain = &here.running_domain()?.domain;
        max_pause.limit().map(|_| TransportPauseLimit {
            max_pause,
            never_cancel: context.migrate_flags.never_cancel,
            domid: domain.id,
            vcpus: domain.vcpus.unwrap_or(1),
        })
    }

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

/// Follows the log of `xl migrate`, to measure the pause and to print the transport's reports.
pub(super) struct PauseWatch<'a, 'p> {
    context: Context<'a>,
    here: &'p DomuView,
    /// When the guest's pause began, by `System::clock`.
    suspended_at: Option<Duration>,
    /// The time from the suspend until the guest runs on the target.
    pub measured_pause: Option<Duration>,
    /// Why the transport has ended the stream.
    pub cancel_reason: Option<Message>,
    was_slowed: bool,
}

impl<'a, 'p> PauseWatch<'a, 'p> {
    pub(super) fn new(context: Context<'a>, here: &'p DomuView) -> Self {
        PauseWatch {
            context,
            here,
            suspended_at: None,
            measured_pause: None,
            cancel_reason: None,
            was_slowed: false,
        }
    }

    /// Called when the guest is asked to suspend, which begins its pause.
    pub(super) fn on_suspend_request(&mut self) {
        self.suspended_at = Some(self.context.system.clock());
    }

    /// Takes one line of the output of `xl migrate`, which includes the transport's reports.
    pub(super) fn on_line(&mut self, line: &str, progress: &Progress<'_>) {
        if xen::is_target_running_line(line) && self.measured_pause.is_none() {
            let now = self.context.system.clock();
            self.measured_pause = self.suspended_at.map(|began| now.saturating_sub(began));
        }
        if let Some(report) = TransportReport::of_line(line) {
            progress.print_above_bar(|| self.on_report(report));
        }
    }

    /// Prints or records what one report of the transport says.
    fn on_report(&mut self, report: TransportReport) {
        let (context, us, domu) = (self.context, &self.here.host, &self.here.domu);
        let notice = |text: Message| context.console.print_message(To::Notice, &text);
        match report {
            TransportReport::NotShrinking(pause_ms) => notice(msg!(
                "Warning: {} changes its memory faster than it can be sent.\n  Expect a pause of {}. To limit it, use --max-pause.",
                domu,
                format_seconds(pause_ms)
            )),
            TransportReport::Slowed(cap) => {
                if !self.was_slowed {
                    notice(msg!("Slowing {} to keep its pause short.", domu));
                }
                self.was_slowed = true;
                context.step(msg!("  {}: {} has {} % of a CPU", us, domu, cap));
            }
            TransportReport::FullSpeed if self.was_slowed => {
                context.step(msg!("  {}: {} has its full speed again", us, domu));
            }
            TransportReport::FullSpeed => {}
            TransportReport::NoCap(why) => notice(msg!("Warning: cannot slow {}: {}", domu, why)),
            TransportReport::NotFollowed => notice(msg!(
                "Warning: max-pause has no effect, because this Xen copies memory in an unknown way."
            )),
            TransportReport::WouldTake(last_round_ms) => {
                self.cancel_reason = Some(msg!(
                    "the last round would take {}, more than --max-pause",
                    // Rounded up, or it could read as the limit itself.
                    format_seconds(last_round_ms.next_multiple_of(100))
                ));
            }
            TransportReport::TooLong => {
                self.cancel_reason = Some(msg!("the last round took longer than --max-pause"));
            }
            // A guest without Xen's drivers is not asked to suspend through xenstore, so
            // `on_suspend_request` is not called. Its pause began with the last copy.
            TransportReport::LastCopy(copy_ms) => {
                let copy_time = Duration::from_millis(copy_ms.into());
                let began = context.system.clock().saturating_sub(copy_time);
                self.suspended_at.get_or_insert(began);
            }
        }
    }
}

/// Formats a pause as `0.8 s` or `25 s`.
pub(super) fn format_seconds(milliseconds: u32) -> Message {
    let seconds = (f64::from(milliseconds) / 1000.0).max(0.1);
    // From 9.95 on, the number rounds to 10 or more, and gets no decimal.
    let digits: usize = if seconds < 9.95 { 1 } else { 0 };
    msg!("{} s", format!("{seconds:.digits$}"))
}

/// Reports the pause to `--json`, and to the peer whose `reverse` has asked for the migration.
pub(super) fn report_pause(context: Context<'_>, here: &DomuView, pause: Duration) {
    let pause_ms = millis(pause);
    if context.asked_by.is_some() {
        let text = msg!("  {}: paused {}", here.host, format_seconds(pause_ms));
        context
            .console
            .print_message(To::PauseTime { pause_ms }, &text);
    }
    let domu = here.domu.clone();
    context.emit(Event::Resumed { domu, pause_ms });
}

/// Removes a cap that an earlier or killed transport has left on the domU, and says so. Otherwise
/// `xl migrate` would take it to the target.
pub(super) fn lift_leftover_cap(context: Context<'_>, domu: &DomuName) -> Result<(), Failure> {
    let was_left = cap::lift_leftover_cap(context.system, domu).map_err(|why| {
        failed(msg!("{} may still be slowed: {}", domu, why)).with_advice(Advice::recover(domu))
    })?;
    if was_left {
        context.warn(msg!("{} has its full speed again.", domu));
    }
    Ok(())
}

/// The `--max-pause` in the domU's table entry on `host`. An invalid value is ignored, with a
/// warning that reaches the operator even if a peer's `reverse` has asked for the migration.
pub(super) fn max_pause_in_entry(context: Context<'_>, host: &DomuView) -> Option<MaxPause> {
    let limit = host.max_pause.as_ref()?.parse().ok();
    if limit.is_none() {
        context.warn_asker(msg!(
            "Warning: ignoring the invalid --max-pause in the entry on {}.",
            host.host
        ));
    }
    limit
}
