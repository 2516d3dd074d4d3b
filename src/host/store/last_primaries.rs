//! Stores which other host has last used each resource.
//!
//! It is a cache: if the file is lost or damaged, the next look at DRBD fills it again.

use crate::core::last_primary::LastPrimaries;
use crate::system::System;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::path::Path;

const PATH: &str = "/var/lib/xen-migrate/last-primaries.json";

pub(crate) fn read(system: &dyn System) -> LastPrimaries {
    read_cache(system, PATH)
}

pub(crate) fn update(system: &dyn System, change: impl FnOnce(&mut LastPrimaries)) {
    update_cache(system, PATH, change);
}

pub(super) fn read_cache<T: DeserializeOwned + Default>(system: &dyn System, path: &str) -> T {
    let bytes = system.read(Path::new(path)).unwrap_or_default();
    serde_json::from_slice(&bytes).unwrap_or_default()
}

/// Changes the records. A failure to save them is ignored.
///
/// There is no lock: of two simultaneous changes one may be lost, and the next look makes it again.
pub(super) fn update_cache<T>(system: &dyn System, path: &str, change: impl FnOnce(&mut T))
where
    T: Serialize + DeserializeOwned + Default + Clone + PartialEq,
{
    let before: T = read_cache(system, path);
    let mut records = before.clone();
    change(&mut records);
    if records != before
        && let Ok(text) = serde_json::to_vec(&records)
    {
        let _ = system.replace(Path::new(path), &text);
    }
}
