//! Wrong input from outside: files, names, peers, tools. Each must be refused with the right exit
//! code and a useful message, and change nothing: no running domU, no file of the operator, no DRBD
//! role.

use crate::samples::samples;
use proptest::sample::select;
use sim::io_errors::IoErrors;
use sim::{Action, DiskForm, Lab, Quirk, Ran, When};
use std::io;
use xen_drbd::applets;
use xen_drbd::core::config::migrate_tab::MAX_ENTRIES;
use xen_drbd::core::drbd::DrbdVersion;
use xen_drbd::core::protocol;
use xen_drbd::core::report::xen::Toolstack;
use xen_drbd::host::context::Environment;

const A: &str = "dom0-alpha";
const B: &str = "dom0-beta";
const TABLE: &str = "/etc/xen/migrate-tab.txt";
const STATE_FILE: &str = "/etc/xen/migrate-status.txt";

fn pair() -> Lab {
    Lab::pair(DrbdVersion::V84, Toolstack::Xl, DiskForm::Script)
}

/// Every ssh on alpha prints this and exits with this code.
fn ssh_prints(lab: &Lab, code: i32, out: &str, err: &str) {
    let quirk = Quirk::Instead {
        host: A.into(),
        begins: "ssh".into(),
        times: u32::MAX,
        code,
        out: out.into(),
        err: err.into(),
    };
    lab.with(|f| f.quirks.push(quirk));
}

fn migrate(lab: &Lab) -> Ran {
    lab.run(A, &["xen-migrate", "migrate", "web"])
}

/// Runs a command that must be refused and change nothing.
///
/// `says`: texts that the output must contain.
#[track_caller]
fn refused(lab: &Lab, host: &str, argv: &[&str], code: i32, says: &[&str]) -> Ran {
    let unbroken = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
    let before = state_of(lab);
    let ran = lab.run(host, argv);
    let text = format!("{}{}", ran.err, ran.out);
    assert_eq!(ran.code, code, "{argv:?}: {text}\n{}", lab.journal());
    for words in says {
        assert!(
            unbroken(&text).contains(&unbroken(words)),
            "{argv:?} does not say {words:?}:\n{text}"
        );
    }
    assert!(
        text.lines()
            .all(|l| l.chars().all(|c| !c.is_control() || c == '\t')),
        "{argv:?} moves the cursor: {text:?}"
    );
    assert_same(&before, &state_of(lab), &format!("{argv:?}: {text}"));
    assert!(lab.findings().is_empty(), "{argv:?}: {:?}", lab.findings());
    ran
}

