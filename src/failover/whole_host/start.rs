//! Chooses the orphans to start on this host, has the operator confirm, and starts them.
//!
//! An orphan that can start here is either *ready* or *uncertain*. It is uncertain if its data here
//! may be old, as after a power failure of all hosts or a lost link. The ready ones are
//! always chosen, and the uncertain ones with a consent.

use std::collections::BTreeMap;

use super::declaration::{declare_after_starts, declare_if_confirmed, prepare};
use super::select::{OrphanSelection, orphans_ready_on, orphans_uncertain_on};
use super::workers::run_failovers;
use crate::core::fleet::Activity;
use crate::core::standby::selection::start_order_on;
use crate::core::stored::failover_result::FailoverResult;
use crate::core::words::exit::CommandResult;
use crate::core::words::names::{DomuName, HostName, join};
use crate::failover::job::Job;
use crate::failover::{by_lists, report};
use crate::host::context::Context;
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
pub(super) fn start_selected(
    context: Context<'_>,
    job: &Job,
    selection: &OrphanSelection<'_>,
    result: &mut FailoverResult,
) -> CommandResult<()> {
    let (fleet, declaration) = (selection.fleet, &selection.declaration);
    let choice = choose_orphans(context, job, selection);
    if choice.chosen.is_empty() {
        report_orphans_not_started(context, job, selection, &choice, result);
        // The operator has not been asked yet whether the hosts are dead. Pacemaker's domUs need no
        // declaration, as it fences hosts itself.
        if selection.has_non_pacemaker_domus {
            declare_if_confirmed(context, job, fleet, declaration, result);
        }
        return Ok(());
    }

    print_risks_and_confirm(context, job, selection, &choice)?;
    prepare(context, job, fleet, &declaration.hosts, result);
    // The processes ask no question, so they get the operator's consent as an option.
    let consented = job.with_consent_for(&choice.uncertain_chosen);
    result.merge(run_failovers(
        context,
        &consented,
        &fleet.here.host,
        &fleet.here.replicas,
        &choice.chosen,
    ));
    if !job.is_dry_run {
        report::print_summary(context, job, result);
    }
    declare_after_starts(context, job, fleet, declaration, result);
    report_orphans_not_started(context, job, selection, &choice, result);
    Ok(())
}

fn choose_orphans(
    context: Context<'_>,
    job: &Job,
    selection: &OrphanSelection<'_>,
) -> OrphanChoice {
    let (fleet, orphans) = (selection.fleet, &selection.orphans);
    let us = &fleet.here.host;
    let consent = job.possible_consent(context);
    let uncertain = orphans_uncertain_on(orphans, us).into_iter();
    let (uncertain_chosen, uncertain_left_out): (Vec<_>, Vec<_>) =
        uncertain.partition(|domu| consent.covers(domu));
    let mut chosen = orphans_ready_on(orphans, us);
    chosen.extend_from_slice(&uncertain_chosen);
    if job.is_unattended() {
        leave_to_busy_hosts(&mut chosen, selection);
    }
    chosen.sort_by_cached_key(|domu| start_order_on(&fleet.here, domu));
    OrphanChoice {
        chosen,
        uncertain_chosen,
        uncertain_left_out,
    }
}

/// Takes out the domUs that may be in the share of another host, which is still starting that.
fn leave_to_busy_hosts(chosen: &mut Vec<DomuName>, selection: &OrphanSelection<'_>) {
    let dead = selection.all_dead;
    let orphans = selection.domus.iter().filter(|domu| domu.is_orphan(dead));
    let busy: Vec<&HostName> = orphans
        .flat_map(|domu| domu.on_other_answering_hosts())
        .filter(|there| there.activity == Activity::Working)
        .map(|there| there.host)
        .collect();
    let accepts_old_data = false;
    chosen.retain(|name| {
        let hosts = selection
            .fleet
            .domu(name)
            .hosts_that_would_start(dead, accepts_old_data);
        !hosts.iter().any(|host| busy.contains(&host))
    });
}

/// Prints the risks of starting the chosen domUs, and fails unless the operator agrees.
fn print_risks_and_confirm(
    context: Context<'_>,
    job: &Job,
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
    report::print_risks(context, job, selection.fleet, &shares, uncertain);
    if job.is_dry_run || job.is_confirmed {
        return Ok(());
    }
    let dead = join(selection.all_dead, ", ");
    context.confirm(&msg!("Is {} dead, and shall they be started? [y/N]", dead))
}

/// Names the orphans that are left to Pacemaker, to other hosts, or to the operator.
fn report_orphans_not_started(
    context: Context<'_>,
    job: &Job,
    selection: &OrphanSelection<'_>,
    choice: &OrphanChoice,
    result: &mut FailoverResult,
) {
    let (fleet, orphans) = (selection.fleet, &selection.orphans);
    report::report_pacemaker_domus(context, job, &selection.pacemaker_orphans, result);
    // The last report warns of old data for each uncertain orphan that is not `already_warned`.
    let left_out = &choice.uncertain_left_out;
    let already_warned = if left_out.len() > 1 {
        // These share one warning, with one command that starts them all.
        report::report_domus_with_maybe_old_data(context, job, &fleet.here.host, left_out, result);
        left_out
    } else {
        // These were named among the risks, before the question.
        &choice.uncertain_chosen
    };
    report::report_remaining_orphans(context, job, fleet, orphans, already_warned, result);
}
