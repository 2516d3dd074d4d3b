//! `xen-migrate maintenance --cluster`. Like the set-up, it uses root's own ssh: no migration key
//! may turn off the fencing.

use super::refusal;
use super::steps::ClusterStep;
use crate::applets::setup::all_hosts::FleetSetup;
use crate::applets::setup::steps::SetupStep;
use crate::cli::xen_migrate::MaintenanceArgs;
use crate::core::cluster::plan::ClusterFacts;
use crate::core::exit::{CommandResult, Exit, Failure, failed};
use crate::host::context::Context;
use crate::host::observe::cluster_status;
use crate::host::store::cluster_maintenance;
use crate::{fleet, msg};

pub(in crate::applets) fn run(context: Context<'_>, args: &MaintenanceArgs) -> CommandResult {
    let system = context.system;
    if cluster_status::our_config(system).is_none() {
        let text = msg!("This host is in no cluster that xen-migrate has made.");
        return Err(Failure::new(Exit::Refused, text));
    }
    let is_question = args.time.is_none() && !args.end;
    if !is_question && !change(context, args)? {
        let text = msg!("This has not worked on the hosts above. It holds for all others.");
        return Err(Failure::new(Exit::PartlyFailed, text));
    }
    let state = if is_question {
        let note = fleet::ask_all(context, &[])?.cluster_maintenance();
        note.map(|note| note.what)
    } else {
        cluster_maintenance::read(system).map(|it| it.description())
    };
    context.out(match state {
        Some(state) => msg!("The cluster is {}.", state),
        None => msg!("The cluster is not in maintenance."),
    });
    Ok(Exit::Done)
}

/// Returns whether all hosts have done it.
fn change(context: Context<'_>, args: &MaintenanceArgs) -> CommandResult<bool> {
    let lock = context
        .system
        .lock("setup", "xen-migrate maintenance --cluster");
    let _lock = lock.map_err(failed)?;
    let mut setup = FleetSetup::find(context, None)?;
    let step = match (args.time, args.reason.clone()) {
        (Some(time), Some(reason)) => {
            let facts = facts_of_members(&mut setup);
            let obstacles = facts.obstacles_to_maintenance();
            if !obstacles.is_empty() {
                return Err(refusal(obstacles));
            }
            setup.keep_only(&facts.hosts_where(|_| true));
            ClusterStep::BeginMaintenance { time, reason }
        }
        _ => ClusterStep::EndMaintenance,
    };
    setup.on_each_host(|_| SetupStep::Cluster(step.clone()));
    Ok(!setup.has_problems)
}

/// Of those that answer. A UPS does not wait for a host that is being repaired.
fn facts_of_members(setup: &mut FleetSetup<'_>) -> ClusterFacts {
    let reports = setup.on_each_host(|_| SetupStep::Cluster(ClusterStep::InspectMembership));
    let mut members = Vec::new();
    for (host, report) in setup.host_names().into_iter().zip(reports) {
        if let Some(facts) = report.cluster.filter(|facts| facts.our_config().is_some()) {
            members.push((host, facts));
        }
    }
    ClusterFacts(members)
}
