//! Does what the lines of `tasks.txt` say.

use crate::recovery;
use crate::world::World;
use sim::Ran;
use sim::driver::{Driver, Ended, Host, services};
use sim::judge::truth;

/// No resync of these fleets takes so many halves of a minute, unless it stands still.
const LONGEST_RESYNC: usize = 3;

/// Before the fault, every command of the manual works.
pub fn must_succeed(world: &mut World, lines: &[&'static str]) -> Result<(), Ended> {
    let Some(ran) = perform_all(world, lines)? else {
        return Ok(());
    };
    Err(fail(
        world,
        format!("`{}` exits with {}", ran.command, ran.code),
        "expect exit 0",
    ))
}

pub fn fail(world: &mut World, what: String, expectation: &str) -> Ended {
    world.fail("StepFails", what, expectation);
    Ended
}

/// Returns the first command that has failed, and does nothing after it.
pub fn perform_all(world: &mut World, lines: &[&'static str]) -> Result<Option<Ran>, Ended> {
    for line in lines {
        if let Some(failed) = perform(world, line)? {
            return Ok(Some(failed));
        }
        services::react(world)?;
    }
    Ok(None)
}

/// Returns the command if it has failed.
pub fn perform(world: &mut World, line: &'static str) -> Result<Option<Ran>, Ended> {
    let (head, rest) = line.split_once(": ").unwrap_or((line, ""));
    let text = with_addresses(world, rest);
    match Vec::from_iter(head.split(' '))[..] {
        ["with", "a", "cluster"] if world.layout.cluster.is_some() => return perform(world, rest),
        ["with", host] if world.services.hosts.contains(&host) => return perform(world, rest),
        ["with", ..] => {}
        ["set", "up", "from", host, ref options @ ..] => {
            return type_in(world, host, &world.setup_command(options));
        }
        ["follow", "the", "advice"] => {
            let_things_settle(world)?;
            recovery::follow_status(world, world.in_service()[0])?;
        }
        ["shut", "down", host] => shut_down(world, host)?,
        ["scrap", host] => world.scrapped.push(host),
        ["lose", host] => return lose(world, host),
        ["install", host] => install(world, host)?,
        ["rename", old, new] => rename(world, old, new)?,
        ["edit", host, path] => {
            let (old, new) = text.split_once(" => ").expect("OLD => NEW");
            write(
                world,
                host,
                path,
                &read(world, host, path).replace(old, new),
            )?;
        }
        ["delete", host, path] => {
            let before = read(world, host, path);
            let kept = before
                .split_inclusive('\n')
                .filter(|it| !it.starts_with(&text));
            write(world, host, path, &String::from_iter(kept))?;
        }
        ["copy", host, path, "to", other] => write(world, other, path, &read(world, host, path))?,
        _ => match line.split_once("$ ") {
            Some((place, command)) => return type_in(world, place, command),
            None => world.play(with_addresses(world, line))?,
        },
    }
    Ok(None)
}

/// `place` is a host, or `HOST for TIME` if ^C is to end the command.
pub fn type_in(world: &mut World, place: &str, command: &str) -> Result<Option<Ran>, Ended> {
    let ran = world.run(place, &with_addresses(world, command))?;
    let is_interrupted = place.contains(" for ");
    Ok((ran.code != 0 && !is_interrupted).then_some(ran))
}

/// The time between two steps: resyncs end, and the monitors and timers run.
pub fn let_things_settle(world: &mut World) -> Result<(), Ended> {
    services::half_a_minute(world)?;
    wait_for_resyncs(world)?;
    services::timers(world)
}

pub fn wait_for_resyncs(world: &mut World) -> Result<(), Ended> {
    for _ in 0..LONGEST_RESYNC {
        if world.truth(|fleet| truth::has_resync(fleet) || truth::has_unnoticed_loss(fleet)) {
            services::half_a_minute(world)?;
        }
    }
    Ok(())
}

pub fn shut_down(world: &mut World, host: Host) -> Result<(), Ended> {
    if world.living().contains(&host) {
        services::shut_down(world, host)?;
    }
    Ok(())
}

/// A host dies for good, and the manual's failover follows.
fn lose(world: &mut World, host: Host) -> Result<Option<Ran>, Ended> {
    world.play(format!("power off {host}"))?;
    world.scrapped.push(host);
    let_things_settle(world)?;
    if world.layout.cluster.is_some() {
        return Ok(None);
    }
    let command = format!("xen-migrate failover ALL --host {host} --fleet --reason burnt --yes");
    type_in(world, world.living()[0], &command)
}

/// A new machine, prepared as the manual says.
fn install(world: &mut World, host: Host) -> Result<(), Ended> {
    world.scrapped.retain(|it| *it != host);
    world.play(format!("replace {host}"))?;
    world.play(format!("new host key {host}"))?;
    world.play(format!("file {host} /root/domu/vmlinuz: kernel"))?;
    if world.layout.cluster.is_some() {
        world.play(format!("pacemaker {host}"))?;
        world.accept_bmcs(host)?;
    }
    Ok(())
}

fn rename(world: &mut World, old: Host, new: Host) -> Result<(), Ended> {
    let services = &mut world.services;
    let place = services.hosts.iter_mut().find(|it| **it == old);
    *place.expect("a host") = new;
    let boots = services.boots.remove(old).expect("a host");
    services.boots.insert(new, boots);
    world.play(format!("rename {old} {new}"))
}

fn read(world: &World, host: &str, path: &str) -> String {
    world.lab().file(host, path).unwrap_or_default()
}

fn write(world: &mut World, host: &str, path: &str, text: &str) -> Result<(), Ended> {
    // A scenario cannot end a line with a space.
    let text = if text.is_empty() { "\n" } else { text };
    world.play(format!("file {host} {path}: {}", text.replace('\n', "\\n")))
}

fn with_addresses(world: &World, text: &str) -> String {
    let mut text = text.to_string();
    for host in &world.services.hosts {
        let address = world.truth(|fleet| fleet.host(host).drbd_address().to_string());
        text = text.replace(&format!("ADDRESS({host})"), &address);
    }
    text
}
