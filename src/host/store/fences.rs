//! Stores what this host has done about each fence that stands. Without the file, a failover that
//! is not complete is tried again at once.
//!
//! A second file exists while Pacemaker has our resource started here, and a third once this host
//! has joined the cluster.

use crate::core::cluster::failed_fence::FailedFence;
use crate::core::cluster::unattended::{FENCES_FILE, FenceRecord};
use crate::core::report::message::Message;
use crate::core::report::names::HostName;
use crate::core::stored::state_file::Moment;
use crate::host::act::services::write;
use crate::host::store::json_file::JsonFile;
use crate::system::{Look, System};
use std::path::Path;

const RECORD: JsonFile<Vec<FenceRecord>> = JsonFile::new(FENCES_FILE);

/// Since when. The mark of an older release is empty, and counts as old.
const WATCHING_MARK: JsonFile<u64> = JsonFile::new("/run/xen-migrate/watching-hosts");

/// sbd's unit reads it as settings. Its delay lets a fence end, so only a boot needs that.
pub(crate) const JOINED_MARK: &str = "/run/xen-migrate/joined-cluster";

/// A fence ends a boot, so none stands against a host for which this is true.
pub(crate) fn has_joined_since_boot(system: &dyn System) -> bool {
    system.read(Path::new(JOINED_MARK)).is_ok()
}

pub(crate) fn set_joined(system: &dyn System) -> Result<(), Message> {
    write(system, JOINED_MARK, b"SBD_DELAY_START=0\n")
}

pub(crate) fn is_watching(system: &dyn System) -> bool {
    !matches!(WATCHING_MARK.read(system), Ok(None))
}

pub(crate) fn seconds_of_watching(system: &dyn System) -> u64 {
    let since = WATCHING_MARK.known(system).unwrap_or(0);
    Moment::from(system.now()).0.abs_diff(since)
}

pub(crate) fn set_watching(system: &dyn System, is_watching: bool) -> Result<(), Message> {
    if is_watching {
        WATCHING_MARK.save(system, &Moment::from(system.now()).0)
    } else {
        WATCHING_MARK.remove(system)
    }
}

pub(crate) fn read(system: &dyn Look) -> Vec<FenceRecord> {
    RECORD.known(system).unwrap_or_default()
}

pub(crate) fn save(system: &dyn System, records: &[FenceRecord]) -> Result<(), Message> {
    if !records.is_empty() {
        RECORD.save_if_changed(system, &records.to_vec())
    } else if read(system).is_empty() {
        Ok(())
    } else {
        RECORD.remove(system)
    }
}

/// Why this host's last attempt to fence another has failed. Each has a file of its own, because
/// the agents for two hosts can run at once.
pub(crate) fn failed_fence(host: &HostName) -> JsonFile<FailedFence> {
    JsonFile::at(format!("/run/xen-migrate/failed-fence-{host}.json"))
}
