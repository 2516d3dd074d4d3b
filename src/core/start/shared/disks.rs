//! Checks that the disks of a domU are there, and are the same ones as on the other hosts.
//!
//! A disk on a shared resource is a logical volume or an image. Each host activates or mounts it
//! by itself, and has its own config of the domU, so the hosts can disagree about it.
//!
//! Disks are compared by their *stack*, the layers from the disk down to DRBD. Its `identity` is
//! equal on two hosts if all layers are. Its `top_layer_id` names only the logical volume at the
//! top. An LVM snapshot of a volume puts another layer below it. That changes the identity but not
//! the top layer, and makes the disk usable on one host at a time (`SingleHostReason::LvmPool`).

use crate::core::lifecycle::configs;
use crate::core::placement::HostRecords;
use crate::core::replication::shared::how_to_prepare;
use crate::core::report::advice::{Advice, Note};
use crate::core::start::{StartCause, StartFacts};
use crate::core::storage::{
    DiskKind, DiskView, SingleHostReason, shared_resources_of, writable_disks_only_in,
};
use crate::core::view::DomuView;
use crate::msg;

/// The objection if the device or file of a disk does not exist here. The advice prepares each
/// resource on which the disk may lie, and then activates the disk.
pub(crate) fn missing_disk(facts: &StartFacts<'_>) -> Option<Note> {
    let disk = facts.disks.iter().find(|disk| disk.is_missing())?;
    let mut advice = Vec::new();
    for name in &disk.may_be_on {
        let (replica, file) = (facts.replica(name), facts.resource_config(name));
        advice.extend(how_to_prepare(name, replica, file));
    }
    advice.push(disk.how_to_activate(None));
    let what = msg!("disk {} ({}) is not there", disk.vdev, disk.target);
    Some(Note::new(what, advice))
}

/// The objection if the path of a writable disk leads to different disks here and on another host.
/// One of the two is a mapping from before a `pvmove`, or a file in the bare mount point.
pub(crate) fn other_disk_elsewhere(facts: &StartFacts<'_>) -> Option<Note> {
    if facts.cause == StartCause::ColdRollback {
        return None;
    }
    for disk_here in facts.disks.iter().filter(|disk| disk.is_writable_disk()) {
        for there in &facts.answers.views {
            let disk_there = there
                .disks
                .iter()
                .find(|disk| disk.target == disk_here.target);
            if disk_there.is_some_and(|disk_there| are_different_disks(disk_here, disk_there)) {
                let (path, host) = (&disk_here.target, &there.host);
                let what = msg!("{} on {} is not the same disk as here", path, host);
                let advice = Advice::Do(msg!(
                    "If it is a volume, run lvchange --refresh on both hosts. If it is an image, mount its file system."
                ));
                return Some(Note::new(what, [advice]));
            }
        }
    }
    None
}

/// Whether two disks with the same path are known to be different ones.
fn are_different_disks(disk_here: &DiskView, disk_there: &DiskView) -> bool {
    match (disk_here.kind(), disk_there.kind()) {
        (DiskKind::Shared(one), DiskKind::Shared(other)) => one.identity != other.identity,
        // An LVM snapshot there changes the identity of the same volume. `check_volumes` objects
        // to that.
        (DiskKind::Shared(one), DiskKind::OneHostAtATime(other, why)) => {
            one.identity != other.identity && *why != SingleHostReason::LvmPool
        }
        // The path leads to the shared resource there, and to a local disk here.
        (DiskKind::NotOnDrbd, DiskKind::Shared(_)) => true,
        // There are no two stacks of a shared disk to compare.
        _ => false,
    }
}

