//! Finds out from `/proc` which toolstack has called `block-drbd`, and what it is doing. Xen does
//! not tell the script whether a disk is for a start, a reboot or a migration.

use crate::system::System;
use crate::system::transport::Process;
use crate::xen::{self, MonitorState};
use serde::{Deserialize, Serialize};

/// One `xl` process. During a reboot, or a start with pygrub, the same `xl` calls the script
/// several times, so its identity shows which calls belong together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct XlProcess {
    pid: u32,
    /// When the process was started, which tells it from a later one with the same pid.
    started: u64,
}

impl XlProcess {
    /// The `xl` that has called this script. `None` under xend, where udev runs the scripts, and
    /// under libvirt.
    pub(super) fn parent(system: &dyn System) -> Option<XlProcess> {
        let this = Process::parse(&system.read_text_or_empty("/proc/self/stat"))?;
        XlProcess::with_pid(system, this.parent)
    }

    /// The process with this pid, if it is an `xl` and no zombie.
    fn with_pid(system: &dyn System, pid: u32) -> Option<XlProcess> {
        let process = Process::parse(&system.read_text_or_empty(&format!("/proc/{pid}/stat")))?;
        let started = process.started;
        (process.name == "xl" && process.state != 'Z').then_some(XlProcess { pid, started })
    }

    /// Whether this `xl` monitors a domU, and is restarting it because the guest reboots.
    pub(super) fn is_restarting(self, system: &dyn System) -> bool {
        xen::monitor_state(system, self.pid) == Some(MonitorState::Restarting)
    }

    /// Whether this `xl` may still attach a disk. It will not if it has ended, or if it only waits:
    /// after a reboot it lives on as the monitor of the new domain.
    pub(super) fn may_still_attach(self, system: &dyn System) -> bool {
        XlProcess::with_pid(system, self.pid) == Some(self)
            && xen::monitor_state(system, self.pid) != Some(MonitorState::Waiting)
    }
}

/// Whether another host is connected to xend's relocation server. That is the sign of a migration
/// to this host, because xend gives an arriving domain no special name.
pub(super) fn xend_is_receiving(system: &dyn System) -> bool {
    let config = system.read_text_or_empty("/etc/xen/xend-config.sxp");
    let ports = [
        xend_port(&config, "(xend-relocation-port").unwrap_or(8002),
        xend_port(&config, "(xend-relocation-ssl-port").unwrap_or(8003),
    ];
    // /proc/net/tcp has the ports in hex, at the end of each address.
    let address_endings = ports.map(|port| format!(":{port:04X}"));
    for line in system.read_text_or_empty("/proc/net/tcp").lines() {
        // The columns are: number, local address, remote address, state. 01 is ESTABLISHED.
        if let [_, local, _, "01", ..] = line.split_whitespace().collect::<Vec<_>>()[..]
            && address_endings.iter().any(|ending| local.ends_with(ending))
        {
            return true;
        }
    }
    false
}

/// The port in a line such as `(xend-relocation-port 8002)`. `key` includes the opening bracket.
fn xend_port(config: &str, key: &str) -> Option<u16> {
    let rest = config.lines().find_map(|l| l.trim().strip_prefix(key))?;
    rest.split(')').next()?.trim().parse().ok()
}
