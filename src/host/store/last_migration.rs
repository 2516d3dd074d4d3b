//! The progress of a running migration, and the duration of the last one, for `status` and the
//! metrics. No decision depends on these files.

use crate::core::pause::millis;
use crate::core::stored::status_file::Moment;
use crate::core::words::names::{DomuName, HostName};
use crate::system::System;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use std::time::Duration;

const PATH: &str = "/run/xen-migrate/last-migration.json";

/// A successful migration from this host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LastMigration {
    pub domu: DomuName,
    /// The target.
    pub host: HostName,
    /// From the first action to the last, in whole seconds.
    pub seconds: u64,
    /// How long the guest stood still.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pause_ms: Option<u32>,
    /// When it ended.
    pub ended: Moment,
}

/// Saves a migration to `host` as the last one. An error is only logged, because the migration has
/// succeeded all the same. `began` is the value of `System::clock` at its start.
pub(crate) fn save(
    system: &dyn System,
    domu: &DomuName,
    host: &HostName,
    began: Duration,
    pause: Option<Duration>,
) {
    let seconds = system.clock().saturating_sub(began).as_secs();
    let migration = LastMigration {
        domu: domu.clone(),
        host: host.clone(),
        seconds,
        pause_ms: pause.map(millis),
        ended: Moment::from(system.now()),
    };
    let text = serde_json::to_string(&migration).unwrap_or_default();
    if let Err(why) = system.replace(Path::new(PATH), text.as_bytes()) {
        system.log(&format!("{PATH}: {why}"));
    }
}

/// Saves how much of a domU's memory has been copied, for `status` in another terminal.
pub(crate) fn note_percent(system: &dyn System, domu: &DomuName, percent: u64) {
    let _ = system.replace(&percent_path(domu), format!("{percent}\n").as_bytes());
}

pub(crate) fn read_percent(system: &dyn System, domu: &DomuName) -> Option<u64> {
    let text = String::from_utf8(system.read(&percent_path(domu)).ok()?).ok()?;
    text.trim().parse().ok()
}

fn percent_path(domu: &DomuName) -> PathBuf {
    PathBuf::from(format!("/run/xen-migrate/{domu}.percent"))
}

/// The last migration since the boot.
pub(crate) fn read(system: &dyn System) -> Option<LastMigration> {
    serde_json::from_str(&String::from_utf8_lossy(
        &system.read(Path::new(PATH)).ok()?,
    ))
    .ok()
}
