//! Finds the domains that are still on this host. `migrate ALL` reports them, because the operator
//! may be about to reboot the host. A domU that is on its way here counts too.

use crate::core::report::names::DomuName;
use crate::core::report::xen::Domain;
use crate::core::snapshot::{DomainNameKind, domain_name_kind};
use crate::core::stored::state_file::{MigrationState, StateEntry};
use crate::host::observe::inspect::HostState;
use crate::system::System;

/// A domain that is still on this host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RemainingDomain {
    /// As the toolstack prints it. Not every name that Xen accepts is a [`DomuName`].
    pub name: String,
    /// The state of a domain that does not run.
    pub abnormal_state: Option<&'static str>,
    /// A migration to this host is running.
    pub is_arriving: bool,
    /// `migrate ALL` includes it: it has an entry in the table, is visiting, or was taken over.
    pub is_included_in_all: bool,
}

impl RemainingDomain {
    fn arriving(domu: &DomuName) -> RemainingDomain {
        RemainingDomain {
            name: domu.to_string(),
            abnormal_state: None,
            is_arriving: true,
            is_included_in_all: true,
        }
    }

    /// The name, with the state if it does not run: `web (paused)`.
    pub(super) fn describe(&self) -> String {
        match self.abnormal_state {
            Some(state) => format!("{} ({state})", self.name),
            None => self.name.clone(),
        }
    }
}

/// All domains but Dom0, service domains, those being destroyed, the old domains that a migration
/// leaves, and `except`.
pub(super) fn remaining_domains(
    system: &dyn System,
    host_state: &HostState,
    except: &[DomuName],
) -> Vec<RemainingDomain> {
    let state_entries = &host_state.state_file.state_entries;
    let table = &host_state.table;
    let table_domus = table.entries.iter().map(|entry| entry.domu.clone());
    let mut known_domus: Vec<DomuName> = table_domus.chain(table.faulty_domus()).collect();
    known_domus.extend(host_state.domus_of_other_homes(system));
    let mut found: Vec<RemainingDomain> = Vec::new();
    for domain in &host_state.domains {
        if !domain.is_nameless_or_dying() && host_state.is_guest(system, domain) {
            found.extend(classify_domain(domain, state_entries, &known_domus));
        }
    }
    // A domU that is on its way here counts even before it has a domain.
    for state_entry in state_entries {
        let name = state_entry.domu.as_str();
        if state_entry.state.is_incoming() && !found.iter().any(|remaining| remaining.name == name)
        {
            found.push(RemainingDomain::arriving(&state_entry.domu));
        }
    }
    found.retain(|remaining| !except.iter().any(|domu| domu.as_str() == remaining.name));
    found
}

/// How a domain counts. `None` for the old domain of a domU that migrates or has migrated away.
/// `known_domus` are those in the table, and those that this host has for other homes.
fn classify_domain(
    domain: &Domain,
    state_entries: &[StateEntry],
    known_domus: &[DomuName],
) -> Option<RemainingDomain> {
    // Whose domain is it? A migration gives it a name such as `web--incoming`.
    let domu_and_name_kind = state_entries
        .iter()
        .map(|entry| &entry.domu)
        .chain(known_domus)
        .find_map(|domu| domain_name_kind(domu, &domain.name).map(|kind| (domu, kind)));
    match domu_and_name_kind {
        Some((domu, DomainNameKind::Incoming)) => return Some(RemainingDomain::arriving(domu)),
        Some((_, DomainNameKind::MigratedAway | DomainNameKind::Migrating)) => return None,
        Some((_, DomainNameKind::Plain)) | None => {}
    }
    let is_visiting_or_migrating = |entry: &StateEntry| {
        entry.domu.as_str() == domain.name
            && (entry.state == MigrationState::Visiting || entry.state.is_in_flight())
    };
    Some(RemainingDomain {
        name: domain.name.clone(),
        abnormal_state: (!domain.state.is_executing()).then(|| domain.state.in_english()),
        is_arriving: false,
        is_included_in_all: state_entries.iter().any(is_visiting_or_migrating)
            || known_domus.iter().any(|domu| domu.as_str() == domain.name),
    })
}
