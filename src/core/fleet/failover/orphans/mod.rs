//! Finds the *orphans*: the domUs that are down after a host's death. This is the plan of
//! `failover ALL`, and of its rehearsal.
//!
//! [`Orphans::of`] asks four questions about each domU:
//!
//! 1. Is it an orphan? It is if it depends on a dead host, and is alive on no other (this file).
//! 2. Which host is the best to start it on (`start_host.rs`)?
//! 3. Should it start (`case.rs`)? If the survivors' own files do not tell, the lists decide that
//!    the dead hosts sent to their standbys earlier (`lists.rs`).
//! 4. Would the gate of that host refuse the start? Each host says so in its inventory.
//!
//! For the whole fleet, `plan.rs` then shares them out, and `room.rs` fits them into the memory.
//!
//! Throughout, `dead` are the hosts that the failover is for. Other hosts may have given no answer
//! either, but they may still be running domUs.

mod case;
mod consent;
mod cut_off;
mod lists;
mod plan;
mod room;
mod start_host;

pub(crate) use consent::Consent;
pub(crate) use cut_off::AskedFor;
pub(crate) use plan::PlanLimits;
pub(crate) use room::{FreeMemory, RoomPlan, RoomRequest};
pub(crate) use start_host::Orphan;

use self::case::OrphanCase;
use crate::core::drbd::ResourceConfig;
use crate::core::drbd::links::DrbdLink;
use crate::core::fleet::model::on_host::{
    DiskOnHost, DomuOnHost, has_never_run, is_migrated_away_domain,
};
use crate::core::fleet::model::{Domu, Location};
use crate::core::placement::Keeper;
use crate::core::report::advice::Note;
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, unique};
use crate::core::standby::selection::SkipReason;
use crate::core::stored::domu_record::StopMark;

/// The orphans of some dead hosts, by what a failover does with them. Each is in exactly one of the
/// fields, apart from `guessed_to_have_run`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Orphans {
    /// The domUs to start: first those that may have run on a dead host, and then those that
    /// `xen-drbd-auto` on a survivor waits to start.
    pub to_start: Vec<Orphan>,
    /// The domUs whose home answers and does not wait to start them. They may have been stopped on
    /// purpose.
    pub stopped_at_home: Vec<Orphan>,
    /// The domUs that may be running on other hosts, which do not answer either.
    pub maybe_running_elsewhere: Vec<(DomuName, Vec<HostName>)>,
    /// The domUs that `xen-migrate stop` has stopped, and that are therefore meant to be down.
    pub kept_off: Vec<(Orphan, StopMark)>,
    /// The domUs that may have been stopped on purpose, because a host cannot read their mark. Each
    /// comes with the error.
    pub maybe_kept_off: Vec<(Orphan, Message)>,
    /// The domUs that are not started, because of the lists of the dead hosts or because the gate
    /// refuses.
    pub skipped: Vec<(Orphan, SkipReason)>,
    /// The domUs of which it is only a guess that they ran: no list tells, and only a config on a
    /// survivor ties them to a dead host. Each is also in `to_start`, or in `skipped` if the gate
    /// refuses it.
    pub guessed_to_have_run: Vec<DomuName>,
}

