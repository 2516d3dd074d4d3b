//! Which host keeps a domU in place of its home.
//!
//! That host starts the domU at boot, lists it, and migrates it although its table has no entry. This
//! outlasts the word that the home is dead: a home that is back, or its replacement, may not be able to
//! run the domU yet.

use super::hosts::Reach;
use super::location::Domu;
use super::on_host::DomuOnHost;
use crate::core::lifecycle::notes::Takeover;
use crate::core::names::{DomuName, HostName, add_host, has_host};
use crate::core::status_file::MigrationState;

/// What has to be saved on the hosts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TakeoverChange {
    pub domu: DomuName,
    /// `None`: no host keeps it, or the one that does has saved that already.
    pub save: Option<(HostName, Takeover)>,
    /// The hosts that keep it no longer.
    pub end_on: Vec<HostName>,
}

impl<'a> Domu<'a> {
    pub(crate) fn is_taken_over(&self) -> bool {
        self.hosts.iter().any(|on| on.takeover.is_some())
    }

    /// The domU has come to run on `runner`. A takeover passes to that host, and ends if it is the
    /// home. One begins if the home is among the `lost` hosts, or may be.
    pub(crate) fn takeover_change(
        &self,
        runner: &DomuOnHost<'a>,
        lost: &[HostName],
    ) -> TakeoverChange {
        let wanted = self.takeover_by(runner, lost);
        let is_keeper = |on: &DomuOnHost<'_>| wanted.is_some() && on.host == runner.host;
        let former = self
            .hosts
            .iter()
            .filter(|on| on.takeover.is_some() && !is_keeper(on));
        TakeoverChange {
            domu: self.name.clone(),
            end_on: former.map(|on| on.host.clone()).collect(),
            save: wanted
                .filter(|takeover| runner.takeover != Some(takeover))
                .map(|takeover| (runner.host.clone(), takeover)),
        }
    }

    fn takeover_by(&self, runner: &DomuOnHost<'a>, lost: &[HostName]) -> Option<Takeover> {
        if self.shows_that_it_is_home(runner) {
            return None;
        }
        let is_other = |home: &&HostName| !home.same_host(runner.host);
        let claimants = self.hosts.iter().filter(|on| on.is_home_by_table());
        let mut homes = claimants.map(|on| on.host);
        let home = if self.is_taken_over() {
            homes.chain(self.noted_homes()).find(is_other).cloned()
        } else if runner.is_home() && !runner.row_is(MigrationState::Arriving) {
            // By the state file, the domU had left from here.
            return None;
        } else {
            match self.home().filter(is_other).or_else(|| homes.next()) {
                Some(home) if has_host(lost, home) => Some(home.clone()),
                None if !lost.is_empty() => self.only_unasked_host(runner),
                _ => return None,
            }
        };
        Some(Takeover { home })
    }

    /// Whether this host's files show that it is the home. Its name alone does not: a replacement
    /// has the name of the home, and none of its files.
    fn shows_that_it_is_home(&self, on: &DomuOnHost<'a>) -> bool {
        // A new entry in the table must not keep a domU from starting at boot where it did so far.
        if on.takeover.is_some() {
            return on.is_home_by_table() && on.has_config_for_boot;
        }
        let is_named = self.noted_homes().any(|home| home.same_host(on.host));
        on.is_home_by_table() || is_named && on.has_config_for_boot
    }

    fn noted_homes(&self) -> impl Iterator<Item = &'a HostName> {
        self.hosts
            .iter()
            .filter_map(|on| on.takeover?.home.as_ref())
    }

    /// The home, if all other hosts with the disks have answered and none of them is.
    fn only_unasked_host(&self, on: &DomuOnHost<'a>) -> Option<HostName> {
        let mut hosts = Vec::new();
        for link in on.links().filter(|link| !link.is_diskless) {
            for host in &link.hosts {
                let has_all = on.disks.iter().all(|disk| disk.may_be_on(host));
                if has_all && self.reach(host) != Reach::Answered {
                    add_host(&mut hosts, host);
                }
            }
        }
        hosts.pop().filter(|_| hosts.is_empty())
    }
}

impl DomuOnHost<'_> {
    /// The table has the domU as its own, and does not just forward a visitor. The state file alone
    /// does not tell: a domU whose home is unknown arrives as if it came home.
    pub(crate) fn is_home_by_table(&self) -> bool {
        self.lists_as_own() && self.is_home()
    }

    /// The domU runs here since a takeover from that host, or from an unknown one, and the table here
    /// does not claim it.
    pub(crate) fn runs_in_place_of(&self, home: &HostName) -> bool {
        let is_from_there = |it: &Takeover| it.home.as_ref().is_none_or(|it| it.same_host(home));
        self.running().is_some() && self.takeover.is_some_and(is_from_there) && !self.lists_as_own()
    }
}
