//! Decisions about a migration, from views of both hosts.
//!
//! This file has [`Migration`], which describes one migration and derives the source's state entry
//! for each way in which it can end. The decisions are in the modules:
//!
//! * [`route`]: the hosts to which it may go.
//! * [`precheck`]: whether it may begin.
//! * [`plan`]: the steps up to the migration itself.
//! * [`receive_checks`]: what the target checks while it receives the domU.
//! * [`arrival`]: how the target cleans up after a success.
//! * [`outcome`] and [`cleanup`]: where the domU is after a success, a failure, a crash or a cut
//!   link, and the steps that clean up. A successful migration and a recovery are the same
//!   decision.
//! * [`reconnect`]: the split brains that need no person.
//! * [`split_brain`] and [`by_hand`]: the commands for what a person has to decide.
//! * [`authorize`]: which steps a peer may request here.
//! * [`end`]: the questions about one host that they have in common.

pub(crate) mod arrival;
pub(crate) mod authorize;
pub(crate) mod by_hand;
pub(crate) mod cleanup;
mod end;
pub(crate) mod outcome;
pub(crate) mod plan;
pub(crate) mod precheck;
pub(crate) mod receive_checks;
pub(crate) mod reconnect;
pub(crate) mod route;
pub(crate) mod split_brain;
#[cfg(test)]
pub(crate) mod testing;

use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::stored::state_file::{MigrationState, Moment, StateEntry};
use crate::core::view::DomuView;
use crate::msg;

/// How the domU gets to the target.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Transfer {
    /// The guest's memory is copied.
    Live,
    /// The guest is shut down, and started from the target's config.
    Cold,
}

/// A migration, as its source sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Migration {
    // What was asked for.
    /// The target.
    pub to: HostName,
    pub transfer: Transfer,
    /// The target has asked for it, with `reverse`.
    pub is_reverse: bool,
    /// The migration is part of a `migrate ALL` that a person has typed. The checks then refuse a
    /// target that has just been emptied itself, and may reboot. This is not set for an evacuation
    /// at shutdown, which cannot afford that refusal.
    pub is_typed_migrate_all: bool,
    /// Option `-p` of the domU's entry leaves it paused on the target.
    pub leave_paused: bool,
    /// Option `-s` of the domU's entry replaces ssh and migrate2.
    pub has_custom_transport: bool,

    // What is known at its beginning.
    /// The domU's home, if that is not the source.
    pub home: Option<HostName>,
    /// The host that the domU came from, if it is a visitor on the source.
    pub came_from: Option<HostName>,
    /// The time that its state entries get. The cleanup renews it before each decision.
    pub now: Moment,
    /// In a live migration, the resources for which it allows two Primaries. They stay in the state
    /// file until their options are restored and DRBD is connected, because only then is a split
    /// brain ruled out. In a cold move, all own resources of the domU.
    pub affected_resources: Vec<ResourceName>,

    // What the cleanup has done and seen so far. It decides anew after each step, and
    // `migration/session/settle.rs` keeps these up to date for the next decision.
    /// `xl` has said that the target reported success, or both steps of a cold move have worked.
    /// That counts only if the target cannot be inspected.
    pub success_reported: bool,
    /// The resources that the cleanup has tried to connect again. If one is StandAlone afterwards,
    /// it has a split brain.
    pub resources_tried_to_connect: Vec<ResourceName>,
    /// The third hosts were reconnected while the peer could not be inspected, which is tried only
    /// once.
    pub has_reconnected_thirds: bool,
    /// The suspended domain was resumed, which is tried only once.
    pub has_tried_resume: bool,
    /// The cleanup has waited long enough for a receiver on the target to end by itself.
    pub has_waited_for_receiver: bool,
}

impl Migration {
    /// A live migration from the domU's home to `host`.
    pub fn to(host: &HostName, now: Moment) -> Migration {
        Migration {
            to: host.clone(),
            transfer: Transfer::Live,
            is_reverse: false,
            is_typed_migrate_all: false,
            leave_paused: false,
            has_custom_transport: false,
            home: None,
            came_from: None,
            now,
            affected_resources: vec![],
            success_reported: false,
            resources_tried_to_connect: vec![],
            has_reconnected_thirds: false,
            has_tried_resume: false,
            has_waited_for_receiver: false,
        }
    }

