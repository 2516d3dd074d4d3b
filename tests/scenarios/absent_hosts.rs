//! When a start is safe, and when it must be allowed: `start` on the home, beside every combination
//! of the states of one, two and three other hosts on DRBD 9. A failure is written as a scenario.

use libtest_mimic::{Failed, Trial};
use sim::judge::{Recording, harm, is_refused};
use sim::script::set_up;
use sim::{Fleet, Lab};
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::Mutex;

const HOME: &str = "dom0-alpha";
const OTHERS: [&str; 3] = ["dom0-beta", "dom0-gamma", "dom0-delta"];

/// The number of other hosts, and where the guest runs.
type Key = (usize, &'static str);

/// The hosts and the script before any fault. The tests share them.
static INSTALLED: Mutex<BTreeMap<Key, (Fleet, Vec<String>)>> = Mutex::new(BTreeMap::new());

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    /// Connected, and up to date.
    Secondary,
    /// A new machine without a replica, which answers.
    Blank,
    /// Off, and a failover has declared it dead.
    Dead,
    /// Connected, and the guest has outlived its disk.
    FailedDisk,
    /// It has taken its replica down in order, and is off.
    Outdated,
    /// Only ssh reaches it, and the guest has gone on without it.
    Older,
    /// Off, but nobody has said so.
    Silent,
    /// Only ssh reaches it, and the guest has written there alone.
    Newer,
    /// Nothing reaches it, and it runs the guest.
    Running,
}

/// The hosts get into their states in this order.
const STATES: [State; 9] = [
    State::Secondary,
    State::Blank,
    State::Dead,
    State::FailedDisk,
    State::Outdated,
    State::Older,
    State::Silent,
    State::Newer,
    State::Running,
];

/// The statement: a start succeeds if this holds for each other host, and is refused otherwise.
fn is_harmless(state: State, all: &[State]) -> bool {
    match state {
        // DRBD shows that it does not write.
        State::Secondary | State::FailedDisk => true,
        // It says itself that it has nothing newer.
        State::Blank | State::Older => true,
        // A person has said that it is off.
        State::Dead => true,
        // DRBD would not promote it, but a person could. The home's word alone is not enough.
        State::Outdated => all.contains(&State::Secondary),
        // From the home, a host that is off looks like one that runs the guest.
        State::Silent | State::Running => false,
        State::Newer => false,
    }
}

/// Whether the guest was on that host when it was cut off.
fn took_the_guest(state: State) -> bool {
    matches!(state, State::Newer | State::Running)
}

pub fn trials() -> Vec<Trial> {
    let mut trials = Vec::new();
    for states in combinations() {
        // There is only one guest to take.
        if states.iter().filter(|it| took_the_guest(**it)).count() <= 1 {
            let name = format!("absent-hosts/{}", name_of(&states));
            trials.push(Trial::test(name, move || test(&states)));
        }
    }
    trials
}

/// Each in the order of `STATES`.
fn combinations() -> Vec<Vec<State>> {
    let mut all = Vec::new();
    for (i, &first) in STATES.iter().enumerate() {
        all.push(vec![first]);
        for (j, &second) in STATES.iter().enumerate().skip(i) {
            all.push(vec![first, second]);
            for &third in &STATES[j..] {
                all.push(vec![first, second, third]);
            }
        }
    }
    all
}

fn name_of(states: &[State]) -> String {
    let names = Vec::from_iter(states.iter().map(|state| format!("{state:?}")));
    names.join("-").to_lowercase()
}

fn test(states: &[State]) -> Result<(), Failed> {
    let others = &OTHERS[..states.len()];
    let taker = states.iter().position(|state| took_the_guest(*state));
    let mut hosts = installed(others, taker.map_or(HOME, |index| OTHERS[index]))?;
    let verdict = prepare(&mut hosts, others, states).and_then(|()| start(&mut hosts, states));
    let Err(why) = verdict else {
        return Ok(());
    };
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("starts/absent-hosts");
    let path = folder.join(format!("{}.txt", name_of(states)));
    let fleet = fleet_with(others);
    let script = hosts.lines.join("\n");
    fs::create_dir_all(folder)?;
    fs::write(&path, format!("--- fleet\n{fleet}--- script\n{script}\n"))?;
    Err(format!("{why}\nAs a scenario: {}", path.display()).into())
}

fn fleet_with(others: &[&str]) -> String {
    let mut fleet = format!("host {HOME} 9 xl\n");
    for host in others {
        fleet += &format!("host {host} 9 xl\n");
    }
    let standbys = others.join(",");
    fleet += &format!("resource web 1 {HOME},{standbys}\n");
    fleet += &format!("domu web 512 {HOME} drbd:web,xvda,w\n");
    fleet += &format!("table {HOME}: web {standbys}\n");
    fleet += &format!("auto {HOME} web\nstarts {HOME} web\n");
    fleet + "storage\ndrbd-network\nguarded web\n"
}

