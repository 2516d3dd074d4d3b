//! The line of `status` about the daemon, and the exit code that goes with it.
//!
//! The daemon exists only while it has work, such as a domU that waits. So it is no error if there
//! is none, unless the boot state has work left.

use super::changes::{ChangesByFile, CurrentStatus};
use super::input::{StatusInput, has_run_since_boot};
use crate::core::autostart::boot_state::BootState;
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::join;
use crate::host::context::Context;
use crate::host::store::autostart_files::{self, FOLDER};
use crate::msg;
use crate::system::{LockHolder, LockHolderState};

// The exit codes of `status`, after those of the LSB for init scripts.
const EXIT_OK: i32 = 0;
const EXIT_DEAD: i32 = 1;
const EXIT_NOT_RUNNING: i32 = 3;
const EXIT_UNKNOWN: i32 = 4;

/// What `status` says about the daemon.
pub(super) struct DaemonReport {
    /// The exit code of `status`.
    pub code: i32,
    pub text: Message,
    /// The command that gets the daemon to work again.
    pub fix: Option<String>,
}

impl DaemonReport {
    fn new(code: i32, text: Message, fix: Option<String>) -> DaemonReport {
        DaemonReport { code, text, fix }
    }
}

/// The state of the daemon. After any read error, the exit code is that for "unknown".
pub(super) fn daemon_report(
    context: Context<'_>,
    input: &StatusInput,
    changes: &ChangesByFile,
) -> DaemonReport {
    let mut report = match &input.daemon {
        Some(daemon) if daemon.state != LockHolderState::Unknown => {
            report_with_daemon(context, input, daemon)
        }
        _ => report_without_daemon(context, input, changes),
    };
    if !input.read_errors.is_empty() {
        report.code = EXIT_UNKNOWN;
    }
    report
}

/// The report if the daemon's process exists.
fn report_with_daemon(
    context: Context<'_>,
    input: &StatusInput,
    daemon: &LockHolder,
) -> DaemonReport {
    let boot_state = &input.boot_state;
    let pid = daemon.pid.unwrap_or_default();
    if daemon.state == LockHolderState::Suspended {
        let text = msg!("daemon: suspended (pid {})", pid);
        let code = if input.missed_check.is_some() {
            EXIT_DEAD
        } else {
            EXIT_OK
        };
        return DaemonReport::new(code, text, Some(format!("kill -CONT {pid}")));
    }
    if let Some(due) = input.missed_check {
        let text = msg!(
            "daemon: not responding since {}",
            context.console.format_time(due)
        );
        let restart = OwnCommand::Autostart("restart").to_string();
        return DaemonReport::new(EXIT_DEAD, text, Some(restart));
    }
    let work = boot_state.describe_pending_work();
    let text = match boot_state
        .next_check
        .map(|at| context.console.format_time(at))
    {
        None => msg!("daemon: waiting for {} (pid {}), checking now", work, pid),
        Some(at) => msg!(
            "daemon: waiting for {} (pid {}), next check {}",
            work,
            pid,
            at
        ),
    };
    DaemonReport::new(EXIT_OK, text, None)
}

/// The report if no daemon is known to exist: whether there should be one.
fn report_without_daemon(
    context: Context<'_>,
    input: &StatusInput,
    changes: &ChangesByFile,
) -> DaemonReport {
    let boot_state = &input.boot_state;
    let start = Some(OwnCommand::Autostart("start").to_string());
    // Only the boot state and the locks tell whether a daemon is needed.
    if !input.read_errors.is_empty() {
        return DaemonReport::new(EXIT_UNKNOWN, msg!("daemon: unknown"), start);
    }
    // `xen-drbd-auto start` is running its round. That may take minutes, and starts a daemon at
    // its end if one is needed.
    if let Some(who) = &input.round_holder {
        return DaemonReport::new(EXIT_OK, msg!("starting domUs now: {}", who), None);
    }
    if !has_run_since_boot(boot_state) {
        return match autostart_files::config_file_names(context.system) {
            Ok(files) if files.is_empty() => {
                let text = msg!("No domU to start at boot: {} is empty.", FOLDER);
                DaemonReport::new(EXIT_NOT_RUNNING, text, None)
            }
            _ => DaemonReport::new(EXIT_NOT_RUNNING, msg!("Not run since boot."), start),
        };
    }
    if !boot_state.has_pending_work() {
        return DaemonReport::new(EXIT_OK, finished_message(boot_state, changes), None);
    }
    // Work is left, so the daemon has crashed unless an admin has stopped it.
    match boot_state.daemon_stopped_at {
        Some(at) => {
            let text = msg!("daemon: stopped at {}", context.console.format_time(at));
            DaemonReport::new(EXIT_NOT_RUNNING, text, start)
        }
        None => {
            let text = msg!(
                "daemon: CRASHED, still waiting for {}",
                boot_state.describe_pending_work()
            );
            DaemonReport::new(EXIT_DEAD, text, start)
        }
    }
}

/// The line for a daemon that has finished, with the domUs that need an admin.
fn finished_message(boot_state: &BootState, changes: &ChangesByFile) -> Message {
    let mut names = Vec::new();
    for (file, decisions) in &boot_state.domus {
        if CurrentStatus::of(file, decisions, changes).is_some_and(|it| it.needs_an_admin) {
            names.push(decisions.name(file));
        }
    }
    let domus = join(names, ", ");
    if domus.is_empty() {
        msg!("daemon: finished (daemon gone, nothing left to wait for)")
    } else {
        msg!("daemon: finished; manual action needed for: {}", domus)
    }
}
