//! What a typed failover tells our cluster. Without one, nothing here does anything.
//!
//! Before the starts it is told of `--except`, because a fence may succeed at any time. After them
//! it is told that the hosts are off. It then tries the domUs that are still open, as after any fence.

use super::job::{Job, Work};
use crate::core::fleet::model::{Domu, DomuOnHost, Fleet};
use crate::core::report::exit::{CommandResult, failed};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, unique};
use crate::failover::FailoverRun;
use crate::host::act::cluster_attributes;
use crate::host::observe::cluster_status::{self, own_cluster};
use crate::host::store::fences;
use crate::msg;
use crate::system::System;

/// Keeps the cluster from starting the domUs of `--except`.
pub(super) fn keep_excepted_off(
    system: &dyn System,
    job: &Job,
    fleet: &Fleet,
) -> CommandResult<()> {
    if job.except.is_empty() {
        return Ok(());
    }
    add_excepted(system, job, fleet)
        .map_err(|why| failed(msg!("Cannot tell the cluster of --except: {}", why)))
}

fn add_excepted(system: &dyn System, job: &Job, fleet: &Fleet) -> Result<(), Message> {
    let Some(status) = own_cluster(system) else {
        // With `--fleet`, another host tells it.
        let runs_elsewhere = job.dead.iter().any(|host| fleet.cluster_would_fence(host));
        if fences::is_watching(system) || (job.work == Work::AllHere && runs_elsewhere) {
            return Err(msg!("Pacemaker does not answer"));
        }
        return Ok(());
    };
    let attributes = cluster_status::attributes(system)?;
    for node in job.dead.iter().filter_map(|host| status.node(host)) {
        let mut domus = job.except.clone();
        domus.retain(|domu| needs_a_failover(&fleet.domu(domu), &node.name));
        if domus.is_empty() {
            continue;
        }
        domus.extend(attributes.excepted_domus(&node.name));
        cluster_attributes::set_excepted(system, &node.name, &unique(domus))?;
    }
    Ok(())
}

/// Only a failover ends an exception, so a domU that can start without one must get none.
fn needs_a_failover(domu: &Domu<'_>, dead: &HostName) -> bool {
    let links: Vec<_> = domu.hosts.iter().flat_map(DomuOnHost::links).collect();
    let may_have_disk_there = links.is_empty()
        || links
            .iter()
            .any(|link| link.may_lead_to(dead) && !link.is_diskless);
    may_have_disk_there
        && domu.current_host().is_none()
        && !domu.is_kept_off()
        && !domu.has_gone_on_without(dead)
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
            cluster_attributes::set_excepted(system, &node.name, &excepted)?;
        }
    }
    Ok(())
}

impl FailoverRun<'_> {
    /// Completes the fence of each of these hosts that the cluster has lost.
    pub(super) fn confirm_deaths(&mut self, hosts: &[HostName]) {
        let context = self.context;
        let status = own_cluster(context.system).unwrap_or_default();
        for node in hosts.iter().filter_map(|host| status.node(host)) {
            if node.has_vote() || status.is_down(&node.name) {
                continue;
            }
            match cluster_attributes::confirm_fence(context.system, &node.name) {
                Ok(()) => context.warn(msg!("The cluster now takes {} for fenced.", node.name)),
                Err(why) => {
                    let text = msg!("Cannot tell the cluster that {} is off: {}", node.name, why);
                    self.report_problem(text);
                }
            }
        }
    }
}

/// Takes back what [`FailoverRun::confirm_deaths`] has said.
pub(super) fn take_back_death(system: &dyn System, host: &HostName) -> Result<(), Message> {
    let status = own_cluster(system).unwrap_or_default();
    match status.node(host) {
        Some(node) if node.may_be_fenced() => cluster_attributes::end_fence(system, &node.name),
        _ => Ok(()),
    }
}
