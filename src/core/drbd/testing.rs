//! A resource in good health, for tests. Each test changes what it is about.

use super::*;
use crate::core::report::names::ResourceName;

pub(crate) fn resource(name: &str) -> ResourceName {
    name.parse().unwrap()
}

pub(crate) fn resources(names: &[&str]) -> Vec<ResourceName> {
    names.iter().copied().map(resource).collect()
}

pub(crate) const fn options(two_primaries: bool, fencing: Fencing) -> Options {
    Options {
        two_primaries,
        fencing,
    }
}

/// Secondary and UpToDate on both hosts, and connected. `peer`: the name of the connection.
pub(crate) fn healthy(resource: &str, peer: &str) -> Replica {
    let peer_volume = PeerVolume {
        number: 0,
        disk: Disk::UpToDate,
        replication: Replication::Established,
        client: false,
        out_of_sync_kib: None,
        sync_progress: None,
    };
    Replica {
        role: Role::Secondary,
        volumes: vec![Volume {
            number: 0,
            minor: Some(0),
            disk: Disk::UpToDate,
            quorum: None,
        }],
        peers: vec![Peer {
            name: peer.into(),
            connection: Connection::Connected,
            role: Role::Secondary,
            volumes: vec![peer_volume],
        }],
        ..Replica::unknown(&resource.parse().unwrap())
    }
}

/// The drbd.conf of [`healthy`], with these other hosts.
pub(crate) fn configured(resource: &str, hosts: &[&str]) -> ResourceConfig {
    let peer = |host: &&str| ConfiguredPeer {
        name: Some(host.to_string()),
        hosts: vec![host.to_string()],
        has_connection: true,
        ..ConfiguredPeer::default()
    };
    ResourceConfig {
        resource: resource.parse().unwrap(),
        volumes: vec![volume(0)],
        options: Options::default(),
        peers: hosts.iter().map(peer).collect(),
        auto_promote: false,
        quorum: false,
        missing_address: None,
    }
}

pub(crate) fn volume(number: u32) -> ConfiguredVolume {
    ConfiguredVolume {
        number,
        minor: number,
        device: format!("/dev/drbd{number}"),
        disk: "/dev/vg0/web".into(),
        implicit: false,
    }
}
