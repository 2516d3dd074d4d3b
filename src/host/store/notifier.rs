//! Stores what `status --fleet --notify` has done, for the other hosts to read. Without the file, a
//! problem is at worst told twice.

use serde::{Deserialize, Serialize};

use crate::core::inventory::notifier::Notifier;
use crate::core::stored::status_file::Moment;
use crate::core::words::message::Message;
use crate::host::store::record::{Record, Rules};
use crate::system::System;

const RECORD: Record<StoredNotifier> =
    Record::new("/var/lib/xen-migrate/notifier.json", Rules::CACHE);

/// Other hosts count on a notifier that has run within so many seconds.
const RUNS_WITHIN_SECONDS: u64 = 2 * 60 * 60;

#[derive(Serialize, Deserialize)]
struct StoredNotifier {
    last_run: Moment,
    #[serde(flatten)]
    notifier: Notifier,
}

pub(crate) fn read(system: &dyn System) -> Notifier {
    RECORD
        .known(system)
        .map(|stored| stored.notifier)
        .unwrap_or_default()
}

pub(crate) fn read_if_active(system: &dyn System) -> Option<Notifier> {
    let stored = RECORD.known(system)?;
    let age = Moment::from(system.now()).0.abs_diff(stored.last_run.0);
    (age <= RUNS_WITHIN_SECONDS).then_some(stored.notifier)
}

pub(crate) fn save(system: &dyn System, notifier: Notifier) -> Result<(), Message> {
    let last_run = Moment::from(system.now());
    RECORD.save(system, &StoredNotifier { last_run, notifier })
}
