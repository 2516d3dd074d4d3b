//! Data generations (UUIDs): when one begins, which hosts get it, and what the meta data keeps of
//! the older ones (`drbd_main.c`).

use crate::model::drbd::{JUST_CREATED, replace};
use crate::model::fencing::is_old;
use crate::model::{Fleet, PeerLink, Replica};
use xen_drbd::core::drbd::{Connection, Disk, DrbdVersion, Role};

/// How many older generations the meta data of DRBD 9 has room for.
const HISTORY_UUIDS: usize = 32;

impl Replica {
    /// Whether the bitmap for some peer counts from this generation.
    pub(crate) fn has_bitmap_since(&self, generation: u64) -> bool {
        self.peers.values().any(|link| link.base == generation)
    }

    /// Whether each of the two has the other's current generation among its older ones.
    pub(crate) fn is_entangled_with(&self, other: &Replica) -> bool {
        self.current != other.current
            && self.ancestors.contains(&other.current)
            && other.ancestors.contains(&self.current)
    }

    /// Whether the two come from a common generation, other than that of new meta data.
    pub(crate) fn is_related_to(&self, other: &Replica) -> bool {
        let mut ours = self.ancestors.iter().chain([&self.current]);
        ours.any(|it| *it != JUST_CREATED && (*it == other.current || other.ancestors.contains(it)))
    }

    /// Whether a generation has begun here since the bitmap for this peer was empty.
    pub(crate) fn has_gone_on_without(&self, peer: &str) -> bool {
        let link = self.peers.get(peer);
        link.is_some_and(|link| link.base != 0 && link.base != self.current)
    }

    /// Adds a generation to the history, unless the meta data has it anywhere
    /// (`_drbd_uuid_push_history`).
    fn push_history(&mut self, generation: u64) {
        let is_known = [0, JUST_CREATED, self.current, self.spare_base].contains(&generation)
            || self.has_bitmap_since(generation)
            || self.history.contains(&generation);
        if !is_known {
            self.history.insert(0, generation);
            self.history.truncate(HISTORY_UUIDS);
        }
    }

    /// Changes the bitmap UUID for a peer. The former one goes to the history.
    pub(crate) fn set_base(&mut self, peer: &str, generation: u64) {
        if let Some(link) = self.peers.get_mut(peer) {
            let former = std::mem::replace(&mut link.base, generation);
            self.push_history(former);
        }
    }

    /// Notes that the peer has all that was written here.
    pub(crate) fn clear_bitmap(&mut self, peer: &str) {
        self.set_base(peer, 0);
        if let Some(link) = self.peers.get_mut(peer) {
            (link.written, link.marked) = (0, 0);
        }
    }

    /// Lets the unused bitmaps for these peers count from the current generation
    /// (`rotate_current_into_bitmap`).
    pub(crate) fn start_bitmaps(&mut self, peers: &[String]) {
        for (peer, link) in &mut self.peers {
            if peers.contains(peer) && link.base == 0 {
                link.base = self.current;
            }
        }
        if self.spare_base == 0 {
            self.spare_base = self.current;
        }
    }

    /// Makes a generation the current one. The peers that are `left_behind` do not get it.
    fn enter_generation(&mut self, generation: u64, left_behind: &[String]) {
        self.start_bitmaps(left_behind);
        self.take_generation(generation);
    }

    fn take_generation(&mut self, generation: u64) {
        let former = std::mem::replace(&mut self.current, generation);
        self.ancestors.push(former);
        self.push_history(former);
    }

    /// Takes the generations of `source`, which is the host `from`, at the end of a resync
    /// (`drbd_uuid_resync_finished`). `equals` are the connected peers that have its generation.
    ///
    /// A bitmap UUID of the source is not copied. It becomes the generation that this disk had
    /// before the resync.
    pub(crate) fn inherit_generations(&mut self, source: &Replica, from: &str, equals: &[String]) {
        for &generation in &source.history {
            self.push_history(generation);
        }
        self.note_bitmaps_of(source);
        let former = self.peers[from].synced_from;
        for third in Vec::from_iter(self.peers.keys().cloned()) {
            let theirs = source.peers.get(&third);
            let Some(theirs) = theirs.filter(|it| it.base != 0 && !equals.contains(&third)) else {
                self.clear_bitmap(&third);
                continue;
            };
            let link = self.peers.get_mut(&third).expect("a peer");
            link.written = theirs.written;
            // It takes that peer for Outdated, until it hears otherwise.
            if link.base != former {
                replace(&mut link.seen_disks, &Disk::UpToDate, &Disk::Outdated);
            }
            self.set_base(&third, former);
        }
        self.current = source.current;
        self.ancestors.clone_from(&source.ancestors);
    }

    /// `update_bitmap_slot_of_peer`.
    fn note_bitmaps_of(&mut self, other: &Replica) {
        for link in other.peers.values() {
            self.push_history(link.base);
        }
        self.push_history(other.spare_base);
    }

