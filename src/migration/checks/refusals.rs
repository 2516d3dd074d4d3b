//! The text and the exit code when checks have failed: for one migration, and for domUs that cannot
//! go to any of their hosts. The text ends with hints at `--ignore` and `--cold`, where those would
//! help.

use crate::core::batch::{BatchPlan, BlockedDomu};
use crate::core::migration::Migration;
use crate::core::migration::precheck::{self, Objection};
use crate::core::report::advice::Advice;
use crate::core::report::check::Check;
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{Exit, Failure};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, add_missing, join, unique};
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
    domu: &DomuName,
    migration: &Migration,
    ignored: &[Check],
    objections: &[Objection],
) -> Failure {
    let to = &migration.to;
    let mut failure = refusal(context, domu, to, objections);
    // The `reverse` is spelled in full, because the reader may have typed `rebalance`, which has no
    // `--ignore`.
    let reverse = OwnCommand::Reverse(domu);
    if !migration.is_reverse {
        failure.append_text(precheck::ignore_hint(objections));
    } else if let Some(checks) = precheck::checks_to_ignore(objections) {
        let mut command = format!("{reverse}{}", context.migrate_flags.repeated_in_advice());
        for check in unique(ignored.iter().chain(&checks)) {
            command += &format!(" --ignore {check}");
        }
        failure.append_text(msg!("\nTo migrate anyway, run on {}:\n  {}", to, command));
    }
    if objections.iter().any(|objection| objection.can_move_cold) {
        failure.append_text(if migration.is_reverse {
            let command = format!("{reverse} --cold");
            msg!(
                "\nTo shut it down and start it on {}, run there:\n  {}",
                to,
                command
            )
        } else {
            msg!("\nTo shut it down and start it on {}, add: --cold", to)
        });
    }
    failure
}

/// The failure for a plan that is refused, with all objections to each blocked domU. `recovered`
/// says that the command has recovered interrupted migrations, and so has changed something.
pub(crate) fn refusal_of_plan(
    context: Context<'_>,
    us: &HostName,
    verb: &str,
    plan: &BatchPlan,
    recovered: bool,
) -> Failure {
    let so_far = if recovered {
        msg!("no changes after the recovery above")
    } else {
        msg!("no changes made")
    };
    let (blocked, others) = (plan.blocked_domus.len(), plan.moves.len());
    let mut text = match (&plan.blocked_domus[..], others) {
        ([one], 0) => msg!("Cannot migrate {} ({}):", one.domu, so_far),
        _ => {
            let total = msg!("{} domUs", blocked + others);
            msg!("Cannot migrate {} of {} ({}):", blocked, total, so_far)
        }
    };
    text += describe_refusals(context, us, verb, &plan.blocked_domus);
    if others > 0 {
        text += msg!("\nTo migrate the others, add: --partial");
    }
    let mut exits = plan.blocked_domus.iter().map(exit_of_refusal);
    // The exit codes "unreachable" and "refused" both promise that nothing was changed.
    let exit = if recovered {
        Exit::Failed
    } else if exits.all(|exit| exit == Exit::Unreachable) {
        Exit::Unreachable
    } else {
        Exit::Refused
    };
    Failure::new(exit, text)
}

/// The text for the domUs that cannot migrate: each objection once, with all domUs that it
/// concerns. `verb` is `migrate` or `reverse`.
pub(crate) fn describe_refusals(
    context: Context<'_>,
    us: &HostName,
    verb: &str,
    refused_domus: &[BlockedDomu],
) -> Message {
    let by_host = refused_domus.iter().flat_map(|refused| &refused.objections);
    let objections = unique(by_host.flat_map(|(_host, objections)| objections.clone()));
    let (mut text, mut cold_domus) = (Message::default(), Vec::new());
    for objection in &objections {
        let is_concerned = |refused: &&BlockedDomu| {
            let mut by_host = refused.objections.iter();
            by_host.any(|(_host, objections)| objections.contains(objection))
        };
        let domus = unique(refused_domus.iter().filter(is_concerned).map(|it| &it.domu));
        let (names, advice) = (join(&domus, ", "), context.advice(&objection.advice, us));
        text += msg!("\n  {}: {}\n    {}", names, objection.what, advice);
        if objection.can_move_cold {
            add_missing(&mut cold_domus, domus);
        }
    }
    if !objections.is_empty() {
        text += precheck::ignore_hint(&objections);
    }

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
