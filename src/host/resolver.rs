//! Gives a command its [`HostResolver`].

use crate::core::report::names::{HostResolver, ResolverInForce};
use crate::host::observe::hostname;
use crate::host::store::{domu_lists, migrate_tab};
use crate::system::Look;

/// Puts a new resolver in force, and lets it see the hosts that are known here without any program.
/// So a short name on the command line that fits two of them means neither, instead of the first to
/// turn up. A command that needs one of these files reports by itself that it cannot be read.
pub(crate) fn begin(system: &dyn Look) -> ResolverInForce {
    let in_force = HostResolver::default().put_in_force();
    let _ = hostname::host(system);
    let _ = domu_lists::senders(system);
    let _ = migrate_tab::read(system);
    in_force
}
