//! The parts of a failover that a survivor does: ending its stalls, starting its share, and saving
//! that the hosts are dead.
//!
//! If several hosts have a part, each is a `failover ALL` with hidden options, in a worker process of
//! its own. The worker for another host passes its command on, and so do its signals.

use crate::core::failover::Plan;
use crate::core::fleet::failover::RoomPlan;
use crate::core::fleet::model::Fleet;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::exit::{CommandResult, Exit, Failure};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, join, unique};
use crate::core::stored::failover_result::{DomuOutcome, FailoverResult};
use crate::failover::job::{Job, Part};
use crate::failover::{FailoverRun, share, survey, views};
use crate::fleet;
use crate::host::context::Context;
use crate::host::observe::cluster_status::own_cluster;
use crate::host::observe::hostname;
use crate::host::store::history;
use crate::msg;
use crate::system::{To, WorkerEvent};
use std::collections::BTreeMap;

/// How many hosts save the declaration at the same time. Each logs in to all others for that, and
/// sshd turns away more than ten logins at once.
const MAX_PARALLEL_DECLARATIONS: usize = 8;

/// How much of its errors stands in for the result of a part that has sent none.
const MAX_QUOTED_LINES: usize = 12;

pub(super) fn pass_on(
    context: Context<'_>,
    job: &Job,
    part: &Part,
    host: &HostName,
) -> CommandResult {
    let us = hostname::host(context.system)?;
    fleet::pass_command(context, &us, host, job.words_for(part, None))
}

pub(super) fn run_part(
    context: Context<'_>,
    job: &Job,
    part: &Part,
    result: &mut FailoverResult,
) -> CommandResult<()> {
    if let Part::Share(domus) = part {
        result.merge(share::start(context, job, domus)?);
        return Ok(());
    }
    // The other parts do not take the caller's word either.
    let host_state = survey::inspect_with_copies(context)?;
    let (job, fleet) = &survey::ask_for_job(context, job, &host_state)?;
    survey::check_are_lost(context, job, fleet)?;
    let plan = job.plan(context, fleet);
    let mut run = FailoverRun::new(context, job, fleet, result);
    if *part == Part::Prepare {
        run.prepare(&plan.declaration.hosts);
    } else {
        run.declare_and_repair(&plan.declaration);
        run.report_on_this_host(&host_state);
    }
    Ok(())
}

/// Whatever has failed on one survivor, the failover of the fleet has only partly.
fn count_as_partly_failed(result: &mut FailoverResult) {
    for outcome in result.domus.values_mut() {
        if let DomuOutcome::Refused { why, .. } = outcome {
            why.exit = Exit::PartlyFailed;
        }
    }
}

/// A part, and what has come from it.
struct PartOnHost<'a> {
    host: &'a HostName,
    part: Part,
    result: FailoverResult,
    lines: Vec<String>,
    /// Whether it has succeeded. `None` until it has ended.
    success: Option<bool>,
}

impl<'a> PartOnHost<'a> {
    fn new(host: &'a HostName, part: Part) -> PartOnHost<'a> {
        PartOnHost {
            host,
            part,
            result: FailoverResult::default(),
            lines: Vec::new(),
            success: None,
        }
    }

    fn has_succeeded(&self) -> bool {
        self.success == Some(true)
    }

    /// Takes the line if it is a result.
    fn take_result(&mut self, line: &str) -> bool {
        let Some(mut piece) = views::result_in_line(line) else {
            return false;
        };
        count_as_partly_failed(&mut piece);
        for problem in &mut piece.problems {
            let note = problem.to_note().on(self.host);
            *problem = Failure::with_subject(Exit::PartlyFailed, self.host, note);
        }
        self.result.merge(piece);
        true
    }

    /// The result for a share. A part that was cut off sends none.
    fn result_of_share(mut self, share: &[DomuName]) -> FailoverResult {
        self.result.domus.retain(|domu, _| share.contains(domu));
        for domu in share {
            if self.result.domus.contains_key(domu) {
                continue;
            }
            if self.has_succeeded() {
                self.result.started(domu, self.host);
            } else {
                let last_lines = &self.lines[self.lines.len().saturating_sub(MAX_QUOTED_LINES)..];
                let quoted = last_lines
                    .iter()
                    .map(|line| Advice::Do(Message::plain(line.trim())));
                let why = Note::new(msg!("Not seen running: {}", domu), quoted);
                let why = Failure::of_note(Exit::PartlyFailed, why);
                self.result.tried_in_vain(domu, self.host, why);
            }
        }
        self.result
    }
}

impl FailoverRun<'_> {
    /// Whether the host can be made to do its parts.
    pub(super) fn can_command(&self, host: &HostName) -> bool {
        host == self.us() || (self.job.is_for_fleet() && self.fleet.accepts_commands(host))
    }

