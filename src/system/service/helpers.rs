//! The two helper processes through which a program can be run.
//!
//! If this process is killed, its locks are released, while a program that it has started may still
//! be at work. Each helper prevents that in its own way. A helper is this executable, started as
//! `xen-drbd-auto VERB ARG PROGRAM ARGS...`:
//!
//! * `keep`, the **keeper**, holds a lock for as long as the program runs, even if this process
//!   dies. See [`run_through_lock_keeper`].
//! * `bound` makes the program die with this process. See [`command_or_bound_helper`].
//!
//! `applets/lock_keeper.rs` has their entry points.

use crate::system::real::RealSystem;
use crate::system::{Call, CallError, CallResult, process};
use rustix::process::Signal;
use std::io;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::Duration;

/// The time that the keeper gets beyond the call's limit: for SIGTERM, SIGKILL and the time between
/// them.
const KEEPER_EXTRA_TIME: Duration = Duration::from_secs(20);

/// The exit code of `keep` when the program broke its limit. `xl` itself exits with at most 30
/// (`libxl_types.idl`, `error`).
pub(crate) const EXIT_TIMED_OUT: i32 = 124;

/// Runs a program whose children must not inherit the lock (`Call::inherited_lock`), such as
/// `xl create`, which leaves the domU's monitor behind. The keeper holds the lock in its place.
///
/// The keeper ends the program at the call's limit, and gets a little more time itself.
pub(crate) fn run_through_lock_keeper(real: &RealSystem, call: &Call) -> CallResult {
    // 0 tells the keeper that there is no limit.
    let limit_ms = call.limit.map_or(0, |limit| limit.as_millis());
    let (mut keeper, command) = helper(real, "keep", limit_ms.to_string(), call)?;
    keeper.limit = call.limit.map(|limit| limit + KEEPER_EXTRA_TIME);
    let output = process::run_command(real, &keeper, command)?;
    match (output.code(), call.limit) {
        (Some(EXIT_TIMED_OUT), Some(limit)) => Err(CallError::TimedOut {
            call: call.to_string(),
            limit,
            detail: format!("{}{}", output.stdout, output.stderr),
        }),
        _ => Ok(output),
    }
}

/// Like [`process::command`], and keeps to [`Call::dies_with_parent`]. `bound` becomes the program
/// ([`exec_bound_to_parent`]), so it is watched as the program itself.
pub(crate) fn command_or_bound_helper(
    real: &RealSystem,
    call: &Call,
) -> Result<Command, CallError> {
    if !call.dies_with_parent {
        return process::command(real, call);
    }
    let (_, command) = helper(real, "bound", std::process::id().to_string(), call)?;
    Ok(command)
}

/// The call and the command of a helper. All but its arguments is as in `call`.
fn helper(
    real: &RealSystem,
    verb: &str,
    arg: String,
    call: &Call,
) -> Result<(Call, Command), CallError> {
    process::check_is_installed(real, call)?;
    let mut helper = call.clone();
    helper.program = process::OWN_EXECUTABLE.to_string();
    helper.args = vec![verb.to_string(), arg, call.program.clone()];
    helper.args.extend_from_slice(&call.args);
    let mut command = process::command(real, &helper)?;
    command.arg0("xen-drbd-auto");
    Ok((helper, command))
}

/// The work of `bound`: becomes a program that the kernel kills when `parent`, the parent of this
/// process, dies (prctl(2), `PR_SET_PDEATHSIG`). That setting is kept across exec, but children do
/// not inherit it, so a domU's monitor survives. Returns only if it failed.
#[expect(
    clippy::disallowed_methods,
    reason = "it starts no process: this one, which System::run has started, becomes the program"
)]
pub(crate) fn exec_bound_to_parent(parent: u32, program: &str, args: &[String]) -> io::Error {
    if let Err(why) = rustix::process::set_parent_process_death_signal(Some(Signal::KILL)) {
        return why.into();
    }
    // If the parent has died before the call above, no signal will come.
    if std::os::unix::process::parent_id() != parent {
        return io::Error::other("who started it is gone");
    }
    Command::new(program).args(args).exec()
}
