//! Finds what is wrong with one DRBD resource of a domU: its disk, its role and its links. That is
//! a part of [`Domu::problems`].
//!
//! Throughout, `on` is the domU as one host has it, `disk` is one of its resources there, and a
//! `link` is the connection from that replica to one peer. Both ends of a link often see the same
//! problem, so several rules only decide which host reports it.

use super::diagnosis::other_domu_using_disks;
use super::disk_in_use::{
    only_disk_disconnected_problem, replication_problems, unpromoted_target_problem,
};
use super::hosts::AnswerStatus;
use super::links::DrbdLink;
use super::location::{Domu, Location};
use super::on_host::{DiskOnHost, DomuOnHost};
use super::problem::{LinkEffect, LinkFix, PeerName, PrimaryFix, Problem};
use crate::core::advice::Note;
use crate::core::drbd::connect;
use crate::core::drbd::verify;
use crate::core::names::HostName;

impl<'a> Domu<'a> {
    /// The problems of one disk on one host: its state, its role and its connections.
    pub(super) fn disk_problems(&self, on: &DomuOnHost<'a>, disk: &DiskOnHost<'a>) -> Vec<Problem> {
        let name = disk.name();
        if !disk.replica.is_up() {
            // After a read error, the resource may only seem to be down.
            if on.has_read_errors() {
                return Vec::new();
            }
            return vec![Problem::DrbdDown(name.clone())];
        }
        let mut problems = Vec::from_iter(self.role_problem(on, disk));
        if on.running_domain().is_some() {
            problems.extend(self.problems_in_use(on, disk));
        }
        problems.extend(self.failed_disk_while_down(on, disk));
        for link in &disk.links {
            let is_only_in_drbd_conf = link.peer.is_none() && link.has_connection;
            if link.is_trying_to_connect() {
                problems.extend(self.lost_link_problem(on, disk, link));
            } else if is_only_in_drbd_conf {
                problems.push(Problem::NotAdjusted(name.clone(), PeerName::of(link)));
            }
        }
        // A shared resource belongs to no single domU. `core::storage::shared` reports it.
        if disk.replica.is_standalone() && !disk.is_shared() {
            problems.push(self.standalone_problem(on, disk));
        }
        problems
    }

    /// The problems of a disk on the host that runs the domU.
    fn problems_in_use(&self, on: &DomuOnHost<'a>, disk: &DiskOnHost<'a>) -> Vec<Problem> {
        let name = disk.name();
        let mut problems = replication_problems(disk);
        problems.extend(unpromoted_target_problem(on, disk));
        let resource = on.snapshot.and_then(|snapshot| snapshot.any_replica(name));
        if resource.is_some_and(|resource| resource.is_temporarily_dual_primary())
            && !is_cleanup_pending(on, disk)
        {
            problems.push(Problem::DualPrimaryLeftEnabled(name.clone()));
        }
        problems.extend(self.unreplicated_peer_problems(on, disk));
        problems.extend(self.out_of_sync_problems(on, disk));
        problems
    }