    /// Rebuilds a migration from its entry in the state file, which is still there because the
    /// migration is unfinished or its options are not restored yet.
    pub(crate) fn of_entry(entry: &StateEntry, now: Moment) -> Migration {
        // A visitor's entry need not record a home. `entry.host` then counts as the home.
        let visitor_home = || entry.home.clone().or_else(|| Some(entry.host.clone()));
        let (home, came_from) = match entry.state {
            // These entries name the host that the domU came from. An arriving domU is treated as a
            // visitor, because it is one if it turns out to run here.
            MigrationState::Visiting | MigrationState::Arriving => {
                (visitor_home(), Some(entry.host.clone()))
            }
            // This entry names the host to which the domU went. The one that it came from is no
            // longer known, so the home stands in for it.
            MigrationState::Passed => (visitor_home(), visitor_home()),
            // In these entries, no recorded home means that this host is the home.
            MigrationState::Leaving
            | MigrationState::Away
            | MigrationState::Returning
            | MigrationState::Cleanup => (entry.home.clone(), entry.previous_host.clone()),
        };
        Migration {
            home,
            came_from,
            affected_resources: entry.resources_to_restore.clone(),
            ..Migration::to(&entry.host, now)
        }
    }

    /// An entry of this migration. Only a leaving domU keeps the host that it came from, so that
    /// its visit can be restored if the migration fails.
    fn state_entry(&self, domu: &DomuName, state: MigrationState, host: &HostName) -> StateEntry {
        let previous_host = match state {
            MigrationState::Leaving => self.came_from.clone(),
            _ => None,
        };
        StateEntry {
            home: self.home.clone(),
            previous_host,
            ..StateEntry::new(domu, state, host, self.now)
        }
    }

    /// Whether the target gets a copy of the source's config before the transfer. It gets none in a
    /// cold `reverse`: the target runs that command, and starts the domU from its own config.
    pub(crate) fn copies_config(&self, source: &DomuView, target: &DomuView) -> bool {
        let is_fetched_cold = self.is_reverse && self.transfer == Transfer::Cold;
        !is_fetched_cold && source.should_send_config_to(target)
    }

    /// The entry on the source before a cold move. `resources` are those that `recover` has to look
    /// at if the move is interrupted.
    pub(crate) fn entry_before_cold_move(
        &self,
        domu: &DomuName,
        resources: &[ResourceName],
    ) -> StateEntry {
        StateEntry {
            resources_to_restore: resources.to_vec(),
            ..self.state_entry(domu, MigrationState::Leaving, &self.to)
        }
    }

    /// The entry on the source when the domU is on the target. `None`: the target is its home.
    pub(crate) fn entry_when_arrived(&self, domu: &DomuName) -> Option<StateEntry> {
        match &self.home {
            None => Some(self.state_entry(domu, MigrationState::Away, &self.to)),
            Some(home) if *home == self.to => None,
            Some(_) => Some(self.state_entry(domu, MigrationState::Passed, &self.to)),
        }
    }

    /// The entry on the source while the cleanup is not over: `final_entry`, with the resources that
    /// are `unrestored`. A host that will end up without an entry needs one until then.
    pub(crate) fn interim_entry(
        &self,
        domu: &DomuName,
        final_entry: Option<StateEntry>,
        unrestored: Vec<ResourceName>,
    ) -> StateEntry {
        let cleanup = || self.state_entry(domu, MigrationState::Cleanup, &self.to);
        StateEntry {
            resources_to_restore: unrestored,
            ..final_entry.unwrap_or_else(cleanup)
        }
    }

    /// The entry on the source if the domU stays there. `None`: the source is its home.
    pub(crate) fn entry_when_stayed(&self, domu: &DomuName) -> Option<StateEntry> {
        self.came_from
            .as_ref()
            .map(|from| self.state_entry(domu, MigrationState::Visiting, from))
    }
}

/// Says why this entry of the state file needs a `recover`.
pub(crate) fn describe_unfinished(entry: &StateEntry) -> Message {
    if entry.state.is_in_flight() {
        msg!("interrupted migration ({})", entry.describe())
    } else {
        msg!("cleanup pending after its migration ({})", entry.host)
    }
}
