//! Finds the reason why no survivor even tries to start a guest.
//!
//! The plans of the survivors have given none. So it is looked for in what the hosts show now,
//! before the death. A *standby* is a survivor that has a disk for each resource that it shows of
//! the guest.

use super::guest::RehearsedGuest;
use crate::core::drbd::links::DrbdLink;
use crate::core::fleet::failover::FailoverObstacle;
use crate::core::fleet::model::{AnswerStatus, DiskOnHost, DomuOnHost};
use crate::core::report::advice::Advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::names::HostName;
use crate::core::report::xen::Toolstack;
use crate::msg;

impl RehearsedGuest<'_, '_> {
    /// The obstacle for a guest that none of the hosts that have answered tries to start. `None`: a
    /// host that was not asked may start it. Nothing is known of that host, so this is no risk.
    pub(super) fn why_no_survivor_tries(&self) -> Option<FailoverObstacle> {
        // Of these hosts, only DRBD on the guest's host tells anything.
        let unseen = self.links_to_disks_of_unseen_hosts();
        // With an UpToDate disk, such a host may be the one that starts the domU.
        if let Some(&(host, _)) = unseen.iter().find(|(_, link)| link.is_up_to_date()) {
            if self.domu.answer_status(host) == AnswerStatus::NotAsked {
                return None;
            }
            return Some(FailoverObstacle {
                absent_hosts: vec![host.clone()],
                is_uncertain: true,
                ..FailoverObstacle::consequence(msg!("{} does not answer", host), None)
            });
        }
        // If no standby has answered either, no other host has an UpToDate disk.
        let without_standby = match unseen.first() {
            Some((host, _)) => not_replicated(host),
            None => FailoverObstacle::no_standby(),
        };
        self.obstacle_on_best_standby().or(Some(without_standby))
    }

    /// The hosts that were not asked or have not answered, each with its link for a disk of the
    /// guest.
    fn links_to_disks_of_unseen_hosts(&self) -> Vec<(&HostName, &DrbdLink<'_>)> {
        let runner = self.domu.on(self.dead);
        let mut found = Vec::new();
        for link in runner.into_iter().flat_map(DomuOnHost::links) {
            if let Some(host) = link.host()
                && !link.is_diskless
                && self.domu.answer_status(host) != AnswerStatus::Answered
            {
                found.push((host, link));
            }
        }
        found
    }

    /// The obstacle on the standby that is nearest to starting the domU: one whose disks are ready,
    /// if there is any. `None`: no standby has answered.
    fn obstacle_on_best_standby(&self) -> Option<FailoverObstacle> {
        let is_standby = |on_host: &&DomuOnHost<'_>| {
            on_host.host != self.dead
                && !on_host.disks.is_empty()
                && !on_host.disks.iter().any(DiskOnHost::is_diskless)
        };
        let standbys = self.domu.hosts.iter().filter(is_standby);
        let obstacles = standbys.map(|standby| (standby.host, self.obstacle_on_standby(standby)));
        let (_, obstacle) = obstacles.min_by_key(|(host, obstacle)| {
            // Of a standby's obstacles, only those of its disks follow from another problem.
            // `false` sorts first.
            let has_unready_disks = obstacle.follows_from_other_problem;
            (has_unready_disks, *host)
        })?;
        Some(obstacle)
    }

    /// Why a standby cannot start the domU. Its disks are checked first, and then its config.
    fn obstacle_on_standby(&self, standby: &DomuOnHost<'_>) -> FailoverObstacle {
        let host = standby.host;
        if standby.has_read_errors() && !standby.disks.iter().all(|it| it.replica.is_up()) {
            return FailoverObstacle {
                is_uncertain: true,
                ..FailoverObstacle::consequence(msg!("its disks on {} cannot be read", host), None)
            };
        }
        if let Some(disk) = standby.disks.iter().find(|disk| disk.has_failed()) {
            let why = msg!("the disk of DRBD {} on {} has failed", disk.name(), host);
            // Whether it is safe to attach a disk depends on the other replicas.
            return FailoverObstacle::consequence(why, Some(OwnCommand::StatusOfFleet.as_see()));
        }
        let gets_all_writes = |disk: &DiskOnHost<'_>| {
            let mut to_dead_host = disk.links.iter().filter(|link| link.may_lead_to(self.dead));
            disk.replica.is_up_to_date() && to_dead_host.all(DrbdLink::is_connected)
        };
        if !standby.disks.iter().all(gets_all_writes) {
            return not_replicated(host);
        }
        // A start does not promote a shared resource.
        let mut shared = standby.disks.iter().filter(|disk| disk.is_shared());
        if let Some(disk) = shared.find(|disk| !disk.is_primary()) {
            let why = msg!("DRBD {} is Secondary on {}", disk.name(), host);
            return FailoverObstacle::consequence(why, None);
        }
        if let Some(disk) = standby.missing_disk {
            let why = msg!("{} has no {}", host, disk.target);
            return FailoverObstacle::new(why, disk.how_to_activate(Some(host)));
        }
        if let Some(obstacle) = self.config_obstacle(host) {
            return obstacle;
        }
        if !standby.has_config {
            let advice = match self.host_that_can_send_config(standby) {
                Some(sender) => OwnCommand::CheckSync.as_fix().on(sender),
                None => Advice::Do(msg!("Put its config into /etc/xen on {}.", host)),
            };
            return FailoverObstacle::new(msg!("{} has no config for it", host), advice);
        }
        // All seems in order now, and yet the plan has no start. That is put down to the disks:
        // one that DRBD shows as Behind, for example, is connected now, but Outdated in the plan.
        not_replicated(host)
    }

    /// A host that can send the domU's config to the standby. Both need `xl`: `xm` runs a config as
    /// a program, so with it none is sent or taken.
    fn host_that_can_send_config(&self, standby: &DomuOnHost<'_>) -> Option<&HostName> {
        let senders = self.domu.hosts.iter().filter(|on_host| {
            on_host.has_config
                && on_host.toolstack == Toolstack::Xl
                && standby.toolstack == Toolstack::Xl
        });
        // Prefer the domU's home, and then the host that runs it.
        let sender = senders.min_by_key(|on_host| (!on_host.is_home(), on_host.domains.is_empty()));
        sender.map(|on_host| on_host.host)
    }
}

/// The standby's disks are not up to date, or not connected to the dying host.
fn not_replicated(host: &HostName) -> FailoverObstacle {
    let why = msg!("its disks on {} are not up to date", host);
    let wait = Advice::Do(msg!("That ends when DRBD has connected and resynced."));
    FailoverObstacle {
        absent_hosts: vec![host.clone()],
        ..FailoverObstacle::consequence(why, Some(wait))
    }
}
