//! Runs the checks of `core::migration::precheck` before a migration, and prints their results:
//! refusals, warnings and the dry run.

use crate::core::advice::Advice;
use crate::core::batch::BlockedDomu;
use crate::core::command::OwnCommand;
use crate::core::contact::Ability;
use crate::core::exit::{CommandResult, Exit, Failure};
use crate::core::message::Message;
use crate::core::migration::Transfer;
use crate::core::migration::precheck::{self, Check, Objection};
use crate::core::migration::{Migration, plan};
use crate::core::names::unique;
use crate::core::names::{DomuName, HostName, join};
use crate::core::network;
use crate::core::snapshot::DomuSnapshot;
use crate::host::context::Context;
use crate::host::observe::hostname;
use crate::host::observe::inspect::SnapshotPurpose;
use crate::migration::{events, replicas, session};
use crate::msg;
use crate::system::To;

/// Runs the checks before a migration, and fails unless all have passed or are ignored. It prints
/// the ignored ones and other warnings, and reports the plan to `--json`. `here` is the source,
/// also when `reverse` calls this on the target. `there` is the target, or `None` if this host has
/// no migration key to inspect it.
pub(crate) fn check(
    context: Context<'_>,
    here: &DomuSnapshot,
    there: Option<&DomuSnapshot>,
    migration: &Migration,
    ignored: &[Check],
) -> Result<(), Failure> {
    let to = &migration.to;
    let ignored = precheck::ignored_checks(here, there, ignored);
    let mut objections = precheck::all_objections(here, there, migration);
    let of_thirds = match there {
        Some(there) => ask_thirds(context, here, there)?,
        None => Vec::new(),
    };
    objections.extend_from_slice(&of_thirds);
    for objection in objections.extract_if(.., |objection| objection.is_ignored(&ignored)) {
        context.warn(msg!(
            "Warning: ignoring {}: {}",
            objection.check,
            objection.what
        ));
    }
    events::emit_plan(context, here, to, &objections);
    if !objections.is_empty() {
        let mut failure = refusal(context, &here.domu, to, &objections);
        if can_advise_ignoring(context, there) {
            failure.append_text(if migration.is_reverse {
                ignore_hint_for_reverse(&here.domu, migration, &ignored, &objections)
            } else {
                precheck::ignore_hint(&objections)
            });
        }
        // `note_if_cold_works` does not ask the third hosts, so it would miss that their objections
        // refuse a cold move too.
        if let Some(there) = there
            && of_thirds.is_empty()
        {
            precheck::note_if_cold_works(&mut objections, here, there, migration, &ignored);
        }
        if objections.iter().any(|objection| objection.can_move_cold) {
            failure.append_text(cold_move_hint(&here.domu, migration));
        }
        return Err(failure);
    }
    print_warnings(context, here, there, migration);
    Ok(())
}

/// Prints the warnings for a migration that has passed its checks.
fn print_warnings(
    context: Context<'_>,
    here: &DomuSnapshot,
    there: Option<&DomuSnapshot>,
    migration: &Migration,
) {
    if let Some(there) = there {
        warn_of_network(context, here, there, migration);
    }
    match migration.transfer {
        Transfer::Live => {
            for warning in live_migration_warnings(context, here, there, &migration.to) {
                context.warn(warning);
            }
        }
        Transfer::Cold => {
            if let Some(what) = no_room_for_rollback(context, here, migration) {
                context.warn(msg!("Warning: {}", what));
            }
        }
    }
}

