//! Answers the conditions of advice (`If dom0-beta is dead: …`) truthfully.

use super::advice::Advice;
use super::{copies, truth};
use crate::Fleet;
use crate::model::sync::Comparison;
use crate::model::{Replica, Resource};
use xen_drbd::core::drbd::{Connection, Role};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Answer {
    Yes,
    No,
    /// It is up to the operator, and one who wants all in order says yes.
    Gladly,
    /// It is up to the operator, and gives something up.
    Reluctantly,
    Unknown,
}

impl Answer {
    pub fn can_be_true(self) -> bool {
        matches!(self, Answer::Yes | Answer::Gladly | Answer::Reluctantly)
    }
}

impl From<bool> for Answer {
    fn from(is_true: bool) -> Answer {
        if is_true { Answer::Yes } else { Answer::No }
    }
}

pub(super) fn answer(fleet: &Fleet, condition: &str, advice: &Advice) -> Answer {
    let (here, command) = &advice.commands[0];
    let mut named = Vec::new();
    let mut pattern = Vec::new();
    for word in condition.split(' ') {
        let name = word.trim_end_matches(',');
        if fleet.hosts.contains_key(name) {
            named.push(name);
            pattern.push(word.replace(name, "HOST"));
        } else if fleet.guests.contains_key(word) {
            pattern.push("it".to_string());
        } else {
            pattern.push(word.to_string());
        }
    }
    let pattern = pattern.join(" ");
    if let Some(holds) = of_hosts(fleet, &pattern, here, &named) {
        return holds.into();
    }
    let host = named.first().copied().unwrap_or(here);
    let mut words = advice.commands.iter().flat_map(|(_, it)| it.split(' '));
    let resource = words.find_map(|word| {
        let name = word.split(':').next()?;
        fleet.resource(name).filter(|it| it.on.contains_key(host))
    });
    match (pattern.as_str(), resource) {
        ("HOST is up and it should run", _) => {
            gladly_if(truth::is_on(fleet, host) && could_run(fleet, command))
        }
        ("it should run", _) => gladly_if(could_run(fleet, command)),
        (
            "it should run here"
            | "it should run at home"
            | "they should run at home"
            | "it should go home",
            _,
        ) => gladly_if(fleet.resources.iter().all(truth::is_replicated)),
        (
            "it was not paused on purpose"
            | "it was not stopped on purpose"
            | "its memory need not be examined"
            | "its console is of no more use"
            | "it has, or you are unsure"
            | "the maintenance is over"
            | "the maintenance is over, and it should run"
            | "the maintenance is over, and it should run at home"
            | "the maintenance is over, and it should go home"
            | "it is over"
            | "the work is done",
            _,
        ) => Answer::Gladly,
        ("the newer data cannot be rescued", _) if has_lost_last_write(fleet, command) => {
            Answer::Gladly
        }
        (
            "it should be off"
            | "it is no longer wanted"
            | "its last writes may be lost"
            | "the last writes may be lost"
            | "the newer data cannot be rescued",
            _,
        ) => Answer::Reluctantly,
        // The guests have gone on without those writes.
        ("what only HOST has may be lost", _) if truth::is_healthy(fleet) => Answer::Gladly,
        ("its logical volume is gone", Some(resource)) => {
            let host = command.rsplit(' ').next().unwrap_or_default();
            let has_left = resource.on.get(host).is_some_and(|it| it.is_undefined);
            (has_left && truth::is_whole(fleet)).into()
        }
        // The work on a disk needs all its hosts.
        ("it can go on" | "it was interrupted" | "HOST is up" | "all its hosts are up", _) => {
            truth::is_whole(fleet).into()
        }
        ("it should run on HOST", _) => gladly_if(truth::is_healthy(fleet)),
        (
            "HOST is to be its standby"
            | "HOST is to be its home"
            | "it is retired"
            | "the two hosts with disks are to go on alone, without watchdogs",
            _,
        ) => gladly_if(truth::is_whole(fleet)),
        ("you no longer need it", _) => {
            gladly_if(command.starts_with("lvremove") || truth::is_whole(fleet))
        }
        ("its data is not newer" | "the failed disk has no newer data", _) => {
            let mut guests = command
                .split(' ')
                .filter(|it| fleet.guests.contains_key(*it));
            guests
                .any(|it| truth::has_last_write(fleet, it, here) && could_run(fleet, command))
                .into()
        }
        ("you have found the cause", _) => {
            let mut hosts = fleet.hosts.values();
            hosts.all(|host| host.outlets_off.is_empty()).into()
        }
        ("the disk has been replaced", Some(resource)) => resource.on[host].blank.into(),
        ("the disk of HOST is sound", Some(resource)) => {
            (resource.on[host].role == Role::Primary && truth::is_whole(fleet)).into()
        }
        ("all these disks have been replaced", _) => {
            let mut disks = command
                .split(' ')
                .filter_map(|name| fleet.replica(host, name));
            disks.all(|it| it.blank).into()
        }
        ("HOST has the best data that is left", Some(resource)) => {
            let mut others = resource.on.iter().filter(|(other, _)| *other != host);
            (truth::is_whole(fleet)
                && others.all(|(_, it)| it.is_undefined || !copies::is_whole(it)))
            .into()
        }
        ("HOST is StandAlone", Some(resource)) => {
            let replica = &resource.on[host];
            let mut links = replica.peers.values();
            (replica.up && links.any(|it| it.state == Connection::StandAlone)).into()
        }
        ("the changes of HOST can be discarded", Some(resource)) => {
            let loses_to = |(other, replica): (&String, &Replica)| {
                truth::last_write(replica) > truth::last_write(&resource.on[host])
                    && fleet.compare(&resource.name, host, other) == Comparison::SplitBrain
            };
            resource.on.iter().any(loses_to).into()
        }
        _ => Answer::Unknown,
    }
}

