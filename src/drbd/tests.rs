//! Runs the queries and commands against a [`FakeSystem`] with recorded output.

use super::*;
use crate::core::drbd::{Connection, Role, UNNAMED_PEER, testing as fixtures};
use crate::core::replication::connect::{ConnectIntent, LinkEnd, may_connect};
use crate::drbd::testing::{FENCED_PAIR, OPEN, PROTECTED, r0, recorded};
use crate::system::fake::{FakeSystem, exited};
use std::time::Duration;

const EVENTS2: &str = "drbdsetup events2 --now --statistics";

/// What alpha reads from this answer of `drbdadm dump-xml`.
fn dumped(exit: i32, stdout: &str, stderr: &str) -> Result<ParsedDrbdConf, DrbdError> {
    configuration(Ok(exited(exit, stdout, stderr)), "alpha")
}

/// A system on which the command succeeds with this recording.
fn printing(command: &str, recording: &str) -> FakeSystem {
    FakeSystem::new().answers(command, 0, &recorded(recording), "")
}

/// r0 with the minor 0.
fn in_conf() -> ResourceConfig {
    fixtures::configured("r0", &[])
}

#[test]
fn the_generation_is_that_of_the_loaded_module() {
    let system = FakeSystem::new().file(PROC_DRBD, &recorded("proc-drbd-8.4.11-none-up.txt"));
    assert_eq!(major_version(&system).unwrap(), Some(DrbdVersion::V84));
    assert!(system.command_lines().is_empty(), "drbdadm was not needed");
    let system = FakeSystem::new().file(PROC_DRBD, "hello\n");
    assert!(major_version(&system).is_err());
}

#[test]
fn without_the_file_drbdadm_is_asked() {
    let version = "drbdadm --version";
    let system = printing(version, "drbdadm-9.22-version-module-9.2.16.txt");
    assert_eq!(major_version(&system).unwrap(), Some(DrbdVersion::V9));
    let system = printing(version, "drbdadm-9.22-version-module-not-loaded.txt");
    assert_eq!(major_version(&system).unwrap(), None);
    assert_eq!(
        major_version(&FakeSystem::new().missing(version)).unwrap(),
        None
    );
    assert!(major_version(&FakeSystem::new().hangs(version)).is_err());
}

#[test]
fn all_resources_come_from_one_question() {
    let system = printing(EVENTS2, "drbdsetup-8.4-events2-peer-primary.txt");
    let replicas = replicas(&system, DrbdVersion::V9, &[]).unwrap();
    let names = Vec::from_iter(replicas.iter().map(|r| r.resource.as_str()));
    assert_eq!(names, ["r0", "r1"]);
    assert_eq!(replicas[0].peers[0].role, Role::Primary);
    assert_eq!(system.command_lines(), [EVENTS2]);
    assert_eq!(system.calls()[0].limit, Some(Duration::from_secs(10)));
}

#[test]
fn half_a_picture_is_an_error_not_a_short_list() {
    let text = recorded("drbdsetup-9.2-events2-both-primary.txt").replace("exists -\n", "");
    let system = FakeSystem::new().answers(EVENTS2, 0, &text, "");
    assert!(replicas(&system, DrbdVersion::V9, &[]).is_err());
    let odd = "exists device name:r0 disk:Failed\nexists -\n";
    let system = FakeSystem::new().answers(EVENTS2, 0, odd, "");
    let error = replicas(&system, DrbdVersion::V9, &[]).unwrap_err();
    let text = error.to_string();
    assert!(text.contains("exists device name:r0 disk:Failed"), "{text}");
}

#[test]
fn without_an_answer_nothing_is_taken_for_down() {
    let no_module = recorded("drbdsetup-9.22-events2-no-module.stderr.txt");
    let overrun = "error desciption: packets droped, socket receive buffer overrun\n";
    for stderr in [&no_module, overrun] {
        let system = FakeSystem::new().answers(EVENTS2, 20, "", stderr);
        assert!(replicas(&system, DrbdVersion::V9, &[]).is_err());
    }
    assert!(replicas(&FakeSystem::new().hangs(EVENTS2), DrbdVersion::V9, &[]).is_err());
    for version in [DrbdVersion::V83, DrbdVersion::V84] {
        assert!(replicas(&FakeSystem::new(), version, &[]).is_err());
    }
}

