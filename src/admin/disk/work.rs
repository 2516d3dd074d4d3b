//! Carries out a plan: saves its jobs, and then for each one inspects, decides and acts until it is
//! done.

use super::{output, verify};
use crate::admin::disk::decide::checks::{check_can_go_on, check_nothing_differs};
use crate::admin::disk::decide::plan::{DiskPlan, PlannedJob, check_hosts_answer};
use crate::admin::disk::decide::{cancel, next_step, next_step_to_fill};
use crate::admin::engine::decide::job::{DiskJob, DiskStep, DiskTask, DiskWork, NextStep};
use crate::admin::engine::decide::refusal::refusal;
use crate::admin::engine::decide::survey::Survey;
use crate::admin::engine::failure::{as_failure, refused, unchanged};
use crate::admin::engine::hosts::AdminHosts;
use crate::admin::engine::order::AdminOrder;
use crate::admin::engine::progress::DiskProgress;
use crate::core::fleet::diagnosis::may_have_standstill;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, Exit, failed};
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, unique};
use crate::core::stored::history::Operation;
use crate::host::context::Context;
use crate::host::store::history::HistoryRecorder;
use crate::msg;
use std::slice;
use std::time::Duration;

/// How long DRBD may take to connect, or a migration to end.
const OBSTACLE_LIMIT: Duration = Duration::from_secs(90);
const STALLED_RESYNC_LIMIT: Duration = Duration::from_mins(10);
const STUCK_CHECK_INTERVAL: Duration = Duration::from_secs(60);
const SHORTEST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(20);

/// A login with a password ends after 30 idle minutes, while another host may copy for hours.
const LONGEST_IDLE_LOGIN: Duration = Duration::from_mins(10);

/// After a round of zeros this short, the next is four times as long. So a device that zeroes its
/// blocks itself takes few logins, whatever its size, and a slow one keeps to their time limit.
const QUICK_ROUND: Duration = Duration::from_secs(3);

/// How often the same steps are tried if they succeed without an effect.
const MAX_ATTEMPTS: usize = 3;

type Decide = fn(&DiskJob, &Survey) -> Result<NextStep, Note>;

/// What is in the way of an unfinished job may pass, as after a boot. If it lasts, nothing begins.
fn await_way_on(hosts: &mut AdminHosts<'_>, job: &DiskJob) -> CommandResult<()> {
    let context = hosts.context;
    let began = context.system.clock();
    let mut told = None;
    while let Err(mut obstacle) = check_can_go_on(job, &hosts.survey) {
        if context.system.clock() > began + OBSTACLE_LIMIT {
            obstacle.advice.push(OwnCommand::StatusOfFleet.as_see());
            obstacle.advice.extend(cancel::advice(job, &hosts.survey));
            obstacle.advice = unique(obstacle.advice);
            return Err(refusal(obstacle));
        }
        fail_if_interrupted(context)?;
        tell_of_wait(context, &obstacle, began + OBSTACLE_LIMIT, &mut told);
        context.sleep(pause_since(context, began));
        hosts.refresh(&job.hosts(), job.replaces_a_replica())?;
        check_hosts_answer(job, &hosts.survey)?;
    }
    Ok(())
}

/// Says once what is waited for, and until when. `told` is what was said last.
fn tell_of_wait(context: Context<'_>, obstacle: &Note, end: Duration, told: &mut Option<Message>) {
    if told.as_ref() != Some(&obstacle.what) {
        let left = end.saturating_sub(context.system.clock()).as_secs();
        context.warn(msg!("Waiting up to {} s: {}", left, obstacle.what));
        *told = Some(obstacle.what.clone());
    }
}

pub(crate) fn begin(hosts: &mut AdminHosts<'_>, plan: &DiskPlan) -> CommandResult<()> {
    if let Some(first) = plan.jobs.first().filter(|it| it.is_resumed) {
        await_way_on(hosts, &first.job).map_err(unchanged)?;
    }
    save_jobs(hosts, plan).map_err(unchanged)
}