/// Refuses if a shared volume has grown or has got an LVM snapshot on the host `there`, and this
/// host still has its old mapping.
pub(super) fn check_volumes(facts: &StartFacts<'_>, there: &DomuView) -> Result<(), Note> {
    for disk in facts.disks {
        let DiskKind::Shared(stack_here) = disk.kind() else {
            continue;
        };
        for stack_there in there.disks.iter().filter_map(|disk| disk.stack.as_ref()) {
            // This host has missed an `lvextend`, and would give the guest too small a disk.
            if stack_there.identity == stack_here.identity
                && stack_there.sectors > stack_here.sectors
            {
                let what = msg!("{} has another size on {}", disk.target, there.host);
                return Err(Note::new(what, [disk.how_to_refresh()]));
            }
            // The volume has an LVM snapshot there, perhaps for a backup, and writes here would
            // bypass it. That does not stop a rollback, whose guest has just run here.
            if stack_there.top_layer_id() == stack_here.top_layer_id()
                && stack_there.exclusive == Some(SingleHostReason::LvmPool)
                && disk.is_writable_disk()
                && facts.cause != StartCause::ColdRollback
            {
                let (what, advice) =
                    disk.exclusive_use_problem(&there.host, &SingleHostReason::LvmPool);
                return Err(Note::new(what, [advice]));
            }
        }
    }
    Ok(())
}

/// The objection if another host has replaced a disk of the domU, as in a restore or a move to a
/// resource of its own. The configs then name different disks, and one has been left behind with
/// old data.
pub(crate) fn disk_replaced_elsewhere(facts: &StartFacts<'_>) -> Option<Note> {
    // Before a cold move, `precheck` has compared the configs.
    if facts.cause.is_cold_move() {
        return None;
    }
    // A host may have given the domU other disks if the domU visits it, or if it has taken the domU
    // over. So may the home, but its config counts only if this host is a mere standby. The first
    // of these hosts among the answers is compared with this one.
    let is_standby = !facts.placement.is_own_or_visitor();
    let is_responsible_for_domu = |there: &&DomuView| {
        there.is_visiting()
            || there.takeover().is_some()
            || (is_standby && HostRecords::of(there).is_home())
    };
    let there = facts.answers.views.iter().find(is_responsible_for_domu)?;
    unknown_disks_after_takeover(facts, there).or_else(|| disk_replaced_on(facts, there))
}

/// The objection if a host has taken the domU over, has no domain of it, and has a config that it
/// cannot read. Nothing shows its disks then, so it may have replaced a shared one.
fn unknown_disks_after_takeover(facts: &StartFacts<'_>, there: &DomuView) -> Option<Note> {
    if there.domains.is_empty()
        && there.takeover().is_some()
        && !shared_resources_of(facts.disks).is_empty()
        && let Some(config) = there
            .config
            .found()
            .filter(|config| config.read_error.is_some())
    {
        let what = msg!(
            "{} has taken it over, and cannot read its config",
            there.host
        );
        let advice = Advice::Do(msg!("Correct {} on {}.", config.path, there.host));
        return Some(Note::new(what, [advice]));
    }
    None
}

/// The objection if that host lacks a disk of the config here, and has another instead.
fn disk_replaced_on(facts: &StartFacts<'_>, there: &DomuView) -> Option<Note> {
    let disks_there = there.disks.iter().as_slice();
    // If the config there has no disk that this one lacks, a disk was only added here, not
    // replaced.
    let replacement = writable_disks_only_in(disks_there, facts.disks).next()?;
    // A host that keeps the domU may itself have given it a new resource.
    let has_own_config = there.config.found().is_some_and(|it| !it.is_copy());
    let may_be_newer_there =
        facts.placement.is_mere_standby() || (there.takeover().is_some() && has_own_config);
    let may_be_left_behind = |disk: &&DiskView| {
        matches!(disk.kind(), DiskKind::Shared(_))
            || (may_be_newer_there && disk.resource.is_some() && replacement.resource.is_some())
    };
    let disk_here = writable_disks_only_in(facts.disks, disks_there).find(may_be_left_behind)?;
    let what = msg!(
        "its config on {} does not have {}",
        there.host,
        disk_here.target
    );
    Some(Note::new(what, [configs::advice_to_compare_configs()]))
}