    /// Concludes from the generations of the host `from` that resyncs have ended elsewhere
    /// (`drbd_uuid_detect_finished_resyncs`). True if that changes a bitmap.
    fn detect_finished_resyncs(&mut self, other: &Replica, from: &str) -> bool {
        let is_equal = self.current == other.current;
        if is_equal && self.peers[from].state != Connection::Connected {
            return false;
        }
        let mut has_changed = false;
        for (peer, link) in self.peers.clone() {
            let is_in_resync = link.sync_until.is_some() || link.stalled.is_some();
            let has_theirs = other.peers.get(&peer).is_some_and(|it| it.base != 0);
            if link.base == 0 || has_theirs || is_in_resync {
                continue;
            }
            // That peer has got as far as `from`, so the bitmap that counts from there is enough.
            let age = |generation: u64| self.ancestors.iter().position(|it| *it == generation);
            let shorter = self.peers.values().find(|it| it.base == other.current);
            if is_equal {
                self.clear_bitmap(&peer);
                has_changed = true;
            } else if let Some(shorter) = shorter.filter(|it| age(it.base) > age(link.base)) {
                let written = shorter.written;
                self.peers.get_mut(&peer).expect("a peer").written = written;
                self.set_base(&peer, other.current);
                has_changed = true;
            }
        }
        has_changed
    }
}

impl Fleet {
    /// DRBD 9: `to` hears the generations of `from`, and passes on what it learns from them.
    pub(super) fn send_generations(&mut self, from: &str, resource: &str, to: &str) {
        let mut sender = self.replica(from, resource).expect("a replica").clone();
        let receiver = self.replica_mut(to, resource).expect("a replica");
        if sender.is_diskless() || receiver.is_diskless() {
            return;
        }
        // The target of a resync has not got to any generation yet.
        let has_arrived = sender.sources().next().is_none();
        let has_learned = has_arrived && receiver.detect_finished_resyncs(&sender, from);
        sender.peers.remove(to);
        receiver.note_bitmaps_of(&sender);
        if has_learned {
            for third in self.heard_peers(to, resource) {
                if third != from {
                    self.send_generations(to, resource, &third);
                }
            }
        }
    }

    /// The hosts whose disks get no writes from this one: those that are not connected, and those
    /// whose disk is detached. With DRBD 9 that may be this host itself.
    pub(crate) fn absent_disks(&self, host: &str, resource: &str) -> Vec<String> {
        let replica = self.replica(host, resource).expect("a replica");
        let is_v9 = self.host(host).drbd == DrbdVersion::V9;
        let mut absent = Vec::new();
        for (peer, link) in &replica.peers {
            let is_detached = link.seen_disks.contains(&Disk::Diskless);
            if link.state != Connection::Connected || is_detached {
                absent.push(peer.clone());
            }
        }
        if is_v9 && replica.is_diskless() {
            absent.push(host.to_string());
        }
        absent.retain(|it| !self.is_client(it, resource));
        absent
    }

    /// The hosts whose bitmaps begin to count when the generation changes here: the absent disks,
    /// and with DRBD 9 those that need a resync.
    pub(super) fn left_behind(&self, host: &str, resource: &str) -> Vec<String> {
        let mut hosts = self.absent_disks(host, resource);
        if self.host(host).drbd == DrbdVersion::V9 {
            let replica = self.replica(host, resource).expect("a replica");
            let old = replica.connected().filter(|(_, it)| is_old(&it.seen_disks));
            hosts.extend(old.map(|(peer, _)| peer.clone()));
        }
        hosts
    }

    /// The hosts that get no writes of this Primary, by what it shows (`drbd_weak_nodes_device`).
    pub(super) fn weak_hosts(&self, host: &str, resource: &str) -> Vec<String> {
        let replica = self.replica(host, resource).expect("a replica");
        let mut hosts = self.left_behind(host, resource);
        hosts.retain(|peer| {
            let link = replica.peers.get(peer);
            link.is_some_and(|it| !it.seen_disks.contains(&Disk::Inconsistent))
        });
        hosts.extend((!replica.is_up_to_date() && !replica.client).then(|| host.to_string()));
        hosts
    }

    /// A peer is left behind, and no generation has begun without it yet.
    pub(crate) fn misses_a_peer_anew(&self, host: &str, resource: &str) -> bool {
        let replica = self.replica(host, resource).expect("a replica");
        let mut hosts = self.left_behind(host, resource).into_iter();
        hosts.any(|peer| !replica.has_gone_on_without(&peer))
    }

    /// A Primary starts a new data generation, if that tells its data from that of another disk.
    pub(crate) fn begin_generation(&mut self, host: &str, resource: &str) {
        if !self.is_v9(host) {
            return self.begin_generation_of_8(host, resource);
        }
        let replica = self.replica_mut(host, resource).expect("a replica");
        replica.bump_on_write = false;
        let mut followers = self.heard_peers(host, resource);
        let fresh = if self
            .replica(host, resource)
            .is_some_and(Replica::is_up_to_date)
        {
            self.begin_own_generation(host, resource)
        } else {
            followers.retain(|it| {
                self.replica(it, resource)
                    .is_some_and(Replica::is_up_to_date)
            });
            let is_needed = self.needs_generation_on(&followers, host, resource);
            is_needed.then(|| self.fresh_generation())
        };
        let Some(fresh) = fresh else {
            return;
        };
        for peer in &followers {
            self.receive_generation(peer, resource, host, fresh);
        }
        self.follow_generations();
        self.log(format!("{host}: {resource} new data generation"));
        if !self.is_client(host, resource) {
            for third in &followers {
                self.hear_other_primary(third, resource, host);
            }
        }
    }

