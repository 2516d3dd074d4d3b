//! Lets a start wait for the memory of a domain that has ended.

use crate::core::report::xen::{Domain, Toolstack};
use crate::host::store::autostart_files::PlannedStart;
use crate::host::store::boot_record;
use crate::system::System;
use crate::xen;

/// Whether Xen is still freeing the memory of one of `domains`, and the domU may not fit beside it.
pub(crate) fn must_wait(
    system: &dyn System,
    toolstack: Toolstack,
    domains: &[Domain],
    planned: &PlannedStart,
) -> bool {
    let is_worth_a_wait = |domain: &Domain| {
        domain.is_being_freed() && !boot_record::read(system).stuck_domains.contains(&domain.id)
    };
    if !domains.iter().any(is_worth_a_wait) {
        return false;
    }
    // What Dom0 could give up does not count, because it would not get that back.
    let info = xen::info(system, toolstack);
    let free = info.ok().and_then(|info| info.free_memory_mib);
    let (Some(free), Some(memory)) = (free, planned.config.settings.memory()) else {
        return true;
    };
    // The margin is ample for page tables, video memory and a stub domain.
    free < memory + memory / 8 + 256
}

/// Waits for that memory. Every claim does so if it must. But that can take minutes, so a command
/// for one domU does it before it takes the lock for starts.
pub(crate) fn wait(system: &dyn System, toolstack: Toolstack, is_cancelled: impl Fn() -> bool) {
    let stuck = &boot_record::read(system).stuck_domains;
    let should_wait_for = |domain: &Domain| !stuck.contains(&domain.id) && !is_cancelled();
    let left = xen::wait_until_freed(system, toolstack, should_wait_for);
    // Without the record, the next start only waits again.
    let _ = boot_record::update(system, |record| {
        record.stuck_domains.extend(left.iter().map(|it| it.id));
    });
}
