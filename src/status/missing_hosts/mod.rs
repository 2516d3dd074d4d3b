//! What `status --fleet` and `where` say about a host that does not answer.
//!
//! The host is up if it has responded, if a witness reaches it, or if DRBD is connected to it. The
//! note then says so. Otherwise it may be dead, and the note tells what to do in that case: where
//! its domUs, the *orphans*, can start, and which `failover` commands start them. `commands.rs`
//! chooses those commands. Nothing is changed here.

mod commands;

use crate::core::advice::{self, Advice, Note};
use crate::core::drbd::DrbdVersion;
use crate::core::fleet::{Domu, DomuOnHost, Fleet, Location, NoAnswer, Orphan, Orphans, Problem};
use crate::core::names::{DomuName, HostName, has_host, join, unique};
use crate::host::observe::conflicts::ExternallyManagedDomus;
use crate::msg;
use crate::system::System;
use commands::{failover_all_if_dead, failover_commands};

/// What it takes to advise on the hosts that do not answer.
pub(super) struct MissingHosts<'a> {
    fleet: &'a Fleet,
    domus: &'a [Domu<'a>],
    /// The domUs that Pacemaker starts when their host was fenced. They need no failover.
    cluster_domus: ExternallyManagedDomus,
}

impl<'a> MissingHosts<'a> {
    pub(super) fn new(
        system: &dyn System,
        fleet: &'a Fleet,
        domus: &'a [Domu<'a>],
    ) -> MissingHosts<'a> {
        // Pacemaker is asked only if there is a host to advise on.
        let cluster_domus = if fleet.have_all_answered() {
            ExternallyManagedDomus::default()
        } else {
            ExternallyManagedDomus::of_running_pacemaker(system)
        };
        MissingHosts {
            fleet,
            domus,
            cluster_domus,
        }
    }

    /// Why the host has not answered, and what to do.
    pub(super) fn note(&self, host: &HostName, no_answer: &NoAnswer) -> Note {
        // The host has responded, or its name is mistyped, or there is no key to ask it with.
        if !no_answer.is_silence() {
            return Note::new(no_answer.describe(), no_answer.advice_unless_silent());
        }
        let text = no_answer.in_one_line();
        // DRBD stays connected to a dead host until a ping times out, so the signs of life below
        // can be out of date.
        let just_died = advice::retry_if_just_died(host.as_str());
        if let Some((witness, _)) = self.fleet.witness_that_reaches(host) {
            let what = msg!("no answer ({}), but {} can reach it", text, witness);
            let check = Advice::Do(msg!("Check the link from {}.", self.fleet.here.host));
            Note::new(what, [just_died, check])
        } else if self.fleet.here.resource_connected_to(host).is_some() {
            let what = msg!("no answer by ssh ({}), but DRBD is connected to it", text);
            Note::new(
                what,
                [just_died].into_iter().chain(no_answer.advice.clone()),
            )
        } else {
            Note::new(no_answer.describe(), self.advice_if_dead(host))
        }
    }

    /// The domUs that `failover ALL` would start. Nothing, if the host shows any sign of life.
    pub(super) fn orphans_to_start(&self, host: &HostName) -> Vec<Orphan> {
        if !self.fleet.may_be_dead(host) {
            return Vec::new();
        }
        self.orphans_if_dead(host).to_start
    }

    /// The domUs that would be down if the host were dead, sorted by what a failover does with
    /// them. Pacemaker's are left out.
    fn orphans_if_dead(&self, dead: &HostName) -> Orphans {
        let domus = self
            .domus
            .iter()
            .filter(|domu| !self.cluster_domus.contains(&domu.name));
        Orphans::of(domus, std::slice::from_ref(dead))
    }

    /// The advice for the case that the host is dead: what becomes of its domUs, the commands that
    /// start them, and what to do for the domUs that run on other hosts.
    fn advice_if_dead(&self, dead: &HostName) -> Vec<Advice> {
        let this_host = &self.fleet.here.host;
        let mut orphans = self.orphans_if_dead(dead);
        orphans
            .to_start
            .retain(|orphan| !self.needs_only_a_start(&orphan.domu));
        let mut advice = Vec::new();
        advice.extend(self.what_pacemaker_starts(dead));
        advice.extend(self.where_they_can_start(&orphans.to_start));
        advice.extend(why_some_are_skipped(&orphans));
        let failovers = match self.what_has_no_config(dead) {
            Some(sentence) => {
                advice.push(sentence);
                // `failover ALL` first makes the missing copies of configs, if it can. So it may
                // start these domUs after all, and otherwise says what is wrong.
                vec![failover_all_if_dead(dead, this_host)]
            }
            None => failover_commands(self.fleet, dead, &orphans),
        };
        let for_next_starts = self.advice_for_next_starts(dead, &failovers);
        advice.extend(failovers);
        advice.extend(for_next_starts);
        // A command for this host needs no "(on HOST)".
        advice
            .iter()
            .map(|line| line.as_seen_from(this_host))
            .collect()
    }

    /// Whether the domU has a problem of its own that advises `start`. Its absent hosts count as
    /// dead already then, so a failover would only be a second way to do the same.
    fn needs_only_a_start(&self, name: &DomuName) -> bool {
        let Some(domu) = self.domus.iter().find(|domu| domu.name == *name) else {
            return false;
        };
        let mut problems = domu.problems().into_iter();
        domu.is_taken_over() && problems.any(|found| found.problem == Problem::Stopped)
    }

    /// Names the domUs that were running on the dead host by its list, and of which no host that
    /// answers has a config, if there are any.
    fn what_has_no_config(&self, dead: &HostName) -> Option<Advice> {
        let without_config = self
            .fleet
            .wanted_domus_without_config(std::slice::from_ref(dead));
        if without_config.is_empty() {
            return None;
        }
        Some(Advice::Do(msg!(
            "These were running there, and have no usable config here: {}",
            join(without_config, ", ")
        )))
    }

    /// Names the domUs that may be on the dead host and are left to Pacemaker, if there are any.
    fn what_pacemaker_starts(&self, dead: &HostName) -> Option<Advice> {
        let domus = self
            .domus
            .iter()
            .filter(|domu| self.cluster_domus.contains(&domu.name) && may_be_on(domu, dead));
        let names = join(domus.map(|domu| &domu.name), ", ");
        if names.is_empty() {
            return None;
        }
        Some(Advice::Do(msg!(
            "Pacemaker starts these when {} is fenced: {}",
            dead,
            names
        )))
    }

    /// The advice for domUs that run on a survivor, and would wait for the dead host at their next
    /// start. `failover ALL` on that survivor prevents this, by declaring the host dead.
    ///
    /// `failovers` are the commands that are advised already. If one of them is for a host with a
    /// disk of the domU, the domU needs no further command.
    fn advice_for_next_starts(&self, dead: &HostName, failovers: &[Advice]) -> Vec<Advice> {
        let (mut domus, mut commands) = (Vec::new(), Vec::new());
        for domu in self
            .domus
            .iter()
            .filter(|domu| !self.cluster_domus.contains(&domu.name))
        {
            if let Some(runner) = domu.current_host()
                && would_wait_for(runner, dead)
                && !is_any_typed_on_disk_host(failovers, domu)
            {
                domus.push(&domu.name);
                commands.push(failover_all_if_dead(dead, runner.host));
            }
        }
        if domus.is_empty() {
            return Vec::new();
        }
        let text = msg!(
            "These would wait for it at their next start: {}",
            join(domus, ", ")
        );
        [vec![Advice::Do(text)], unique(commands)].concat()
    }

    /// Says for each host which orphans can start there: first those with the newest data, then
    /// those that may lack the last writes. A last sentence names those that can start nowhere.
    fn where_they_can_start(&self, orphans: &[Orphan]) -> Vec<Advice> {
        let mut lines = Vec::new();
        for inventory in self.fleet.inventories() {
            let host = &inventory.host;
            if let Some(domus) = orphan_names(orphans, |orphan| orphan.is_ready_on(host)) {
                lines.push(msg!("Can start on {}: {}", host, domus));
            }
            if let Some(domus) = orphan_names(orphans, |orphan| orphan.may_be_old_on(host)) {
                lines.push(msg!(
                    "Can start on {} with data that may be old: {}",
                    host,
                    domus
                ));
            }
        }
        if let Some(domus) = orphan_names(orphans, |orphan| orphan.start_on.is_none()) {
            lines.push(msg!(
                "No host that answers has the config and usable disks of: {}",
                domus
            ));
        }
        lines.into_iter().map(Advice::Do).collect()
    }
}

