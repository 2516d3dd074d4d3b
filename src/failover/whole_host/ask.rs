//! Asks all hosts for their domUs, and makes sure that the dead ones show no sign of life.
//!
//! A host *may be dead* if nothing comes back from it, and neither DRBD nor another host shows that
//! it is up ([`Fleet::may_be_dead`]).

use crate::core::cluster::status::NodeState;
use crate::core::failover::check_host_is_down;
use crate::core::fleet::Fleet;
use crate::core::inventory::Inventory;
use crate::core::words::advice::Advice;
use crate::core::words::exit::{CommandResult, Exit, Failure, failed};
use crate::core::words::names::{HostName, add_host, has_host};
use crate::failover::cluster_checks;
use crate::failover::job::{Job, Voucher, Work};
use crate::fleet::{self, FleetRequest, WithoutKey, inventory_for_failover};
use crate::host::context::Context;
use crate::host::observe::cluster_status;
use crate::host::observe::inspect::HostState;
use crate::host::peers::signs_of_life::inspect_host;
use crate::msg;
use std::slice;

/// Asks all hosts. `None` unless each of the `dead` ones may be dead.
pub(crate) fn fleet_if_dead(
    context: Context<'_>,
    host_state: &HostState,
    dead: &[HostName],
) -> Option<Fleet> {
    let here = inventory_for_failover(context, host_state).ok()?;
    let fleet = fleet::ask_about_dead(context.system, here, dead);
    check_are_down(context, &fleet, dead).ok()?;
    let may_all_be_dead = dead.iter().all(|host| fleet.may_be_dead(host));
    may_all_be_dead.then_some(fleet)
}

/// Asks all hosts, and refuses if a dead one shows a sign of life. Also returns the job with what
/// the answers and the cluster add to it.
pub(in crate::failover) fn survey(
    context: Context<'_>,
    job: &Job,
    host_state: &HostState,
) -> CommandResult<(Job, Fleet)> {
    let here = inventory_for_failover(context, host_state)?;
    let (job, fleet) = ask_for_job(context, job, here)?;
    check_are_lost(context, &job, &fleet)?;
    Ok((job, fleet))
}

/// The first half of [`survey`], which refuses no living host.
pub(in crate::failover) fn ask_for_job(
    context: Context<'_>,
    job: &Job,
    here: Inventory,
) -> CommandResult<(Job, Fleet)> {
    let mut job = job.clone();
    let is_part = matches!(job.work, Work::Part { .. });
    let fleet = if job.is_unattended() && !is_part {
        survey_after_fence(context, &mut job, here)?
    } else {
        let request = FleetRequest {
            earlier_failures: job.earlier_failures(),
            said_to_be_dead: job.hosts_to_probe(),
            ..FleetRequest::about(&here, &[], WithoutKey::ConnectAnyway)
        };
        fleet::ask(context.system, here, &request, &job.dead)
    };
    job.denied_by = fleet.hosts_that_deny_the_key();
    Ok((job, fleet))
}

/// The second half of [`survey`].
pub(in crate::failover) fn check_are_lost(
    context: Context<'_>,
    job: &Job,
    fleet: &Fleet,
) -> CommandResult<()> {
    check_are_down(context, fleet, &job.dead)?;
    let is_still_on = job.voucher == Voucher::Switch && job.is_dry_run;
    // A part may come from a peer, whose word counts for nothing here.
    let must_be_lost = if matches!(job.work, Work::Part { .. }) {
        !job.is_dry_run
    } else {
        job.voucher != Voucher::Cluster && !is_still_on
    };
    if must_be_lost {
        cluster_checks::wait_until_lost(context, fleet, &job.dead)?;
    }
    Ok(())
}

/// The one probe of an unattended failover. It is for all hosts that are offline, so that no start
/// waits for one. Those that were fenced earlier count as dead only if they are still silent.
fn survey_after_fence(
    context: Context<'_>,
    job: &mut Job,
    here: Inventory,
) -> CommandResult<Fleet> {
    let system = context.system;
    let status =
        cluster_status::status(system).ok_or_else(|| failed(msg!("Pacemaker does not answer")))?;
    let mut offline = job.dead.clone();
    for node in status
        .nodes
        .iter()
        .filter(|node| node.state == NodeState::Offline)
    {
        add_host(&mut offline, &node.name);
    }
    let fleet = fleet::ask_about_dead(system, here, &offline);
    if let Some(no_answer) = fleet
        .no_answer(job.host())
        .filter(|it| it.may_have_responded())
    {
        let text = msg!("{} may be up: {}", job.host(), no_answer.in_one_line());
        return Err(Failure::new(Exit::Refused, text));
    }
    offline.retain(|host| fleet.may_be_dead(host));
    let attributes = cluster_status::attributes(system).map_err(failed)?;
    for host in offline.iter().filter(|host| status.is_down(host)) {
        add_host(&mut job.dead, host);
        job.except.extend(attributes.excepted_domus(host));
    }
    job.silent = offline;
    Ok(fleet)
}

fn check_are_down(context: Context<'_>, fleet: &Fleet, dead: &[HostName]) -> CommandResult<()> {
    // An unknown name is an error only for the first host, which in `failover ALL` is that of
    // `--host`. `select_orphans` warns of the others.
    if let Some(host) = dead.first()
        && !has_host(&cluster_status::members(context.system), host)
    {
        fleet::check_host_name(fleet, host)?;
    }
    // A host that seems dead from here may only be cut off, so the other hosts have tried it too.
    for host in dead {
        if let Err(why) = fleet.check_is_supported(host) {
            let failure = Failure::new(Exit::Refused, msg!("{} is up. No changes made.", host));
            return Err(failure.with_advice(Advice::Do(why)));
        }
        check_host_is_down(fleet, host).map_err(|refusal| refusal.failure_of_all(host))?;
    }
    Ok(())
}

/// Asks the fleet again. Warns and returns false unless each of the hosts may still be dead.
pub(super) fn may_still_be_dead(context: Context<'_>, hosts: &[HostName]) -> bool {
    for host in hosts {
        let host_state = match inspect_host(context) {
            Ok(host_state) => host_state,
            Err(error) => {
                context.err(error.message_after_changes());
                return false;
            }
        };
        if fleet_if_dead(context, &host_state, slice::from_ref(host)).is_none() {
            context.warn(msg!(
                "{} has responded, so it does not count as dead.",
                host
            ));
            return false;
        }
    }
    true
}
