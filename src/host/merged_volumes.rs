//! Finds a replica that `lvconvert --merge` has taken back in time. It is an alarm, and keeps the
//! domU on its host, until the timer has compared all of the replicas and what it has found is
//! repaired. Where the timer cannot compare them, as on DRBD 8.3, the operator's word ends it.

use crate::core::drbd::Replica;
use crate::core::inventory::{HostProblem, ProblemKind};
use crate::core::report::advice::Advice;
use crate::core::report::names::{HostName, ResourceName};
use crate::core::storage::lvm::VolumeName;
use crate::core::storage::lvm_archive::{SeenMerges, group_and_number, merged_volumes};
use crate::core::view::{OwedVerify, snapshot_was_merged};
use crate::host::act::routine_verify;
use crate::host::act::services::delete_or_log;
use crate::host::observe::inspect::DrbdState;
use crate::host::store::{growing_disks, record};
use crate::msg;
use crate::system::{Look, System};
use std::collections::BTreeSet;
use std::path::Path;

const ARCHIVE: &str = "/etc/lvm/archive";

/// What the files show that the timer has not read yet.
fn new_merges(system: &dyn Look, drbd: &DrbdState) -> SeenMerges {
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

/// The operator makes this file to say that the replicas are equal again.
fn all_clear_path(name: &ResourceName) -> String {
    format!("/run/xen-migrate-equal-{name}")
}

/// Adds the earlier merges that still count.
fn with_earlier(system: &dyn Look, drbd: &DrbdState, mut merges: SeenMerges) -> SeenMerges {
    let record = record::known(system);
    // A verify ends in spite of the differences in its last slice.
    let has_marks = |replica: &Replica| replica.peers.iter().any(|it| it.out_of_sync_kib() > 0);
    for name in &record.merges.resources {
        let may_differ =
            record.verifies.is_owed(name) || drbd.kernel_replica(name).is_none_or(has_marks);
        if may_differ && !system.exists(&all_clear_path(name)) {
            merges.resources.insert(name.clone());
        }
    }
    merges
}

/// For the timer.
pub(crate) fn remember(system: &dyn System, drbd: &DrbdState) {
    if !drbd.read_errors.is_empty() {
        return;
    }
    let new = new_merges(system, drbd);
    for name in &new.resources {
        // Such a file is about an earlier merge.
        delete_or_log(system, &all_clear_path(name));
        routine_verify::owe(system, name);
    }
    let mut merges = with_earlier(system, drbd, new);
    merges
        .resources
        .retain(|name| drbd.configured_resource(name).is_some());
    system.log_error(record::update(system, |it| it.merges.clone_from(&merges)));
}

/// Whether [`remember`] has anything to do. No program is run to find that out.
pub(crate) fn has_news(system: &dyn System) -> bool {
    let seen = &record::known(system).merges;
    let files = system.list(Path::new(ARCHIVE)).unwrap_or_default();
    let mut numbers = files.iter().filter_map(|it| group_and_number(it));
    !seen.resources.is_empty()
        || numbers.any(|(group, number)| seen.last_files.get(group) < Some(&number))
}

impl DrbdState {
    fn merged(&self, system: &dyn Look) -> &BTreeSet<ResourceName> {
        self.merged
            .get_or_init(|| with_earlier(system, self, new_merges(system, self)).resources)
    }

    /// Why the replica here has to be compared with the others, if it has.
    pub(crate) fn owed_verify(&self, system: &dyn Look, name: &ResourceName) -> Option<OwedVerify> {
        if self.merged(system).contains(name) {
            return Some(OwedVerify::AfterMerge);
        }
        growing_disks::owed_verify(system, name).map(OwedVerify::AfterGrowing)
    }

    /// Whether a merge has left the replica on `us` with old data. If the guest has last run on this
    /// one, no other is better: the merge may have been meant as its rollback.
    pub(crate) fn is_old_by_merge(
        &self,
        system: &dyn Look,
        us: &HostName,
        name: &ResourceName,
    ) -> bool {
        self.merged(system).contains(name)
            && record::known(system).last_writers.get(name) != Some(us)
    }
}

pub(crate) fn problems(system: &dyn System, drbd: &DrbdState) -> Vec<HostProblem> {
    let mut problems = Vec::new();
    for name in drbd.merged(system) {
        let condition = msg!("the timer cannot compare them, and you have made them equal");
        let end = Advice::If(condition, format!("touch {}", all_clear_path(name)));
        problems.push(HostProblem {
            is_critical: true,
            ..HostProblem::new(
                ProblemKind::VolumeMerged,
                snapshot_was_merged(name),
                Some(end),
            )
        });
    }
    problems
}
