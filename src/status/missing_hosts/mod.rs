//! What `status --fleet` and `where` say about a host that does not answer.
//!
//! The host is up if it has responded, if a witness reaches it, or if DRBD is connected to it. The
//! note then says so. Otherwise it may be dead, and the note tells what to do in that case: where
//! its domUs, the *orphans*, can start, and which `failover` commands start them. `commands.rs`
//! chooses those commands. Nothing is changed here.

mod commands;

use crate::core::drbd::DrbdVersion;
use crate::core::fleet::diagnosis::Problem;
use crate::core::fleet::failover::{Orphan, Orphans, RoomPlan};
use crate::core::fleet::model::{Domu, DomuOnHost, Fleet, Location, NoAnswer, NoAnswerKind};
use crate::core::report::advice::{self, Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::names::{DomuName, HostName, join};
use crate::core::standby::selection::SkipReason;
use crate::host::observe::conflicts::ExternallyManagedDomus;
use crate::host::store::power_tab;
use crate::msg;
use crate::system::System;
use std::cell::RefCell;
use std::collections::BTreeMap;

/// What it takes to advise on the hosts that do not answer.
pub(super) struct MissingHosts<'a> {
    fleet: &'a Fleet,
    domus: &'a [Domu<'a>],
    /// The domUs that Pacemaker starts when their host was fenced. They need no failover.
    cluster_domus: ExternallyManagedDomus,
    /// The hosts that this one can switch off.
    switched_hosts: Vec<HostName>,
    /// The failover of each set of dead hosts, which is planned only once.
    foreseen: RefCell<BTreeMap<Vec<HostName>, (Orphans, RoomPlan)>>,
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
        // `check` names the faults of the table.
        let switched_hosts = power_tab::read(system).unwrap_or_default().hosts();
        MissingHosts {
            switched_hosts,
            foreseen: RefCell::default(),
            fleet,
            domus,
            cluster_domus,
        }
    }

    /// Why the host has not answered, and what to do.
    pub(super) fn note(&self, host: &HostName, no_answer: &NoAnswer) -> Note {
        let mut note = self.note_of_ssh_and_drbd(host, no_answer);
        let may_hang = no_answer.is_silence()
            && self.fleet.sign_of_life(host).is_some()
            && self.fleet.check_does_not_answer(host).is_ok();
        if !may_hang {
            return note;
        }
        let mut condition = msg!("{} hangs", host);
        if self.fleet.cluster_would_fence(host) {
            let text = msg!("If it is dead, the cluster fences it within a minute.");
            note.advice.push(Advice::Do(text));
            // Corosync can outlive the rest of a host.
            condition = msg!("{} still hangs after that", host);
        }
        if self.switched_hosts.contains(host) {
            let by_power = OwnCommand::FailoverByPower(host);
            note.advice.push(by_power.as_fix_if(condition));
        }
        note
    }

    fn note_of_ssh_and_drbd(&self, host: &HostName, no_answer: &NoAnswer) -> Note {
        // The host has responded, or its name is mistyped, or there is no key to ask it with.
        if !no_answer.is_silence() {
            let mut note = Note::new(no_answer.describe(), no_answer.advice.clone());
            // A host that has got its disks before its key has only DRBD to go by.
            let is_lost = self.fleet.here.resource_connected_to(host).is_none();
            if no_answer.kind == NoAnswerKind::NoKey && is_lost {
                note.advice.extend(self.advice_if_dead(host));
            }
            return note;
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
            let by_hand = || self.advice_if_dead(host);
            let advice = self.fleet.advice_for_silent_host(host, by_hand);
            Note::new(no_answer.describe(), advice).for_reader(&self.fleet.here.host)
        }
    }

    /// The domUs that `failover ALL` would start. Nothing, if the host shows any sign of life.
    pub(super) fn orphans_to_start(&self, host: &HostName) -> Vec<Orphan> {
        if !self.fleet.may_be_dead(host) {
            return Vec::new();
        }
        let (orphans, _) = self.orphans_if_dead(host);
        orphans.to_start
    }

    /// The domUs that would be down if the host were dead, sorted by what a failover does with
    /// them, and its plan. Pacemaker's are left out.
    fn orphans_if_dead(&self, dead: &HostName) -> (Orphans, RoomPlan) {
        let (mut orphans, plan) = self.foresee(std::slice::from_ref(dead));
        for orphan in &mut orphans.to_start {
            if let Some(host) = plan.host_of(&orphan.domu) {
                orphan.start_on = Some(host.clone());
            }
        }
        (orphans, plan)
    }

    fn foresee(&self, dead: &[HostName]) -> (Orphans, RoomPlan) {
        let domus = self.domus.iter();
        let domus = domus.filter(|domu| !self.cluster_domus.contains(&domu.name));
        let mut foreseen = self.foreseen.borrow_mut();
        let known = foreseen.entry(dead.to_vec());
        known
            .or_insert_with(|| self.fleet.foresee_failover(domus, dead))
            .clone()
    }

    /// The advice for the case that the host is dead: what becomes of its domUs, the commands that
    /// start them, and what to do for the domUs that run on other hosts.
    fn advice_if_dead(&self, dead: &HostName) -> Vec<Advice> {
        let this_host = &self.fleet.here.host;
        let (mut orphans, plan) = self.orphans_if_dead(dead);
        for list in [&mut orphans.to_start, &mut orphans.stopped_at_home] {
            list.retain(|orphan| !self.needs_only_a_start(&orphan.domu, dead));
        }
        let mut advice = Vec::new();
        advice.extend(self.what_pacemaker_starts(dead));
        advice.extend(self.where_they_can_start(&orphans.to_start, &plan));
        advice.extend(why_some_are_skipped(dead, &orphans));
        let without_config = self
            .fleet
            .wanted_domus_without_config(std::slice::from_ref(dead));
        if !without_config.is_empty() {
            advice.push(Advice::Do(msg!(
                "These were running there, and no host that answers has their config and disks: {}",
                join(&without_config, ", ")
            )));
        }
        advice.extend(self.failover_commands(dead, &orphans, &without_config));
        // A command for this host needs no "(on HOST)".
        advice
            .iter()
            .map(|line| line.as_seen_from(this_host))
            .collect()
    }

    /// Whether the domU has a problem of its own that advises `start`. Its absent hosts count as
    /// dead already then, so a failover would only be a second way to do the same.
    fn needs_only_a_start(&self, name: &DomuName, dead: &HostName) -> bool {
        let Some(domu) = self.domus.iter().find(|domu| domu.name == *name) else {
            return false;
        };
        let mut problems = domu.problems().into_iter();
        let counts_as_dead =
            domu.is_taken_over() || self.fleet.has_been_absent_since_declared(dead);
        counts_as_dead && problems.any(|found| found.problem == Problem::Stopped)
    }

    /// Names the domUs that may be on the dead host and are left to Pacemaker, if there are any.
    fn what_pacemaker_starts(&self, dead: &HostName) -> Option<Advice> {
        let domus = self.domus.iter().filter(|domu| may_be_on(domu, dead));
        let names = domus.map(|domu| &domu.name);
        let names = join(names.filter(|it| self.cluster_domus.contains(it)), ", ");
        let text = msg!("Pacemaker starts these when {} is fenced: {}", dead, names);
        (!names.is_empty()).then_some(Advice::Do(text))
    }

    /// The advice for domUs that run on a survivor, and would wait for the dead host at their next
    /// start. A failover prevents this, by declaring the host dead.
    fn advice_for_next_starts(&self, dead: &HostName) -> Vec<Advice> {
        let mut domus = Vec::new();
        for domu in self.domus {
            let would_wait = domu
                .current_host()
                .is_some_and(|runner| would_wait_for(runner, dead));
            if would_wait && !self.cluster_domus.contains(&domu.name) {
                domus.push(&domu.name);
            }
        }
        if domus.is_empty() {
            // A tiebreaker holds up no start, but can stall a domU.
            let has_stall = !self.fleet.domus_stalled_by(dead).is_empty();
            return Vec::from_iter(has_stall.then(|| self.failover_all(dead)));
        }
        let text = msg!(
            "These would wait for it at their next start: {}",
            join(domus, ", ")
        );
        vec![Advice::Do(text), self.failover_all(dead)]
    }

    /// Says for each host which orphans can start there: first those with the newest data, then
    /// those that may lack the last writes. A last sentence names those that can start nowhere.
    fn where_they_can_start(&self, orphans: &[Orphan], plan: &RoomPlan) -> Vec<Advice> {
        let lacks_room =
            |orphan: &Orphan| plan.without_room.iter().any(|it| it.domu == orphan.domu);
        let (without_room, orphans): (Vec<_>, Vec<_>) =
            orphans.iter().cloned().partition(lacks_room);
        let orphans = &orphans;
        let mut lines = Vec::new();
        for inventory in self.fleet.inventories() {
            let host = &inventory.host;
            if let Some(domus) = orphan_names(orphans, |orphan| orphan.is_ready_on(host)) {
                lines.push(msg!("Can start on {}: {}", host, domus));
            }
            let is_old = |it: &Orphan| it.may_be_old_on(host) && it.is_certainly_old();
            if let Some(domus) = orphan_names(orphans, is_old) {
                lines.push(msg!("Can start on {} with old data: {}", host, domus));
            }
            let is_uncertain = |it: &Orphan| it.may_be_old_on(host) && !it.is_certainly_old();
            if let Some(domus) = orphan_names(orphans, is_uncertain) {
                lines.push(msg!(
                    "Can start on {} with data that may be old: {}",
                    host,
                    domus
                ));
            }
        }
        if let Some(domus) = orphan_names(&without_room, |_| true) {
            lines.push(msg!("No room for: {}", domus));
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

/// Why a failover would skip an orphan that may have been running, and what helps.
fn why_some_are_skipped(dead: &HostName, orphans: &Orphans) -> Vec<Advice> {
    let mut sentences = Vec::new();
    for (orphan, reason) in &orphans.skipped {
        if reason.may_have_been_running() {
            let text = msg!(
                "{} would not be started: {}",
                orphan.domu,
                reason.describe()
            );
            sentences.push(Advice::Do(text));
            if let (SkipReason::Refused(refusal), Some(host)) = (reason, &orphan.start_on) {
                for step in refusal.advice.iter().cloned() {
                    sentences.push(step.when(msg!("{} is dead", dead)).on(host));
                }
            }
        }
    }
    sentences
}

/// Whether the domU that runs on `runner` would wait for `dead` at its next start, unless that host
/// is declared dead. False with DRBD 8.3, where a declaration does not help.
fn would_wait_for(runner: &DomuOnHost<'_>, dead: &HostName) -> bool {
    let version = runner.view.and_then(|view| view.drbd_version);
    // Only the disks in use count, not one that is only in the config so far. So the question is
    // put to a copy of `runner` that has no others.
    let mut in_use = runner.clone();
    in_use
        .disks
        .retain(|disk| disk.is_primary() && !disk.is_diskless());
    version != Some(DrbdVersion::V83) && in_use.absent_hosts_not_declared_dead().contains(dead)
}

/// Whether the domU is on that host, or its location is unknown and that host is a candidate.
fn may_be_on(domu: &Domu<'_>, host: &HostName) -> bool {
    match &domu.location {
        Location::Unknown(hosts) => hosts.contains(host),
        location => location.host() == Some(host),
    }
}

/// The names of the orphans that `is_included` accepts. `None` if there are none.
fn orphan_names(orphans: &[Orphan], is_included: impl Fn(&Orphan) -> bool) -> Option<String> {
    let included = orphans.iter().filter(|orphan| is_included(orphan));
    let names = join(included.map(|orphan| &orphan.domu), ", ");
    (!names.is_empty()).then_some(names)
}
