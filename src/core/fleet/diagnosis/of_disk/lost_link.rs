//! Diagnoses a *lost link*: one that is neither Connected nor StandAlone, so that DRBD keeps trying
//! to connect it. There are three questions: whether to report it for this host, what it means for
//! the domU, and how to fix it.

use crate::core::drbd::links::DrbdLink;
use crate::core::drbd::outdating::{can_show_age, may_go_on_alone, objection_to_lost_disk};
use crate::core::drbd::{Connection, Disk};
use crate::core::fleet::diagnosis::problem::{LinkFix, PeerName, Problem};
use crate::core::fleet::model::{AnswerStatus, DiskOnHost, Domu, DomuOnHost, Location};
use crate::core::report::advice::Note;
use crate::core::report::message::Message;
use crate::core::report::names::HostName;
use crate::core::stored::state_file::MigrationState;
use crate::msg;

impl<'a> Domu<'a> {
    /// The problem of a lost link, and that of a stop which a start here would end.
    pub(super) fn lost_link_problems(
        &self,
        on: &DomuOnHost<'a>,
        disk: &DiskOnHost<'a>,
        link: &DrbdLink<'a>,
    ) -> Vec<Problem> {
        let starts_here = self.host_to_start_without_link() == Some(on.host);
        let mut problems = Vec::from_iter(starts_here.then(|| self.stop_without_link(on)));
        // The kernel shows a state for every lost link, such as `Connecting`.
        if let Some(connection) = link.connection()
            && !self.is_lost_link_reported_elsewhere(on, disk, link)
        {
            let is_missing_from_home =
                !link.is_diskless && self.is_missing_from_its_home(on) && on.sent_to().is_none();
            let effect = if is_missing_from_home {
                msg!(
                    "not running here, and DRBD is not connected to {}",
                    link.display_name()
                )
            } else {
                self.lost_link_effect(on, disk, link, connection)
            };
            problems.push(Problem::NotConnected {
                peer: PeerName::of(link),
                effect,
                is_missing_from_home,
                fix: self.lost_link_fix(on, disk, link),
            });
        }
        problems
    }

    fn stop_without_link(&self, on: &DomuOnHost<'a>) -> Problem {
        for other in &self.hosts {
            for disk in other.disks.iter().filter(|it| it.has_failed()) {
                let link = on.disk(disk.name()).and_then(|it| it.link_to(other.host));
                let record = self.fleet.map(|it| &it.here.left_behind);
                let mut recorded = record.iter().flat_map(|it| it.entries_of(disk.name()));
                let is_behind = recorded.any(|it| it.data.host == *other.host);
                if link.is_some_and(|it| !it.is_connected()) && !is_behind {
                    let why = objection_to_lost_disk(&self.name, disk.name(), other.host);
                    let what = msg!("stopped, and cannot start: {}", why.what);
                    return Problem::CannotStart(Note::new(what, why.advice));
                }
            }
        }
        Problem::Stopped
    }

    /// Where a stopped domU can start once the other hosts have outdated their replicas. If another
    /// host turns out to have newer data, the refusal of that start names it.
    fn host_to_start_without_link(&self) -> Option<&HostName> {
        if self.location != Location::Stopped || self.may_be_kept_off() || self.is_in_migration() {
            return None;
        }
        self.first_host_that_wants_it()?;
        let is_fit = |on: &DomuOnHost<'a>, disk: &DiskOnHost<'a>| {
            let lost = disk.links.iter().filter(|link| !link.is_connected());
            let is_dead = |link: &DrbdLink<'_>| self.leads_to_dead_host(disk, link);
            // If only dead hosts are lost, the stop is reported without any link.
            let has_living = lost.clone().any(|link| !is_dead(link));
            let mut lost = lost.filter(|link| !has_living || !is_dead(link));
            !disk.is_shared()
                && disk
                    .configured
                    .is_some_and(|it| may_go_on_alone(disk.replica, it))
                && lost.all(|link| {
                    let other = link.host().and_then(|host| self.on(host));
                    link.is_trying_to_connect() && other.is_some_and(|it| gives_way(it, on, disk))
                })
        };
        let fit = self.hosts.iter().filter(|on| {
            on.can_start()
                && on.start_refusal().is_none()
                && on.disks.iter().all(|disk| is_fit(on, disk))
        });
        let best = fit.max_by_key(|on| (on.has_state(MigrationState::Visiting), on.is_home()))?;
        Some(best.host)
    }

    /// Whether the host at the other end is reported instead.
    fn is_lost_link_reported_elsewhere(
        &self,
        on: &DomuOnHost<'a>,
        disk: &DiskOnHost<'a>,
        link: &DrbdLink<'a>,
    ) -> bool {
        let Some(host) = link.host() else {
            return false;
        };
        // The unfinished move is reported, and a third replica lets the domU start.
        let there = self.fleet.and_then(|fleet| fleet.inventory_of(host));
        if there.is_some_and(|it| it.has_left_disk_to(on.host, disk.name()))
            && link.is_outdated()
            && disk.second_up_to_date_link().is_some()
        {
            return true;
        }
        // One side of a split brain has left this third replica, and `recover --keep` connects it.
        let theirs = self.disk_on(host, disk.name());
        let back = theirs.and_then(|it| it.link_to(on.host));
        if on.domains.is_empty()
            && disk.links.len() > 1
            && back.is_some_and(DrbdLink::is_standalone)
            && self.needs_choice_of_side()
        {
            return true;
        }
        match self.answer_status(host) {
            // That host is the problem, and is reported once for all domUs.
            AnswerStatus::Unanswered | AnswerStatus::ReachedBy(_) => true,
            // If both ends see the link as lost, only one of them reports it.
            AnswerStatus::Answered => self.on(host).is_some_and(|other| {
                is_trying_to_reach(other, on, disk)
                    && self.reporting_rank(other) < self.reporting_rank(on)
            }),
            AnswerStatus::NotAsked => false,
        }
    }

