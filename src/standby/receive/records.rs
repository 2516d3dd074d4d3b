//! Updates what this host has recorded about a domU by a peer's list: a takeover may be over,
//! and a `stop` or `start` may have been missed.

use super::Standby;
use crate::core::drbd::Role;
use crate::core::drbd::links::DrbdLink;
use crate::core::lifecycle::events::PlacementEvent;
use crate::core::lifecycle::permission::permit;
use crate::core::protocol::lifecycle::LifecycleRequest;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, ResourceName};
use crate::core::stored::domu_list::ListedDomu;
use crate::host::placement;

impl Standby<'_> {
    /// Ends the takeover of a domU that runs on its home again, if the peer is that home.
    ///
    /// The home may have given the domU other disks, which the config here does not name. This host
    /// then cannot see by itself that the domU runs there. The list names the disks in use.
    pub(super) fn end_takeover_if_home(&self, domu: &DomuName, listed: &ListedDomu) {
        let (system, host_state) = (self.system, self.host_state);
        if !listed.is_from_home() || !placement::has_takeover(system, domu) {
            return;
        }
        // The takeover stays while the domU is here, and during a move, which needs it if it fails.
        if host_state.has_domain(domu) || host_state.is_migrating_or_locked(system, domu) {
            return;
        }
        // The list alone is not trusted: DRBD must show that the peer uses one of those disks.
        let mut in_use = listed.resources_in_use.iter();
        if in_use.any(|name| self.is_used_by_peer(name)) {
            let here = host_state.minimal_view_for_disks(system, domu, &[]);
            // "Unasked": there is no view of the peer, only its list.
            let event = PlacementEvent::RunsOnUnasked {
                host: self.peer,
                is_home_by_its_list: true,
            };
            system.log_error(placement::record_here(system, &here, event));
        }
    }

    /// Whether DRBD shows the resource as Secondary here, and as Primary on a host that may be the
    /// peer.
    fn is_used_by_peer(&self, name: &ResourceName) -> bool {
        let Some(resource) = self.host_state.drbd.resource_without_options(name) else {
            return false;
        };
        let is_peer_primary =
            |link: &DrbdLink<'_>| link.is_primary() && link.may_lead_to(self.peer);
        let has_primary_peer = resource.links().iter().any(is_peer_primary);
        resource.replica.role == Role::Secondary && has_primary_peer
    }

    /// Saves the list's mark if this host has missed that `stop` or `start`. The peer needs the
    /// same permission as for a request to set the mark.
    pub(super) fn save_mark(&self, domu: &DomuName, listed: &ListedDomu) -> Result<(), Message> {
        let system = self.system;
        let Some(mark) = listed.mark.as_ref().filter(|mark| mark.is_well_formed()) else {
            return Ok(());
        };
        let here = self.view(domu);
        let request = LifecycleRequest::Mark(mark.clone());
        if mark.replaces(here.mark()) && permit(&request, &here, self.peer).is_ok() {
            placement::record_here(system, &here, PlacementEvent::MarkReceived(mark))?;
        }
        Ok(())
    }
}
