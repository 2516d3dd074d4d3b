//! Stores what this host remembers of the fleet.
//!
//! It is a cache: if the file is lost or damaged, the next list or `status --fleet` fills it again.

use crate::core::stored::remembered_fleet::RememberedFleet;
use crate::core::words::names::HostName;
use crate::host::store::record::{Damage, IfFull, Record, Rules};
use crate::system::System;

const RECORD: Record<RememberedFleet> = Record::new(
    "/var/lib/xen-migrate/fleet.json",
    Rules {
        lock: None,
        if_full: IfFull::SpareFile,
        audit: None,
        damage: Damage::CountsAsAbsent,
    },
);

pub(crate) fn read(system: &dyn System) -> RememberedFleet {
    RECORD.known_entries(system)
}

/// Changes the records, and returns them. A failure to save them is ignored.
///
/// There is no lock: of two simultaneous changes one may be lost, and the next sync makes it again.
pub(crate) fn update(
    system: &dyn System,
    us: &HostName,
    change: impl FnOnce(&mut RememberedFleet),
) -> RememberedFleet {
    let mut after = RememberedFleet::default();
    let _ = RECORD.update(system, |fleet| {
        change(fleet);
        fleet.forget_retired_hosts(us);
        after = fleet.clone();
    });
    after
}
