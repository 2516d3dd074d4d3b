//! Reads the [`DomuRecords`] of this host for `disk move`, and makes the writes that it decides on.

use super::save_here;
use crate::core::autostart::boot_state::BootState;
use crate::core::inventory::domu_of;
use crate::core::lifecycle::events::replica_move::{DomuRecords, MoveWrite, RecordedConfig};
use crate::core::paths::folder_of;
use crate::core::placement::AtBoot;
use crate::core::protocol::{decode_hex, hex};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName};
use crate::core::stored::domu_list::ListedEntry;
use crate::host::act::services::{delete, make_folder, read, run, write};
use crate::host::observe::inspect::HostState;
use crate::host::store::{
    autostart_files, config_copies, domu_lists, domu_records, remembered_fleet,
};
use crate::msg;
use crate::system::System;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// For each domU that a file of this host names, and for the `wanted` ones.
pub(crate) fn records(
    system: &dyn System,
    state: &HostState,
    wanted: impl Iterator<Item = DomuName>,
) -> Result<BTreeMap<DomuName, DomuRecords>, Message> {
    let lists = state.received_lists(system);
    let mut domus = BTreeSet::from_iter(wanted);
    domus.extend(state.all_configs(system).iter().map(|it| it.domu.clone()));
    domus.extend(state.table.entries.iter().map(|it| it.domu.clone()));
    domus.extend(state.domains.iter().filter_map(|it| domu_of(&it.name)));
    domus.extend(lists.values().flat_map(|list| list.domus.keys().cloned()));
    let mut marks = domu_records::marks(system);
    domus.extend(marks.keys().cloned());

    let fleet = remembered_fleet::read(system);
    let mut all = BTreeMap::new();
    for domu in domus {
        let config = config_file(system, state, &domu)?;
        let placement = state.placement(system, &domu, config.as_ref().map(|it| it.path.as_str()));
        let mut records = DomuRecords {
            has_domain: state.has_domain(&domu),
            running_bridges: state.running_bridges(system, &domu),
            entry: state.table.entry(&domu).map(|entry| ListedEntry {
                hosts: entry.hosts.clone(),
                options: entry.options.clone(),
            }),
            state_entry: state.state_file.state_entry(&domu).cloned(),
            takeover: state.takeovers_in_force(system).get(&domu).cloned(),
            mark: marks.remove(&domu),
            config,
            starts_at_boot: placement.at_boot != AtBoot::No,
            config_file_name: placement.config_file_name.unwrap_or_default(),
            is_in_own_list: state.own_list(system).domus.contains_key(&domu),
            listed: None,
            in_lists: BTreeMap::new(),
            remembered_on: fleet.hosts_with(&domu),
        };
        for (host, list) in lists {
            let listed = list.domus.get(&domu).cloned();
            records.in_lists.extend(listed.map(|it| (host.clone(), it)));
        }
        all.insert(domu, records);
    }
    Ok(all)
}

fn config_file(
    system: &dyn System,
    state: &HostState,
    domu: &DomuName,
) -> Result<Option<RecordedConfig>, Message> {
    let Some(summary) = state.config_of(system, domu) else {
        return Ok(None);
    };
    let (view, disks) = state.find_config(system, domu);
    let local_disk = disks.iter().find(|it| it.is_local() && !it.is_missing());
    let local_disk = local_disk.filter(|_| !state.entry_ignores_disks(domu));
    let mut config = RecordedConfig {
        local_disk: local_disk.map(|disk| disk.target.clone()),
        path: summary.path.clone(),
        text: hex(&read(system, &summary.path)?.unwrap_or_default()),
        own_files: Vec::new(),
        settings: view.and_then(|it| it.settings),
        resources: summary.resources.clone(),
        targets: disks.into_iter().map(|disk| disk.target).collect(),
    };
    if !config.is_copy() {
        // The search reads all files, and leaves out the clones of other guests.
        config.own_files = match summary.other_paths[..] {
            [] => vec![summary.path.clone()],
            _ => state.config_files_of_domu(system, domu),
        };
    }
    Ok(Some(config))
}

/// Makes one write on this host. `keep` saves the text of a file that is about to be removed.
pub(crate) fn save(
    system: &dyn System,
    us: &HostName,
    domu: &DomuName,
    change: &MoveWrite,
    keep: impl Fn(&str, &[u8]) -> Result<(), Message>,
) -> Result<(), Message> {
    let set_aside = |path: &str| {
        if let Some(text) = read(system, path)? {
            keep(path, &text)?;
        }
        system.log(&format!("{domu}: removing {path}"));
        // The folder of the boot often has symbolic links, which `delete` refuses.
        delete(system, path).or_else(|_| run(system, "rm", &["-f", "--", &system.real_path(path)]))
    };
    match change {
        MoveWrite::Placement(change) => save_here(system, domu, change),
        // It comes as an edit of the table's text.
        MoveWrite::Entry(_) => Ok(()),
        MoveWrite::Config {
            path,
            text,
            replaces,
        } => {
            create_config(system, domu, path, &decode_hex(text).unwrap_or_default())?;
            replaces.as_deref().map_or(Ok(()), set_aside)
        }
        MoveWrite::Copy(sender, text) => {
            config_copies::save_copy(system, sender, domu, decode_hex(text).unwrap_or_default())
        }
        MoveWrite::Listed(sender, record) => domu_lists::update_received(system, sender, |list| {
            list.domus.insert(domu.clone(), *record.clone());
        }),
        MoveWrite::SetAside(path) => set_aside(path),
        MoveWrite::StopKeeping => {
            autostart_files::forget_decision_if(system, domu, BootState::has_decision_about);
            domu_lists::update_own(system, |own| drop(own.list.domus.remove(domu)))
        }
        MoveWrite::Forget => {
            for host in domu_lists::all_received(system).keys() {
                domu_lists::drop_record(system, host, domu)?;
            }
            config_copies::hide(system, domu)?;
            config_copies::remove_offer(system, domu)?;
            domu_records::remove(system, domu)
        }
        MoveWrite::ForgetHost(host) => {
            remembered_fleet::update(system, us, |fleet| fleet.forget_domu_on(host, domu));
            domu_lists::drop_record(system, host, domu)
        }
    }
}

fn create_config(
    system: &dyn System,
    domu: &DomuName,
    path: &str,
    text: &[u8],
) -> Result<(), Message> {
    if read(system, path)?.is_some() {
        return Err(msg!(
            "{} exists already, and is not the config of {}",
            path,
            domu
        ));
    }
    if system.list(Path::new(folder_of(path))).is_err() {
        make_folder(system, folder_of(path))?;
    }
    system.log(&format!("{domu}: writing {path}"));
    write(system, path, text)
}
