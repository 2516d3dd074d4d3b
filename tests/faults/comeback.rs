//! The rule for the time while a fault lasts. If a living host has a guest's newest data and could
//! run it, and every other host answers or is dead, then the printed advice starts the guest in at
//! most two commands. After a cluster has said "ready", a death needs none.

use crate::recovery::{STATUS, first_problem};
use crate::world::World;
use sim::driver::{Driver, Ended, Host, services};
use sim::judge::advice::{self, Advice};
use sim::judge::truth;
use sim::model::Resource;
use sim::{Fleet, Ran};
use xen_drbd::core::drbd::Disk;

const MOST_COMMANDS: usize = 2;

const KERNEL: &str = "/root/domu/vmlinuz";

/// Whether `status` says that the cluster fails over by itself. It changes nothing on the hosts.
pub fn is_cluster_ready(world: &World) -> bool {
    let Some(host) = world
        .layout
        .cluster
        .and(world.in_service().first().copied())
    else {
        return false;
    };
    let status = world.copy().hosts.run(host, STATUS);
    (status.out + &status.err).contains("Cluster: ready")
}

/// After a death in a cluster that was ready. `were_down` are the guests that an earlier fault has
/// ended.
pub fn judge_without_commands(world: &mut World, were_down: &[String]) {
    for guest in world.truth(truth::wanted_guests) {
        if were_down.contains(&guest) {
            continue;
        }
        if let Some(place) = place_for(world, &guest).filter(|_| !is_back(world, &guest)) {
            let what = format!("the cluster was ready, and has not started {guest} on {place}");
            world.fail(
                "NotByItself",
                what,
                &format!("expect runs {guest} on {place}"),
            );
        }
    }
}

/// Tries the advice of each host that can know of a guest. It changes nothing on the hosts.
pub fn judge(world: &mut World) {
    for guest in world.truth(truth::missing_guests) {
        let Some(place) = place_for(world, &guest) else {
            continue;
        };
        let readers = world.hosts_where(|fleet, host| {
            truth::is_on(fleet, host)
                && truth::can_know_of(fleet, host, &guest)
                && truth::can_ask(fleet, host, place)
        });
        for reader in readers {
            let mut search = Search {
                guest: &guest,
                reader,
                problem: None,
                dead_ends: Vec::new(),
                harmed: Vec::new(),
            };
            let mut finds_a_start = |world| search.finds_a_start(world, Vec::new(), MOST_COMMANDS);
            let has_found = finds_a_start(world.copy())
                || after_introductions(world, reader).is_some_and(finds_a_start);
            for attempt in search.harmed {
                world.take_failures_of(attempt);
            }
            if has_found {
                continue;
            }
            let mut first = search.dead_ends.remove(0);
            let what = format!(
                "no two commands that {reader} advises start {guest} on {place}: {}",
                search.problem.unwrap_or_default()
            );
            first.fail(
                "StaysDown",
                what,
                &format!("expect runs {guest} on {place}"),
            );
            world.take_failures_of(first);
            break;
        }
    }
}

/// A new or renamed host answers only once a person has made it known. This takes those steps on a
/// copy, as far as `status` advises them. `None` if it advises none.
fn after_introductions(world: &World, reader: Host) -> Option<World> {
    let (mut world, mut typed) = (world.copy(), Vec::new());
    loop {
        let status = world.run(reader, STATUS).ok()?;
        let offers = advice::all_printed_by(&status).into_iter();
        let step = offers.flat_map(|it| it.commands).find(|step| {
            let (_, command) = step;
            (command.starts_with("ssh-keygen ") || command.contains(" --renamed-from "))
                && !typed.contains(step)
        });
        let Some((host, command)) = step else {
            return (!typed.is_empty()).then_some(world);
        };
        world.run(&host, &command.replace('\'', "")).ok()?;
        typed.push((host, command));
    }
}

/// Tries every piece of true advice, because that for another guest or problem is not counted.
struct Search<'a> {
    guest: &'a str,
    reader: Host,
    /// What `status` has said at first.
    problem: Option<String>,
    dead_ends: Vec<World>,
    /// The attempts that have broken a rule. They count even if other advice works.
    harmed: Vec<World>,
}

