//! Tells whether the declaration that a host is dead still counts, by what DRBD shows here.
//!
//! It can stop counting in two ways:
//!
//! * For all disks, if DRBD shows a *sign of life* of the host.
//! * For one disk, if that may have been connected to the host in the meantime. The resync at such
//!   a connection replaces the bitmap UUIDs. So a declaration is saved with these UUIDs, and
//!   *lapses* for a disk when they differ. [`crate::core::stored::dead_host`] has the details.

use crate::core::drbd::Role;
use crate::core::drbd::links::DrbdLink;
use crate::core::report::names::{HostName, ResourceName};
use crate::core::stored::dead_host::{DeadHost, DiskDeclaration};
use crate::core::stored::lost_replicas::LostReplicas;
use crate::core::stored::state_file::StateEntry;
use crate::host::observe::hostname;
use crate::host::observe::inspect::DrbdState;
use crate::host::store::{dead_hosts, record, state_file};
use crate::system::Look;

impl DrbdState {
    /// The hosts that were declared dead here, and that DRBD does not show to be up.
    pub(crate) fn declared_dead_hosts(&self, system: &dyn Look) -> Vec<DeadHost> {
        let mut declared = dead_hosts::read(system);
        declared.retain(|dead| self.sign_of_life(system, dead).is_none());
        declared
    }

    /// Describes the evidence in DRBD that a host which was declared dead has been up, if any.
    pub(crate) fn sign_of_life(&self, system: &dyn Look, dead: &DeadHost) -> Option<String> {
        if let Some(name) = self.resource_connected_to(&dead.host) {
            return Some(format!("DRBD {name} is connected to it"));
        }
        let name = self.failed_handshake(system, dead)?;
        Some(format!("DRBD {name} has become StandAlone"))
    }

    /// A resource of the declaration whose handshake with the dead host has failed, which shows
    /// that the host was up. DRBD leaves such a link StandAlone.
    ///
    /// A link can be StandAlone for two other reasons, which must not count:
    ///
    /// * A Secondary is StandAlone for a moment when it goes up or down. So only a Primary counts.
    /// * A migration disconnects an absent host while it lasts. So nothing counts during one.
    fn failed_handshake<'a>(
        &self,
        system: &dyn Look,
        dead: &'a DeadHost,
    ) -> Option<&'a ResourceName> {
        let is_standalone_to_it =
            |link: &DrbdLink<'_>| link.is_standalone() && link.leads_to(&dead.host);
        let name = dead.disks.keys().find(|name| {
            self.kernel_replica(name)
                .is_some_and(|replica| replica.role == Role::Primary)
                && self.absent_links(name).iter().any(is_standalone_to_it)
        })?;
        // The state file names domUs and not resources, so any unfinished migration counts.
        let state_file = hostname::host(system).and_then(|us| state_file::read(system, &us));
        let is_migrating =
            state_file.is_ok_and(|file| file.state_entries.iter().any(StateEntry::is_unfinished));
        (!is_migrating).then_some(name)
    }

    /// The declarations that still count, each reduced to the wanted disks for which it has not
    /// lapsed. One that has lapsed for all of its wanted disks is left out.
    ///
    /// A declaration that names no wanted disk is returned without disks. None of its metadata is
    /// read, so nothing shows that it has lapsed.
    pub(crate) fn valid_dead_declarations(
        &self,
        system: &dyn Look,
        is_wanted: impl Fn(&ResourceName) -> bool,
    ) -> Vec<DeadHost> {
        let mut found = Vec::new();
        for mut dead in self.declared_dead_hosts(system) {
            dead.disks.retain(|name, _| is_wanted(name));
            let names_wanted_disks = !dead.disks.is_empty();
            let names = Vec::from_iter(dead.disks.keys());
            let uuids_now = self.bitmap_uuids_of_each(system, &names, &dead.host);
            dead.disks
                .retain(|name, uuids| uuids_now.get(name) == Some(uuids));
            let has_lapsed = names_wanted_disks && dead.disks.is_empty();
            if !has_lapsed {
                found.push(dead);
            }
        }
        found
    }

    /// One [`DiskDeclaration`] for each declaration and each of these resources that it names. It has the
    /// bitmap UUIDs at the declaration and those of now, which `check_still_counts` compares.
    pub(crate) fn dead_peers(
        &self,
        system: &dyn Look,
        declarations: &[DeadHost],
        resources: &[&ResourceName],
    ) -> Vec<DiskDeclaration> {
        let mut peers = Vec::new();
        for dead in declarations {
            let mut declared = resources.to_vec();
            declared.retain(|name| dead.disks.contains_key(name));
            let uuids_now = self.bitmap_uuids_of_each(system, &declared, &dead.host);
            for name in declared {
                peers.push(DiskDeclaration {
                    resource: name.clone(),
                    host: dead.host.clone(),
                    uuids_at_declaration: dead.disks[name].clone(),
                    uuids_now: uuids_now.get(name).cloned(),
                });
            }
        }
        peers
    }

    /// The replicas that this host has lost, and of which DRBD shows that they are down.
    pub(crate) fn lost_replicas(&self, system: &dyn Look) -> LostReplicas {
        let mut lost = record::known(system).lost_replicas.clone();
        lost.names.retain(|name| {
            self.read_errors.is_empty() && !self.kernel_replica(name).is_some_and(|it| it.is_up())
        });
        lost
    }

    /// A host that answers that it has lost a replica counts like a dead one, if the disk here is
    /// ahead of it, and it has kept no volume with later writes.
    pub(crate) fn blank_peers(
        &self,
        system: &dyn Look,
        host: &HostName,
        lost: &LostReplicas,
        resources: &[&ResourceName],
    ) -> Vec<DiskDeclaration> {
        let mut peers = Vec::new();
        for name in &lost.names {
            if resources.contains(&name)
                && let Some(uuids) = self.bitmap_uuids(system, name, host)
                && lost.has_nothing_after(&uuids)
            {
                peers.push(DiskDeclaration {
                    resource: name.clone(),
                    host: host.clone(),
                    uuids_at_declaration: uuids.clone(),
                    uuids_now: Some(uuids),
                });
            }
        }
        peers
    }

    /// Whether a disk that DRBD calls only Consistent has the data that count. That is so if it is
    /// ahead of all absent hosts, and each of them has a declaration that still counts for it. The
    /// answer is no for an UpToDate disk.
    pub(crate) fn is_consistent_but_newest(&self, system: &dyn Look, name: &ResourceName) -> bool {
        if !self.is_ahead_of_absent_peers(system, name) {
            return false;
        }
        let mut peers = self.dead_peers(system, &self.declared_dead_hosts(system), &[name]);
        peers.retain(|dead| dead.check_still_counts().is_ok());
        let is_declared = |link: &DrbdLink<'_>| peers.iter().any(|it| link.leads_only_to(&it.host));
        self.absent_links(name).iter().all(is_declared)
    }
}
