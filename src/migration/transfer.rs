//! Runs `xl migrate` or `xm migrate`, shows its progress, and cancels it if DRBD loses its
//! connection or the user wants it, as long as that is safe.
//!
//! [`run`] does the preparing steps of the plan, builds the command with [`migrate_call`], and runs
//! it under a [`TransferMonitor`]. That gets each line of output, each count of bytes and a tick
//! every second, and answers whether the migration goes on. After the handover it always does.

use crate::cli::xen_migrate::MigrateFlags;
use crate::core::action::{Action, Step};
use crate::core::drbd::{DrbdVersion, ResourceConfig};
use crate::core::event::Event;
use crate::core::message::Message;
use crate::core::migrate_options::CheckedOptions;
use crate::core::migration::{Migration, thirds};
use crate::core::names::HostName;
use crate::core::pause::MaxPause;
use crate::core::protocol::{REFUSAL_PREFIX, STOPPED_AS_ASKED};
use crate::core::settings::SettingsFile;
use crate::core::snapshot::DomuSnapshot;
use crate::core::wire::{WireAbilities, WireTotals};
use crate::core::xen::Toolstack;
use crate::drbd;
use crate::host::act::hotplug_tasks;
use crate::host::context::Context;
use crate::host::store::{domu_lock, settings};
use crate::migration::early_demotion::{self, EarlyDemotion};
use crate::migration::handover;
use crate::migration::pause::{self, PauseWatch, TransportPauseLimit};
use crate::migration::progress::{self, Progress};
use crate::migration::session::{self, Session};
use crate::migration::wire::{self, XlTransport};
use crate::msg;
use crate::peer::retry::RETRY_DELAYS;
use crate::system::{Call, CallError, ExitStatus, Flow, Output, ProgramEvent, SleepEnd, To};
use crate::xen;
use std::time::Duration;

/// How long a migration may go without progress. `xl migrate` hangs when the target dies, and the
/// whole time cannot be limited, because a large guest takes long.
const STALL_LIMIT: Duration = Duration::from_secs(120);

/// How long a migration may wait for its turn on the target. With autoballoon, `xl migrate-receive`
/// holds a lock of its host for the whole transfer, so a target receives one domU after the other,
/// and this one may wait that long. If the connection dies meanwhile, ssh notices it within 15
/// seconds.
const QUEUE_LIMIT: Duration = Duration::from_secs(4 * 3600);

/// How long the suspend may take. libxl waits 60 seconds for a guest to accept the request to
/// suspend, and 60 more for it to do so. Only then does it withdraw the request, or resume the
/// guest. Without `xl`, the guest would stay suspended.
const SUSPEND_LIMIT: Duration = Duration::from_secs(140);

/// One live migration, as it was planned and asked for.
pub(crate) struct LiveTransfer<'o> {
    pub migration: &'o Migration,
    pub plan: &'o [Step],
    /// The abilities of the target. `None`: it has an older version.
    pub target_abilities: Option<WireAbilities>,
    /// The `--max-pause` of the domU's entry on the target, which holds in both directions.
    pub max_pause_there: Option<MaxPause>,
    pub options: &'o CheckedOptions,
    pub flags: &'o MigrateFlags,
}

