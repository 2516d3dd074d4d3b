//! The online verify: it marks the blocks that differ as out of sync, and leaves both disks
//! UpToDate.

use crate::model::Fleet;
use xen_drbd::core::drbd::Replication;

impl Fleet {
    /// `drbdadm verify`. It takes as long as a resync.
    pub fn begin_verify(&mut self, resource: &str, source: &str, target: &str) {
        let until = self.clock + self.resource(resource).map_or(0, |r| r.sync_takes);
        for (host, peer, state) in [
            (source, target, Replication::VerifySource),
            (target, source, Replication::VerifyTarget),
        ] {
            if let Some(link) = self.link_mut(host, resource, peer)
                && link.replication == Replication::Established
            {
                link.replication = state;
                link.sync_until = Some(until);
            }
        }
    }

    pub(crate) fn finish_verifies(&mut self) {
        let mut with_differences = Vec::new();
        for resource in &mut self.resources {
            let mut over = Vec::new();
            for (host, replica) in &resource.on {
                for (peer, link) in &replica.peers {
                    let is_verifying = matches!(
                        link.replication,
                        Replication::VerifySource | Replication::VerifyTarget
                    );
                    if is_verifying && link.sync_until.is_some_and(|until| until <= self.clock) {
                        let theirs = resource.on.get(peer).map_or(0, |other| other.corrupt);
                        over.push((host.clone(), peer.clone(), replica.corrupt.max(theirs)));
                    }
                }
            }
            for (host, peer, kib) in over {
                let replica = resource.on.get_mut(&host);
                if let Some(link) = replica.and_then(|replica| replica.peers.get_mut(&peer)) {
                    link.replication = Replication::Established;
                    link.sync_until = None;
                    link.differing = kib;
                }
                if kib > 0 {
                    with_differences.push((host, resource.name.clone(), peer));
                }
            }
        }
        for (host, resource, peer) in with_differences {
            self.call_helper_soon("out-of-sync", &host, &resource, &peer);
        }
    }
}
