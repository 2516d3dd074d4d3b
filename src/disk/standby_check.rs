//! Finds out before a move whether the new standby could run the domUs, as `check` would after it.

use super::hosts::DiskHosts;
use super::serve::{DiskAnswer, DiskOrder};
use crate::core::disk::job::{DiskJob, DiskWork};
use crate::core::disk::plan::DiskPlan;
use crate::core::disk::survey::{HostDisks, Survey};
use crate::core::fleet::failover::FailoverObstacle;
use crate::core::host_facts::cpu::Cpuid;
use crate::core::host_facts::network::{Bridges, lost_uplinks};
use crate::core::inventory::capacity::DomuStartNeeds;
use crate::core::protocol::decode_hex;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName};
use crate::core::report::stored_note::StoredMessage;
use crate::core::snapshot::Inquiry;
use crate::host::act::services::{delete, write};
use crate::host::context::Context;
use crate::host::observe::details::answer_inquiry;
use crate::host::observe::inspect::{HostState, host_state};
use crate::msg;
use crate::system::System;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The toolstack reads a config only from a file.
pub(super) const CONFIG_PATH: &str = "/run/xen-migrate/trial.cfg";

/// What the host that runs the domUs offers them.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Hardware {
    /// The CPUID that a running domU has booted with, and whether it is `pv`, `pvh` or `hvm`.
    cpus: BTreeMap<DomuName, (Cpuid, String)>,
    bridges: Bridges,
    /// The models of the PCI devices in their configs.
    pci_models: BTreeSet<String>,
}

/// In hex.
pub(super) type Configs = BTreeMap<DomuName, String>;

/// The domUs of one host, which its death would bring to the new standby together.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Trial {
    configs: Configs,
    /// Those whose standby it is already.
    earlier: Configs,
    present: Hardware,
}

/// The warnings for the plan.
pub(super) fn warnings(hosts: &DiskHosts<'_>, plan: &DiskPlan) -> Vec<Message> {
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
        let order = DiskOrder::ReadHardware(trial.configs.clone());
        if let Ok(DiskAnswer::Hardware(present)) = hosts.order(keeper, &order) {
            trial.present = present;
        }
        for domu in add_own_configs(&mut trial, keeper, to, &hosts.survey) {
            let why = msg!("it has another domU of that name");
            warnings.push(msg!("Warning: {} could not take {}: {}", to, domu, why));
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

pub(super) fn hardware_here(context: Context<'_>, configs: &Configs) -> Result<Hardware, Message> {
    let system = context.system;
    let state = host_state(system, context.toolstack)?;
    let inquiry = Inquiry {
        guest_cpuids: configs.keys().cloned().collect(),
        ..Inquiry::default()
    };
    let mut hardware = Hardware {
        bridges: state.bridges(system).clone(),
        ..Hardware::default()
    };
    for (domu, cpuid) in answer_inquiry(system, &inquiry, &state.host).guest_cpuids {
        if let Some(kind) = state.guest_type(system, &domu) {
            hardware.cpus.insert(domu, (cpuid, kind));
        }
    }
    for (domu, text) in configs {
        let models = needs_of(system, &state, domu, text)?.pci_models;
        hardware.pci_models.extend(models.into_values());
    }
    Ok(hardware)
}

pub(super) fn needs_of(
    system: &dyn System,
    state: &HostState,
    domu: &DomuName,
    text: &str,
) -> Result<DomuStartNeeds, Message> {
    write(system, CONFIG_PATH, &decode_hex(text).unwrap_or_default())?;
    let needs = state.needs_without_drbd_disks(system, domu, CONFIG_PATH);
    delete(system, CONFIG_PATH)?;
    Ok(needs)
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
        cpuid: !trial.present.cpus.is_empty(),
        ..Inquiry::default()
    };
    let own_cpu = answer_inquiry(system, &inquiry, us).cpuid;
    let mut free = state.memory_available(system)?;
    for (domu, text) in &trial.earlier {
        free = free.saturating_sub(needs_of(system, &state, domu, text)?.memory.unwrap_or(0));
    }
    let mut found = Vec::new();
    for (domu, text) in &trial.configs {
        let needs = needs_of(system, &state, domu, text)?;
        let mut obstacles = lacks(&needs, us, &state.interfaces);
        let lost = lost_uplinks(
            &needs.bridges,
            state.bridges(system),
            &[&trial.present.bridges],
        );
        obstacles.extend(lost.iter().map(|it| it.describe(us)));
        for (address, model) in &needs.pci_models {
            if !trial.present.pci_models.contains(model) {
                obstacles.push(msg!("PCI device {} is of another kind", address));
            }
        }
        match needs.memory {
            Some(needed) if needed > free => {
                obstacles.push(msg!("it needs {} MiB, and {} are left", needed, free))
            }
            needed => free -= needed.unwrap_or(0),
        }
        if let Some((cpuid, kind)) = trial.present.cpus.get(domu)
            && let Some(mismatch) = own_cpu.for_kind(kind).and_then(|it| cpuid.mismatch(it))
        {
            obstacles.push(mismatch.describe(domu, us));
        }
        let stored = obstacles.iter().map(StoredMessage::of);
        found.extend(stored.map(|why| (domu.clone(), why)));
    }
    Ok(found)
}

pub(super) fn lacks(needs: &DomuStartNeeds, us: &HostName, interfaces: &[String]) -> Vec<Message> {
    let mut lacks = Vec::new();
    if needs.has_qemu == Some(false) {
        lacks.push(FailoverObstacle::no_qemu(us));
    }
    if needs.has_uefi_firmware == Some(false) {
        lacks.push(FailoverObstacle::no_uefi_firmware(us));
    }
    for bridge in &needs.bridges {
        if !interfaces.contains(bridge) {
            lacks.push(FailoverObstacle::no_bridge(us, bridge));
        }
    }
    let described = lacks.into_iter().map(|lack| lack.why);
    needs
        .obstacle
        .clone()
        .into_iter()
        .chain(described)
        .collect()
}