/// Nobody wants what another problem of the same report rules out.
fn gladly_if(is_possible: bool) -> Answer {
    if is_possible {
        Answer::Gladly
    } else {
        Answer::No
    }
}

/// The command names a guest whose last write is on none of its present hosts.
fn has_lost_last_write(fleet: &Fleet, command: &str) -> bool {
    let mut guests = command
        .split(' ')
        .filter(|it| fleet.guests.contains_key(*it));
    guests.any(|guest| {
        let mut hosts = truth::holders(fleet, guest).into_iter();
        !hosts.any(|host| truth::has_last_write(fleet, guest, host))
    })
}

/// The command names a guest that has run. A living host has its disks, no other guest has taken
/// them since, and DRBD's link between its living hosts is not cut.
fn could_run(fleet: &Fleet, command: &str) -> bool {
    let mut words = command.split(' ');
    let Some(guest) = words.find(|it| fleet.guests.contains_key(*it)) else {
        return false;
    };
    if truth::runs_on(fleet, guest).is_some() {
        return true;
    }
    let mut hosts = truth::holders(fleet, guest);
    hosts.retain(|host| truth::is_on(fleet, host));
    let is_usable = |resource: &Resource| {
        let is_free = resource.on.values().all(|it| it.openers.is_empty());
        let mut replicas = hosts.iter().filter_map(|host| resource.on.get(*host));
        (is_free || resource.is_shared()) && replicas.any(copies::is_whole)
    };
    let reaches_all = |host: &&str| hosts.iter().all(|other| fleet.drbd_path(host, other));
    truth::resources_of(fleet, guest).into_iter().all(is_usable) && hosts.iter().all(reaches_all)
}

/// The conditions that ask whether hosts are up. In `pattern`, HOST stands for each of `named`.
pub fn of_hosts(fleet: &Fleet, pattern: &str, here: &str, named: &[&str]) -> Option<bool> {
    Some(match pattern {
        "HOST is dead"
        | "HOST is dead as well"
        | "HOST, HOST are all dead"
        | "HOST, HOST, HOST are all dead"
        | "HOST is switched off"
        | "HOST has stayed off"
        | "HOST, HOST has stayed off"
        | "HOST is dead, and HOST has stayed off"
        | "HOST is dead and its domU of this name may be lost"
        | "HOST is dead and its last writes may be lost" => {
            named.iter().all(|name| !truth::is_on(fleet, name))
        }
        "HOST is reachable" | "HOST is reachable again" | "HOST is up again" => {
            named.iter().all(|name| fleet.ssh_path(here, name))
        }
        _ => return None,
    })
}
