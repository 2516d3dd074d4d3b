//! Rehearses the death of each host: would all of its domUs start elsewhere?
//!
//! The host is taken out of the fleet, and `failover ALL` is planned as it would be on each of the
//! other hosts. The operator may type it on any of them, so a domU is at risk if it would fail on
//! one that tries to start it. A domU that runs on another host is at risk, too, if it would lose
//! its quorum or its only disk.
//!
//! A *guest* is a domU on the host that dies, a *survivor* is any other host, and an *obstacle* is
//! the reason why a domU would stay down. For each host that has guests:
//!
//! 1. [`hosts`] makes the fleet as it would be after the death.
//! 2. [`guest`] finds the survivors that would start each guest, or else its obstacle, which
//!    becomes a [`FailoverRisk`]. It asks [`config`] whether the guest would boot on a survivor,
//!    and [`no_start`] for the reason if no survivor even tries.
//! 3. The guests that would start are fitted into the memory as by `failover --fleet`.
//! 4. [`disks`] tells whether a guest would hang where it is, if another host died instead.
//!
//! [`restart`] asks the same of the host that has the domU now.
//!
//! `status --fleet` and `check` use [`Rehearsal::of_fleet`]. The metrics ask no other host, and use
//! [`Rehearsal::of_standby`].

mod config;
mod disks;
mod guest;
mod hosts;
mod no_start;
mod restart;

use super::risk::{FailoverObstacle, FailoverRisk, MemoryShortage};
use crate::core::drbd::links::DrbdLink;
use crate::core::fleet::failover::RoomPlan;
use crate::core::fleet::model::{Domu, DomuOnHost, Fleet, HostAnswer, Location};
use crate::core::report::finding::Finding;
use crate::core::report::names::{DomuName, HostName, unique};
use disks::{lost_disk, lost_quorum};
use guest::{RehearsedGuest, stays_on_its_host};
use hosts::RehearsedHosts;
use std::collections::{BTreeMap, HashSet};

/// The domUs to rehearse, by the host that runs them.
type GuestsByHost<'d, 'a> = BTreeMap<&'d HostName, Vec<&'d Domu<'a>>>;

/// What the death of each host would leave down.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Rehearsal {
    /// The domUs that were rehearsed, each with its host.
    pub domus_with_host: Vec<(DomuName, HostName)>,
    /// The host on which each of them would start, if any.
    pub planned_hosts: BTreeMap<DomuName, HostName>,
    pub risks: Vec<FailoverRisk>,
    pub shortages: Vec<MemoryShortage>,
    /// What would go wrong at the next start of a domU on its own host.
    pub restart_risks: Vec<Finding>,
    /// One of the hosts has the setting `ACCEPT_LOW_MEMORY`, by which the operator accepts the
    /// shortages.
    pub accepts_low_memory: bool,
}

