//! The steps that clean up when it is known where the domU is: stale domains, DRBD roles and
//! options, and the state files of both hosts.
//!
//! `here` is the source of the migration, and the **peer**, `there`, is its target. An **end** is
//! either of them. `recover` also runs this on a host that was not the source, such as the target
//! of a failed migration. That host then takes the source's part: if the domU runs on the peer, it
//! counts as arrived there.
//!
//! Given the [`Outcome`], [`clean_up`] adds steps to a [`Settlement`]. The caller does them,
//! inspects both hosts, and asks again. It records in the [`Migration`] which connects it has tried,
//! so that none is repeated. For a domU that has arrived or stayed, the steps are:
//!
//! 1. Write the **interim** state entry: where the domU is, and what is still to be restored.
//! 2. Destroy the stale domain and demote the disks, on the host that does not have the domU.
//! 3. Restore the DRBD options that the migration has changed, and connect what is StandAlone.
//! 4. Tell the peer, and write the **final** entry, unless something is left for a later `recover`.
//!
//! This file has the steps for each outcome. They are made of these parts:
//!
//! * [`state_entries`]: what the state files of both hosts get.
//! * [`restore`]: DRBD's options and connections.
//! * [`reports`]: what is left to a later `recover`, or to a person.
//!
//! [`lost_peer`] has the shorter cleanup for a migration whose other host is dead or retired.

mod lost_peer;
mod reports;
mod restore;
mod state_entries;

pub(crate) use self::lost_peer::steps_without_peer;
pub(crate) use self::restore::resources_with_changed_options;

use crate::core::action::{Action, Side, Step};
use crate::core::fleet::model::third_primary;
use crate::core::migration::Migration;
use crate::core::migration::outcome::{Outcome, PeerView, Settlement};
use crate::core::migration::split_brain::is_either_standalone;
use crate::core::report::names::ResourceName;
use crate::core::stored::state_file::MigrationState;
use crate::core::view::{DomainNameKind, DomainView, DomuView, ResourceView};

/// Adds the cleanup steps to `settlement`. What a person has to do for the cleanup is put before
/// the advice that `settlement` already has, because DRBD has to be connected before the domU is
/// started.
pub(crate) fn clean_up(
    settlement: Settlement,
    here: &DomuView,
    peer: PeerView<'_>,
    migration: &Migration,
) -> Settlement {
    let there = match peer {
        PeerView::Inspected(there) => Some(there),
        PeerView::Unavailable(_) | PeerView::NoMigrationKey => None,
    };
    let mut cleanup = Cleanup {
        here,
        peer,
        there,
        migration,
        settlement,
    };
    let earlier_advice = std::mem::take(&mut cleanup.settlement.advice);
    match cleanup.settlement.outcome {
        Outcome::Arrived(_) => cleanup.after_arrival(),
        Outcome::Stayed(_) => cleanup.after_staying(),
        // Something is wrong on the target: only the state file is written.
        Outcome::ArrivedWithProblems(_) => {
            cleanup.write_interim_entry(cleanup.entry_after_arrival())
        }
        Outcome::RunsNowhere(_) => cleanup.while_running_nowhere(),
        Outcome::InProgress(_) | Outcome::Undecided(_) => {}
    }
    cleanup.reconnect_thirds_without_peer();
    cleanup.report_shared_splits();
    cleanup.settlement.advice.extend(earlier_advice);
    cleanup.settlement
}

/// The cleanup steps for one inspection of both hosts, while they are being collected. The methods
/// only add steps and advice to `settlement`; they change nothing on a host.
struct Cleanup<'a> {
    here: &'a DomuView,
    peer: PeerView<'a>,
    /// The peer, if it could be inspected.
    there: Option<&'a DomuView>,
    migration: &'a Migration,
    settlement: Settlement,
}

