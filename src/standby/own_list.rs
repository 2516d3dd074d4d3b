//! Builds this host's list of domUs, which tells its standbys what to start if it dies.
//!
//! This module only gathers the [`ListFacts`] about each domU, from files, domains and DRBD.
//! [`derive_record`] makes the domU's new record from them and from its previous one. The facts
//! tell a missing file from an unreadable one, so that an error does not look like a removal.

use crate::core::domu_config::CONFIG_COPIES_FOLDER;
use crate::core::inventory::{ConfigSummary, domu_of};
use crate::core::placement::{Home, Placement, Whereabouts, is_own_entry};
use crate::core::protocol::hex;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName};
use crate::core::standby::describe::{
    FileLookup, FoundConfigFile, InOtherLists, ListFacts, Presence, derive_record,
};
use crate::core::storage::volumes::written_shared_volumes;
use crate::core::storage::{DiskView, all_resources_of};
use crate::core::stored::domu_list::{ConfigTexts, DomuList, ListedDomu, ListedEntry};
use crate::host::observe::domu_configs::ConfigText;
use crate::host::observe::inspect::HostState;
use crate::host::store::{autostart_files, domu_lists};
use crate::system::System;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// Builds the list that replaces `previous`. Also returns the texts of the configs that could be
/// read.
pub(crate) fn build(
    system: &dyn System,
    host_state: &HostState,
    previous: &DomuList,
) -> Result<(DomuList, ConfigTexts), Message> {
    // The list tells which resources each domU has and uses. That would be unreliable if DRBD could
    // not be read.
    host_state.drbd.check_was_read()?;
    // Fail if the folder of configs cannot be read. The search below would take it for empty, and
    // its domUs for removed.
    autostart_files::config_file_names(system)?;
    let all_configs = host_state.all_configs(system);
    let configs = BTreeMap::from_iter(all_configs.iter().map(|config| (&config.domu, config)));
    // Every domU that was listed before, has a config, or has a domain.
    let mut domus = BTreeSet::from_iter(previous.domus.keys().cloned());
    domus.extend(all_configs.iter().map(|config| config.domu.clone()));
    domus.extend(host_state.domains.iter().filter_map(|it| domu_of(&it.name)));

    let mut list = DomuList {
        is_kept_current: domu_lists::is_timer_running(system),
        ..DomuList::default()
    };
    let mut texts = ConfigTexts::new();
    let received_lists = host_state.received_lists(system);
    for domu in domus {
        let before = previous.domus.get(&domu);
        let config = configs.get(&domu).copied();
        let path = config.map(|config| config.path.as_str());
        let facts = ListFacts {
            placement: host_state.placement(system, &domu, path),
            entry: own_table_entry(host_state, &domu),
            config: config_file(system, host_state, &domu, config, before, &mut texts),
            presence: presence(system, host_state, &domu),
            volumes: disks_of_domain(system, host_state, &domu).map(written_shared_volumes),
            other_lists: InOtherLists::of(received_lists, &domu),
        };
        if let Some(mut listed) = derive_record(before, &facts) {
            listed.home = other_home(system, host_state, &domu, &facts.placement);
            if before.is_some() || !has_come_to_blank_home(system, host_state, &domu, &listed) {
                list.domus.insert(domu, listed);
            }
        }
    }
    Ok((list, texts))
}

/// Whether another host has kept the domU for this one, which has neither its entry nor a config of
/// its own. Such a record would replace the one from which the standbys can give them back.
fn has_come_to_blank_home(
    system: &dyn System,
    host_state: &HostState,
    domu: &DomuName,
    listed: &ListedDomu,
) -> bool {
    let lists = host_state.received_lists(system).values();
    let mut homes = lists.filter_map(|list| list.domus.get(domu)?.home.as_ref());
    let is_unclaimed = listed.entry.is_none() && listed.config.is_none() && listed.home.is_none();
    is_unclaimed && homes.any(|home| *home == host_state.host)
}

/// The home for which this host keeps the domU, as a visitor or after a takeover. `None` if it is
/// neither, or if that home is unknown.
fn other_home(
    system: &dyn System,
    host_state: &HostState,
    domu: &DomuName,
    placement: &Placement,
) -> Option<HostName> {
    if let (Home::On(home), Whereabouts::Visitor) = (&placement.home, placement.whereabouts) {
        return Some(home.clone());
    }
    let takeover = host_state.takeovers_in_force(system).get(domu)?;
    takeover.home.clone()
}

