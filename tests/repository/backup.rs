//! Runs `debian/examples/backup-domu`, and the restores of docs/backup.md. The script gets what
//! `xen-migrate` prints on simulated hosts. The other tools are those of [`super::recipes`].

use serde_json::Value;
use sim::Lab;
use sim::script::{perform, set_up};

use super::recipes::{DEVICE, Host, NO_STEP, recipe};

const SCRIPT: &str = include_str!("../../debian/examples/backup-domu");
const STANDBY: &str = "h02";
const IMAGE: &str = "backup/web.backup/web.img.gz";
const DISK_BYTES: usize = 512;

/// h01 runs web on the disks web and web-data, which are mirrored on h02.
fn fleet(drbd: &str) -> Lab {
    let lab = set_up(&format!("scattered {drbd} 3 3\nstorage")).unwrap();
    for disk in ["web", "web-data", "web2"] {
        type_at_home(
            &lab,
            &format!("disk add {disk} --size 1G --on h01,h02 --yes"),
        );
    }
    write_config(&lab, r#""drbd:web,xvda,w", "drbd:web-data,xvdb,w""#);
    type_at_home(&lab, "start web");
    type_at_home(&lab, "init --write");
    lab
}

fn write_config(lab: &Lab, disks: &str) {
    let config = format!(
        "name = \"web\"\ntype = \"pvh\"\nmemory = 64\nkernel = \"/root/domu/vmlinuz\"\ndisk = [ {disks} ]\n"
    );
    lab.put("h01", "/etc/xen/drbd-auto/web.cfg", &config);
}

fn type_at_home(lab: &Lab, command: &str) {
    perform(lab, &format!("h01$ xen-migrate {command}")).unwrap();
}

/// Answers with what the simulated hosts have printed. The file `taken` stands for the snapshot.
const XEN_MIGRATE: &str = r#"
xen-migrate() {
    step xen-migrate "$@" || return 1
    case $* in
        'disk --json') cat disk.json ;;
        *--json) if [[ -e taken ]]; then cat taken.json; else cat none.json; fi ;;
        *--delete*) rm taken ;;
        'snapshot web '*) [[ ! -s refusal ]] && touch taken || { cat refusal >&2; false; } ;;
        *) false ;;
    esac
}
export -f step xen-migrate dd gzip sync
"#;

/// The folder in which the script runs, as on the host `name`.
fn host_of(lab: &Lab, name: &str) -> Host {
    let host = Host::new();
    let run = |words: &str| {
        let argv = Vec::from_iter(["xen-migrate"].into_iter().chain(words.split(' ')));
        lab.run(name, &argv)
    };
    host.write("disk.json", &run("disk --json").out);
    host.write("none.json", &run("snapshot --json").out);
    let snapshot = format!("snapshot web backup-domu.{name}");
    let taken = run(&format!("{snapshot} --yes"));
    host.write("refusal", if taken.code == 0 { "" } else { &taken.err });
    let json = run(&format!("{snapshot} --json")).out;
    host.write("taken.json", &json.replace("\"/", "\""));

    let json: Value = serde_json::from_str(&json).unwrap();
    let items = |list: &Value| list.as_array().unwrap().clone();
    for snapshot in items(&json["snapshots"]) {
        let path = snapshot["config"].as_str().unwrap();
        if let Some(config) = lab.file(name, path) {
            host.write(&path[1..], &config);
        }
        for disk in items(&snapshot["disks"]) {
            let data = data_of(disk["resource"].as_str().unwrap()) + "metadata";
            for copy in items(&disk["copies"]) {
                host.write(&copy["device"].as_str().unwrap()[1..], &data);
            }
            let (bytes, small) = (disk["bytes"].to_string(), DISK_BYTES.to_string());
            host.write(
                "taken.json",
                &host.read("taken.json").replace(&bytes, &small),
            );
        }
    }
    run(&format!("{snapshot} --delete --yes"));
    host.write("backup-domu", &SCRIPT.replace("\"/run/", "\""));
    host.write(IMAGE, "old");
    host
}

fn data_of(disk: &str) -> String {
    format!("{disk:DISK_BYTES$}")
}

fn backup() -> String {
    format!("{XEN_MIGRATE}bash backup-domu web backup")
}

fn has_snapshot(host: &Host) -> bool {
    host.list(".").contains(&"taken".to_string())
}

fn assert_fails_with(host: &Host, words: &str) {
    assert!(!host.succeeds(&backup(), NO_STEP));
    assert!(
        host.read("errors").contains(words),
        "{}",
        host.read("errors")
    );
    assert_eq!(host.read(IMAGE), "old");
}

#[test]
#[ignore = "needs jq"]
fn a_backup_has_the_config_and_all_disks_and_can_be_restored() {
    let host = host_of(&fleet("8.4"), STANDBY);
    assert!(host.succeeds(&backup(), NO_STEP));
    assert_eq!(
        host.list("backup/web.backup"),
        ["web-data.img.gz", "web.cfg", "web.img.gz"]
    );
    assert!(
        host.read("backup/web.backup/web.cfg")
            .contains("drbd:web-data")
    );
    assert!(!has_snapshot(&host));

    assert!(host.succeeds(&recipe("backup.md", "disk add"), NO_STEP));
    assert_eq!(host.read("backup/web.img"), data_of("web"));
    assert!(
        host.read("calls")
            .contains("disk add web2 --image backup/web.img --format raw ")
    );
    assert!(host.succeeds(&recipe("backup.md", "sh-dev"), NO_STEP));
    assert_eq!(host.read(DEVICE), data_of("web"));
}

