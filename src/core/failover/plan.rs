//! The plan for the failover of a host: which survivor starts which domU, and which stay down.
//!
//! The *orphans* are the domUs that the dead hosts leave down. The plan permits nothing: each start
//! is decided again on its own host.

use super::Declaration;
use super::refusal::may_run_on_silent_host;
use crate::core::fleet::failover::{Consent, Orphans, PlanLimits, RoomPlan};
use crate::core::fleet::model::{Domu, Fleet};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::names::{DomuName, HostName};
use crate::core::standby::selection::SkipReason;

/// What the operator or the cluster asks for.
#[derive(Clone, Copy)]
pub(crate) struct Intent<'a> {
    /// The first is the host that was named. The others are those of `--dead`.
    pub dead: &'a [HostName],
    /// Those of `dead` whose domUs are to start.
    pub failed: &'a [HostName],
    pub except: &'a [DomuName],
    pub consent: &'a Consent,
    /// The cluster asks, and no person.
    pub is_unattended: bool,
    /// This host starts what it can, and no other is told to.
    pub is_only_here: bool,
}

#[derive(Default)]
pub(crate) struct Plan<'a> {
    /// The starts, and the domUs for which there is no room.
    pub room: RoomPlan,
    /// Those of `room` that need the consent which the intent has.
    pub on_old_data: Vec<DomuName>,
    /// Those of `room` that need it only because a failed disk may be newer. A share for failed disks
    /// implies that consent.
    pub beside_failed_disks: Vec<DomuName>,
    /// The domUs that would start with a consent that the intent lacks.
    pub without_consent: Vec<DomuName>,
    /// The domUs that no host could start.
    pub without_host: Vec<DomuName>,
    /// All domUs of the fleet, without those of `--except`.
    pub domus: Vec<Domu<'a>>,
    /// Those of `domus` that the dead hosts leave down, without Pacemaker's.
    pub orphans: Orphans,
    pub pacemaker_orphans: Orphans,
    /// The domUs of `--except` that are orphans, or may be.
    pub excepted: Vec<DomuName>,
    /// The domUs that are down again, and that the cluster does not start a second time.
    pub down_again: Vec<DomuName>,
    /// The domUs that were running on the dead hosts, and of which no survivor has a config.
    pub without_config: Vec<DomuName>,
    /// What this host saves of the deaths.
    pub declaration: Declaration,
    /// The survivors on which a start or a migration would wait for a dead host.
    pub to_tell: Vec<&'a HostName>,
}

impl Intent<'_> {
    /// Shares these domUs out, without the starts that were `tried`.
    pub(crate) fn share_out(
        &self,
        fleet: &Fleet,
        domus: &[Domu<'_>],
        tried: &[(DomuName, HostName)],
    ) -> RoomPlan {
        let us = &fleet.here.host;
        let limits = PlanLimits {
            consent: self.consent,
            tried,
            // In a cluster, a host that takes no commands does its part by itself.
            commanded_from: (!self.is_unattended).then_some(us),
            only_on: self.is_only_here.then_some(us),
        };
        let mut domus = Vec::from_iter(domus);
        if self.is_unattended && self.is_only_here {
            domus.retain(|domu| !fleet.may_be_in_another_share(domu, self.dead));
        }
        fleet.plan_failover(domus, self.dead, limits)
    }
}

impl<'a> Plan<'a> {
    /// `to_declare` are the dead hosts that are known, and show no sign of life. `is_clustered`
    /// tells the domUs that Pacemaker starts itself. `if_dead` advises the command with a further
    /// dead host.
    pub(crate) fn after_death(
        fleet: &'a Fleet,
        intent: &Intent<'_>,
        to_declare: &[HostName],
        is_clustered: impl Fn(&DomuName) -> bool,
        if_dead: impl Fn(&HostName) -> Advice,
    ) -> Plan<'a> {
        let (dead, failed) = (intent.dead, intent.failed);
        let mut plan = Plan::default();
        let mut domus = fleet.domus();
        // Pacemaker fences hosts itself, so its domUs need no declaration.
        let needs_declaration =
            domus.is_empty() || !domus.iter().all(|domu| is_clustered(&domu.name));
        domus.retain(|domu| !intent.except.contains(&domu.name));
        let (clustered, others): (Vec<_>, Vec<_>) =
            domus.iter().partition(|it| is_clustered(&it.name));
        plan.pacemaker_orphans = Orphans::of(clustered, dead);
        plan.orphans = Orphans::of(others.iter().copied(), dead);
        plan.declaration = Declaration::for_failover_all(fleet, to_declare, &others, &plan.orphans);
        plan.declaration.is_unattended = intent.is_unattended;
        if intent.is_unattended {
            plan.leave_out_earlier_deaths(others, intent);
        } else {
            plan.skip_beside_silent_hosts(fleet, dead, if_dead);
        }

