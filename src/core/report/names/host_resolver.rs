//! Decides which host a name means.
//!
//! * Case never counts, and an address means only itself.
//! * Two full names with different domains are always two hosts.
//! * A short name means the one host whose full name begins with it. If several are known, it means
//!   none of them. If none is known yet, it means the first that turns up.
//!
//! No file lists all hosts: the table, drbd.conf, the record and the answers of the peers each name
//! some. So a resolver learns from each name that it is given, and never changes an answer.
//!
//! Most names are read by serde, which takes no argument. So each command puts one resolver in force
//! before it reads any name, and keeps it to its end. Only names of one resolver may be compared.

use super::host_name::{HostName, label_and_domain};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};

thread_local! {
    /// It belongs to a thread, because the tests run many hosts in one process.
    static IN_FORCE: RefCell<HostResolver> = RefCell::default();
}

/// The same for all names of one host. The label comes first, so all hosts agree on the order.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct ResolvedHost {
    label: String,
    domain: Option<String>,
}

/// A clone shares what the original has learned, and will learn.
#[derive(Clone, Default)]
pub(crate) struct HostResolver {
    labels: Arc<Mutex<BTreeMap<String, KnownLabel>>>,
}

/// The names with one first label that have been read so far.
#[derive(Default)]
struct KnownLabel {
    domains: BTreeSet<String>,
    short_name: Option<ShortName>,
}

/// What a short name was taken for when it was first read.
enum ShortName {
    /// The only full name that was known.
    SameAs(String),
    /// No full name was known. The first one after it, whose domain this is, resolves to it.
    Leads(Option<String>),
    Ambiguous,
}

/// Brings the resolver before back when it is dropped.
#[must_use]
pub(crate) struct ResolverInForce {
    before: HostResolver,
}

impl HostResolver {
    pub(crate) fn in_force() -> HostResolver {
        IN_FORCE.with_borrow(HostResolver::clone)
    }

    /// For a cache of anything with the names of hosts in it.
    pub(crate) fn is_in_force(&self) -> bool {
        IN_FORCE.with_borrow(|it| Arc::ptr_eq(&it.labels, &self.labels))
    }

    /// Resolves the names that this thread reads from now on.
    pub(crate) fn put_in_force(&self) -> ResolverInForce {
        ResolverInForce {
            before: IN_FORCE.replace(self.clone()),
        }
    }

    /// Decides by the names that are known now what the short name of this host means.
    pub(crate) fn settle_short_name_of(&self, host: &HostName) {
        let (label, _) = host.label_and_domain();
        self.resolve(label);
    }

    pub(super) fn resolve(&self, name: &str) -> ResolvedHost {
        let name = name.to_ascii_lowercase();
        let (label, domain) = label_and_domain(&name);
        let mut labels = self.labels.lock().unwrap_or_else(PoisonError::into_inner);
        let known = labels.entry(label.to_string()).or_default();
        ResolvedHost {
            label: label.to_string(),
            domain: match domain {
                Some(domain) => known.resolve_full_name(domain),
                None => known.resolve_short_name(),
            },
        }
    }
}

impl KnownLabel {
    fn resolve_full_name(&mut self, domain: &str) -> Option<String> {
        self.domains.insert(domain.to_string());
        if let Some(ShortName::Leads(first)) = &mut self.short_name
            && first.get_or_insert_with(|| domain.to_string()) == domain
        {
            return None;
        }
        Some(domain.to_string())
    }

    fn resolve_short_name(&mut self) -> Option<String> {
        let meaning = match Vec::from_iter(&self.domains)[..] {
            [] => ShortName::Leads(None),
            [only] => ShortName::SameAs(only.clone()),
            _ => ShortName::Ambiguous,
        };
        match self.short_name.get_or_insert(meaning) {
            ShortName::SameAs(domain) => Some(domain.clone()),
            ShortName::Leads(_) | ShortName::Ambiguous => None,
        }
    }
}

impl Drop for ResolverInForce {
    fn drop(&mut self) {
        IN_FORCE.set(self.before.clone());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::report::names::host;

    /// Runs `check` once for each order in which three of these names can be read first.
    fn in_each_order(names: &[&str], check: impl Fn()) {
        for first in names {
            for second in names {
                for third in names {
                    let _names = HostResolver::default().put_in_force();
                    drop([first, second, third].map(|it| host(it)));
                    check();
                }
            }
        }
    }

    #[test]
    fn a_short_name_and_its_full_name_are_one_host() {
        in_each_order(&["alpha", "Alpha.example.org", "beta.lan"], || {
            assert_eq!(host("alpha"), host("alpha.example.org"));
            assert_eq!(host("Alpha"), host("alpha"));
            assert_ne!(host("10.0.0.1"), host("10.0.0.2"));
            assert_ne!(host("10"), host("10.0.0.2"));
        });
    }

    #[test]
    fn two_domains_are_two_hosts_and_no_short_name_means_both() {
        in_each_order(&["xen", "xen.one", "XEN.two", "xen.three"], || {
            assert_ne!(host("xen.one"), host("xen.two"));
            assert!(host("xen") != host("xen.one") || host("xen") != host("xen.two"));
            assert_eq!(host("xen.Two"), host("xen.two"));
        });
    }

    #[test]
    fn a_short_name_that_fits_two_known_hosts_means_neither() {
        let known = [host("xen.one"), host("xen.two")];
        assert!(!known.contains(&host("xen")));
    }

    #[test]
    fn a_name_keeps_its_meaning() {
        let (one, short) = (host("xen.one"), host("xen"));
        assert_ne!(host("xen.two"), short);
        assert_eq!([host("xen.one"), host("xen")], [short, one]);
    }

    #[test]
    fn all_hosts_agree_on_the_order() {
        in_each_order(&["x.one", "x.two", "x-b", "x-b.two", "y"], || {
            assert!(["x.one", "x.two", "x-b.two", "y.one"].map(host).is_sorted());
        });
    }

    #[test]
    fn a_set_finds_a_host_under_each_of_its_names() {
        let names = ["alpha-2", "alpha.example.org", "Beta", "a.one", "a.two"];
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
        let resolver = HostResolver::default();
        let in_force = resolver.put_in_force();
        assert_ne!(host("xen.one"), host("xen.two"));
        drop(in_force);
        assert!(!resolver.is_in_force());
        assert_eq!(host("xen"), host("xen.two"));
    }
}
