//! Names the orphans that `failover ALL` has not started, and says who can start them: Pacemaker,
//! another host, or the operator with a further command.
//!
//! `dead` is the host of `--host`. The advice about an [`Orphan`] is for the host that could start
//! it (`start_on`), or else for this host.

use std::slice;

use super::ADVICE_INDENT;
use super::commands::failover_all_for;
use super::commands::{failover_advice_if, failover_all_command};
use crate::cli::xen_migrate::FailoverArgs;
use crate::core::advice::Advice;
use crate::core::command::OwnCommand;
use crate::core::drbd::{Connection, Disk};
use crate::core::fleet::{Domu, Fleet, Orphan, Orphans, Problem};
use crate::core::message::Message;
use crate::core::names::{DomuName, HostName, join};
use crate::failover::whole_host::orphans_ready_on;
use crate::host::context::Context;
use crate::msg;
use crate::system::To;

/// Names the domUs that are left to Pacemaker, if there are any.
pub(in crate::failover) fn print_pacemaker_domus(
    context: Context<'_>,
    dead: &HostName,
    clustered: &Orphans,
) {
    if clustered.has_no_wanted_domu() {
        return;
    }
    let domus = join(clustered.names_except_off(), ", ");
    let text = msg!("Pacemaker starts these when {} is fenced: {}", dead, domus);
    let advice = Advice::If(
        msg!("{} is off and cannot be fenced", dead),
        format!("stonith_admin --confirm {dead}"),
    );
    context
        .console
        .print_with_advice(To::Out, &text, &[advice], ADVICE_INDENT);
}

/// Names the domUs whose data may be old, with one command that starts them all. After a power
/// failure of all hosts that is every domU, so a command for each would be too much.
pub(in crate::failover) fn print_domus_with_maybe_old_data(
    context: Context<'_>,
    args: &FailoverArgs,
    dead: &HostName,
    us: &HostName,
    domus: &[DomuName],
) {
    let text = msg!(
        "Not started, because the data on {} may be old: {}",
        us,
        join(domus, ", ")
    );
    let again = failover_all_command(args, dead, &args.dead);
    let command = format!("{again} --accept-old-data");
    let advice = Advice::If(msg!("the last writes may be lost"), command);
    context
        .console
        .print_with_advice(To::Out, &text, &[advice], ADVICE_INDENT);
}

/// Prints what is left for the operator: the domUs that other hosts can start, those whose data may
/// be old, those that no host can start, and those that may be off or running elsewhere. The domUs
/// of `already_warned` get no second warning of old data.
pub(in crate::failover) fn print_remaining_orphans(
    context: Context<'_>,
    args: &FailoverArgs,
    dead: &HostName,
    fleet: &Fleet,
    orphans: &Orphans,
    already_warned: &[DomuName],
) {
    let us = &fleet.here.host;
    if !args.fleet {
        print_startable_elsewhere(context, args, dead, fleet, orphans);
    }
    print_orphans_with_old_data(context, args, us, orphans, already_warned);
    print_unstartable(context, fleet, orphans);
    print_doubtful_orphans(context, args, us, orphans);
}

/// Names the domUs that each other host can start, with the command for that.
fn print_startable_elsewhere(
    context: Context<'_>,
    args: &FailoverArgs,
    dead: &HostName,
    fleet: &Fleet,
    orphans: &Orphans,
) {
    // The first inventory is that of this host.
    let mut shares = Vec::new();
    for inventory in &fleet.inventories()[1..] {
        let (host, ready) = (&inventory.host, orphans_ready_on(orphans, &inventory.host));
        if !ready.is_empty() {
            let text = msg!("Can be started on {}: {}", host, join(ready, ", "));
            shares.push((text, failover_all_for(args, dead, fleet, host)));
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
        context
            .console
            .print_with_advice(To::Out, text, advice, ADVICE_INDENT);
    }
}

/// Names each domU whose data may be old even on the best host, with the failover that accepts it.
fn print_orphans_with_old_data(
    context: Context<'_>,
    args: &FailoverArgs,
    us: &HostName,
    orphans: &Orphans,
    already_warned: &[DomuName],
) {
    for orphan in &orphans.to_start {
        let domu = &orphan.domu;
        if let Some(host) = &orphan.start_on
            && let Some(disk) = &orphan.maybe_old_disk_state
            && !already_warned.contains(domu)
        {
            let advice = failover_advice_if(args, domu, msg!("its last writes may be lost"));
            let advice = advice.on(host).as_seen_from(us);
            let text = old_data_message(domu, host, disk);
            context
                .console
                .print_with_advice(To::Out, &text, &[advice], ADVICE_INDENT);
        }
    }
}

/// Says that a domU is not started because its data on `host` may be old.
fn old_data_message(domu: &DomuName, host: &HostName, disk: &Disk) -> Message {
    // An UpToDate disk is only in doubt if it is StandAlone, because a peer may have gone on
    // without it. So the message names that state instead.
    let drbd_state = match disk {
        Disk::UpToDate => Connection::StandAlone.to_string(),
        disk => disk.to_string(),
    };
    msg!(
        "{} is not started: its data on {} may be old (DRBD {}).",
        domu,
        host,
        drbd_state
    )
}

/// Names the domUs that no host can start, and any split brain of a shared resource under them.
fn print_unstartable(context: Context<'_>, fleet: &Fleet, orphans: &Orphans) {
    let domus: Vec<&DomuName> = orphans
        .to_start
        .iter()
        .filter(|orphan| orphan.start_on.is_none())
        .map(|orphan| &orphan.domu)
        .collect();
    if domus.is_empty() {
        return;
    }
    let console = context.console;
    let text = msg!(
        "No host that answers has the config and usable disks of: {}",
        join(&domus, ", ")
    );
    console.print_message(To::Err, &text);
    let mut splits = Vec::new();
    for found in fleet.domus_named(domus).iter().flat_map(Domu::problems) {
        if let Problem::SharedSplit(split) = found.problem {
            splits.push(split.note());
        }
    }
    splits.dedup();
    for note in splits {
        console.print_with_advice(To::Err, &note.what, &note.advice, ADVICE_INDENT);
    }
}

/// Names the domUs that are not started because they may be stopped on purpose, or may be running
/// elsewhere.
fn print_doubtful_orphans(
    context: Context<'_>,
    args: &FailoverArgs,
    us: &HostName,
    orphans: &Orphans,
) {
    let console = context.console;
    for Orphan { domu, start_on, .. } in &orphans.stopped_at_home {
        let home = start_on.as_ref().unwrap_or(us);
        let advice = failover_advice_if(args, domu, msg!("it should run")).on(home);
        let text = msg!("{} is stopped at its home, {}.", domu, home);
        console.print_with_advice(To::Out, &text, &[advice.as_seen_from(us)], ADVICE_INDENT);
    }
    for (Orphan { domu, start_on, .. }, why) in &orphans.maybe_kept_off {
        let host = start_on.as_ref().unwrap_or(us);
        let advice = failover_advice_if(args, domu, msg!("it should run")).on(host);
        let text = msg!(
            "{} is not started: cannot read whether it was stopped on purpose ({})",
            domu,
            why
        );
        console.print_with_advice(To::Out, &text, &[advice.as_seen_from(us)], ADVICE_INDENT);
    }
    for (domu, hosts) in &orphans.maybe_running_elsewhere {
        let hosts = join(hosts, ", ");
        let text = msg!("{} is not started: it may be running on {}.", domu, hosts);
        console.print_with_advice(
            To::Out,
            &text,
            &[OwnCommand::Where(domu).as_see()],
            ADVICE_INDENT,
        );
    }
}
