//! The problems of a domU's entry in a state file: its migration is unfinished, or the domU is not
//! where the entry says.
//!
//! `on` is the domU as one host has it, and `entry` is the state entry of that host. `entry.host`
//! is the other host of the migration. A host is *retired* if neither the table nor drbd.conf names
//! it for the domU any more.

use super::other_domu_using_disks;
use crate::core::drbd::links::DrbdLink;
use crate::core::fleet::diagnosis::Problem;
use crate::core::fleet::model::{Domu, DomuOnHost, Location};
use crate::core::report::message::Message;
use crate::core::stored::state_file::{MigrationState, StateEntry};
use crate::msg;

impl<'a> Domu<'a> {
    /// The problem of an unfinished migration in the state file, or of a pending cleanup.
    pub(super) fn unfinished_migration_problem(
        &self,
        on: &DomuOnHost<'a>,
        entry: &StateEntry,
    ) -> Option<Problem> {
        let host = entry.host.clone();
        if entry.state.is_in_flight() {
            return Some(Problem::Interrupted(host, interruption(on, entry)));
        }
        // The entry names a retired host, and `recover` can end it without that host.
        let is_recoverable_alone = on.entry_recoverable_without_peer().is_some();
        if is_recoverable_alone && on.is_retired(&host) {
            return Some(Problem::OutdatedEntry(entry.clone()));
        }
        if !entry.resources_to_restore.is_empty() {
            // A host that has not answered is up all the same if DRBD is connected.
            let is_up =
                self.has_answered(&host) || on.disks.iter().all(|disk| disk.replica.is_connected());
            return Some(Problem::CleanupPending {
                dual_primary_resources: entry.resources_to_restore.clone(),
                waits_for: (!is_up).then_some(host),
            });
        }
        // An entry `Cleanup` without options to restore means that the peer is still to be told where
        // the domU runs. If there is a split brain, only that is reported: the `recover` for it
        // tells the peer as well.
        let is_split = on.links().any(DrbdLink::is_standalone);
        (entry.state == MigrationState::Cleanup && !is_split)
            .then_some(Problem::PeerNotNotified(host))
    }

    /// The problem of a domU that is not where the state file says.
    pub(super) fn misplacement_problem(
        &self,
        on: &DomuOnHost<'a>,
        entry: &StateEntry,
    ) -> Option<Problem> {
        let host = entry.host.clone();
        match entry.state {
            MigrationState::Away | MigrationState::Passed if on.running_domain().is_some() => {
                Some(Problem::RunsHereButRecordedOn(host))
            }
            MigrationState::Away if self.is_stopped_away(on) => {
                // DRBD looks the same while the domU reboots there. Only that host could tell.
                if !self.was_asked(&host) {
                    Some(Problem::StoppedOrRebootingAway(host))
                } else {
                    Some(Problem::StoppedAway(host))
                }
            }
            // The domU's home is retired, and the host to which it was passed has no entry for it
            // any more. This entry is the last trace of the migration.
            MigrationState::Passed
                if on.has_forwarded_for_retired_home()
                    && self.has_answered(&host)
                    && self.state_entries().count() == 1 =>
            {
                Some(Problem::OutdatedEntry(entry.clone()))
            }
            // `on` has forwarded the domU, and was not told that it has gone home from there.
            MigrationState::Passed if self.is_seen_on_home() => {
                Some(Problem::ReturnedHomeUnrecorded {
                    home: self.home()?.clone(),
                    recorded: host,
                })
            }
            MigrationState::Away | MigrationState::Passed if self.is_entry_outdated(on, entry) => {
                Some(Problem::OutdatedEntry(entry.clone()))
            }
            // The visitor is gone. If another domU has its disks, that is reported instead.
            MigrationState::Visiting
                if on.domains.is_empty() && other_domu_using_disks(on).is_none() =>
            {
                // If its home reports it as stopped, that is enough: the start that is advised
                // there corrects both state files.
                let is_reported_by_home =
                    self.hosts.iter().any(|other| self.is_stopped_away(other));
                (!is_reported_by_home).then_some(Problem::VisitorGone(host))
            }
            // The entry is right, or `unfinished_migration_problem` deals with it.
            _ => None,
        }
    }

    /// Whether the entry leads to a host that neither has the domU nor has forwarded it.
    pub(in crate::core::fleet) fn is_entry_outdated(
        &self,
        on: &DomuOnHost<'a>,
        entry: &StateEntry,
    ) -> bool {
        let actual_host = match &self.location {
            Location::On(host, _) => *host,
            Location::PrimaryOn(Some(host)) => host,
            // No domain or role names the one host that has the domU, so the entry may be right.
            _ => return false,
        };
        // The domU is where the entry says, or it is on `on` itself, which other rules report.
        if *actual_host == entry.host || actual_host == on.host {
            return false;
        }
        // The domU is on a third host. The entry is still right if `entry.host` has forwarded the
        // domU or was about to, so it is outdated only if that host has answered, and has no such entry.
        self.on(&entry.host).is_some_and(|next| {
            !next.has_state(MigrationState::Passed) && !next.has_state(MigrationState::Leaving)
        })
    }
}

/// What an interrupted migration has left on `on`.
fn interruption(on: &DomuOnHost<'_>, entry: &StateEntry) -> Message {
    let host = &entry.host;
    let is_running = on.running_domain().is_some();
    if entry.state.is_incoming() {
        return if is_running {
            msg!("interrupted migration from {}", host)
        } else {
            msg!("not running here: interrupted migration from {}", host)
        };
    }
    // `xl` renames the source's domain when it hands the domU over. `domain()` is the one under the
    // domU's own name, so if that is suspended, the migration has stopped before that point.
    let is_frozen = on.domain().is_some_and(|it| it.state.is_suspended());
    let mut links = on.exclusive_disk_links();
    let is_handed_over = links.any(|link| link.is_primary() && link.leads_to(host));
    if is_running {
        msg!("interrupted migration to {}", host)
    } else if is_frozen {
        msg!(
            "down, frozen (suspended) by an interrupted migration to {}",
            host
        )
    } else if is_handed_over {
        msg!("interrupted migration to {}, which uses its disks", host)
    } else {
        msg!("not running here: interrupted migration to {}", host)
    }
}
