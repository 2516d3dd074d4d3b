//! Runs `xl migrate` or `xm migrate`, shows its progress, and cancels it if DRBD loses its
//! connection or the user wants it, as long as that is safe.

use crate::cli::xen_migrate::MigrateFlags;
use crate::core::action::{Action, Step};
use crate::core::drbd::{Configured, DrbdVersion};
use crate::core::event::Event;
use crate::core::message::Message;
use crate::core::migrate_options::Checked;
use crate::core::migration::{Migration, thirds};
use crate::core::names::HostName;
use crate::core::pause::MaxPause;
use crate::core::protocol::{REFUSAL, STOPPED};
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
use crate::migration::pause::{self, PauseBound, PauseWatch};
use crate::migration::progress::{self, Progress};
use crate::migration::session::{self, Session};
use crate::migration::wire::{self, XlTransport};
use crate::msg;
use crate::peer::retry::PAUSES;
use crate::system::{Call, CallError, ExitStatus, Flow, Output, ProgramEvent, SleepEnd, To};
use crate::xen;
use std::time::Duration;

/// How long a migration may go without progress. `xl migrate` hangs when the target dies, and the
/// whole time cannot be limited, because a large guest takes long.
const STALLED: Duration = Duration::from_secs(120);

/// How long a migration may wait for its turn on the target. With autoballoon, `xl migrate-receive`
/// holds a lock of its host for the whole transfer, so a target receives one domU after the other,
/// and this one may wait that long. If the connection dies meanwhile, ssh notices it within 15
/// seconds.
const QUEUED: Duration = Duration::from_secs(4 * 3600);

/// How long the suspend may take. libxl waits 60 seconds for a guest to accept the request to
/// suspend, and 60 more for it to do so. Only then does it withdraw the request, or resume the
/// guest. Without `xl`, the guest would stay suspended.
const SUSPENDING: Duration = Duration::from_secs(140);

/// One live migration, as it was planned and asked for.
pub(crate) struct TransferOrder<'o> {
    pub migration: &'o Migration,
    pub plan: &'o [Step],
    /// The abilities of the target. `None`: it has an older version.
    pub abilities: Option<WireAbilities>,
    /// The `--max-pause` of the domU's entry on the target, which holds in both directions.
    pub max_pause_there: Option<MaxPause>,
    pub options: &'o Checked,
    pub how: &'o MigrateFlags,
}

