//! DRBD between hosts: connections, data generations, resync, split brain.
//!
//! Each replica has a current data generation and the older ones that it contains. A Primary that
//! writes without a peer begins a new one: DRBD 8 when the peer is lost, DRBD 9 with the first
//! read or write. When two replicas connect, they compare their generations.

use crate::model::disks::FencingFlag;
use crate::model::drbd::{ACTIVITY_LOG_EXTENT, JUST_CREATED, SIZE, replace};
use crate::model::{Fleet, Millis, PeerLink, Quirk};
use xen_drbd::core::drbd::{Connection, Disk, DrbdVersion, Replication, Role};

/// How long DRBD takes to notice that its peer is silent (measured: 4 to 11 s).
pub const NOTICE: Millis = 10_000;

/// DRBD 8 adds this to the bitmap's generation when a resync begins (`UUID_NEW_BM_OFFSET`).
const NEW_BITMAP_OFFSET: u64 = 1 << 48;

/// The result of comparing two replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Comparison {
    Same,
    /// The first replica has all data of the second, and more.
    FirstNewer,
    SecondNewer,
    /// Each replica has data that the other lacks.
    SplitBrain,
}

impl Fleet {
    /// DRBD's packets between two hosts no longer arrive; neither host has noticed yet.
    pub(crate) fn begin_silence(&mut self, a: &str, b: &str, clock: Millis) {
        for resource in &mut self.resources {
            for (here, there) in [(a, b), (b, a)] {
                if let Some(link) = resource
                    .on
                    .get_mut(here)
                    .and_then(|r| r.peers.get_mut(there))
                    && link.state == Connection::Connected
                {
                    link.silent_since.get_or_insert(clock);
                }
            }
        }
    }

    /// A replica notices that its peer is lost, and tries to connect again.
    pub fn lose_connection(&mut self, host: &str, resource: &str, peer: &str) {
        let Some(replica) = self.replica_mut(host, resource) else {
            return;
        };
        let primary = replica.role == Role::Primary;
        let Some(link) = replica.peers.get_mut(peer) else {
            return;
        };
        if link.state != Connection::Connected {
            return;
        }
        link.state = Connection::Connecting;
        link.was_lost = true;
        link.forget();
        self.log(format!("{host}: {resource} lost {peer}"));
        self.count_votes();
        if primary && !self.suspend_for_fencing(host, resource, peer) {
            self.write_without_peer(host, resource, peer);
        }
    }

    /// A Primary begins to write without this peer: DRBD 8 starts a new data generation at once, unless
    /// its own disk is not UpToDate (`drbd_state.c`, `after_state_ch`).
    pub(crate) fn write_without_peer(&mut self, host: &str, resource: &str, peer: &str) {
        let v9 = self.host(host).drbd == DrbdVersion::V9;
        let is_client = self.is_client(peer, resource);
        let replica = self.replica(host, resource);
        if is_client || replica.is_none_or(|it| !v9 && it.has_gone_on_without(peer)) {
            return;
        }
        if v9 {
            self.replica_mut(host, resource)
                .expect("just seen")
                .bump_on_write = true;
        } else if self
            .replica(host, resource)
            .is_some_and(|it| it.is_up_to_date())
        {
            self.begin_generation(host, resource);
            // DRBD 8 keeps the bit that says "Primary".
            self.link_mut(host, resource, peer).expect("just seen").base |= 1;
        }
    }

    /// This host and its connected peers: those that get its writes.
    pub(crate) fn partition(&self, host: &str, resource: &str) -> Vec<String> {
        let replica = self.replica(host, resource).expect("a replica");
        let peers = replica.connected().map(|(peer, _)| peer.clone());
        peers.chain([host.to_string()]).collect()
    }

