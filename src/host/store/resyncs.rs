//! Stores how far each resync had come at the last check, so that a later check can tell that it
//! has stalled.

use crate::core::drbd::Replica;
use crate::core::fleet::{ResyncProgress, resync_progress, stalled_resyncs};
use crate::core::stored::status_file::Moment;
use crate::core::words::names::ResourceName;
use crate::host::store::cache;
use crate::system::System;
use std::collections::BTreeMap;
use std::path::Path;

const PATH: &str = "/run/xen-migrate/resyncs.json";

/// The resources whose resync stands still, and since when.
pub(crate) fn stalled(system: &dyn System, replicas: &[Replica]) -> BTreeMap<ResourceName, Moment> {
    let now = Moment::from(system.now());
    stalled_resyncs(&resync_progress(replicas, &read(system), now), now)
}

/// Saves how far each resync has come, for a later `stalled`.
pub(crate) fn note_progress(system: &dyn System, replicas: &[Replica]) {
    let before = read(system);
    let progress = resync_progress(replicas, &before, Moment::from(system.now()));
    if progress != before {
        let text = serde_json::to_string(&progress).unwrap_or_default();
        if let Err(why) = system.replace(Path::new(PATH), text.as_bytes()) {
            system.log(&format!("{PATH}: {why}"));
        }
    }
}

/// Reads the last progress. Without a readable file, the watch begins again.
fn read(system: &dyn System) -> Vec<ResyncProgress> {
    cache::read(system, PATH)
}
