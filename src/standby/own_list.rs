//! Builds this host's list of domUs, which tells its standbys what to start if it dies.
//!
//! This module only gathers the [`ListFacts`] about each domU, from files, domains and DRBD.
//! [`derive_record`] makes the domU's new record from them and from its previous one. The facts
//! tell a missing file from an unreadable one, so that an error does not look like a removal.

use crate::core::domu_config::CONFIG_COPIES_FOLDER;
use crate::core::inventory::{ConfigSummary, domu_of};
use crate::core::message::Message;
use crate::core::names::{DomuName, HostName};
use crate::core::placement::{Home, Placement, Whereabouts};
use crate::core::protocol::hex;
use crate::core::snapshot::DiskSnapshot;
use crate::core::standby::describe::{
    FileLookup, FoundConfigFile, InOtherLists, ListFacts, Presence, derive_record,
};
use crate::core::standby::list::{ConfigTexts, DomuList, ListedDomu, ListedEntry};
use crate::core::standby::volumes;
use crate::core::storage::all_resources_of;
use crate::host::observe::domu_configs::ConfigText;
use crate::host::observe::inspect::HostState;
use crate::host::store::{autostart_files, domu_lists};
use crate::system::System;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// Builds the list that replaces `previous`. Also returns the texts of the configs that could be
/// read.
pub(super) fn build(
    system: &dyn System,
    host_state: &HostState,
    previous: &DomuList,
) -> Result<(DomuList, ConfigTexts), Message> {
    // The list tells which resources each domU has and uses. That would be unreliable if DRBD could
    // not be read.
    if !host_state.drbd.read_errors.is_empty() {
        return Err(Message::plain(host_state.drbd.read_errors.join("; ")));
    }
    // Fail if the folder of configs cannot be read. The search below would take it for empty, and
    // its domUs for removed.
    autostart_files::config_file_names(system)?;
    let all_configs = host_state.all_configs(system);
    let configs: BTreeMap<&DomuName, &ConfigSummary> = all_configs
        .iter()
        .map(|config| (&config.domu, config))
        .collect();
    // Consider every domU that was listed before, has a config, or has a domain.
    let mut names: BTreeSet<DomuName> = previous.domus.keys().cloned().collect();
    names.extend(configs.keys().map(|domu| (*domu).clone()));
    names.extend(
        host_state
            .domains
            .iter()
            .filter_map(|domain| domu_of(&domain.name)),
    );

    let mut list = DomuList {
        is_kept_current: domu_lists::is_timer_running(system),
        ..DomuList::default()
    };
    let mut texts = ConfigTexts::new();
    let received_lists = host_state.received_lists(system);
    for domu in names {
        let before = previous.domus.get(&domu);
        let config = configs.get(&domu).copied();
        let path = config.map(|config| config.path.as_str());
        let facts = ListFacts {
            placement: host_state.placement(system, &domu, path),
            entry: own_table_entry(host_state, &domu),
            config: config_file(system, host_state, &domu, config, before, &mut texts),
            presence: presence(system, host_state, &domu),
            volumes: disks_of_domain(system, host_state, &domu)
                .map(volumes::written_shared_volumes),
            other_lists: InOtherLists::of(received_lists, &domu),
        };
        if let Some(mut listed) = derive_record(before, &facts) {
            listed.home = other_home(system, host_state, &domu, &facts.placement);
            list.domus.insert(domu, listed);
        }
    }
    Ok((list, texts))
}

/// The home for which this host keeps the domU, as a visitor or after a takeover. `None` if it is
/// neither, or if that home is unknown.
fn other_home(
    system: &dyn System,
    host_state: &HostState,
    domu: &DomuName,
    placement: &Placement,
) -> Option<HostName> {
    match (&placement.home, placement.whereabouts) {
        (Home::On(home), Whereabouts::Visitor) => Some(home.clone()),
        _ => host_state.taken_over(system).get(domu)?.home.clone(),
    }
}

