//! Collects the errors in migrate-tab.txt: those of its syntax, and those that depend on this host.

use crate::core::config::file_error::{self, Fault};
use crate::core::config::migrate_options;
use crate::core::config::migrate_tab::TableEntry;
use crate::core::report::names::DomuName;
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
        Some(domus) => Vec::from_iter(domus.iter().flat_map(|it| table.faults_of(it)).cloned()),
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
        if *host == host_state.host {
            let found = msg!("{} is this host", host);
            faults.push(Fault::new(entry.line, *column, found, msg!("another host")));
        }
    }
    let column_of_option = |index: usize| entry.option_columns.get(index).copied().unwrap_or(1);
    match migrate_options::check(host_state.toolstack, &entry.options) {
        Err(bad) => {
            let column = column_of_option(bad.word_index);
            let no_expected_text = "";
            faults.push(Fault::new(entry.line, column, bad.text, no_expected_text));
        }
        Ok(checked) => {
            // The option `-C` of `xl migrate` names a config file.
            if let Some((path, word_index)) = checked.config
                && let Err(why) = system.read(Path::new(&path))
            {
                let column = column_of_option(word_index);
                let found = format!("{path}: {why}");
                let expected = msg!("a file that can be read");
                faults.push(Fault::new(entry.line, column, found, expected));
            }
        }
    }
    faults
}