#[test]
#[ignore = "needs jq"]
fn a_failed_backup_keeps_the_last_one_and_leaves_no_snapshot() {
    let host = host_of(&fleet("8.4"), STANDBY);
    for step in [
        "xen-migrate",
        "xen-migrate snapshot web",
        "dd",
        "gzip",
        "sync",
    ] {
        assert!(!host.succeeds(&backup(), step), "{step}");
        assert_eq!(host.read(IMAGE), "old", "{step}");
        assert!(!has_snapshot(&host), "{step}");
    }
    let deletion = "xen-migrate snapshot web backup-domu.h02 --delete";
    assert!(!host.succeeds(&backup(), deletion));
}

#[test]
#[ignore = "needs jq"]
fn all_goes_on_after_a_guest_that_fails() {
    let host = host_of(&fleet("8.4"), STANDBY);
    assert!(!host.succeeds(&backup().replace("domu web", "domu ALL"), NO_STEP));
    let errors = host.read("errors");
    assert!(errors.contains("no new backup of g00"), "{errors}");
    assert_ne!(host.read(IMAGE), "old");
}

#[test]
#[ignore = "needs jq"]
fn a_killed_backup_does_not_block_the_next_one() {
    let host = host_of(&fleet("8.4"), STANDBY);
    let killed = format!("sync() {{ kill -9 $$; }}\n{}", backup());
    assert!(!host.succeeds(&killed, NO_STEP));
    assert!(has_snapshot(&host));
    assert!(host.succeeds(&backup(), NO_STEP));
    assert!(!has_snapshot(&host));
}

#[test]
#[ignore = "needs jq"]
fn a_backup_follows_a_restored_disk_and_a_stopped_guest() {
    let lab = fleet("9");
    type_at_home(&lab, "stop web");
    assert!(host_of(&lab, STANDBY).succeeds(&backup(), NO_STEP));

    write_config(&lab, r#""drbd:web2,xvda,w""#);
    type_at_home(&lab, "start web");
    let host = host_of(&lab, STANDBY);
    assert!(host.succeeds(&backup(), NO_STEP));
    assert_eq!(host.list("backup/web.backup"), ["web.cfg", "web2.img.gz"]);
}

#[test]
#[ignore = "needs jq"]
fn a_host_without_a_current_replica_makes_no_backup() {
    for drbd in ["8.4", "9"] {
        let lab = fleet(drbd);
        assert_fails_with(&host_of(&lab, "h03"), "h03 has no current replica");

        perform(&lab, "cut drbd h01 h02").unwrap();
        perform(&lab, "pass 60s").unwrap();
        assert_fails_with(&host_of(&lab, STANDBY), "h02 has no current replica");
        assert!(host_of(&lab, "h01").succeeds(&backup(), NO_STEP));
    }
    let lab = fleet("8.4");
    type_at_home(&lab, "disk move web-data --from h02 --to h03 --yes");
    assert_fails_with(
        &host_of(&lab, STANDBY),
        "h02 has no current replica of web-data",
    );
}

#[test]
#[ignore = "needs jq"]
fn a_standby_that_may_differ_makes_no_backup() {
    let lab = fleet("8.4");
    for line in ["corrupt web h02 4", "h01$ drbdadm verify web", "pass 10m"] {
        perform(&lab, line).unwrap();
    }
    assert_fails_with(&host_of(&lab, STANDBY), "no current replica of web");

    let lab = fleet("8.4");
    lab.put(STANDBY, "/var/lib/xen-migrate/growing/web.json", "{}");
    assert_fails_with(&host_of(&lab, STANDBY), "no current replica of web");
}

#[test]
#[ignore = "needs jq"]
fn no_backup_is_made_of_some_disks_or_of_the_wrong_ones() {
    let lab = fleet("8.4");
    perform(&lab, "cut ssh h01 h02").unwrap();
    assert_fails_with(&host_of(&lab, STANDBY), "ssh does not work");

    let lab = fleet("8.4");
    type_at_home(&lab, "stop web");
    perform(&lab, "h02$ drbdadm primary web").unwrap();
    assert_fails_with(&host_of(&lab, STANDBY), "not ready for this");

    perform(&lab, "h02$ drbdadm secondary web").unwrap();
    perform(&lab, "h01$ drbdadm down web-data").unwrap();
    perform(&lab, "h02$ drbdadm down web-data").unwrap();
    assert_fails_with(&host_of(&lab, STANDBY), "web-data");
}

#[test]
fn a_restore_ends_at_a_damaged_image_or_a_failed_step() {
    let host = Host::new();
    let (to_new_disk, in_place) = (
        recipe("backup.md", "disk add"),
        recipe("backup.md", "sh-dev"),
    );
    host.write(IMAGE, "damaged");
    assert!(!host.succeeds(&to_new_disk, NO_STEP));
    assert!(!host.succeeds(&in_place, NO_STEP));
    assert_eq!(host.read("calls"), "gzip\n");

    assert!(host.succeeds(&format!("printf new | gzip >{IMAGE}"), NO_STEP));
    assert!(!host.succeeds(&to_new_disk, "xen-migrate"));
    for step in ["drbdadm primary", "drbdadm sh-dev", "dd"] {
        assert!(!host.succeeds(&in_place, step), "{step}");
        assert_eq!(host.read(DEVICE), "old", "{step}");
    }
    assert!(host.succeeds(&in_place, NO_STEP));
    assert_eq!(host.read(DEVICE), "new");
}
