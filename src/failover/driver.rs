//! The failover of a host, on all survivors or only here.
//!
//! 1. Ask all hosts, have each probe the dead ones, and make the [`Plan`]. Ask one question.
//! 2. The survivors end their stalls, and then start their shares side by side.
//! 3. Look again. A domU that has not started is tried on its next host.
//! 4. Each survivor saves that the hosts are dead.
//! 5. Report what the last look has shown.
//!
//! This host keeps nothing about the failover, so the command can be repeated on any host.

use super::host_or_domu::check_each_name_means_one_host;
use super::job::{FencedBy, Job};
use super::silence::responded_message;
use super::survey;
use crate::core::failover::{Plan, may_be_orphan};
use crate::core::fleet::failover::{Consent, RoomPlan};
use crate::core::fleet::model::{Domu, Fleet};
use crate::core::report::exit::{CommandResult, Exit, Failure};
use crate::core::report::names::{DomuName, HostName, join, unique};
use crate::core::stored::failover_result::{DomuOutcome, FailoverResult};
use crate::failover::FailoverRun;
use crate::fleet;
use crate::host::context::Context;
use crate::msg;

/// Runs the command. A domU counts as started only if it is seen to run.
pub(super) fn run(
    context: Context<'_>,
    job: &Job,
    result: &mut FailoverResult,
) -> CommandResult<()> {
    let host_state = survey::inspect_with_copies(context)?;
    check_each_name_means_one_host(&job.dead, &host_state.drbd)?;
    // Later inspections, also those of other processes, need not detect the toolstack again.
    let context = Context {
        toolstack: Some(host_state.toolstack),
        ..context
    };
    let (mut job, fleet) = survey::ask_for_job(context, job, &host_state)?;
    let plan = make_plan(context, &mut job, &fleet)?;
    let mut run = FailoverRun::new(context, &job, &fleet, result);
    run.print_plan(&plan);
    // The parts ask no question, so they get the operator's consent as an option.
    let mut confirmed = run.confirm(&plan)?;
    // Protocol 1 has no `--accept-old-data` in a share for failed disks.
    let is_elsewhere = |(_, host): &(DomuName, HostName)| *host != fleet.here.host;
    if job.fenced_by == FencedBy::Nobody && plan.room.starts.iter().any(is_elsewhere) {
        confirmed.consent = Consent::NONE;
    }
    confirmed.consent.add(&plan.on_old_data);
    run.job = &confirmed;

    if !plan.to_tell.is_empty() {
        run.prepare(&plan.declaration.hosts);
        run.prepare_others(&plan.declaration.hosts);
    }
    let starts = run.start_planned(plan.room.clone());
    for host in unique(&starts.result.responders) {
        run.report_problem(responded_message(host));
    }
    // Each start has probed the dead hosts. Without one, the operator may have taken long to answer.
    let may_be_back = starts.result.exit_of_starts() != Exit::Done
        || (starts.result.domus.is_empty() && !job.is_confirmed);
    let now = starts.last_look.as_ref().unwrap_or(&fleet);
    let has_responder = !starts.result.responders.is_empty();
    let is_declared = job.is_dry_run || has_responder || run.declare(&plan, now, may_be_back);
    run.report_outcome(&plan, starts, is_declared);
    if !job.is_for_fleet() {
        run.report_on_this_host(&host_state);
    }
    Ok(())
}

/// Refuses if a dead host is up, unless only its disks have failed. The job then says so.
fn make_plan<'a>(context: Context<'_>, job: &mut Job, fleet: &'a Fleet) -> CommandResult<Plan<'a>> {
    let on_failed_disks = Plan::after_failed_disks(fleet, &job.intent(context));
    let on_failed_disks = on_failed_disks.filter(|_| job.is_by_host_name);
    if on_failed_disks.is_some() {
        job.fenced_by = FencedBy::Nobody;
    } else {
        survey::check_are_lost(context, job, fleet)?;
    }
    if !job.is_unattended() {
        let is_affected = |domu: &DomuName| {
            on_failed_disks.is_some() || may_be_orphan(&fleet.domu(domu), &job.dead)
        };
        fleet::check_except_option(fleet, &job.except)?;
        fleet::warn_of_needless_exceptions(context, &job.except, is_affected);
    }
    // One of `--dead` may be mistyped, or be known only to the other dead hosts.
    for host in &job.dead {
        if let Err(unknown) = fleet::check_host_name(fleet, host) {
            context.warn(msg!("Warning: {}", unknown.text()));
        }
    }
    Ok(on_failed_disks.unwrap_or_else(|| job.plan(context, fleet)))
}

