//! What the failover of a host prints. A `report_` function also adds it to the result. Nothing here
//! asks a question or changes a host.
//!
//! This file has what comes before the question, and [`not_started`] what follows the starts. Most
//! advice repeats the operator's command for another host or domU, and [`commands`] spells that.

mod commands;
mod not_started;
mod overlooked;

use super::stalls;
use crate::core::failover::{
    Plan, async_protocol_warning, dead_host_went_on_warning, unasked_tiebreaker_warnings,
    witness_doubts,
};
use crate::core::fleet::failover::{Orphan, Orphans};
use crate::core::fleet::model::DomuOnHost;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{Exit, Failure};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, join, unique};
use crate::core::standby::selection::SkipReason;
use crate::core::stored::failover_result::why_excepted;
use crate::failover::FailoverRun;
use crate::failover::job::FencedBy;
use crate::host::context::Context;
use crate::host::observe::cluster_status;
use crate::host::observe::inspect::HostState;
use crate::host::store::config_copies;
use crate::msg;
use crate::system::To;
use std::cell::LazyCell;
use std::collections::BTreeMap;

/// A younger age tells only of the death itself.
const NOTABLE_AGE_SECONDS: u64 = 600;

fn print_note(context: Context<'_>, to: To, note: &Note) {
    match note.advice.as_slice() {
        [] => context.console.print_message(to, &note.what),
        advice => context.print_with_advice(to, &note.what, advice),
    }
}