impl Search<'_> {
    /// `offers` are those of the last command. Looking at `status` is free.
    fn finds_a_start(
        &mut self,
        mut world: World,
        mut offers: Vec<Advice>,
        commands: usize,
    ) -> bool {
        if commands > 0
            && let Ok(status) = world.run(self.reader, STATUS)
        {
            self.problem.get_or_insert(first_problem(&status));
            offers.extend(advice::printed_by(&status));
        }
        offers.retain(|it| {
            it.commands.len() <= commands && world.truth(|fleet| it.answer(fleet).can_be_true())
        });
        let mut tried = Vec::new();
        for offer in offers {
            if tried.contains(&offer.commands) {
                continue;
            }
            let mut attempt = world.copy();
            match type_and_wait(&mut attempt, &offer, self.guest) {
                Ok(_) if is_back(&attempt, self.guest) => return true,
                Ok(next) => {
                    if self.finds_a_start(attempt, next, commands - offer.commands.len()) {
                        return true;
                    }
                }
                Err(Ended) => self.harmed.push(attempt),
            }
            tried.push(offer.commands);
        }
        self.dead_ends.push(world);
        false
    }
}

/// Returns the advice that the commands print.
fn type_and_wait(world: &mut World, advice: &Advice, guest: &str) -> Result<Vec<Advice>, Ended> {
    let mut next = Vec::new();
    for (host, command) in &advice.commands {
        let ran = world.run(host, command)?;
        next.extend(world.truth(|fleet| with_more_proof(fleet, &ran)));
        next.extend(advice::printed_by(&ran));
    }
    world.play("pass 1s")?;
    if !is_back(world, guest) {
        services::half_a_minute(world)?;
    }
    Ok(next)
}

fn with_more_proof(fleet: &Fleet, ran: &Ran) -> Option<Advice> {
    Some(Advice {
        problem: String::new(),
        condition: None,
        commands: vec![(ran.host.clone(), advice::with_more_proof(fleet, ran)?)],
    })
}

/// It works, and not on a replica that a verify has found to be wrong.
fn is_back(world: &World, guest: &str) -> bool {
    world.truth(|fleet| {
        let is_doubted = |host: &str| {
            truth::resources_of(fleet, guest)
                .into_iter()
                .any(|resource| {
                    let mut links = resource.on.values().filter_map(|it| it.peers.get(host));
                    resource.on.get(host).is_some_and(|it| it.corrupt > 0)
                        && links.any(|it| it.differing > 0)
                })
        };
        truth::works(fleet, guest) && !truth::runs_on(fleet, guest).is_some_and(is_doubted)
    })
}

/// A living host that has the guest's newest data and could run it, if all that live answer.
fn place_for(world: &World, guest: &str) -> Option<Host> {
    let living = world.living();
    let is_answered =
        |fleet: &Fleet, host: &str| living.iter().all(|other| fleet.ssh_path(host, other));
    if world.hosts_where(is_answered) != living {
        return None;
    }
    let places = world.hosts_where(|fleet, host| {
        let mut resources = truth::resources_of(fleet, guest).into_iter();
        truth::is_on(fleet, host)
            && fleet.host(host).files.text(KERNEL).is_some()
            && resources
                .all(|it| has_newest_data(fleet, it, guest, host) && has_votes(fleet, it, host))
    });
    places.first().copied()
}

/// By what is on the disk, whatever DRBD calls it.
fn has_newest_data(fleet: &Fleet, resource: &Resource, guest: &str, host: &str) -> bool {
    if !truth::hosts_of(resource).contains(&host) {
        return false;
    }
    let replica = &resource.on[host];
    // The target of a resync gets the new writes before it has the old ones.
    let has_gaps = replica.disks.contains(&Disk::Inconsistent)
        && !resource
            .on
            .values()
            .all(|other| replica.writes.includes(&other.writes));
    let is_sound = !replica.blank && !replica.broken && replica.corrupt == 0;
    is_sound && !has_gaps && replica.data[0].get(guest) >= fleet.acknowledged.get(guest)
}

/// With `quorum majority`, DRBD lets no host of a minority write.
fn has_votes(fleet: &Fleet, resource: &Resource, host: &str) -> bool {
    let voters = truth::hosts_of(resource);
    let is_present = |it: &&&str| {
        let replica = &resource.on[**it];
        fleet.drbd_path(host, it) && !replica.blank && !replica.broken
    };
    !resource.on[host].configured.quorum
        || 2 * voters.iter().filter(is_present).count() > voters.len()
}
