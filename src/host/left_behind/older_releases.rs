//! Releases before 0.9.0 keep what a failover has left behind, and the forks, in the notes of each
//! domU, and send those. So these entries are saved there too, and are read from there.
//!
//! The notes also outlast a full `/var`, or leave a sign for that one domU.

use crate::core::inventory::Inventory;
use crate::core::snapshot::{DomuSnapshot, ResourceSnapshot};
use crate::core::stored::left_behind::{Entry, EntryCause, LeftBehind, OldGeneration};
use crate::core::stored::notes::{DataFork, DomuNotes};
use crate::core::words::message::Message;
use crate::core::words::names::DomuName;
use crate::host::observe::inspect::HostState;
use crate::host::store::domu_notes;
use crate::host::store::record::IfFull;
use crate::system::System;

fn entry_of_fork(fork: &DataFork) -> Entry {
    Entry::fork(fork.common.clone(), fork.current.clone())
}

fn add_notes(record: &mut LeftBehind, domu: &DomuName, notes: &DomuNotes) {
    for data in &notes.abandoned {
        record.insert(Entry::of_domu(EntryCause::Failover, data.clone(), domu));
    }
    for fork in &notes.forks {
        record.insert(entry_of_fork(fork));
    }
}

pub(super) fn read(system: &dyn System) -> LeftBehind {
    let mut record = LeftBehind::default();
    for (domu, notes) in domu_notes::all_known(system) {
        add_notes(&mut record, &domu, &notes);
    }
    record
}

/// What a host of any release has sent of its record.
pub(crate) fn in_snapshot(there: &DomuSnapshot) -> LeftBehind {
    let mut record = there.left_behind.clone();
    if let Some(notes) = &there.notes {
        add_notes(&mut record, &there.domu, notes);
    }
    record
}

pub(crate) fn in_inventory(there: &Inventory) -> LeftBehind {
    let mut record = there.left_behind.clone();
    for snapshot in &there.snapshots {
        record.merge(&in_snapshot(snapshot));
    }
    record
}

/// Saves the entry of a failover or a fork. The notes have one for each resource and host.
pub(super) fn save(system: &dyn System, domu: &DomuName, entry: &Entry) -> Result<(), Message> {
    let data = entry.data.clone();
    domu_notes::update_with(system, domu, IfFull::KeepTwice, |notes| {
        notes.forks.retain(|it| it.common.resource != data.resource);
        if let Some(current) = entry.continued_as.clone() {
            let common = data;
            notes.forks.push(DataFork { common, current });
        } else {
            let abandoned = &mut notes.abandoned;
            abandoned.retain(|it| it.resource != data.resource || !it.host.same_host(&data.host));
            abandoned.push(data);
        }
    })
}

pub(super) fn remove(system: &dyn System, ended: &LeftBehind) -> Result<(), Message> {
    if ended.is_empty() {
        return Ok(());
    }
    for (domu, notes) in domu_notes::all_known(system) {
        let has_ended = |it: &OldGeneration| {
            ended.contains(&Entry::of_domu(EntryCause::Failover, it.clone(), &domu))
        };
        let drop_ended = |notes: &mut DomuNotes| {
            notes.abandoned.retain(|it| !has_ended(it));
            notes.forks.retain(|it| !ended.contains(&entry_of_fork(it)));
        };
        let mut rest = notes.clone();
        drop_ended(&mut rest);
        if rest != notes {
            domu_notes::update_with(system, &domu, IfFull::KeepOld, drop_ended)?;
        }
    }
    Ok(())
}

pub(super) fn forget(system: &dyn System, domu: &DomuName) -> Result<(), Message> {
    domu_notes::update_with(system, domu, IfFull::KeepOld, |notes| {
        notes.abandoned.clear();
        notes.forks.clear();
    })?;
    domu_notes::record(domu).forget_lost_change(system);
    Ok(())
}

/// For a standby whose damaged notes a mark has replaced. No disk has old data while a peer uses
/// them and all replicas are current, so the loss need not keep that peer from the next start.
pub(crate) fn settle_lost_notes(system: &dyn System, here: &DomuSnapshot) {
    let is_current_and_used = |it: &ResourceSnapshot| {
        !it.configured.options.two_primaries
            && it.replica.peer_is_primary()
            && it.replica.is_up_to_date()
            && it.replica.peers_are_up_to_date()
    };
    if !here.replicas.is_empty() && here.all_replicas().all(is_current_and_used) {
        domu_notes::record(&here.domu).forget_lost_change(system);
    }
}

/// The domUs whose snapshots a start elsewhere needs, for their notes or for the loss of some.
pub(crate) fn domus_in_doubt(system: &dyn System, here: &HostState) -> Vec<DomuName> {
    let mut with_notes = domu_notes::all_known(system);
    with_notes.retain(|_, notes| !notes.abandoned.is_empty());
    let mut domus = Vec::from_iter(with_notes.into_keys());
    domus.extend(domu_notes::lost_changes(system).into_keys());
    domus.retain(|domu| here.has_config(system, domu));
    if super::RECORD.read_whole(system).is_err() {
        let owners = here.resource_owners(system).into_iter();
        domus.extend(owners.map(|(_, domu)| domu));
    }
    domus
}
