use super::*;
use crate::core::drbd::{self, testing::resource as res};
use crate::core::migration::testing;
use crate::core::storage::{DiskView, own_resources_of};

fn by_res(name: &str, volume: Option<u32>) -> DrbdUse {
    let resource = res(name);
    DrbdUse::ByRes { resource, volume }
}

fn configured(name: &str, implicit: bool, volumes: &[(u32, u32, &str, &str)]) -> ResourceConfig {
    let volumes = volumes
        .iter()
        .map(|(number, minor, device, disk)| ConfiguredVolume {
            number: *number,
            minor: *minor,
            device: device.to_string(),
            disk: disk.to_string(),
            implicit,
        });
    ResourceConfig {
        volumes: volumes.collect(),
        ..drbd::testing::configured(name, &[])
    }
}

fn fleet() -> Vec<ResourceConfig> {
    vec![
        configured("web", true, &[(0, 1, "/dev/drbd1", "/dev/vg0/web")]),
        configured(
            "db",
            false,
            &[
                (0, 2, "/dev/drbd2", "/dev/vg0/db-0"),
                (1, 3, "/dev/drbd_db1", "/dev/vg0/db-1"),
            ],
        ),
        configured(
            "one",
            false,
            &[(0, 10, "/dev/drbd10", "/dev/mapper/vg--a-one")],
        ),
    ]
}

fn disk(target: &str, script: Option<&str>) -> DomainDisk {
    DomainDisk {
        vdev: "xvda".into(),
        target: target.into(),
        script: script.map(String::from),
        cdrom: false,
        writable: true,
        backend_domain: None,
    }
}

fn path(target: &str) -> Result<DrbdUse, String> {
    disk(target, None).drbd_use()
}

fn script(target: &str) -> Result<DrbdUse, String> {
    disk(target, Some("block-drbd")).drbd_use()
}

fn found(used: &DrbdUse) -> Result<Option<String>, String> {
    resolve_resource(used, &fleet()).map(|r| r.map(|name| name.to_string()))
}

#[test]
fn every_form_of_a_device_is_known() {
    for (target, used) in [
        ("/dev/drbd1", DrbdUse::Minor(1)),
        ("/dev/drbd0", DrbdUse::Minor(0)),
        ("//dev/./drbd12", DrbdUse::Minor(12)),
        ("/dev/drbd_db1", DrbdUse::Device("/dev/drbd_db1".into())),
        ("/dev/drbd/by-res/web", by_res("web", None)),
        ("/dev/drbd/by-res/db/1", by_res("db", Some(1))),
        (
            "/dev/drbd/by-disk/vg0/web",
            DrbdUse::ByDisk("/dev/vg0/web".into()),
        ),
        (
            "/dev/drbd/by-disk/sda3",
            DrbdUse::ByDisk("/dev/sda3".into()),
        ),
    ] {
        assert_eq!(path(target), Ok(used), "{target}");
    }
    for target in [
        "/dev/vg0/swap",
        "/dev/vg0/drbd-backup",
        "/dev/drbdpool/swap",
        "/dev/drbd/web",
        "/dev/mapper/drbd1p1",
        "/dev/mapper/drbdpool-web",
        "/dev/disk/by-id/dm-name-drbdpool-web",
        "/srv/drbd/web.img",
    ] {
        assert_eq!(path(target), Ok(DrbdUse::Plain(target.into())));
    }
}

#[test]
fn what_looks_like_drbd_and_is_not_understood_is_a_fault() {
    for target in [
        "drbd1",
        "drbd:web",
        "/dev/drbd",
        "/dev/drbd/",
        "/dev/drbd/0",
        "/dev/drbd/by-res",
        "/dev/drbd/by-res/",
        "/dev/drbd/by-res/all",
        "/dev/drbd/by-res/web/x",
        "/dev/drbd/by-res/web/00",
        "/dev/drbd/by-res/web/0/1",
        "/dev/drbd/by-res/-x",
        "/dev/drbd/by-disk",
        "/dev/drbd/by-uuid/1",
        "/dev/drbd01",
        "/dev/drbd1p1",
        "/dev/drbd_",
        "/dev/drbdweb",
        "/dev/drbd1/x",
        "/dev/drbd99999999",
        "/dev/drbd4294967297",
        "/dev/x/../drbd1",
        "/tmp/../dev/drbd1",
        "/dev/block/147:1",
        "/dev/disk/by-id/drbd-1",
    ] {
        assert!(path(target).is_err(), "{target}");
    }
    for resource in [
        "",
        "we b",
        "web ",
        "-d",
        "all",
        "minor-1",
        "web/",
        "web/x",
        "web/0/1",
        "/dev/drbd1",
    ] {
        assert!(script(resource).is_err(), "{resource}");
    }
    for (target, script) in [
        ("web", "drbd"),
        ("web", "block-drbd-probe"),
        ("web", "block-DRBD"),
        ("/dev/drbd/0", "block-dummy"),
    ] {
        assert!(disk(target, Some(script)).drbd_use().is_err(), "{script}");
    }
}

