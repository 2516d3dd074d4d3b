//! Stores which other host has last written to each resource, also after it has let go. If the
//! replicas differ, that host has the one which the guest knows.
//!
//! It is a cache: without it, no replica is preferred.

use crate::core::stored::last_primary::LastWriters;
use crate::host::store::cache;
use crate::system::System;

const PATH: &str = "/var/lib/xen-migrate/last-writers.json";

pub(crate) fn read(system: &dyn System) -> LastWriters {
    cache::read_latest(system, PATH)
}

pub(crate) fn update(system: &dyn System, change: impl FnOnce(&mut LastWriters)) {
    cache::update(system, PATH, change);
}
