//! Runs `xl migrate` or `xm migrate`, shows its progress, and cancels it if DRBD loses its
//! connection or the user wants it, as long as that is safe.
//!
//! [`run`] does the preparing steps of the plan, builds the command, and has [`monitor`] run it.
//!
//! `xl` sends the memory through a *transport*, which is plain ssh by default. Where it can, this
//! program takes that place. It can then compress the stream, limit its rate, and slow the guest to
//! keep its pause short.

mod monitor;
mod progress_lines;

use crate::core::action::{Action, ReceiveChecks, Step};
use crate::core::config::migrate_options::CheckedOptions;
use crate::core::config::settings::SettingsFile;
use crate::core::migration::Migration;
use crate::core::pause::MaxPause;
use crate::core::report::message::Message;
use crate::core::report::xen::Toolstack;
use crate::core::snapshot::DomuSnapshot;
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

/// One live migration, as it was planned and asked for.
pub(crate) struct LiveTransfer<'o> {
    pub migration: &'o Migration,
    pub plan: &'o [Step],
    /// The target's processor has instructions for AES.
    pub target_has_aes: bool,
    /// The `--max-pause` of the domU's entry on the target, which holds in both directions.
    pub max_pause_there: Option<MaxPause>,
    pub options: &'o CheckedOptions,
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
    let (context, to) = (session.context, &transfer.migration.to);
    // Every plan ends with `SendDomu`, so neither of these two returns is reached.
    let [before @ .., last] = transfer.plan else {
        return Ok(false);
    };
    let Action::SendDomu(checks) = &last.action else {
        return Ok(false);
    };
    session.execute(to, before)?;
    if context.should_stop() {
        return Err(TransferFailure {
            is_ended_by_us: true,
            ..TransferFailure::from(why_stopping(context))
        });
    }
    context.step(session::step_line(last, &here.host, to));

    let transport = own_transport(session, here, transfer, checks);
    let call = migrate_call(here, transfer, transport.as_deref());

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
        monitor.report_figures(transfer.options);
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
    here: &DomuSnapshot,
    transfer: &LiveTransfer<'_>,
    checks: &ReceiveChecks,
) -> Option<String> {
    let context = session.context;
    let settings = settings::read(context, SettingsFile::Migrate);
    let wire_options = context.migrate_flags.wire.or(settings.wire);
    let pause_limit = pause_limit(context, here, transfer, settings.max_pause);
    let is_xl = here.toolstack == Toolstack::Xl;
    let has_migration_key = session.peer.is_some();
    if !is_xl || !has_migration_key || transfer.options.has_custom_transport {
        memory_stream::warn_of_options_needing_our_transport(
            context,
            wire_options,
            pause_limit.is_some(),
        );
        return None;
    }
    let transport = XlTransport {
        from: &here.host,
        to: &transfer.migration.to,
        domu: &here.domu,
        checks,
        shared: &here.shared_resources(),
        target_has_aes: transfer.target_has_aes,
    };
    Some(transport.command_with_pause_limit(context, wire_options, pause_limit))
}

/// The limit on the guest's pause. `None` if there is none, or the domU has no running domain.
///
/// The first limit that is set holds: that of the command line or of a peer's request, of the table
/// entry here, of the table entry on the target, and of the settings.
fn pause_limit(
    context: Context<'_>,
    here: &DomuSnapshot,
    transfer: &LiveTransfer<'_>,
    max_pause_of_settings: Option<MaxPause>,
) -> Option<TransportPauseLimit> {
    let max_pause_here = pause::max_pause_in_entry(context, here);
    let max_pause = context
        .migrate_flags
        .max_pause
        .or(max_pause_here)
        .or(transfer.max_pause_there)
        .or(max_pause_of_settings)
        // `--max-pause 0` overrides the others, and means no limit.
        .filter(|max_pause| max_pause.limit().is_some())?;
    let domain = &here.running_domain()?.domain;
    Some(TransportPauseLimit {
        max_pause,
        never_cancel: context.migrate_flags.never_cancel,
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
    // After it has printed that the domU runs on the target, `xl` frees the memory of the old
    // domain. It prints nothing meanwhile, so from that line on a longer limit holds.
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
    /// xen-migrate has ended it, for whatever reason: a signal, the deadline, a lost DRBD
    /// connection, a refused handover, or one of the reasons of `is_deliberate`.
    pub is_ended_by_us: bool,
    /// xen-migrate has ended it for `--max-pause` or `--timeout`, or because the target was asked
    /// to stop. That is reported as a cancellation, and not as an error. So are a signal and the
    /// deadline, but they do not set this: the caller sees them in `Context::should_stop`.
    pub is_deliberate: bool,
    /// The command has failed by itself, so its log says more.
    pub has_log: bool,
}

/// `xl migrate` did not start.
impl From<Message> for TransferFailure {
    fn from(why: Message) -> Self {
        TransferFailure {
            why,
            is_ended_by_us: false,
            is_deliberate: false,
            has_log: false,
        }
    }
}
