//! Stores what this host has done about each fence that stands. Without the file, a failover that
//! is not complete is tried again at once.
//!
//! A second file exists while Pacemaker has our resource started here, and a third once this host
//! has joined the cluster.

use crate::core::cluster::unattended::FenceRecord;
use crate::core::stored::status_file::Moment;
use crate::core::words::message::Message;
use crate::msg;
use crate::system::System;
use std::path::Path;

const PATH: &str = "/run/xen-migrate/fences.json";

const WATCHING_MARK: &str = "/run/xen-migrate/watching-hosts";

/// sbd's unit reads it as settings. Its delay lets a fence end, so only a boot needs that.
pub(crate) const JOINED_MARK: &str = "/run/xen-migrate/joined-cluster";

/// A fence ends a boot, so none stands against a host for which this is true.
pub(crate) fn has_joined_since_boot(system: &dyn System) -> bool {
    system.read(Path::new(JOINED_MARK)).is_ok()
}

pub(crate) fn set_joined(system: &dyn System) -> Result<(), Message> {
    let written = system.replace(Path::new(JOINED_MARK), b"SBD_DELAY_START=0\n");
    written.map_err(|why| msg!("{}: {}", JOINED_MARK, why))
}

pub(crate) fn is_watching(system: &dyn System) -> bool {
    system.access(Path::new(WATCHING_MARK)).is_ok()
}

/// The mark of an older release has no time, and counts as old.
pub(crate) fn seconds_of_watching(system: &dyn System) -> u64 {
    let text = system.read(Path::new(WATCHING_MARK)).unwrap_or_default();
    let since = String::from_utf8_lossy(&text).parse().unwrap_or(0);
    Moment::from(system.now()).0.abs_diff(since)
}

pub(crate) fn set_watching(system: &dyn System, is_watching: bool) -> Result<(), Message> {
    let path = Path::new(WATCHING_MARK);
    let changed = if is_watching {
        system.replace(path, Moment::from(system.now()).0.to_string().as_bytes())
    } else {
        system.remove(path)
    };
    changed.map_err(|why| msg!("{}: {}", WATCHING_MARK, why))
}

pub(crate) fn read(system: &dyn System) -> Vec<FenceRecord> {
    let bytes = system.read(Path::new(PATH)).unwrap_or_default();
    serde_json::from_slice(&bytes).unwrap_or_default()
}

pub(crate) fn save(system: &dyn System, records: &[FenceRecord]) -> Result<(), Message> {
    let written = if records.is_empty() {
        system.remove(Path::new(PATH))
    } else {
        system.replace(Path::new(PATH), &serde_json::to_vec(records)?)
    };
    written.map_err(|why| msg!("{}: {}", PATH, why))
}
