//! How the truth of the simulated hosts answers each line of [`super::conditions`].

use super::advice::Advice;
use super::conditions::Answer;
use super::{copies, truth};
use crate::Fleet;
use crate::model::sync::Comparison;
use crate::model::{Domain, Replica, Resource};
use crate::programs::host_keys;
use serde_json::Value;
use xen_drbd::core::drbd::{Connection, Disk, Role};

/// A condition, with what it is about.
pub(super) struct Question<'a> {
    fleet: &'a Fleet,
    condition: &'a str,
    problem: &'a str,
    /// The host on which the command would be typed.
    here: &'a str,
    command: &'a str,
    /// The hosts that the condition names.
    hosts: Vec<String>,
    /// The first guest that the condition, the commands or the problem name, if it has ever run.
    guest: Option<&'a str>,
    /// The resources that the commands name, or else those of the guest.
    resources: Vec<&'a Resource>,
}

impl<'a> Question<'a> {
    pub(super) fn new(
        fleet: &'a Fleet,
        condition: &'a str,
        advice: &'a Advice,
        hosts: Vec<String>,
    ) -> Question<'a> {
        let (here, command) = &advice.commands[0];
        let in_commands = advice.commands.iter().flat_map(|(_, it)| names_in(it));
        let mut names = names_in(condition)
            .chain(in_commands.clone())
            .chain(names_in(&advice.problem));
        let guest = names.find_map(|name| guest_called(fleet, name));
        let mut resources = Vec::from_iter(in_commands.filter_map(|name| fleet.resource(name)));
        if let Some(guest) = guest.filter(|_| resources.is_empty()) {
            resources = truth::resources_of(fleet, guest);
        }
        Question {
            fleet,
            condition,
            problem: &advice.problem,
            here,
            command,
            hosts,
            guest,
            resources,
        }
    }

    /// The host that the condition names, or else that of the command.
    fn host(&self) -> &str {
        self.hosts.first().map_or(self.here, String::as_str)
    }

    fn replicas_on(&self, host: &str) -> Vec<&'a Replica> {
        Vec::from_iter(self.resources.iter().filter_map(|it| it.on.get(host)))
    }

    /// Those that are named, and the other disks of the guest.
    fn all_resources(&self) -> Vec<&'a Resource> {
        let of_guest = self.guest.map(|it| truth::resources_of(self.fleet, it));
        [self.resources.clone(), of_guest.unwrap_or_default()].concat()
    }

    fn holders(&self) -> Vec<&'a str> {
        let resources = self.all_resources().into_iter();
        resources.flat_map(truth::hosts_of).collect()
    }

    fn runner(&self) -> Option<&'a str> {
        truth::runs_on(self.fleet, self.guest?)
    }

    fn domains(&self) -> Vec<(&'a str, &'a Domain)> {
        self.guest
            .map_or(Vec::new(), |it| truth::domains(self.fleet, it))
    }

    /// The host with the data to keep.
    fn keeper(&self) -> Option<&'a str> {
        truth::keeper(self.fleet, self.guest?)
    }

    fn has_latest_memory(&self) -> bool {
        let is_latest = |(host, domain): &(&str, &Domain)| {
            let last_write = self.fleet.acknowledged.get(&domain.guest);
            *host == self.host() && domain.beat == last_write.copied().unwrap_or(0)
        };
        self.runner().is_none() && self.domains().iter().any(is_latest)
    }

    fn are_split(&self, a: &str, b: &str) -> bool {
        let mut resources = self.all_resources().into_iter();
        resources.any(|it| self.fleet.compare(&it.name, a, b) == Comparison::SplitBrain)
    }
}

fn names_in(text: &str) -> impl Iterator<Item = &str> + Clone {
    text.split(|it: char| !it.is_alphanumeric() && !"-_".contains(it))
}

/// By its own name, that of a disk, or one that a migration gives to its domain.
fn guest_called<'a>(fleet: &'a Fleet, name: &str) -> Option<&'a str> {
    let name = name.trim_start_matches("migrating-");
    let name = name.split("--").next()?;
    let mut guests = fleet.guests.iter();
    let by_disk = guests.find(|(_, guest)| guest.resources.iter().any(|it| it == name));
    let (guest, _) = fleet.guests.get_key_value(name).or(by_disk)?;
    Some(guest)
}

fn has_standalone_link(replica: &Replica) -> bool {
    let mut links = replica.peers.values();
    replica.up && links.any(|it| it.state == Connection::StandAlone)
}

fn either(is_true: bool, then: Answer, otherwise: Answer) -> Answer {
    if is_true { then } else { otherwise }
}

pub(super) fn are_off(asked: &Question<'_>) -> Answer {
    let mut hosts = asked.hosts.iter();
    hosts.all(|it| !truth::is_on(asked.fleet, it)).into()
}

pub(super) fn is_alone_off(asked: &Question<'_>) -> Answer {
    let mut hosts = asked.fleet.hosts.keys();
    let is_as_said = |it: &String| truth::is_on(asked.fleet, it) != asked.hosts.contains(it);
    hosts.all(is_as_said).into()
}

