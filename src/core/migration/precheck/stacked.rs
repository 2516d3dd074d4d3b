//! Checks of the disks that the config does not name as DRBD devices: those on a shared resource,
//! those that one host at a time can use, and those outside DRBD.
//!
//! Such a disk is, for example, a logical volume or a file. Its *stack* is what lies between it and
//! DRBD. `here` is the source, and `there` the target, if it could be inspected. Each check adds
//! *objections* to the migration. Of the kinds used here, `--ignore` can overrule only those of
//! [`Check::Disks`], unless they are marked as unignorable.

use crate::core::advice::Advice;
use crate::core::command::OwnCommand;
use crate::core::contact::Ability;
use crate::core::drbd::Role;
use crate::core::message::Message;
use crate::core::migration::precheck::replicas::{self, advice_to_restore_link};
use crate::core::migration::precheck::{Check, Checks, Objection};
use crate::core::migration::{Transfer, is_older_xen};
use crate::core::snapshot::{DiskSnapshot, DomuSnapshot, ResourceSnapshot};
use crate::core::storage::shared::{SharedSplitBrain, check_handover};
use crate::core::storage::{
    DiskAtPath, DiskKind, DiskStack, ExclusiveReason, own_resource_advice,
    start_needs_all_sharing_hosts,
};
use crate::core::xen::Toolstack;
use crate::msg;

