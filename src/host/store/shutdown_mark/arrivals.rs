//! Waits at a shutdown for the domUs that are still migrating to this host.

use crate::core::report::names::{HostName, join};
use crate::core::stored::state_file::StateEntry;
use crate::host::context::Context;
use crate::host::start_facts::domu_lock_holder;
use crate::host::store::state_file;
use crate::msg;
use std::time::Duration;

/// How long to wait for incoming migrations without `--deadline`.
const DEFAULT_ARRIVAL_WAIT: Duration = Duration::from_secs(60);

/// How long the source may take to confirm a migration after the memory has arrived: it runs some
/// programs and an ssh, perhaps on a busy host.
const CONFIRMATION_TIME: Duration = Duration::from_secs(45);

/// Waits for the migrations to this host that began before the shutdown mark was set, because these
/// domUs must then migrate away again. No further ones begin, so this ends soon.
///
/// It gives up at `until`, a time of `System::clock`, or when no process has worked on any of the
/// domUs for [`CONFIRMATION_TIME`].
pub(crate) fn wait_for_arrivals(context: Context<'_>, us: &HostName, until: Option<Duration>) {
    let system = context.system;
    let limit = until.map_or(DEFAULT_ARRIVAL_WAIT, |it| it.saturating_sub(system.clock()));
    let poll = context.poll(limit, Duration::from_secs(1));
    // When a process was last seen working on one of the arriving domUs.
    let mut last_busy = system.clock();
    let mut has_announced_wait = false;
    loop {
        let Ok(state_file) = state_file::read(system, us) else {
            return;
        };
        let mut entries = state_file.state_entries;
        entries.retain(|entry| entry.state.is_incoming());
        let now = system.clock();
        let is_worked_on = |entry: &StateEntry| domu_lock_holder(system, &entry.domu).is_some();
        if entries.iter().any(is_worked_on) {
            last_busy = now;
        }
        if entries.is_empty() || now - last_busy >= CONFIRMATION_TIME || poll.is_over() {
            return;
        }
        if !has_announced_wait {
            has_announced_wait = true;
            let names = entries
                .iter()
                .map(|it| format!("{} ({})", it.domu, it.host));
            context.err(msg!(
                "Waiting for incoming migrations: {}",
                join(names, ", ")
            ));
        }
        if !poll.pause() {
            return;
        }
    }
}
