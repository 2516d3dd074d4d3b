//! Deaths, returns, cut links, failed and full disks, and their repair.

use super::world::World;
use sim::driver::{Driver, Ended, Host, services};
use sim::judge::truth;

pub fn any(world: &mut World) -> Result<(), Ended> {
    let host = world.dice.pick(&world.living());
    match world.dice.below(13) {
        0..3 => death_or_return(world),
        3 => blackout(world),
        4 | 5 => cut(world),
        6 | 7 => mend_links(world),
        8 => fail_a_disk(world, host),
        9 => {
            world.count("a full disk");
            let folder = world.dice.pick(&["/var", "/var", "/etc"]);
            arm(world, format!("disk-full {host} {folder}"))
        }
        10 => {
            let program = world.dice.pick(&["xl list", "xl create"]);
            arm(world, format!("fails {host} ever {program}: it is broken"))
        }
        11 => {
            let ahead = world.dice.pick(&[42, 4000]);
            world.play(format!("clock {host} {ahead}"))
        }
        _ => disarm_all(world),
    }
}

pub fn death_or_return(world: &mut World) -> Result<(), Ended> {
    match world.dice.any_of(&world.dead()) {
        Some(host) if !world.can_lose_a_host() || !world.dice.one_in(3) => boot(world, host),
        _ => death(world),
    }
}

pub fn cut(world: &mut World) -> Result<(), Ended> {
    let Some(cut) = any_cut(world) else {
        return Ok(());
    };
    world.count("a cut link");
    world.play(cut)
}

fn death(world: &mut World) -> Result<(), Ended> {
    let busy = world.hosts_where(|fleet, host| !fleet.host(host).domains.is_empty());
    let victim = world.dice.pick(&[world.living(), busy].concat());
    world.count("a death");
    match world.dice.one_in(4) {
        true => world.play(format!("unplug {victim}")),
        false => world.play(format!("power off {victim}")),
    }
}

/// All hosts lose their power, and one may stay dead.
fn blackout(world: &mut World) -> Result<(), Ended> {
    world.count("a blackout");
    let mut hosts = world.living();
    world.dice.shuffle(&mut hosts);
    let stays_dead = usize::from(world.can_lose_a_host() && world.dice.one_in(2));
    for host in &hosts {
        world.play(format!("power off {host}"))?;
    }
    world.play("wait 30s")?;
    for host in &hosts[stays_dead..] {
        boot(world, host)?;
    }
    Ok(())
}

fn boot(world: &mut World, host: Host) -> Result<(), Ended> {
    world.count("a return");
    if world.truth(|fleet| !fleet.host(host).outlets_off.is_empty()) {
        world.play(format!("plug {host}"))?;
    }
    world.play(format!("boot {host}"))?;
    services::react(world)
}

/// A cluster would fence a host that has lost both networks, which is a death like any other.
pub fn any_cut(world: &mut World) -> Option<String> {
    let mut hosts = world.living();
    world.dice.shuffle(&mut hosts);
    let [a, b, ..] = hosts[..] else {
        return None;
    };
    if world.site.cluster.is_none() {
        let cut = world.dice.pick(&["cut drbd", "cut ssh", "cut"]);
        return Some(format!("{cut} {a} {b}"));
    }
    let is_intact = world.truth(|fleet| fleet.drbd_path(a, b) && fleet.ssh_path(a, b));
    let cut = world.dice.pick(&["cut drbd", "cut ssh"]);
    is_intact.then(|| format!("{cut} {a} {b}"))
}

pub fn mend_links_of_dead(world: &mut World) -> Result<(), Ended> {
    for pair in world.truth(|fleet| Vec::from_iter(fleet.links.keys().cloned())) {
        if world.dead().iter().any(|host| pair.contains(host)) {
            world.play(format!("mend {pair}"))?;
        }
    }
    Ok(())
}

fn mend_links(world: &mut World) -> Result<(), Ended> {
    for pair in world.truth(|fleet| Vec::from_iter(fleet.links.keys().cloned())) {
        world.play(format!("mend {pair}"))?;
    }
    Ok(())
}

/// Only while another disk gets every write.
fn fail_a_disk(world: &mut World, host: Host) -> Result<(), Ended> {
    let mirrored = world.truth(|fleet| {
        let mut names = fleet.resources_of(host);
        names.retain(|name| fleet.resource(name).is_some_and(truth::is_replicated));
        names.retain(|_| !truth::has_unnoticed_loss(fleet));
        names
    });
    let Some(resource) = world.dice.any_of(&mirrored) else {
        return Ok(());
    };
    world.count("a failed disk");
    world.play(format!("fail disk {host} {resource}"))
}

fn arm(world: &mut World, fault: String) -> Result<(), Ended> {
    world.play(format!("arm {fault}"))?;
    world.armed.push(fault);
    Ok(())
}

fn disarm_all(world: &mut World) -> Result<(), Ended> {
    for fault in std::mem::take(&mut world.armed) {
        world.play(format!("disarm {fault}"))?;
    }
    Ok(())
}

/// All that the program cannot repair: hardware, clocks and links.
pub fn repair_all(world: &mut World) -> Result<(), Ended> {
    disarm_all(world)?;
    mend_links(world)?;
    for host in world.hosts_where(|fleet, host| fleet.host(host).clock_ahead > 0) {
        world.play(format!("clock {host} 0"))?;
    }
    for host in world.dead() {
        boot(world, host)?;
    }
    for host in world.living() {
        for resource in world.truth(|fleet| fleet.resources_of(host)) {
            if world.truth(|fleet| fleet.replica(host, &resource).is_some_and(|it| it.broken)) {
                world.play(format!("replace disk {host} {resource}"))?;
            }
        }
    }
    Ok(())
}
