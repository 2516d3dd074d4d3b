//! Updates the files on this host and on others, once a `reverse` has brought the domU here.

use crate::core::lifecycle::events::PlacementWrite;
use crate::core::placement::HostRecords;
use crate::core::report::names::HostName;
use crate::core::stored::state_file::MigrationState;
use crate::core::view::DomuView;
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
    session: &mut Session<'_>,
    found: &DomuSearchResult<'_>,
    before: &DomuView,
) {
    let (context, domu, there) = (session.context, &before.domu, &found.there);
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
    for host in forwarders(context, before, found) {
        if let Err(text) = session.end_visit_on(&host) {
            context.warn(text);
        }
    }
}

/// The hosts that have a forwarding entry, or may have one because they did not answer the search.
fn forwarders(
    context: Context<'_>,
    before: &DomuView,
    found: &DomuSearchResult<'_>,
) -> Vec<HostName> {
    // Without a state entry here, the search began with the hosts of the table. Those need never
    // have had the domU, so one that did not answer is no reason for a cleanup.
    let mut forwarders = match before.state_entry {
        Some(_) => found.forwarding_hosts.clone(),
        None => Vec::new(),
    };
    // Unless the domU is at home now, the entries of further hosts are still needed to find it.
    if !HostRecords::of(before).is_home() {
        return forwarders;
    }
    // After a recovery, the state file here need not lead the search to all of them. `before` lacks
    // the disks only if drbd.conf has no third host.
    let mut thirds = before.hosts_with_all_disks();
    thirds.retain(|host| *host != found.there.host && !forwarders.contains(host));
    // Only their state entries matter, so the question names no DRBD resources.
    let domus = [(before.domu.clone(), Vec::new())];
    let mut peers = Peers::new(context.system, &before.host);
    for there in peers.ask_all(context.system, &thirds, &domus) {
        if there.entry_state() == Some(MigrationState::Passed) {
            forwarders.push(there.host);
        }
    }
    forwarders
}
