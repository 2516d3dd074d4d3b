//! Checks before a start whether the hosts that were declared dead still are. A start may go ahead
//! without such a host, whether it was declared dead here or on a peer.

use super::PeerQuery;
use crate::core::report::names::{ResourceName, add_missing};
use crate::core::stored::dead_host::DeadHost;
use crate::core::view::DomuView;
use crate::fleet::{namesakes, survivors};
use crate::host::observe::inventory;
use crate::host::peers::{PeerState, signs_of_life};
use crate::host::store::dead_hosts;
use crate::start::dead_hosts::wait_for_drbd;

impl PeerQuery<'_> {
    /// While this host was down, a dead one may have been back and have gone on without it. DRBD
    /// here shows nothing of that, but other hosts remember.
    pub(super) fn end_overtaken_declarations(&mut self) {
        let (system, host_state) = (self.system, self.host_state);
        for dead in dead_hosts::read(system) {
            let fleet = self
                .fleet
                .get_or_insert_with(|| namesakes::catch_up(system, host_state, &mut self.peers));
            if fleet.serial_if_mutual(&dead, &host_state.host) > dead.overruled_record {
                signs_of_life::record(system, &dead.host, "it has called this host dead since");
            }
        }
    }

    /// Brings the declarations on this host up to date, for a start on these resources.
    pub(super) fn check_own_declarations(&mut self, resources: &[&ResourceName]) {
        let (system, host_state) = (self.system, self.host_state);
        // The bitmap UUID that DRBD keeps for a dead host proves that it has not been back. A
        // resync between two survivors rewrites that UUID on its target. So the survivors first
        // compare what they know, and the target saves what its new UUID stands for.
        survivors::renew_absence_proofs(system, &host_state.host, &host_state.drbd, resources);
        let still_declared = signs_of_life::declarations_in_force(system, &host_state.drbd);
        self.probe_dead_hosts(&still_declared, resources);
    }

    /// Returns the declarations in the other hosts' `views` that still hold, because they count
    /// here too. If a host that was declared dead responds, the host that has declared it is told.
    pub(super) fn check_peer_declarations(
        &mut self,
        views: &[DomuView],
        resources: &[&ResourceName],
    ) -> Vec<DeadHost> {
        let declared_by_peers = views.iter().flat_map(|there| there.dead_hosts.clone());
        let mut declared: Vec<DeadHost> = declared_by_peers.collect();
        self.probe_dead_hosts(&declared, resources);
        declared.retain(|dead| !self.peers.has_responded(&dead.host));
        let us = &self.host_state.host;
        for there in views {
            for dead in &there.dead_hosts {
                if self.peers.has_responded(&dead.host) {
                    signs_of_life::report_to_peer(self.system, us, &there.host, &dead.host);
                }
            }
        }
        declared
    }

    /// Probes the hosts that were declared dead for one of these resources. A host that has been
    /// probed before is left out.
    fn probe_dead_hosts(&mut self, declared: &[DeadHost], resources: &[&ResourceName]) {
        let mut hosts = Vec::new();
        for dead in declared {
            let is_relied_on = resources.iter().any(|name| dead.disks.contains_key(name));
            let was_probed = matches!(
                self.peers.state(&dead.host),
                PeerState::ReachedByProbe | PeerState::NotReachedByProbe
            );
            if is_relied_on && !was_probed {
                add_missing(&mut hosts, [dead.host.clone()]);
            }
        }
        if hosts.is_empty() {
            return;
        }
        // One of them may be up again, so DRBD first gets some time to connect.
        wait_for_drbd(self.system, &self.host_state.drbd, resources);
        let mut witnesses = inventory::peers(self.host_state);
        witnesses.retain(|host| !hosts.contains(host) && self.is_worth_asking(host));
        self.peers.probe(self.system, &hosts, &witnesses);
    }
}
