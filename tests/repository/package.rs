//! The Debian packages agree with the program: manual pages, completion, init scripts, versions.
//!
//! `tests/package/run` installs and removes them in a chroot.

#![expect(
    clippy::disallowed_methods,
    reason = "the shells are run as a person runs them"
)]

use std::fs;
use std::path::Path;
use std::process::Command;
use tempfile::TempDir;
use xen_drbd::applets::lsb_header;

#[test]
fn the_page_of_the_lab_has_every_verb_of_the_lab() {
    let source = read("tests/sim/src/cli/mod.rs");
    let verbs = source
        .split_once("enum Verb {")
        .expect("enum Verb")
        .1
        .split_once("\n}")
        .expect("its end")
        .0;
    let names = verbs
        .lines()
        .filter_map(|line| line.strip_prefix("    "))
        .filter(|l| l.starts_with(char::is_uppercase));
    let names: Vec<String> = names
        .map(|l| {
            l.chars()
                .take_while(char::is_ascii_alphanumeric)
                .collect::<String>()
                .to_lowercase()
        })
        .collect();
    assert!(names.len() > 5, "{names:?}");
    let page = read("docs/man/en/xen-drbd-lab.1");
    for name in names {
        assert!(page.contains(&format!("\n.TP\n\\fB{name}\\fR")), "{name}");
    }
}

#[test]
fn the_init_script_of_the_package_has_the_header_of_the_executable() {
    let script = read("debian/xen-drbd.xen-drbd-auto.init");
    assert!(script.contains(lsb_header::HEADER.trim()), "{script}");
}

/// They migrate all domUs when the host shuts down. There are units for systemd and an init script.
const UNITS: [&str; 2] = [
    "debian/xen-drbd-evacuate.service",
    "debian/xen-drbd-return.service",
];
const INIT: &str = "debian/xen-drbd-evacuate.init.in";

/// The values of a setting in a unit, separated by spaces.
fn context(unit: &str, name: &str) -> Vec<String> {
    let lines = unit
        .lines()
        .filter_map(|line| line.strip_prefix(name)?.strip_prefix('='));
    lines
        .flat_map(str::split_whitespace)
        .map(String::from)
        .collect()
}

#[test]
fn at_a_shutdown_domus_are_sent_away_while_all_that_it_takes_is_there() {
    let unit = read(UNITS[0]);
    let after = context(&unit, "After");
    // Services are stopped in the opposite order. So the network, ssh, DRBD and the toolstack still
    // run, and so do the services that save or shut down domUs.
    for name in [
        "network-online.target",
        "ssh.service",
        "drbd.service",
        "xen.service",
        "xenstored.service",
        "xen-init-dom0.service",
    ] {
        assert!(after.contains(&name.to_string()), "{name}: {after:?}");
    }
    for name in [
        "xendomains.service",
        "libvirt-guests.service",
        "drbd-graceful-shutdown.service",
        "xen-drbd-auto.service",
    ] {
        assert!(after.contains(&name.to_string()), "{name}: {after:?}");
    }
    assert!(
        context(&unit, "Before").is_empty() && !unit.contains("DefaultDependencies"),
        "{unit}"
    );
    // The service that brings domUs back has stopped before any domU is migrated.
    assert!(context(&read(UNITS[1]), "After").contains(&"xen-drbd-evacuate.service".to_string()));
    let minutes = |text: &str| humantime::parse_duration(text).expect(text).as_secs() / 60;
    let deadline = context(&unit, "Environment")
        .iter()
        .find_map(|e| Some(minutes(e.strip_prefix("DEADLINE=")?)))
        .expect("one");
    let stop = minutes(&context(&unit, "TimeoutStopSec")[0]);
    assert!(stop >= deadline + 5, "{deadline} of {stop} min");

    let script = read(INIT);
    let of = |name: &str| {
        script
            .lines()
            .find_map(|l| l.strip_prefix(&format!("# {name}:")))
            .unwrap_or_default()
            .trim()
            .to_string()
    };
    for name in [
        "drbd",
        "xen",
        "xendomains",
        "libvirt-guests",
        "ssh",
        "xen-drbd-auto",
    ] {
        assert!(
            of("Should-Stop").split(' ').any(|word| word == name),
            "{name}: {}",
            of("Should-Stop")
        );
    }
    assert_eq!(
        (of("Should-Start"), of("Default-Stop")),
        (of("Should-Stop"), "0 1 6".to_string())
    );
}

