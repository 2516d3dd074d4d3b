//! Stores the record of a CPU cap with which a migration slows a domU. The record is written before
//! the cap is set, so that the domU's own cap can be restored whatever happens. It is in `/run`,
//! because a reboot of the host ends the domain and its cap too.

use crate::core::inventory::damage::OwnFile;
use crate::core::pause::cap::CapRecord;
use crate::core::words::names::DomuName;
use crate::host::store::audit::FileAudit;
use crate::system::System;
use crate::xen::scheduler;
use std::io;
use std::path::PathBuf;

const FOLDER: &str = "/run/xen-migrate";

pub(crate) fn path(domu: &DomuName) -> PathBuf {
    PathBuf::from(format!("{FOLDER}/{domu}.cap"))
}

pub(crate) fn read(system: &dyn System, domu: &DomuName) -> io::Result<Option<CapRecord>> {
    match system.read(&path(domu)) {
        Ok(bytes) => Ok(Some(serde_json::from_slice(&bytes)?)),
        Err(why) if why.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(why) => Err(why),
    }
}

/// Whether the domain `id` still has a cap that a migration has set. If there is a record and the
/// scheduler cannot be asked, it counts as having one.
pub(crate) fn is_set(system: &dyn System, domu: &DomuName, id: u32) -> bool {
    let Ok(Some(record)) = read(system, domu) else {
        return false;
    };
    match scheduler::scheduler_and_cap(system, id) {
        Ok(found) => found.is_some_and(|(_, cap)| record.is_leftover_cap(id, cap)),
        Err(_) => true,
    }
}

pub(crate) fn write(system: &dyn System, domu: &DomuName, record: &CapRecord) -> io::Result<()> {
    system.replace(&path(domu), &serde_json::to_vec(record)?)
}

pub(crate) fn remove(system: &dyn System, domu: &DomuName) -> io::Result<()> {
    system.remove(&path(domu))
}

pub(super) fn audit(audit: &mut FileAudit<'_>) {
    audit.check_json_folder::<_, CapRecord>(OwnFile::Cap, FOLDER, ".cap");
}
