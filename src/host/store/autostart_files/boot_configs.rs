//! Finds the configs that start at boot on this host: those in [`FOLDER`], and those of domUs that
//! have come here from another host.

use super::FOLDER;
use super::planned_start::{
    PlannedStart, plan_start_of_found, plan_starts, read_error, rivals_error,
};
use crate::core::config::file_error::printable;
use crate::core::domu_config;
use crate::core::domu_config::rivals::RivalConfigs;
use crate::core::placement::AtBoot;
use crate::core::report::message::Message;
use crate::core::report::names::DomuName;
use crate::core::standby::selection::start_order;
use crate::core::view::ConfigView;
use crate::host::observe::inspect::HostState;
use crate::host::store::domu_records;
use crate::msg;
use crate::system::System;
use crate::xen::ConfigError;
use std::collections::{BTreeSet, HashSet};
use std::io::ErrorKind;
use std::path::Path;

/// The name of a config, with the start that it describes, or the error in it. The name is the file
/// name for a config in [`FOLDER`], and the whole path for any other.
pub(crate) type NamedConfig = (String, Result<PlannedStart, ConfigError>);

/// Reads all configs that start at boot: first those in the folder, in the order of their names,
/// and then the others. Backup files of editors and packages are left out. A missing folder counts
/// as empty.
pub(crate) fn configs(
    system: &dyn System,
    host_state: &HostState,
) -> Result<Vec<NamedConfig>, Message> {
    let files = config_file_names(system)?;
    let paths = Vec::from_iter(files.iter().map(|file| format!("{FOLDER}/{file}")));
    let mut found = plan_starts(system, host_state, &paths);
    for rivals in rivals_of_boot_files(system, host_state, &paths, &found) {
        refuse_where(&mut found, |start| {
            rivals.rules_out(&start.path).then(|| rivals_error(&rivals))
        });
    }
    refuse_remaining_duplicates(&mut found);
    let in_folder = domus_of(&found);
    // No config may have the first disk of another domU, whichever comes first in the order.
    refuse_where(&mut found, |start| {
        let why =
            host_state.why_disks_are_foreign(system, &start.domu, &start.path, &start.disks)?;
        Some(ConfigError::Refused(vec![why.english()]))
    });
    let mut configs: Vec<NamedConfig> = files.into_iter().zip(found).collect();
    for config in other_boot_configs(system, host_state, &in_folder) {
        let planned = plan_start_of_found(system, host_state, &config);
        configs.push((config.path, planned));
    }
    Ok(configs)
}

fn domus_of(found: &[Result<PlannedStart, ConfigError>]) -> HashSet<DomuName> {
    HashSet::from_iter(found.iter().flatten().map(|start| start.domu.clone()))
}

/// The rivals that concern the files at `paths`, which were read as `found`. Usually each file has
/// a domU of its own, and no other file has to be read.
fn rivals_of_boot_files(
    system: &dyn System,
    host_state: &HostState,
    paths: &[String],
    found: &[Result<PlannedStart, ConfigError>],
) -> Vec<RivalConfigs> {
    let mut starts = found.iter().flatten();
    if starts.any(|start| host_state.may_be_clone(system, &start.path, &start.domu)) {
        host_state.rivals_in_all_folders(system).to_vec()
    } else if domus_of(found).len() < found.len() {
        host_state.rivals_at(system, paths)
    } else {
        Vec::new()
    }
}

/// Replaces each start for which there is an `objection` by that error.
fn refuse_where(
    found: &mut [Result<PlannedStart, ConfigError>],
    objection: impl Fn(&PlannedStart) -> Option<ConfigError>,
) {
    for planned in found {
        if let Some(error) = planned.as_ref().ok().and_then(&objection) {
            *planned = Err(error);
        }
    }
}

/// Lets a domU wait that still has two configs, because one could not be read for the choice.
fn refuse_remaining_duplicates(found: &mut [Result<PlannedStart, ConfigError>]) {
    let mut seen = HashSet::new();
    let mut repeated = Vec::from_iter(found.iter().flatten().map(|start| start.domu.clone()));
    repeated.retain(|domu| !seen.insert(domu.clone()));
    refuse_where(found, |start| {
        let error = || read_error(format!("{} has several configs", start.domu));
        repeated.contains(&start.domu).then(error)
    });
}

/// The configs outside the folder that start at boot: those of domUs that were taken
/// over, are visiting, or have their new home here. They are in the order in which their homes
/// would start them.
fn other_boot_configs(
    system: &dyn System,
    host_state: &HostState,
    in_folder: &HashSet<DomuName>,
) -> Vec<ConfigView> {
    let lists = host_state.received_lists(system);
    let started_here = domu_records::started_as_standby(system);
    let mut domus: BTreeSet<&DomuName> = host_state.takeovers_in_force(system).keys().collect();
    domus.extend(&started_here);
    // A domU in a peer's list is visiting if it is in the state file here, and has its new home
    // here if it is in the table.
    for domu in lists.values().flat_map(|list| list.domus.keys()) {
        if host_state.state_file.state_entry(domu).is_some()
            || host_state.table.entry(domu).is_some()
        {
            domus.insert(domu);
        }
    }
    let mut found = Vec::new();
    for domu in domus {
        if in_folder.contains(domu) {
            continue;
        }
        let (Some(config), _disks) = host_state.find_config(system, domu) else {
            continue;
        };
        if config.path.starts_with(FOLDER) {
            continue;
        }
        let placement = host_state.placement(system, domu, Some(&config.path));
        if placement.at_boot != AtBoot::No {
            // The order goes by the name of the config file in the peers' lists. A domU that is in
            // none of them is sorted by its own name.
            let name_if_unlisted = domu.as_str();
            found.push((start_order(lists, domu, name_if_unlisted), config));
        }
    }
    found.sort_by(|(one, first), (other, second)| (one, &first.path).cmp(&(other, &second.path)));
    found.into_iter().map(|(_, config)| config).collect()
}

/// The names of the config files in the folder.
pub(crate) fn config_file_names(system: &dyn System) -> Result<Vec<String>, Message> {
    let mut names = all_names(system)?;
    names.retain(|name| why_ignored(system, name).is_none());
    Ok(names)
}

/// The other files in the folder, and why they are not configs. The list is empty if the folder
/// cannot be read, because [`config_file_names`] has reported that error already.
pub(crate) fn ignored_files(system: &dyn System) -> Vec<(String, &'static str)> {
    let names = all_names(system).unwrap_or_default();
    names
        .into_iter()
        .filter_map(|name| why_ignored(system, &name).map(|why| (printable(&name), why)))
        .collect()
}

fn all_names(system: &dyn System) -> Result<Vec<String>, Message> {
    match system.list(Path::new(FOLDER)) {
        Ok(names) => Ok(names),
        Err(why) if why.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        Err(why) => Err(msg!("{}: {}", FOLDER, why)),
    }
}

/// Why this name in the folder is not a config. `None`: it is one.
fn why_ignored(system: &dyn System, name: &str) -> Option<&'static str> {
    if !domu_config::is_config_file_name(name) {
        return Some("its name is that of a backup");
    }
    let is_folder = system.list(Path::new(&format!("{FOLDER}/{name}"))).is_ok();
    is_folder.then_some("a folder")
}