/// Does the steps of the plan, the last of which is `xl migrate` or `xm migrate`. Returns whether
/// that has printed that it succeeded, which settling the migration takes into account. Where the
/// domU is after a failure, only an inspection of both hosts can tell.
pub(crate) fn run<'a>(
    session: &Session<'a>,
    here: &DomuSnapshot,
    transfer: &LiveTransfer<'_>,
    progress: &mut Progress<'a>,
) -> Result<bool, TransferFailure> {
    let (context, domu, to) = (session.context, &here.domu, &transfer.migration.to);
    // A plan that does not end with sending the domU is not carried out.
    let [before @ .., last] = transfer.plan else {
        return Ok(false);
    };
    let Action::SendDomu(checks) = &last.action else {
        return Ok(false);
    };
    session.execute(to, before)?;
    if context.should_stop() {
        return Err(TransferFailure {
            cancelled: true,
            ..TransferFailure::from(why_stopping(context))
        });
    }
    context.step(session::step_line(last, &here.host, to));

    // Build the command. Our transport needs `xl` and a migration key, and does not replace one
    // that the options name with `-s`.
    let (options, flags) = (transfer.options, transfer.flags);
    let is_xl = here.toolstack == Toolstack::Xl;
    let settings = settings::read(context, SettingsFile::Migrate);
    let wire_options = context.wire.or(settings.wire);
    let pause_limit = pause_limit(context, here, transfer, settings.max_pause);
    let has_migration_key = session.peer.is_some();
    let transport = if has_migration_key && is_xl && !options.has_custom_transport {
        let transport = XlTransport {
            from: &here.host,
            to,
            domu,
            checks,
            shared: &here.shared_resources(),
            abilities: transfer.target_abilities,
        };
        Some(transport.command_with_pause_limit(context, wire_options, pause_limit))
    } else {
        wire::warn_if_bypassed(context, wire_options, pause_limit.is_some());
        None
    };
    let call = migrate_call(here, transfer, transport.as_deref());

    // Run it.
    hotplug_tasks::spawn_demote_after_migration(context, here);
    let mut monitor = TransferMonitor::new(context, here, to, progress);
    monitor.timeout = flags.live_timeout();
    // A timeout cannot work with `xm`, because xend goes on without it.
    if !is_xl && monitor.timeout.take().is_some() {
        wire::warn_of_bypass(context, "timeout");
    }
    let output = watch(context, &call, &mut monitor);
    monitor.progress.clear_bar();
    let output = output.map_err(Message::from)?;
    let has_printed_success = xen::is_success(&output.stderr);
    if has_printed_success || output.status == ExitStatus::Exit(0) {
        monitor.report_figures(options);
        Ok(has_printed_success)
    } else {
        Err(monitor.into_failure(&output))
    }
}

/// The limit on the guest's pause. `None` if there is none, or the domU has no running domain.
///
/// The first limit that is set holds: that of the command line, of the options, of the entry here,
/// of the entry on the target, and of the settings. At a `reverse`, the options are those of the
/// host that has asked.
fn pause_limit(
    context: Context<'_>,
    here: &DomuSnapshot,
    transfer: &LiveTransfer<'_>,
    max_pause_of_settings: Option<MaxPause>,
) -> Option<TransportPauseLimit> {
    let max_pause_here = pause::max_pause_in_entry(context, here);
    let max_pause = transfer
        .flags
        .max_pause
        .or(transfer.options.max_pause)
        .or(max_pause_here)
        .or(transfer.max_pause_there)
        .or(max_pause_of_settings)
        // `--max-pause 0` overrides the others, and means no limit.
        .filter(|max_pause| max_pause.limit().is_some())?;
    let domain = &here.running_domain()?.domain;
    Some(TransportPauseLimit {
        max_pause,
        never_cancel: transfer.flags.never_cancel,
        domid: domain.id,
        vcpus: domain.vcpus.unwrap_or(1),
    })
}

/// The call of `xl migrate` or `xm migrate`, with its time limits and its log. `transport` is our
/// own command for `xl migrate -s`, if that is used.
fn migrate_call(here: &DomuSnapshot, transfer: &LiveTransfer<'_>, transport: Option<&str>) -> Call {
    let (domu, to) = (&here.domu, &transfer.migration.to);
    let mut call = xen::argv::migrate(here.toolstack, &transfer.options.words, transport, domu, to);
    call.silence_limit = Some(STALL_LIMIT);
    call.queue_limit = transport.is_some().then_some(QUEUE_LIMIT);
    // At the end `xl` frees the memory of the old domain, and prints nothing meanwhile.
    call.silence_limit_after = Some(early_demotion::silence_limit_while_freeing(
        here,
        STALL_LIMIT,
    ));
    // The domU stays locked as long as the command runs, even if this process is killed.
    call.inherited_lock = Some(domu_lock::lock_name(domu));
    call.log_file = Some(format!("/run/xen-migrate/{domu}.log"));
    // A companion program runs beside `xl`, and tells when the guest is asked to suspend.
    if here.toolstack == Toolstack::Xl
        && let Some(running) = here.running_domain()
    {
        call.companion = Some(Box::new(xen::argv::watch_for_suspend(running.domain.id)));
    }
    call.grace_after_companion = SUSPEND_LIMIT;
    call
}

