//! Xen's own *service domains*, which are no guests: the xenstore domain, stub domains and driver
//! domains. They belong to their host, or to the guest that they serve.

use crate::core::inventory::Inventory;
use crate::core::report::xen::Domain;

/// The name that `init-xenstore-domain` gives the domain in which xenstored may run.
const XENSTORE: &str = "Xenstore";

/// What a host knows of a domain beyond its name. Each fact is asked for only if it matters.
pub(crate) trait ServiceFacts {
    fn domains(&self) -> &[Domain];
    /// The table or the state file has a domU of this name.
    fn has_entry(&self, name: &str) -> bool;
    /// A config of this name, or the domain itself, has a disk on DRBD.
    fn is_on_drbd(&self, domain: &Domain) -> bool;
    /// The domain was created with `driver_domain = 1`.
    fn is_driver_domain(&self, domain: &Domain) -> bool;
}

/// Whether this is a service domain. A domU of ours never is, whatever it is called: it could run
/// twice, or be left behind on a host that counts as empty.
pub(crate) fn is_service_domain(domain: &Domain, host: &impl ServiceFacts) -> bool {
    if host.has_entry(&domain.name) {
        return false;
    }
    // `web-dm` runs the device model of the HVM guest `web`, and goes where that goes.
    let served_guest = domain.name.strip_suffix("-dm");
    let is_stub = served_guest.is_some_and(|name| host.domains().iter().any(|it| it.name == name));
    let serves = is_stub || domain.name == XENSTORE || host.is_driver_domain(domain);
    serves && !host.is_on_drbd(domain)
}

impl ServiceFacts for Inventory {
    fn domains(&self) -> &[Domain] {
        &self.domains
    }

    fn has_entry(&self, name: &str) -> bool {
        self.table_entries.iter().any(|it| it.domu.as_str() == name)
            || self.state_entries.iter().any(|it| it.domu.as_str() == name)
    }

    fn is_on_drbd(&self, domain: &Domain) -> bool {
        let mut configs = self.configs.iter();
        configs.any(|it| it.domu.as_str() == domain.name && it.is_on_drbd())
    }

    /// An inventory does not tell.
    fn is_driver_domain(&self, _: &Domain) -> bool {
        false
    }
}
