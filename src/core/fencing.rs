//! The answer to DRBD when it has lost a peer and runs its handler `fence-peer` (drbd.conf(5)).
//!
//! DRBD runs the handler on a Primary that has lost the peer, and on a Secondary that is about to
//! be promoted without it. The answer is an exit code, [`FenceExit`]. It decides whose data is used
//! from then on, so as a rule what is unknown permits nothing.
//!
//! The handler asks the peer for the state of its data, which the peer judges with [`data_state`],
//! and asks Pacemaker whether the peer is down. From these facts, a [`LostPeer`], [`next_step`]
//! decides whether to answer DRBD or to wait and look again.
//!
//! # The attribute in the cluster
//!
//! Suppose that a Primary in a cluster goes on alone. The peer's DRBD may still call its own data
//! UpToDate, and the cluster might later start the domU there, from old data. So the Primary first
//! tells the cluster by an *attribute* that the peer's data is outdated. A Secondary that finds such an
//! attribute about itself is promoted only if its peer answers that the data there is outdated or
//! inconsistent.

use crate::core::drbd::links::links;
use crate::core::drbd::{Disk, Replica, ResourceConfig, Role};
use crate::core::report::names::HostName;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The exit codes of the handler (`conn_try_outdate_peer` in `drbd_nl.c`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(i32)]
pub(crate) enum FenceExit {
    /// Nothing is permitted. A Primary with suspended writes waits until the peer is connected
    /// again, and a Secondary is not promoted.
    Unknown = 1,
    /// This host goes on, because the peer says that its data is unusable.
    PeerInconsistent = 3,
    /// This host goes on, because the peer says that its data is outdated.
    PeerOutdated = 4,
    /// This host goes on, although the peer may be up. DRBD treats the peer's data as outdated.
    PeerUnreachable = 5,
    /// The peer goes on, and the data here is outdated.
    OutdatedHere = 6,
    /// This host goes on, because the cluster shows that the peer is down.
    PeerFenced = 7,
}

impl FenceExit {
    /// What the answer means, for the log.
    pub(crate) fn describe(self, peer: &HostName) -> String {
        match self {
            FenceExit::Unknown => format!("this host may not go on without {peer}"),
            FenceExit::PeerInconsistent => {
                format!("this host goes on, because {peer} has no usable data")
            }
            FenceExit::PeerOutdated => {
                format!("this host goes on, because the data on {peer} is outdated")
            }
            FenceExit::PeerUnreachable => {
                format!("this host goes on without {peer}, which may be up")
            }
            FenceExit::OutdatedHere => format!("{peer} goes on, so the data here is outdated"),
            FenceExit::PeerFenced => {
                format!("this host goes on, because the cluster shows that {peer} is down")
            }
        }
    }
}

/// The state of a host's data, as its own DRBD shows it. The handler on its peer asks for this.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DataState {
    Inconsistent,
    Outdated,
    Primary,
    /// The host has continued without the one that asks.
    Newer,
    /// The data is neither newer nor bad. The other host's data may be as good.
    Good,
    /// The host is blank, and has the resource down. Its view shows that, so this is never sent.
    Blank {
        may_have_volumes: bool,
    },
}

/// Judges the data of the host that is asked. `replica` is the resource in its kernel, and
/// `configured` the resource in its drbd.conf. `asker` is the host whose handler runs.
pub(crate) fn data_state(
    replica: &Replica,
    configured: Option<&ResourceConfig>,
    asker: &HostName,
) -> DataState {
    let disks = || replica.volumes.iter().map(|volume| &volume.disk);
    let is_bad = |disk: &Disk| {
        use Disk::{Attaching, Detaching, Diskless, Failed, Inconsistent, Negotiating};
        matches!(
            disk,
            Diskless | Attaching | Detaching | Failed | Negotiating | Inconsistent
        )
    };
    // DRBD here has recorded that the asker's disk is older than this one.
    let is_asker_older = links(replica, configured)
        .iter()
        .filter(|link| link.is_to_partner(asker) && !link.is_connected())
        .filter_map(|link| link.peer)
        .flat_map(|peer| &peer.volumes)
        .any(|volume| matches!(volume.disk, Disk::Outdated | Disk::Inconsistent));
    if replica.role == Role::Primary {
        DataState::Primary
    } else if disks().any(is_bad) {
        DataState::Inconsistent
    } else if disks().any(|disk| *disk == Disk::Outdated) {
        DataState::Outdated
    } else if is_asker_older {
        DataState::Newer
    } else {
        DataState::Good
    }
}

