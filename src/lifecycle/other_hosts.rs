//! Looks at one domU on the other hosts that have to do with it.

use crate::core::message::Message;
use crate::core::names::{HostName, add_host};
use crate::core::snapshot::DomuSnapshot;
use crate::host::context::Context;
use crate::host::observe::inventory;
use crate::msg;
use crate::peer::ssh;

pub(super) struct OtherHosts {
    /// Each under the name by which it is reached.
    pub seen: Vec<(HostName, DomuSnapshot)>,
    /// Those that could not be asked, and why.
    pub unseen: Vec<(HostName, Message)>,
}

/// The hosts of its entries in the state file and the table, and those with its disks.
pub(super) fn hosts_of(here: &DomuSnapshot) -> Vec<HostName> {
    let mut hosts: Vec<HostName> = here.listed.iter().flatten().cloned().collect();
    if let Some(row) = &here.row {
        hosts.push(row.host.clone());
        hosts.extend(row.home.clone());
    }
    hosts.extend(here.hosts_with_all_disks());
    hosts
}

impl OtherHosts {
    pub(super) fn look(
        context: Context<'_>,
        here: &DomuSnapshot,
        named: Vec<HostName>,
    ) -> OtherHosts {
        let (system, us) = (context.system, &here.host);
        let mut hosts: Vec<HostName> = Vec::new();
        for host in named {
            add_host(&mut hosts, &host);
        }
        hosts.retain(|host| !host.same_host(us));
        let mut others = OtherHosts {
            seen: Vec::new(),
            unseen: Vec::new(),
        };
        if !ssh::has_key(system, us) {
            for host in hosts {
                let why = msg!("there is no migration key for {}", host);
                others.unseen.push((host, why));
            }
            return others;
        }

        let domus = [(here.domu.clone(), here.resources().cloned().collect())];
        let requests: Vec<_> = hosts.iter().map(|host| (host, &domus[..])).collect();
        for (host, answer) in hosts.iter().zip(inventory::looks(system, us, &requests)) {
            match answer {
                Ok(snapshots) => {
                    // The table may have an address where drbd.conf has the name.
                    for there in snapshots {
                        if there.host != *us && others.snapshots().all(|s| s.host != there.host) {
                            others.seen.push((host.clone(), there));
                        }
                    }
                }
                Err(error) => others.unseen.push((host.clone(), error.message())),
            }
        }
        let seen = &others.seen;
        let has_answered = |host: &HostName| seen.iter().any(|(_, s)| s.host.same_host(host));
        others.unseen.retain(|(host, _)| !has_answered(host));
        others
    }

    pub(crate) fn snapshots(&self) -> impl Iterator<Item = &DomuSnapshot> {
        self.seen.iter().map(|(_, there)| there)
    }

    /// The host that has a domain of the domU, in any state.
    pub(crate) fn with_domain(&self) -> Option<&(HostName, DomuSnapshot)> {
        self.seen.iter().find(|(_, there)| !there.copies.is_empty())
    }
}
