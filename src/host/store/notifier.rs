//! Stores what `status --fleet --notify` has done, for the other hosts to read. Without that, a
//! problem is at worst told twice.

use crate::host::store::record::{self, LastNotify};

use crate::core::inventory::notifier::Notifier;
use crate::core::report::message::Message;
use crate::core::stored::state_file::Moment;
use crate::system::System;

/// Other hosts count on a notifier that has run within so many seconds.
const RUNS_WITHIN_SECONDS: u64 = 2 * 60 * 60;

pub(crate) fn read(system: &dyn System) -> Notifier {
    let last = record::known(system).notifier.clone();
    last.map(|it| it.notifier).unwrap_or_default()
}

pub(crate) fn read_if_active(system: &dyn System) -> Option<Notifier> {
    let stored = record::known(system).notifier.clone()?;
    let age = Moment::from(system.now()).0.abs_diff(stored.last_run.0);
    (age <= RUNS_WITHIN_SECONDS).then_some(stored.notifier)
}

pub(crate) fn save(system: &dyn System, notifier: Notifier) -> Result<(), Message> {
    let last_run = Moment::from(system.now());
    let last = Some(LastNotify { last_run, notifier });
    record::update(system, |record| record.notifier.clone_from(&last))
}
