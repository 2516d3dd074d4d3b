//! Tells what domUs would lack on a host, before that host gets a replica of their disks.
//!
//! 1. The present host of the domUs describes their hardware, in [`hardware_here`].
//! 2. The future standby compares that and their configs with what it has itself, in [`try_here`].
//!
//! The guests' verbs use [`needs_of`] and [`lacks`] to try a single config.

use crate::admin::engine::order::{Configs, Hardware, Trial};
use crate::core::fleet::failover::FailoverObstacle;
use crate::core::host_facts::network::lost_uplinks;
use crate::core::inventory::capacity::DomuStartNeeds;
use crate::core::protocol::decode_hex;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName};
use crate::core::report::stored_note::StoredMessage;
use crate::core::view::Inquiry;
use crate::host::act::services::{delete, write};
use crate::host::context::Context;
use crate::host::observe::details::answer_inquiry;
use crate::host::observe::inspect::{HostState, host_state};
use crate::msg;
use crate::system::System;

/// The temporary file for a config that is tried. The toolstack reads a config only from a file.
pub(crate) const CONFIG_PATH: &str = "/run/xen-migrate/trial.cfg";

/// The CPUs, bridges and PCI devices that these domUs have on this host.
pub(crate) fn hardware_here(context: Context<'_>, configs: &Configs) -> Result<Hardware, Message> {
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

/// What a start from a config would need, apart from its DRBD disks, which this host may not have
/// yet. `text` is the config in hex.
pub(crate) fn needs_of(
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
pub(crate) fn try_here(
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

/// Which of those needs this host cannot meet. The memory is left to the caller, since it depends
/// on the other guests.
pub(crate) fn lacks(needs: &DomuStartNeeds, us: &HostName, interfaces: &[String]) -> Vec<Message> {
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
