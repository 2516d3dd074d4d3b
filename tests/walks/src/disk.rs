//! Each command of `disk` is killed, or a host loses its power, around each of its steps. `status`
//! then names the command, and typing it again finishes the job.

use super::accidents::{BadResult, walk};
use sim::script::{perform, set_up};
use sim::{Action, Lab, Phase, Ran, When};
use std::collections::BTreeSet;

const A: &str = "dom0-alpha";
const B: &str = "dom0-beta";
const C: &str = "dom0-gamma";

const ACCEPT_THE_DATA: &str = "drbdadm primary --force web; drbdadm secondary web";

#[derive(Debug, Clone, Copy)]
enum Fault {
    /// kill -9 for the process that has the event.
    Kill,
    Power(&'static str),
}

const FAULTS: [Fault; 4] = [
    Fault::Kill,
    Fault::Power(A),
    Fault::Power(B),
    Fault::Power(C),
];

struct Work {
    /// Lines of a scenario.
    before: &'static [&'static str],
    command: &'static str,
    /// The line of `disk` in the end.
    listed: &'static str,
}

impl Work {
    fn fleet(&self, drbd: &str) -> Lab {
        let fleet = format!(
            "pair {drbd} xl script
             host {C} {drbd} xl
             resource other 9 {A},{C}
             guarded web
             file {A} /root/db.img: raw data
             introduce
             storage
             new-utils {B}"
        );
        let lab = set_up(&fleet).unwrap();
        for line in self.before {
            perform(&lab, line).unwrap();
        }
        lab
    }

    fn run(&self, lab: &Lab) -> Ran {
        xen_migrate(lab, A, &format!("disk {} --yes", self.command))
    }

    fn break_at_every_step(&self) {
        for drbd in ["8.4", "9"] {
            let lab = self.fleet(drbd);
            let whole = self.run(&lab);
            assert_eq!(whole.code, 0, "{}{}", whole.out, whole.err);
            let what = format!("{} on DRBD {drbd}", self.command);
            walk(
                &what,
                events_around_steps(&lab, &whole),
                &FAULTS,
                50,
                |event, fault| {
                    let lab = self.fleet(drbd);
                    let action = match fault {
                        Fault::Kill => Action::KillCaller,
                        Fault::Power(host) => Action::PowerOff(host.into()),
                    };
                    lab.inject(When::Event(event, Phase::Before), action);
                    let first = self.run(&lab);
                    assert_eq!(lab.planned(), 0, "event {event} never came");
                    self.finish(&lab, drbd, fault).map_err(|why| BadResult {
                        why,
                        journal: format!("{}{}", first.err, lab.journal()),
                    })
                },
            );
        }
    }

    fn finish(&self, lab: &Lab, drbd: &str, fault: Fault) -> Result<(), String> {
        if let Fault::Power(host) = fault {
            lab.wait(60_000);
            lab.perform(&Action::Boot(host.into()), None);
        }
        lab.wait(30_000);
        if self.check_is_done(lab).is_err() {
            let has_begun = ["run lvcreate", "run lvextend", "run lvrename"]
                .iter()
                .any(|step| lab.journal().contains(step));
            let names_it = |host| {
                xen_migrate(lab, host, "status")
                    .err
                    .contains("xen-migrate disk")
            };
            if has_begun && ![A, B, C].into_iter().any(names_it) {
                return Err("status does not name the command".to_string());
            }
            let mut again = self.run(lab);
            // No new job begins from a disk that is only Consistent after its host's boot.
            if !has_begun
                && matches!(fault, Fault::Power(A))
                && again.err.contains("No other host has an UpToDate copy")
            {
                return Ok(());
            }
            // On DRBD 9 the new copy of such a disk is no better, until a person accepts the data.
            let is_rebuild_on_9 = drbd == "9" && self.command.starts_with("rebuild");
            if is_rebuild_on_9
                && matches!(fault, Fault::Power(A))
                && again.err.contains(ACCEPT_THE_DATA)
            {
                for command in ACCEPT_THE_DATA.split("; ") {
                    succeeded(lab.run(A, &Vec::from_iter(command.split(' '))))?;
                }
                again = self.run(lab);
            }
            succeeded(again)?;
            self.check_is_done(lab)?;
        }
        if self.before.is_empty() && !matches!(fault, Fault::Power(A)) && lab.runs_on("web") != [A]
        {
            return Err("web has not kept running".to_string());
        }
        succeeded(xen_migrate(lab, A, "start web"))?;
        match lab.findings().first() {
            Some(finding) => Err(finding.text.clone()),
            None => Ok(()),
        }
    }

