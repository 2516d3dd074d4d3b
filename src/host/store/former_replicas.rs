//! Stores the hosts from which `disk move` has taken a replica. drbd.conf no longer names them,
//! but they still have its volumes.

use super::audit::FileAudit;
use super::brief_lock::brief_lock;
use crate::core::inventory::damage::OwnFile;
use crate::core::stored::former_replica::FormerReplica;
use crate::core::words::message::Message;
use crate::msg;
use crate::system::System;
use std::path::Path;
use std::time::Duration;

const PATH: &str = "/var/lib/xen-migrate/former-replicas.json";

pub(crate) fn read(system: &dyn System) -> Vec<FormerReplica> {
    let bytes = system.read(Path::new(PATH)).unwrap_or_default();
    serde_json::from_slice(&bytes).unwrap_or_default()
}

/// Saves a record in place of that for the same resource and host.
pub(crate) fn save(system: &dyn System, former: FormerReplica) -> Result<(), Message> {
    update(system, |all| {
        all.retain(|it| it.resource != former.resource || it.host != former.host);
        all.push(former);
    })
}

pub(crate) fn update(
    system: &dyn System,
    change: impl FnOnce(&mut Vec<FormerReplica>),
) -> Result<(), Message> {
    let limit = Duration::from_secs(10);
    let _lock = brief_lock(system, "former-replicas", "writing former replicas", limit)?;
    let before = read(system);
    let mut all = before.clone();
    change(&mut all);
    if all == before {
        return Ok(());
    }
    let saved = system.replace(Path::new(PATH), &serde_json::to_vec(&all)?);
    saved.map_err(|why| msg!("{}: {}", PATH, why))
}

pub(super) fn audit(audit: &mut FileAudit<'_>) {
    audit.check_json::<Vec<FormerReplica>>(OwnFile::FormerReplicas, PATH);
}