impl FailoverRun<'_> {
    /// For a domU that stays down on purpose.
    pub(super) fn report_left_off(&mut self, domu: &DomuName, why: Note) {
        print_note(self.context, To::Out, &why);
        self.result.left_off(domu, &why);
    }

    /// For domUs that may have been running, and are not even tried.
    pub(super) fn report_not_tried<'d>(
        &mut self,
        to: To,
        domus: impl IntoIterator<Item = &'d DomuName>,
        why: Note,
    ) {
        print_note(self.context, to, &why);
        for domu in domus {
            self.result.not_tried(domu, why.clone());
        }
    }

    /// For what keeps the failover from being complete, and is about no known domU.
    pub(super) fn report_problem(&mut self, what: impl Into<Note>) {
        let note = what.into();
        print_note(self.context, To::Err, &note);
        let problem = Failure::of_note(Exit::PartlyFailed, note);
        self.result.problems.push(problem);
    }

    /// Says why an orphan is left down, and how to start it all the same if any host could.
    fn with_start_by_name(&self, text: Message, orphan: &Orphan) -> Note {
        let advice = self.job.failover_if_wanted(&orphan.domu);
        let there = orphan.start_on.as_ref().map(|host| advice.on(host));
        Note::new(text, there).for_reader(self.us())
    }

    /// What only a survivor itself can tell, at the end of its part.
    pub(super) fn report_on_this_host(&mut self, here: &HostState) {
        super::warn_of_maintenance(self.context);
        // A config that cannot be read may be that of a domU of the dead host.
        self.report_broken_configs(here);
    }

    /// Prints what the operator is to agree to.
    pub(super) fn print_plan(&mut self, plan: &Plan<'_>) {
        let (context, job) = (self.context, self.job);
        let shares = self.offered_shares(&plan.room);
        if job.fenced_by == FencedBy::Nobody {
            context.err(msg!(
            "WARNING: {} is up, but the disks of these domUs have failed there: {}\nOnly what was written there while DRBD was disconnected will be lost.",
            job.host(),
            join(plan.domus.iter().map(|it| &it.name), ", ")
        ));
        } else {
            self.report_findings(plan);
        }
        for request in &plan.room.without_room {
            let hosts = join(request.hosts.iter().map(|(host, _)| host), ", ");
            let (domu, needed_mib) = (&request.domu, request.hosts[0].1);
            context.err(msg!(
                "No room for {} ({} MiB) on {}.",
                domu,
                needed_mib,
                hosts
            ));
        }
        let mut guessed = plan.orphans.guessed_to_have_run.clone();
        guessed.retain(|domu| shares.values().any(|it| it.contains(domu)));
        if !guessed.is_empty() {
            context.warn(msg!(
                "No current list of {} has these, so they are a guess: {}",
                join(&job.dead, ", "),
                join(guessed, ", ")
            ));
        }
        if !shares.is_empty() {
            self.print_risks(&shares, &plan.needing_consent());
        }
    }

    /// Reports the domUs that will not be started, and warns of what could not be seen.
    fn report_findings(&mut self, plan: &Plan<'_>) {
        let (context, fleet, all_dead) = (self.context, self.fleet, &self.job.dead);
        // Each is open until something else is known of it.
        for domu in plan.orphans.down_domus() {
            let why = msg!("{} has not been started yet.", domu);
            self.result.not_tried(domu, why.into());
        }
        for domu in &plan.excepted {
            let why = why_excepted(domu);
            context.out(why.what.clone());
            self.result.left_off(domu, &why);
        }
        for domu in &plan.down_again {
            let why = msg!("it last ran on a host that is up");
            let text = msg!("{} is not started: {}", domu, why);
            self.result.left_off(domu, &text.into());
        }
        for (orphan, mark) in &plan.orphans.kept_off {
            let text = overlooked::stopped_on_purpose_message(context, &orphan.domu, mark);
            let why = self.with_start_by_name(text, orphan);
            self.report_left_off(&orphan.domu, why);
        }
        self.report_skipped(&plan.orphans);
        for warning in fleet.unasked_host_warnings(all_dead) {
            context.err(warning);
        }
        let doubts = witness_doubts(fleet, all_dead).into_iter();
        for doubt in unique(doubts.map(|(_, doubt)| doubt)) {
            context.warn(doubt);
        }
        self.report_stalls(&plan.declaration.hosts);
        self.report_overlooked_domus(plan);
        if plan.orphans.has_no_wanted_domu() && plan.pacemaker_orphans.has_no_wanted_domu() {
            // A domU may be down all the same: `--except` has left it out, or a finding has named
            // it.
            let dead = join(all_dead, ", ");
            context.out(
                if self.result.domus.is_empty() && self.result.is_complete() {
                    msg!("Nothing to start: no domU of {} is down.", dead)
                } else {
                    msg!("Nothing to start: no other domU of {} is down.", dead)
                },
            );
        }
    }

    /// Names the stalled domUs. Those on another host go on only with `--fleet`, or if the cluster
    /// tells that host of the death.
    fn report_stalls(&mut self, dead: &[HostName]) {
        let system = self.context.system;
        let cluster = LazyCell::new(|| cluster_status::status(system));
        let is_told_by_cluster = |host: &HostName| {
            let status = cluster.as_ref();
            status.is_some_and(|status| status.has_quorum && status.is_watching(host))
        };
        let mut going_on = Vec::new();
        for inventory in self.fleet.inventories() {
            let host = &inventory.host;
            let stalled = unique(dead.iter().flat_map(|it| inventory.domus_stalled_by(it)));
            let is_reached = self.job.is_for_fleet() || host == self.us();
            if stalled.is_empty() || is_reached || is_told_by_cluster(host) {
                going_on.extend(stalled);
            } else {
                let text = msg!("These stay stalled on {}: {}", host, join(stalled, ", "));
                let advice = self.job.failover_all_for(self.fleet, host);
                self.report_problem(Note::new(text, [advice]));
            }
        }
        if !going_on.is_empty() && !stalls::are_left_to(cluster.as_ref()) {
            self.context.out(msg!(
                "Stalled, and will go on: {}",
                join(unique(going_on), ", ")
            ));
        }
    }

    /// Names the domUs that are skipped because of the dead host's list, or because the gate
    /// refuses.
    fn report_skipped(&mut self, orphans: &Orphans) {
        let us = self.us();
        for (Orphan { domu, start_on, .. }, reason) in &orphans.skipped {
            let host = start_on.as_ref().unwrap_or(us);
            let text = msg!("{} is not started: {}", domu, reason.describe());
            let advice = match reason {
                SkipReason::Refused(refusal) => refusal.advice.clone(),
                // The config has to be corrected first, or the domU would start on the wrong disks.
                SkipReason::OtherDisks(_) => {
                    // An offer is a peer's config that waits here for `check --replace-config`.
                    let correction =
                        if host == us && config_copies::has_offer(self.context.system, domu) {
                            OwnCommand::ReplaceConfig(domu).as_fix()
                        } else {
                            Advice::Do(msg!("Put a config with the right disks into /etc/xen."))
                        };
                    vec![correction, Advice::Then(self.job.failover_command(domu))]
                }
                // These only suggest that the domU is not wanted, which the operator may know
                // better.
                SkipReason::NotRunning(_)
                | SkipReason::Removed(_)
                | SkipReason::DisksOf(_)
                | SkipReason::Unlisted(_) => vec![self.job.failover_if_wanted(domu)],
            };
            let why = Note::new(text, advice).on(host).for_reader(us);
            if reason.may_have_been_running() {
                self.report_not_tried(To::Out, [domu], why);
            } else {
                self.report_left_off(domu, why);
            }
        }
    }

    /// Names the domUs that each host is about to start, and what can be lost by that.
    /// `maybe_old` has those of them whose data may be old.
    fn print_risks(&self, shares: &BTreeMap<&HostName, Vec<DomuName>>, maybe_old: &[DomuName]) {
        let (context, fleet) = (self.context, self.fleet);
        for (host, domus) in shares {
            context.out(msg!("Can be started on {}: {}", host, join(domus, ", ")));
        }
        // With `--power-off` the hosts are off, and their risks were told before that. So are
        // fenced ones.
        if self.job.fenced_by == FencedBy::Person {
            context.err(msg!(
"WARNING: if {} is still running, these domUs will run twice.\nWrites made there after the link was lost will be lost.",
join(&self.job.dead, ", ")
));
        }
        let (mut of_tiebreakers, mut of_protocols) = (Vec::new(), Vec::new());
        for (host, domus) in shares {
            let domus = fleet.domus_named(domus);
            for on_host in domus.iter().filter_map(|domu| domu.on(host)) {
                of_tiebreakers.extend(unasked_tiebreaker_warnings(fleet, on_host));
                of_protocols.extend(on_host.disks.iter().filter_map(async_protocol_warning));
            }
        }
        for text in unique([of_tiebreakers, of_protocols].concat()) {
            context.err(text);
        }

        self.warn_of_old_data(maybe_old);
        // A replica that nobody could outdate stays UpToDate, however long it has missed writes.
        let mut seem_current = Vec::from_iter(shares.values().flatten().cloned());
        seem_current.retain(|domu| !maybe_old.contains(domu));
        self.print_ages(&seem_current, NOTABLE_AGE_SECONDS);
    }

    /// Names the domUs that are about to start on data that may be old, if there are any.
    pub(super) fn warn_of_old_data(&self, domus: &[DomuName]) {
        let context = self.context;
        if domus.is_empty() {
            return;
        }
        let dead = join(&self.job.dead, ", ");
        let (old, uncertain) = self.fleet.old_and_uncertain(domus);
        if !old.is_empty() {
            context.err(msg!(
                "WARNING: the data is older than on {}: {}",
                dead,
                join(old, ", ")
            ));
        }
        if !uncertain.is_empty() {
            context.err(msg!(
                "WARNING: the data may be older than on {}: {}",
                dead,
                join(uncertain, ", ")
            ));
        }
        self.print_ages(domus, 0);
        if self.job.fenced_by != FencedBy::Nobody {
            context.err(dead_host_went_on_warning());
        }
    }

    fn print_ages(&self, domus: &[DomuName], least_seconds: u64) {
        let mut by_age = BTreeMap::<_, Vec<DomuName>>::new();
        for domu in self.fleet.domus_named(domus) {
            // The data is as old as the oldest disk of the best host.
            let oldest_disk =
                |on: &DomuOnHost<'_>| on.disks.iter().filter_map(|it| it.last_replicated).min();
            if let Some(since) = domu.hosts.iter().filter_map(oldest_disk).max()
                && self.fleet.here.now.0.saturating_sub(since.0) >= least_seconds
            {
                by_age.entry(since).or_default().push(domu.name.clone());
            }
        }
        for (since, domus) in by_age {
            let text = msg!("Last replicated at {}: {}", since, join(domus, ", "));
            self.context.err(text);
        }
    }
}
