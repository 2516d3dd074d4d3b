use super::*;
use crate::core::drbd::{Connection, Disk, DrbdVersion, Replication, Role};
use crate::core::host_facts::asked::IfRequested;
use crate::core::host_facts::lock_holder::LockHolder;
use crate::core::migration::testing::*;
use crate::core::report::check::passed_checks;
use crate::core::report::xen::{Toolstack, is_older_xen};
use crate::core::storage::Promoter;
use crate::core::stored::state_file::MigrationState;
use crate::core::view::{DomainNameKind, ResourceView};

fn checks(here: &DomuView, there: Option<&DomuView>) -> Vec<Check> {
    objections(here, there, &migration(), &[])
        .iter()
        .map(|o| o.check)
        .collect()
}

#[test]
fn a_healthy_pair_passes_all_checks() {
    let (here, there) = pair();
    assert_eq!(objections(&here, Some(&there), &migration(), &[]), []);
    assert_eq!(objections(&here, None, &migration(), &[]), []);
}

#[test]
fn each_problem_fails_its_check() {
    fn set_state(host: &mut DomuView, letters: &str) {
        host.domains[0].domain.state = state(letters);
    }
    let cases: [(&str, Check, Spoil); 29] = [
        ("vNUMA", Check::Devices, |h, _| h.needs.vnuma = true),
        ("which DRBD", Check::DualPrimary, |h, _| {
            h.drbd_version = None
        }),
        ("not here", Check::Domu, |h, _| h.domains.clear()),
        ("paused", Check::Domu, |h, _| set_state(h, "--p---")),
        ("crashed", Check::Domu, |h, _| set_state(h, "---sc-")),
        ("suspended", Check::Domu, |h, _| set_state(h, "---ss-")),
        ("dying", Check::Domu, |h, _| set_state(h, "-----d")),
        ("a leftover here", Check::Domu, |h, _| {
            h.domains.push(copy(DomainNameKind::MigratedAway, "---ss-"))
        }),
        ("in flight", Check::Interrupted, |h, _| {
            h.state_entry = Some(state_entry(MigrationState::Leaving))
        }),
        ("in flight there", Check::Interrupted, |_, t| {
            t.state_entry = Some(state_entry(MigrationState::Leaving))
        }),
        ("busy", Check::Busy, |h, _| {
            h.domu_lock_holder = Some(LockHolder::running("pid 1"))
        }),
        ("busy there", Check::Busy, |_, t| {
            t.domu_lock_holder = Some(LockHolder::running("pid 1"))
        }),
        ("there already", Check::Name, |_, t| {
            t.domains.push(copy(DomainNameKind::Plain, "-b----"))
        }),
        ("leftover there", Check::Name, |_, t| {
            t.domains.push(copy(DomainNameKind::Incoming, "--p---"))
        }),
        ("ourselves", Check::Host, |h, t| t.host = h.host.clone()),
        ("somebody else", Check::Host, |_, t| {
            t.host = "dom0-x".parse().unwrap()
        }),
        ("no memory", Check::Memory, |_, t| t.free_memory = 100),
        ("no config, and it gets no copy", Check::Config, |_, t| {
            t.replicas.clear();
            t.config = IfRequested::Known(None)
        }),
        ("other config", Check::Config, |_, t| {
            t.config.to_mut().as_mut().unwrap().digest = "x".into()
        }),
        ("no script for drbd: disks there", Check::Config, |_, t| {
            t.no_block_drbd = true
        }),
        ("no bridge", Check::Bridges, |_, t| t.interfaces.clear()),
        ("older Xen", Check::Versions, |_, t| {
            t.xen_version = "4.14.4".into()
        }),
        ("xm there", Check::Toolstack, |_, t| {
            t.toolstack = Toolstack::Xm
        }),
        ("a local disk", Check::Disks, |h, _| {
            h.disks.to_mut().push(disk(None))
        }),
        ("something unseen there", Check::Host, |_, t| {
            t.read_errors.push("xl list: exit 1".into())
        }),
        ("drbd.conf differs", Check::DualPrimary, |_, t| {
            t.replicas[0].configured.options.two_primaries = true
        }),
        ("options not read", Check::DualPrimary, |h, _| {
            h.replicas[0].options = None
        }),
        ("a second user", Check::Drbd, |h, _| {
            h.resources_used_by_others =
                IfRequested::Known(vec![("r0".parse().unwrap(), "db".parse().unwrap())])
        }),
        ("another device there", Check::Drbd, |h, t| {
            h.disks.to_mut()[0].target = "/dev/drbd0".into();
            (
                t.replicas[0].configured.volumes[0].device,
                t.replicas[0].configured.volumes[0].minor,
            ) = ("/dev/drbd7".into(), 7);
        }),
    ];
    for (name, check, spoil) in cases {
        let (mut here, mut there) = pair();
        spoil(&mut here, &mut there);
        let failed = checks(&here, Some(&there));
        assert!(failed.contains(&check), "{name}: {failed:?}");
    }
}