/// Why this command has to stop: a signal, or its deadline.
fn why_stopping(context: Context<'_>) -> Message {
    if context.system.is_stop_requested() {
        msg!("stopped on request")
    } else {
        msg!("the deadline is over")
    }
}

pub(super) fn timeout_message() -> Message {
    msg!("not finished within --timeout")
}

/// Runs the command under the monitor. It is started again after a pause as long as the target's
/// sshd refuses connections for the moment.
fn watch(
    context: Context<'_>,
    call: &Call,
    monitor: &mut TransferMonitor<'_, '_>,
) -> Result<Output, CallError> {
    let mut pauses = RETRY_DELAYS.iter();
    loop {
        let system = context.system;
        let output = system.watch(call, &mut |event| monitor.on_event(event));
        let is_turned_away = |output: &Output| xen::was_rejected_by_sshd(&output.stderr);
        if !output.as_ref().is_ok_and(is_turned_away) {
            return output;
        }
        let Some(pause) = pauses.next() else {
            return output;
        };
        if context.sleep(Duration::from_secs(*pause)) != SleepEnd::Elapsed {
            return output;
        }
    }
}

/// A migration that failed, as far as the source can tell.
pub(crate) struct TransferFailure {
    pub why: Message,
    /// xen-migrate itself ended it, for whatever reason: also for a lost DRBD connection, or a
    /// refused handover.
    pub cancelled: bool,
    /// It was cancelled by `--max-pause` or `--timeout`, or because the target was asked to stop.
    /// Like a signal to this process, that is reported as a cancellation and not as an error.
    pub is_deliberate: bool,
    /// The command has failed by itself, so its log says more.
    pub has_log: bool,
}

/// `xl migrate` did not start.
impl From<Message> for TransferFailure {
    fn from(why: Message) -> Self {
        TransferFailure {
            why,
            cancelled: false,
            is_deliberate: false,
            has_log: false,
        }
    }
}

/// Seconds between two checks of DRBD 9, each of which has to start a program. DRBD itself takes up
/// to ten seconds to notice a cut link.
const DRBD9_CHECK_SECONDS: u32 = 5;

/// Follows a running migration.
struct TransferMonitor<'a, 'p> {
    context: Context<'a>,
    here: &'p DomuSnapshot,
    to: &'p HostName,
    /// The domU's memory in bytes.
    memory: u64,
    /// Tenths of the memory that were printed.
    printed_tenths: u64,
    /// It was printed that changed memory is being sent again.
    has_announced_resending: bool,
    /// The domU is being handed over. From then on cancelling is less safe than going on.
    handed_over: bool,
    /// What the transport has reported at the end of the stream.
    totals: Option<WireTotals>,
    /// The seconds since the migration began.
    ticks: u32,
    /// Why the migration was cancelled.
    cancel_reason: Option<Message>,
    timeout: Option<Duration>,
    has_timed_out: bool,
    /// Follows the guest's pause, and has the reason if `--max-pause` has ended the migration.
    pause_watch: PauseWatch<'a, 'p>,
    resources: Vec<ResourceConfig>,
    /// Gets the events from the handover on, to demote the disks before `xl` has ended.
    demotion: EarlyDemotion,
    progress: &'p mut Progress<'a>,
}

impl<'a, 'p> TransferMonitor<'a, 'p> {
    fn new(
        context: Context<'a>,
        here: &'p DomuSnapshot,
        to: &'p HostName,
        progress: &'p mut Progress<'a>,
    ) -> Self {
        let memory = here
            .running_domain()
            .map_or(0, |running| running.domain.memory)
            << 20;
        progress.copying_since = context.system.clock();
        TransferMonitor {
            context,
            here,
            to,
            memory,
            printed_tenths: 0,
            has_announced_resending: false,
            handed_over: false,
            totals: None,
            ticks: 0,
            cancel_reason: None,
            timeout: None,
            has_timed_out: false,
            pause_watch: PauseWatch::new(context, here),
            resources: here.all_replicas().map(|r| r.configured.clone()).collect(),
            demotion: EarlyDemotion::new(here),
            progress,
        }
    }

    /// Takes one event of `xl migrate`, and returns whether the migration goes on.
    fn on_event(&mut self, event: ProgramEvent<'_>) -> Flow {
        self.note_event(event);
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
        match self.cancel_reason {
            Some(_) => Flow::Stop,
            None => Flow::Continue,
        }
    }