/// What Pacemaker shows of the peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ClusterView {
    /// This host is in no cluster.
    NoCluster,
    /// Pacemaker does not answer, or there is no quorum here.
    Unknown,
    /// There is a quorum here.
    Quorum(PeerInCluster),
}

/// The state of the peer in a cluster that has a quorum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PeerInCluster {
    Online,
    /// The peer is about to be fenced, or is joining.
    Unclear,
    /// No domU runs on the peer: it was fenced, or a cluster that runs the domUs has stopped them.
    Down,
    /// In a cluster that only watches hosts: the peer is lost, and not fenced yet.
    AwaitsFence,
    /// In such a cluster: the peer is no member now. It may run domUs, and is not going to be fenced.
    Left,
}

/// Who has found the peer silent during the failover that is running here.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SilentTo {
    Nobody,
    Failover,
    FailoverAndHandler,
}

/// Whether a handler in a cluster that watches hosts asks the peer over ssh. If the peer is dead,
/// that costs a timeout for each disk. Without a fence, the first promotion of a failover pays it.
pub(crate) fn is_worth_asking(cluster: ClusterView, is_primary: bool, silent_to: SilentTo) -> bool {
    match cluster {
        ClusterView::Quorum(PeerInCluster::Down) => !is_primary && silent_to == SilentTo::Nobody,
        ClusterView::Quorum(PeerInCluster::Online) | ClusterView::NoCluster => true,
        _ => is_primary || silent_to != SilentTo::FailoverAndHandler,
    }
}

/// What the handler knows when DRBD has lost a peer.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LostPeer {
    /// The role here.
    pub is_primary: bool,
    /// All disks here are UpToDate, not only Consistent. For a Primary, that of a connected peer
    /// stands in for an unusable one.
    pub is_up_to_date: bool,
    /// DRBD suspends writes until it has an answer.
    pub is_suspended: bool,
    /// The state of the peer's data. `None`: the peer did not answer.
    pub peer_data: Option<DataState>,
    pub cluster: ClusterView,
    /// An attribute in the cluster says that the data here is outdated.
    pub is_recorded_outdated_here: bool,
    /// How long DRBD has been waiting for the answer.
    pub waited: Duration,
    /// How long ago this host recorded in the cluster that the peer's data is outdated.
    pub attribute_age: Option<Duration>,
}

impl LostPeer {
    /// Whether [`next_step`] waits only for seconds: for the others to notice, and an attribute to spread.
    pub(crate) fn is_settled_soon(&self) -> bool {
        let needs_no_fence = matches!(
            self.cluster,
            ClusterView::Quorum(PeerInCluster::Online | PeerInCluster::Left)
        );
        needs_no_fence && !self.peer_goes_on()
    }

    fn peer_goes_on(&self) -> bool {
        matches!(self.peer_data, Some(DataState::Primary | DataState::Newer))
    }
}

/// What the handler does next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FenceStep {
    Answer(FenceExit),
    /// Record in the cluster that the peer's data is outdated.
    RecordPeerOutdated,
    /// Check again in a moment.
    Wait,
}

/// How long Corosync and the peer may take to notice that the link is lost. Until then, what they
/// show is stale: the peer seems to be online in a cluster with a quorum, and its data to be good.
const TIME_TO_NOTICE: Duration = Duration::from_secs(20);

/// How long the handler waits for the state of the peer or of the cluster to become clear. A guest
/// whose writes are suspended stands still meanwhile.
const LONGEST_WAIT: Duration = Duration::from_mins(5);

/// How long an attribute takes to reach every host that is still in the cluster.
const TIME_TO_SPREAD: Duration = Duration::from_secs(10);

/// When the handler answers at the latest. The time after [`LONGEST_WAIT`] is only for writing the
/// attribute and letting it spread. drbdadm would end the handler after ten minutes.
const ATTRIBUTE_DEADLINE: Duration = Duration::from_mins(6);

/// Whether a Primary whose peer is silent can do nothing but wait for the cluster.
pub(crate) fn is_fence_expected(cluster: ClusterView, waited: Duration) -> bool {
    match cluster {
        ClusterView::Quorum(PeerInCluster::Online) => waited < TIME_TO_NOTICE,
        ClusterView::Unknown | ClusterView::Quorum(PeerInCluster::AwaitsFence) => {
            waited < LONGEST_WAIT
        }
        _ => false,
    }
}

