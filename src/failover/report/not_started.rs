//! Names the orphans that `failover ALL` has not started, and says who can start them: Pacemaker,
//! another host, or the operator with a further command.
//!
//! The advice about an orphan is for the host that could start it.

use std::slice;

use super::commands::failover_all_for;
use super::commands::{failover_advice_if, failover_all_command, failover_if_wanted};
use super::{print_note, report_left_off, report_not_tried};
use crate::core::drbd::Disk;
use crate::core::fleet::{Domu, Fleet, Orphan, Orphans, Problem};
use crate::core::stored::failover_result::FailoverResult;
use crate::core::words::advice::{Advice, Note};
use crate::core::words::command::OwnCommand;
use crate::core::words::message::Message;
use crate::core::words::names::{DomuName, HostName, join};
use crate::failover::job::Job;
use crate::failover::whole_host::orphans_ready_on;
use crate::host::context::Context;
use crate::msg;
use crate::system::To;

/// Names the domUs that are left to Pacemaker, if there are any.
pub(in crate::failover) fn report_pacemaker_domus(
    context: Context<'_>,
    job: &Job,
    clustered: &Orphans,
    result: &mut FailoverResult,
) {
    if clustered.has_no_wanted_domu() {
        return;
    }
    let dead = job.host();
    let domus = join(clustered.names_except_off(), ", ");
    let text = msg!("Pacemaker starts these when {} is fenced: {}", dead, domus);
    let advice = Advice::If(
        msg!("{} is off and cannot be fenced", dead),
        format!("stonith_admin --confirm {dead}"),
    );
    let why = Note::new(text, [advice]);
    // Only the failover of the fleet answers for every domU.
    if job.is_for_fleet() {
        return report_not_tried(context, To::Out, clustered.names_except_off(), why, result);
    }
    print_note(context, To::Out, &why);
    for domu in clustered.names_except_off() {
        result.left_off(domu, &why);
    }
    result.may_have_missed_its_aim = true;
}

/// Names the domUs whose data may be old, with one command that starts them all. After a power
/// failure of all hosts that is every domU, so a command for each would be too much.
pub(in crate::failover) fn report_domus_with_maybe_old_data(
    context: Context<'_>,
    job: &Job,
    us: &HostName,
    domus: &[DomuName],
    result: &mut FailoverResult,
) {
    let text = msg!(
        "Not started, because the data on {} may be old: {}",
        us,
        join(domus, ", ")
    );
    let again = failover_all_command(job);
    let command = format!("{again} --accept-old-data");
    let advice = Advice::If(msg!("the last writes may be lost"), command);
    report_not_tried(context, To::Out, domus, Note::new(text, [advice]), result);
}

/// Prints what is left for the operator: the domUs that other hosts can start, those whose data may
/// be old, those that no host can start, and those that may be off or running elsewhere. The domUs
/// of `already_warned` get no second warning of old data.
pub(in crate::failover) fn report_remaining_orphans(
    context: Context<'_>,
    job: &Job,
    fleet: &Fleet,
    orphans: &Orphans,
    already_warned: &[DomuName],
    result: &mut FailoverResult,
) {
    let us = &fleet.here.host;
    if !job.is_for_fleet() {
        report_startable_elsewhere(context, job, fleet, orphans, result);
    }
    report_orphans_with_old_data(context, job, us, orphans, already_warned, result);
    report_unstartable(context, fleet, orphans, result);
    report_doubtful_orphans(context, job, us, orphans, result);
}

/// Names the domUs that each other host can start, with the command for that.
fn report_startable_elsewhere(
    context: Context<'_>,
    job: &Job,
    fleet: &Fleet,
    orphans: &Orphans,
    result: &mut FailoverResult,
) {
    // The first inventory is that of this host.
    let mut shares = Vec::new();
    for inventory in &fleet.inventories()[1..] {
        let (host, ready) = (&inventory.host, orphans_ready_on(orphans, &inventory.host));
        if !ready.is_empty() {
            let text = msg!("Can be started on {}: {}", host, join(&ready, ", "));
            let advice = failover_all_for(job, fleet, host);
            for domu in &ready {
                result.not_tried(domu, Note::new(text.clone(), [advice.clone()]));
            }
            shares.push((text, advice));
        }
    }
    for (position, (text, advice)) in shares.iter().enumerate() {
        // The command for the whole fleet is printed once, below the last host that it is for.
        let is_repeated = shares[position + 1..]
            .iter()
            .any(|(_, later)| later == advice);
        let advice = if is_repeated {
            &[]
        } else {
            slice::from_ref(advice)
        };
        context.print_with_advice(To::Out, text, advice);
    }
}

