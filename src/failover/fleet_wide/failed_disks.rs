//! `failover HOST` for a host that is up, but whose disks have failed: its domUs that are down start
//! on their good replicas. No host is called dead.

use super::output::report_left_for_old_data;
use super::parts::PartRunner;
use crate::core::failover::Consent;
use crate::core::fleet::Fleet;
use crate::core::stored::failover_result::FailoverResult;
use crate::core::words::advice::{Advice, Note};
use crate::core::words::command::OwnCommand;
use crate::core::words::exit::CommandResult;
use crate::core::words::names::{DomuName, join};
use crate::failover::job::{Job, Voucher};
use crate::failover::report::commands::failover_command;
use crate::failover::report::{print_summary, report_not_tried};
use crate::fleet::{self, KnownNames};
use crate::host::context::Context;
use crate::msg;
use crate::system::To;

/// The domUs for which the job is such a failover. There are none unless the host has answered.
pub(super) fn down_domus(job: &Job, fleet: &Fleet) -> Vec<DomuName> {
    if !job.is_by_host_name || !job.also_dead().is_empty() {
        return Vec::new();
    }
    let mut domus = fleet.domus();
    domus.retain(|it| it.is_down_for_disks_of(job.host()) && !job.except.contains(&it.name));
    domus.into_iter().map(|domu| domu.name).collect()
}

pub(super) fn run(
    context: Context<'_>,
    job: &Job,
    fleet: &Fleet,
    down: Vec<DomuName>,
    result: &mut FailoverResult,
) -> CommandResult<()> {
    let host = job.host();
    fleet::check_except_option(context, &job.except, KnownNames::InFleet(fleet), |_| true)?;
    context.err(msg!(
        "WARNING: {} is up, but the disks of these domUs have failed there: {}\nOnly what was written there while DRBD was disconnected will be lost.",
        host,
        join(&down, ", ")
    ));
    let mut plan = fleet.plan_on_good_replicas(&fleet.domus_named(&down));
    for domu in down.iter().filter(|domu| plan.host_of(domu).is_none()) {
        let text = msg!(
            "No host has room, the config and current disks for: {}",
            domu
        );
        let why = Note::new(text, [OwnCommand::StatusOfFleet.as_see()]);
        report_not_tried(context, To::Err, [domu], why, result);
    }
    let mut maybe_old = Vec::new();
    for (domu, there) in &plan.starts {
        if !fleet.domu(domu).has_written_past(host, there) {
            maybe_old.push(domu.clone());
        }
    }
    let names = join(&maybe_old, ", ");
    if !maybe_old.is_empty() && *job.possible_consent(context) == Consent::All {
        context.err(msg!(
            "WARNING: the data may be older than on {}: {}",
            host,
            names
        ));
    } else if !maybe_old.is_empty() {
        report_left_for_old_data(context, job, fleet, &maybe_old, result);
        plan.starts.retain(|(domu, _)| !maybe_old.contains(domu));
    }
    if plan.starts.is_empty() {
        return Ok(());
    }
    for (there, domus) in plan.shares() {
        context.out(msg!("Can be started on {}: {}", there, join(domus, ", ")));
    }
    let job = &Job {
        voucher: Voucher::Nobody,
        consent: Consent::NONE,
        ..job.with_reason(context, &msg!("What has happened to {}? (logged)", host))?
    };
    if !job.is_dry_run && !job.is_confirmed {
        context.confirm(&msg!("Start them there? [y/N]"))?;
    }

    let runner = PartRunner {
        context,
        job,
        fleet,
    };
    let (commanded, left): (Vec<_>, Vec<_>) = plan
        .starts
        .iter()
        .cloned()
        .partition(|(_, there)| runner.can_command(there));
    plan.starts = commanded;
    result.merge(runner.start_shares(&plan));
    for (domu, there) in &left {
        let text = msg!(
            "{} accepts no commands from here, and has to start: {}",
            there,
            domu
        );
        let advice = Advice::Fix(failover_command(job, domu)).on(there);
        report_not_tried(context, To::Err, [domu], Note::new(text, [advice]), result);
    }
    if job.is_dry_run {
        context.out(msg!("No changes made (dry run)."));
    } else {
        print_summary(context, job, result);
    }
    Ok(())
}
