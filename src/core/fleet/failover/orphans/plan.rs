//! Plans the failover of the whole fleet: which survivor starts which orphan. `failover HOST`
//! carries this plan out, and `status` and the rehearsal show it.
//!
//! A host may get an orphan only if its own `failover ALL` would start it. Apart from
//! [`PlanLimits::commanded_from`], the plan does not depend on the host that makes it.

use super::room::{FreeMemory, RoomPlan, RoomRequest};
use super::start_host::oldest_state;
use super::{Consent, Orphans};

use crate::core::fleet::model::{Activity, DiskOnHost, Domu, DomuOnHost, Fleet};
use crate::core::inventory::capacity::DomuStartNeeds;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName};
use crate::core::standby::selection::{SkipReason, start_order_on};
use crate::core::stored::state_file::MigrationState;
use crate::msg;

/// What the plan may and may not do.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PlanLimits<'a> {
    pub consent: &'a Consent,
    /// These starts have been tried, and are not planned again.
    pub tried: &'a [(DomuName, HostName)],
    /// The host that carries the plan out. Of equal hosts, one that it can command is preferred.
    pub commanded_from: Option<&'a HostName>,
    /// This host gets every domU that it can start, and the consent counts for no other.
    pub only_on: Option<&'a HostName>,
}

