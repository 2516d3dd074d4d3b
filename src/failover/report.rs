//! What `failover ALL` prints about the domUs of a dead host. Nothing here asks a question or
//! changes anything.
//!
//! [`Orphans`] has the domUs that are down, sorted by what the failover does with them. In the
//! arguments, `dead` is the host that the command is for, and `args.dead` has those of `--dead`.
//! Most advice repeats the operator's command with the same options, for another host or domU.
//! Advice about an [`Orphan`] is for the host that could start it, or else for this host.

use super::by_lists;
use super::overlooked;
use super::whole_host::{OrphanSelection, named_dead_hosts, orphans_ready_on};
use crate::cli::xen_migrate::FailoverArgs;
use crate::core::advice::Advice;
use crate::core::command::OwnCommand;
use crate::core::drbd::{Connection, Disk};
use crate::core::failover::{
    Declaration, async_protocol_warning, mutual_failover_warning, quorum_warning,
    unasked_tiebreaker_warnings, witness_doubts,
};
use crate::core::fleet::{Domu, Fleet, Orphan, Orphans, Problem};
use crate::core::message::Message;
use crate::core::names::{DomuName, HostName, join, unique};
use crate::core::standby::selection::SkipReason;
use crate::host::context::Context;
use crate::host::store::config_copies;
use crate::msg;
use crate::system::{To, quoted};
use std::slice;

/// Prints the domUs that will not be started, and the warnings that come before any question.
/// Returns whether a domU that is not in the selection may be down.
pub(super) fn print_findings(
    context: Context<'_>,
    args: &FailoverArgs,
    selection: &OrphanSelection<'_>,
) -> bool {
    let (fleet, all_dead) = (selection.fleet, selection.all_dead);
    print_stopped_on_purpose(context, args, &selection.orphans);
    print_skipped(context, args, &fleet.here.host, &selection.orphans);
    warn_of_possibly_stale_stopped_domus(context, &selection.declaration);
    for doubt in unique(
        witness_doubts(fleet, all_dead)
            .into_iter()
            .map(|(_, doubt)| doubt),
    ) {
        context.warn(doubt);
    }
    let may_be_down =
        overlooked::report_overlooked_domus(context, args, fleet, all_dead, &selection.domus);
    let lacks_config = by_lists::report_domus_without_config(context, args, fleet, all_dead);
    may_be_down || lacks_config
}

/// Says that no domU is down. It says "no other domU" if one that may be down was left out by
/// `--except`, or named by [`print_findings`]. `has_overlooked` is the result of that function.
pub(super) fn print_nothing_to_start(
    context: Context<'_>,
    selection: &OrphanSelection<'_>,
    has_overlooked: bool,
) {
    let orphans = &selection.orphans;
    let has_named_a_domu = selection.has_excepted_orphans
        || !orphans.kept_off.is_empty()
        || !orphans.skipped.is_empty()
        || has_overlooked;
    let text = if has_named_a_domu {
        msg!(
            "Nothing to start: no other domU of {} is down.",
            join(selection.all_dead, ", ")
        )
    } else {
        msg!(
            "Nothing to start: no domU of {} is down.",
            join(selection.all_dead, ", ")
        )
    };
    context.console.print_message(To::Out, &text);
}

/// Names the `domus` that are about to be started, and what can be lost by that. `uncertain` has
/// those of them whose data here may be old.
pub(super) fn print_risks(
    context: Context<'_>,
    args: &FailoverArgs,
    dead: &HostName,
    fleet: &Fleet,
    domus: &[DomuName],
    uncertain: &[DomuName],
) {
    let us = &fleet.here.host;
    let dead_names = join(named_dead_hosts(args, dead), ", ");
    let text = msg!("Can be started on {}: {}", us, join(domus, ", "));
    context.console.print_message(To::Out, &text);
    let text = msg!(
        "WARNING: if {} is still running, these domUs will run twice.\nWrites made there after the link was lost will be lost.",
        dead_names
    );
    context.console.print_message(To::Err, &text);
    let named = fleet.domus_named(domus);
    let disks = named.iter().flat_map(|domu| &domu.here().disks);
    let tiebreaker_warnings = named
        .iter()
        .flat_map(|domu| unasked_tiebreaker_warnings(fleet, domu.here()));
    let protocol_warnings = disks.clone().filter_map(async_protocol_warning);
    for text in unique(tiebreaker_warnings.chain(protocol_warnings)) {
        context.console.print_message(To::Err, &text);
    }
    if let Some(text) = quorum_warning(disks) {
        context.console.print_message(To::Err, &text);
    }
    if !uncertain.is_empty() {
        let text = msg!(
            "WARNING: the data here may be older than on {}: {}",
            dead_names,
            join(uncertain, ", ")
        );
        context.console.print_message(To::Err, &text);
        context
            .console
            .print_message(To::Err, &mutual_failover_warning());
    }
}

