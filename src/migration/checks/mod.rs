//! Runs the checks of `core::migration::precheck` before a migration, and prints the dry run.
//! `refusals.rs` words the failed checks, and `warnings.rs` warns of a migration that has passed.
//!
//! The checks run in three situations:
//!
//! * On the source, for `migrate`.
//! * On the target, for `reverse`. Then `Migration::is_reverse` is set.
//! * On the source, when the target's `reverse` has asked it to send the domU. Then `is_reverse` is
//!   set too, and `Context::asked_by` is the target, which prints the output.
//!
//! So this host may have either of the views `source` and `target`. `target` is `None` if this
//! host is the source, and has no migration key to inspect the other one.

mod refusals;
mod warnings;

pub(crate) use refusals::{describe_refusals, exit_of_refusal, refusal, refusal_of_plan};

use crate::core::migration::precheck::{self, Objection};
use crate::core::migration::{Migration, Transfer, plan};
use crate::core::report::check::{Check, passed_checks};
use crate::core::report::exit::{CommandResult, Exit, Failure};
use crate::core::report::names::{join, unique};
use crate::core::view::{DomuView, ignored_checks};
use crate::host::context::Context;
use crate::host::observe::hostname;
use crate::migration::{events, replicas, session};
use crate::msg;
use refusals::refusal_with_hints;
use warnings::print_warnings;

/// Runs the checks before a migration, and fails unless all have passed or are ignored. It prints
/// the ignored ones and other warnings, and reports the plan to `--json`.
///
/// A check is ignored if it is in `ignored_by_option`, or if the domU's table entry on either host
/// has an `--ignore` for it.
pub(crate) fn check(
    context: Context<'_>,
    source: &DomuView,
    target: Option<&DomuView>,
    migration: &Migration,
    ignored_by_option: &[Check],
) -> Result<(), Failure> {
    let ignored = ignored_checks(source, target, ignored_by_option);
    let mut objections = precheck::all_objections(source, target, migration);
    let objections_of_thirds = match target {
        Some(target) => ask_thirds(context, source, target)?,
        None => Vec::new(),
    };
    objections.extend_from_slice(&objections_of_thirds);
    for objection in objections.extract_if(.., |objection| objection.is_ignored(&ignored)) {
        context.warn(msg!(
            "Warning: ignoring {}: {}",
            objection.check,
            objection.what
        ));
    }
    events::emit_plan(context, source, &migration.to, &objections);
    if objections.is_empty() {
        print_warnings(context, source, target, migration);
        return Ok(());
    }
    // If a cold move would pass its checks, the objections get `can_move_cold`, and the refusal
    // suggests it. That test does not ask the third hosts. So it is skipped if they have objected,
    // because they would refuse a cold move too.
    if let Some(target) = target
        && objections_of_thirds.is_empty()
    {
        precheck::mark_if_cold_works(&mut objections, source, target, migration, &ignored);
    }
    let failure = refusal_with_hints(context, &source.domu, migration, &ignored, &objections);
    Err(failure)
}

/// Asks the third hosts whether the target has every write. That is only needed if the source
/// cannot tell by itself.
fn ask_thirds(
    context: Context<'_>,
    source: &DomuView,
    target: &DomuView,
) -> Result<Vec<Objection>, Failure> {
    let thirds = precheck::thirds_to_ask(source, target);
    let hosts = unique(thirds.into_iter().map(|(_resource, host)| host));
    if hosts.is_empty() {
        return Ok(Vec::new());
    }
    let here = if hostname::host(context.system)? == source.host {
        source
    } else {
        target
    };
    let answers = replicas::inspect_on_hosts(context.system, here, &hosts);
    Ok(precheck::objections_of_thirds(source, target, &answers))
}

/// Runs the checks for `--dry-run`, and prints the steps that the migration would take.
pub(crate) fn dry_run(
    context: Context<'_>,
    source: &DomuView,
    target: Option<&DomuView>,
    migration: &Migration,
    ignored_by_option: &[Check],
) -> CommandResult {
    check(context, source, target, migration, ignored_by_option)?;
    let (domu, from, to) = (&source.domu, &source.host, &migration.to);
    if migration.transfer == Transfer::Cold {
        context.out(msg!(
            "{} would be shut down on {} and started on {}. No changes made (dry run).",
            domu,
            from,
            to
        ));
        return Ok(Exit::Done);
    }
    context.out(msg!("{}: {} -> {}", domu, from, to));
    for step in plan::plan(source, target, migration) {
        context.out(session::step_line(&step, from, to));
    }
    if !migration.affected_resources.is_empty() {
        let resources = join(&migration.affected_resources, ", ");
        context.out(msg!(
            "  both hosts: disabling dual-primary mode on {}",
            resources
        ));
    }
    let ignored = ignored_checks(source, target, ignored_by_option);
    let passed = passed_checks(target.is_some(), &ignored);
    let count = passed.len();
    context.step(msg!("Passed: {}", join(passed, ", ")));
    context.out(msg!("{} checks passed. No changes made (dry run).", count));
    Ok(Exit::Done)
}
