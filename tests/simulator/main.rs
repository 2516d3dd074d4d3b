//! Compares the simulator with recordings and measurements of real hosts.

mod bare;
mod dark_cable;
mod dead_host;
mod drbd_rules;
mod drbd_troubles;
mod lone_boot;
mod migrations;
mod old_versions;
mod output;
mod replay;
mod resync_source;
mod system;
mod three_replicas;
mod xl_settings;

use sim::{DiskForm, Lab, Ran};
use xen_drbd::core::drbd::DrbdVersion;
use xen_drbd::core::report::xen::Toolstack;

/// Two hosts named as in the recordings, with the resource `r0` (minor 0). No domU runs, and the
/// config file allows two Primaries.
fn recorded_pair(generation: DrbdVersion, toolstack: Toolstack, form: DiskForm) -> Lab {
    let lab = Lab::new(1);
    for host in ["dom0-a", "dom0-b"] {
        lab.host(host, generation, toolstack);
        lab.use_old_script(host);
        lab.with(|f| f.host_mut(host).root_ssh = true);
    }
    lab.resource("r0", 0, &["dom0-a", "dom0-b"]);
    lab.with(|f| f.resource_mut("r0").unwrap().volumes[0].disk = "/dev/vdb".into());
    lab.configure("r0", |c| c.two_primaries = true);
    lab.domu(
        "pvh1",
        128,
        &[&form.line("r0", 0, "xvda")],
        &["dom0-a", "dom0-b"],
    );
    lab
}

fn sh(lab: &Lab, host: &str, command: &str) -> Ran {
    let argv: Vec<&str> = command.split(' ').collect();
    lab.run(host, &argv)
}

/// The standard output of a command that must succeed.
fn out(lab: &Lab, host: &str, command: &str) -> String {
    let ran = sh(lab, host, command);
    assert_eq!(
        ran.code,
        0,
        "{host}# {command}: {}{}\n{}",
        ran.out,
        ran.err,
        lab.journal()
    );
    ran.out
}
