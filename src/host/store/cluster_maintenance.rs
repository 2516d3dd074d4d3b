//! Stores the maintenance of the cluster. systemd does not start Pacemaker while this file exists.

use crate::core::cluster::maintenance::ClusterMaintenance;
use crate::core::message::Message;
use crate::msg;
use crate::system::System;
use std::path::Path;

pub(crate) const PATH: &str = "/var/lib/xen-migrate/cluster-maintenance.json";

/// A damaged file counts as a maintenance that is over, and the timer removes it.
pub(crate) fn read(system: &dyn System) -> Option<ClusterMaintenance> {
    serde_json::from_slice(&system.read(Path::new(PATH)).ok()?).ok()
}

pub(crate) fn save(system: &dyn System, maintenance: &ClusterMaintenance) -> Result<(), Message> {
    let written = system.replace(Path::new(PATH), &serde_json::to_vec(maintenance)?);
    written.map_err(|why| msg!("{}: {}", PATH, why))
}