#[test]
fn a_resource_that_cannot_be_used_is_known_by_each_of_its_names() {
    let stacked = [UnusableResource {
        resource: "stack".into(),
        devices: vec!["/dev/drbd50".into(), "/dev/drbd_stack".into()],
        why: "it is stacked".into(),
    }];
    let is_unusable = |used: DrbdUse| find_unusable_resource(&used, &stacked).is_some();
    for name in ["/dev/drbd50", "/dev/drbd_stack", "/dev/drbd/by-res/stack/0"] {
        assert!(is_unusable(path(name).unwrap()), "{name}");
    }
    assert!(is_unusable(script("stack").unwrap()));
    for name in ["/dev/drbd5", "/dev/vg0/swap", "/dev/drbd/by-res/web/0"] {
        assert!(!is_unusable(path(name).unwrap()), "{name}");
    }
}

#[test]
fn the_script_is_known_by_its_base_name_and_strips_the_word() {
    let web = || Ok(DrbdUse::Resource(res("web")));
    for script in [
        "block-drbd",
        "/etc/xen/scripts/block-drbd",
        "/usr/local/lib/xen/block-drbd",
    ] {
        let disk = disk("web", Some(script));
        assert_eq!((disk.drbd_use(), disk.has_block_drbd()), (web(), true));
    }
    assert_eq!(script("drbd:web"), web());
    let used = |target, script| disk(target, Some(script)).drbd_use();
    assert_eq!(used("iqn=x:y", "block-iscsi"), Ok(DrbdUse::None));
    for other in ["block-dummy", "block", "/etc/xen/scripts/block"] {
        assert_eq!(used("/dev/drbd1", other), Ok(DrbdUse::Minor(1)));
    }
    assert!(!disk("/dev/drbd1", None).has_block_drbd());
}

#[test]
fn drives_are_ignored_unless_they_are_drbd() {
    let drive = |target| {
        DomainDisk {
            cdrom: true,
            ..disk(target, None)
        }
        .drbd_use()
    };
    assert_eq!(drive(""), Ok(DrbdUse::None));
    assert_eq!(drive("/x.iso"), Ok(DrbdUse::None));
    assert_eq!(drive("/dev/drbd5"), Ok(DrbdUse::Minor(5)));
}

#[test]
fn drbd_in_another_domain_is_a_fault() {
    let served = |target, domain: &str| {
        DomainDisk {
            backend_domain: Some(domain.to_string()),
            ..disk(target, None)
        }
        .drbd_use()
    };
    assert!(served("/dev/drbd1", "storage").is_err());
    assert_eq!(served("/dev/vg0/x", "storage"), Ok(DrbdUse::None));
    for here in ["0", "Domain-0", ""] {
        assert_eq!(served("/dev/drbd1", here), Ok(DrbdUse::Minor(1)));
    }
}

#[test]
fn a_volume_by_name_works_with_8_4_alone() {
    let used = script("db/0").unwrap();
    assert_eq!(used, DrbdUse::ResourceVolume(res("db"), 0));
    let fails = |used: &DrbdUse, version| used.old_script_failure(version).is_some();
    assert!(!fails(&used, DrbdVersion::V84));
    assert!(fails(&used, DrbdVersion::V9) && fails(&used, DrbdVersion::V83));
    assert!(!fails(&DrbdUse::Resource(res("db")), DrbdVersion::V9));
    assert!(
        used.old_script_failure(DrbdVersion::V9).is_some()
            && used.old_script_failure(DrbdVersion::V83).is_some()
    );
    assert!(
        DrbdUse::Resource(res("db"))
            .old_script_failure(DrbdVersion::V9)
            .is_none()
    );
}

