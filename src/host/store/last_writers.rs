//! Stores which other host has last written to each resource, also after it has let go. If the
//! replicas differ, that host has the one which the guest knows.
//!
//! It is a cache: without it, no replica is preferred.

use crate::core::last_primary::LastWriters;
use crate::host::store::last_primaries::{read_cache, update_cache};
use crate::system::System;

const PATH: &str = "/var/lib/xen-migrate/last-writers.json";

pub(crate) fn read(system: &dyn System) -> LastWriters {
    read_cache(system, PATH)
}

pub(crate) fn update(system: &dyn System, change: impl FnOnce(&mut LastWriters)) {
    update_cache(system, PATH, change);
}