impl<'a> Checks<'a> {
    /// Checks the disks that are no DRBD devices themselves, and the shared resources below them.
    pub(super) fn check_stacked_disks(&mut self) {
        let here = self.here;
        let objections_before = self.objections.len();
        for resource in &here.shared_replicas {
            self.check_shared_resource(resource);
        }
        self.check_shared_resources_of_target();
        // The disks are compared only if their resources have passed. Without its resource the
        // target has no volume either.
        let are_resources_ready = self.objections.len() == objections_before;
        for disk in here.disks.iter().filter(|disk| !disk.cdrom) {
            match (disk.kind(), &disk.stack) {
                // An own resource has a stack only if the config does not name it, and the kernel
                // has shown that the disk's path leads to it.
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
                    let what = msg!("{} has no {}", here.host, disk.target);
                    self.add_objection(Check::Files, what, disk.how_to_activate(Some(&here.host)));
                }
                (DiskKind::NotOnDrbd, _) => self.object_to_disk_outside_drbd(disk),
            }
        }
        if here.running_domain().is_some() && !here.disks.iter().any(DiskSnapshot::is_on_drbd) {
            let what = msg!("{} has no disk on DRBD", here.domu);
            self.add_objection(Check::Disks, what, put_it_on_drbd());
        }
        if !here.shared_resources().is_empty() {
            self.check_handover_can_be_guarded();
        }
    }

    /// Checks the shared resources by the config on the target, if the source has an older version
    /// that does not report what lies below its disks. That can happen when the target runs the
    /// checks, as for `reverse ALL`.
    fn check_shared_resources_of_target(&mut self) {
        let is_older = !self.here.capabilities().supports(Ability::SharedDisks);
        if !is_older {
            return;
        }
        let Some(there) = self.there else {
            return;
        };
        for name in there.shared_resources() {
            if let Some(resource) = there.shared_replica(name)
                && let Err(what) = check_handover(resource, &self.here.host)
            {
                let see = OwnCommand::Status.as_see();
                self.add_objection(Check::Drbd, what, see.on(&there.host));
            }
        }
    }

    /// Checks a shared resource on both hosts. None of these checks can be ignored.
    fn check_shared_resource(&mut self, resource: &ResourceSnapshot) {
        let (here, to) = (self.here, &self.migration.to);
        let name = &resource.replica.resource;
        let ends: Vec<&DomuSnapshot> = [here].into_iter().chain(self.there).collect();
        if let Some(split) = SharedSplitBrain::of(name, &ends) {
            let note = split.note();
            let advice = note
                .advice
                .into_iter()
                .next()
                .unwrap_or_else(advice_to_restore_link);
            return self.add_objection(Check::Drbd, note.what, advice);
        }
        // `peer_towards` takes a resource's only peer for the target, whatever its name. So
        // drbd.conf is asked as well.
        let Some(peer) = resource
            .peer_towards(to)
            .filter(|_| !lacks_target(resource, self))
        else {
            let what = msg!("by drbd.conf, {} does not share {}", to, name);
            return self.add_objection(
                Check::Drbd,
                what,
                replicas::advice_to_use_hosts_with_disks(),
            );
        };
        // Only the connection to the target is checked, so third hosts are left out.
        let mut pair = resource.clone();
        pair.replica.peers.retain(|other| other.name == peer.name);
        pair.configured
            .peers
            .retain(|other| other.matches_kernel_peer(peer));
        // The roles are checked below.
        let required_role = None;
        let problem = replicas::failed_disk_problem(&pair, to)
            .or_else(|| {
                replicas::replica_problem(
                    here,
                    &pair,
                    required_role,
                    Some(&advice_to_restore_link()),
                )
            })
            .or_else(|| replicas::differing_blocks_problem(here, &pair, to));
        if problem.is_some() {
            return self.add_problem(Check::Drbd, problem);
        }
        // The rest is only for a resource that the domU really shares. If only one host at a time
        // can use its disk, that gets an objection of its own.
        if !here.shared_resources().contains(&name) {
            return;
        }
        for (host, role) in [(&here.host, &resource.replica.role), (to, &peer.role)] {
            if *role != Role::Primary {
                let what = msg!("the shared resource {} is {} on {}", name, role, host);
                let promote = Advice::Fix(format!("drbdadm primary {name}")).on(host);
                return self.add_objection(Check::Drbd, what, promote);
            }
        }
        if let Err(what) = check_handover(resource, to) {
            self.add_objection(
                Check::Drbd,
                what,
                replicas::advice_to_use_hosts_with_disks(),
            );
        }
    }

    /// Checks that the target has the same data under the path of a shared disk.
    fn check_same_disk(&mut self, disk: &DiskSnapshot, source_stack: &DiskStack) {
        let (path, to) = (&disk.target, &self.migration.to);
        // The target is asked only about a domU that could migrate now.
        if self.here.running_domain().is_none() {
            return;
        }
        let Some(on_target) = self.disk_there(disk) else {
            return self.object_to_undescribed_disk(disk);
        };
        // The target's mapping of the volume is wrong, or could not be checked.
        if let Some(fault) = &on_target.mapping_fault {
            let what = msg!("{}: {}", to, fault.describe(path));
            // Only a mapping that could not be checked can be ignored, with `--ignore disks`.
            let check = if fault.is_certain() {
                Check::Files
            } else {
                Check::Disks
            };
            let mut objection = Objection::new(check, what, fault.advice().on(to));
            // Ignoring it would not help a cold move: the start on the target would be refused.
            objection.is_unignorable = self.migration.transfer == Transfer::Cold;
            self.objections.push(objection);
            if fault.is_certain() {
                return;
            }
        }
        let (what, advice) = match &on_target.stack {
            // The target has nothing under that path.
            _ if !on_target.exists => (
                msg!("{} has no {}", to, path),
                disk.how_to_activate(Some(to)),
            ),
            // The same disk with the same size: all is well.
            Some(target_stack)
                if target_stack.identity == source_stack.identity
                    && target_stack.sectors == source_stack.sectors =>
            {
                return;
            }
            // The same volume, but on the target it is usable by only one host at a time.
            Some(DiskStack {
                exclusive: Some(why),
                ..
            }) if on_target.is_volume_of(source_stack) => disk.exclusive_use_problem(to, why),
            // The same disk or volume otherwise, which is reported as a difference in size.
            Some(target_stack)
                if target_stack.identity == source_stack.identity
                    || on_target.is_volume_of(source_stack) =>
            {
                // The host that shows the smaller size has missed the change, because a volume is
                // hardly ever made smaller.
                let is_old_here = source_stack.sectors < target_stack.sectors;
                let host = if is_old_here { &self.here.host } else { to };
                (
                    msg!("{} has another size on {}", path, to),
                    disk.how_to_refresh().on(host),
                )
            }
            // Another disk, or one that is not on DRBD there.
            _ => (
                msg!("{} on {} is not the same disk as here", path, to),
                Advice::Do(msg!(
                    "Move that one out of the way, and activate or mount the shared one there."
                )),
            ),
        };
        self.add_objection(Check::Files, what, advice);
    }

    /// Objects to a shared disk that the target has not described. That can be ignored only if the
    /// target is unable to: it has an older version, or there is no migration key.
    fn object_to_undescribed_disk(&mut self, disk: &DiskSnapshot) {
        let to = &self.migration.to;
        let what = msg!("{} has not shown what {} is there", to, disk.target);
        let advice = match self.there {
            None => OwnCommand::Setup(to.as_str()).as_fix(),
            Some(_) if self.can_target_show_disks() => super::try_later(),
            Some(_) => Advice::Do(msg!("Install the same version on both hosts.")),
        };
        let objection = Objection::new(Check::Disks, what, advice);
        self.objections.push(if self.can_target_show_disks() {
            objection.unignorable()
        } else {
            objection
        });
    }

    fn can_target_show_disks(&self) -> bool {
        self.there
            .is_some_and(|there| there.capabilities().supports(Ability::SharedDisks))
    }

    /// Objects to a disk that only one host can use. `--ignore disks` is for a target that gets the
    /// same disk from this host, over NFS or iSCSI. So the objection can be ignored only if that
    /// may be the case.
    fn object_to_one_host_disk(
        &mut self,
        disk: &DiskSnapshot,
        stack: &DiskStack,
        why: &ExclusiveReason,
    ) {
        let objection = Objection::new(Check::Disks, disk.why_local(), own_resource_advice());
        let may_be_exported = match self.disk_there(disk) {
            // The state of a pool is in one host's memory, however the target reaches the disk.
            _ if *why == ExclusiveReason::LvmPool => false,
            Some(on_target) => {
                // Over NFS, the target sees a file that another machine serves. Over iSCSI, it sees
                // the same logical volume, but no DRBD below it.
                let is_same_volume_without_drbd =
                    on_target.stack.is_none() && on_target.is_volume_of(stack);
                on_target.is_on_network || is_same_volume_without_drbd
            }
            // A target that is unable to describe its disks gets the benefit of the doubt.
            None => !self.can_target_show_disks(),
        };
        self.objections.push(if may_be_exported {
            objection
        } else {
            objection.unignorable()
        });
    }

    /// Objects to a writable disk outside DRBD. A cold move may have one that is swap space on both
    /// hosts.
    fn object_to_disk_outside_drbd(&mut self, disk: &DiskSnapshot) {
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
        let details = self.there.and_then(DomuSnapshot::details);
        let is_missing = details.is_some_and(|details| details.files.get(path) == Some(&false));
        let objection = Objection::new(Check::Disks, disk.why_local(), advice.clone());
        self.objections.push(objection);
        // `--ignore disks` overrules that objection, but must not let a missing disk pass.
        if is_missing {
            self.add_objection(Check::Files, msg!("{} has no {}", to, path), advice);
        }
    }

    fn disk_there(&self, disk: &DiskSnapshot) -> Option<&'a DiskAtPath> {
        disk_at(self.there?, disk)
    }

    /// Checks that the hosts can guard the handover of a domU on a shared resource.
    fn check_handover_can_be_guarded(&mut self) {
        // If the target was not inspected, the shared disks have an objection already.
        let Some(there) = self.there else {
            return;
        };
        // A domU that is not running has no handover.
        if self.here.running_domain().is_none() {
            return;
        }
        match self.migration.transfer {
            Transfer::Live => self.check_live_handover(there),
            Transfer::Cold => self.check_cold_handover(there),
        }
    }

    /// Both ends of the memory stream must check after the guest's suspend that the resource is
    /// still connected. That needs a migration key on the source, `xl` of Xen 4.6 or later, and the
    /// transport of xen-drbd. With `--ignore disks` the operator takes the risk of doing without.
    fn check_live_handover(&mut self, there: &DomuSnapshot) {
        let here = self.here;
        if let Some((what, setup)) = missing_key_problem(here, there) {
            self.add_objection(Check::Disks, what, setup);
        } else if here.toolstack == Toolstack::Xm
            || self.migration.has_custom_transport
            || is_older_xen(&here.xen_version, "4.6")
        {
            self.add_objection(
                Check::Disks,
                unguarded_handover_message(),
                Advice::Do(msg!("Move it with --cold.")),
            );
        }
    }

    /// Either end may have to start the domU: the target, or the source after a failure. If that
    /// start has to ask the other hosts, both need a migration key. That cannot be ignored, because
    /// the start would be refused.
    fn check_cold_handover(&mut self, there: &DomuSnapshot) {
        let here = self.here;
        let problem = missing_key_problem(here, there).or_else(|| missing_key_problem(there, here));
        if let Some((what, setup)) = problem
            && start_needs_all_sharing_hosts(here.disks.iter().as_slice())
        {
            self.add_objection(Check::Host, what, setup);
        }
    }
}

