//! Answers the conditions of advice (`If dom0-beta is dead: …`) truthfully.

use crate::game::Game;
use crate::site::{DOMUS, Domu, HOSTS};
use crate::truth;
use sim::Fleet;

/// `None` for a condition that is not known here. `host` is where the command would be typed, and
/// `context` is text that names the domU.
pub fn holds(game: &Game<'_>, condition: &str, host: &str, context: [&str; 2]) -> Option<bool> {
    let named = HOSTS.into_iter().filter(|name| condition.contains(name));
    let named: Vec<&str> = named.collect();
    let mut pattern = condition.to_string();
    for name in &named {
        pattern = pattern.replace(name, "HOST");
    }
    for name in DOMUS {
        pattern = pattern.replace(name, "it");
    }
    if condition == "all these disks have been replaced" {
        return Some(game.truth(|fleet| {
            let words = context[0].split(' ');
            words
                .filter_map(|name| fleet.replica(host, name))
                .all(|it| it.blank)
        }));
    }
    let domus = &game.site.domus;
    let mut texts = [condition].into_iter().chain(context);
    let domu = texts.find_map(|text| domus.iter().find(|domu| text.contains(domu.name)));
    game.truth(|fleet| {
        of_hosts(fleet, &pattern, host, &named)
            .or_else(|| of_domu(fleet, &pattern, named.first().unwrap_or(&host), domu?))
    })
    .or_else(|| {
        let (first, second) = condition.split_once(", and ")?;
        Some(holds(game, first, host, context)? & holds(game, second, host, context)?)
    })
}

fn of_hosts(fleet: &Fleet, pattern: &str, host: &str, named: &[&str]) -> Option<bool> {
    if let Some(holds) = sim::judge::conditions::of_hosts(fleet, pattern, host, named) {
        return Some(holds);
    }
    Some(match pattern {
        "that is resolved"
        | "the resync is over"
        | "it does not arrive"
        | "it stays paused"
        | "xend.log shows that the migration has failed"
        | "it should run"
        | "HOST is up and it should run"
        | "it should run here"
        | "it should run at home"
        | "they should run at home"
        | "it should go home"
        | "its home is another host"
        | "its last writes may be lost"
        | "the newer data cannot be rescued"
        | "the last writes may be lost"
        | "its console is of no more use"
        | "its memory need not be examined"
        | "it was not paused on purpose"
        | "it is not being saved or migrated by hand"
        | "a start was interrupted"
        | "HOST stays up"
        | "this host stays up"
        | "it is over"
        | "the maintenance is over"
        | "you do not keep it as a backup"
        | "no snapshot is being taken"
        | "nothing uses it" => true,
        "you can log in to HOST another way, look there"
        | "it should run on a good disk meanwhile"
        | "its home is here"
        | "HOST is to be its home"
        | "its logical volume is gone"
        | "their logical volumes are gone"
        | "no guest needs it"
        | "it should be off"
        | "that is wrong"
        | "the disk is in order"
        | "HOST is gone"
        | "all hosts may trust each other"
        | "it no longer exists"
        | "it should be called it"
        | "a restart is acceptable"
        | "that is acceptable"
        | "no other host lists it"
        | "this host was renamed"
        | "it was removed on purpose" => false,
        _ => return None,
    })
}

/// `host`: the one that the condition names, or else where the command would be typed.
fn of_domu(fleet: &Fleet, pattern: &str, host: &str, domu: &Domu) -> Option<bool> {
    let keeper = truth::keeper(fleet, domu);
    let running = truth::runs_on(fleet, domu);
    let copies = truth::copies(fleet, domu);
    let last_write = fleet.acknowledged.get(domu.name).copied().unwrap_or(0);
    let has_latest_memory = running.is_none()
        && copies
            .iter()
            .any(|(on, copy)| *on == host && copy.beat == last_write);
    let is_unknown = |other: &&str| !fleet.ssh_path(host, other);
    Some(match pattern {
        "HOST is StandAlone" => truth::is_standalone(fleet, domu, host),
        "it is StandAlone again" | "that does not help" => domu
            .hosts
            .iter()
            .any(|on| truth::is_standalone(fleet, domu, on)),
        "the changes of HOST can be discarded" | "HOST has the discarded changes, too" => {
            truth::are_split(fleet, domu, host, keeper)
        }
        "HOST has no changes that you need" | "this host has no changes that you need" => {
            host != keeper
        }
        "HOST has the data to keep"
        | "HOST has the best data that is left"
        | "HOST has the disk to keep" => host == keeper,
        "the domain on HOST is the wrong one" | "it on HOST is the wrong domain" => host != keeper,
        "it--incoming on HOST is the wrong domain" => true,
        "it--migratedaway on HOST is the wrong domain" => !has_latest_memory,
        "it has certainly not run on another host since" => has_latest_memory,
        "it has, or you are unsure" => !has_latest_memory && running != Some(host),
        // Both are about another host than that of the command.
        "it is running only here" | "it is running there" => running.is_some_and(|on| on != host),
        "it is running on both hosts" => truth::runs_twice(fleet, domu),
        "its host is dead" => domu
            .hosts
            .iter()
            .filter(|on| is_unknown(on))
            .all(|on| !truth::is_on(fleet, on)),
        "the disk of HOST is sound" => !truth::is_behind(fleet, domu, host),
        // A blank disk has no changes, whichever host wrote last.
        "the disk has been replaced"
        | "this host has no changes that you need, and the disk has been replaced" => {
            fleet.replica(host, domu.name).is_some_and(|it| it.blank)
        }
        "its data is not newer" | "the failed disk has no newer data" => {
            fleet.read_beat(host, domu.name, 0, domu.name) == last_write
        }
        "its disks stay disconnected" => copies
            .iter()
            .any(|(on, copy)| *on == host && copy.disks.iter().any(|disk| disk.state != 4)),
        // The operator has destroyed nothing unasked.
        "only a paused it--incoming is there, and you have destroyed it" => false,
        _ => return None,
    })
}
