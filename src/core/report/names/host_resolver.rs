//! Decides which host a name means.
//!
//! Case never counts, and an address means only itself. The question is whether `xen.one.org` is the
//! host that `xen` means, which depends on how the fleet names its hosts:
//!
//! * If this host has a short name, as Debian gives it, so have the others. A domain then only tells
//!   ssh the way, and is dropped.
//! * If it has a full name, two hosts may differ only in their domains. A short name then means the
//!   one host of that label that this host or its table names. If they name several, it means none
//!   of them. If they name none, it means the host in this host's own domain.
//!
//! Most names are read by serde, from the files and the answers of other hosts, and serde takes no
//! argument. So each command puts one resolver in force before it reads any name, as it has one time
//! zone, and keeps it to its end.

use super::host_name::{HostName, label_and_domain};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

thread_local! {
    /// It belongs to a thread, because the tests run many hosts in one process.
    static IN_FORCE: RefCell<Arc<HostResolver>> = RefCell::default();
}

/// The default is that of a host with a short name.
#[derive(Debug, Default)]
pub(crate) struct HostResolver {
    /// `None` if this host has a short name.
    own_domain: Option<String>,
    /// For each label of a known host, the domains with which it is written.
    domains: BTreeMap<String, BTreeSet<String>>,
}

/// Brings the resolver before back when it is dropped.
#[must_use]
pub(crate) struct ResolverInForce {
    before: Arc<HostResolver>,
}

impl HostResolver {
    /// The resolver of the host `us`, whose table names the `others`.
    pub(crate) fn new<'a>(
        us: &'a HostName,
        others: impl IntoIterator<Item = &'a HostName>,
    ) -> Arc<HostResolver> {
        let mut resolver = HostResolver {
            own_domain: us.label_and_domain().1.map(str::to_ascii_lowercase),
            domains: BTreeMap::new(),
        };
        for host in others.into_iter().chain([us]) {
            let (label, domain) = host.label_and_domain();
            let domains = resolver.domains.entry(label.to_ascii_lowercase());
            domains
                .or_default()
                .extend(domain.map(str::to_ascii_lowercase));
        }
        Arc::new(resolver)
    }

    pub(crate) fn in_force() -> Arc<HostResolver> {
        IN_FORCE.with_borrow(Arc::clone)
    }

    /// Resolves the names that this thread reads from now on.
    pub(crate) fn put_in_force(self: &Arc<Self>) -> ResolverInForce {
        ResolverInForce {
            before: IN_FORCE.replace(Arc::clone(self)),
        }
    }

    /// The same text for all names of one host: its short name if that means it, or else its full one.
    pub(super) fn resolve(&self, name: &str) -> String {
        let mut name = name.to_ascii_lowercase();
        if let (label, Some(domain)) = label_and_domain(&name)
            && self.does_short_name_mean(label, domain)
        {
            name.truncate(label.len());
        }
        name
    }

    /// Whether `label` alone means the host of that label in `domain`.
    fn does_short_name_mean(&self, label: &str, domain: &str) -> bool {
        let Some(own_domain) = &self.own_domain else {
            return true;
        };
        match self.domains.get(label) {
            Some(known) => known.iter().all(|it| it == domain),
            None => domain == own_domain,
        }
    }
}

impl Drop for ResolverInForce {
    fn drop(&mut self) {
        IN_FORCE.set(Arc::clone(&self.before));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn host(name: &str) -> HostName {
        name.parse().unwrap()
    }

    fn on(us: &str, table: &[&str]) -> ResolverInForce {
        let table = Vec::from_iter(table.iter().map(|it| host(it)));
        HostResolver::new(&host(us), &table).put_in_force()
    }

    #[test]
    fn a_short_name_and_its_full_name_are_one_host() {
        for us in ["beta", "beta.example.org"] {
            let _names = on(us, &[]);
            assert_eq!(host("alpha"), host("alpha.example.org"));
            assert_eq!(host("Alpha"), host("alpha"));
            assert_ne!(host("10.0.0.1"), host("10.0.0.2"));
            assert_ne!(host("10"), host("10.0.0.2"));
        }
    }

    #[test]
    fn a_short_name_that_fits_two_hosts_means_neither() {
        let _names = on("xen.one", &["XEN.two"]);
        assert_ne!(host("xen.one"), host("xen.two"));
        assert_ne!(host("xen"), host("xen.one"));
        assert_ne!(host("xen"), host("xen.two"));
        assert_eq!(host("xen.Two"), host("xen.two"));
    }

    #[test]
    fn the_table_tells_which_host_of_another_domain_is_meant() {
        let _names = on("alpha.one", &["beta", "gamma.two"]);
        assert_eq!(host("beta"), host("beta.two"));
        assert_eq!(host("gamma"), host("gamma.two"));
        assert_ne!(host("gamma"), host("gamma.one"));
        assert_ne!(host("delta.one"), host("delta.two"));
    }

    #[test]
    fn a_set_finds_a_host_under_each_of_its_names() {
        let names = ["alpha-2", "alpha.example.org", "Beta", "a.one", "a.two"];
        let _names = on("a.one", &names);
        let hosts = BTreeSet::from(names.map(host));
        assert_eq!(hosts.len(), names.len());
        for name in ["ALPHA", "alpha-2.example.org", "beta.lan", "a.Two"] {
            assert!(hosts.contains(&host(name)), "{name}");
        }
        assert!(!hosts.contains(&host("alpha.elsewhere.org")));
    }

    #[test]
    fn a_name_keeps_its_spelling() {
        let name = host("Alpha.example.org");
        assert_eq!(name.to_string(), "Alpha.example.org");
        assert_eq!(serde_json::to_value(name).unwrap(), "Alpha.example.org");
    }

    #[test]
    fn a_resolver_ends_with_its_command() {
        drop(on("xen.one", &["xen.two"]));
        assert_eq!(host("xen"), host("xen.one"));
    }
}