#[test]
fn an_84_is_read_from_proc() {
    let system = FakeSystem::new().file(PROC_DRBD, &recorded("proc-drbd-8.4.11-peer-primary.txt"));
    let replicas = replicas(&system, DrbdVersion::V84, &[in_conf()]).unwrap();
    assert_eq!(replicas.len(), 1, "the other minor is not in this file");
    assert!(replicas[0].peer_is_primary());
    assert!(system.command_lines().is_empty());
}

#[test]
fn an_83_is_read_from_proc_and_the_files_name_its_minors() {
    let system = FakeSystem::new().file(PROC_DRBD, &recorded("proc-drbd-8.3-all-forms.txt"));
    let dump = recorded("drbdadm-8.3-dump-xml-dry-run.txt");
    let configured = dumped(0, &dump, "").unwrap().resources;
    let observed = replicas(&system, DrbdVersion::V83, &configured).unwrap();
    let lines: Vec<String> = observed
        .iter()
        .map(|r| format!("{} {} {}", r.resource, r.role, r.peers[0].connection))
        .collect();
    assert_eq!(lines, ["web Primary Connected", "db Secondary Connecting"]);
    assert_eq!(observed[0].peers[0].connection, Connection::Connected);
    let nothing_up = FakeSystem::new().file(PROC_DRBD, "version: 8.3.16 (api:88/proto:86-97)\n");
    let observed = replicas(&nothing_up, DrbdVersion::V83, &configured).unwrap();
    assert!(observed.is_empty());
}

#[test]
fn a_broken_file_is_told_with_its_line() {
    let broken = recorded("drbdadm-9.22-dump-xml-broken-file.stderr.txt");
    let error = dumped(10, "", &broken).unwrap_err();
    let text = error.to_string();
    assert!(text.contains("/etc/drbd.conf:3: Parse error"), "{text}");
    assert!(!error.to_string().contains("modinfo"), "{error}");
}

#[test]
fn a_missing_file_is_told_likewise() {
    let missing = recorded("drbdadm-9.22-dump-xml-no-file.stderr.txt");
    let error = dumped(10, "", &missing).unwrap_err();
    let text = error.to_string();
    assert!(
        text.ends_with("Can not open '/etc/drbd.conf': No such file or directory"),
        "{text}"
    );
}

#[test]
fn a_plain_dump_fails_while_the_link_is_not_up_hence_the_dry_run() {
    let plain = recorded("drbdadm-9.22-dump-xml-link-not-up-yet.stderr.txt");
    assert!(plain.contains("IP 10.0.0.1 not found on this host."));
    assert_eq!(argv::dump_xml().to_string(), "drbdadm dump-xml --dry-run");
    let conf = dumped(0, &recorded("drbdadm-9.22-dump-xml-dry-run.txt"), "").unwrap();
    assert_eq!(conf.resources.len(), 4);
    assert_eq!(conf.unusable_resources.len(), 1);
}

#[test]
fn files_without_resources_are_no_fault() {
    let of_83 = dumped(1, "", "no resources defined!\n").unwrap();
    assert!(of_83.resources.is_empty());
    let empty = dumped(0, "<config file=\"/etc/drbd.conf\">\n</config>\n", "").unwrap();
    assert!(empty.resources.is_empty());
    assert!(dumped(0, "", "").is_err());
}

/// The options of r0, whose drbd.conf forbids two Primaries.
fn options_of(system: FakeSystem, version: DrbdVersion) -> Option<Options> {
    running_options(&system, version, &in_conf(), None).map(|running| running.options)
}

#[test]
fn the_running_options_of_84_and_9() {
    let show = "drbdsetup show r0";
    let system = printing(show, "drbdsetup-8.4-show-two-primaries.txt");
    assert_eq!(options_of(system, DrbdVersion::V84), Some(OPEN));
    let system = printing(show, "drbdsetup-9.2-show-standalone-both-options.txt");
    assert_eq!(options_of(system, DrbdVersion::V9), Some(FENCED_PAIR));
}

#[test]
fn what_is_not_up_has_no_options_in_every_dialect() {
    let show = "drbdsetup show r0";
    let none_up = recorded("drbdsetup-9.2-show-none-up.txt");
    let failure = "0: Failure: (127) Device minor not allocated\n";
    let of_83 = "drbdsetup 0 show";
    for (version, command, exit, stdout, stderr) in [
        (DrbdVersion::V9, show, 0, none_up.as_str(), ""),
        (DrbdVersion::V84, show, 10, "", "r0: No such resource\n"),
        (DrbdVersion::V83, of_83, 10, "", failure),
        (DrbdVersion::V83, of_83, 0, "syncer {\n}\n", ""),
    ] {
        let system = FakeSystem::new().answers(command, exit, stdout, stderr);
        assert_eq!(options_of(system, version), None);
    }
}

