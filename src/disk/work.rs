//! Carries out a plan: saves its jobs, and then for each one inspects, decides and acts until it is
//! done.

use super::hosts::DiskHosts;
use super::progress::DiskProgress;
use super::serve::DiskOrder;
use super::{output, refused, unchanged};
use crate::core::advice::{Advice, Note};
use crate::core::command::OwnCommand;
use crate::core::disk::job::{DiskJob, DiskStep, DiskTask, DiskWork, NextStep};
use crate::core::disk::next_step;
use crate::core::disk::plan::{DiskPlan, PlannedJob, check_hosts_answer};
use crate::core::exit::{CommandResult, Exit, Failure, failed};
use crate::core::history::Operation;
use crate::core::message::Message;
use crate::core::names::{HostName, has_host};
use crate::host::context::Context;
use crate::host::store::history::HistoryRecorder;
use crate::msg;
use std::time::Duration;

/// How long DRBD may take to connect, or a migration to end.
const OBSTACLE_LIMIT: Duration = Duration::from_secs(90);
const STALLED_RESYNC_LIMIT: Duration = Duration::from_secs(600);
const SHORTEST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(20);

/// How often the same steps are tried if they succeed without an effect.
const MAX_ATTEMPTS: usize = 3;

/// Finds a wrong address or a firewall before any replica is given up.
pub(super) fn probe_addresses(hosts: &DiskHosts<'_>, plan: &DiskPlan) -> CommandResult<()> {
    for PlannedJob {
        job, is_resumed, ..
    } in &plan.jobs
    {
        if *is_resumed || job.new_sites().count() == 0 || matches!(job.work, DiskWork::Rebuild(_)) {
            continue;
        }
        for site in &job.sites {
            let others = job
                .new_sites()
                .filter(|it| it.host != site.host)
                .map(|it| it.address);
            let order = DiskOrder::Probe {
                own: site.address.ip(),
                others: others.collect(),
            };
            hosts.order(&site.host, &order).map_err(refused)?;
        }
    }
    Ok(())
}

pub(super) fn carry_out(hosts: &mut DiskHosts<'_>, plan: &DiskPlan) -> CommandResult<()> {
    save_jobs(hosts, plan).map_err(unchanged)?;
    for PlannedJob {
        job, is_resumed, ..
    } in &plan.jobs
    {
        let details = output::history_details(job);
        let recorders = begin_history(
            Context {
                reason: Some(&details),
                ..hosts.context
            },
            job,
        );
        let result = finish_job(hosts, job, *is_resumed);
        for recorder in recorders {
            recorder.end(if result.is_ok() {
                Exit::Done
            } else {
                Exit::Failed
            });
        }
        if let Err(failure) = result {
            let again = Advice::If(msg!("it can go on"), job.command.clone());
            let text = msg!(
                "{}\nThe work on the disk {} is not finished.",
                failure.text(),
                job.resource
            );
            return Err(failed(text).with_advice(again));
        }
        output::print_result(hosts.context, job, &hosts.survey);
    }
    output::print_what_is_left(hosts.context, plan, &hosts.survey);
    Ok(())
}

/// All are saved first, so that `status` names the command until its last job is done.
fn save_jobs(hosts: &DiskHosts<'_>, plan: &DiskPlan) -> CommandResult<()> {
    let jobs_on = |host: &HostName, only_new: bool| {
        let chosen = plan.jobs.iter().filter(|it| !(only_new && it.is_resumed));
        let jobs = chosen
            .map(|it| &it.job)
            .filter(|job| has_host(&job.hosts(), host));
        Vec::from_iter(jobs.cloned())
    };
    let mut involved = Vec::from_iter(hosts.survey.hosts.iter().map(|it| &it.host));
    involved.retain(|host| !jobs_on(host, false).is_empty());
    for (position, host) in involved.iter().enumerate() {
        if let Err(why) = hosts.order(host, &DiskOrder::Save(jobs_on(host, false))) {
            for saver in &involved[..=position] {
                // If one stays, `status` names it.
                let _ = hosts.order(saver, &DiskOrder::Forget(jobs_on(saver, true)));
            }
            return Err(refused(why));
        }
    }

    // A job whose place was taken may have had further hosts.
    for host in &hosts.survey.hosts {
        let mut replaced = host.jobs.clone();
        replaced.retain(|old| {
            plan.jobs
                .iter()
                .flat_map(|it| &it.replaced)
                .any(|it| it.id == old.id)
        });
        if !replaced.is_empty() {
            let _ = hosts.order(&host.host, &DiskOrder::Forget(replaced));
        }
    }
    Ok(())
}

