//! The steps that clean up when it is known where the domU is: stale domains, DRBD roles and
//! options, and the state files of both hosts.
//!
//! `here` is the source of the migration, and the **peer**, `there`, is its target. An **end** is
//! either of them. Given the [`Outcome`], [`clean_up`] adds steps to a [`Settlement`]. The caller
//! does them, inspects both hosts, and asks again. For a domU that has arrived or stayed, they are:
//!
//! 1. Write the **interim** state entry: where the domU is, and what is still to be restored.
//! 2. Destroy the stale domain and demote the disks, on the host that does not have the domU.
//! 3. Restore the DRBD options that the migration has changed, and connect what is StandAlone.
//! 4. Tell the peer, and write the **final** entry, unless something is left for a later `recover`.
//!
//! An entry in the state [`MigrationState::Here`] only keeps track of a pending cleanup. Despite
//! its name, a host that does not have the domU can have one, too.

use crate::core::action::{Action, Side, Step};
use crate::core::advice::Advice;
use crate::core::command::OwnCommand;
use crate::core::drbd::connect::{self, ConnectIntent, LinkEnd, may_connect};
use crate::core::drbd::{DrbdVersion, Role};
use crate::core::fleet::third_primary;
use crate::core::message::Message;
use crate::core::migration::Migration;
use crate::core::migration::outcome::{Outcome, PeerView, Settlement};
use crate::core::migration::split_brain::{
    self, ResourceProblem, disconnected_third_problem, is_connected, is_either_standalone,
    is_standalone,
};
use crate::core::names::{ResourceName, unique};
use crate::core::snapshot::{DomainNameKind, DomainSnapshot, DomuSnapshot, ResourceSnapshot};
use crate::core::status_file::{MigrationState, Moment, StateEntry};
use crate::msg;

/// Adds the cleanup steps to `settlement`. What a person has to do for the cleanup is put before
/// the advice that `settlement` already has, because DRBD has to be connected before the domU is
/// started.
pub(crate) fn clean_up(
    settlement: Settlement,
    here: &DomuSnapshot,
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
            cleanup.write_interim_entry(cleanup.entry_when_arrived())
        }
        Outcome::RunsNowhere(_) => cleanup.while_running_nowhere(),
        Outcome::InProgress(_) | Outcome::Undecided(_) => {}
    }
    cleanup.reconnect_thirds();
    cleanup.report_shared_splits();
    cleanup.settlement.advice.extend(earlier_advice);
    cleanup.settlement
}

/// The steps that end a migration for which the domU has stayed or arrived here, and whose other
/// host will not answer.
pub(crate) fn steps_without_peer(
    here: &DomuSnapshot,
    entry: &StateEntry,
    now: Moment,
) -> Vec<Step> {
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
        // `Here` has only waited for this cleanup. No caller passes the other two states, in which
        // the domU belongs on another host.
        MigrationState::Here | MigrationState::Away | MigrationState::Passed => {
            Action::RemoveStateEntry
        }
    });
    actions.into_iter().map(Step::here).collect()
}

/// The cleanup steps for one inspection of both hosts, while they are being collected. The methods
/// only add steps and advice to `settlement`; they change nothing on a host.
struct Cleanup<'a> {
    here: &'a DomuSnapshot,
    peer: PeerView<'a>,
    /// The peer, if it could be inspected.
    there: Option<&'a DomuSnapshot>,
    migration: &'a Migration,
    settlement: Settlement,
}

