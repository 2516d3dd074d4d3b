//! Demotes `phy:` disks while `xl migrate` still destroys the old domain.
//!
//! xl closes the disks first and then frees the memory, which takes minutes for a large guest. A
//! link that fails between two Primaries can cause a split brain.

use crate::core::names::ResourceName;
use crate::core::snapshot::{DomuSnapshot, Promoter, resources_of};
use crate::drbd;
use crate::system::{ProgramEvent, QuietAfter, System};
use crate::xen::migrate_log::TARGET_RUNS;
use std::time::Duration;

/// Several times what Xen needs to clear a GiB.
const FREEING_A_GIB: Duration = Duration::from_secs(5);

pub(super) struct EarlyDemotion {
    /// Still to be demoted.
    resources: Vec<ResourceName>,
    /// From then on, xl never resumes the domU here.
    target_runs: bool,
}

impl EarlyDemotion {
    pub(super) fn new(here: &DomuSnapshot) -> EarlyDemotion {
        let phy = here.disks.iter().filter(|d| d.promoter != Promoter::Script);
        EarlyDemotion {
            resources: resources_of(phy).into_iter().cloned().collect(),
            target_runs: false,
        }
    }

    /// DRBD refuses to demote a disk that is still open. What is left when xl ends is demoted then,
    /// and only a failure at that time is reported.
    pub(super) fn on_event(&mut self, system: &dyn System, event: ProgramEvent<'_>) {
        match event {
            ProgramEvent::Line(line) => self.target_runs |= line.contains(TARGET_RUNS),
            ProgramEvent::Tick if self.target_runs => {
                self.resources
                    .retain(|name| drbd::demote(system, name).is_err());
            }
            _ => {}
        }
    }
}

/// xl is silent while it frees the memory. That time comes on top of the `usual` limit.
pub(super) fn quiet_while_freeing(here: &DomuSnapshot, usual: Duration) -> QuietAfter {
    let gib = here.running().map_or(0, |copy| copy.domain.memory) / 1024;
    QuietAfter {
        line: TARGET_RUNS,
        limit: usual + FREEING_A_GIB * u32::try_from(gib).unwrap_or(u32::MAX),
    }
}
