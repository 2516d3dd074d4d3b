//! Looks for reasons not to trust the disks of a domU that is to be started: its [`DiskDoubt`]s.
//!
//! * A *stale mapping*: a logical volume on a shared resource is mapped here in another way than
//!   LVM's metadata says, as after a change on the other host.
//! * *Old data*: a failover abandons the data generation of the dead host, and keeps a note of it.
//!   If the survivor's disk is replaced before that host returns, DRBD calls the old data UpToDate
//!   again. Only the note shows that the writes since the failover are missing.
//! * An *old copy*: `disk move` has replaced the replica while this host was dead.

use crate::core::drbd::{Replica, ResourceConfig};
use crate::core::snapshot::DomuSnapshot;
use crate::core::start::{DiskDoubt, PeerAnswers};
use crate::core::storage::{
    DiskKind, DiskSnapshot, MappingFault, all_resources_of, own_resources_of,
};
use crate::core::words::message::Message;
use crate::core::words::names::{DomuName, HostName, has_host, unique};
use crate::drbd::get_gi::ReadAhead;
use crate::host::forks::may_fork_unnoticed;
use crate::host::observe::generations;
use crate::host::observe::inspect::HostState;
use crate::host::observe::lvm::MappingCheck;
use crate::host::store::autostart_files::PlannedStart;
use crate::host::store::declared::{FORMER_REPLICAS, LAST_WRITERS};
use crate::host::store::{dead_hosts, domu_notes, growing_disks, remembered_fleet};
use crate::host::{old_copies, outdated_data};
use crate::msg;
use crate::system::System;

/// Compares the logical volumes of the shared disks with LVM's metadata.
pub(super) fn stale_mappings(
    system: &dyn System,
    host_state: &HostState,
    disks: &[DiskSnapshot],
) -> Vec<DiskDoubt> {
    let mut check = MappingCheck::new(system);
    let mut found = Vec::new();
    for disk in disks {
        let DiskKind::Shared(stack) = disk.kind() else {
            continue;
        };
        // A suspended resource is skipped: reading it would hang, and nothing starts on it anyway.
        if !stack.has_logical_volume() || host_state.drbd.is_suspended(stack) {
            continue;
        }
        let fault = match host_state.layers_below_path(system, &disk.target) {
            Ok(layers) => check.first_fault(&layers),
            Err(why) => Some(MappingFault::Unreadable {
                why: why.to_string(),
            }),
        };
        let path = disk.target.clone();
        found.extend(fault.map(|fault| DiskDoubt::Mapping { path, fault }));
    }
    found
}

/// Finds the disks that have old data, by the notes here and in the snapshots of the other hosts.
/// Like [`old_data_doubt_of`], it removes a note here that is out of date.
pub(crate) fn old_data_doubts(
    system: &dyn System,
    host_state: &HostState,
    planned: &PlannedStart,
    others: &[&DomuSnapshot],
) -> Vec<DiskDoubt> {
    let (drbd, domu) = (&host_state.drbd, &planned.domu);
    let mut found = Vec::new();
    for name in all_resources_of(&planned.disks) {
        if let (Some(replica), Some(file)) =
            (drbd.kernel_replica(name), drbd.configured_resource(name))
        {
            found.extend(old_data_doubt_of(
                system,
                &drbd.metadata,
                domu,
                replica,
                file,
                others,
            ));
        }
    }
    found
}

