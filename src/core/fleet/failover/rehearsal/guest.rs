//! What would become of one domU after the death of its host.
//!
//! The real planner of `failover ALL`, [`Orphans::of`], is run for this domU alone, once as each
//! survivor would run it. The *orphan* is the domU as the survivors would see it after the death.

use super::disks::lost_quorum;
use crate::core::fleet::failover::{FailoverObstacle, Orphans};
use crate::core::fleet::model::{DiskOnHost, Domu, DomuOnHost, Fleet};
use crate::core::report::command::OwnCommand;
use crate::core::report::names::HostName;
use crate::msg;
use std::slice;

/// A domU whose host is about to die.
#[derive(Clone, Copy)]
pub(super) struct RehearsedGuest<'r, 'a> {
    pub fleet: &'r Fleet,
    /// The domU as it is now.
    pub domu: &'r Domu<'a>,
    /// The host that runs it now. In the rehearsal of a restart, it stays alive.
    pub dead: &'r HostName,
}

/// Whether the domU is meant to stay on its host, as one without DRBD is.
pub(super) fn stays_on_its_host(domu: &Domu<'_>, host: &HostName) -> bool {
    let needs = domu.start_needs_on(host);
    let has_primary =
        |on_host: &DomuOnHost<'_>| on_host.exclusive_disks().any(DiskOnHost::is_primary);
    let has_no_drbd_disk = domu.disks().next().is_none();
    // The config may differ from the running domU. A domU that uses a resource of its own is
    // rehearsed, whatever its config says.
    let stays_by_config = needs.is_some_and(|needs| needs.stays_on_its_host);
    has_no_drbd_disk || (stays_by_config && !domu.on(host).is_some_and(has_primary))
}

impl RehearsedGuest<'_, '_> {
    /// The survivors that would start the guest, if memory is left aside. There is none if only a
    /// host that was not asked may start it. `orphan` is `None` if no survivor has anything of the
    /// dead host's guests.
    pub(super) fn starting_hosts(
        &self,
        orphan: Option<&Domu<'_>>,
    ) -> Result<Vec<HostName>, FailoverObstacle> {
        if self.has_split_disks() {
            return Err(FailoverObstacle::no_standby());
        }
        let mut hosts = Vec::new();
        for seen in orphan.into_iter().flat_map(Domu::as_each_host_sees_it) {
            // One failure is enough, because the operator may choose this very survivor.
            if self.is_started_by_survivor(&seen)? {
                hosts.push(seen.here().host.clone());
            }
        }
        if hosts.is_empty()
            && let Some(obstacle) = self.why_no_survivor_tries()
        {
            return Err(obstacle);
        }
        Ok(hosts)
    }

    /// Whether other hosts have some of its disks, and none has all. Its own host reports that.
    fn has_split_disks(&self) -> bool {
        let Some(runner) = self.domu.on(self.dead) else {
            return false;
        };
        let has_all = |host: &HostName| runner.disks.iter().all(|disk| disk.may_be_on(host));
        let mut peers = runner.links().flat_map(|link| &link.hosts).peekable();
        peers.peek().is_some() && !peers.any(has_all)
    }

    /// Plans `failover ALL` on the survivor from which `orphan` is seen. `false`: it does not try,
    /// and another survivor may.
    fn is_started_by_survivor(&self, orphan: &Domu<'_>) -> Result<bool, FailoverObstacle> {
        let (survivor, dead) = (orphan.here(), slice::from_ref(self.dead));
        if self.is_reserved_for_other_hosts(survivor.host) {
            return Ok(false);
        }
        let plan = Orphans::of([orphan], dead);
        let mut to_start = plan.to_start.iter();
        let is_planned = to_start.any(|planned| planned.is_ready_on(survivor.host));
        // With a `floating` resource, drbd.conf does not say that the lost peer is the dead host.
        // `failover ALL` then does not start the domU, but advises a failover of it by name. That
        // counts as a start.
        let is_advised = orphan.may_be_orphan_of_floating_peer(dead)
            && survivor.can_start()
            && survivor.disks.iter().all(|it| it.replica.is_up_to_date());
        let mut skipped = plan.skipped.iter();
        if is_planned || is_advised {
            // A failover overrules the quorum of a domU's own resources, but not of a shared one.
            let shared = survivor.disks.iter().filter(|disk| disk.is_shared());
            let obstacle = lost_quorum(survivor.host, shared, self.dead)
                .or_else(|| self.config_obstacle(survivor.host));
            obstacle.map_or(Ok(true), Err)
        } else if skipped.any(|(it, _)| it.start_on.as_ref() == Some(survivor.host))
            && let Some(why) = orphan.objection_by_cut_off_hosts(survivor.host)
        {
            let why = msg!("on {}, {}", survivor.host, why.what);
            Err(FailoverObstacle::consequence(why, None))
        } else {
            self.obstacle_in_plan(plan, survivor).map_or(Ok(false), Err)
        }
    }

    /// The obstacle, if it is a failure that a survivor's `plan` does not start the domU there. The
    /// plan is for this domU alone, so the field that is not empty tells the planner's reason.
    fn obstacle_in_plan(
        &self,
        plan: Orphans,
        survivor: &DomuOnHost<'_>,
    ) -> Option<FailoverObstacle> {
        let host = survivor.host;
        // The planner skips the domU, as when the list that the dead host has sent speaks against
        // a start. That counts only on a host that could otherwise have started it: one that has a
        // config, while the plan prefers no other host.
        for (skipped, reason) in plan.skipped {
            let is_for_this_host = skipped.start_on.as_ref().is_none_or(|other| other == host);
            if is_for_this_host && survivor.has_config {
                let why = msg!("{} would leave it out ({})", host, reason.describe());
                let skip = FailoverObstacle::new(why, OwnCommand::CheckSync.as_fix().on(self.dead));
                // If the config has a fault too, that is reported instead.
                return self.config_obstacle(host).or(Some(skip));
            }
        }
        // A survivor has the mark of a `stop`, or cannot read its mark.
        if !plan.kept_off.is_empty() || !plan.maybe_kept_off.is_empty() {
            let why = msg!("a standby takes it for stopped on purpose");
            return Some(FailoverObstacle::consequence(why, None));
        }
        // The domU's home survives, but nothing there shows that the domU ran on the dead host, and
        // `xen-drbd-auto` is not waiting to start it. So the planner takes it for stopped on
        // purpose.
        let mut stopped_at_home = plan.stopped_at_home.iter();
        if stopped_at_home.any(|stopped| stopped.is_ready_on(host)) {
            let why = msg!(
                "its home {} does not know that it runs, and would not start it",
                host
            );
            let advice =
                OwnCommand::Rebalance.as_fix_if(msg!("{} should run at home", self.domu.name));
            return Some(FailoverObstacle::consequence(why, Some(advice)));
        }
        None
    }
}
