//! The state of a disk outside a handshake: when it counts as UpToDate, and how it fails and comes
//! back.

use crate::model::comparison::{Strategy, agreement_of_9, by_disk_states, strategy};
use crate::model::comparison::{automatic, target_of};
use crate::model::drbd::{JUST_CREATED, replace};
use crate::model::fencing::is_old;
use crate::model::sync::Comparison;
use crate::model::{Fleet, PeerLink, Replica};
use xen_drbd::core::drbd::{Connection, Disk, DrbdVersion, Replication, Role};

/// What the meta data of DRBD 9 says of the fencing towards a peer. `net-options` does not change it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum FencingFlag {
    AsConfigured,
    /// A connection has just been made, which writes it anew.
    AsInForce,
}

impl Fleet {
    /// It has `disk none`.
    pub fn is_client(&self, host: &str, resource: &str) -> bool {
        self.replica(host, resource).is_some_and(|r| r.client)
    }

    /// A host that is Primary, and that only a connected peer is connected to.
    pub fn far_primary(&self, host: &str, resource: &str) -> Option<String> {
        let replica = self.replica(host, resource)?;
        for (peer, link) in replica.connected() {
            if link.silent_since.is_some() {
                continue;
            }
            for (third, theirs) in self.replica(peer, resource)?.connected() {
                let ours = replica.peers.get(third);
                if theirs.seen_role == Role::Primary
                    && theirs.silent_since.is_none()
                    && ours.is_some_and(|ours| ours.state != Connection::Connected)
                {
                    return Some(third.clone());
                }
            }
        }
        None
    }

    /// With fencing, a disk is only Consistent while a peer may have gone on without it
    /// (`drbd_state.c`, `may_be_up_to_date`). A tiebreaker cannot have.
    pub(crate) fn trust_consistent_disk(&mut self, host: &str, resource: &str, flag: FencingFlag) {
        let Some(replica) = self.replica(host, resource) else {
            return;
        };
        let is_v9 = self.host(host).drbd == DrbdVersion::V9;
        let is_contradicted = self.is_contradicted(host, resource);
        let is_in_doubt = replica.peers.iter().any(|(peer, link)| {
            // DRBD 8 trusts each disk that is connected (`sanitize_state`).
            let is_compared = link.state == Connection::Connected
                && (!link.seen_disks.contains(&Disk::Diskless) || !is_v9);
            let was_fenced = is_v9
                && flag == FencingFlag::AsConfigured
                && replica
                    .configured
                    .net(peer)
                    .fencing
                    .prevents_lone_promotion();
            (was_fenced || replica.options.net(peer).fencing.prevents_lone_promotion())
                && !self.is_client(peer, resource)
                && !is_compared
                && !is_old(&link.seen_disks)
        });
        if !is_in_doubt && !is_contradicted && replica.disks.contains(&Disk::Consistent) {
            let replica = self.replica_mut(host, resource).expect("just seen");
            replace(&mut replica.disks, &Disk::Consistent, &Disk::UpToDate);
        }
    }

    /// A connected Primary without a disk has seen another generation (`may_return_to_up_to_date`).
    pub(super) fn is_contradicted(&self, host: &str, resource: &str) -> bool {
        let replica = self.replica(host, resource).expect("a replica");
        replica.connected().any(|(peer, _)| {
            let exposed = self.exposed_by_primary(peer, resource);
            exposed.is_some_and(|generation| generation != replica.current)
        })
    }

    /// The connected peers to which a Primary does not write. DRBD 9 writes to a disk that is
    /// UpToDate or gets a resync (`drbd_should_do_remote`). A Primary without a disk also skips those
    /// with another generation than the one that it reads, until its next generation.
    pub(crate) fn distrusted_peers(&self, host: &str, resource: &str) -> Vec<String> {
        let exposed = self.exposed_by_primary(host, resource);
        let is_v9 = self.is_v9(host);
        let mut peers = Vec::new();
        for (peer, link) in self.replica(host, resource).expect("a replica").connected() {
            let other = self.replica(peer, resource).expect("a peer");
            let is_written_to = link.is_up_to_date() || link.replication == Replication::SyncSource;
            if is_v9 && !is_written_to && !other.client
                || other.is_up_to_date() && exposed.is_some_and(|it| it != other.current)
            {
                peers.push(peer.clone());
            }
        }
        peers
    }

