//! Extends the declaration of a `failover DOMU` to the other domUs that run without the dead host.
//!
//! A host is declared dead disk by disk, and `failover DOMU` does so for the disks of that domU.
//! Other domUs with a replica on the dead host may be running on a survivor. They need no failover,
//! but without a declaration of their own they would wait for the dead host at their next start.
//!
//! [`declare_dead_for_other_domus`] adds them after the failover has started its domU. If that domU
//! was running already, `declaration.rs` makes one declaration for all [`named_and_running_domus`].

use super::declare::save_declaration;
use super::survey::fleet_if_dead;
use crate::core::drbd::links::DrbdLink;
use crate::core::failover::Declaration;
use crate::core::fleet::{Domu, Fleet, Orphans};
use crate::core::inventory::InventoryScope;
use crate::core::words::names::{DomuName, HostName, add_host, has_host};
use crate::fleet::own_inventory;
use crate::host::context::Context;
use crate::host::observe::conflicts::ExternallyManagedDomus;
use crate::host::peers::signs_of_life::inspect_host;
use crate::host::store::dead_hosts;

/// Declares these hosts dead for every running domU except `started`, whose failover has just made
/// its own declaration. Errors are ignored: that failover stands, and the other domUs then wait at
/// their next start.
pub(super) fn declare_dead_for_other_domus(
    context: Context<'_>,
    started: &DomuName,
    dead: &[HostName],
) {
    // Usually no domU would wait. This host can tell that alone, which saves asking the others.
    let hosts = hosts_still_waited_for(context, started, dead);
    if hosts.is_empty() {
        return;
    }
    let Ok(host_state) = inspect_host(context) else {
        return;
    };
    // The hosts are asked again, because one may have come back since the failover.
    let Some(fleet) = fleet_if_dead(context, &host_state, &hosts) else {
        return;
    };
    // The answers show which domUs really run.
    let mut domus = running_domus(context, &fleet);
    domus.retain(|domu| domu.name != *started && would_wait_for_any(domu, &hosts));
    if !domus.is_empty() {
        // This is the declaration that `failover ALL` would make for just these domUs. They run
        // already, so none is an orphan.
        let no_orphans = Orphans::default();
        let declaration =
            Declaration::for_failover_all(&fleet, hosts, &Vec::from_iter(&domus), &no_orphans);
        // This only changes the message, to "counts as dead for these domUs, too".
        let addition = Declaration {
            is_addition: true,
            ..declaration
        };
        save_declaration(context, &fleet.here.host, &addition);
    }
}

/// Those of the `dead` hosts that another domU than `started` would still wait for at its next
/// start, judging by this host alone. Only hosts with a saved declaration count, and only domUs
/// that may be running.
fn hosts_still_waited_for(
    context: Context<'_>,
    started: &DomuName,
    dead: &[HostName],
) -> Vec<HostName> {
    let declarations = dead_hosts::read(context.system);
    let mut declared = dead.to_vec();
    declared.retain(|host| {
        declarations
            .iter()
            .any(|declaration| declaration.host.same_host(host))
    });
    if declared.is_empty() || context.should_stop() {
        return Vec::new();
    }
    let Ok(inventory) = own_inventory::inspect(context, &InventoryScope::default(), None) else {
        return Vec::new();
    };
    let fleet = Fleet::local(inventory);
    let mut hosts = Vec::new();
    for domu in fleet.domus().iter().filter(|domu| domu.name != *started) {
        let here = domu.here();
        // Without a domain here or a Primary peer, the domU does not run.
        if here.domains.is_empty() && !here.links().any(DrbdLink::is_primary) {
            continue;
        }
        for host in here.absent_hosts_not_declared_dead() {
            if has_host(&declared, &host) {
                add_host(&mut hosts, &host);
            }
        }
    }
    hosts
}

/// Whether a start of the domU here would wait for one of these hosts.
fn would_wait_for_any(domu: &Domu<'_>, hosts: &[HostName]) -> bool {
    let absent = domu.here().absent_hosts_not_declared_dead();
    absent.iter().any(|host| has_host(hosts, host))
}

/// The domUs that run on a host that answers. Those that a running Pacemaker manages are left out:
/// it has its own rules for absent hosts, and needs no declaration.
fn running_domus<'a>(context: Context<'_>, fleet: &'a Fleet) -> Vec<Domu<'a>> {
    let pacemaker_domus = ExternallyManagedDomus::of_running_pacemaker(context.system);
    let mut domus = fleet.domus();
    domus.retain(|domu| domu.current_host().is_some() && !pacemaker_domus.contains(&domu.name));
    domus
}

/// The `named` domU, followed by the other running domUs. The named one is included even if
/// [`running_domus`] leaves it out.
pub(super) fn named_and_running_domus<'a>(
    context: Context<'_>,
    fleet: &'a Fleet,
    named: &DomuName,
) -> Vec<Domu<'a>> {
    let mut domus = running_domus(context, fleet);
    domus.retain(|domu| domu.name != *named);
    domus.insert(0, fleet.domu(named));
    domus
}