        let mut wanted = Vec::from_iter(plan.orphans.names_except_off().cloned());
        wanted.retain(|name| !plan.orphans.is_refused(name));
        plan.room = intent.share_out(fleet, &fleet.domus_named(&wanted), &[]);
        let planned = plan.room.domus();
        for orphan in &plan.orphans.to_start {
            let name = orphan.domu.clone();
            if orphan.start_on.is_none() {
                plan.without_host.push(name);
            } else if orphan.maybe_old_disk_state.is_some() && planned.contains(&name) {
                plan.on_old_data.push(name);
            } else if orphan.maybe_old_disk_state.is_some() {
                plan.without_consent.push(name);
            }
        }

        let excepted = intent.except.iter().cloned();
        let is_concerned = |name: &DomuName| may_be_orphan(&fleet.domu(name), failed);
        plan.excepted = excepted.filter(is_concerned).collect();
        plan.without_config = fleet.wanted_domus_without_config(failed);
        plan.without_config.retain(|it| !intent.except.contains(it));
        for there in fleet.inventories() {
            let is_asked_to = intent.is_only_here && there.host == fleet.here.host;
            let shares_a_disk = !there.resources_mirrored_with(to_declare).is_empty();
            let is_concerned = needs_declaration && (is_asked_to || shares_a_disk);
            if !to_declare.is_empty() && (is_concerned || there.has_stall_by(dead)) {
                plan.to_tell.push(&there.host);
            }
        }
        plan.to_tell.sort();
        plan.domus = domus;
        plan
    }

    /// The plan for a host that is up, but whose disks have failed: its domUs that are down start on
    /// their good replicas. `None` if there is no such domU.
    pub(crate) fn after_failed_disks(fleet: &'a Fleet, intent: &Intent<'_>) -> Option<Plan<'a>> {
        let [host] = intent.dead else {
            return None;
        };
        let mut plan = Plan::default();
        let mut down = fleet.domus();
        down.retain(|it| it.is_down_for_disks_of(host) && !intent.except.contains(&it.name));
        plan.room = fleet.plan_on_good_replicas(&down);
        for domu in &down {
            let name = domu.name.clone();
            let planned = plan.room.host_of(&name).cloned();
            let has_consent = intent.consent.covers(&name);
            match (planned, domu.host_with_old_data()) {
                (Some(there), _) if domu.has_written_past_failed_disks(&there) => {}
                (Some(_), _) if has_consent => plan.beside_failed_disks.push(name),
                (None, Some(there)) if has_consent => {
                    plan.room.starts.push((name.clone(), there));
                    plan.on_old_data.push(name);
                }
                (None, None) => plan.without_host.push(name),
                _ => plan.without_consent.push(name),
            }
        }
        let starts = &mut plan.room.starts;
        starts.retain(|(domu, _)| !plan.without_consent.contains(domu));
        plan.room.without_room.clear();
        plan.domus = down;
        (!plan.domus.is_empty()).then_some(plan)
    }

    /// The domUs that the question has to name.
    pub(crate) fn needing_consent(&self) -> Vec<DomuName> {
        [&self.on_old_data[..], &self.beside_failed_disks].concat()
    }

    /// Each death has its own failover, and starts a domU only once.
    fn leave_out_earlier_deaths(&mut self, domus: Vec<&Domu<'_>>, intent: &Intent<'_>) {
        let mut open = Vec::new();
        for domu in domus.into_iter().filter(|it| it.is_orphan(intent.failed)) {
            let is_off = self.orphans.counts_as_stopped_on_purpose(&domu.name);
            if !is_off && is_down_again(domu, intent.dead) {
                self.down_again.push(domu.name.clone());
            } else {
                open.push(domu);
            }
        }
        self.orphans = Orphans::of(open, intent.dead);
    }

    /// Leaves out the domUs whose start would be refused, because a further host is silent.
    fn skip_beside_silent_hosts(
        &mut self,
        fleet: &Fleet,
        dead: &[HostName],
        if_dead: impl Fn(&HostName) -> Advice,
    ) {
        for orphan in std::mem::take(&mut self.orphans.to_start) {
            let (domu, host) = (fleet.domu(&orphan.domu), orphan.start_on.as_ref());
            let Some(silent) = host.and_then(|it| domu.unnamed_silent_host(it, dead)) else {
                self.orphans.to_start.push(orphan);
                continue;
            };
            let what = may_run_on_silent_host(&orphan.domu, &silent);
            let reason = SkipReason::Refused(Note::new(what, [if_dead(&silent)]));
            self.orphans.skipped.push((orphan, reason));
        }
    }
}

/// Whether the domU has run since the death of the first of `dead`, or was failed over after an
/// earlier one and has only lost a further replica now.
fn is_down_again(domu: &Domu<'_>, dead: &[HostName]) -> bool {
    let has_outlived_earlier = dead[1..].iter().any(|it| domu.has_gone_on_without(it));
    domu.has_gone_on_without(&dead[0])
        || (has_outlived_earlier && domu.is_down_where_taken_over(&dead[0]))
}

/// drbd.conf does not name the peer of a `floating` resource. If that is lost, it may be a dead host.
pub(crate) fn may_be_orphan(domu: &Domu<'_>, dead: &[HostName]) -> bool {
    domu.is_orphan(dead) || domu.may_be_orphan_of_floating_peer(dead)
}
