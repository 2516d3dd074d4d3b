//! What happens by itself: the boot, the timer, and Pacemaker's part.

use super::site::Cluster;
use super::world::{Ended, Host, World};
use sim::programs::pacemaker::states;

const NOTIFY: &str =
    "OCF_RESKEY_CRM_meta_notify_type=post OCF_RESKEY_CRM_meta_notify_operation=stop hosts notify";

const CLUSTER_MAINTENANCE: &str = "/var/lib/xen-migrate/cluster-maintenance.json";

pub fn set_up(world: &mut World) -> Result<(), Ended> {
    if world.site.has_switches {
        world.play("pacemaker")?;
    }
    let host = world.dice.pick(&world.site.hosts);
    let ran = world.run(host, &world.site.setup_command())?;
    assert_eq!(ran.code, 0, "{}", ran.err);
    start_and_stop_resources(world)?;
    world.play("pass 1s")?;
    timers(world)
}

pub fn timers(world: &mut World) -> Result<(), Ended> {
    run_on_each(world, world.living(), "xen-migrate check --sync-only")
}

fn run_on_each(world: &mut World, mut hosts: Vec<Host>, command: &str) -> Result<(), Ended> {
    world.dice.shuffle(&mut hosts);
    for host in hosts {
        world.run(host, command)?;
    }
    Ok(())
}

/// After a command, which may have switched a host on, or started or stopped the cluster.
pub fn react(world: &mut World) -> Result<(), Ended> {
    boot_returned_hosts(world)?;
    start_and_stop_resources(world)
}

/// Starts the services of each host that has booted since the last call, whoever switched it on.
fn boot_returned_hosts(world: &mut World) -> Result<(), Ended> {
    for host in world.living() {
        let boots = world.truth(|fleet| fleet.host(host).boots);
        if world.boots.insert(host, boots) == Some(boots) {
            continue;
        }
        world.watching.remove(host);
        if states(&world.hosts.lab).contains_key(host) {
            join(world, host)?;
        }
        world.run(host, "xen-drbd-auto start")?;
    }
    Ok(())
}

fn join(world: &mut World, host: Host) -> Result<(), Ended> {
    if world.hosts.lab.file(host, CLUSTER_MAINTENANCE).is_some() {
        return world.play(format!("node {host} left"));
    }
    if world.watching.iter().all(|it| world.dead().contains(it)) {
        // Nobody is left to remember a fence.
        for other in nodes(world, |_| true) {
            if world.dead().contains(&other) {
                world.play(format!("node {other} unseen"))?;
            }
        }
    }
    world.run(host, "systemctl start pacemaker")?;
    start_and_stop_resources(world)
}

fn nodes(world: &World, fits: impl Fn(&str) -> bool) -> Vec<Host> {
    let states = states(&world.hosts.lab);
    world.hosts_where(|_, host| states.get(host).is_some_and(|state| fits(state)))
}

fn members(world: &World) -> Vec<Host> {
    let mut members = nodes(world, |state| matches!(state, "online" | "rejoined"));
    members.retain(|host| world.living().contains(host));
    members
}

fn has_quorum(world: &World) -> bool {
    let (votes, all) = (members(world).len(), nodes(world, |_| true).len());
    let have_met = nodes(world, |state| state == "unseen").is_empty();
    2 * votes > all || all == 2 && votes == 1 && have_met
}

/// Our resource runs on each member of a cluster with a quorum.
fn start_and_stop_resources(world: &mut World) -> Result<(), Ended> {
    let wanted = match has_quorum(world) {
        true => members(world),
        false => Vec::new(),
    };
    for host in world.living() {
        if wanted.contains(&host) && world.watching.insert(host) {
            world.run(host, "hosts start")?;
        } else if !wanted.contains(&host) && world.watching.remove(host) {
            world.run(host, "hosts stop")?;
        }
    }
    Ok(())
}

/// Meanwhile the cluster fences each host that it has lost, and then runs its monitors.
pub fn half_a_minute(world: &mut World) -> Result<(), Ended> {
    react(world)?;
    let mut lost = nodes(world, |state| {
        !matches!(state, "fenced" | "left" | "unseen")
    });
    lost.retain(|host| world.dead().contains(host));
    for victim in &lost {
        if !nodes(world, |state| state == "lost").contains(victim) {
            world.play(format!("node {victim} lost"))?;
        }
        if has_quorum(world) {
            let fencer = world.dice.pick(&members(world));
            let has_switch = world.truth(|fleet| fleet.host(victim).outlets_off.is_empty());
            world.play(match world.site.cluster {
                Some(Cluster::Watchdog | Cluster::Qdevice) if !has_switch => {
                    format!("in 28s: node {victim} fenced")
                }
                _ => format!("in 22s: fence {victim} from {fencer}"),
            })?;
        }
    }
    world.play("wait 30s")?;
    if !has_quorum(world) {
        return Ok(());
    }
    let fenced = nodes(world, |state| state == "fenced");
    let command = match lost.iter().any(|host| fenced.contains(host)) {
        true => NOTIFY,
        false => "hosts monitor",
    };
    run_on_each(world, members(world), command)
}
