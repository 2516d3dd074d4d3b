//! Chooses the domUs that a fleet lists: those that a host has a record of, and those that may be
//! on DRBD.

use super::index::InventoryIndex;
use crate::core::inventory::ConfigSummary;
use crate::core::report::names::DomuName;
use crate::core::view::DomainNameKind;
use std::collections::BTreeSet;

/// The domUs that `host` gives a reason to list. `all` has the indexes of all hosts.
pub(super) fn domus_to_list<'i>(
    host: &'i InventoryIndex<'_>,
    all: &[InventoryIndex<'_>],
) -> BTreeSet<&'i DomuName> {
    // Those that the host has a record of are listed whatever their disks are.
    let mut domus: BTreeSet<&'i DomuName> = domus_with_entry(host).collect();
    domus.extend(host.inventory.taken_over.keys());
    domus.extend(&host.inventory.awaiting_autostart);
    // A config or a domain counts if the domU may be on DRBD.
    for config in &host.inventory.configs {
        // A domU whose resource is up counts even if it is stopped and in no table, because the
        // table that had it may be lost with its host.
        let mut replicas = config.all_resources().flat_map(|it| host.replicas.get(it));
        if replicas.any(|replica| replica.is_up()) && !has_only_local_disks(&config.domu, all) {
            domus.insert(&config.domu);
        }
    }
    for (domu, domains) in &host.domains {
        // A domain of a migration counts even without DRBD.
        let migrates = domains
            .iter()
            .any(|it| it.name_kind != DomainNameKind::Plain);
        if migrates || !has_only_local_disks(domu, all) {
            domus.insert(domu);
        }
    }
    domus
}

/// The domUs of the host's table and of its state file.
pub(super) fn domus_with_entry<'a>(
    host: &InventoryIndex<'a>,
) -> impl Iterator<Item = &'a DomuName> + use<'a> {
    let inventory = host.inventory;
    let of_table = inventory.table_entries.iter().map(|entry| &entry.domu);
    let of_state_file = inventory.state_entries.iter().map(|entry| &entry.domu);
    of_table.chain(of_state_file)
}

/// Whether the configs of the domU show that none of its disks is on DRBD. If no host has a config,
/// nothing shows that.
fn has_only_local_disks(domu: &DomuName, indexes: &[InventoryIndex<'_>]) -> bool {
    let configs = Vec::from_iter(indexes.iter().filter_map(|it| it.configs.get(domu)));
    // If the path of a disk does not exist on a host, that host guesses that the disk may lie on a
    // shared resource. For such a config, the guess is the only tie to DRBD.
    let is_guess =
        |config: &ConfigSummary| config.missing_disk.is_some() && config.resources.is_empty();
    // A host that runs the domU does have the disk. If it finds no DRBD below, the guess is wrong.
    let runs_locally = indexes.iter().any(|index| {
        index.domains.contains_key(domu)
            && index.configs.get(domu).is_some_and(|it| !it.is_on_drbd())
    });
    !configs.is_empty()
        && configs
            .iter()
            .all(|config| !config.is_on_drbd() || (runs_locally && is_guess(config)))
}
