//! Stores the notes about bitmap UUIDs that a resync has rewritten, one for each resource and peer.
//!
//! The bitmap UUID that DRBD keeps for a dead peer proves that the peer has stayed away. A resync
//! between the surviving hosts can replace that UUID. The note says which earlier UUID the new one
//! stands for, so that the proof still holds. See [`crate::core::stored::absence`].

use crate::core::inventory::damage::OwnFile;
use crate::core::stored::absence::RewrittenUuids;
use crate::core::words::message::Message;
use crate::core::words::names::{HostName, ResourceName};
use crate::host::store::audit::FileAudit;
use crate::host::store::brief_lock::brief_lock;
use crate::msg;
use crate::system::System;
use std::path::Path;
use std::time::Duration;

const PATH: &str = "/var/lib/xen-migrate/rewritten-uuids.json";

/// The note for this resource and the absent peer `host`.
pub(crate) fn find(
    system: &dyn System,
    resource: &ResourceName,
    host: &HostName,
) -> Option<RewrittenUuids> {
    let mut all = read(system).into_iter();
    all.find(|noted| noted.resource == *resource && noted.host.same_host(host))
}

/// Replaces what was noted for that resource and peer. An error is only logged: without the note, a
/// start is refused.
pub(crate) fn save(system: &dyn System, new: RewrittenUuids) {
    if let Err(why) = replace(system, new) {
        system.log(&why.english());
    }
}

fn replace(system: &dyn System, new: RewrittenUuids) -> Result<(), Message> {
    let limit = Duration::from_secs(10);
    // This file has no lock of its own, and shares that of the dead hosts.
    let _lock = brief_lock(system, "dead-hosts", "writing dead hosts", limit)?;
    let mut all = read(system);
    all.retain(|old| old.resource != new.resource || !old.host.same_host(&new.host));
    all.push(new);
    system
        .replace(Path::new(PATH), &serde_json::to_vec(&all)?)
        .map_err(|why| msg!("{}: {}", PATH, why))
}

/// Reads the notes. A file that cannot be read proves nothing, and is written anew from what the
/// other hosts know.
fn read(system: &dyn System) -> Vec<RewrittenUuids> {
    let bytes = system.read(Path::new(PATH)).unwrap_or_default();
    serde_json::from_slice(&bytes).unwrap_or_default()
}

pub(super) fn audit(audit: &mut FileAudit<'_>) {
    audit.check_json::<Vec<RewrittenUuids>>(OwnFile::RewrittenUuids, PATH);
}