/// Names the domUs that are left to Pacemaker, if there are any.
pub(super) fn print_pacemaker_domus(context: Context<'_>, dead: &HostName, clustered: &Orphans) {
    if clustered.is_empty() {
        return;
    }
    let domus = join(clustered.names(), ", ");
    let text = msg!("Pacemaker starts these when {} is fenced: {}", dead, domus);
    let advice = Advice::If(
        msg!("{} is off and cannot be fenced", dead),
        format!("stonith_admin --confirm {dead}"),
    );
    context
        .console
        .print_with_advice(To::Out, &text, &[advice], 2);
}

/// Names the domUs whose data may be old, with one command that starts them all. After a power
/// failure of all hosts that is every domU, so a command for each would be too much.
pub(super) fn print_possibly_stale_domus(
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
    let reason = quoted(args.reason.trim());
    let again = OwnCommand::FailoverAll {
        host: dead,
        dead: &args.dead,
        except: &args.except,
        reason: Some(&reason),
    };
    let command = format!("{again} --accept-old-data");
    let advice = Advice::If(msg!("the last writes may be lost"), command);
    context
        .console
        .print_with_advice(To::Out, &text, &[advice], 2);
}

/// Prints what is left for a person: the domUs that other hosts can start, those whose data may be
/// old, those that no host can start, and those that may be stopped on purpose or running
/// elsewhere. `reported` has the domUs of which the operator was already told that their data may
/// be old.
pub(super) fn print_remaining_orphans(
    context: Context<'_>,
    args: &FailoverArgs,
    dead: &HostName,
    fleet: &Fleet,
    orphans: &Orphans,
    reported: &[DomuName],
) {
    let us = &fleet.here.host;
    print_startable_elsewhere(context, args, dead, fleet, orphans);
    let mut unstartable = Vec::new();
    for orphan in &orphans.to_start {
        let domu = &orphan.domu;
        let Some(host) = &orphan.start_on else {
            unstartable.push(domu);
            continue;
        };
        // `disk` is set if the data on the host that could start the domU may be old.
        if let Some(disk) = &orphan.stale_disk_state
            && !reported.contains(domu)
        {
            let advice = failover_advice_if(args, domu, msg!("its last writes may be lost"));
            let advice = advice.on(host).as_seen_from(us);
            let text = old_data_message(domu, host, disk);
            context
                .console
                .print_with_advice(To::Out, &text, &[advice], 2);
        }
    }
    if !unstartable.is_empty() {
        print_unstartable(context, fleet, unstartable);
    }
    print_doubtful_orphans(context, args, us, orphans);
}

