//! Resyncs: how they begin, what the target inherits, and how they get stuck (`drbd_sender.c`).

use crate::model::comparison::{Ends, Resync};
use crate::model::drbd::{ACTIVITY_LOG_EXTENT, JUST_CREATED, SIZE, replace};
use crate::model::races::Race;
use crate::model::{Fleet, Quirk};
use xen_drbd::core::drbd::{Disk, Replication, Role};

/// DRBD 8 adds this to the bitmap's generation when a resync begins (`UUID_NEW_BM_OFFSET`).
const NEW_BITMAP_OFFSET: u64 = 1 << 48;

impl Fleet {
    pub(super) fn begin_agreed_sync(&mut self, resource: &str, ends: &Ends<'_>, resync: Resync) {
        let target = &ends[resync.target];
        if !resync.is_chosen {
            self.begin_automatic_sync(resource, target.peer, target.host);
        } else if self.may_begin_sync(resource, target.peer, target.host) {
            self.begin_sync(resource, target.peer, target.host);
        }
    }

    /// Starts a resync that DRBD has decided on by itself. If no bitmap of the source counts from the
    /// target's generation, DRBD 9 marks the whole disk (rule `history-self`).
    pub(crate) fn begin_automatic_sync(&mut self, resource: &str, source: &str, target: &str) {
        if !self.may_begin_sync(resource, source, target) {
            return;
        }
        self.check_overwrite(resource, source, target);
        let is_v9 = self.is_v9(source);
        let old = self.replica(target, resource).expect("a replica").current;
        let from = self.replica_mut(source, resource).expect("a replica");
        if is_v9 && ![JUST_CREATED, from.current].contains(&old) && !from.has_bitmap_since(old) {
            from.set_base(target, old);
            for (host, peer) in [(source, target), (target, source)] {
                self.link_mut(host, resource, peer)
                    .expect("a peer")
                    .differing = SIZE - ACTIVITY_LOG_EXTENT;
            }
        }
        self.begin_sync(resource, source, target);
    }

    /// `drbdadm invalidate-remote`. A Primary of DRBD 9 also begins a generation if it loses a good
    /// disk.
    pub fn invalidate_peer(&mut self, host: &str, resource: &str, peer: &str) {
        let was_outdated = self
            .replica(peer, resource)
            .is_some_and(|it| it.disks.contains(&Disk::Outdated));
        self.begin_ordered_sync(resource, host, peer);
        let is_primary = self
            .replica(host, resource)
            .is_some_and(|it| it.role == Role::Primary);
        if is_primary && self.is_v9(host) && !was_outdated {
            self.begin_generation(host, resource);
        }
    }

    /// Starts a resync. The target is Inconsistent until it ends.
    pub fn begin_sync(&mut self, resource: &str, source: &str, target: &str) {
        let takes = self.resource(resource).map_or(0, |r| r.sync_takes);
        let until = self.clock + takes;
        let left_behind = self.left_behind(target, resource);
        let mut generation = 0;
        if let Some(replica) = self.replica_mut(target, resource) {
            // `drbd_uuid_resync_starting`
            replica.start_bitmaps(&left_behind);
            generation = replica.current;
            replica
                .disks
                .iter_mut()
                .filter(|d| **d != Disk::Diskless)
                .for_each(|d| *d = Disk::Inconsistent);
        }
        for (h, p, word) in [
            (source, target, Replication::SyncSource),
            (target, source, Replication::SyncTarget),
        ] {
            if let Some(link) = self.link_mut(h, resource, p) {
                link.replication = word;
                link.sync_until = Some(until);
                link.stalled = None;
                link.synced_from = generation;
                link.may_reconcile_late = false;
            }
        }
        if !self.is_v9(source)
            && let Some(link) = self.link_mut(source, resource, target)
            && link.base != 0
        {
            link.base = link.base.wrapping_add(NEW_BITMAP_OFFSET);
        }
        self.log(format!(
            "{source}–{target}: {resource} resync to {target} begins"
        ));
        self.refresh_seen();
    }

    /// The target waits for a bitmap that the source does not know it should send.
    pub fn leave_target_waiting(&mut self, resource: &str, source: &str, target: &str) {
        self.end_sync(resource, source, target);
        let replica = self.replica_mut(target, resource).expect("a replica");
        replica.outdate();
        replica.peers.get_mut(source).expect("a peer").replication = Replication::BitMapTarget;
        self.log(format!(
            "{target}: {resource} is stuck as target of {source}"
        ));
        self.refresh_seen();
    }

