//! Stores the unfinished jobs of `xen-migrate disk`, each in a file. Only that verb knows all of
//! their contents.

use crate::core::inventory::UnfinishedDisk;
use crate::core::inventory::damage::OwnFile;
use crate::core::storage::lvm::VolumeName;
use crate::core::words::message::Message;
use crate::core::words::names::HostName;
use crate::host::store::record::{Damage, IfFull, Record, Rules, owners};
use crate::system::System;
use serde::de::DeserializeOwned;
use std::path::Path;

pub(super) const FOLDER: &str = "/var/lib/xen-migrate/disk-jobs";

/// The ids of the jobs that must not be resumed from a host that has missed their end.
pub(crate) const CANCELLED: Record<Vec<u32>> = Record::new(
    "/var/lib/xen-migrate/cancelled-disk-jobs.json",
    Rules {
        lock: None,
        if_full: IfFull::KeepTwice,
        audit: Some(OwnFile::CancelledDiskJobs),
        damage: Damage::Forbids,
    },
);

/// One `disk cancel ALL` may end a job for each disk of a host.
const MOST_CANCELLED: usize = 500;

/// The other hosts of a job have it too. Its writers hold the lock of the steps.
pub(crate) fn record<T>(name: &str) -> Record<T> {
    let rules = Rules {
        lock: None,
        if_full: IfFull::KeepOld,
        audit: Some(OwnFile::DiskJob),
        damage: Damage::Forbids,
    };
    Record::at(format!("{FOLDER}/{name}.json"), rules)
}

pub(crate) fn names(system: &dyn System) -> Vec<String> {
    owners(system, FOLDER, ".json")
}

/// A damaged file is left out, and `status` reports it.
pub(crate) fn read_all<T: DeserializeOwned>(system: &dyn System) -> Vec<T> {
    names(system)
        .iter()
        .filter_map(|name| record(name).known(system))
        .collect()
}

/// The jobs for an inventory. A move renames the volumes of its old host on the way.
pub(crate) fn with_old_volumes(system: &dyn System, us: &HostName) -> Vec<UnfinishedDisk> {
    let mut jobs: Vec<UnfinishedDisk> = read_all(system);
    for job in &mut jobs {
        let own = job
            .leaving_site()
            .filter(|it| it.host.same_host(us))
            .cloned();
        for volume in own.into_iter().flat_map(|it| it.volumes) {
            let renamed = VolumeName::of_path(&volume.disk).map(|it| it.left_behind(job.id).path());
            let mut paths = renamed.into_iter().chain([volume.disk]);
            job.old_volumes
                .extend(paths.find(|it| system.resolve(Path::new(it)).is_ok()));
        }
    }
    jobs
}

/// The spare files are enough, because a full disk may be the very reason to cancel.
pub(crate) fn note_cancelled(system: &dyn System, id: u32) -> Result<(), Message> {
    let saved = CANCELLED.update(system, |all| {
        all.insert(0, id);
        all.truncate(MOST_CANCELLED);
    });
    if CANCELLED.known_entries(system).contains(&id) && !CANCELLED.is_only_in_memory(system) {
        return Ok(());
    }
    saved
}