#[test]
fn an_84_without_a_connection_will_have_the_network_options_of_the_file() {
    let text = "resource r0 {\n options {\n }\n _this_host {\n volume 0 {\n disk {\n fencing resource-only;\n }\n }\n }\n}\n";
    let system = FakeSystem::new().answers("drbdsetup show r0", 0, text, "");
    assert_eq!(options_of(system, DrbdVersion::V84), Some(PROTECTED));
}

#[test]
fn the_commands_say_what_they_should() {
    let commands = [
        ("drbdadm primary r0", ROLE_CHANGE_TIMEOUT),
        ("drbdadm primary --force r0", ROLE_CHANGE_TIMEOUT),
        ("drbdadm primary --force r0", ROLE_CHANGE_TIMEOUT),
        (
            "drbdadm -- --overwrite-data-of-peer primary r0",
            ROLE_CHANGE_TIMEOUT,
        ),
        ("drbdadm secondary r0", ROLE_CHANGE_TIMEOUT),
        ("drbdadm connect r0", CHANGE_TIMEOUT),
        ("drbdadm connect r0:beta", CHANGE_TIMEOUT),
    ];
    let answered = |system: FakeSystem, (argv, _): &(&str, _)| system.answers(argv, 0, "", "");
    let system = commands.iter().fold(FakeSystem::new(), answered);
    promote(&system, &r0()).unwrap();
    for version in [DrbdVersion::V9, DrbdVersion::V84, DrbdVersion::V83] {
        promote_by_force(&system, version, &r0()).unwrap();
    }
    demote(&system, &r0()).unwrap();
    let configured = &fixtures::configured("r0", &["beta"]);
    let end = LinkEnd::unknown(&r0(), "beta".to_string());
    for name in [UNNAMED_PEER, "beta"] {
        let peer = &fixtures::healthy("r0", name).peers[0];
        let permit = may_connect(&end, &end, ConnectIntent::KeepBothSides).unwrap();
        let connection = PeerConnection { configured, peer };
        connection.connect(&system, permit).unwrap();
    }
    let calls = system.calls();
    let calls = calls.iter().map(|call| (call.to_string(), call.limit));
    let wanted = commands.map(|(argv, limit)| (argv.to_string(), Some(limit)));
    assert_eq!(calls.collect::<Vec<_>>(), wanted);
}

#[test]
fn a_promotion_that_does_not_end_is_neither_done_nor_refused() {
    let error = promote(&FakeSystem::new().hangs("drbdadm primary r0"), &r0()).unwrap_err();
    assert_eq!(error.kind, DrbdFailureKind::Other);
    let text = error.to_string();
    assert!(text.contains("no answer within 150 s"), "{text}");
    let error = promote(&FakeSystem::new().missing("drbdadm primary r0"), &r0()).unwrap_err();
    assert_eq!(error.to_string(), "drbdadm: not found on this host");
}

#[test]
fn options_are_set_in_one_call_on_9_and_two_on_84_and_none_on_83() {
    let both = "drbdadm net-options --fencing=resource-only --allow-two-primaries=no r0";
    let system = FakeSystem::new().answers(both, 0, "", "");
    set_options(&system, DrbdVersion::V9, &r0(), &PROTECTED, &OPEN).unwrap();
    set_options(&system, DrbdVersion::V9, &r0(), &PROTECTED, &PROTECTED).unwrap();
    assert_eq!(system.command_lines(), [both]);

    let (fencing, primaries) = (
        "drbdadm disk-options --fencing=resource-only r0",
        "drbdadm net-options --allow-two-primaries=no r0",
    );
    let refusal = recorded("drbdadm-9.2-net-options-both-primary.stderr.txt");
    let system = FakeSystem::new()
        .answers(fencing, 0, "", "")
        .answers(primaries, 10, "", &refusal);
    let error = set_options(&system, DrbdVersion::V84, &r0(), &PROTECTED, &OPEN).unwrap_err();
    assert_eq!(error.kind, DrbdFailureKind::Transient);
    assert_eq!(system.command_lines(), [fencing, primaries]);

    let system = FakeSystem::new();
    let error = set_options(&system, DrbdVersion::V83, &r0(), &PROTECTED, &OPEN).unwrap_err();
    let text = error.to_string();
    assert!(text.contains("disk { fencing resource-only; }"), "{text}");
}
