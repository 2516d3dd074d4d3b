//! `disk` edits many forms of a resource's file on simulated hosts, and the real `drbdadm` reads
//! what it has written.
#![allow(clippy::disallowed_methods)] // It starts the real `drbdadm`.

use sim::Lab;
use sim::script::{perform, set_up};
use std::fs;
use std::process::Command;

const PATH: &str = "/etc/drbd.d/web.res";

/// `A` and `B` stand for the two hosts' own statements, and `MESH` for what connects them on DRBD 9.
const FORMS: [&str; 9] = [
    "device /dev/drbd1; disk /dev/vg0/web; meta-disk internal;
     on dom0-alpha { A } on dom0-beta { B } MESH",
    "on dom0-alpha { device /dev/drbd1; disk /dev/vg0/web; meta-disk internal; A }
     on dom0-beta { device /dev/drbd1; disk /dev/vg0/web; meta-disk internal; B } MESH",
    "volume 0 { device /dev/drbd1; disk /dev/vg0/web; meta-disk internal; }
     on dom0-alpha { A } on dom0-beta { B } MESH",
    "on dom0-alpha { volume 0 { device minor 1; disk /dev/vg0/web; meta-disk internal; } A }
     on dom0-beta { volume 0 { device minor 1; disk /dev/vg0/web; meta-disk internal; } B } MESH",
    "volume 0 { disk /dev/vg0/web; meta-disk internal; }
     on dom0-alpha { volume 0 { device minor 1; } A }
     on dom0-beta { volume 0 { device minor 1; } B } MESH",
    "device /dev/drbd1; disk /dev/vg0/web; meta-disk internal;
     startup { become-primary-on dom0-beta; } on dom0-alpha { A } on dom0-beta { B } MESH",
    "device /dev/drbd1; disk \"/dev/vg0/web\"; meta-disk internal; # on dom0-beta {\r
     on \"dom0-alpha\" { A }\r\n on \"dom0-beta\" { B }\r\n MESH",
    "device /dev/drbd1; disk /dev/vg0/web; meta-disk internal;
     disk { c-min-rate 4M; } net { cram-hmac-alg sha1; shared-secret \"dom0-beta\"; }
     on dom0-alpha { A } on dom0-beta { B } MESH",
    "device /dev/drbd1; disk /dev/vg0/web; meta-disk internal;
     on dom0-alpha { A } on dom0-beta { B } CONNECTION",
];

#[test]
#[ignore = "needs drbd-utils"]
fn the_real_drbdadm_reads_every_edit() {
    for drbd in ["8.4", "9"] {
        for form in FORMS {
            let lab = fleet_with(drbd, form);
            check(&lab, drbd, "dom0-alpha", PATH, "/dev/vg0/web");

            run(&lab, "add db --size 1G --on dom0-alpha,dom0-beta");
            check(&lab, drbd, "dom0-beta", "/etc/drbd.d/db.res", "/dev/vg0/db");

            run(&lab, "move web --from dom0-beta --to dom0-gamma --vg ssd");
            check(&lab, drbd, "dom0-alpha", PATH, "/dev/vg0/web");
            check(&lab, drbd, "dom0-gamma", PATH, "/dev/ssd/web");
        }
    }
}

fn fleet_with(drbd: &str, form: &str) -> Lab {
    let fleet = format!(
        "pair {drbd} xl script
         host dom0-gamma {drbd} xl
         resource other 9 dom0-alpha,dom0-gamma
         introduce
         storage
         group dom0-gamma ssd 100"
    );
    let lab = set_up(&fleet).unwrap();
    let on_9 = |text: &'static str| if drbd == "9" { text } else { "" };
    let body = form
        .replace(
            " A ",
            &format!(" address 192.0.2.1:7788; {} ", on_9("node-id 0;")),
        )
        .replace(
            " B ",
            &format!(" address 192.0.2.2:7788; {} ", on_9("node-id 1;")),
        )
        .replace(
            "MESH",
            on_9("connection-mesh { hosts dom0-alpha dom0-beta; }"),
        )
        .replace(
            "CONNECTION",
            on_9("connection { host dom0-alpha; host dom0-beta; }"),
        );
    for host in ["dom0-alpha", "dom0-beta"] {
        lab.put(host, PATH, &format!("resource web {{\n{body}\n}}\n"));
    }
    lab
}

fn run(lab: &Lab, words: &str) {
    let ran = perform(lab, &format!("dom0-alpha$ xen-migrate disk {words} --yes"));
    let ran = ran.unwrap().unwrap();
    assert_eq!(ran.code, 0, "{}{}", ran.out, ran.err);
}

/// `drbdadm` takes the host's file, and finds this disk for that host in it.
fn check(lab: &Lab, drbd: &str, host: &str, path: &str, disk: &str) {
    let folder = tempfile::tempdir().unwrap();
    let (conf, text) = (
        folder.path().join("drbd.conf"),
        lab.file(host, path).unwrap(),
    );
    fs::write(&conf, format!("global {{ usage-count no; }}\n{text}")).unwrap();
    let (program, version) = match drbd {
        "9" => ("/usr/sbin/drbdadm", "9.2.0"),
        _ => ("/lib/drbd/drbdadm-84", "8.4.11"),
    };
    let drbdadm = |words: &[&str]| {
        let output = Command::new(program)
            .env("DRBD_DRIVER_VERSION_OVERRIDE", version)
            .env("__DRBD_NODE__", host)
            .arg("-c")
            .arg(&conf)
            .args(words)
            .output()
            .expect(program);
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.success(),
            "DRBD {drbd} on {host}: {said}\n{text}"
        );
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    drbdadm(&["dump-xml", "--dry-run"]);
    assert_eq!(drbdadm(&["sh-ll-dev", "all"]).trim(), disk, "{text}");
}
