//! Checks of the disks that the config does not name as DRBD devices: those on a shared resource,
//! those that one host at a time can use, and those outside DRBD.

use crate::core::advice::Advice;
use crate::core::command::OwnCommand;
use crate::core::contact::Ability;
use crate::core::drbd::Role;
use crate::core::message::Message;
use crate::core::migration::precheck::replicas::{self, restore_link};
use crate::core::migration::precheck::{Check, Checks, Objection};
use crate::core::migration::{Transfer, is_older_xen};
use crate::core::snapshot::{DiskSnapshot, DomuSnapshot, ResourceSnapshot};
use crate::core::storage::shared::{SharedSplit, check_handover};
use crate::core::storage::{
    DiskAtPath, DiskKind, Exclusive, Stack, needs_answers, own_resource_advice,
};
use crate::core::xen::Toolstack;
use crate::msg;

impl<'a> Checks<'a> {
    /// Checks the disks that are no DRBD devices themselves, and the shared resources below them.
    pub(super) fn stacked_disks(&mut self) {
        let here = self.here;
        let objections_before = self.found.len();
        for resource in &here.shared_replicas {
            self.shared_resource(resource);
        }
        self.resources_of_target();
        // The disks are compared only if their resources have passed. Without its resource the
        // target has no volume either.
        let are_resources_ready = self.found.len() == objections_before;
        for disk in here.disks.iter().filter(|disk| !disk.cdrom) {
            match (disk.kind(), &disk.stack) {
                (DiskKind::Own(_) | DiskKind::Shared(_), Some(stack)) if are_resources_ready => {
                    self.same_disk(disk, stack);
                }
                (DiskKind::Own(_) | DiskKind::Shared(_), _) => {}
                _ if !disk.writable => {}
                (DiskKind::OneHost(stack, why), _) => self.one_host_disk(disk, stack, why),
                (DiskKind::Outside, _) if disk.is_missing() => {
                    let what = msg!("{} has no {}", here.host, disk.target);
                    self.object(Check::Files, what, disk.how_to_activate(Some(&here.host)));
                }
                (DiskKind::Outside, _) => self.outside_disk(disk),
            }
        }
        if here.running().is_some() && !here.disks.iter().any(DiskSnapshot::is_on_drbd) {
            let what = msg!("{} has no disk on DRBD", here.domu);
            self.object(Check::Disks, what, put_it_on_drbd());
        }
        if !here.shared_resources().is_empty() {
            self.handover_can_be_guarded();
        }
    }

    /// Checks the shared resources by the config on the target, if the source has an older version
    /// that does not report what lies below its disks.
    fn resources_of_target(&mut self) {
        let is_older = !self.here.contact().has(Ability::SharedDisks);
        let Some(there) = self.there.filter(|_| is_older) else {
            return;
        };
        for name in there.shared_resources() {
            let resource = there.shared_replica(name);
            if let Some(Err(what)) =
                resource.map(|resource| check_handover(resource, &self.here.host))
            {
                let see = OwnCommand::Status.see();
                self.object(Check::Drbd, what, see.on(&there.host));
            }
        }
    }

    /// Checks a shared resource on both hosts. None of these checks can be ignored.
    fn shared_resource(&mut self, resource: &ResourceSnapshot) {
        let (here, to) = (self.here, &self.migration.to);
        let name = &resource.replica.resource;
        let ends: Vec<&DomuSnapshot> = [here].into_iter().chain(self.there).collect();
        if let Some(split) = SharedSplit::of(name, &ends) {
            let note = split.note();
            let advice = note.advice.into_iter().next().unwrap_or_else(restore_link);
            return self.object(Check::Drbd, note.what, advice);
        }
        let Some(peer) = resource
            .peer_towards(to)
            .filter(|_| !lacks_target(resource, self))
        else {
            let what = msg!("by drbd.conf, {} does not share {}", to, name);
            return self.object(Check::Drbd, what, replicas::only_with_disks());
        };
        // Only the connection to the target is checked, so third hosts are left out.
        let mut pair = resource.clone();
        pair.replica.peers.retain(|other| other.name == peer.name);
        pair.configured.peers.retain(|other| other.is(peer));
        let problem = replicas::failed_disk(&pair, to)
            .or_else(|| replicas::condition(here, &pair, None, Some(&restore_link())))
            .or_else(|| replicas::differences(here, &pair, to));
        if problem.is_some() {
            return self.problem(Check::Drbd, problem);
        }
        // A disk that one host at a time can use has an objection of its own.
        if !here.shared_resources().contains(&name) {
            return;
        }
        for (host, role) in [(&here.host, &resource.replica.role), (to, &peer.role)] {
            if *role != Role::Primary {
                let what = msg!("the shared resource {} is {} on {}", name, role, host);
                let promote = Advice::Fix(format!("drbdadm primary {name}")).on(host);
                return self.object(Check::Drbd, what, promote);
            }
        }
        if let Err(what) = check_handover(resource, to) {
            self.object(Check::Drbd, what, replicas::only_with_disks());
        }
    }

