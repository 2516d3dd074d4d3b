//! Moves into the record what releases up to 0.9.0 have stored in the notes of each domU: the data
//! that a failover has left behind, and the forks.
//!
//! Notes that are damaged, or have lost a change, may have had such entries. So they forbid a start.

use crate::core::snapshot::{DomuSnapshot, ResourceSnapshot};
use crate::core::stored::left_behind::{Entry, EntryCause, LeftBehind};
use crate::core::words::message::Message;
use crate::core::words::names::DomuName;
use crate::host::observe::inspect::HostState;
use crate::host::store::domu_notes;
use crate::system::System;

/// The entries that have not been moved yet. Their serial is 0, so no earlier consent voids them.
pub(super) fn read(system: &dyn System) -> LeftBehind {
    let mut record = LeftBehind::default();
    for (domu, notes) in domu_notes::all_known(system) {
        for data in notes.abandoned {
            record.insert(Entry::of_domu(EntryCause::Failover, data, &domu));
        }
        for fork in notes.forks {
            record.insert(Entry::fork(fork.common, fork.current));
        }
    }
    record
}

/// Takes the entries out of the notes, once the record has them for good.
pub(super) fn clear(system: &dyn System) -> Result<(), Message> {
    for (domu, notes) in domu_notes::all_known(system) {
        if !notes.abandoned.is_empty() || !notes.forks.is_empty() {
            domu_notes::update(system, &domu, |notes| {
                notes.abandoned.clear();
                notes.forks.clear();
            })?;
        }
    }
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

/// The domUs whose snapshots a start elsewhere needs, because some of their notes are lost.
pub(crate) fn domus_in_doubt(system: &dyn System, here: &HostState) -> Vec<DomuName> {
    let mut domus = Vec::from_iter(domu_notes::lost_changes(system).into_keys());
    domus.retain(|domu| here.has_config(system, domu));
    if super::RECORD.read_whole(system).is_err() {
        let owners = here.resource_owners(system).into_iter();
        domus.extend(owners.map(|(_, domu)| domu));
    }
    domus
}
