//! The direction of the resyncs towards this host that DRBD 9 has cancelled.
//!
//! DRBD cancels a resync when another one to the same disk has ended, and leaves equal marks at both
//! ends. Only its calls of the helper have shown which end was behind. So each resync gets an empty
//! file, and a cancelled one keeps it, with the KiB that were left. Any further marks may be writes
//! that the source has missed since.
//!
//! A record ends with its connection, because the next one may exchange marks without such a call, and
//! when a verify finds differences. Without one, the direction is only left to the operator.

use crate::core::drbd::{Peer, Replica};
use crate::drbd::{argv, parse_show_all};
use crate::system::{Look, System};
use std::path::{Path, PathBuf};

const FOLDER: &str = "/run/xen-migrate";

fn prefix(resource: &str) -> String {
    format!("resync-source-{}@", resource.replace('/', "_"))
}

fn path(resource: &str, peer_node_id: &str) -> PathBuf {
    Path::new(FOLDER).join(prefix(resource) + peer_node_id)
}

pub(crate) fn begin(system: &dyn System, resource: &str, peer_node_id: u32) {
    let _ = system.replace(&path(resource, &peer_node_id.to_string()), b"");
}

pub(crate) fn forget(system: &dyn System, resource: &str, peer_node_id: u32) {
    let _ = system.remove(&path(resource, &peer_node_id.to_string()));
}

pub(crate) fn has_any(system: &dyn Look, resource: &str) -> bool {
    let files = system.list(Path::new(FOLDER)).unwrap_or_default();
    files.iter().any(|it| it.starts_with(&prefix(resource)))
}

/// After a resync has ended: records what the cancelled ones have left.
pub(crate) fn settle(system: &dyn System, replica: &Replica) {
    for (peer, path) in paths(system, replica) {
        if peer.is_in_sync() && system.read(&path).is_ok_and(|it| it.is_empty()) {
            let _ = match peer.out_of_sync_kib() {
                0 => system.remove(&path),
                kib => system.replace(&path, kib.to_string().as_bytes()),
            };
        }
    }
}

/// The names of the connections whose marks a cancelled resync explains.
pub(crate) fn of(system: &dyn Look, replica: &Replica) -> Vec<String> {
    let mut sources = Vec::new();
    if !has_any(system, replica.resource.as_str()) {
        return sources;
    }
    for (peer, path) in paths(system, replica) {
        let left = system.read_text_or_empty(&path.to_string_lossy()).parse();
        if left.is_ok_and(|kib: u64| peer.out_of_sync_kib() <= kib) {
            sources.push(peer.name.clone());
        }
    }
    sources
}

fn paths<'a>(system: &dyn Look, replica: &'a Replica) -> Vec<(&'a Peer, PathBuf)> {
    let name = replica.resource.as_str();
    let shown = parse_show_all(system.query(&argv::show_all()));
    let mut paths = Vec::new();
    for peer in &replica.peers {
        for id in shown.peer_node_ids(name, Some(&peer.name)) {
            paths.push((peer, path(name, id)));
        }
    }
    paths
}
