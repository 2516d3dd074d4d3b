//! Stores the maintenance of the cluster. systemd does not start Pacemaker while this file exists.

use crate::core::cluster::maintenance::ClusterMaintenance;
use crate::core::stored::state_file::Moment;
use crate::host::store::json_file::JsonFile;
use crate::system::Look;

pub(crate) const PATH: &str = "/var/lib/xen-migrate/cluster-maintenance.json";

/// Takes its place if the host's disk is full. A reboot then ends the maintenance here.
pub(crate) const RUNTIME_PATH: &str = "/run/xen-migrate/cluster-maintenance.json";

/// `path` is one of the two above. The caller chooses, because the timer must be in the same place.
pub(crate) const fn record(path: &'static str) -> JsonFile<ClusterMaintenance> {
    JsonFile::new(path)
}

/// A damaged file counts as a maintenance without an end. The work may still be going on.
pub(crate) fn read(system: &dyn Look) -> Option<ClusterMaintenance> {
    [RUNTIME_PATH, PATH].into_iter().find_map(|path| {
        let endless = ClusterMaintenance {
            until: Moment(0),
            reason: path.to_string(),
            is_end_unknown: true,
        };
        record(path).read(system).unwrap_or(Some(endless))
    })
}
