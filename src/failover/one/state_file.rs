//! Brings the domU's state entries up to date after a failover has started it, or has failed to.
//!
//! The domU's home has written the entry `Returning` before the start, which names the host that
//! ran the domU last. Any other host has written none, but may have one of an earlier migration.
//!
//! Throughout, `before` is this host before the start, and `unrestored` has the resources whose
//! DRBD options still differ from drbd.conf after it. Restoring those is left to `recover`.

use super::output::recover_reminder;
use crate::core::action::{Action, Step};
use crate::core::fleet::{DomuOnHost, Fleet};
use crate::core::migration::cleanup;
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::CommandResult;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName, join};
use crate::core::snapshot::DomuSnapshot;
use crate::core::stored::state_file::{MigrationState, Moment, StateEntry};
use crate::failover::facts::CheckedFailover;
use crate::failover::start::update_state_entry;
use crate::migration::session::Session;
use crate::msg;

/// Reconnects the third hosts that an interrupted migration has disconnected.
///
/// Only the migration's state entry shows that this is to be done, and that entry is about to go.
/// The resource would then stay StandAlone. That looks like a split brain, and would prevent the
/// next start even though the missing host was declared dead.
pub(super) fn reconnect_third_hosts(
    session: &Session<'_>,
    before: &DomuSnapshot,
    unrestored: &[ResourceName],
) {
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
    session: &Session<'_>,
    before: &DomuSnapshot,
    entry: &StateEntry,
    unrestored: &[ResourceName],
) -> CommandResult<()> {
    let action = match before.state_entry.clone() {
        None if unrestored.is_empty() => Action::RemoveStateEntry,
        None => Action::WriteStateEntry(cleanup_entry(entry, unrestored)),
        Some(state_entry) if unrestored.is_empty() => Action::WriteStateEntry(state_entry),
        Some(state_entry) => Action::WriteStateEntry(StateEntry {
            resources_to_restore: unrestored.to_vec(),
            ..state_entry
        }),
    };
    update_state_entry(session, entry, action)
}

/// On the domU's home: removes `entry` after the start, and the entries of the visit on the other
/// hosts. If something is left for `recover`, an entry stays, and the reminder of that is returned.
pub(super) fn finish_at_home(
    session: &mut Session<'_>,
    fleet: &Fleet,
    entry: &StateEntry,
    unrestored: &[ResourceName],
) -> CommandResult<Option<Message>> {
    let clean_hosts = end_visits_on_other_hosts(session, fleet, &entry.domu);
    // The host that ran the domU last is usually dead, and then cannot be cleaned up yet.
    if clean_hosts.contains(&entry.host) && unrestored.is_empty() {
        update_state_entry(session, entry, Action::RemoveStateEntry)?;
        return Ok(None);
    }
    let pending = cleanup_entry(entry, unrestored);
    update_state_entry(session, entry, Action::WriteStateEntry(pending))?;
    Ok(Some(recover_reminder(entry)))
}

/// The state entry of a domU at its home while `recover` has something left to do.
fn cleanup_entry(entry: &StateEntry, unrestored: &[ResourceName]) -> StateEntry {
    StateEntry {
        state: MigrationState::Cleanup,
        resources_to_restore: unrestored.to_vec(),
        ..entry.clone()
    }
}

/// Removes the domU's entry on every host that answers and still has it as a visitor from here.
/// Returns the hosts that answer and are now without such an entry.
fn end_visits_on_other_hosts(
    session: &mut Session<'_>,
    fleet: &Fleet,
    domu: &DomuName,
) -> Vec<HostName> {
    let us = &fleet.here.host;
    let mut clean_hosts = Vec::new();
    let in_fleet = fleet.domu(domu);
    for there in in_fleet.on_other_answering_hosts() {
        let has_our_visitor = there
            .state_entry
            .is_some_and(|entry| is_visit_from(us, entry, there.host));
        if has_our_visitor {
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

/// Whether the `entry` that `peer` has is that of a visitor which came from `us`, or whose home is
/// `us`. The peer may have forwarded the visitor since.
fn is_visit_from(us: &HostName, entry: &StateEntry, peer: &HostName) -> bool {
    let is_visit = matches!(
        entry.state,
        MigrationState::Visiting | MigrationState::Passed
    );
    is_visit && (entry.host == *us || entry.home_for(peer) == us)
}

/// On a host that is not the domU's home: updates the entry that an earlier migration has left, if
/// any. Returns the reminder to run `rebalance`, if the start went ahead without a dead host.
pub(super) fn finish_away_from_home(
    session: &Session<'_>,
    before: &DomuSnapshot,
    checked: &CheckedFailover<'_>,
) -> CommandResult<Option<Message>> {
    let dead_hosts = &checked.plan.dead_hosts;
    if let Some(entry) = &before.state_entry {
        update_earlier_entry(session, before, entry, dead_hosts)?;
    }
    if checked.hosts_relied_on().is_empty() {
        return Ok(None);
    }
    let dead = join(dead_hosts, ", ");
    Ok(Some(msg!(
        "When {} is back: {}",
        dead,
        OwnCommand::Rebalance
    )))
}

/// Makes the `entry` of an earlier migration agree with the fact that the domU runs here now.
fn update_earlier_entry(
    session: &Session<'_>,
    before: &DomuSnapshot,
    entry: &StateEntry,
    dead_hosts: &[HostName],
) -> CommandResult<()> {
    match entry.state {
        // This host had forwarded the domU, and now has it as a visitor again.
        MigrationState::Passed => {
            let visiting = entry.as_visiting_again();
            update_state_entry(session, entry, Action::WriteStateEntry(visiting))?;
        }
        // A migration to or from this host was interrupted. Either way, the domU has ended up here.
        MigrationState::Arriving | MigrationState::Leaving => {
            update_state_entry(session, entry, Action::RecordArrival)?;
        }
        // Only the cleanup of a migration is left. Its other host is dead, so this one does its own
        // part alone.
        MigrationState::Cleanup | MigrationState::Visiting
            if entry.is_unfinished() && dead_hosts.contains(&entry.host) =>
        {
            let now = Moment::from(session.context.system.now());
            for step in cleanup::steps_without_peer(before, entry, now) {
                update_state_entry(session, entry, step.action)?;
            }
        }
        // The entry is right, or its other host is not dead and can take part in `recover`.
        MigrationState::Cleanup | MigrationState::Visiting => {}
        // These are the states of a home. Another host has `Returning` only while it fetches back a
        // visitor that it had forwarded. That entry stays as it is.
        MigrationState::Away | MigrationState::Returning => {}
    }
    Ok(())
}
