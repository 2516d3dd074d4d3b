//! Refusals on facts that the simulated hosts cannot show.

use super::checks::{check_hosts, check_layout};
use super::domus::check_can_part;
use super::grow;
use super::new_replica::{await_resync, connect_tasks};
use super::permit::{DiskCopy, Doubt, may_give_up};
use super::plan::only_disk_called;
use super::relocate::{Move, drop_old_peer};
use super::space::check_pool;
use crate::admin::engine::decide::job::{DiskJob, NextStep, Relocation};
use crate::admin::engine::decide::survey::{HostDisks, Survey, busy_domu};
use crate::core::config::plain_text::FileText;
use crate::core::drbd::layout::ResourceLayout;
use crate::core::drbd::testing::healthy;
use crate::core::drbd::{Connection, Disk, DrbdVersion, Replication, Role};
use crate::core::report::size::Size;
use crate::core::storage::lvm::{LvmVolume, VolumeName};
use crate::core::storage::superblock::Superblock;
use crate::core::stored::state_file::{MigrationState, Moment, StateEntry};
use serde_json::json;

const FILE: &str = "/etc/drbd.d/web.res";

fn layout() -> ResourceLayout {
    let site = |host: &str, address: &str| {
        let volume = json!({"number": 0, "minor": 1, "device": "/dev/drbd1", "disk": "/dev/vg0/web", "implicit": true});
        json!({"host": host, "address": address, "volumes": [volume]})
    };
    let layout = json!({
        "name": "web", "file": FILE, "is_plain": true, "has_fixed_size": false,
        "sites": [site("alpha", "192.0.2.1:7788"), site("beta", "192.0.2.2:7788")],
        "minors": [1], "ports": [7788],
    });
    serde_json::from_value(layout).unwrap()
}

fn host(name: &str) -> HostDisks {
    let host = json!({
        "host": name, "peers": [], "dead_hosts": [], "former_replicas": [],
        "has_migration_key": true, "is_in_cluster": false,
        "conf": {"resources": [], "common": {}}, "configured": [], "replicas": [],
        "in_kernel": {"names": [], "minors": [], "ports": []}, "device_sizes": {},
        "never_written": [], "with_unused_metadata": [], "left_promoted": [],
        "groups": [], "volumes": [], "files": {}, "symlinks": [], "configs": [],
        "paths_in_use": [], "kept_domus": [], "busy_domus": [], "jobs": [],
        "added_spaces": {}, "can_rehearse": true,
    });
    let mut host: HostDisks = serde_json::from_value(host).unwrap();
    host.version = Some(DrbdVersion::V84);
    host
}

fn pair() -> Survey {
    Survey {
        hosts: vec![host("alpha"), host("beta")],
        ..Survey::default()
    }
}

fn rebuild_on_beta() -> DiskJob {
    let job = json!({
        "id": 1, "run": 1, "command": "", "resource": "web", "sites": layout().sites,
        "domus": ["web"], "former_replicas": [], "work": {"rebuild": "beta"},
    });
    serde_json::from_value(job).unwrap()
}

#[test]
fn hosts_need_the_same_common_section_but_for_the_paths_of_handlers() {
    let are_alike = |option: &str, own: Option<&str>, theirs: Option<&str>| {
        let mut survey = pair();
        for (host, value) in survey.hosts.iter_mut().zip([theirs, own]) {
            host.conf
                .common
                .extend(value.map(|it| (option.to_string(), it.to_string())));
        }
        check_hosts(&rebuild_on_beta(), &survey).is_ok()
    };
    assert!(are_alike("protocol", Some("C"), Some("C")));
    assert!(!are_alike("protocol", Some("A"), Some("C")));
    assert!(!are_alike("fencing", None, Some("resource-only")));
    assert!(are_alike("fence-peer", Some("/bin/a"), Some("/bin/b")));
    assert!(!are_alike("fence-peer", None, Some("/bin/b")));
}

#[test]
fn external_metadata_and_resources_of_linstor_are_left_alone() {
    let survey = Survey::default();
    assert!(check_layout(&layout(), &survey).is_ok());
    let external = ResourceLayout {
        is_plain: false,
        ..layout()
    };
    assert!(check_layout(&external, &survey).is_err());
    let of_linstor = ResourceLayout {
        file: "/var/lib/linstor.d/web.res".into(),
        ..layout()
    };
    assert!(check_layout(&of_linstor, &survey).is_err());
}