    /// The source waits in that state, while the target knows of no resync.
    pub fn leave_source_waiting(
        &mut self,
        resource: &str,
        source: &str,
        target: &str,
        state: Replication,
    ) {
        self.end_sync(resource, source, target);
        let link = self.link_mut(source, resource, target).expect("a peer");
        link.replication = state;
        self.log(format!(
            "{source}: {resource} is stuck as source for {target}"
        ));
        self.refresh_seen();
    }

    /// Each waits for the other to ask for blocks.
    pub(super) fn leave_both_as_sources(&mut self, resource: &str, a: &str, b: &str) {
        for (host, peer) in [(a, b), (b, a)] {
            let link = self.link_mut(host, resource, peer).expect("a peer");
            link.replication = Replication::SyncSource;
        }
        self.log(format!("{a}–{b}: {resource} is stuck with two sources"));
    }

    pub(super) fn end_sync(&mut self, resource: &str, a: &str, b: &str) {
        for (host, peer) in [(a, b), (b, a)] {
            if let Some(link) = self.link_mut(host, resource, peer)
                && link.replication != Replication::Off
            {
                link.replication = Replication::Established;
                (link.sync_until, link.stalled) = (None, None);
            }
        }
    }

    /// A source that the Primary does not write to would send old blocks (`check_resync_source`).
    pub(super) fn abort_syncs_from_weak_sources(
        &mut self,
        host: &str,
        resource: &str,
        primary: &str,
    ) {
        let replica = self.replica(host, resource).expect("a replica");
        let weak = self.weak_hosts(primary, resource);
        let sources = replica.sources().filter(|it| weak.contains(it));
        for source in Vec::from_iter(sources.cloned()) {
            self.end_sync(resource, &source, host);
        }
    }

    /// Stops the clock of the resyncs that stand still, and starts it again.
    fn stall_syncs(&mut self) {
        let clock = self.clock;
        for resource in &mut self.resources {
            let is_stalled = self
                .quirks
                .iter()
                .any(|quirk| matches!(quirk, Quirk::StalledResync(name) if *name == resource.name));
            for link in resource.on.values_mut().flat_map(|r| r.peers.values_mut()) {
                if is_stalled && let Some(until) = link.sync_until.take() {
                    link.stalled = Some(until.saturating_sub(clock));
                } else if !is_stalled && let Some(left) = link.stalled.take() {
                    link.sync_until = Some(clock + left);
                }
            }
        }
    }

    /// A resync or a verify goes on, or stands still.
    pub(super) fn has_syncs(&self) -> bool {
        for resource in &self.resources {
            for replica in resource.on.values() {
                for link in replica.peers.values() {
                    if link.sync_until.is_some() || link.stalled.is_some() {
                        return true;
                    }
                }
            }
        }
        false
    }

    /// Ends the resyncs whose time has come.
    pub(crate) fn finish_syncs(&mut self) {
        if self.has_syncs() {
            self.stall_syncs();
            self.finish_verifies();
            self.finish_syncs_until(self.clock);
        }
    }

    pub(super) fn finish_syncs_until(&mut self, time: u64) {
        let mut over = Vec::new();
        for resource in &self.resources {
            for (host, replica) in &resource.on {
                for source in replica.sources() {
                    let link = &replica.peers[source];
                    if link.sync_until.is_some_and(|t| t <= time) && link.is_heard() {
                        let name = resource.name.clone();
                        over.push((link.differing, name, source.clone(), host.clone()));
                    }
                }
            }
        }
        self.races.order(Race::ResyncsInReverse, &mut over);
        // Of two resyncs to one disk, DRBD 9 runs the shorter one.
        over.sort_by_key(|(marks, ..)| *marks);
        for (marks, resource, source, target) in over {
            let link = self.link_mut(&target, &resource, &source).expect("a peer");
            let is_due = link.sync_until.is_some_and(|t| t <= time);
            let from = self.replica(&source, &resource).expect("a replica");
            // A source pauses while it is a target itself.
            if is_due && from.sources().next().is_none() {
                self.finish_sync(&resource, &source, &target, marks);
            }
        }
    }