/// All hosts are set up and connected, and the guest runs on `place`.
fn installed(others: &[&str], place: &'static str) -> Result<Recording, Failed> {
    let key = (others.len(), place);
    let mut installed = INSTALLED.lock()?;
    if let Some((fleet, lines)) = installed.get(&key) {
        return Ok(Recording {
            lab: Lab::from_fleet(fleet.clone()),
            lines: lines.clone(),
        });
    }
    let mut hosts = Recording {
        lab: set_up(&fleet_with(others))?,
        lines: Vec::new(),
    };
    must_succeed(&mut hosts, HOME, "xen-migrate setup ALL --install")?;
    run_timers(&mut hosts, others);
    if place != HOME {
        // The record of a migration would refuse the start before any host is judged.
        must_succeed(&mut hosts, HOME, "xen-migrate stop web")?;
        must_succeed(&mut hosts, place, "xen-migrate start web")?;
    }
    installed.insert(key, (hosts.lab.fleet(), hosts.lines.clone()));
    Ok(hosts)
}

/// Brings each host into its state while the guest runs. Then the guest ends, unless it is to run on.
fn prepare(hosts: &mut Recording, others: &[&str], states: &[State]) -> Result<(), String> {
    for (host, &state) in others.iter().zip(states) {
        enter(hosts, host, state, others)?;
    }
    run_timers(hosts, others);
    if !states.contains(&State::Running) {
        hosts.play("guest web ends -");
        hosts.play("pass 30s");
    }
    Ok(())
}

fn enter(hosts: &mut Recording, host: &str, state: State, others: &[&str]) -> Result<(), String> {
    match state {
        State::Secondary => return Ok(()),
        State::Blank => {
            hosts.play(format!("replace {host}"));
            hosts.play(format!("file {host} /root/domu/vmlinuz: kernel"));
            hosts.play("wait 60s");
            return must_succeed(hosts, HOME, "xen-migrate setup ALL --install");
        }
        State::Dead => {
            hosts.play(format!("power off {host}"));
            hosts.play("wait 60s");
            let failover = format!("xen-migrate failover {host} --reason burnt --yes");
            return must_succeed(hosts, HOME, &failover);
        }
        State::FailedDisk => {
            hosts.play(format!("fail disk {host} web"));
        }
        State::Outdated => {
            must_succeed(hosts, host, "drbdadm down web")?;
            hosts.play(format!("power off {host}"));
        }
        State::Silent => {
            hosts.play(format!("power off {host}"));
        }
        State::Older | State::Newer => cut_off(hosts, "cut drbd", host, others),
        State::Running => cut_off(hosts, "cut", host, others),
    }
    hosts.play("wait 60s");
    Ok(())
}

fn cut_off(hosts: &mut Recording, action: &str, host: &str, others: &[&str]) {
    for &other in [HOME].iter().chain(others) {
        if other != host {
            hosts.play(format!("{action} {host} {other}"));
        }
    }
}

fn run_timers(hosts: &mut Recording, others: &[&str]) {
    for &host in [HOME].iter().chain(others) {
        if hosts.lab.with(|fleet| fleet.host(host).powered) {
            hosts.run(host, "xen-migrate check --sync-only");
        }
    }
}

fn must_succeed(hosts: &mut Recording, host: &str, command: &str) -> Result<(), String> {
    let ran = hosts.run(host, command);
    hosts.lines.push("expect exit 0".to_string());
    if ran.code != 0 {
        return Err(format!("`{command}` exits with {}:\n{}", ran.code, ran.err));
    }
    Ok(())
}

fn start(hosts: &mut Recording, states: &[State]) -> Result<(), String> {
    let before = hosts.lab.runs_on("web");
    if states.iter().all(|state| is_harmless(*state, states)) {
        must_succeed(hosts, HOME, "xen-migrate start web")?;
        hosts.lines.push(format!("expect runs web on {HOME}"));
        if hosts.lab.runs_on("web") != [HOME] {
            return Err("the start has succeeded, but web does not run at home".to_string());
        }
    } else {
        let ran = hosts.run(HOME, "xen-migrate start web");
        hosts.lines.push("expect exit 3".to_string());
        if !is_refused(&ran) || hosts.lab.runs_on("web") != before {
            return Err(format!("not refused, exit {}:\n{}", ran.code, ran.err));
        }
    }
    hosts.play("pass 5s");
    match hosts.lab.with(harm::judge) {
        Ok(_) => Ok(()),
        Err(breach) => Err(breach.what),
    }
}
