//! Tells the guests of this host from Dom0 and from Xen's service domains.

use crate::core::fleet::{ServiceFacts, is_service_domain};
use crate::core::report::xen::Domain;
use crate::core::storage::DiskSnapshot;
use crate::host::observe::inspect::HostState;
use crate::system::System;

impl HostState {
    /// Whether the domain is neither Dom0 nor a service domain.
    pub(crate) fn is_guest(&self, system: &dyn System, domain: &Domain) -> bool {
        let state = self;
        domain.id != 0 && !is_service_domain(domain, &ThisHost { system, state })
    }

    /// Whether the domain has a disk on DRBD, by its config or as it runs.
    pub(crate) fn is_on_drbd(&self, system: &dyn System, domain: &Domain) -> bool {
        let mut running = self.domains_with_disks(system);
        self.has_config_on_drbd(system, &domain.name)
            || running
                .any(|(it, disks)| it.id == domain.id && disks.iter().any(DiskSnapshot::is_on_drbd))
    }

    pub(crate) fn has_config_on_drbd(&self, system: &dyn System, name: &str) -> bool {
        let mut configs = self.all_configs(system).iter();
        configs.any(|it| it.domu.as_str() == name && it.is_on_drbd())
    }
}

struct ThisHost<'a> {
    system: &'a dyn System,
    state: &'a HostState,
}

impl ServiceFacts for ThisHost<'_> {
    fn domains(&self) -> &[Domain] {
        &self.state.domains
    }

    fn has_entry(&self, name: &str) -> bool {
        name.parse().is_ok_and(|domu| self.state.has_entry(&domu))
    }

    fn is_on_drbd(&self, domain: &Domain) -> bool {
        self.state.is_on_drbd(self.system, domain)
    }

    fn is_driver_domain(&self, domain: &Domain) -> bool {
        let stored = self.state.stored_config(self.system, domain.id);
        stored.is_some_and(|it| it.is_driver_domain)
    }
}
