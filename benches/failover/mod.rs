//! Compares `failover ALL` with a shell loop of `drbdadm primary --force` and `xl create`.
//!
//! The time is the simulator's, so every run and every build gives the same figures. README.md
//! lists what each program costs.

mod unattended;

use crate::table::{Limit, Row};
use sim::system::START_TIME;
use sim::{Action, Lab, Millis};
use std::{env, thread};
use xen_drbd::core::drbd::DrbdVersion;

const DEAD: &str = "dom0-alpha";
const SURVIVOR: &str = "dom0-beta";

/// How many times as long as the loop it may take, beside the probes.
const MOST: f64 = 1.25;

/// `failover ALL` probes the dead host, and then the failover of the first domU does.
const PROBES: f64 = 2.0;

/// The seconds that the limit of a small failover has above the goal, for the checks that it makes only once.
const CHECKS: f64 = 3.0;

/// The processors of a simulated host, unless a row says otherwise.
const CPUS: u32 = 4;

#[derive(Clone, Copy)]
struct Case {
    guests: u32,
    drbd: DrbdVersion,
    cpus: u32,
}

pub fn rows() -> Vec<Row> {
    let mut rows = Vec::from(unattended::GUESTS.map(unattended::row));
    if !env::var("XEN_DRBD_BENCH_CASE").is_ok_and(|case| case == "unattended") {
        rows.extend(typed_rows());
    }
    rows
}

fn typed_rows() -> Vec<Row> {
    let mut cases = Vec::new();
    for (drbd, name) in [(DrbdVersion::V84, "8.4"), (DrbdVersion::V9, "9")] {
        for guests in [4, 40, 100] {
            let cpus = CPUS;
            let case = Case { guests, drbd, cpus };
            let mut limit = typed_goal();
            if guests == 4 {
                limit = Limit::AtMostPlus(MOST, PROBES * probe() + CHECKS).with_goal(limit);
            }
            cases.push((case, format!("DRBD {name}"), limit));
        }
    }
    for (cpus, name) in [(2, "2 CPUs"), (1, "1 CPU")] {
        let case = Case {
            guests: 40,
            drbd: DrbdVersion::V84,
            cpus,
        };
        cases.push((case, name.to_string(), Limit::None));
    }
    // Simulated time does not depend on the load, so the cases need not take turns.
    thread::scope(|scope| {
        let mut threads = Vec::new();
        for (case, name, limit) in cases {
            threads.push(scope.spawn(move || case.rows(&name, limit)));
        }
        threads.push(scope.spawn(fleet_rows));
        let ended = threads.into_iter().map(|it| it.join().expect("its rows"));
        ended.flatten().collect()
    })
}

impl Case {
    fn rows(self, name: &str, limit: Limit) -> Vec<Row> {
        let (all_run, whole) = self.failover();
        let blind = self.blind_loop();
        let row = |end: &str, ours| Row {
            what: format!("failover of {}, {name}, {end}", self.guests),
            ours,
            other: blind,
            unit: "s",
            beside: "a loop of drbdadm and xl create",
            limit: limit.clone(),
        };
        vec![row("until all run", all_run), row("whole time", whole)]
    }

    /// The hosts, a minute after the one with the guests has lost its power.
    fn after_the_death(self) -> Lab {
        let lab = Lab::pair_with_guests(self.drbd, self.guests);
        lab.with(|fleet| fleet.host_mut(SURVIVOR).cpus = self.cpus);
        lose_the_home(&lab);
        lab
    }

    fn names(self) -> Vec<String> {
        (1..=self.guests).map(Lab::guest_name).collect()
    }

    /// The seconds until the last `xl create` has ended, and until the command has.
    fn failover(self) -> (f64, f64) {
        let lab = self.after_the_death();
        let begin = lab.clock();
        let command = format!("xen-migrate failover ALL --host {DEAD} --reason burnt --yes");
        run(&lab, &command);
        let last = last_creation(&lab, &self.names());
        (seconds(last - begin), seconds(lab.clock() - begin))
    }