/// Names the domUs that each other host can start, with the `failover ALL` to type there.
fn print_startable_elsewhere(
    context: Context<'_>,
    args: &FailoverArgs,
    dead: &HostName,
    fleet: &Fleet,
    orphans: &Orphans,
) {
    let console = context.console;
    let reason = quoted(args.reason.trim());
    let failover_all = OwnCommand::FailoverAll {
        host: dead,
        dead: &args.dead,
        except: &args.except,
        reason: Some(&reason),
    };
    // The first inventory is that of this host.
    for inventory in &fleet.inventories()[1..] {
        let (host, ready) = (&inventory.host, orphans_ready_on(orphans, &inventory.host));
        if !ready.is_empty() {
            let text = msg!("Can be started on {}: {}", host, join(ready, ", "));
            console.print_with_advice(To::Out, &text, &[failover_all.as_fix().on(host)], 2);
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
fn print_unstartable(context: Context<'_>, fleet: &Fleet, domus: Vec<&DomuName>) {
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
        console.print_with_advice(To::Err, &note.what, &note.advice, 2);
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
        console.print_with_advice(To::Out, &text, &[advice.as_seen_from(us)], 2);
    }
    for (Orphan { domu, start_on, .. }, why) in &orphans.maybe_kept_off {
        let host = start_on.as_ref().unwrap_or(us);
        let advice = failover_advice_if(args, domu, msg!("it should run")).on(host);
        let text = msg!(
            "{} is not started: cannot read whether it was stopped on purpose ({})",
            domu,
            why
        );
        console.print_with_advice(To::Out, &text, &[advice.as_seen_from(us)], 2);
    }
    for (domu, hosts) in &orphans.maybe_running_elsewhere {
        let hosts = join(hosts, ", ");
        let text = msg!("{} is not started: it may be running on {}.", domu, hosts);
        console.print_with_advice(To::Out, &text, &[OwnCommand::Where(domu).as_see()], 2);
    }
}

/// Warns of further hosts that are absent but not declared dead here, so that starts will wait for
/// them. They may have been declared dead only on the host that has now died.
pub(super) fn warn_of_other_absent_hosts(
    context: Context<'_>,
    args: &FailoverArgs,
    dead: &HostName,
    declaration: &Declaration,
) {
    for host in &declaration.other_absent_hosts {
        let text = msg!(
            "Warning: {} is absent too, and does not count as dead here. Starts will wait for it.",
            host
        );
        let reason = quoted(args.reason.trim());
        let again = OwnCommand::FailoverAll {
            host: dead,
            dead: &[&args.dead[..], slice::from_ref(host)].concat(),
            except: &args.except,
            reason: Some(&reason),
        };
        let advice = again.as_fix_if(msg!("{} is dead", host));
        context
            .console
            .print_with_advice(To::Warning, &text, &[advice], 2);
    }
}

/// Warns of surviving hosts on which the operator has to declare the host dead too. Those that have
/// a domU to start are left out, because [`print_remaining_orphans`] gives the command for them.
pub(super) fn warn_of_survivors_to_notify(
    context: Context<'_>,
    args: &FailoverArgs,
    dead: &HostName,
    declaration: &Declaration,
    orphans: &Orphans,
) {
    for host in &declaration.survivors_to_notify {
        if !orphans_ready_on(orphans, host).is_empty() {
            continue;
        }
        let text = msg!(
            "Warning: {} has other disks with {}. Starts there will wait for it.",
            host,
            join(&declaration.hosts, ", ")
        );
        let reason = quoted(args.reason.trim());
        let again = OwnCommand::FailoverAll {
            host: dead,
            dead: &args.dead,
            except: &args.except,
            reason: Some(&reason),
        };
        let advice = again.as_fix().on(host);
        context
            .console
            .print_with_advice(To::Warning, &text, &[advice], 2);
    }
}

fn warn_of_possibly_stale_stopped_domus(context: Context<'_>, declaration: &Declaration) {
    if declaration.possibly_stale_domus.is_empty() {
        return;
    }
    context.warn(msg!(
        "Warning: the disks here become the newest of these stopped domUs: {}\n  If one has run on {} while DRBD was disconnected, those writes are lost. --except leaves it out.",
        join(&declaration.possibly_stale_domus, ", "),
        join(&declaration.hosts, ", ")
    ));
}

fn print_stopped_on_purpose(context: Context<'_>, args: &FailoverArgs, orphans: &Orphans) {
    for (domu, mark) in &orphans.kept_off {
        let text = overlooked::stopped_on_purpose_message(context, domu, mark);
        let advice = failover_advice_if(args, domu, msg!("it should run"));
        context
            .console
            .print_with_advice(To::Out, &text, &[advice], 2);
    }
}

fn print_skipped(context: Context<'_>, args: &FailoverArgs, us: &HostName, orphans: &Orphans) {
    for (Orphan { domu, start_on, .. }, reason) in &orphans.skipped {
        let host = start_on.as_ref().unwrap_or(us);
        let text = msg!("{} is not started: {}", domu, reason.describe());
        let advice = match reason {
            SkipReason::Refused(refusal) => refusal.advice.clone(),
            // The config has to be corrected first, or the domU would start on the wrong disks.
            SkipReason::OtherDisks(_) => {
                // An offer is a peer's config that waits here for `check --replace-config`.
                let correction = if host == us && config_copies::has_offer(context.system, domu) {
                    OwnCommand::ReplaceConfig(domu).as_fix()
                } else {
                    Advice::Do(msg!("Put a config with the right disks into /etc/xen."))
                };
                vec![correction, Advice::Then(failover_command(args, domu))]
            }
            // These only suggest that the domU is not wanted, which the operator may know better.
            SkipReason::NotRunning(_)
            | SkipReason::Removed(_)
            | SkipReason::DisksOf(_)
            | SkipReason::Unlisted(_) => {
                vec![failover_advice_if(args, domu, msg!("it should run"))]
            }
        };
        let advice: Vec<_> = advice
            .into_iter()
            .map(|advice| advice.on(host).as_seen_from(us))
            .collect();
        context
            .console
            .print_with_advice(To::Out, &text, &advice, 2);
    }
}

/// The advice to fail one domU over by name, under this condition.
fn failover_advice_if(args: &FailoverArgs, domu: &DomuName, condition: Message) -> Advice {
    Advice::If(condition, failover_command(args, domu))
}

/// The failover of one domU, with the options that were typed.
fn failover_command(args: &FailoverArgs, domu: &DomuName) -> String {
    // Without `--dead`, the failover of one domU finds the dead host by itself. With it, at most
    // the domU's last host is implied, so the one of `--host` has to be named too.
    let dead = match &args.host {
        Some(host) if !args.dead.is_empty() => named_dead_hosts(args, host),
        _ => Vec::new(),
    };
    let reason = quoted(args.reason.trim());
    let command = OwnCommand::Failover {
        domu,
        dead: &dead,
        reason: Some(&reason),
    };
    command.to_string()
}
