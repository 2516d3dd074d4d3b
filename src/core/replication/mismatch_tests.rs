use super::*;
use crate::core::drbd::testing::{configured, healthy};
use crate::core::drbd::{Disk, Replication};

const NAMES: [&str; 3] = ["a", "b", "c"];

struct Three {
    hosts: Vec<HostName>,
    replicas: Vec<Replica>,
    files: Vec<ResourceConfig>,
}

impl Three {
    fn new() -> Three {
        let mut three = Three {
            hosts: vec![],
            replicas: vec![],
            files: vec![],
        };
        for (n, name) in NAMES.into_iter().enumerate() {
            let others: Vec<&str> = NAMES.into_iter().filter(|other| *other != name).collect();
            let mut replica = healthy("web", others[0]);
            replica.peers.extend(healthy("web", others[1]).peers);
            let mut file = configured("web", &others);
            for section in &mut file.peers {
                section.has_no_verify_alg = true;
            }
            three.hosts.push(name.parse().unwrap());
            three.replicas.push(replica);
            three.files.push(file);
            three.generation(n, 20, 10);
        }
        three
    }

    fn generation(&mut self, host: usize, current: u64, earlier: u64) {
        self.replicas[host].data_generation = Some(DataGeneration {
            current: [current].into(),
            bitmap_uuids: [earlier].into(),
        });
    }

    fn promote(&mut self, host: usize) {
        self.replicas[host].role = Role::Primary;
        for peer in self
            .replicas
            .iter_mut()
            .flat_map(|replica| &mut replica.peers)
        {
            if peer.name == NAMES[host] {
                peer.role = Role::Primary;
            }
        }
    }

    fn towards(&mut self, from: usize, to: usize) -> &mut crate::core::drbd::PeerVolume {
        let mut peers = self.replicas[from].peers.iter_mut();
        &mut peers.find(|peer| peer.name == NAMES[to]).unwrap().volumes[0]
    }

    fn mismatches(&self) -> Vec<ReplicaMismatch<'_>> {
        find_mismatches(&[0, 1, 2].map(|n| HostReplica {
            host: &self.hosts[n],
            replica: &self.replicas[n],
            configured: &self.files[n],
        }))
    }

    /// `a>b` for a repair, and `a?b` for what is left to a person.
    fn repairs(&self) -> Vec<String> {
        let mut repairs = Vec::new();
        for found in self.mismatches() {
            let sign = if found.is_repairable() { '>' } else { '?' };
            repairs.push(format!("{}{sign}{}", found.source.host, found.target.host));
        }
        repairs
    }
}

#[test]
fn the_newer_generation_is_the_source_and_a_primary_is_never_overwritten() {
    let mut three = Three::new();
    assert!(three.repairs().is_empty());
    three.generation(1, 30, 20);
    assert_eq!(three.repairs(), ["b>a", "b>c"]);
    three.promote(2);
    assert_eq!(three.repairs(), ["b>a", "b?c"]);
}

#[test]
fn without_a_known_order_the_generation_of_a_primary_is_the_right_one() {
    let mut three = Three::new();
    three.generation(2, 30, 8);
    assert_eq!(three.repairs(), ["a>c", "b>c"]);
    three.promote(1);
    assert_eq!(three.repairs(), ["b>c", "a?c"]);
}

#[test]
fn a_disk_that_is_about_to_be_resynced_is_not_compared() {
    let mut three = Three::new();
    three.generation(2, 10, 8);
    three.towards(2, 0).replication = Replication::BitMapTarget;
    assert!(three.repairs().is_empty());
}

#[test]
fn marks_are_left_over_only_if_no_verify_can_have_made_them() {
    let mut three = Three::new();
    three.promote(1);
    three.towards(0, 1).out_of_sync_kib = Some(64);
    three.towards(1, 0).out_of_sync_kib = Some(64);
    assert_eq!(three.repairs(), ["b>a"]);
    three.files[0].peers[0].has_no_verify_alg = false;
    assert_eq!(three.repairs(), ["b?a"]);
}

#[test]
fn marks_on_two_standbys_need_a_last_writer_that_both_accept() {
    let mut three = Three::new();
    three.towards(0, 2).out_of_sync_kib = Some(64);
    three.towards(2, 0).out_of_sync_kib = Some(32);
    assert_eq!(three.repairs(), ["a?c"]);
    three.replicas[0].last_writer = Some(three.hosts[2].clone());
    assert_eq!(three.repairs(), ["c>a"]);
    three.replicas[2].last_writer = Some(three.hosts[0].clone());
    assert_eq!(three.repairs(), ["a?c"]);
    three.replicas[2].last_writer = Some(three.hosts[2].clone());
    three.promote(1);
    assert_eq!(three.repairs(), ["a?c"]);
}

#[test]
fn a_write_that_reached_one_disk_is_never_overwritten() {
    let mut three = Three::new();
    three.replicas[1].volumes[0].disk = Disk::Diskless;
    three.towards(0, 1).disk = Disk::Diskless;
    three.towards(2, 1).disk = Disk::Diskless;
    three.towards(2, 0).out_of_sync_kib = Some(4);
    assert_eq!(three.repairs(), ["c>a"]);
    assert!(three.mismatches()[0].has_missed_writes_on(&three.hosts[0]));
    three.promote(0);
    assert_eq!(three.repairs(), ["c?a"]);
    for primary in [0, 2] {
        three.promote(primary);
        let note = three.mismatches()[0].note(&"web".parse().unwrap());
        assert!(matches!(note.advice[..], [Advice::Do(_)]), "{note:?}");
    }
}

#[test]
fn nothing_is_repaired_with_a_host_that_does_not_tell_its_generation() {
    let mut three = Three::new();
    three.towards(2, 0).out_of_sync_kib = Some(4);
    three.replicas[0].data_generation = None;
    assert_eq!(three.repairs(), ["c?a"]);
}

#[test]
fn inconsistent_disks_that_nothing_resyncs_are_found() {
    let mut three = Three::new();
    three.towards(1, 0).disk = Disk::Inconsistent;
    assert_eq!(three.replicas[1].peer_without_resync(), None);
    three.towards(1, 2).disk = Disk::Inconsistent;
    assert_eq!(three.replicas[1].peer_without_resync().unwrap().name, "a");
    three.towards(1, 2).replication = Replication::SyncSource;
    assert_eq!(three.replicas[1].peer_without_resync(), None);
}