impl FailoverRun<'_> {
    /// Asks for the reason and the consent, if there is anything to do. Returns the job with that
    /// reason.
    fn confirm(&self, plan: &Plan<'_>) -> CommandResult<Job> {
        let job = self.job;
        let dead = join(&job.dead, ", ");
        let starts_nothing = self.offered_shares(&plan.room).is_empty();
        let mut why = msg!("How do you know that {} is off? (logged)", dead);
        let question = if starts_nothing && plan.to_tell.is_empty() {
            return Ok(job.clone());
        } else if job.fenced_by == FencedBy::Nobody {
            why = msg!("What has happened to {}? (logged)", dead);
            if plan.needing_consent().is_empty() {
                msg!("Start them there? [y/N]")
            } else {
                msg!("Start them there, even on old data? [y/N]")
            }
        } else if starts_nothing {
            msg!("Is {} dead, and shall domUs start without it? [y/N]", dead)
        } else if plan.on_old_data.is_empty() {
            msg!("Is {} dead, and shall they be started? [y/N]", dead)
        } else {
            msg!(
                "Is {} dead, and shall they be started, even on old data? [y/N]",
                dead
            )
        };
        let mut job = job.with_reason(self.context, &why)?;
        if !job.is_dry_run && !job.is_confirmed {
            self.context.confirm(&question)?;
            job.is_confirmed = true;
        }
        Ok(job)
    }

    /// Carries out the plan, and then new plans for what is still down, until no host is left to
    /// try.
    fn start_planned(&self, plan: RoomPlan) -> Starts {
        let (context, job) = (self.context, self.job);
        let wanted = plan.domus();
        let mut starts = Starts {
            result: FailoverResult::default(),
            last_plan: plan,
            last_look: None,
        };
        let mut tried = Vec::new();
        let mut started_once = Vec::new();
        loop {
            let mut commanded = starts.last_plan.starts.clone();
            commanded.retain(|(_, host)| self.can_command(host));
            if commanded.is_empty() || !starts.result.responders.is_empty() || context.should_stop()
            {
                return starts;
            }
            tried.extend(commanded);
            starts.result.merge(self.start_shares(&starts.last_plan));
            if job.is_dry_run || job.fenced_by == FencedBy::Nobody {
                return starts;
            }
            started_once.extend(starts.result.started_domus());

            let absent = [&job.dead[..], &job.silent].concat();
            let fleet = match survey::look_again(context, job, self.fleet, &absent) {
                Ok(fleet) => fleet,
                Err(failure) => {
                    let what = failure.finding.headline();
                    context.err(what.clone());
                    starts
                        .result
                        .problems
                        .push(Failure::new(Exit::PartlyFailed, what));
                    return starts;
                }
            };
            let mut domus = fleet.domus_named(&wanted);
            for domu in &domus {
                correct_by_sight(domu, &mut starts.result);
            }
            domus.retain(|domu| !started_once.contains(&domu.name));
            starts.last_plan = job.intent(context).share_out(&fleet, &domus, &tried);
            starts.last_look = Some(fleet);
        }
    }
}

/// What has come of the starts.
pub(super) struct Starts {
    /// For each domU that was tried.
    pub result: FailoverResult,
    /// What is left: the shares of hosts that are not told to start them, and the domUs without room.
    pub last_plan: RoomPlan,
    /// The fleet after the starts.
    last_look: Option<Fleet>,
}

/// A domU may run although its part was cut off, and may be down although its part has succeeded.
fn correct_by_sight(domu: &Domu<'_>, result: &mut FailoverResult) {
    let name = &domu.name;
    let runner = domu.current_host();
    if let Some(there) = runner.filter(|it| it.running_domain().is_some()) {
        result.started(name, there.host);
    } else if let Some(DomuOutcome::Started(host)) = result.domus.get(name).cloned() {
        let why = Failure::new(Exit::PartlyFailed, msg!("Not seen running: {}", name));
        result.tried_in_vain(name, &host, why);
    }
}
