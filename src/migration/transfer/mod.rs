//! Runs `xl migrate` or `xm migrate`, shows its progress, and cancels it if DRBD loses its
//! connection or the user wants it, as long as that is safe.
//!
//! [`run`] does the preparing steps of the plan, builds the command, and has [`monitor`] run it.
//!
//! `xl` sends the memory through a *transport*, which is plain ssh by default. Where it can, this
//! program takes that place. It can then compress the stream, limit its rate, and slow the guest to
//! keep its pause short.

mod monitor;

use crate::core::action::{Action, ReceiveChecks};
use crate::core::config::migrate_options::CheckedOptions;
use crate::core::config::settings::SettingsFile;
use crate::core::migration::{Migration, plan};
use crate::core::report::message::Message;
use crate::core::report::names::HostName;
use crate::core::report::xen::Toolstack;
use crate::core::view::DomuView;
use crate::host::act::hotplug_tasks;
use crate::host::context::Context;
use crate::host::store::{domu_lock, settings};
use crate::migration::early_demotion;
use crate::migration::memory_stream::{self, XlTransport};
use crate::migration::pause::{self, TransportPauseLimit};
use crate::migration::progress::Progress;
use crate::migration::session::{self, Session};
use crate::msg;
use crate::system::{Call, ExitStatus};
use crate::xen;
use monitor::TransferMonitor;
use std::time::Duration;

/// How long a migration may go without progress. `xl migrate` hangs when the target dies, and the
/// whole time cannot be limited, because a large guest takes long.
const STALL_LIMIT: Duration = Duration::from_mins(2);

/// How long a migration may wait for its turn on the target. With autoballoon, `xl migrate-receive`
/// holds a lock of its host for the whole transfer, so a target receives one domU after the other,
/// and this one may wait that long. If the connection dies meanwhile, ssh notices it within 15
/// seconds.
const QUEUE_LIMIT: Duration = Duration::from_hours(4);

/// How long the suspend may take. libxl waits 60 seconds for a guest to accept the request to
/// suspend, and 60 more for it to do so. Only then does it withdraw the request, or resume the
/// guest. Without `xl`, the guest would stay suspended.
const SUSPEND_LIMIT: Duration = Duration::from_secs(140);

/// Plans the migration and does its steps, the last of which is `xl migrate` or `xm migrate`.
/// Returns whether that has printed that it succeeded, which settling the migration takes into
/// account. Where the domU is after a failure, only an inspection of both hosts can tell.
pub(crate) fn run<'a>(
    session: &Session<'a>,
    here: &DomuView,
    there: Option<&DomuView>,
    migration: &Migration,
    options: &CheckedOptions,
    progress: &mut Progress<'a>,
) -> Result<bool, TransferFailure> {
    let (context, to) = (session.context, &migration.to);
    let plan = plan::plan(here, there, migration);
    // Every plan ends with `SendDomu`, so neither of these two returns is reached.
    let [before @ .., last] = &plan[..] else {
        return Ok(false);
    };
    let Action::SendDomu(checks) = &last.action else {
        return Ok(false);
    };
    session.execute(to, before)?;
    if context.should_stop() {
        let (why, end) = (why_stopping(context), TransferEnd::Aborted);
        return Err(TransferFailure { why, end });
    }
    context.step(session::step_line(last, &here.host, to));

    let transport = own_transport(session, here, there, migration, checks);
    let call = migrate_call(here, to, &options.words, transport.as_deref());

    hotplug_tasks::spawn_demote_after_migration(context, here);
    // A timeout cannot work with `xm`, because xend goes on without it.
    let is_xl = here.toolstack == Toolstack::Xl;
    let timeout = context.migrate_flags.live_timeout();
    let mut monitor = TransferMonitor::new(context, here, to, timeout.filter(|_| is_xl), progress);
    if timeout.is_some() && !is_xl {
        memory_stream::warn_that_option_has_no_effect(context, "timeout");
    }
    let output = monitor.run(&call).map_err(Message::from)?;

    let has_printed_success = xen::is_success(&output.stderr);
    if has_printed_success || output.status == ExitStatus::Exit(0) {
        monitor.report_figures(options);
        Ok(has_printed_success)
    } else {
        Err(monitor.into_failure(&output))
    }
}

