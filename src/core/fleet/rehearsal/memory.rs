//! Checks that the survivors have the memory for the guests that they would start.

use super::guest::RehearsedGuest;
use super::hosts::RehearsedHosts;
use crate::core::fleet::failover_risk::MemoryShortage;
use crate::core::fleet::on_host::DomuOnHost;
use crate::core::inventory::Inventory;
use crate::core::names::HostName;
use crate::core::standby::selection::start_order;

/// A guest without an obstacle, and the survivors that would start it if they had the memory.
#[derive(Clone)]
pub(super) struct RehearsedStart<'r, 'a> {
    pub guest: RehearsedGuest<'r, 'a>,
    /// Never empty.
    pub starting_hosts: Vec<HostName>,
}

/// Plays through the starts on one survivor after the other, each in the order of a failover there,
/// and returns the domUs for which no memory is left.
///
/// `first` is the index of the host on which the operator begins.
pub(super) fn memory_shortage(
    hosts: &RehearsedHosts<'_>,
    first: usize,
    dead: &HostName,
    mut waiting: Vec<RehearsedStart<'_, '_>>,
) -> Option<MemoryShortage> {
    let mut left_free = Vec::new();
    let (before_first, from_first) = hosts.inventories.split_at(first);
    for inventory in from_first.iter().chain(before_first) {
        let host = &inventory.host;
        let (mut tried, others): (Vec<_>, Vec<_>) = waiting
            .into_iter()
            .partition(|start| start.starting_hosts.contains(host));
        waiting = others;
        // A host that does not tell its free memory is taken to have room for all of its domUs.
        let Some(mut free) = hosts
            .capacity(host)
            .and_then(|capacity| capacity.free_memory)
        else {
            continue;
        };
        tried.sort_by_cached_key(|start| start.guest.start_order_on(inventory));
        for start in tried {
            match free.checked_sub(start.guest.memory_on(host)) {
                Some(rest) => free = rest,
                None => waiting.push(start),
            }
        }
        left_free.push((host.clone(), free));
    }
    // What still waits has found no room. Report the free memory of the hosts that were tried for
    // it, and what each domU needs on the first of its hosts.
    left_free.retain(|(host, _)| {
        waiting
            .iter()
            .any(|start| start.starting_hosts.contains(host))
    });
    let needed = waiting
        .iter()
        .map(|start| start.guest.memory_on(&start.starting_hosts[0]));
    (!waiting.is_empty()).then(|| MemoryShortage {
        dying_host: dead.clone(),
        domus: waiting
            .iter()
            .map(|start| start.guest.domu.name.clone())
            .collect(),
        needed_mib: needed.fold(0, u64::saturating_add),
        remaining_mib: left_free,
    })
}

impl RehearsedGuest<'_, '_> {
    /// The key that sorts guests as a failover on that host starts them: first those that start at
    /// boot and then the others, each by the names of their config files.
    fn start_order_on(&self, inventory: &Inventory) -> (bool, String) {
        let path = self
            .config(&inventory.host)
            .map_or("", |config| &config.path);
        let file = path.rsplit('/').next().unwrap_or_default();
        let (comes_last, file) = start_order(&inventory.received_lists, &self.domu.name, file);
        (comes_last, file.to_string())
    }

    /// The memory that the domU needs on that host, in MiB: by the config there, or else what it
    /// has now.
    fn memory_on(&self, host: &HostName) -> u64 {
        let now = self.domu.on(self.dead).and_then(DomuOnHost::domain);
        let configured = self.start_needs(host).and_then(|needs| needs.memory);
        configured.or(now.map(|domain| domain.memory)).unwrap_or(0)
    }
}
