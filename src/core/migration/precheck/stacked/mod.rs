//! Checks of the disks that the config does not name as DRBD devices, such as logical volumes and
//! files. The *stack* of such a disk is what lies between it and DRBD.
//!
//! * A disk on a shared resource can migrate. `shared_resources.rs` checks the resource,
//!   `same_disk.rs` that the target has the same disk on it, and `handover.rs` that the hosts have
//!   what it takes to pass the domU on safely.
//! * A disk that only one host at a time can use, or one outside DRBD, is refused in this file.
//!
//! `here` is the source, and `there` the target, if it could be inspected. Each check adds
//! *objections* to the migration. The [`Check`] of an objection also decides whether the operator
//! can overrule it. Of those that are used here, `--ignore` accepts only [`Check::Disks`], and
//! [`Objection::unignorable`] excludes even that.

mod handover;
mod same_disk;
mod shared_resources;

use crate::core::migration::Transfer;
use crate::core::migration::precheck::{Checks, Objection};
use crate::core::report::advice::Advice;
use crate::core::report::check::Check;
use crate::core::storage::{
    DiskAtPath, DiskKind, DiskStack, DiskView, SingleHostReason, own_resource_advice,
};
use crate::core::view::DomuView;
use crate::msg;

impl<'a> Checks<'a> {
    /// Checks the disks that are no DRBD devices themselves, and the shared resources below them.
    pub(super) fn check_stacked_disks(&mut self) {
        let here = self.here;
        let objections_before = self.objections.len();
        self.check_shared_resources();
        // The disks are compared only if their resources have passed. Without its resource the
        // target has no volume either.
        let are_resources_ready = self.objections.len() == objections_before;
        for disk in here.disks.iter().filter(|disk| !disk.cdrom) {
            match (disk.kind(), &disk.stack) {
                // An own resource is compared too if it has a stack. That is so if the config names
                // it by another path, which only the kernel of each host can resolve.
                (DiskKind::OwnResource(_) | DiskKind::Shared(_), Some(stack))
                    if are_resources_ready =>
                {
                    self.check_same_disk(disk, stack);
                }
                // Either a resource has an objection already, or this is a plain DRBD disk, which
                // `replicas` checks.
                (DiskKind::OwnResource(_) | DiskKind::Shared(_), _) => {}
                // The remaining kinds are a problem only if the guest writes to them.
                _ if !disk.writable => {}
                (DiskKind::OneHostAtATime(stack, why), _) => {
                    self.object_to_one_host_disk(disk, stack, why)
                }
                (DiskKind::NotOnDrbd, _) if disk.is_missing() => {
                    // Its path does not exist, and may appear once a shared resource is ready.
                    let what = msg!("{} has no {}", here.host, disk.target);
                    self.add_objection(Check::Files, what, disk.how_to_activate(Some(&here.host)));
                }
                (DiskKind::NotOnDrbd, _) => self.object_to_disk_outside_drbd(disk),
            }
        }
        if here.running_domain().is_some() && !here.disks.iter().any(DiskView::is_on_drbd) {
            let what = msg!("{} has no disk on DRBD", here.domu);
            self.add_objection(Check::Disks, what, put_it_on_drbd());
        }
        if !here.shared_resources().is_empty() {
            self.check_handover_requirements();
        }
    }

    /// Objects to a disk that only one host can use. `--ignore disks` is for a target that gets the
    /// same disk from this host, over NFS or iSCSI. So the objection can be ignored only if that
    /// may be the case.
    fn object_to_one_host_disk(
        &mut self,
        disk: &DiskView,
        stack: &DiskStack,
        why: &SingleHostReason,
    ) {
        let may_be_exported = match self.disk_there(disk) {
            // An LVM pool keeps its state in one host's memory, however the target reaches it.
            _ if *why == SingleHostReason::LvmPool => false,
            Some(on_target) => {
                // Over NFS, the target sees a file that another machine serves. Over iSCSI, it sees
                // the same logical volume, but no DRBD below it.
                let is_same_volume_without_drbd =
                    on_target.stack.is_none() && on_target.is_volume_of(stack);
                on_target.is_on_network || is_same_volume_without_drbd
            }
            // A target that is unable to describe its disks gets the benefit of the doubt.
            None => self.there.is_none(),
        };
        let what = disk.why_unusable_elsewhere();
        let mut objection = Objection::new(Check::Disks, what, own_resource_advice());
        objection.is_unignorable = !may_be_exported;
        self.objections.push(objection);
    }

    /// Objects to a writable disk outside DRBD. The exception is a cold move with a disk that is
    /// swap space on both hosts, since a guest that boots needs nothing that is on it.
    fn object_to_disk_outside_drbd(&mut self, disk: &DiskView) {
        let (path, to) = (&disk.target, &self.migration.to);
        let is_swap = disk_at(self.here, disk).is_some_and(|disk| disk.is_swap);
        let is_swap_there = self.disk_there(disk).is_some_and(|disk| disk.is_swap);
        let advice = match self.migration.transfer {
            _ if !is_swap => put_it_on_drbd(),
            Transfer::Cold if is_swap_there => return,
            Transfer::Cold => Advice::Do(msg!(
                "It is swap space: give {} a volume of that name, and run mkswap -U with the same UUID.",
                to
            )),
            Transfer::Live => Advice::Do(msg!(
                "It is swap space: put it on DRBD, or move the domU with --cold."
            )),
        };
        let details = self.there.and_then(DomuView::details);
        let exists_there = details.and_then(|details| details.files.get(path));
        self.add_objection(Check::Disks, disk.why_unusable_elsewhere(), advice.clone());
        // `--ignore disks` overrules that objection, but must not let a missing disk pass.
        if exists_there == Some(&false) {
            self.add_objection(Check::Files, msg!("{} has no {}", to, path), advice);
        }
    }

    /// What the target has reported about the path of the disk.
    fn disk_there(&self, disk: &DiskView) -> Option<&'a DiskAtPath> {
        disk_at(self.there?, disk)
    }
}

/// What the host `end` has reported about the path of the disk.
fn disk_at<'a>(end: &'a DomuView, disk: &DiskView) -> Option<&'a DiskAtPath> {
    end.details()?.disks.get(&disk.target)
}

fn put_it_on_drbd() -> Advice {
    Advice::Do(msg!("Put it on DRBD, unless both hosts share it."))
}
