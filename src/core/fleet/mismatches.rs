//! Compares what the hosts show of each disk of a domU. [`mismatch`] has the rules.

use super::links::DrbdLink;
use super::location::Domu;
use super::on_host::{DiskOnHost, DomuOnHost};
use super::problem::{DomuProblem, Problem};
use crate::core::advice::{Advice, Note};
use crate::core::contact::Ability;
use crate::core::drbd::mismatch::{self, HostReplica, ReplicaMismatch};
use crate::core::drbd::{Peer, ResourceConfig, verify};
use crate::core::names::{HostName, ResourceName, unique};
use crate::msg;

impl<'a> Domu<'a> {
    /// The disagreements between the replicas of the hosts that have answered.
    pub(crate) fn mismatches(&self) -> Vec<ReplicaMismatch<'a>> {
        let mut found = Vec::new();
        for name in unique(self.disks().map(DiskOnHost::name)) {
            let mut replicas = Vec::new();
            for on_host in &self.hosts {
                if let Some(disk) = on_host.disk(name)
                    && let Some(file) = disk.configured
                {
                    replicas.push(HostReplica {
                        host: on_host.host,
                        replica: disk.replica,
                        file,
                    });
                }
            }
            found.extend(mismatch::find_mismatches(&replicas));
        }
        found
    }

    /// The connected disks that should be compared with one of this host, and cannot be, because
    /// the data generation of either is unknown. Each is given by its resource and host.
    pub(crate) fn uncompared_disks(&self) -> Vec<(&'a ResourceName, HostName)> {
        let mut found = Vec::new();
        for disk in &self.here().disks {
            if !disk
                .configured
                .is_some_and(|file| disk.replica.may_have_hidden_mismatch(file))
            {
                continue;
            }
            let in_step = disk
                .links
                .iter()
                .filter(|link| link.peer.is_some_and(Peer::is_in_sync));
            for host in in_step.filter_map(DrbdLink::host) {
                let peer_disk = self.on(host).and_then(|on_host| on_host.disk(disk.name()));
                if disk.replica.data_generation.is_none()
                    || peer_disk.is_none_or(|peer_disk| peer_disk.replica.data_generation.is_none())
                {
                    found.push((disk.name(), host.clone()));
                }
            }
        }
        found
    }

    /// Whether a host that was asked for its data generations has failed to read one.
    pub(crate) fn has_unread_generation(&self) -> bool {
        let reporting_hosts = self
            .hosts
            .iter()
            .filter(|on_host| on_host.release.supports(Ability::DataGenerations));
        reporting_hosts
            .flat_map(|on_host| &on_host.disks)
            .any(|disk| {
                disk.replica.data_generation.is_none()
                    && disk
                        .configured
                        .is_some_and(|file| disk.replica.may_have_hidden_mismatch(file))
            })
    }

    /// Where `recover` is best run for a mismatch. A third replica may not know the domU.
    pub(crate) fn host_to_repair_on(&self, mismatch: &ReplicaMismatch<'a>) -> &'a HostName {
        let home = self.home().and_then(|home| self.on(home));
        let with_config = self.hosts.iter().find(|on_host| on_host.has_config);
        let best = self.current_host().or(home).or(with_config);
        best.map_or(mismatch.source.host, |on_host| on_host.host)
    }

    /// One problem for each disk that disagrees with others.
    pub(crate) fn mismatch_problems(&self) -> Vec<DomuProblem> {
        let mut reported = Vec::new();
        let mut problems = Vec::new();
        for mismatch in self.mismatches() {
            let target = (mismatch.resource(), mismatch.target.host);
            if reported.contains(&target) {
                continue;
            }
            reported.push(target);
            let Note { what, advice } = mismatch.note(&self.name);
            let host = self.host_to_repair_on(&mismatch);
            let note = Note::new(what, advice.into_iter().map(|advice| advice.on(host)));
            let problem = if mismatch.generations_differ() {
                Problem::GenerationsDiffer(note)
            } else {
                Problem::OutOfSync(note)
            };
            problems.push(self.problem_on(self.here(), problem));
        }
        problems
    }

    /// The connected disks that DRBD does not keep equal to the one which the domU uses on that
    /// host.
    pub(super) fn unreplicated_peer_problems(
        &self,
        on_host: &DomuOnHost<'_>,
        disk: &DiskOnHost<'_>,
    ) -> Vec<Problem> {
        let mut problems = Vec::new();
        if let Some((peer, file)) = disk.replica.peer_without_resync().zip(disk.configured) {
            let what = msg!(
                "not replicated to {}, whose disk is Inconsistent and gets no resync",
                DrbdLink::of(peer, disk.configured).display_name()
            );
            let resync = Advice::Fix(verify::resync_command(file, &peer.name));
            problems.push(Problem::OutOfSync(Note::new(what, [resync])));
        }
        for link in &disk.links {
            if let Some(peer) = link.peer
                && peer.is_in_sync()
                && peer.has_consistent_disk()
                && peer.out_of_sync_kib() > 0
                && disk.configured.is_some_and(ResourceConfig::has_three_disks)
                && !self.has_mismatch(on_host, disk, link)
            {
                let what = msg!(
                    "not replicated to {}, whose disk is only Consistent",
                    link.display_name()
                );
                problems.push(Problem::OutOfSync(Note::new(
                    what,
                    [Advice::recover(&self.name)],
                )));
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
