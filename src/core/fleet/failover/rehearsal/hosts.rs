//! The hosts of a rehearsal, and the fleet as it would be after the death of one of them.

use crate::core::drbd::links::DrbdLink;
use crate::core::drbd::{Connection, Disk, Replica, Replication, ResourceConfig, Role};
use crate::core::fleet::failover::RoomPlan;
use crate::core::fleet::model::{DiskOnHost, Domu, DomuOnHost, Fleet, HostAnswer};
use crate::core::inventory::Inventory;
use crate::core::report::advice::Advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::names::{HostName, ResourceName, join, unique};
use crate::msg;
use std::collections::{BTreeMap, HashMap};

/// The hosts that have answered.
pub(super) struct RehearsedHosts<'a> {
    pub fleet: &'a Fleet,
    /// Their inventories, sorted by name so that every host comes to the same result.
    pub inventories: Vec<Inventory>,
}

impl<'a> RehearsedHosts<'a> {
    pub(super) fn new(fleet: &'a Fleet) -> RehearsedHosts<'a> {
        let mut inventories = Vec::new();
        for inventory in fleet.inventories() {
            // The views, of which `health` has some too, and the refusals of the gate are left
            // out. They would still show the domUs running on the dead host.
            inventories.push(Inventory {
                views: Vec::new(),
                health: None,
                failover_refusals: BTreeMap::new(),
                ..inventory.clone()
            });
        }
        inventories.sort_by(|one, other| one.host.cmp(&other.host));
        RehearsedHosts { fleet, inventories }
    }

    /// The fleet after the death of a host. It has the survivors that have a disk, a config, a
    /// domain or a state entry of one of these domUs. `None`: there is no such survivor.
    pub(super) fn fleet_without(&self, dead: &HostName, guests: &[&Domu<'_>]) -> Option<Fleet> {
        let mut survivors = Vec::new();
        for inventory in &self.inventories {
            let host = &inventory.host;
            let has_part = |domu: &&Domu<'_>| {
                domu.on(host)
                    .is_some_and(DomuOnHost::has_more_than_table_entry)
            };
            if host != dead && guests.iter().any(has_part) {
                survivors.push(cut_off_from(inventory, dead));
            }
        }
        // A fleet is seen from one host. Any survivor will do, and the dead host gives no answer.
        let mut survivors = survivors.into_iter();
        let here = survivors.next()?;
        let mut answers = vec![HostAnswer::of_silence(dead)];
        for inventory in survivors {
            answers.push(HostAnswer {
                host: self.fleet.contact_name_of(&inventory.host).clone(),
                answer: Ok(inventory),
            });
        }
        Some(Fleet::new(here, answers))
    }

    /// The move that replaces the only standby of a domU without room by a host that has room.
    pub(super) fn advice_for_larger_standby(
        &self,
        plan: &RoomPlan,
        guests: &[&Domu<'_>],
    ) -> Option<Advice> {
        let request = plan.without_room.first()?;
        let [(from, needed)] = &request.hosts[..] else {
            return None;
        };
        let domu = guests
            .iter()
            .find(|it| it.name == request.domu && !it.disks().any(DiskOnHost::is_shared))?;
        let mut free = self.fleet.free_memory();
        free.retain(|host, _| domu.on(host).is_none_or(|on| on.disks.is_empty()));
        for (host, left) in &plan.left_free {
            free.entry(host.clone()).and_modify(|mib| *mib = *left);
        }
        free.retain(|_, mib| *mib >= *needed);
        let (to, _) = free.iter().max_by_key(|(_, mib)| **mib)?;
        // The domU's name may be that of another one's disk.
        let moves = unique(domu.disks().map(DiskOnHost::name)).into_iter();
        let moves = moves.map(|name| OwnCommand::MoveDisk {
            name: name.as_str(),
            from,
            to: Some(to),
        });
        Some(Advice::If(
            msg!("{} is to be its standby", to),
            join(moves, " && "),
        ))
    }
}

/// The inventory as it will be when DRBD has noticed the death of a host.
fn cut_off_from(inventory: &Inventory, dead: &HostName) -> Inventory {
    let files = inventory.configured.iter().map(|it| (&it.resource, it));
    let files: HashMap<&ResourceName, &ResourceConfig> = files.collect();
    let mut after = inventory.clone();
    for replica in &mut after.replicas {
        let file = files.get(&replica.resource).copied();
        disconnect(replica, file, dead);
    }
    after
}

/// Cuts a replica's connection to the dead host. `file` is its resource in drbd.conf, which tells
/// to which host a connection leads.
///
/// A disk that does not get the host's writes now would lack the last ones. So it becomes Outdated,
/// even where DRBD would still call it UpToDate.
fn disconnect(replica: &mut Replica, file: Option<&ResourceConfig>, dead: &HostName) {
    for peer in &mut replica.peers {
        if !DrbdLink::of(peer, file).may_lead_to(dead) {
            continue;
        }
        let is_behind = peer
            .volumes
            .iter()
            .any(|it| it.replication == Replication::Behind);
        let gets_writes = peer.connection == Connection::Connected && !is_behind;
        for volume in &mut replica.volumes {
            if !gets_writes && volume.disk.may_be_newest() {
                volume.disk = Disk::Outdated;
            }
        }
        peer.connection = Connection::Connecting;
        peer.role = Role::Unknown;
        for volume in &mut peer.volumes {
            volume.disk = Disk::Unknown;
            volume.replication = Replication::Off;
        }
    }
}
