//! Tells `failover HOST` from `failover DOMU`. A name that is both means the domU, as it always has.

use crate::cli::migrate::DomuArgument;
use crate::cli::xen_migrate::FailoverArgs;
use crate::core::report::exit::{CommandResult, Exit, Failure};
use crate::core::report::names::{DomuName, HostName, unique};
use crate::core::report::similar::most_similar;
use crate::host::context::Context;
use crate::host::observe::inspect::DrbdState;
use crate::host::observe::{cluster_status, hostname, inspect};
use crate::host::store::{dead_hosts, domu_lists, migrate_tab, remembered_fleet, state_file};
use crate::msg;
use crate::system::System;

/// The host that the command names in the place of a domU. Refuses a name that seems to be that of
/// a host, mistyped.
pub(super) fn named_host(
    context: Context<'_>,
    args: &FailoverArgs,
) -> CommandResult<Option<HostName>> {
    let system = context.system;
    let (DomuArgument::Domu(name), Ok(us)) = (&args.which, hostname::host(system)) else {
        return Ok(None);
    };
    if args.host.is_some() {
        return Ok(None);
    }
    // The files come first, because they need no program.
    let is_listed_domu = is_domu_in_files(system, &us, name);
    let mut hosts = hosts_in_files(system, &us);
    let host_among = |hosts: &[HostName]| {
        let host = name.as_str().parse::<HostName>().ok();
        host.filter(|host| hosts.contains(host))
    };
    if !is_listed_domu && host_among(&hosts).is_none() {
        hosts.extend(drbd_peers(system, &us));
    }
    let Some(host) = host_among(&hosts) else {
        // A script gets its JSON also for an unknown name.
        if !is_listed_domu && !args.json {
            refuse_mistyped_host(context, name, &unique(hosts))?;
        }
        return Ok(None);
    };
    // No domU goes with these options.
    if args.not_dead || args.power_off || args.fleet || !args.except.is_empty() {
        return Ok(Some(host));
    }
    let is_domu = is_listed_domu
        || inspect::host_state(system, context.toolstack)
            .is_ok_and(|it| it.knows_domu(system, name));
    if is_domu {
        context.err(msg!(
            "{} means the domU. For the host of that name, add: --fleet",
            name
        ));
        return Ok(None);
    }
    Ok(Some(host))
}

/// Refuses a name that no domU has as far as this host knows, and that is nearly that of a host.
fn refuse_mistyped_host(
    context: Context<'_>,
    name: &DomuName,
    hosts: &[HostName],
) -> CommandResult<()> {
    let system = context.system;
    let Some(similar) = most_similar(name.as_str(), hosts) else {
        return Ok(());
    };
    let may_be_domu = remembered_fleet::read(system)
        .host_with(name.as_str())
        .is_some()
        || inspect::host_state(system, context.toolstack)?.knows_domu(system, name);
    if may_be_domu {
        return Ok(());
    }
    let text = msg!("host '{}' not found. Did you mean {}?", name, similar);
    Err(Failure::new(Exit::Usage, text))
}

fn is_domu_in_files(system: &dyn System, us: &HostName, name: &DomuName) -> bool {
    let lists = domu_lists::all_received(system);
    lists
        .values()
        .any(|list| list.current_record(name).is_some())
        || migrate_tab::read(system).is_ok_and(|table| table.entry(name).is_some())
        || state_file::read(system, us).is_ok_and(|file| file.state_entry(name).is_some())
}

fn hosts_in_files(system: &dyn System, us: &HostName) -> Vec<HostName> {
    let mut hosts = remembered_fleet::read(system).other_hosts(us);
    hosts.push(us.clone());
    hosts.extend(domu_lists::all_received(system).keys().cloned());
    hosts.extend(dead_hosts::read(system).into_iter().map(|dead| dead.host));
    hosts.extend(cluster_status::members(system));
    if let Ok(table) = migrate_tab::read(system) {
        hosts.extend(table.entries.iter().flat_map(|entry| entry.hosts.clone()));
    }
    hosts
}

fn drbd_peers(system: &dyn System, us: &HostName) -> Vec<HostName> {
    let drbd = inspect::drbd_state(system, us);
    drbd.peer_names().flat_map(|name| name.parse()).collect()
}

/// Refuses a short name that fits two hosts of drbd.conf. It has been taken for one of them, which
/// may be the one that is alive.
pub(super) fn check_each_name_means_one_host(
    dead: &[HostName],
    drbd: &DrbdState,
) -> CommandResult<()> {
    let peers: Vec<HostName> = unique(drbd.peer_names().flat_map(|name| name.parse()));
    for name in dead {
        let mut fitting = peers.iter().filter(|peer| {
            let (label, domain) = peer.label_and_domain();
            domain.is_some() && label.eq_ignore_ascii_case(name.as_str())
        });
        if let (Some(one), Some(other)) = (fitting.next(), fitting.next()) {
            let text = msg!("{} can mean {} or {}", name, one, other);
            return Err(Failure::new(Exit::Usage, text));
        }
    }
    Ok(())
}
