//! What happens by itself: the boot, the timer, and Pacemaker's part.

use super::{Driver, Ended, Host};
use crate::judge::truth;
use crate::programs::pacemaker::{self, states};
use std::collections::{BTreeMap, BTreeSet};

const NOTIFY: &str =
    "OCF_RESKEY_CRM_meta_notify_type=post OCF_RESKEY_CRM_meta_notify_operation=stop hosts notify";

const CLUSTER_MAINTENANCE: &str = "/var/lib/xen-migrate/cluster-maintenance.json";

/// What the services remember.
#[derive(Clone)]
pub struct Services {
    pub hosts: Vec<Host>,
    pub has_watchdogs: bool,
    /// For each host, the boot whose services have been started.
    pub boots: BTreeMap<Host, u32>,
    /// The hosts on which Pacemaker has started our resource.
    pub watching: BTreeSet<Host>,
}

impl Services {
    pub fn new(hosts: &[Host], has_watchdogs: bool) -> Services {
        Services {
            hosts: hosts.to_vec(),
            has_watchdogs,
            boots: hosts.iter().map(|host| (*host, 1)).collect(),
            watching: BTreeSet::new(),
        }
    }
}

fn is_on(driver: &impl Driver, host: &str) -> bool {
    driver.lab().with(|fleet| truth::is_on(fleet, host))
}

fn living(driver: &impl Driver) -> Vec<Host> {
    let mut hosts = driver.services().hosts.clone();
    hosts.retain(|host| is_on(driver, host));
    hosts
}

pub fn timers(driver: &mut impl Driver) -> Result<(), Ended> {
    run_on_each(driver, living(driver), "xen-migrate check --sync-only")
}

fn run_on_each(driver: &mut impl Driver, hosts: Vec<Host>, command: &str) -> Result<(), Ended> {
    for host in hosts {
        driver.run(host, command)?;
    }
    Ok(())
}

/// After a command, which may have switched a host on, or started or stopped the cluster.
pub fn react(driver: &mut impl Driver) -> Result<(), Ended> {
    boot_returned_hosts(driver)?;
    start_and_stop_resources(driver)
}

/// Starts the services of each host that has booted since the last call, whoever switched it on.
fn boot_returned_hosts(driver: &mut impl Driver) -> Result<(), Ended> {
    for host in living(driver) {
        let boots = driver.lab().with(|fleet| fleet.host(host).boots);
        if driver.services_mut().boots.insert(host, boots) == Some(boots) {
            continue;
        }
        driver.services_mut().watching.remove(host);
        if states(driver.lab()).contains_key(host) && pacemaker::is_set_up(driver.lab(), host) {
            join(driver, host)?;
        }
        driver.run(host, "xen-drbd-auto start")?;
    }
    Ok(())
}

fn join(driver: &mut impl Driver, host: Host) -> Result<(), Ended> {
    if driver.lab().file(host, CLUSTER_MAINTENANCE).is_some() {
        return driver.play(format!("node {host} left"));
    }
    if !driver
        .services()
        .watching
        .iter()
        .any(|it| is_on(driver, it))
    {
        // Nobody is left to remember a fence.
        for other in nodes(driver, |_| true) {
            if !is_on(driver, other) {
                driver.play(format!("node {other} unseen"))?;
            }
        }
    }
    driver.run(host, "systemctl start pacemaker")?;
    start_and_stop_resources(driver)
}

fn nodes(driver: &impl Driver, fits: impl Fn(&str) -> bool) -> Vec<Host> {
    let states = states(driver.lab());
    let mut hosts = driver.services().hosts.clone();
    hosts.retain(|host| states.get(*host).is_some_and(|state| fits(state)));
    hosts
}

pub fn members(driver: &impl Driver) -> Vec<Host> {
    let mut members = nodes(driver, |state| matches!(state, "online" | "rejoined"));
    members.retain(|host| is_on(driver, host));
    members
}

pub fn has_quorum(driver: &impl Driver) -> bool {
    let (votes, all) = (members(driver).len(), nodes(driver, |_| true).len());
    let have_met = nodes(driver, |state| state == "unseen").is_empty();
    2 * votes > all || all == 2 && votes == 1 && have_met
}

/// Our resource runs on each member of a cluster with a quorum.
fn start_and_stop_resources(driver: &mut impl Driver) -> Result<(), Ended> {
    let wanted = match has_quorum(driver) {
        true => members(driver),
        false => Vec::new(),
    };
    for host in living(driver) {
        if wanted.contains(&host) && driver.services_mut().watching.insert(host) {
            driver.run(host, "hosts start")?;
        } else if !wanted.contains(&host) && driver.services_mut().watching.remove(host) {
            driver.run(host, "hosts stop")?;
        }
    }
    Ok(())
}

/// Meanwhile the cluster fences each host that it has lost, and then runs its monitors.
pub fn half_a_minute(driver: &mut impl Driver) -> Result<(), Ended> {
    react(driver)?;
    let mut lost = nodes(driver, |state| {
        !matches!(state, "fenced" | "left" | "unseen")
    });
    lost.retain(|host| !is_on(driver, host));
    for victim in &lost {
        if !nodes(driver, |state| state == "lost").contains(victim) {
            driver.play(format!("node {victim} lost"))?;
        }
        if has_quorum(driver) {
            let fencer = members(driver)[0];
            let has_switch = driver
                .lab()
                .with(|fleet| fleet.host(victim).outlets_off.is_empty());
            driver.play(if driver.services().has_watchdogs && !has_switch {
                format!("in 28s: node {victim} fenced")
            } else {
                format!("in 22s: fence {victim} from {fencer}")
            })?;
        }
    }
    driver.play("wait 30s")?;
    if !has_quorum(driver) {
        return Ok(());
    }
    let fenced = nodes(driver, |state| state == "fenced");
    let command = match lost.iter().any(|host| fenced.contains(host)) {
        true => NOTIFY,
        false => "hosts monitor",
    };
    run_on_each(driver, members(driver), command)
}

/// What systemd does last, after any evacuation.
pub fn shut_down(driver: &mut impl Driver, host: Host) -> Result<(), Ended> {
    if driver.services().watching.contains(host) {
        driver.run(host, "systemctl stop pacemaker")?;
        react(driver)?;
    }
    for (guest, _) in driver.lab().domains(host) {
        driver.run(host, &format!("xl shutdown -w {guest}"))?;
    }
    driver.run(host, "drbdadm down all")?;
    driver.play(format!("power off {host}"))
}
