//! The daemon's resync of the blocks that DRBD has marked as out of sync on the disks of a waiting
//! domU.
//!
//! Each turn plans which domUs the next one resyncs. That one does it after its recoveries, and
//! before its round.

use super::recovery::RecoveryTiming;
use crate::core::autostart::boot_state::BootState;
use crate::core::report::names::{DomuName, HostName};
use crate::host::context::Context;
use crate::host::observe::inspect::HostState;
use crate::migration::replicas::{self, RepairScope};
use crate::system::System;
use crate::system::console::RedirectedConsole;

/// The resyncs that the next turn runs before its round.
#[derive(Default)]
pub(super) struct PlannedResyncs {
    /// The waiting domUs whose disks have marked blocks, each with this host.
    marked: Vec<(DomuName, HostName)>,
}

impl PlannedResyncs {
    /// Replaces the plan by the domUs that have marked blocks now. There are none if this host
    /// could not be read.
    pub(super) fn plan(
        &mut self,
        system: &dyn System,
        host_state: Option<&HostState>,
        boot_state: &BootState,
    ) -> RecoveryTiming {
        let marked = host_state.map_or_else(Vec::new, |it| marked_domus(system, it, boot_state));
        // Only a domU that is new in the plan hurries. Otherwise a resync that keeps failing would
        // be repeated without a pause.
        let is_any_new = marked.iter().any(|it| !self.marked.contains(it));
        self.marked = marked;
        if is_any_new {
            RecoveryTiming::AtOnce
        } else {
            RecoveryTiming::AfterUsualPause
        }
    }

    /// Runs the planned resyncs, and prints nothing. The round finds what has come of them.
    pub(super) fn run(&self, context: Context<'_>) {
        let silent = RedirectedConsole::new(context.console, &|_, _| {});
        let quiet = context.with_console(&silent);
        for (domu, us) in &self.marked {
            replicas::repair(quiet, us, domu, RepairScope::Unattended);
        }
    }
}

/// The waiting domUs with marked blocks, each with this host.
fn marked_domus(
    system: &dyn System,
    here: &HostState,
    boot_state: &BootState,
) -> Vec<(DomuName, HostName)> {
    let mut found = Vec::new();
    for (file, decisions) in boot_state.waiting_domus() {
        if let Ok(domu) = decisions.name(file).parse::<DomuName>()
            && replicas::has_marked_disk(system, here, &domu)
        {
            found.push((domu, here.host.clone()));
        }
    }
    found
}
