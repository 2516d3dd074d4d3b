use super::*;
use crate::core::migration::testing::replica;

/// The decision for a resource with these roles. A peer with an unknown role is not connected.
fn decided(occasion: Occasion, here: Role, there: Role) -> &'static str {
    let mut resource = replica(here, there.clone());
    if there == Role::Unknown {
        resource.replica.peers[0].connection = Connection::Connecting;
    }
    let facts = AttachFacts {
        domu: &"web".parse().unwrap(),
        occasion,
        replica: &resource.replica,
        file: &resource.configured,
        state_entry: None,
        is_shared: false,
        trust_quorum: false,
        dead_peers: &[],
        busy: None,
        doubts: &[],
        errors: &[],
    };
    match attach(&facts) {
        Attach::AsItIs => "attach",
        Attach::BesidePrimary => "join",
        Attach::WithoutPeers => "promote",
        Attach::Claim(_) => "claim",
        Attach::Refuse(_) => "refuse",
    }
}

const PEER_ROLES: [Role; 3] = [Role::Secondary, Role::Primary, Role::Unknown];

#[test]
fn only_a_migration_promotes_without_a_claim() {
    for (occasion, expected) in [
        (Occasion::Arrival, ["refuse", "join", "refuse"]),
        (Occasion::InUse, ["claim", "refuse", "refuse"]),
        (Occasion::Reboot, ["claim", "refuse", "refuse"]),
        (Occasion::Claimed, ["claim", "refuse", "refuse"]),
        (Occasion::RunningDomain, ["claim", "refuse", "refuse"]),
        (Occasion::Start, ["claim", "refuse", "refuse"]),
    ] {
        let found = PEER_ROLES.map(|there| decided(occasion, Role::Secondary, there));
        assert_eq!(found, expected, "{occasion:?}");
    }
}

#[test]
fn primary_here_is_no_proof_for_a_new_start() {
    for (occasion, expected) in [
        (Occasion::Arrival, ["refuse", "join", "refuse"]),
        (Occasion::InUse, ["attach", "attach", "attach"]),
        (Occasion::Reboot, ["attach", "attach", "attach"]),
        (Occasion::Claimed, ["attach", "refuse", "attach"]),
        (Occasion::RunningDomain, ["attach", "refuse", "attach"]),
        (Occasion::Start, ["attach", "refuse", "refuse"]),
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
    assert_eq!(mounted(mounts, 0), None);
    assert_eq!(mounted(mounts, 1), Some(Mode::Read));
    assert_eq!(mounted(mounts, 10), Some(Mode::Write));
}
