//! Gathers the facts on which [`may_connect`] decides whether this host may connect to a peer.
//!
//! A connect can make DRBD overwrite one side: by an automatic policy for split brains, or because
//! only the other side has the quorum. So `may_connect` judges both ends of the connection, each
//! described by a [`LinkEnd`]. This host's end is always read. The other host is asked about its
//! end only if that can change the decision.

use super::read_with_options;
use crate::core::drbd::Peer;
use crate::core::drbd::links::DrbdLink;
use crate::core::replication::connect::{ConnectIntent, ConnectPermit, LinkEnd, may_connect};
use crate::core::report::message::Message;
use crate::core::report::names::HostName;
use crate::core::view::ResourceView;
use crate::host::act::actions::ActionContext;
use crate::host::observe::hostname;
use crate::host::peers::Peers;
use crate::msg;

impl ActionContext<'_> {
    /// Decides whether the connect may be made. That is checked here, at the last moment, even if a
    /// peer has asked for the connect, because only this host can vouch for its own disk.
    pub(super) fn connect_permit(
        &self,
        resource: &ResourceView,
        peer: &Peer,
        intent: ConnectIntent,
    ) -> Result<ConnectPermit, Message> {
        let system = self.system;
        let (this_host, name) = (hostname::host(system)?, &resource.replica.resource);
        let local_end = self.read_local_end(&this_host, resource, peer)?;
        let link = DrbdLink::of(peer, Some(&resource.configured));
        // Until the other host has answered, its role, its changes and its quorum are unknown.
        let mut peer_end = LinkEnd::far_end_of(name, &link);
        // DRBD may overwrite the end without the quorum. An end without a disk has no data at
        // stake. To resume connecting to an absent third only restores the state from before the
        // migration.
        let does_quorum_matter = resource.configured.quorum
            && !link.is_diskless
            && intent != ConnectIntent::ResumeConnecting;
        // The host is asked only if its end can matter.
        if does_quorum_matter || is_refused_by_policy(&local_end, &peer_end) {
            // If DRBD names no host, a resource's only peer must be the partner.
            let only_peer = (resource.replica.peers.len() == 1).then_some(self.partner);
            let hosts = Vec::from_iter(link.host().or(only_peer).cloned());
            let wanted = [(self.domu.clone(), vec![name.clone()])];
            let mut answers = Peers::new(system, &this_host).ask_all(system, &hosts, &wanted);
            if let Some(there) = answers.pop() {
                peer_end = LinkEnd::of(&there, name, &this_host);
            }
        }
        may_connect(&local_end, &peer_end, intent).map_err(|refusal| refusal.message())
    }

    /// This host's end of the connection to `peer`.
    fn read_local_end(
        &self,
        this_host: &HostName,
        resource: &ResourceView,
        peer: &Peer,
    ) -> Result<LinkEnd, Message> {
        // Only DRBD 9 has names for its connections.
        if !peer.is_named() {
            return Ok(LinkEnd::from_view(this_host, resource, Some(peer)));
        }
        // DRBD 9 keeps its policies for split brains while it is StandAlone, whatever drbd.conf
        // says. So the options in force count too.
        let name = &resource.replica.resource;
        let (drbd, mut in_force) = read_with_options(self.system, self.drbd.clone(), name)?;
        if in_force.options.is_none() {
            return Err(msg!("cannot read the DRBD options of {}", name));
        }
        // `self.drbd` may be older than `resource`, so the role and the disks come from `resource`.
        in_force.replica = resource.replica.clone();
        // The metadata may show that this end has begun no data generation of its own.
        // `may_connect` then knows that it cannot overwrite the other end by its quorum.
        if resource.configured.quorum {
            drbd.add_generations(self.system, [&mut in_force.replica]);
        }
        // `in_force` has drbd.conf as it was when `self.drbd` was read. The file may have changed
        // since, so its policies in the newer `resource` are added.
        Ok(LinkEnd::from_view(this_host, &in_force, Some(peer)).with_policies_of(resource))
    }
}

/// Whether a policy for split brains forbids the connect. Of an unknown end the worst is assumed,
/// so the policy may prove harmless once that end is known.
fn is_refused_by_policy(local_end: &LinkEnd, peer_end: &LinkEnd) -> bool {
    may_connect(local_end, peer_end, ConnectIntent::KeepBothSides)
        .is_err_and(|refusal| refusal.is_by_policy())
}
