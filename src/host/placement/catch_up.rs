//! Finds out where the domUs that were taken over run now.

use super::record;
use crate::core::fleet::{Domu, DrbdLink};
use crate::core::names::{DomuName, HostName, add_host, has_host};
use crate::core::placement::events::PlacementEvent;
use crate::core::snapshot::DomuSnapshot;
use crate::host::context::Context;
use crate::host::observe::inspect::{self, HostState, Purpose};
use crate::host::peers::Peers;
use crate::host::store::domu_notes;

/// Follows the domUs that this host keeps and does not have: they may have been started elsewhere
/// by hand, or while this host was down. `started`: those that another host kept until they started
/// here.
pub(crate) fn follow_taken_over(context: Context<'_>, before: &HostState, started: &[DomuName]) {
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
    let inspect = |domu| host_state.snapshot(system, domu, &[], Purpose::General);
    let ours: Vec<DomuSnapshot> = domus.iter().flat_map(inspect).collect();
    let wanted: Vec<_> = ours.iter().map(|it| (it.domu.clone(), vec![])).collect();
    let mut peers = Peers::new(system, &host_state.host);
    let theirs = peers.ask_all(system, &connected_hosts(&host_state, &ours), &wanted);
    for here in &ours {
        let domu = Domu::of_several(here, theirs.iter().filter(|it| it.domu == here.domu));
        if domu.is_busy() || domu.is_in_migration() {
            continue;
        }
        if let Some(runner) = domu.runner().filter(|on| on.running().is_some()) {
            let host = runner.host;
            record(context, &domu, PlacementEvent::RunsOn { host, lost: &[] });
        } else if !peers.has_key() && host_state.has_left(system, &here.domu) {
            let users = domu.here().own_links().filter(|link| link.is_primary());
            for host in users.filter_map(DrbdLink::host) {
                let event = PlacementEvent::RunsOnUnasked {
                    host,
                    has_entry: false,
                };
                record(context, &domu, event);
            }
        }
    }
}

/// The hosts that have all disks of one of these domUs. No time is lost on one that DRBD does not
/// reach.
fn connected_hosts(host_state: &HostState, ours: &[DomuSnapshot]) -> Vec<HostName> {
    let mut hosts = Vec::new();
    for here in ours {
        let names = here
            .all_replicas()
            .map(|resource| &resource.replica.resource);
        let absent = names.flat_map(|name| host_state.drbd.absent_disks(name));
        let absent: Vec<HostName> = absent.flat_map(|link| link.hosts).collect();
        for host in &here.hosts_with_all_disks() {
            if !has_host(&absent, host) {
                add_host(&mut hosts, host);
            }
        }
    }
    hosts
}