pub(super) fn carry_out(hosts: &mut AdminHosts<'_>, plan: &DiskPlan) -> CommandResult<()> {
    begin(hosts, plan)?;
    for (position, planned) in plan.jobs.iter().enumerate() {
        let job = &planned.job;
        let details = output::history_details(job);
        let recorders = begin_history(hosts.context.with_reason(Some(&details)), job);
        let result = fill_first(hosts, job, &plan.jobs[position..])
            .and_then(|()| finish_job(hosts, job, planned.is_resumed));
        let exit = result.as_ref().map_or(Exit::Failed, |()| Exit::Done);
        for recorder in recorders {
            recorder.end(exit);
        }
        if let Err(failure) = result {
            let again = Advice::If(msg!("it can go on"), job.command.clone());
            let text = msg!(
                "{}\nThe work on the disk {} is not finished.",
                failure.text(),
                job.resource
            );
            let mut advice = vec![again];
            // After a failed step the survey is out of date, but `cancel` looks again.
            if next_step(job, &hosts.survey).is_err() {
                advice.extend(cancel::advice(job, &hosts.survey));
            }
            return Err(as_failure(Note::new(text, advice)));
        }
        output::print_result(hosts.context, job, &hosts.survey);
    }
    output::print_what_is_left(hosts.context, plan, &hosts.survey);
    Ok(())
}

/// All are saved first, so that `status` names the command until its last job is done.
fn save_jobs(hosts: &AdminHosts<'_>, plan: &DiskPlan) -> CommandResult<()> {
    let jobs_on = |host: &HostName, only_new: bool| {
        let chosen = plan.jobs.iter().filter(|it| !(only_new && it.is_resumed));
        let jobs = chosen
            .map(|it| &it.job)
            .filter(|job| job.hosts().contains(host));
        Vec::from_iter(jobs.cloned())
    };
    let mut involved = Vec::from_iter(hosts.survey.hosts.iter().map(|it| &it.host));
    involved.retain(|host| !jobs_on(host, false).is_empty());
    for (position, host) in involved.iter().enumerate() {
        if let Err(why) = hosts.order(host, &AdminOrder::Save(jobs_on(host, false))) {
            for saver in &involved[..=position] {
                // If one stays, `status` names it.
                let _ = hosts.order(saver, &AdminOrder::Forget(jobs_on(saver, true)));
            }
            return Err(refused(why));
        }
    }

    // A job whose place was taken may have had further hosts.
    let replaced = plan.jobs.iter().flat_map(|it| &it.replaced);
    let ids = Vec::from_iter(replaced.map(|it| it.id));
    for host in &hosts.survey.hosts {
        let mut replaced = host.jobs.clone();
        replaced.retain(|old| ids.contains(&old.id));
        if !replaced.is_empty() {
            let _ = hosts.order(&host.host, &AdminOrder::Forget(replaced));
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
            DiskWork::Remove(_) => recorder(Operation::Remove),
        }
    };
    domus.iter().map(begin).collect()
}

/// A standby can take over only with all disks of a domU. So the old host keeps them all, until the
/// new one has them all.
fn fill_first(hosts: &mut AdminHosts<'_>, job: &DiskJob, left: &[PlannedJob]) -> CommandResult<()> {
    for other in left.iter().map(|it| &it.job).filter(|it| it.fills_first()) {
        if other == job || other.domus.iter().any(|it| job.domus.contains(it)) {
            do_steps(hosts, other, next_step_to_fill)?;
        }
    }
    Ok(())
}

pub(crate) fn do_steps(
    hosts: &mut AdminHosts<'_>,
    job: &DiskJob,
    decide: Decide,
) -> CommandResult<()> {
    // The question may have been open for long, and so may the work before this.
    hosts.refresh(&job.hosts(), job.replaces_a_replica())?;
    let mut done: Vec<Vec<DiskTask>> = Vec::new();
    while let Some(tasks) = await_tasks(hosts, job, decide)? {
        if done.iter().filter(|earlier| **earlier == tasks).count() == MAX_ATTEMPTS {
            let (host, _) = &tasks[0];
            let what = msg!("The last step on {} has no effect on DRBD.", host);
            return Err(failed(what).with_advice(Advice::See("dmesg".to_string()).on(host)));
        }
        do_tasks(hosts, job, &tasks)?;
        hosts.refresh(&job.hosts(), needs_domus_after(job, &tasks))?;
        done.push(tasks);
    }
    Ok(())
}

fn finish_job(hosts: &mut AdminHosts<'_>, job: &DiskJob, is_resumed: bool) -> CommandResult<()> {
    do_steps(hosts, job, next_step)?;
    if is_resumed {
        check_nothing_differs(job, &hosts.survey).map_err(as_failure)?;
    }
    end_job(hosts, job)
}