    fn blind_loop(self) -> f64 {
        let lab = self.after_the_death();
        // Our `block-drbd` would refuse. That of drbd-utils checks nothing.
        lab.use_old_script(SURVIVOR);
        let begin = lab.clock();
        for name in self.names() {
            run(&lab, &format!("drbdadm primary --force {name}"));
            run(&lab, &format!("xl create /etc/xen/{name}.cfg"));
        }
        seconds(lab.clock() - begin)
    }
}

fn typed_goal() -> Limit {
    Limit::AtMostPlus(MOST, PROBES * probe())
}

/// The seconds until one ssh has given up on the dead host.
fn probe() -> f64 {
    let lab = Lab::pair_with_guests(DrbdVersion::V84, 1);
    lose_the_home(&lab);
    let begin = lab.clock();
    lab.pass(START_TIME);
    assert_eq!(lab.run(SURVIVOR, &["ssh", DEAD, "true"]).code, 255);
    seconds(lab.clock() - begin)
}

fn lose_the_home(lab: &Lab) {
    lab.perform(&Action::PowerOff(DEAD.to_string()), None);
    lab.pass(60_000);
    lab.run_side_by_side();
}

/// When the last `xl create` ended. These guests must have started, in this order and unharmed.
fn last_creation(lab: &Lab, names: &[String]) -> Millis {
    let created = lab.created_on(SURVIVOR);
    let order: Vec<String> = created.iter().map(|(_, name)| name.clone()).collect();
    assert_eq!(order, names);
    assert_eq!(lab.findings(), []);
    created.last().expect("a guest").0
}

/// The death of one of 20 hosts with 200 guests, whose ten guests have ten standbys.
fn fleet_rows() -> Vec<Row> {
    const DEAD: &str = "h01";
    let lab = Lab::scattered(DrbdVersion::V84, 20, 200);
    let orphans = lab.domains(DEAD);
    lab.perform(&Action::PowerOff(DEAD.to_string()), None);
    lab.pass(60_000);
    let blind = Lab::from_fleet(lab.fleet());
    lab.run_side_by_side();

    let begin = lab.clock();
    run_on(
        &lab,
        "h20",
        &format!("xen-migrate failover ALL --host {DEAD} --fleet --reason burnt --yes"),
    );
    assert_eq!(lab.findings(), []);

    // The blind loops run on all survivors at once, so the longest counts.
    let (mut last_creation, mut longest_loop, mut started) = (begin, 0, 0);
    for host in (2..=20).map(|number| format!("h{number:02}")) {
        blind.use_old_script(&host);
        let loop_begin = blind.clock();
        for (time, name) in lab
            .created_on(&host)
            .into_iter()
            .filter(|(time, _)| *time > begin)
        {
            run_on(&blind, &host, &format!("drbdadm primary --force {name}"));
            run_on(&blind, &host, &format!("xl create /etc/xen/{name}.cfg"));
            last_creation = last_creation.max(time);
            started += 1;
        }
        longest_loop = longest_loop.max(blind.clock() - loop_begin);
    }
    assert_eq!(
        started,
        orphans
            .iter()
            .filter(|(name, _)| name.starts_with('g'))
            .count()
    );

    vec![Row {
        what: "failover --fleet, 20 hosts, 200 guests, until all run".to_string(),
        ours: seconds(last_creation - begin),
        other: seconds(longest_loop),
        unit: "s",
        beside: "loops on all survivors at once",
        limit: Limit::Seconds(14.0).with_goal(typed_goal()),
    }]
}

fn run(lab: &Lab, command: &str) {
    run_on(lab, SURVIVOR, command);
}

fn run_on(lab: &Lab, host: &str, command: &str) {
    let words: Vec<&str> = command.split(' ').collect();
    // The simulator charges this only for the programs that a command starts.
    lab.pass(START_TIME);
    let ran = lab.run(host, &words);
    assert_eq!(ran.code, 0, "{command}: {}{}", ran.out, ran.err);
}

fn seconds(time: Millis) -> f64 {
    time as f64 / 1000.0
}
