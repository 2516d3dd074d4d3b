//! The connections of DRBD 9 whose last resync went towards this host. Each is an empty file.
//!
//! DRBD cancels a resync when another one to the same disk has ended, and leaves equal marks at both
//! ends. Only its calls of the helper have shown which end was behind. A note ends with its
//! connection, because the next one may exchange marks without such a call, and when a verify finds
//! differences.

use crate::core::drbd::Replica;
use crate::drbd::{argv, parse_show_all};
use crate::system::System;
use std::path::{Path, PathBuf};

fn path(resource: &str, peer_node_id: &str) -> PathBuf {
    let resource = resource.replace('/', "_");
    Path::new("/run/xen-migrate").join(format!("resync-source-{resource}@{peer_node_id}"))
}

/// Without the note, the direction is only left to the operator.
pub(crate) fn set(system: &dyn System, resource: &str, peer_node_id: u32, is_source: bool) {
    let path = path(resource, &peer_node_id.to_string());
    let _ = if is_source {
        system.replace(&path, b"")
    } else {
        system.remove(&path)
    };
}

/// The names of those connections of this replica.
pub(crate) fn of(system: &dyn System, replica: &Replica) -> Vec<String> {
    let name = replica.resource.as_str();
    let shown = parse_show_all(system.run(&argv::show_all()));
    let mut sources = Vec::new();
    for peer in &replica.peers {
        let ids = shown.peer_node_ids(name, Some(&peer.name));
        if ids.iter().any(|id| system.access(&path(name, id)).is_ok()) {
            sources.push(peer.name.clone());
        }
    }
    sources
}
