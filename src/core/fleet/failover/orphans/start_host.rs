//! Chooses the host on which an orphan is best started, and says whether its data there may be old.

use crate::core::drbd::{Disk, Peer};
use crate::core::fleet::model::{DiskOnHost, Domu, DomuOnHost};
use crate::core::inventory::describe_split_disks;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::names::{DomuName, HostName, ResourceName, join, unique};
use crate::core::report::stored_note::StoredNote;
use crate::msg;
use serde::Serialize;

/// How old the data of a disk may be.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum OldData {
    None,
    /// It may just as well be the newest. A disk is Consistent after a power failure of all hosts,
    /// and UpToDate but StandAlone after a split brain.
    Uncertain,
    /// It is known to lack writes.
    Outdated,
}

impl OldData {
    /// Of a state as in [`Orphan::maybe_old_disk_state`].
    pub(super) fn of(state: Option<&Disk>) -> OldData {
        match state {
            None => OldData::None,
            Some(Disk::Consistent | Disk::UpToDate) => OldData::Uncertain,
            Some(_) => OldData::Outdated,
        }
    }
}

/// A domU that is down after a host's death, and where it can start.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct Orphan {
    pub domu: DomuName,
    /// The best host that has its config and its disks, as [`Domu::to_orphan`] ranks them. `None`:
    /// no host that answers has both.
    pub start_on: Option<HostName>,
    /// DRBD's state of the disk on `start_on` whose data may be oldest. `None`: all have the
    /// newest data, or there is no such host.
    ///
    /// UpToDate here means that the disk seems to be the newest, but another host may have gone on
    /// without it unnoticed.
    #[serde(rename = "disk", skip_serializing_if = "Option::is_none")]
    pub maybe_old_disk_state: Option<Disk>,
}

impl Orphan {
    /// Whether the domU can start on this host, with the newest data. Then `failover ALL` there
    /// starts it.
    pub(crate) fn is_ready_on(&self, host: &HostName) -> bool {
        self.start_on.as_ref() == Some(host) && self.maybe_old_disk_state.is_none()
    }

    /// Whether its data is known to lack writes, which is more than that it may.
    pub(crate) fn is_certainly_old(&self) -> bool {
        OldData::of(self.maybe_old_disk_state.as_ref()) == OldData::Outdated
    }

    /// Whether the domU can start on this host, but its data there may be old.
    pub(crate) fn may_be_old_on(&self, host: &HostName) -> bool {
        self.start_on.as_ref() == Some(host) && self.maybe_old_disk_state.is_some()
    }
}