impl Fleet {
    /// The plan for those of `domus` that the dead hosts leave down.
    pub(crate) fn plan_failover<'a: 'd, 'd>(
        &self,
        domus: impl IntoIterator<Item = &'d Domu<'a>>,
        dead: &[HostName],
        limits: PlanLimits<'_>,
    ) -> RoomPlan {
        let mut requests = Vec::new();
        for domu in domus {
            let mut hosts = domu.hosts_that_would_start(dead, limits.consent.covers(&domu.name));
            match limits.only_on {
                Some(host) if hosts.contains(host) => hosts = vec![host.clone()],
                Some(_) => hosts = domu.hosts_that_would_start(dead, false),
                None => {}
            }
            hosts.retain(|host| !limits.tried.contains(&(domu.name.clone(), host.clone())));
            // If no host seems fit, one of them tries, and then says why it has failed.
            if !hosts.iter().all(|host| domu.would_fail_to_boot_on(host)) {
                hosts.retain(|host| !domu.would_fail_to_boot_on(host));
            }
            let unknown_mib = 0;
            requests.extend(domu.room_request(hosts, unknown_mib, limits.commanded_from));
        }
        RoomPlan::new(requests, &self.free_memory())
    }

    /// Whether a host that could start the domU is at work on an orphan, as in its share of another
    /// failover.
    pub(crate) fn may_be_in_another_share(&self, domu: &Domu<'_>, dead: &[HostName]) -> bool {
        let hosts = domu.hosts_that_would_start(dead, false);
        let is_busy =
            |on: &DomuOnHost<'_>| on.activity == Activity::Working && hosts.contains(on.host);
        let is_worked_on =
            |it: &Domu<'_>| it.is_orphan(dead) && it.on_other_answering_hosts().iter().any(is_busy);
        hosts.iter().any(|host| *host != self.here.host) && self.domus().iter().any(is_worked_on)
    }

    /// What a failover with the consent to old data would do, for advice. A responder is only
    /// foreseen here: the failover itself leaves it to the host that starts the domU, which may be
    /// connected to it, or get its answer.
    pub(crate) fn foresee_failover<'a: 'd, 'd>(
        &self,
        domus: impl IntoIterator<Item = &'d Domu<'a>>,
        dead: &[HostName],
    ) -> (Orphans, RoomPlan) {
        let mut domus = Vec::from_iter(domus);
        let mut orphans = Orphans::of(domus.clone(), dead);
        for orphan in std::mem::take(&mut orphans.to_start) {
            let domu = domus.iter().find(|domu| domu.name == orphan.domu);
            match domu.and_then(|domu| domu.responder_in_the_way()) {
                Some(why) => {
                    domus.retain(|domu| domu.name != orphan.domu);
                    let reason = SkipReason::Refused(why.into());
                    orphans.skipped.push((orphan, reason));
                }
                None => orphans.to_start.push(orphan),
            }
        }
        let limits = PlanLimits {
            consent: &Consent::All,
            tried: &[],
            commanded_from: None,
            only_on: None,
        };
        (orphans, self.plan_failover(domus, dead, limits))
    }

    /// Those of `domus` that are down, and that a failover is known not to start. Advice excepts
    /// them, so that it promises only what the command will do.
    pub(crate) fn domus_left_down(&self, domus: &[Domu<'_>], dead: &[HostName]) -> Vec<DomuName> {
        let (orphans, plan) = self.foresee_failover(domus, dead);
        self.left_down_by(orphans, &plan)
    }

    /// The same for a failover that has been foreseen already.
    pub(crate) fn left_down_by(&self, mut orphans: Orphans, plan: &RoomPlan) -> Vec<DomuName> {
        // Only the failover prints the command for a domU that may have been stopped on purpose.
        orphans.maybe_kept_off.clear();
        let mut left = orphans.left_down_by(plan);
        left.retain(|domu| !self.may_get_config(domu));
        left
    }

    /// Splits domUs whose data may be old into those that are known to lack writes, and the others.
    pub(crate) fn old_and_uncertain(&self, names: &[DomuName]) -> (Vec<DomuName>, Vec<DomuName>) {
        let (mut old, mut uncertain) = (Vec::new(), Vec::new());
        for domu in self.domus_named(names) {
            if domu.to_orphan().is_certainly_old() {
                old.push(domu.name);
            } else {
                uncertain.push(domu.name);
            }
        }
        (old, uncertain)
    }

    /// Whether a survivor has the domU in a list, and no config. A failover then makes a copy.
    pub(crate) fn may_get_config(&self, domu: &DomuName) -> bool {
        self.inventories().iter().any(|it| {
            let mut lists = it.received_lists.values();
            // Only the capacity has a config with an error.
            let has_file = it.config(domu).is_some()
                || it.capacity.iter().any(|it| it.configs.contains_key(domu));
            !has_file && lists.any(|list| list.current_record(domu).is_some())
        })
    }

    /// The plan for domUs that are down because of failed disks. It leaves out those that have no
    /// good replica.
    pub(crate) fn plan_on_good_replicas(&self, domus: &[Domu<'_>]) -> RoomPlan {
        let mut requests = Vec::new();
        for domu in domus {
            let mut good: Vec<&DomuOnHost<'_>> = domu.hosts.iter().collect();
            good.retain(|on| on.can_start() && oldest_state(on).is_none());
            // Any other host would leave the start to the home.
            if good.iter().any(|on| on.is_home()) {
                good.retain(|on| on.is_home() || domu.is_sounder_than_home(on));
            }
            let hosts = good.iter().map(|on| on.host.clone()).collect();
            let unknown_mib = 0;
            requests.extend(domu.room_request(hosts, unknown_mib, Some(&self.here.host)));
        }
        RoomPlan::new(requests, &self.free_memory())
    }

    pub(crate) fn free_memory(&self) -> FreeMemory {
        let mut free = FreeMemory::new();
        for inventory in self.inventories() {
            if let Some(mib) = inventory.capacity.as_ref().and_then(|it| it.free_memory) {
                free.insert(inventory.host.clone(), mib);
            }
        }
        free
    }
}

impl<'a> Domu<'a> {
    /// The domU as each host sees it that has more of it than a table entry. A [`Domu`] is seen
    /// from its first host, so that host is moved to the front.
    pub(crate) fn as_each_host_sees_it(&self) -> Vec<Domu<'a>> {
        let mut views = Vec::new();
        for (position, on_host) in self.hosts.iter().enumerate() {
            if on_host.has_more_than_table_entry() {
                let mut seen = self.clone();
                seen.hosts[..=position].rotate_right(1);
                views.push(seen);
            }
        }
        views
    }

    /// Whether the domU belongs on `host` and should run, but has a failed disk there.
    pub(crate) fn is_down_for_disks_of(&self, host: &HostName) -> bool {
        let Some(there) = self.on(host) else {
            return false;
        };
        let belongs_there = there.is_home()
            || there.takeover.is_some()
            || there.has_state(MigrationState::Visiting);
        belongs_there
            && there.disks.iter().any(DiskOnHost::has_failed)
            && self.hosts.iter().all(|on| on.domains.is_empty())
            && !self.is_shown_running_by_drbd()
            && !self.is_rebooting()
            && !self.is_kept_off()
    }

    /// Whether `host` has got writes that `failed` lacks, on each disk that has failed there. If
    /// not, the domU may have gone on there without `host`, and DRBD cannot compare the two.
    pub(crate) fn has_written_past(&self, failed: &HostName, host: &HostName) -> bool {
        let disks = self.on(failed).into_iter().flat_map(|on| &on.disks);
        disks.filter(|disk| disk.has_failed()).all(|lost| {
            let good = self.on(host).and_then(|on| on.disk(lost.name()));
            good.into_iter().flat_map(|disk| &disk.links).any(|link| {
                link.may_lead_to(failed) && link.peer.is_some_and(|it| it.out_of_sync_kib() > 0)
            })
        })
    }

    /// Whether no failed disk of the domU may have writes that `host` lacks.
    pub(crate) fn has_written_past_failed_disks(&self, host: &HostName) -> bool {
        self.hosts
            .iter()
            .all(|on| self.has_written_past(on.host, host))
    }

    /// A host that responds without answering, and that DRBD does not reach, may be running the
    /// domU. No failover starts it then.
    fn responder_in_the_way(&self) -> Option<Message> {
        let mut lost = Vec::from_iter(self.disks().flat_map(|disk| &disk.links));
        lost.retain(|link| !link.is_connected());
        let (host, no_answer) = self.fleet?.up_without_answer().find(|(host, no_answer)| {
            no_answer.has_responded() && lost.iter().any(|link| link.leads_to(host))
        })?;
        Some(msg!("{} may be up: {}", host, no_answer.in_one_line()))
    }

    /// Whether a failover starts the domU only with the consent to old data.
    pub(crate) fn needs_consent(&self, dead: &[HostName]) -> bool {
        let can_start = |accepts| !self.hosts_that_would_start(dead, accepts).is_empty();
        !can_start(false) && can_start(true)
    }

    /// The hosts on which `failover ALL` would start the domU.
    pub(crate) fn hosts_that_would_start(
        &self,
        dead: &[HostName],
        accepts_old_data: bool,
    ) -> Vec<HostName> {
        if !self.is_orphan(dead) {
            return Vec::new();
        }
        let mut hosts = Vec::new();
        for seen in self.as_each_host_sees_it() {
            let host = seen.here().host;
            for orphan in Orphans::of([&seen], dead).to_start {
                let is_accepted = accepts_old_data && orphan.may_be_old_on(host);
                if orphan.is_ready_on(host) || is_accepted {
                    hosts.push(host.clone());
                }
            }
        }
        hosts
    }

    /// What the domU needs of these hosts. They are preferred in the order of its entry, but those
    /// that a verify has doubted, that are about to go down, or that take no commands, come last.
    /// Where its config tells no memory, `unknown_mib` counts. `None` if there is no host.
    pub(in crate::core::fleet) fn room_request(
        &self,
        mut hosts: Vec<HostName>,
        unknown_mib: u64,
        commanded_from: Option<&HostName>,
    ) -> Option<RoomRequest> {
        hosts.sort();
        let inventory = self.inventory_for_failover(hosts.first()?)?;
        let (comes_last, file) = start_order_on(inventory, &self.name);

        let entries = self.records_in(inventory).flat_map(|record| &record.entry);
        let entry_hosts = Vec::from_iter(entries.flat_map(|entry| &entry.hosts));
        hosts.sort_by_key(|host| {
            let position = entry_hosts.iter().position(|named| *named == host);
            let there = self.inventory_for_failover(host);
            let may_go_down = there.is_some_and(|it| it.maintenance.is_some() || it.may_go_down);
            let needs_operator = commanded_from.is_some_and(|us| us != host)
                && !there.is_some_and(|it| it.accepts_commands);
            // Without a `verify-alg`, a resync between the survivors has left the different marks.
            let verified = self.on(host).filter(|on| on.can_be_verified());
            let doubted_kib = verified.map_or(0, DomuOnHost::doubted_kib);
            (
                doubted_kib,
                may_go_down,
                needs_operator,
                position.unwrap_or(usize::MAX),
            )
        });
        let with_memory = |host: HostName| {
            let mib = self.start_needs_on(&host).and_then(|needs| needs.memory);
            (host, mib.unwrap_or(unknown_mib))
        };
        Some(RoomRequest {
            domu: self.name.clone(),
            order: (comes_last, file.to_string()),
            hosts: hosts.into_iter().map(with_memory).collect(),
        })
    }

    pub(crate) fn start_needs_on(&self, host: &HostName) -> Option<&DomuStartNeeds> {
        let capacity = self.inventory_for_failover(host)?.capacity.as_ref()?;
        capacity.configs.get(&self.name)
    }

    /// Whether the host itself reports that something is missing there, such as the kernel.
    fn would_fail_to_boot_on(&self, host: &HostName) -> bool {
        let inventory = self.inventory_for_failover(host);
        let capacity = inventory.and_then(|it| it.capacity.as_ref());
        let (Some(capacity), Some(needs)) = (capacity, self.start_needs_on(host)) else {
            return false;
        };
        let has_bridge = |bridge| capacity.interfaces.contains(bridge);
        needs.obstacle.is_some()
            || needs.local_disk_refusal.is_some()
            || !needs.bridges.iter().all(has_bridge)
    }
}
