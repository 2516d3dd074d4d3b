//! Demotes `phy:` disks while `xl migrate` still destroys the old domain.
//!
//! xl closes the disks first and then frees the memory, which takes minutes for a large guest. Both
//! hosts would be Primary all that time, and a link that failed then could cause a split brain.
//!
//! xl also prints nothing during that time, so [`silence_limit_while_freeing`] allows for it.

use crate::core::report::names::ResourceName;
use crate::core::storage::{Promoter, own_resources_of};
use crate::core::view::DomuView;
use crate::drbd;
use crate::system::{ProgramEvent, SilenceLimitAfterLine, System};
use crate::xen;
use crate::xen::migrate_log::{TARGET_REPORTS_LINE, TARGET_RUNS_LINE};
use std::time::Duration;

/// Follows the output of `xl migrate`, and demotes the disks as soon as that is safe.
pub(super) struct EarlyDemotion {
    /// The resources that are still to be demoted.
    resources: Vec<ResourceName>,
    /// `xl` has reported that the domU runs on the target. From then on it never resumes it here.
    target_runs: bool,
}

impl EarlyDemotion {
    pub(super) fn new(here: &DomuView) -> EarlyDemotion {
        // The hotplug script demotes its own disks when xl closes them.
        let without_script = here
            .disks
            .iter()
            .filter(|disk| disk.promoter != Promoter::HotplugScript);
        EarlyDemotion {
            resources: own_resources_of(without_script)
                .into_iter()
                .cloned()
                .collect(),
            target_runs: false,
        }
    }

    /// Once the domU runs on the target, tries to demote the disks at each tick, which comes every
    /// second. A failure is not reported, because DRBD refuses as long as a disk is still open.
    /// What is left when xl ends is demoted by the cleanup of the migration, which does report.
    pub(super) fn on_event(&mut self, system: &dyn System, event: ProgramEvent<'_>) {
        match event {
            ProgramEvent::Line(line) => self.target_runs |= line.contains(TARGET_RUNS_LINE),
            ProgramEvent::Tick if self.target_runs => {
                self.resources
                    .retain(|name| drbd::demote(system, name).is_err());
            }
            _ => {}
        }
    }
}

/// How long `xl` may print nothing once the target has reported whether the domU runs there: the
/// `usual` limit, plus the time for freeing the memory. After a failure it is the target that frees
/// it, and only then does it permit the source to resume the guest.
pub(super) fn silence_limit_while_freeing(
    here: &DomuView,
    usual: Duration,
) -> SilenceLimitAfterLine {
    SilenceLimitAfterLine {
        line: TARGET_REPORTS_LINE,
        limit: usual + xen::freeing_time(here.memory()),
    }
}
