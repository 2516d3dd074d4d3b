//! A failure before each step of a migration, and `recover` afterwards. The domU must never run
//! twice, never be lost without a message, and never run on old data, and dual-primary mode must be
//! off at the end.
//!
//! The events of a complete run are counted first. Then the same run is repeated with each of six
//! failures before each event. Nothing happens between two events, so a failure after an event need
//! not be tried.

use super::accidents::{BadResult, walk};
use sim::{Action, DiskForm, Kind, Lab, Phase, Quirk, Ran, When};
use xen_drbd::core::drbd::{DrbdVersion, Role};
use xen_drbd::core::report::xen::Toolstack;

const A: &str = "dom0-alpha";
const B: &str = "dom0-beta";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    /// kill -9 for the process that has the event, on either host.
    Kill,
    /// Power failure of the host on which the command runs.
    PowerHere,
    /// Power failure of the other host.
    PowerThere,
    /// The link is cut for a minute.
    Cut,
    /// The same for DRBD only.
    CutDrbd,
    /// The same for ssh only.
    CutSsh,
}

const FAULTS: [Fault; 6] = [
    Fault::Kill,
    Fault::PowerHere,
    Fault::PowerThere,
    Fault::Cut,
    Fault::CutDrbd,
    Fault::CutSsh,
];

/// The command that fails. It runs on alpha, web's home.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verb {
    Migrate,
    Reverse,
    /// The guest is busy, and has to be slowed.
    MigrateSlowed,
    ReverseSlowed,
}

/// The cap that the operator has given a busy guest.
const OWN_CAP: u32 = 80;

impl Verb {
    fn argv(self) -> &'static [&'static str] {
        match self {
            Verb::Migrate => &["xen-migrate", "migrate", "web"],
            Verb::Reverse => &["xen-migrate", "reverse", "web"],
            Verb::MigrateSlowed => &["xen-migrate", "migrate", "web", "--max-pause", "1s"],
            Verb::ReverseSlowed => &["xen-migrate", "reverse", "web", "--max-pause", "1s"],
        }
    }

    fn slows(self) -> bool {
        matches!(self, Verb::MigrateSlowed | Verb::ReverseSlowed)
    }
}

/// The hosts as they are when the command begins.
fn prepared(version: DrbdVersion, toolstack: Toolstack, form: DiskForm, verb: Verb) -> Lab {
    let lab = Lab::pair(version, toolstack, form);
    if verb.slows() {
        lab.run(
            A,
            &[
                "xl",
                "sched-credit2",
                "-d",
                "web",
                "-c",
                &OWN_CAP.to_string(),
            ],
        );
    }
    if matches!(verb, Verb::Reverse | Verb::ReverseSlowed) {
        let ran = lab.run(A, &["xen-migrate", "migrate", "web"]);
        assert_eq!(ran.code, 0, "{}{}", ran.out, ran.err);
    }
    if verb.slows() {
        lab.perform(&Action::Arm(Quirk::Rewrites("web".into(), 199, 800)), None);
    }
    lab
}

fn break_at_every_step(version: DrbdVersion, toolstack: Toolstack, form: DiskForm, verb: Verb) {
    let whole = prepared(version, toolstack, form, verb).run(A, verb.argv());
    assert_eq!(whole.code, 0, "{}{}", whole.out, whole.err);
    assert_eq!(
        whole.err.contains("Slowing web"),
        verb.slows(),
        "{}",
        whole.err
    );
    assert!(
        whole.events.end - whole.events.start > 40,
        "only {:?} events: is anything counted?",
        whole.events
    );

    walk(
        &format!("{verb:?}"),
        whole.events.clone(),
        &FAULTS,
        200,
        |event, fault| {
            let lab = prepared(version, toolstack, form, verb);
            let action = match fault {
                Fault::Kill => Action::KillCaller,
                Fault::PowerHere => Action::PowerOff(A.into()),
                Fault::PowerThere => Action::PowerOff(B.into()),
                Fault::Cut => Action::Cut(A.into(), B.into(), Some(60_000)),
                Fault::CutDrbd => Action::CutDrbd(A.into(), B.into(), Some(60_000)),
                Fault::CutSsh => Action::CutSsh(A.into(), B.into(), Some(60_000)),
            };
            lab.inject(When::Event(event, Phase::Before), action);
            let ran = lab.run(A, verb.argv());
            assert_eq!(lab.planned(), 0, "event {event} never came");
            let power = matches!(fault, Fault::PowerHere | Fault::PowerThere);
            let own_cap = if verb.slows() { OWN_CAP } else { 0 };
            recover_and_check(&lab, ran, power, own_cap).map_err(|why| BadResult {
                why,
                journal: lab.journal(),
            })
        },
    );
}