/// The state of the hosts as text, without what changes anyway: clock, journal, logs, and the data
/// of running guests.
fn state_of(lab: &Lab) -> Vec<String> {
    let mut fleet = serde_json::to_value(lab.fleet()).expect("a fleet is plain data");
    drop_changing(&mut fleet);
    let mut lines = Vec::new();
    for host in lab.fleet().hosts.keys() {
        for path in [TABLE, STATE_FILE] {
            lines.push(format!("{host}:{path}: {:?}", lab.file(host, path)));
        }
        let record = lab.with(|f| f.host(host).record());
        for (part, value) in record.as_object().into_iter().flatten() {
            let is_cache = ["fleet", "last_primaries", "last_writers"].contains(&part.as_str());
            let empty = ["null", "[]", "{}", r#"{"names":[]}"#, r#"{"disks":{}}"#];
            if !is_cache && !empty.contains(&value.to_string().as_str()) {
                lines.push(format!("{host}: {part} = {value}"));
            }
        }
    }
    flatten("", &fleet, &mut lines);
    // Whatever looks at a host may fill its caches.
    let caches = [
        "/run/xen-migrate/configs/",
        "/run/xen-migrate/boot.json",
        "/run/xen-migrate/boot-record.lock",
        "/run/xen-migrate/host-record.lock",
        "/var/lib/xen-migrate/host.json",
        "/var/lib/xen-migrate/outdated.json",
    ];
    lines.retain(|line| !caches.iter().any(|path| line.contains(path)));
    lines
}

/// One line for each value, so that differences can be shown.
fn flatten(path: &str, value: &serde_json::Value, lines: &mut Vec<String>) {
    match value {
        serde_json::Value::Object(map) => map
            .iter()
            .for_each(|(key, value)| flatten(&format!("{path}/{key}"), value, lines)),
        // The bytes of a file are one value.
        serde_json::Value::Array(list) if !list.iter().all(serde_json::Value::is_number) => {
            list.iter()
                .enumerate()
                .for_each(|(n, value)| flatten(&format!("{path}/{n}"), value, lines));
        }
        other => lines.push(format!("{path} = {other}")),
    }
}

/// Compares two states, and shows the lines that differ.
#[track_caller]
fn assert_same(before: &[String], after: &[String], what: &str) {
    let only = |a: &[String], b: &[String], sign: &str| {
        a.iter()
            .filter(|l| !b.contains(l))
            .map(|l| format!("  {sign} {}\n", l.chars().take(200).collect::<String>()))
            .collect::<String>()
    };
    assert!(
        before == after,
        "{what}\nchanged something:\n{}{}",
        only(before, after, "-"),
        only(after, before, "+")
    );
}

fn drop_changing(value: &mut serde_json::Value) {
    const MOVES: [&str; 13] = [
        "clock",
        "events",
        "journal",
        "syslog",
        "random_state",
        "next_pid",
        "ran",
        "beat",
        "acknowledged",
        "data",
        "quirks",
        // How many writes a host has issued, and where the runs of them on a disk end.
        "issued",
        "end",
    ];
    match value {
        serde_json::Value::Object(map) => {
            map.retain(|key, _| !MOVES.contains(&key.as_str()));
            map.values_mut().for_each(drop_changing);
        }
        serde_json::Value::Array(list) => list.iter_mut().for_each(drop_changing),
        _ => {}
    }
}

#[test]
fn the_picture_stands_still_while_time_passes_and_sees_every_change() {
    let lab = pair();
    let before = state_of(&lab);
    lab.pass(60_000);
    assert_same(&before, &state_of(&lab), "");
    for change in [
        |lab: &Lab| lab.put(A, TABLE, "web dom0-gamma\n"),
        |lab: &Lab| lab.perform(&Action::GuestEnds("web".into(), 'c'), None),
        |lab: &Lab| lab.with(|f| f.host_mut(B).memory += 1),
        |lab: &Lab| lab.perform(&Action::Cut(A.into(), B.into(), None), None),
        |lab: &Lab| assert_eq!(lab.run(A, &["xl", "pause", "web"]).code, 0),
        |lab: &Lab| {
            assert_eq!(
                lab.run(
                    B,
                    &["drbdadm", "net-options", "--allow-two-primaries=yes", "web"]
                )
                .code,
                0
            )
        },
    ] {
        let lab = pair();
        let before = state_of(&lab);
        change(&lab);
        assert_ne!(state_of(&lab), before);
    }
}

// The table.

#[test]
fn a_table_or_state_file_above_the_limit_is_refused_with_the_limit() {
    let entries = |rest: &str| -> String {
        (0..=MAX_ENTRIES)
            .map(|n| format!("guest-{n} {rest}\n"))
            .collect()
    };
    for (path, text) in [
        (TABLE, entries("dom0-beta")),
        (STATE_FILE, entries("away dom0-beta 2026-01-01T00:00:00Z")),
    ] {
        let lab = pair();
        lab.put(A, path, &text);
        let says = [path, "the limit is 2000"];
        refused(&lab, A, &["xen-migrate", "status"], 2, &says);
        refused(&lab, A, &["xen-migrate", "migrate", "web"], 2, &says);
    }
}

#[test]
fn a_full_state_file_is_read_and_does_not_grow() {
    let lab = pair();
    let text: String = (0..MAX_ENTRIES)
        .map(|n| format!("guest-{n} away dom0-beta 2026-01-01T00:00:00Z\n"))
        .collect();
    lab.put(A, STATE_FILE, &text);
    let ran = migrate(&lab);
    assert!(
        ran.code != 0 && ran.err.contains("limit is 2000"),
        "{}",
        ran.err
    );
    assert_eq!(lab.file(A, STATE_FILE), Some(text));
    assert_eq!(lab.runs_on("web"), [A]);
}

#[test]
fn faults_of_the_table_are_told_with_line_and_column_all_at_once() {
    for (row, place, says) in [
        ("mail", ":3:5:", "there is no second column"),
        ("-mail dom0-beta", ":3:1:", "-mail"),
        ("ma;il dom0-beta", ":3:1:", "ma;il"),
        ("$(reboot) dom0-beta", ":3:1:", "$(reboot)"),
        ("mail dom0-beta;id", ":3:6:", "dom0-beta;id"),
        ("mail -oProxyCommand=id", ":3:6:", "-oProxyCommand=id"),
        ("mail dom0-beta,,dom0-gamma", ":3:16:", "host name"),
        ("mail dom0-beta,dom0-beta", ":3:16:", "twice"),
        ("mail # dom0-beta", ":3:5:", "there is no second column"),
        ("ALL dom0-beta", ":3:1:", "ALL"),
        ("1000 dom0-beta", ":3:1:", "1000"),
        ("mail dom0-beta --live\x1b[2J", ":3:16:", "control"),
    ] {
        let lab = pair();
        let text = format!("# a comment\nweb dom0-beta --live\n{row}\n");
        lab.put(A, TABLE, &text);
        refused(
            &lab,
            A,
            &["xen-migrate", "status"],
            2,
            &[&format!("{TABLE}{place}"), says, "^"],
        );
        // The other entry still works, with a warning about the wrong one.
        let ran = migrate(&lab);
        assert_eq!(ran.code, 0, "{row}: {}", ran.err);
        assert!(
            ran.err
                .contains("/etc/xen/migrate-tab.txt has errors in other entries"),
            "{row}: {}",
            ran.err
        );
        let ran = lab.run(A, &["xen-migrate", "status", "web"]);
        assert_eq!(ran.code, 0, "its own row has none: {}", ran.err);
        assert_eq!(
            lab.file(A, TABLE).as_deref(),
            Some(text.as_str()),
            "the operator's table was written"
        );
    }
}

#[test]
fn a_row_with_a_fault_is_never_acted_on() {
    let lab = pair();
    lab.put(A, TABLE, "web dom0-beta;id --live\n");
    refused(
        &lab,
        A,
        &["xen-migrate", "migrate", "web"],
        2,
        &[":1:5:", "The entry of web has an error"],
    );
    lab.put(A, TABLE, "web dom0-beta --live\nweb dom0-gamma --live\n");
    refused(
        &lab,
        A,
        &["xen-migrate", "migrate", "web"],
        2,
        &[
            ":1:1:",
            ":2:1:",
            "web has another entry on line 2",
            "one entry for each domU",
        ],
    );
    refused(
        &lab,
        A,
        &["xen-migrate", "status"],
        2,
        &["web has another entry"],
    );
}

#[test]
fn options_that_the_toolstack_would_misunderstand_are_faults() {
    for (options, says) in [
        ("--life", "--life"),
        ("-l", "-l"),
        ("web2", "web2"),
        ("-s", "-s"),
        ("-C relative.cfg", "relative.cfg"),
        ("--live; id", "--live;"),
        ("-s 'ssh -p 22'", "cannot be passed to xl migrate"),
    ] {
        let lab = pair();
        lab.put(A, TABLE, &format!("web dom0-beta {options}\n"));
        let ran = refused(
            &lab,
            A,
            &["xen-migrate", "migrate", "web"],
            2,
            &[says, "/etc/xen/migrate-tab.txt:1:"],
        );
        // The message shows the line, with a mark below the wrong word.
        assert!(
            ran.err
                .contains(&format!("web dom0-beta {options}\n              ")),
            "{}",
            ran.err
        );
        assert_eq!(lab.runs_on("web"), [A]);
    }
}

#[test]
fn a_table_that_is_missing_empty_or_unreadable() {
    let lab = pair();
    lab.with(|f| f.host_mut(A).files.remove(TABLE));
    refused(
        &lab,
        A,
        &["xen-migrate", "migrate", "web"],
        2,
        &[
            "There is no /etc/xen/migrate-tab.txt",
            "xen-migrate init --write",
        ],
    );
    refused(
        &lab,
        A,
        &["xen-migrate", "status"],
        0,
        &["No /etc/xen/migrate-tab.txt"],
    );
    lab.put(A, TABLE, "");
    refused(
        &lab,
        A,
        &["xen-migrate", "migrate", "web"],
        2,
        &[
            "web has no entry in /etc/xen/migrate-tab.txt",
            "If its home is here: xen-migrate init --write",
        ],
    );
    // Follow the advice.
    lab.put(A, TABLE, "web  dom0-beta  --live");
    assert_eq!(migrate(&lab).code, 0);

    let lab = pair();
    let errors = IoErrors::on(&lab);
    errors.unreadable(TABLE, io::ErrorKind::PermissionDenied);
    refused(
        &lab,
        A,
        &["xen-migrate", "migrate", "web"],
        2,
        &[TABLE, "permission denied"],
    );
    refused(
        &lab,
        A,
        &["xen-migrate", "status"],
        2,
        &[TABLE, "permission denied"],
    );
}

// Names and domUs.

#[test]
fn names_that_no_domu_can_have_are_refused_at_the_door() {
    let long = "x".repeat(300);
    for name in [
        "-x",
        "--help-me",
        "a;b",
        "$(id)",
        "`id`",
        "a b",
        "a\nb",
        "..",
        "../web",
        "/etc/passwd",
        "1000",
        "",
        "wéb",
        "a*",
        &long,
    ] {
        for verb in ["migrate", "reverse"] {
            refused(&pair(), A, &["xen-migrate", verb, name], 2, &[]);
        }
    }
    for host in ["-oProxyCommand=id", "a;b", "", "root@dom0-beta", "a b"] {
        refused(&pair(), A, &["xen-migrate", "ping", host], 2, &[]);
        refused(&pair(), A, &["xen-migrate", "setup", host], 2, &[]);
    }
}

#[test]
fn a_domu_that_cannot_go() {
    let lab = pair();
    refused(
        &lab,
        A,
        &["xen-migrate", "migrate", "nobody"],
        2,
        &["domU 'nobody' not found."],
    );
    refused(
        &lab,
        A,
        &["xen-migrate", "status", "nobody"],
        2,
        &["domU 'nobody' not found"],
    );

    lab.put(A, TABLE, "web dom0-beta --live\nnobody dom0-beta\n");
    refused(
        &lab,
        A,
        &["xen-migrate", "migrate", "nobody"],
        3,
        &[
            "nobody is not running on dom0-alpha",
            "See: xen-migrate where nobody",
        ],
    );

    // The advice for a paused domU is correct.
    assert_eq!(lab.run(A, &["xl", "pause", "web"]).code, 0);
    refused(
        &lab,
        A,
        &["xen-migrate", "migrate", "web"],
        3,
        &[
            "web is paused",
            "If it was not paused on purpose: xl unpause web",
        ],
    );
    assert_eq!(lab.run(A, &["xl", "unpause", "web"]).code, 0);
    assert_eq!(migrate(&lab).code, 0);

    let lab = pair();
    lab.perform(&Action::GuestEnds("web".into(), 'c'), None);
    refused(
        &lab,
        A,
        &["xen-migrate", "migrate", "web"],
        3,
        &["web is crashed"],
    );

    // After a shutdown there is no domain.
    let lab = pair();
    lab.perform(&Action::GuestEnds("web".into(), '-'), None);
    lab.pass(5_000);
    refused(
        &lab,
        A,
        &["xen-migrate", "migrate", "web"],
        3,
        &["web is not running on dom0-alpha"],
    );
}

#[test]
fn a_domu_that_is_there_already() {
    // xen-migrate has migrated it.
    let lab = pair();
    assert_eq!(migrate(&lab).code, 0);
    refused(
        &lab,
        A,
        &["xen-migrate", "migrate", "web"],
        0,
        &["web is already running on dom0-beta."],
    );
    // An operator has moved it.
    let lab = pair();
    assert_eq!(lab.run(A, &["xl", "destroy", "web"]).code, 0);
    assert_eq!(lab.run(B, &["xl", "create", "/etc/xen/web.cfg"]).code, 0);
    refused(
        &lab,
        A,
        &["xen-migrate", "migrate", "web"],
        0,
        &["web is already running on dom0-beta."],
    );
    // The peer runs another domU of the same name, which does not use our disk.
    let lab = pair();
    lab.put(
        B,
        "/etc/xen/other.cfg",
        "name=\"web\"\nmemory=128\nkernel=\"/k\"\ntype=\"pvh\"\n",
    );
    assert_eq!(lab.run(B, &["xl", "create", "/etc/xen/other.cfg"]).code, 0);
    let ran = migrate(&lab);
    assert_eq!(ran.code, 3, "{}", ran.err);
    assert!(
        ran.err
            .contains("dom0-beta has a domU web already (running)\n    Rename or stop"),
        "{}",
        ran.err
    );
    assert_eq!((lab.domains(A).len(), lab.domains(B).len()), (1, 1));
}

// The peer.

#[test]
fn a_peer_that_is_ourselves() {
    for name in ["dom0-alpha", "dom0-alpha.example.org", "DOM0-ALPHA"] {
        let lab = pair();
        lab.put(A, TABLE, &format!("web {name} --live\n"));
        let before = state_of(&lab);
        let ran = migrate(&lab);
        assert!([3, 4].contains(&ran.code), "{name}: {}", ran.err);
        assert_eq!(lab.runs_on("web"), [A], "{name}: {}", ran.err);
        assert_same(&before, &state_of(&lab), &ran.err);
        assert!(
            ran.err
                .contains("is this host\n    Name another host in /etc/xen/migrate-tab.txt."),
            "{name}: {}",
            ran.err
        );
    }
    // An address is refused as a host name, whichever host has it.
    let lab = pair();
    lab.put(A, TABLE, "web 192.0.2.1 --live\n");
    refused(
        &lab,
        A,
        &["xen-migrate", "migrate", "web"],
        2,
        &["192.0.2.1 is an address"],
    );
    refused(
        &pair(),
        A,
        &["xen-migrate", "setup", "dom0-alpha"],
        2,
        &["is this host"],
    );
}

#[test]
fn a_peer_that_does_not_let_us_in() {
    let cases = [
        (
            255,
            "No ED25519 host key is known for dom0-beta and you have requested strict checking.\nHost key verification failed.\n",
            "ssh root@dom0-beta",
        ),
        (
            255,
            "@@@@@@@@\n@    WARNING: REMOTE HOST IDENTIFICATION HAS CHANGED!     @\nHost key verification failed.\n",
            "ssh root@dom0-beta",
        ),
        (
            255,
            "@@@@\n@         WARNING: UNPROTECTED PRIVATE KEY FILE!          @\nPermissions 0644 for '/root/.ssh/xen-migrate-dom0-alpha' are too open.\nroot@dom0-beta: Permission denied (publickey).\n",
            "chmod 600 /root/.ssh/xen-migrate-dom0-alpha",
        ),
        (
            255,
            "root@dom0-beta: Permission denied (publickey).\n",
            "xen-migrate setup dom0-beta",
        ),
        (
            255,
            "ssh: Could not resolve hostname dom0-beta: Name or service not known\n",
            "Add dom0-beta to DNS or /etc/hosts",
        ),
        (
            255,
            "ssh: connect to host dom0-beta port 22: Connection refused\n",
            "Check the link to dom0-beta, and its sshd: ssh root@dom0-beta",
        ),
    ];
    for (code, err, advice) in cases {
        for verb in [
            &["xen-migrate", "migrate", "web"][..],
            &["xen-migrate", "ping", "dom0-beta"],
        ] {
            let lab = pair();
            ssh_prints(&lab, code, "", err);
            let ran = refused(&lab, A, verb, 4, &[advice]);
            assert!(
                ran.err.contains("cannot connect to dom0-beta:")
                    || ran
                        .err
                        .contains("dom0-beta is unreachable (Name or service not known)"),
                "{}",
                ran.err
            );
        }
    }
}

#[test]
fn a_peer_that_answers_something_else() {
    for (code, out, err, says) in [
        (0, "Welcome to dom0-beta!\n", "", "Welcome to dom0-beta!"),
        (0, "xen-migrate/1 {\"pong\":{}}\n", "", "dom0-beta"),
        (0, "xen-migrate/1 not json\n", "", "dom0-beta"),
        (0, "", "", "dom0-beta"),
        (
            0,
            "xen-migrate/1 {\"ended\":0}\nxen-migrate/1 {\"ended\":0}\n",
            "",
            "dom0-beta",
        ),
        (
            1,
            "\u{1b}[2J\u{1b}]0;owned\u{7}\n",
            "\u{1b}[31mboo\u{7}\n",
            "dom0-beta",
        ),
        (
            127,
            "",
            "sh: 1: /usr/local/bin/xen-migrate: not found\n",
            "not found",
        ),
    ] {
        for verb in [
            &["xen-migrate", "migrate", "web"][..],
            &["xen-migrate", "ping", "dom0-beta"],
            &["xen-migrate", "recover", "web"],
        ] {
            let lab = pair();
            ssh_prints(&lab, code, out, err);
            // `recover` does not know then whether the peer has something left to clean up.
            let exit = if verb[1] == "recover" { 5 } else { 4 };
            refused(&lab, A, verb, exit, &[says]);
        }
    }
}

/// Commands that ask many peers report a wrong answer on one line, and show everything else.
#[test]
fn one_of_many_that_answers_something_else() {
    let survey = |lab: &Lab| {
        let asked = "xen-migrate/1 from=dom0-alpha survey web";
        let argv = ["xen-migrate", "migrate2", "--peer", "dom0-alpha"];
        ask(lab, B, Some(asked), "192.0.2.1", &argv).out
    };
    let lab = pair();
    let good = survey(&lab);
    assert!(good.starts_with("xen-migrate/1 {\"survey\""), "{good}");
    let lies = [
        "Welcome to dom0-beta!\n".to_string(),
        "xen-migrate/1 {\"survey\":{}}\n".to_string(),
        good[..good.len() / 2].to_string(),
        format!("{good}{good}"),
        good.replace("\"host\":\"dom0-beta\"", "\"host\":\"dom0-gamma\""),
        good.replace("\"host\":\"dom0-beta\"", "\"host\":\"dom0-alpha\""),
        good.replace("\"host\":\"dom0-beta\"", "\"host\":\"-oProxyCommand=id\""),
        "xen-migrate/1 {\"refused\":\"\\u001b[2Jboo\"}\n".to_string(),
    ];
    for out in lies {
        let lab = pair();
        ssh_prints(&lab, 0, &out, "");
        refused(
            &lab,
            A,
            &["xen-migrate", "where", "web"],
            0,
            &["web: running on dom0-alpha", "dom0-beta: "],
        );
        refused(
            &lab,
            A,
            &["xen-migrate", "status", "ALL", "--fleet"],
            4,
            &["web", "dom0-beta: "],
        );
        let ran = lab.run(A, &["xen-migrate", "check"]);
        assert!(
            [3, 4].contains(&ran.code) && ran.out.contains("ERROR"),
            "{out}: {}{}",
            ran.err,
            ran.out
        );
        refused(&lab, A, &["xen-migrate", "check"], ran.code, &["dom0-beta"]);
    }
    // Control characters in messages of a peer are replaced.
    let lab = pair();
    let out = good.replace("\"unseen\":[]", "\"unseen\":[\"\\u001b[2Jboo\"]");
    assert_ne!(out, good);
    ssh_prints(&lab, 0, &out, "");
    refused(
        &lab,
        A,
        &["xen-migrate", "status", "ALL", "--fleet"],
        0,
        &["dom0-beta: ?[2Jboo"],
    );
}

/// `failover --reason` replaces what cannot be seen, but not what contradicts it.
#[test]
fn a_failover_that_may_not_be_touches_nothing() {
    let verb = |domu: &'static str, reason: &'static str| {
        ["xen-migrate", "failover", domu, "--reason", reason]
    };
    let lab = pair();
    lab.run(A, &["xen-migrate", "migrate", "web"]);
    for (domu, reason) in [
        ("a;b", "x"),
        ("ALL", "x"),
        ("web", ""),
        ("web", " "),
        ("web", "two\nlines"),
        ("nobody", "x"),
    ] {
        refused(&lab, A, &verb(domu, reason), 2, &[]);
    }
    refused(
        &lab,
        A,
        &verb("web", "I think so"),
        3,
        &[
            "dom0-beta is up, and web is running there",
            "no changes made",
        ],
    );
    lab.run(B, &["xl", "pause", "web"]);
    refused(
        &lab,
        A,
        &verb("web", "I think so"),
        3,
        &["web is paused there"],
    );
    // There is no usable config.
    let lab = pair();
    lab.run(A, &["xen-migrate", "migrate", "web"]);
    lab.perform(&Action::PowerOff(B.into()), None);
    lab.pass(60_000);
    for path in ["/etc/xen/web.cfg", "/etc/xen/drbd-auto/web.cfg"] {
        lab.put(A, path, "name = 'web\n");
    }
    refused(&lab, A, &verb("web", "it burns"), 2, &["web.cfg"]);
    for path in ["/etc/xen/web.cfg", "/etc/xen/drbd-auto/web.cfg"] {
        lab.put(A, path, "name = 'web'\nmemory = 512\n");
    }
    refused(
        &lab,
        A,
        &verb("web", "it burns"),
        3,
        &["no disk is on DRBD"],
    );
}

/// A newer version refuses the request, and explains it on standard error.
#[test]
fn a_peer_of_another_version() {
    let lab = pair();
    let why = "the request speaks xen-migrate/1, this xen-migrate speaks xen-migrate/2: install the same version on both Dom0s";
    ssh_prints(
        &lab,
        3,
        &format!("xen-migrate/2 {{\"refused\":\"{why}\"}}\n"),
        &format!("xen-migrate migrate2: refused: {why}\n"),
    );
    for verb in [
        &["xen-migrate", "migrate", "web"][..],
        &["xen-migrate", "ping", "dom0-beta"],
    ] {
        let ran = refused(
            &lab,
            A,
            verb,
            4,
            &["unsupported version of xen-drbd (protocol 2); upgrade dom0-alpha"],
        );
        assert!(
            !ran.err.contains("is the forced command of our key"),
            "{}",
            ran.err
        );
    }
}

#[test]
fn a_chatty_login_shell_is_told_before_it_breaks_the_memory_stream() {
    let lab = pair();
    let answer = lab.run(A, &["xen-migrate", "ping", "dom0-beta"]);
    assert_eq!(answer.code, 0, "{}", answer.err);
    // The real answer, after a greeting of the login shell.
    let pong = "xen-migrate/1 {\"pong\":{\"fqdn\":\"dom0-beta.example.org\",\"host\":\"dom0-beta\",\"version\":\"0.1.0\",\"you\":\"dom0-alpha\"}}";
    ssh_prints(&lab, 0, &format!("You have new mail.\n{pong}\n"), "");
    refused(
        &lab,
        A,
        &["xen-migrate", "ping", "dom0-beta"],
        4,
        &["You have new mail.", "/root/.bashrc"],
    );
}

#[test]
fn what_setup_says_can_be_done_and_works() {
    let lab = pair();
    for host in [A, B] {
        lab.with(|f| {
            let files = &mut f.host_mut(host).files;
            for file in [
                "authorized_keys",
                &format!("xen-migrate-{host}"),
                &format!("xen-migrate-{host}.pub"),
            ] {
                files.remove(&format!("/root/.ssh/{file}"));
            }
        });
    }
    refused(
        &lab,
        A,
        &["xen-migrate", "ping", "dom0-beta"],
        4,
        &["xen-migrate setup ALL --install"],
    );
    for (host, peer) in [(A, B), (B, A)] {
        let ran = lab.run(host, &["xen-migrate", "setup", peer]);
        let line = ran
            .out
            .lines()
            .find(|l| l.contains("command="))
            .expect("the line")
            .to_string();
        let before = lab
            .file(peer, "/root/.ssh/authorized_keys")
            .unwrap_or_default();
        lab.put(
            peer,
            "/root/.ssh/authorized_keys",
            &format!("{before}{line}\n"),
        );
        let ping = lab.run(host, &["xen-migrate", "ping", peer]);
        assert_eq!(ping.code, 0, "{}", ping.err);
        // `setup` can be repeated.
        let again = lab.run(host, &["xen-migrate", "setup", peer]);
        assert_eq!(again.code, 0, "{}{}", again.out, again.err);
    }
    assert_eq!(migrate(&lab).code, 0);
    assert_eq!(lab.run(A, &["xen-migrate", "reverse", "web"]).code, 0);
}

// Requests from the peer.

/// Runs migrate2 on a host as sshd does, for a request from this address.
fn ask(lab: &Lab, host: &str, request: Option<&str>, from: &str, argv: &[&str]) -> Ran {
    let environment = Environment {
        ssh_original_command: request.map(str::to_string),
        ssh_connection: Some(format!("{from} 40022 192.0.2.2 22")),
        ..Environment::default()
    };
    lab.set_applets(move |system, argv, _| applets::run(system, system, argv, &environment));
    let ran = lab.run(host, argv);
    lab.set_applets(|system, argv, environment| applets::run(system, system, argv, environment));
    ran
}

#[test]
fn hostile_requests_change_nothing() {
    let pieces = [
        "xen-migrate/1",
        "xen-migrate/2",
        "from=dom0-alpha",
        "from=dom0-gamma",
        "from=",
        "ping",
        "look",
        "do",
        "send",
        "settle",
        "receive",
        "web",
        "-x",
        "open=web",
        "close=web",
        "expect=web",
        "expect=web@dom0-gamma",
        "primary=web",
        "secondary=web",
        "connect=web",
        "destroy-incoming=1",
        "destroy=1",
        "adopt=1",
        "unpause=1",
        "end-receiving",
        "arrived",
        "release",
        "xl",
        "destroy",
        "create",
        "migrate-receive",
        "migrate-receive;id",
        "-t",
        "-e",
        ";",
        "$(id)",
        "`id`",
        "|",
        "&&",
        "||",
        ">",
        "\n",
        "\0",
        "'",
        "\"",
        "--",
        "ALL",
        "../x",
        "é",
        "%s",
        "~",
        "*",
        "\t",
        "=",
        "--live",
        "-C",
        "/etc/passwd",
        "sh",
        "-c",
        "\u{1b}[2J",
    ];
    let start = select(vec![
        "xen-migrate/1 ",
        "xen-migrate/1 from=dom0-alpha ",
        "xen-migrate/1 from=dom0-gamma do web ",
        "xen-migrate/1 from=dom0-alpha look ",
        "xl ",
        "",
    ]);
    let word = (select(pieces.to_vec()), select(vec!["", " ", " ", "  "]));
    // The address of alpha, a foreign one, the one of beta, and two that are invalid.
    let address = select(vec![
        "192.0.2.1",
        "198.51.100.7",
        "192.0.2.2",
        "nonsense",
        "fe80::1%eth0",
    ]);
    let argv = select(vec![
        &["migrate2"][..],
        &["xen-migrate", "migrate2"],
        &["xen-migrate", "migrate2", "--peer", "dom0-alpha"],
    ]);
    let mut requests = samples((start, proptest::collection::vec(word, 1..=6), address, argv));
    let lab = pair();
    let before = state_of(&lab);
    // A valid request is answered, so refusals below are not caused by the setup.
    assert_eq!(
        ask(
            &lab,
            B,
            Some("xen-migrate/1 from=dom0-alpha look web"),
            "192.0.2.1",
            &["migrate2"]
        )
        .code,
        0
    );
    let (mut asked, mut understood) = (0, 0);
    while asked < 4_000 {
        let (start, words, address, argv) = requests.next().unwrap();
        let mut text = start.to_string();
        text.extend(words.into_iter().flat_map(|(word, gap)| [word, gap]));
        let parsed = protocol::parse(Some(&text));
        // Skip valid requests that alpha is allowed to make.
        if let Ok(request) = &parsed
            && (request.from.is_none() || address == "192.0.2.1")
            && !matches!(
                request.kind,
                protocol::RequestKind::Ping | protocol::RequestKind::View { .. }
            )
            && request
                .from
                .as_ref()
                .is_none_or(|f| f.as_str() == "dom0-alpha")
        {
            continue;
        }
        asked += 1;
        understood += usize::from(parsed.is_ok());
        // With `--peer dom0-alpha` the request comes from alpha, whatever the address is.
        if argv.len() == 4
            && let Ok(request) = &parsed
            && request
                .from
                .as_ref()
                .is_none_or(|f| f.as_str() == "dom0-alpha")
        {
            continue;
        }
        let ran = ask(&lab, B, Some(&text), address, argv);
        let harmless = matches!(&parsed, Ok(r) if matches!(r.kind, protocol::RequestKind::Ping | protocol::RequestKind::View { .. }));
        assert!(
            ran.code == 3 || (ran.code == 0 && harmless),
            "{text:?} from {address}: exit {} {}{}",
            ran.code,
            ran.out,
            ran.err
        );
        assert!(
            !ran.err
                .chars()
                .chain(ran.out.chars())
                .any(|c| c.is_control() && c != '\n'),
            "{text:?}: {:?}",
            ran.err
        );
        assert!(
            ran.code == 0 || ran.err.contains("refused"),
            "{text:?}: {}",
            ran.err
        );
        if asked % 50 == 0 {
            assert_same(
                &before,
                &state_of(&lab),
                &format!("after {text:?} from {address}"),
            );
        }
    }
    assert_same(&before, &state_of(&lab), "");
    assert!(lab.findings().is_empty());
    assert!(understood > 20, "the generator never hits: {understood}");
    // Refusals are logged.
    assert!(
        lab.syslog(B)
            .iter()
            .filter(|l| l.contains("refused"))
            .count()
            > asked / 2
    );
}

#[test]
fn nearly_right_requests_are_refused_one_by_one() {
    let lab = pair();
    for (from, request) in [
        ("192.0.2.1", None),
        ("192.0.2.1", Some("")),
        ("192.0.2.1", Some("bash -i")),
        ("192.0.2.1", Some("scp -t /etc/xen")),
        ("192.0.2.1", Some("xen-migrate/1 from=dom0-beta ping")),
        ("192.0.2.1", Some("xen-migrate/1 from=dom0-gamma look web")),
        ("198.51.100.7", Some("xen-migrate/1 from=dom0-alpha ping")),
        ("192.0.2.1", Some("xen-migrate/1 ping")),
        // No migration of web to this host was announced.
        (
            "192.0.2.1",
            Some("xen-migrate/1 from=dom0-alpha do web open=web"),
        ),
        (
            "192.0.2.1",
            Some("xen-migrate/1 from=dom0-alpha do web primary=web"),
        ),
        (
            "192.0.2.1",
            Some("xen-migrate/1 from=dom0-alpha do web secondary=web"),
        ),
        (
            "192.0.2.1",
            Some("xen-migrate/1 from=dom0-alpha do web connect=web"),
        ),
        (
            "192.0.2.1",
            Some("xen-migrate/1 from=dom0-alpha do web adopt=1"),
        ),
        (
            "192.0.2.1",
            Some("xen-migrate/1 from=dom0-alpha do web unpause=1"),
        ),
        (
            "192.0.2.1",
            Some("xen-migrate/1 from=dom0-alpha do web destroy-incoming=1"),
        ),
        (
            "192.0.2.1",
            Some("xen-migrate/1 from=dom0-alpha do web arrived"),
        ),
        (
            "192.0.2.1",
            Some("xen-migrate/1 from=dom0-alpha do web release"),
        ),
        (
            "192.0.2.1",
            Some("xen-migrate/1 from=dom0-alpha do web end-receiving"),
        ),
        (
            "192.0.2.1",
            Some("xen-migrate/1 from=dom0-alpha settle web"),
        ),
        (
            "192.0.2.1",
            Some("xen-migrate/1 from=dom0-alpha send web --live"),
        ),
        (
            "192.0.2.1",
            Some("xen-migrate/1 from=dom0-alpha receive web dom0-beta xl migrate-receive"),
        ),
    ] {
        let before = state_of(&lab);
        let ran = ask(&lab, B, request, from, &["migrate2"]);
        assert_eq!(ran.code, 3, "{request:?}: {}{}", ran.out, ran.err);
        assert!(ran.err.contains("refused: "), "{request:?}: {}", ran.err);
        assert_same(&before, &state_of(&lab), &format!("{request:?}"));
    }
}

/// A peer may request a domU only if the table lists it for this domU, and only for itself.
#[test]
fn only_a_partner_can_have_a_domu_sent_and_only_with_harmless_options() {
    for request in [
        "xen-migrate/1 from=dom0-beta send web -s evil",
        "xen-migrate/1 from=dom0-beta send web -C /tmp/evil.cfg",
        "xen-migrate/1 from=dom0-beta send web -p",
        "xen-migrate/1 from=dom0-beta send web dom0-gamma",
        "xen-migrate/1 from=dom0-beta send mail --live",
        "xen-migrate/1 from=dom0-beta send Domain-0",
    ] {
        let lab = pair();
        let before = state_of(&lab);
        let ran = ask(&lab, A, Some(request), "192.0.2.2", &["migrate2"]);
        assert_eq!(ran.code, 3, "{request:?}: {}{}", ran.out, ran.err);
        assert_same(
            &before,
            &state_of(&lab),
            &format!("{request:?}: {}", ran.err),
        );
    }
}

// The state file.

const GOOD: &str = "# Where the domUs of this Dom0 went. Written by xen-migrate; look with `xen-migrate status ALL`.\n\
                    # version 1\n\
                    mail                     away      dom0-beta            2026-01-01T00:00:00Z open=mail home=dom0-alpha\n\
                    # EOF rows=1\n";

#[test]
fn a_record_that_is_cut_off_anywhere_permits_nothing() {
    let lab = pair();
    let whole = GOOD.trim_end().len();
    for at in 0..whole {
        lab.put(A, STATE_FILE, &GOOD[..at]);
        for argv in [
            &["xen-migrate", "migrate", "web"][..],
            &["xen-migrate", "recover"],
            &["xen-migrate", "status"],
        ] {
            refused(
                &lab,
                A,
                argv,
                2,
                &[
                    &format!("{STATE_FILE}:"),
                    "No changes made",
                    "Correct the file",
                    "xen-migrate status --fleet",
                ],
            );
        }
    }
    lab.put(A, STATE_FILE, &GOOD[..whole]);
    assert_eq!(migrate(&lab).code, 0, "a missing last newline is no fault");
}

#[test]
fn a_record_that_means_nothing_certain() {
    for (text, place, says) in [
        ("", ":1:1:", "the record is empty"),
        ("\n\n", ":1:1:", "the record is empty"),
        (
            "# version 2\nweb away dom0-beta 2026-01-01T00:00:00Z\n# EOF rows=1\n",
            ":1:3:",
            "newer xen-migrate",
        ),
        (
            "# version 1\nweb asleep dom0-beta 2026-01-01T00:00:00Z\n# EOF rows=1\n",
            ":2:1:",
            "asleep",
        ),
        (
            "# version 1\nweb away dom0-beta yesterday\n# EOF rows=1\n",
            ":2:1:",
            "yesterday",
        ),
        (
            "# version 1\nweb away dom0-beta 2026-01-01T00:00:00Z\nweb away dom0-beta 2026-01-01T00:00:00Z\n# EOF rows=2\n",
            ":3:1:",
            "twice",
        ),
        (
            "# version 1\nweb away $(id) 2026-01-01T00:00:00Z\n# EOF rows=1\n",
            ":2:1:",
            "$(id)",
        ),
        (
            "# version 1\nweb away dom0-beta 2026-01-01T00:00:00Z shut=web\n# EOF rows=1\n",
            ":2:1:",
            "shut=web",
        ),
        ("# version 1\n# EOF rows=1\n", ":2:", "cut off"),
        ("\u{1b}[2J\n", ":1:", "No changes made"),
    ] {
        let lab = pair();
        lab.put(A, STATE_FILE, text);
        refused(
            &lab,
            A,
            &["xen-migrate", "migrate", "web"],
            2,
            &[&format!("{STATE_FILE}{place}"), says, "No changes made"],
        );
        refused(&lab, A, &["xen-migrate", "status"], 2, &[says]);
        // The peer does not continue without this host.
        lab.put(B, TABLE, "web dom0-alpha --live\n");
        let ran = lab.run(B, &["xen-migrate", "reverse", "web"]);
        assert_ne!(ran.code, 0, "{}", ran.out);
        assert_eq!(lab.file(A, STATE_FILE).as_deref(), Some(text));
        // Follow the advice: find the domUs, then remove the file.
        lab.with(|f| f.host_mut(A).files.remove(STATE_FILE));
        assert_eq!(lab.run(A, &["xen-migrate", "status", "ALL"]).code, 0);
        assert_eq!(migrate(&lab).code, 0);
    }
}

#[test]
fn a_faulty_record_at_the_peer_stops_it_here_before_anything_moves() {
    let lab = pair();
    lab.put(B, STATE_FILE, "# version 2\n# EOF rows=0\n");
    let before = state_of(&lab);
    let ran = migrate(&lab);
    assert!([3, 4].contains(&ran.code), "{}", ran.err);
    assert!(
        ran.err.contains("newer xen-migrate") && ran.err.contains("dom0-beta"),
        "{}",
        ran.err
    );
    assert_same(&before, &state_of(&lab), "");
}

#[test]
fn a_record_that_cannot_be_written_stops_it_before_anything_moves() {
    for (kind, says) in [
        (io::ErrorKind::ReadOnlyFilesystem, "read-only"),
        (io::ErrorKind::StorageFull, "no storage space"),
    ] {
        for host in [A, B] {
            let lab = pair();
            let errors = IoErrors::on(&lab);
            errors.unwritable(host, STATE_FILE, kind, 0);
            let ran = migrate(&lab);
            let text = format!("{}{}", ran.err, ran.out);
            assert_eq!(ran.code, 1, "{host} {kind}: {text}");
            assert!(
                text.contains(STATE_FILE) && text.to_lowercase().contains(says),
                "{host} {kind}: {text}"
            );
            assert_eq!(lab.runs_on("web"), [A]);
            assert_eq!(
                (lab.options(A, "web").0, lab.options(B, "web").0),
                (false, false),
                "the window was opened: {text}"
            );
            assert!(lab.findings().is_empty());
            // With free space again, `recover` completes the migration, and the next one works.
            errors.mend();
            let recover = lab.run(A, &["xen-migrate", "recover", "web"]);
            assert_eq!(
                recover.code, 0,
                "{host} {kind}: {}{}",
                recover.err, recover.out
            );
            let ran = migrate(&lab);
            assert_eq!(ran.code, 0, "{host} {kind}: {}", ran.err);
        }
    }
}

/// The disk becomes full after this number of writes of the state file.
#[test]
fn a_record_that_cannot_be_written_any_more_loses_nothing() {
    the_disk_fills_up(A);
}

#[test]
fn a_peers_record_that_cannot_be_written_any_more_loses_nothing() {
    the_disk_fills_up(B);
}

fn the_disk_fills_up(host: &str) {
    for after in 1..6 {
        let lab = pair();
        let errors = IoErrors::on(&lab);
        errors.unwritable(host, STATE_FILE, io::ErrorKind::StorageFull, after);
        let ran = migrate(&lab);
        if ran.code == 0 {
            assert!(after > 1, "it is written twice at least");
            continue;
        }
        let text = format!("{}{}", ran.err, ran.out);
        assert!(
            [1, 5].contains(&ran.code),
            "{host} {after}: {} {text}",
            ran.code
        );
        assert!(text.contains(STATE_FILE), "{host} {after}: {text}");
        assert!(
            text.contains("xen-migrate recover web"),
            "{host} {after}: no advice: {text}"
        );
        assert_eq!(lab.runs_on("web").len(), 1, "{host} {after}");
        // While the disk is still full, `recover` must not make it worse.
        lab.run(A, &["xen-migrate", "recover", "web"]);
        assert_eq!(lab.runs_on("web").len(), 1, "{host} {after}");
        errors.mend();
        let recover = lab.run(A, &["xen-migrate", "recover", "web"]);
        assert_eq!(
            recover.code, 0,
            "{host} {after}: {}{}",
            recover.err, recover.out
        );
        let place = lab.runs_on("web");
        for end in [A, B] {
            assert_eq!(
                lab.options(end, "web"),
                (false, "dont-care".to_string()),
                "{host} {after}: {end}"
            );
            let record = lab.file(end, STATE_FILE).unwrap_or_default();
            assert!(
                !["leaving", "arriving", "open="]
                    .iter()
                    .any(|w| record.lines().any(|l| !l.starts_with('#') && l.contains(w))),
                "{host} {after}: {text}\nrecover: {}{}\n{end}: {record}",
                recover.err,
                recover.out
            );
        }
        let verb = if place == [A] { "migrate" } else { "reverse" };
        let next = lab.run(A, &["xen-migrate", verb, "web"]);
        assert_eq!(next.code, 0, "{host} {after}: {}", next.err);
        assert!(lab.findings().is_empty(), "{:?}", lab.findings());
    }
}

#[test]
fn locks_that_cannot_be_made() {
    let lab = pair();
    let errors = IoErrors::on(&lab);
    errors.no_locks(A, io::ErrorKind::StorageFull);
    refused(
        &lab,
        A,
        &["xen-migrate", "migrate", "web"],
        1,
        &["cannot lock web: no storage space", "No changes made."],
    );
}

// The tools.

fn let_fail(lab: &Lab, host: &str, begins: &str, code: i32, err: &str) {
    lab.with(|f| f.quirks.push(fails(host, begins, code, err)));
}

/// Every program on this host whose command line begins with these words fails.
fn fails(host: &str, begins: &str, code: i32, err: &str) -> Quirk {
    Quirk::Instead {
        host: host.into(),
        begins: begins.into(),
        times: u32::MAX,
        code,
        out: String::new(),
        err: err.into(),
    }
}

const NO_HYPERVISOR: &str = "xencall: error: Could not obtain handle on privileged command interface: No such file or directory\n\
                             libxl: error: libxl.c:102:libxl_ctx_alloc: cannot open libxc handle: No such file or directory\n\
                             cannot init xl context\n";
const NO_MODULE: &str = "modprobe: ERROR: could not insert 'drbd': Unknown symbol in module, or unknown parameter (see dmesg)\n\
                         Failed to modprobe drbd (No such file or directory)\n";
const BROKEN_CONF: &str = "drbd.d/web.res:3: Parse error: 'protocol | device | disk' expected,\n\tbut got 'devise' (TK 281)\n";

#[test]
fn tools_that_are_missing_or_broken_at_this_end() {
    type Break = fn(&Lab, &str);
    let breaks: [(&str, Break, &str); 6] = [
        (
            "no xl",
            |lab, host| lab.with(|f| f.host_mut(host).xl = None),
            "xl",
        ),
        (
            "no hypervisor",
            |lab, host| let_fail(lab, host, "xl", 1, NO_HYPERVISOR),
            "handle on privileged",
        ),
        (
            "no module",
            |lab, host| {
                // As drbd-utils 9.22 do without the module: they take their own interface version
                // for 8.4, and no resource is up.
                IoErrors::on(lab).unreadable("/proc/drbd", io::ErrorKind::NotFound);
                let_fail(lab, host, "drbdsetup", 20, NO_MODULE);
            },
            "DRBD",
        ),
        (
            "broken drbd.conf",
            |lab, host| let_fail(lab, host, "drbdadm dump-xml", 10, BROKEN_CONF),
            "drbd.d/web.res:3",
        ),
        (
            "no drbd.conf",
            |lab, host| {
                let_fail(
                    lab,
                    host,
                    "drbdadm",
                    10,
                    "Can not open '/etc/drbd.conf': No such file or directory\n",
                )
            },
            "drbd.conf",
        ),
        (
            "xl hangs",
            |lab, host| {
                lab.with(|f| {
                    f.quirks.push(Quirk::Hangs {
                        host: host.into(),
                        begins: "xl".into(),
                        times: u32::MAX,
                    })
                })
            },
            "no answer within",
        ),
    ];
    for (name, spoil, says) in breaks {
        // On this host.
        let lab = pair();
        spoil(&lab, A);
        let before = state_of(&lab);
        let ran = migrate(&lab);
        assert!(
            [1, 3].contains(&ran.code),
            "{name} here: exit {} {}",
            ran.code,
            ran.err
        );
        assert!(
            ran.err.contains(says) && ran.err.to_lowercase().contains("no changes made"),
            "{name} here: {}",
            ran.err
        );
        assert_same(
            &before,
            &state_of(&lab),
            &format!("{name} here: {}", ran.err),
        );
        // `status` shows what can be seen, and names what cannot.
        let status = lab.run(A, &["xen-migrate", "status"]);
        assert!(
            format!("{}{}", status.err, status.out).contains(says),
            "{name}: {}{}",
            status.err,
            status.out
        );
        assert_same(&before, &state_of(&lab), "");

        // On the peer.
        let lab = pair();
        spoil(&lab, B);
        let before = state_of(&lab);
        let ran = migrate(&lab);
        assert!(
            [3, 4].contains(&ran.code),
            "{name} there: exit {} {}",
            ran.code,
            ran.err
        );
        assert!(
            ran.err.contains(says) && ran.err.contains(B),
            "{name} there: {}",
            ran.err
        );
        assert_same(
            &before,
            &state_of(&lab),
            &format!("{name} there: {}", ran.err),
        );
        assert_eq!(lab.runs_on("web"), [A]);
    }
}

/// The tools fail after the memory was copied, when both hosts are checked again.
#[test]
fn tools_that_break_while_it_flies_leave_a_record_that_recover_settles() {
    for (begins, err) in [
        ("xl", NO_HYPERVISOR),
        ("drbdsetup", NO_MODULE),
        ("drbdadm dump-xml", BROKEN_CONF),
    ] {
        for host in [A, B] {
            let lab = pair();
            let quirk = fails(host, begins, 1, err);
            lab.inject(
                When::Stage("web".into(), sim::Stage::Destroyed),
                Action::Arm(quirk.clone()),
            );
            let ran = migrate(&lab);
            assert_eq!(lab.planned(), 0);
            if (begins, host) == ("drbdadm dump-xml", A) {
                assert_eq!(ran.code, 0, "drbd.conf is read only once: {}", ran.err);
                continue;
            }
            assert!(
                [1, 5].contains(&ran.code),
                "{begins} on {host}: exit {}: {}{}",
                ran.code,
                ran.err,
                ran.out
            );
            assert_eq!(lab.runs_on("web"), [B]);
            let text = format!("{}{}", ran.err, ran.out);
            assert!(
                text.contains("xen-migrate recover web"),
                "{begins} on {host}: no advice: {text}"
            );
            lab.perform(&Action::Disarm(quirk), None);
            let recover = lab.run(A, &["xen-migrate", "recover", "web"]);
            assert_eq!(
                recover.code, 0,
                "{begins} on {host}: {}{}",
                recover.err, recover.out
            );
            assert_eq!(lab.run(A, &["xen-migrate", "reverse", "web"]).code, 0);
            assert!(
                lab.findings().is_empty(),
                "{begins} on {host}: {:?}",
                lab.findings()
            );
        }
    }
}

/// The check after a migration back fails. The migration has changed something, so the message must
/// not say "no changes made".
#[test]
fn a_look_that_fails_after_a_reverse_does_not_say_that_nothing_was_touched() {
    let lab = pair();
    assert_eq!(migrate(&lab).code, 0);
    let quirk = fails(A, "xl", 1, NO_HYPERVISOR);
    lab.inject(
        When::Stage("web".into(), sim::Stage::Destroyed),
        Action::Arm(quirk.clone()),
    );
    let ran = lab.run(A, &["xen-migrate", "reverse", "web"]);
    assert_eq!(lab.planned(), 0);
    assert_eq!(ran.code, 5, "{}{}", ran.err, ran.out);
    assert!(
        ran.err.contains(": xen-migrate recover web") && !ran.err.contains("o changes made"),
        "{}",
        ran.err
    );
    lab.perform(&Action::Disarm(quirk), None);
    for end in [B, A] {
        lab.run(end, &["xen-migrate", "recover", "web"]);
    }
    assert_eq!(lab.runs_on("web"), [A]);
    assert!(lab.findings().is_empty(), "{:?}", lab.findings());
}
