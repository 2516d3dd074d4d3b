//! The user and mount namespaces in which a host's prompt runs.
//!
//! Each prompt has a mount namespace of its own. All prompts of a lab share one user namespace:
//! before xen-drbd signals its daemon, it reads `/proc/PID/fd`, which Linux refuses between
//! unrelated user namespaces.

use crate::cli::{Fault, sandbox};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use std::fs::{self, File};
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;

/// Where the user namespace of a new prompt comes from.
#[derive(Debug, Clone, Copy)]
pub enum UserNamespace {
    /// This process has joined the one that the lab's other processes are in.
    Joined,
    /// No process of the lab runs, so `unshare` creates one.
    New,
}

impl UserNamespace {
    /// Joins the user namespace of the lab in `dir`, if it has one.
    pub fn join(dir: &Path) -> Result<UserNamespace, Fault> {
        for process in fs::read_dir("/proc").into_iter().flatten().flatten() {
            // It is opened first, because the process may end at any time.
            let Ok(namespace) = File::open(process.path().join("ns/user")) else {
                continue;
            };
            if is_in_sandbox_of(&process.path(), dir) {
                move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::User))
                    .map_err(|why| format!("cannot join the lab's user namespace: {why}"))?;
                return Ok(UserNamespace::Joined);
            }
        }
        Ok(UserNamespace::New)
    }

    /// A command that runs `program` as root of the user namespace, with mounts of its own and
    /// without a network.
    #[expect(
        clippy::disallowed_methods,
        reason = "without `unsafe`, only a program can create a namespace"
    )]
    pub fn command(self, program: &Path) -> Command {
        let mut command = Command::new("unshare");
        if let UserNamespace::New = self {
            command.args(["--user", "--map-root-user"]);
        }
        command.args(["--mount", "--net", "--"]).arg(program);
        command
    }
}

/// Whether `/proc/PID` is a process of this user, in a sandbox of the lab in `dir`.
fn is_in_sandbox_of(process: &Path, dir: &Path) -> bool {
    let user = rustix::process::geteuid().as_raw();
    if !fs::metadata(process).is_ok_and(|it| it.uid() == user) {
        return false;
    }
    let marker = fs::read(process.join("root").join(sandbox::MARKER));
    marker.is_ok_and(|text| text == dir.as_os_str().as_bytes())
}
