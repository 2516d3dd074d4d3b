//! A command for a guest does the same wherever it is typed. For each seed, a random fleet is
//! copied for each of its hosts, and one command is typed there. `ANY_HOST=500` plays more seeds.

use libtest_mimic::Failed;
use sim::Lab;
use sim::script::{perform, set_up};

const GUESTS: [&str; 2] = ["g001", "g002"];
const HOME: &str = "h01";

/// What may have happened to the first guest before.
const PASTS: [&[&str]; 5] = [&[], MIGRATED, STOPPED, DESTROYED, STARTED_ON_STANDBY];
const MIGRATED: &[&str] = &["h01$ xen-migrate migrate g001"];
const STOPPED: &[&str] = &["h01$ xen-migrate stop g001"];
const DESTROYED: &[&str] = &["h01$ xl destroy g001", "pass 2m"];
const STARTED_ON_STANDBY: &[&str] = &[STOPPED[0], "STANDBY$ xen-migrate start g001"];

const COMMANDS: [&str; 16] = [
    "start g001",
    "stop g001",
    "stop g002 g001",
    "stop g001 nothing",
    "restart g001",
    "migrate g001",
    "migrate g001 STANDBY",
    "migrate g001 h01",
    "migrate g001 ANY",
    "migrate g001 h0x",
    "migrate g002 g001 nothing",
    "reverse g001",
    "recover g001",
    "status g001",
    "check g001",
    "history g001",
];

/// What released versions do differently than at the home, and so must go on doing.
fn is_exception(command: &str, past: &[&str], is_standby: bool) -> bool {
    match (command, past) {
        // A standby starts a guest by itself.
        ("start g001", STOPPED | DESTROYED) => is_standby,
        // Where a guest is visiting, it leaves only for a named target.
        ("migrate g001", MIGRATED) => is_standby,
        // Its home has nothing to send, and any other host sends it home.
        ("migrate g001", STARTED_ON_STANDBY) => true,
        // No migration is there to reverse, so the standby keeps it.
        ("reverse g001", STARTED_ON_STANDBY) => is_standby,
        _ => false,
    }
}

pub fn same_on_every_host() -> Result<(), Failed> {
    let count = std::env::var("ANY_HOST").map_or(Ok(COMMANDS.len()), |count| count.parse())?;
    let failures: Vec<String> = (0..count).filter_map(|seed| play(seed).err()).collect();
    if failures.is_empty() {
        return Ok(());
    }
    Err(failures.join("\n").into())
}

fn play(seed: usize) -> Result<(), String> {
    let dice = Lab::new(seed as u64);
    let below = |limit: usize| dice.with(|fleet| fleet.random_below(limit as u64)) as usize;
    let hosts: Vec<String> = (1..=3 + below(2)).map(|n| format!("h{n:02}")).collect();
    let drbd = ["8.4", "9"][below(2)];
    let fleet = format!("scattered {drbd} {0} {0}", hosts.len());
    let lab = set_up(&fleet)?;
    let standby = standby_of_first_guest(&lab);
    let past = PASTS[below(PASTS.len())];
    for line in past {
        perform(&lab, &line.replace("STANDBY", &standby))?;
    }
    let command = COMMANDS[seed % COMMANDS.len()]
        .replace("STANDBY", &standby)
        .replace("ANY", &hosts[below(hosts.len())]);

    let (at_home, printed_at_home) = outcome(&lab, &hosts, HOME, &command);
    for host in &hosts[1..] {
        if is_exception(&command, past, *host == standby) {
            continue;
        }
        let (there, printed) = outcome(&lab, &hosts, host, &command);
        if there != at_home {
            return Err(format!(
                "seed {seed}: {fleet}, {past:?}, {command}\n\
                 {HOME}: {at_home:?}\n{printed_at_home}{host}: {there:?}\n{printed}"
            ));
        }
    }
    Ok(())
}

fn standby_of_first_guest(lab: &Lab) -> String {
    let fleet = lab.fleet();
    let mut hosts = fleet.resource(GUESTS[0]).unwrap().on.keys();
    hosts.find(|host| *host != HOME).unwrap().clone()
}

#[derive(Debug, PartialEq)]
struct Outcome {
    exit: i32,
    runs_on: [Vec<String>; 2],
    /// The table of `status` on each host.
    tables: Vec<String>,
}

/// Types the command on a copy of the fleet. Returns what comes of it, and what it has printed.
fn outcome(lab: &Lab, hosts: &[String], host: &str, command: &str) -> (Outcome, String) {
    let lab = Lab::from_fleet(lab.fleet());
    let words: Vec<&str> = ["xen-migrate"]
        .into_iter()
        .chain(command.split(' '))
        .collect();
    let ran = lab.run(host, &words);
    let table = |host: &String| lab.run(host, &["xen-migrate", "status", "-H"]).out;
    let outcome = Outcome {
        exit: ran.code,
        runs_on: GUESTS.map(|guest| lab.runs_on(guest)),
        tables: hosts.iter().map(table).collect(),
    };
    (outcome, ran.out + &ran.err)
}