/// A disk without a domU is recorded under its own name.
fn begin_history<'a>(context: Context<'a>, job: &DiskJob) -> Vec<HistoryRecorder<'a>> {
    let mut domus = job.domus.clone();
    if domus.is_empty() {
        domus.extend(job.resource.as_str().parse());
    }
    let begin = |domu| {
        let recorder = |operation| HistoryRecorder::begin(context, operation, domu);
        match &job.work {
            DiskWork::Add(_) => recorder(Operation::DiskAdd),
            DiskWork::Grow(_) => recorder(Operation::DiskGrow),
            DiskWork::Move(it) => recorder(Operation::DiskMove)
                .with_source(&it.from.host)
                .with_target(&it.to),
            DiskWork::Rebuild(host) => recorder(Operation::DiskRebuild).with_target(host),
        }
    };
    domus.iter().map(begin).collect()
}

fn finish_job(hosts: &mut DiskHosts<'_>, job: &DiskJob, is_resumed: bool) -> CommandResult<()> {
    // The question may have been open for long, and so may the jobs before this one.
    hosts.refresh(&job.hosts(), job.leaving_site().is_some())?;
    let mut done: Vec<Vec<DiskTask>> = Vec::new();
    while let Some(tasks) = await_tasks(hosts, job)? {
        if done.iter().filter(|earlier| **earlier == tasks).count() == MAX_ATTEMPTS {
            let (host, _) = &tasks[0];
            let what = msg!("The last step on {} has no effect on DRBD.", host);
            return Err(failed(what).with_advice(Advice::See("dmesg".to_string()).on(host)));
        }
        do_tasks(hosts, job, &tasks)?;
        done.push(tasks);
        hosts.refresh(&job.hosts(), false)?;
    }
    if is_resumed && matches!(job.work, DiskWork::Grow(_)) {
        verify(hosts, job)?;
    }

    let has_old_host_left = job
        .leaving_site()
        .is_some_and(|it| hosts.survey.find(&it.host).is_some());
    let order = DiskOrder::Finish {
        job: Box::new(job.clone()),
        has_old_host_left,
    };
    for host in job
        .hosts()
        .iter()
        .filter(|host| hosts.survey.find(host).is_some())
    {
        hosts.order(host, &order).map_err(failed)?;
    }
    for host in &mut hosts.survey.hosts {
        host.jobs.retain(|saved| saved.id != job.id);
    }
    Ok(())
}

/// If a host has booted with an extended volume, drbd-utils have moved its metadata. That shifts
/// the bitmap, so the resync may have missed blocks.
fn verify(hosts: &mut DiskHosts<'_>, job: &DiskJob) -> CommandResult<()> {
    let (context, resource) = (hosts.context, &job.resource);
    let Some(site) = job.sites.iter().find(|site| site.has_disks()) else {
        return Ok(());
    };
    let has_begun = hosts
        .survey
        .find(&site.host)
        .is_some_and(|it| it.is_verifying(resource));
    if !has_begun
        && let Err(failure) = do_tasks(hosts, job, &[(site.host.clone(), DiskStep::Verify)])
    {
        context.warn(msg!(
            "Warning: the replicas could not be compared: {}\nIf a host has rebooted meanwhile, set verify-alg in drbd.conf, and run: {}",
            failure.text(),
            Message::command(format!("drbdadm verify {resource}"))
        ));
        return Ok(());
    }
    context.out(msg!("Comparing the replicas of {} ...", resource));
    let replica = loop {
        fail_if_interrupted(context)?;
        hosts.refresh(&job.hosts(), false)?;
        let as_failure = |why| Failure::of_note(Exit::Failed, why);
        let host = hosts.survey.host(&site.host).map_err(as_failure)?;
        match host.replica(resource).filter(|it| it.is_connected()) {
            None => return Err(as_failure(host.state_as_obstacle(resource))),
            Some(_) if host.is_verifying(resource) => context.sleep(LONGEST_PAUSE),
            Some(replica) => break replica,
        };
    };
    if replica.peers.iter().any(|peer| peer.differing_kib() > 0) {
        let text = msg!("The replicas of {} differ.", resource);
        return Err(failed(text).with_advice(OwnCommand::StatusOfFleet.as_see()));
    }
    Ok(())
}