pub(crate) fn end_job(hosts: &mut AdminHosts<'_>, job: &DiskJob) -> CommandResult<()> {
    let has_old_host_left = job
        .leaving_site()
        .is_some_and(|it| hosts.survey.find(&it.host).is_some());
    let order = AdminOrder::Finish {
        job: Box::new(job.clone()),
        has_old_host_left,
    };
    for host in job.hosts() {
        if hosts.survey.find(&host).is_some() {
            hosts.tell(&host, &order)?;
        }
    }
    for host in &mut hosts.survey.hosts {
        host.jobs.retain(|saved| saved.id != job.id);
    }
    Ok(())
}

/// Without this the resync is only slower, so a failure is a warning.
pub(super) fn raise_resync_rate(hosts: &mut AdminHosts<'_>, job: &DiskJob) {
    let tasks = hosts.tasks_for_all_hosts(job, &DiskStep::RaiseResyncRate);
    if let Err(failure) = do_tasks(hosts, job, &tasks)
        && !hosts.context.should_stop()
    {
        let text = msg!("Warning: the resync may be slow: {}", failure.text());
        hosts.context.warn(text);
    }
}

/// The longer the work has taken, the less often the hosts are asked.
pub(super) fn pause_since(context: Context<'_>, began: Duration) -> Duration {
    ((context.system.clock() - began) / 4).clamp(SHORTEST_PAUSE, LONGEST_PAUSE)
}

/// Waits until there is something to do. `None`: the job is done.
fn await_tasks(
    hosts: &mut AdminHosts<'_>,
    job: &DiskJob,
    decide: Decide,
) -> CommandResult<Option<Vec<DiskTask>>> {
    let (context, system) = (hosts.context, hosts.context.system);
    let mut progress = DiskProgress::new(context, &job.resource, msg!("resync"));
    let began = system.clock();
    let (mut last_state, mut last_progress) = (None, began);
    let mut last_stuck_check = began;
    let mut told = None;
    loop {
        fail_if_interrupted(context)?;
        check_hosts_answer(job, &hosts.survey)?;
        let (obstacle, limit) = match decide(job, &hosts.survey) {
            Ok(NextStep::Done) => return Ok(None),
            Ok(NextStep::Do(tasks)) => return Ok(Some(tasks)),
            Ok(NextStep::Brief(tasks)) => {
                hosts.survey.run_notes.briefed.insert(job.id);
                do_tasks(hosts, job, &tasks)?;
                continue;
            }
            Ok(NextStep::Verify) => {
                verify::settle(hosts, job)?;
                last_progress = system.clock();
                continue;
            }
            Ok(NextStep::SendLists(standby)) => {
                for site in hosts.survey.needed_staying_sites(job) {
                    hosts.tell(&site.host, &AdminOrder::SendLists)?;
                }
                hosts
                    .survey
                    .run_notes
                    .sent_lists
                    .insert((job.id, standby.clone()));
                hosts.refresh(slice::from_ref(&standby), true)?;
                continue;
            }
            Ok(NextStep::Resync { kib_left, percent }) => {
                progress.show(percent.into(), 100, kib_left << 10);
                // A new disk has the options in its file.
                if last_state.is_none() && !matches!(job.work, DiskWork::Add(_)) {
                    raise_resync_rate(hosts, job);
                }
                // A guest that writes raises the amount, even while nothing is copied.
                if last_state.is_some_and(|(left_before, _)| kib_left < left_before) {
                    last_stuck_check = system.clock();
                }
                if last_state.replace((kib_left, percent)) != Some((kib_left, percent)) {
                    last_progress = system.clock();
                }
                let what = msg!("The resync of {} makes no progress.", job.resource);
                let see = OwnCommand::StatusOfFleet.as_see();
                (Note::new(what, [see]), STALLED_RESYNC_LIMIT)
            }
            Err(obstacle) => (obstacle, OBSTACLE_LIMIT),
        };
        if system.clock() > last_progress + limit {
            return Err(as_failure(obstacle));
        }
        // Most obstacles pass within seconds, and are not worth a line.
        if system.clock() > last_progress + limit / 6 {
            tell_of_wait(context, &obstacle, last_progress + limit, &mut told);
        }
        if system.clock() >= last_stuck_check + STUCK_CHECK_INTERVAL {
            end_stuck_resync(hosts, job);
            last_stuck_check = system.clock();
        }
        context.sleep(pause_since(context, began));
        let is_move_held_up = limit == OBSTACLE_LIMIT && job.leaving_site().is_some();
        hosts.refresh(&job.hosts(), is_move_held_up)?;
    }
}

/// Has the hosts end a resync that is stuck. If that fails, the wait ends
/// by its limit.
fn end_stuck_resync(hosts: &AdminHosts<'_>, job: &DiskJob) {
    for host in &hosts.survey.hosts {
        let replica = host.replica(&job.resource);
        if replica.is_some_and(may_have_standstill) {
            let order = AdminOrder::EndStuckResync(Box::new(job.clone()));
            let _ = hosts.order(&host.host, &order);
        }
    }
}

