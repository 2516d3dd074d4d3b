//! Stores the unfinished jobs of `xen-migrate disk`, each in a file. Only that verb knows all of
//! their contents.

use super::audit::FileAudit;
use super::cache;
use crate::core::inventory::UnfinishedDisk;
use crate::core::inventory::damage::OwnFile;
use crate::core::words::message::Message;
use crate::msg;
use crate::system::System;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::path::Path;

const FOLDER: &str = "/var/lib/xen-migrate/disk-jobs";
const CANCELLED: &str = "/var/lib/xen-migrate/cancelled-disk-jobs.json";

/// One `disk cancel ALL` may end a job for each disk of a host.
const MOST_CANCELLED: usize = 500;

pub(crate) fn path(name: &str) -> String {
    format!("{FOLDER}/{name}.json")
}

/// A damaged file is left out, and `status` reports it.
pub(crate) fn read_all<T: DeserializeOwned>(system: &dyn System) -> Vec<T> {
    let files = system.list(Path::new(FOLDER)).unwrap_or_default();
    let names = files.iter().filter_map(|file| file.strip_suffix(".json"));
    names.filter_map(|name| read(system, name)).collect()
}

pub(crate) fn read<T: DeserializeOwned>(system: &dyn System, name: &str) -> Option<T> {
    serde_json::from_slice(&system.read(Path::new(&path(name))).ok()?).ok()
}

pub(crate) fn save(system: &dyn System, name: &str, job: &impl Serialize) -> Result<(), Message> {
    let saved = system.replace(Path::new(&path(name)), &serde_json::to_vec(job)?);
    saved.map_err(|why| msg!("{}: {}", path(name), why))
}

pub(crate) fn remove(system: &dyn System, name: &str) -> Result<(), Message> {
    let removed = system.remove(Path::new(&path(name)));
    removed.map_err(|why| msg!("{}: {}", path(name), why))
}

pub(crate) fn cancelled(system: &dyn System) -> Vec<u32> {
    cache::read_latest(system, CANCELLED)
}

pub(crate) fn note_cancelled(system: &dyn System, id: u32) {
    cache::update(system, CANCELLED, |all: &mut Vec<u32>| {
        all.insert(0, id);
        all.truncate(MOST_CANCELLED);
    });
}

pub(super) fn audit(audit: &mut FileAudit<'_>) {
    audit.check_json_folder::<String, UnfinishedDisk>(|_| OwnFile::DiskJob, FOLDER, ".json");
}
