//! Decides when the declaration that hosts are dead is saved, and does what has to follow it.
//!
//! If domUs are started, the operator's consent to that confirms the declaration too
//! ([`declare_after_starts`]). Otherwise it gets a question of its own ([`declare_if_confirmed`]).

use super::ask::{ask_fleet_with_host_state, may_still_be_dead};
use crate::cli::xen_migrate::FailoverArgs;
use crate::core::exit::{CommandResult, Exit};
use crate::core::failover::Declaration;
use crate::core::fleet::{Fleet, Orphans};
use crate::core::inventory::InventoryScope;
use crate::core::names::{DomuName, HostName, join};
use crate::failover::declare::save_declaration;
use crate::failover::running::named_and_running_domus;
use crate::fleet::own_inventory;
use crate::host::context::Context;
use crate::host::peers::signs_of_life::inspect_host;
use crate::migration::{recover, replicas};
use crate::msg;
use std::slice;

/// Saves the declaration after the starts, and returns one exit code for both. `starts_exit` is
/// that of the starts.
pub(super) fn declare_after_starts(
    context: Context<'_>,
    args: &FailoverArgs,
    us: &HostName,
    declaration: &Declaration,
    starts_exit: Exit,
) -> Exit {
    // A start may have been refused because a host has answered. Then none is declared dead.
    if starts_exit != Exit::Done && !args.dry_run && !may_still_be_dead(context, &declaration.hosts)
    {
        return starts_exit;
    }
    let declared = declare_and_repair(context, args, us, declaration);
    match starts_exit {
        Exit::Done => declared,
        // A refusal would promise that nothing has changed, but the declaration is a change.
        Exit::Refused if !args.dry_run && !declaration.hosts.is_empty() => Exit::PartlyFailed,
        _ => starts_exit,
    }
}

/// Asks whether the hosts are dead, and saves the declaration. It is for a run with nothing to
/// start, which has asked no question yet.
pub(super) fn declare_if_confirmed(
    context: Context<'_>,
    args: &FailoverArgs,
    us: &HostName,
    declaration: &Declaration,
) -> Exit {
    if declaration.hosts.is_empty() || args.dry_run {
        return Exit::Done;
    }
    let hosts = join(&declaration.hosts, ", ");
    let question = msg!("Is {} dead, and shall domUs start without it? [y/N]", hosts);
    if args.yes {
        return declare_and_repair(context, args, us, declaration);
    }
    if context.console.confirm(&question) == Some(true) {
        // The operator may have taken long to answer, and a host may be back by now.
        if may_still_be_dead(context, &declaration.hosts) {
            return declare_and_repair(context, args, us, declaration);
        }
    } else if !context.console.is_interactive() {
        context.warn(msg!(
            "To start domUs without {} from now on, add: --yes",
            hosts
        ));
    }
    Exit::Done
}

/// Handles `failover DOMU` for a domU that runs here already. The hosts that its next start would
/// wait for are declared dead, for all running domUs. The operator is asked about each host.
pub(crate) fn declare_dead_for_running_domu(
    context: Context<'_>,
    args: &FailoverArgs,
    domu: &DomuName,
) -> CommandResult {
    let inventory = own_inventory::inspect(context, &InventoryScope::default(), None)?;
    let local_fleet = Fleet::local(inventory);
    let absent_hosts = local_fleet
        .domu(domu)
        .here()
        .absent_hosts_not_declared_dead();
    let mut exit = Exit::Done;
    for dead in absent_hosts {
        let host_state = inspect_host(context)?;
        // A host that shows a sign of life is not declared dead. That is no failure, because the
        // domU runs.
        let Ok(fleet) = ask_fleet_with_host_state(context, host_state, slice::from_ref(&dead))
        else {
            continue;
        };
        if !fleet.may_be_dead(&dead) {
            continue;
        }
        for warning in fleet.unasked_host_warnings(slice::from_ref(&dead)) {
            context.err(warning);
        }
        // This is the declaration that `failover ALL` would make for just these domUs. They run
        // already, so none is an orphan.
        let domus = named_and_running_domus(context, &fleet, domu);
        let domus = Vec::from_iter(&domus);
        let declaration =
            Declaration::for_failover_all(&fleet, vec![dead], &domus, &Orphans::default());
        let us = &fleet.here.host;
        exit = exit.combined_with(declare_if_confirmed(context, args, us, &declaration));
    }
    Ok(exit)
}

/// Saves the declaration with the text of `--reason`, and repairs what the death of the hosts has
/// left in disorder: their migrations, and the replicas of the survivors.
pub(crate) fn declare_and_repair(
    context: Context<'_>,
    args: &FailoverArgs,
    us: &HostName,
    declaration: &Declaration,
) -> Exit {
    if args.dry_run {
        return Exit::Done;
    }
    // After a signal or the deadline nothing more is changed, so the declaration is left undone.
    if context.should_stop() {
        return Exit::PartlyFailed;
    }
    let reason = Some(args.reason.trim());
    let mut exit = save_declaration(Context { reason, ..context }, us, declaration);
    // These migrations could not be ended, because they were waiting for a dead host.
    for (domu, host) in &declaration.interrupted_migrations {
        let recovered = recover::on_host(context, us, domu, host).unwrap_or_else(|failure| {
            context.err(failure.text());
            failure.exit
        });
        if recovered != Exit::Done {
            exit = Exit::Failed;
        }
    }
    // Survivors whose replicas are in different data generations are resynced.
    let disks = [&declaration.disks[..], &declaration.possibly_stale_disks].concat();
    exit.combined_with(replicas::repair_generations(context, us, &disks))
}