/// Waits until there is something to do. `None`: the job is done.
fn await_tasks(hosts: &mut DiskHosts<'_>, job: &DiskJob) -> CommandResult<Option<Vec<DiskTask>>> {
    let (context, system) = (hosts.context, hosts.context.system);
    let mut progress = DiskProgress::new(context, &job.resource, msg!("resync"));
    let began = system.clock();
    let (mut last_state, mut last_progress) = (None, began);
    loop {
        fail_if_interrupted(context)?;
        check_hosts_answer(job, &hosts.survey)?;
        let (obstacle, limit) = match next_step(job, &hosts.survey) {
            Ok(NextStep::Done) => return Ok(None),
            Ok(NextStep::Do(tasks)) => return Ok(Some(tasks)),
            Ok(NextStep::Resync { kib_left, percent }) => {
                progress.show(percent.into(), 100);
                // The command may be interrupted before the resync ends.
                if last_state.is_none() && job.leaving_site().is_some() {
                    for site in job.staying_sites() {
                        hosts
                            .order(&site.host, &DiskOrder::SendLists)
                            .map_err(failed)?;
                    }
                }
                if last_state.replace((kib_left, percent)) != Some((kib_left, percent)) {
                    last_progress = system.clock();
                }
                (
                    Note::from(msg!("The resync of {} makes no progress.", job.resource)),
                    STALLED_RESYNC_LIMIT,
                )
            }
            Err(obstacle) => (obstacle, OBSTACLE_LIMIT),
        };
        if system.clock() > last_progress + limit {
            return Err(Failure::of_note(Exit::Failed, obstacle));
        }
        context.sleep(((system.clock() - began) / 4).clamp(SHORTEST_PAUSE, LONGEST_PAUSE));
        hosts.refresh(&job.hosts(), false)?;
    }
}

fn do_tasks(hosts: &DiskHosts<'_>, job: &DiskJob, tasks: &[DiskTask]) -> CommandResult<()> {
    let bytes_of = |(_, step): &DiskTask| match step {
        DiskStep::Fill { length, .. } => *length,
        _ => 0,
    };
    let total: u64 = tasks.iter().map(bytes_of).sum();
    let mut written = 0;
    let mut progress = DiskProgress::new(hosts.context, &job.resource, msg!("writing"));
    // The quick steps of one host share a login.
    for batch in tasks.chunk_by(|first, next| first.0 == next.0 && bytes_of(first) == 0) {
        fail_if_interrupted(hosts.context)?;
        if total > 0 {
            progress.show(written, total);
        }
        let steps = batch.iter().map(|(_, step)| step.clone()).collect();
        hosts
            .order(&batch[0].0, &DiskOrder::Steps(Box::new(job.clone()), steps))
            .map_err(failed)?;
        written += batch.iter().map(bytes_of).sum::<u64>();
    }
    Ok(())
}

fn fail_if_interrupted(context: Context<'_>) -> CommandResult<()> {
    if context.should_stop() {
        return Err(failed(msg!(
            "Interrupted. A resync that has begun goes on."
        )));
    }
    Ok(())
}
