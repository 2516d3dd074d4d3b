//! How far each resync had come at the last look.

use crate::core::drbd::Replica;
use crate::core::fleet::{ResyncProgress, resync_progress, stalled_resyncs};
use crate::core::names::ResourceName;
use crate::core::status_file::Moment;
use crate::system::System;
use std::collections::BTreeMap;
use std::path::Path;

const PATH: &str = "/run/xen-migrate/resyncs.json";

/// Notes the progress, and returns the resources whose resync stands still, and since when. Without
/// a readable file, the watch begins again.
pub(crate) fn watch(system: &dyn System, replicas: &[Replica]) -> BTreeMap<ResourceName, Moment> {
    let bytes = system.read(Path::new(PATH)).unwrap_or_default();
    let before: Vec<ResyncProgress> = serde_json::from_slice(&bytes).unwrap_or_default();
    let now = Moment::from(system.now());
    let progress = resync_progress(replicas, &before, now);
    if progress != before {
        let text = serde_json::to_string(&progress).unwrap_or_default();
        if let Err(why) = system.replace(Path::new(PATH), text.as_bytes()) {
            system.log(&format!("{PATH}: {why}"));
        }
    }
    stalled_resyncs(&progress, now)
}