    fn begin_generation_of_8(&mut self, host: &str, resource: &str) {
        let fresh = self.fresh_generation();
        let left_behind = self.left_behind(host, resource);
        for member in self.partition(host, resource) {
            let replica = self.replica_mut(&member, resource).expect("a replica");
            // A new disk gets its generations with the resync.
            let has_meta_data =
                !replica.broken && !replica.blank && replica.current != JUST_CREATED;
            if replica.is_up_to_date() || member == host && has_meta_data {
                replica.enter_generation(fresh, &left_behind);
            }
        }
        self.follow_generations();
        self.log(format!("{host}: {resource} new data generation"));
    }

    /// `__new_current_uuid_prepare`.
    fn begin_own_generation(&mut self, host: &str, resource: &str) -> Option<u64> {
        if !self.misses_a_peer_anew(host, resource) {
            return None;
        }
        let fresh = self.fresh_generation();
        let left_behind = self.left_behind(host, resource);
        let replica = self.replica_mut(host, resource).expect("a replica");
        replica.enter_generation(fresh, &left_behind);
        Some(fresh)
    }

    /// A Primary without good data of its own goes by the bitmaps of the peers that have it
    /// (`diskfull_peers_need_new_cur_uuid`, `a_lost_peer_is_on_same_cur_uuid`).
    fn needs_generation_on(&self, followers: &[String], host: &str, resource: &str) -> bool {
        let replica = self.replica(host, resource).expect("a replica");
        let has_unused_bitmap = |follower: &String| {
            let links = &self.replica(follower, resource).expect("a peer").peers;
            if replica.is_diskless() {
                links.iter().all(|(peer, it)| peer == host || it.base == 0)
            } else {
                links.values().any(|it| it.base == 0)
            }
        };
        let has_our_generation = |(peer, link): (&String, &PeerLink)| {
            let other = self.replica(peer, resource);
            link.state != Connection::Connected
                && other.is_some_and(|it| !it.client && it.current == replica.exposed)
        };
        followers.iter().any(has_unused_bitmap) || replica.peers.iter().any(has_our_generation)
    }

    /// `drbd_uuid_received_new_current`. Even a disk that gets no writes takes the generation.
    fn receive_generation(&mut self, host: &str, resource: &str, primary: &str, generation: u64) {
        let weak = self.weak_hosts(primary, resource);
        let left_behind = [self.left_behind(host, resource), weak.clone()].concat();
        let replica = self.replica_mut(host, resource).expect("a replica");
        if replica.is_diskless()
            || replica.current == JUST_CREATED
            || replica.sources().next().is_some()
        {
            return;
        }
        if replica.is_up_to_date() {
            replica.start_bitmaps(&left_behind);
        }
        replica.take_generation(generation);
        for (peer, link) in replica.peers.clone() {
            if link.base != 0 && !weak.contains(&peer) {
                replica.set_base(&peer, generation);
            }
        }
        self.send_generations(primary, resource, host);
        // Its peers take the same generation for a finished resync, and drop their bitmap UUIDs.
        let replica = self.replica(host, resource).expect("a replica");
        if replica.waits_for_a_bitmap() {
            for peer in self.heard_peers(host, resource) {
                self.send_generations(host, resource, &peer);
            }
        }
    }

    /// Starts the generation of a forced promotion with DRBD 9. It is not announced as new
    /// (`__new_current_uuid_send`), so connected peers get the writes under their old generation.
    pub(crate) fn begin_forced_generation(&mut self, host: &str, resource: &str) {
        if !self
            .replica(host, resource)
            .is_some_and(Replica::is_up_to_date)
        {
            self.begin_generation(host, resource);
        } else if self.begin_own_generation(host, resource).is_some() {
            self.follow_generations();
            self.log(format!("{host}: {resource} new data generation"));
        }
    }

    /// Puts a third host back on the generation of a Primary that `writer` is cut off from.
    ///
    /// Two Primaries that lose each other both send their generation to their other peers, which
    /// take each for a new one (`notify_peers_lost_primary`, `receive_current_uuid`). The last one
    /// stays. That is a race; as recorded, the Primary that does not write is always last here.
    fn hear_other_primary(&mut self, third: &str, resource: &str, writer: &str) {
        let absent = self.absent_disks(writer, resource);
        let replica = self.replica(third, resource).expect("a replica");
        let other = replica.connected().find(|(peer, link)| {
            let is_primary = link.is_heard() && link.seen_role == Role::Primary;
            is_primary && link.is_up_to_date() && absent.contains(peer)
        });
        let Some((other, _)) = other else {
            return;
        };
        let generation = self.replica(other, resource).expect("a replica").current;
        let replica = self.replica_mut(third, resource).expect("a replica");
        replica.enter_generation(generation, &[]);
    }
}
