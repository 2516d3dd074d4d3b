//! The steps of a claim, and the decisions between them.
//!
//! A claim starts a domU safely: it turns fencing on, promotes the disks, checks DRBD, creates the
//! domU, checks the domU, and turns fencing off. The state that DRBD shows of a peer may be ten
//! seconds old. A promotion under fencing, however, is decided by the kernels of both hosts
//! together: if two hosts try it, exactly one succeeds, and none while the link is down.
//!
//! A claim begins with a [`Proof`] for each resource: the reason to believe that no other host
//! uses it. A *missing* peer is one that is not connected. `file` is the resource as drbd.conf has
//! it, and `replica` is the resource as the kernel shows it.
//!
//! # Why DRBD is checked again after the promotion
//!
//! `allow-two-primaries` is one flag for both ends of a connection. If drbd.conf turns it on
//! permanently, the host that finishes its claim first turns it on again, and the other host may
//! not have promoted yet. Both can then be Primary until each has checked DRBD after its promotion.
//! That check prevents the domU from running twice: each host would have to see the other one
//! Secondary after its own promotion, so each promotion would have to be the later one. Keeping the
//! flag off for longer is worse: a host that reboots meanwhile comes back with the flag of its
//! drbd.conf, and two ends with different flags refuse to connect.
//!
//! # Quorum
//!
//! A quorum (DRBD 9, if drbd.conf asks for one) replaces missing peers: at most one partition of a
//! cluster has a majority, every connected node must agree to a promotion, and without the majority
//! DRBD refuses it with `(-25) No quorum`. `fencing=resource-only` refuses a promotion next to a
//! missing peer in spite of the majority (drbd_state.c, `is_valid_transition`), so a claim that has
//! a proof for the missing peers lifts the fencing towards them, and only towards them.

use crate::core::drbd::{
    Connection, Disk, DrbdVersion, Fencing, OptionChange, Options, Peer, Replica, ResourceConfig,
    Role,
};
use crate::core::fleet::{DrbdLink, links};
use crate::core::message::Message;
use crate::core::names::join;
use crate::core::snapshot::ResourceSnapshot;
use crate::core::start::StartCause;
use crate::core::xen::{BlockDevice, Domain, ShutdownReason};
use crate::msg;

/// What proves that no other host runs the domU. The fencing policy of the claim depends on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Proof {
    /// Every peer is connected and Secondary.
    AllPeersSecondary,
    /// This host has a quorum. The missing peers cannot write.
    Quorum,
    /// The missing peers have outdated data, which DRBD does not promote. DRBD noted that here when
    /// it lost the connection. It does not know whether an admin has forced a promotion there
    /// since.
    OutdatedPeers,
    /// A person has confirmed that the missing peers are dead, or the cluster has fenced them.
    DeadPeers,
    /// A person has declared the missing peers dead earlier, and the metadata shows that they have
    /// not been connected since.
    DeclaredDeadEarlier,
    /// The missing peers have no disk, or every host with a disk shows them as Outdated.
    PeersWithoutData,
    /// Both ends of a cold move have disconnected the missing peers while the guest still ran.
    DisconnectedForMove,
}

impl Proof {
    /// Whether this proof overrules DRBD's refusal to promote without the missing peers. Only an
    /// operator's declaration does.
    pub(crate) fn allows_force(self) -> bool {
        matches!(self, Proof::DeadPeers | Proof::DeclaredDeadEarlier)
    }

    /// Whether the proof covers only the peers that were missing when it was made, so that no
    /// further one may be lost: see [`check_no_peer_lost`].
    pub(crate) fn covers_only_known_peers(self) -> bool {
        self.allows_force() || matches!(self, Proof::PeersWithoutData | Proof::DisconnectedForMove)
    }
}

