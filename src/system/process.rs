//! Starts programs, reads their output, and ends those that take too long. No other module starts a
//! program.
//!
//! A [`Call`] describes a program with its arguments and its time limit. [`run`] is the usual way
//! to run one; [`command`] and [`spawn`] are its parts, for callers with their own pipes.
//!
//! Some programs must hold a lock of this process, such as that of a domU, for as long as they run.
//! A child keeps a lock by inheriting the descriptor of the lock file. Without `unsafe` nothing can
//! run between fork and exec, so that descriptor has no CLOEXEC while the child is being started. A
//! program that another thread starts at the same time would inherit it too, and hold the lock as
//! long as it runs. So [`spawn`] lets only one thread of this process start a program at a time.

use super::Look;
use crate::core::report::names::add_missing;
use crate::system::real::RealSystem;
use crate::system::running::{self, ChildProgram};
use crate::system::service;
use crate::system::{Call, CallError, CallResult, ExitStatus, Input, Output};
use crate::system::{confined, files};
use rustix::fs::Access;
use rustix::process::{Pid, PidfdFlags};
use std::borrow::Cow;
use std::env;
use std::ffi::{OsStr, OsString};
use std::fmt;
use std::iter;
use std::os::fd::OwnedFd;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::PathBuf;
use std::process::{self, Child, Command, Stdio};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::Duration;

/// The executable of this process, even after an upgrade has replaced the file: a daemon or a
/// `migrate ALL` keeps starting the version that it began with.
pub(crate) const OWN_EXECUTABLE: &str = "/proc/self/exe";

/// How often a program is checked when it neither prints anything nor ends. Each check also tells
/// systemd's watchdog that this process is alive.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How often a program is polled on Linux before 5.3, which has no pidfd and does not report its
/// end.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Runs a program until it ends or exceeds its time limit, see
/// [`System::run`].
///
/// At its limit only the program itself is ended, not its children: one of them may be a domU's
/// monitor. A signal to this process does not end the program either; the caller decides what to do
/// about it.
pub(crate) fn run(real: &RealSystem, call: &Call) -> CallResult {
    let call = &limited_by_deadline(real, call)?;
    if let Some(confinement) = &call.confinement {
        confined::run(real, call, confinement)
    } else if call.hides_lock_from_children {
        service::run_through_lock_keeper(real, call)
    } else {
        run_command(real, call, service::command_or_bound_helper(real, call)?)
    }
}

/// The call with no more time than is left until the deadline of this process.
fn limited_by_deadline<'a>(real: &RealSystem, call: &'a Call) -> Result<Cow<'a, Call>, CallError> {
    let Some(deadline) = *real.deadline.lock().unwrap_or_else(PoisonError::into_inner) else {
        return Ok(Cow::Borrowed(call));
    };
    let time_left = deadline.saturating_sub(real.clock());
    if time_left.is_zero() {
        let (call, why) = (call.to_string(), "no time is left".to_string());
        return Err(CallError::NotStarted { call, why });
    }
    let limit = call.limit.map_or(time_left, |limit| limit.min(time_left));
    Ok(Cow::Owned(call.clone().with_time_limit(limit)))
}

/// For a program that a second process is to start. That process could not report that the program
/// is not installed.
pub(super) fn check_is_installed(real: &RealSystem, call: &Call) -> Result<(), CallError> {
    locate(real, call).map(drop)
}

/// The file of the program.
pub(super) fn locate(real: &RealSystem, call: &Call) -> Result<PathBuf, CallError> {
    find(call, &search_path(real))
}

/// Runs a prepared command until it ends, exceeds its time limit, or prints too much.
pub(super) fn run_command(real: &RealSystem, call: &Call, command: Command) -> CallResult {
    let mut program = match ChildProgram::take_early(real, call) {
        Some(program) => program,
        None => ChildProgram::start_command(real, call, command)?,
    };
    loop {
        service::notify_watchdog();
        program.read();
        if let Some(status) = program.status()? {
            return program.complete_output(real, status);
        }
        if program.has_broken_a_limit() {
            if !program.terminate(real) {
                return Err(unkillable_error(call));
            }
            program.read();
            return Err(program.limit_error());
        }
        let time_left = program.time_left().unwrap_or(CHECK_INTERVAL);
        running::wait_for(real, iter::once(&program), time_left.min(CHECK_INTERVAL));
    }
}

/// Runs programs in parallel, and returns their answers in the order of `calls`. Each thread takes
/// the next call when its last one has ended.
pub(crate) fn run_all(real: &RealSystem, calls: &[Call], max_parallel: usize) -> Vec<CallResult> {
    let mut answers = Vec::from_iter(calls.iter().map(|_| None));
    let pending = Mutex::new(calls.iter().zip(&mut answers));
    let take_next = || pending.lock().ok()?.next();
    let work = || {
        while let Some((call, answer)) = take_next() {
            *answer = Some(run(real, call));
        }
    };
    thread::scope(|scope| {
        // This thread works as well, so a thread that cannot be started only makes it slower.
        for _ in 1..max_parallel.min(calls.len()) {
            let _ = thread::Builder::new().spawn_scoped(scope, work);
        }
        work();
    });
    answers.into_iter().flatten().collect()
}

/// Runs a program in another thread while this one does `work`. If no thread can be started, the
/// program runs afterwards.
pub(crate) fn run_beside(real: &RealSystem, call: &Call, work: &mut dyn FnMut()) -> CallResult {
    let mut answer = None;
    thread::scope(|scope| {
        let _ = thread::Builder::new().spawn_scoped(scope, || answer = Some(run(real, call)));
        work();
    });
    answer.unwrap_or_else(|| run(real, call))
}

