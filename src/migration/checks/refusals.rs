//! The text and the exit code when checks have failed: for one migration, and for domUs that cannot
//! go to any of their hosts. The text ends with hints at `--ignore` and `--cold`, where those would
//! help.

use crate::core::batch::BlockedDomu;
use crate::core::migration::Migration;
use crate::core::migration::precheck::{self, Objection};
use crate::core::report::advice::Advice;
use crate::core::report::check::Check;
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{Exit, Failure};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, join, unique};
use crate::core::snapshot::DomuSnapshot;
use crate::host::context::Context;
use crate::host::observe::hostname;
use crate::msg;

/// The failure that lists the failed checks.
pub(crate) fn refusal(
    context: Context<'_>,
    domu: &DomuName,
    to: &HostName,
    objections: &[Objection],
) -> Failure {
    // If this host cannot read its own name, the advice is worded as for the target.
    let us = hostname::host(context.system).ok();
    let reader = us.as_ref().unwrap_or(to);
    let mut text = msg!("Cannot migrate {} to {} (no changes made):", domu, to);
    for objection in objections {
        // A command for the host on which the advice is read need not name that host. But if a peer
        // has asked, it is unknown where the advice is read: the peer may have been asked itself,
        // by a `rebalance` on any host.
        let advice = match context.asked_by {
            Some(_) => objection.advice.clone(),
            None => objection.advice.as_seen_from(reader),
        };
        text += msg!(
            "\n  {}: {}\n    {}",
            objection.check.title(),
            objection.what,
            advice
        );
    }
    // The exit code says "unreachable" only if nothing else stands in the way.
    let is_only_unreachable = objections.iter().all(|objection| objection.unreachable);
    let exit = if is_only_unreachable {
        Exit::Unreachable
    } else {
        Exit::Refused
    };
    Failure::new(exit, text)
}

/// The [`refusal`], followed by the ways around it. `ignored`: the checks that are ignored already.
pub(super) fn refusal_with_hints(
    context: Context<'_>,
    source: &DomuSnapshot,
    migration: &Migration,
    ignored: &[Check],
    objections: &[Objection],
) -> Failure {
    let domu = &source.domu;
    let mut failure = refusal(context, domu, &migration.to, objections);
    failure.append_text(if migration.is_reverse {
        ignore_hint_for_reverse(context, domu, migration, ignored, objections)
    } else {
        precheck::ignore_hint(objections)
    });
    if objections.iter().any(|objection| objection.can_move_cold) {
        failure.append_text(cold_move_hint(domu, migration));
    }
    failure
}

/// The lines with the `reverse` command that gets past these objections; empty if one of them
/// cannot be ignored. The command is spelled in full, because the reader may have typed
/// `rebalance`, which has no `--ignore`.
fn ignore_hint_for_reverse(
    context: Context<'_>,
    domu: &DomuName,
    migration: &Migration,
    ignored: &[Check],
    objections: &[Objection],
) -> Message {
    let Some(checks) = precheck::checks_to_ignore(objections) else {
        return Message::default();
    };
    let mut command = OwnCommand::Reverse(domu).to_string();
    command += &context.migrate_flags.repeated_in_advice();
    for check in unique(ignored.iter().chain(&checks)) {
        command += &format!(" --ignore {check}");
    }
    msg!(
        "\nTo migrate anyway, run on {}:\n  {}",
        migration.to,
        command
    )
}

/// The lines of a refusal that suggest `--cold`.
fn cold_move_hint(domu: &DomuName, migration: &Migration) -> Message {
    let to = &migration.to;
    if migration.is_reverse {
        let command = format!("{} --cold", OwnCommand::Reverse(domu));
        msg!(
            "\nTo shut it down and start it on {}, run there:\n  {}",
            to,
            command
        )
    } else {
        msg!("\nTo shut it down and start it on {}, add: --cold", to)
    }
}

/// An objection, and all domUs to which it applies.
struct ObjectionGroup<'a> {
    objection: &'a Objection,
    domus: Vec<&'a DomuName>,
}

/// Each objection once, whichever host it concerns, in the order in which they first appear.
fn group_by_objection(refused_domus: &[BlockedDomu]) -> Vec<ObjectionGroup<'_>> {
    let mut groups: Vec<ObjectionGroup<'_>> = Vec::new();
    for refused in refused_domus {
        let domu = &refused.domu;
        let by_host = refused.objections.iter();
        for objection in by_host.flat_map(|(_host, objections)| objections) {
            match groups.iter_mut().find(|group| group.objection == objection) {
                Some(group) if group.domus.contains(&domu) => {}
                Some(group) => group.domus.push(domu),
                None => groups.push(ObjectionGroup {
                    objection,
                    domus: vec![domu],
                }),
            }
        }
    }
    groups
}

/// The text for the domUs that cannot migrate: each objection once, with all domUs that it
/// concerns. `verb` is `migrate` or `reverse`.
pub(crate) fn describe_refusals(
    context: Context<'_>,
    us: &HostName,
    verb: &str,
    refused_domus: &[BlockedDomu],
) -> Message {
    let groups = group_by_objection(refused_domus);
    let mut text = Message::default();
    for ObjectionGroup { objection, domus } in &groups {
        let advice = context.advice(&objection.advice, us);
        text += msg!(
            "\n  {}: {}\n    {}",
            join(domus, ", "),
            objection.what,
            advice
        );
    }

    let objections: Vec<Objection> = groups.iter().map(|group| group.objection.clone()).collect();
    if !objections.is_empty() {
        text += precheck::ignore_hint(&objections);
    }

    let solved_by_cold_move = groups.iter().filter(|group| group.objection.can_move_cold);
    let cold_domus = unique(solved_by_cold_move.flat_map(|group| &group.domus));
    if !cold_domus.is_empty() {
        let cold = join(cold_domus, " ");
        let command = format!("xen-migrate {verb} {cold} --cold");
        text += msg!("\n{}", Advice::If(msg!("a restart is acceptable"), command));
    }
    text
}

/// The exit code that `migrate` would have for this domU alone: "unreachable" if none of its hosts
/// could be reached, and otherwise "refused".
pub(crate) fn exit_of_refusal(refused: &BlockedDomu) -> Exit {
    // A host that could not be reached has that objection and no other.
    let is_host_unreachable = |(_host, objections): &(HostName, Vec<Objection>)| {
        objections.iter().any(|objection| objection.unreachable)
    };
    let by_host = &refused.objections;
    if !by_host.is_empty() && by_host.iter().all(is_host_unreachable) {
        Exit::Unreachable
    } else {
        Exit::Refused
    }
}
