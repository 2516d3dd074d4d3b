//! DRBD's handlers: when DRBD calls them, and what their exit codes change (`drbd_nl.c`,
//! `conn_try_outdate_peer`).

use crate::model::Fleet;
use crate::model::drbd::Refusal;
use serde::{Deserialize, Serialize};
use xen_drbd::core::drbd::{Connection, Disk, Fencing, Role};

/// A call of a handler of drbd.conf.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandlerCall {
    /// `fence-peer` or `after-resync-target`.
    pub event: String,
    pub host: String,
    pub resource: String,
    pub peer: String,
}

impl HandlerCall {
    /// The environment variables that xen-drbd reads.
    pub fn variables(&self) -> [(&'static str, &str); 2] {
        [
            ("DRBD_RESOURCE", &self.resource),
            ("DRBD_PEERS", &self.peer),
        ]
    }
}

impl Fleet {
    fn has_handler(&self, host: &str, resource: &str) -> bool {
        let file = self.resource(resource).and_then(|it| it.file_of(host));
        self.has_handlers || file.is_some_and(|it| it.has_our_handler())
    }

    pub(crate) fn has_any_handler(&self) -> bool {
        let replicas = self.resources.iter().flat_map(|it| it.on.values());
        let mut files = replicas.filter_map(|it| it.file.as_ref());
        self.has_handlers || files.any(|it| it.has_our_handler())
    }

    pub(crate) fn call_handler(&mut self, event: &str, host: &str, resource: &str, peer: &str) {
        // The kernel runs it through `drbdadm`, which needs the files.
        if self.has_handler(host, resource) && self.has_readable_files(host) {
            self.handler_calls.push(HandlerCall {
                event: event.to_string(),
                host: host.to_string(),
                resource: resource.to_string(),
                peer: peer.to_string(),
            });
        }
    }

    /// A Primary has lost a peer that may be UpToDate. True if its writes wait for the handler.
    pub(crate) fn suspend_for_fencing(&mut self, host: &str, resource: &str, peer: &str) -> bool {
        let Some(replica) = self.replica_mut(host, resource) else {
            return false;
        };
        // DRBD resumes the writes and calls no handler, unless it has no disk on purpose.
        let is_consistent = |disk: &Disk| matches!(disk, Disk::Consistent | Disk::UpToDate);
        if !replica.client && !replica.disks.iter().any(is_consistent) {
            return false;
        }
        let fencing = replica.options.net(peer).fencing;
        let link = replica.peers.get_mut(peer);
        let Some(link) =
            link.filter(|link| fencing.prevents_lone_promotion() && !is_old(&link.seen_disks))
        else {
            return false;
        };
        link.suspended = fencing == Fencing::Stonith;
        let suspended = link.suspended;
        self.call_helper_soon("fence-peer", host, resource, peer);
        self.call_handler("fence-peer", host, resource, peer);
        suspended
    }

    pub(crate) fn resume(&mut self, host: &str, resource: &str, peer: &str) {
        let link = self.link_mut(host, resource, peer);
        if link.is_some_and(|link| std::mem::take(&mut link.suspended)) {
            let replica = self.replica(host, resource);
            if replica.is_some_and(|replica| !replica.openers.is_empty()) {
                self.log(format!("{host}: the guest on {resource} writes again"));
            } else {
                self.log(format!("{host}: {resource} is no longer suspended"));
            }
            self.write_without_peer(host, resource, peer);
        }
    }

    /// The handler calls that DRBD makes before it promotes a resource.
    pub fn fenced_before_promotion(&self, host: &str, resource: &str) -> Vec<HandlerCall> {
        let refusal = self.refusal(host, resource, false);
        if !self.has_handler(host, resource) || refusal != Some(Refusal::PeerNotOutdated) {
            return vec![];
        }
        let peers = self
            .replica(host, resource)
            .into_iter()
            .flat_map(|r| &r.peers);
        let lost = peers.filter(|(_, link)| link.state != Connection::Connected);
        lost.map(|(peer, _)| HandlerCall {
            event: "fence-peer".to_string(),
            host: host.to_string(),
            resource: resource.to_string(),
            peer: peer.clone(),
        })
        .collect()
    }

    /// Applies the exit code of a handler.
    pub fn handler_ended(&mut self, call: &HandlerCall, code: i32) {
        let HandlerCall {
            event,
            host,
            resource,
            peer,
        } = call;
        self.log(format!("{host}: {resource} {event} {peer} → {code}"));
        let Some(replica) = self.replica_mut(host, resource) else {
            return;
        };
        let is_good = replica.is_up_to_date();
        let Some(link) = replica.peers.get_mut(peer) else {
            return;
        };
        if event != "fence-peer" || link.state == Connection::Connected {
            return;
        }
        let seen = match code {
            3 => Disk::Inconsistent,
            4 | 7 => Disk::Outdated,
            5 if is_good => Disk::Outdated,
            6 if replica.role == Role::Secondary => {
                replica
                    .disks
                    .iter_mut()
                    .for_each(|disk| *disk = Disk::Outdated);
                return;
            }
            _ => return,
        };
        link.seen_disks
            .iter_mut()
            .for_each(|disk| *disk = seen.clone());
        self.resume(host, resource, peer);
    }
}

pub(crate) fn is_old(disks: &[Disk]) -> bool {
    disks
        .iter()
        .all(|disk| matches!(disk, Disk::Outdated | Disk::Inconsistent))
}
