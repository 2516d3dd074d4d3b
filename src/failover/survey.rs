//! Asks all hosts for their domUs, and makes sure that the dead ones show no sign of life.
//!
//! A host *may be dead* if nothing comes back from it, and neither DRBD nor another host shows that
//! it is up ([`Fleet::may_be_dead`]).

use crate::core::cluster::status::NodeState;
use crate::core::failover::check_host_is_down;
use crate::core::fleet::model::Fleet;
use crate::core::inventory::Inventory;
use crate::core::report::advice::Note;
use crate::core::report::exit::{CommandResult, Exit, Failure, failed};
use crate::core::report::names::{HostName, add_missing, join};
use crate::failover::cluster_checks;
use crate::failover::job::{FencedBy, Job, Work};
use crate::failover::silence::responded_message;
use crate::fleet::{self, FleetRequest, WithoutKey, inventory_for_failover};
use crate::host::context::Context;
use crate::host::observe::cluster_status;
use crate::host::observe::inspect::HostState;
use crate::host::remember::inspect_host;
use crate::{msg, standby};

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

/// Inspects this host. A peer's list may have a config for which it has no file. That is copied
/// now, and the host is then inspected again to see it.
pub(super) fn inspect_with_copies(context: Context<'_>) -> CommandResult<HostState> {
    let host_state = inspect_host(context)?;
    if standby::copies::make_missing(context.system, &host_state) {
        return Ok(host_state.inspect_again(context.system)?);
    }
    Ok(host_state)
}

/// Only a failover on all survivors has a choice of hosts, and so needs to know their room.
fn own_inventory(
    context: Context<'_>,
    job: &Job,
    host_state: &HostState,
) -> CommandResult<Inventory> {
    let mut here = inventory_for_failover(context, host_state)?;
    if job.is_for_fleet() {
        here.capacity = Some(host_state.capacity(context.system, &here));
    }
    Ok(here)
}

/// Asks the survivors again. The `absent` hosts are not waited for: each start probes them itself.
pub(super) fn look_again(
    context: Context<'_>,
    job: &Job,
    before: &Fleet,
    absent: &[HostName],
) -> CommandResult<Fleet> {
    let host_state = inspect_host(context).map_err(|it| failed(it.message_after_changes()))?;
    let here = own_inventory(context, job, &host_state)?;
    let failures = before.others.iter().filter(|it| absent.contains(&it.host));
    let request = FleetRequest {
        known_answers: failures.cloned().chain(job.earlier_failures()).collect(),
        ..FleetRequest::about(&here, &[], WithoutKey::ConnectAnyway)
    };
    Ok(fleet::ask(context.system, here, &request, absent))
}

/// Asks all hosts. Also returns the job with what the answers and the cluster add to it.
pub(super) fn ask_for_job(
    context: Context<'_>,
    job: &Job,
    host_state: &HostState,
) -> CommandResult<(Job, Fleet)> {
    let here = own_inventory(context, job, host_state)?;
    let mut job = job.clone();
    let is_part = matches!(job.work, Work::Part { .. });
    let fleet = if job.is_unattended() && !is_part {
        survey_after_fence(context, &mut job, here)?
    } else {
        let request = FleetRequest {
            known_answers: job.earlier_failures(),
            said_to_be_dead: job.hosts_to_probe(),
            ..FleetRequest::about(&here, &[], WithoutKey::ConnectAnyway)
        };
        fleet::ask(context.system, here, &request, &job.dead)
    };
    job.denied_by = fleet.hosts_that_deny_the_key();
    Ok((job, fleet))
}

/// Refuses if a dead host shows a sign of life.
pub(super) fn check_are_lost(context: Context<'_>, job: &Job, fleet: &Fleet) -> CommandResult<()> {
    check_are_down(context, fleet, &job.dead)?;
    let is_still_on = job.fenced_by == FencedBy::Switch && job.is_dry_run;
    // A part may come from a peer, whose word counts for nothing here.
    let must_be_lost = if matches!(job.work, Work::Part { .. }) {
        !job.is_dry_run
    } else {
        job.fenced_by != FencedBy::Cluster && !is_still_on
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
    let nodes = status.nodes.iter();
    let lost = nodes.filter(|node| node.state == NodeState::Offline);
    add_missing(&mut offline, lost.map(|node| node.name.clone()));
    let fleet = fleet::ask_about_dead(system, here, &offline);
    if let Some(no_answer) = fleet.no_answer(job.host())
        && no_answer.may_have_responded()
    {
        let text = msg!("{} may be up: {}", job.host(), no_answer.in_one_line());
        return Err(Failure::new(Exit::Refused, text));
    }
    offline.retain(|host| fleet.may_be_dead(host));
    let attributes = cluster_status::attributes(system).map_err(failed)?;
    for host in offline.iter().filter(|host| status.is_down(host)) {
        add_missing(&mut job.dead, [host.clone()]);
        job.except.extend(attributes.excepted_domus(host));
    }
    job.silent = offline;
    Ok(fleet)
}

fn check_are_down(context: Context<'_>, fleet: &Fleet, dead: &[HostName]) -> CommandResult<()> {
    // An unknown name is an error only for the first host, which in `failover ALL` is that of
    // `--host`. The plan warns of the others.
    if let Some(host) = dead.first()
        && !cluster_status::members(context.system).contains(host)
    {
        fleet::check_host_name(fleet, host)?;
    }
    // A host that seems dead from here may only be cut off, so the other hosts have tried it too.
    for host in dead {
        if let Err(why) = check_host_is_down(fleet, host) {
            let text = msg!("{}.\nNo changes made.", why.what);
            return Err(Failure::of_note(Exit::Refused, Note::new(text, why.advice)));
        }
    }
    Ok(())
}

/// Asks the fleet again. Warns and returns false unless the hosts may still be dead.
pub(super) fn may_still_be_dead(context: Context<'_>, hosts: &[HostName]) -> bool {
    let why_not = match inspect_host(context) {
        Ok(host_state) if fleet_if_dead(context, &host_state, hosts).is_some() => return true,
        Ok(_) => responded_message(join(hosts, ", ")),
        Err(error) => error.message_after_changes(),
    };
    context.err(why_not);
    false
}
