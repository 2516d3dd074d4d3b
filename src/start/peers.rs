//! Asks the other hosts before a start whether they have the domU, and whether it is kept off. DRBD
//! only knows about the disks that the config here names, and that config may be out of date.

use crate::core::message::Message;
use crate::core::names::{DomuName, HostName, ResourceName, unique};
use crate::core::snapshot::{DomuSnapshot, ReplicaSeen, resources_of};
use crate::core::start::Decision;
use crate::core::start::elsewhere;
use crate::host::observe::inspect::{HostState, Purpose};
use crate::host::observe::inventory;
use crate::host::store::autostart_files::PlannedStart;
use crate::host::store::domu_notes;
use crate::peer::ssh::{self, Trouble};
use crate::peer::{PeerError, PeerFault};
use crate::system::System;

/// Why a domU is to be started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum StartCause {
    /// The boot, or `xen-drbd-auto start` or `reload`.
    #[default]
    Asked,
    /// The daemon has waited for it, and nobody has asked since.
    Waited,
    /// `xen-migrate start`, or Pacemaker: an earlier `stop` does not count.
    Overruling,
}

/// The other hosts, during one command or one round of the daemon.
#[derive(Debug, Default)]
pub(crate) struct Peers {
    cause: StartCause,
    /// These are not asked again, so that only the first domU waits for a dead host.
    unreachable: Vec<HostName>,
}

impl Peers {
    pub(crate) fn new(cause: StartCause) -> Peers {
        Peers {
            cause,
            unreachable: Vec::new(),
        }
    }

    /// Why the domU must not be started here. A host that cannot be asked does not prevent a start:
    /// DRBD alone decides then.
    pub(crate) fn objection(
        &mut self,
        system: &dyn System,
        host_state: &HostState,
        planned: &PlannedStart,
    ) -> Option<Decision> {
        let resources = resources_of(&planned.disks);
        let snapshots = self.learn(system, host_state, &[(&planned.domu, resources.clone())]);
        elsewhere::objection(&resources, &snapshots).or_else(|| match self.cause {
            StartCause::Overruling => None,
            StartCause::Asked => kept_off(system, &planned.domu),
            StartCause::Waited => {
                kept_off(system, &planned.domu).or_else(|| elsewhere::shut_down_at_home(&snapshots))
            }
        })
    }

    /// Replaces the decision about a domU that is kept off. This host may have been down at the
    /// `stop` or at a later `start`, so the others are asked.
    pub(crate) fn unless_kept_off(
        &mut self,
        system: &dyn System,
        host_state: &HostState,
        planned: &PlannedStart,
        decision: Decision,
    ) -> Decision {
        let domu = &planned.domu;
        if self.cause == StartCause::Overruling {
            return decision;
        }
        let has_ended_away = matches!(&decision, Decision::Migrated(seen) if !seen.well);
        if has_ended_away || kept_off(system, domu).is_some() {
            self.learn(system, host_state, &[(domu, resources_of(&planned.disks))]);
        }
        let Some(off) = kept_off(system, domu).filter(|_| decision.finds_no_domu()) else {
            return decision;
        };
        if let Ok(here) = host_state.snapshot(system, domu, &[], Purpose::Sending) {
            log_error(system, domu, domu_notes::end_visit(system, &here));
        }
        off
    }

    /// Learns what became of the domUs that are not started at boot, but by a failover.
    pub(crate) fn catch_up(
        &mut self,
        system: &dyn System,
        host_state: &HostState,
        planned: &[&PlannedStart],
    ) {
        let is_planned = |domu: &DomuName| planned.iter().any(|it| it.domu == *domu);
        let is_unused = |name: &ResourceName| {
            let seen = host_state.drbd.replica_without_options(name);
            seen.as_ref()
                .is_some_and(ReplicaSeen::is_secondary_everywhere)
        };
        // Mostly there is none, and then no config has to be read.
        let taken: Vec<_> = planned
            .iter()
            .flat_map(|it| resources_of(&it.disks))
            .collect();
        let mut resources = host_state.drbd.replicas.iter().map(|it| &it.resource);
        let marks = domu_notes::marks(system);
        if !resources.any(|name| !taken.contains(&name) && is_unused(name))
            && !marks
                .iter()
                .any(|(domu, mark)| mark.off && !is_planned(domu))
        {
            return;
        }
        let owners = host_state.owners(system);
        let mut domus = Vec::new();
        for (name, domu) in &owners {
            let is_off = marks.get(domu).is_some_and(|mark| mark.off);
            if !is_planned(domu) && (is_off || is_unused(name)) {
                domus.push((domu, vec![name]));
            }
        }
        domus.dedup_by_key(|(domu, _)| *domu);
        self.learn(system, host_state, &domus);
    }

    /// Looks at these domUs on the other hosts, and saves the marks of those that have their disks.
    fn learn(
        &mut self,
        system: &dyn System,
        host_state: &HostState,
        domus: &[(&DomuName, Vec<&ResourceName>)],
    ) -> Vec<DomuSnapshot> {
        let snapshots = self.look(system, host_state, domus.iter().map(|(domu, _)| *domu));
        for there in &snapshots {
            let Some(mark) = there.mark() else { continue };
            let has_a_disk = domus
                .iter()
                .filter(|(domu, _)| **domu == there.domu)
                .flat_map(|(_, resources)| resources)
                .filter_map(|name| host_state.drbd.file(name))
                .any(|file| file.has_host(&there.host));
            if has_a_disk {
                log_error(
                    system,
                    &there.domu,
                    domu_notes::save_mark(system, &there.domu, mark),
                );
            }
        }
        snapshots
    }

    fn look<'a>(
        &mut self,
        system: &dyn System,
        host_state: &HostState,
        domus: impl Iterator<Item = &'a DomuName>,
    ) -> Vec<DomuSnapshot> {
        let us = &host_state.host;
        let domus: Vec<_> = domus.map(|domu| (domu.clone(), vec![])).collect();
        let Some((first, _)) = domus.first().filter(|_| ssh::has_key(system, us)) else {
            return Vec::new();
        };
        let mut hosts = other_hosts(host_state);
        hosts.retain(|host| !self.unreachable.contains(host));
        let requests: Vec<_> = hosts.iter().map(|host| (host, &domus[..])).collect();

        let mut snapshots = Vec::new();
        for (host, answer) in hosts.iter().zip(inventory::looks(system, us, &requests)) {
            match answer {
                Ok(found) => snapshots.extend(found),
                Err(error) => {
                    let why = error.reason();
                    system.log(&format!("{first}: cannot ask whether it runs there: {why}"));
                    if !is_worth_asking_again(&error) {
                        self.unreachable.push(host.clone());
                    }
                }
            }
        }
        // The table may have this host under another name.
        snapshots.retain(|there| there.host != *us);
        snapshots
    }
}

/// The decision about a domU that this host keeps off. Notes that cannot be read may say so, too.
pub(crate) fn kept_off(system: &dyn System, domu: &DomuName) -> Option<Decision> {
    match domu_notes::read(system, domu) {
        Ok(notes) => elsewhere::kept_off(domu, notes.mark.as_ref()),
        Err(why) => Some(elsewhere::may_be_kept_off(domu, why)),
    }
}

fn log_error(system: &dyn System, domu: &DomuName, result: Result<(), Message>) {
    if let Err(why) = result {
        system.log(&format!("{domu}: {}", why.english()));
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
pub(crate) fn other_hosts(host_state: &HostState) -> Vec<HostName> {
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