/// The domU's entry in the table, if it makes this host its home.
fn own_table_entry(host_state: &HostState, domu: &DomuName) -> FileLookup<ListedEntry> {
    let table = &host_state.table;
    match table.entry(domu) {
        // The entry has this host among its targets, so it was copied from the real home.
        Some(entry) if !is_own_entry(&host_state.host, &entry.hosts) => FileLookup::Missing,
        Some(entry) => FileLookup::Found(ListedEntry {
            hosts: entry.hosts.clone(),
            options: entry.options.clone(),
        }),
        // A missing or empty table may be an accident, so it does not prove a removal either.
        None if table.is_missing_or_empty() || table.faulty_line(domu).is_some() => {
            FileLookup::Unreadable
        }
        None => FileLookup::Missing,
    }
}

/// Finds the config file of a domU, and adds its text to `texts`. `before` is its previous record.
///
/// A domU can have several files, and `valid` is the first of them that the toolstack accepts. That
/// is not always the one to list. Say that an edit has broken web's file in the boot folder, and
/// web has another file elsewhere. `valid` is then that other file, which must not reach the
/// standbys in place of the broken one. So the result is `Unreadable`.
fn config_file(
    system: &dyn System,
    host_state: &HostState,
    domu: &DomuName,
    valid: Option<&ConfigSummary>,
    before: Option<&ListedDomu>,
    texts: &mut ConfigTexts,
) -> FileLookup<FoundConfigFile> {
    // This search also finds a broken file, if it is named after the domU.
    let (found, _disks) = host_state.find_config(system, domu);
    if found.as_ref().is_some_and(|it| it.read_error.is_some()) {
        return FileLookup::Unreadable;
    }
    // A broken file with another name does not show which domU it was for. The previous record
    // still has that name.
    if before.is_some_and(|before| is_listed_boot_file_broken(system, host_state, before, valid)) {
        return FileLookup::Unreadable;
    }
    let (Some(found), Some(valid)) = (found, valid) else {
        return FileLookup::Missing;
    };
    let Ok(text) = ConfigText::open(system, &valid.path) else {
        return FileLookup::Unreadable;
    };
    // The file may have been edited since the toolstack read it.
    if text.digest() != found.digest {
        return FileLookup::Unreadable;
    }
    // The text is sent in hex, so that it can have any bytes.
    texts.insert(found.digest.clone(), hex(&text.bytes));
    FileLookup::Found(FoundConfigFile {
        digest: found.digest,
        resources: valid.all_resources().cloned().collect(),
        is_copy: valid.path.starts_with(CONFIG_COPIES_FOLDER),
        is_in_boot_folder: valid.is_for_boot(),
    })
}

/// Whether the boot folder has the file that the record `before` names, and the toolstack does not
/// accept it as the config of any domU. `valid` is as for [`config_file`].
fn is_listed_boot_file_broken(
    system: &dyn System,
    host_state: &HostState,
    before: &ListedDomu,
    valid: Option<&ConfigSummary>,
) -> bool {
    let path = format!("{}/{}", autostart_files::FOLDER, before.config_file_name);
    // The file of a removed domU no longer matters, and the valid one is not broken.
    if before.is_removed || valid.is_some_and(|valid| valid.path == path) {
        return false;
    }
    // It may also be a further file of this domU, or define another domU by now.
    let all_configs = host_state.all_configs(system);
    let mut all_valid_files = all_configs.iter().flat_map(ConfigSummary::files);
    system.read(Path::new(&path)).is_ok() && !all_valid_files.any(|file| *file == path)
}

/// Where the domU is, as far as this host can tell alone.
fn presence(system: &dyn System, host_state: &HostState, domu: &DomuName) -> Presence {
    if host_state.has_domain(domu) {
        let resources = disks_of_domain(system, host_state, domu).map(all_resources_of);
        Presence::DomainHere(resources.map(|names| names.into_iter().cloned().collect()))
    } else if host_state.is_written_elsewhere(system, domu) {
        Presence::UsedElsewhere
    } else if host_state.is_unused_everywhere(system, domu) {
        Presence::Stopped
    } else {
        Presence::NotSeen
    }
}

/// The disks of the domU's domain here. `None`: it has no domain, or they are not known.
fn disks_of_domain<'a>(
    system: &dyn System,
    host_state: &'a HostState,
    domu: &DomuName,
) -> Option<&'a [DiskView]> {
    if !host_state.has_domain(domu) {
        return None;
    }
    let mut domains = host_state.domains_with_disks(system);
    let (_, disks) = domains.find(|(domain, _)| domain.name == domu.as_str())?;
    Some(disks)
}