/// What DRBD proves about a resource; `None` if another host may use it. `file` is needed because
/// DRBD reports `quorum:yes` if no quorum is configured, and because the kernel may not know every
/// peer of drbd.conf.
pub(crate) fn proof(replica: &Replica, file: &ResourceConfig) -> Option<Proof> {
    // The kernel shows every volume and peer of drbd.conf, and nothing that this program does not
    // understand. A quorum does not count a host that the kernel does not know.
    let is_fully_shown = replica.unrecognized_line.is_none()
        && !replica.volumes.is_empty()
        && file.volumes_missing_in_kernel(replica).is_empty()
        && file.peers_missing_in_kernel(replica).is_empty();
    let peers = replica.peers.iter();
    let (connected, missing): (Vec<&Peer>, Vec<&Peer>) =
        peers.partition(|p| p.connection == Connection::Connected);
    // Without any peer, "no peer is missing" would hold, and prove nothing.
    if replica.peers.is_empty()
        || !is_fully_shown
        || connected.iter().any(|p| p.role != Role::Secondary)
    {
        return None;
    }
    if missing.is_empty() {
        return Some(Proof::AllPeersSecondary);
    }
    // StandAlone is not a missing peer: DRBD or an admin has disconnected the two hosts, and an
    // admin must decide whose data is right.
    let may_be_used = |p: &&Peer| p.connection == Connection::StandAlone || p.role == Role::Primary;
    if missing.iter().any(may_be_used) {
        return None;
    }
    if file.quorum && replica.volumes.iter().all(|v| v.quorum == Some(true)) {
        return Some(Proof::Quorum);
    }
    let is_outdated = |peer: &&Peer| {
        let mut disks = peer.volumes.iter().map(|volume| &volume.disk);
        !peer.volumes.is_empty() && disks.all(|d| matches!(d, Disk::Outdated | Disk::Inconsistent))
    };
    if missing.iter().all(is_outdated) {
        Some(Proof::OutdatedPeers)
    } else {
        None
    }
}

/// The replica as the checks of a start see it. After a failed cold move, a failed disk counts as
/// UpToDate if a peer's is: the domU has just run here like that, and may do so again.
pub(crate) fn replica_for_start(replica: &Replica, cause: StartCause) -> Replica {
    if cause == StartCause::ColdRollback {
        with_data_of_peers(replica)
    } else {
        replica.clone()
    }
}

/// The replica as a domU on it sees it: if its disk has failed, DRBD uses that of a peer.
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

/// One step of a claim. It is done for all resources of the domU before the next step begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ClaimStep {
    /// Writes the resources to the boot state, so that their options are restored after a crash.
    SaveBootState,
    /// Sets the options of [`options_during_claim`] on this host.
    SetFencing,
    Promote,
    /// Checks DRBD after the promotion, with [`check_after_promotion`].
    CheckDrbd,
    Create,
    /// Checks the new domU, with [`new_domu_state`].
    CheckDomu,
    /// Destroys the domU that this claim has created, and no other.
    Destroy,
    Demote,
    /// Restores the options of drbd.conf and removes the resources from the boot state.
    RestoreOptions,
}

impl ClaimStep {
    pub const FIRST: ClaimStep = ClaimStep::SaveBootState;

    /// The next step; `None` at the end of the claim. A failed step starts the rollback, and the
    /// rollback does all its steps even if some of them fail.
    pub fn next(self, went_well: bool) -> Option<ClaimStep> {
        match self {
            ClaimStep::Destroy => Some(ClaimStep::Demote),
            ClaimStep::Demote => Some(ClaimStep::RestoreOptions),
            ClaimStep::RestoreOptions => None,
            _ if !went_well => Some(ClaimStep::Destroy),
            ClaimStep::SaveBootState => Some(ClaimStep::SetFencing),
            ClaimStep::SetFencing => Some(ClaimStep::Promote),
            ClaimStep::Promote => Some(ClaimStep::CheckDrbd),
            ClaimStep::CheckDrbd => Some(ClaimStep::Create),
            ClaimStep::Create => Some(ClaimStep::CheckDomu),
            ClaimStep::CheckDomu => Some(ClaimStep::RestoreOptions),
        }
    }
}

