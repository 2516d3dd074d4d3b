//! What the decisions about a migration ask of the view of either *end*, its source or its
//! target.

use crate::core::report::names::{HostName, ResourceName};
use crate::core::storage::{DiskView, Promoter};
use crate::core::stored::state_file::{MigrationState, StateEntry};
use crate::core::view::DomuView;

impl DomuView {
    /// The state of the domU's entry in the state file.
    pub(crate) fn entry_state(&self) -> Option<MigrationState> {
        self.state_entry.as_ref().map(|entry| entry.state)
    }

    /// The entry in the state file, if it names that peer.
    pub(crate) fn entry_with(&self, peer: &HostName) -> Option<&StateEntry> {
        self.state_entry.as_ref().filter(|it| it.host == *peer)
    }

    /// The state of the entry, if it names that peer.
    pub(crate) fn state_with(&self, peer: &HostName) -> Option<MigrationState> {
        self.entry_with(peer).map(|entry| entry.state)
    }

    /// The entry in the state file, if it leaves something for `recover`.
    pub(crate) fn entry_to_recover(&self) -> Option<&StateEntry> {
        self.state_entry.as_ref().filter(|it| it.is_unfinished())
    }

    /// Whether the state file has the domU on its way to this host.
    pub(crate) fn expects_domu(&self) -> bool {
        self.entry_state().is_some_and(MigrationState::is_incoming)
    }

    pub(crate) fn expects_domu_from(&self, peer: &HostName) -> bool {
        self.expects_domu() && self.entry_with(peer).is_some()
    }

    /// Whether the entry in the state file has the resource among its `resources_to_restore`.
    pub(super) fn has_to_restore(&self, name: &ResourceName) -> bool {
        let entry = self.state_entry.as_ref();
        entry.is_some_and(|entry| entry.resources_to_restore.contains(name))
    }

    /// A `phy:` disk that neither `block-drbd` nor DRBD's `auto-promote` would promote on the
    /// target, so that `migrate2` has to.
    pub(super) fn disk_needing_migrate2(&self) -> Option<&DiskView> {
        let mut disks = self.disks.iter();
        disks.find(|disk| disk.promoter == Promoter::Nobody && disk.resource.is_some())
    }
}
