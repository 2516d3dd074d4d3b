//! Reports what the steps of a cleanup cannot put right.
//!
//! Each such thing is added to `Settlement::pending`, and is printed as `Cleanup pending`. There
//! are two kinds: what a later `recover` can finish, and what needs a person.

use super::Cleanup;
use crate::core::migration::outcome::Outcome;
use crate::core::migration::split_brain::{self, disconnected_third_problem};
use crate::core::replication::connect;
use crate::core::report::advice::Advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::ResourceName;
use crate::core::view::{DomuView, ResourceView};
use crate::msg;

impl Cleanup<'_> {
    /// Reports something that a later `recover` can do. The migration stays in the state file.
    pub(super) fn defer_to_recover(&mut self, what: Message) {
        self.settlement.pending.push(what);
        self.settlement.needs_later_recover = true;
    }

    /// Reports something that needs a person, with advice. This alone does not keep the migration
    /// in the state file.
    fn report(&mut self, what: Message, advice: impl IntoIterator<Item = Advice>) {
        self.settlement.pending.push(what);
        self.settlement.advice.extend(advice);
    }

    /// Reports a target that is still Primary. Without a migration key, that role is the only sign
    /// that the target has kept its domain.
    pub(super) fn report_primary_target(&mut self) {
        let (to, tool) = (&self.migration.to, self.here.toolstack);
        let is_primary_there = |resource: &&ResourceView| {
            let mut links = resource.links_towards(to).into_iter();
            links.any(|link| link.is_connected() && link.is_primary())
        };
        let Some(resource) = self.here.replicas.iter().find(is_primary_there) else {
            return;
        };
        let name = resource.name();
        let see = Advice::See(format!("{tool} list")).on(to);
        let destroy = Advice::Do(msg!("If a paused domain stays there, destroy it."));
        let what = msg!("DRBD {} is still Primary on {}", name, to);
        self.report(what, [see, destroy]);
    }

    /// Reports a resource that stays StandAlone, with advice that is complete by itself.
    pub(super) fn report_split(&mut self, resource: &ResourceView, there: &DomuView) {
        let was_tried = self.has_tried_to_connect(resource.name());
        let split = split_brain::split_between_two(resource, self.here, Some(there), was_tried);
        self.report(split.note.what, split.note.advice);
    }

    /// Reports the resources of this migration that are not connected again, with advice.
    pub(super) fn report_disconnected(&mut self, there: &DomuView) {
        for name in &self.migration.affected_resources {
            // The link is down, or the resource is down on one of the hosts.
            if !self.is_connected_to_peer(name) && !self.is_standalone_with_peer(name) {
                self.defer_to_recover(not_connected(name));
                let advice = self.how_to_reconnect(name, there);
                self.settlement.advice.push(advice);
            }
            // The state file does not wait for a third host. One that is down connects by itself.
            if let Some(problem) = disconnected_third_problem(name, self.here, there) {
                self.report(problem.note.what, problem.note.advice);
            }
        }
    }

    /// The advice for a resource that is neither connected nor StandAlone: to bring it up on the
    /// host where it is down, or else to repair the link.
    fn how_to_reconnect(&self, name: &ResourceName, there: &DomuView) -> Advice {
        for end in [self.here, there] {
            let is_up = end.replica(name).is_some_and(|r| r.replica.is_up());
            if !is_up {
                let up = Advice::Fix(format!("drbdadm up {name}"));
                let configured = self.here.replica(name).map(|resource| &resource.configured);
                // `drbdadm up` also connects. Where that is unsafe, safer advice replaces it.
                return connect::guard_adjust_advice(up, configured, None).on(&end.host);
            }
        }
        Advice::Do(msg!("Restore the network link between the hosts."))
    }

    /// Reports the split brains of shared resources. If the domU has arrived, a lost connection is
    /// reported even before DRBD calls it a split brain: the guest now writes to the other replica.
    pub(super) fn report_shared_splits(&mut self) {
        let splits = split_brain::shared_resource_problems(self.here, self.there);
        let has_arrived = matches!(self.settlement.outcome, Outcome::Arrived(_));
        for resource in &self.here.shared_replicas {
            let name = resource.name();
            let is_reported = splits.iter().any(|split| split.resource == *name);
            if has_arrived && !is_reported && !resource.is_connected_to(&self.migration.to) {
                let what = msg!(
                    "the shared resource {} has lost its connection, which may be a split brain",
                    name
                );
                self.report(what, [OwnCommand::StatusOfFleet.as_see()]);
            }
        }
        for split in splits {
            self.report(split.note.what, split.note.advice);
        }
    }
}

pub(super) fn not_connected(name: &ResourceName) -> Message {
    msg!("DRBD resource {} is not connected", name)
}
