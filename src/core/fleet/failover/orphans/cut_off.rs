//! Judges the hosts that answer, but to which DRBD is not connected. A failover and its plan both ask
//! this, so that no plan offers what the start would refuse.

use crate::core::drbd::Replica;
use crate::core::drbd::outdating::{Age, can_show_age};
use crate::core::fleet::model::{DiskOnHost, Domu, DomuOnHost};
use crate::core::replication::absent_host::{
    AbsentHost, DrbdContact, HostVerdict, SshAnswer, age_of,
};
use crate::core::replication::connect;
use crate::core::replication::mismatch::HostReplica;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::names::{HostName, ResourceName};
use crate::msg;

/// A host that answers, and is not connected to one disk of the host that would start the domU.
pub(crate) struct CutOffHost<'d, 'a> {
    pub disk: &'d DiskOnHost<'a>,
    pub there: &'d DomuOnHost<'a>,
    pub verdict: HostVerdict,
}

/// Only the host that starts the domU has read all the metadata that the verdict needs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum AskedFor {
    Start,
    /// It assumes the best of what has not been read.
    Plan,
}

impl<'a> Domu<'a> {
    pub(crate) fn cut_off_hosts<'d>(
        &'d self,
        here: &'d DomuOnHost<'a>,
        asked_for: AskedFor,
    ) -> Vec<CutOffHost<'d, 'a>> {
        let mut found = Vec::new();
        for disk in &here.disks {
            for there in self.hosts.iter().filter(|it| it.host != here.host) {
                if is_cut_off(disk, there) {
                    let verdict = self.as_absent_host(here, disk, there, asked_for).verdict();
                    found.push(CutOffHost {
                        disk,
                        there,
                        verdict,
                    });
                }
            }
        }
        found
    }

    fn as_absent_host(
        &self,
        here: &DomuOnHost<'_>,
        disk: &DiskOnHost<'_>,
        there: &DomuOnHost<'_>,
        asked_for: AskedFor,
    ) -> AbsentHost {
        let (us, link) = (here.host, disk.link_to(there.host));
        let (name, inventory) = (disk.name(), self.inventory_for_failover(there.host));
        let blank = inventory
            .map(|it| &it.lost_replicas)
            .filter(|it| it.contains(name));
        let has_left = inventory.is_some_and(|it| it.has_left_disk_to(us, name));
        let mut ahead_of = here.view.iter().flat_map(|it| &it.ahead_of_absent_hosts);
        let is_ahead = ahead_of.any(|(resource, host)| resource == name && host == there.host);
        let is_ahead_of_blank = blank.is_some() && (is_ahead || asked_for == AskedFor::Plan);
        let replica = inventory.and_then(|it| it.replica(name));
        // If a blank host has kept a volume, DRBD has to compare that first.
        let has_no_replica = has_left
            || is_ahead_of_blank
            || blank.is_some_and(|it| !it.may_have_volumes())
            || replica.is_some_and(Replica::has_lost_its_data);
        let answer = if has_no_replica {
            SshAnswer::NoReplica
        } else {
            self.idle_replica(us, disk, there, asked_for)
                .unwrap_or(SshAnswer::None)
        };
        AbsentHost {
            contact: link.map_or(DrbdContact::Other, DrbdContact::of),
            answer,
            is_diskless: link.is_some_and(|it| it.is_diskless),
            is_behind: has_left
                || is_ahead_of_blank
                || (has_no_replica && self.has_outlived(us, name, there.host)),
            is_dead: false,
            is_outdated_for_all: false,
        }
    }

    /// Whether the disk of `us` has gone on from a failed one, by the record of any host.
    fn has_outlived(&self, us: &HostName, name: &ResourceName, failed: &HostName) -> bool {
        let inventory = self.inventory_for_failover(us);
        let own = inventory.and_then(|it| it.replica(name)?.data_generation.as_ref());
        let (Some(fleet), Some(own)) = (self.fleet, own) else {
            return false;
        };
        let record = &fleet.here.left_behind;
        let mut left = record.entries_of(name).iter().map(|it| &it.data);
        left.any(|it| {
            it.host == *failed && it.uuids.is_bitmap_in(own) && record.has_outlived(us, it, false)
        })
    }

    fn idle_replica(
        &self,
        us: &HostName,
        disk: &DiskOnHost<'_>,
        there: &DomuOnHost<'_>,
        asked_for: AskedFor,
    ) -> Option<SshAnswer> {
        let inventory = self.inventory_for_failover(there.host)?;
        let theirs = HostReplica {
            host: there.host,
            replica: inventory.replica(disk.name())?,
            configured: inventory.resource_config(disk.name())?,
        };
        let may_outdate = disk.is_exclusive() && disk.replica.may_be_newest();
        let ours = self.inventory_for_failover(us)?.replica(disk.name())?;
        let own = ours.data_generation.as_ref();
        let is_unread = own.is_none() || theirs.replica.data_generation.is_none();
        let age = if asked_for == AskedFor::Plan && is_unread {
            let may_yield = can_show_age(theirs.replica, theirs.configured, us)
                && (!theirs.replica.is_standalone() || theirs.configured.has_fencing());
            may_yield.then_some(Age::Equal)
        } else {
            age_of(theirs, &disk.links, own?)
        };
        age.filter(|_| may_outdate).map(SshAnswer::Idle)
    }

    /// Why the failover of a host would not start the domU on `host`.
    pub(in crate::core::fleet) fn objection_by_cut_off_hosts(
        &self,
        host: &HostName,
    ) -> Option<Note> {
        let hosts = self.cut_off_hosts(self.on(host)?, AskedFor::Plan);
        let cut_off = hosts.iter().find(|it| !it.verdict.allows_start())?;
        Some(self.objection_to(cut_off))
    }

    /// A silent host that `host` has lost too, and without whose death it starts nothing. The one on
    /// which the domU was last is implied.
    pub(crate) fn unnamed_silent_host(
        &self,
        host: &HostName,
        dead: &[HostName],
    ) -> Option<HostName> {
        let (fleet, on) = (self.fleet?, self.on(host)?);
        let last = self.location.host().or(on.state_entry.map(|it| &it.host));
        let lost = on.exclusive_disk_links().filter(|it| !it.is_connected());
        let mut hosts = lost.flat_map(|link| &link.hosts);
        let found =
            hosts.find(|it| fleet.may_be_dead(it) && !dead.contains(it) && last != Some(it));
        found.cloned()
    }

    /// Says why that host is not connected, and what helps.
    pub(crate) fn objection_to(&self, cut_off: &CutOffHost<'_, '_>) -> Note {
        let (disk, host, name) = (cut_off.disk, cut_off.there.host, cut_off.disk.name());
        let remote = cut_off.there.disk(name).map(|it| it.replica);
        if let Some(remote) = remote.filter(|it| it.is_up()) {
            let what = msg!("{} is up, but DRBD {} is not connected to it", host, name);
            // The network may be fine.
            if disk.replica.is_standalone() || remote.is_standalone() {
                return Note::new(what, [Advice::compare_sides()]);
            }
            let restore = Advice::Do(msg!("Restore the network link between the hosts."));
            let recover = Advice::recover(&self.name).when(msg!("that is resolved"));
            return Note::new(what, [restore, recover]);
        }
        let inventory = self.inventory_for_failover(host).into_iter();
        let mut jobs = inventory.flat_map(|it| &it.unfinished_disks);
        // In the middle of a `disk move`, its drbd.conf lacks the resource.
        let advice = if remote.is_none() && jobs.any(|job| job.resource == *name) {
            OwnCommand::Disks.as_see()
        } else {
            // `drbdadm up` also connects, so where that is not safe, other advice takes its place.
            let theirs = cut_off.there.disk(name).and_then(|it| it.configured);
            let bring_up = Advice::Fix(connect::command_to_bring_up(name, theirs));
            connect::guard_adjust_advice(bring_up, disk.configured, None)
        };
        let what = msg!(
            "{} is up; {} is down there, and its data may be newer",
            host,
            name
        );
        Note::new(what, [advice.on(host)])
    }
}

/// Whether DRBD here should be connected to that host, and is not. If drbd.conf does not name the
/// peer (`floating`), any host that has the resource up may be that peer.
fn is_cut_off(disk: &DiskOnHost<'_>, there: &DomuOnHost<'_>) -> bool {
    match disk.link_to(there.host) {
        // DRBD 9 allows two replicas that are not meant to be connected to each other.
        Some(link) => link.has_connection && !link.is_connected(),
        None => {
            let has_disk = there.disk(disk.name()).is_some_and(|it| it.replica.is_up());
            has_disk && disk.may_be_on(there.host) && !disk.replica.is_connected()
        }
    }
}