/// Xen is slow to ask, so the domUs are read again only after steps that change their records.
fn needs_domus_after(job: &DiskJob, tasks: &[DiskTask]) -> bool {
    job.leaving_site().is_some()
        && tasks
            .iter()
            .any(|(_, step)| matches!(step, DiskStep::WriteTable(_) | DiskStep::WriteRecord(..)))
}

pub(super) fn do_tasks(
    hosts: &mut AdminHosts<'_>,
    job: &DiskJob,
    tasks: &[DiskTask],
) -> CommandResult<()> {
    let context = hosts.context;
    let total: u64 = tasks.iter().map(|(_, step)| bytes_of(step)).sum();
    let mut written = 0;
    let mut progress = DiskProgress::new(context, &job.resource, msg!("writing"));
    let mut last_contact = context.system.clock();
    let mut rounds = rounds(tasks).into_iter().peekable();
    let mut stride: usize = 1;
    while let Some(mut round) = rounds.next() {
        fail_if_interrupted(context)?;
        if total > 0 {
            progress.show(written, total, total - written);
        }
        let mut merged: usize = 1;
        while merged < stride
            && let Some(longer) = rounds.peek().and_then(|next| with_zeros_of(&round, next))
        {
            (round, merged) = (longer, merged + 1);
            rounds.next();
        }
        let mut orders = Vec::new();
        for (host, steps) in round {
            written += steps.iter().map(bytes_of).sum::<u64>();
            orders.push((host, AdminOrder::Steps(Box::new(job.clone()), steps)));
        }
        let began = context.system.clock();
        hosts.order_all(&orders).map_err(failed)?;
        let is_quick = context.system.clock() < began + QUICK_ROUND;
        stride = if is_quick {
            merged * 4
        } else {
            merged.div_ceil(2)
        };
        if context.system.clock() > last_contact + LONGEST_IDLE_LOGIN {
            hosts.refresh(&job.hosts(), false)?;
            last_contact = context.system.clock();
        }
    }
    Ok(())
}

fn bytes_of(step: &DiskStep) -> u64 {
    step.fill().map_or(0, |fill| fill.length)
}

/// The steps that the hosts do side by side, each in one login.
type TaskRound = Vec<(HostName, Vec<DiskStep>)>;

/// The quick steps of one host share a login. Hosts that all write zeros do so side by side: a
/// round has one batch for each. Other steps keep their order, so no volume is complete while an
/// image may still turn out to have changed.
fn rounds(tasks: &[DiskTask]) -> Vec<TaskRound> {
    let by_host = Vec::from_iter(tasks.chunk_by(|first, next| first.0 == next.0));
    let mut fills = tasks.iter().filter_map(|(_, step)| step.fill());
    let do_all_fill = fills.all(|fill| fill.image.is_none())
        && by_host
            .iter()
            .all(|own| own.iter().any(|(_, step)| bytes_of(step) > 0));
    let mut rounds: Vec<TaskRound> = Vec::new();
    for own in by_host {
        let batches = own.chunk_by(|(_, first), _| bytes_of(first) == 0);
        for (position, batch) in batches.enumerate() {
            let steps = batch.iter().map(|(_, step)| step.clone()).collect();
            let batch = (batch[0].0.clone(), steps);
            match rounds.get_mut(position) {
                Some(round) if do_all_fill => round.push(batch),
                _ => rounds.push(vec![batch]),
            }
        }
    }
    rounds
}

/// One round for both, if each host only goes on with its zeros in the second.
fn with_zeros_of(round: &TaskRound, next: &TaskRound) -> Option<TaskRound> {
    let mut longer = round.clone();
    for (host, next_steps) in next {
        let (_, steps) = longer.iter_mut().find(|(it, _)| it == host)?;
        let ([.., DiskStep::Fill(last)], [DiskStep::Fill(more)]) =
            (&mut steps[..], &next_steps[..])
        else {
            return None;
        };
        if last.image.is_some() || !last.is_like(more) || last.end() != more.offset {
            return None;
        }
        last.length += more.length;
    }
    Some(longer)
}

pub(super) fn fail_if_interrupted(context: Context<'_>) -> CommandResult<()> {
    if context.should_stop() {
        return Err(failed(msg!(
            "Interrupted. A resync that has begun goes on."
        )));
    }
    Ok(())
}
