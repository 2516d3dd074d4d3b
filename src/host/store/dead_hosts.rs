//! Stores the declarations of this host: the hosts that an operator has named as dead in a
//! failover. A start on the disks that a declaration covers does not wait for such a host, until it
//! shows a sign of life.

use crate::core::report::message::Message;
use crate::core::report::names::{HostName, add_missing};
use crate::core::stored::dead_host::DeadHost;
use crate::host::store::record;
use crate::host::store::record::HostRecord;
use crate::system::{Look, System};
use std::time::Duration;

/// Reads the declarations. If the record cannot be read, no host counts as dead.
pub(crate) fn read(system: &dyn Look) -> Vec<DeadHost> {
    record::known(system).dead_hosts.clone()
}

pub(crate) fn is_declared(system: &dyn System, host: &HostName) -> bool {
    read(system).iter().any(|dead| dead.host == *host)
}

/// Saves a declaration. If there is one about that host already, its time and reason stay on
/// record, and the result covers the disks and domUs of both.
pub(crate) fn add(system: &dyn System, new: DeadHost, is_in_cluster: bool) -> Result<(), Message> {
    let add = |record: &mut HostRecord| {
        let Some(known) = record.dead_hosts.iter_mut().find(|it| it.host == new.host) else {
            return record.dead_hosts.push(new.clone());
        };
        // The workers of a failover come first, and may not know who has typed it.
        if known.reason == new.reason {
            known.declared_by = new.declared_by.clone();
        }
        known.overruled_record = known.overruled_record.max(new.overruled_record);
        known.disks.extend(new.disks.clone());
        add_missing(&mut known.domus, new.domus.clone());
    };
    // The entries also tell which domUs have run since a death, and a cluster would start those
    // again.
    if is_in_cluster {
        record::remember(system, add)
    } else {
        record::update(system, add)
    }
}

/// Ends the declaration about a host, and returns whether there was one. `why` is for the log.
pub(crate) fn remove(system: &dyn System, host: &HostName, why: &str) -> Result<bool, Message> {
    remove_within(system, record::LOCK_WAIT, host, why)
}

/// Like [`remove`], with another wait for the record's lock.
pub(crate) fn remove_within(
    system: &dyn System,
    lock_wait: Duration,
    host: &HostName,
    why: &str,
) -> Result<bool, Message> {
    if !is_declared(system, host) {
        return Ok(false);
    }
    record::remember_within(system, lock_wait, |record| {
        record.dead_hosts.retain(|dead| dead.host != *host)
    })?;
    system.log(&format!("{host} no longer counts as dead: {why}"));
    Ok(true)
}
