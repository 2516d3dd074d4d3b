//! Asks the other hosts before a start whether they have the domU. DRBD only knows about the disks
//! that the config here names, and that config may be out of date.

use crate::core::autostart::Decision;
use crate::core::autostart::elsewhere;
use crate::core::names::{HostName, unique};
use crate::core::snapshot::resources_of;
use crate::host::autostart_files::PlannedStart;
use crate::host::inspect::HostState;
use crate::host::inventory;
use crate::peer::ssh::{self, Trouble};
use crate::peer::{PeerError, PeerFault};
use crate::system::System;

/// The other hosts, during one command or one round of the daemon.
#[derive(Debug, Default)]
pub struct Peers {
    /// These are not asked again, so that only the first domU waits for a dead host.
    unreachable: Vec<HostName>,
}

impl Peers {
    /// Why the domU must not be started here. A host that cannot be asked does not prevent a start:
    /// DRBD alone decides then.
    pub fn objection(
        &mut self,
        system: &dyn System,
        host_state: &HostState,
        planned: &PlannedStart,
    ) -> Option<Decision> {
        let us = &host_state.host;
        if !ssh::has_key(system, us) {
            return None;
        }
        let mut hosts = other_hosts(host_state);
        hosts.retain(|host| !self.unreachable.contains(host));
        let domus = [(planned.domu.clone(), vec![])];
        let requests: Vec<_> = hosts.iter().map(|host| (host, &domus[..])).collect();

        let mut snapshots = Vec::new();
        for (host, answer) in hosts.iter().zip(inventory::looks(system, us, &requests)) {
            match answer {
                Ok(found) => snapshots.extend(found),
                Err(error) => {
                    let (domu, why) = (&planned.domu, error.reason());
                    system.log(&format!("{domu}: cannot ask whether it runs there: {why}"));
                    if !is_worth_asking_again(&error) {
                        self.unreachable.push(host.clone());
                    }
                }
            }
        }
        // The table may have this host under another name.
        snapshots.retain(|there| there.host != *us);
        elsewhere::objection(&resources_of(&planned.disks), &snapshots)
    }
}

/// These errors come at once. A host that is booting may have its sshd and Xen a moment later.
fn is_worth_asking_again(error: &PeerError) -> bool {
    matches!(
        error.fault,
        PeerFault::Refused | PeerFault::Unreachable(Trouble::NoSession)
    )
}

/// The hosts of the table and of drbd.conf. The domU's new disks may be shared with any of them.
fn other_hosts(host_state: &HostState) -> Vec<HostName> {
    let entries = &host_state.table.entries;
    let mut hosts = unique(entries.iter().flat_map(|entry| entry.hosts.clone()));
    for name in host_state.drbd.peer_names() {
        if let Ok(host) = name.parse::<HostName>()
            && !hosts.iter().any(|known| known.same_host(&host))
        {
            hosts.push(host);
        }
    }
    hosts.retain(|host| !host.same_host(&host_state.host));
    hosts
}