#[test]
fn with_xm_a_missing_config_is_only_a_warning() {
    let (mut here, mut there) = pair();
    here.toolstack = Toolstack::Xm;
    there.toolstack = here.toolstack;
    there.config = IfRequested::Known(None);
    assert_eq!(checks(&here, Some(&there)), []);
    assert_eq!(cautions(&here, &there).len(), 1);
}

#[test]
fn what_would_certainly_fail_cannot_be_ignored() {
    let (mut here, there) = pair();
    here.domains[0].guest_type = Some("pv".into());
    let found = objections(&here, Some(&there), &migration(), &[Check::Versions]);
    assert_eq!(found.len(), 1);
    assert!(ignore_hint(&found).is_empty());
}

#[test]
fn no_command_is_printed_that_starts_a_second_copy() {
    let (mut here, mut there) = pair();
    here.domains[0].domain.state = state("--p---");
    let advised = |here: &DomuView, there: &DomuView| {
        let objections = objections(here, Some(there), &migration(), &[]);
        let mut advice = objections.iter().filter_map(|o| o.advice.command());
        advice.any(|command| command.contains("unpause"))
    };
    assert!(advised(&here, &there));
    there.domains.push(copy(DomainNameKind::Plain, "-b----"));
    assert!(!advised(&here, &there));
}

#[test]
fn drbd_must_be_healthy_on_both_hosts() {
    for spoil in [
        |r: &mut ResourceView| r.replica.peers[0].connection = Connection::Connecting,
        |r: &mut ResourceView| {
            r.replica.peers[0].connection = Connection::Other("Levitating".into())
        },
        |r: &mut ResourceView| r.replica.peers[0].volumes[0].replication = Replication::SyncSource,
        |r: &mut ResourceView| r.replica.peers[0].volumes[0].disk = Disk::Inconsistent,
        |r: &mut ResourceView| r.replica.volumes[0].disk = Disk::Inconsistent,
        |r: &mut ResourceView| r.replica.volumes[0].quorum = Some(false),
        |r: &mut ResourceView| r.replica.unrecognized_line = Some("exists twin".into()),
        |r: &mut ResourceView| r.replica.volumes.clear(),
        |r: &mut ResourceView| r.replica.peers.clear(),
        |r: &mut ResourceView| r.replica.role = Role::Other("Tertiary".into()),
        |r: &mut ResourceView| r.configured.volumes.push(volume(1)),
    ] {
        let (mut here, there) = pair();
        spoil(&mut here.replicas[0]);
        assert!(checks(&here, Some(&there)).contains(&Check::Drbd));
        let (here, mut there) = pair();
        spoil(&mut there.replicas[0]);
        assert!(checks(&here, Some(&there)).contains(&Check::Drbd));
    }
    let (here, mut there) = pair();
    there.replicas[0].replica.volumes[0].disk = Disk::Diskless;
    assert!(checks(&here, Some(&there)).contains(&Check::Drbd));
    there.replicas.clear();
    assert!(checks(&here, Some(&there)).contains(&Check::Drbd));
}

#[test]
fn drbd_8_3_needs_the_file_to_allow_two_primaries() {
    let (mut here, mut there) = pair();
    here.drbd_version = Some(DrbdVersion::V83);
    assert_eq!(checks(&here, Some(&there)), [Check::DualPrimary]);
    for end in [&mut here, &mut there] {
        end.replicas[0].options = Some(without_fencing());
        end.replicas[0].configured.options.two_primaries = true;
    }
    assert_eq!(checks(&here, Some(&there)), []);
}

#[test]
fn checks_that_protect_data_cannot_be_ignored() {
    let (mut here, mut there) = pair();
    there.free_memory = 0;
    there.config = IfRequested::Known(None);
    here.replicas[0].replica.peers[0].connection = Connection::StandAlone;
    let left = objections(
        &here,
        Some(&there),
        &migration(),
        &[Check::Memory, Check::Config, Check::Drbd],
    );
    assert_eq!(
        left.iter().map(|o| o.check).collect::<Vec<_>>(),
        [Check::Drbd]
    );
    assert!("drbd".parse::<Check>().is_err());
    assert_eq!("memory".parse(), Ok(Check::Memory));
}