/// Decides what the handler does next: answer DRBD, write its attribute in the cluster, or wait.
pub(crate) fn next_step(lost: &LostPeer) -> FenceStep {
    use FenceExit::{OutdatedHere, PeerFenced, PeerInconsistent, PeerOutdated, Unknown};
    use FenceStep::Answer;
    let peer_goes_on = lost.peer_goes_on();
    if !lost.is_primary && peer_goes_on {
        return Answer(OutdatedHere);
    }
    // After any answer but `Unknown`, DRBD would treat Consistent data as UpToDate
    // (`drbd_set_role`).
    if !lost.is_up_to_date {
        return Answer(Unknown);
    }
    // If the peer itself says that its data is bad, that is proof enough without the cluster.
    match lost.peer_data {
        Some(DataState::Outdated) => return Answer(PeerOutdated),
        Some(DataState::Inconsistent | DataState::Blank { .. }) => return Answer(PeerInconsistent),
        _ => {}
    }
    if !lost.is_primary {
        // DRBD asks because it is about to promote. There is no need to wait: a promotion that is
        // refused can be tried again. An attribute about this host means that the peer has gone on
        // without it, so the peer has the newer data even if it is down now.
        let is_peer_down = lost.cluster == ClusterView::Quorum(PeerInCluster::Down);
        return Answer(if is_peer_down && !lost.is_recorded_outdated_here {
            PeerFenced
        } else {
            Unknown
        });
    }
    if peer_goes_on {
        // Two Primaries are in a migration. It ends on one of them, so wait for that.
        return if lost.waited < LONGEST_WAIT {
            FenceStep::Wait
        } else {
            Answer(Unknown)
        };
    }
    next_step_by_cluster(lost)
}

/// The next step of a Primary with UpToDate disks, whose peer is silent or has data that is as
/// good. The peer's data decides nothing then, so the cluster does.
fn next_step_by_cluster(lost: &LostPeer) -> FenceStep {
    use FenceExit::{PeerUnreachable, Unknown};
    use FenceStep::{Answer, Wait};
    match lost.cluster {
        // This is the one case that needs no proof. Without a cluster nobody will fence the peer,
        // and `Unknown` would freeze the guest until the peer is back. So its writes are resumed,
        // as `resource-only` would have let them go on. docs/pacemaker.md advises that policy for
        // hosts without a cluster.
        ClusterView::NoCluster if lost.is_suspended => Answer(PeerUnreachable),
        // Writes that are not suspended go on with any answer.
        ClusterView::NoCluster => Answer(Unknown),
        // Without a quorum here, the other hosts may start the domU. So this one never goes on.
        // Each of a pair has a quorum alone, so a peer that awaits its fence may yet win. It would
        // then start the domU without having seen an attribute.
        ClusterView::Unknown | ClusterView::Quorum(PeerInCluster::AwaitsFence) => {
            if lost.waited < LONGEST_WAIT {
                Wait
            } else {
                Answer(Unknown)
            }
        }
        ClusterView::Quorum(PeerInCluster::Down) => next_step_if_peer_is_down(lost),
        ClusterView::Quorum(peer) => next_step_if_peer_may_be_up(lost, peer),
    }
}

/// The peer may only have left the cluster, and then its DRBD still shows UpToDate. So the attribute is
/// written first. If that has not worked by the deadline, the Primary goes on without it.
fn next_step_if_peer_is_down(lost: &LostPeer) -> FenceStep {
    if lost.attribute_age.is_none() && lost.waited < ATTRIBUTE_DEADLINE {
        FenceStep::RecordPeerOutdated
    } else {
        FenceStep::Answer(FenceExit::PeerFenced)
    }
}

