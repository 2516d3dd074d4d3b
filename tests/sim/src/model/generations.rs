//! Data generations (UUIDs): when one begins, which hosts get it, and what the meta data keeps of
//! the older ones (`drbd_main.c`).

use crate::model::drbd::JUST_CREATED;
use crate::model::fencing::is_old;
use crate::model::{Fleet, Replica};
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
        let former = std::mem::replace(&mut self.current, generation);
        self.ancestors.push(former);
        self.push_history(former);
    }

    /// Takes the generations of the source at the end of a resync (`drbd_uuid_resync_finished`).
    ///
    /// The bitmap UUID for an `absent` host is not copied. If the source has one, it becomes the
    /// generation that this disk had before the resync.
    pub(crate) fn inherit_generations(&mut self, source: &Replica, absent: &[String]) {
        for &generation in &source.history {
            self.push_history(generation);
        }
        for link in source.peers.values() {
            self.push_history(link.base);
        }
        self.push_history(source.spare_base);
        for third in absent {
            if let Some(theirs) = source.peers.get(third) {
                self.set_base(third, if theirs.base == 0 { 0 } else { self.current });
                self.peers.get_mut(third).expect("a peer").written = theirs.written;
            }
        }
        self.current = source.current;
        self.ancestors.clone_from(&source.ancestors);
    }
}

impl Fleet {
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

    /// The hosts that get no new generation from this one: the absent disks, and with DRBD 9 those
    /// that need a resync.
    fn left_behind(&self, host: &str, resource: &str) -> Vec<String> {
        let mut hosts = self.absent_disks(host, resource);
        if self.host(host).drbd == DrbdVersion::V9 {
            let replica = self.replica(host, resource).expect("a replica");
            let old = replica.connected().filter(|(_, it)| is_old(&it.seen_disks));
            hosts.extend(old.map(|(peer, _)| peer.clone()));
        }
        hosts
    }

    /// The hosts that store a generation which this Primary begins.
    fn followers(&self, host: &str, resource: &str) -> Vec<String> {
        let is_v9 = self.host(host).drbd == DrbdVersion::V9;
        let mut members = self.partition(host, resource);
        members.retain(|member| {
            let replica = self.replica(member, resource).expect("a replica");
            // A new disk gets its generations with the resync.
            let has_no_meta_data = replica.broken
                || replica.blank
                || replica.current == JUST_CREATED
                || is_v9 && replica.is_diskless();
            replica.is_up_to_date() || member == host && !has_no_meta_data
        });
        members
    }

    /// A disk is absent, and no generation has begun without it yet. A Primary without a disk goes
    /// by the bitmaps of its peers.
    pub(crate) fn misses_a_peer_anew(&self, host: &str, resource: &str) -> bool {
        let absent = self.absent_disks(host, resource);
        let misses_one = |member: &str| {
            let replica = self.replica(member, resource).expect("a replica");
            absent.iter().any(|peer| !replica.has_gone_on_without(peer))
        };
        if absent.iter().any(|it| it == host) {
            let followers = self.followers(host, resource);
            followers.iter().any(|it| misses_one(it))
        } else {
            misses_one(host)
        }
    }

    /// Starts a new data generation on a Primary and its connected peers.
    pub(crate) fn begin_generation(&mut self, host: &str, resource: &str) {
        let followers = self.followers(host, resource);
        self.begin_generation_on(&followers, host, resource);
        if self.is_client(host, resource) {
            return;
        }
        for third in followers.iter().filter(|it| *it != host) {
            self.hear_other_primary(third, resource, host);
        }
    }

    /// Starts the generation of a forced promotion with DRBD 9. It is not announced as new
    /// (`__new_current_uuid_send`), so connected peers get the writes under their old generation.
    pub(crate) fn begin_forced_generation(&mut self, host: &str, resource: &str) {
        let replica = self.replica(host, resource).expect("a replica");
        let left_behind = self.left_behind(host, resource);
        if left_behind.iter().all(|it| replica.has_gone_on_without(it)) {
            return;
        }
        if replica.is_up_to_date() {
            self.begin_generation_on(&[host.to_string()], host, resource);
        } else {
            // Without good data of its own, it has its peers store the generation.
            self.begin_generation(host, resource);
        }
    }

    fn begin_generation_on(&mut self, members: &[String], primary: &str, resource: &str) {
        let fresh = self.fresh_generation();
        let left_behind = self.left_behind(primary, resource);
        for member in members {
            let replica = self.replica_mut(member, resource).expect("a replica");
            replica.enter_generation(fresh, &left_behind);
            replica.bump_on_write = false;
        }
        self.follow_generations();
        self.log(format!("{primary}: {resource} new data generation"));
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
