//! `xen-drbd-auto start`, `stop` and `reload`, as an init script calls them.
//!
//! `start` runs one round over the configs in the boot folder. If a domU cannot start yet, it
//! leaves a daemon behind that runs further rounds. Each command returns its exit code.
//!
//! Two locks are involved:
//!
//! * The daemon holds `DAEMON` as long as it lives. The commands find and signal it by that lock.
//! * Whoever runs a round holds `ROUND_LOCK`. [`lock_starts`] takes it, and waits if it is busy.

use crate::autostart::round::RoundTrigger;
use crate::autostart::{round, status};
use crate::core::autostart::boot_state::BootState;
use crate::core::report::advice::Advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, Failure, failed};
use crate::core::report::message::Message;
use crate::core::stored::state_file::Moment;
use crate::host::context::Context;
use crate::host::demotion;
use crate::host::observe::conflicts::ConflictingServices;
use crate::host::store::autostart_files;
use crate::msg;
use crate::start::lock::{lock, lock_starts};
use crate::system::poll::Poll;
use crate::system::{LockHolder, LockSignal, System};
use std::time::Duration;

/// How long to wait for the daemon to stop. It may be running `xl create`, which has a limit of
/// five minutes, and then destroy the unfinished domU.
const STOP_LIMIT: Duration = Duration::from_secs(400);

/// How long a new daemon may take to get its lock on a busy host.
const START_LIMIT: Duration = Duration::from_secs(30);

/// Checks every domU once and starts those that are safe. If some must wait, a daemon goes on
/// checking them in the background.
pub(crate) fn start(context: Context<'_>, trigger: RoundTrigger) -> CommandResult<i32> {
    let system = context.system;
    // Keep the lock after the round, until the waiting domUs are left to a daemon. Without it, the
    // daemon that `leave_to_daemon` finds could be about to exit, and nobody would check them.
    let _lock = lock_starts(context, "xen-drbd-auto start")?;
    // This round checks every domU, even one that an earlier round has finished with, and it
    // detects the host's name and toolstack anew.
    let checks_all = true;
    let known_host_state = None;
    let round = round::run(context, trigger, checks_all, known_host_state)?;
    print_warnings(context, &round.boot_state);
    if round.boot_state.domus.is_empty() {
        context.out(msg!("No domU configs in {}.", autostart_files::FOLDER));
    }
    if system.is_stop_requested() {
        let failure = failed(msg!("cancelled, some domUs were not checked"));
        return Err(failure.with_advice(OwnCommand::Autostart("start").as_fix()));
    }
    if round.boot_state.has_pending_work() {
        leave_to_daemon(context, &round.boot_state)?;
    }
    match round.save_error {
        // Without the boot state, nothing would show after a crash which DRBD options must be restored.
        Some(why) => Err(failed(msg!(
            "cannot write to /run/xen-drbd-auto, so no domU is started: {}\n  Free space in /run, then run: {}",
            why,
            OwnCommand::Autostart("reload")
        ))),
        None => Ok(round.exit.code()),
    }
}

/// Sends the daemon a signal. Returns whether a daemon is running.
fn signal_daemon(system: &dyn System, what: LockSignal) -> Result<bool, Failure> {
    let found = system.signal_lock_holder(autostart_files::DAEMON, what);
    found.map_err(|why| failed(msg!("daemon: {}", why)))
}

/// Leaves the waiting domUs to the running daemon, or starts one.
fn leave_to_daemon(context: Context<'_>, boot_state: &BootState) -> Result<(), Failure> {
    let waiting = boot_state.describe_pending_work();
    let has_daemon = signal_daemon(context.system, LockSignal::Reload)?;
    if !has_daemon {
        start_daemon(context, &waiting)?;
    }
    context.out(msg!("Still waiting in the background for: {}", waiting));
    Ok(())
}

/// Starts the daemon, and waits until it holds its lock. `waiting` describes its work, for the
/// error if it does not start.
fn start_daemon(context: Context<'_>, waiting: &Message) -> Result<(), Failure> {
    let system = context.system;
    let mut argv = vec!["xen-drbd-auto".to_string()];
    argv.extend(context.common_options());
    argv.push("daemon".to_string());
    system
        .spawn_daemon(&argv)
        .map_err(|why| failed(msg!("cannot start the daemon: {}", why)))?;
    // A `stop` or `status` right after this must find the daemon, and a daemon that fails to
    // start must be reported.
    let poll = Poll::new(system, START_LIMIT, Duration::from_millis(20));
    if poll.wait_while(|| system.lock_holder(autostart_files::DAEMON).is_none()) {
        return Ok(());
    }
    let what = msg!("the daemon did not start, nothing waits for: {}", waiting);
    Err(failed(what)
        .with_advice(Advice::See("journalctl -t xen-drbd-auto".to_string()))
        .with_advice(OwnCommand::Autostart("start").as_fix()))
}