/// The DRBD options during a claim: no second Primary, and no promotion while a peer is missing. A
/// stricter fencing policy is kept. With a quorum no fencing is added, because DRBD would then
/// refuse the promotion next to a missing peer in spite of the majority.
pub fn options_during_claim(current: &Options, proof: Proof) -> Options {
    let fencing = if proof == Proof::Quorum || current.fencing.prevents_lone_promotion() {
        current.fencing.clone()
    } else {
        Fencing::ResourceOnly
    };
    Options {
        two_primaries: false,
        fencing,
    }
}

/// How the options have to change for a claim; `None` if they could not be read.
pub(crate) fn option_changes(
    resource: &ResourceSnapshot,
    proof: Proof,
) -> Option<Vec<OptionChange>> {
    let replica = &resource.replica;
    let mut missing = links(replica, Some(&resource.configured));
    missing.retain(|link| !link.is_connected());
    // Fencing is lifted only towards missing peers. All other connections are fenced.
    let lifts_fencing = match proof {
        // The promotion goes ahead without the missing peers, which fencing would prevent.
        Proof::Quorum
        | Proof::DeclaredDeadEarlier
        | Proof::PeersWithoutData
        | Proof::DisconnectedForMove => true,
        // No peer is missing, or only outdated ones, next to which fencing allows a promotion.
        Proof::AllPeersSecondary | Proof::OutdatedPeers => false,
        // A failover forces the promotion instead: see `set_fencing` in `start/promotion.rs`.
        Proof::DeadPeers => false,
    };
    // `connection` is the name of a peer, or `None` for options that apply to all connections.
    resource.option_changes(|connection, current| {
        let missing_link = missing.iter().find(|link| {
            connection.is_none_or(|name| link.peer.is_some_and(|peer| peer.name == name))
        });
        match missing_link {
            Some(link) if lifts_fencing => options_towards_missing_peer(current, replica, link),
            _ => options_during_claim(current, proof),
        }
    })
}

/// The options towards a missing peer: `resource-only` is lifted where it would refuse the
/// promotion. `--force` is no substitute: on a Consistent disk DRBD 8.4 then overwrites the bitmap
/// UUID, and the peer cannot resync when it is back.
///
/// `allow-two-primaries` stays as it is. Were it changed here alone, a peer that comes back would
/// refuse to connect.
fn options_towards_missing_peer(
    current: &Options,
    replica: &Replica,
    link: &DrbdLink<'_>,
) -> Options {
    let would_refuse_promotion = !link.is_outdated() || !replica.is_up_to_date();
    let mut options = current.clone();
    if would_refuse_promotion && current.fencing == Fencing::ResourceOnly {
        options.fencing = Fencing::DontCare;
    }
    options
}

/// Whether fencing can be set at run time. DRBD 8.3 cannot do that, so its drbd.conf must have it.
pub fn has_runtime_options(version: DrbdVersion) -> bool {
    version != DrbdVersion::V83
}

/// Checks after the promotion whether the domU may be created. The error is the reason for a
/// rollback.
pub fn check_after_promotion(
    replica: &Replica,
    file: &ResourceConfig,
    original_proof: Proof,
) -> Result<(), Message> {
    let name = &replica.resource;
    if replica.role != Role::Primary {
        return Err(msg!("{} was promoted and is {}", name, replica.role));
    }
    if let Some(peer) = replica.peers.iter().find(|p| p.role == Role::Primary) {
        return Err(msg!("{} is Primary on {} as well", name, peer.name));
    }
    // The checks below ask whether DRBD still shows what it showed for the proof. This one rests on
    // the word of a person or the cluster instead, and may have begun with a disk not UpToDate.
    if original_proof == Proof::DeadPeers {
        return Ok(());
    }
    if let Some((what_is_missing, _)) = file.describe_missing_in_kernel(replica) {
        return Err(what_is_missing);
    }
    if !is_still_proved(replica, file, original_proof) {
        let peers = replica.peers.iter();
        let peers = peers.map(|p| format!("{} {} {}", p.name, p.connection, p.role));
        let lost = match original_proof {
            Proof::Quorum => msg!("its quorum"),
            _ => msg!("its peer"),
        };
        return Err(msg!(
            "{} lost {} while it was promoted ({})",
            name,
            lost,
            join(peers, ", ")
        ));
    }
    if !replica.is_up_to_date() {
        return Err(msg!("{} is not UpToDate any more", name));
    }
    Ok(())
}

