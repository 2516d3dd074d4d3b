//! The data generations that a replica has gone on from without its peer. A replica with such a
//! generation has old data, whatever DRBD calls it: DRBD 8 drops `Outdated` beside a peer without a
//! disk (`sanitize_state`), and then copies the old data to a new one.
//!
//! Both ends note it, because either may be the one that is left.

use crate::core::drbd::outdating::OutdateRequest;
use crate::core::drbd::{Replica, ResourceConfig, Role};
use crate::core::inventory::damage::OwnFile;
use crate::core::snapshot::{DomuSnapshot, ResourceSnapshot};
use crate::core::start::DiskDoubt;
use crate::core::stored::dead_host::BitmapUuids;
use crate::core::stored::notes::AbandonedData;
use crate::core::words::message::Message;
use crate::core::words::names::{DomuName, HostName, ResourceName};
use crate::drbd::get_gi::ReadAhead;
use crate::host::observe::generations::find_abandoned_data;
use crate::host::observe::inspect::{DrbdState, HostState};
use crate::host::store::domu_notes;
use crate::host::store::record::{Damage, IfFull, Record, Rules};
use crate::system::System;

pub(crate) const RECORD: Record<Vec<AbandonedData>> = Record::new(
    "/var/lib/xen-migrate/outdated.json",
    Rules {
        lock: Some("outdated"),
        if_full: IfFull::KeepTwice,
        audit: Some(OwnFile::OutdatedData),
        damage: Damage::UsesDuplicate,
    },
);

/// The doubt about a replica that DRBD calls current, by the records here and on the `others`.
pub(crate) fn doubt(
    system: &dyn System,
    metadata: &ReadAhead,
    replica: &Replica,
    file: &ResourceConfig,
    others: &[&DomuSnapshot],
) -> Option<DiskDoubt> {
    if !replica.may_be_newest() {
        return None;
    }
    let mut noted = match RECORD.read_whole(system) {
        Ok(noted) => noted.unwrap_or_default(),
        Err(why) => return Some(DiskDoubt::MaybeOldCopy(why)),
    };
    noted.extend(others.iter().flat_map(|it| it.outdated_data.clone()));
    match find_abandoned_data(system, metadata, replica, file, &noted) {
        Ok(old) => old.cloned().map(DiskDoubt::Outdated),
        Err(why) => {
            let why = Message::plain(why.to_string());
            Some(DiskDoubt::UnreadGeneration { why })
        }
    }
}

/// Whether DRBD calls the replica current, and it may have one of the `noted` generations.
pub(crate) fn is_held_by(
    system: &dyn System,
    here: &DrbdState,
    replica: &Replica,
    noted: &[AbandonedData],
) -> bool {
    let Some(file) = here.configured_resource(&replica.resource) else {
        return false;
    };
    replica.may_be_newest()
        && !find_abandoned_data(system, &here.metadata, replica, file, noted)
            .is_ok_and(|old| old.is_none())
}

/// Notes the generations here from which the asker has gone on. `here` has them for its request.
pub(crate) fn note_own(
    system: &dyn System,
    us: &HostName,
    here: &DrbdState,
    request: &OutdateRequest,
) -> Result<(), Message> {
    let mut found = Vec::new();
    for replica in &here.replicas {
        let name = &replica.resource;
        if let Some(own) = &replica.data_generation
            && let Some(newer) = request.generations.get(name)
            && newer.is_newer_than(own)
            && newer.current.is_disjoint(&own.current)
            && let Some((file, peer)) = here.configured_resource(name).zip(replica.peers.first())
        {
            let volumes = here.metadata.uuids(system, file, peer);
            let volumes = volumes.map_err(|why| Message::plain(why.to_string()))?;
            found.push(AbandonedData {
                resource: name.clone(),
                host: us.clone(),
                uuids: BitmapUuids::of_current(&volumes),
            });
        }
    }
    if found.is_empty() {
        return Ok(());
    }
    let saved = RECORD.update(system, |all| put_into(all, &found));
    let known = RECORD.known_entries(system);
    if found.iter().all(|it| known.contains(it)) && !RECORD.is_only_in_memory(system) {
        return Ok(());
    }
    saved
}

