//! Records the generations from which this host goes on, and the consents that are given here.

use super::{Disks, change, read};
use crate::core::drbd::links::{DrbdLink, links};
use crate::core::drbd::outdating::OutdateRequest;
use crate::core::drbd::{Replica, ResourceConfig, Role};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::stored::dead_host::BitmapUuids;
use crate::core::stored::stale_generations::{Entry, EntryCause, OldGeneration};
use crate::drbd::get_gi::ReadAhead;
use crate::host::observe::inspect::HostState;
use crate::host::store::record;
use crate::system::{Look, System};

pub(crate) fn record_all(system: &dyn System, entries: Vec<Entry>) -> Result<(), Message> {
    if entries.is_empty() {
        return Ok(());
    }
    change(system, |record, now| {
        for entry in &entries {
            record.add(entry.clone(), now);
        }
    })
}

/// What the host of this link was left with, if the disk here is ahead of it.
pub(crate) fn left_with(
    system: &dyn Look,
    metadata: &ReadAhead,
    (replica, file): (&Replica, &ResourceConfig),
    link: &DrbdLink<'_>,
) -> Option<OldGeneration> {
    let host = link.host().filter(|_| replica.may_be_newest())?.clone();
    let volumes = metadata.uuids(system, file, link.peer?).ok()?;
    Some(OldGeneration {
        resource: replica.resource.clone(),
        host,
        uuids: BitmapUuids::if_ahead_of_peer(&volumes)?,
    })
}

/// For the end of a guest: records the failed disks of peers that it has outlived.
pub(crate) fn record_failed_disks(system: &dyn System, replica: &Replica, file: &ResourceConfig) {
    let mut found = Vec::new();
    for link in links(replica, Some(file)) {
        if replica.role == Role::Primary && link.has_lost_its_disk() {
            let left = left_with(system, &ReadAhead::default(), (replica, file), &link);
            found.extend(left.map(|it| Entry::new(EntryCause::FailedDisk, it)));
        }
    }
    system.log_error(record_all(system, found));
}

impl Disks<'_> {
    /// The entries for the hosts that miss the writes to this resource.
    fn hosts_left_behind(self, name: &ResourceName) -> Vec<Entry> {
        let Some((replica, file)) = self.find(name) else {
            return Vec::new();
        };
        let is_primary = replica.role == Role::Primary;
        let mut found = Vec::new();
        for link in links(replica, Some(file)) {
            let misses_writes = link.has_lost_its_disk() || !link.is_connected();
            // A promotion can begin a generation to which nothing is ever written.
            let has_written = is_primary || link.peer.is_some_and(|it| it.out_of_sync_kib() > 0);
            let cause = if link.is_connected() && is_primary {
                EntryCause::FailedDisk
            } else {
                EntryCause::Absent
            };
            if misses_writes && has_written && !link.is_diskless {
                let left = left_with(self.system, self.metadata, (replica, file), &link);
                found.extend(left.map(|it| Entry::new(cause, it)));
            }
        }
        found
    }

    /// Records the hosts that miss the writes to these replicas, and returns each with its resource.
    pub(crate) fn record_hosts_left_behind(
        self,
        system: &dyn System,
        replicas: &[&Replica],
    ) -> Vec<(ResourceName, HostName)> {
        let of_replica = |it: &&Replica| self.hosts_left_behind(&it.resource);
        let found = Vec::from_iter(replicas.iter().flat_map(of_replica));
        let left = found.iter().map(|it| it.data.clone());
        let links = left.map(|it| (it.resource, it.host)).collect();
        system.log_error(record_all(system, found));
        links
    }

    /// For the timer: records the hosts that miss writes, and ends the entries that are of no more use.
    /// `is_all_read`: drbd.conf and the kernel have shown all resources.
    pub(crate) fn bring_record_up_to_date(self, system: &dyn System, is_all_read: bool) {
        let of_replica = |it: &Replica| self.hosts_left_behind(&it.resource);
        let found = Vec::from_iter(self.replicas.iter().flat_map(of_replica));
        let is_configured =
            |name: &ResourceName| self.configured.iter().any(|it| it.resource == *name);
        let newer = self.newer_generations(&read(self.system));
        let _ = change(system, |record, now| {
            record.retain(|entry| !is_all_read || is_configured(&entry.data.resource));
            self.end_outgrown(record, &newer, true);
            for entry in &found {
                record.add(entry.clone(), now);
            }
        });
        // An entry that was lost would have ended by now, whatever it was about.
        let is_settled = |file: &ResourceConfig| {
            self.find(&file.resource).is_some_and(|(it, _)| {
                let is_in_use = it.role == Role::Primary || it.peer_is_primary();
                is_in_use && it.is_up_to_date() && it.peers_are_up_to_date()
            })
        };
        if is_all_read && self.configured.iter().all(is_settled) {
            record::forget_lost_change(system);
        }
    }

    /// Records the generations here from which the asker has gone on. The replicas have their
    /// `data_generation`. It fails unless a reboot would leave the records, or a sign of them.
    pub(crate) fn record_outdated(
        self,
        system: &dyn System,
        request: &OutdateRequest,
    ) -> Result<(), Message> {
        let mut found = Vec::new();
        for replica in self.replicas {
            let name = &replica.resource;
            if let Some(own) = &replica.data_generation
                && let Some(newer) = request.generations.get(name)
                && newer.is_newer_than(own)
                && newer.current.is_disjoint(&own.current)
            {
                let volumes = self
                    .uuids(name)
                    .map_err(|why| Message::plain(why.to_string()))?;
                let data = OldGeneration {
                    resource: name.clone(),
                    host: self.us.clone(),
                    uuids: BitmapUuids::of_current(&volumes),
                };
                found.push(Entry::new(EntryCause::Absent, data));
            }
        }
        record_all(system, found)
    }
}

