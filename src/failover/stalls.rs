//! Lets the domUs on this host go on whose writes wait for the dead hosts.

use crate::core::cluster::status::ClusterStatus;
use crate::core::drbd::links::DrbdLink;
use crate::core::report::names::{HostName, ResourceName, join};
use crate::failover::FailoverRun;
use crate::host::act::stalls::{self, Stall};
use crate::host::observe::{cluster_drbd, cluster_status};
use crate::msg;
use std::time::Duration;

/// How long DRBD's handler may take to answer once its peer is fenced.
const HANDLER_TIME: Duration = Duration::from_secs(30);

/// Whether the stalls are left to a cluster that runs the domUs itself. That has its own rules for
/// absent hosts.
pub(super) fn are_left_to(cluster: Option<&ClusterStatus>) -> bool {
    cluster.is_some_and(|status| !status.watches_hosts)
}

impl FailoverRun<'_> {
    /// Ends the stalls that wait only for fenced hosts, or for `dead` ones that somebody vouches
    /// for.
    pub(super) fn end_stalls(&mut self, dead: &[HostName]) {
        let context = self.context;
        let (system, us) = (context.system, self.us());
        let vouched_for = if self.job.is_unattended() { &[] } else { dead };
        let status = cluster_status::status(system);
        let is_left_to_cluster = are_left_to(status.as_ref());
        let status = status.unwrap_or_default();

        // The handler's answer is the better end, because it also marks the peer as Outdated.
        let is_answer_near = |stall: &Stall<'_>| {
            stall.waits_only_for_dead(&status, &[]) && stall.has_handler(system)
        };
        let poll = context.poll(HANDLER_TIME, Duration::from_secs(1));
        let drbd = poll.wait_until(
            || cluster_drbd::read(system, us),
            |drbd| !stalls::find(drbd).iter().any(is_answer_near),
        );

        let mut resumed: Vec<&ResourceName> = Vec::new();
        for stall in stalls::find(&drbd) {
            let mut lost = stall.lost_links.iter();
            let waits_for_these = lost.any(|link| dead.iter().any(|host| link.leads_to(host)));
            let ended = if !is_left_to_cluster && stall.waits_only_for_dead(&status, vouched_for) {
                stall.end(system, us, &status)
            } else if !waits_for_these {
                continue;
            } else if is_left_to_cluster {
                Err(msg!(
                    "Pacemaker must fence the host, or be told with stonith_admin --confirm"
                ))
            } else {
                let lost = join(stall.lost_links.iter().map(DrbdLink::display_name), ", ");
                Err(msg!("not all of these count as dead: {}", lost))
            };
            match ended {
                Ok(()) => resumed.push(stall.resource),
                Err(why) => self.report_problem(msg!(
                    "The writes to DRBD {} are still stalled: {}",
                    stall.resource,
                    why
                )),
            }
        }
        if !resumed.is_empty() {
            self.result.has_changed = true;
            context.out(msg!(
                "The stalled writes on {} go on: DRBD {}",
                us,
                join(resumed, ", ")
            ));
        }
    }
}
