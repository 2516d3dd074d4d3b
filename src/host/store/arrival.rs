//! Caches drbd.conf for `block-drbd` while a domU arrives. `migrate2` writes the cache while the
//! domU still runs on its source. `block-drbd` runs while the guest is paused, and need not read
//! drbd.conf then, which shortens the pause.
//!
//! The file never has the state of a resource. It is valid only while the `migrate2` that wrote it
//! is receiving the domU.

use crate::core::drbd::{DrbdVersion, ResourceConfig};
use crate::core::host_facts::lock_holder::LockHolderState;
use crate::core::report::names::DomuName;
use crate::host::store::domu_lock::receive_lock_name;
use crate::host::store::json_file::JsonFile;
use crate::system::System;
use serde::{Deserialize, Serialize};

/// The parts of drbd.conf that `block-drbd` needs for an arriving domU.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CachedDrbdConf {
    /// The key in the file has nothing to do with a generation of data.
    #[serde(rename = "generation")]
    pub major_version: DrbdVersion,
    pub resources: Vec<ResourceConfig>,
}

/// The stored form of [`CachedDrbdConf`].
#[derive(Serialize, Deserialize)]
struct ArrivalFile {
    /// The version of the writer. An upgrade may replace `block-drbd` during the migration.
    version: String,
    /// The writer: the holder of the domU's lock for receiving, with its pid and the time
    /// at which it took the lock.
    receiver: String,
    #[serde(rename = "prepared")]
    conf: CachedDrbdConf,
}

const VERSION: &str = env!("CARGO_PKG_VERSION");

fn record(domu: &DomuName) -> JsonFile<ArrivalFile> {
    JsonFile::at(format!("/run/xen-migrate/arrival-{domu}.json"))
}

/// Identifies the process that receives the domU. `None` unless there is one and it is running.
fn receiver(system: &dyn System, domu: &DomuName) -> Option<String> {
    let holder = system.lock_holder(&receive_lock_name(domu))?;
    (holder.state == LockHolderState::Running).then(|| holder.to_string())
}

/// Writes the file. The caller holds the lock for receiving. If writing fails,
/// `block-drbd` reads drbd.conf itself.
pub(crate) fn write(system: &dyn System, domu: &DomuName, conf: CachedDrbdConf) {
    let Some(receiver) = receiver(system, domu) else {
        return;
    };
    let file = ArrivalFile {
        version: VERSION.to_string(),
        receiver,
        conf,
    };
    record(domu).save_or_log(system, &file);
}

/// Reads the file. `None` unless the process that receives the domU at this moment has written it,
/// and has the same version as this one.
pub(crate) fn read(system: &dyn System, domu: &DomuName) -> Option<CachedDrbdConf> {
    let file = record(domu).known(system)?;
    let is_valid = file.version == VERSION && file.receiver == receiver(system, domu)?;
    is_valid.then_some(file.conf)
}

/// Removes the file. One that is left does no harm.
pub(crate) fn remove(system: &dyn System, domu: &DomuName) {
    let _ = record(domu).remove(system);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::system::real::RealSystem;

    #[test]
    fn it_counts_only_while_its_writer_receives_the_domu() {
        let root = tempfile::tempdir().unwrap();
        let system = RealSystem::new(Some(root.path().to_path_buf()));
        let web: DomuName = "web".parse().unwrap();
        let conf = CachedDrbdConf {
            major_version: DrbdVersion::V84,
            resources: vec![],
        };
        let lock = system.lock(&receive_lock_name(&web), "one").unwrap();
        write(&system, &web, conf.clone());
        assert_eq!(read(&system, &web), Some(conf));
        assert_eq!(read(&system, &"db".parse().unwrap()), None);
        drop(lock);
        // A child of another test may have the lock's file open for a moment.
        let _lock = loop {
            if let Ok(lock) = system.lock(&receive_lock_name(&web), "another") {
                break lock;
            }
        };
        assert_eq!(read(&system, &web), None);
    }
}
