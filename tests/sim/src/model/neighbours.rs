//! What a replica of DRBD 9 does when it hears that a peer has changed, or loses one.
//!
//! A Secondary beside a Primary is *unstable*: its data may change at any moment. DRBD puts off
//! resyncs from it, and compares again when it becomes stable. These rules apply at the change only,
//! so the same states may stay as they are if they came about in another way.

use crate::model::comparison::{Strategy, automatic, only, strategy, target_of};
use crate::model::drbd::{JUST_CREATED, replace};
use crate::model::races::Race;
use crate::model::sync::Comparison;
use crate::model::{Fleet, Replica};
use xen_drbd::core::drbd::{Disk, Replication, Role};

/// `lost_contact_to_peer_data`: writes reach a disk in these states.
fn is_in_contact(disk: &Disk) -> bool {
    matches!(disk, Disk::Inconsistent | Disk::Consistent | Disk::UpToDate)
}

impl Fleet {
    /// `host` shows a new state of the peer's disk, which was `former` (`sanitize_state`,
    /// `receive_state`).
    pub(super) fn follow_disk(&mut self, host: &str, resource: &str, peer: &str, former: &Disk) {
        let is_peer_stable = self.replica(peer, resource).expect("a peer").is_stable();
        let replica = self.replica_mut(host, resource).expect("a replica");
        let link = replica.peers.get_mut(peer).expect("a peer");
        let theirs = link.seen_disks[0].clone();
        let is_idle = link.replication == Replication::Established;
        let considers_resync = std::mem::take(&mut link.considers_resync);
        if is_peer_stable && is_idle && *former == Disk::Outdated {
            replica.follow(&theirs);
        }
        if is_peer_stable && *former == Disk::Consistent && theirs == Disk::UpToDate {
            replace(&mut replica.disks, &Disk::Consistent, &Disk::UpToDate);
        }
        if replica.role == Role::Primary && is_in_contact(former) && !is_in_contact(&theirs) {
            replica.bump_on_write = true;
        }
        let is_forced =
            replica.peers[peer].seen_role == Role::Primary || replica.current == JUST_CREATED;
        let gets_first_source = is_forced
            && is_idle
            && replica.is_inconsistent()
            && (former, &theirs) == (&Disk::Inconsistent, &Disk::UpToDate);
        if gets_first_source {
            self.begin_automatic_sync(resource, peer, host);
        }
        // Only this end compares, so the peer never answers (`CONSIDER_RESYNC`).
        if considers_resync
            && is_idle
            && theirs != Disk::Diskless
            && self.compare(resource, host, peer) == Comparison::FirstNewer
        {
            self.leave_source_waiting(resource, host, peer, Replication::BitMapSource);
        }
    }

    /// `host` tells its peers that it is stable, except those that have made it so. The stable ones
    /// among them compare again (`UUID_FLAG_GOT_STABLE`).
    pub(super) fn announce_stability(&mut self, host: &str, resource: &str, except: &[String]) {
        for peer in self.heard_peers(host, resource) {
            self.send_generations(host, resource, &peer);
            let ends = self.ends(resource, host, &peer);
            let may_compare = ends.iter().all(|end| {
                end.replica.is_stable()
                    && !end.replica.is_diskless()
                    && end.link().replication == Replication::Established
            });
            if except.contains(&peer) || !may_compare || ends[0].replica.is_inconsistent() {
                continue;
            }
            let target = match strategy(&ends) {
                // `resolve_splitbrain_from_disk_states`, whatever the policies say.
                Strategy::SplitBrain => only(&ends, |end| !end.replica.is_up_to_date()),
                Strategy::NoSync => {
                    for end in &ends {
                        let replica = self.replica_mut(end.host, resource).expect("a replica");
                        replica.follow(&end.link().seen_disks[0]);
                    }
                    None
                }
                other => target_of(&ends, other),
            };
            if let Some(target) = target {
                self.begin_agreed_sync(resource, &ends, automatic(target));
            }
        }
        self.refresh_seen();
    }

    /// A peer has gone without a word. The rest find out together whether one of them is Primary
    /// (`do_twopc_after_lost_peer`). If none is, a Consistent disk becomes UpToDate, even with fencing.
    pub(super) fn regroup(&mut self, host: &str, resource: &str, peer: &str, role: Role) {
        let mut behind = Vec::new();
        let replica = self.replica_mut(host, resource).expect("a replica");
        if role == Role::Primary && replica.role == Role::Secondary && replica.is_stable() {
            replace(&mut replica.disks, &Disk::UpToDate, &Disk::Consistent);
            self.refresh_seen();
            behind = self.heard_peers(host, resource);
            behind.retain(|it| {
                self.replica(it, resource)
                    .is_some_and(Replica::needs_resync)
            });
            self.announce_stability(host, resource, &[]);
        }
        // A peer that has noticed first has had its disk outdated here by then, if it has one.
        if self
            .replica(peer, resource)
            .is_some_and(|it| !it.is_diskless())
        {
            self.learn_of_far_peer(host, resource, peer);
        }
        if let Some(primary) = self.far_primary(host, resource) {
            self.miss_writes_of(&primary, host, resource);
            self.learn_of_far_peer(&primary, resource, host);
        } else if !self.is_contradicted(host, resource) {
            let replica = self.replica_mut(host, resource).expect("a replica");
            replace(&mut replica.disks, &Disk::Consistent, &Disk::UpToDate);
        }
        self.refresh_seen();
        for target in behind {
            self.reconcile(resource, host, &target);
        }
    }

    /// A host that has missed writes of the lost Primary learns how far its neighbour has got. By then
    /// it is usually in a resync, and ignores that.
    fn reconcile(&mut self, resource: &str, source: &str, target: &str) {
        let replica = self.replica_mut(target, resource).expect("a replica");
        if replica.sources().any(|it| it == source) {
            let link = replica.peers.get_mut(source).expect("a peer");
            link.may_reconcile_late = true;
        } else if replica.may_be_newest() && self.races.happens(Race::ReconciliationComesLate) {
            self.leave_target_waiting(resource, source, target);
        }
    }

    /// A host is told through a third that there is a Primary, whose writes it does not get.
    pub(super) fn miss_writes_of(&mut self, primary: &str, host: &str, resource: &str) {
        let writer = self.replica(primary, resource).expect("a replica");
        // `TWOPC_PRI_INCAPABLE`
        let can_write = writer.is_up_to_date() || writer.has_good_peer();
        let replica = self.replica_mut(host, resource).expect("a replica");
        if can_write && replica.role != Role::Primary {
            replica.outdate();
        }
    }

    /// A Primary notes a host as Outdated if it reaches it through a third only.
    pub(super) fn learn_of_far_peer(&mut self, primary: &str, resource: &str, host: &str) {
        let is_far = self.far_primary(host, resource).as_deref() == Some(primary)
            && self
                .replica(host, resource)
                .is_some_and(|it| it.role != Role::Primary && !it.client);
        if is_far && let Some(link) = self.link_mut(primary, resource, host) {
            replace(&mut link.seen_disks, &Disk::Unknown, &Disk::Outdated);
        }
    }

    pub(super) fn heard_peers(&self, host: &str, resource: &str) -> Vec<String> {
        let links = self.replica(host, resource).expect("a replica").connected();
        let heard = links.filter(|(_, link)| link.is_heard());
        heard.map(|(peer, _)| peer.clone()).collect()
    }
}
