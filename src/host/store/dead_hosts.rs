//! Stores the declarations of this host: the hosts that an operator has named as dead in a
//! failover. A start on the disks that a declaration covers does not wait for such a host, until it
//! shows a sign of life.

use crate::core::inventory::damage::OwnFile;
use crate::core::stored::dead_host::DeadHost;
use crate::core::words::message::Message;
use crate::core::words::names::{HostName, unique};
use crate::host::store::record::{Damage, IfFull, Record, Rules};
use crate::system::System;

/// An entry permits a start, so one that has ended must not come back with a reboot.
pub(super) const RECORD: Record<Vec<DeadHost>> = Record::new(
    "/var/lib/xen-migrate/dead-hosts.json",
    Rules {
        lock: Some("dead-hosts"),
        if_full: IfFull::SpareFileOnly,
        audit: Some(OwnFile::DeadHosts),
        damage: Damage::CountsAsAbsent,
    },
);

/// Reads the declarations. If the file cannot be read, no host counts as dead.
pub(crate) fn read(system: &dyn System) -> Vec<DeadHost> {
    RECORD.known_entries(system)
}

/// Saves a declaration. If there is one about that host already, its time and reason stay on
/// record, and the result covers the disks and domUs of both.
pub(crate) fn add(system: &dyn System, new: DeadHost, is_in_cluster: bool) -> Result<(), Message> {
    let add = |declarations: &mut Vec<DeadHost>| match declarations
        .iter_mut()
        .find(|known| known.host.same_host(&new.host))
    {
        Some(known) => {
            // The workers of a failover come first, and may not know who has typed it.
            if known.reason == new.reason {
                known.declared_by = new.declared_by;
            }
            known.overruled_record = known.overruled_record.max(new.overruled_record);
            known.disks.extend(new.disks);
            known.domus = unique([&known.domus[..], &new.domus].concat());
        }
        None => declarations.push(new),
    };
    // The entries also tell which domUs have run since a death, and a cluster would start those
    // again. The older entries still hold, so their file stays.
    let if_full = if is_in_cluster {
        IfFull::SpareFile
    } else {
        IfFull::KeepOld
    };
    RECORD.update_with(system, if_full, add)
}

/// Ends the declaration about a host, and returns whether there was one. `why` is for the log.
pub(crate) fn remove(system: &dyn System, host: &HostName, why: &str) -> Result<bool, Message> {
    if !read(system).iter().any(|dead| dead.host.same_host(host)) {
        return Ok(false);
    }
    RECORD.update(system, |all| all.retain(|dead| !dead.host.same_host(host)))?;
    system.log(&format!("{host} no longer counts as dead: {why}"));
    Ok(true)
}
