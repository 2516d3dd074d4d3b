//! Finds what is wrong with one DRBD resource of a domU. That is a part of [`Domu::problems`].
//!
//! This file checks the state of the disk, and whether it is StandAlone. `role.rs` checks who is
//! Primary, and `lost_link.rs` the connections that DRBD is trying to establish.
//!
//! In all three, `on` is the domU as one host has it, and "here" means that host. `disk` is one of
//! its resources there, and a `link` is the connection from that replica to one peer. An *unseen*
//! host has not answered or was not asked, so its domains are not known. The domU's *current host*
//! is the one that has its domain, running or not, or on which it is rebooting.

mod lost_link;
mod role;
mod split_sides;

pub(super) use split_sides::ChoiceOfSide;

use super::disk_in_use::{
    failed_disk_with_absent_peer_problem, replication_problems, unpromoted_target_problem,
};
use super::problem::{PeerName, Problem};
use crate::core::drbd::links::DrbdLink;
use crate::core::fleet::model::{DiskOnHost, Domu, DomuOnHost};
use crate::core::replication::{connect, verify};
use crate::core::report::advice::Note;

impl<'a> Domu<'a> {
    /// The problems of one disk on one host: its state, its role and its connections.
    pub(super) fn disk_problems(&self, on: &DomuOnHost<'a>, disk: &DiskOnHost<'a>) -> Vec<Problem> {
        let name = disk.name();
        if !disk.replica.is_up() {
            // After a read error, the resource may only seem to be down.
            if on.has_read_errors() {
                return Vec::new();
            }
            if let Some(address) = disk.configured.and_then(|it| it.missing_address) {
                let command = connect::command_to_bring_up(name, disk.configured);
                return vec![Problem::AddressMissing(name.clone(), address, command)];
            }
            return vec![Problem::DrbdDown(name.clone())];
        }
        let mut problems = Vec::from_iter(self.role_problem(on, disk));
        if on.running_domain().is_some() {
            problems.extend(self.problems_in_use(on, disk));
        }
        problems.extend(self.failed_disk_while_down(on, disk));
        for link in &disk.links {
            if link.is_trying_to_connect() {
                problems.extend(self.lost_link_problems(on, disk, link));
            } else if is_missing_in_kernel(link) {
                problems.push(Problem::NotAdjusted(name.clone(), PeerName::of(link)));
            }
        }
        // A shared resource belongs to no single domU. `core::replication::shared` reports it.
        if disk.replica.is_standalone() && !disk.is_shared() {
            problems.push(self.standalone_problem(on, disk));
        }
        problems
    }

    /// The problems of a disk on the host that runs the domU.
    fn problems_in_use(&self, on: &DomuOnHost<'a>, disk: &DiskOnHost<'a>) -> Vec<Problem> {
        // The writes do not reach every replica, as after a disk has failed.
        let mut problems = replication_problems(disk);
        // DRBD 8 never connects an older disk to a guest that has lost its own.
        if let [Problem::OnlyDiskDisconnected(name, peer)] = &problems[..]
            && let Some(theirs) = peer.host.as_ref().and_then(|it| self.disk_on(it, name))
            && (theirs.replica.is_outdated() || theirs.has_outdated_data)
        {
            problems = vec![Problem::OnlyOlderDisk {
                resource: name.clone(),
                peer: peer.clone(),
                is_standalone: disk.replica.is_standalone(),
            }];
        }
        // A shared resource is Secondary on the host to which the domU would migrate.
        problems.extend(unpromoted_target_problem(on, disk));
        if is_dual_primary_left_enabled(on, disk) {
            problems.push(Problem::DualPrimaryLeftEnabled(disk.name().clone()));
        }
        // A peer is connected, but lags behind and gets no resync.
        problems.extend(self.unreplicated_peer_problems(on, disk));
        problems.extend(self.out_of_sync_problems(on, disk));
        problems
    }