impl Domu<'_> {
    /// The domU as an orphan, with the best host to start it on.
    pub(super) fn to_orphan(&self) -> Orphan {
        let can_start = |on: &&DomuOnHost<'_>| on.can_start() && !self.has_replaced_disk(on);
        let candidates = self.hosts.iter().filter(can_start);
        let best = candidates.min_by_key(|on_host| {
            // The preferences, most important first. `false` sorts before `true`.
            (
                // All its disks.
                self.is_half_moved_from(on_host.host),
                // The newest data.
                OldData::of(oldest_state(on_host).as_ref()),
                // An interrupted migration of the domU, because no other host may start it then.
                !on_host.has_migration_in_flight(),
                // The home, unless a verify has doubted it.
                !self.is_sounder_than_home(on_host),
                !on_host.is_home(),
                // A gate that has nothing against the start.
                self.failover_refusal(on_host.host).is_some(),
            )
        });
        Orphan {
            domu: self.name.clone(),
            start_on: best.map(|on_host| on_host.host.clone()),
            maybe_old_disk_state: best.and_then(oldest_state),
        }
    }

    /// The best host to start it on, if its data may be old even there.
    pub(crate) fn host_with_old_data(&self) -> Option<HostName> {
        let orphan = self.to_orphan();
        orphan.maybe_old_disk_state.and(orphan.start_on)
    }

    /// Whether a verify has doubted the disks of the home more than those of this host.
    pub(crate) fn is_sounder_than_home(&self, on_host: &DomuOnHost<'_>) -> bool {
        // The marks for any other host may be those of a crash.
        let kib_from_last_primary = |disk: &DiskOnHost<'_>| {
            let link = disk.link_to(&disk.last_primary?.host)?;
            (!link.is_up_to_date()).then_some(link.peer?.out_of_sync_kib())
        };
        let homes = self.hosts.iter().filter(|it| it.is_home());
        let disks = homes.flat_map(|home| &home.disks);
        let at_home: u64 = disks.filter_map(kib_from_last_primary).sum();
        at_home > on_host.doubted_kib()
    }

    fn has_replaced_disk(&self, on_host: &DomuOnHost<'_>) -> bool {
        let Some((fleet, own)) = self.fleet.zip(self.inventory_for_failover(on_host.host)) else {
            return false;
        };
        let mut others = fleet.inventories();
        others.retain(|it| it.host != own.host);
        let mut names = on_host.disks.iter().map(DiskOnHost::name);
        names.any(|name| others.iter().any(|it| it.has_replaced(own, name)))
    }

    /// Whether moves have left that host with only some of the disks.
    pub(crate) fn is_half_moved_from(&self, host: &HostName) -> bool {
        !self.disks_moved_from(host).is_empty()
    }

    fn disks_moved_from(&self, host: &HostName) -> Vec<&ResourceName> {
        let Some(own) = self.inventory_for_failover(host) else {
            return Vec::new();
        };
        let listed = self.records_in(own).flat_map(|record| &record.resources);
        let names = self.disks().map(DiskOnHost::name).chain(listed);
        unique(names.filter(|name| own.lacks_moved_disk(name)))
    }

    /// If its disks are on different standbys: the moves that put `host` in the place of the `dead`
    /// one, so that it has them all.
    pub(super) fn uniting_moves(&self, host: &HostName, dead: &[HostName]) -> Option<Note> {
        let (inventories, from) = (self.fleet?.inventories(), dead.first()?);
        let (mut places, mut commands) = (Vec::new(), Vec::new());
        for name in self.disks_moved_from(host) {
            let holder = inventories
                .iter()
                .find(|it| it.is_standby_for(from, name))?;
            places.push(msg!("{} on {}", name, holder.host));
            let (name, to) = (name.as_str(), Some(host));
            let command = OwnCommand::MoveDisk { name, from, to };
            commands.push(format!("{command} --accept-old-data"));
        }
        let disks = self.on(host)?.disks.iter();
        places.extend(disks.map(|disk| msg!("{} on {}", disk.name(), host)));
        let condition = msg!("{} is dead and its last writes may be lost", from);
        let advice = Advice::If(condition, join(&commands, " && "));
        let what = describe_split_disks(&self.name, places);
        (!commands.is_empty()).then(|| Note::new(what, [advice]))
    }

    /// Why the gate on a host would refuse to start the domU in a `failover ALL`.
    pub(super) fn failover_refusal(&self, host: &HostName) -> Option<Note> {
        let inventory = self.inventory_for_failover(host)?;
        let own = inventory.failover_refusals.get(&self.name);
        own.map(StoredNote::to_note)
            .or_else(|| self.objection_by_records_of_others(host))
            .or_else(|| self.objection_by_cut_off_hosts(host))
            .or_else(|| self.objection_by_missed_writes(host))
    }
}

