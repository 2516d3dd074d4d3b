//! Stores what this host remembers of the fleet.
//!
//! It is a cache: if the file is lost or damaged, the next list or `status --fleet` fills it again.

use std::path::Path;

use crate::core::stored::remembered_fleet::RememberedFleet;
use crate::core::words::names::HostName;
use crate::host::store::cache;
use crate::system::System;

const PATH: &str = "/var/lib/xen-migrate/fleet.json";

pub(crate) fn read(system: &dyn System) -> RememberedFleet {
    cache::read(system, PATH)
}

/// Changes the records, and returns them. A failure to save them is ignored.
///
/// There is no lock: of two simultaneous changes one may be lost, and the next sync makes it again.
pub(crate) fn update(
    system: &dyn System,
    us: &HostName,
    change: impl FnOnce(&mut RememberedFleet),
) -> RememberedFleet {
    let before = read(system);
    let mut fleet = before.clone();
    change(&mut fleet);
    fleet.forget_retired_hosts(us);
    if fleet != before
        && let Ok(text) = serde_json::to_vec(&fleet)
    {
        let _ = system.replace(Path::new(PATH), &text);
    }
    fleet
}
