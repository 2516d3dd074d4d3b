//! Stores the maintenance of the cluster. systemd does not start Pacemaker while this file exists.

use crate::core::cluster::maintenance::ClusterMaintenance;
use crate::core::inventory::damage::OwnFile;
use crate::core::stored::status_file::Moment;
use crate::core::words::message::Message;
use crate::host::store::audit::FileAudit;
use crate::msg;
use crate::system::System;
use std::io::ErrorKind;
use std::path::Path;

pub(crate) const PATH: &str = "/var/lib/xen-migrate/cluster-maintenance.json";

/// Takes its place if the host's disk is full. A reboot then ends the maintenance here.
pub(crate) const RUNTIME_PATH: &str = "/run/xen-migrate/cluster-maintenance.json";

/// A damaged file counts as a maintenance without an end. The work may still be going on.
pub(crate) fn read(system: &dyn System) -> Option<ClusterMaintenance> {
    read_file(system, RUNTIME_PATH).or_else(|| read_file(system, PATH))
}

fn read_file(system: &dyn System, path: &str) -> Option<ClusterMaintenance> {
    let bytes = match system.read(Path::new(path)) {
        Err(why) if why.kind() == ErrorKind::NotFound => return None,
        bytes => bytes.unwrap_or_default(),
    };
    let endless = ClusterMaintenance {
        until: Moment(0),
        reason: path.to_string(),
        is_end_unknown: true,
    };
    Some(serde_json::from_slice(&bytes).unwrap_or(endless))
}

pub(crate) fn save(
    system: &dyn System,
    path: &str,
    maintenance: &ClusterMaintenance,
) -> Result<(), Message> {
    let written = system.replace(Path::new(path), &serde_json::to_vec(maintenance)?);
    written.map_err(|why| msg!("{}: {}", path, why))
}

pub(super) fn audit(audit: &mut FileAudit<'_>) {
    audit.check_json::<ClusterMaintenance>(OwnFile::ClusterMaintenance, PATH);
}
