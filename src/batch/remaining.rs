//! The domains that are on this host after `migrate ALL`, which a person may want to reboot now.

use crate::core::migrate_tab;
use crate::core::names::DomuName;
use crate::core::snapshot::{CopyName, copy_name};
use crate::core::status_file::{MigrationState, StateEntry};
use crate::core::xen::{Domain, is_stub_domain};
use crate::host::observe::inspect::HostState;
use crate::system::System;

/// A domain that is still on this host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Here {
    /// As the toolstack prints it. Not every name that Xen accepts is a [`DomuName`].
    pub name: String,
    /// The state of a domain that does not run.
    pub state: Option<&'static str>,
    /// A migration to this host is running.
    pub is_arriving: bool,
    /// `migrate ALL` includes it: it has an entry in the table, is visiting, or was taken over.
    pub is_selected: bool,
}

impl Here {
    fn arriving(domu: &DomuName) -> Here {
        Here {
            name: domu.to_string(),
            state: None,
            is_arriving: true,
            is_selected: true,
        }
    }

    /// The name, with the state if it does not run: `web (paused)`.
    pub(super) fn describe(&self) -> String {
        match self.state {
            Some(state) => format!("{} ({state})", self.name),
            None => self.name.clone(),
        }
    }
}

/// All domains but Dom0, stub domains, those being destroyed, the old domains that a migration
/// leaves, and `except`.
pub(super) fn all(system: &dyn System, host_state: &HostState, except: &[DomuName]) -> Vec<Here> {
    let state_entries = &host_state.status_file.state_entries;
    let table = &host_state.table;
    let entries = table.entries.iter().map(|entry| entry.domu.clone());
    let mut listed: Vec<DomuName> = entries.chain(table.faulty_domus()).collect();
    listed.extend(host_state.taken_over(system).keys().cloned());
    let domains = host_state.domains.iter();
    let mut found: Vec<Here> = domains
        .filter(|d| d.id != 0 && !d.state.dying && d.name != "(null)")
        .filter_map(|domain| remaining_domain(domain, state_entries, &listed))
        .filter(|here| here.is_selected || !is_stub_domain(&here.name, &host_state.domains))
        .collect();
    // A domU that is on its way here counts even before it has a domain.
    for state_entry in state_entries {
        let is_arriving = matches!(
            state_entry.state,
            MigrationState::Arriving | MigrationState::Returning
        );
        if is_arriving
            && !found
                .iter()
                .any(|here| here.name == state_entry.domu.as_str())
        {
            found.push(Here::arriving(&state_entry.domu));
        }
    }
    found.retain(|here| !except.iter().any(|domu| domu.as_str() == here.name));
    found
}

/// Describes a domain. `None` for the old domain of a domU that migrates or has migrated away.
fn remaining_domain(domain: &Domain, entries: &[StateEntry], listed: &[DomuName]) -> Option<Here> {
    let mut known = entries.iter().map(|entry| &entry.domu).chain(listed);
    let copy = known.find_map(|domu| Some((domu, copy_name(domu, &domain.name)?)));
    match copy {
        Some((domu, CopyName::Incoming)) => return Some(Here::arriving(domu)),
        Some((_, CopyName::MigratedAway | CopyName::Migrating)) => return None,
        Some((_, CopyName::Plain)) | None => {}
    }
    let is_visiting = |entry: &StateEntry| {
        entry.domu.as_str() == domain.name
            && (entry.state == MigrationState::Visiting || entry.state.in_flight())
    };
    Some(Here {
        name: domain.name.clone(),
        state: (!domain.state.executes()).then(|| domain.state.describe()),
        is_arriving: false,
        is_selected: entries.iter().any(is_visiting)
            || listed.iter().any(|domu| domu.as_str() == domain.name),
    })
}

/// The domains that `migrate ALL` does not include, each with the reason.
pub(super) fn not_selected(
    system: &dyn System,
    host_state: &HostState,
    except: &[DomuName],
) -> Vec<(String, String)> {
    let why = |name: &str| format!("{name} has no entry in {} and stays.", migrate_tab::PATH);
    all(system, host_state, except)
        .into_iter()
        .filter(|here| !here.is_selected)
        .map(|here| (here.name.clone(), why(&here.name)))
        .collect()
}
