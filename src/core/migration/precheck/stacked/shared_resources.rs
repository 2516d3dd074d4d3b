//! Checks the shared resources below a domU's disks: each must be connected, Primary and UpToDate
//! on both the source (`here`) and the target (`there`). None of these checks can be ignored.

use crate::core::drbd::{Peer, Role};
use crate::core::migration::precheck::Checks;
use crate::core::migration::precheck::replicas::{
    self, DiskProblem, advice_to_restore_link, advice_to_use_hosts_with_disks,
};
use crate::core::replication::shared::{SharedSplitBrain, check_handover};
use crate::core::report::advice::Advice;
use crate::core::report::check::Check;
use crate::core::view::{DomuView, ResourceView};
use crate::msg;

impl Checks<'_> {
    /// Checks each resource below the domU's disks that allows two Primaries.
    pub(super) fn check_shared_resources(&mut self) {
        let here = self.here;
        for resource in &here.shared_replicas {
            let problem = self.shared_resource_problem(resource);
            self.add_problem(Check::Drbd, problem);
        }
    }

    /// The first problem of a shared resource, on either host.
    fn shared_resource_problem(&self, resource: &ResourceView) -> Option<DiskProblem> {
        let (here, to) = (self.here, &self.migration.to);
        let name = resource.name();
        let ends: Vec<&DomuView> = [here].into_iter().chain(self.there).collect();
        if let Some(split) = SharedSplitBrain::of(name, &ends) {
            let note = split.note();
            let advice = note.advice.into_iter().next();
            return Some((note.what, advice.unwrap_or_else(advice_to_restore_link)));
        }
        let Some(target) = self.target_as_peer_of(resource) else {
            let what = msg!("by drbd.conf, {} does not share {}", to, name);
            return Some((what, advice_to_use_hosts_with_disks()));
        };
        if let Some(problem) = self.shared_connection_problem(resource, target) {
            return Some(problem);
        }
        // `shared_resources` lacks a resource if the disks on it are usable by only one host at a
        // time. Such a disk gets an objection of its own, so the roles do not matter.
        if !here.shared_resources().contains(&name) {
            return None;
        }
        for (host, role) in [(&here.host, &resource.replica.role), (to, &target.role)] {
            if *role != Role::Primary {
                let what = msg!("the shared resource {} is {} on {}", name, role, host);
                let promote = Advice::Fix(format!("drbdadm primary {name}")).on(host);
                return Some((what, promote));
            }
        }
        // A live migration is refused at its end unless both hosts are Primary and UpToDate. The
        // same test is made now, for whatever the more specific ones above have let pass.
        let what = check_handover(resource, to).err()?;
        Some((what, advice_to_use_hosts_with_disks()))
    }

    /// The target, among the peers that DRBD on the source shows for the resource.
    fn target_as_peer_of<'r>(&self, resource: &'r ResourceView) -> Option<&'r Peer> {
        let peer = resource.peer_towards(&self.migration.to)?;
        // DRBD 8 does not name its only peer, so `peer_towards` takes that for any host. drbd.conf
        // shows whether it is another one, provided that it names hosts at all.
        let configured = &resource.configured;
        let names_hosts = configured.hosts().next().is_some();
        let lacks_target = self
            .there
            .is_some_and(|there| !configured.has_host(&there.host));
        if names_hosts && lacks_target {
            return None;
        }
        Some(peer)
    }

    /// The first problem with the disks of the source and the target, or with their connection.
    fn shared_connection_problem(
        &self,
        resource: &ResourceView,
        target: &Peer,
    ) -> Option<DiskProblem> {
        let (here, to) = (self.here, &self.migration.to);
        // Third hosts do not matter, so the checks get the resource as if it had no other peer.
        let mut two_hosts = resource.clone();
        let (in_kernel, configured) = (&mut two_hosts.replica, &mut two_hosts.configured);
        in_kernel.peers.retain(|peer| peer.name == target.name);
        configured
            .peers
            .retain(|peer| peer.matches_kernel_peer(target));
        // The caller checks the roles.
        let required_role = None;
        let if_disconnected = advice_to_restore_link();
        replicas::failed_disk_problem(&two_hosts, to)
            .or_else(|| {
                replicas::replica_problem(here, &two_hosts, required_role, Some(&if_disconnected))
            })
            .or_else(|| replicas::differing_blocks_problem(here, &two_hosts, to))
    }
}