/// Whether the proof on which the claim began still holds after the promotion.
fn is_still_proved(replica: &Replica, file: &ResourceConfig, original_proof: Proof) -> bool {
    let links = links(replica, Some(file));
    // A connected Secondary is harmless. Each other peer must still be as the proof has found it.
    let mut others = links.iter().filter(|link| !link.is_secondary());
    match original_proof {
        // A peer that is StandAlone by now may have come back, and been refused as a split brain.
        Proof::DeclaredDeadEarlier => others.all(DrbdLink::is_trying_to_connect),
        Proof::PeersWithoutData => others
            .all(|link| link.is_trying_to_connect() && (link.is_diskless || link.is_outdated())),
        // Here StandAlone is expected: the move itself has disconnected the peers.
        Proof::DisconnectedForMove => others
            .all(|link| link.is_standalone() || (link.is_trying_to_connect() && link.is_diskless)),
        // DRBD must give the same proof again, or the best one. `DeadPeers` does not get here.
        Proof::AllPeersSecondary | Proof::Quorum | Proof::OutdatedPeers | Proof::DeadPeers => {
            proof(replica, file).is_some_and(|current_proof| {
                current_proof == Proof::AllPeersSecondary || current_proof == original_proof
            })
        }
    }
}

/// Checks after a promotion without some peers that no further peer is missing. Such a peer was not
/// confirmed to be dead: it may only be cut off, and be starting the domU as well.
pub fn check_no_peer_lost(before: &Replica, after: &Replica) -> Result<(), Message> {
    let is_connected = |peer: &&Peer| peer.connection == Connection::Connected;
    for peer in before.peers.iter().filter(is_connected) {
        if !after
            .peers
            .iter()
            .filter(is_connected)
            .any(|other| other.name == peer.name)
        {
            return Err(msg!(
                "{} lost {} while it was promoted",
                after.resource,
                peer.name
            ));
        }
    }
    Ok(())
}

/// The state of a domU that was just created.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NewDomuState {
    /// The domU runs, and its disks are connected.
    Running,
    /// The domU's disks are not connected yet. The guest connects them when its kernel has booted.
    Booting(Message),
    /// The domU has crashed or ended, or its disks failed. The claim is rolled back.
    Dead(Message),
}

