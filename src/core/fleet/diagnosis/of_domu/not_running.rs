//! The problems of a domU that is down, or that is missing on its home.
//!
//! Several hosts may see that, and only one of them reports it, which is normally the home. `on` is
//! the domU as one host has it.
//!
//! Two tests say that a domU is down:
//!
//! * `Location::Stopped` is the conclusion from the answers of all hosts together.
//! * [`Domu::is_stopped_as_seen_by`] asks what DRBD shows on one host: the domU has disks there,
//!   and the exclusive ones are Secondary on every host that does not count as dead.

use crate::core::drbd::Disk;
use crate::core::drbd::links::DrbdLink;
use crate::core::fleet::diagnosis::{DomuProblem, Problem};
use crate::core::fleet::model::{DiskOnHost, Domu, DomuOnHost, Location};
use crate::core::replication::shared::how_to_prepare;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::names::HostName;
use crate::core::stored::stale_generations::OldGeneration;
use crate::core::stored::state_file::MigrationState;
use crate::msg;
use std::slice;

impl<'a> Domu<'a> {
    /// The problem of a domU that has no domain on `on`, and whose state file there does not say
    /// where it is.
    pub(super) fn absence_problem(&self, on: &DomuOnHost<'a>) -> Option<Problem> {
        // An entry `Cleanup` only stands for a pending cleanup, and does not explain an absence.
        let is_recorded = on
            .state_entry
            .is_some_and(|entry| entry.state != MigrationState::Cleanup);
        if !on.domains.is_empty() || is_recorded {
            return None;
        }
        // If two hosts take themselves for the home, only the one that the placement names reports.
        let is_home = on.is_home() && self.home().is_none_or(|home| home == on.host);
        if is_home && matches!(self.location, Location::On(..) | Location::PrimaryOn(_)) {
            // Another host has the domU. That is reported only if DRBD on the home confirms it, by
            // showing a peer as Primary. On shared resources the roles can confirm nothing.
            let may_be_in_use = self.is_only_on_shared_resources()
                || on.exclusive_disk_links().any(DrbdLink::is_primary);
            // A domain that has crashed or ended has its own problem, and cannot be brought home.
            let is_halted =
                matches!(self.location, Location::On(_, it) if it.state.shutdown.is_some());
            return (may_be_in_use && !is_halted).then_some(Problem::StartedElsewhere);
        }
        if on.missing_disk.is_some() && (is_home || self.reports_in_place_of_home(on)) {
            return disk_missing(on);
        }
        match self.location {
            // Nothing shows whether another host runs it. If a connection is lost, that is reported
            // instead.
            Location::Unknown(_) if is_home && on.is_only_on_shared_resources() => {
                let is_lost = on.links().any(DrbdLink::is_trying_to_connect);
                (!is_lost).then_some(Problem::NotRunningHere)
            }
            Location::NotFound if is_home => Some(Problem::NotFound),
            Location::Stopped if self.is_host_to_start_on(on) => Some(Problem::Stopped),
            // Another host reports it, or it is not known that the domU is missing.
            _ => None,
        }
    }

    /// Whether `on` has to report in place of the home: it is the host that runs this command, the
    /// home has not answered, and nothing shows the domU on any host.
    fn reports_in_place_of_home(&self, on: &DomuOnHost<'a>) -> bool {
        on.host == self.here().host
            && self.home_if_answered().is_none()
            && self.current_host().is_none()
            && !self.may_be_elsewhere()
    }

    /// Whether a connected Primary that has not answered may run the domU.
    fn may_be_elsewhere(&self) -> bool {
        let mut primaries = self.here().links().filter(|link| link.is_primary());
        primaries.any(|link| link.host().is_none_or(|host| self.on(host).is_none()))
    }

    /// Whether `on` is the host on which a stopped domU can simply be started. That is its home if
    /// that has answered, and otherwise the first host that wants it. The host must have the
    /// config, and must itself see that the domU is stopped.
    fn is_host_to_start_on(&self, on: &DomuOnHost<'a>) -> bool {
        // Other rules report an interrupted migration, and a domU that has stopped while away.
        if self.is_in_migration() || self.hosts.iter().any(|any| self.is_stopped_away(any)) {
            return false;
        }
        let starter = self
            .home_if_answered()
            .or_else(|| self.first_host_that_wants_it());
        starter.is_some_and(|it| it.host == on.host)
            && on.has_config
            && self.is_stopped_as_seen_by(on)
    }

