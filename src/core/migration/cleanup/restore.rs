//! The steps of a cleanup for DRBD: restore the options of drbd.conf, and connect what the
//! migration has left StandAlone.
//!
//! The options are restored on both hosts or on neither. If they differ, DRBD does not connect
//! (`incompatible allow-two-primaries settings`), and goes StandAlone just as after a split brain.
//! So such a resource is connected once, with equal options. If it is StandAlone again at the next
//! inspection, it has a split brain.
//!
//! The action `RestoreOptions` does two more things on its host. It reconnects the third hosts that
//! the migration has disconnected, and removes the resource from the state entry.

use super::Cleanup;
use super::reports::not_connected;
use crate::core::action::{Action, Side, Step};
use crate::core::drbd::DrbdVersion;
use crate::core::migration::outcome::{Outcome, PeerView};
use crate::core::replication::connect::{ConnectIntent, LinkEnd, may_connect};
use crate::core::report::names::{ResourceName, unique};
use crate::core::stored::state_file::MigrationState;
use crate::core::view::{DomuView, ResourceView};

impl<'a> Cleanup<'a> {
    /// Restores the options and connections, as far as the peer can take part.
    pub(super) fn restore_options(&mut self) {
        match self.peer {
            PeerView::Inspected(there) => {
                let standalone = self.standalone_to_connect(there);
                self.restore_and_connect(&standalone, there);
                self.report_disconnected(there);
            }
            PeerView::Unavailable(why) => {
                // Without an entry, a later `recover` would have nothing to finish.
                if self.here.state_entry.is_some() {
                    self.defer_to_recover(why.clone());
                }
            }
            PeerView::NoMigrationKey => self.restore_options_without_key(),
        }
    }

    /// Restores the options, and then connects these resources: on the peer, and then here.
    fn restore_and_connect(&mut self, standalone: &[&ResourceView], there: &DomuView) {
        // A host removes an entry in the state `Cleanup` when its last resource has been restored.
        let restoring_clears_peer_entry = there.entry_state() == Some(MigrationState::Cleanup);
        let (mut before_restoring, mut after_restoring) = (Vec::new(), Vec::new());
        for resource in standalone {
            let connect = Action::Connect(resource.name().clone());
            if restoring_clears_peer_entry && resource.is_standalone_towards(&there.host) {
                // Without an entry the peer refuses to connect, so it connects before its options
                // are restored. That is safe: this host is StandAlone, and DRBD compares nothing
                // until it connects, too.
                before_restoring.insert(0, Step::there(connect.clone()));
            } else {
                after_restoring.push(Step::there(connect.clone()));
            }
            after_restoring.push(Step::here(connect));
        }
        self.add_steps(before_restoring);
        self.restore_options_on_both_ends(there);
        self.add_steps(after_restoring);
    }

    fn restore_options_on_both_ends(&mut self, there: &DomuView) {
        let changed_here = resources_with_changed_options(self.here);
        let changed_there = resources_with_changed_options(there);
        for name in unique(changed_here.iter().chain(&changed_there)) {
            if changed_there.contains(name) {
                self.add_steps([Step::there(Action::RestoreOptions(name.clone()))]);
            }
            if changed_here.contains(name) {
                self.add_steps([Step::here(Action::RestoreOptions(name.clone()))]);
            }
        }
    }

    /// Without a migration key, the migration has changed the options only here, and DRBD has
    /// passed that on to the peer. It passes the restored ones on too, but only while connected.
    fn restore_options_without_key(&mut self) {
        for name in resources_with_changed_options(self.here) {
            if self.is_connected_to_peer(&name) {
                self.add_steps([Step::here(Action::RestoreOptions(name))]);
            } else {
                self.defer_to_recover(not_connected(&name));
            }
        }
    }

    /// The StandAlone resources of this migration. Those that must not be connected are reported
    /// instead.
    fn standalone_to_connect(&mut self, there: &DomuView) -> Vec<&'a ResourceView> {
        let mut to_connect = Vec::new();
        for resource in &self.here.replicas {
            let name = resource.name();
            let needs_connect = there.replica(name).is_some()
                && self.is_of_this_migration(name, there)
                && self.is_standalone_with_peer(name);
            if !needs_connect {
                continue;
            }
            if self.needs_person_to_connect(name) {
                self.report_split(resource, there);
            } else if self.may_connect_after_steps(name, there) {
                to_connect.push(resource);
            } else {
                // Only the present roles forbid the connect, so the migration stays in the state
                // file. A later `recover` may find other roles, with which DRBD overwrites nothing.
                self.settlement.needs_later_recover = true;
                self.report_split(resource, there);
            }
        }
        to_connect
    }

    /// Whether the state entry of either end lists the resource, or the cleanup has tried to
    /// connect it. After that attempt the entries may lack it, because its options were restored.
    fn is_of_this_migration(&self, name: &ResourceName, there: &DomuView) -> bool {
        self.has_tried_to_connect(name)
            || self.here.has_to_restore(name)
            || there.has_to_restore(name)
    }

    /// Whether the two hosts may connect, in the roles that they have after the steps so far.
    fn may_connect_after_steps(&self, name: &ResourceName, there: &DomuView) -> bool {
        let after_steps = |side: Side, end: LinkEnd| {
            let action = Action::Demote(name.clone());
            let is_demoted = self.settlement.steps.contains(&Step { side, action });
            if is_demoted { end.demoted() } else { end }
        };
        let local_end = after_steps(Side::Here, LinkEnd::of(self.here, name, &there.host));
        let peer_end = after_steps(Side::There, LinkEnd::of(there, name, &self.here.host));
        may_connect(&local_end, &peer_end, ConnectIntent::KeepBothSides).is_ok()
    }

    /// Reconnects the third hosts while the peer cannot be inspected. Usually `RestoreOptions` does
    /// that, but it has to wait for the peer, and this host may need them for its quorum meanwhile.
    pub(super) fn reconnect_thirds_without_peer(&mut self) {
        let Some(entry) = &self.here.state_entry else {
            return;
        };
        // It is tried only once, and not while the migration that disconnected them may go on.
        let may_go_on = matches!(self.settlement.outcome, Outcome::InProgress(_));
        if !self.is_peer_unavailable() || self.migration.has_reconnected_thirds || may_go_on {
            return;
        }
        let names = entry.resources_to_restore.iter();
        for resource in names.filter_map(|name| self.here.replica(name)) {
            // A third host that connected to a resource with two Primaries would go StandAlone.
            if resource.replica.peer_is_primary() && resource.is_primary() {
                continue;
            }
            for link in resource.links_to_thirds(&self.migration.to) {
                if link.is_standalone()
                    && let Some(host) = link.host()
                {
                    let connect = Action::ConnectTo(resource.name().clone(), host.clone());
                    self.add_steps([Step::here(connect)]);
                }
            }
        }
    }
}

/// The resources on that host for which `RestoreOptions` has something to do: a migration has
/// changed their options or disconnected a third host, and that is not undone yet.
pub(crate) fn resources_with_changed_options(end: &DomuView) -> Vec<ResourceName> {
    let Some(entry) = end.state_entry.as_ref() else {
        return vec![];
    };
    // DRBD 8.3 cannot change the options at run time.
    if end.drbd_version == Some(DrbdVersion::V83) {
        return vec![];
    }
    end.resources_where(|resource| {
        // A resource that the entry does not list was changed by a person, if at all.
        let name = resource.name();
        if !entry.resources_to_restore.contains(name) || !resource.replica.is_up() {
            return false;
        }
        resource.has_changed_options() || !resource.standalone_thirds(&entry.host).is_empty()
    })
}
