//! Stores the unfinished jobs of `xen-migrate disk`. Only that verb knows all of
//! their contents.

use crate::core::inventory::UnfinishedDisk;
use crate::core::report::message::Message;
use crate::core::report::names::HostName;
use crate::core::storage::lvm::VolumeName;
use crate::host::store::record;
use crate::system::{Look, System};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::path::Path;

/// One `disk cancel ALL` may end a job for each disk of a host.
const MOST_CANCELLED: usize = 500;

pub(crate) fn read<T: DeserializeOwned>(system: &dyn System, name: &str) -> Option<T> {
    T::deserialize(record::known(system).disk_jobs.get(name)?).ok()
}

pub(crate) fn read_all<T: DeserializeOwned>(system: &dyn Look) -> Vec<T> {
    let record = record::known(system);
    let jobs = record.disk_jobs.values();
    jobs.filter_map(|job| T::deserialize(job).ok()).collect()
}

/// The other hosts of a job have it too. The caller holds the lock of the steps.
pub(crate) fn save(system: &dyn System, name: &str, job: &impl Serialize) -> Result<(), Message> {
    let job = serde_json::to_value(job)?;
    record::update(system, |record| {
        record.disk_jobs.insert(name.to_string(), job.clone());
    })
}

/// The jobs for an inventory. A move renames the volumes of its old host on the way.
pub(crate) fn with_old_volumes(system: &dyn Look, us: &HostName) -> Vec<UnfinishedDisk> {
    let mut jobs: Vec<UnfinishedDisk> = read_all(system);
    for job in &mut jobs {
        let own = job.leaving_site().filter(|it| it.host == *us).cloned();
        for volume in own.into_iter().flat_map(|it| it.volumes) {
            let renamed = VolumeName::of_path(&volume.disk).map(|it| it.left_behind(job.id).path());
            let mut paths = renamed.into_iter().chain([volume.disk]);
            job.old_volumes
                .extend(paths.find(|it| system.resolve(Path::new(it)).is_ok()));
        }
    }
    jobs
}

pub(crate) fn record_cancelled(system: &dyn System, id: u32) -> Result<(), Message> {
    record::remember(system, |record| {
        record.cancelled_disk_jobs.insert(0, id);
        record.cancelled_disk_jobs.truncate(MOST_CANCELLED);
    })
}