#[test]
fn a_reverse_that_waits_on_the_target_is_no_problem() {
    let (here, mut there) = pair();
    there.state_entry = Some(state_entry(MigrationState::Returning));
    there.domu_lock_holder = Some(LockHolder::running("pid 1"));
    assert_eq!(checks(&here, Some(&there)), []);
}

#[test]
fn a_phy_disk_needs_the_migration_key() {
    let (mut here, _) = pair();
    here.disks.to_mut()[0].promoter = Promoter::Nobody;
    assert_eq!(checks(&here, None), [Check::Drbd]);
    here.disks.to_mut()[0].promoter = Promoter::AutoPromote;
    assert_eq!(checks(&here, None), []);
}

#[test]
fn ignored_and_passed_checks_are_listed() {
    let (here, mut there) = pair();
    there.free_memory = 0;
    let without = [Check::Memory, Check::Config];
    let list = |checks: &[Objection]| checks.iter().map(|o| o.check).collect::<Vec<_>>();
    let mut ignored = objections(&here, Some(&there), &migration(), &[]);
    ignored.retain(|objection| objection.is_ignored(&without));
    assert_eq!(list(&ignored), [Check::Memory]);
    let well = passed_checks(true, &[Check::Memory]);
    assert!(!well.contains(&Check::Memory) && well.contains(&Check::Config) && well.len() == 15);
    assert!(
        !passed_checks(false, &[]).contains(&Check::Bridges),
        "it needs a look at the target"
    );
}

#[test]
fn a_link_that_is_down_is_reported_once() {
    let (mut here, mut there) = pair();
    for end in [&mut here, &mut there] {
        end.replicas[0].replica.peers[0].connection = Connection::Connecting;
    }
    assert_eq!(checks(&here, Some(&there)), [Check::Drbd]);
    // With `fencing` the disk on the target is Outdated then.
    there.replicas[0].replica.volumes[0].disk = Disk::Outdated;
    assert_eq!(checks(&here, Some(&there)), [Check::Drbd]);
    there.replicas[0].replica.volumes[0].disk = Disk::Inconsistent;
    assert_eq!(checks(&here, Some(&there)), [Check::Drbd, Check::Drbd]);
}

#[test]
fn a_config_with_an_error_is_not_reported_as_missing() {
    let (here, mut there) = pair();
    if let Some(config) = there.config.to_mut() {
        config.read_error = Some("line 1:1: x".into());
    }
    let text = objections(&here, Some(&there), &migration(), &[]);
    assert!(
        text.len() == 1
            && text[0].check == Check::Config
            && text[0].what.english().contains("is not readable: line 1"),
        "{text:?}"
    );
}

#[test]
fn a_start_is_recommended_only_if_the_domu_certainly_runs_nowhere() {
    let (mut here, there) = pair();
    here.domains.clear();
    here.replicas[0].replica.role = Role::Secondary;
    let advice = |here: &DomuView| {
        objections(here, Some(&there), &migration(), &[])
            .remove(0)
            .advice
            .as_seen_from(&here.host)
    };
    let fix = |command: &str| Advice::Fix(command.to_string());
    assert_eq!(advice(&here), fix("xen-migrate start web"));
    here.replicas[0].replica.peers[0].role = Role::Primary;
    assert_eq!(
        advice(&here),
        Advice::See("xen-migrate where web".to_string())
    );
}

#[test]
fn versions_are_compared_as_numbers() {
    assert!(is_older_xen("4.9.1", "4.17.0"));
    assert!(!is_older_xen("4.17.0", "4.17.7"));
    assert!(!is_older_xen("4.20", "4.17"));
}

#[test]
fn a_short_view_passes_no_checks() {
    let (here, mut there) = pair();
    assert_eq!(objections(&here, Some(&there), &migration(), &[]), []);
    (there.xen_version, there.disks) = (String::new(), IfRequested::NotRequested);
    let sent = serde_json::to_string(&there).unwrap();
    assert!(sent.contains(r#""disks":[]"#));
    let received = serde_json::from_str::<DomuView>(&sent)
        .unwrap()
        .with_omitted_fields_marked();
    assert_eq!(received.disks, IfRequested::NotRequested);
    let found = objections(&here, Some(&received), &migration(), &[Check::Versions]);
    assert!(found.iter().any(|objection| objection.check == Check::Domu));
}