    /// Notes what the event tells of the handover, the pause and the progress.
    fn note_event(&mut self, event: ProgramEvent<'_>) {
        match event {
            ProgramEvent::Line(line) if xen::is_handover_line(line) => {
                if let Some(events) = self.context.events.filter(|_| !self.handed_over) {
                    let domu = self.here.domu.clone();
                    events(&Event::HandedOver { domu });
                }
                self.handed_over = true;
            }
            ProgramEvent::Line(line) => {
                self.totals = WireTotals::parse_log_line(line).or(self.totals);
                self.pause_watch.on_line(line, self.progress);
                // A refusal of the handover cancels the migration. An earlier reason is kept.
                self.cancel_reason = self.cancel_reason.take().or(handover::parse_refusal(line));
            }
            // The second line of `watch_for_suspend` means that xl has asked the guest to suspend.
            ProgramEvent::CompanionLines(2) => self.pause_watch.on_suspend_request(),
            ProgramEvent::BytesSent(bytes) => self.show_progress(bytes),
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
        if self.is_past_timeout() {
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

    /// Notes and reports the figures of a transfer that has succeeded: the bytes sent, and the
    /// guest's pause. The pause is left out if the options leave the guest paused.
    fn report_figures(&mut self, options: &CheckedOptions) {
        let (context, here) = (self.context, self.here);
        if let Some(totals) = self.totals {
            self.progress.wire_mib = Some(totals.wire.div_ceil(1 << 20));
            wire::print_totals(context, &here.host, &here.domu, totals);
        }
        if let Some(time) = self.pause_watch.measured_pause
            && !options.leave_paused
        {
            self.progress.pause = Some(time);
            pause::report(context, here, time);
        }
    }

    /// Why the transfer has failed, from what the monitor has seen and the command has printed.
    fn into_failure(mut self, output: &Output) -> TransferFailure {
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
        let cancel_reason = self.cancel_reason.or(self.pause_watch.cancel_reason);
        let cancelled = cancel_reason.is_some();
        let why = cancel_reason.unwrap_or_else(|| {
            let why = xen::migration_failure_reason(&output.stderr).map(Message::plain);
            why.unwrap_or_else(|| msg!("{} migrate: {}", here.toolstack, output.status))
        });
        TransferFailure {
            why,
            cancelled,
            is_deliberate,
            has_log: !cancelled,
        }
    }

    fn is_past_timeout(&self) -> bool {
        let now = self.context.system.clock();
        self.timeout
            .is_some_and(|timeout| now >= self.progress.copying_since + timeout)
    }

    /// The reason to cancel, if DRBD has lost its connection and writes to this host only. On the
    /// target the domU would go on with older data, or without its `phy:` disks, and `xl` would
    /// still say "Migration successful".
    fn lost_replication(&self) -> Option<Message> {
        let (system, version) = (self.context.system, self.here.major_version?);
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

    /// Draws the bar, or prints a line for each tenth of the memory. Pages that the guest changes
    /// meanwhile are sent again, which can take long.
    fn show_progress(&mut self, bytes: u64) {
        if self.memory == 0 {
            return;
        }
        self.progress.sent(bytes, self.memory);
        let tenths = (bytes * 10 / self.memory).min(10);
        if tenths > self.printed_tenths && self.progress.needs_lines() {
            self.printed_tenths = tenths;
            let now = self.context.system.clock();
            let elapsed = now.saturating_sub(self.progress.copying_since);
            // An older version that runs `reverse` on the peer draws its bar from this line.
            let text = msg!(
                "  {}: {} % of {} MiB, {} MiB/s",
                self.here.domu,
                tenths * 10,
                self.memory >> 20,
                progress::format_rate(bytes, elapsed.as_secs_f64())
            );
            let to = To::Progress {
                sent_bytes: bytes,
                memory_bytes: self.memory,
            };
            self.context.console.print_message(to, &text);
        }
        // More than 105 % of the memory has been sent.
        if !self.has_announced_resending && bytes > self.memory / 20 * 21 {
            self.has_announced_resending = true;
            let (us, domu) = (&self.here.host, &self.here.domu);
            self.context.step(msg!(
                "  {}: sending again what {} has changed meanwhile",
                us,
                domu
            ));
        }
    }
}