    /// The problem of a failed disk while the domU is down. While the domU runs, its host
    /// reports the disk among its `replication_problems`.
    fn failed_disk_while_down(
        &self,
        on: &DomuOnHost<'a>,
        disk: &DiskOnHost<'a>,
    ) -> Option<Problem> {
        if self.current_host().is_some() {
            return None;
        }
        // Only drbd.conf tells a failed disk from one that is missing on purpose.
        if disk.configured.is_none() || !disk.has_failed() {
            return None;
        }
        // `LocalDiskFailed` means the disk on the host that runs the domU, and there is no such
        // host. `PeerDiskFailed` reads "its disk on HOST failed", which fits any host.
        let failed_on_host = Problem::PeerDiskFailed {
            resource: disk.name().clone(),
            peer: PeerName {
                host: Some(on.host.clone()),
                display_name: on.host.to_string(),
            },
            is_replicated: disk.second_up_to_date_link().is_some(),
        };
        // It is worse if the only other disks are on hosts that are not connected: the failed one
        // may have writes that they lack, and must not be replaced yet.
        Some(failed_disk_with_absent_peer_problem(disk).unwrap_or(failed_on_host))
    }

    /// The problem of a disk that is StandAlone.
    fn standalone_problem(&self, on: &DomuOnHost<'a>, disk: &DiskOnHost<'a>) -> Problem {
        let name = disk.name();
        // A tiebreaker has no data of its own, so it only needs to connect again.
        let is_tiebreaker = disk.is_diskless() && !on.has_config && on.domains.is_empty();
        if is_tiebreaker {
            let standalone = disk.links.iter().filter(|link| link.is_standalone());
            let command = connect::commands_for_links(name, disk.configured, standalone);
            return Problem::TiebreakerStandAlone(name.clone(), command);
        }
        if is_cleanup_pending(on, disk) {
            return Problem::StandAloneAfterMigration;
        }
        self.may_run_twice_problem(on, disk)
            .unwrap_or(Problem::StandAlone)
    }

    /// The blocks that differ between this disk and its peers, as after an online verify. A link is
    /// left out if a comparison of its two ends shows that the disks disagree (`has_mismatch`),
    /// because that is reported instead.
    fn out_of_sync_problems(&self, on: &DomuOnHost<'a>, disk: &DiskOnHost<'a>) -> Vec<Problem> {
        let Some(view) = on.view else {
            return Vec::new();
        };
        // The view has the details of the resource, whether that is shared or the domU's own.
        let Some(resource) = view.any_replica(disk.name()) else {
            return Vec::new();
        };
        let mut problems = Vec::new();
        for peer in &disk.replica.peers {
            if let Some((what, advice)) = verify::report_differing_blocks(view, resource, peer)
                && !self.has_mismatch(on, disk, &DrbdLink::of(peer, disk.configured))
            {
                problems.push(Problem::OutOfSync(Note::new(what, [advice])));
            }
        }
        problems
    }

    /// The problem that the domU may run twice. It runs here, and a link is StandAlone. So the host
    /// at the other end cannot see that the disk is in use, and may have started the domU too. That
    /// is only suspected of an unseen host, because the domains of the others are known.
    pub(super) fn may_run_twice_problem(
        &self,
        on: &DomuOnHost<'a>,
        disk: &DiskOnHost<'a>,
    ) -> Option<Problem> {
        // An unfinished migration and a StandAlone shared resource are problems of their own.
        let is_reported_otherwise = on.has_migration_in_flight() || disk.is_shared();
        if on.running_domain().is_none() || is_reported_otherwise {
            return None;
        }
        let mut links = disk.links.iter();
        let link = links.find(|it| it.is_standalone() && self.leads_to_unseen_host(disk, it))?;
        Some(Problem::MayRunTwice(PeerName::of(link)))
    }
}

/// Whether drbd.conf has a connection that the kernel lacks, so that `drbdadm adjust` is due.
fn is_missing_in_kernel(link: &DrbdLink<'_>) -> bool {
    let is_in_kernel = link.peer.is_some();
    link.has_connection && !is_in_kernel
}

/// Whether the disk allows two Primaries, although neither drbd.conf nor a migration calls for it.
fn is_dual_primary_left_enabled(on: &DomuOnHost<'_>, disk: &DiskOnHost<'_>) -> bool {
    let resource = on.view.and_then(|it| it.any_replica(disk.name()));
    resource.is_some_and(|resource| resource.is_temporarily_dual_primary())
        && !is_cleanup_pending(on, disk)
}

/// Whether a migration is in flight, has left a domain behind, or has yet to restore the options of
/// the disk. That explains both changed options and StandAlone.
fn is_cleanup_pending(on: &DomuOnHost<'_>, disk: &DiskOnHost<'_>) -> bool {
    on.is_in_migration()
        || on
            .state_entry
            .is_some_and(|entry| entry.resources_to_restore.contains(disk.name()))
}
