//! `migrate ALL` and `reverse ALL` fail before each of their steps, and the same command completes
//! the job when it is run again.
//!
//! `migration.rs` does this for single migrations. Here it is about the workers, the process that
//! starts them, and the queue.

use super::accidents::{BadResult, walk};
use sim::{Action, Kind, Lab, Phase, When};

const A: &str = "dom0-alpha";
const B: &str = "dom0-beta";
const C: &str = "dom0-gamma";
const DOMUS: [(&str, &str); 2] = [("web", B), ("db", C)];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    /// kill -9 for the process that has the event: the batch, a worker, or migrate2 on a peer.
    Kill,
    /// kill -9 for all xen-drbd processes on alpha.
    KillAll,
    /// Ctrl-C on alpha.
    Stop,
    /// Power failure of alpha.
    PowerHere,
}

const FAULTS: [Fault; 4] = [Fault::Kill, Fault::KillAll, Fault::Stop, Fault::PowerHere];

/// Three hosts; alpha is the home of both domUs.
fn fleet() -> Lab {
    Lab::home_of(3, 512, &DOMUS)
}

fn prepared(verb: &str) -> Lab {
    let lab = fleet();
    if verb == "reverse" {
        let ran = lab.run(A, &["xen-migrate", "migrate", "ALL"]);
        assert_eq!(ran.code, 0, "{}{}", ran.out, ran.err);
    }
    lab
}

fn break_at_every_step(verb: &str) {
    let argv = ["xen-migrate", verb, "ALL"];
    let whole = prepared(verb).run(A, &argv);
    assert_eq!(whole.code, 0, "{}{}", whole.out, whole.err);
    walk(verb, whole.events.clone(), &FAULTS, 400, |event, fault| {
        // Only `Kill` is tried at every event, the others at every third: this test is slow, and
        // `migration.rs` covers the migrations.
        let turn = FAULTS.iter().position(|w| *w == fault).unwrap_or(0) as u64;
        if turn > 0 && event % 3 != turn - 1 {
            return Ok(());
        }
        let lab = prepared(verb);
        let action = match fault {
            Fault::Kill => Action::KillCaller,
            Fault::KillAll => Action::KillTools(A.into()),
            Fault::Stop => Action::Interrupt(A.into()),
            Fault::PowerHere => Action::PowerOff(A.into()),
        };
        lab.inject(When::Event(event, Phase::Before), action);
        let ran = lab.run(A, &argv);
        assert_eq!(lab.planned(), 0, "event {event} never came");
        again(&lab, verb, fault == Fault::PowerHere).map_err(|why| BadResult {
            why: format!("{why}\nfirst: {}{}", ran.out, ran.err),
            journal: lab.journal(),
        })
    });
}

/// Runs the same command up to three times, until it succeeds, and checks the result.
fn again(lab: &Lab, verb: &str, power: bool) -> Result<(), String> {
    if power {
        lab.perform(&Action::Boot(A.into()), None);
    }
    let mut last = None;
    for _round in 0..3 {
        lab.pass(90_000);
        if power {
            // The power failure has ended the domUs on alpha. The boot starts those that are safe
            // to start.
            lab.run(A, &["xen-drbd-auto", "start"]);
        }
        let ran = lab.run(A, &["xen-migrate", verb, "ALL"]);
        let well = ran.code == 0;
        last = Some(ran);
        if well {
            break;
        }
    }
    let text = last
        .as_ref()
        .map(|r| format!("exit {}: {}{}", r.code, r.out, r.err))
        .unwrap_or_default();
    let bad: Vec<String> = lab
        .findings()
        .iter()
        .filter(|f| f.kind != Kind::TwoPrimaries)
        .map(|f| format!("{:?}: {}", f.kind, f.text))
        .collect();
    if !bad.is_empty() {
        return Err(bad.join("; "));
    }
    // After a power failure, or the death of migrate2 on the peer, during a hand-over, a domU may
    // need a manual decision. It must not run twice, and the command must say so.
    let undecided = last
        .as_ref()
        .is_some_and(|r| r.code != 0 && (power || r.code == 5));
    if !undecided && last.as_ref().is_none_or(|r| r.code != 0) {
        return Err(format!("run again it does not complete: {text}"));
    }
    for (domu, peer) in DOMUS {
        let wanted = if verb == "migrate" { peer } else { A };
        let on = lab.runs_on(domu);
        if on.len() > 1 {
            return Err(format!("{domu} runs on {on:?}"));
        }
        if undecided {
            if on.is_empty() && !text.contains(domu) {
                return Err(format!("{domu} runs nowhere, and nobody says so: {text}"));
            }
            continue;
        }
        if on != [wanted] {
            return Err(format!("{domu} runs on {on:?}; {text}"));
        }
        // Without power, alpha did not learn what the peer had done. The peer's state file knows
        // it, and `recover` there completes it.
        let hosts: &[&str] = if power { &[A] } else { &[A, peer] };
        for host in hosts {
            let (two, fencing) = lab.options(host, domu);
            if two || fencing != "dont-care" {
                return Err(format!(
                    "the window of {domu} is not shut on {host}: {two} {fencing}"
                ));
            }
            let record = lab
                .file(host, "/etc/xen/migrate-status.txt")
                .unwrap_or_default();
            let open = |l: &str| {
                ["leaving", "arriving", "returning", "open="]
                    .iter()
                    .any(|w| !l.starts_with('#') && l.contains(w))
            };
            if record.lines().any(|l| l.starts_with(domu) && open(l)) {
                return Err(format!("the record of {host} is not settled: {record}"));
            }
        }
    }
    Ok(())
}

#[test]
fn migrate_all() {
    break_at_every_step("migrate");
}

#[test]
fn reverse_all() {
    break_at_every_step("reverse");
}