impl Rehearsal {
    /// Rehearses the failover of those of `domus` that run on a host that has answered.
    pub(crate) fn of_fleet<'a: 'd, 'd>(
        fleet: &'a Fleet,
        domus: impl IntoIterator<Item = &'d Domu<'a>>,
    ) -> Rehearsal {
        let mut domus: Vec<&Domu<'_>> = domus.into_iter().collect();
        // While a domU is moved or started, what the hosts show of it is about to change.
        domus.retain(|domu| !domu.is_busy() && !domu.is_in_migration());
        let mut guests = GuestsByHost::new();
        for &domu in &domus {
            if let Location::On(host, _) = domu.location {
                guests.entry(host).or_default().push(domu);
            }
        }
        let hosts = RehearsedHosts::new(fleet);
        let mut restart_risks = restart::failing_starts(fleet, &domus);
        restart_risks.extend(restart::shared_macs(&domus));
        restart_risks.extend(restart::shared_ports(&hosts, &domus));
        Rehearsal {
            restart_risks,
            ..Rehearsal::new(&hosts, guests)
        }
    }

    /// Rehearses the failover to this host of those of `domus` that seem to run on another one.
    /// This is for a `fleet` in which no other host was asked, so this host is the only survivor.
    pub(crate) fn of_standby<'a: 'd, 'd>(
        fleet: &'a Fleet,
        domus: impl IntoIterator<Item = &'d Domu<'a>>,
    ) -> Rehearsal {
        let mut guests = GuestsByHost::new();
        for domu in domus {
            let here = domu.here();
            // If this host is the home, has not sent the domU away and sees it nowhere, the domU
            // may simply be down. The peer that `likely_host` names is then only a guess.
            let is_location_unknown = matches!(domu.location, Location::Unknown(_));
            let may_be_down_at_home =
                is_location_unknown && here.is_home() && here.sent_to().is_none();
            if let Some(host) = domu.location.likely_host()
                && here.domains.is_empty()
                && !may_be_down_at_home
                && !domu.is_kept_off()
            {
                guests.entry(host).or_default().push(domu);
            }
        }
        Rehearsal::new(&RehearsedHosts::new(fleet), guests)
    }

    fn new(hosts: &RehearsedHosts<'_>, guests: GuestsByHost<'_, '_>) -> Rehearsal {
        let mut capacities = hosts.inventories.iter().flat_map(|it| &it.capacity);
        let mut rehearsal = Rehearsal {
            accepts_low_memory: capacities.any(|capacity| capacity.accepts_low_memory),
            ..Rehearsal::default()
        };
        for (host, mut guests) in guests {
            guests.retain(|domu| !stays_on_its_host(domu, host));
            rehearsal.add_death(hosts, host, &guests);
            for domu in guests {
                rehearsal.add_risks_of_hanging(domu, host);
            }
        }
        rehearsal
    }

    /// Rehearses the death of `dead`, which runs `guests`, and adds the risks and the shortage.
    fn add_death(&mut self, hosts: &RehearsedHosts<'_>, dead: &HostName, guests: &[&Domu<'_>]) {
        // Both are `None` if no survivor has anything of the guests. The `orphans` are the guests
        // as the survivors would see them, in the same order.
        let survivors = hosts.fleet_without(dead, guests);
        let orphans = survivors.as_ref().map(|fleet| {
            let names = guests.iter().map(|domu| &domu.name);
            fleet.domus_named(names)
        });
        let (fleet, mut requests) = (hosts.fleet, Vec::new());
        for (position, domu) in guests.iter().enumerate() {
            self.domus_with_host.push((domu.name.clone(), dead.clone()));
            let guest = RehearsedGuest { fleet, domu, dead };
            let orphan = orphans.as_ref().map(|orphans| &orphans[position]);
            match guest.starting_hosts(orphan) {
                Ok(starting_hosts) => {
                    let domain = domu.on(dead).and_then(DomuOnHost::domain);
                    let present_mib = domain.map_or(0, |domain| domain.memory);
                    let request =
                        |it: &Domu<'_>| it.room_request(starting_hosts, present_mib, None);
                    requests.extend(orphan.and_then(request));
                }
                Err(obstacle) => self.add_risk(domu, dead, obstacle),
            }
        }
        let free = survivors.as_ref().map(Fleet::free_memory);
        let plan = RoomPlan::new(requests, &free.unwrap_or_default());
        let new_standby = hosts.advice_for_larger_standby(&plan, guests);
        self.shortages
            .extend(MemoryShortage::of(dead, &plan, new_standby));
        self.planned_hosts.extend(plan.starts);
    }

    /// Adds a risk for each other host whose death would make the domU hang on its own `host`.
    fn add_risks_of_hanging(&mut self, domu: &Domu<'_>, host: &HostName) {
        let Some(runner) = domu.on(host) else {
            return;
        };
        let connected = runner.links().filter(|link| link.is_connected());
        for dead in unique(connected.filter_map(DrbdLink::host)) {
            let in_use = || runner.disks.iter().filter(|disk| disk.is_primary());
            let obstacle = lost_quorum(host, in_use(), dead);
            if let Some(obstacle) = obstacle.or_else(|| lost_disk(host, in_use(), dead)) {
                self.add_risk(domu, dead, obstacle);
            }
        }
    }

    fn add_risk(&mut self, domu: &Domu<'_>, dead: &HostName, obstacle: FailoverObstacle) {
        self.risks.push(FailoverRisk {
            domu: domu.name.clone(),
            dying_host: dead.clone(),
            obstacle,
        });
    }

    /// The risks, without those that only follow from something that is reported anyway. That is a
    /// problem of a domU in `troubled`, such as a lost connection, or a host in `asked` that has
    /// not answered.
    pub(crate) fn risks_not_yet_reported(
        &self,
        troubled: &HashSet<DomuName>,
        asked: &[HostAnswer],
    ) -> Vec<&FailoverRisk> {
        let mut risks: Vec<&FailoverRisk> = self.risks.iter().collect();
        risks.retain(|risk| {
            !(risk.obstacle.follows_from_other_problem && troubled.contains(&risk.domu))
        });
        for unanswered in asked.iter().filter(|other| other.answer.is_err()) {
            risks.retain(|risk| !risk.obstacle.absent_hosts.contains(&unanswered.host));
        }
        risks
    }

    /// Drops the risks and shortages that concern none of these domUs.
    pub(crate) fn keep_only(&mut self, domus: &[DomuName]) {
        self.risks.retain(|risk| domus.contains(&risk.domu));
        self.restart_risks
            .retain(|risk| risk.subject.domu().is_some_and(|it| domus.contains(it)));
        self.shortages
            .retain(|shortage| shortage.domus.iter().any(|domu| domus.contains(domu)));
    }

    /// Whether the domU would run again after the death of its host. A lack of memory does not
    /// count against it if `ACCEPT_LOW_MEMORY` is set.
    pub(crate) fn survives_host_death(&self, domu: &DomuName) -> bool {
        let is_short = self.shortages.iter().any(|it| it.domus.contains(domu));
        let has_risk = self.risks.iter().any(|risk| risk.domu == *domu);
        !has_risk && (!is_short || self.accepts_low_memory)
    }
}