/// Stops the daemon. Running domUs are not affected.
pub(crate) fn stop(context: Context<'_>) -> CommandResult<i32> {
    // At a shutdown of the host, this is the last command of ours before the guests end.
    demotion::before_end_of_host(context.system);
    let text = if stop_daemon(context)? {
        msg!("Stopped. Running domUs are not affected.")
    } else {
        // A running daemon saves by itself that it was stopped. One that has crashed could not.
        record_daemon_stopped(context);
        msg!("No daemon is running.")
    };
    context.out(text);
    Ok(0)
}

/// Stops the daemon and waits until it has exited. Returns whether one was running.
pub(crate) fn stop_daemon(context: Context<'_>) -> Result<bool, Failure> {
    let system = context.system;
    let mut daemon = system.lock_holder(autostart_files::DAEMON);
    let mut found = signal_daemon(system, LockSignal::Stop)?;
    if !found && system.lock_holder(autostart_files::ROUND_LOCK).is_some() {
        // A `start` is running, and may leave a daemon behind. The lock is taken only to wait until
        // that `start` has ended. Then its daemon can be stopped.
        drop(lock_starts(context, "xen-drbd-auto start")?);
        daemon = system.lock_holder(autostart_files::DAEMON);
        found = signal_daemon(system, LockSignal::Stop)?;
    }
    if !found {
        return Ok(false);
    }
    // The daemon releases its lock before it writes its last messages.
    let is_exiting = |daemon: &LockHolder| daemon.pid.is_some_and(|pid| !system.has_exited(pid));
    let still_running = || {
        let holder = system.lock_holder(autostart_files::DAEMON);
        holder.or_else(|| daemon.clone().filter(is_exiting))
    };
    // The daemon may be in the middle of a claim, which it finishes or rolls back first.
    let poll = Poll::new(system, STOP_LIMIT, Duration::from_millis(100));
    match poll.wait_until(still_running, Option::is_none) {
        Some(who) => Err(failed(msg!("the daemon does not stop: {}", who))),
        None => Ok(true),
    }
}

/// Saves that the operator wants no daemon. If the daemon has crashed while domUs were waiting,
/// `status` reports that it is missing. This record ends that report.
///
/// It does nothing if a round or a daemon has begun in the meantime.
pub(crate) fn record_daemon_stopped(context: Context<'_>) {
    let system = context.system;
    let Ok(_lock) = lock(system, autostart_files::ROUND_LOCK, "xen-drbd-auto stop") else {
        return;
    };
    if system.lock_holder(autostart_files::DAEMON).is_some() {
        return;
    }
    let mut boot_state = autostart_files::boot_state(system, context.console);
    if boot_state.wants_a_daemon() {
        boot_state.daemon_stopped_at = Some(Moment::from(system.now()));
        system.log_error(autostart_files::save_boot_state(system, &boot_state));
    }
}

/// Makes the daemon check now. If there is none, this is a `start`, because the config folder may
/// have changed.
pub(crate) fn reload(context: Context<'_>) -> CommandResult<i32> {
    let system = context.system;
    let was_signalled = signal_daemon(system, LockSignal::Reload)?;
    // A daemon that is about to exit ignores the signal (see `Daemon::end`). So it counts only if
    // it still holds its lock afterwards.
    let will_recheck = was_signalled && system.lock_holder(autostart_files::DAEMON).is_some();
    if !will_recheck {
        return start(context, RoundTrigger::Recheck);
    }
    context.out(msg!("Rechecking now."));
    Ok(0)
}

/// Warns of other services that would start the same domUs, and of files in the folder that are not
/// configs.
pub(crate) fn print_warnings(context: Context<'_>, boot_state: &BootState) {
    let system = context.system;
    status::warn_of_other_starters(context, boot_state, &ConflictingServices::inspect(system));
    for (file, why) in autostart_files::ignored_files(system) {
        context.out(msg!("{}: ignored, {}", file, why));
    }
}
