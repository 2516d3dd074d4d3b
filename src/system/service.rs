//! What a service needs: starting in the background, sd_notify(3), and the two helper processes
//! around `xl create` (`xen-drbd-auto keep` and `xen-drbd-auto bound`).
//!
//! A helper is this executable, started as `xen-drbd-auto VERB ARG PROGRAM ARGS...`:
//!
//! * `keep`, the **keeper**, holds a lock for as long as the program runs, even if this process
//!   dies. See [`lock_keeper_call`].
//! * `bound` makes the program die with this process. See [`parent_bound_call`].

use crate::system::process;
use crate::system::real::RealSystem;
use crate::system::{Call, CallError, ExitStatus, Output};
use rustix::process::Signal;
use std::env;
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::time::Duration;

/// Prevents the programs that this process starts from inheriting descriptors that its own caller
/// has left open.
///
/// debconf waits until its descriptor 3 is closed everywhere, and an ssh session until its pipes
/// are; but the daemon runs for days, and xl's monitor as long as its domU. Descriptors that this
/// program opens itself have CLOEXEC anyway. Must be called before another thread or program is
/// started.
pub(crate) fn close_inherited_fds_on_exec() {
    close_fds::set_fds_cloexec(3, &[]);
}

/// Starts this program once more, in the background.
///
/// It has its own process group, so Ctrl-C does not reach it, and none of this process's streams,
/// so nobody who reads them waits for it. It stays in this session, because setsid(2) would need a
/// hook between fork and exec, which is `unsafe`.
pub(crate) fn spawn_daemon(real: &RealSystem, argv: &[String]) -> io::Result<()> {
    let (call, mut command) = own_command(real, argv)?;
    command
        .current_dir("/")
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    // It is not waited for: it outlives this process, and init becomes its parent.
    process::spawn(real, &call, &mut command)
        .map(drop)
        .map_err(io::Error::other)
}

/// This program as a command, under the name `argv[0]`.
pub(crate) fn own_command(real: &RealSystem, argv: &[String]) -> io::Result<(Call, Command)> {
    let (name, args) = argv
        .split_first()
        .ok_or_else(|| io::Error::other("no name to be started under"))?;
    let call = Call::new(process::OWN_EXECUTABLE, args.iter().cloned());
    let mut command = process::command(real, &call).map_err(io::Error::other)?;
    command.arg0(name);
    Ok((call, command))
}

/// Runs the program through a helper process (`xen-drbd-auto keep`) that holds the lock, so that
/// daemons the program leaves behind (xl's monitor of a domU) do not hold it. The helper survives
/// this process.
///
/// The helper ends the program at the call's limit, and gets a little more time itself.
pub(crate) fn lock_keeper_call(call: &Call) -> Call {
    // 0 tells the helper that there is no limit.
    let limit_ms = call.limit.map_or(0, |limit| limit.as_millis());
    Call {
        limit: call.limit.map(|limit| limit + KEEPER_EXTRA_TIME),
        ..helper_call("keep", limit_ms.to_string(), call)
    }
}

/// Runs the program through a helper process (`xen-drbd-auto bound`) that asks the kernel to kill
/// it with this process, and then becomes the program. Otherwise the program would go on without
/// its lock if this process alone were killed.
pub(crate) fn parent_bound_call(call: &Call) -> Call {
    helper_call("bound", std::process::id().to_string(), call)
}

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

/// Becomes a program that the kernel kills when `parent`, the parent of this process, dies
/// (prctl(2), `PR_SET_PDEATHSIG`). That is kept across exec, but not by children, so a domU's
/// monitor survives. Returns only if it failed.
#[expect(
    clippy::disallowed_methods,
    reason = "it starts no process: this one, which System::run has started, becomes the program"
)]
pub(crate) fn exec_bound_to_parent(parent: u32, program: &str, args: &[String]) -> io::Error {
    if let Err(why) = rustix::process::set_parent_process_death_signal(Some(Signal::KILL)) {
        return why.into();
    }
    // The parent may have died before the call above.
    if std::os::unix::process::parent_id() != parent {
        return io::Error::other("who started it is gone");
    }
    Command::new(program).args(args).exec()
}

/// The time that the helper gets beyond the call's limit: for SIGTERM, SIGKILL and the time between
/// them.
const KEEPER_EXTRA_TIME: Duration = Duration::from_secs(20);

/// The exit code of `keep` when the program broke its limit. `xl` itself exits with at most 30
/// (`libxl_types.idl`, `error`).
pub(crate) const EXIT_TIMED_OUT: i32 = 124;

/// Turns the `output` of the keeper into the result of `call`, the program that it has run.
pub(crate) fn keeper_result(call: &Call, output: Output) -> Result<Output, CallError> {
    match (output.status, call.limit) {
        (ExitStatus::Exit(EXIT_TIMED_OUT), Some(limit)) => Err(CallError::TimedOut {
            call: call.to_string(),
            limit,
            detail: format!("{}{}", output.stdout, output.stderr),
        }),
        _ => Ok(output),
    }
}

/// Tells systemd's watchdog that this service is alive while it runs programs
/// (sd_watchdog_enabled(3)): starting many domUs, or one slow `xl create`, takes longer than the
/// watchdog waits. A program that hangs is ended at its own limit.
pub(crate) fn notify_watchdog() {
    let [usec, pid] = ["WATCHDOG_USEC", "WATCHDOG_PID"].map(|name| env::var(name).ok());
    if usec.is_some() && is_watchdog_for(pid.as_deref(), std::process::id()) {
        notify("WATCHDOG=1");
    }
}

/// Whether the watchdog is meant for this process. `pid` is `$WATCHDOG_PID`, which is optional.
fn is_watchdog_for(pid: Option<&str>, own_pid: u32) -> bool {
    pid.is_none_or(|pid| pid.parse() == Ok(own_pid))
}

/// sd_notify(3): a datagram to `$NOTIFY_SOCKET`, where a leading `@` marks an abstract name. It is
/// no error if there is no service manager.
///
/// The crate sd-notify blocks while the service manager does not read, and domUs would start late.
/// This never blocks.
pub(crate) fn notify(state: &str) {
    let Some(name) = env::var_os("NOTIFY_SOCKET") else {
        return;
    };
    let name = name.to_string_lossy();
    let address = match name.strip_prefix('@') {
        Some(abstract_name) => SocketAddr::from_abstract_name(abstract_name),
        None => SocketAddr::from_pathname(name.as_ref()),
    };
    if let (Ok(address), Ok(socket)) = (address, UnixDatagram::unbound()) {
        let _ = socket.set_nonblocking(true);
        let _ = socket.send_to_addr(state.as_bytes(), &address);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_watched_process_notifies_the_watchdog() {
        for (pid, watched) in [
            (None, true),
            (Some("7"), true),
            (Some("8"), false),
            (Some(""), false),
        ] {
            assert_eq!(is_watchdog_for(pid, 7), watched, "{pid:?}");
        }
    }
}