/// The problem and its fix, if `end` has no migration key with which to reach `other`.
fn missing_key_problem(end: &DomuSnapshot, other: &DomuSnapshot) -> Option<(Message, Advice)> {
    if !end.capabilities().is_keyless() {
        return None;
    }
    let what = msg!("{} has no migration key", end.host);
    let setup = OwnCommand::Setup(other.host.as_str()).as_fix();
    Some((what, setup.on(&end.host)))
}

fn unguarded_handover_message() -> Message {
    msg!(
        "with xm, option -s or Xen before 4.6, a split brain of a shared resource during the move is not noticed, and loses the guest's last writes"
    )
}

/// Whether drbd.conf names its hosts, and the target is not among them.
fn lacks_target(resource: &ResourceSnapshot, checks: &Checks<'_>) -> bool {
    let configured = &resource.configured;
    let is_other = |there: &DomuSnapshot| !configured.has_host(&there.host);
    configured.hosts().next().is_some() && checks.there.is_some_and(is_other)
}

/// What this host has reported about the path of the disk.
fn disk_at<'a>(end: &'a DomuSnapshot, disk: &DiskSnapshot) -> Option<&'a DiskAtPath> {
    end.details()?.disks.get(&disk.target)
}

fn put_it_on_drbd() -> Advice {
    Advice::Do(msg!("Put it on DRBD, unless both hosts share it."))
}
