//! Saves the declaration that hosts are dead, with what has to come before and after it.

use crate::core::failover::Declaration;
use crate::core::fleet::Fleet;
use crate::core::report::exit::Exit;
use crate::core::report::names::HostName;
use crate::core::stored::failover_result::FailoverResult;
use crate::failover::declare::save_declaration;
use crate::failover::job::Job;
use crate::failover::{note_end_of_cleanup, stalls, tell_cluster};
use crate::host::context::Context;
use crate::migration::{recover, replicas};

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