    /// Checks that the target has the same data under the path of a shared disk.
    fn same_disk(&mut self, disk: &DiskSnapshot, ours: &Stack) {
        let (path, to) = (&disk.target, &self.migration.to);
        // The target is asked only about a domU that could migrate now.
        if self.here.running().is_none() {
            return;
        }
        let Some(found) = self.disk_there(disk) else {
            return self.cannot_compare(disk);
        };
        if let Some(fault) = &found.mapping_fault {
            let what = msg!("{}: {}", to, fault.describe(path));
            let check = if fault.is_certain() {
                Check::Files
            } else {
                Check::Disks
            };
            let mut objection = Objection::new(check, what, fault.advice().on(to));
            // The start on the target would be refused.
            objection.is_certain = self.migration.transfer == Transfer::Cold;
            self.found.push(objection);
            if fault.is_certain() {
                return;
            }
        }
        let (what, advice) = match &found.stack {
            _ if !found.exists => (
                msg!("{} has no {}", to, path),
                disk.how_to_activate(Some(to)),
            ),
            Some(theirs) if theirs.identity == ours.identity && theirs.sectors == ours.sectors => {
                return;
            }
            Some(Stack {
                exclusive: Some(why),
                ..
            }) if found.is_volume_of(ours) => disk.exclusive_on(to, why),
            Some(theirs) if theirs.identity == ours.identity || found.is_volume_of(ours) => {
                // The host that shows the smaller size has missed the change, because a volume is
                // hardly ever made smaller.
                let is_old_here = ours.sectors < theirs.sectors;
                let host = if is_old_here { &self.here.host } else { to };
                (
                    msg!("{} has another size on {}", path, to),
                    disk.how_to_refresh().on(host),
                )
            }
            _ => (
                msg!("{} on {} is not the same disk as here", path, to),
                Advice::Do(msg!(
                    "Move that one out of the way, and activate or mount the shared one there."
                )),
            ),
        };
        self.object(Check::Files, what, advice);
    }

    /// Objects to a shared disk that the target has not described. That can be ignored only if the
    /// target is unable to: it has an older version, or there is no migration key.
    fn cannot_compare(&mut self, disk: &DiskSnapshot) {
        let to = &self.migration.to;
        let what = msg!("{} has not shown what {} is there", to, disk.target);
        let advice = match self.there {
            None => OwnCommand::Setup(to.as_str()).fix(),
            Some(_) if self.can_target_show_disks() => super::try_later(),
            Some(_) => Advice::Do(msg!("Install the same version on both hosts.")),
        };
        let objection = Objection::new(Check::Disks, what, advice);
        self.found.push(if self.can_target_show_disks() {
            objection.certain()
        } else {
            objection
        });
    }

    fn can_target_show_disks(&self) -> bool {
        self.there
            .is_some_and(|there| there.contact().has(Ability::SharedDisks))
    }

    /// Objects to a disk that only one host can use. `--ignore disks` is for a target that gets the
    /// same disk from this host, over NFS or iSCSI. So the objection can be ignored only if that
    /// may be the case.
    fn one_host_disk(&mut self, disk: &DiskSnapshot, stack: &Stack, why: &Exclusive) {
        let objection = Objection::new(Check::Disks, disk.why_local(), own_resource_advice());
        let may_be_exported = match self.disk_there(disk) {
            _ if *why == Exclusive::LvmPool => false,
            Some(found) => {
                found.is_on_network || found.stack.is_none() && found.is_volume_of(stack)
            }
            None => !self.can_target_show_disks(),
        };
        self.found.push(if may_be_exported {
            objection
        } else {
            objection.certain()
        });
    }

    /// Objects to a writable disk outside DRBD. A cold move may have one that is swap space on both
    /// hosts.
    fn outside_disk(&mut self, disk: &DiskSnapshot) {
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
        self.found.push(objection);
        if is_missing {
            self.object(Check::Files, msg!("{} has no {}", to, path), advice);
        }
    }

    fn disk_there(&self, disk: &DiskSnapshot) -> Option<&'a DiskAtPath> {
        disk_at(self.there?, disk)
    }

    /// Checks that both ends of the memory stream can check the shared resources after the suspend.
    fn handover_can_be_guarded(&mut self) {
        let here = self.here;
        let Some(there) = self.there.filter(|_| here.running().is_some()) else {
            return;
        };
        let is_cold = self.migration.transfer == Transfer::Cold;
        // In a live migration only the source needs a key. In a cold move both do, because each end
        // asks the other before it starts the domU.
        let needs_key = if is_cold { &[here, there][..] } else { &[here] };
        if let Some(end) = needs_key.iter().find(|end| end.contact().is_keyless()) {
            let other = if end.host == here.host { there } else { here };
            let what = msg!("{} has no migration key", end.host);
            let setup = OwnCommand::Setup(other.host.as_str()).fix().on(&end.host);
            if !is_cold {
                self.object(Check::Disks, what, setup);
            } else if needs_answers(here.disks.iter().as_slice()) {
                self.object(Check::Host, what, setup);
            }
        } else if !is_cold
            && (here.toolstack == Toolstack::Xm
                || self.migration.own_transport
                || is_older_xen(&here.xen, "4.6"))
        {
            self.object(
                Check::Disks,
                unguarded(),
                Advice::Do(msg!("Move it with --cold.")),
            );
        }
    }
}

fn unguarded() -> Message {
    msg!(
        "with xm, option -s or Xen before 4.6, a split brain of a shared resource during the move is not noticed, and loses the guest's last writes"
    )
}

/// Whether drbd.conf names its hosts, and the target is not among them.
fn lacks_target(resource: &ResourceSnapshot, checks: &Checks<'_>) -> bool {
    let file = &resource.configured;
    let is_other = |there: &DomuSnapshot| !file.has_host(&there.host);
    file.hosts().next().is_some() && checks.there.is_some_and(is_other)
}

fn disk_at<'a>(end: &'a DomuSnapshot, disk: &DiskSnapshot) -> Option<&'a DiskAtPath> {
    end.details()?.disks.get(&disk.target)
}

fn put_it_on_drbd() -> Advice {
    Advice::Do(msg!("Put it on DRBD, unless both hosts share it."))
}
