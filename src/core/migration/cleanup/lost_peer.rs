//! Ends a migration on this host alone, because its other host counts as dead or no longer has the
//! domU's disks. `recover` and `failover` use this, for a domU that has stayed or arrived here.

use super::resources_with_changed_options;
use crate::core::action::{Action, Step};
use crate::core::migration::Migration;
use crate::core::stored::state_file::{MigrationState, Moment, StateEntry};
use crate::core::view::DomuView;

/// The steps that restore DRBD's options here, and finish the domU's state `entry`. The usual
/// cleanup restores the options on both hosts or on neither, but this peer is no longer waited for.
pub(crate) fn steps_without_peer(here: &DomuView, entry: &StateEntry, now: Moment) -> Vec<Step> {
    let mut actions = Vec::new();
    for name in resources_with_changed_options(here) {
        actions.push(Action::RestoreOptions(name));
    }
    actions.push(match entry.state {
        // It has not left after all. A visitor gets its visit back; at home there is no entry.
        MigrationState::Leaving => Migration::of_entry(entry, now)
            .entry_when_stayed(&here.domu)
            .map_or(Action::RemoveStateEntry, Action::WriteStateEntry),
        // The visit goes on, with nothing left to restore.
        MigrationState::Visiting => Action::WriteStateEntry(StateEntry {
            resources_to_restore: Vec::new(),
            ..entry.clone()
        }),
        // It has arrived, and the other host is not there to say so.
        MigrationState::Arriving | MigrationState::Returning => Action::RecordArrival,
        // `Cleanup` has only waited for this cleanup. No caller passes the other two states, in which
        // the domU belongs on another host.
        MigrationState::Cleanup | MigrationState::Away | MigrationState::Passed => {
            Action::RemoveStateEntry
        }
    });
    actions.into_iter().map(Step::here).collect()
}
