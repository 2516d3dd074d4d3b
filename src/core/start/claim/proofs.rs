//! The reasons to believe that no other host uses a resource, and those that DRBD gives by itself.
//!
//! `replica` is the resource as the kernel shows it, and `configured` the resource as drbd.conf has
//! it. An *absent* peer is one that is not connected.

use crate::core::drbd::{Connection, Disk, Peer, Replica, ResourceConfig, Role};
use crate::core::start::StartCause;

/// What proves that no other host runs the domU. The fencing policy of the claim depends on it.
///
/// [`proof_from_drbd`] reads the first three from DRBD. The others need more facts, and the gate
/// makes them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Proof {
    /// Every peer is connected and Secondary.
    AllPeersSecondary,
    /// This host has a quorum. The absent peers cannot write.
    Quorum,
    /// The absent peers have outdated data, which DRBD does not promote. DRBD recorded that here when
    /// it lost the connection. It does not know whether an admin has forced a promotion there
    /// since.
    OutdatedPeers,
    /// The absent peers answer over ssh, and have nothing newer. The claim has them outdate their
    /// replicas before the promotion, and confirm that after it: in between, DRBD may have connected
    /// and ended the mark.
    OutdatedOverSsh,
    /// A person has confirmed that the absent peers are dead, or the cluster has fenced them.
    DeadPeers,
    /// A person has declared the absent peers dead earlier, and the metadata shows that they have
    /// not been connected since.
    DeclaredDeadEarlier,
    /// The absent peers have no disk, or every host with a disk shows them as Outdated.
    /// `OutdatedPeers` rests on this host's DRBD alone. This proof also covers peers without a
    /// disk, and for an outdated one it needs a connected host with a disk to confirm that.
    PeersWithoutData,
    /// Both ends of a cold move have disconnected the absent peers while the guest still ran, so
    /// those cannot have started the domU. The two ends stay connected, and DRBD keeps them from
    /// both becoming Primary.
    ///
    /// On a shared resource this is the proof for a rollback without a link to the target: the
    /// guest has just run here, and the target answers that it does not have the domU.
    DisconnectedForMove,
}

impl Proof {
    /// Whether this proof overrules DRBD's refusal to promote without the absent peers. Only the
    /// word of a person or of the cluster that they are dead does.
    pub(crate) fn allows_force(self) -> bool {
        matches!(self, Proof::DeadPeers | Proof::DeclaredDeadEarlier)
    }

    /// Like [`Proof::allows_force`]. Besides, DRBD 9 keeps the disk here Consistent or Outdated
    /// beside the lost disk of a connected peer. A failover may give up what only that has, and
    /// the gate permits another start only if it has nothing.
    pub(crate) fn allows_force_on(self, replica: Option<&Replica>, cause: StartCause) -> bool {
        let waits_for_lost_disk = |it: &Replica| {
            it.better_peer().is_none()
                && !it.is_up_to_date()
                && it.uncompared_peer_volume().is_some()
        };
        let may_go_without_it = matches!(cause, StartCause::Failover | StartCause::FailoverAll)
            || cause.may_outdate_peers();
        self.allows_force() || (may_go_without_it && replica.is_some_and(waits_for_lost_disk))
    }
}

/// What DRBD proves about a resource; `None` if another host may use it.
pub(crate) fn proof_from_drbd(replica: &Replica, configured: &ResourceConfig) -> Option<Proof> {
    // Without any peer, "no peer is absent" would hold, and prove nothing.
    if replica.peers.is_empty() || replica.volumes.is_empty() {
        return None;
    }
    // A quorum, for example, does not count a host that the kernel does not know.
    if !configured.is_all_in_kernel(replica) {
        return None;
    }
    let peers = replica.peers.iter();
    let (connected, absent): (Vec<&Peer>, Vec<&Peer>) =
        peers.partition(|peer| peer.connection == Connection::Connected);
    if connected.iter().any(|peer| peer.role != Role::Secondary) {
        return None;
    }
    if absent.is_empty() {
        return Some(Proof::AllPeersSecondary);
    }
    // If a connection is StandAlone, DRBD or an admin has disconnected the two hosts on purpose,
    // and an admin must decide whose data is right.
    let may_be_in_use =
        |peer: &&Peer| peer.connection == Connection::StandAlone || peer.role == Role::Primary;
    if absent.iter().any(may_be_in_use) {
        return None;
    }
    // The kernel also reports `quorum:yes` if no quorum is configured, so drbd.conf is asked too.
    if configured.has_exclusive_quorum() && replica.volumes.iter().all(|v| v.quorum == Some(true)) {
        return Some(Proof::Quorum);
    }
    let is_outdated = |peer: &&Peer| {
        let mut disks = peer.volumes.iter().map(|volume| &volume.disk);
        !peer.volumes.is_empty() && disks.all(|d| matches!(d, Disk::Outdated | Disk::Inconsistent))
    };
    if absent.iter().all(is_outdated) {
        Some(Proof::OutdatedPeers)
    } else {
        None
    }
}

/// The replica by which a start is checked: normally an unchanged copy of `replica`.
///
/// The exception is a cold move that has failed, after which the domU is started here again. It may
/// have run here with a failed disk, on the data of a peer, and may do so again. So it is checked
/// by [`with_data_of_peers`].
pub(crate) fn replica_for_start(replica: &Replica, cause: StartCause) -> Replica {
    if cause == StartCause::ColdRollback {
        with_data_of_peers(replica)
    } else {
        replica.clone()
    }
}

/// A copy of the replica in which each failed volume counts as UpToDate if it is UpToDate on a
/// peer. If the disk on alpha fails, DRBD uses the one on beta, so a domU on alpha still has
/// current data. The precheck of a migration uses this too.
pub(crate) fn with_data_of_peers(replica: &Replica) -> Replica {
    let mut replica = replica.clone();
    for volume in replica.volumes.iter_mut().filter(|v| v.disk.is_lost()) {
        let mut others = replica.peers.iter().flat_map(|peer| &peer.volumes);
        if others.any(|other| other.number == volume.number && other.disk == Disk::UpToDate) {
            volume.disk = Disk::UpToDate;
        }
    }
    replica
}