/// Checks a domU that was just created. `disks` are its block devices as the toolstack lists them.
pub fn new_domu_state(domain: Option<&Domain>, disks: &[BlockDevice]) -> NewDomuState {
    let Some(domain) = domain else {
        return NewDomuState::Dead(msg!("ended at once"));
    };
    // A guest may reboot early (first boot, new kernel). The toolstack then starts it again.
    if domain.state.shutdown == Some(ShutdownReason::Reboot) {
        return NewDomuState::Booting(msg!("rebooting"));
    }
    if domain.state.shutdown.is_some() || domain.state.dying {
        return NewDomuState::Dead(msg!("{} at once", domain.state.to_message()));
    }
    let dead: Vec<Message> = disks
        .iter()
        .filter(|disk| disk.is_closed())
        .map(BlockDevice::describe)
        .collect();
    if !dead.is_empty() {
        let dead = Message::join(dead, ", ");
        NewDomuState::Dead(msg!("disks do not respond: {}", dead))
    } else if disks.iter().any(|disk| !disk.is_connected()) {
        NewDomuState::Booting(msg!("still booting, disks are not connected yet"))
    } else {
        NewDomuState::Running
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::drbd::UNNAMED_PEER;
    use crate::core::drbd::testing::{configured, healthy};
    use crate::core::xen::DomainState;

    fn promoted() -> Replica {
        Replica {
            role: Role::Primary,
            ..healthy("r0", UNNAMED_PEER)
        }
    }

    fn file(peers: &[&str], quorum: bool) -> ResourceConfig {
        ResourceConfig {
            quorum,
            ..configured("r0", peers)
        }
    }

    #[test]
    fn a_failed_step_starts_a_complete_rollback() {
        let path = |fails: Option<ClaimStep>| {
            std::iter::successors(Some(ClaimStep::FIRST), |action| {
                action.next(Some(*action) != fails)
            })
            .collect::<Vec<_>>()
        };
        use ClaimStep::*;
        assert_eq!(
            path(None),
            [
                SaveBootState,
                SetFencing,
                Promote,
                CheckDrbd,
                Create,
                CheckDomu,
                RestoreOptions
            ]
        );
        for (actions, fails) in [
            (1, SaveBootState),
            (2, SetFencing),
            (3, Promote),
            (4, CheckDrbd),
            (5, Create),
            (6, CheckDomu),
        ] {
            let way = path(Some(fails));
            assert_eq!(way[actions - 1], fails);
            assert_eq!(
                way[actions..],
                [Destroy, Demote, RestoreOptions],
                "{fails:?}"
            );
        }
        assert!(
            [Destroy, Demote]
                .iter()
                .all(|action| action.next(false) == action.next(true))
        );
        assert_eq!(RestoreOptions.next(false), None);
    }

    #[test]
    fn an_outdated_missing_peer_is_a_separate_proof() {
        let missing = |connection: Connection, disk: Disk| {
            let mut replica = promoted();
            replica.peers[0].connection = connection;
            replica.peers[0].role = Role::Unknown;
            replica.peers[0].volumes[0].disk = disk;
            replica
        };
        let file = file(&["peer"], false);
        let outdated = missing(Connection::Connecting, Disk::Outdated);
        assert_eq!(proof(&outdated, &file), Some(Proof::OutdatedPeers));
        assert!(check_after_promotion(&outdated, &file, Proof::OutdatedPeers).is_ok());
        assert!(check_after_promotion(&outdated, &file, Proof::AllPeersSecondary).is_err());
        let unknown = missing(Connection::Connecting, Disk::Unknown);
        assert_eq!(proof(&unknown, &file), None);
        let standalone = missing(Connection::StandAlone, Disk::Outdated);
        assert_eq!(proof(&standalone, &file), None);
    }

    #[test]
    fn a_forced_promotion_may_not_lose_a_peer_that_was_connected() {
        let connected = promoted();
        let mut cut_off = promoted();
        cut_off.peers[0].connection = Connection::Connecting;
        assert!(check_no_peer_lost(&connected, &cut_off).is_err());
        assert!(check_no_peer_lost(&connected, &connected).is_ok());
        assert!(check_no_peer_lost(&cut_off, &cut_off).is_ok());
    }

    #[test]
    fn fencing_keeps_a_stricter_policy() {
        let now = Options {
            two_primaries: true,
            fencing: Fencing::DontCare,
        };
        assert_eq!(
            options_during_claim(&now, Proof::AllPeersSecondary),
            Options {
                two_primaries: false,
                fencing: Fencing::ResourceOnly
            }
        );
        // With `resource-only`, DRBD would refuse to promote next to a missing peer in spite of the
        // quorum.
        assert_eq!(
            options_during_claim(&now, Proof::Quorum),
            Options {
                two_primaries: false,
                fencing: Fencing::DontCare
            }
        );
        let strong = Options {
            two_primaries: true,
            fencing: Fencing::Stonith,
        };
        assert_eq!(
            options_during_claim(&strong, Proof::AllPeersSecondary).fencing,
            Fencing::Stonith
        );
    }

    #[test]
    fn a_promotion_holds_only_with_all_peers_connected_and_secondary() {
        assert_eq!(
            check_after_promotion(
                &promoted(),
                &file(&["beta"], false),
                Proof::AllPeersSecondary
            ),
            Ok(())
        );
        for change in [
            |r: &mut Replica| r.role = Role::Secondary,
            |r: &mut Replica| r.peers[0].role = Role::Primary,
            |r: &mut Replica| r.peers[0].role = Role::Unknown,
            |r: &mut Replica| r.peers[0].connection = Connection::Connecting,
            |r: &mut Replica| r.peers.clear(),
            |r: &mut Replica| r.volumes[0].disk = Disk::Inconsistent,
            |r: &mut Replica| r.volumes.clear(),
            |r: &mut Replica| r.peers[0].name = "another".into(),
            |r: &mut Replica| r.unrecognized_line = Some("exists wormhole name:r0".into()),
        ] {
            let mut replica = promoted();
            change(&mut replica);
            assert!(
                check_after_promotion(&replica, &file(&["beta"], false), Proof::AllPeersSecondary)
                    .is_err(),
                "{replica:?}"
            );
        }
        // drbd.conf has a peer that the kernel does not know.
        assert!(
            check_after_promotion(
                &promoted(),
                &file(&["beta", "gamma"], false),
                Proof::AllPeersSecondary
            )
            .unwrap_err()
            .english()
            .contains("gamma")
        );
    }

    #[test]
    fn a_quorum_replaces_only_a_missing_peer() {
        let mut with = promoted();
        with.volumes[0].quorum = Some(true);
        let mut missing = with.peers[0].clone();
        (missing.name, missing.connection, missing.role) =
            ("third".into(), Connection::Connecting, Role::Unknown);
        with.peers.push(missing);
        let file = file(&["beta", "third"], true);
        assert_eq!(check_after_promotion(&with, &file, Proof::Quorum), Ok(()));
        assert!(check_after_promotion(&with, &file, Proof::AllPeersSecondary).is_err());
        assert!(
            check_after_promotion(
                &with,
                &ResourceConfig {
                    quorum: false,
                    ..file.clone()
                },
                Proof::Quorum
            )
            .is_err()
        );
        for change in [
            |r: &mut Replica| r.role = Role::Secondary,
            |r: &mut Replica| r.volumes[0].quorum = Some(false),
            |r: &mut Replica| r.volumes[0].quorum = None,
            |r: &mut Replica| r.volumes[0].disk = Disk::Outdated,
            |r: &mut Replica| r.peers[0].role = Role::Primary,
            |r: &mut Replica| r.peers[0].role = Role::Unknown,
            |r: &mut Replica| r.peers[1].role = Role::Primary,
            |r: &mut Replica| r.peers[1].connection = Connection::StandAlone,
            |r: &mut Replica| drop(r.peers.remove(1)),
        ] {
            let mut replica = with.clone();
            change(&mut replica);
            assert!(
                check_after_promotion(&replica, &file, Proof::Quorum).is_err(),
                "{replica:?}"
            );
        }
    }

    #[test]
    fn a_new_domu_needs_connected_disks() {
        let state = DomainState {
            running: false,
            blocked: true,
            paused: false,
            shutdown: None,
            dying: false,
        };
        let domain = Domain {
            name: "web".into(),
            id: 3,
            memory: 128,
            state,
            uuid: None,
            vcpus: None,
        };
        let disk = |state| BlockDevice {
            vdev: "51712".into(),
            state,
        };
        assert_eq!(
            new_domu_state(Some(&domain), &[disk(4), disk(4)]),
            NewDomuState::Running
        );
        assert!(matches!(
            new_domu_state(Some(&domain), &[disk(4), disk(2)]),
            NewDomuState::Booting(_)
        ));
        assert!(matches!(
            new_domu_state(Some(&domain), &[disk(4), disk(6)]),
            NewDomuState::Dead(_)
        ));
        assert!(matches!(new_domu_state(None, &[]), NewDomuState::Dead(_)));
        let mut crashed = domain;
        crashed.state.shutdown = Some(ShutdownReason::Crash);
        assert!(matches!(
            new_domu_state(Some(&crashed), &[disk(4)]),
            NewDomuState::Dead(_)
        ));
    }
}