/// Makes an [`Output`] of the status of a program, its standard output and its standard error.
pub(crate) fn output(status: process::ExitStatus, out: Vec<u8>, err: Vec<u8>) -> Output {
    let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
    Output {
        status: match (status.code(), status.signal()) {
            (Some(code), _) => ExitStatus::Exit(code),
            (None, signal) => ExitStatus::Signal(signal.unwrap_or_default()),
        },
        stdout: text(out),
        stderr: text(err),
    }
}

/// Prepares the program with its arguments, environment and standard input. Its outputs are those
/// of this process until the caller sets others.
#[expect(
    clippy::disallowed_methods,
    reason = "this is where programs are started"
)]
pub(crate) fn command(real: &RealSystem, call: &Call) -> Result<Command, CallError> {
    let path = search_path(real);
    let mut command = Command::new(find(call, &path)?);
    // The output is parsed, so it must be English. gettext prefers LANGUAGE to LC_ALL.
    command
        .arg0(&call.program)
        .args(&call.args)
        .env("PATH", path)
        .env("LC_ALL", "C")
        .env_remove("LANGUAGE");
    // With this variable, a fence agent takes us for Pacemaker, and drops its own timeouts.
    command.env_remove("PCMK_service");
    let input = match &call.stdin {
        Input::Nothing => Stdio::null(),
        Input::Bytes(bytes) => files::memfd_with(bytes)
            .map_err(|why| not_started(call, &why))?
            .into(),
        // A program that takes over our input, such as `xl migrate-receive` or the ssh of a
        // transport, also stays in our process group, as if it had been started in our place.
        Input::Inherited => return Ok(command),
    };
    // In a process group of its own it does not get the SIGINT of Ctrl-C: this process does, and
    // ends it or lets it finish.
    command.stdin(input).process_group(0);
    Ok(command)
}

/// Replaces this process by the program, and returns only if that fails.
pub(crate) fn exec(real: &RealSystem, call: &Call) -> CallError {
    match command(real, call) {
        Ok(mut command) => not_started(call, &command.exec()),
        Err(why) => why,
    }
}

/// Starts a program, which inherits the locks that `call` needs. If they cannot be handed over,
/// it is not started.
pub(crate) fn spawn(
    real: &RealSystem,
    call: &Call,
    command: &mut Command,
) -> Result<Child, CallError> {
    let _one_at_a_time = lock_spawning();
    let mut start = || {
        // The child inherits these descriptors. Ours are closed again right after it has started.
        let _locks = real.locks.descriptors_for(call)?;
        command.spawn()
    };
    start().map_err(|why| not_started(call, &why))
}

/// Takes the mutex that is held while a program is started; see the head of this file.
pub(crate) fn lock_spawning() -> impl Drop {
    static STARTING: Mutex<()> = Mutex::new(());
    STARTING.lock().unwrap_or_else(PoisonError::into_inner)
}

/// How the program ended, if it has. The kernel refuses to tell (`ECHILD`) if the process that
/// started this one ignores SIGCHLD; then it can never be known.
pub(crate) fn exit_status(
    call: &Call,
    child: &mut Child,
) -> Result<Option<process::ExitStatus>, CallError> {
    child.try_wait().map_err(|why| CallError::ExitUnknown {
        call: call.to_string(),
        why: why.to_string(),
    })
}

/// A pidfd: it can be read when the program has ended. Linux before 5.3 has none, see
/// [`POLL_INTERVAL`].
pub(crate) fn exit_fd(child: &Child) -> Option<OwnedFd> {
    rustix::process::pidfd_open(Pid::from_child(child), PidfdFlags::empty()).ok()
}

/// The PATH that a program gets and is searched in.
fn search_path(real: &RealSystem) -> OsString {
    // Empty and relative entries are dropped. They depend on the current folder, from which root
    // must not start programs.
    let mut folders: Vec<PathBuf> = env::split_paths(&real.path)
        .filter(|folder| folder.is_absolute())
        .collect();
    let for_root = ["/usr/local/sbin", "/usr/sbin", "/sbin"].map(PathBuf::from);
    add_missing(&mut folders, for_root);
    // This fails only for an entry with a colon, and `split_paths` yields none.
    env::join_paths(folders).unwrap_or_default()
}

/// Finds the program's file in `path`. Searching here tells a missing program from a script with a
/// missing interpreter, for both of which the kernel says "not found".
fn find(call: &Call, path: &OsStr) -> Result<PathBuf, CallError> {
    let candidates: Vec<PathBuf> = if call.program.contains('/') {
        vec![PathBuf::from(&call.program)]
    } else {
        env::split_paths(path)
            .map(|folder| folder.join(&call.program))
            .collect()
    };
    let existing: Vec<&PathBuf> = candidates.iter().filter(|file| file.is_file()).collect();
    let Some(first) = existing.first() else {
        return Err(CallError::NotFound(call.program.clone()));
    };
    for &file in &existing {
        if rustix::fs::access(file, Access::EXEC_OK).is_ok() {
            return Ok(file.clone());
        }
    }
    // The program is installed, although it may not be executed. That must not be `NotFound`, from
    // which callers conclude that this host does not have it, and so that nothing can run here.
    let why = format!("{} may not be executed", first.display());
    Err(not_started(call, &why))
}

pub(crate) fn not_started(call: &Call, why: &dyn fmt::Display) -> CallError {
    CallError::NotStarted {
        call: call.to_string(),
        why: why.to_string(),
    }
}

/// The error for a program that has exceeded its limit and still runs.
pub(crate) fn unkillable_error(call: &Call) -> CallError {
    CallError::ExitUnknown {
        call: call.to_string(),
        why: "it took too long, and not even SIGKILL ends it".to_string(),
    }
}