    /// The first host on which something shows that the domU is still wanted. A config alone does
    /// not show that, because it may be left from a domU that is no longer used.
    pub(in crate::core::fleet) fn first_host_that_wants_it(&self) -> Option<&DomuOnHost<'a>> {
        // If a disk is missing, it is only a guess that the domU is on DRBD.
        let is_surely_on_drbd = self.hosts.iter().all(|on| on.missing_disk.is_none());
        let by_files = self.hosts.iter().find(|on| {
            let has_table_entry = on.table_hosts.is_some();
            let starts_at_boot =
                on.awaits_autostart || (on.has_config_for_boot && is_surely_on_drbd);
            // A host takes a view only of the domUs that it lists, or that it is asked about.
            let is_listed_or_asked_about = on.view.is_some();
            has_table_entry || starts_at_boot || is_listed_or_asked_about
        });
        by_files.or_else(|| {
            let is_started = self.stop_mark().is_some_and(|mark| !mark.off);
            self.hosts
                .iter()
                .find(|on| is_started && on.has_own_config())
        })
    }

    /// The problem of a stopped domU with a resource whose best disk is Outdated or only
    /// Consistent, although all its hosts are connected. A failed disk may have the last writes.
    fn only_outdated_disks_problem(&self) -> Option<Problem> {
        let is_outdated_and_best = |disk: &&DiskOnHost<'_>| {
            let peers = disk.replica.peers.iter();
            let mut peer_volumes = peers.flat_map(|peer| &peer.volumes);
            let mut local_volumes = disk.replica.volumes.iter();
            local_volumes.any(|volume| matches!(volume.disk, Disk::Outdated | Disk::Consistent))
                && disk.replica.is_connected()
                && peer_volumes.all(|volume| !volume.disk.may_be_newest())
        };
        // Otherwise a link between two others may be all that the disks wait for.
        let are_all_connected = self.disks().all(|disk| disk.replica.is_connected());
        let is_in_doubt = |disk: &&DiskOnHost<'_>| {
            is_outdated_and_best(disk) || (are_all_connected && disk.replica.is_left_consistent())
        };
        let mut found = Vec::new();
        for on in &self.hosts {
            for disk in on.exclusive_disks().filter(is_in_doubt) {
                found.push((disk.name(), on.host));
            }
        }
        // Only the first such resource is reported, with all hosts on which it is Outdated.
        let (name, _) = *found.first()?;
        found.retain(|(other, _)| *other == name);
        let outdated = found.into_iter().map(|(_, host)| host.clone()).collect();
        Some(Problem::StoppedWithOlderDisk(name.clone(), outdated))
    }

    /// Whether the state file of `on` has the domU as away, and the domU runs nowhere.
    pub(super) fn is_stopped_away(&self, on: &DomuOnHost<'a>) -> bool {
        // Without a disk on DRBD no single host can see the stop, so the location is enough.
        on.has_state(MigrationState::Away)
            && self.location == Location::Stopped
            && (self.is_stopped_as_seen_by(on) || self.disks().next().is_none())
    }

    /// The problem of a domU that is down and should run or could not, if no other rule has found
    /// anything. [`Self::absence_problem`] reports a stop only on a host that can simply start the
    /// domU, and there may be none.
    pub(super) fn unexplained_stop(&self) -> Option<DomuProblem> {
        if self.location != Location::Stopped {
            return None;
        }
        if self.may_be_kept_off() {
            // Its next start would be refused. A failed disk has a problem of its own.
            let older = self.only_outdated_disks_problem()?;
            let has_failed_disk = self.disks().any(DiskOnHost::has_failed);
            return (!has_failed_disk).then(|| self.problem_on(self.here(), older));
        }
        let home = self.home_if_answered()?;
        let is_on_drbd = !home.disks.is_empty();
        is_on_drbd.then(|| self.problem_on(home, Problem::Stopped))
    }

    /// The problem of a domU whose home has lost its disk, and cannot see the stop for a lost link.
    /// The way on is a host that has good disks and all its links.
    pub(super) fn stop_beside_good_disk(&self) -> Option<DomuProblem> {
        if self.location != Location::Stopped || self.may_be_kept_off() {
            return None;
        }
        let home = self.home_if_answered()?;
        let name = home.disks.iter().find(|it| it.has_failed())?.name();
        let good = self.hosts.iter().find(|on| {
            let is_current = on.disks.iter().all(|it| it.replica.is_up_to_date());
            is_current && on.can_start() && self.is_stopped_as_seen_by(on)
        })?;
        let why = msg!("local disk {} is {}", name, Disk::Diskless);
        let failover =
            Advice::failover_with_consent(&self.name, msg!("the failed disk has no newer data"));
        let advice = [failover.on(good.host), Advice::attach_disk(name)];
        let note = Note::new(msg!("stopped, and cannot start: {}", why), advice);
        Some(self.problem_on(home, Problem::CannotStart(note)))
    }

    /// Replaces each problem that advises a start which would be refused. The gate of one host
    /// lacks the records that another has of old data.
    pub(super) fn replace_refused_starts(&self, found: &mut [DomuProblem]) {
        for each in found {
            if matches!(each.problem, Problem::Stopped | Problem::StoppedAway(_))
                && let Some(refused) = self.refused_start_problem(&each.host)
                && let Some(on) = self.on(&each.host)
            {
                *each = self.problem_on(on, refused);
            }
        }
    }

    fn refused_start_problem(&self, host: &HostName) -> Option<Problem> {
        if let Some(older) = self.only_outdated_disks_problem() {
            return Some(older);
        }
        if let Some(old) = self.old_data() {
            return Some(Problem::StoppedOnOldData(old.clone()));
        }
        let why = self.start_refusal_on(host)?;
        let what = msg!("stopped, and cannot start: {}", why.what);
        let sound = self.failover_to_sound_replica(host);
        let mut advice = sound.map_or(why.advice, |it| vec![it]);
        let mut peers = self.here().links().filter_map(DrbdLink::host);
        if advice.is_empty() && peers.any(|it| !self.was_asked(it)) {
            advice.push(OwnCommand::StatusOfFleet.as_see());
        }
        Some(Problem::CannotStart(Note::new(what, advice)))
    }

    fn start_refusal_on(&self, host: &HostName) -> Option<Note> {
        let if_unlisted = || Some(self.start_needs_on(host)?.start_refusal.as_ref()?.to_note());
        let own = self.on(host)?.start_refusal().or_else(if_unlisted);
        let mut refusal = own
            .or_else(|| self.objection_by_unsupported_host())
            .or_else(|| self.objection_by_records_of_others(host))?;
        // The host that refuses does not know whether the one that it advises is in maintenance.
        for there in self.hosts.iter().filter(|it| it.is_in_maintenance) {
            for advice in &mut refusal.advice {
                if advice.is_command_on(OwnCommand::Start(&self.name), there.host) {
                    *advice = advice.clone().after_maintenance();
                }
            }
        }
        Some(refusal)
    }

    fn objection_by_unsupported_host(&self) -> Option<Note> {
        let (host, why) = self.unsupported_hosts().into_iter().next()?;
        Some(why.describe_with_host(host).into())
    }

    /// A host with a failed disk cannot see which of the others a verify has doubted.
    fn failover_to_sound_replica(&self, failed: &HostName) -> Option<Advice> {
        let plan = self.fleet?.plan_on_good_replicas(slice::from_ref(self));
        let best = self.on(plan.host_of(&self.name)?)?;
        let is_worse =
            |on: &DomuOnHost<'_>| on.can_start() && on.doubted_kib() > best.doubted_kib();
        let failover =
            Advice::failover_with_consent(&self.name, msg!("the failed disk has no newer data"));
        (self.is_down_for_disks_of(failed) && self.hosts.iter().any(is_worse))
            .then(|| failover.on(best.host))
    }

    /// The record of the old data that a disk of the domU holds, if one does. That is the data
    /// which a host had when it was declared dead, and which the failover has left behind.
    pub(crate) fn old_data(&self) -> Option<&'a OldGeneration> {
        self.views().find_map(|it| it.old_data.first())
    }
}

/// The problem that a disk of the domU's config is not there, with the steps that may bring it.
fn disk_missing(on: &DomuOnHost<'_>) -> Option<Problem> {
    let missing = on.missing_disk?;
    let mut advice = Vec::new();
    // The disk may appear once one of these shared resources is up and Primary.
    for name in &missing.may_be_on {
        let disk = on.disk(name);
        let replica = disk.map(|disk| disk.replica);
        let configured = disk.and_then(|disk| disk.configured);
        advice.extend(how_to_prepare(name, replica, configured));
    }
    advice.push(missing.how_to_activate(None));
    let what = msg!(
        "not running here, and disk {} ({}) is not there",
        missing.vdev,
        missing.target
    );
    Some(Problem::CannotStart(Note::new(what, advice)))
}
