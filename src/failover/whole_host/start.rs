//! Chooses the orphans to start on this host, has the operator confirm, and starts them.
//!
//! An orphan that can start here is either *ready* or *uncertain*. It is uncertain if DRBD cannot
//! tell whether its data here is the newest, as after a power failure of all hosts. The ready ones
//! are always chosen, and the uncertain ones all or none.

use std::collections::BTreeMap;

use super::declaration::{declare_after_starts, declare_if_confirmed};
use super::select::{OrphanSelection, orphans_ready_on, orphans_uncertain_on};
use super::workers::run_failovers;
use crate::cli::xen_migrate::FailoverArgs;
use crate::core::exit::{CommandResult, Exit};
use crate::core::names::{DomuName, HostName, join};
use crate::failover::{by_lists, report};
use crate::host::context::Context;
use crate::migration::recover;
use crate::msg;

/// What becomes of the orphans that can start on this host.
struct OrphanChoice {
    /// The domUs to start, in their order at boot.
    chosen: Vec<DomuName>,
    /// The uncertain orphans among `chosen`.
    uncertain_chosen: Vec<DomuName>,
    /// The uncertain orphans that are not started.
    uncertain_left_out: Vec<DomuName>,
}

/// Starts the orphans that can start here once the operator has confirmed, and reports the others.
/// The result is [`Exit::Done`] only if every domU that may have been running was started.
pub(super) fn start_selected(
    context: Context<'_>,
    args: &FailoverArgs,
    dead: &HostName,
    selection: &OrphanSelection<'_>,
) -> CommandResult {
    let us = &selection.fleet.here.host;
    let choice = choose_orphans(context, args, selection);
    if choice.chosen.is_empty() {
        report_orphans_not_started(context, args, dead, selection, &choice);
        // The operator has not been asked yet whether the hosts are dead. Pacemaker's domUs need no
        // declaration, as it fences hosts itself.
        if selection.has_non_pacemaker_domus {
            declare_if_confirmed(context, args, us, &selection.declaration);
        }
        // There are orphans and none was started, so the declaration cannot make this a success.
        return Ok(Exit::PartlyFailed);
    }

    print_risks_and_confirm(context, args, dead, selection, &choice)?;
    // The processes ask no question, so they get the operator's consent as an option.
    let worker_args = &FailoverArgs {
        accept_old_data: !choice.uncertain_chosen.is_empty(),
        denied_by: selection.fleet.hosts_that_deny_the_key(),
        ..args.clone()
    };
    let chosen = &choice.chosen;
    let exits = run_failovers(
        context,
        worker_args,
        dead,
        us,
        &selection.fleet.here.replicas,
        chosen,
    );
    if !args.dry_run {
        let started = exits.iter().filter(|exit| **exit == Exit::Done).count();
        report::print_summary(
            context,
            selection.all_dead,
            started,
            selection.down_domu_count(),
        );
    }
    let starts_exit = recover::combined_exit(&exits);
    let exit = declare_after_starts(
        context,
        worker_args,
        us,
        &selection.declaration,
        starts_exit,
    );
    report_orphans_not_started(context, args, dead, selection, &choice);

    // The orphans that were not chosen are still down, even if every start has succeeded.
    if exit == Exit::Done && chosen.len() < selection.orphans.down_domu_count() {
        return Ok(Exit::PartlyFailed);
    }
    Ok(exit)
}

fn choose_orphans(
    context: Context<'_>,
    args: &FailoverArgs,
    selection: &OrphanSelection<'_>,
) -> OrphanChoice {
    let (fleet, orphans) = (selection.fleet, &selection.orphans);
    let us = &fleet.here.host;
    let uncertain = orphans_uncertain_on(orphans, us);
    let (uncertain_chosen, uncertain_left_out) = if accepts_old_data(context, args) {
        (uncertain, Vec::new())
    } else {
        (Vec::new(), uncertain)
    };
    let mut chosen = orphans_ready_on(orphans, us);
    chosen.extend_from_slice(&uncertain_chosen);
    by_lists::sort_as_at_boot(&mut chosen, fleet);
    OrphanChoice {
        chosen,
        uncertain_chosen,
        uncertain_left_out,
    }
}

/// Prints the risks of starting the chosen domUs, and fails unless the operator agrees.
fn print_risks_and_confirm(
    context: Context<'_>,
    args: &FailoverArgs,
    dead: &HostName,
    selection: &OrphanSelection<'_>,
    choice: &OrphanChoice,
) -> CommandResult<()> {
    let (chosen, uncertain) = (&choice.chosen, &choice.uncertain_chosen);
    if let Some(text) =
        by_lists::guessed_domus_warning(&selection.orphans, chosen, selection.all_dead)
    {
        context.warn(text);
    }
    let shares = BTreeMap::from([(&selection.fleet.here.host, chosen.clone())]);
    report::print_risks(context, args, dead, selection.fleet, &shares, uncertain);
    if args.dry_run || args.yes {
        return Ok(());
    }
    let dead = join(selection.all_dead, ", ");
    context.confirm(&msg!("Is {} dead, and shall they be started? [y/N]", dead))
}

/// Names the orphans that are left to Pacemaker, to other hosts, or to the operator.
fn report_orphans_not_started(
    context: Context<'_>,
    args: &FailoverArgs,
    dead: &HostName,
    selection: &OrphanSelection<'_>,
    choice: &OrphanChoice,
) {
    let (fleet, orphans) = (selection.fleet, &selection.orphans);
    report::print_pacemaker_domus(context, dead, &selection.pacemaker_orphans);
    // The last report warns of old data for each uncertain orphan that is not `already_warned`.
    let left_out = &choice.uncertain_left_out;
    let already_warned = if left_out.len() > 1 {
        // These share one warning, with one command that starts them all.
        report::print_domus_with_maybe_old_data(context, args, dead, &fleet.here.host, left_out);
        left_out
    } else {
        // These were named among the risks, before the question.
        &choice.uncertain_chosen
    };
    report::print_remaining_orphans(context, args, dead, fleet, orphans, already_warned);
}

/// Old data needs the operator's consent. That is `--accept-old-data`, or the answer of a person
/// at a terminal, who is warned of it before the question. `--yes` alone is not enough.
pub(crate) fn accepts_old_data(context: Context<'_>, args: &FailoverArgs) -> bool {
    args.accept_old_data || (context.console.is_interactive() && !args.yes)
}
