//! The actions on the domU's entry in the state file.
//!
//! On the target of a migration, `expect_incoming` writes the entry. Then either
//! `record_arrival` or `end_arrival_or_visit` changes it, depending on how the migration ends.
//!
//! An entry lists the resources whose DRBD options are still to be restored, and must stay until
//! they are. So these functions end an entry by giving it the state `Cleanup`.
//! [`set_or_remove`] removes such an entry as soon as its list is empty.

use super::ActionContext;
use crate::core::report::names::{HostName, ResourceName};
use crate::core::stored::state_file::{MigrationState, Moment, StateEntry, StateFile};
use crate::host::observe::hostname;
use crate::host::observe::inspect::{DrbdState, InspectError, drbd_state};
use crate::host::store::{caps, migrate_tab, state_file};
use crate::system::System;

impl ActionContext<'_> {
    /// Records that the options of this resource no longer have to be restored.
    pub(super) fn record_restored_options(
        &self,
        resource: &ResourceName,
    ) -> Result<(), InspectError> {
        state_file::update(self.system, |file| {
            if let Some(mut entry) = file.state_entry(self.domu).cloned() {
                entry.resources_to_restore.retain(|name| name != resource);
                set_or_remove(file, entry);
            }
        })
    }

    /// Records that the domU is coming from the peer. `home` is its home, as the peer has told it.
    pub(super) fn expect_incoming(
        &self,
        resources_to_restore: &[ResourceName],
        home: &Option<HostName>,
    ) -> Result<(), InspectError> {
        let now = Moment::from(self.system.now());
        state_file::update(self.system, |file| {
            let before = file.state_entry(self.domu);
            let (state, home) = match before.map(|entry| entry.state) {
                // The domU comes back to its home. `Returning` needs no `home` to say so.
                Some(MigrationState::Away | MigrationState::Returning) => {
                    (MigrationState::Returning, None)
                }
                _ => (MigrationState::Arriving, home.clone()),
            };
            let entry = StateEntry {
                resources_to_restore: resources_to_restore.to_vec(),
                home,
                // With this, the forwarding entry can be restored if the migration fails.
                previous_host: before.and_then(forwarded_to),
                ..StateEntry::new(self.domu, state, self.partner, now)
            };
            set_keeping_time(file, &entry);
        })
    }

    /// Records that the domU runs here now. At its home the entry ends, and elsewhere it is
    /// `Visiting`.
    pub(super) fn record_arrival(&self) -> Result<(), InspectError> {
        let system = self.system;
        let this_host = &hostname::host(system)?;
        // A migration that slows a domU saves its cap. If such a record is left from when the domU
        // last went away, it does not describe the domain that has arrived.
        let _ = caps::record(self.domu).remove(system);
        let drbd = self.drbd.clone();
        let drbd = drbd.unwrap_or_else(|| drbd_state(system, this_host));
        let now = Moment::from(system.now());
        let is_in_table = migrate_tab::read(system)?.entry(self.domu).is_some();
        state_file::update(system, |file| {
            let Some(mut entry) = file.state_entry(self.domu).cloned() else {
                return;
            };
            if !entry.is_unfinished() && !waits_since_failover_for(&entry, self.partner) {
                return;
            }
            forget_restored_resources(system, &drbd, &mut entry);
            let is_home = match (entry.state, &entry.home) {
                (MigrationState::Returning | MigrationState::Cleanup, _) => true,
                // The source has said where the home is.
                (_, Some(home)) => home == this_host,
                // An entry may lack that, and then the table here decides.
                (_, None) => is_in_table,
            };
            entry.state = if is_home {
                MigrationState::Cleanup
            } else {
                MigrationState::Visiting
            };
            entry.since = now;
            entry.previous_host = None;
            set_or_remove(file, entry);
        })
    }

    /// Records that the domU is not on this host, and is not coming. A migration to this host is
    /// taken back, so that the entry has its former state again. The entry of a visit ends.
    pub(super) fn end_arrival_or_visit(&self) -> Result<(), InspectError> {
        let system = self.system;
        let us = hostname::host(system)?;
        let drbd = drbd_state(system, &us);
        let now = Moment::from(system.now());
        state_file::update(system, |file| {
            let Some(mut entry) = file.state_entry(self.domu).cloned() else {
                return;
            };
            forget_restored_resources(system, &drbd, &mut entry);
            match entry.state {
                // The domU has not come home, so it is still away. `never_ran_here` was only about
                // the arrival that is taken back.
                MigrationState::Returning => {
                    entry.state = MigrationState::Away;
                    entry.never_ran_here = false;
                }
                MigrationState::Arriving => match entry.previous_host.take() {
                    // The forwarding entry is restored. Its time was not saved.
                    Some(forwarded_to) => {
                        entry.state = MigrationState::Passed;
                        entry.host = forwarded_to;
                        entry.since = now;
                        entry.never_ran_here = false;
                    }
                    // There is no forwarding entry to restore.
                    None => end_keeping_home(&mut entry, &us),
                },
                MigrationState::Visiting | MigrationState::Passed => {
                    end_keeping_home(&mut entry, &us)
                }
                // These are neither an arrival nor a visit.
                MigrationState::Leaving | MigrationState::Away | MigrationState::Cleanup => return,
            }
            set_or_remove(file, entry);
        })
    }
}

/// The host to which this one has forwarded the domU, if it has.
fn forwarded_to(entry: &StateEntry) -> Option<HostName> {
    match entry.state {
        MigrationState::Passed => Some(entry.host.clone()),
        // An earlier `expect_incoming` has already replaced the forwarding entry.
        MigrationState::Arriving => entry.previous_host.clone(),
        _ => None,
    }
}

/// Whether the entry waits for `peer` to clean up after a failover.
///
/// The peer died while it sent the domU, and a failover has started the domU here. This host has
/// kept a `Cleanup` entry since. When the peer is back and has cleaned up its side, it asks for
/// `record_arrival` to end that entry.
fn waits_since_failover_for(entry: &StateEntry, peer: &HostName) -> bool {
    entry.state == MigrationState::Cleanup && entry.host == *peer
}

/// Ends an entry. Normally that removes it. If it has to stay for options that are still to be
/// restored, it goes on naming the home, so that this host is not taken for it.
fn end_keeping_home(entry: &mut StateEntry, us: &HostName) {
    let home = entry.home_for(us);
    entry.home = (home != us).then(|| home.clone());
    entry.state = MigrationState::Cleanup;
}

/// Takes the resources off the entry's list that are down, or have the options of drbd.conf again.
/// One that cannot be read stays on it.
fn forget_restored_resources(system: &dyn System, drbd: &DrbdState, entry: &mut StateEntry) {
    entry.resources_to_restore.retain(|name| {
        drbd.replica_with_options(system, name)
            .is_none_or(|view| view.replica.is_up() && view.has_changed_options())
    });
}

/// Sets an entry. It keeps its time if state and host stay the same, as when an action is repeated.
pub(super) fn set_keeping_time(file: &mut StateFile, entry: &StateEntry) {
    let mut entry = entry.clone();
    if let Some(present) = file.state_entry(&entry.domu)
        && (present.state, &present.host) == (entry.state, &entry.host)
    {
        entry.since = present.since;
    }
    file.set_entry(entry);
}

/// Sets an entry, or removes it if it has ended and has no options left to restore.
fn set_or_remove(file: &mut StateFile, entry: StateEntry) {
    if entry.state == MigrationState::Cleanup && entry.resources_to_restore.is_empty() {
        file.remove_entry(&entry.domu)
    } else {
        file.set_entry(entry)
    }
}