/// Services are stopped in the opposite order, so these stop before DRBD disconnects.
#[test]
fn every_unit_starts_when_drbd_is_configured() {
    for name in UNITS.iter().chain([&"debian/xen-drbd-auto.service"]) {
        let after = context(&read(name), "After");
        for other in [
            "drbd.service",
            "drbd-configured.target",
            "drbd-graceful-disconnect.service",
        ] {
            assert!(after.iter().any(|unit| unit == other), "{name}: {after:?}");
        }
    }
}

/// A directory with scripts in place of xen-migrate and systemctl. The first writes its arguments
/// to a file.
fn stand_ins(systemd_says: &str) -> TempDir {
    let temp = tempfile::tempdir().expect("a folder");
    for (name, text) in [
        ("xen-migrate", "echo \"$*\" >>\"${0%/*}/asked\"".to_string()),
        ("systemctl", format!("echo {systemd_says}")),
    ] {
        let path = temp.path().join(name);
        write(&path, &format!("#!/bin/sh\n{text}\n"));
        let status = Command::new("chmod")
            .args(["+x", &path.display().to_string()])
            .status()
            .expect("chmod");
        assert!(status.success());
    }
    temp
}

fn asked(place: &TempDir) -> Vec<String> {
    fs::read_to_string(place.path().join("asked"))
        .unwrap_or_default()
        .lines()
        .map(String::from)
        .collect()
}

const SENT: &str = "migrate ALL --shutdown --deadline 4m --as-service";

#[test]
fn only_a_system_that_goes_down_sends_its_domus_away() {
    let unit = read(UNITS[0]);
    let line = unit
        .lines()
        .find_map(|l| l.strip_prefix("ExecStop=/bin/sh -c '"))
        .and_then(|l| l.strip_suffix('\''))
        .expect("ExecStop");
    for (state, sent) in [
        ("stopping", true),
        ("maintenance", true),
        ("running", false),
        ("degraded", false),
        ("starting", false),
        ("offline", false),
        ("", false),
    ] {
        let place = stand_ins(state);
        let folder = place.path().display().to_string();
        let script = line
            .replace("$$", "$")
            .replace("/usr/bin/", &format!("{folder}/"));
        let path = format!("{folder}:{}", std::env::var("PATH").unwrap_or_default());
        let ended = Command::new("/bin/sh")
            .args(["-c", &script])
            .env("PATH", path)
            .env("DEADLINE", "4m")
            .output()
            .expect("sh");
        assert!(ended.status.success(), "{ended:?}");
        assert_eq!(
            asked(&place),
            if sent { vec![SENT] } else { vec![] },
            "{state}"
        );
    }
}

#[test]
fn the_init_script_sends_away_only_at_a_shutdown_and_only_when_it_was_started() {
    let place = stand_ins("");
    let folder = place.path().display().to_string();
    let script = place.path().join("script");
    let text = read(INIT)
        .replace("/usr/bin/", &format!("{folder}/"))
        .replace("/run/", &format!("{folder}/"));
    // As on a host without LSB's functions.
    write(&script, &text.replace("/lib/lsb/", &format!("{folder}/")));
    let run = |action: &str, level: Option<&str>| {
        let mut command = Command::new("/bin/sh");
        command.arg(&script).arg(action).env_remove("RUNLEVEL");
        if let Some(level) = level {
            command.env("RUNLEVEL", level);
        }
        command.output().expect("sh").status.code()
    };
    assert_eq!(
        (run("status", None), run("stop", Some("0")), asked(&place)),
        (Some(3), Some(0), vec![]),
        "it was never started"
    );
    for (level, sent) in [
        (None, false),
        (Some("2"), false),
        (Some("0"), true),
        (Some("6"), true),
        (Some("1"), true),
    ] {
        fs::remove_file(place.path().join("asked")).ok();
        assert_eq!(
            (run("start", None), run("status", None)),
            (Some(0), Some(0))
        );
        assert_eq!(run("stop", level), Some(0));
        assert_eq!(
            asked(&place),
            if sent { vec![SENT] } else { vec![] },
            "{level:?}"
        );
        assert_eq!(run("status", None), Some(3));
    }
    assert_eq!(run("no-such-action", None), Some(2));
}

