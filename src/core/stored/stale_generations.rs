//! The one record of which data generations have been left behind.
//!
//! Whoever goes on without a replica records the generation that this replica was left with. A disk
//! with such a generation has *old data*, on whichever host it is and whatever DRBD calls it. DRBD
//! forgets that when the newer disk fails, and never tells a replica that it cannot reach.
//!
//! The record travels with every list and every answer, and the receiver merges it into its own.
//! An entry ends in one of two ways:
//!
//! * All replicas have newer data. Each host then drops the entry, and takes it from no peer again.
//! * The generation is chosen as the current one. That is an entry too, [`EntryCause::Accepted`], which
//!   voids the earlier ones wherever it arrives.

use crate::core::drbd::generation::DataGeneration;
use crate::core::drbd::{Replica, ResourceConfig, Role};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::stored::dead_host::BitmapUuids;
use crate::core::stored::state_file::Moment;
use crate::msg;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Of more, the oldest are dropped. The timer records again what DRBD's metadata still shows.
const MAX_ENTRIES_OF_RESOURCE: usize = 16;

/// Likewise for those that name a domU, because a shared resource has many.
const MAX_ENTRIES_OF_DOMUS: usize = 1000;

/// The generation of a resource that a host was left with.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OldGeneration {
    pub resource: ResourceName,
    pub host: HostName,
    pub uuids: BitmapUuids,
}

