//! Each recorded migration.

use super::*;
use crate::xen::testing::recorded;

/// One of these ended in a split brain, and one with a dead disk: the text is the same.
#[test]
fn a_success_says_the_same_whatever_it_is_worth() {
    for text in [
        recorded("xl-4.17-migrate-success.stderr.txt"),
        recorded("xl-4.17-migrate-success-live.stderr.txt"),
        recorded("xl-4.17-migrate-success-drbd-disconnected.stderr.txt"),
        recorded("xl-4.17-migrate-success-dead-disk.stderr.txt"),
        recorded("xl-4.20-migrate-success.stderr.txt"),
    ] {
        assert!(is_success(text) && text.lines().any(is_handover_line));
        assert!(!text.lines().any(is_target_giving_up_line));
    }
}

#[test]
fn a_failed_creation_shows_before_the_target_has_destroyed_its_domain() {
    let text = recorded("xl-4.17-migrate-block-drbd-failed.stderr.txt");
    let (before, _) = text.split_once("Domain creation failed").unwrap();
    assert!(before.lines().any(is_target_giving_up_line));
}

#[test]
fn reasons_of_a_migration() {
    let assert_failure = |name: &str, reason: &str, is_handed_over: bool| {
        let text = recorded(&format!("{name}.stderr.txt"));
        let found = migration_failure_reason(text).unwrap_or_default();
        assert!(!is_success(text) && found.contains(reason), "{found}");
        assert_eq!(text.lines().any(is_handover_line), is_handed_over, "{text}");
    };
    for (name, reason) in [
        // xl also reports that the guest did not respond, which is a consequence.
        ("xl-4.17-migrate-pv-no-shadow-paging", "shadow paging"),
        (
            "xl-4.17-migrate-unresolvable-host",
            "Could not resolve hostname",
        ),
        ("xl-4.17-migrate-no-route", "No route to host"),
        ("xl-4.20-migrate-forced-command-refused", "forced command"),
        ("xl-4.17-migrate-unknown-domain", "nosuch"),
        ("xl-4.17-migrate-option-l", "xl does not know that option"),
        ("xl-4.17-migrate-block-drbd-failed", "xen-hotplug.log"),
        (
            "xl-4.17-migrate-drbd9-guard-disconnected",
            "xen-hotplug.log",
        ),
        (
            "xl-4.17-migrate-no-memory-there",
            "the target could not allocate the domU's memory",
        ),
        ("xl-4.20-migrate-target-create-failed", ""),
    ] {
        assert_failure(name, reason, false);
    }
    for (name, reason) in [
        // Messages of both hosts are on one line.
        (
            "xl-4.17-migrate-same-name-there",
            "\"pvh1\" already exists.",
        ),
        ("xl-4.20-migrate-target-unpause-failed", ""),
        (
            "xl-4.20-migrate-handshake-lost",
            "after the target was told to start",
        ),
    ] {
        assert_failure(name, reason, true);
    }
    // The usage, and a target that lost power: no message has a reason.
    for text in [
        recorded("xl-4.17-migrate-too-few-operands.stderr.txt"),
        recorded("xl-4.17-migrate-target-powered-off.stderr.txt"),
    ] {
        assert_eq!(migration_failure_reason(text), None);
    }
}

#[test]
fn reasons_of_a_creation() {
    for (text, reason) in [
        (
            recorded("xl-4.17-create-name-exists.stderr.txt"),
            "already exists",
        ),
        (
            recorded("xl-4.17-create-block-drbd-failed.stderr.txt"),
            "DRBD did not let",
        ),
        (
            recorded("xl-4.17-create-block-drbd-failed-twice.stderr.txt"),
            "DRBD did not let",
        ),
        (
            recorded("xl-4.17-create-no-memory.stderr.txt"),
            "there is not enough free memory",
        ),
        (
            recorded("xl-4.4-xend-running.stderr.txt"),
            "use xm, or stop xend",
        ),
        (
            "Error: VM name 'web' already exists as domain 7\n",
            "already exists",
        ),
        (
            "Error: I need 524288 KiB, but dom0_min_mem is 262144 and shrinking to …\n",
            "there is not enough free memory",
        ),
        (
            "Error: Device 51712 (vbd) could not be connected. /etc/xen/scripts/block-drbd failed; error detected.\n",
            "DRBD did not let",
        ),
        (
            "Error: can't connect: Connection refused\n",
            "(xend-relocation-server yes)",
        ),
        (
            "Error: Unable to connect to xend: Connection refused. Is xend running?\n",
            "Unable to connect to xend",
        ),
        (
            "root@beta: Permission denied (publickey).\n",
            "Permission denied",
        ),
        (
            "Host key verification failed.\r\n",
            "Host key verification failed",
        ),
        (
            "Error: Disk isn't accessible\n",
            "Error: Disk isn't accessible",
        ),
        (
            "libxl: error: libxl_x.c:1:f: Domain 3:something new\n",
            "libxl: error",
        ),
    ] {
        let found = migration_failure_reason(text).unwrap_or_default();
        assert!(found.contains(reason), "{found}");
    }
    for quiet in [
        recorded("xl-4.17-create.stderr.txt"),
        recorded("xl-4.17-shutdown-wait.stderr.txt"),
        "",
    ] {
        assert_eq!(migration_failure_reason(quiet), None);
    }
    let missing = recorded("xl-4.17-create-no-such-file.stderr.txt");
    assert_eq!(
        migration_failure_reason(missing),
        None,
        "its one line says it all"
    );
}

#[test]
fn nothing_panics_on_a_log_cut_at_any_byte_or_shaken() {
    use crate::core::property::{check, damage, damaged};
    use proptest::prelude::any;

    let all = [
        recorded("xl-4.17-migrate-success.stderr.txt"),
        recorded("xl-4.17-migrate-pv-no-shadow-paging.stderr.txt"),
        recorded("xl-4.17-migrate-no-memory-there.stderr.txt"),
        recorded("xl-4.17-migrate-same-name-there.stderr.txt"),
        recorded("xl-4.17-migrate-unresolvable-host.stderr.txt"),
        recorded("xl-4.20-migrate-handshake-lost.stderr.txt"),
        recorded("xl-4.20-migrate-forced-command-refused.stderr.txt"),
        recorded("xl-4.4-migrate-restore-progress.stderr.txt"),
    ];
    for text in all {
        let bytes = text.as_bytes();
        for end in 0..=bytes.len() {
            migration_failure_reason(&String::from_utf8_lossy(&bytes[..end]));
        }
        let inputs = (0..=bytes.len(), damage(any::<u8>()));
        check(200, inputs, |(end, damage)| {
            migration_failure_reason(&String::from_utf8_lossy(&damaged(&bytes[..end], &damage)));
        });
    }
}

#[test]
fn what_our_other_end_says_comes_first() {
    let text = "migration target: Transfer complete, requesting permission to start domain.\n\
                xen-migrate migrate2: refused: web is not let in: r0 did not become Primary here\n\
                libxl: error: libxl_utils.c:505:libxl_read_exactly: file/stream truncated reading ready message from migration receiver stream\n\
                Migration failed, resuming at sender.\n";
    assert_eq!(
        migration_failure_reason(text).as_deref(),
        Some("the target refused: web is not let in: r0 did not become Primary here")
    );
}