impl DomuOnHost<'_> {
    /// Whether the host has the config and every disk, if only with old data.
    pub fn can_start(&self) -> bool {
        self.has_config
            && self.missing_disk.is_none()
            && !self.disks.is_empty()
            && self.disks.iter().all(can_start_from)
    }

    /// Whether a domU that is down may have been shut down behind a cut link.
    pub(crate) fn may_lack_its_shutdown(&self) -> bool {
        // Without fencing, a standby learns of a cut only by its own look.
        let is_blind = |disk: &DiskOnHost<'_>| {
            let mut absent = disk.links.iter().filter(|link| !link.is_connected());
            !self.is_home()
                && !disk.is_primary()
                && disk.last_replicated.is_none()
                && absent.any(|link| !link.has_fencing)
        };
        self.disks
            .iter()
            .any(|it| it.was_lost_in_use() || is_blind(it))
    }

    pub(super) fn can_be_verified(&self) -> bool {
        let files = self.disks.iter().filter_map(|disk| disk.configured);
        files
            .flat_map(|file| &file.peers)
            .any(|peer| !peer.has_no_verify_alg)
    }

    /// How much its disks differ from the replicas that are lost. Writes that those have missed are
    /// marked on all survivors alike, and what a verify has found only on the one that differs.
    pub(crate) fn doubted_kib(&self) -> u64 {
        let lost = self.links().filter(|link| !link.is_up_to_date());
        lost.filter_map(|link| link.peer)
            .map(Peer::out_of_sync_kib)
            .sum()
    }
}

/// Whether a domU can start from this disk, if only with old data.
fn can_start_from(disk: &DiskOnHost<'_>) -> bool {
    if !disk.replica.is_up() {
        return false;
    }
    // A start does not promote a shared resource, and is refused during its split brain.
    if disk.is_shared() && (!disk.is_primary() || disk.replica.is_standalone()) {
        return false;
    }
    let volumes = &disk.replica.volumes;
    !volumes.iter().any(|volume| volume.disk.is_unusable())
}

/// The state of the disk on the host whose data may be oldest. `None`: all have the newest data.
pub(super) fn oldest_state(on_host: &DomuOnHost<'_>) -> Option<Disk> {
    let states = on_host.disks.iter().filter_map(state_if_maybe_old);
    states.max_by_key(|state| OldData::of(Some(state)))
}

/// The state of the disk if its data may be old. `None`: it has the newest data.
fn state_if_maybe_old(disk: &DiskOnHost<'_>) -> Option<Disk> {
    if disk.has_outdated_data {
        return Some(Disk::Outdated);
    }
    // A Consistent disk counts as UpToDate if no absent host has newer data.
    if disk.replica.is_up_to_date() || disk.is_consistent_but_newest {
        return disk.is_suspect().then_some(Disk::UpToDate);
    }
    let volumes = &disk.replica.volumes;
    let stale_volume = volumes.iter().find(|volume| volume.disk != Disk::UpToDate);
    Some(stale_volume.map_or(Disk::Unknown, |volume| volume.disk.clone()))
}

impl DiskOnHost<'_> {
    /// Whether the data may be old even if DRBD calls it UpToDate.
    pub(crate) fn is_suspect(&self) -> bool {
        self.is_unwatched || self.is_suspect_as_standalone()
    }

    /// Whether another host was still using the resource when this one last saw it.
    pub(crate) fn was_lost_in_use(&self) -> bool {
        !self.is_shared() && self.last_primary.is_some_and(|it| !it.has_let_go())
    }

    /// Whether the disk is StandAlone in such a way that its data may be old even if DRBD calls it
    /// UpToDate. Without fencing, DRBD does so however long another host has gone on without it.
    /// A StandAlone disk is not suspect in these cases:
    ///
    /// * It is shared. [`DomuOnHost::can_start`] rules that out altogether while it is StandAlone.
    /// * It is Primary, so this host is the one that has gone on.
    /// * A migration in flight has disconnected it, and only from third hosts.
    /// * It has fencing, and no writes of its own.
    fn is_suspect_as_standalone(&self) -> bool {
        let mut standalone = self.links.iter().filter(|it| it.is_standalone());
        !self.is_shared()
            && !self.is_primary()
            && standalone.any(|it| !it.is_standalone_but_idle())
            && !self.is_disconnected_for_migration
    }
}

impl<'a> Domu<'a> {
    /// What the gate of a host will object once it has asked the others.
    pub(in crate::core::fleet) fn objection_by_records_of_others(
        &self,
        host: &HostName,
    ) -> Option<Note> {
        let others = self.hosts.iter().filter(|on| on.host != host);
        let mut views = others.filter_map(|on| on.view);
        views.find_map(|there| there.objection_by_lost_record())
    }
}
