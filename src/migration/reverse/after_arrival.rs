//! Updates the files on this host and on others, once a `reverse` has brought the domU here.

use crate::core::action::{Action, Step};
use crate::core::lifecycle::events::PlacementWrite;
use crate::core::placement::HostRecords;
use crate::core::report::advice::Advice;
use crate::core::report::names::HostName;
use crate::core::snapshot::DomuSnapshot;
use crate::core::stored::state_file::MigrationState;
use crate::host::context::Context;
use crate::host::peers::Peers;
use crate::host::placement;
use crate::host::store::shutdown_mark;
use crate::migration::search::DomuSearchResult;
use crate::migration::session::Session;
use crate::msg;

/// Updates the marks on this host, and the state files of the hosts that had forwarded the domU.
/// `before` is this host before the migration.
pub(super) fn update_files(
    context: Context<'_>,
    session: &mut Session<'_>,
    found: &DomuSearchResult<'_>,
    before: &DomuSnapshot,
) {
    let (domu, there) = (&before.domu, &found.there);
    // This host has a domU again, so it no longer counts as emptied. That also holds if `rebalance`
    // has asked for the migration.
    shutdown_mark::clear_emptied(context.system);
    // If the peer's stop mark records a `start`, it is copied here, because a peer without a
    // migration key could not send it. One that records a `stop` is not copied: the domU runs.
    if let Some(mark) = there.mark().filter(|mark| !mark.off)
        && let Err(why) =
            placement::save_here(context.system, domu, &PlacementWrite::Mark(mark.clone()))
    {
        context.warn(msg!("Warning: {}", why));
    }
    clear_forwarding_entries(session, before, found);
}

/// Removes the domU from the state files of the hosts that had forwarded it.
fn clear_forwarding_entries(
    session: &mut Session<'_>,
    before: &DomuSnapshot,
    found: &DomuSearchResult<'_>,
) {
    let (context, domu) = (session.context, &before.domu);
    let mut hosts = forwarders_from_search(before, found);
    let others = other_forwarders(context, before, &found.there.host, &hosts);
    hosts.extend(others);
    for host in &hosts {
        session.connect_peer(host);
        // Despite its name, `EndArrivalOrVisit` also ends a forwarding entry.
        if let Err(why) = session.execute(host, &[Step::there(Action::EndArrivalOrVisit)]) {
            let recover = Advice::recover(domu).on(host);
            context.warn(msg!("Cleanup pending: {}\n  {}", why, recover));
        }
    }
}

/// The hosts that the search has passed and that have a forwarding entry, or may have one because
/// they did not answer.
fn forwarders_from_search(before: &DomuSnapshot, found: &DomuSearchResult<'_>) -> Vec<HostName> {
    // Without a state entry here, the search began with the hosts of the table. Those need never
    // have had the domU, so one that did not answer is no reason for a cleanup.
    match before.state_entry {
        Some(_) => found.forwarding_hosts.clone(),
        None => Vec::new(),
    }
}

/// Asks the remaining hosts with the domU's disks, and returns those that have a forwarding entry.
/// After a recovery, the state file here need not lead the search to them. The `source` of the
/// migration and the `known` forwarders are not asked.
fn other_forwarders(
    context: Context<'_>,
    before: &DomuSnapshot,
    source: &HostName,
    known: &[HostName],
) -> Vec<HostName> {
    // Unless the domU is at home now, their entries are still needed to find it. `before` lacks the
    // disks only if drbd.conf has no third host.
    let mut thirds = if HostRecords::of(before).is_home() {
        before.hosts_with_all_disks()
    } else {
        Vec::new()
    };
    thirds.retain(|host| !host.same_host(source) && !known.contains(host));
    // Only their state entries matter, so the question names no DRBD resources.
    let no_resources = Vec::new();
    let domus = [(before.domu.clone(), no_resources)];
    let mut peers = Peers::new(context.system, &before.host);
    let mut forwarders = Vec::new();
    for there in peers.ask_all(context.system, &thirds, &domus) {
        if there
            .state_entry
            .is_some_and(|entry| entry.state == MigrationState::Passed)
        {
            forwarders.push(there.host);
        }
    }
    forwarders
}
