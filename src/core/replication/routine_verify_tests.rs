use super::*;
use crate::core::drbd::Connection;
use crate::core::drbd::testing::{configured, healthy, volume};

/// Host `a`, with one disk of two and a half slices.
struct Host {
    schedule: VerifySchedule,
    replica: Replica,
    configured: ResourceConfig,
    boot: &'static str,
    now: u64,
}

impl Host {
    fn with_peers(peers: &[&str]) -> Host {
        let mut replica = healthy("web", "b");
        replica.peers = peers
            .iter()
            .map(|it| healthy("web", it).peers.remove(0))
            .collect();
        let mut host = Host {
            schedule: VerifySchedule::default(),
            replica,
            configured: configured("web", peers),
            boot: "first",
            now: 0,
        };
        assert_eq!(host.run_timer(), None);
        host
    }

    /// The volume and the number of the slice that begins, and the peers that it is compared with.
    fn run_timer(&mut self) -> Option<String> {
        let disks = [DiskToVerify {
            replica: &self.replica,
            configured: &self.configured,
        }];
        self.schedule
            .update(&disks, self.boot, self.now, |_| Some(SLICE_SECTORS * 5 / 2));
        let slice = self
            .schedule
            .next_slice(&disks, &"a".parse().unwrap(), self.now)?;
        self.schedule.record_begun(&slice);
        let peers = String::from_iter(slice.peers.iter().map(|it| it.name.as_str()));
        Some(format!(
            "{}/{} {peers}",
            slice.volume.number,
            slice.sectors.start / SLICE_SECTORS
        ))
    }

    fn slices(&mut self) -> Vec<String> {
        std::iter::from_fn(|| self.run_timer()).take(20).collect()
    }
}

#[test]
fn every_volume_is_compared_once_a_month() {
    let mut host = Host::with_peers(&["b"]);
    host.configured.volumes.push(volume(1));
    for _ in 0..2 {
        host.now += MONTH_SECONDS;
        assert_eq!(
            host.slices(),
            ["0/0 b", "0/1 b", "0/2 b", "1/0 b", "1/1 b", "1/2 b"]
        );
    }
    host.now += MONTH_SECONDS - 1;
    assert_eq!(host.run_timer(), None);
}

#[test]
fn a_slice_is_awaited_and_repeated_after_a_lost_link() {
    let mut host = Host::with_peers(&["b"]);
    host.now = MONTH_SECONDS;
    assert_eq!(host.run_timer().unwrap(), "0/0 b");
    host.replica.peers[0].volumes[0].replication = Replication::VerifySource;
    assert_eq!(host.run_timer(), None);
    host.replica.peers[0].connection = Connection::Connecting;
    assert_eq!(host.run_timer(), None);
    host.replica = healthy("web", "b");
    assert_eq!(host.slices(), ["0/0 b", "0/1 b", "0/2 b"]);
}

#[test]
fn nothing_is_compared_by_a_standby_or_beside_known_differences() {
    let changes: [fn(&mut Host); 4] = [
        |host| host.replica.peers[0].role = Role::Primary,
        |host| (host.replica.role, host.replica.peers[0].role) = (Role::Primary, Role::Primary),
        |host| host.replica.peers[0].volumes[0].out_of_sync_kib = Some(4),
        |host| host.configured.peers[0].has_no_verify_alg = true,
    ];
    for change in changes {
        let mut host = Host::with_peers(&["b"]);
        host.now = MONTH_SECONDS;
        change(&mut host);
        assert_eq!(host.run_timer(), None);
    }
}

#[test]
fn one_of_three_hosts_compares_its_disk_with_the_primary_after_a_boot() {
    let mut host = Host::with_peers(&["b", "c"]);
    host.replica.peers[1].role = Role::Primary;
    host.boot = "second";
    assert_eq!(host.slices(), ["0/0 c", "0/1 c", "0/2 c"]);

    let mut of_two = Host::with_peers(&["b"]);
    of_two.boot = "second";
    assert_eq!(of_two.run_timer(), None);
}

#[test]
fn standbys_that_have_lost_the_primary_are_compared() {
    let mut host = Host::with_peers(&["b", "c"]);
    host.replica.peers[1].connection = Connection::Connecting;
    assert_eq!(host.run_timer(), None);
    host.replica.peers[1].connection = Connection::Connected;
    assert_eq!(host.run_timer().unwrap(), "0/0 bc");
}