    /// The shares that the operator is asked about.
    pub(super) fn offered_shares<'p>(
        &self,
        plan: &'p RoomPlan,
    ) -> BTreeMap<&'p HostName, Vec<DomuName>> {
        let mut shares = plan.shares();
        shares.retain(|host, _| self.job.is_for_fleet() || *host == self.us());
        shares
    }

    fn argv(&self, host: &HostName, part: &Part) -> Vec<String> {
        let on = (host != self.us()).then(|| self.fleet.contact_name_of(host));
        let mut argv = vec!["xen-migrate".to_string()];
        argv.extend(self.job.words_for(part, on));
        argv.extend(history::worker_options(self.context));
        argv
    }

    /// Has the other hosts end their stalls. If the cluster does not run here, one on which it does
    /// tells it of `--except`.
    pub(super) fn prepare_others(&self, dead: &[HostName]) {
        let (context, job) = (self.context, self.job);
        if job.is_dry_run || job.is_unattended() {
            return;
        }
        let mut must_tell = !job.except.is_empty() && own_cluster(context.system).is_none();
        let mut hosts = Vec::new();
        for there in &self.fleet.inventories()[1..] {
            let (host, is_stalled) = (&there.host, there.has_stall_by(dead));
            let runs_cluster = there.cluster.as_ref().is_some_and(|it| it.status.is_some());
            if is_stalled || (must_tell && runs_cluster) {
                must_tell &= !(runs_cluster && self.can_command(host));
                hosts.push(host);
            }
        }
        // What fails here is tried again with the declaration.
        self.run_on(&hosts, &Part::Prepare);
    }

    /// Has all hosts start their shares side by side.
    pub(super) fn start_shares(&self, plan: &RoomPlan) -> FailoverResult {
        let mut shares = Vec::from_iter(plan.shares());
        shares.retain(|(host, _)| self.can_command(host));
        if let [(host, share)] = &shares[..]
            && *host == self.us()
        {
            return self.start_own_share(share);
        }
        let mut parts = Vec::new();
        for (host, share) in &shares {
            parts.push(PartOnHost::new(host, Part::Share(share.clone())));
        }
        let mut result = FailoverResult::default();
        for (output, (_, share)) in self.run_in_workers(parts).into_iter().zip(&shares) {
            result.merge(output.result_of_share(share));
        }
        result
    }

    /// Starts the only share, which needs no worker.
    fn start_own_share(&self, share: &[DomuName]) -> FailoverResult {
        let mut result = share::start(self.context, self.job, share).unwrap_or_else(|failure| {
            self.context.err(failure.text());
            let mut result = FailoverResult::default();
            for domu in share {
                result.tried_in_vain(domu, self.us(), failure.clone());
            }
            result
        });
        if self.job.is_for_fleet() {
            count_as_partly_failed(&mut result);
        }
        result
    }

    /// Has the survivors save that the others are dead. Returns whether all have succeeded.
    pub(super) fn declare(&mut self, plan: &Plan<'_>, now: &Fleet, may_be_back: bool) -> bool {
        let (context, job) = (self.context, self.job);
        if job.is_for_fleet() {
            let mut parts = self.run_on(&plan.to_tell, &Part::Declare);
            for part in &mut parts {
                self.result.problems.append(&mut part.result.problems);
            }
            return parts.iter().all(PartOnHost::has_succeeded);
        }
        if plan.to_tell.contains(&self.us())
            && (!may_be_back || survey::may_still_be_dead(context, &plan.declaration.hosts))
        {
            // Like a part, it covers the domUs that run by now.
            let declaration = job.plan(context, now).declaration;
            FailoverRun::new(context, job, now, self.result).declare_and_repair(&declaration);
        }
        true
    }

    /// Runs a part that starts nothing, on those of the hosts that take commands.
    fn run_on<'h>(&self, hosts: &[&'h HostName], part: &Part) -> Vec<PartOnHost<'h>> {
        let commanded = hosts.iter().filter(|host| self.can_command(host));
        let parts = commanded.map(|host| PartOnHost::new(host, part.clone()));
        let parts = self.run_in_workers(parts.collect());
        print_outputs(self.context, &parts);
        parts
    }

    /// Returns the parts in the order in which they have begun, and then those that have not. Only
    /// the lines of a share are printed at once.
    fn run_in_workers<'h>(&self, mut waiting: Vec<PartOnHost<'h>>) -> Vec<PartOnHost<'h>> {
        let context = self.context;
        let mut begun: Vec<PartOnHost<'_>> = Vec::new();
        let mut last_speaker = None;
        context.system.run_workers(&mut |event| {
            match event {
                WorkerEvent::SlotFree if context.should_stop() => {}
                WorkerEvent::SlotFree => {
                    let position = waiting.iter().position(|it| self.may_begin(it, &begun))?;
                    let next = begun.push_mut(waiting.remove(position));
                    return Some(self.argv(next.host, &next.part));
                }
                WorkerEvent::Line { worker, to, line } => {
                    let speaker = &mut begun[worker];
                    let is_share = matches!(speaker.part, Part::Share(_));
                    if (to == To::Out || !is_share) && speaker.take_result(line) {
                        return None;
                    }
                    // A success names its host. An error does not.
                    if is_share && to == To::Out {
                        context.console.say(To::Out, line);
                        return None;
                    }
                    if is_share {
                        if last_speaker.replace(worker) != Some(worker) {
                            context.err(msg!("On {}:", speaker.host));
                        }
                        context.console.say(To::Err, line);
                    }
                    speaker.lines.push(line.to_string());
                }
                WorkerEvent::Ended { worker, code } => {
                    begun[worker].success = Some(code == Some(0))
                }
            }
            None
        });
        begun.append(&mut waiting);
        begun
    }

    fn may_begin(&self, next: &PartOnHost<'_>, begun: &[PartOnHost<'_>]) -> bool {
        let mut running = begun.iter().filter(|it| it.success.is_none());
        let has_room = running.clone().count() < MAX_PARALLEL_DECLARATIONS;
        match next.part {
            Part::Share(_) => true,
            Part::Prepare => has_room,
            Part::Declare => has_room && !running.any(|it| self.would_collide(next.host, it.host)),
        }
    }

    /// Whether two survivors have a resource in common with a dead host. A declaration may promote
    /// and resync such a resource, so they take turns.
    fn would_collide(&self, host: &HostName, other: &HostName) -> bool {
        let all_dead = &self.job.dead;
        let there = self.fleet.inventory_of(host);
        let mut resources = there.into_iter().flat_map(|it| &it.configured);
        resources.any(|resource| {
            resource.has_host(other) && all_dead.iter().any(|dead| resource.has_host(dead))
        })
    }
}

/// Prints the output of each host. What several have said alike is printed once.
fn print_outputs(context: Context<'_>, outputs: &[PartOnHost<'_>]) {
    for lines in unique(outputs.iter().map(|output| &output.lines)) {
        if lines.is_empty() {
            continue;
        }
        let alike = outputs.iter().filter(|output| output.lines == *lines);
        let hosts = alike.map(|output| output.host);
        context.err(msg!("On {}:", join(hosts, ", ")));
        for line in lines {
            context.console.say(To::Err, line);
        }
    }
}
