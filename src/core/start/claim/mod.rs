//! The steps of a claim, and the decisions between them.
//!
//! A claim starts a domU so that it cannot run on two hosts. Looking at the peers is not enough for
//! that, because the state that DRBD shows of a peer may be ten seconds old. So the claim turns
//! fencing on and `allow-two-primaries` off, and then promotes the disks. Such a promotion is
//! decided by the kernels of both hosts together: if two hosts try it, exactly one succeeds, and
//! none while the link is down.
//!
//! This file has the order of the steps, [`ClaimStep`]. The decisions are in these modules:
//!
//! * [`proofs`]: the reason to believe that no other host uses a resource. A claim begins with one
//!   for each resource.
//! * [`options`]: the options of DRBD during the claim, which depend on that proof.
//! * [`after_promotion`]: whether the proof still holds when the resource is Primary.
//! * [`new_domu`]: whether the domU has started.

mod after_promotion;
mod new_domu;
mod options;
mod proofs;

pub(crate) use after_promotion::check_no_peer_turned_away;
pub use after_promotion::{check_after_promotion, check_no_peer_lost};
pub use new_domu::{NewDomuState, new_domu_state};
pub(crate) use options::option_changes;
pub use options::{has_runtime_options, options_during_claim};
pub use proofs::Proof;
pub(crate) use proofs::{proof_from_drbd, replica_for_start, with_data_of_peers};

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
    /// The first step of a rollback. Destroys the domU that this claim has created, and no other.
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::drbd::testing::{configured, healthy, options};
    use crate::core::drbd::{
        Connection, Disk, Fencing, Replica, ResourceConfig, Role, UNNAMED_PEER,
    };
    use crate::core::migration::testing::copy;
    use crate::core::report::xen::{BlockDevice, ShutdownReason};
    use crate::core::view::DomainNameKind;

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

    /// Whether a claim with this proof may go on, with the replica as it is after the promotion.
    fn holds(proof: Proof, replica: &Replica, file: &ResourceConfig) -> bool {
        check_after_promotion(replica, file, proof).is_ok()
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
        let start = [
            SaveBootState,
            SetFencing,
            Promote,
            CheckDrbd,
            Create,
            CheckDomu,
        ];
        assert_eq!(path(None), [&start[..], &[RestoreOptions]].concat());
        for (n, fails) in start.into_iter().enumerate() {
            let rollback = [Destroy, Demote, RestoreOptions];
            assert_eq!(path(Some(fails)), [&start[..=n], &rollback].concat());
        }
        for step in [Destroy, Demote] {
            assert_eq!(step.next(false), step.next(true));
        }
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
        assert_eq!(
            proof_from_drbd(&outdated, &file),
            Some(Proof::OutdatedPeers)
        );
        assert!(holds(Proof::OutdatedPeers, &outdated, &file));
        assert!(!holds(Proof::AllPeersSecondary, &outdated, &file));
        let unknown = missing(Connection::Connecting, Disk::Unknown);
        assert_eq!(proof_from_drbd(&unknown, &file), None);
        let standalone = missing(Connection::StandAlone, Disk::Outdated);
        assert_eq!(proof_from_drbd(&standalone, &file), None);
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
    fn a_connected_peer_does_not_make_up_for_a_lost_one() {
        let with = |beta, gamma| {
            let mut replica = promoted();
            replica.peers = [healthy("r0", "beta").peers, healthy("r0", "gamma").peers].concat();
            replica.peers[0].connection = beta;
            replica.peers[1].connection = gamma;
            replica
        };
        let both = with(Connection::Connected, Connection::Connected);
        let only_beta = with(Connection::Connected, Connection::Connecting);
        let only_gamma = with(Connection::Connecting, Connection::Connected);
        assert!(check_no_peer_lost(&both, &only_beta).is_err());
        assert!(check_no_peer_lost(&both, &only_gamma).is_err());
        // One has come as the other went, so their number is the same.
        assert!(check_no_peer_lost(&only_beta, &only_gamma).is_err());
        assert!(check_no_peer_lost(&only_beta, &both).is_ok());
    }

    #[test]
    fn only_a_link_that_has_just_become_standalone_shows_a_peer() {
        let with = |connection| {
            let mut replica = promoted();
            replica.peers[0].connection = connection;
            replica
        };
        let (waiting, alone) = (with(Connection::Connecting), with(Connection::StandAlone));
        assert!(check_no_peer_turned_away(&waiting, &alone).is_err());
        assert!(check_no_peer_turned_away(&alone, &alone).is_ok());
        assert!(check_no_peer_turned_away(&waiting, &waiting).is_ok());
    }

    #[test]
    fn fencing_keeps_a_stricter_policy() {
        let during_claim = |fencing, proof| options_during_claim(&options(true, fencing), proof);
        let usual = during_claim(Fencing::DontCare, Proof::AllPeersSecondary);
        assert_eq!(usual, options(false, Fencing::ResourceOnly));
        // With `resource-only`, DRBD would refuse to promote next to a missing peer in spite of the
        // quorum.
        let by_quorum = during_claim(Fencing::DontCare, Proof::Quorum);
        assert_eq!(by_quorum, options(false, Fencing::DontCare));
        let strict = during_claim(Fencing::Stonith, Proof::AllPeersSecondary);
        assert_eq!(strict.fencing, Fencing::Stonith);
    }

    #[test]
    fn a_promotion_holds_only_with_all_peers_connected_and_secondary() {
        let (proof, of_two) = (Proof::AllPeersSecondary, file(&["beta"], false));
        assert!(holds(proof, &promoted(), &of_two));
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
            assert!(!holds(proof, &replica, &of_two), "{replica:?}");
        }
        // drbd.conf has a peer that the kernel does not know.
        let of_three = file(&["beta", "gamma"], false);
        let why = check_after_promotion(&promoted(), &of_three, proof).unwrap_err();
        assert!(why.english().contains("gamma"));
    }

    #[test]
    fn a_quorum_replaces_only_a_missing_peer() {
        let mut with = promoted();
        with.volumes[0].quorum = Some(true);
        let mut missing = with.peers[0].clone();
        (missing.name, missing.connection, missing.role) =
            ("third".into(), Connection::Connecting, Role::Unknown);
        with.peers.push(missing);
        let without_quorum = file(&["beta", "third"], false);
        let file = file(&["beta", "third"], true);
        assert!(holds(Proof::Quorum, &with, &file));
        assert!(!holds(Proof::AllPeersSecondary, &with, &file));
        assert!(!holds(Proof::Quorum, &with, &without_quorum));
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
            assert!(!holds(Proof::Quorum, &replica, &file), "{replica:?}");
        }
    }

    #[test]
    fn a_new_domu_needs_connected_disks() {
        let domain = copy(DomainNameKind::Plain, "-b----").domain;
        let disk = |state| BlockDevice {
            vdev: "51712".into(),
            state,
        };
        let beside_connected = |state| new_domu_state(Some(&domain), &[disk(4), disk(state)]);
        assert_eq!(beside_connected(4), NewDomuState::Running);
        assert!(matches!(beside_connected(2), NewDomuState::Booting(_)));
        assert!(matches!(beside_connected(6), NewDomuState::Dead(_)));
        assert!(matches!(new_domu_state(None, &[]), NewDomuState::Dead(_)));
        let mut crashed = domain;
        crashed.state.shutdown = Some(ShutdownReason::Crash);
        assert!(matches!(
            new_domu_state(Some(&crashed), &[disk(4)]),
            NewDomuState::Dead(_)
        ));
    }
}
