//! Stores which other host has last used each resource.
//!
//! It is a cache: if the file is lost or damaged, the next look at DRBD fills it again.

use crate::core::stored::last_primary::LastPrimaries;
use crate::host::store::cache;
use crate::system::System;

const PATH: &str = "/var/lib/xen-migrate/last-primaries.json";

pub(crate) fn read(system: &dyn System) -> LastPrimaries {
    cache::read_latest(system, PATH)
}

pub(crate) fn update(system: &dyn System, change: impl FnOnce(&mut LastPrimaries)) {
    cache::update(system, PATH, change);
}
