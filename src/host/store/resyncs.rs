//! Stores how far each resync had come at the last check, so that a later check can tell that it
//! has stalled.

use crate::core::drbd::Replica;
use crate::core::fleet::model::{resync_progress, stalled_resyncs, still_resyncs};
use crate::core::inventory::StillResyncs;
use crate::core::report::names::ResourceName;
use crate::core::stored::state_file::Moment;
use crate::host::store::boot_record;
use crate::system::{Look, System};
use std::collections::BTreeMap;

/// The resources whose resync has stalled, with the time, and the resyncs that may be stuck.
pub(crate) fn stalled(
    system: &dyn Look,
    replicas: &[Replica],
) -> (BTreeMap<ResourceName, Moment>, StillResyncs) {
    let now = Moment::from(system.now());
    let progress = resync_progress(replicas, &boot_record::read(system).resyncs, now);
    let stalled = stalled_resyncs(&progress, now);
    (stalled, still_resyncs(&progress, now))
}

/// Saves how far each resync has come, for a later `stalled`.
pub(crate) fn record_progress(system: &dyn System, replicas: &[Replica]) {
    let now = Moment::from(system.now());
    system.log_error(boot_record::update(system, |record| {
        record.resyncs = resync_progress(replicas, &record.resyncs, now);
    }));
}