    /// The problem of a failed disk while the domU has no current host. If it runs on one, that
    /// host reports it among its `replication_problems`.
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
        Some(only_disk_disconnected_problem(disk).unwrap_or(failed_on_host))
    }

    /// The problem of a disk that is StandAlone.
    fn standalone_problem(&self, on: &DomuOnHost<'a>, disk: &DiskOnHost<'a>) -> Problem {
        let name = disk.name();
        // A tiebreaker has no data of its own, so it only needs to connect again.
        let is_tiebreaker = disk.is_diskless() && !on.has_config && on.domains.is_empty();
        if is_tiebreaker {
            let standalone = disk.links.iter().filter(|link| link.is_standalone());
            let command = connect::commands(name, disk.configured, standalone);
            return Problem::TiebreakerStandAlone(name.clone(), command);
        }
        if is_cleanup_pending(on, disk) {
            return Problem::StandAloneAfterMigration;
        }
        self.split_brain_suspect(on, disk)
            .unwrap_or(Problem::StandAlone)
    }

    /// The blocks that differ between this disk and its peers. A link on which the comparison of
    /// both ends has found a mismatch is left out, because that is reported instead.
    fn out_of_sync_problems(&self, on: &DomuOnHost<'a>, disk: &DiskOnHost<'a>) -> Vec<Problem> {
        let Some(snapshot) = on.snapshot else {
            return Vec::new();
        };
        let Some(resource) = snapshot.any_replica(disk.name()) else {
            return Vec::new();
        };
        let mut problems = Vec::new();
        for peer in &disk.replica.peers {
            if let Some((what, advice)) = verify::report_differing_blocks(snapshot, resource, peer)
                && !self.has_mismatch(on, disk, &DrbdLink::of(peer, disk.configured))
            {
                problems.push(Problem::OutOfSync(Note::new(what, [advice])));
            }
        }
        problems
    }

    /// The problem of a wrong role: the disk is Secondary below the running domU, Primary without
    /// the domU, or Primary on two hosts.
    fn role_problem(&self, on: &DomuOnHost<'a>, disk: &DiskOnHost<'a>) -> Option<Problem> {
        let name = disk.name().clone();
        if on.runs_on_secondary(disk) {
            return Some(Problem::RunningOnSecondary(name));
        }
        // A shared resource is always Primary on two hosts.
        if !disk.is_primary() || disk.is_shared() {
            return None;
        }
        // Several domUs may read the same disk, so any of them explains why it is Primary.
        let is_read_only = !disk.is_exclusive();
        if is_read_only && (disk.used_by.is_some() || !on.domains.is_empty()) {
            return None;
        }
        if on.domains.is_empty() {
            return self.primary_without_domain_problem(on, disk);
        }
        if disk.replica.peer_is_primary() && on.is_in_migration() {
            return Some(Problem::DualPrimary(name, PrimaryFix::Recover));
        }
        // A second Primary is reported here only if it has not answered. One that has answered gets
        // a problem of its own: a second domain, or a Primary without a domU.
        let link = self.link_to_hidden_primary(disk)?;
        let fix = PrimaryFix::Inspect(PeerName::of(link));
        Some(Problem::DualPrimary(name, fix))
    }

    /// The problem of a disk that is Primary on a host where the domU has no domain.
    fn primary_without_domain_problem(
        &self,
        on: &DomuOnHost<'a>,
        disk: &DiskOnHost<'a>,
    ) -> Option<Problem> {
        // Another domU runs here on the disk, and no host is the home of this one. That is no
        // problem: it is the leftover config of a domU that runs under a new name.
        if disk.used_by.is_some() && self.home().is_none() {
            return None;
        }
        let name = disk.name().clone();
        // The snapshot names a user of any of the domU's disks, and the inventory one of this disk.
        if let Some(user) = other_domu_using_disks(on).or(disk.used_by) {
            // If the domU runs elsewhere all the same, it is the config here that is wrong.
            return Some(if self.current_host().is_some() {
                Problem::ConfigHasDiskOf(name, user.clone())
            } else {
                Problem::DiskUsedBy(name, user.clone())
            });
        }
        let fix = if self.is_in_migration() {
            PrimaryFix::Recover
        } else {
            PrimaryFix::DemoteHere
        };
        Some(if disk.replica.peer_is_primary() {
            Problem::DualPrimary(name, fix)
        } else {
            Problem::PrimaryWithoutDomu(name, fix)
        })
    }

    /// The problem of a StandAlone peer, which cannot see that the domU runs here, and so may have
    /// started it. A peer that has answered is no suspect, because its domains are known.
    pub(super) fn split_brain_suspect(
        &self,
        on: &DomuOnHost<'a>,
        disk: &DiskOnHost<'a>,
    ) -> Option<Problem> {
        // An unfinished migration and a StandAlone shared resource are problems of their own.
        let is_reported_otherwise = on.has_migration_in_flight() || disk.is_shared();
        if on.running_domain().is_none() || is_reported_otherwise {
            return None;
        }
        let link = disk
            .links
            .iter()
            .find(|link| link.is_standalone() && self.leads_to_unseen_host(disk, link))?;
        Some(Problem::MayRunTwice(PeerName::of(link)))
    }

    /// The problem of a lost connection. `None` if it is reported elsewhere, as for a host that
    /// does not answer.
    fn lost_link_problem(
        &self,
        on: &DomuOnHost<'a>,
        disk: &DiskOnHost<'a>,
        link: &DrbdLink<'a>,
    ) -> Option<Problem> {
        // The domU is not at its home, and neither a migration in flight nor a `stop` explains it.
        let is_missing_from_home = on.is_home()
            && on.domains.is_empty()
            && !on.has_migration_in_flight()
            && !self.is_kept_off();
        let fix = match link.host().map(|host| (host, self.answer_status(host))) {
            // That host is the problem, and is reported once for all domUs.
            Some((_, AnswerStatus::Unanswered | AnswerStatus::ReachedBy(_))) => return None,
            Some((host, AnswerStatus::Answered)) => self.link_fix_towards(on, disk, host)?,
            // Nothing is known of that host, so it may have died with the domU.
            Some((_, AnswerStatus::NotAsked)) | None => {
                if is_missing_from_home && self.may_have_run_on(link) {
                    LinkFix::Failover
                } else {
                    LinkFix::Nothing
                }
            }
        };
        let effect = if link.is_diskless {
            // That peer has no disk, so no replica misses any writes.
            LinkEffect::Other
        } else if on.running_domain().is_some() {
            match disk.second_up_to_date_link() {
                Some(other) => LinkEffect::StillReplicatedTo(other.display_name()),
                None => LinkEffect::NotReplicated(link.connection()?.clone()),
            }
        } else if is_missing_from_home && on.sent_to().is_none() {
            // Nor does the state file have the domU on another host.
            LinkEffect::NotAtHome
        } else {
            LinkEffect::Other
        };
        let peer = PeerName::of(link);
        Some(Problem::NotConnected { peer, effect, fix })
    }

    /// Whether the domU may have run on the host at the other end of this link.
    fn may_have_run_on(&self, link: &DrbdLink<'a>) -> bool {
        match &self.location {
            Location::ByStateFile(host) => {
                // If only one host can have the domU, its name need not match the state file.
                link.may_lead_to(host) || self.possible_unseen_hosts().len() == 1
            }
            Location::Unknown(_) => true,
            // A domain or a Primary shows where the domU is, or it is known to be on no host.
            Location::On(..)
            | Location::RunningTwice(_)
            | Location::PrimaryOn(_)
            | Location::OnlyLeftoverDomain(_)
            | Location::Stopped
            | Location::NotFound => false,
        }
    }

    /// The fix for a lost connection to a host that has answered. `None`: it is reported for that
    /// host.
    fn link_fix_towards(
        &self,
        on: &DomuOnHost<'a>,
        disk: &DiskOnHost<'a>,
        host: &HostName,
    ) -> Option<LinkFix> {
        let Some(other) = self.on(host) else {
            return Some(LinkFix::RepairLink);
        };
        let is_trying = other.disk(disk.name()).is_some_and(|other_disk| {
            other_disk
                .links
                .iter()
                .any(|link| link.is_trying_to_connect() && link.may_lead_to(on.host))
        });
        // If the other host does not try to connect, it has a problem of its own. If both try, the
        // link is at fault, and only one of them reports it.
        if !is_trying {
            Some(LinkFix::Nothing)
        } else if self.reporting_rank(other) < self.reporting_rank(on) {
            None
        } else {
            Some(LinkFix::RepairLink)
        }
    }

    /// Orders the hosts. Of two with the same problem, the one with the lower rank reports it.
    /// The host that runs the domU comes first, then its home, then the others in their order.
    fn reporting_rank(&self, on: &DomuOnHost<'a>) -> (bool, bool, Option<usize>) {
        let position = self.hosts.iter().position(|host| host.host == on.host);
        (on.running_domain().is_none(), !on.is_home(), position)
    }
}

/// Whether a migration or its cleanup is not over, which explains changed options and StandAlone.
fn is_cleanup_pending(on: &DomuOnHost<'_>, disk: &DiskOnHost<'_>) -> bool {
    on.is_in_migration()
        || on
            .state_entry
            .is_some_and(|entry| entry.resources_to_restore.contains(disk.name()))
}
