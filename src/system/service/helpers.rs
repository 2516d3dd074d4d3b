//! The two helper processes through which a program can be run.
//!
//! If this process is killed, its locks are released, while a program that it has started may still
//! be at work. Each helper prevents that in its own way. A helper is this executable, started as
//! `xen-drbd-auto VERB ARG PROGRAM ARGS...`:
//!
//! * `keep`, the **keeper**, holds a lock for as long as the program runs, even if this process
//!   dies. See [`lock_keeper_call`].
//! * `bound` makes the program die with this process. See [`parent_bound_call`].
//!
//! `applets/lock_keeper.rs` has their entry points.

use crate::system::process;
use crate::system::real::RealSystem;
use crate::system::{Call, CallError, CallResult, ExitStatus, Output};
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

/// The call that runs the program of `call` through the keeper.
///
/// The keeper inherits the lock (`Call::inherited_lock`) in place of the program. The program would
/// pass it on to the daemons that it leaves behind, such as xl's monitor of a domU.
///
/// The keeper ends the program at the call's limit, and gets a little more time itself.
pub(crate) fn lock_keeper_call(call: &Call) -> Call {
    // 0 tells the keeper that there is no limit.
    let limit_ms = call.limit.map_or(0, |limit| limit.as_millis());
    Call {
        limit: call.limit.map(|limit| limit + KEEPER_EXTRA_TIME),
        ..helper_call("keep", limit_ms.to_string(), call)
    }
}

/// Turns the `output` of the keeper into the result of `call`, the program that it has run.
pub(crate) fn keeper_result(call: &Call, output: Output) -> CallResult {
    match (output.status, call.limit) {
        (ExitStatus::Exit(EXIT_TIMED_OUT), Some(limit)) => Err(CallError::TimedOut {
            call: call.to_string(),
            limit,
            detail: format!("{}{}", output.stdout, output.stderr),
        }),
        _ => Ok(output),
    }
}

/// The call that runs the program of `call` through `bound`. That helper asks the kernel to kill it
/// when this process dies, and then becomes the program: see [`exec_bound_to_parent`].
pub(crate) fn parent_bound_call(call: &Call) -> Call {
    helper_call("bound", std::process::id().to_string(), call)
}

/// The call of this executable with `VERB ARG PROGRAM ARGS...`. All else is as in `call`.
fn helper_call(verb: &str, arg: String, call: &Call) -> Call {
    let mut args = vec![verb.to_string(), arg, call.program.clone()];
    args.extend_from_slice(&call.args);
    Call {
        program: process::OWN_EXECUTABLE.to_string(),
        args,
        ..call.clone()
    }
}

/// The command for a call that [`lock_keeper_call`] or [`parent_bound_call`] has made.
pub(crate) fn helper_command(real: &RealSystem, helper: &Call) -> Result<Command, CallError> {
    let mut command = process::command(real, helper)?;
    command.arg0("xen-drbd-auto");
    Ok(command)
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