impl Cleanup<'_> {
    /// The state entry of this host when the domU is on the peer. A standby, or a target at which
    /// the domU never arrived, needs none: it is not the domU's home, and has not passed it on.
    fn entry_when_arrived(&self) -> Option<StateEntry> {
        let has_left_from_here = match &self.here.state_entry {
            None => false,
            Some(entry) => match entry.state {
                MigrationState::Here => false,
                // With a previous host, this entry has replaced a `Passed`: the domU was forwarded
                // from here earlier.
                MigrationState::Arriving => entry.previous_host.is_some(),
                MigrationState::Leaving
                | MigrationState::Away
                | MigrationState::Returning
                | MigrationState::Visiting
                | MigrationState::Passed => true,
            },
        };
        if !has_left_from_here && !self.here.is_at_home() {
            return None;
        }
        self.migration.entry_when_arrived(&self.here.domu)
    }

    /// Adds the steps for a domU that has arrived on the target: they remove what it has left here.
    fn after_arrival(&mut self) {
        let entry = self.entry_when_arrived();
        self.write_interim_entry(entry.clone());
        // Only a domain that the migration has renamed is its leftover. One that is dying goes by
        // itself, and one that executes is never destroyed.
        let is_stale = |domain: &&DomainSnapshot| {
            let state = &domain.domain.state;
            domain.name_kind != DomainNameKind::Plain && !state.dying && !state.is_executing()
        };
        let stale = self.here.domains.iter().find(is_stale);
        self.add_steps(stale.map(|domain| Step::here(destroy(domain))));
        self.add_steps(demote_steps(Side::Here, self.here));
        self.restore_options();
        self.notify_peer();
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
        // As long as DRBD is not connected, the target must still expect the domU: else it does not
        // let this host connect the resources there.
        if !self.settlement.needs_later_recover && self.must_tell_peer_of_stay() {
            self.add_steps([Step::there(Action::CancelIncoming)]);
        }
        self.write_final_entry(entry);
    }

    /// Whether the peer must be told that the domU is here. It must if it still expects the domU.
    /// It also must if the domU was started here while the peer was down, and the peer still has it
    /// as a visitor.
    fn must_tell_peer_of_stay(&self) -> bool {
        let Some(there) = self.there else {
            return false;
        };
        let entry_here = self.here.state_entry.as_ref();
        let was_started = entry_here.is_some_and(|entry| entry.state == MigrationState::Here);
        let visits = |entry: &StateEntry| entry.is_visiting_from(&self.here.host);
        let has_stale_visit =
            there.domains.is_empty() && there.state_entry.as_ref().is_some_and(visits);
        there.has_migration_in_flight() || (was_started && has_stale_visit)
    }

    /// Reports a target that is still Primary. Without a migration key, that role is the only sign
    /// that the target has kept its domain.
    fn report_primary_target(&mut self) {
        let (to, tool) = (&self.migration.to, self.here.toolstack);
        let is_primary_there = |resource: &&ResourceSnapshot| {
            let links = resource.links_towards(to);
            links
                .iter()
                .any(|link| link.is_connected() && link.is_primary())
        };
        let Some(resource) = self.here.replicas.iter().find(is_primary_there) else {
            return;
        };
        let name = &resource.replica.resource;
        self.report(ResourceProblem {
            resource: name.clone(),
            what: msg!("DRBD {} is still Primary on {}", name, to),
            advice: vec![
                Advice::See(format!("{tool} list")).on(to),
                Advice::Do(msg!("If a paused domain stays there, destroy it.")),
            ],
        });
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
        let is_other_migration = |entry: &StateEntry| {
            !entry.host.same_host(&here.host) || entry.state == MigrationState::Leaving
        };
        if there.state_entry.as_ref().is_some_and(is_other_migration) {
            return;
        }
        // A third host that is Primary may have the domU by now.
        if third_primary(here, there).is_some() {
            return;
        }
        let has_no_live_domain =
            |end: &DomuSnapshot| end.domains.iter().all(|domain| domain.domain.state.dying);
        // A peer without an entry would refuse to demote (see `authorize::permit`).
        if has_no_live_domain(there) && there.state_entry.is_some() {
            self.add_steps(demote_steps(Side::There, there));
        }
        if has_no_live_domain(here) {
            self.add_steps(demote_steps(Side::Here, here));
        }
        // Dual-primary mode cannot end while both hosts stay Primary, each for its own domain.
        let both_primary = primaries(there).any(|name| primaries(here).any(|other| other == name));
        if has_no_live_domain(there) || has_no_live_domain(here) || !both_primary {
            self.restore_options();
        }
    }

    /// Reconnects the third hosts while the peer cannot be inspected, because this host may need
    /// them for its quorum. The options stay as they are. If the peer can be inspected, restoring
    /// the options reconnects them.
    fn reconnect_thirds(&mut self) {
        let Some(entry) = &self.here.state_entry else {
            return;
        };
        if !self.is_peer_unavailable() {
            return;
        }
        // It is tried only once, and not while the migration that disconnected them may go on.
        if self.migration.has_reconnected_thirds
            || matches!(self.settlement.outcome, Outcome::InProgress(_))
        {
            return;
        }
        for resource in entry
            .resources_to_restore
            .iter()
            .filter_map(|name| self.here.replica(name))
        {
            // A third host that connected to a resource with two Primaries would go StandAlone.
            if resource.replica.peer_is_primary() && resource.replica.role == Role::Primary {
                continue;
            }
            for link in resource.links_to_thirds(&self.migration.to) {
                if link.is_standalone()
                    && let Some(host) = link.host()
                {
                    let connect =
                        Action::ConnectTo(resource.replica.resource.clone(), host.clone());
                    self.add_steps([Step::here(connect)]);
                }
            }
        }
    }

    fn add_steps(&mut self, steps: impl IntoIterator<Item = Step>) {
        self.settlement.steps.extend(steps);
    }

    /// Writes where the domU is before any other step, with the resources that are not restored
    /// yet. `final_entry` is what this host will have in the end, if anything.
    fn write_interim_entry(&mut self, final_entry: Option<StateEntry>) {
        let unrestored = self.unrestored_resources();
        let waits_for_peer = self.is_peer_unavailable() && self.here.state_entry.is_some();
        let entry = match final_entry {
            Some(entry) => entry,
            None if unrestored.is_empty() && !waits_for_peer => return,
            // A host that will end up without an entry still needs one while something is left to
            // do.
            None => {
                let (domu, to) = (&self.here.domu, &self.migration.to);
                self.migration.state_entry(domu, MigrationState::Here, to)
            }
        };
        self.write_entry(StateEntry {
            resources_to_restore: unrestored,
            ..entry
        });
    }

    /// The resources that stay in the state entry: those whose options are still changed here, or
    /// that are not connected again. While the peer cannot be inspected, its options may not be
    /// restored, so all resources of the migration stay.
    fn unrestored_resources(&self) -> Vec<ResourceName> {
        let mut unrestored = resources_with_changed_options(self.here);
        for name in &self.migration.affected_resources {
            // Only a person can end a split brain, so the state file does not wait for that.
            let is_split = self.needs_person_to_connect(name) && self.is_standalone(name);
            let is_done = !self.is_peer_unavailable() && (self.is_connected(name) || is_split);
            if !is_done {
                unrestored.push(name.clone());
            }
        }
        unique(unrestored)
    }

    fn is_peer_unavailable(&self) -> bool {
        matches!(self.peer, PeerView::Unavailable(_))
    }

    /// Whether only a person may connect this resource if it is StandAlone. That is so if the
    /// cleanup has tried it once already. It is also so if the peer's state file does not have the
    /// migration any more, because the domU may have been started there since.
    fn needs_person_to_connect(&self, name: &ResourceName) -> bool {
        self.migration.reconnected_resources.contains(name) || self.has_peer_forgotten()
    }

    /// Writes the entry, unless only its time would change.
    fn write_entry(&mut self, entry: StateEntry) {
        let since = entry.since;
        let current = self
            .here
            .state_entry
            .clone()
            .map(|current| StateEntry { since, ..current });
        if current.as_ref() != Some(&entry) {
            self.add_steps([Step::here(Action::WriteStateEntry(entry))]);
        }
    }

    /// Restores the options of drbd.conf on both hosts or on neither: if they differ, DRBD does not
    /// connect (`incompatible allow-two-primaries settings`). Then connects what is StandAlone for
    /// that reason.
    fn restore_options(&mut self) {
        let changed = resources_with_changed_options(self.here);
        match self.peer {
            PeerView::Inspected(there) => {
                let changed_there = resources_with_changed_options(there);
                let first_restore = self.settlement.steps.len();
                for name in unique(changed.iter().chain(&changed_there)) {
                    if changed_there.contains(name) {
                        self.add_steps([restore_options_step(Side::There, name)]);
                    }
                    if changed.contains(name) {
                        self.add_steps([restore_options_step(Side::Here, name)]);
                    }
                }
                self.connect_standalone(there, first_restore);
                self.report_disconnected(there);
            }
            PeerView::Unavailable(why) => {
                if self.here.state_entry.is_some() {
                    self.defer_to_recover(why.clone());
                }
            }
            // DRBD passes the option on to a connected peer, and nothing else was changed there.
            PeerView::NoMigrationKey => {
                for name in &changed {
                    if self.is_connected(name) {
                        self.add_steps([restore_options_step(Side::Here, name)])
                    } else {
                        self.defer_to_recover(not_connected(name))
                    }
                }
            }
        }
    }

    /// Connects each resource of this migration that is StandAlone, once. If it is StandAlone again
    /// afterwards, that is a split brain. `first_restore` is the index of the first of the steps
    /// that restore the options.
    fn connect_standalone(&mut self, there: &DomuSnapshot, first_restore: usize) {
        for resource in &self.here.replicas {
            let name = &resource.replica.resource;
            let mut entries = self.here.state_entry.iter().chain(&there.state_entry);
            let is_of_this_migration = self.migration.reconnected_resources.contains(name)
                || entries.any(|entry| entry.resources_to_restore.contains(name));
            if there.replica(name).is_none() || !is_of_this_migration || !self.is_standalone(name) {
                continue;
            }
            if self.needs_person_to_connect(name) {
                self.report_split(resource, there);
            } else if self.may_connect(name, there) {
                self.connect_both_ends(resource, there, first_restore);
            } else {
                // Only the present roles forbid the connect, so the migration stays in the state
                // file. A later `recover` may find other roles, with which DRBD overwrites nothing.
                self.settlement.needs_later_recover = true;
                self.report_split(resource, there);
            }
        }
    }

    /// Reports a resource that stays StandAlone, with advice that is complete by itself.
    fn report_split(&mut self, resource: &ResourceSnapshot, there: &DomuSnapshot) {
        let split = split_brain::split_between_two(
            resource,
            self.here,
            Some(there),
            Some(self.migration),
            &mut Vec::new(),
        );
        self.report(split);
    }

    /// Connects the peer, and then this host. `first_restore` is as for `connect_standalone`.
    fn connect_both_ends(
        &mut self,
        resource: &ResourceSnapshot,
        there: &DomuSnapshot,
        first_restore: usize,
    ) {
        let connect = Action::Connect(resource.replica.resource.clone());
        // A host removes an entry in the state `Here` when its last resource has been restored.
        let restoring_clears_peer_entry =
            there.state_entry.as_ref().map(|entry| entry.state) == Some(MigrationState::Here);
        if restoring_clears_peer_entry && is_standalone(resource, &there.host) {
            // Without an entry the peer refuses to connect, so it connects before its options are
            // restored. That is safe: this host is StandAlone, and DRBD compares nothing until it
            // connects, too.
            let steps = &mut self.settlement.steps;
            steps.insert(first_restore, Step::there(connect.clone()));
        } else {
            self.add_steps([Step::there(connect.clone())]);
        }
        self.add_steps([Step::here(connect)]);
    }

    /// Whether the two hosts may connect, in the roles that they have after the steps so far.
    fn may_connect(&self, name: &ResourceName, there: &DomuSnapshot) -> bool {
        let after_steps = |side: Side, end: LinkEnd| {
            let action = Action::Demote(name.clone());
            let is_demoted = self.settlement.steps.contains(&Step { side, action });
            if is_demoted { end.demoted() } else { end }
        };
        let local_end = after_steps(Side::Here, LinkEnd::of(self.here, name, &there.host));
        let peer_end = after_steps(Side::There, LinkEnd::of(there, name, &self.here.host));
        may_connect(&local_end, &peer_end, ConnectIntent::KeepBothSides).is_ok()
    }

    /// Reports the resources of this migration that are not connected again, with advice.
    fn report_disconnected(&mut self, there: &DomuSnapshot) {
        for name in &self.migration.affected_resources {
            // The link is down, or the resource is down on one of the hosts.
            if !self.is_connected(name) && !self.is_standalone(name) {
                self.defer_to_recover(not_connected(name));
                let advice = self.how_to_reconnect(name, there);
                self.settlement.advice.push(advice);
            }
            // The state file does not wait for a third host. One that is down connects by itself.
            if let Some(problem) = disconnected_third_problem(name, self.here, there) {
                self.report(problem);
            }
        }
    }

    /// The advice for a resource that is neither connected nor StandAlone: to bring it up on the
    /// host where it is down, or else to repair the link.
    fn how_to_reconnect(&self, name: &ResourceName, there: &DomuSnapshot) -> Advice {
        for end in [self.here, there] {
            let is_up = end.replica(name).is_some_and(|r| r.replica.is_up());
            if !is_up {
                let up = Advice::Fix(format!("drbdadm up {name}"));
                let file = self.here.replica(name).map(|resource| &resource.configured);
                return connect::guard_adjust_advice(up, file, None).on(&end.host);
            }
        }
        Advice::Do(msg!("Restore the network link between the hosts."))
    }

    fn is_connected(&self, name: &ResourceName) -> bool {
        let peer = self.there.map_or(&self.migration.to, |there| &there.host);
        let resource = self.here.replica(name);
        resource.is_some_and(|resource| is_connected(resource, peer))
    }

    /// Whether the resource is StandAlone on either host, as far as they could be inspected.
    fn is_standalone(&self, name: &ResourceName) -> bool {
        match self.there {
            Some(there) => is_either_standalone(name, self.here, there),
            None => {
                let resource = self.here.replica(name);
                resource.is_some_and(|resource| is_standalone(resource, &self.migration.to))
            }
        }
    }

    /// Whether the peer's state file does not have this migration any more.
    fn has_peer_forgotten(&self) -> bool {
        self.there.is_some_and(|there| there.state_entry.is_none())
    }

    /// Notes something that a later `recover` can do.
    fn defer_to_recover(&mut self, what: Message) {
        self.settlement.pending.push(what);
        self.settlement.needs_later_recover = true;
    }

    /// Reports the split brains of shared resources. If the domU has arrived, a lost connection is
    /// reported even before DRBD calls it a split brain: the guest now writes to the other replica.
    fn report_shared_splits(&mut self) {
        let splits = split_brain::shared_resource_problems(self.here, self.there);
        let has_arrived = matches!(self.settlement.outcome, Outcome::Arrived(_));
        for resource in &self.here.shared_replicas {
            let name = &resource.replica.resource;
            let is_reported = splits.iter().any(|split| split.resource == *name);
            if has_arrived && !is_reported && !is_connected(resource, &self.migration.to) {
                self.report(ResourceProblem {
                    resource: name.clone(),
                    what: msg!(
                        "the shared resource {} has lost its connection, which may be a split brain",
                        name
                    ),
                    advice: vec![OwnCommand::StatusOfFleet.as_see()],
                });
            }
        }
        for split in splits {
            self.report(split);
        }
    }

    fn report(&mut self, problem: ResourceProblem) {
        self.settlement.pending.push(problem.what);
        self.settlement.advice.extend(problem.advice);
    }

    /// Tells the peer that the migration is over, if its state file still has it. An entry can
    /// also list resources with nothing left to restore, if the peer has restored its options while
    /// this host was unreachable. Such an entry only waits for the connection.
    fn notify_peer(&mut self) {
        let Some(there) = self.there else { return };
        let entry = there.state_entry.as_ref();
        let lists_resources = entry.is_some_and(|entry| !entry.resources_to_restore.is_empty());
        let waits_needlessly = lists_resources
            && !self.settlement.needs_later_recover
            && resources_with_changed_options(there).is_empty();
        if there.has_migration_in_flight() || waits_needlessly {
            self.add_steps([Step::there(Action::RecordArrival)]);
        }
    }

    /// Writes the final entry, or clears it, if nothing is left for a later `recover`.
    fn write_final_entry(&mut self, entry: Option<StateEntry>) {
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
}