/// Names each domU whose data may be old even on the best host, with the failover that accepts it.
fn report_orphans_with_old_data(
    context: Context<'_>,
    job: &Job,
    us: &HostName,
    orphans: &Orphans,
    already_warned: &[DomuName],
    result: &mut FailoverResult,
) {
    for orphan in &orphans.to_start {
        let domu = &orphan.domu;
        if let Some(host) = &orphan.start_on
            && let Some(disk) = &orphan.maybe_old_disk_state
            && !already_warned.contains(domu)
        {
            let advice = failover_advice_if(job, domu, msg!("its last writes may be lost"));
            let advice = advice.accepting_old_data().on(host).as_seen_from(us);
            let text = old_data_message(orphan, host, disk);
            report_not_tried(context, To::Out, [domu], Note::new(text, [advice]), result);
        }
    }
}

/// Says that a domU is not started because its data on `host` may be old.
fn old_data_message(orphan: &Orphan, host: &HostName, disk: &Disk) -> Message {
    let domu = &orphan.domu;
    if orphan.is_certainly_old() {
        return msg!("{} is not started: its data on {} is old.", domu, host);
    }
    // DRBD's word would not explain the doubt about an UpToDate disk.
    if *disk == Disk::UpToDate {
        return msg!(
            "{} is not started: its data on {} may be old (another host may have gone on alone).",
            domu,
            host
        );
    }
    msg!(
        "{} is not started: its data on {} may be old (DRBD {}).",
        domu,
        host,
        disk.to_string()
    )
}

/// Names the domUs that no host can start, and any split brain of a shared resource under them.
fn report_unstartable(
    context: Context<'_>,
    fleet: &Fleet,
    orphans: &Orphans,
    result: &mut FailoverResult,
) {
    let domus: Vec<&DomuName> = orphans
        .to_start
        .iter()
        .filter(|orphan| orphan.start_on.is_none())
        .map(|orphan| &orphan.domu)
        .collect();
    if domus.is_empty() {
        return;
    }
    let text = msg!(
        "No host that answers has the config and usable disks of: {}",
        join(&domus, ", ")
    );
    report_not_tried(context, To::Err, domus.clone(), text.into(), result);
    let mut splits = Vec::new();
    for found in fleet.domus_named(domus).iter().flat_map(Domu::problems) {
        if let Problem::SharedSplit(split) = found.problem {
            splits.push(split.note());
        }
    }
    splits.dedup();
    for note in splits {
        context.print_with_advice(To::Err, &note.what, &note.advice);
    }
}

/// Names the domUs that are not started because they may be stopped on purpose, or may be running
/// elsewhere.
fn report_doubtful_orphans(
    context: Context<'_>,
    job: &Job,
    us: &HostName,
    orphans: &Orphans,
    result: &mut FailoverResult,
) {
    for orphan in &orphans.stopped_at_home {
        result.may_have_missed_its_aim = true;
        let home = orphan.start_on.as_ref().unwrap_or(us);
        let text = msg!("{} is stopped at its home, {}.", orphan.domu, home);
        let why = Note::new(text, failover_if_wanted(job, orphan, us));
        report_left_off(context, &orphan.domu, why, result);
    }
    for (orphan, why) in &orphans.maybe_kept_off {
        let text = msg!(
            "{} is not started: cannot read whether it was stopped on purpose ({})",
            orphan.domu,
            why
        );
        let why = Note::new(text, failover_if_wanted(job, orphan, us));
        report_not_tried(context, To::Out, [&orphan.domu], why, result);
    }
    for (domu, hosts) in &orphans.maybe_running_elsewhere {
        let hosts = join(hosts, ", ");
        let text = msg!("{} is not started: it may be running on {}.", domu, hosts);
        let why = Note::new(text, [OwnCommand::Where(domu).as_see()]);
        report_not_tried(context, To::Out, [domu], why, result);
    }
}