/// The domU's entry in the table, if it makes this host its home. An entry that names this host was
/// copied from the real home. A missing or empty table may be an accident, and counts as
/// unreadable.
fn own_table_entry(host_state: &HostState, domu: &DomuName) -> FileLookup<ListedEntry> {
    let table = &host_state.table;
    match table.entry(domu) {
        Some(entry) if !entry.makes_home(&host_state.host) => FileLookup::Missing,
        Some(entry) => FileLookup::Found(ListedEntry {
            hosts: entry.hosts.clone(),
            options: entry.options.clone(),
        }),
        None if table.is_missing_or_empty() || table.faulty_line(domu).is_some() => {
            FileLookup::Unreadable
        }
        None => FileLookup::Missing,
    }
}

/// Finds the config file of a domU, and adds its text to `texts`. `before` is its previous record.
///
/// `accepted` is the first of the domU's files that the toolstack accepts. While the right file has
/// an error, that can be another file, which must not be listed in its place. So the result is then
/// `Unreadable`.
fn config_file(
    system: &dyn System,
    host_state: &HostState,
    domu: &DomuName,
    accepted: Option<&ConfigSummary>,
    before: Option<&ListedDomu>,
    texts: &mut ConfigTexts,
) -> FileLookup<FoundConfigFile> {
    // Unlike `accepted`, this can be a file with an error.
    let (observed, _disks) = host_state.find_config(system, domu);
    let has_error = observed
        .as_ref()
        .is_some_and(|observed| observed.read_error.is_some());
    if has_error
        || before.is_some_and(|listed| has_broken_boot_file(system, host_state, listed, accepted))
    {
        return FileLookup::Unreadable;
    }
    let (Some(observed), Some(config)) = (observed, accepted) else {
        return FileLookup::Missing;
    };
    let text = ConfigText::open(system, &config.path).ok();
    // It may have been edited since the toolstack read it.
    let Some(text) = text.filter(|text| text.digest() == observed.digest) else {
        return FileLookup::Unreadable;
    };
    texts.insert(observed.digest.clone(), hex(&text.bytes));
    FileLookup::Found(FoundConfigFile {
        digest: observed.digest,
        resources: config.all_resources().cloned().collect(),
        is_copy: config.path.starts_with(CONFIG_COPIES_FOLDER),
        is_in_boot_folder: config.is_for_boot(),
    })
}

/// Whether the file from which the domU started at boot is still there, and defines no domU at all.
/// Only the previous record still tells whose file that is.
fn has_broken_boot_file(
    system: &dyn System,
    host_state: &HostState,
    before: &ListedDomu,
    accepted: Option<&ConfigSummary>,
) -> bool {
    let path = format!("{}/{}", autostart_files::FOLDER, before.config_file_name);
    // The file of a removed domU no longer matters, and one that is accepted is not broken.
    if before.is_removed || accepted.is_some_and(|config| config.path == path) {
        return false;
    }
    let mut accepted_files = host_state
        .all_configs(system)
        .iter()
        .flat_map(ConfigSummary::files);
    system.read(Path::new(&path)).is_ok() && !accepted_files.any(|file| *file == path)
}

/// Where the domU is, as far as this host can tell alone.
fn presence(system: &dyn System, host_state: &HostState, domu: &DomuName) -> Presence {
    if host_state.has_domain(domu) {
        let resources = disks_of_domain(system, host_state, domu).map(all_resources_of);
        Presence::DomainHere(resources.map(|names| names.into_iter().cloned().collect()))
    } else if host_state.is_written_elsewhere(system, domu) {
        Presence::UsedElsewhere
    } else {
        Presence::NotSeen
    }
}

/// The disks of the domU's domain here. `None`: it has no domain, or they are not known.
fn disks_of_domain<'a>(
    system: &dyn System,
    host_state: &'a HostState,
    domu: &DomuName,
) -> Option<&'a [DiskSnapshot]> {
    if !host_state.has_domain(domu) {
        return None;
    }
    let mut domains = host_state.domains_with_disks(system);
    let (_, disks) = domains.find(|(domain, _)| domain.name == domu.as_str())?;
    Some(disks)
}