/// The Primary waits until the others have had time to notice the lost link. Then it writes the
/// attribute, waits until that has spread, and only then goes on.
fn next_step_if_peer_may_be_up(lost: &LostPeer, peer: PeerInCluster) -> FenceStep {
    // The attribute could not be written, or has not spread in time.
    if lost.waited >= ATTRIBUTE_DEADLINE {
        return FenceStep::Answer(FenceExit::Unknown);
    }
    let wait_before_attribute = match peer {
        PeerInCluster::Left => Duration::ZERO,
        PeerInCluster::Online => TIME_TO_NOTICE,
        // An `Unclear` peer may be about to be fenced.
        _ => LONGEST_WAIT,
    };
    if lost.waited < wait_before_attribute {
        return FenceStep::Wait;
    }
    match lost.attribute_age {
        None => FenceStep::RecordPeerOutdated,
        Some(age) if age < TIME_TO_SPREAD => FenceStep::Wait,
        Some(_) => FenceStep::Answer(FenceExit::PeerUnreachable),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::drbd::testing::healthy;
    use crate::core::drbd::{Connection, Replication, UNNAMED_PEER};

    const SECOND: Duration = Duration::from_secs(1);

    fn all() -> Vec<LostPeer> {
        use DataState::{Good, Inconsistent, Newer, Outdated, Primary};
        let peers = [
            None,
            Some(Good),
            Some(Inconsistent),
            Some(Newer),
            Some(Outdated),
            Some(Primary),
        ];
        let clusters = [
            ClusterView::NoCluster,
            ClusterView::Unknown,
            ClusterView::Quorum(PeerInCluster::Online),
            ClusterView::Quorum(PeerInCluster::Unclear),
            ClusterView::Quorum(PeerInCluster::Down),
            ClusterView::Quorum(PeerInCluster::AwaitsFence),
            ClusterView::Quorum(PeerInCluster::Left),
        ];
        let mut all = vec![];
        for flags in 0..16 {
            for peer in peers {
                for cluster in clusters {
                    for waited in [
                        Duration::ZERO,
                        TIME_TO_NOTICE,
                        LONGEST_WAIT,
                        ATTRIBUTE_DEADLINE,
                    ] {
                        for recorded in [None, Some(SECOND), Some(TIME_TO_SPREAD)] {
                            all.push(LostPeer {
                                is_primary: flags & 1 != 0,
                                is_up_to_date: flags & 2 != 0,
                                is_suspended: flags & 4 != 0,
                                is_recorded_outdated_here: flags & 8 != 0,
                                peer_data: peer,
                                cluster,
                                waited,
                                attribute_age: recorded,
                            });
                        }
                    }
                }
            }
        }
        all
    }

    #[test]
    fn old_data_never_becomes_up_to_date() {
        for lost in all().iter().filter(|lost| !lost.is_up_to_date) {
            let step = next_step(lost);
            let harmless = [FenceExit::Unknown, FenceExit::OutdatedHere].map(FenceStep::Answer);
            assert!(harmless.contains(&step), "{lost:?}: {step:?}");
        }
    }

    #[test]
    fn only_a_primary_goes_on_without_proof_and_only_where_nobody_can_start_the_old_data() {
        for lost in all() {
            let step = next_step(&lost);
            let has_quorum = matches!(lost.cluster, ClusterView::Quorum(_));
            let peer_goes_on =
                matches!(lost.peer_data, Some(DataState::Primary | DataState::Newer));
            match step {
                FenceStep::Answer(FenceExit::PeerUnreachable) => {
                    let is_recorded = has_quorum && lost.attribute_age == Some(TIME_TO_SPREAD);
                    let no_cluster = lost.cluster == ClusterView::NoCluster && lost.is_suspended;
                    assert!(lost.is_primary && (is_recorded || no_cluster), "{lost:?}");
                    assert!(!peer_goes_on, "{lost:?}");
                }
                FenceStep::RecordPeerOutdated => {
                    assert!(lost.is_primary && has_quorum && !peer_goes_on, "{lost:?}")
                }
                FenceStep::Wait => assert!(lost.is_primary, "{lost:?}"),
                FenceStep::Answer(FenceExit::PeerFenced) => {
                    assert_eq!(lost.cluster, ClusterView::Quorum(PeerInCluster::Down));
                    assert!(
                        !peer_goes_on && (lost.is_primary || !lost.is_recorded_outdated_here),
                        "{lost:?}"
                    );
                }
                FenceStep::Answer(FenceExit::PeerOutdated) => {
                    assert_eq!(lost.peer_data, Some(DataState::Outdated));
                }
                FenceStep::Answer(FenceExit::PeerInconsistent) => {
                    assert_eq!(lost.peer_data, Some(DataState::Inconsistent));
                }
                FenceStep::Answer(FenceExit::OutdatedHere) => {
                    assert!(!lost.is_primary && peer_goes_on, "{lost:?}");
                }
                FenceStep::Answer(FenceExit::Unknown) => {}
            }
        }
    }

    #[test]
    fn nothing_is_written_while_a_silent_peer_awaits_its_fence() {
        let awaits = ClusterView::Quorum(PeerInCluster::AwaitsFence);
        for lost in all()
            .iter()
            .filter(|lost| lost.cluster == awaits && lost.peer_data.is_none())
        {
            let harmless = [FenceStep::Wait, FenceStep::Answer(FenceExit::Unknown)];
            assert!(harmless.contains(&next_step(lost)), "{lost:?}");
        }
    }

    #[test]
    fn it_ends_in_time() {
        for lost in all()
            .iter()
            .filter(|lost| lost.waited == ATTRIBUTE_DEADLINE)
        {
            assert!(matches!(next_step(lost), FenceStep::Answer(_)), "{lost:?}");
        }
    }

    /// What a Primary with good data and suspended writes answers in the end, and after how many
    /// seconds.
    fn answer(peer: Option<DataState>, cluster: ClusterView) -> (FenceExit, u64) {
        let mut recorded = None;
        for second in 0.. {
            let waited = SECOND * second;
            let step = next_step(&LostPeer {
                is_primary: true,
                is_up_to_date: true,
                is_suspended: true,
                is_recorded_outdated_here: false,
                peer_data: peer,
                cluster,
                waited,
                attribute_age: recorded.map(|at| waited - at),
            });
            match step {
                FenceStep::Answer(exit) => return (exit, waited.as_secs()),
                FenceStep::RecordPeerOutdated => recorded = Some(waited),
                FenceStep::Wait => {}
            }
        }
        unreachable!()
    }

    #[test]
    fn how_long_a_primary_waits() {
        use ClusterView::{NoCluster, Quorum, Unknown};
        use PeerInCluster::{Down, Online, Unclear};
        let outdated = Some(DataState::Outdated);
        let (good, primary) = (Some(DataState::Good), Some(DataState::Primary));
        for (peer, cluster, expected) in [
            (outdated, Quorum(Online), (FenceExit::PeerOutdated, 0)),
            (outdated, Unknown, (FenceExit::PeerOutdated, 0)),
            (None, Quorum(Down), (FenceExit::PeerFenced, 1)),
            (None, Quorum(Online), (FenceExit::PeerUnreachable, 30)),
            (good, Quorum(Online), (FenceExit::PeerUnreachable, 30)),
            (None, Quorum(Unclear), (FenceExit::PeerUnreachable, 310)),
            (None, Unknown, (FenceExit::Unknown, 300)),
            (None, NoCluster, (FenceExit::PeerUnreachable, 0)),
            (primary, NoCluster, (FenceExit::Unknown, 300)),
            (primary, Quorum(Online), (FenceExit::Unknown, 300)),
        ] {
            assert_eq!(answer(peer, cluster), expected, "{peer:?} {cluster:?}");
        }
    }

    #[test]
    fn the_state_of_the_data_is_what_drbd_shows() {
        let state = |role: Role, disk: Disk, connection: Connection, peer_disk: Disk| {
            let mut replica = healthy("web", UNNAMED_PEER);
            (replica.role, replica.volumes[0].disk) = (role, disk);
            let peer = &mut replica.peers[0];
            (peer.connection, peer.role) = (connection, Role::Unknown);
            peer.volumes[0].disk = peer_disk;
            peer.volumes[0].replication = Replication::Off;
            data_state(&replica, None, &"dom0-alpha".parse().unwrap())
        };
        use Connection::{Connected, Connecting};
        use Role::{Primary, Secondary};
        let primary = state(Primary, Disk::UpToDate, Connecting, Disk::Unknown);
        assert_eq!(primary, DataState::Primary);
        let source = state(Secondary, Disk::UpToDate, Connected, Disk::Inconsistent);
        assert_eq!(source, DataState::Good);
        for (disk, peer_disk, expected) in [
            (Disk::UpToDate, Disk::Unknown, DataState::Good),
            (Disk::Consistent, Disk::Unknown, DataState::Good),
            (Disk::UpToDate, Disk::Outdated, DataState::Newer),
            (Disk::Outdated, Disk::Unknown, DataState::Outdated),
            (Disk::Diskless, Disk::Unknown, DataState::Inconsistent),
        ] {
            let found = state(Secondary, disk.clone(), Connecting, peer_disk);
            assert_eq!(found, expected, "{disk}");
        }
    }
}