#[test]
fn only_the_superblock_of_this_device_bounds_what_is_zeroed() {
    // The size of the device, the magic number and the size of the metadata, on 64 MiB.
    let mut block = [0; 512];
    block[..8].copy_from_slice(&65_464u64.to_be_bytes());
    block[60..68].copy_from_slice(b"\x83\x74\x02\x6c\0\0\0\x50");
    let space = |sectors: u64, block: &[u8]| {
        let added = Superblock::parse(block)?.unused_space(Size(sectors * 512), Size(64 << 20))?;
        assert!(added.bitmap.is_empty());
        Some(added.data)
    };
    assert_eq!(space(65_464, &block), Some(65_464 * 512..65_496 * 1024));
    assert_eq!(space(65_456, &block), None);
    block[63] = 0;
    assert_eq!(space(65_464, &block), None);
}

#[test]
fn the_bitmap_is_zeroed_from_its_last_used_page_to_the_activity_log() {
    // DRBD 9 with 31 slots on 24 MiB. A device of 5 MiB has 4,960 bytes of the bitmap.
    let mut block = [0; 512];
    for (at, number) in [
        (4, 10_240),
        (60, 0x8374_026d),
        (64, 320),
        (68, 64u32.wrapping_neg()),
        (80, 4096),
        (88, 31),
    ] {
        block[at..at + 4].copy_from_slice(&number.to_be_bytes());
    }
    let (superblock, end) = (Superblock::parse(&block).unwrap(), 24 << 20);
    let added = superblock.unused_space(Size(5 << 20), Size(end)).unwrap();
    assert_eq!(added.data.end, end - 160 * 1024);
    assert_eq!(added.bitmap, added.data.end + 8192..end - 36 * 1024);
}

#[test]
fn a_disk_with_a_fixed_size_does_not_grow() {
    let (size, survey) = (Size(1 << 30), Survey::default());
    assert!(grow::is_needed(&layout(), size, &survey).unwrap());
    let fixed = ResourceLayout {
        has_fixed_size: true,
        ..layout()
    };
    assert!(grow::is_needed(&fixed, size, &survey).is_err());
}

#[test]
fn a_symbolic_link_is_not_replaced() {
    let mut host = host("alpha");
    assert!(host.change(FILE, FileText::default()).is_ok());
    host.symlinks.push(FILE.into());
    assert!(host.change(FILE, FileText::default()).is_err());
}

#[test]
fn another_resource_of_that_name_is_not_replaced() {
    let job = rebuild_on_beta();
    assert!(check_hosts(&job, &pair()).is_ok());

    let mut in_kernel = pair();
    in_kernel.hosts[1].in_kernel.names.insert("web".into());
    assert!(check_hosts(&job, &in_kernel).is_err());

    let mut foreign = layout();
    foreign.sites[0].host = "gamma".parse().unwrap();
    foreign.sites[1].host = "delta".parse().unwrap();
    let mut in_file = pair();
    in_file.hosts[1].conf.resources.push(foreign);
    assert!(check_hosts(&job, &in_file).is_err());
}

#[test]
fn a_connected_replica_is_not_done_before_it_has_the_data() {
    let (job, mut survey) = (rebuild_on_beta(), pair());
    survey.hosts[1].replicas.push(healthy("web", "alpha"));
    let next = await_resync(&job, job.new_sites(), &survey);
    assert!(matches!(next, Ok(NextStep::Done)));
    survey.hosts[1].replicas[0].volumes[0].disk = Disk::Inconsistent;
    assert!(await_resync(&job, job.new_sites(), &survey).is_err());
}

/// `drbdadm adjust` would take from a migration its two Primaries.
#[test]
fn no_host_is_adjusted_while_the_domu_is_busy() {
    let (job, mut survey) = (rebuild_on_beta(), pair());
    let (mut source, mut new) = (healthy("web", "beta"), healthy("web", "alpha"));
    source.peers[0].connection = Connection::StandAlone;
    new.volumes[0].disk = Disk::Inconsistent;
    survey.hosts[0].replicas.push(source);
    survey.hosts[1].replicas.push(new);
    assert_eq!(connect_tasks(&job, &survey).unwrap().len(), 1);
    survey.hosts[0].busy_domus = job.domus.clone();
    assert!(connect_tasks(&job, &survey).is_err());
}