/// Does the steps of the plan, the last of which is `xl migrate` or `xm migrate`. `Ok(true)`: that
/// has printed that it succeeded. `Ok(false)`: it has exited with 0 without saying so, or the plan
/// has no such step. Where the domU is after a failure, only an inspection of both hosts can tell.
pub(crate) fn run<'a>(
    session: &Session<'a>,
    here: &DomuSnapshot,
    order: &TransferOrder<'_>,
    progress: &mut Progress<'a>,
) -> Result<bool, TransferFailure> {
    let (context, domu, to) = (session.context, &here.domu, &order.migration.to);
    let (options, how) = (order.options, order.how);
    let [before @ .., last] = order.plan else {
        return Ok(false);
    };
    let Action::Send(checks) = &last.action else {
        return Ok(false);
    };
    session.execute(to, before)?;
    if context.stopping() {
        return Err(TransferFailure {
            cancelled: true,
            ..TransferFailure::from(why_stopping(context))
        });
    }
    context.step(session::line(last, &here.host, to));

    let is_xl = here.toolstack == Toolstack::Xl;
    let settings = settings::read(context, SettingsFile::Migrate);
    let wire_options = context.wire.or(settings.wire);
    let domain = here.running().map(|copy| &copy.domain);
    // The first limit that is set holds: that of the command line, of the options, of the entry
    // here, of the entry on the target, and of the settings. At a `reverse`, the options are those
    // of the host that has asked.
    let max_pause_here = pause::limit_in_entry(context, here);
    let of_entry = options
        .max_pause
        .or(max_pause_here)
        .or(order.max_pause_there);
    let max_pause = how.max_pause.or(of_entry).or(settings.max_pause);
    let max_pause = max_pause.filter(|limit| limit.limit().is_some());
    let bound = max_pause.zip(domain).map(|(max_pause, domain)| PauseBound {
        max_pause,
        never_cancel: how.never_cancel,
        domid: domain.id,
        vcpus: domain.vcpus.unwrap_or(1),
    });
    let transport = if session.peer.is_some() && is_xl && !options.own_transport {
        let transport = XlTransport {
            from: &here.host,
            to,
            domu,
            checks,
            shared: &here.shared_resources(),
            abilities: order.abilities,
        };
        Some(transport.command_with(context, wire_options, bound))
    } else {
        wire::warn_if_bypassed(context, wire_options, bound.is_some());
        None
    };
    let mut call = xen::argv::migrate(
        here.toolstack,
        &options.words,
        transport.as_deref(),
        domu,
        to,
    );
    call.quiet_limit = Some(STALLED);
    call.turn_limit = transport.is_some().then_some(QUEUED);
    call.quiet_after = Some(early_demotion::quiet_while_freeing(here, STALLED));
    call.keeps_lock = Some(domu_lock::lock_name(domu));
    call.log = Some(format!("/run/xen-migrate/{domu}.log"));
    let watch_for_suspend = domain
        .map(|domain| domain.id)
        .filter(|_| is_xl)
        .map(xen::argv::watch_for_suspend);
    call.beside = watch_for_suspend.map(Box::new);
    call.spared_after_beside = SUSPENDING;

    hotplug_tasks::watch_migration(context, here);
    let mut monitor = TransferMonitor::new(context, here, to, progress);
    monitor.timeout = how.live_timeout();
    // A timeout cannot work with `xm`, because xend goes on without it.
    if !is_xl && monitor.timeout.take().is_some() {
        wire::warn_of_bypass(context, "timeout");
    }
    let output = watch(context, &call, &mut monitor);
    monitor.progress.end();
    let output = output.map_err(Message::from)?;
    let successful = xen::is_success(&output.stderr);
    if successful || output.ended == ExitStatus::Exit(0) {
        if let Some(totals) = monitor.totals {
            monitor.progress.wire_mib = Some(totals.wire.div_ceil(1 << 20));
            wire::print_totals(context, &here.host, domu, totals);
        }
        if let Some(time) = monitor.pause.pause.filter(|_| !options.leave_paused) {
            monitor.progress.pause = Some(time);
            pause::report(context, here, time);
        }
        return Ok(successful);
    }
    let is_stopped_there = |line: &str| line.contains(REFUSAL) && line.ends_with(STOPPED);
    let was_stopped_there = output.stderr.lines().any(is_stopped_there);
    if was_stopped_there {
        monitor.stopped.get_or_insert(msg!("stopped on request"));
    }
    let is_wanted = monitor.pause.cancelled.is_some() || monitor.has_timed_out || was_stopped_there;
    // After a cancellation xl only reports that its ssh has ended, which is not the reason.
    let stopped = monitor.stopped.or(monitor.pause.cancelled);
    let cancelled = stopped.is_some();
    let why = stopped.unwrap_or_else(|| {
        let why = xen::why(&output.stderr).map(Message::plain);
        why.unwrap_or_else(|| msg!("{} migrate: {}", here.toolstack, output.ended))
    });
    Err(TransferFailure {
        why,
        cancelled,
        is_wanted,
        has_log: !cancelled,
    })
}

fn why_stopping(context: Context<'_>) -> Message {
    if context.system.stopping() {
        msg!("stopped on request")
    } else {
        msg!("the deadline is over")
    }
}

pub(super) fn timed_out() -> Message {
    msg!("not finished within --timeout")
}

/// Runs the command under the monitor. It is started again after a pause as long as the target's
/// sshd refuses connections for the moment.
fn watch(
    context: Context<'_>,
    call: &Call,
    monitor: &mut TransferMonitor<'_, '_>,
) -> Result<Output, CallError> {
    let mut pauses = PAUSES.iter();
    loop {
        let system = context.system;
        let output = system.watch(call, &mut |event| monitor.on_event(event));
        let is_turned_away = |output: &Output| xen::was_turned_away(&output.stderr);
        let pause = pauses.next();
        match pause.filter(|_| output.as_ref().is_ok_and(is_turned_away)) {
            Some(pause) if context.sleep(Duration::from_secs(*pause)) == SleepEnd::Over => {}
            _ => return output,
        }
    }
}

/// A migration that failed, as far as the source can tell.
pub(crate) struct TransferFailure {
    pub why: Message,
    /// xen-migrate itself ended it.
    pub cancelled: bool,
    /// The transfer was ended because of `--max-pause` or `--timeout`, or because the target has
    /// asked for it.
    pub is_wanted: bool,
    /// The log of `xl migrate` says more.
    pub has_log: bool,
}

/// `xl migrate` did not start.
impl From<Message> for TransferFailure {
    fn from(why: Message) -> Self {
        TransferFailure {
            why,
            cancelled: false,
            is_wanted: false,
            has_log: false,
        }
    }
}

/// Seconds between two checks of DRBD 9, each of which has to start a program. DRBD itself takes up
/// to ten seconds to notice a cut link.
const CHECK_EVERY: u32 = 5;