    /// The generation that the guest has seen, if this host is Primary without a disk.
    pub(crate) fn exposed_by_primary(&self, host: &str, resource: &str) -> Option<u64> {
        let replica = self.replica(host, resource)?;
        (replica.role == Role::Primary && replica.is_diskless()).then_some(replica.exposed)
    }

    /// A Primary without a disk vouches for a disk with the generation that its guest has seen, and
    /// DRBD 9 distrusts any other (`sanitize_state`). That is decided when the two connect.
    pub(crate) fn meet_diskless_primary(&mut self, host: &str, resource: &str, peer: &str) {
        let Some(exposed) = self.exposed_by_primary(peer, resource) else {
            return;
        };
        let replica = self.replica_mut(host, resource).expect("a replica");
        if replica.current == exposed && replica.sources().next().is_none() {
            replace(&mut replica.disks, &Disk::Consistent, &Disk::UpToDate);
            replace(&mut replica.disks, &Disk::Outdated, &Disk::UpToDate);
        } else {
            replace(&mut replica.disks, &Disk::UpToDate, &Disk::Consistent);
            if !replica.is_diskless() && replica.sources().next().is_none() {
                self.ask_for_resync(host, resource);
            }
        }
    }

    /// `drbd_try_to_get_resynced`.
    fn ask_for_resync(&mut self, host: &str, resource: &str) {
        for peer in self.heard_peers(host, resource) {
            let ends = self.ends(resource, host, &peer);
            let target = target_of(&ends, by_disk_states(&ends, strategy(&ends)));
            if ends[1].replica.is_up_to_date() && target == Some(0) {
                return self.begin_agreed_sync(resource, &ends, automatic(0));
            }
        }
    }

    /// The hosts without a disk learn the generation of the peers from which they read.
    pub(crate) fn follow_generations(&mut self) {
        for resource in &mut self.resources {
            let mut learned = Vec::new();
            for (host, replica) in resource.on.iter().filter(|(_, it)| it.is_diskless()) {
                // If they differ, the last one counts.
                let good = replica
                    .peers
                    .iter()
                    .rfind(|(_, it)| it.is_heard() && it.is_up_to_date());
                if let Some((peer, _)) = good
                    && resource.on[peer].current != replica.exposed
                {
                    learned.push((host.clone(), resource.on[peer].current));
                }
            }
            for (host, generation) in learned {
                resource.on.get_mut(&host).expect("just seen").exposed = generation;
            }
        }
    }

    /// Lets each disk follow what its connected peers show.
    pub(crate) fn settle_disks(&mut self) {
        let mut unsettled = Vec::new();
        for resource in &mut self.resources {
            for (host, replica) in &mut resource.on {
                if replica.crashed && replica.is_up_to_date() && replica.has_good_peer() {
                    replica.crashed = false;
                }
                let has_some_peers =
                    (1..replica.peers.len()).contains(&replica.connected().count());
                let may_change = has_some_peers || !replica.is_up_to_date();
                if replica.up && !replica.is_diskless() && may_change {
                    unsettled.push((host.clone(), resource.name.clone()));
                }
            }
        }
        for (host, resource) in &unsettled {
            if let Some(primary) = self.far_primary(host, resource) {
                self.miss_writes_of(&primary, host, resource);
            } else if !self.is_v9(host) {
                self.trust_consistent_disk(host, resource, FencingFlag::AsConfigured);
                self.catch_up(host, resource);
            }
        }
        if !unsettled.is_empty() {
            self.refresh_seen();
        }
    }

