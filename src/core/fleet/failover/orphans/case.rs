//! Decides whether `failover ALL` should start an orphan, and if not, why not.
//!
//! `dead` are the hosts that the failover is for. `start_on` is the host that would start the domU:
//! its config and the lists that it has received count. If it is `None`, those of this host do.

use crate::core::fleet::model::{Domu, DomuOnHost, Location};
use crate::core::placement::{DesiredState, Keeper};
use crate::core::report::message::Message;
use crate::core::report::names::HostName;
use crate::core::standby::selection::{Selection, SkipReason};
use crate::core::stored::domu_record::StopMark;
use crate::core::stored::state_file::MigrationState;
use crate::msg;

/// Why an orphan should start, or why it should not.
pub(super) enum OrphanCase {
    // These start, unless the gate refuses.
    /// A survivor's files or a list show that it should run.
    Wanted,
    /// Its home has not answered, and the lists do not tell whether it was running.
    GuessedToHaveRun,
    /// `xen-drbd-auto` waits to start it, at its home or on the host that it is visiting.
    AwaitsAutostart,

    // These do not start.
    /// Its home has answered, and nothing shows that it was running.
    StoppedAtHome,
    /// It may be running on these hosts, which are not dead and have not answered.
    MaybeRunningOn(Vec<HostName>),
    /// `xen-migrate stop` has stopped it.
    KeptOff(StopMark),
    /// It may have been stopped on purpose. The reason says why that cannot be told.
    MaybeKeptOff(Message),
    /// The lists speak against a start.
    Skipped(SkipReason),
}

impl Domu<'_> {
    /// The case of a domU that is an orphan. The first that fits counts.
    pub(super) fn orphan_case(&self, dead: &[HostName], start_on: Option<&HostName>) -> OrphanCase {
        match &self.placement.desired_state {
            DesiredState::Running => {}
            DesiredState::Off(mark) => return self.case_of_off_domu(mark),
            DesiredState::Unknown { host, why } => {
                return OrphanCase::MaybeKeptOff(msg!("{}: {}", host, why));
            }
        }
        // A state file has it on a host that has not answered, and DRBD does not contradict that.
        if let Location::ByStateFile(host) = self.location
            && !dead.contains(host)
        {
            return OrphanCase::MaybeRunningOn(vec![host.clone()]);
        }
        // It has migrated to or from a dead host, or was doing so.
        if self.state_entries().any(|entry| dead.contains(&entry.host)) {
            return self.wanted_unless_disks_differ(start_on);
        }
        let has_home_answered = self.hosts.iter().any(DomuOnHost::is_home);
        if has_home_answered {
            self.case_if_home_answers(dead, start_on)
        } else if let Some(home) = self.unread_living_home(dead) {
            OrphanCase::MaybeKeptOff(msg!("its home {} does not answer", home))
        } else {
            self.case_without_home(start_on)
        }
    }

    /// The home, if it is up without answering, and nothing shows that the domU was on a dead
    /// host. Only the home knows whether the domU was shut down there.
    fn unread_living_home(&self, dead: &[HostName]) -> Option<&HostName> {
        let (fleet, home) = (self.fleet?, self.home()?);
        let is_dead = |host: &HostName| dead.contains(host);
        let was_on_dead_host = self.should_run_by_list_of(is_dead)
            || self
                .last_primaries_on_unseen_hosts()
                .any(|it| is_dead(&it.host) && !it.has_let_go());
        let has_left_home = was_on_dead_host || self.placement.keeper != Keeper::Home;
        let is_up = !is_dead(home) && fleet.sign_of_life(home).is_some();
        (is_up && !has_left_home && !fleet.has_answered(home)).then_some(home)
    }

    /// The case of a domU that is off. Its home may have removed it since, so that only a leftover
    /// config here still names it. Then it is not to be reported as off.
    fn case_of_off_domu(&self, mark: &StopMark) -> OrphanCase {
        // It still exists if a survivor has taken it over, or is its home.
        if self.is_taken_over() || self.hosts.iter().any(DomuOnHost::is_home) {
            return OrphanCase::KeptOff(mark.clone());
        }
        match self.failover_selection(Some(self.here().host)) {
            // A list has it as removed, or gives its disks to another domU, as after a renaming.
            Selection::Skip(reason @ (SkipReason::Removed(_) | SkipReason::DisksOf(_))) => {
                OrphanCase::Skipped(reason)
            }
            _ => OrphanCase::KeptOff(mark.clone()),
        }
    }

    /// The case of a domU whose home is alive, and does not run it.
    fn case_if_home_answers(&self, dead: &[HostName], start_on: Option<&HostName>) -> OrphanCase {
        if self.awaits_autostart() {
            return OrphanCase::AwaitsAutostart;
        }
        // Another host may have taken it over without the home's knowledge. That can be a host with
        // its disks that has not answered, and is not dead.
        let mut possible_hosts = self.possible_unseen_hosts();
        possible_hosts.retain(|host| !dead.contains(host));
        if !possible_hosts.is_empty() {
            return OrphanCase::MaybeRunningOn(possible_hosts);
        }
        // Or it was a dead host. Its last list shows that, or the home has seen the domU there.
        let was_seen_elsewhere = self.hosts.iter().any(|on| on.was_last_seen_elsewhere);
        if was_seen_elsewhere || self.should_run_by_list_of_unseen_host() {
            return self.wanted_unless_disks_differ(start_on);
        }
        OrphanCase::StoppedAtHome
    }

    /// The case of a domU whose home has not answered, and so cannot say whether it should run.
    fn case_without_home(&self, start_on: Option<&HostName>) -> OrphanCase {
        // The survivors' own files show a migration or a takeover, so the domU was in use.
        let has_left_home = self.placement.keeper != Keeper::Home;
        let mut hosts = self.hosts.iter();
        let is_autostarted_by_survivor =
            hosts.any(|on_host| on_host.awaits_autostart || on_host.has_config_for_boot);
        if has_left_home || is_autostarted_by_survivor {
            return self.wanted_unless_disks_differ(start_on);
        }
        // No survivor wants it, so the lists decide.
        match self.failover_selection(start_on) {
            Selection::Start => OrphanCase::Wanted,
            Selection::DecideByLocalConfig => OrphanCase::GuessedToHaveRun,
            Selection::Skip(reason) => OrphanCase::Skipped(reason),
        }
    }

    /// The case of a domU that is known to be wanted. The lists can overrule that only by showing
    /// that its config lacks disks that it was last using.
    fn wanted_unless_disks_differ(&self, start_on: Option<&HostName>) -> OrphanCase {
        match self.skip_reason_for_other_disks(start_on) {
            Some(reason) => OrphanCase::Skipped(reason),
            None => OrphanCase::Wanted,
        }
    }

    /// Whether the domU's home waits to start it, or the host that it is visiting does.
    fn awaits_autostart(&self) -> bool {
        self.hosts.iter().any(|on_host| {
            on_host.awaits_autostart
                && (on_host.is_home() || on_host.has_state(MigrationState::Visiting))
        })
    }
}
