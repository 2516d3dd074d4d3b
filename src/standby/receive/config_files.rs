//! Stores the configs that come with a peer's list, and hides those that are obsolete.
//!
//! A new config is stored as a *copy*, from which the domU can be started. But a file that the
//! operator has written here is never replaced. Beside such a file, the new config is only stored
//! as an *offer*, which waits for `check --replace-config`.

use super::{NewConfig, Standby};
use crate::core::report::message::Message;
use crate::core::report::names::DomuName;
use crate::core::storage::writable_disks_only_in;
use crate::host::store::{config_copies, domu_records};
use std::path::Path;

impl Standby<'_> {
    /// Stores a new config as a copy, or offers it beside the operator's file.
    pub(super) fn install_config(&self, domu: &DomuName, new: NewConfig) -> Result<(), Message> {
        let (system, host_state) = (self.system, self.host_state);
        let (config_here, disks) = host_state.find_config(system, domu);
        let Some(config_here) = config_here else {
            return config_copies::save_copy(system, self.peer, domu, new.bytes);
        };
        if !config_here.is_copy() {
            // If it means the same as the operator's file, there is nothing to offer any more.
            if config_here.settings == Some(new.parsed.settings) {
                return config_copies::remove_offer(system, domu);
            }
            return config_copies::save_offer(system, self.peer, domu, new.bytes);
        }
        let new_disks = host_state.disks_of_config(system, &new.parsed.disks);
        let would_lose_a_disk = writable_disks_only_in(&disks, &new_disks).next().is_some();
        let bytes_here = system.read(Path::new(&config_here.path));
        if bytes_here.is_ok_and(|bytes| bytes == new.bytes) {
            return Ok(());
        }
        // After a takeover, the domU has written to the disks that the copy here names. If the new
        // config lacks one of them, the copy may be all that tells where the newest data is.
        if would_lose_a_disk && host_state.takeovers_in_force(system).contains_key(domu) {
            return Ok(());
        }
        config_copies::save_copy(system, self.peer, domu, new.bytes)
    }

    /// Hides the copy of a config, because the peer no longer keeps the domU. Its text is moved to
    /// a file from which no domU starts. A copy that another host has sent stays.
    pub(super) fn hide_copy(&self, domu: &DomuName) -> Result<(), Message> {
        let is_needed = self.needs_config_of(domu);
        let is_from_peer = domu_records::read(self.system, domu)
            .config
            .is_some_and(|received| received.from == *self.peer);
        if is_from_peer && !is_needed {
            config_copies::hide(self.system, domu)?;
        }
        Ok(())
    }

    /// Whether this host needs the domU's config, whatever the peer's list says.
    fn needs_config_of(&self, domu: &DomuName) -> bool {
        let (system, host_state) = (self.system, self.host_state);
        let placement = host_state.placement(system, domu, None);
        let mut lists = host_state.received_lists(system).iter();
        let own = host_state.own_list(system).current_record(domu);
        // This host keeps the domU, or a takeover of it is recorded.
        own.is_some_and(|record| !record.is_visitor)
            || placement.is_taken_over()
            // The domU is here, or this host takes part in its migration.
            || host_state.has_domain(domu)
            || host_state.state_file.state_entry(domu).is_some()
            // This host is its standby for another peer.
            || lists.any(|(host, list)| host != self.peer && list.current_record(domu).is_some())
    }
}
