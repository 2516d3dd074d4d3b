//! What a typed failover tells our cluster. Without one, nothing here does anything.
//!
//! Before the starts it is told of `--except`, because a fence may succeed at any time. After them
//! it is told that the hosts are off. It then tries the domUs that are still open, as after any fence.

use super::job::Job;
use super::report::report_problem;
use crate::core::cluster::status::ClusterStatus;
use crate::core::contact::Ability;
use crate::core::exit::{CommandResult, failed};
use crate::core::failover_result::FailoverResult;
use crate::core::fleet::Fleet;
use crate::core::message::Message;
use crate::core::names::{DomuName, HostName, unique};
use crate::host::act::cluster_notes;
use crate::host::context::Context;
use crate::host::observe::cluster_status;
use crate::msg;
use crate::system::System;

/// `None`: our cluster is not set up here, or does not run here.
pub(super) fn own_cluster(system: &dyn System) -> Option<ClusterStatus> {
    cluster_status::our_config(system)?;
    cluster_status::status(system)
}

/// Keeps the cluster from starting the domUs of `--except`.
pub(super) fn keep_excepted_off(
    system: &dyn System,
    job: &Job,
    fleet: &Fleet,
) -> CommandResult<()> {
    let mut down = job.except.clone();
    down.retain(|domu| fleet.domu(domu).current_host().is_none());
    if down.is_empty() {
        return Ok(());
    }
    add_excepted(system, job, fleet, &down)
        .map_err(|why| failed(msg!("Cannot tell the cluster of --except: {}", why)))
}

fn add_excepted(
    system: &dyn System,
    job: &Job,
    fleet: &Fleet,
    domus: &[DomuName],
) -> Result<(), Message> {
    let Some(status) = own_cluster(system) else {
        return Ok(());
    };
    let attributes = cluster_status::attributes(system)?;
    let mut members = fleet.inventories();
    members.retain(|inventory| status.node(&inventory.host).is_some());
    for node in job.dead.iter().filter_map(|host| status.node(host)) {
        let earlier = attributes.excepted_domus(&node.name);
        cluster_notes::set_excepted(system, &node.name, &unique([&earlier, domus].concat()))?;
        // An older host would not read that. It can only be told to start nothing at all.
        if !members
            .iter()
            .all(|member| member.release().supports(Ability::FailoverResults))
        {
            cluster_notes::note_failed_over(system, &fleet.here.host, &node.name)?;
        }
    }
    Ok(())
}

/// For a domU that the operator has started after all. The cluster may start it after the next death.
pub(super) fn end_exception(system: &dyn System, domu: &DomuName) -> Result<(), Message> {
    let Some(status) = own_cluster(system) else {
        return Ok(());
    };
    let attributes = cluster_status::attributes(system)?;
    for node in &status.nodes {
        let mut excepted = attributes.excepted_domus(&node.name);
        if excepted.contains(domu) {
            excepted.retain(|other| other != domu);
            cluster_notes::set_excepted(system, &node.name, &excepted)?;
        }
    }
    Ok(())
}

/// Completes the fence of each of these hosts that the cluster has lost.
pub(super) fn confirm_deaths(
    context: Context<'_>,
    hosts: &[HostName],
    result: &mut FailoverResult,
) {
    let status = own_cluster(context.system).unwrap_or_default();
    for node in hosts.iter().filter_map(|host| status.node(host)) {
        if node.has_vote() || status.is_down(&node.name) {
            continue;
        }
        match cluster_notes::confirm_fence(context.system, &node.name) {
            Ok(()) => context.warn(msg!("The cluster now takes {} for fenced.", node.name)),
            Err(why) => {
                let text = msg!("Cannot tell the cluster that {} is off: {}", node.name, why);
                report_problem(context, text, result);
            }
        }
    }
}

/// Takes back what [`confirm_deaths`] has said.
pub(super) fn take_back_death(system: &dyn System, host: &HostName) -> Result<(), Message> {
    let status = own_cluster(system).unwrap_or_default();
    match status.node(host) {
        Some(node) if node.was_fenced => cluster_notes::end_fence(system, &node.name),
        _ => Ok(()),
    }
}
