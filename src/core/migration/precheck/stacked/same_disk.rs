//! Checks that the path of a disk leads to the same data on the target as on the source. A logical
//! volume or a file on a shared resource has to be active or mounted on both hosts, and each host
//! may have something else under that path.

use crate::core::migration::Transfer;
use crate::core::migration::precheck::replicas::DiskProblem;
use crate::core::migration::precheck::{Checks, Objection, try_later};
use crate::core::report::advice::Advice;
use crate::core::report::check::Check;
use crate::core::storage::{DiskAtPath, DiskStack, DiskView, MappingFault};
use crate::msg;

impl Checks<'_> {
    /// Compares the disk, and its stack on the source, with what the target has under its path.
    pub(super) fn check_same_disk(&mut self, disk: &DiskView, source_stack: &DiskStack) {
        // The target is asked only about a domU that could migrate now.
        if self.here.running_domain().is_none() {
            return;
        }
        let Some(on_target) = self.disk_there(disk) else {
            return self.object_to_undescribed_disk(disk);
        };
        if let Some(fault) = &on_target.mapping_fault {
            self.object_to_mapping(disk, fault);
            if fault.is_certain() {
                return;
            }
        }
        let problem = self.other_disk_problem(disk, source_stack, on_target);
        self.add_problem(Check::Files, problem);
    }

    /// Objects to a logical volume whose device-mapper table on the target no longer agrees with
    /// LVM's metadata, or could not be compared with it.
    fn object_to_mapping(&mut self, disk: &DiskView, fault: &MappingFault) {
        let (path, to) = (&disk.target, &self.migration.to);
        let what = msg!("{}: {}", to, fault.describe(path));
        // A table that is known to be wrong can never be ignored. One that could not be compared
        // can, with `--ignore disks`.
        let check = if fault.is_certain() {
            Check::Files
        } else {
            Check::Disks
        };
        let mut objection = Objection::new(check, what, fault.advice().on(to));
        // But not for a cold move, because the start on the target would be refused anyway.
        objection.is_unignorable = self.migration.transfer == Transfer::Cold;
        self.objections.push(objection);
    }

    /// How the disk on the target differs from that on the source. `None`: it is the same.
    fn other_disk_problem(
        &self,
        disk: &DiskView,
        source_stack: &DiskStack,
        on_target: &DiskAtPath,
    ) -> Option<DiskProblem> {
        let (path, to) = (&disk.target, &self.migration.to);
        let another_disk = || {
            let what = msg!("{} on {} is not the same disk as here", path, to);
            let advice = Advice::Do(msg!(
                "Move that one out of the way, and activate or mount the shared one there."
            ));
            (what, advice)
        };
        if !on_target.exists {
            let what = msg!("{} has no {}", to, path);
            return Some((what, disk.how_to_activate(Some(to))));
        }
        // Without a stack, the disk there is not on DRBD.
        let Some(target_stack) = &on_target.stack else {
            return Some(another_disk());
        };
        // The identity describes all layers, from the disk down to DRBD.
        let has_same_layers = target_stack.identity == source_stack.identity;
        if has_same_layers && target_stack.sectors == source_stack.sectors {
            return None;
        }
        // This compares only the top layer: is it the same logical volume, whatever lies below?
        let is_same_volume = on_target.is_volume_of(source_stack);
        if !has_same_layers && !is_same_volume {
            return Some(another_disk());
        }
        // On the target only one host at a time can use the volume, as when it has a snapshot.
        if is_same_volume && let Some(why) = &target_stack.exclusive {
            return Some(disk.exclusive_use_problem(to, why));
        }
        // Any other difference is taken for a resize that one host has missed. That is the host
        // with the smaller size, because a volume is hardly ever made smaller.
        let is_old_here = source_stack.sectors < target_stack.sectors;
        let host = if is_old_here { &self.here.host } else { to };
        let what = msg!("{} has another size on {}", path, to);
        Some((what, disk.how_to_refresh().on(host)))
    }

    /// Objects to a shared disk that the target has not described. That can be ignored only if the
    /// target is unable to: there is no migration key.
    fn object_to_undescribed_disk(&mut self, disk: &DiskView) {
        let to = &self.migration.to;
        let what = msg!("{} has not shown what {} is there", to, disk.target);
        match self.there {
            None => self.add_objection(Check::Disks, what, self.here.key_advice(to)),
            Some(_) => self.add_unignorable(Check::Disks, what, try_later()),
        }
    }
}
