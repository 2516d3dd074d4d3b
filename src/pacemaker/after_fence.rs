//! What each host does, in a process of its own, while the fence of another one stands or writes
//! are stalled.
//!
//! 1. The coordinator runs `failover ALL --fleet`, until that has once been complete.
//! 2. Writes that DRBD's handler has left waiting are [resumed](stalled_writes).
//! 3. The fence of a host that shows life is ended.
//!
//! The process then ends, and the next `monitor` starts another.

use super::stalled_writes;
use crate::core::cluster::attributes::FAILED_OVER;
use crate::core::cluster::status::{ClusterStatus, NodeState};
use crate::core::cluster::unattended::{Complaint, FenceRecord, FenceReport};
use crate::core::drbd::links::resource_connected_to;
use crate::core::exit::Exit;
use crate::core::message::Message;
use crate::core::names::{HostName, has_host};
use crate::core::status_file::Moment;
use crate::host::act::cluster_notes::{self, end_fence};
use crate::host::context::Context;
use crate::host::observe::inspect::drbd_state;
use crate::host::observe::{cluster_status, hostname};
use crate::host::peers;
use crate::host::store::brief_lock::brief_lock;
use crate::host::store::{fences, history};
use crate::msg;
use crate::system::{System, To, WorkerEvent};
use std::time::Duration;

/// The action of the agent under which this runs. Pacemaker never asks for it.
pub(super) const ACTION: &str = "after-fence";

const LOCK: &str = "after-fence";

/// How long a process waits for an earlier one, as after a second death.
const LOCK_WAIT: Duration = Duration::from_secs(600);

/// How much of a failover's output `status` shows.
const MAX_COMPLAINTS: usize = 12;

pub(super) fn is_running(system: &dyn System) -> bool {
    system.lock_holder(LOCK).is_some()
}

pub(super) fn spawn(context: Context<'_>) -> Result<(), Message> {
    let mut argv = vec!["hosts".to_string(), ACTION.to_string()];
    argv.extend(context.common_options());
    let spawned = context.system.spawn_daemon(&argv);
    spawned.map_err(|why| Message::plain(why.to_string()))
}

pub(super) fn run(context: Context<'_>) -> Result<(), Message> {
    let system = context.system;
    let us = hostname::host(system)?;
    let lock = brief_lock(system, LOCK, "the cluster's failover", LOCK_WAIT);
    let _lock = lock.map_err(|why| Message::plain(why.to_string()))?;

    let status = cluster_status::status(system).ok_or_else(|| msg!("Pacemaker does not answer"))?;
    let mut records = current_records(system, &us, &status)?;
    stalled_writes::resume_after_fences(system, &us, &status);
    let is_coordinator = status.coordinator().is_some_and(|host| host.same_host(&us));
    if is_coordinator {
        log_error(system, fail_over_if_due(context, &status, &mut records));
    }
    log_error(system, stalled_writes::decide_again(context, &us));
    for record in &records {
        if shows_life(system, &us, record) {
            end_fence(system, &record.host)?;
        }
    }
    Ok(())
}

/// Brings the records of this host in line with the cluster, and saves them.
fn current_records(
    system: &dyn System,
    us: &HostName,
    status: &ClusterStatus,
) -> Result<Vec<FenceRecord>, Message> {
    let earlier = fences::read(system);
    let mut records = Vec::new();
    for node in status
        .nodes
        .iter()
        .filter(|node| node.was_fenced && !node.name.same_host(us))
    {
        let known = earlier
            .iter()
            .find(|record| record.host == node.name)
            .cloned();
        records
            .push(known.unwrap_or_else(|| {
                FenceRecord::new(node.name.clone(), Moment::from(system.now()))
            }));
    }
    if !records.is_empty() {
        let attributes = cluster_status::attributes(system)?;
        for record in &mut records {
            record.is_done = attributes.find(&record.host, FAILED_OVER).is_some();
        }
    }
    // A full `/run` must not keep the domUs down.
    log_error(system, fences::save(system, &records));
    Ok(records)
}

/// For a step without which the others are still worth doing.
fn log_error(system: &dyn System, result: Result<(), Message>) {
    if let Err(why) = result {
        system.log(&why.english());
    }
}