/// Runs the postrm script of a purge with this state file. `grep_says` replaces grep by a program
/// that fails with this code.
///
/// Returns whether the state file still exists, and the output.
fn purged(record: &[u8], grep_says: Option<u8>) -> (bool, String) {
    let place = stand_ins("");
    let folder = place.path().display().to_string();
    let kept = place.path().join("etc/xen/migrate-status.txt");
    fs::create_dir_all(kept.parent().expect("a folder")).expect("a folder");
    fs::write(&kept, record).expect("the record");
    // There is a second copy of the state file, which must be kept or deleted with the first.
    let copy = place.path().join("var/lib/xen-migrate/migrate-status.txt");
    fs::create_dir_all(copy.parent().expect("a folder")).expect("a folder");
    fs::write(&copy, record).expect("the second copy");
    if let Some(code) = grep_says {
        // fs::copy also copies the permission to execute.
        fs::copy(place.path().join("systemctl"), place.path().join("grep")).expect("a stand-in");
        write(
            &place.path().join("grep"),
            &format!("#!/bin/sh\nexit {code}\n"),
        );
    }
    let mut script = read("debian/xen-drbd.postrm");
    for place in ["/etc/", "/run/", "/var/", "/root/"] {
        script = script.replace(place, &format!("{folder}{place}"));
    }
    let path = format!("{folder}:{}", std::env::var("PATH").unwrap_or_default());
    let ended = Command::new("/bin/sh")
        .args(["-c", &script, "postrm", "purge"])
        .env("PATH", path)
        .output()
        .expect("sh");
    assert!(ended.status.success(), "a purge goes on: {ended:?}");
    assert_eq!(
        copy.parent().is_some_and(Path::exists),
        kept.exists(),
        "{ended:?}"
    );
    (
        kept.exists(),
        String::from_utf8_lossy(&ended.stderr).into_owned(),
    )
}

#[test]
fn a_purge_deletes_only_a_record_that_surely_says_nothing() {
    let none = "# version 1\n\n \t\n# EOF rows=0\n";
    assert_eq!(purged(none.as_bytes(), None), (false, String::new()));
    let row = "web  away  dom0-beta  2026-01-01T00:00:00Z\n";
    for before in ["", " ", "\t", " \t ", "# version 1\n  "] {
        let (kept, said) = purged(format!("{before}{row}# EOF rows=1\n").as_bytes(), None);
        assert!(
            kept && said.contains("says where domUs of this host are"),
            "{before:?}: {said}"
        );
    }
    // A comment must begin at the start of the line. This is an entry that xen-migrate cannot read.
    assert!(purged(format!(" #{row}{none}").as_bytes(), None).0);
    // Bytes that are no letters in any locale, and a file that grep takes for binary.
    assert!(purged(format!("# version 1\n \u{a0}{row}").as_bytes(), None).0);
    assert!(purged(&[none.as_bytes(), b"\xff\n"].concat(), None).0);
    assert!(purged(&[none.as_bytes(), b"\0\n"].concat(), None).0);
    // A truncated file, and one without the entry that its last line counts.
    for text in [
        "",
        "\n",
        "# version 1\n",
        "# version 1\n# EOF rows=1\n",
        "# version 1\n# EOF rows=01\n",
    ] {
        let (kept, said) = purged(text.as_bytes(), None);
        assert!(
            kept && said.contains("cannot be read as a whole"),
            "{text:?}: {said}"
        );
    }
    for code in [2, 127] {
        let (kept, said) = purged(none.as_bytes(), Some(code));
        assert!(
            kept && said.contains("cannot be read as a whole"),
            "grep ends with {code}: {said}"
        );
    }
}

/// symlinks.sh replaces this path with that of its PREFIX, so there must be no other.
#[test]
fn the_programs_of_the_units_are_where_the_package_puts_them() {
    for name in UNITS.iter().chain([&INIT]) {
        let text = read(name);
        let paths: Vec<&str> = text
            .split(['"', '\'', ' ', '=', '\n', ')'])
            .filter(|w| w.contains("bin/") && w.ends_with("xen-migrate"))
            .collect();
        assert!(
            !paths.is_empty() && paths.iter().all(|path| *path == "/usr/bin/xen-migrate"),
            "{name}: {paths:?}"
        );
    }
}

#[test]
fn the_package_has_the_version_of_the_program() {
    let changelog = read("debian/changelog");
    assert!(
        changelog.starts_with(&format!("xen-drbd ({}) ", env!("CARGO_PKG_VERSION"))),
        "{changelog}"
    );
}

fn write(path: &Path, text: &str) {
    fs::create_dir_all(path.parent().expect("a folder")).expect("a folder");
    fs::write(path, text).expect("a file");
}

fn read(name: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(name)).expect(name)
}