impl Orphans {
    /// Finds the orphans among `domus`, and sorts them by what a failover does with each.
    pub(crate) fn of<'a: 'd, 'd>(
        domus: impl IntoIterator<Item = &'d Domu<'a>>,
        dead: &[HostName],
    ) -> Orphans {
        let mut orphans = Orphans::default();
        // These are added last, so that they start after the others.
        let mut awaiting_autostart = Vec::new();
        for domu in domus {
            if !domu.is_orphan(dead) {
                continue;
            }
            let name = domu.name.clone();
            let orphan = domu.to_orphan();
            let case = domu.orphan_case(dead, orphan.start_on.as_ref());
            let standby = orphan.start_on.as_ref();
            let may_have_run = matches!(case, OrphanCase::Wanted | OrphanCase::GuessedToHaveRun);
            if may_have_run
                && let Some(why) = standby.and_then(|it| domu.contradiction_of_config(it, dead))
            {
                orphans.skipped.push((orphan, SkipReason::Refused(why)));
                continue;
            }
            match case {
                OrphanCase::Wanted => orphans.add_unless_refused(domu, orphan),
                OrphanCase::GuessedToHaveRun => {
                    orphans.guessed_to_have_run.push(name);
                    orphans.add_unless_refused(domu, orphan);
                }
                OrphanCase::AwaitsAutostart => awaiting_autostart.push((domu, orphan)),
                OrphanCase::StoppedAtHome => orphans.stopped_at_home.push(orphan),
                OrphanCase::MaybeRunningOn(hosts) => {
                    orphans.maybe_running_elsewhere.push((name, hosts));
                }
                OrphanCase::KeptOff(mark) => orphans.kept_off.push((orphan, mark)),
                OrphanCase::MaybeKeptOff(why) => orphans.maybe_kept_off.push((orphan, why)),
                OrphanCase::Skipped(mut reason) => {
                    // No config helps while a disk has moved away.
                    if matches!(reason, SkipReason::OtherDisks(_))
                        && let Some(host) = standby.filter(|it| domu.is_half_moved_from(it))
                    {
                        let see = Note::new(reason.describe(), [OwnCommand::Disks.as_see()]);
                        reason = SkipReason::Refused(domu.uniting_moves(host, dead).unwrap_or(see));
                    }
                    orphans.skipped.push((orphan, reason));
                }
            }
        }
        for (domu, orphan) in awaiting_autostart {
            orphans.add_unless_refused(domu, orphan);
        }
        orphans
    }

    /// Adds a domU to `to_start`, or to `skipped` if the gate of the host that would start it
    /// refuses.
    fn add_unless_refused(&mut self, domu: &Domu<'_>, orphan: Orphan) {
        let host = orphan.start_on.as_ref();
        let refusal = host.and_then(|host| domu.failover_refusal(host));
        match refusal.or_else(|| domu.running_namesake_note()) {
            Some(why) => self.skipped.push((orphan, SkipReason::Refused(why))),
            None => self.to_start.push(orphan),
        }
    }

    /// How many domUs are down that may have been running.
    pub(crate) fn down_domu_count(&self) -> usize {
        self.down_domus().count()
    }

    pub(crate) fn down_domus(&self) -> impl Iterator<Item = &DomuName> {
        let maybe_kept_off = self.maybe_kept_off.iter().map(|(orphan, _)| orphan);
        let skipped = self
            .skipped
            .iter()
            .filter(|(_, why)| why.may_have_been_running());
        let doubtful = maybe_kept_off.chain(skipped.map(|(orphan, _)| orphan));
        self.to_start.iter().chain(doubtful).map(|it| &it.domu)
    }

    /// The domUs that may be wanted, and that `plan` does not start. A failover fails for each of
    /// them, unless it is excepted.
    pub(crate) fn left_down_by(&self, plan: &RoomPlan) -> Vec<DomuName> {
        let mut left = Vec::from_iter(self.down_domus());
        left.extend(self.maybe_running_elsewhere.iter().map(|(domu, _)| domu));
        left.extend(plan.without_room.iter().map(|request| &request.domu));
        left.retain(|domu| plan.host_of(domu).is_none());
        unique(left.into_iter().cloned())
    }

    /// The names of all these domUs, except those that are kept off.
    pub(crate) fn names_except_off(&self) -> impl Iterator<Item = &DomuName> {
        let startable = self.to_start.iter().chain(&self.stopped_at_home);
        startable
            .chain(self.maybe_kept_off.iter().map(|(orphan, _)| orphan))
            .chain(self.skipped.iter().map(|(orphan, _)| orphan))
            .map(|orphan| &orphan.domu)
            .chain(self.maybe_running_elsewhere.iter().map(|(domu, _)| domu))
    }

    /// Whether the domU is left down because it is off, or because its home has answered and does
    /// not start it. One of `maybe_kept_off` does not count: its mark could not be read.
    pub(crate) fn counts_as_stopped_on_purpose(&self, domu: &DomuName) -> bool {
        self.kept_off.iter().any(|(it, _)| it.domu == *domu)
            || self.stopped_at_home.iter().any(|it| it.domu == *domu)
    }

    pub(crate) fn is_refused(&self, domu: &DomuName) -> bool {
        let mut skipped = self.skipped.iter();
        skipped.any(|(it, why)| it.domu == *domu && matches!(why, SkipReason::Refused(_)))
    }

    /// Whether no orphan may be wanted. There may still be some that are off, or that are skipped
    /// because the lists show that they were not running.
    pub(crate) fn has_no_wanted_domu(&self) -> bool {
        self.down_domu_count() == 0
            && self.stopped_at_home.is_empty()
            && self.maybe_running_elsewhere.is_empty()
    }
}