pub(super) fn are_silent_holders_off(asked: &Question<'_>) -> Answer {
    let mut silent = asked.holders();
    silent.retain(|it| *it != asked.here && !asked.fleet.ssh_path(asked.here, it));
    let mut silent = silent.into_iter();
    silent.all(|it| !truth::is_on(asked.fleet, it)).into()
}

pub(super) fn are_reachable(asked: &Question<'_>) -> Answer {
    let mut hosts = asked.hosts.iter();
    let is_true = hosts.all(|it| {
        asked.fleet.ssh_path(asked.here, it) && !host_keys::is_refused(asked.fleet, asked.here, it)
    });
    either(is_true, Answer::Yes, Answer::Later)
}

pub(super) fn has_lost_its_name(asked: &Question<'_>) -> Answer {
    let old = asked.condition.split(' ').next().unwrap_or_default();
    let new = asked.command.split(' ').nth(2).unwrap_or_default();
    (asked.fleet.resolve(old).is_none() && asked.fleet.resolve(new).is_some()).into()
}

pub(super) fn is_fleet_whole(asked: &Question<'_>) -> Answer {
    either(truth::is_whole(asked.fleet), Answer::Yes, Answer::Later)
}

/// A job that has just stopped at an obstacle cannot go on yet.
pub(super) fn can_disk_job_go_on(asked: &Question<'_>) -> Answer {
    let has_just_stopped = asked.problem.contains("is not finished.");
    either(has_just_stopped, Answer::Later, is_fleet_whole(asked))
}

pub(super) fn is_nothing_at_work(asked: &Question<'_>) -> Answer {
    truth::is_calm(asked.fleet).into()
}

pub(super) fn is_calm_on_working_disks(asked: &Question<'_>) -> Answer {
    let mut replicas = asked.fleet.resources.iter().flat_map(|it| it.on.values());
    either(
        replicas.any(|it| it.broken),
        Answer::Later,
        is_nothing_at_work(asked),
    )
}

pub(super) fn are_all_outlets_on(asked: &Question<'_>) -> Answer {
    let mut hosts = asked.fleet.hosts.values();
    hosts.all(|host| host.outlets_off.is_empty()).into()
}

pub(super) fn runs_twice(asked: &Question<'_>) -> Answer {
    let domains = asked.domains().into_iter();
    (domains.filter(|(_, it)| it.executes()).count() > 1).into()
}

/// The command is for the host on which it does not run.
pub(super) fn runs_on_another_host(asked: &Question<'_>) -> Answer {
    let mut domains = asked.domains().into_iter();
    let runs_here = domains.any(|(host, it)| host == asked.here && it.executes());
    (asked.runner().is_some() && !runs_here).into()
}

pub(super) fn is_wrong_domain(asked: &Question<'_>) -> Answer {
    if asked.condition.contains("--incoming ") {
        Answer::Yes
    } else if asked.condition.contains("--migratedaway ") {
        (!asked.has_latest_memory()).into()
    } else {
        is_not_keeper(asked)
    }
}

pub(super) fn has_latest_memory(asked: &Question<'_>) -> Answer {
    asked.has_latest_memory().into()
}

pub(super) fn may_have_old_memory(asked: &Question<'_>) -> Answer {
    (!asked.has_latest_memory() && asked.runner() != Some(asked.here)).into()
}

pub(super) fn has_domain_without_disks(asked: &Question<'_>) -> Answer {
    let lacks_disk = |(host, domain): &(&str, &Domain)| {
        *host == asked.here && domain.disks.iter().any(|disk| disk.state != 4)
    };
    asked.domains().iter().any(lacks_disk).into()
}

/// Without a table that lists the guest, nothing shows where it belongs.
pub(super) fn is_home(asked: &Question<'_>) -> Answer {
    match asked.guest.and_then(|it| truth::home_of(asked.fleet, it)) {
        Some(home) => (home == asked.here).into(),
        None => Answer::OnlyAPersonKnows,
    }
}

pub(super) fn is_not_home(asked: &Question<'_>) -> Answer {
    match is_home(asked) {
        Answer::Yes => Answer::No,
        Answer::No => Answer::Yes,
        other => other,
    }
}

/// It is asked after the advice above it has been followed.
pub(super) fn is_any_host_standalone(asked: &Question<'_>) -> Answer {
    let resources = asked.all_resources().into_iter();
    let mut replicas = resources.flat_map(|it| it.on.values());
    either(replicas.any(has_standalone_link), Answer::Later, Answer::No)
}

pub(super) fn has_no_split_brain(asked: &Question<'_>) -> Answer {
    let mut holders = asked.holders().into_iter();
    holders.all(|it| !asked.are_split(asked.here, it)).into()
}

pub(super) fn loses_split_brain(asked: &Question<'_>) -> Answer {
    let is_split = |keeper| asked.are_split(asked.host(), keeper);
    asked.keeper().is_some_and(is_split).into()
}

pub(super) fn is_keeper(asked: &Question<'_>) -> Answer {
    (asked.keeper() == Some(asked.host())).into()
}

