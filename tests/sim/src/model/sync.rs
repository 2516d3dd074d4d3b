//! DRBD between hosts: connections, and the writes that go over them.
//!
//! Each replica has a current data generation and the older ones that it contains. A Primary that
//! writes without a peer begins a new one: DRBD 8 when the peer is lost, DRBD 9 with the first
//! read or write. When two replicas connect, they compare their generations.

use crate::model::disks::FencingFlag;
use crate::model::drbd::{JUST_CREATED, Refusal, replace};
use crate::model::fencing::is_old;
use crate::model::races::Race;
use crate::model::{Fleet, Millis, PeerLink};
use xen_drbd::core::drbd::{Connection, Disk, Role};

/// How long DRBD takes to notice that its peer is silent (measured: 4 to 11 s).
pub const NOTICE: Millis = 10_000;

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
        if let Some(role) = self.end_connection(host, resource, peer)
            && self.is_v9(host)
        {
            self.regroup(host, resource, peer, role);
        }
    }

    /// Returns the role that the peer had, if it was connected.
    fn end_connection(&mut self, host: &str, resource: &str, peer: &str) -> Option<Role> {
        let replica = self.replica_mut(host, resource)?;
        let primary = replica.role == Role::Primary;
        let link = replica.peers.get_mut(peer)?;
        if link.state != Connection::Connected {
            return None;
        }
        let role = link.seen_role.clone();
        link.state = Connection::Connecting;
        link.was_lost = true;
        link.forget();
        self.log(format!("{host}: {resource} lost {peer}"));
        self.report_end_of_connection(host, resource, peer);
        self.count_votes();
        if primary && !self.suspend_for_fencing(host, resource, peer) {
            self.write_without_peer(host, resource, peer);
        }
        Some(role)
    }

    /// A Primary begins to write without this peer: DRBD 8 starts a new data generation at once, unless
    /// its own disk is not UpToDate (`drbd_state.c`, `after_state_ch`).
    pub(crate) fn write_without_peer(&mut self, host: &str, resource: &str, peer: &str) {
        let v9 = self.is_v9(host);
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
        let is_served = replica.has_quorum()
            && replica.suspensions().is_empty()
            && replica.has_data()
            && !replica.waits_for_a_bitmap();
        if replica.role != Role::Primary || !is_served {
            return false;
        }
        // It waits for the answer of a silent peer (measured with DRBD 9: 10.7 s).
        if replica.connected().any(|(_, l)| l.silent_since.is_some()) {
            return false;
        }
        if replica.bump_on_write {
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
        // An Outdated disk is told which blocks it misses (`drbd_should_send_out_of_sync`).
        for peer in &distrusted {
            let replica = self.replica_mut(peer, resource).expect("a peer");
            if replica.disks.contains(&Disk::Outdated) {
                replica.peers.get_mut(host).expect("a peer").differing += 4;
            }
        }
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

    /// Of two connected hosts, the only one that is Primary, and then the other one.
    fn primary_and_secondary<'a>(
        &self,
        resource: &str,
        a: &'a str,
        b: &'a str,
    ) -> Option<(&'a str, &'a str)> {
        let replica = self.replica(a, resource)?;
        let link = replica.peers.get(b).filter(|link| link.is_heard())?;
        match (&replica.role, &link.seen_role) {
            (Role::Primary, Role::Secondary) => Some((a, b)),
            (Role::Secondary, Role::Primary) => Some((b, a)),
            _ => None,
        }
    }

    /// A Primary with fencing or a quorum notes that the peer which leaves it is Outdated.
    fn note_departure(&mut self, primary: &str, resource: &str, peer: &str) {
        let (is_client, is_v9) = (self.is_client(peer, resource), self.is_v9(primary));
        let replica = self.replica_mut(primary, resource).expect("a replica");
        let is_guarded =
            replica.options.quorum || replica.options.net(peer).fencing.prevents_lone_promotion();
        let disks = &mut replica.peers.get_mut(peer).expect("a peer").seen_disks;
        if is_guarded && !is_v9 {
            disks.fill(Disk::Outdated);
        } else if is_guarded && !is_client {
            replace(disks, &Disk::UpToDate, &Disk::Outdated);
            replace(disks, &Disk::Consistent, &Disk::Outdated);
        }
    }

    /// A Primary of DRBD 9 does not give up its data, its quorum or its fencing by choice.
    pub fn may_disconnect(&self, host: &str, resource: &str, peer: &str) -> Result<(), Refusal> {
        let roles = self.primary_and_secondary(resource, host, peer);
        let Some((primary, secondary)) = roles.filter(|_| self.is_v9(host)) else {
            return Ok(());
        };
        let before = self.replica(primary, resource).expect("a replica");
        let mut trial = self.clone();
        trial.disconnect(host, resource, peer);
        let after = trial.replica(primary, resource).expect("a replica");
        let is_fenced = after.options.net(secondary).fencing;
        let refusal = if before.has_data() && !after.has_data() {
            Refusal::NoUpToDate
        } else if before.has_quorum() && !after.has_quorum() {
            Refusal::NoQuorum
        } else if is_fenced.prevents_lone_promotion() && !is_old(&after.peers[secondary].seen_disks)
        {
            Refusal::PeerNotOutdated
        } else {
            return Ok(());
        };
        Err(if primary == host {
            refusal
        } else {
            Refusal::Declined
        })
    }

    /// `drbdadm disconnect`. A Secondary that leaves a Primary becomes Outdated: always with DRBD 9,
    /// and with DRBD 8 if there is fencing.
    pub fn disconnect(&mut self, host: &str, resource: &str, peer: &str) {
        let Some(link) = self.replica(host, resource).and_then(|r| r.peers.get(peer)) else {
            return;
        };
        let is_heard = link.is_heard();
        let roles = self.primary_and_secondary(resource, host, peer);
        if let Some((primary, secondary)) = roles {
            self.note_departure(primary, resource, secondary);
            let link = self.link_mut(primary, resource, secondary).expect("a peer");
            if is_old(&link.seen_disks) || self.is_v9(host) {
                let replica = self.replica_mut(secondary, resource).expect("a replica");
                if replica.outdate() {
                    self.log(format!("{secondary}: {resource} is Outdated"));
                }
            }
        }
        if is_heard {
            self.end_connection(host, resource, peer);
            self.end_connection(peer, resource, host);
        } else {
            self.lose_connection(host, resource, peer);
        }
        if let Some(link) = self.link_mut(host, resource, peer) {
            link.state = Connection::StandAlone;
        }
        self.log(format!("{host}: {resource} disconnected from {peer}"));
        self.refresh_seen();
        if let Some((_, secondary)) = roles.filter(|_| self.is_v9(host)) {
            self.announce_stability(secondary, resource, &[]);
        }
    }

    /// `drbdadm disconnect --force`. Nothing is agreed on, so both ends take it for a loss.
    pub fn drop_connection(&mut self, host: &str, resource: &str, peer: &str) {
        let link = self.link_mut(host, resource, peer);
        if link.is_some_and(|link| link.is_heard()) {
            self.lose_connection(host, resource, peer);
            self.lose_connection(peer, resource, host);
        }
        self.disconnect(host, resource, peer);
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
        link.has_given_up = false;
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
        if self.time_in_helper.is_some() {
            return;
        }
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
        self.races.order(Race::ConnectsInReverse, &mut pairs);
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
                if self.has_syncs() && self.races.happens(Race::ResyncEndsBeforeNextConnect) {
                    self.finish_syncs_until(Millis::MAX);
                }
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
        self.races.order(Race::NoticesInReverse, &mut lost);
        for (host, resource, peer) in lost {
            self.lose_connection(&host, &resource, &peer);
        }
    }

    /// Updates what each replica shows of its connected peers, and lets it act on that.
    pub fn refresh_seen(&mut self) {
        let mut demotions = Vec::new();
        while let Some((host, resource, peer)) = self.find_stale_view() {
            let other = self.replica(&peer, &resource).expect("a peer");
            let (role, disks) = (other.role.clone(), other.disks.clone());
            let link = self.link_mut(&host, &resource, &peer).expect("a peer");
            let is_demoted = link.seen_role == Role::Primary && role == Role::Secondary;
            link.seen_role = role;
            let shown = link.shown_disks(&disks);
            let former = std::mem::replace(&mut link.seen_disks, shown);
            if former != link.seen_disks && self.is_v9(&host) {
                self.follow_disk(&host, &resource, &peer, &former[0]);
            }
            if is_demoted && self.is_v9(&host) {
                demotions.push((host, resource, peer));
            }
        }
        self.follow_generations();
        self.count_votes();
        for (host, resource, former_primary) in demotions {
            self.announce_stability(&host, &resource, &[former_primary]);
        }
    }

    /// A host, a resource, and a peer that has changed since the host has last heard of it.
    fn find_stale_view(&self) -> Option<(String, String, String)> {
        for resource in &self.resources {
            for (host, replica) in &resource.on {
                for (peer, link) in &replica.peers {
                    if link.is_heard()
                        && let Some(other) = resource.on.get(peer)
                        && (link.seen_role != other.role || !link.shows(&other.disks))
                    {
                        return Some((host.clone(), resource.name.clone(), peer.clone()));
                    }
                }
            }
        }
        None
    }
}