// Whether a domU is an orphan.
impl Domu<'_> {
    /// Whether the domU would be an orphan if the lost peer of a `floating` resource were a dead
    /// host. drbd.conf does not name such a peer, so it may also be a host that still runs the
    /// domU. `failover ALL` therefore only reports the domU, and does not start it.
    pub(crate) fn may_be_orphan_of_floating_peer(&self, dead: &[HostName]) -> bool {
        // Something else ties it to a dead host, so `Orphans::of` judges it.
        if self.depends_on_any(dead) {
            return false;
        }
        self.has_lost_floating_peer() && !self.is_alive_without(dead) && !self.is_kept_off()
    }

    /// Whether a host with the domU's config has a `floating` resource of it that is not connected.
    fn has_lost_floating_peer(&self) -> bool {
        let is_floating_and_cut_off = |disk: &DiskOnHost<'_>| {
            disk.configured.is_some_and(ResourceConfig::is_floating)
                && !disk.links.iter().all(DrbdLink::is_connected)
        };
        let with_config = self.hosts.iter().filter(|on_host| on_host.has_config);
        with_config
            .flat_map(|on_host| &on_host.disks)
            .any(is_floating_and_cut_off)
    }

    /// Whether a survivor has saved the death of `host` for all its disks there. It has then run
    /// since that death, or was left off on purpose.
    pub(crate) fn has_gone_on_without(&self, host: &HostName) -> bool {
        self.hosts.iter().any(|on_host| {
            let inventory = self.inventory_for_failover(on_host.host);
            !on_host.disks.iter().any(DiskOnHost::is_shared)
                && inventory.is_some_and(|it| on_host.is_declared_dead(host, &it.dead_hosts))
        })
    }

    /// Whether a survivor has taken the domU over, has let it go down since, and nothing hints that
    /// it has run on `dead` instead.
    pub(crate) fn is_down_where_taken_over(&self, dead: &HostName) -> bool {
        let Keeper::TakeoverHost(keeper) = &self.placement.keeper else {
            return false;
        };
        self.on(keeper).is_some_and(|there| !there.awaits_autostart)
            && !self.state_entries().any(|entry| entry.host == *dead)
            && !self.should_run_by_list_of(|host| host == dead)
    }

    pub(crate) fn is_orphan(&self, dead: &[HostName]) -> bool {
        self.depends_on_any(dead) && !self.is_alive_without(dead)
    }

    fn depends_on_any(&self, dead: &[HostName]) -> bool {
        dead.iter().any(|host| self.depends_on(host))
    }

    /// Whether the domU may have been on that host: a state entry names the host, or a disk has a
    /// replica there and is not connected to it.
    fn depends_on(&self, dead: &HostName) -> bool {
        let with_config = self.hosts.iter().filter(|on_host| on_host.has_config);
        let mut links = with_config.flat_map(DomuOnHost::links);
        self.state_entries().any(|entry| entry.host == *dead)
            || links.any(|link| link.leads_to(dead) && !link.is_connected())
    }

    /// Whether the domU runs, or can go on, on a host that is not dead.
    fn is_alive_without(&self, dead: &[HostName]) -> bool {
        // `xl` is about to create its next domain.
        if self.is_rebooting() {
            return true;
        }
        match &self.location {
            // No host that has answered has a domain, but DRBD shows another host as Primary.
            Location::PrimaryOn(Some(host)) => !dead.contains(host),
            // The same, but that host's name is unknown, so it need not be one of the dead.
            Location::PrimaryOn(None) => true,
            _ => self.hosts.iter().any(|on| self.can_go_on(on, dead)),
        }
    }

    /// Whether the host has a domain of the domU, other than the two kinds that an interrupted
    /// migration leaves behind:
    ///
    /// * on the target, an incoming domain that has never run;
    /// * on the source, the suspended domain of a guest that was handed over to a dead host.
    fn can_go_on(&self, on_host: &DomuOnHost<'_>, dead: &[HostName]) -> bool {
        let entry_with_dead_host = on_host
            .state_entry
            .filter(|entry| dead.contains(&entry.host));
        let mut domains = on_host.domains.iter().map(|found| found.domain);
        domains.any(|domain| {
            let was_handed_to_dead_host =
                entry_with_dead_host.is_some_and(|entry| is_migrated_away_domain(domain, entry));
            !has_never_run(&self.name, domain) && !was_handed_to_dead_host
        })
    }
}
