//! Saves which host keeps a domU in place of its home, as [`Domu::takeover_change`] decides.

use crate::core::asked::Asked;
use crate::core::dead_host::DeadHost;
use crate::core::fleet::{Domu, DrbdLink, TakeoverChange};
use crate::core::lifecycle::request::LifecycleRequest;
use crate::core::message::Message;
use crate::core::names::{DomuName, HostName, ResourceName, add_host, has_host};
use crate::core::snapshot::DomuSnapshot;
use crate::core::storage::all_resources_of;
use crate::host::context::Context;
use crate::host::observe::inspect::{self, HostState, Purpose};
use crate::host::observe::inventory;
use crate::host::store::autostart_files::PlannedStart;
use crate::host::store::domu_notes;
use crate::msg;
use crate::peer::{RemoteHost, ssh};
use crate::system::System;

/// The old host keeps the domU unless the new one has saved that it does.
pub(crate) fn apply(context: Context<'_>, us: &HostName, change: &TakeoverChange) {
    let (system, domu) = (context.system, &change.domu);
    let ask = |host: &HostName, request: LifecycleRequest| {
        let answer = RemoteHost::new(system, us, host).lifecycle(domu, &request);
        answer.map_err(|error| error.message())
    };
    if let Some((host, takeover)) = &change.save {
        let saved = if host == us {
            domu_notes::take_over(system, domu, takeover)
        } else {
            ask(host, LifecycleRequest::TakeOver(takeover.clone()))
        };
        if let Err(why) = saved {
            return warn(context, domu, host, why);
        }
    }
    for host in &change.end_on {
        if host == us {
            domu_notes::end_takeover(system, domu);
        } else if let Err(why) = ask(host, LifecycleRequest::EndTakeOver) {
            context.warn(msg!("Warning: {}", why));
        }
    }
}

/// After the domU has come to run on `runner`, which is one of these hosts. This one is the first.
pub(crate) fn follow(context: Context<'_>, domu: &Domu<'_>, runner: &HostName, lost: &[HostName]) {
    if let Some(runner) = domu.on(runner) {
        let change = domu.takeover_change(runner, lost);
        apply(context, domu.here().host, &change);
    }
}

/// After a start by name. `host_state` and `others` are from before it.
pub(super) fn after_start(
    context: Context<'_>,
    host_state: &HostState,
    planned: &PlannedStart,
    others: &[DomuSnapshot],
) {
    let (system, domu) = (context.system, &planned.domu);
    let resources = all_resources_of(&planned.disks);
    let mut here = host_state.snapshot_with_disks(system, domu, &planned.disks);
    here.config = Asked::Yes(host_state.config(system, domu).0);
    let lost = absent_and_not_called_dead(system, host_state, &resources, others);
    follow(context, &Domu::of_several(&here, others), &here.host, &lost);
}

/// The failover that called a host dead has decided which domUs are taken over from it. Any other domU
/// was this host's own then, and a restart does not change that.
fn absent_and_not_called_dead(
    system: &dyn System,
    host_state: &HostState,
    resources: &[&ResourceName],
    others: &[DomuSnapshot],
) -> Vec<HostName> {
    let mut called_dead = host_state.drbd.called_dead(system);
    called_dead.extend(others.iter().flat_map(|there| there.dead_hosts.clone()));
    let mut hosts = Vec::new();
    for &name in resources {
        let links = host_state.drbd.absent_disks(name);
        for host in links.iter().filter_map(DrbdLink::host) {
            let is_it =
                |dead: &DeadHost| dead.host.same_host(host) && dead.disks.contains_key(name);
            if !called_dead.iter().any(is_it) {
                add_host(&mut hosts, host);
            }
        }
    }
    hosts
}

/// Follows the domUs that this host keeps and does not have: they may have been started elsewhere by
/// hand, or while this host was down. `started`: those that another host kept until they started here.
pub(crate) fn catch_up(context: Context<'_>, before: &HostState, started: &[DomuName]) {
    let system = context.system;
    let mut domus: Vec<DomuName> = domu_notes::takeovers(system).into_keys().collect();
    domus.retain(|domu| !before.has_domain(domu) && !started.contains(domu));
    domus.extend_from_slice(started);
    if domus.is_empty() {
        return;
    }
    let Ok(host_state) = inspect::host_state(system, context.toolstack) else {
        return;
    };
    let host_state = host_state.for_many(system);
    let look = |domu| host_state.snapshot(system, domu, &[], Purpose::General);
    let ours: Vec<DomuSnapshot> = domus.iter().flat_map(look).collect();
    let theirs = look_at_connected_hosts(system, &host_state, &ours);
    for here in &ours {
        let domu = Domu::of_several(here, theirs.iter().filter(|it| it.domu == here.domu));
        if domu.is_busy() || domu.is_in_migration() {
            continue;
        }
        if let Some(runner) = domu.runner().filter(|on| on.running().is_some()) {
            follow(context, &domu, runner.host, &[]);
        } else if !ssh::has_key(system, &here.host) && host_state.has_left(system, &here.domu) {
            let users = domu.here().own_links().filter(|link| link.is_primary());
            for host in users.filter_map(DrbdLink::host) {
                end_if_home(system, &here.domu, host);
            }
        }
    }
}

/// No time is lost on a host that DRBD does not reach.
fn look_at_connected_hosts(
    system: &dyn System,
    host_state: &HostState,
    ours: &[DomuSnapshot],
) -> Vec<DomuSnapshot> {
    let mut hosts = Vec::new();
    for here in ours {
        let names = here.all_replicas().map(|seen| &seen.replica.resource);
        let absent = names.flat_map(|name| host_state.drbd.absent_disks(name));
        let absent: Vec<HostName> = absent.flat_map(|link| link.hosts).collect();
        for host in &here.hosts_with_all_disks() {
            if !has_host(&absent, host) {
                add_host(&mut hosts, host);
            }
        }
    }
    let domus: Vec<_> = ours.iter().map(|it| (it.domu.clone(), vec![])).collect();
    let requests: Vec<_> = hosts.iter().map(|host| (host, &domus[..])).collect();
    let answers = inventory::looks(system, &host_state.host, &requests);
    answers.into_iter().flatten().flatten().collect()
}

/// Without a migration key no host shows anything, so the name of the home has to do. Returns whether
/// `runner` has that name.
pub(crate) fn end_if_home(system: &dyn System, domu: &DomuName, runner: &HostName) -> bool {
    let home = domu_notes::takeover(system, domu).and_then(|it| it.home);
    let is_home = home.is_some_and(|home| home.same_host(runner));
    if is_home {
        domu_notes::end_takeover(system, domu);
    }
    is_home
}

pub(crate) fn warn(context: Context<'_>, domu: &DomuName, host: &HostName, why: Message) {
    context.warn(msg!(
        "Warning: {} will not start at boot on {}: {}",
        domu,
        host,
        why
    ));
}
