//! The daemon's recovery of migrations that a power failure has interrupted.
//!
//! Each turn plans which migrations the next one recovers. Both hosts of a migration may boot
//! together, and should not recover it at the same time. So the source begins at once, and the
//! target only after a usual pause.

use crate::core::autostart::boot_state::BootState;
use crate::core::report::names::DomuName;
use crate::core::stored::state_file::{MigrationState, StateEntry};
use crate::host::context::Context;
use crate::host::observe::inspect::HostState;
use crate::migration::recover;
use crate::system::console::RedirectedConsole;

/// The migrations that the next turn recovers before its round.
#[derive(Default)]
pub(super) struct PlannedRecoveries {
    domus: Vec<DomuName>,
    /// [`PlannedRecoveries::plan`] has run before.
    has_planned: bool,
}

/// When the turn that does the planned work should follow.
pub(super) enum RecoveryTiming {
    AtOnce,
    AfterUsualPause,
}

impl PlannedRecoveries {
    /// Replaces the plan by the migrations that are in flight now. There are none if this host
    /// could not be read.
    pub(super) fn plan(
        &mut self,
        host_state: Option<&HostState>,
        boot_state: &BootState,
    ) -> RecoveryTiming {
        let mut in_flight: Vec<&StateEntry> = Vec::new();
        if let Some(state) = host_state {
            let entries = state.state_file.state_entries.iter();
            in_flight.extend(entries.filter(|entry| entry.state.is_in_flight()));
            in_flight.retain(|entry| !is_left_to_home(entry, state, boot_state));
        }
        let is_source = |entry: &&StateEntry| entry.state == MigrationState::Leaving;
        // Only the first plan hurries. Otherwise a recovery that keeps failing would be repeated
        // without a pause.
        let timing = if !self.has_planned && in_flight.iter().any(is_source) {
            // The migrations to this host are left to a later turn.
            in_flight.retain(is_source);
            RecoveryTiming::AtOnce
        } else {
            RecoveryTiming::AfterUsualPause
        };
        self.has_planned = true;
        self.domus = in_flight.iter().map(|entry| entry.domu.clone()).collect();
        timing
    }

    pub(super) fn is_empty(&self) -> bool {
        self.domus.is_empty()
    }

    /// Recovers the planned migrations, and logs only the exit code of each. If one cannot be
    /// recovered, its domU goes on waiting.
    pub(super) fn run(&self, context: Context<'_>) {
        let silent = RedirectedConsole::new(context.console, &|_, _| {});
        let quiet = context.with_console(&silent);
        for domu in &self.domus {
            let exit = recover::end_interrupted_migration(quiet, domu)
                .unwrap_or_else(|failure| failure.exit);
            let text = format!("xen-migrate recover {domu}: exit {}", exit.code());
            context.system.log(&text);
        }
    }
}

/// Whether this host leaves the recovery of a migration to the domU's home.
///
/// A visitor ran on this host since the boot, was on its way home, and is gone from here. The home
/// may have lost its power meanwhile. A recovery from here would leave the domU stopped: the boot
/// state says that it has run here, so the daemon does not start it again. The home starts it after
/// its own recovery.
fn is_left_to_home(entry: &StateEntry, host_state: &HostState, boot_state: &BootState) -> bool {
    // The `host` of an entry `Leaving` is the target.
    let is_going_home =
        entry.state == MigrationState::Leaving && entry.home.as_ref() == Some(&entry.host);
    is_going_home && boot_state.has_run_here(&entry.domu) && !host_state.has_domain(&entry.domu)
}