/// As real hosts show it after the death of the home in the resync of a move.
#[test]
fn a_new_replica_that_stays_inconsistent_beside_a_primary_is_noticed() {
    let lags = |replication| {
        let mut new = healthy("web", "beta");
        new.volumes[0].disk = Disk::Inconsistent;
        new.peers[0].role = Role::Primary;
        new.peers[0].volumes[0].replication = replication;
        let source = &new.peers[0];
        new.lagging_disk(source, &source.volumes[0]).is_some()
    };
    assert!(lags(Replication::Established));
    assert!(!lags(Replication::SyncTarget));
}

#[test]
fn the_old_peer_is_not_dropped_while_it_is_connected() {
    let (web, beta) = (layout().name, host("beta").host);
    let mut source = host("alpha");
    source.replicas.push(healthy("web", "beta"));
    assert!(drop_old_peer(&web, &beta, &source).is_err());
    source.replicas[0].peers[0].connection = Connection::StandAlone;
    assert!(drop_old_peer(&web, &beta, &source).is_ok());
}

#[test]
fn a_host_without_records_vouches_only_for_an_outdated_peer() {
    let (job, mut survey, beta) = (rebuild_on_beta(), pair(), host("beta").host);
    survey.hosts.pop();
    for (disk, doubt) in [
        (Disk::Unknown, Some(Doubt::MayBeNewer)),
        (Disk::Outdated, None),
    ] {
        let mut replica = healthy("web", "beta");
        replica.peers[0].connection = Connection::Connecting;
        replica.peers[0].volumes[0].disk = disk;
        survey.hosts[0].replicas = vec![replica];
        let copy = DiskCopy::leaving(&job, &beta, &survey);
        assert_eq!(may_give_up(&copy, &survey).err(), doubt);
    }
}

#[test]
fn a_home_does_not_leave_during_a_migration() {
    let is_refused_as_busy = |state| {
        let (job, mut survey) = (rebuild_on_beta(), pair());
        let (web, beta) = (&job.domus[0], host("beta").host);
        survey.hosts[1].domus = Some(Default::default());
        let home = &mut survey.hosts[0];
        home.kept_domus = job.domus.clone();
        let records = home.domus.insert(Default::default()).entry(web.clone());
        records.or_default().state_entry = Some(StateEntry::new(web, state, &beta, Moment(0)));
        let relocation = Relocation::new(layout().sites.remove(0), &beta);
        check_can_part(Move::new(&job, &relocation, &survey))
            == Err(busy_domu(web, &relocation.from.host).into())
    };
    assert!(is_refused_as_busy(MigrationState::Leaving));
    assert!(!is_refused_as_busy(MigrationState::Away));
}

#[test]
fn a_thin_pool_whose_room_is_unknown_is_not_filled() {
    let volume = |name: &str| LvmVolume {
        name: VolumeName {
            group: "vg0".into(),
            name: name.into(),
        },
        size: Size(1 << 30),
        tags: Vec::new(),
        is_open: false,
        is_thin: true,
        pool: Some("pool".into()),
        zeroes_new_blocks: false,
        free_in_pool: None,
        is_raid: false,
        has_snapshot: false,
        uuid: None,
        is_readable: true,
        room: None,
        used_percent: None,
    };
    let mut host = host("alpha");
    host.volumes.push(volume("pool"));
    assert!(check_pool(&host, &volume("web"), 1).is_err());
    host.volumes[0].free_in_pool = Some(Size(2));
    assert!(check_pool(&host, &volume("web"), 1).is_ok());

    let mut thin = volume("web");
    assert!(super::zeroing::check_zeroes_blocks(&host, &thin).is_err());
    thin.zeroes_new_blocks = true;
    assert!(super::zeroing::check_zeroes_blocks(&host, &thin).is_ok());
}

#[test]
fn of_two_disks_with_one_name_none_is_guessed() {
    let mut survey = Survey {
        hosts: vec![host("omega"), host("alpha"), host("gamma")],
        ..Survey::default()
    };
    survey.hosts[1].conf.resources.push(layout());
    assert!(only_disk_called(&layout().name, &survey).is_ok());
    let mut other = layout();
    other.sites[0].host = "gamma".parse().unwrap();
    other.sites[1].host = "delta".parse().unwrap();
    survey.hosts[2].conf.resources.push(other);
    assert!(only_disk_called(&layout().name, &survey).is_err());
}
