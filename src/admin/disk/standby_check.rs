//! Finds out before a move whether the new standby could run the domUs, as `check` would after it.

use crate::admin::disk::decide::plan::DiskPlan;
use crate::admin::engine::decide::job::{DiskJob, DiskWork};
use crate::admin::engine::decide::survey::{HostDisks, Survey};
use crate::admin::engine::hosts::AdminHosts;
use crate::admin::engine::order::{AdminAnswer, AdminOrder, Trial};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName};
use crate::msg;
use std::collections::BTreeMap;

/// The warnings for the plan.
pub(super) fn warnings(hosts: &AdminHosts<'_>, plan: &DiskPlan) -> Vec<Message> {
    let mut trials: BTreeMap<(&HostName, &HostName), Trial> = BTreeMap::new();
    for job in plan.jobs.iter().map(|it| &it.job) {
        let DiskWork::Move(relocation) = &job.work else {
            continue;
        };
        let target = relocation.new_host().and_then(|it| hosts.survey.find(it));
        if target.is_none_or(|it| it.domus.is_none()) {
            continue;
        }
        for domu in &job.domus {
            if let Some((keeper, text)) = config_in_use(domu, job, &hosts.survey) {
                let trial = trials.entry((keeper, &relocation.to)).or_default();
                trial.configs.insert(domu.clone(), text.clone());
            }
        }
    }

    let mut warnings = Vec::new();
    for ((keeper, to), mut trial) in trials {
        let order = AdminOrder::ReadHardware(trial.configs.clone());
        if let Ok(AdminAnswer::Hardware(present)) = hosts.order(keeper, &order) {
            trial.present = present;
        }
        for domu in add_own_configs(&mut trial, keeper, to, &hosts.survey) {
            let why = msg!("it has another domU of that name");
            warnings.push(msg!("Warning: {} could not take {}: {}", to, domu, why));
        }
        let found = match hosts.order(to, &AdminOrder::Try(trial)) {
            Ok(AdminAnswer::Obstacles(found)) => found,
            other => {
                let why = other.err().unwrap_or_else(AdminAnswer::unexpected);
                warnings.push(msg!("Warning: {}", why));
                continue;
            }
        };
        for (domu, why) in found {
            let why = why.to_message();
            warnings.push(msg!("Warning: {} could not take {}: {}", to, domu, why));
        }
    }
    warnings
}

/// Adds the configs that `to` has itself for the domUs of `keeper`. Returns the domUs of the trial
/// whose name another guest has there.
fn add_own_configs<'a>(
    trial: &mut Trial,
    keeper: &HostName,
    to: &HostName,
    survey: &'a Survey,
) -> Vec<&'a DomuName> {
    let mut namesakes = Vec::new();
    let domus = survey.find(keeper).and_then(|it| it.domus.as_ref());
    for (domu, records) in domus.into_iter().flatten() {
        let own = survey
            .find(to)
            .and_then(|it| it.domu(domu)?.records.config.as_ref());
        let Some((own, in_use)) = own.zip(records.config.as_ref()) else {
            continue;
        };
        match (trial.configs.get_mut(domu), own.shares_a_disk_with(in_use)) {
            (Some(_), false) => namesakes.push(domu),
            (Some(text), true) if !own.is_copy() => text.clone_from(&own.text),
            (None, true) if records.has_domain && own.resources == in_use.resources => {
                trial.earlier.insert(domu.clone(), own.text.clone());
            }
            _ => {}
        }
    }
    namesakes
}

/// The staying host that runs the domU, or else one that has a config of it, and that config.
fn config_in_use<'a>(
    domu: &DomuName,
    job: &DiskJob,
    survey: &'a Survey,
) -> Option<(&'a HostName, &'a String)> {
    let hosts = survey.answering(job.staying_sites());
    let with_config = hosts.filter_map(|host: &HostDisks| {
        let records = host.domu(domu)?.records;
        Some((records.has_domain, &host.host, records.config.as_ref()?))
    });
    let (_, host, config) = with_config.max_by_key(|(runs, _, it)| (*runs, !it.is_copy()))?;
    Some((host, &config.text))
}