    /// What the lost link means for the writes on this host.
    fn lost_link_effect(
        &self,
        on: &DomuOnHost<'a>,
        disk: &DiskOnHost<'a>,
        link: &DrbdLink<'a>,
        connection: &Connection,
    ) -> Message {
        let peer = link.display_name();
        // No replica misses any writes if that peer has no disk, or the guest does not write here.
        if link.is_diskless || on.running_domain().is_none() {
            return msg!("DRBD is not connected to {}", peer);
        }
        if let Some(other) = disk.second_up_to_date_link() {
            return msg!(
                "DRBD is not connected to {}; still replicated to {}",
                peer,
                other.display_name()
            );
        }
        let what = match disk.last_replicated {
            Some(since) => msg!(
                "not replicated since {}, DRBD is {} to {}",
                since,
                connection,
                peer
            ),
            None => msg!("not replicated, DRBD is {} to {}", connection, peer),
        };
        let theirs = link.host().and_then(|host| self.disk_on(host, disk.name()));
        let mut volumes = theirs.into_iter().flat_map(|it| &it.replica.volumes);
        if volumes.any(|volume| volume.disk == Disk::Outdated) {
            return msg!("{}, whose replica is Outdated", what);
        }
        what
    }

    /// What to advise for a lost link that is reported for this host.
    fn lost_link_fix(
        &self,
        on: &DomuOnHost<'a>,
        disk: &DiskOnHost<'a>,
        link: &DrbdLink<'a>,
    ) -> LinkFix {
        if let Some(host) = link.host()
            && self.has_answered(host)
        {
            return match self.on(host) {
                Some(other) if other.disk(disk.name()).is_none() && !other.has_read_errors() => {
                    LinkFix::Rebuild(disk.name().clone(), host.clone())
                }
                // The other host does not even try to connect, so it has a problem of its own.
                Some(other) if !is_trying_to_reach(other, on, disk) => LinkFix::Nothing,
                // The start comes first.
                _ if self.host_to_start_without_link().is_some() => LinkFix::Nothing,
                // Both hosts are up, so the fault is between them.
                _ => LinkFix::RepairLink,
            };
        }
        // Nothing is known of the other host, so it may have died with the domU. A failover needs
        // a config and usable disks here.
        if self.is_missing_from_its_home(on) && self.may_have_run_on(link) && on.can_start() {
            LinkFix::Failover
        } else {
            LinkFix::Nothing
        }
    }

    /// Whether this host is the domU's home and has no domain of it, and neither a migration in
    /// flight nor a `stop` explains that.
    fn is_missing_from_its_home(&self, on: &DomuOnHost<'a>) -> bool {
        on.is_home()
            && on.domains.is_empty()
            && !on.has_migration_in_flight()
            && !self.is_kept_off()
    }

    /// Whether the domU may have run on the host at the other end of this link.
    fn may_have_run_on(&self, link: &DrbdLink<'a>) -> bool {
        match &self.location {
            Location::ByStateFile(host) => {
                // The state file can have a host under another name than drbd.conf. So if only one
                // unseen host can have the domU, the names are not compared.
                link.may_lead_to(host) || self.possible_unseen_hosts().len() == 1
            }
            Location::Unknown(_) => true,
            // A domain or a Primary shows where the domU is, or it is known to be on no host.
            _ => false,
        }
    }

    /// Orders the hosts. Of two with the same problem, the one with the lower rank reports it.
    /// The host that runs the domU comes first, then its home, then the others in their order.
    fn reporting_rank(&self, on: &DomuOnHost<'a>) -> (bool, bool, Option<usize>) {
        let position = self.hosts.iter().position(|host| host.host == on.host);
        (on.running_domain().is_none(), !on.is_home(), position)
    }
}

/// Whether `other` could outdate its replica of `disk` for the host of `on`, or has no data.
fn gives_way(other: &DomuOnHost<'_>, on: &DomuOnHost<'_>, disk: &DiskOnHost<'_>) -> bool {
    let Some(theirs) = other.disk(disk.name()) else {
        return false;
    };
    let can_be_outdated = theirs
        .configured
        .is_some_and(|it| can_show_age(theirs.replica, it, on.host));
    is_trying_to_reach(other, on, disk) && (can_be_outdated || theirs.has_failed())
}

/// Whether `other` is trying to connect its replica of `disk` to the host of `on`.
fn is_trying_to_reach(other: &DomuOnHost<'_>, on: &DomuOnHost<'_>, disk: &DiskOnHost<'_>) -> bool {
    let mut links = other.disk(disk.name()).into_iter().flat_map(|it| &it.links);
    links.any(|link| link.is_trying_to_connect() && link.may_lead_to(on.host))
}