/// Follows a running migration.
struct TransferMonitor<'a, 'p> {
    context: Context<'a>,
    here: &'p DomuSnapshot,
    to: &'p HostName,
    /// The domU's memory in bytes.
    memory: u64,
    /// Tenths of the memory that were printed.
    tenths: u64,
    /// All memory was sent once, and much of it again.
    sends_again: bool,
    /// The domU is being handed over. From then on cancelling is less safe than going on.
    handed_over: bool,
    /// What the transport has reported at the end of the stream.
    totals: Option<WireTotals>,
    /// The seconds since the migration began.
    ticks: u32,
    /// Why the migration was cancelled.
    stopped: Option<Message>,
    timeout: Option<Duration>,
    has_timed_out: bool,
    pause: PauseWatch<'a, 'p>,
    resources: Vec<Configured>,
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
        let memory = here.running().map_or(0, |c| c.domain.memory) << 20;
        progress.copying_since = context.system.clock();
        TransferMonitor {
            context,
            here,
            to,
            memory,
            tenths: 0,
            sends_again: false,
            handed_over: false,
            totals: None,
            ticks: 0,
            stopped: None,
            timeout: None,
            has_timed_out: false,
            pause: PauseWatch::new(context, here),
            resources: here.all_replicas().map(|r| r.configured.clone()).collect(),
            demotion: EarlyDemotion::new(here),
            progress,
        }
    }

    /// Takes one event of `xl migrate`, and returns whether the migration goes on.
    fn on_event(&mut self, event: ProgramEvent<'_>) -> Flow {
        match event {
            ProgramEvent::Line(line) if xen::hands_over(line) => {
                if let Some(events) = self.context.events.filter(|_| !self.handed_over) {
                    let domu = self.here.domu.clone();
                    events(&Event::Handed { domu });
                }
                self.handed_over = true;
            }
            ProgramEvent::Line(line) => {
                self.totals = WireTotals::of_line(line).or(self.totals);
                self.pause.on_line(line, self.progress);
                self.stopped = self.stopped.take().or(handover::refusal_in(line));
            }
            // The second line of `watch_for_suspend` means that xl has asked the guest to suspend.
            ProgramEvent::LinesBeside(2) => self.pause.suspend_is_asked(),
            ProgramEvent::Sent(bytes) => self.sent(bytes),
            ProgramEvent::LinesBeside(_) | ProgramEvent::Tick => {}
        }
        if self.handed_over {
            self.demotion.on_event(self.context.system, event);
            return Flow::On;
        }
        if self.stopped.is_none() {
            self.stopped = match event {
                _ if self.context.stopping() => Some(why_stopping(self.context)),
                ProgramEvent::Tick if self.is_late() => {
                    self.has_timed_out = true;
                    Some(timed_out())
                }
                ProgramEvent::Tick => {
                    self.ticks += 1;
                    self.lost_replication()
                }
                _ => None,
            };
            if self.stopped.is_some() {
                self.progress.end();
                let domu = &self.here.domu;
                self.context.warn(match self.here.toolstack {
                    Toolstack::Xl => msg!("Cancelling the migration of {} ...", domu),
                    // xend does the migration, and continues without `xm migrate`.
                    Toolstack::Xm => msg!("xend may still complete the migration of {}.", domu),
                });
            }
        }
        match self.stopped {
            Some(_) => Flow::Stop,
            None => Flow::On,
        }
    }

    fn is_late(&self) -> bool {
        let now = self.context.system.clock();
        self.timeout
            .is_some_and(|timeout| now >= self.progress.copying_since + timeout)
    }

    /// The reason to cancel, if DRBD has lost its connection and writes to this host only. On the
    /// target the domU would go on with older data, or without its `phy:` disks, and `xl` would
    /// still say "Migration successful".
    fn lost_replication(&self) -> Option<Message> {
        let (system, version) = (self.context.system, self.here.major_version?);
        if version == DrbdVersion::V9 && !self.ticks.is_multiple_of(CHECK_EVERY) {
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
    fn sent(&mut self, bytes: u64) {
        if self.memory == 0 {
            return;
        }
        self.progress.sent(bytes, self.memory);
        let tenths = (bytes * 10 / self.memory).min(10);
        if tenths > self.tenths && self.progress.needs_lines() {
            self.tenths = tenths;
            let now = self.context.system.clock();
            let elapsed = now.saturating_sub(self.progress.copying_since);
            // An older version that runs `reverse` on the peer draws its bar from this line.
            let text = msg!(
                "  {}: {} % of {} MiB, {} MiB/s",
                self.here.domu,
                tenths * 10,
                self.memory >> 20,
                progress::rate(bytes, elapsed.as_secs_f64())
            );
            let to = To::Progress {
                sent_bytes: bytes,
                memory_bytes: self.memory,
            };
            self.context.console.print_message(to, &text);
        }
        // More than 105 % of the memory has been sent.
        if !self.sends_again && bytes > self.memory / 20 * 21 {
            self.sends_again = true;
            let (us, domu) = (&self.here.host, &self.here.domu);
            self.context.step(msg!(
                "  {}: sending again what {} has changed meanwhile",
                us,
                domu
            ));
        }
    }
}