/// For the timer: notes the generations at which the absent hosts were left, and drops the notes
/// that are of no more use.
pub(crate) fn note_of_absent_hosts(system: &dyn System, here: &DrbdState) {
    let metadata = ReadAhead::of(&here.conf.resources, &here.replicas);
    let mut found = Vec::new();
    for replica in here.replicas.iter().filter(|it| it.may_be_newest()) {
        let name = &replica.resource;
        for link in here.absent_links(name) {
            if let Some((host, peer)) = link.host().zip(link.peer)
                && let Some(file) = here.configured_resource(name)
                && let Ok(volumes) = metadata.uuids(system, file, peer)
                && let Some(uuids) = BitmapUuids::if_ahead_of_peer(&volumes)
            {
                found.push(AbandonedData {
                    resource: name.clone(),
                    host: host.clone(),
                    uuids,
                });
            }
        }
    }
    let mut ended = RECORD.known_entries(system);
    ended.retain(|old| is_of_no_use(system, here, old));
    // After a reboot, DRBD's metadata tells these again.
    let _ = RECORD.update_with(system, IfFull::SpareFile, |all| {
        all.retain(|old| !ended.contains(old));
        put_into(all, &found);
    });
    // A note that was lost would have ended by now, whatever it was about.
    let is_settled = |file: &ResourceConfig| {
        here.kernel_replica(&file.resource)
            .is_some_and(is_current_and_in_use)
    };
    if here.read_errors.is_empty() && here.conf.resources.iter().all(is_settled) {
        RECORD.forget_lost_change(system);
    }
}

fn is_current_and_in_use(replica: &Replica) -> bool {
    let is_in_use = replica.role == Role::Primary || replica.peer_is_primary();
    is_in_use && replica.is_up_to_date() && replica.peers_are_up_to_date()
}

/// All replicas have the same data, which is newer, or in use and so was chosen.
fn is_of_no_use(system: &dyn System, here: &DrbdState, old: &AbandonedData) -> bool {
    let Some(replica) = here.kernel_replica(&old.resource) else {
        return here.read_errors.is_empty() && here.configured_resource(&old.resource).is_none();
    };
    is_current_and_in_use(replica)
        || (replica.is_up_to_date()
            && replica.peers_are_up_to_date()
            && !is_held_by(system, here, replica, std::slice::from_ref(old)))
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

/// The domUs with a config here, of which this host has noted abandoned data or has lost a note.
pub(crate) fn domus_in_doubt(system: &dyn System, here: &HostState) -> Vec<DomuName> {
    let mut domus = domu_notes::with_abandoned_data(system);
    domus.extend(domu_notes::lost_changes(system).into_keys());
    domus.retain(|domu| here.has_config(system, domu));
    if RECORD.read_whole(system).is_err() {
        domus.extend(
            here.resource_owners(system)
                .into_iter()
                .map(|(_, domu)| domu),
        );
    }
    domus
}

/// One note is kept for each resource and host.
fn put_into(all: &mut Vec<AbandonedData>, found: &[AbandonedData]) {
    for old in found {
        if !all.contains(old) {
            all.retain(|it| it.resource != old.resource || it.host != old.host);
            all.push(old.clone());
        }
    }
}

/// Forgets what calls the data of a domU old, here and in its notes, because the operator has had it
/// started on that data.
pub(crate) fn accept(
    system: &dyn System,
    domu: &DomuName,
    is_its_disk: impl Fn(&ResourceName) -> bool,
) -> Result<(), Message> {
    let notes = domu_notes::forget_all_abandoned_data(system, domu);
    let outdated = RECORD.update_with(system, IfFull::SpareFile, |all| {
        all.retain(|old| !is_its_disk(&old.resource));
    });
    notes.and(outdated)
}
