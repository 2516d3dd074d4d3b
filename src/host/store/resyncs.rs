//! Stores how far each resync had come at the last check, so that a later check can tell that it
//! has stalled.

use crate::core::drbd::Replica;
use crate::core::fleet::{ResyncProgress, resync_progress, stalled_resyncs, still_resyncs};
use crate::core::inventory::StillResyncs;
use crate::core::report::names::ResourceName;
use crate::core::stored::state_file::Moment;
use crate::host::store::json_file::{JsonFile, Rules};
use crate::system::System;
use std::collections::BTreeMap;

const RECORD: JsonFile<Vec<ResyncProgress>> =
    JsonFile::new("/run/xen-migrate/resyncs.json", Rules::CACHE);

/// The resources whose resync has stalled, with the time, and the resyncs that may be stuck.
pub(crate) fn stalled(
    system: &dyn System,
    replicas: &[Replica],
) -> (BTreeMap<ResourceName, Moment>, StillResyncs) {
    let now = Moment::from(system.now());
    let progress = resync_progress(replicas, &RECORD.known_entries(system), now);
    (
        stalled_resyncs(&progress, now),
        still_resyncs(&progress, now),
    )
}

/// Saves how far each resync has come, for a later `stalled`.
pub(crate) fn note_progress(system: &dyn System, replicas: &[Replica]) {
    let now = Moment::from(system.now());
    system.log_error(RECORD.update(system, |all| *all = resync_progress(replicas, all, now)));
}
