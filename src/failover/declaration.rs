//! Saves the declaration that hosts are dead, with what has to come before and after it.

use super::survey::{fleet_if_dead, may_still_be_dead};
use crate::core::failover::Declaration;
use crate::core::fleet::{Fleet, Orphans};
use crate::core::inventory::InventoryScope;
use crate::core::stored::failover_result::FailoverResult;
use crate::core::words::advice::Note;
use crate::core::words::exit::{CommandResult, Exit};
use crate::core::words::names::{DomuName, HostName, join};
use crate::failover::declare::save_declaration;
use crate::failover::job::Job;
use crate::failover::report::report_problem;
use crate::failover::running::named_and_running_domus;
use crate::failover::{cluster_checks, note_end_of_cleanup, stalls, tell_cluster};
use crate::fleet::own_inventory;
use crate::host::context::Context;
use crate::host::peers::signs_of_life::inspect_host;
use crate::migration::{recover, replicas};
use crate::msg;
use std::slice;

/// What a typed `failover ALL` does as soon as it is accepted, before any start. `dead` are the
/// hosts that show no sign of life. After a fence, each host ends its stalls by itself.
pub(crate) fn prepare(
    context: Context<'_>,
    job: &Job,
    fleet: &Fleet,
    dead: &[HostName],
    result: &mut FailoverResult,
) {
    if job.is_dry_run || job.is_unattended() {
        return;
    }
    if fleet.here.has_stall_by(dead) {
        // What stays stalled is tried again with the declaration, which then counts it.
        let mut first_try = FailoverResult::default();
        stalls::end(context, job, &fleet.here.host, dead, &mut first_try);
        result.has_changed |= first_try.has_changed;
    }
    // The other domUs must start all the same. This is tried again with the declaration.
    if let Err(failure) = tell_cluster::keep_excepted_off(context.system, job, fleet) {
        context.err(failure.text());
    }
}

/// Handles `failover DOMU` for a domU that runs here already. The hosts that its next start would
/// wait for are declared dead, for all running domUs. The operator is asked about each host.
pub(crate) fn declare_dead_for_running_domu(
    context: Context<'_>,
    job: &Job,
    domu: &DomuName,
) -> CommandResult {
    let inventory = own_inventory::inspect(context, &InventoryScope::default(), None)?;
    let local_fleet = Fleet::local(inventory);
    let absent_hosts = local_fleet
        .domu(domu)
        .here()
        .absent_hosts_not_declared_dead();
    let mut result = FailoverResult::default();
    for dead in absent_hosts {
        let host_state = inspect_host(context)?;
        // A host that shows a sign of life is not declared dead. That is no failure, because the
        // domU runs.
        let Some(fleet) = fleet_if_dead(context, &host_state, slice::from_ref(&dead)) else {
            continue;
        };
        if cluster_checks::heard_by_cluster(context.system, slice::from_ref(&dead)).is_some() {
            continue;
        }
        for warning in fleet.unasked_host_warnings(slice::from_ref(&dead)) {
            context.err(warning);
        }
        // This is the declaration that `failover ALL` would make for just these domUs. They run
        // already, so none is an orphan.
        let domus = named_and_running_domus(context, &fleet, domu);
        let domus = Vec::from_iter(&domus);
        let declaration =
            Declaration::for_failover_all(&fleet, vec![dead], &domus, &Orphans::default());
        let hosts = &declaration.hosts;
        if !job.is_confirmed && !job.is_dry_run {
            let names = join(hosts, ", ");
            context.confirm(&msg!(
                "Is {} dead, and shall domUs start without it? [y/N]",
                names
            ))?;
            // The operator may have taken long to answer, and the host may be back by now.
            if !may_still_be_dead(context, hosts) {
                continue;
            }
        }
        declare_and_repair(context, job, &fleet, &declaration, &mut result);
    }
    let now = Fleet::local(own_inventory::inspect(
        context,
        &InventoryScope::default(),
        None,
    )?);
    for found in now.domu(domu).problems() {
        if found.problem.is_frozen_domu() && result.is_complete() && !job.is_dry_run {
            let note = found.note(&now.here.host);
            let text = msg!("Warning: {}: {}", domu, note.what);
            report_problem(context, Note::new(text, note.advice), &mut result);
        }
    }
    Ok(result.exit())
}

/// Ends the stalls, saves the declaration, and tells the cluster.
pub(crate) fn declare_and_repair(
    context: Context<'_>,
    job: &Job,
    fleet: &Fleet,
    declaration: &Declaration,
    result: &mut FailoverResult,
) {
    let (us, dead) = (&fleet.here.host, &declaration.hosts[..]);
    if job.is_dry_run {
        return;
    }
    result.has_changed |= !dead.is_empty();
    // After a signal or the deadline nothing more is changed, so the declaration is left undone.
    if context.should_stop() {
        return note_end_of_cleanup(result, us, Exit::PartlyFailed);
    }
    // A stalled disk has not got ahead of the dead host, so the declaration would leave it out.
    if fleet.here.has_stall_by(dead) {
        stalls::end(context, job, us, dead, result);
    }
    note_end_of_cleanup(result, us, save_and_repair(context, job, us, declaration));
    // After the failover of one domU, the cluster must not start all others.
    if job.is_unattended() || job.domu().is_some() {
        return;
    }
    match tell_cluster::keep_excepted_off(context.system, job, fleet) {
        Ok(()) => tell_cluster::confirm_deaths(context, dead, result),
        Err(failure) => {
            context.err(failure.text());
            result.problems.push(failure);
        }
    }
}

/// Saves the declaration with the text of `--reason`, and repairs what the death of the hosts has
/// left in disorder: their migrations, and the replicas of the survivors.
fn save_and_repair(
    context: Context<'_>,
    job: &Job,
    us: &HostName,
    declaration: &Declaration,
) -> Exit {
    let reason = Some(job.reason.as_str());
    let mut exit = save_declaration(Context { reason, ..context }, us, declaration);
    // These migrations could not be ended, because they were waiting for a dead host.
    for (domu, host) in &declaration.interrupted_migrations {
        let recovered = context.exit_of(recover::on_host(context, us, domu, host));
        if recovered != Exit::Done {
            exit = Exit::Failed;
        }
    }
    // Survivors whose replicas are in different data generations are resynced.
    let disks = [&declaration.disks[..], &declaration.possibly_stale_disks].concat();
    exit.combined_with(replicas::repair_generations(context, us, &disks))
}
