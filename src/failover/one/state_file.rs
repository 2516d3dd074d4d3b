//! Brings the domU's state entries up to date after a failover has started it, or has failed to.
//!
//! The domU's home has written the entry `Returning` before the start, which names the host that
//! ran the domU last. Any other host has written none, but may have one of an earlier migration.
//!
//! Throughout, `unrestored` has the resources whose DRBD options still differ from drbd.conf after
//! the start. Restoring those is left to `recover`.

use super::FailoverStart;
use super::output::recover_reminder;
use crate::core::action::{Action, Step};
use crate::core::fleet::model::DomuOnHost;
use crate::core::migration::cleanup;
use crate::core::report::advice::Advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, failed};
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, ResourceName, join};
use crate::core::stored::state_file::{MigrationState, Moment, StateEntry};
use crate::msg;

impl FailoverStart<'_> {
    /// Does an action that changes the domU's entry in the state file here.
    pub(super) fn update_state_entry(
        &self,
        entry: &StateEntry,
        action: Action,
    ) -> CommandResult<()> {
        let done = self.session.execute(&entry.host, &[Step::here(action)]);
        done.map_err(|why| failed(why).with_advice(Advice::recover(&entry.domu)))
    }

    /// Reconnects the third hosts that an interrupted migration has disconnected.
    ///
    /// Only the migration's state entry shows that this is to be done, and that entry is about to
    /// go. The resource would then stay StandAlone. That looks like a split brain, and would
    /// prevent the next start even though the missing host was declared dead.
    pub(super) fn reconnect_third_hosts(&self, unrestored: &[ResourceName]) {
        let (session, before) = (&self.session, &self.checked.view);
        let Some(entry) = &before.state_entry else {
            return;
        };
        for disk in DomuOnHost::of(before).disks {
            if disk.is_disconnected_for_migration && !unrestored.contains(disk.name()) {
                // This action also reconnects.
                let restore = Step::here(Action::RestoreOptions(disk.name().clone()));
                if let Err(why) = session.execute(&entry.host, &[restore]) {
                    session.context.warn(msg!("Warning: {}", why));
                }
            }
        }
    }

    /// On the domU's home: replaces `entry` with what was there before a start that has failed. The
    /// `unrestored` resources are recorded for `recover`.
    pub(super) fn undo_at_home(
        &self,
        entry: &StateEntry,
        unrestored: &[ResourceName],
    ) -> CommandResult<()> {
        let action = match self.first_view.state_entry.clone() {
            None if unrestored.is_empty() => Action::RemoveStateEntry,
            None => Action::WriteStateEntry(cleanup_entry(entry, unrestored)),
            Some(state_entry) if unrestored.is_empty() => Action::WriteStateEntry(state_entry),
            Some(state_entry) => Action::WriteStateEntry(StateEntry {
                resources_to_restore: unrestored.to_vec(),
                ..state_entry
            }),
        };
        self.update_state_entry(entry, action)
    }

    /// On the domU's home: removes `entry` after the start, and the entries of the visit on the
    /// other hosts. If something is left for `recover`, an entry stays, and the reminder of that is
    /// returned.
    pub(super) fn finish_at_home(
        &mut self,
        entry: &StateEntry,
        unrestored: &[ResourceName],
    ) -> CommandResult<Option<Message>> {
        let clean_hosts = self.end_visits_on_other_hosts();
        // The host that ran the domU last is usually dead, and then cannot be cleaned up yet.
        if clean_hosts.contains(&entry.host) && unrestored.is_empty() {
            self.update_state_entry(entry, Action::RemoveStateEntry)?;
            return Ok(None);
        }
        let pending = cleanup_entry(entry, unrestored);
        self.update_state_entry(entry, Action::WriteStateEntry(pending))?;
        Ok(Some(recover_reminder(entry)))
    }

    /// Removes the domU's entry on every host that answers and still has it as a visitor from here.
    /// Returns the hosts that answer and are now without such an entry.
    fn end_visits_on_other_hosts(&mut self) -> Vec<HostName> {
        let (session, domu) = (&mut self.session, self.checked.domu_in_fleet());
        let mut clean_hosts = Vec::new();
        for there in domu.on_other_answering_hosts() {
            if let Some(entry) = there.state_entry
                && is_visit_from(domu.here().host, entry, there.host)
            {
                session.connect_peer(there.host);
                // This action tells a host that the domU is not there, which also ends a visit.
                let steps = [Step::there(Action::EndArrivalOrVisit)];
                if let Err(why) = session.execute(there.host, &steps) {
                    session.context.err(msg!("  failed: {}", why));
                    continue;
                }
            }
            clean_hosts.push(there.host.clone());
        }
        clean_hosts
    }

    /// On a host that is not the domU's home: updates the entry that an earlier migration has left,
    /// if any. Returns the reminder to run `rebalance`, if the start went ahead without a dead
    /// host.
    pub(super) fn finish_away_from_home(&self) -> CommandResult<Option<Message>> {
        if let Some(entry) = &self.first_view.state_entry {
            self.update_earlier_entry(entry)?;
        }
        let dead = join(self.checked.hosts_relied_on(), ", ");
        let reminder = msg!("When {} is back: {}", dead, OwnCommand::Rebalance);
        Ok((!dead.is_empty()).then_some(reminder))
    }

    /// Makes the `entry` of an earlier migration agree with the fact that the domU runs here now.
    fn update_earlier_entry(&self, entry: &StateEntry) -> CommandResult<()> {
        let dead_hosts = &self.checked.plan.dead_hosts;
        match entry.state {
            // This host had forwarded the domU, and now has it as a visitor again.
            MigrationState::Passed => {
                let visiting = entry.as_visiting_again();
                self.update_state_entry(entry, Action::WriteStateEntry(visiting))?;
            }
            // A migration to or from this host was interrupted. Either way, the domU has ended up
            // here.
            MigrationState::Arriving | MigrationState::Leaving => {
                self.update_state_entry(entry, Action::RecordArrival)?;
            }
            // Only the cleanup of a migration is left. Its other host is dead, so this one does its
            // own part alone.
            MigrationState::Cleanup | MigrationState::Visiting
                if entry.is_unfinished() && dead_hosts.contains(&entry.host) =>
            {
                let now = Moment::from(self.context.system.now());
                for step in cleanup::steps_without_peer(self.first_view, entry, now) {
                    self.update_state_entry(entry, step.action)?;
                }
            }
            // The entry is right, or its other host is not dead and can take part in `recover`.
            MigrationState::Cleanup | MigrationState::Visiting => {}
            // These are the states of a home. Another host has `Returning` only while it fetches
            // back a visitor that it had forwarded. That entry stays as it is.
            MigrationState::Away | MigrationState::Returning => {}
        }
        Ok(())
    }
}

/// The state entry of a domU at its home while `recover` has something left to do.
fn cleanup_entry(entry: &StateEntry, unrestored: &[ResourceName]) -> StateEntry {
    StateEntry {
        state: MigrationState::Cleanup,
        resources_to_restore: unrestored.to_vec(),
        ..entry.clone()
    }
}

/// Whether the `entry` that `peer` has is that of a visitor which came from `us`, or whose home is
/// `us`. The peer may have forwarded the visitor since.
fn is_visit_from(us: &HostName, entry: &StateEntry, peer: &HostName) -> bool {
    let is_visit = matches!(
        entry.state,
        MigrationState::Visiting | MigrationState::Passed
    );
    is_visit && (entry.host == *us || entry.home_for(peer) == us)
}
