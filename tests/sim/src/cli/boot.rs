//! The boot service: a host that is switched on runs `xen-drbd-auto start`.

use crate::cli::shell::Sandbox;
use crate::cli::{Fault, as_fault, build};
use sim::Lab;
use sim::processes::Folder;
use std::collections::BTreeSet;
use std::path::Path;
use std::process::{Command, Stdio};

/// Simulated milliseconds from DRBD's start to the service, in which DRBD finds its peers.
const BEFORE_SERVICE: u64 = 10_000;

/// Changes the model, and returns the hosts that have booted meanwhile and are still on.
pub fn booted_during(folder: &Folder, change: impl FnOnce(&Lab)) -> Result<Vec<String>, Fault> {
    as_fault(folder.with(|lab| {
        let before = boots(lab);
        change(lab);
        let after = boots(lab);
        let new = after.difference(&before);
        new.map(|(host, _)| host.clone()).collect()
    }))
}

/// Each host that is on, with the number of its boot.
fn boots(lab: &Lab) -> BTreeSet<(String, u32)> {
    lab.with(|fleet| {
        let on = fleet.hosts.values().filter(|host| host.powered);
        on.map(|host| (host.name.clone(), host.boots)).collect()
    })
}

/// Runs the service on a host that has just booted. If it fails, its output says why, and the host
/// is up all the same.
#[expect(
    clippy::disallowed_methods,
    reason = "`lab run` replaces its process, so it needs one of its own"
)]
pub fn run_service(
    folder: &Folder,
    host: &str,
    tool: Option<&Path>,
    sandbox: Sandbox,
) -> Result<(), Fault> {
    let programs = build::programs(tool)?;
    as_fault(folder.with(|lab| lab.pass(BEFORE_SERVICE)))?;
    println!("{host} has booted, and runs xen-drbd-auto start");
    let mut command = Command::new(&programs.lab);
    command.arg("--dir").arg(folder.dir());
    command.arg("--tool").arg(&programs.tool);
    if sandbox == Sandbox::Off {
        command.arg("--no-sandbox");
    }
    command.args(["--boot-service", "run", host, "xen-drbd-auto", "start"]);
    as_fault(command.stdin(Stdio::null()).status())?;
    Ok(())
}
