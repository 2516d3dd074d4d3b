//! The notes for a domU's entry in the state file: a migration has not been cleaned up, or the
//! entry does not say where the domU is.

use super::ProblemWording;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::names::{HostName, ResourceName, join};
use crate::core::stored::state_file::StateEntry;
use crate::msg;

impl ProblemWording<'_> {
    pub(super) fn cleanup_pending(
        &self,
        dual_primary_resources: &[ResourceName],
        waits_for: Option<&HostName>,
    ) -> Note {
        let what = msg!(
            "cleanup pending, dual-primary mode of {} is still enabled",
            join(dual_primary_resources, ", ")
        );
        match waits_for {
            Some(host) => Note::new(
                what,
                [Advice::recover(&self.domu.name).once_host_is_up(host)],
            ),
            None => self.with_recover(what),
        }
    }

    pub(super) fn peer_not_notified(&self, host: &HostName) -> Note {
        Note::new(
            msg!("{} has not been told yet that it was started here", host),
            [Advice::recover(&self.domu.name).once_host_is_up(host)],
        )
    }

    pub(super) fn runs_here_but_recorded_on(&self, host: &HostName) -> Note {
        self.with_recover(msg!(
            "running here, but the state file says it is on {}",
            host
        ))
    }

    pub(super) fn returned_home_unrecorded(&self, home: &HostName, recorded: &HostName) -> Note {
        self.with_recover(msg!(
            "running on {}, but the state file says it is on {}",
            home,
            recorded
        ))
    }

    pub(super) fn outdated_entry(&self, entry: &StateEntry) -> Note {
        self.with_recover(msg!(
            "the state file of {} is outdated ({} {})",
            self.on.host,
            entry.state,
            entry.host
        ))
    }

    pub(super) fn visitor_gone(&self, host: &HostName) -> Note {
        self.with_recover(msg!("migrated here from {}, no longer running here", host))
    }
}