/// Runs one failover for all fenced hosts, and notes what has come of it.
fn fail_over_if_due(
    context: Context<'_>,
    status: &ClusterStatus,
    records: &mut [FenceRecord],
) -> Result<(), Message> {
    let system = context.system;
    let now = || Moment::from(system.now());
    let down = records.iter().filter(|record| status.is_down(&record.host));
    let Some(due) = down.clone().find(|record| record.is_due(now())).cloned() else {
        return Ok(());
    };
    let all_dead: Vec<HostName> = down.map(|record| record.host.clone()).collect();

    let (exit, complaints) = loop {
        let (exit, complaints) = run_failover(context, &due.host, &all_dead);
        // A switch can be quicker than DRBD is to notice, and the failover is refused until then.
        if exit != Exit::Refused || !due.is_recent(now()) || context.should_stop() {
            break (exit, complaints);
        }
        context.sleep(Duration::from_secs(2));
    };

    let us = hostname::host(system)?;
    for record in records
        .iter_mut()
        .filter(|record| !record.is_done && has_host(&all_dead, &record.host))
    {
        if exit == Exit::Done {
            cluster_notes::set_attribute(
                system,
                &record.host,
                FAILED_OVER,
                &format!("{us} {}", now()),
            )?;
            record.is_done = true;
        } else {
            record.note_failure(now(), complaints.clone());
        }
    }
    fences::save(system, records)
}

/// Logs the output, and returns the exit code with the last lines of standard error.
fn run_failover(
    context: Context<'_>,
    dead: &HostName,
    all_dead: &[HostName],
) -> (Exit, Vec<Complaint>) {
    let words = [
        "xen-migrate",
        "failover",
        "ALL",
        "--fleet",
        "--yes",
        "--quiet",
        "--unattended",
    ];
    let mut argv: Vec<String> = words.map(String::from).into();
    argv.push(format!("--host={dead}"));
    argv.extend(
        all_dead
            .iter()
            .filter(|host| *host != dead)
            .map(|host| format!("--dead={host}")),
    );
    argv.push("--reason=the cluster has fenced it".to_string());
    argv.extend(history::worker_options(Context {
        requester: Some("Pacemaker"),
        ..context
    }));

    let system = context.system;
    system.log(&format!("{dead} was fenced: starting its domUs"));
    let mut argv = Some(argv);
    let (mut exit, mut complaints) = (Exit::Failed, Vec::new());
    system.run_workers(&mut |event| {
        match event {
            WorkerEvent::SlotFree => return argv.take(),
            WorkerEvent::Line { to, line, .. } => {
                system.log(&format!("failover of {dead}: {line}"));
                if to != To::Out {
                    Complaint::add_line(&mut complaints, line);
                }
            }
            WorkerEvent::Ended { code, .. } => exit = code.map_or(Exit::Failed, Exit::from_code),
        }
        None
    });
    system.log(&format!("failover of {dead}: exit {}", exit.code()));
    complaints.drain(..complaints.len().saturating_sub(MAX_COMPLAINTS));
    (exit, complaints)
}

/// Whether the host is up again, in the cluster or outside of it.
fn shows_life(system: &dyn System, us: &HostName, record: &FenceRecord) -> bool {
    if !record.is_recent(Moment::from(system.now())) {
        let drbd = drbd_state(system, us);
        if resource_connected_to(&drbd.replicas, &drbd.conf.resources, &record.host).is_some() {
            return true;
        }
    }
    // Its answer is the only sign that cannot be left over from before the fence.
    peers::ping(system, us, &record.host).is_ok()
}

/// Ends the fence of a host that has pinged this one, if one stands. It may start domUs next.
/// `None` if our cluster is not set up here.
pub(crate) fn end_fence_of_caller(system: &dyn System, host: &HostName) -> Option<FenceReport> {
    cluster_status::our_config(system)?;
    let Some(status) = cluster_status::status(system) else {
        // Pacemaker keeps its fences in memory. So there are none here if it is stopped.
        return Some(FenceReport {
            is_clear: !fences::is_watching(system),
            has_quorum: false,
        });
    };
    let is_clear = match status.node(host) {
        // With a watchdog, this fence completes by itself, although the host has booted.
        Some(node) if node.state == NodeState::Unclean || node.has_pending_fence => false,
        Some(node) if node.was_fenced => end_fence(system, &node.name)
            .inspect_err(|why| system.log(&why.english()))
            .is_ok(),
        _ => true,
    };
    Some(FenceReport {
        is_clear,
        has_quorum: status.has_quorum,
    })
}
