//! What takes an admin more than one command, as the manual describes it, and what guests do.

use super::commands::type_and_judge;
use super::world::World;
use sim::Fleet;
use sim::driver::{Driver, Ended, Host, services};
use sim::judge::truth;

pub fn any(world: &mut World) -> Result<(), Ended> {
    let guest = world.dice.any_of(&world.guests()).expect("a guest");
    let place = world.hosts_where(|fleet, host| truth::runs_on(fleet, &guest) == Some(host));
    match (world.dice.below(9), &place[..]) {
        (6, [host]) => type_and_judge(world, host, &format!("xen-migrate stop {guest}")),
        (0, [host]) => world.run(host, &format!("xl destroy {guest}")).map(drop),
        (1, [host]) => world
            .run(host, &format!("xl shutdown -w {guest}"))
            .map(drop),
        (2, [_]) => world.play(format!("guest {guest} reboots")),
        (3 | 4, _) => add_guest(world),
        (5, _) => reboot(world),
        _ => change_disks(world, &guest),
    }
}

pub fn config_path(guest: &str) -> String {
    format!("/etc/xen/drbd-auto/{guest}.cfg")
}

fn has_config(fleet: &Fleet, host: Host, guest: &str) -> bool {
    fleet.host(host).files.text(&config_path(guest)).is_some()
}

fn write_config(world: &mut World, home: Host, guest: &str, disks: &[String]) -> Result<(), Ended> {
    let disks = disks.iter().zip('a'..);
    let disks = disks.map(|(disk, letter)| format!("'drbd:{disk},xvd{letter},w'"));
    let lines = [
        format!("name = \"{guest}\""),
        "type = \"pvh\"".to_string(),
        "kernel = \"/root/domu/vmlinuz\"".to_string(),
        "memory = 64".to_string(),
        format!("disk = [ {} ]", Vec::from_iter(disks).join(", ")),
    ];
    let path = config_path(guest);
    world.play(format!("file {home} {path}: {}", lines.join("\\n")))
}

/// `None` if that has failed.
fn add_disk(world: &mut World, hosts: &[Host]) -> Result<Option<String>, Ended> {
    let name = format!("disk{}", world.truth(|fleet| fleet.resources.len()));
    let command = format!(
        "xen-migrate disk add {name} --size 1G --on {}",
        hosts.join(",")
    );
    Ok((world.run(hosts[0], &command)?.code == 0).then_some(name))
}

fn add_guest(world: &mut World) -> Result<(), Ended> {
    let (guest, mut hosts) = ("wiki", world.in_service());
    world.dice.shuffle(&mut hosts);
    let homes = world.hosts_where(|fleet, host| has_config(fleet, host, guest));
    if hosts.len() < 2 || !homes.is_empty() {
        return Ok(());
    }
    let Some(disk) = add_disk(world, &hosts[..2])? else {
        return Ok(());
    };
    world.count("a new guest");
    write_config(world, hosts[0], guest, &[disk])?;
    if world.dice.one_in(2) {
        world.run(hosts[0], &format!("xl create {}", config_path(guest)))?;
        return Ok(());
    }
    type_and_judge(world, hosts[0], &format!("xen-migrate start {guest}"))?;
    type_and_judge(world, hosts[0], "xen-migrate init --write")
}

/// The guest gets one more disk, or a new one in place of its old ones, as after a restore.
fn change_disks(world: &mut World, guest: &str) -> Result<(), Ended> {
    let homes = world.hosts_where(|fleet, host| {
        truth::runs_on(fleet, guest) == Some(host)
            && truth::table_of(fleet, host).iter().any(|it| it == guest)
            && has_config(fleet, host, guest)
    });
    let [home] = homes[..] else {
        return Ok(());
    };
    let mut hosts = world.hosts_where(|fleet, host| truth::holders(fleet, guest).contains(host));
    hosts.sort_by_key(|host| *host != home);
    let Some(disk) = add_disk(world, &hosts[..2.min(hosts.len())])? else {
        return Ok(());
    };
    let mut disks = world.truth(|fleet| fleet.guests[guest].resources.clone());
    if world.dice.one_in(2) {
        disks.clear();
    }
    disks.push(disk);
    world.count("a guest gets another disk");
    let before = world.hosts.lab.file(home, &config_path(guest));
    write_config(world, home, guest, &disks)?;
    type_and_judge(world, home, &format!("xen-migrate restart {guest}"))?;
    if world.truth(|fleet| fleet.guests[guest].resources != disks) {
        // Otherwise a later start would change the disks behind the admin's back.
        let text = before.unwrap_or_default().replace('\n', "\\n");
        world.play(format!("file {home} {}: {text}", config_path(guest)))?;
    }
    Ok(())
}

/// As systemd does it, with the services that evacuate a host and bring its guests back.
fn reboot(world: &mut World) -> Result<(), Ended> {
    if !world.can_lose_a_host() {
        return Ok(());
    }
    world.count("a reboot");
    let host = world.dice.pick(&world.living());
    world.run(host, "xen-migrate migrate ALL --shutdown")?;
    services::shut_down(world, host)?;
    services::half_a_minute(world)?;
    world.play(format!("boot {host}"))?;
    services::half_a_minute(world)?;
    type_and_judge(world, host, "xen-migrate reverse ALL --evacuated")
}