#[test]
fn the_resource_is_found_by_every_form() {
    for (used, want) in [
        (DrbdUse::Resource(res("web")), Some("web")),
        (DrbdUse::ResourceVolume(res("db"), 1), Some("db")),
        (DrbdUse::Minor(1), Some("web")),
        (DrbdUse::Minor(3), Some("db")),
        (DrbdUse::Minor(10), Some("one")),
        (DrbdUse::Device("/dev/drbd_db1".into()), Some("db")),
        (by_res("web", None), Some("web")),
        (by_res("web", Some(0)), Some("web")),
        (by_res("db", Some(1)), Some("db")),
        (DrbdUse::ByDisk("/dev/vg0/web".into()), Some("web")),
        (DrbdUse::Plain("/dev/vg0/swap".into()), None),
        (DrbdUse::None, None),
    ] {
        assert_eq!(found(&used), Ok(want.map(String::from)), "{used:?}");
    }
}

#[test]
fn what_is_not_configured_is_never_no_drbd() {
    for used in [
        DrbdUse::Resource(res("nosuch")),
        DrbdUse::ResourceVolume(res("nosuch"), 0),
        DrbdUse::Minor(0),
        DrbdUse::Minor(11),
        DrbdUse::Device("/dev/drbd_db".into()),
        by_res("nosuch", None),
        DrbdUse::ByDisk("/dev/vg0/we".into()),
    ] {
        assert!(
            found(&used).is_err_and(|why| why.contains("is not in this host's DRBD")),
            "{used:?}"
        );
        assert!(resolve_resource(&used, &[]).is_err());
    }
    for used in [DrbdUse::ResourceVolume(res("db"), 7), by_res("db", Some(7))] {
        assert!(found(&used).is_err_and(|why| why.contains("db has no volume 7")));
    }
}

#[test]
fn many_volumes_cannot_be_used_by_name() {
    for used in [DrbdUse::Resource(res("db")), by_res("db", None)] {
        assert!(found(&used).is_err_and(|why| why.contains("db has 2 volumes")));
    }
    // With explicit volumes `by-res/RES` is a directory, even with only one.
    assert_eq!(
        found(&by_res("one", None)),
        Err(by_res_directory_error(&res("one")))
    );
    assert_eq!(
        found(&DrbdUse::Resource(res("one"))),
        Ok(Some("one".into()))
    );
}

#[test]
fn a_lower_disk_is_refused_under_both_its_names() {
    for path in [
        "/dev/vg0/web",
        "/dev/mapper/vg0-web",
        "/dev/vg0/db-0",
        "/dev/mapper/vg0-db--0",
        "/dev/vg-a/one",
    ] {
        assert!(
            found(&DrbdUse::Plain(path.into())).is_err_and(|why| why.contains("lower disk")),
            "{path}"
        );
    }
    // A device with a name that drbd.conf defines.
    let named = [configured(
        "web",
        true,
        &[(0, 1, "/dev/web", "/dev/vg0/web")],
    )];
    assert_eq!(
        resolve_resource(&DrbdUse::Plain("/dev/web".into()), &named),
        Ok(Some(res("web")))
    );
}

#[test]
fn two_owners_are_told() {
    let twice = [
        configured("a", true, &[(0, 1, "/dev/drbd1", "/dev/x")]),
        configured("b", true, &[(0, 1, "/dev/drbd1", "/dev/x")]),
    ];
    for used in [
        DrbdUse::Minor(1),
        DrbdUse::ByDisk("/dev/x".into()),
        DrbdUse::Plain("/dev/x".into()),
    ] {
        assert!(
            resolve_resource(&used, &twice).is_err_and(|why| why.contains("belongs to a and to b")),
            "{used:?}"
        );
    }
}

fn resources(disks: &[DomainDisk], configured: &[ResourceConfig]) -> Vec<ResourceName> {
    let mut observed = Vec::new();
    for used in disks.iter().filter_map(|disk| disk.drbd_use().ok()) {
        observed.push(DiskView {
            resource: resolve_resource(&used, configured).unwrap_or_default(),
            ..testing::disk(None)
        });
    }
    own_resources_of(&observed).into_iter().cloned().collect()
}

#[test]
fn a_domu_has_each_resource_once() {
    let disks = [
        disk("web", Some("block-drbd")),
        disk("/dev/drbd/by-res/db/0", None),
        disk("/dev/drbd_db1", None),
        disk("/dev/drbd/x", None),
        disk("/dev/drbd1", None),
    ];
    assert_eq!(resources(&disks, &fleet()), [res("web"), res("db")]);
    assert!(resources(&disks, &[]).is_empty());
}