/// Why an entry was made.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum EntryCause {
    /// A failover has given up whatever the host had written alone.
    Failover,
    /// A Primary has gone on while the host was connected, and had lost its disk.
    FailedDisk,
    /// The generation is the current one after all.
    Accepted,
    /// A replica has gone on while the host was not connected.
    #[default]
    #[serde(other)]
    Absent,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Entry {
    pub data: OldGeneration,
    pub cause: EntryCause,
    /// For a *fork*: the generation that `data.host` itself has begun from there. A peer that fails
    /// over knows only the common one. If the dead host returns with a quorum, DRBD overwrites that
    /// peer with this one.
    pub continued_as: Option<BitmapUuids>,
    /// The domU of a failover or a consent. Each guest on a shared resource needs a consent of its own.
    pub domu: Option<DomuName>,
    /// Orders the entries of a resource. It is 0 for those of older releases.
    serial: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<StoredGeneration>", into = "Vec<StoredGeneration>")]
pub struct StaleGenerations(BTreeMap<ResourceName, Vec<Entry>>);

impl OldGeneration {
    /// The warning for a disk that has this data.
    pub(crate) fn describe(&self) -> Message {
        msg!(
            "DRBD {} has the old data of {}, without what was written while that host was away",
            self.resource,
            self.host
        )
    }
}

impl Entry {
    pub(crate) fn new(cause: EntryCause, data: OldGeneration) -> Entry {
        Entry {
            data,
            cause,
            continued_as: None,
            domu: None,
            serial: 0,
        }
    }

    pub(crate) fn of_domu(cause: EntryCause, data: OldGeneration, domu: &DomuName) -> Entry {
        Entry {
            domu: Some(domu.clone()),
            ..Entry::new(cause, data)
        }
    }

    pub(crate) fn concerns(&self, domu: &DomuName) -> bool {
        self.domu.as_ref().is_none_or(|it| it == domu)
    }

    pub(crate) fn fork(common: OldGeneration, continued_as: BitmapUuids) -> Entry {
        Entry {
            continued_as: Some(continued_as),
            ..Entry::new(EntryCause::Absent, common)
        }
    }

    fn says_the_same_as(&self, other: &Entry) -> bool {
        self.data == other.data
            && self.cause == other.cause
            && self.continued_as == other.continued_as
            && self.domu == other.domu
    }

    fn calls_it_current(&self) -> bool {
        self.cause == EntryCause::Accepted
    }

    /// The generation that the entry is about.
    fn subject(&self) -> &BitmapUuids {
        self.continued_as.as_ref().unwrap_or(&self.data.uuids)
    }

    fn is_covered_by(&self, other: &Entry) -> bool {
        other.calls_it_current()
            && !self.calls_it_current()
            && self.subject().overlaps(&other.data.uuids)
            && other.domu.as_ref().is_none_or(|it| self.concerns(it))
    }

    /// An entry of an older release may be later than any consent.
    fn is_voided_by(&self, other: &Entry) -> bool {
        self.is_covered_by(other) && (1..=other.serial).contains(&self.serial)
    }
}

impl StaleGenerations {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn resources(&self) -> impl Iterator<Item = &ResourceName> {
        self.0.keys()
    }

    pub(crate) fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.0.values().flatten()
    }

    pub(crate) fn entries_of(&self, name: &ResourceName) -> &[Entry] {
        self.0.get(name).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn contains(&self, entry: &Entry) -> bool {
        let mut known = self.entries_of(&entry.data.resource).iter();
        known.any(|it| it.says_the_same_as(entry))
    }

    /// Adds what this host has just seen or done. Its serial is the time, unless that is too early.
    pub(crate) fn add(&mut self, entry: Entry, now: Moment) {
        // A second consent has to void what was recorded since the first.
        if entry.cause != EntryCause::Accepted && self.contains(&entry) {
            return;
        }
        let serials = self.entries_of(&entry.data.resource).iter();
        let next = serials.map(|it| it.serial.saturating_add(1)).max();
        let serial = next.unwrap_or(1).max(now.0);
        if let Some(all) = self.0.get_mut(&entry.data.resource) {
            all.retain(|it| !it.is_covered_by(&entry));
        }
        self.insert(Entry { serial, ..entry });
    }

    /// Adds an entry with the serial that it has.
    pub(crate) fn insert(&mut self, entry: Entry) {
        let all = self.0.entry(entry.data.resource.clone()).or_default();
        let is_later = |it: &Entry| it.says_the_same_as(&entry) && it.serial >= entry.serial;
        if all.iter().any(|it| is_later(it) || entry.is_voided_by(it)) {
            return;
        }
        all.retain(|it| !it.says_the_same_as(&entry) && !it.is_voided_by(&entry));
        let position = all.partition_point(|it| it.serial <= entry.serial);
        let has_domu = entry.domu.is_some();
        all.insert(position, entry);
        let limit = if has_domu {
            MAX_ENTRIES_OF_DOMUS
        } else {
            MAX_ENTRIES_OF_RESOURCE
        };
        let mut alike = (0..all.len()).filter(|it| all[*it].domu.is_some() == has_domu);
        if let Some(oldest) = alike.next()
            && alike.count() >= limit
        {
            all.remove(oldest);
        }
    }

    pub(crate) fn merge(&mut self, other: &StaleGenerations) {
        for entry in other.entries() {
            self.insert(entry.clone());
        }
    }

    pub(crate) fn retain(&mut self, is_kept: impl Fn(&Entry) -> bool) {
        self.0.retain(|_, entries| {
            entries.retain(&is_kept);
            !entries.is_empty()
        });
    }

    /// The part that is about these resources.
    pub(crate) fn about(&self, is_wanted: impl Fn(&ResourceName) -> bool) -> StaleGenerations {
        let wanted = self.0.iter().filter(|(name, _)| is_wanted(name));
        let copies = wanted.map(|(name, all)| (name.clone(), all.clone()));
        StaleGenerations(copies.collect())
    }

    /// The part that counts for a domU with these `shared` resources.
    pub(crate) fn for_domu(
        mut self,
        domu: &DomuName,
        shared: &[&ResourceName],
    ) -> StaleGenerations {
        self.retain(|it| it.concerns(domu) || !shared.contains(&&it.data.resource));
        self
    }

    /// What the failovers have left behind on dead hosts.
    pub(crate) fn of_failovers(&self) -> impl Iterator<Item = &OldGeneration> {
        let entries = self.entries().filter(|it| it.cause == EntryCause::Failover);
        entries.map(|it| &it.data)
    }

    /// The generations of the resource that are old. A fork is, once a failover has left its host.
    pub(crate) fn old_generations(&self, name: &ResourceName) -> Vec<OldGeneration> {
        let entries = self.entries_of(name);
        let mut old = Vec::new();
        for entry in entries.iter().filter(|it| !it.calls_it_current()) {
            let has_left_it = |it: &Entry| {
                it.cause == EntryCause::Failover
                    && it.data.host == entry.data.host
                    && it.data.uuids == entry.data.uuids
            };
            if entry.continued_as.is_none() || entries.iter().any(has_left_it) {
                let uuids = entry.subject().clone();
                let data = entry.data.clone();
                old.push(OldGeneration { uuids, ..data });
            }
        }
        old
    }

    /// Why a disk with this generation has old data, if it has.
    pub(crate) fn find_old(
        &self,
        name: &ResourceName,
        generation: &DataGeneration,
    ) -> Option<OldGeneration> {
        let mut old = self.old_generations(name).into_iter();
        old.find(|it| it.uuids.is_current_in(generation))
    }

    /// Whether the failed disk of a host has nothing that counts. `left` is what it had when the disk
    /// here went on. Nobody may have gone on from the same generation without `us`. To rule that out,
    /// the host must have been seen without that disk, been given up, or have just told its own
    /// record (`is_heard`).
    pub(crate) fn has_outlived(&self, us: &HostName, left: &OldGeneration, is_heard: bool) -> bool {
        let about = |host: &HostName| {
            let mut found = self.entries_of(&left.resource).to_vec();
            found.retain(|it| it.data.uuids == left.uuids && it.data.host == *host);
            found.retain(|it| !it.calls_it_current() && it.continued_as.is_none());
            found
        };
        let is_witnessed = |it: &Entry| is_heard || it.cause != EntryCause::Absent;
        about(&left.host).iter().any(is_witnessed) && about(us).is_empty()
    }

    /// Whether [`StaleGenerations::end_outgrown`] has anything to do for this replica.
    pub(crate) fn may_be_outgrown(&self, replica: &Replica) -> bool {
        let mut entries = self.entries_of(&replica.resource).iter();
        replica.is_up_to_date()
            && replica.peers_are_up_to_date()
            && entries.any(|it| it.cause != EntryCause::Accepted)
    }

    /// Ends the entries of a resource whose replicas all have the `current` generation. `user` is the
    /// role of this host if any is Primary. With `may_accept`, data that is in use counts as chosen.
    pub(crate) fn end_outgrown(
        &mut self,
        current: OldGeneration,
        file: &ResourceConfig,
        user: Option<&Role>,
        may_accept: bool,
        now: Moment,
    ) {
        let name = &file.resource;
        let is_current = |it: &Entry| it.subject().overlaps(&current.uuids);
        let mut naming_it = self.entries_of(name).to_vec();
        naming_it.retain(|it| is_current(it) && !it.calls_it_current());
        // Only a person may give up what a failover has written.
        let needs_person = naming_it.iter().any(|it| it.cause == EntryCause::Failover);
        if !naming_it.is_empty() && (user.is_none() || !may_accept || needs_person) {
            return;
        }
        // DRBD may have ended a split brain unasked, which shows only when all entries have met.
        let may_hide_loss = user.is_none() && (file.quorum || file.has_three_disks());
        self.retain(|it| match it.cause {
            _ if it.data.resource != *name => true,
            EntryCause::Accepted => is_current(it),
            EntryCause::Failover => may_hide_loss,
            _ => may_hide_loss && it.continued_as.is_some(),
        });
        // A standby's view may be seconds old, so it tells nobody.
        if !naming_it.is_empty() && user == Some(&Role::Primary) {
            self.add(Entry::new(EntryCause::Accepted, current), now);
        }
    }
}

/// An entry as it is stored and sent. That of a consent has its generation in `current`.
#[derive(Serialize, Deserialize)]
struct StoredGeneration {
    resource: ResourceName,
    host: HostName,
    uuids: Vec<u64>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    current: Vec<u64>,
    #[serde(default)]
    cause: EntryCause,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    continued_as: Option<BitmapUuids>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    domu: Option<DomuName>,
    #[serde(default)]
    serial: u64,
}

impl From<Vec<StoredGeneration>> for StaleGenerations {
    fn from(stored: Vec<StoredGeneration>) -> StaleGenerations {
        let mut record = StaleGenerations::default();
        for entry in stored {
            record.insert(Entry {
                data: OldGeneration {
                    resource: entry.resource,
                    host: entry.host,
                    uuids: BitmapUuids([entry.uuids, entry.current].concat()),
                },
                cause: entry.cause,
                continued_as: entry.continued_as,
                domu: entry.domu,
                serial: entry.serial,
            });
        }
        // That is what 0.8.0 leaves of a consent when it writes the file.
        record.retain(|it| !it.data.uuids.0.is_empty());
        record
    }
}

impl From<StaleGenerations> for Vec<StoredGeneration> {
    fn from(record: StaleGenerations) -> Vec<StoredGeneration> {
        let mut stored = Vec::new();
        for entry in record.0.into_values().flatten() {
            let (uuids, current) = if entry.calls_it_current() {
                (Vec::new(), entry.data.uuids.0)
            } else {
                (entry.data.uuids.0, Vec::new())
            };
            stored.push(StoredGeneration {
                resource: entry.data.resource,
                host: entry.data.host,
                uuids,
                current,
                cause: entry.cause,
                continued_as: entry.continued_as,
                domu: entry.domu,
                serial: entry.serial,
            });
        }
        stored
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn data(host: &str, uuid: u64) -> OldGeneration {
        OldGeneration {
            resource: "r0".parse().unwrap(),
            host: host.parse().unwrap(),
            uuids: BitmapUuids(vec![uuid]),
        }
    }

    fn record(entries: &[(EntryCause, &str, u64, u64)]) -> StaleGenerations {
        let mut record = StaleGenerations::default();
        for (cause, host, uuid, now) in entries {
            record.add(Entry::new(*cause, data(host, *uuid)), Moment(*now));
        }
        record
    }

    fn old(record: &StaleGenerations) -> Vec<u64> {
        let old = record.old_generations(&"r0".parse().unwrap());
        old.iter().map(|it| it.uuids.0[0]).collect()
    }

    #[test]
    fn no_peer_revives_what_was_accepted_but_it_can_be_left_again() {
        let stale = record(&[
            (EntryCause::Failover, "b", 8, 100),
            (EntryCause::Absent, "c", 6, 110),
        ]);
        let consent = record(&[(EntryCause::Accepted, "a", 8, 200)]);
        for (mut merged, other) in [(stale.clone(), &consent), (consent.clone(), &stale)] {
            merged.merge(other);
            merged.merge(&stale);
            assert_eq!(old(&merged), [6]);
            // The clock is wrong.
            merged.add(Entry::new(EntryCause::Absent, data("b", 8)), Moment(1));
            merged.merge(&consent);
            assert_eq!(old(&merged), [6, 8]);
        }
    }

    #[test]
    fn the_newest_entries_are_kept() {
        let entries = Vec::from_iter((1..=40).map(|it| (EntryCause::Absent, "b", it, it)));
        assert_eq!(old(&record(&entries)), Vec::from_iter(25..=40));
    }

    #[test]
    fn a_record_is_read_back_with_its_consents() {
        let record = record(&[
            (EntryCause::Failover, "b", 6, 1),
            (EntryCause::Accepted, "a", 8, 2),
        ]);
        let text = serde_json::to_string(&record).unwrap();
        assert_eq!(
            serde_json::from_str::<StaleGenerations>(&text).unwrap(),
            record
        );
    }
}
