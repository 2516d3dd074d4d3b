//! Decides which domUs `status` lists on this host, and which domains xen-drbd does not manage.

use super::full_view;
use super::stray_replicas::owners;
use crate::core::inventory::{UnmanagedDomain, domu_of};
use crate::core::report::names::DomuName;
use crate::core::storage::why_unmanaged;
use crate::fleet::boot_domus;
use crate::host::context::Context;
use crate::host::observe::inspect::HostState;
use crate::msg;
use crate::system::System;
use std::collections::HashSet;

/// The domUs that `status` lists if none is named: the [`known_domus`], and those that should have
/// started at boot.
pub(super) fn default_listed_domus(context: Context<'_>, host_state: &HostState) -> Vec<DomuName> {
    let mut domus = known_domus(context, host_state);
    let expected = boot_domus::expected_to_run(context.system, host_state, &domus);
    domus.extend(expected);
    domus
}

/// The domUs that xen-drbd looks after on this host, each once: those that its files name, those
/// with a domain here, and those whose replica here may be in a split brain.
pub(crate) fn known_domus(context: Context<'_>, host_state: &HostState) -> Vec<DomuName> {
    let system = context.system;
    let mut domus = domus_in_files(system, host_state);
    domus.extend(further_domus_with_domain(system, host_state, &domus));
    domus.extend(domus_with_standalone_replica(system, host_state));
    let mut seen = HashSet::new();
    domus.retain(|domu| seen.insert(domu.clone()));
    domus
}

/// The domUs of the table, also of its faulty lines, those of the state file, and those that this
/// host has taken over.
fn domus_in_files(system: &dyn System, host_state: &HostState) -> Vec<DomuName> {
    let table = &host_state.table;
    let mut domus = Vec::from_iter(table.entries.iter().map(|entry| entry.domu.clone()));
    domus.extend(table.faulty_domus());
    domus.extend(host_state.state_file.domus().cloned());
    domus.extend(host_state.takeovers_in_force(system).keys().cloned());
    domus
}

/// The domUs that are not `in_files`, but have a domain here that concerns xen-drbd: one that a
/// migration has made, or one on DRBD.
fn further_domus_with_domain(
    system: &dyn System,
    host_state: &HostState,
    in_files: &[DomuName],
) -> Vec<DomuName> {
    let in_files: HashSet<&DomuName> = in_files.iter().collect();
    let mut domus = Vec::new();
    for domain in &host_state.domains {
        let Some(domu) = domu_of(&domain.name) else {
            continue;
        };
        if in_files.contains(&domu) || !host_state.is_guest(system, domain) {
            continue;
        }
        // A migration gives a domain another name than its domU, such as `web--incoming`.
        let is_from_migration = domain.name != domu.as_str();
        if is_from_migration || may_be_on_drbd(system, host_state, &domu) {
            domus.push(domu);
        }
    }
    domus
}

/// The domUs whose replica here is StandAlone, which may be a split brain. They count even if this
/// host is only their standby. A replica with several peers is left to `stray_replica_problems`.
fn domus_with_standalone_replica(system: &dyn System, host_state: &HostState) -> Vec<DomuName> {
    let replicas = host_state.drbd.replicas.iter();
    let standalone = replicas.filter(|replica| replica.is_standalone() && replica.peers.len() == 1);
    let owned = owners(system, host_state, standalone);
    owned.into_iter().map(|(_, domu)| domu).collect()
}

/// Whether the domU has a disk on DRBD, or read errors may hide one. If its view fails
/// altogether, the answer is no, and [`unmanaged_domains`] reports the error.
fn may_be_on_drbd(system: &dyn System, host_state: &HostState, domu: &DomuName) -> bool {
    let view = full_view(system, host_state, domu);
    view.is_ok_and(|view| {
        !view.replicas.is_empty()
            || !view.shared_resources().is_empty()
            || !view.read_errors.is_empty()
    })
}

/// The guests here that xen-drbd does not manage, each with the reason. The domUs in `skipped` are
/// not looked at.
pub(crate) fn unmanaged_domains(
    system: &dyn System,
    host_state: &HostState,
    skipped: &[DomuName],
) -> Vec<UnmanagedDomain> {
    let skipped: HashSet<&DomuName> = skipped.iter().collect();
    let mut found = Vec::new();
    for domain in &host_state.domains {
        if domain.is_nameless_or_dying() || !host_state.is_guest(system, domain) {
            continue;
        }
        // `None`: its disks are such that xen-drbd can manage it.
        let why = match domu_of(&domain.name) {
            Some(domu) if skipped.contains(&domu) => continue,
            Some(domu) => match full_view(system, host_state, &domu) {
                Ok(view) => why_unmanaged(view.disks.iter().as_slice()),
                Err(why) => Some(why.into()),
            },
            None => Some(msg!("its name cannot be used")),
        };
        let name = domain.name.clone();
        found.extend(why.map(|why| UnmanagedDomain { name, why }));
    }
    found
}
