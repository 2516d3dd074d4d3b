//! Finds the domains that are still on this host. `migrate ALL` reports them, because the operator
//! may be about to reboot the host. A domU that is on its way here counts too.

use crate::core::report::names::DomuName;
use crate::core::report::xen::Domain;
use crate::core::stored::state_file::StateEntry;
use crate::core::view::{DomainNameKind, domain_name_kind};
use crate::migration::batch::run::BatchRun;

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

impl BatchRun<'_> {
    /// The domUs that are still here although `migrate ALL` should have emptied this host.
    pub(super) fn remaining_domains(&self) -> Vec<RemainingDomain> {
        if !self.request.empties_host() {
            return Vec::new();
        }
        let except = &self.request.selection.except;
        let mut found = self.domains_here();
        found.retain(|remaining| !except.iter().any(|domu| domu.as_str() == remaining.name));
        found
    }

    /// Whether a domain that is still here after the run makes that fail in part. At a shutdown, one
    /// that was not selected does not: `xendomains` stops it.
    pub(super) fn is_failure_if_remaining(&self, domain: &RemainingDomain) -> bool {
        domain.is_included_in_all || !self.request.is_shutdown
    }

    /// All domains but Dom0, service domains, those being destroyed, and the old domains that a
    /// migration leaves.
    pub(super) fn domains_here(&self) -> Vec<RemainingDomain> {
        let state_entries = &self.here.state_file.state_entries;
        let meant_by_all = self.domus_meant_by_all();
        let mut found: Vec<RemainingDomain> = Vec::new();
        for domain in &self.here.domains {
            if !domain.is_nameless_or_dying() && self.here.is_guest(self.context.system, domain) {
                found.extend(classify_domain(domain, state_entries, &meant_by_all));
            }
        }
        // A domU that is on its way here counts even before it has a domain.
        for entry in state_entries {
            if entry.state.is_incoming() && !found.iter().any(|it| it.name == entry.domu.as_str()) {
                found.push(RemainingDomain::arriving(&entry.domu));
            }
        }
        found
    }
}

/// How a domain counts. `None` for the old domain of a domU that migrates or has migrated away.
fn classify_domain(
    domain: &Domain,
    state_entries: &[StateEntry],
    meant_by_all: &[DomuName],
) -> Option<RemainingDomain> {
    // Whose domain is it? A migration gives it a name such as `web--incoming`.
    let domu_and_name_kind = state_entries
        .iter()
        .map(|entry| &entry.domu)
        .chain(meant_by_all)
        .find_map(|domu| domain_name_kind(domu, &domain.name).map(|kind| (domu, kind)));
    match domu_and_name_kind {
        Some((domu, DomainNameKind::Incoming)) => return Some(RemainingDomain::arriving(domu)),
        Some((_, DomainNameKind::MigratedAway | DomainNameKind::Migrating)) => return None,
        Some((_, DomainNameKind::Plain)) | None => {}
    }
    Some(RemainingDomain {
        name: domain.name.clone(),
        abnormal_state: (!domain.state.is_executing()).then(|| domain.state.in_english()),
        is_arriving: false,
        is_included_in_all: meant_by_all.iter().any(|domu| domu.as_str() == domain.name),
    })
}
