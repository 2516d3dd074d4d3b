//! Compares the replicas after a growing, if that is owed. [`growing_disks`] says when it is.
//!
//! [`growing_disks`]: crate::host::store::growing_disks

use super::work::{do_tasks, fail_if_interrupted, pause_since, raise_resync_rate};
use crate::admin::disk::decide::checks::check_nothing_differs;
use crate::admin::disk::decide::grow::are_peers_at_rest;
use crate::admin::engine::decide::job::{DiskJob, DiskStep};
use crate::admin::engine::failure::as_failure;
use crate::admin::engine::hosts::AdminHosts;
use crate::admin::engine::progress::DiskProgress;
use crate::core::drbd::layout::Site;
use crate::core::report::exit::{CommandResult, Failure, failed};
use crate::core::report::names::ResourceName;
use crate::msg;

/// DRBD's progress is in hundredths of a percent.
const ALL_DONE: u64 = 10_000;

/// DRBD cannot grow a disk during a verify. One that a job has begun is left to that job.
pub(super) fn await_routine_verify(
    hosts: &mut AdminHosts<'_>,
    resource: &ResourceName,
) -> CommandResult<()> {
    let context = hosts.context;
    let verifying = |hosts: &AdminHosts<'_>| {
        let all = hosts.survey.hosts.iter();
        let verifying = all.filter(|it| it.is_verifying(resource));
        Vec::from_iter(verifying.map(|it| it.host.clone()))
    };
    let ends = verifying(hosts);
    if ends.is_empty() || hosts.survey.jobs_on(resource).next().is_some() {
        return Ok(());
    }
    context.warn(msg!("Waiting for the verify of {} ...", resource));
    let began = context.system.clock();
    while !verifying(hosts).is_empty() {
        fail_if_interrupted(context)?;
        context.sleep(pause_since(context, began));
        hosts.refresh(&ends, true)?;
    }
    Ok(())
}

/// Compares the replicas, and records that this is no longer owed.
pub(super) fn settle(hosts: &mut AdminHosts<'_>, job: &DiskJob) -> CommandResult<()> {
    compare_replicas(hosts, job)?;
    // From here on DRBD's own marks keep the guest from a replica that differs.
    let tasks = hosts.tasks_for_all_hosts(job, &DiskStep::RecordVerified);
    do_tasks(hosts, job, &tasks)?;
    hosts.refresh(&job.hosts(), false)?;
    check_nothing_differs(job, &hosts.survey).map_err(as_failure)
}

/// Compares one replica with all others, and waits for the end.
fn compare_replicas(hosts: &mut AdminHosts<'_>, job: &DiskJob) -> CommandResult<()> {
    let (context, resource) = (hosts.context, &job.resource);
    let Some(site) = hosts.survey.leading_site(job) else {
        return Ok(());
    };
    let host = hosts.survey.host(&site.host).map_err(as_failure)?;
    // The verify of an interrupted run is not made twice. One with only some peers is no proof.
    let is_under_way = host.is_verifying_all_peers(resource);
    if !is_under_way && hosts.survey.is_verifying(job) {
        await_end(hosts, job, site)?;
    }
    let Some(connections) = hosts.survey.connections(job) else {
        return Err(failed(msg!(
            "No TCP connection of {} is seen at the ports of drbd.conf, so a comparison could be cut short unnoticed. Until it is done, DRBD must use TCP and those ports.",
            resource
        )));
    };
    if !is_under_way {
        // DRBD 8.4 can grow at a connect on only one host, which marks the new space. A verify
        // would break the connection when it gets there.
        check_nothing_differs(job, &hosts.survey).map_err(as_failure)?;
        do_tasks(hosts, job, &[(site.host.clone(), DiskStep::Verify)]).map_err(cannot_compare)?;
    }
    context.out(msg!("Comparing the replicas of {} ...", resource));
    raise_resync_rate(hosts, job);
    await_end(hosts, job, site)?;

    // DRBD ends a verify without a trace when it loses a connection, and may soon have a new one.
    let host = hosts.survey.host(&site.host).map_err(as_failure)?;
    let replica = host.running_replica(resource).map_err(as_failure)?;
    let has_kept_connections = hosts.survey.connections(job) == Some(connections);
    if are_peers_at_rest(replica) && replica.is_up_to_date() && has_kept_connections {
        return Ok(());
    }
    Err(failed(msg!(
        "The comparison of {} was cut short.",
        resource
    )))
}

fn await_end(hosts: &mut AdminHosts<'_>, job: &DiskJob, site: &Site) -> CommandResult<()> {
    let (context, resource) = (hosts.context, &job.resource);
    let size = hosts.survey.device_size([site], site.volumes[0].number);
    let mut progress = DiskProgress::new(context, resource, msg!("verify"));
    let began = context.system.clock();
    loop {
        fail_if_interrupted(context)?;
        hosts.refresh(&job.hosts(), false)?;
        let host = hosts.survey.host(&site.host).map_err(as_failure)?;
        let Some(replica) = host.replica(resource).filter(|it| it.is_connected()) else {
            return Err(as_failure(host.state_as_obstacle(resource)));
        };
        if !hosts.survey.is_verifying(job) {
            return Ok(());
        }
        let volumes = replica.peers.iter().flat_map(|peer| &peer.volumes);
        if let (Some(done), Some(size)) = (volumes.filter_map(|it| it.sync_progress).min(), size) {
            let done = u64::from(done).min(ALL_DONE);
            progress.show(done, ALL_DONE, size.0 / ALL_DONE * (ALL_DONE - done));
        }
        context.sleep(pause_since(context, began));
    }
}

fn cannot_compare(failure: Failure) -> Failure {
    let text = msg!("The replicas could not be compared: {}", failure.text());
    let advice =
        msg!("If drbd.conf has no verify-alg, set one on each host, and run drbdadm adjust.");
    failed(msg!("{}\n{}", text, advice))
}
