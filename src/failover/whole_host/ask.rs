//! Asks all hosts for their domUs, and makes sure that the dead ones show no sign of life.
//!
//! A host *may be dead* if nothing comes back from it, and neither DRBD nor another host shows that
//! it is up ([`Fleet::may_be_dead`]).

use crate::core::exit::CommandResult;
use crate::core::failover::check_host_is_down;
use crate::core::fleet::Fleet;
use crate::core::inventory::{Inventory, InventoryScope};
use crate::core::names::HostName;
use crate::fleet::{self, FleetRequest, WithoutKey, own_inventory};
use crate::host::context::Context;
use crate::host::observe::inspect::HostState;
use crate::host::peers::signs_of_life::inspect_host;
use crate::msg;
use std::slice;

/// Asks all hosts, and refuses if a dead one shows a sign of life.
pub(crate) fn ask_fleet_about_dead_hosts(
    context: Context<'_>,
    dead: &[HostName],
) -> CommandResult<Fleet> {
    ask_fleet_with_host_state(context, inspect_host(context)?, dead)
}

/// Like `ask_fleet_about_dead_hosts`, with the state of this host already read.
pub(crate) fn ask_fleet_with_host_state(
    context: Context<'_>,
    host_state: HostState,
    dead: &[HostName],
) -> CommandResult<Fleet> {
    let here = inventory_for_failover(context, &host_state)?;
    ask_fleet_with_inventory(context, here, dead)
}

pub(crate) fn inventory_for_failover(
    context: Context<'_>,
    host_state: &HostState,
) -> CommandResult<Inventory> {
    let (all_domus, asker) = (InventoryScope::default(), None);
    let mut here = own_inventory::from_host_state(context, host_state.clone(), &all_domus, asker)?;
    // A domU whose start the gate would refuse must not be offered as one that can start here.
    own_inventory::add_failover_refusals(context.system, host_state, &mut here);
    Ok(here)
}

/// Like `ask_fleet_about_dead_hosts`, with the inventory of this host already taken.
pub(crate) fn ask_fleet_with_inventory(
    context: Context<'_>,
    here: Inventory,
    dead: &[HostName],
) -> CommandResult<Fleet> {
    let fleet = ask_all_about(context, here, dead);
    // An unknown name is an error only for the first host, which in `failover ALL` is that of
    // `--host`. `select_orphans` warns of the others.
    if let Some(host) = dead.first() {
        fleet::check_host_name(&fleet, host)?;
    }
    // A host that seems dead from here may only be cut off, so the other hosts have tried it too.
    for host in dead {
        check_host_is_down(&fleet, host).map_err(|refusal| refusal.failure_of_all(host))?;
    }
    Ok(fleet)
}

/// Asks all hosts, and has each probe the dead ones.
pub(crate) fn ask_all_about(context: Context<'_>, here: Inventory, dead: &[HostName]) -> Fleet {
    // No domU is named, so the request is about all. The hosts are contacted even without a
    // migration key, because a refused login is a sign of life too.
    let request = FleetRequest {
        said_to_be_dead: dead.to_vec(),
        ..FleetRequest::about(&here, &[], WithoutKey::ConnectAnyway)
    };
    fleet::ask(context.system, here, &request, dead)
}

/// Asks the fleet again. Warns and returns false unless each of the hosts may still be dead.
pub(super) fn may_still_be_dead(context: Context<'_>, hosts: &[HostName]) -> bool {
    for host in hosts {
        let host_state = match inspect_host(context) {
            Ok(host_state) => host_state,
            Err(error) => {
                context.err(error.message_after_changes());
                return false;
            }
        };
        let asked = ask_fleet_with_host_state(context, host_state, slice::from_ref(host));
        if !asked.is_ok_and(|fleet| fleet.may_be_dead(host)) {
            context.warn(msg!(
                "{} has responded, so it does not count as dead.",
                host
            ));
            return false;
        }
    }
    true
}
