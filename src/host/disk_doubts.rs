//! Looks for reasons not to trust the disks of a domU that is to be started: its [`DiskDoubt`]s.
//!
//! * A *stale mapping*: a logical volume on a shared resource is mapped here in another way than
//!   LVM's metadata says, as after a change on the other host.
//! * *Old data*: the disk has a generation in [`StaleGenerations`], whatever DRBD calls it.
//! * An *old copy*: `disk move` has replaced the replica while this host was dead.

use super::store::record::WholeRecord;
use crate::core::drbd::links::{DrbdLink, links};
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, ResourceName};
use crate::core::start::{DiskDoubt, PeerAnswers};
use crate::core::storage::{DiskKind, DiskView, MappingFault, all_resources_of};
use crate::core::stored::stale_generations::{OldGeneration, StaleGenerations};
use crate::core::view::DomuView;
use crate::host::observe::inspect::{DrbdState, HostState};
use crate::host::observe::lvm::MappingCheck;
use crate::host::stale_generations::Disks;
use crate::host::stale_generations::own_entries::left_with;
use crate::host::store::autostart_files::PlannedStart;
use crate::host::store::{dead_hosts, record};
use crate::host::{old_copies, snapshots};
use crate::msg;
use crate::system::{Look, System};

/// Compares the logical volumes of the shared disks with LVM's metadata.
pub(super) fn stale_mappings(
    system: &dyn System,
    host_state: &HostState,
    disks: &[DiskView],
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

/// The doubts that `find` has with this host's record. Without the whole record, that is the doubt: a
/// host that cannot read it starts nothing.
pub(crate) fn by_record(
    system: &dyn Look,
    find: impl FnOnce(&WholeRecord) -> Vec<DiskDoubt>,
) -> Vec<DiskDoubt> {
    match record::read(system) {
        Ok(record) => find(&record),
        Err(why) => vec![DiskDoubt::MaybeOldCopy(why)],
    }
}

/// The doubt about one resource, if it has old data or that cannot be ruled out. `left_behind` has
/// the generations of the `record`, and any that other hosts have told.
pub(crate) fn old_data_doubt(
    disks: Disks<'_>,
    record: &WholeRecord,
    left_behind: &StaleGenerations,
    name: &ResourceName,
    is_record_writable: &dyn Fn() -> bool,
) -> Option<DiskDoubt> {
    let (system, (replica, file)) = (disks.system, disks.find(name)?);
    if let Some(doubt) = old_copies::doubt(system, record, replica, file, is_record_writable) {
        return Some(doubt);
    }
    if snapshots::mark_below(system, replica, file).is_some() {
        return Some(DiskDoubt::HalfWritten(name.clone()));
    }
    match disks.old_data(left_behind, name) {
        Ok(old) => old.map(DiskDoubt::OldData),
        Err(why) => Some(DiskDoubt::UnreadGeneration {
            why: Message::plain(why.to_string()),
        }),
    }
}

/// The doubts about the peers that DRBD has filled from here, and that are not among the `answers`.
pub(crate) fn filled_peers(
    record: &WholeRecord,
    names: &[&ResourceName],
    answers: &[DomuView],
) -> Vec<DiskDoubt> {
    let mut doubts = Vec::new();
    for (name, host) in &record.filled_peers {
        if names.contains(&name) && !answers.iter().any(|it| it.host == *host) {
            doubts.push(DiskDoubt::FilledPeer(name.clone(), host.clone()));
        }
    }
    doubts
}

/// The doubt if a standby has a later config from this host than this host knows of.
pub(super) fn newer_config(
    system: &dyn Look,
    host_state: &HostState,
    planned: &PlannedStart,
    others: &[DomuView],
) -> Option<DiskDoubt> {
    others.iter().find_map(|there| {
        let own = host_state.own_list(system).domus.get(&planned.domu);
        let own = own.and_then(|it| it.config.as_ref());
        DiskDoubt::by_config_of_standby(there, own, &planned.disks)
    })
}

/// The disks of peers that may have failed, and that the guest has outlived by this `record`.
pub(super) fn outlived_disks(
    disks: Disks<'_>,
    record: &StaleGenerations,
    names: &[&ResourceName],
    answers: &PeerAnswers,
    may_ask: bool,
) -> Vec<OldGeneration> {
    let mut found = Vec::new();
    for (replica, file) in names.iter().filter_map(|it| disks.find(it)) {
        let name = &replica.resource;
        let all_links = links(replica, Some(file));
        let has_survivor = all_links.iter().any(DrbdLink::is_up_to_date);
        for link in &all_links {
            let mut recorded = Vec::from_iter(record.entries_of(name).iter().map(|it| &it.data));
            recorded.retain(|it| link.leads_only_to(&it.host));
            if recorded.is_empty() || (link.is_connected() && !link.has_lost_its_disk()) {
                continue;
            }
            let tells_its_record = |it: &DomuView| link.leads_only_to(&it.host);
            // The preview has no answers. It assumes the best, so that the start goes on to ask.
            let is_heard =
                may_ask && (!answers.were_asked || answers.views.iter().any(tells_its_record));
            // A resync from a survivor rewrites the bitmap UUIDs here, but keeps what the host lacks.
            let has_marks = link.peer.is_some_and(|it| it.out_of_sync_kib() > 0);
            if !(is_heard && has_survivor && has_marks) {
                let own = left_with(disks.system, disks.metadata, (replica, file), link);
                recorded.retain(|it| own.as_ref() == Some(it));
            }
            recorded.retain(|it| record.has_outlived(disks.us, it, is_heard));
            found.extend(recorded.into_iter().cloned());
        }
    }
    found
}

/// What only the hosts without an answer could rule out. Before any is asked, those are the hosts
/// that count as dead.
pub(super) fn left_open_by_silent_hosts(
    system: &dyn Look,
    us: &HostName,
    planned: &PlannedStart,
    answers: &PeerAnswers,
) -> Option<DiskDoubt> {
    let mut silent = answers.unanswered_hosts.clone();
    if !answers.were_asked {
        silent.extend(dead_hosts::read(system).into_iter().map(|it| it.host));
    }
    for former in old_copies::possible_runners(system, us) {
        if silent.contains(&former.host)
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
    None
}

/// Finds the disks of `us` that may differ from the replica to which the guest has last written.
pub(crate) fn unverified_disks(
    system: &dyn Look,
    record: &WholeRecord,
    us: &HostName,
    drbd: &DrbdState,
    names: &[&ResourceName],
    others: &[DomuView],
) -> Vec<DiskDoubt> {
    let mut doubts = Vec::new();
    for here in names
        .iter()
        .filter_map(|it| drbd.resource_without_options(it))
    {
        let name = here.name();
        let mut theirs = others.iter().filter_map(|there| there.replica(name));
        let is_owed =
            drbd.owed_verify(system, name).is_some() || theirs.any(|it| it.owed_verify.is_some());
        let last_writer = || record.last_writers.get(name).cloned();
        doubts.extend(DiskDoubt::unverified(&here, is_owed, last_writer));
        // This comes last, because the others name the host that has the better replica.
        if drbd.is_old_by_merge(system, us, name) {
            doubts.push(DiskDoubt::Merged(name.clone()));
        }
    }
    doubts
}
