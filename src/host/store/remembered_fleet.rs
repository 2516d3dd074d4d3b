//! Stores what this host remembers of the fleet.
//!
//! The other hosts have the same records, so the next list or `status --fleet` fills a lost file
//! again. Until then a damaged one stays, as the sign that they have to be asked.

use crate::core::login::{AUTHORIZED_KEYS, key_lines};
use crate::core::stored::remembered_fleet::RememberedFleet;
use crate::core::words::names::HostName;
use crate::host::store::record::{Damage, IfFull, Record, Rules};
use crate::system::System;
use std::path::Path;

const RECORD: Record<RememberedFleet> = Record::new(
    "/var/lib/xen-migrate/fleet.json",
    Rules {
        lock: None,
        if_full: IfFull::KeepTwice,
        audit: None,
        damage: Damage::CountsAsAbsent,
    },
);

pub(crate) fn read(system: &dyn System) -> RememberedFleet {
    RECORD.known_entries(system)
}

/// Whether the file is damaged, and has no duplicate.
pub(crate) fn is_damaged(system: &dyn System) -> bool {
    RECORD.read(system).is_err() && RECORD.known(system).is_none()
}

/// The hosts that `setup ALL` has joined with this one, by their keys.
pub(crate) fn members(system: &dyn System) -> Vec<HostName> {
    let path = system.resolve(Path::new(AUTHORIZED_KEYS));
    let file = path.and_then(|path| system.read_text(&path));
    key_lines::fleet_members(&file.unwrap_or_default())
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
        fleet.note_members(us, members(system));
        fleet.forget_retired_hosts(us);
        after = fleet.clone();
        if fleet.knows_only(us) && is_damaged(system) {
            *fleet = RememberedFleet::default();
        }
    });
    after
}