/// Does what an operator does after a failure: boots the hosts, waits for the links, and runs
/// `recover` on both until it succeeds or asks for a decision. Then checks the result.
fn recover_and_check(lab: &Lab, ran: Ran, power: bool, own_cap: u32) -> Result<(), String> {
    let mut answers = vec![ran];
    for host in [A, B] {
        if !lab.fleet().host(host).powered {
            lab.perform(&Action::Boot(host.into()), None);
        }
    }
    lab.pass(90_000);
    let mut last = [1, 1];
    for _round in 0..3 {
        for (n, host) in [A, B].into_iter().enumerate() {
            let again = lab.run(host, &["xen-migrate", "recover"]);
            last[n] = again.code;
            answers.push(again);
        }
        if last == [0, 0] {
            break;
        }
        lab.pass(90_000);
    }

    // In no case may the domU run twice.
    let worst: Vec<String> = lab
        .findings()
        .iter()
        .filter(|f| matches!(f.kind, Kind::TwoRun))
        .map(|f| f.text.clone())
        .collect();
    if !worst.is_empty() {
        return Err(worst.join("; "));
    }
    let caps = lab.caps("web");
    if caps.iter().any(|cap| *cap != own_cap) {
        return Err(format!("a cap is left: {caps:?}"));
    }
    // If the link is cut while both hosts are Primary, DRBD 8.4 begins a new data generation on
    // each. No program can prevent that. Either `recover` reports it with the commands, or it
    // resolves it because one side has no changes, and then all the checks below must hold.
    let split = lab.findings().iter().any(|f| f.kind == Kind::SplitBrain);
    if split {
        let text = answers.iter().any(|r| {
            r.code != 0 && r.err.contains("split brain") && r.err.contains("the data to keep")
        });
        let discard = "run drbdadm connect --discard-my-data web";
        let resolved = last == [0, 0] && lab.journal().contains(discard);
        match lab.runs_on("web").len() {
            1 if resolved => {}
            1 if text => return Ok(()),
            1 => return Err("a split brain, and nobody says what to do about it".to_string()),
            n => return Err(format!("a split brain, and it runs on {n} hosts")),
        }
    }

    // After a kill during dual-primary mode, both hosts stay Primary until `recover` runs.
    let bad: Vec<String> = lab
        .findings()
        .iter()
        .filter(|f| !matches!(f.kind, Kind::TwoPrimaries | Kind::SplitBrain))
        .map(|f| format!("{:?}: {}", f.kind, f.text))
        .collect();
    if !bad.is_empty() {
        return Err(bad.join("; "));
    }
    let refs: Vec<&Ran> = answers.iter().collect();
    if let Err(lost) = lab.not_lost("web", &refs) {
        // If the domU's host lost power before anything was migrated, the domU is just stopped, and
        // status must say so.
        let status = lab.run(A, &["xen-migrate", "status", "web", "--json"]);
        let honest = status.out.contains("stopped on dom0-")
            || status.out.replace(' ', "").contains("\"state\":\"absent\"");
        return if power && honest && lab.runs_on("web").is_empty() {
            Ok(())
        } else {
            Err(format!("{lost}; {}", status.out))
        };
    }
    let runs_on = lab.runs_on("web");
    if last != [0, 0] && !last.contains(&5) {
        let text = answers
            .last()
            .map(|r| format!("{}{}", r.out, r.err))
            .unwrap_or_default();
        return Err(format!(
            "recover ends with {last:?} although everything works again; last: {text}"
        ));
    }
    if runs_on.is_empty() {
        return Ok(());
    }

    // The domU runs once, so everything else must be in order.
    for host in [A, B] {
        let names: Vec<String> = lab
            .domains(host)
            .into_iter()
            .map(|(name, _)| name)
            .filter(|n| n.contains("web"))
            .collect();
        let expected: &[String] = if runs_on[0] == host {
            &["web".to_string()]
        } else {
            &[]
        };
        if names != expected {
            return Err(format!("left on {host}: {names:?}"));
        }
        let role = if runs_on[0] == host {
            Role::Primary
        } else {
            Role::Secondary
        };
        if lab.role(host, "web") != role {
            return Err(format!(
                "{host} is {} and it runs on {}",
                lab.role(host, "web"),
                runs_on[0]
            ));
        }
        let (two, fencing) = lab.options(host, "web");
        if two || fencing != "dont-care" {
            return Err(format!(
                "the window is not shut on {host}: two_primaries={two} fencing={fencing}"
            ));
        }
        let record = lab
            .file(host, "/etc/xen/migrate-status.txt")
            .unwrap_or_default();
        if record.lines().any(|l| {
            ["leaving", "arriving", "returning", "open="]
                .iter()
                .any(|w| !l.starts_with('#') && l.contains(w))
        }) {
            return Err(format!("the record of {host} is not settled: {record}"));
        }
    }
    if lab.disk_states(&runs_on[0], "web").iter().any(|s| *s != 4) {
        return Err("its disk is dead".into());
    }
    // The state file on web's home says where it runs.
    let record = lab
        .file(A, "/etc/xen/migrate-status.txt")
        .unwrap_or_default();
    let away = record
        .lines()
        .any(|l| l.starts_with("web") && l.contains("away"));
    if away != (runs_on[0] == B) {
        return Err(format!(
            "it runs on {}, and the record at home says: {record}",
            runs_on[0]
        ));
    }
    // The next migration works.
    let status = lab.run(A, &["xen-migrate", "status", "--exit-code"]);
    if status.code != 0 {
        return Err(format!(
            "status is not content: {}{}",
            status.out, status.err
        ));
    }
    let verb = if away { "reverse" } else { "migrate" };
    let next = lab.run(A, &["xen-migrate", verb, "web"]);
    if next.code != 0 {
        return Err(format!("the next {verb} fails: {}{}", next.out, next.err));
    }
    Ok(())
}

