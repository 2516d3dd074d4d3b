//! Runs a program that reads a stranger's data, such as `qemu-img`, so that a flaw in it gives that
//! stranger neither root's rights nor all of Dom0's memory and time.
//!
//! Such a program could not open root's files, not even by an inherited descriptor: QEMU opens
//! each file anew. So this process serves them, see [`super::nbd`].

use crate::system::nbd::Export;
use crate::system::real::RealSystem;
use crate::system::{Call, CallError, CallResult, Confinement, SecondFile, process};
use std::io;
use std::net::Shutdown;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::Command;
use std::thread;

/// Debian reserves this user and group id, so no account has it. With `nobody`, any service of
/// that account could look into the process.
const UNUSED_ID: u32 = 65533;

/// Of address space. The tables of a qcow2 image with 1 TiB of data take 32 MiB.
const MOST_MEMORY: u64 = 1 << 30;

pub(super) fn run(real: &RealSystem, call: &Call, confinement: &Confinement) -> CallResult {
    let mut command = confining_command(real, call)?;
    let not_started = |why: io::Error| process::not_started(call, &why);
    let place = |path: &str| real.below_root(Path::new(path));

    let (ours, theirs) = UnixStream::pair().map_err(not_started)?;
    command.stdin(OwnedFd::from(theirs));
    let source = Export::to_read(&place(&confinement.source), 0).map_err(not_started)?;
    let mut exports = vec![(source, ours)];
    if let Some(second) = &confinement.second {
        let (ours, theirs) = UnixStream::pair().map_err(not_started)?;
        command.stdout(OwnedFd::from(theirs));
        let export = match second {
            SecondFile::Target(device, bytes) => Export::to_write(&place(device), bytes.clone()),
            SecondFile::PaddedSource(bytes) => Export::to_read(&place(&confinement.source), *bytes),
        };
        exports.push((export.map_err(not_started)?, ours));
    }

    thread::scope(|scope| {
        let mut servers = Vec::new();
        for (export, socket) in &exports {
            servers.push(scope.spawn(move || export.serve(socket)));
        }
        let result = process::run_command(real, call, command);
        // A child of the program may still have the other end.
        for (_, socket) in &exports {
            let _ = socket.shutdown(Shutdown::Both);
        }
        for server in servers {
            if let Ok(Err(why)) = server.join() {
                let (call, why) = (call.program.clone(), why.to_string());
                return Err(CallError::DiskFailed { call, why });
            }
        }
        result
    })
}

/// The program behind `setpriv` and `prlimit`, both from util-linux.
fn confining_command(real: &RealSystem, call: &Call) -> Result<Command, CallError> {
    let mut words = vec!["--no-new-privs".to_string()];
    // Without capabilities, as in the lab, a process cannot change its user.
    let has_capabilities = rustix::thread::capabilities(None).map(|it| !it.effective.is_empty());
    if has_capabilities.unwrap_or(true) {
        words.extend([
            format!("--reuid={UNUSED_ID}"),
            format!("--regid={UNUSED_ID}"),
            "--clear-groups".to_string(),
            "--inh-caps=-all".to_string(),
        ]);
    }
    words.extend(["prlimit", "--core=0", &format!("--as={MOST_MEMORY}")].map(String::from));
    // This one also holds if we are killed. Up to four threads decompress.
    words.extend(
        call.limit
            .map(|it| format!("--cpu={}", 4 * it.as_secs().max(1))),
    );
    words.push(process::locate(real, call)?.display().to_string());
    words.extend(call.args.iter().cloned());

    let mut command = process::command(real, &Call::new("setpriv", words))?;
    // Root's variables may have secrets. Each arena of a thread would take 64 MiB of the limit.
    command.env_clear().current_dir("/").envs([
        ("PATH", "/usr/bin:/bin"),
        ("LC_ALL", "C"),
        ("MALLOC_ARENA_MAX", "1"),
    ]);
    Ok(command)
}
