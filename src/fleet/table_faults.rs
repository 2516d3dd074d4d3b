//! Collects the errors in migrate-tab.txt: those of its syntax, and those that depend on this host.

use crate::core::file_error::{self, Fault};
use crate::core::migrate_options;
use crate::core::migrate_tab::TableEntry;
use crate::core::names::DomuName;
use crate::host::observe::inspect::HostState;
use crate::msg;
use crate::system::System;
use std::path::Path;

/// The faults of the table, in the order of its lines. `only` limits them to the entries of these
/// domUs.
pub(crate) fn table_faults(
    system: &dyn System,
    host_state: &HostState,
    only: Option<&[DomuName]>,
) -> Vec<Fault> {
    let table = &host_state.table;
    let mut faults: Vec<Fault> = match only {
        Some(domus) => domus
            .iter()
            .flat_map(|domu| table.faults_of(domu))
            .cloned()
            .collect(),
        None => table.faults.clone(),
    };
    for entry in &table.entries {
        if only.is_none_or(|domus| domus.contains(&entry.domu)) {
            faults.extend(entry_faults(system, host_state, entry));
        }
    }
    file_error::sort_by_position(&mut faults);
    faults
}

/// Errors in an entry with correct syntax: this host as the peer, options that the toolstack does
/// not accept, a config file that is missing.
fn entry_faults(system: &dyn System, host_state: &HostState, entry: &TableEntry) -> Vec<Fault> {
    let mut faults = Vec::new();
    for (host, column) in entry.hosts.iter().zip(&entry.host_columns) {
        if host.same_host(&host_state.host) {
            let found = msg!("{} is this host", host);
            faults.push(Fault::new(entry.line, *column, found, msg!("another host")));
        }
    }
    let column = |place: usize| entry.option_columns.get(place).copied().unwrap_or(1);
    match migrate_options::check(host_state.toolstack, &entry.options) {
        Err(bad) => faults.push(Fault::new(entry.line, column(bad.word_index), bad.text, "")),
        Ok(checked) => {
            if let Some((path, place)) = checked.config
                && let Err(why) = system.read(Path::new(&path))
            {
                let (found, expected) = (format!("{path}: {why}"), msg!("a file that can be read"));
                faults.push(Fault::new(entry.line, column(place), found, expected));
            }
        }
    }
    faults
}
