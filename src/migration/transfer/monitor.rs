//! Follows a running `xl migrate` or `xm migrate`, and cancels it if need be.
//!
//! The monitor gets each line of output, each count of bytes and a tick every second, and answers
//! whether the migration goes on. It cancels for a request to stop, `--timeout`, a lost DRBD
//! connection, or a refused handover. After the handover it never does.
//!
//! Two others can end a migration as well: our transport for `--max-pause`, and the target if it is
//! asked to stop. `xl` then fails by itself, and the monitor only finds the reason in its output.
//!
//! A target that gives up keeps the connection until it has freed the memory of its domain, and the
//! guest stays suspended meanwhile. So the monitor ends the transport then. That cannot make the
//! guest run twice: it is `xl` that resumes it, and only if it has not told the target to start.

use super::{TransferEnd, TransferFailure, timeout_message, why_stopping};
use crate::core::config::migrate_options::CheckedOptions;
use crate::core::drbd::{DrbdVersion, ResourceConfig};
use crate::core::memory_stream::WireTotals;
use crate::core::protocol::{REFUSAL_PREFIX, STOPPED_AS_ASKED};
use crate::core::replication::thirds;
use crate::core::report::event::Event;
use crate::core::report::message::Message;
use crate::core::report::names::HostName;
use crate::core::report::xen::Toolstack;
use crate::core::view::DomuView;
use crate::drbd;
use crate::host::context::Context;
use crate::migration::early_demotion::EarlyDemotion;
use crate::migration::pause::{self, PauseWatch};
use crate::migration::progress::Progress;
use crate::migration::{handover, memory_stream};
use crate::msg;
use crate::peer::retry::RETRY_DELAY_SECONDS;
use crate::system::{Call, CallError, Flow, Output, ProgramEvent, SleepEnd};
use crate::xen;
use std::time::Duration;

/// Seconds between two checks of DRBD 9, each of which has to start a program. DRBD itself takes up
/// to ten seconds to notice a cut link.
const DRBD9_CHECK_SECONDS: u32 = 5;

/// How long a target that has given up gets to end the connection by itself. For a small guest that
/// is enough, and the log then has all of its messages.
const TARGET_EXIT_TIME: Duration = Duration::from_secs(1);

/// Follows a running migration.
pub(super) struct TransferMonitor<'a, 'p> {
    context: Context<'a>,
    here: &'p DomuView,
    to: &'p HostName,

    // What is shown to the operator.
    progress: &'p mut Progress<'a>,
    /// What the transport has reported at the end of the stream.
    totals: Option<WireTotals>,
    /// Measures the guest's pause. If the transport ends the stream for `--max-pause`, this has the
    /// reason.
    pause_watch: PauseWatch<'a, 'p>,

    // What decides about cancelling.
    /// Why the monitor has cancelled the migration.
    cancel_reason: Option<Message>,
    timeout: Option<Duration>,
    has_timed_out: bool,
    /// When the target has said that it does not take the domU.
    target_gave_up_at: Option<Duration>,
    /// The resources whose connections are checked.
    resources: Vec<ResourceConfig>,
    /// Counts the ticks, so that DRBD 9 is checked only at some of them.
    ticks: u32,

    // The end of the migration.
    /// The domU is being handed over. From then on cancelling is less safe than going on.
    handed_over: bool,
    /// Gets the events from the handover on, to demote the disks before `xl` has ended.
    demotion: EarlyDemotion,
}

impl<'a, 'p> TransferMonitor<'a, 'p> {
    /// The time for the `timeout` counts from now.
    pub(super) fn new(
        context: Context<'a>,
        here: &'p DomuView,
        to: &'p HostName,
        timeout: Option<Duration>,
        progress: &'p mut Progress<'a>,
    ) -> Self {
        progress.copying_since = context.system.clock();
        TransferMonitor {
            context,
            here,
            to,
            progress,
            totals: None,
            pause_watch: PauseWatch::new(context, here),
            cancel_reason: None,
            timeout,
            has_timed_out: false,
            target_gave_up_at: None,
            resources: here.all_replicas().map(|r| r.configured.clone()).collect(),
            ticks: 0,
            handed_over: false,
            demotion: EarlyDemotion::new(here),
        }
    }

    /// Runs the command to its end, and removes the progress bar. If the target's sshd turns the
    /// connection away, this waits and runs it again, once for each of the `RETRY_DELAY_SECONDS`.
    pub(super) fn run(&mut self, call: &Call) -> Result<Output, CallError> {
        let (context, system) = (self.context, self.context.system);
        let is_turned_away = |output: &Output| xen::was_rejected_by_sshd(&output.stderr);
        let mut output = system.watch(call, &mut |event| self.on_event(event));
        for delay in RETRY_DELAY_SECONDS {
            if !output.as_ref().is_ok_and(is_turned_away)
                || context.sleep(Duration::from_secs(delay)) != SleepEnd::Elapsed
            {
                break;
            }
            output = system.watch(call, &mut |event| self.on_event(event));
        }
        self.progress.clear_bar();
        output
    }

    /// Takes one event of `xl migrate`, and returns whether the migration goes on.
    fn on_event(&mut self, event: ProgramEvent<'_>) -> Flow {
        self.record_event(event);
        if self.handed_over {
            self.demotion.on_event(self.context.system, event);
            return Flow::Continue;
        }
        if self.cancel_reason.is_none() {
            self.cancel_reason = self.reason_to_cancel(event);
            if self.cancel_reason.is_some() {
                self.announce_cancellation();
            }
        }
        let is_target_overdue = self
            .target_gave_up_at
            .is_some_and(|then| self.context.system.clock() >= then + TARGET_EXIT_TIME);
        if self.cancel_reason.is_some() || is_target_overdue {
            Flow::Stop
        } else {
            Flow::Continue
        }
    }

