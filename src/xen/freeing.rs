//! The end of a domain. It has lost its name and its devices long before Xen has freed the memory
//! of a large guest, and `xl create` does not wait for that.

use crate::core::report::xen::{Domain, Toolstack};
use crate::system::System;
use std::time::Duration;

/// The time allowed for destroying a small domain. libxl detaches the devices one by one, each with
/// a timeout of its own.
pub(crate) const SMALL_DESTROY_LIMIT: Duration = Duration::from_secs(60);

/// The time allowed for freeing a GiB of memory. It is several times what Xen needs.
const FREEING_A_GIB: Duration = Duration::from_secs(5);

/// The time allowed for freeing so much memory.
pub(crate) fn freeing_time(memory_mib: u64) -> Duration {
    FREEING_A_GIB * u32::try_from(memory_mib / 1024).unwrap_or(u32::MAX)
}

/// Waits while Xen frees the memory of a domain for which `should_wait_for` holds.
///
/// A domain can linger until the next boot, so this gives up after a time that grows with the
/// memory. It also gives up if the domains cannot be listed. Neither is an error: the guest has
/// ended, and a start that lacks the memory fails by itself. Returns the domains that have outlasted
/// the time.
pub(crate) fn wait_until_freed(
    system: &dyn System,
    toolstack: Toolstack,
    should_wait_for: impl Fn(&Domain) -> bool,
) -> Vec<Domain> {
    let mut until = None;
    while let Ok(mut domains) = super::domains(system, toolstack) {
        domains.retain(|domain| domain.is_being_freed() && should_wait_for(domain));
        let memory_mib = domains.iter().map(|domain| domain.memory).sum();
        let limit = SMALL_DESTROY_LIMIT + freeing_time(memory_mib);
        if domains.is_empty() || system.clock() >= *until.get_or_insert(system.clock() + limit) {
            return domains;
        }
        // The daemon may be the one that waits.
        system.notify_service_manager("WATCHDOG=1");
        system.sleep_uninterrupted(Duration::from_secs(1));
    }
    Vec::new()
}
