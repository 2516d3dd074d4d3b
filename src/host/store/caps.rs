//! Stores the record of a CPU cap with which a migration slows a domU. The record is written before
//! the cap is set, so that the domU's own cap can be restored whatever happens. It is in `/run`,
//! because a reboot of the host ends the domain and its cap too.

use crate::core::pause::cap::CapRecord;
use crate::core::report::names::DomuName;
use crate::host::store::json_file::JsonFile;
use crate::system::Look;
use crate::xen::scheduler;

pub(super) const FOLDER: &str = "/run/xen-migrate";

/// Its writers hold the domU's lock.
pub(crate) fn record(domu: &DomuName) -> JsonFile<CapRecord> {
    JsonFile::at(format!("{FOLDER}/{domu}.cap"))
}

/// Whether the domain `id` still has a cap that a migration has set. If there is a record and the
/// scheduler cannot be asked, it counts as having one.
pub(crate) fn is_set(system: &dyn Look, domu: &DomuName, id: u32) -> bool {
    let Some(record) = record(domu).known(system) else {
        return false;
    };
    match scheduler::scheduler_and_cap(system, id) {
        Ok(found) => found.is_some_and(|(_, cap)| record.is_leftover_cap(id, cap)),
        Err(_) => true,
    }
}