/// One sentence for each orphan that may have been running, and that `failover ALL` would skip.
fn why_some_are_skipped(orphans: &Orphans) -> Vec<Advice> {
    let mut sentences = Vec::new();
    for (orphan, reason) in &orphans.skipped {
        if reason.may_have_been_running() {
            let text = msg!(
                "{} would not be started: {}",
                orphan.domu,
                reason.describe()
            );
            sentences.push(Advice::Do(text));
        }
    }
    sentences
}

/// Whether one of the commands is to be typed on a host that has a disk of the domU.
fn is_any_typed_on_disk_host(commands: &[Advice], domu: &Domu<'_>) -> bool {
    let has_disk = |on: &DomuOnHost<'_>| on.disks.iter().any(|disk| !disk.is_diskless());
    commands.iter().any(|command| match command {
        Advice::On(host, _) => domu.hosts.iter().any(|on| on.host == host && has_disk(on)),
        _ => false,
    })
}

/// Whether the domU that runs on `runner` would wait for `dead` at its next start, unless that host
/// is declared dead. False with DRBD 8.3, where a declaration does not help.
fn would_wait_for(runner: &DomuOnHost<'_>, dead: &HostName) -> bool {
    let version = runner.snapshot.and_then(|snapshot| snapshot.drbd_version);
    // Only the disks in use count, not one that is only in the config so far. So the question is
    // put to a copy of `runner` that has no others.
    let mut in_use = runner.clone();
    in_use
        .disks
        .retain(|disk| disk.is_primary() && !disk.is_diskless());
    version != Some(DrbdVersion::V83) && has_host(&in_use.absent_hosts_not_declared_dead(), dead)
}

/// Whether the domU is on that host, or its location is unknown and that host is a candidate.
fn may_be_on(domu: &Domu<'_>, host: &HostName) -> bool {
    match &domu.location {
        Location::Unknown(hosts) => hosts.iter().any(|other| other.same_host(host)),
        location => location.host().is_some_and(|other| other.same_host(host)),
    }
}

/// The names of the orphans that `is_included` accepts. `None` if there are none.
fn orphan_names(orphans: &[Orphan], is_included: impl Fn(&Orphan) -> bool) -> Option<String> {
    let domus: Vec<&DomuName> = orphans
        .iter()
        .filter(|orphan| is_included(orphan))
        .map(|orphan| &orphan.domu)
        .collect();
    (!domus.is_empty()).then(|| join(domus, ", "))
}
