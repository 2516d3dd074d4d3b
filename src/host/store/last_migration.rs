//! The progress of a running migration, and the duration of the last one, for `status` and the
//! metrics. No decision depends on them.

use crate::core::pause::millis;
use crate::core::report::names::{DomuName, HostName};
use crate::core::stored::state_file::Moment;
use crate::host::store::boot_record;
use crate::host::store::json_file::JsonFile;
use crate::system::System;
use serde::{Deserialize, Serialize};
use std::time::Duration;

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
    system.log_error(boot_record::update(system, |record| {
        record.last_migration = Some(migration.clone());
    }));
}

/// How much of a domU's memory has been copied, for `status` in another terminal.
pub(crate) fn percent(domu: &DomuName) -> JsonFile<u64> {
    JsonFile::at(format!("/run/xen-migrate/{domu}.percent"))
}