impl Cleanup<'_> {
    /// Adds the steps for a domU that has arrived on the target: they remove what it has left here.
    fn after_arrival(&mut self) {
        let entry = self.entry_after_arrival();
        self.write_interim_entry(entry.clone());
        // Only a domain that the migration has renamed is its leftover. One that is dying goes by
        // itself, and one that executes is never destroyed.
        let is_stale = |domain: &&DomainView| {
            let state = &domain.domain.state;
            domain.name_kind != DomainNameKind::Plain && !state.dying && !state.is_executing()
        };
        let stale = self.here.domains.iter().find(is_stale);
        self.add_steps(stale.map(|domain| Step::here(destroy(domain))));
        self.add_steps(demote_steps(Side::Here, self.here));
        self.restore_options();
        self.tell_peer_of_arrival();
        self.write_final_entry(entry);
    }

    /// Adds the steps for a domU that has stayed on the source: they remove what the migration has
    /// left on the target.
    fn after_staying(&mut self) {
        let entry = self.migration.entry_when_stayed(&self.here.domu);
        self.write_interim_entry(entry.clone());
        if let Some(there) = self.there {
            let incoming = there.domain_named(DomainNameKind::Incoming);
            let incoming = incoming.filter(|domain| !domain.domain.state.dying);
            self.add_steps(incoming.map(|domain| Step::there(destroy(domain))));
            // A domain under the domU's own name is not destroyed, and may be using the disks.
            if there.domain_named(DomainNameKind::Plain).is_none() {
                self.add_steps(demote_steps(Side::There, there));
            }
        }
        if matches!(self.peer, PeerView::NoMigrationKey) {
            self.report_primary_target();
        }
        self.restore_options();
        self.tell_peer_of_stay();
        self.write_final_entry(entry);
    }

    /// Cleans up while the domU executes nowhere, and a person is told how to start it.
    ///
    /// The DRBD options are restored before that start: while two Primaries are allowed, the domU
    /// could be started on two hosts, and if the options differ, DRBD does not connect and cannot
    /// show which disk is newer. The state file keeps the migration until the domU runs again.
    fn while_running_nowhere(&mut self) {
        let here = self.here;
        // The options are restored on both hosts or on neither.
        let Some(there) = self.there else { return };
        // The peer has the domU in a migration with another host, or is sending it itself.
        let is_other_migration = there.entry_with(&here.host).is_none()
            || there.entry_state() == Some(MigrationState::Leaving);
        if there.state_entry.is_some() && is_other_migration {
            return;
        }
        // A third host that is Primary may have the domU by now.
        if third_primary(here, there).is_some() {
            return;
        }
        // A peer without an entry would refuse to demote (see `authorize::permit`).
        if !has_live_domain(there) && there.state_entry.is_some() {
            self.add_steps(demote_steps(Side::There, there));
        }
        if !has_live_domain(here) {
            self.add_steps(demote_steps(Side::Here, here));
        }
        // At most one host stays Primary: with a domain on each, the outcome is another one.
        self.restore_options();
    }

    fn add_steps(&mut self, steps: impl IntoIterator<Item = Step>) {
        self.settlement.steps.extend(steps);
    }

    fn is_peer_unavailable(&self) -> bool {
        matches!(self.peer, PeerView::Unavailable(_))
    }

    fn is_connected_to_peer(&self, name: &ResourceName) -> bool {
        let peer = self.there.map_or(&self.migration.to, |there| &there.host);
        let resource = self.here.replica(name);
        resource.is_some_and(|resource| resource.is_connected_to(peer))
    }

    /// Whether the resource is StandAlone on either host, as far as they could be inspected.
    fn is_standalone_with_peer(&self, name: &ResourceName) -> bool {
        if let Some(there) = self.there {
            return is_either_standalone(name, self.here, there);
        }
        let resource = self.here.replica(name);
        resource.is_some_and(|resource| resource.is_standalone_towards(&self.migration.to))
    }

    /// The cleanup connects a resource only once. If it is StandAlone again, that is a split brain.
    fn has_tried_to_connect(&self, name: &ResourceName) -> bool {
        self.migration.resources_tried_to_connect.contains(name)
    }

    /// Whether only a person may connect this resource if it is StandAlone.
    fn needs_person_to_connect(&self, name: &ResourceName) -> bool {
        // If the peer's state file does not have the migration any more, the domU may have been
        // started there since.
        let has_peer_forgotten = self.there.is_some_and(|there| there.state_entry.is_none());
        self.has_tried_to_connect(name) || has_peer_forgotten
    }
}

/// Whether that host has a domain of the domU that is not dying.
fn has_live_domain(end: &DomuView) -> bool {
    end.domains.iter().any(|domain| !domain.domain.state.dying)
}

fn destroy(domain: &DomainView) -> Action {
    Action::Destroy {
        name_kind: domain.name_kind,
        id: domain.domain.id,
    }
}

/// The steps that demote all of the domU's resources on that host.
fn demote_steps(side: Side, end: &DomuView) -> impl Iterator<Item = Step> {
    let primaries = end.resources_where(ResourceView::is_primary);
    let actions = primaries.into_iter().map(Action::Demote);
    actions.map(move |action| Step { side, action })
}
