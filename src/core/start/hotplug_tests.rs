use super::*;
use crate::core::migration::testing::replica;

/// The decision for a resource with these roles. A peer with an unknown role is not connected.
fn decided(occasion: AttachReason, here: Role, there: Role) -> &'static str {
    let mut resource = replica(here, there.clone());
    if there == Role::Unknown {
        resource.replica.peers[0].connection = Connection::Connecting;
    }
    let facts = AttachFacts {
        domu: &"web".parse().unwrap(),
        reason: occasion,
        replica: &resource.replica,
        resource_config: &resource.configured,
        state_entry: None,
        is_shareable_with_other_guests: false,
        trust_quorum: false,
        dead_peers: &[],
        lock_holder: None,
        doubts: &[],
        read_errors: &[],
    };
    match decide_attach(&facts) {
        AttachDecision::AlreadyPrimary => "attach",
        AttachDecision::PromoteBesidePrimary => "join",
        AttachDecision::PromoteWithoutPeers => "promote",
        AttachDecision::Claim(_) => "claim",
        AttachDecision::Refuse(_) => "refuse",
    }
}

const PEER_ROLES: [Role; 3] = [Role::Secondary, Role::Primary, Role::Unknown];

#[test]
fn only_a_migration_promotes_without_a_claim() {
    for (occasion, expected) in [
        (AttachReason::Arrival, ["refuse", "join", "refuse"]),
        (
            AttachReason::InUseBySameGuest,
            ["claim", "refuse", "refuse"],
        ),
        (AttachReason::Reboot, ["claim", "refuse", "refuse"]),
        (AttachReason::Claimed, ["claim", "refuse", "refuse"]),
        (AttachReason::RunningDomain, ["claim", "refuse", "refuse"]),
        (AttachReason::Start, ["claim", "refuse", "refuse"]),
    ] {
        let found = PEER_ROLES.map(|there| decided(occasion, Role::Secondary, there));
        assert_eq!(found, expected, "{occasion:?}");
    }
}

#[test]
fn primary_here_is_no_proof_for_a_new_start() {
    for (occasion, expected) in [
        (AttachReason::Arrival, ["refuse", "join", "refuse"]),
        (
            AttachReason::InUseBySameGuest,
            ["attach", "attach", "attach"],
        ),
        (AttachReason::Reboot, ["attach", "attach", "attach"]),
        (AttachReason::Claimed, ["attach", "refuse", "attach"]),
        (AttachReason::RunningDomain, ["attach", "refuse", "attach"]),
        (AttachReason::Start, ["attach", "refuse", "refuse"]),
    ] {
        let found = PEER_ROLES.map(|there| decided(occasion, Role::Primary, there));
        assert_eq!(found, expected, "{occasion:?}");
    }
}

#[test]
fn a_stub_domain_belongs_to_its_guest() {
    assert!(is_same_guest("web", "web-dm"));
    assert!(is_same_guest("web--incoming", "web--incoming-dm"));
    assert!(!is_same_guest("web", "web2"));
    assert!(is_same_guest("web", "web--incoming"));
    assert!(!is_same_guest("web--incoming", "web"));
    assert!(!is_same_guest("migrating-web", "web"));
}

#[test]
fn one_writable_mount_counts() {
    let mounts = "30 1 147:1 / /a ro,relatime - ext4 /dev/drbd1 ro\n\
                  31 1 147:10 / /b ro - ext4 /dev/drbd10 rw\n\
                  32 1 147:10 / /c rw - ext4 /dev/drbd10 rw\n";
    assert_eq!(dom0_mount_mode(mounts, 0), None);
    assert_eq!(dom0_mount_mode(mounts, 1), Some(DiskAccessMode::Read));
    assert_eq!(dom0_mount_mode(mounts, 10), Some(DiskAccessMode::Write));
}