/// Whether to advise `--ignore`. That is of no use if an older version has asked for the domU,
/// because its `reverse` has no such option.
fn can_advise_ignoring(context: Context<'_>, there: Option<&DomuSnapshot>) -> bool {
    context.asked_by.is_none()
        || there.is_none_or(|there| there.capabilities().supports(Ability::IgnoreOnReverse))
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

/// Warns of network settings that may cut the guest off on the target.
fn warn_of_network(
    context: Context<'_>,
    source: &DomuSnapshot,
    target: &DomuSnapshot,
    migration: &Migration,
) {
    let mut notes = network::warnings(source, target);
    if migration.transfer == Transfer::Cold {
        // A restart gives such cards new addresses. The source has both the domain and the config.
        notes.extend(network::cards_without_mac(source, source));
    }
    for note in notes {
        let text = msg!("Warning: {}", note.what);
        context
            .console
            .print_with_advice(To::Warning, &text, &note.advice, 2);
    }
}

/// Asks the third hosts what they have against the target. This host can be either end of the
/// migration, because `reverse` runs this on the target.
fn ask_thirds(
    context: Context<'_>,
    source: &DomuSnapshot,
    target: &DomuSnapshot,
) -> Result<Vec<Objection>, Failure> {
    let thirds = precheck::thirds_to_ask(source, &target.host);
    let hosts = unique(thirds.into_iter().map(|(_, host)| host));
    if hosts.is_empty() {
        return Ok(Vec::new());
    }
    let local = if hostname::host(context.system)? == source.host {
        source
    } else {
        target
    };
    let answers = replicas::inspect_on_hosts(context.system, local, &hosts);
    Ok(precheck::objections_of_thirds(source, target, &answers))
}

/// The warning that the source could not start the domU again after a failed cold move. The
/// source's snapshot for sending lacks its free memory. So if that snapshot gives a warning and
/// this host is the source, a full one is taken to confirm it.
fn no_room_for_rollback(
    context: Context<'_>,
    source: &DomuSnapshot,
    migration: &Migration,
) -> Option<Message> {
    let what = precheck::no_room_for_rollback(source)?;
    if migration.is_reverse {
        return Some(what);
    }
    let host_state = session::host_state(context).ok()?;
    let source = host_state.snapshot(context.system, &source.domu, &[], SnapshotPurpose::General);
    precheck::no_room_for_rollback(&source.ok()?)
}

/// The `reverse` command that ignores these checks. It is spelled in full, because the reader may
/// have typed `rebalance`, which has no `--ignore`.
fn ignore_hint_for_reverse(
    domu: &DomuName,
    migration: &Migration,
    ignored: &[Check],
    objections: &[Objection],
) -> Message {
    let Some(checks) = precheck::checks_to_ignore(objections) else {
        return Message::default();
    };
    let mut command = OwnCommand::Reverse(domu).to_string();
    if migration.transfer == Transfer::Cold {
        command += " --cold";
    }
    for check in unique(ignored.iter().chain(&checks)) {
        command += &format!(" --ignore {check}");
    }
    msg!(
        "\nTo migrate anyway, run on {}:\n  {}",
        migration.to,
        command
    )
}

/// What a person should know of a live migration that is not refused.
fn live_migration_warnings(
    context: Context<'_>,
    here: &DomuSnapshot,
    there: Option<&DomuSnapshot>,
    to: &HostName,
) -> Vec<Message> {
    let (us, is_asked) = (&here.host, context.asked_by.is_some());
    let Some(there) = there else {
        // The host that asks for the domU has checked both.
        if is_asked {
            return vec![];
        }
        let setup = OwnCommand::Setup(to.as_str()).as_fix();
        return vec![msg!(
            "Warning: no migration key; {} was not checked.\n  {}",
            to,
            setup
        )];
    };
    let mut warnings: Vec<Message> = precheck::cautions(here, there)
        .into_iter()
        .map(|what| msg!("Warning: {}", what))
        .collect();
    // A peer asks for a migration only in a `reverse`, when the domU is on its way back already.
    if !is_asked && precheck::has_no_way_back(here, there) {
        let setup = OwnCommand::Setup(us.as_str()).as_fix().on(to);
        warnings.push(msg!(
            "Warning: {} has no migration key, so {} cannot come back.\n  {}",
            to,
            here.domu,
            setup
        ));
    }
    warnings
}

/// Prints the steps for `--dry-run`. `here` is the source, also when `reverse` calls this on the
/// target.
pub(crate) fn dry_run(
    context: Context<'_>,
    here: &DomuSnapshot,
    there: Option<&DomuSnapshot>,
    migration: &Migration,
    ignored: &[Check],
) -> CommandResult {
    check(context, here, there, migration, ignored)?;
    let (source, to) = (&here.host, &migration.to);
    if migration.transfer == Transfer::Cold {
        context.out(msg!(
            "{} would be shut down on {} and started on {}. No changes made (dry run).",
            here.domu,
            source,
            to
        ));
        return Ok(Exit::Done);
    }
    context.out(msg!("{}: {} -> {}", here.domu, source, to));
    for step in plan::plan(here, there, migration) {
        context.out(session::step_line(&step, source, to));
    }
    if !migration.affected_resources.is_empty() {
        let resources = join(&migration.affected_resources, ", ");
        context.out(msg!(
            "  both hosts: disabling dual-primary mode on {}",
            resources
        ));
    }
    let passed = precheck::passed_checks(there, &precheck::ignored_checks(here, there, ignored));
    let count = passed.len();
    context.step(msg!("Passed: {}", join(passed, ", ")));
    context.out(msg!("{} checks passed. No changes made (dry run).", count));
    Ok(Exit::Done)
}

/// The failure that lists the failed checks.
pub(crate) fn refusal(
    context: Context<'_>,
    domu: &DomuName,
    to: &HostName,
    objections: &[Objection],
) -> Failure {
    let us = hostname::host(context.system).ok();
    let reader = us.as_ref().unwrap_or(to);
    let mut text = msg!("Cannot migrate {} to {} (no changes made):", domu, to);
    for objection in objections {
        // Advice is worded for the host on which it is read. If a peer has asked, that host is
        // unknown: the peer may have been asked itself, by a `rebalance` on any host.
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
    // Any other objection would remain if the target could be reached, and makes this a refusal.
    let is_unreachable = objections.iter().all(|objection| objection.unreachable);
    Failure::new(
        if is_unreachable {
            Exit::Unreachable
        } else {
            Exit::Refused
        },
        text,
    )
}

/// The text for the domUs that cannot migrate: each objection once, with all domUs that it
/// concerns. `verb` is `migrate` or `reverse`.
pub(crate) fn describe_refusals(
    context: Context<'_>,
    us: &HostName,
    verb: &str,
    refused_domus: &[BlockedDomu],
) -> Message {
    let mut reported: Vec<(Vec<&DomuName>, &Objection)> = Vec::new();
    for refused in refused_domus {
        for objection in refused.objections.iter().flat_map(|(_, list)| list) {
            match reported.iter_mut().find(|(_, other)| *other == objection) {
                Some((domus, _)) if domus.contains(&&refused.domu) => {}
                Some((domus, _)) => domus.push(&refused.domu),
                None => reported.push((vec![&refused.domu], objection)),
            }
        }
    }
    let mut text = Message::default();
    for (domus, objection) in &reported {
        let advice = context.advice(&objection.advice, us);
        text += msg!(
            "\n  {}: {}\n    {}",
            join(domus, ", "),
            objection.what,
            advice
        );
    }
    let solved_by_cold_move = reported
        .iter()
        .filter(|(_, objection)| objection.can_move_cold);
    let cold = join(
        unique(solved_by_cold_move.flat_map(|(domus, _)| domus)),
        " ",
    );
    let objections_reported: Vec<Objection> = reported
        .into_iter()
        .map(|(_, objection)| objection.clone())
        .collect();
    if !objections_reported.is_empty() {
        text += precheck::ignore_hint(&objections_reported);
    }
    if !cold.is_empty() {
        let command = format!("xen-migrate {verb} {cold} --cold");
        text += msg!("\n{}", Advice::If(msg!("a restart is acceptable"), command));
    }
    text
}

/// The exit code that `migrate` would have for this domU alone: "unreachable" if none of its hosts
/// could be reached, and otherwise "refused".
pub(crate) fn exit_of_refusal(refused: &BlockedDomu) -> Exit {
    // In a batch, a host that could not be reached has only that objection. So `any` agrees with
    // the `all` in `refusal`, and is also right for a host without objections.
    let is_unreachable = |(_, objections): &(HostName, Vec<Objection>)| {
        objections.iter().any(|objection| objection.unreachable)
    };
    if !refused.objections.is_empty() && refused.objections.iter().all(is_unreachable) {
        Exit::Unreachable
    } else {
        Exit::Refused
    }
}