/// Our own command for `xl migrate -s`. It passes `checks` on to the target.
///
/// It needs `xl` and a migration key, and does not replace a transport that the options name with
/// `-s`. Otherwise the result is `None`, with a warning for each option that then has no effect.
fn own_transport(
    session: &Session<'_>,
    here: &DomuView,
    there: Option<&DomuView>,
    migration: &Migration,
    checks: &ReceiveChecks,
) -> Option<String> {
    let (context, flags) = (session.context, session.context.migrate_flags);
    // The target's table entry may limit the pause, too. A target that has asked for the domU has
    // sent its options with the request, so its table entry is not read.
    let max_pause_there = there
        .filter(|_| context.asked_by.is_none())
        .and_then(|there| pause::max_pause_in_entry(context, there));
    let settings = settings::read(context, SettingsFile::Migrate);
    let wire_options = flags.wire.or(settings.wire);
    // The first limit that is set holds. `flags` are from the command line or a peer's request.
    let in_entries = pause::max_pause_in_entry(context, here).or(max_pause_there);
    let max_pause = flags.max_pause.or(in_entries).or(settings.max_pause);
    let pause_limit = max_pause.and_then(|it| TransportPauseLimit::new(context, here, it));
    if here.toolstack != Toolstack::Xl || !session.has_key || migration.has_custom_transport {
        let has_limit = pause_limit.is_some();
        memory_stream::warn_of_options_needing_our_transport(context, wire_options, has_limit);
        return None;
    }
    let transport = XlTransport {
        from: &here.host,
        to: &migration.to,
        domu: &here.domu,
        checks,
        shared: &here.shared_resources(),
        target_has_aes: there.is_some_and(|there| there.wire_abilities.aes),
    };
    Some(transport.command_with_pause_limit(context, wire_options, pause_limit))
}

/// The call of `xl migrate` or `xm migrate`, with its time limits and its log. `transport` is our
/// own command for `xl migrate -s`, if that is used.
fn migrate_call(here: &DomuView, to: &HostName, words: &[String], transport: Option<&str>) -> Call {
    let domu = &here.domu;
    let mut call = xen::argv::migrate(here.toolstack, words, transport, domu, to);
    call.silence_limit = Some(STALL_LIMIT);
    call.queue_limit = transport.is_some().then_some(QUEUE_LIMIT);
    // After it has printed that the domU runs on the target, `xl` frees the memory of the old
    // domain. It prints nothing meanwhile, so from that line on a longer limit holds.
    let while_freeing = early_demotion::silence_limit_while_freeing(here, STALL_LIMIT);
    call.silence_limit_after = Some(while_freeing);
    // The domU stays locked as long as the command runs, even if this process is killed.
    call.inherited_lock = Some(domu_lock::lock_name(domu));
    call.log_file = Some(format!("/run/xen-migrate/{domu}.log"));
    // A companion program runs beside `xl`, and tells when the guest is asked to suspend.
    if here.toolstack == Toolstack::Xl
        && let Some(running) = here.running_domain()
    {
        call.companion = Some(Box::new(xen::argv::watch_for_suspend(running.domain.id)));
    }
    // For this long after that request, `xl` gets no signal, because only it can resume the guest.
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

/// A migration that failed, as far as the source can tell.
pub(crate) struct TransferFailure {
    pub why: Message,
    pub end: TransferEnd,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum TransferEnd {
    /// A preparing step has failed, or the command could not be run.
    NotStarted,
    /// The command has failed by itself, so its log says more.
    Failed,
    /// xen-migrate has ended it for a signal, the deadline, a lost DRBD connection or a refused
    /// handover.
    Aborted,
    /// xen-migrate has ended it for `--max-pause` or `--timeout`, or because the target was asked
    /// to stop. That is no error.
    Cancelled,
}

impl TransferEnd {
    pub(crate) fn is_by_us(self) -> bool {
        matches!(self, TransferEnd::Aborted | TransferEnd::Cancelled)
    }
}

impl From<Message> for TransferFailure {
    fn from(why: Message) -> Self {
        let end = TransferEnd::NotStarted;
        TransferFailure { why, end }
    }
}