/// A blank disk has no changes, whichever host wrote last.
pub(super) fn is_not_keeper(asked: &Question<'_>) -> Answer {
    let is_blank = are_disks_blank(asked) == Answer::Yes;
    (is_blank || asked.keeper().is_some_and(|it| it != asked.host())).into()
}

pub(super) fn has_best_data_left(asked: &Question<'_>) -> Answer {
    let replicas = asked.resources.iter().flat_map(|it| &it.on);
    let mut others = replicas.filter(|(host, _)| *host != asked.host());
    let is_only_detached =
        |it: &Replica| !it.broken && !it.blank && !it.client && it.disks.contains(&Disk::Diskless);
    if others.all(|(_, it)| it.is_undefined || !(copies::is_whole(it) || is_only_detached(it))) {
        return is_fleet_whole(asked);
    }
    is_keeper(asked)
}

pub(super) fn has_last_write(asked: &Question<'_>) -> Answer {
    let is_here = |guest| truth::has_last_write(asked.fleet, guest, asked.here);
    asked.guest.is_some_and(is_here).into()
}

pub(super) fn is_resync_over(asked: &Question<'_>) -> Answer {
    let mut resources = asked.resources.iter();
    let is_true = resources.all(|it| truth::is_replicated(it));
    either(is_true, Answer::Yes, Answer::Later)
}

/// It lacks no write, and no guest works on a copy that is to be overwritten.
pub(super) fn is_sound(asked: &Question<'_>) -> Answer {
    let host = asked.host();
    // With three replicas, the command names the one that it overwrites.
    let peer = asked.command.split_once(':').map(|(_, peer)| peer);
    let is_best = |resource: &&Resource| {
        let mut others = resource.on.iter().filter(|(other, _)| *other != host);
        others.all(|(other, replica)| {
            let is_spared = peer.is_some_and(|it| it != *other);
            (is_spared || replica.role != Role::Primary)
                && !truth::lacks_writes(asked.fleet, &resource.name, host, other)
        })
    };
    asked.resources.iter().all(is_best).into()
}

pub(super) fn are_disks_blank(asked: &Question<'_>) -> Answer {
    let replicas = asked.replicas_on(asked.host());
    (!replicas.is_empty() && replicas.iter().all(|it| it.blank && !it.broken)).into()
}

/// The command ends with the host of that volume.
pub(super) fn is_volume_gone(asked: &Question<'_>) -> Answer {
    let host = asked.command.rsplit(' ').next().unwrap_or_default();
    asked
        .replicas_on(host)
        .iter()
        .any(|it| it.is_undefined)
        .into()
}

pub(super) fn gladly(_: &Question<'_>) -> Answer {
    Answer::Gladly
}

pub(super) fn gladly_if_healthy(asked: &Question<'_>) -> Answer {
    either(
        truth::is_healthy(asked.fleet),
        Answer::Gladly,
        Answer::Unwanted,
    )
}

pub(super) fn gladly_if_whole(asked: &Question<'_>) -> Answer {
    either(
        truth::is_whole(asked.fleet),
        Answer::Gladly,
        Answer::Unwanted,
    )
}

pub(super) fn reluctantly(_: &Question<'_>) -> Answer {
    Answer::Reluctantly
}

/// The guest's last write is on none of its present hosts, or only on a blank or partial disk.
pub(super) fn gladly_if_lost_already(asked: &Question<'_>) -> Answer {
    let is_lost = asked.guest.is_some_and(|guest| {
        let mut hosts = truth::holders(asked.fleet, guest).into_iter();
        !hosts.any(|host| {
            let is_of_no_use = |it: &&Replica| it.blank || it.disks.contains(&Disk::Inconsistent);
            !asked.replicas_on(host).iter().any(is_of_no_use)
                && truth::has_last_write(asked.fleet, guest, host)
        })
    });
    either(is_lost, Answer::Gladly, Answer::Reluctantly)
}

pub(super) fn gladly_if_guests_went_on(asked: &Question<'_>) -> Answer {
    either(
        truth::is_healthy(asked.fleet),
        Answer::Gladly,
        Answer::Reluctantly,
    )
}

pub(super) fn unwanted(_: &Question<'_>) -> Answer {
    Answer::Unwanted
}

pub(super) fn later(_: &Question<'_>) -> Answer {
    Answer::Later
}

pub(super) fn only_a_person(_: &Question<'_>) -> Answer {
    Answer::OnlyAPersonKnows
}

/// One host that has the snapshot as complete is enough for the list.
pub(super) fn is_snapshot_incomplete(asked: &Question<'_>) -> Answer {
    let is_named = |word: &Value| asked.command.split(' ').any(|it| *word == it);
    for host in asked.fleet.hosts.values() {
        let record = host.record();
        for snapshot in record["snapshots"].as_array().into_iter().flatten() {
            if is_named(&snapshot["domu"])
                && is_named(&snapshot["label"])
                && snapshot["is_complete"] == true
            {
                return Answer::No;
            }
        }
    }
    Answer::Yes
}

pub(super) fn can_root_log_in(question: &Question<'_>) -> Answer {
    let has_logins = question.fleet.hosts.values().all(|host| host.root_ssh);
    is_fleet_whole(question).max(has_logins.into())
}
