//! Tells the guests of this host from Dom0 and from Xen's *service domains*: the xenstore domain,
//! stub domains and driver domains. They belong to their host, or to the guest that they serve.

use crate::core::report::xen::Domain;
use crate::core::storage::DiskView;
use crate::host::observe::inspect::HostState;
use crate::system::Look;

/// The name that `init-xenstore-domain` gives the domain in which xenstored may run.
const XENSTORE: &str = "Xenstore";

impl HostState {
    /// Whether the domain is neither Dom0 nor a service domain.
    pub(crate) fn is_guest(&self, system: &dyn Look, domain: &Domain) -> bool {
        domain.id != 0 && !self.is_service_domain(system, domain)
    }

    /// A domU of ours never is one, whatever it is called: it could run twice, or be left behind on
    /// a host that counts as empty.
    fn is_service_domain(&self, system: &dyn Look, domain: &Domain) -> bool {
        if domain.name.parse().is_ok_and(|domu| self.has_entry(&domu)) {
            return false;
        }
        // `web-dm` runs the device model of the HVM guest `web`, and goes where that goes.
        let served_guest = domain.name.strip_suffix("-dm");
        let is_stub =
            served_guest.is_some_and(|name| self.domains.iter().any(|it| it.name == name));
        let is_driver_domain = || {
            let stored = self.stored_config(system, domain.id);
            stored.is_some_and(|it| it.is_driver_domain)
        };
        let serves = is_stub || domain.name == XENSTORE || is_driver_domain();
        serves && !self.is_on_drbd(system, domain)
    }

    /// Whether the domain has a disk on DRBD, by its config or as it runs.
    pub(crate) fn is_on_drbd(&self, system: &dyn Look, domain: &Domain) -> bool {
        let mut running = self.domains_with_disks(system);
        self.has_config_on_drbd(system, &domain.name)
            || running
                .any(|(it, disks)| it.id == domain.id && disks.iter().any(DiskView::is_on_drbd))
    }

    pub(crate) fn has_config_on_drbd(&self, system: &dyn Look, name: &str) -> bool {
        let mut configs = self.all_configs(system).iter();
        configs.any(|it| it.domu.as_str() == name && it.is_on_drbd())
    }
}
