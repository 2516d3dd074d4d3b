//! Finds out where the domUs that were taken over run now, and moves their takeovers there.

use super::record;
use crate::core::fleet::{Domu, DrbdLink};
use crate::core::names::{DomuName, HostName, add_host, has_host};
use crate::core::placement::events::PlacementEvent;
use crate::core::snapshot::DomuSnapshot;
use crate::host::context::Context;
use crate::host::observe::inspect::{self, HostState, SnapshotPurpose};
use crate::host::peers::Peers;
use crate::host::store::domu_notes;

/// Looks for the domUs that this host has taken over but has no domain of, and saves where they
/// run, here and on the other hosts. They may have been started elsewhere by hand, or while this
/// host was down.
///
/// `started` adds the domUs that have just been started here, although another host had their
/// takeover. `before` is this host as it was before those starts.
pub(crate) fn relocate_takeovers(context: Context<'_>, before: &HostState, started: &[DomuName]) {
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
    let host_state = host_state.prefetch_for_many_domus(system);
    let inspect = |domu| host_state.snapshot(system, domu, &[], SnapshotPurpose::General);
    let snapshots_here: Vec<DomuSnapshot> = domus.iter().flat_map(inspect).collect();
    let wanted: Vec<_> = snapshots_here
        .iter()
        .map(|snapshot| (snapshot.domu.clone(), vec![]))
        .collect();
    let mut peers = Peers::new(system, &host_state.host);
    let snapshots_there = peers.ask_all(
        system,
        &connected_hosts(&host_state, &snapshots_here),
        &wanted,
    );
    for here in &snapshots_here {
        let domu = Domu::from_snapshots(
            here,
            snapshots_there
                .iter()
                .filter(|snapshot| snapshot.domu == here.domu),
        );
        if domu.is_busy() || domu.is_in_migration() {
            continue;
        }
        if let Some(runner) = domu
            .current_host()
            .filter(|on_host| on_host.running_domain().is_some())
        {
            let host = runner.host;
            record(
                context,
                &domu,
                PlacementEvent::RunsOn {
                    host,
                    lost_hosts: &[],
                },
            );
        } else if !peers.has_key() && host_state.has_moved_elsewhere(system, &here.domu) {
            // Without a migration key no host can be asked, so the domU counts as running where
            // DRBD shows a Primary.
            let primaries = domu
                .here()
                .exclusive_disk_links()
                .filter(|link| link.is_primary());
            for host in primaries.filter_map(DrbdLink::host) {
                let event = PlacementEvent::RunsOnUnasked {
                    host,
                    has_entry: false,
                };
                record(context, &domu, event);
            }
        }
    }
}

/// The hosts that have all disks of one of these domUs. A host that DRBD does not reach is left
/// out, because asking it would only waste time.
fn connected_hosts(host_state: &HostState, snapshots_here: &[DomuSnapshot]) -> Vec<HostName> {
    let mut hosts = Vec::new();
    for here in snapshots_here {
        let names = here
            .all_replicas()
            .map(|resource| &resource.replica.resource);
        let absent = names.flat_map(|name| host_state.drbd.absent_links(name));
        let absent: Vec<HostName> = absent.flat_map(|link| link.hosts).collect();
        for host in &here.hosts_with_all_disks() {
            if !has_host(&absent, host) {
                add_host(&mut hosts, host);
            }
        }
    }
    hosts
}