/// Takes back what [`Disks::record_outdated`] has recorded of this generation.
pub(crate) fn take_back_outdated(system: &dyn System, own: &OldGeneration) -> Result<(), Message> {
    change(system, |record, _| {
        record.retain(|it| it.cause != EntryCause::Absent || it.data != *own);
    })
}

/// Drops the entries of a domU's resources.
pub(crate) fn forget(
    system: &dyn System,
    domu: &DomuName,
    is_its_disk: impl Fn(&ResourceName) -> bool,
) -> Result<(), Message> {
    change(system, |record, _| {
        record.retain(|it| {
            it.cause == EntryCause::Accepted
                || !is_its_disk(&it.data.resource)
                || !it.concerns(domu)
        });
    })
}

/// Records what a failover of the domU leaves behind on a dead host.
pub(crate) fn record_failover(
    system: &dyn System,
    domu: &DomuName,
    left: OldGeneration,
) -> Result<(), Message> {
    let mut entries = vec![Entry::of_domu(EntryCause::Failover, left.clone(), domu)];
    // The operator has chosen the data of a fork here.
    for fork in read(system).entries_of(&left.resource) {
        if let Some(uuids) = &fork.continued_as
            && fork.data.host != left.host
        {
            let (uuids, data) = (uuids.clone(), fork.data.clone());
            let chosen = OldGeneration { uuids, ..data };
            entries.push(Entry::new(EntryCause::Accepted, chosen));
        }
    }
    record_all(system, entries)
}

/// Records the forks of these resources. DRBD shows one only until it connects, which at a boot may be
/// before anything else runs. So they are recorded while the guest still runs, too.
pub(crate) fn record_forks(system: &dyn System, disks: Disks<'_>, names: &[ResourceName]) {
    let mut forks = Vec::new();
    let known = read(system);
    for name in names {
        // With a third disk, the UUIDs do not tell which host has begun a generation.
        if let Some((replica, file)) = disks.find(name)
            && !file.has_three_disks()
            && let Some(link) = links(replica, Some(file))
                .iter()
                .find(|it| !it.is_connected() && !it.is_diskless)
            && let Some(left) = left_with(system, disks.metadata, (replica, file), link)
            && let Some(current) = disks.current(name)
        {
            // After a failover here, it is the data that the operator has chosen.
            let is_chosen = known.of_failovers().any(|it| *it == left);
            let host = disks.us.clone();
            let fork = Entry::fork(OldGeneration { host, ..left }, current.uuids);
            if !is_chosen && !known.contains(&fork) {
                forks.push(fork);
            }
        }
    }
    system.log_error(record_all(system, forks));
}

pub(crate) fn record_forks_of_running_domus(system: &dyn System, here: &HostState) {
    let mut replicas = here.drbd.replicas.iter();
    if replicas.any(|it| it.role == Role::Primary && !it.is_connected()) {
        let configs = here.all_configs(system).iter();
        let running = configs.filter(|it| here.has_domain(&it.domu));
        let names = Vec::from_iter(running.flat_map(|it| it.resources.clone()));
        let metadata = &here.drbd.metadata_of(&names);
        let disks = here.drbd.disks(system, &here.host);
        record_forks(system, Disks { metadata, ..disks }, &names);
    }
}
