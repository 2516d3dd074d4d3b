//! Finds a replica that `lvconvert --merge` has taken back in time. It is an alarm, and keeps the
//! domU on its host, until the timer has compared all of the replicas. That goes on only when what it
//! has found is repaired.

use crate::core::drbd::DrbdVersion;
use crate::core::inventory::{HostProblem, ProblemKind};
use crate::core::report::names::ResourceName;
use crate::core::snapshot::snapshot_was_merged;
use crate::core::storage::lvm::VolumeName;
use crate::core::storage::lvm_archive::{SeenMerges, group_and_number, merged_volumes};
use crate::host::act::routine_verify;
use crate::host::observe::inspect::DrbdState;
use crate::host::store::record;

use crate::system::System;
use std::collections::BTreeSet;
use std::path::Path;

const ARCHIVE: &str = "/etc/lvm/archive";

/// What the files show that the timer has not read yet.
fn new_merges(system: &dyn System, drbd: &DrbdState) -> SeenMerges {
    let (record, mut found) = (record::known(system), SeenMerges::default());
    for file in system.list(Path::new(ARCHIVE)).unwrap_or_default() {
        let Some((group, number)) = group_and_number(&file) else {
            continue;
        };
        let last = found.last_files.entry(group.to_string()).or_default();
        *last = number.max(*last);
        if record.merges.last_files.get(group) >= Some(&number) {
            continue;
        }
        let text = system.read_text_or_empty(&format!("{ARCHIVE}/{file}"));
        let merged = merged_volumes(&text);
        for configured in &drbd.conf.resources {
            let volumes = configured.volumes.iter();
            let mut names = volumes.filter_map(|it| VolumeName::of_path(&it.disk));
            if names.any(|it| it.group == group && merged.contains(&it.name.as_str())) {
                found.resources.insert(configured.resource.clone());
            }
        }
    }
    found
}

/// Adds the earlier merges whose verify has not ended.
fn with_earlier(system: &dyn System, mut merges: SeenMerges) -> SeenMerges {
    let record = record::known(system);
    let earlier = record.merges.resources.iter();
    let unverified = earlier.filter(|name| record.verifies.is_owed(name));
    merges.resources.extend(unverified.cloned());
    merges
}

/// For the timer.
pub(crate) fn note(system: &dyn System, drbd: &DrbdState) {
    if !drbd.read_errors.is_empty() {
        return;
    }
    let new = new_merges(system, drbd);
    for name in &new.resources {
        routine_verify::owe(system, name);
    }
    let merges = with_earlier(system, new);
    system.log_error(record::update(system, |it| it.merges.clone_from(&merges)));
}

/// The resources here whose domUs wait for the timer's verify. DRBD 8.3 gets none, so it has only the
/// alarm.
pub(crate) fn unverified(system: &dyn System, drbd: &DrbdState) -> BTreeSet<ResourceName> {
    if drbd.major_version == Some(DrbdVersion::V83) {
        return BTreeSet::new();
    }
    with_earlier(system, new_merges(system, drbd)).resources
}

pub(crate) fn problems(system: &dyn System, drbd: &DrbdState) -> Vec<HostProblem> {
    let mut problems = Vec::new();
    for name in with_earlier(system, new_merges(system, drbd)).resources {
        let what = snapshot_was_merged(&name);
        problems.push(HostProblem {
            is_critical: true,
            ..HostProblem::new(ProblemKind::VolumeMerged, what, None)
        });
    }
    problems
}
