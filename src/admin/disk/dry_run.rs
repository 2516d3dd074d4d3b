//! Probes the addresses of a plan, and lets LVM and `drbdadm` judge it on each of its hosts, before
//! anything changes.

use crate::admin::disk::decide::overlap::Overlap;
use crate::admin::disk::decide::plan::{DiskPlan, PlannedJob};
use crate::admin::disk::decide::removal::Removal;
use crate::admin::engine::decide::job::DiskStep;
use crate::admin::engine::failure::refused;
use crate::admin::engine::hosts::AdminHosts;
use crate::admin::engine::order::AdminOrder;
use crate::admin::engine::serve::lvm;
use crate::core::config::migrate_tab;
use crate::core::report::exit::CommandResult;

pub(crate) fn rehearse_plan(hosts: &AdminHosts<'_>, plan: &DiskPlan) -> CommandResult<()> {
    probe_addresses(hosts, plan)?;
    for planned in &plan.jobs {
        let mut orders = Vec::new();
        for host in &hosts.survey.hosts {
            let mut steps = Vec::new();
            for (on, step) in &planned.volume_tasks {
                // To LVM, the room of a placeholder is taken.
                let has_its_room = matches!(step, DiskStep::ExtendOntoZeros(volume, _)
                    if host.placeholder_of(volume).is_some());
                let takes_space = lvm::command_for(&planned.job, step).is_some() && !has_its_room;
                if *on == host.host && takes_space {
                    steps.push(step.clone());
                }
            }
            for (on, change) in &planned.file_changes {
                if *on == host.host && change.path != migrate_tab::PATH {
                    steps.push(DiskStep::WriteConf(change.clone()));
                }
            }
            if !steps.is_empty() {
                let order = AdminOrder::Rehearse(Box::new(planned.job.clone()), steps);
                orders.push((host.host.clone(), order));
            }
        }
        hosts.order_all(&orders).map_err(refused)?;
    }
    Ok(())
}

/// Finds a wrong address or a firewall before any replica is made or given up.
fn probe_addresses(hosts: &AdminHosts<'_>, plan: &DiskPlan) -> CommandResult<()> {
    for PlannedJob { job, .. } in &plan.jobs {
        let joining = Overlap::of(job).filter(|it| it.has_old_host(&hosts.survey));
        let job = joining.as_ref().map_or(job, |it| &it.joining);
        // Where DRBD is up, it listens at that port itself.
        let mut new_sites = Vec::from_iter(job.new_sites());
        new_sites.retain(|site| {
            let host = hosts.survey.find(&site.host);
            host.is_some_and(|it| it.replica(&job.resource).is_none())
        });
        if new_sites.is_empty() {
            continue;
        }
        let mut orders = Vec::new();
        for site in hosts.survey.needed_sites(job) {
            let others = new_sites
                .iter()
                .filter(|it| it.host != site.host)
                .map(|it| it.address);
            let order = AdminOrder::Probe {
                own: site.address.ip(),
                others: others.collect(),
            };
            orders.push((site.host.clone(), order));
        }
        hosts.order_all(&orders).map_err(refused)?;
    }
    Ok(())
}

/// For `cancel` and `remove`, which change only hosts that can rehearse.
pub(crate) fn rehearse_removal(hosts: &AdminHosts<'_>, removal: &Removal) -> CommandResult<()> {
    for (host, steps) in &removal.steps {
        let order = AdminOrder::Rehearse(Box::new(removal.job.clone()), steps.clone());
        hosts.order(host, &order).map_err(refused)?;
    }
    Ok(())
}
