//! Finds out before a move whether the new standby could run the domUs, as `check` would after it.

use super::hosts::DiskHosts;
use super::serve::{DiskAnswer, DiskOrder};
use crate::core::cpu::Cpuid;
use crate::core::disk::job::{DiskJob, DiskWork};
use crate::core::disk::plan::DiskPlan;
use crate::core::disk::survey::{HostDisks, Survey};
use crate::core::fleet::FailoverObstacle;
use crate::core::inventory::capacity::DomuStartNeeds;
use crate::core::message::Message;
use crate::core::names::{DomuName, HostName};
use crate::core::protocol::decode_hex;
use crate::core::snapshot::Inquiry;
use crate::core::stored_note::StoredMessage;
use crate::host::act::services::{delete, write};
use crate::host::context::Context;
use crate::host::observe::details::answer_inquiry;
use crate::host::observe::inspect::host_state;
use crate::msg;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The toolstack reads a config only from a file.
const CONFIG_PATH: &str = "/run/xen-migrate/trial.cfg";

/// The CPUID that a running domU has booted with, and whether it is `pv`, `pvh` or `hvm`.
pub(super) type DomuCpus = BTreeMap<DomuName, (Cpuid, String)>;

/// The domUs of one host, which its death would bring to the new standby together.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Trial {
    /// In hex.
    configs: BTreeMap<DomuName, String>,
    cpus: DomuCpus,
}

/// The warnings for the plan. A host with an older release is not tried.
pub(super) fn warnings(hosts: &DiskHosts<'_>, plan: &DiskPlan) -> Vec<Message> {
    let mut trials: BTreeMap<(&HostName, &HostName), Trial> = BTreeMap::new();
    for job in plan.jobs.iter().map(|it| &it.job) {
        let DiskWork::Move(relocation) = &job.work else {
            continue;
        };
        let target = hosts.survey.find(&relocation.to);
        if relocation.is_cleanup || target.is_none_or(|it| it.domus.is_none()) {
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
        let domus = trial.configs.keys().cloned().collect();
        if let Ok(DiskAnswer::Cpus(cpus)) = hosts.order(keeper, &DiskOrder::ReadCpus(domus)) {
            trial.cpus = cpus;
        }
        let found = match hosts.order(to, &DiskOrder::Try(trial)) {
            Ok(DiskAnswer::Obstacles(found)) => found,
            other => {
                let why = other.err().unwrap_or_else(DiskAnswer::unexpected);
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

/// The staying host that runs the domU, or else one that has a config of it, and that config.
fn config_in_use<'a>(
    domu: &DomuName,
    job: &DiskJob,
    survey: &'a Survey,
) -> Option<(&'a HostName, &'a String)> {
    let hosts = job.staying_sites().filter_map(|it| survey.find(&it.host));
    let with_config = hosts.filter_map(|host: &HostDisks| {
        let records = host.domu(domu)?.records;
        Some((records.has_domain, &host.host, records.config.as_ref()?))
    });
    let (_, host, config) = with_config.max_by_key(|(runs, _, it)| (*runs, !it.is_copy()))?;
    Some((host, &config.text))
}

pub(super) fn cpus_here(
    context: Context<'_>,
    domus: &BTreeSet<DomuName>,
) -> Result<DomuCpus, Message> {
    let state = host_state(context.system, context.toolstack)?;
    let inquiry = Inquiry {
        guest_cpuids: domus.clone(),
        ..Inquiry::default()
    };
    let mut cpus = DomuCpus::new();
    for (domu, cpuid) in answer_inquiry(context.system, &inquiry, &state.host).guest_cpuids {
        if let Some(kind) = state.guest_type(context.system, &domu) {
            cpus.insert(domu, (cpuid, kind));
        }
    }
    Ok(cpus)
}

/// What would keep each domU from starting here, or from migrating here.
pub(super) fn try_here(
    context: Context<'_>,
    trial: &Trial,
) -> Result<Vec<(DomuName, StoredMessage)>, Message> {
    let system = context.system;
    let state = host_state(system, context.toolstack)?;
    let us = &state.host;
    let inquiry = Inquiry {
        cpuid: !trial.cpus.is_empty(),
        ..Inquiry::default()
    };
    let own_cpu = answer_inquiry(system, &inquiry, us).cpuid;
    let mut free = state.memory_available(system)?;
    let mut found = Vec::new();
    for (domu, text) in &trial.configs {
        write(system, CONFIG_PATH, &decode_hex(text).unwrap_or_default())?;
        let needs = state.needs_without_drbd_disks(system, domu, CONFIG_PATH);
        delete(system, CONFIG_PATH)?;

        let mut obstacles = lacks(&needs, us, &state.interfaces);
        match needs.memory {
            Some(needed) if needed > free => {
                obstacles.push(msg!("it needs {} MiB, and {} are left", needed, free))
            }
            needed => free -= needed.unwrap_or(0),
        }
        if let Some((cpuid, kind)) = trial.cpus.get(domu)
            && let Some(mismatch) = own_cpu.for_kind(kind).and_then(|it| cpuid.mismatch(it))
        {
            obstacles.push(mismatch.describe(domu, us));
        }
        let stored = obstacles.iter().map(StoredMessage::of);
        found.extend(stored.map(|why| (domu.clone(), why)));
    }
    Ok(found)
}

fn lacks(needs: &DomuStartNeeds, us: &HostName, interfaces: &[String]) -> Vec<Message> {
    let mut lacks = Vec::new();
    if needs.has_qemu == Some(false) {
        lacks.push(FailoverObstacle::NoQemu(us.clone()));
    }
    if needs.has_uefi_firmware == Some(false) {
        lacks.push(FailoverObstacle::NoUefiFirmware(us.clone()));
    }
    for bridge in &needs.bridges {
        if !interfaces.contains(bridge) {
            lacks.push(FailoverObstacle::NoBridge(us.clone(), bridge.clone()));
        }
    }
    let described = lacks.iter().map(FailoverObstacle::describe);
    needs
        .obstacle
        .clone()
        .into_iter()
        .chain(described)
        .collect()
}