    /// Records what the event tells of the handover, the pause and the progress.
    fn record_event(&mut self, event: ProgramEvent<'_>) {
        match event {
            ProgramEvent::Line(line) if xen::is_handover_line(line) => {
                // Only the first such line is passed on as an event.
                if !self.handed_over {
                    let domu = self.here.domu.clone();
                    self.context.emit(Event::HandedOver { domu });
                }
                self.handed_over = true;
            }
            ProgramEvent::Line(line) => {
                self.totals = WireTotals::parse_log_line(line).or(self.totals);
                self.pause_watch.on_line(line, self.progress);
                if xen::is_target_giving_up_line(line) {
                    let now = self.context.system.clock();
                    self.target_gave_up_at.get_or_insert(now);
                }
                // The transport may refuse the handover, and prints why. That cancels the
                // migration. An earlier reason is kept.
                self.cancel_reason = self.cancel_reason.take().or(handover::parse_refusal(line));
            }
            // The second line of `watch_for_suspend` means that xl has asked the guest to suspend.
            ProgramEvent::CompanionLines(2) => self.pause_watch.on_suspend_request(),
            ProgramEvent::BytesSent(bytes) => self.progress.show_sent(self.here, bytes),
            ProgramEvent::CompanionLines(_) | ProgramEvent::Tick => {}
        }
    }

    /// A request to stop counts at any event. The timeout and DRBD are checked only at a tick.
    fn reason_to_cancel(&mut self, event: ProgramEvent<'_>) -> Option<Message> {
        if self.context.should_stop() {
            return Some(why_stopping(self.context));
        }
        if !matches!(event, ProgramEvent::Tick) {
            return None;
        }
        let until = self.timeout.map(|it| self.progress.copying_since + it);
        if until.is_some_and(|until| self.context.system.clock() >= until) {
            self.has_timed_out = true;
            return Some(timeout_message());
        }
        self.ticks += 1;
        self.lost_replication()
    }

    fn announce_cancellation(&mut self) {
        self.progress.clear_bar();
        let domu = &self.here.domu;
        self.context.warn(match self.here.toolstack {
            Toolstack::Xl => msg!("Cancelling the migration of {} ...", domu),
            // xend does the migration, and continues without `xm migrate`.
            Toolstack::Xm => msg!("xend may still complete the migration of {}.", domu),
        });
    }

    /// Records and reports the figures of a transfer that has succeeded: the bytes sent, and the
    /// guest's pause. The pause is left out if the options leave the guest paused.
    pub(super) fn report_figures(&mut self, options: &CheckedOptions) {
        let (context, here) = (self.context, self.here);
        if let Some(totals) = self.totals {
            self.progress.wire_mib = Some(totals.wire.div_ceil(1 << 20));
            memory_stream::print_totals(context, &here.host, &here.domu, totals);
        }
        if let Some(time) = self.pause_watch.measured_pause
            && !options.leave_paused
        {
            self.progress.pause = Some(time);
            pause::report_pause(context, here, time);
        }
    }

    /// Why the transfer has failed, from what the monitor has seen and the command has printed.
    pub(super) fn into_failure(mut self, output: &Output) -> TransferFailure {
        let here = self.here;
        let is_stopped_there =
            |line: &str| line.contains(REFUSAL_PREFIX) && line.ends_with(STOPPED_AS_ASKED);
        let was_stopped_there = output.stderr.lines().any(is_stopped_there);
        if was_stopped_there {
            self.cancel_reason.get_or_insert(msg!("stopped on request"));
        }
        let is_deliberate =
            self.pause_watch.cancel_reason.is_some() || self.has_timed_out || was_stopped_there;
        // After a cancellation xl only reports that its ssh has ended, which is not the reason.
        let (why, end) = match self.cancel_reason.or(self.pause_watch.cancel_reason) {
            Some(why) if is_deliberate => (why, TransferEnd::Cancelled),
            Some(why) => (why, TransferEnd::Aborted),
            None => {
                let printed = xen::migration_failure_reason(&output.stderr).map(Message::plain);
                let status = msg!("{} migrate: {}", here.toolstack, output.status);
                (printed.unwrap_or(status), TransferEnd::Failed)
            }
        };
        TransferFailure { why, end }
    }

    /// The reason to cancel, if DRBD has lost a connection that the migration needs. On the target
    /// the domU would go on with older data, or without its `phy:` disks, and `xl` would still say
    /// "Migration successful". If DRBD cannot be read, the migration goes on.
    fn lost_replication(&self) -> Option<Message> {
        let (system, version) = (self.context.system, self.here.drbd_version?);
        if version == DrbdVersion::V9 && !self.ticks.is_multiple_of(DRBD9_CHECK_SECONDS) {
            return None;
        }
        let observed = drbd::replicas(system, version, &self.resources).ok()?;
        let lost = observed.iter().find(|now| {
            let before = self.here.any_replica(&now.resource);
            before.is_some_and(|before| thirds::has_lost_needed_peer(before, now, self.to))
        })?;
        Some(msg!("DRBD resource {} lost its connection", lost.resource))
    }
}