#[test]
fn migrate_drbd_8_4_script_disk() {
    break_at_every_step(
        DrbdVersion::V84,
        Toolstack::Xl,
        DiskForm::Script,
        Verb::Migrate,
    );
}

#[test]
fn migrate_drbd_8_4_phy_disk() {
    break_at_every_step(
        DrbdVersion::V84,
        Toolstack::Xl,
        DiskForm::Phy,
        Verb::Migrate,
    );
}

#[test]
fn migrate_drbd_9_script_disk() {
    break_at_every_step(
        DrbdVersion::V9,
        Toolstack::Xl,
        DiskForm::Script,
        Verb::Migrate,
    );
}

#[test]
fn migrate_drbd_9_phy_disk() {
    break_at_every_step(DrbdVersion::V9, Toolstack::Xl, DiskForm::Phy, Verb::Migrate);
}

#[test]
fn reverse_drbd_8_4_script_disk() {
    break_at_every_step(
        DrbdVersion::V84,
        Toolstack::Xl,
        DiskForm::Script,
        Verb::Reverse,
    );
}

#[test]
fn reverse_drbd_9_phy_disk() {
    break_at_every_step(DrbdVersion::V9, Toolstack::Xl, DiskForm::Phy, Verb::Reverse);
}

#[test]
fn reverse_drbd_8_4_phy_disk() {
    break_at_every_step(
        DrbdVersion::V84,
        Toolstack::Xl,
        DiskForm::Phy,
        Verb::Reverse,
    );
}

#[test]
fn slowed_migrate_drbd_8_4_script_disk() {
    break_at_every_step(
        DrbdVersion::V84,
        Toolstack::Xl,
        DiskForm::Script,
        Verb::MigrateSlowed,
    );
}

#[test]
fn slowed_reverse_drbd_9_phy_disk() {
    break_at_every_step(
        DrbdVersion::V9,
        Toolstack::Xl,
        DiskForm::Phy,
        Verb::ReverseSlowed,
    );
}

#[test]
fn migrate_xm_drbd_8_4_script_disk() {
    break_at_every_step(
        DrbdVersion::V84,
        Toolstack::Xm,
        DiskForm::Script,
        Verb::Migrate,
    );
}

#[test]
fn migrate_xm_drbd_8_4_phy_disk() {
    break_at_every_step(
        DrbdVersion::V84,
        Toolstack::Xm,
        DiskForm::Phy,
        Verb::Migrate,
    );
}

#[test]
fn reverse_xm_drbd_8_4_script_disk() {
    break_at_every_step(
        DrbdVersion::V84,
        Toolstack::Xm,
        DiskForm::Script,
        Verb::Reverse,
    );
}