    /// DRBD 8: an older disk gets what it lacks from a connected peer that is UpToDate.
    fn catch_up(&mut self, host: &str, resource: &str) {
        let to = self.replica(host, resource).expect("a replica");
        let Some(peer) = self.heard_peers(host, resource).pop() else {
            return;
        };
        let from = self.replica(&peer, resource).expect("a peer");
        if to.is_up_to_date() || to.sources().next().is_some() || !from.is_up_to_date() {
            return;
        }
        if from.current != to.current || from.data != to.data || to.is_inconsistent() {
            self.begin_automatic_sync(resource, &peer, host);
        } else {
            let replica = self.replica_mut(host, resource).expect("a replica");
            replica.disks.fill(Disk::UpToDate);
        }
    }

    /// The disk below DRBD breaks, and DRBD detaches it (`on-io-error detach`).
    pub fn fail_disk(&mut self, host: &str, resource: &str) {
        if let Some(replica) = self.replica_mut(host, resource).filter(|r| !r.client) {
            replica.broken = true;
            self.log(format!("{host}: the disk of {resource} has failed"));
            self.detach(host, resource);
        }
    }

    /// A blank disk takes its place. It needs `drbdadm create-md` and `drbdadm attach`.
    pub fn replace_disk(&mut self, host: &str, resource: &str) {
        if let Some(replica) = self.replica_mut(host, resource).filter(|r| !r.client) {
            replica.broken = false;
            replica.blank = true;
            self.log(format!("{host}: {resource} has a new disk"));
            self.change_volumes(host, resource, |it| {
                (it.metadata_end, it.has_held_data) = (None, false)
            });
            self.detach(host, resource);
        }
    }

    /// Its resyncs end, in both directions.
    pub fn detach(&mut self, host: &str, resource: &str) {
        let is_v9 = self.is_v9(host);
        if let Some(replica) = self.replica_mut(host, resource) {
            if replica.is_up_to_date() {
                replica.exposed = replica.current;
            }
            // `primary_and_data_present`: the others go on without this disk.
            let is_in_use = replica.role == Role::Primary || replica.is_beside_a_primary();
            if is_v9 && is_in_use && replica.has_good_peer() {
                replica.outdate();
            }
            if !replica.is_diskless() && !replica.client {
                replica.detached = Some(replica.disks.clone());
            }
            replica.disks.fill(Disk::Diskless);
            replica.size_limit = None;
            replica.bump_on_write |= is_v9 && replica.role == Role::Primary;
        }
        for peer in self.other_hosts(host, resource) {
            self.end_sync(resource, host, &peer);
        }
        self.refresh_seen();
        // A Primary of DRBD 8 begins a generation when it hears of that (tests/real, story 67).
        if self.host(host).drbd != DrbdVersion::V9 {
            for peer in self.other_hosts(host, resource) {
                let is_primary = self
                    .replica(&peer, resource)
                    .is_some_and(|it| it.role == Role::Primary);
                let link = self.link_mut(&peer, resource, host);
                if is_primary && link.is_some_and(|link| link.state == Connection::Connected) {
                    self.write_without_peer(&peer, resource, host);
                }
            }
        }
    }