fn not_connected(name: &ResourceName) -> Message {
    msg!("DRBD resource {} is not connected", name)
}

fn destroy(domain: &DomainSnapshot) -> Action {
    Action::Destroy {
        name_kind: domain.name_kind,
        id: domain.domain.id,
    }
}

/// The resources whose options a migration has changed on that host and not restored yet. Options
/// that differ from drbd.conf but are not in the state file were changed by a person. DRBD 8.3
/// cannot change them at run time. A third host that is disconnected counts as a change.
pub(crate) fn resources_with_changed_options(end: &DomuSnapshot) -> Vec<ResourceName> {
    let Some(entry) = end.state_entry.as_ref() else {
        return vec![];
    };
    end.resources_where(|resource| {
        entry
            .resources_to_restore
            .contains(&resource.replica.resource)
            && end.major_version != Some(DrbdVersion::V83)
            && resource.replica.is_up()
            && (resource.has_changed_options()
                || !resource.standalone_thirds(&entry.host).is_empty())
    })
}

/// The domU's resources that are Primary on that host.
fn primaries(end: &DomuSnapshot) -> impl Iterator<Item = &ResourceName> {
    let replicas = end.replicas.iter().map(|resource| &resource.replica);
    let primary = replicas.filter(|replica| replica.role == Role::Primary);
    primary.map(|replica| &replica.resource)
}

pub(crate) fn demote_steps(side: Side, end: &DomuSnapshot) -> impl Iterator<Item = Step> {
    primaries(end).map(move |name| Step {
        side,
        action: Action::Demote(name.clone()),
    })
}

pub(crate) fn restore_options_step(side: Side, name: &ResourceName) -> Step {
    Step {
        side,
        action: Action::RestoreOptions(name.clone()),
    }
}