    /// A read or a write reaches DRBD. False if it blocks or fails.
    pub fn request(&mut self, host: &str, resource: &str) -> bool {
        let Some(replica) = self.replica(host, resource) else {
            return false;
        };
        let has_data = replica.is_up_to_date() || replica.has_good_peer();
        let is_served = replica.has_quorum() && replica.suspensions().is_empty() && has_data;
        if replica.role != Role::Primary || !is_served {
            return false;
        }
        // It waits for the answer of a silent peer (measured with DRBD 9: 10.7 s).
        if replica.connected().any(|(_, l)| l.silent_since.is_some()) {
            return false;
        }
        if replica.bump_on_write && self.misses_a_peer_anew(host, resource) {
            self.begin_generation(host, resource);
        }
        true
    }

    /// A guest writes its heartbeat to a volume. False if the write blocks or fails.
    pub fn write_beat(
        &mut self,
        host: &str,
        resource: &str,
        volume: usize,
        guest: &str,
        beat: u64,
    ) -> bool {
        let distrusted = self.distrusted_peers(host, resource);
        if !self.request(host, resource) {
            return false;
        }
        let mut absent = self.absent_disks(host, resource);
        absent.extend(distrusted);
        let writer = self.replica_mut(host, resource).expect("a replica");
        let number = writer.issued;
        writer.issued += 1;
        let mut members = self.partition(host, resource);
        members.retain(|member| !absent.contains(member));
        for member in members {
            let replica = self.replica_mut(&member, resource).expect("a replica");
            if replica
                .disks
                .get(volume)
                .is_none_or(|d| *d == Disk::Diskless)
            {
                continue;
            }
            replica.data[volume].insert(guest.to_string(), beat);
            replica.writes.add(host, number);
            for (peer, link) in &mut replica.peers {
                if absent.contains(peer) {
                    link.written += 1;
                }
            }
        }
        true
    }

    /// The last heartbeat of a guest on a volume, as this host reads it.
    pub fn read_beat(&self, host: &str, resource: &str, volume: usize, guest: &str) -> u64 {
        let beat = |h: &str| {
            self.replica(h, resource)
                .and_then(|r| r.data.get(volume))
                .and_then(|d| d.get(guest))
                .copied()
                .unwrap_or(0)
        };
        let Some(replica) = self.replica(host, resource) else {
            return 0;
        };
        if replica.disks.get(volume) == Some(&Disk::UpToDate) {
            return beat(host);
        }
        // A replica that is diskless or in a resync reads from a connected peer that is UpToDate.
        replica
            .connected()
            .filter(|(_, l)| l.seen_disks.get(volume) == Some(&Disk::UpToDate))
            .map(|(p, _)| beat(p))
            .max()
            .unwrap_or_else(|| beat(host))
    }

    /// `drbdadm disconnect`. If one side is Primary with fencing or a quorum, the other
    /// is marked Outdated.
    pub fn disconnect(&mut self, host: &str, resource: &str, peer: &str) {
        let Some(link) = self.replica(host, resource).and_then(|r| r.peers.get(peer)) else {
            return;
        };
        let connected = link.state == Connection::Connected;
        let heard = connected && link.silent_since.is_none();
        let guarded_primary = |fleet: &Fleet, h: &str, other: &str| {
            fleet.replica(h, resource).is_some_and(|r| {
                let is_guarded =
                    r.options.quorum || r.options.net(other).fencing.prevents_lone_promotion();
                r.role == Role::Primary && is_guarded && !fleet.is_client(other, resource)
            })
        };
        let mut outdated = None;
        if heard {
            if guarded_primary(self, host, peer)
                && self
                    .replica(peer, resource)
                    .is_some_and(|r| r.role != Role::Primary)
            {
                outdated = Some(peer);
            } else if guarded_primary(self, peer, host)
                && self
                    .replica(host, resource)
                    .is_some_and(|r| r.role != Role::Primary)
            {
                outdated = Some(host);
            }
        }
        if connected {
            self.lose_connection(host, resource, peer);
        }
        if let Some(link) = self.link_mut(host, resource, peer) {
            link.state = Connection::StandAlone;
        }
        if let Some(who) = outdated {
            if let Some(replica) = self.replica_mut(who, resource) {
                replica
                    .disks
                    .iter_mut()
                    .filter(|d| **d == Disk::UpToDate)
                    .for_each(|d| *d = Disk::Outdated);
            }
            self.log(format!("{who}: {resource} is Outdated"));
            let (keeper, loser) = if who == peer {
                (host, peer)
            } else {
                (peer, host)
            };
            if let Some(link) = self.link_mut(keeper, resource, loser) {
                link.seen_disks.iter_mut().for_each(|d| *d = Disk::Outdated);
            }
            self.needs_no_fencing(keeper, resource, loser);
        }
        if heard {
            self.lose_connection(peer, resource, host);
        }
        self.log(format!("{host}: {resource} disconnected from {peer}"));
        self.count_votes();
    }

