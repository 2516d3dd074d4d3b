//! The steps of a cleanup for the state files: this host's own entry, and what the peer is told.
//!
//! This host's entry is written twice. The *interim* entry comes before all other steps, and lists
//! the resources that are not restored yet, so that `recover` can go on after an interruption. The
//! *final* entry comes last, and lists none.
//!
//! An entry in the state [`MigrationState::Cleanup`] only keeps track of a pending cleanup. A host
//! that does not have the domU can have one, too.
//!
//! For a domU that has arrived or stayed, the methods are called in this order:
//!
//! 1. `write_interim_entry`.
//! 2. `restore_options`, in [`super::restore`]. If something cannot be done now, it sets
//!    `needs_later_recover`, directly or through `defer_to_recover`.
//! 3. `tell_peer_of_arrival` or `tell_peer_of_stay`, and then `write_final_entry`. These read that
//!    flag, so they must come last.

use super::{Cleanup, resources_with_changed_options};
use crate::core::action::{Action, Step};
use crate::core::placement::HostRecords;
use crate::core::report::names::{ResourceName, unique};
use crate::core::stored::state_file::{MigrationState, StateEntry};

impl Cleanup<'_> {
    /// The final entry of this host when the domU is on the peer. Say web has its home on alpha:
    ///
    /// * After alpha has sent it to beta, alpha has `Away`.
    /// * After beta has forwarded it to a third host, beta has `Passed`.
    /// * After beta has sent it home, beta has no entry, and this returns `None`.
    ///
    /// It is also `None` on a host that is not the home and has never had the domU.
    pub(super) fn entry_after_arrival(&self) -> Option<StateEntry> {
        // This host is only a standby, or a target at which the domU never arrived.
        if !self.has_had_domu() && !HostRecords::of(self.here).is_home() {
            return None;
        }
        self.migration.entry_when_arrived(&self.here.domu)
    }

    /// Whether the state entry here shows that the domU has been on this host.
    fn has_had_domu(&self) -> bool {
        let Some(entry) = &self.here.state_entry else {
            return false;
        };
        match entry.state {
            // This only keeps track of a cleanup, and says nothing of where the domU has been.
            MigrationState::Cleanup => false,
            // `Arriving` alone only shows that the domU was expected. But with a previous host it
            // has replaced a `Passed`, so the domU was forwarded from here earlier.
            MigrationState::Arriving => entry.previous_host.is_some(),
            MigrationState::Leaving
            | MigrationState::Away
            | MigrationState::Returning
            | MigrationState::Visiting
            | MigrationState::Passed => true,
        }
    }

    /// Adds the step that saves where the domU is, with the resources that are not restored yet.
    /// `final_entry` is what this host will have in the end, if anything.
    pub(super) fn write_interim_entry(&mut self, final_entry: Option<StateEntry>) {
        let unrestored = self.unrestored_resources();
        // A peer that cannot be inspected may still have to be told how the migration has ended.
        let waits_for_peer = self.is_peer_unavailable() && self.here.state_entry.is_some();
        if final_entry.is_some() || !unrestored.is_empty() || waits_for_peer {
            let domu = &self.here.domu;
            self.write_entry(self.migration.interim_entry(domu, final_entry, unrestored));
        }
    }

    /// The resources that the interim entry lists: those whose options are still changed here, and
    /// those of the migration that may still need something else.
    fn unrestored_resources(&self) -> Vec<ResourceName> {
        let mut unrestored = resources_with_changed_options(self.here);
        for name in &self.migration.affected_resources {
            if self.must_wait_for(name) {
                unrestored.push(name.clone());
            }
        }
        unique(unrestored)
    }

    /// Whether a resource of the migration stays in the entry, even if its options are restored
    /// here.
    fn must_wait_for(&self, name: &ResourceName) -> bool {
        // The options may still be changed on the peer.
        if self.is_peer_unavailable() {
            return true;
        }
        // A resource normally stays until it is connected to the peer again. But only a person can
        // end a split brain, so the state file does not wait for that.
        if self.needs_person_to_connect(name) && self.is_standalone_with_peer(name) {
            return false;
        }
        !self.is_connected_to_peer(name)
    }

    /// Adds the step that writes the final entry, or removes the entry if there is to be none. If
    /// something is left for a later `recover`, the interim entry stays instead.
    pub(super) fn write_final_entry(&mut self, entry: Option<StateEntry>) {
        if self.settlement.needs_later_recover {
            return;
        }
        match entry {
            Some(entry) => self.write_entry(entry),
            None if self.here.state_entry.is_some() => {
                self.add_steps([Step::here(Action::RemoveStateEntry)])
            }
            None => {}
        }
        // With nothing to restore, the interim entry equals the final one. If there is no step
        // between the two writes either, one of them is enough.
        self.settlement.steps.dedup();
    }

    /// Adds the step that writes the entry, unless only its time would change.
    fn write_entry(&mut self, entry: StateEntry) {
        let since = entry.since;
        let current = self.here.state_entry.clone();
        let current = current.map(|current| StateEntry { since, ..current });
        if current.as_ref() != Some(&entry) {
            self.add_steps([Step::here(Action::WriteStateEntry(entry))]);
        }
    }

    /// Tells the peer that the domU has arrived there, if its state entry still waits for that. The
    /// peer then ends the migration in its entry, and drops the resources that are restored.
    pub(super) fn tell_peer_of_arrival(&mut self) {
        let Some(there) = self.there else { return };
        // The peer may have restored its options while this host was unreachable. Its entry then
        // still lists the resources, but only to wait for their connection. That wait is over if
        // this cleanup leaves nothing to a later `recover`.
        let entry = there.state_entry.as_ref();
        let lists_resources = entry.is_some_and(|entry| !entry.resources_to_restore.is_empty());
        let lists_only_finished_resources = lists_resources
            && resources_with_changed_options(there).is_empty()
            && !self.settlement.needs_later_recover;
        if there.has_migration_in_flight() || lists_only_finished_resources {
            self.add_steps([Step::there(Action::RecordArrival)]);
        }
    }

    /// Tells the peer that the domU is here, if its state entry expects it or has it as a visitor.
    pub(super) fn tell_peer_of_stay(&mut self) {
        let Some(there) = self.there else { return };
        // The peer lets this host connect its resources only while it has an entry for the
        // migration. So it must keep that entry for a later `recover`.
        if self.settlement.needs_later_recover {
            return;
        }
        // Say web was visiting beta when beta died, and a failover has started it on alpha, which
        // is this host. Now beta is back. It has no domain of web, but its entry still says
        // `Visiting`. The failover has left the entry `Cleanup` on alpha, as a reminder to have beta
        // drop that visit.
        let is_cleanup_pending = self.here.entry_state() == Some(MigrationState::Cleanup);
        let visits = |entry: &StateEntry| entry.is_visiting_from(&self.here.host);
        let has_stale_visit =
            there.domains.is_empty() && there.state_entry.as_ref().is_some_and(visits);
        if there.has_migration_in_flight() || (is_cleanup_pending && has_stale_visit) {
            self.add_steps([Step::there(Action::EndArrivalOrVisit)]);
        }
    }
}