/// The doubt about one resource, if it has old data or its generation cannot be read. DRBD is asked
/// for the generation only if a host has a note for the resource. This host removes its own note
/// once all disks have newer data.
pub(crate) fn old_data_doubt_of(
    system: &dyn System,
    metadata: &ReadAhead,
    domu: &DomuName,
    replica: &Replica,
    file: &ResourceConfig,
    others: &[&DomuSnapshot],
) -> Option<DiskDoubt> {
    if let Some(doubt) = old_copies::doubt(system, replica, file) {
        return Some(doubt);
    }
    let here = domu_notes::known(system, domu);
    let elsewhere = others.iter().filter_map(|there| there.notes.as_ref());
    let all_notes = [&here].into_iter().chain(elsewhere);
    let mut noted = unique(all_notes.clone().flat_map(|it| it.abandoned.clone()));
    for fork in all_notes.flat_map(|it| &it.forks) {
        noted.extend(fork.abandoned_by(&noted));
    }
    let old = match generations::find_abandoned_data(system, metadata, replica, file, &noted) {
        Ok(old) => old,
        Err(why) => {
            let why = Message::plain(why.to_string());
            return Some(DiskDoubt::UnreadGeneration { why });
        }
    };
    let mut noted_here = here
        .abandoned
        .iter()
        .chain(here.forks.iter().map(|it| &it.common));
    let is_noted_here = noted_here.any(|note| note.resource == replica.resource);
    // Only the notes of both hosts together tell of a fork.
    let has_all_notes = !may_fork_unnoticed(file)
        || others.iter().any(|there| {
            there
                .any_replica(&replica.resource)
                .is_some_and(|it| it.replica.is_up_to_date())
        });
    let have_caught_up =
        replica.is_up_to_date() && replica.is_connected() && replica.peers_are_up_to_date();
    if is_noted_here && old.is_none() && have_caught_up && has_all_notes {
        domu_notes::forget_abandoned_data_of(system, domu, &replica.resource);
    }
    let doubt = old.cloned().map(DiskDoubt::OldData);
    let doubt = doubt.or_else(|| outdated_data::doubt(system, metadata, replica, file, others));
    let lost = others.iter().find_map(|it| it.objection_by_lost_notes());
    let doubt = doubt.or(lost.map(DiskDoubt::LostNotes));
    doubt.or_else(|| {
        let why = domu_notes::why_incomplete(system, domu)?;
        Some(DiskDoubt::UnreadGeneration { why })
    })
}

/// What only the hosts without an answer could rule out. Before any is asked, those are the hosts
/// that count as dead.
pub(super) fn left_open_by_silent_hosts(
    system: &dyn System,
    us: &HostName,
    planned: &PlannedStart,
    answers: &PeerAnswers,
) -> Option<DiskDoubt> {
    let mut silent = answers.unanswered_hosts.clone();
    if !answers.were_asked {
        silent.extend(dead_hosts::read(system).into_iter().map(|it| it.host));
    }
    let first = silent.first()?.clone();
    for former in old_copies::possible_runners(system, us, Vec::new) {
        if has_host(&silent, &former.host)
            && all_resources_of(&planned.disks).contains(&&former.resource)
            && old_copies::may_have_been_needed(system, &former.resource)
        {
            let why = msg!(
                "may be running it on its old copy of DRBD {}",
                former.resource
            );
            return Some(DiskDoubt::Unanswered(former.host, why));
        }
    }
    let is_record_lost =
        remembered_fleet::is_damaged(system) || FORMER_REPLICAS.read(system).is_err();
    let why = msg!("the record here of the hosts that may be running it is damaged");
    (is_record_lost && answers.were_asked && answers.snapshots.is_empty())
        .then_some(DiskDoubt::Unanswered(first, why))
}

/// Saves a note on this host for each of the doubts that is about old data.
pub(crate) fn save_old_data_notes(system: &dyn System, domu: &DomuName, doubts: &[DiskDoubt]) {
    for doubt in doubts {
        if let DiskDoubt::OldData(old) = doubt {
            domu_notes::save_reported_abandoned_data(system, domu, old);
        }
    }
}

/// Finds the disks that may differ from the replica to which the guest has last written.
pub(super) fn unverified_disks(
    system: &dyn System,
    host_state: &HostState,
    planned: &PlannedStart,
    others: &[&DomuSnapshot],
) -> Vec<DiskDoubt> {
    let mut found = Vec::new();
    for name in own_resources_of(&planned.disks) {
        let Some(here) = host_state.drbd.resource_without_options(name) else {
            continue;
        };
        let mut theirs = others.iter().filter_map(|there| there.replica(name));
        let is_owed = growing_disks::owed_verify(system, name).is_some()
            || theirs.any(|it| it.owed_verify.is_some());
        let last_writer = || LAST_WRITERS.known_entries(system).remove(name);
        found.extend(DiskDoubt::unverified(&here, is_owed, last_writer));
    }
    found
}
