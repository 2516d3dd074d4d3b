//! Describes one end of a DRBD connection for [`may_connect`](super::may_connect).
//!
//! Each constructor stands for one source of knowledge: a host's view, a link that leads to a
//! host, or nothing at all.

use crate::core::drbd::links::DrbdLink;
use crate::core::drbd::policies::SplitBrainPolicies;
use crate::core::drbd::{Peer, Replica, ResourceConfig, Role};
use crate::core::report::message::{Message, ToMessage};
use crate::core::report::names::{HostName, ResourceName};
use crate::core::view::{DomuView, ResourceView};

/// One end of a connection, as far as it decides which side DRBD overwrites.
#[derive(Debug, Clone)]
pub(crate) struct LinkEnd {
    pub(super) resource: ResourceName,
    /// What messages call the host of this end.
    pub(super) host: Message,
    pub(super) role: Role,
    /// What it has written without the other end, in KiB. `None`: unknown.
    pub(super) written_kib: Option<u64>,
    /// This end has no disk on purpose.
    pub(super) is_diskless: bool,
    /// Whether this end has a quorum. `None`: the resource uses none, or the end was not inspected.
    pub(super) quorum: Option<QuorumState>,
    /// This end may have begun a data generation while a peer was absent. Only metadata without
    /// any bitmap UUID rules that out.
    pub(super) may_have_own_generation: bool,
    /// The `after-sb` policies of all connections of this end. DRBD connects only ends that agree
    /// on them, so it is enough that one end tells.
    pub(super) policies: Vec<SplitBrainPolicies>,
}

/// Whether one end of a connection has a quorum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum QuorumState {
    Held,
    Lost,
    /// The resource is down. It comes up without a quorum, and may have one before the handshake.
    Down,
}

impl QuorumState {
    fn of(config: &ResourceConfig, replica: &Replica) -> QuorumState {
        if !replica.is_up() {
            QuorumState::Down
        } else if config.lacks_quorum(replica) {
            QuorumState::Lost
        } else {
            QuorumState::Held
        }
    }
}

impl LinkEnd {
    /// The end that the view's host has of its connection to the host `towards`.
    pub(crate) fn of(view: &DomuView, name: &ResourceName, towards: &HostName) -> LinkEnd {
        match view.any_replica(name) {
            Some(resource) => {
                LinkEnd::from_view(&view.host, resource, resource.peer_towards(towards))
            }
            None => LinkEnd::unknown(name, &view.host),
        }
    }

    /// The end on `host` of its connection to `peer`, from that host's view of the resource.
    pub(crate) fn from_view(
        host: &HostName,
        resource: &ResourceView,
        peer: Option<&Peer>,
    ) -> LinkEnd {
        LinkEnd::from_replica(
            host.to_message(),
            &resource.configured,
            &resource.replica,
            peer,
        )
        .with_policies_of(resource)
    }

    /// The far end of a link, on a host that was not inspected.
    pub(crate) fn far_end_of(name: &ResourceName, link: &DrbdLink<'_>) -> LinkEnd {
        LinkEnd {
            is_diskless: link.is_diskless,
            ..LinkEnd::unknown(name, link.display_name())
        }
    }

    /// The far end of a working connection to a Secondary, which has written nothing by itself.
    pub(crate) fn connected_secondary(name: &ResourceName, peer: &Peer) -> LinkEnd {
        LinkEnd {
            role: Role::Secondary,
            written_kib: Some(0),
            ..LinkEnd::unknown(name, peer.display_name())
        }
    }

    /// An end of which nothing is known.
    pub(crate) fn unknown(name: &ResourceName, host: impl ToMessage) -> LinkEnd {
        LinkEnd {
            resource: name.clone(),
            host: host.to_message(),
            role: Role::Unknown,
            written_kib: None,
            is_diskless: false,
            quorum: None,
            may_have_own_generation: true,
            policies: Vec::new(),
        }
    }

    /// The end that a replica has of its connection to `peer`, with the policies of drbd.conf only.
    pub(crate) fn from_replica(
        host: Message,
        config: &ResourceConfig,
        replica: &Replica,
        peer: Option<&Peer>,
    ) -> LinkEnd {
        // The count is not trusted if DRBD has reported something that was not understood.
        let written_kib = match peer {
            Some(peer) if replica.unrecognized_line.is_none() => replica.kib_written_without(peer),
            _ => None,
        };
        LinkEnd {
            resource: replica.resource.clone(),
            host,
            role: replica.role.clone(),
            written_kib,
            is_diskless: config.has_no_disk_at_all(),
            quorum: config.quorum.then(|| QuorumState::of(config, replica)),
            may_have_own_generation: replica
                .data_generation
                .as_ref()
                .is_none_or(|generation| !generation.bitmap_uuids.is_empty()),
            policies: config.policies().cloned().collect(),
        }
    }

    /// Adds the policies that a replica has in drbd.conf or in force. It does no harm if the end has some of them already.
    pub(crate) fn with_policies_of(mut self, resource: &ResourceView) -> LinkEnd {
        let all = resource.configured.policies().chain(&resource.policies);
        self.policies.extend(all.cloned());
        self
    }

    /// The end as it will be after a demotion.
    pub(crate) fn demoted(self) -> LinkEnd {
        LinkEnd {
            role: Role::Secondary,
            ..self
        }
    }

    /// Whether it may have data that the other end lacks. A Primary can write at any moment.
    pub(crate) fn may_have_changes(&self) -> bool {
        self.role != Role::Secondary || self.written_kib != Some(0)
    }

    /// Its role, or both roles if that is not known.
    pub(super) fn possible_roles(&self) -> &[Role] {
        match self.role {
            Role::Primary | Role::Secondary => std::slice::from_ref(&self.role),
            _ => &[Role::Primary, Role::Secondary],
        }
    }
}
