//! Stores what the cluster's monitor has last read in drbd.conf, until the next boot.

use crate::core::drbd::ResourceConfig;
use crate::core::words::message::Message;
use crate::core::words::names::ResourceName;
use crate::drbd::ParsedDrbdConf;
use crate::msg;
use crate::system::System;
use serde::{Deserialize, Serialize};
use std::path::Path;

const PATH: &str = "/run/xen-migrate/last-drbd-conf.json";

#[derive(Serialize, Deserialize)]
struct StoredConf {
    resources: Vec<ResourceConfig>,
    with_our_handler: Vec<ResourceName>,
}

pub(crate) fn read(system: &dyn System) -> Option<ParsedDrbdConf> {
    let stored: StoredConf = serde_json::from_slice(&system.read(Path::new(PATH)).ok()?).ok()?;
    Some(ParsedDrbdConf {
        resources: stored.resources,
        with_our_handler: stored.with_our_handler,
        ..ParsedDrbdConf::default()
    })
}

pub(crate) fn save(system: &dyn System, conf: &ParsedDrbdConf) -> Result<(), Message> {
    let path = Path::new(PATH);
    let bytes = serde_json::to_vec(&StoredConf {
        resources: conf.resources.clone(),
        with_our_handler: conf.with_our_handler.clone(),
    })?;
    if system.read(path).is_ok_and(|before| before == bytes) {
        return Ok(());
    }
    let written = system.replace(path, &bytes);
    written.map_err(|why| {
        // An older version could name a peer that the resource no longer has.
        let _ = system.remove(path);
        msg!("{}: {}", PATH, why)
    })
}
