//! What a service needs of the operating system. This file starts this program in the background,
//! and keeps inherited descriptors from the programs that it runs.
//!
//! * [`helpers`]: the processes that are put between this one and a program such as `xl create`.
//! * [`systemd`]: the messages to the service manager.

mod helpers;
mod systemd;

pub(crate) use helpers::{
    EXIT_TIMED_OUT, command_or_bound_helper, exec_bound_to_parent, run_through_lock_keeper,
};
pub(crate) use systemd::{notify, notify_watchdog};

use crate::system::real::RealSystem;
use crate::system::{Call, process};
use std::io;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

/// Prevents the programs that this process starts from inheriting descriptors that its own caller
/// has left open.
///
/// The caller may wait for them to be closed: debconf for its descriptor 3, and an ssh session for
/// its pipes. But the daemon runs for days, and xl's monitor as long as its domU. Descriptors that
/// this program opens itself have CLOEXEC anyway.
///
/// Must be called before another thread or program is started.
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