    /// `drbdadm connect`. False if there is a connection already.
    pub fn connect(&mut self, host: &str, resource: &str, peer: &str, discard: bool) -> bool {
        let Some(link) = self.link_mut(host, resource, peer) else {
            return false;
        };
        if link.state != Connection::StandAlone {
            return false;
        }
        link.state = Connection::Connecting;
        link.discard = discard;
        self.settle_links();
        if self
            .link_mut(host, resource, peer)
            .is_some_and(|link| link.is_heard())
        {
            self.trust_consistent_disk(host, resource, FencingFlag::AsInForce);
            self.refresh_seen();
        }
        true
    }

    /// Connects replicas that can reach each other, or lets them notice that the connection was
    /// lost.
    pub fn settle_links(&mut self) {
        let mut pairs = Vec::new();
        for resource in &self.resources {
            for (host, replica) in &resource.on {
                for (peer, link) in replica.peers.iter().filter(|(p, _)| host < *p) {
                    let back = resource.on.get(peer).and_then(|it| it.peers.get(host));
                    let is_at_rest = link.is_heard() && back.is_some_and(PeerLink::is_heard);
                    if !is_at_rest && self.drbd_path(host, peer) {
                        pairs.push((resource.name.clone(), host.clone(), peer.clone()));
                    }
                }
            }
        }
        for (resource, a, b) in pairs {
            let state = |fleet: &Fleet, h: &str, p: &str| {
                fleet
                    .replica(h, &resource)
                    .filter(|r| r.up)
                    .and_then(|r| r.peers.get(p))
                    .map(|l| l.state.clone())
            };
            let connected = Some(Connection::Connected);
            match (state(self, &a, &b), state(self, &b, &a)) {
                (x, y) if x == connected && y == connected => {
                    for (h, p) in [(&a, &b), (&b, &a)] {
                        if let Some(link) = self.link_mut(h, &resource, p) {
                            link.silent_since = None;
                        }
                    }
                }
                (x, _) if x == connected => self.lose_connection(&a, &resource, &b),
                (_, y) if y == connected => self.lose_connection(&b, &resource, &a),
                _ => {}
            }
            let waiting = Some(Connection::Connecting);
            if state(self, &a, &b) == waiting && state(self, &b, &a) == waiting {
                self.handshake(&resource, &a, &b);
            }
        }
        self.refresh_seen();
        self.settle_disks();
    }

    /// Compares two disks as DRBD does, by their generations.
    pub fn compare(&self, resource: &str, a: &str, b: &str) -> Comparison {
        let (Some(first), Some(second)) = (self.replica(a, resource), self.replica(b, resource))
        else {
            return Comparison::Same;
        };
        if first.current == second.current {
            Comparison::Same
        } else if first.is_entangled_with(second) {
            // `drbd_uuid_compare`, rule `history-both`.
            Comparison::SplitBrain
        } else if second.current == JUST_CREATED || first.ancestors.contains(&second.current) {
            Comparison::FirstNewer
        } else if first.current == JUST_CREATED || second.ancestors.contains(&first.current) {
            Comparison::SecondNewer
        } else {
            Comparison::SplitBrain
        }
    }

