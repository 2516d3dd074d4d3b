//! Stores what this host remembers of the fleet.

use crate::core::login::{AUTHORIZED_KEYS, key_lines};
use crate::core::report::names::HostName;
use crate::core::stored::remembered_fleet::RememberedFleet;
use crate::host::store::record;
use crate::system::System;
use std::path::Path;

pub(crate) fn read(system: &dyn System) -> RememberedFleet {
    record::known(system).fleet.clone()
}

/// The hosts that `setup ALL` has joined with this one, by their keys.
pub(crate) fn members(system: &dyn System) -> Vec<HostName> {
    let path = system.resolve(Path::new(AUTHORIZED_KEYS));
    let file = path.and_then(|path| system.read_text(&path));
    key_lines::fleet_members(&file.unwrap_or_default())
}

/// Changes the records, and returns them. A failure to save them is ignored.
pub(crate) fn update(
    system: &dyn System,
    us: &HostName,
    change: impl Fn(&mut RememberedFleet),
) -> RememberedFleet {
    let mut after = RememberedFleet::default();
    let _ = record::remember(system, |record| {
        change(&mut record.fleet);
        record.fleet.record_members(us, members(system));
        record.fleet.forget_retired_hosts(us);
        after.clone_from(&record.fleet);
    });
    after
}
