//! `xen-migrate maintenance --cluster`. Like the set-up, it uses root's own ssh: no migration key
//! may turn off the fencing.

use crate::cli::xen_migrate::MaintenanceArgs;
use crate::core::cluster::daemons::CorosyncView;
use crate::core::cluster::plan::ClusterFacts;
use crate::core::report::exit::{CommandResult, Exit, Failure, failed};
use crate::core::report::names::{HostName, join};
use crate::host::context::Context;
use crate::host::observe::{cluster_daemons, cluster_status};
use crate::host::store::cluster_maintenance;
use crate::setup::all_hosts::FleetSetup;
use crate::setup::cluster::refusal;
use crate::setup::cluster::steps::ClusterStep;
use crate::system::System;
use crate::{fleet, msg};

pub(crate) fn run(context: Context<'_>, args: &MaintenanceArgs) -> CommandResult {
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

/// Returns whether all hosts have done it that the cluster still hears.
fn change(context: Context<'_>, args: &MaintenanceArgs) -> CommandResult<bool> {
    let lock = context
        .system
        .lock("setup", "xen-migrate maintenance --cluster");
    let _lock = lock.map_err(failed)?;
    let members = cluster_status::members(context.system);
    let mut setup = FleetSetup::without_hosts(context);
    setup.find_hosts(None, &members, &[])?;
    let step = match (args.time, args.reason.clone()) {
        (Some(time), Some(reason)) => {
            let facts = facts_of_members(&mut setup);
            let obstacles = facts.obstacles_to_maintenance(&setup.silent_hosts);
            if !obstacles.is_empty() {
                return Err(refusal(obstacles));
            }
            setup.keep_only(&facts.hosts_where(|_| true));
            ClusterStep::BeginMaintenance { time, reason }
        }
        _ => ClusterStep::EndMaintenance,
    };
    let absent = absent_members(context.system, &setup.host_names());
    if !absent.is_empty() {
        context.warn(msg!(
            "Not told, because the cluster does not hear it either: {}. If it returns meanwhile, repeat this command.",
            join(absent, ", ")
        ));
        setup.has_problems = false;
    }
    setup.cluster_step(step);
    Ok(!setup.has_problems)
}

/// The members that were not reached, if Corosync hears none of them.
fn absent_members(system: &dyn System, reached: &[HostName]) -> Vec<HostName> {
    let Some(config) = cluster_status::our_config(system) else {
        return Vec::new();
    };
    let mut missed = config.names();
    missed.retain(|host| !reached.contains(host));
    let hears_none = |view: CorosyncView| !missed.iter().any(|it| view.voters.contains(it));
    if missed.is_empty() || !cluster_daemons::corosync(system, &config).is_some_and(hears_none) {
        return Vec::new();
    }
    missed
}

/// Of those that answer. A UPS does not wait for a host that is being repaired.
fn facts_of_members(setup: &mut FleetSetup<'_>) -> ClusterFacts {
    let reports = setup.cluster_step(ClusterStep::InspectMembership);
    let mut members = Vec::new();
    for (host, report) in setup.host_names().into_iter().zip(reports) {
        if let Some(facts) = report.cluster.filter(|facts| facts.our_config().is_some()) {
            members.push((host, facts));
        }
    }
    ClusterFacts(members)
}
