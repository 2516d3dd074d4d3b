//! Gives a command its [`HostResolver`].

use crate::core::report::names::{HostResolver, ResolverInForce};
use crate::host::observe::hostname;
use crate::host::store::migrate_tab;
use crate::system::Look;

/// Puts a new resolver in force, in which this host's name and its table decide what a short name
/// means. A file may still have a domain that its host has left, and must not be the first to turn
/// up. A command that needs the name or the table reports by itself that it cannot be read.
pub(crate) fn begin(system: &dyn Look) -> ResolverInForce {
    let resolver = HostResolver::default();
    let in_force = resolver.put_in_force();
    let _ = hostname::host(system);
    let table = migrate_tab::read(system).unwrap_or_default();
    for host in table.entries.iter().flat_map(|entry| &entry.hosts) {
        resolver.settle_short_name_of(host);
    }
    in_force
}
