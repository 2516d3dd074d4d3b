//! Stores what `status --fleet --notify` has done, for the other hosts to read. Without the file, a
//! problem is at worst told twice.

use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::core::inventory::notifier::Notifier;
use crate::core::stored::status_file::Moment;
use crate::core::words::message::Message;
use crate::msg;
use crate::system::System;

const PATH: &str = "/var/lib/xen-migrate/notifier.json";

/// Other hosts count on a notifier that has run within so many seconds.
const RUNS_WITHIN_SECONDS: u64 = 2 * 60 * 60;

#[derive(Serialize, Deserialize)]
struct StoredNotifier {
    last_run: Moment,
    #[serde(flatten)]
    notifier: Notifier,
}

fn read_stored(system: &dyn System) -> Option<StoredNotifier> {
    serde_json::from_slice(&system.read(Path::new(PATH)).ok()?).ok()
}

pub(crate) fn read(system: &dyn System) -> Notifier {
    read_stored(system)
        .map(|stored| stored.notifier)
        .unwrap_or_default()
}

pub(crate) fn read_if_active(system: &dyn System) -> Option<Notifier> {
    let stored = read_stored(system)?;
    let age = Moment::from(system.now()).0.abs_diff(stored.last_run.0);
    (age <= RUNS_WITHIN_SECONDS).then_some(stored.notifier)
}

pub(crate) fn save(system: &dyn System, notifier: Notifier) -> Result<(), Message> {
    let last_run = Moment::from(system.now());
    let text = serde_json::to_vec(&StoredNotifier { last_run, notifier })?;
    system
        .replace(Path::new(PATH), &text)
        .map_err(|why| msg!("{}: {}", PATH, why))
}
