//! Lets the domUs on this host go on whose writes wait for the dead hosts.

use super::report::report_problem;
use crate::core::failover_result::FailoverResult;
use crate::core::names::{HostName, ResourceName, join};
use crate::host::act::stalls;
use crate::host::context::Context;
use crate::host::observe::cluster_status;
use crate::host::observe::inspect::drbd_state;
use crate::msg;
use crate::system::SleepEnd;
use std::time::Duration;

/// How long DRBD's handler may take to answer once its peer is fenced.
const HANDLER_TIME: Duration = Duration::from_secs(30);

/// `vouched_for` are the hosts that are dead even if the cluster has not fenced them.
pub(super) fn end(
    context: Context<'_>,
    us: &HostName,
    vouched_for: &[HostName],
    result: &mut FailoverResult,
) {
    let system = context.system;
    let status = cluster_status::status(system);
    // A cluster that runs the domUs itself has its own rules for absent hosts.
    if status.as_ref().is_some_and(|status| !status.watches_hosts) {
        return;
    }
    let status = status.unwrap_or_default();

    // The handler's answer is the better end, because it also marks the peer as Outdated.
    let until = system.clock() + HANDLER_TIME;
    let drbd = loop {
        let drbd = drbd_state(system, us);
        let is_answer_near = stalls::find(&drbd)
            .iter()
            .any(|stall| stall.waits_only_for_dead(&status, &[]) && stall.has_handler(system));
        if !is_answer_near
            || system.clock() >= until
            || context.sleep(Duration::from_secs(1)) == SleepEnd::Interrupted
        {
            break drbd;
        }
    };

    let mut resumed: Vec<&ResourceName> = Vec::new();
    for stall in stalls::find(&drbd) {
        if !stall.waits_only_for_dead(&status, vouched_for) {
            continue;
        }
        match stall.end(system, us, &status) {
            Ok(()) => resumed.push(stall.resource),
            Err(why) => {
                let text = msg!(
                    "The writes to DRBD {} are still stalled: {}",
                    stall.resource,
                    why
                );
                report_problem(context, text, result);
            }
        }
    }
    if !resumed.is_empty() {
        result.has_changed = true;
        context.out(msg!(
            "The stalled writes on {} go on: DRBD {}",
            us,
            join(resumed, ", ")
        ));
    }
}