    /// Starts a resync that DRBD has decided on by itself. If no bitmap of the source counts from the
    /// target's generation, DRBD 9 marks the whole disk (rule `history-self`).
    pub(crate) fn begin_automatic_sync(&mut self, resource: &str, source: &str, target: &str) {
        self.check_overwrite(resource, source, target);
        let is_v9 = self.host(source).drbd == DrbdVersion::V9;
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

    /// `drbdadm invalidate-remote`. A Primary of DRBD 9 also begins a generation, because it loses
    /// a good disk.
    pub fn invalidate_peer(&mut self, host: &str, resource: &str, peer: &str) {
        self.begin_sync(resource, host, peer);
        let is_primary = self
            .replica(host, resource)
            .is_some_and(|it| it.role == Role::Primary);
        if is_primary && self.host(host).drbd == DrbdVersion::V9 {
            self.begin_generation(host, resource);
        }
    }

    /// Starts a resync. The target is Inconsistent until it ends.
    pub fn begin_sync(&mut self, resource: &str, source: &str, target: &str) {
        let takes = self.resource(resource).map_or(0, |r| r.sync_takes);
        let until = self.clock + takes;
        let absent = self.absent_disks(target, resource);
        if let Some(replica) = self.replica_mut(target, resource) {
            // `drbd_uuid_resync_starting`
            replica.start_bitmaps(&absent);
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
            }
        }
        if self.host(source).drbd != DrbdVersion::V9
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
    fn has_syncs(&self) -> bool {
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
        if !self.has_syncs() {
            return;
        }
        self.stall_syncs();
        self.finish_verifies();
        let (clock, mut over) = (self.clock, Vec::new());
        for resource in &self.resources {
            for (host, replica) in &resource.on {
                for (peer, link) in &replica.peers {
                    let due = link.sync_until.is_some_and(|t| t <= self.clock)
                        && link.silent_since.is_none();
                    if link.replication == Replication::SyncTarget && due {
                        over.push((
                            link.differing,
                            resource.name.clone(),
                            peer.clone(),
                            host.clone(),
                        ));
                    }
                }
            }
        }
        // Of two resyncs to one disk, DRBD 9 runs the shorter one.
        over.sort_by_key(|(marks, ..)| *marks);
        for (marks, resource, source, target) in over {
            let Some(from) = self.replica(&source, &resource).cloned() else {
                continue;
            };
            let link = self.link_mut(&target, &resource, &source);
            if link.is_none_or(|link| link.sync_until.is_none_or(|t| t > clock)) {
                continue;
            }
            let absent = self.absent_disks(&target, &resource);
            if let Some(to) = self.replica_mut(&target, &resource) {
                to.inherit_generations(&from, &absent);
                to.writes = from.writes;
                to.data = from.data;
                to.corrupt = from.corrupt;
                let state = if from.disks.contains(&Disk::Consistent) {
                    Disk::Consistent
                } else {
                    Disk::UpToDate
                };
                replace(&mut to.disks, &Disk::Inconsistent, &state);
                to.bump_on_write = false;
                to.crashed = false;
            }
            for (h, p) in [(&source, &target), (&target, &source)] {
                if let Some(link) = self.link_mut(h, &resource, p) {
                    link.replication = Replication::Established;
                    link.sync_until = None;
                    link.differing = 0;
                }
                self.clear_bitmap(h, &resource, p);
            }
            self.tell_thirds_of_resync(&resource, &source, &target);
            self.log(format!("{source}–{target}: {resource} resync is over"));
            self.cancel_other_syncs(&resource, &target, marks);
            self.offer_resync(&resource, &target);
            self.call_handler("after-resync-target", &target, &resource, &source);
        }
    }

    /// A third host has marked what the Primary could not send to the target, which has that now. It
    /// learns this from the source, even if it does not reach the target (`drbd_main.c`,
    /// `drbd_uuid_detect_finished_resyncs`).
    fn tell_thirds_of_resync(&mut self, resource: &str, source: &str, target: &str) {
        let current = self.replica(source, resource).expect("a replica").current;
        for third in self.partition(source, resource) {
            let hears_source = self.drbd_path(source, &third);
            let replica = self.replica_mut(&third, resource).expect("a replica");
            let follows_source =
                hears_source && replica.current == current && replica.role != Role::Primary;
            let Some(link) = replica.peers.get_mut(target) else {
                continue;
            };
            let is_told = match link.state {
                Connection::Connected => link.replication == Replication::Established,
                _ => follows_source,
            };
            if is_told {
                replica.clear_bitmap(target);
            }
        }
    }

    /// DRBD 9 runs one resync to a disk at a time, and drops the others when that has ended
    /// (`drbd_sender.c`, `__cancel_other_resyncs`). If the data differ, the two compare it again.
    ///
    /// The marks of a dropped resync stay, as far as they exceed those that were `copied`.
    fn cancel_other_syncs(&mut self, resource: &str, target: &str, copied: u64) {
        let replica = self.replica(target, resource).expect("a replica");
        let links = replica.connected();
        let links = links.filter(|(_, link)| link.replication == Replication::SyncTarget);
        let sources: Vec<String> = links.map(|(peer, _)| peer.clone()).collect();
        for source in sources {
            let [from, to] =
                [&source, target].map(|it| self.replica(it, resource).expect("a replica"));
            let is_equal =
                (from.current == to.current || from.is_entangled_with(to)) && from.data == to.data;
            for (host, peer) in [(source.as_str(), target), (target, &source)] {
                if let Some(link) = self.link_mut(host, resource, peer) {
                    link.replication = Replication::Established;
                    link.sync_until = None;
                    link.differing = link.differing.saturating_sub(copied);
                }
                if is_equal {
                    self.clear_bitmap(host, resource, peer);
                }
            }
            if !is_equal {
                self.handshake(resource, &source, target);
            }
        }
    }

    /// After its own resync, a host that sees no Primary brings peers of an older generation up to
    /// date (`UUID_FLAG_GOT_STABLE`).
    fn offer_resync(&mut self, resource: &str, host: &str) {
        let replica = self.replica(host, resource).expect("a replica");
        let mut older = Vec::new();
        for (peer, link) in replica.connected() {
            if link.seen_role == Role::Primary {
                return;
            }
            let is_idle = link.is_heard() && link.replication == Replication::Established;
            if is_idle
                && link.is_up_to_date()
                && self.compare(resource, host, peer) == Comparison::FirstNewer
            {
                older.push(peer.clone());
            }
        }
        for peer in older {
            self.begin_automatic_sync(resource, host, &peer);
        }
    }

    fn clear_bitmap(&mut self, host: &str, resource: &str, peer: &str) {
        if let Some(replica) = self.replica_mut(host, resource) {
            replica.clear_bitmap(peer);
        }
    }

    /// Ends the connections to peers that have been silent for [`NOTICE`].
    pub(crate) fn notice_losses(&mut self) {
        let mut lost = Vec::new();
        for resource in &self.resources {
            for (host, replica) in &resource.on {
                for (peer, link) in replica.connected() {
                    if link.silent_since.is_some_and(|t| t + NOTICE <= self.clock) {
                        lost.push((host.clone(), resource.name.clone(), peer.clone()));
                    }
                }
            }
        }
        for (host, resource, peer) in lost {
            self.lose_connection(&host, &resource, &peer);
        }
    }

    /// Updates what each replica shows of its connected peers.
    pub fn refresh_seen(&mut self) {
        let mut seen = Vec::new();
        for (at, resource) in self.resources.iter().enumerate() {
            for (host, replica) in &resource.on {
                for (peer, link) in replica.connected() {
                    if link.silent_since.is_none()
                        && let Some(other) = resource.on.get(peer)
                        && (link.seen_role != other.role || link.seen_disks != other.disks)
                    {
                        seen.push((
                            at,
                            host.clone(),
                            peer.clone(),
                            other.role.clone(),
                            other.disks.clone(),
                        ));
                    }
                }
            }
        }
        for (at, host, peer, role, disks) in seen {
            if let Some(link) = self.resources[at]
                .on
                .get_mut(&host)
                .and_then(|r| r.peers.get_mut(&peer))
            {
                link.seen_role = role;
                link.seen_disks = disks;
            }
        }
        self.follow_generations();
        self.count_votes();
    }
}
