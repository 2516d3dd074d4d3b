//! Makes the [`HostResolver`] of this host.

use crate::core::report::names::HostResolver;
use crate::host::observe::hostname;
use crate::host::store::migrate_tab;
use crate::system::System;
use std::sync::Arc;

/// The resolver by this host's name and its table. A command that needs either reports by itself
/// that it cannot be read.
pub(crate) fn read(system: &dyn System) -> Arc<HostResolver> {
    let Ok(us) = hostname::host(system) else {
        return Arc::default();
    };
    let without_table = HostResolver::new(&us, []);
    // A host with a short name drops every domain, whatever its table has.
    if us.label_and_domain().1.is_none() {
        return without_table;
    }
    // The table refuses a host that is twice in one entry, so it is read with the domains kept apart.
    let _names = without_table.put_in_force();
    let table = migrate_tab::read(system).unwrap_or_default();
    HostResolver::new(&us, table.entries.iter().flat_map(|it| &it.hosts))
}