    /// DRBD 9: the disk has the states of its meta data, and the disk of each connected peer is
    /// compared with it (`D_NEGOTIATING`). It stays out if it agrees with none.
    fn negotiate(&mut self, host: &str, resource: &str) {
        let mut peers = self.heard_peers(host, resource);
        peers.retain(|it| {
            self.replica(it, resource)
                .is_some_and(|it| !it.is_diskless())
        });
        let replica = self.replica_mut(host, resource).expect("a replica");
        let stored = replica.unattached.take().or(replica.detached.take());
        let stored = stored.unwrap_or_else(|| vec![Disk::Inconsistent; replica.disks.len()]);
        replica.disks.clone_from(&stored);
        replace(&mut replica.disks, &Disk::UpToDate, &Disk::Consistent);
        let mut agreed = Vec::new();
        for peer in &peers {
            self.send_generations(peer, resource, host);
            self.send_generations(host, resource, peer);
            let ends = self.ends(resource, host, peer);
            self.report_split_brain(resource, &ends);
            if let Ok(resync) = agreement_of_9(&ends, true) {
                agreed.push((ends, resync));
            }
        }
        let replica = self.replica_mut(host, resource).expect("a replica");
        if agreed.is_empty() && !peers.is_empty() {
            replica.detached = Some(stored);
            return replica.disks.fill(Disk::Diskless);
        }
        if replica.has_good_peer() {
            replica.disks.fill(Disk::UpToDate);
        }
        self.trust_consistent_disk(host, resource, FencingFlag::AsConfigured);
        let is_trusted = self
            .replica(host, resource)
            .is_some_and(Replica::is_up_to_date);
        for (ends, resync) in agreed {
            let Some(resync) = resync else {
                continue;
            };
            // This host goes by its UpToDate disk, which the peer takes for as Consistent as its own.
            let peer = &ends[1];
            if resync.target == 0
                && is_trusted
                && peer.replica.disks.contains(&Disk::Consistent)
                && strategy(&ends) == Strategy::TargetAfterCrash(0)
            {
                self.leave_both_as_sources(resource, host, peer.host);
            } else {
                self.begin_agreed_sync(resource, &ends, resync);
            }
        }
        self.settle_links();
    }

    /// DRBD 8: the disk has the states of its meta data, and the connected peer is compared with it
    /// (`receive_state`, for `D_NEGOTIATING`).
    fn attach_late_disk(&mut self, host: &str, resource: &str, disks: Vec<Disk>) {
        let replica = self.replica_mut(host, resource).expect("a replica");
        replica.disks = disks;
        replace(&mut replica.disks, &Disk::UpToDate, &Disk::Consistent);
        let peers = Vec::from_iter(replica.connected().map(|(peer, _)| peer.clone()));
        for peer in peers {
            if self.drbd_path(host, &peer) {
                self.handshake(resource, host, &peer);
            }
        }
        self.trust_consistent_disk(host, resource, FencingFlag::AsConfigured);
        self.settle_links();
    }

    /// A disk that was detached is taken for old until a peer has been compared with it. Between two
    /// Secondaries, DRBD 8 makes a newer one the source of a resync (seen on real hosts).
    pub fn attach_backing_disk(&mut self, host: &str, resource: &str) {
        let replica = self.replica(host, resource);
        if replica.is_none_or(|it| it.client || !it.is_diskless()) {
            return;
        }
        if self.is_v9(host) {
            return self.negotiate(host, resource);
        }
        let is_newer = self.replica(host, resource).is_some_and(|it| {
            let is_older =
                |peer: &str| self.compare(resource, host, peer) == Comparison::FirstNewer;
            let mut peers = it.connected();
            it.role == Role::Secondary
                && peers.any(|(peer, link)| link.seen_role == Role::Secondary && is_older(peer))
        });
        let replica = self.replica_mut(host, resource).expect("just seen");
        // In DRBD 8 it is an option of the disk, so `drbdadm attach` takes it from drbd.conf.
        replica.options.fencing = replica.configured.fencing.clone();
        let detached = replica.detached.take();
        if let Some(disks) = replica.unattached.take() {
            return self.attach_late_disk(host, resource, disks);
        }
        let lacks_disk = |(_, link): (_, &PeerLink)| link.seen_disks.contains(&Disk::Diskless);
        if let Some(disks) = detached.filter(|_| replica.connected().all(lacks_disk)) {
            return self.attach_late_disk(host, resource, disks);
        }
        if is_newer {
            let disks = vec![Disk::UpToDate; replica.disks.len()];
            return self.attach_late_disk(host, resource, disks);
        }
        let state = if replica.current == JUST_CREATED {
            Disk::Inconsistent
        } else {
            Disk::Outdated
        };
        replace(&mut replica.disks, &Disk::Diskless, &state);
        self.refresh_seen();
        self.settle_disks();
    }
}
