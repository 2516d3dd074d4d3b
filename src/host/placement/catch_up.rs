//! Brings the takeovers of this host up to date. A takeover records which host keeps a domU in
//! place of its dead home. If the domU now runs on another host, the takeover has to follow it.

use super::record;
use crate::core::drbd::links::DrbdLink;
use crate::core::fleet::model::Domu;
use crate::core::lifecycle::events::PlacementEvent;
use crate::core::report::names::{DomuName, HostName, add_missing};
use crate::core::view::DomuView;
use crate::host::context::Context;
use crate::host::observe::inspect::{self, HostState, ViewPurpose};
use crate::host::peers::Peers;
use crate::host::store::domu_records;

/// Passes each takeover to the host that runs its domU now, or ends it if that host is the home.
/// This writes on the other hosts too. There are two cases:
///
/// * This host has the takeover, but no domain of the domU. The domU may have been started
///   elsewhere by hand, or while this host was down.
/// * Another host has the takeover, and this one has just started the domU. The caller names those
///   domUs in `started`. `before` is this host as it was before it started them.
///
/// If a domU or this host cannot be inspected, the takeovers concerned stay as they are.
pub(crate) fn relocate_takeovers(context: Context<'_>, before: &HostState, started: &[DomuName]) {
    let system = context.system;
    let mut domus: Vec<DomuName> = domu_records::takeovers(system).into_keys().collect();
    // `started` is left out first, so that no domU is listed twice.
    domus.retain(|domu| !before.has_domain(domu) && !started.contains(domu));
    domus.extend_from_slice(started);
    if domus.is_empty() {
        return;
    }

    // Inspect these domUs here, and on the hosts that could run them.
    let Ok(host_state) = inspect::host_state(system, context.toolstack) else {
        return;
    };
    let host_state = host_state.prefetch_for_many_domus(system);
    let inspect = |domu| host_state.view(system, domu, &[], ViewPurpose::General);
    let views_here: Vec<DomuView> = domus.iter().flat_map(inspect).collect();
    // The request names only the domUs, and none of their resources.
    let wanted = Vec::from_iter(views_here.iter().map(|it| (it.domu.clone(), vec![])));
    let hosts = connected_hosts(&host_state, &views_here);
    let mut peers = Peers::new(system, &host_state.host);
    let views_there = peers.ask_all(system, &hosts, &wanted);

    // Save where each of them runs, unless a command or a migration is still at work on it.
    for here in &views_here {
        let there = views_there.iter().filter(|it| it.domu == here.domu);
        let domu = Domu::from_views(here, there);
        if !domu.is_busy() && !domu.is_in_migration() {
            record_where_it_runs(context, &host_state, &peers, &domu);
        }
    }
}

/// Saves where the domU runs. If that is not known, its takeover stays as it is.
fn record_where_it_runs(
    context: Context<'_>,
    host_state: &HostState,
    peers: &Peers,
    domu: &Domu<'_>,
) {
    if let Some(on_host) = domu.current_host()
        && on_host.running_domain().is_some()
    {
        let event = PlacementEvent::RunsOn {
            host: on_host.host,
            // Lost hosts matter only for beginning a takeover, and this one exists already.
            lost_hosts: &[],
        };
        record(context, domu, event);
        return;
    }
    // Without a migration key no host could be asked, so there is only DRBD to go by. The domU has
    // moved if it is not here, is not being migrated, and a peer is Primary in its place.
    if !peers.has_key() && host_state.has_moved_elsewhere(context.system, &domu.name) {
        record_where_primary(context, domu);
    }
}

/// Saves that the domU runs where DRBD shows its disks as Primary. A takeover cannot pass to that
/// host, which was not asked. But it ends if that host is the domU's home.
fn record_where_primary(context: Context<'_>, domu: &Domu<'_>) {
    let links = domu.here().exclusive_disk_links();
    let primaries = links.filter(|link| link.is_primary());
    for host in primaries.filter_map(DrbdLink::host) {
        let event = PlacementEvent::RunsOnUnasked {
            host,
            // The lists of domUs are not read here. So the host counts as the home only if the
            // takeover itself names it.
            is_home_by_its_list: false,
        };
        record(context, domu, event);
    }
}

/// The hosts that have all disks of one of these domUs. A host that DRBD does not reach is left
/// out, because asking it would only waste time.
fn connected_hosts(host_state: &HostState, views_here: &[DomuView]) -> Vec<HostName> {
    let mut hosts = Vec::new();
    for here in views_here {
        let names = here.all_replicas().map(|it| &it.replica.resource);
        let absent_links = names.flat_map(|name| host_state.drbd.absent_links(name));
        let absent: Vec<HostName> = absent_links.flat_map(|link| link.hosts).collect();
        let with_disks = here.hosts_with_all_disks().into_iter();
        add_missing(&mut hosts, with_disks.filter(|host| !absent.contains(host)));
    }
    hosts
}
