//! Xen's own *service domains*, which are no guests: the xenstore domain, stub domains and driver
//! domains. They belong to their host, or to the guest that they serve.

use crate::core::host_facts::contact::Ability;
use crate::core::inventory::Inventory;
use crate::core::words::xen::Domain;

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

impl Inventory {
    /// Releases up to 0.7 send their service domains along. A later one knows better which they are.
    pub(crate) fn without_service_domains(mut self) -> Inventory {
        if self.release().supports(Ability::OmitsServiceDomains) {
            return self;
        }
        let mut guests = self.domains.clone();
        guests.retain(|domain| !is_service_domain(domain, &self));
        self.domains = guests;
        self
    }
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
        configs.any(|it| it.domu.as_str() == domain.name && it.all_resources().next().is_some())
    }

    /// An inventory does not tell.
    fn is_driver_domain(&self, _: &Domain) -> bool {
        false
    }
}

#[cfg(test)]
mod tests {
    use crate::core::fleet::testing::TestHosts;
    use crate::core::snapshot::DomainNameKind;

    #[test]
    fn those_of_a_released_peer_are_dropped() {
        let names = ["web", "web-dm", "Xenstore", "mail-dm"];
        let mut hosts = TestHosts::pair();
        for (at, name) in names.into_iter().enumerate() {
            hosts = hosts.domain("beta", DomainNameKind::Plain, "-b----");
            hosts.on("beta").domains[at].name = name.to_string();
        }
        hosts.on("beta").version = "0.7.0".to_string();
        let left = hosts.on("beta").clone().without_service_domains().domains;
        let left: Vec<&str> = left.iter().map(|domain| domain.name.as_str()).collect();
        assert_eq!(left, ["web", "mail-dm"]);
    }
}
