//! What each host does, in a process of its own, while the fence of another one stands or writes
//! are stalled.
//!
//! 1. Writes that DRBD's handler has left waiting are [resumed](stalls::end_after_fences).
//! 2. The coordinator does the failover for all hosts, until that has once been complete. If it is
//!    not by the next `monitor`, each other host starts what it can, so that no domU depends on the
//!    coordinator's health.
//! 3. The fence of a host that shows life is ended.
//!
//! The process then ends, and the next `monitor` starts another.

use super::stalled_writes;
use crate::core::cluster::attributes::FAILED_OVER;
use crate::core::cluster::status::{ClusterStatus, NodeState};
use crate::core::cluster::unattended::{FenceRecord, FenceReport};
use crate::core::report::exit::Exit;
use crate::core::report::message::Message;
use crate::core::report::names::HostName;
use crate::core::stored::failover_result::why_excepted;
use crate::core::stored::state_file::Moment;
use crate::failover;
use crate::host::act::cluster_attributes::{self, end_fence};
use crate::host::act::stalls;
use crate::host::context::Context;
use crate::host::observe::{cluster_drbd, cluster_status, hostname};
use crate::host::peers;
use crate::host::store::brief_lock::brief_lock;
use crate::host::store::{fences, last_probes};
use crate::msg;
use crate::system::System;
use std::time::Duration;

/// The action of the agent under which this runs. Pacemaker never asks for it.
pub(super) const ACTION: &str = "after-fence";

const LOCK: &str = "after-fence";

/// How long a process waits for an earlier one, as after a second death. Two failovers at once
/// would plan with the same free memory, and only one could share its signs of life.
const LOCK_WAIT: Duration = Duration::from_mins(10);

pub(super) fn is_running(system: &dyn System) -> bool {
    system.lock_holder(LOCK).is_some()
}

pub(super) fn run(context: Context<'_>) -> Result<(), Message> {
    let system = context.system;
    let us = hostname::host(system)?;
    // This does not wait for the failover of an earlier death, nor for anything that can fail.
    stalls::end_after_fences(system, &us, &cluster_drbd::read(system, &us));
    let lock = brief_lock(system, LOCK, "the cluster's failover", LOCK_WAIT);
    let _lock = lock.map_err(|why| Message::plain(why.to_string()))?;

    let status = cluster_status::status(system).ok_or_else(|| msg!("Pacemaker does not answer"))?;
    let mut records = current_records(system, &us, &status)?;
    // A failover that keeps failing, perhaps slowly, must not hold up that of a later death.
    records.sort_by_key(|record| record.failed_attempts);
    let is_coordinator = status.coordinator() == Some(&us);
    for index in 0..records.len() {
        if is_our_turn(system, &status, &records[index], is_coordinator) {
            fail_over(context, &us, &mut records[index], is_coordinator);
            system.log_error(fences::save(system, &records));
        }
    }
    stalled_writes::decide_again(context, &us, &cluster_drbd::read(system, &us));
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
    for node in &status.nodes {
        if node.was_fenced && node.name != *us {
            let new = || FenceRecord::new(node.name.clone(), Moment::from(system.now()));
            let known = earlier.iter().find(|record| record.host == node.name);
            records.push(known.cloned().unwrap_or_else(new));
        }
    }
    if !records.is_empty() {
        let attributes = cluster_status::attributes(system)?;
        for record in &mut records {
            record.is_done = attributes.find(&record.host, FAILED_OVER).is_some();
            // `status` is to show these also after a reboot of the host that has done the failover.
            for domu in attributes.excepted_domus(&record.host) {
                let result = record.result.get_or_insert_default();
                result.left_off(&domu, &why_excepted(&domu));
            }
        }
    }
    // A full `/run` must not keep the domUs down.
    system.log_error(fences::save(system, &records));
    Ok(records)
}

fn is_our_turn(
    system: &dyn System,
    status: &ClusterStatus,
    record: &FenceRecord,
    is_coordinator: bool,
) -> bool {
    let now = Moment::from(system.now());
    // That is a typed one, or this host's share of the coordinator's.
    let is_failover_running = last_probes::of_running_failover(system, &record.host).is_some();
    status.is_down(&record.host)
        && record.is_due(now)
        && !is_failover_running
        && (is_coordinator || record.has_waited_for_coordinator(now))
}

/// Runs the failover for one fenced host, and records what has come of it.
fn fail_over(context: Context<'_>, us: &HostName, record: &mut FenceRecord, is_coordinator: bool) {
    let system = context.system;
    let now = || Moment::from(system.now());
    system.log(&format!("{} was fenced: starting its domUs", record.host));
    let result = loop {
        let result = failover::after_fence(context, &record.host, is_coordinator);
        // A switch can be quicker than DRBD is to notice, and the failover is refused until then.
        if result.exit() != Exit::Refused || !record.is_recent(now()) || context.should_stop() {
            break result;
        }
        context.sleep(Duration::from_secs(2));
    };
    failover::log_result(system, &record.host, &result);
    // Only the coordinator knows whether every host has saved the death.
    if is_coordinator && result.is_complete() {
        let recorded = cluster_attributes::record_failed_over(system, us, &record.host);
        record.is_done = recorded.is_ok();
        system.log_error(recorded);
    }
    if !record.is_done {
        record.schedule_retry(now());
    }
    record.record_result(result);
}

/// Whether the host is up again, in the cluster or outside of it.
fn shows_life(system: &dyn System, us: &HostName, record: &FenceRecord) -> bool {
    if !record.is_recent(Moment::from(system.now())) {
        let drbd = cluster_drbd::read(system, us);
        if drbd.resource_connected_to(&record.host).is_some() {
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
        Some(node) if node.may_be_fenced() => end_fence(system, &node.name)
            .inspect_err(|why| system.log(&why.english()))
            .is_ok(),
        _ => true,
    };
    Some(FenceReport {
        is_clear,
        has_quorum: status.has_quorum,
    })
}
