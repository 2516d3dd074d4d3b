//! The problems of replicas that are connected and UpToDate, and may differ all the same.

use super::{DomuProblem, Problem};
use crate::core::drbd::links::DrbdLink;
use crate::core::drbd::{Peer, ResourceConfig};
use crate::core::fleet::model::{DiskOnHost, Domu, DomuOnHost};
use crate::core::replication::mismatch::ReplicaMismatch;
use crate::core::replication::verify;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::names::{HostName, ResourceName};
use crate::msg;

impl<'a> Domu<'a> {
    /// The connected disks that should be compared with one of this host, and cannot be, because
    /// the data generation of either is unknown. Each is given by its resource and host.
    pub(crate) fn uncompared_disks(&self) -> Vec<(&'a ResourceName, HostName)> {
        let mut found = Vec::new();
        for disk in &self.here().disks {
            if !may_have_hidden_mismatch(disk) {
                continue;
            }
            let links = disk.links.iter();
            let links_in_sync = links.filter(|link| link.peer.is_some_and(Peer::is_in_sync));
            for host in links_in_sync.filter_map(DrbdLink::host) {
                let peer_disk = self.disk_on(host, disk.name());
                if lacks_generation(disk) || peer_disk.is_none_or(lacks_generation) {
                    found.push((disk.name(), host.clone()));
                }
            }
        }
        found
    }

    /// Whether a host has failed to read a data generation that is needed for a comparison.
    pub(crate) fn has_unread_generation(&self) -> bool {
        self.disks()
            .any(|disk| lacks_generation(disk) && may_have_hidden_mismatch(disk))
    }

    /// Where `recover` is best run for a mismatch: where the domU runs, else at its home, else on a
    /// host with its config. The source comes last, because it may not know the domU.
    pub(crate) fn host_to_repair_on(&self, mismatch: &ReplicaMismatch<'a>) -> &'a HostName {
        let with_config = self.hosts.iter().find(|on_host| on_host.has_config);
        // A host without a key sees only the mismatches of its own disk.
        let current = self.current_host().filter(|it| it.can_ask_others());
        let best = current.or(self.home_if_answered()).or(with_config);
        best.map_or(mismatch.source.host, |on_host| on_host.host)
    }

    /// One problem for each disk that disagrees with others. Such a disk is the target of one
    /// mismatch for each of those others, and only the first is reported.
    pub(crate) fn mismatch_problems(&self) -> Vec<DomuProblem> {
        let mut reported = Vec::new();
        let mut problems = Vec::new();
        for mismatch in self.mismatches() {
            let target = (mismatch.resource(), mismatch.target.host);
            if reported.contains(&target) {
                continue;
            }
            reported.push(target);
            let host = self.host_to_repair_on(&mismatch);
            let note = mismatch.note(&self.name).on(host);
            let problem = if mismatch.generations_differ() {
                Problem::GenerationsDiffer(note)
            } else {
                Problem::OutOfSync(note)
            };
            // A mismatch concerns two hosts, and is listed under this one whichever they are.
            problems.push(self.problem_on(self.here(), problem));
        }
        problems
    }

    /// One problem for each connected peer that DRBD does not keep equal to `disk`, which the domU
    /// uses on `on_host`. These cases show on that host alone.
    pub(super) fn unreplicated_peer_problems(
        &self,
        on_host: &DomuOnHost<'_>,
        disk: &DiskOnHost<'_>,
    ) -> Vec<Problem> {
        let mut problems = Vec::new();
        // The disks of two peers have come back at the same time, and only the disk on `on_host` is
        // good. Each peer can then wait for ever for a resync from the other.
        if let Some(peer) = disk.replica.peer_without_resync()
            && let Some(configured) = disk.configured
        {
            let what = msg!(
                "not replicated to {}, whose disk is Inconsistent and gets no resync",
                DrbdLink::of(peer, disk.configured).display_name()
            );
            let resync = Advice::Fix(verify::resync_command(configured, &peer.name));
            problems.push(Problem::OutOfSync(Note::new(what, [resync])));
        }
        // A peer's disk can stay Consistent instead of UpToDate, as after a boot while a third host
        // was absent. A Primary of DRBD 9 does not write to such a disk, so it falls behind.
        // If no disk is good, that is the problem, and `recover` has nothing to resync from.
        let has_source = !disk.has_failed() || disk.links.iter().any(DrbdLink::is_up_to_date);
        for link in &disk.links {
            if has_source
                && link.peer.is_some_and(lags_without_resync)
                && disk.configured.is_some_and(ResourceConfig::has_three_disks)
                && !self.has_mismatch(on_host, disk, link)
            {
                let what = msg!(
                    "not replicated to {}, whose disk is only Consistent",
                    link.display_name()
                );
                let recover = Advice::recover(&self.name);
                problems.push(Problem::OutOfSync(Note::new(what, [recover])));
            }
        }
        problems
    }

    /// Whether [`Domu::mismatches`] reports this link. That report compares both ends, so it
    /// replaces what one end alone would report.
    pub(super) fn has_mismatch(
        &self,
        on_host: &DomuOnHost<'_>,
        disk: &DiskOnHost<'_>,
        link: &DrbdLink<'_>,
    ) -> bool {
        self.mismatches().iter().any(|mismatch| {
            let ends = [mismatch.source.host, mismatch.target.host];
            mismatch.resource() == disk.name()
                && ends.contains(&on_host.host)
                && ends.iter().any(|end| link.leads_to(end))
        })
    }
}

/// Whether the resource has three or more disks, and DRBD shows this one and that of a connected
/// peer as good. Their data generations may differ all the same.
fn may_have_hidden_mismatch(disk: &DiskOnHost<'_>) -> bool {
    disk.configured
        .is_some_and(|configured| disk.replica.may_have_hidden_mismatch(configured))
}

fn lacks_generation(disk: &DiskOnHost<'_>) -> bool {
    disk.replica.data_generation.is_none()
}

/// Whether the peer's disk is only Consistent and lacks data, while DRBD sees no need for a resync.
fn lags_without_resync(peer: &Peer) -> bool {
    // "In sync" is only what DRBD's states say. Its bitmap can have marked blocks all the same.
    peer.is_in_sync() && peer.is_passed_over() && peer.out_of_sync_kib() > 0
}