    fn check_is_done(&self, lab: &Lab) -> Result<(), String> {
        let list = xen_migrate(lab, A, "disk").out;
        let words = Vec::from_iter(list.split_whitespace()).join(" ");
        if words.contains(self.listed)
            && !words.contains("not finished")
            && !words.contains("-new-")
        {
            Ok(())
        } else {
            Err(words)
        }
    }
}

/// The events that change something, and the one after each. The many others only look.
fn events_around_steps(lab: &Lab, whole: &Ran) -> BTreeSet<u64> {
    let looks = [
        "lock ",
        "run ssh ",
        "run xl ",
        "run xm ",
        "run vgs ",
        "run lvs ",
        "run lvm ",
        "run drbdadm -c - ",
        "run ip ",
        "run stat ",
        "run xen-cpuid ",
        "run drbdsetup show",
        "run drbdsetup events2",
        "run drbdadm dump-xml",
        "run drbdadm get-gi",
        "run drbdmeta --verbose",
        "write /run/xen-migrate/configs/",
        "sleep ",
    ];
    let journal = lab.journal();
    let mut events = BTreeSet::new();
    for event in whole.events.clone() {
        let line = journal
            .lines()
            .find(|line| line.contains(&format!(" #{event} ")) && line.contains("] "));
        let (_, what) = line.unwrap().split_once("] ").unwrap();
        if !looks.iter().any(|look| what.starts_with(look)) {
            events.extend([event, event + 1]);
        }
    }
    events.remove(&whole.events.end);
    events
}

fn xen_migrate(lab: &Lab, host: &str, words: &str) -> Ran {
    lab.run(
        host,
        &Vec::from_iter(["xen-migrate"].into_iter().chain(words.split(' '))),
    )
}

fn succeeded(ran: Ran) -> Result<(), String> {
    if ran.code == 0 { Ok(()) } else { Err(ran.err) }
}

#[test]
fn add() {
    let work = Work {
        before: &[],
        command: "add db --size 1G --on dom0-alpha,dom0-beta",
        listed: "db - 1G dom0-alpha,dom0-beta ok",
    };
    work.break_at_every_step();
}

#[test]
fn add_from_an_image() {
    let work = Work {
        before: &[],
        command: "add db --size 1G --image /root/db.img --on dom0-alpha,dom0-beta",
        listed: "db - 1G dom0-alpha,dom0-beta ok",
    };
    work.break_at_every_step();
}

// Each 256 MiB are a step on each host, so the disk grows only a little.
#[test]
fn grow() {
    let work = Work {
        before: &[],
        command: "grow web --size 11G",
        listed: "web web 11G dom0-alpha,dom0-beta ok",
    };
    work.break_at_every_step();
}

#[test]
fn grow_of_a_stopped_domu() {
    let work = Work {
        before: &["dom0-alpha$ xen-migrate stop web"],
        command: "grow web --size 11G",
        listed: "web web 11G dom0-alpha,dom0-beta ok",
    };
    work.break_at_every_step();
}

#[test]
fn move_to_another_host() {
    let work = Work {
        before: &[],
        command: "move web --from dom0-beta --to dom0-gamma",
        listed: "web web 10G dom0-alpha,dom0-gamma ok",
    };
    work.break_at_every_step();
}

#[test]
fn rebuild() {
    let work = Work {
        before: &["replace disk dom0-beta web"],
        command: "rebuild web --on dom0-beta",
        listed: "web web 10G dom0-alpha,dom0-beta ok",
    };
    work.break_at_every_step();
}
