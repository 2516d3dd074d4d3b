//! Compares the replicas after a growing, if that is owed. [`growing_disks`] says when it is.

use super::hosts::DiskHosts;
use super::progress::DiskProgress;
use super::work::{do_tasks, fail_if_interrupted, pause_since, raise_resync_rate};
use super::{as_failure, fill};
use crate::core::disk::checks::check_nothing_differs;
use crate::core::disk::grow::are_peers_at_rest;
use crate::core::disk::job::{DiskJob, DiskStep, DiskWork};
use crate::core::disk::survey::HostDisks;
use crate::core::drbd::layout::Site;
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, Failure, failed};
use crate::core::report::message::Message;
use crate::core::report::names::ResourceName;
use crate::host::act::services::read;
use crate::host::observe::hostname;
use crate::host::store::growing_disks;
use crate::msg;
use crate::system::System;
use std::collections::{BTreeMap, BTreeSet};

/// DRBD's progress is in hundredths of a percent.
const ALL_DONE: u64 = 10_000;

pub(super) fn is_owed(system: &dyn System, job: &DiskJob) -> bool {
    growing_disks::owed_verify(system, &job.resource).is_some()
}

/// From now on this host notices if it attaches the disk.
pub(super) fn watch(system: &dyn System, job: &DiskJob, is_owed: bool) -> Result<(), Message> {
    let site = job
        .site(&hostname::host(system)?)
        .filter(|it| it.has_disks());
    let (DiskWork::Grow(size), Some(site)) = (&job.work, site) else {
        return Ok(());
    };
    // The volume that was attached may be another one, without the zeros.
    if self::is_owed(system, job) {
        fill::forget(system, job)?;
    }
    // The job's own command may add to the size.
    let resource = &job.resource;
    let command = OwnCommand::GrowDisk(resource, *size).to_string();
    growing_disks::save(system, resource, site.volumes[0].minor, command, is_owed)
}

/// Like [`watch`], but only on a host that watches already.
pub(super) fn watch_again(
    system: &dyn System,
    job: &DiskJob,
    is_owed: bool,
) -> Result<(), Message> {
    if growing_disks::is_growing(system, &job.resource) {
        watch(system, job, is_owed)?;
    }
    Ok(())
}

/// DRBD cannot grow a disk during a verify. One that a job has begun is left to that job.
pub(super) fn await_routine_verify(
    hosts: &mut DiskHosts<'_>,
    resource: &ResourceName,
) -> CommandResult<()> {
    let context = hosts.context;
    let verifying = |hosts: &DiskHosts<'_>| {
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

/// Compares the replicas, and notes that this is no longer owed.
pub(super) fn settle(hosts: &mut DiskHosts<'_>, job: &DiskJob) -> CommandResult<()> {
    compare_replicas(hosts, job)?;
    // From here on DRBD's own marks keep the guest from a replica that differs.
    let tasks = hosts.tasks_for_all_hosts(job, &DiskStep::NoteVerified);
    do_tasks(hosts, job, &tasks)?;
    hosts.refresh(&job.hosts(), false)?;
    check_nothing_differs(job, &hosts.survey).map_err(as_failure)
}

/// Compares one replica with all others, and waits for the end.
fn compare_replicas(hosts: &mut DiskHosts<'_>, job: &DiskJob) -> CommandResult<()> {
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

fn await_end(hosts: &mut DiskHosts<'_>, job: &DiskJob, site: &Site) -> CommandResult<()> {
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

/// The TCP connections of each growing disk, by the id of its job.
pub(super) fn connections(
    system: &dyn System,
    host: &HostDisks,
) -> Result<BTreeMap<u32, BTreeSet<String>>, Message> {
    let mut growing = Vec::from_iter(&host.jobs);
    growing.retain(|it| matches!(it.work, DiskWork::Grow(_)));
    let mut found = BTreeMap::new();
    if growing.is_empty() {
        return Ok(found);
    }
    let mut table = Vec::new();
    for path in ["/proc/net/tcp", "/proc/net/tcp6"] {
        // A kernel without that protocol has no table.
        table.extend(read(system, path)?.unwrap_or_default());
    }
    let table = String::from_utf8_lossy(&table);
    for job in growing {
        // A `connection` of DRBD 9 may have other ports than its hosts.
        let ports = host
            .own_layout(&job.resource)
            .map_or(&[][..], |it| &it.ports);
        found.insert(job.id, established(&table, ports));
    }
    Ok(found)
}

/// Both ends of each connection in the kernel's table that has one of these ports.
fn established(table: &str, ports: &[u16]) -> BTreeSet<String> {
    const ESTABLISHED: &str = "01";
    let has_port = |end: &str| {
        ports
            .iter()
            .any(|port| end.ends_with(&format!(":{port:04X}")))
    };
    let mut connections = BTreeSet::new();
    for line in table.lines() {
        if let [_, own, other, ESTABLISHED, ..] = Vec::from_iter(line.split_whitespace())[..]
            && (has_port(own) || has_port(other))
        {
            connections.insert(format!("{own} {other}"));
        }
    }
    connections
}

fn cannot_compare(failure: Failure) -> Failure {
    let text = msg!("The replicas could not be compared: {}", failure.text());
    let advice =
        msg!("If drbd.conf has no verify-alg, set one on each host, and run drbdadm adjust.");
    failed(msg!("{}\n{}", text, advice))
}