    /// `drbd_resync_finished`.
    fn finish_sync(&mut self, resource: &str, source: &str, target: &str, marks: u64) {
        let from = self.replica(source, resource).expect("a replica").clone();
        let is_late = self.replica(target, resource).expect("a replica").peers[source]
            .may_reconcile_late
            && self.races.happens(Race::ReconciliationComesLate);
        self.end_sync(resource, source, target);
        for (host, peer) in [(source, target), (target, source)] {
            let link = self.link_mut(host, resource, peer).expect("a peer");
            (link.written, link.marked, link.differing) = (0, 0, 0);
        }
        let to = self.replica_mut(target, resource).expect("a replica");
        to.writes.clone_from(&from.writes);
        to.data.clone_from(&from.data);
        to.corrupt = from.corrupt;
        self.log(format!("{source}–{target}: {resource} resync is over"));
        if self.is_v9(target) {
            self.conclude_sync_of_9(resource, source, target, marks);
        } else {
            let to = self.replica_mut(target, resource).expect("a replica");
            to.inherit_generations(&from, source, &[]);
            replace(&mut to.disks, &Disk::Inconsistent, &Disk::UpToDate);
            to.crashed = false;
            self.replica_mut(source, resource)
                .expect("a replica")
                .clear_bitmap(target);
        }
        if is_late {
            self.leave_target_waiting(resource, source, target);
        }
        self.call_helper_soon("after-resync-target", target, resource, source);
        self.call_handler("after-resync-target", target, resource, source);
    }

    /// The target takes the state and the generations of its source, unless that is changing under a
    /// Primary which the target does not reach (`was_resync_stable`).
    fn conclude_sync_of_9(&mut self, resource: &str, source: &str, target: &str, marks: u64) {
        let [from, to] = [source, target].map(|it| self.replica(it, resource).expect("a replica"));
        if !from.is_stable() && to.role != Role::Primary && !to.is_beside_a_primary() {
            return;
        }
        let mut equals = self.heard_peers(target, resource);
        equals.retain(|peer| {
            let other = self.replica(peer, resource).expect("a peer");
            other.current == from.current && !other.is_diskless()
        });
        let mut sources = Vec::from_iter(to.sources().cloned());
        let from = from.clone();
        // The target tells its other peers which blocks it has got (`P_PEERS_IN_SYNC`). What a
        // peer of another generation has written itself is not among them.
        for third in self.heard_peers(target, resource) {
            let link = self.link_mut(&third, resource, target).expect("a peer");
            if link.replication == Replication::Established {
                link.marked = 0;
                if equals.contains(&third) {
                    link.written = 0;
                }
            }
        }
        let to = self.replica_mut(target, resource).expect("a replica");
        to.inherit_generations(&from, source, &equals);
        replace(&mut to.disks, &Disk::Inconsistent, &from.disks[0]);
        if to.waits_for_a_bitmap() {
            to.outdate();
        }
        to.bump_on_write &= to.role == Role::Primary;
        if to.is_up_to_date() {
            self.cancel_other_syncs(resource, target, marks);
        }
        let to = self.replica_mut(target, resource).expect("a replica");
        if to.sources().next().is_some() {
            to.disks.fill(Disk::Inconsistent);
        }
        self.refresh_seen();
        sources.push(source.to_string());
        self.announce_stability(target, resource, &sources);
    }

    /// DRBD 9 runs one resync to a disk at a time, and drops the others when that has ended
    /// (`__cancel_other_resyncs`). Their marks stay, as far as they exceed those that were `copied`.
    fn cancel_other_syncs(&mut self, resource: &str, target: &str, copied: u64) {
        let replica = self.replica(target, resource).expect("a replica");
        let current = replica.current;
        for source in Vec::from_iter(replica.sources().cloned()) {
            let differs = self.replica(&source, resource).expect("a peer").current != current;
            if differs && self.races.happens(Race::SecondResyncRuns) {
                let link = self.link_mut(target, resource, &source).expect("a peer");
                link.synced_from = current;
                continue;
            }
            self.end_sync(resource, &source, target);
            for (host, peer) in [(source.as_str(), target), (target, &source)] {
                let link = self.link_mut(host, resource, peer).expect("a peer");
                link.differing = link.differing.saturating_sub(copied);
                (link.written, link.marked) = (0, 0);
            }
        }
    }
}
