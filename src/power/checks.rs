//! Asks the switches for the cluster, and keeps their answers for `status`.

use crate::core::cluster::status::{ClusterStatus, NodeState};
use crate::core::cluster::switch_check::LevelCheck;
use crate::core::power::{FencingLevel, LevelReading, PowerTable};
use crate::core::report::message::{Message, ToMessage};
use crate::core::report::names::HostName;
use crate::core::stored::state_file::Moment;
use crate::host::observe::{cluster_status, hostname};
use crate::host::store::switch_checks::SwitchChecks;
use crate::host::store::{json_file, power_tab};
use crate::peer::RemoteHost;
use crate::system::System;

const LOCK: &str = "ask-switches";

/// For `setup`, which has just reached all these hosts.
pub(crate) fn ask_all(system: &dyn System, members: &[HostName]) -> Result<(), Message> {
    let table = power_tab::read(system).map_err(|why| json_file::refusal(system, why))?;
    let mut ways = Vec::from_iter(&table.ways);
    ways.retain(|way| members.contains(&way.host));
    save(system, &table, &super::read(system, &ways))
}

pub(crate) fn is_any_due(system: &dyn System, us: &HostName, status: &ClusterStatus) -> bool {
    let table = power_tab::read(system).unwrap_or_default();
    !due_ways(system, us, status, &table).is_empty()
}

pub(crate) fn ask_due(system: &dyn System) -> Result<(), Message> {
    let Ok(_lock) = system.lock(LOCK, "the check of the switches") else {
        return Ok(());
    };
    let us = hostname::host(system)?;
    let status = cluster_status::status(system).unwrap_or_default();
    let table = power_tab::read(system).map_err(|note| note.to_message())?;
    // If the answers could not be kept, a wrong password would be tried at every monitor.
    save(system, &table, &[])?;
    let readings = super::read(system, &due_ways(system, &us, &status, &table));
    record(system, &us, &table, readings)
}

fn due_ways<'a>(
    system: &dyn System,
    us: &HostName,
    status: &ClusterStatus,
    table: &'a PowerTable,
) -> Vec<&'a FencingLevel> {
    let nodes = &status.nodes;
    let Some(position) = nodes.iter().position(|node| node.name == *us) else {
        return Vec::new();
    };
    let (checks, now) = (SwitchChecks::read(system), Moment::from(system.now()));
    let is_due = |check: &LevelCheck| check.is_due(now, position, nodes.len());
    let online = nodes.iter().filter(|node| node.state == NodeState::Online);
    let ways = online.flat_map(|node| table.ways_of(&node.name));
    ways.filter(|way| checks.of(way).is_none_or(is_due))
        .collect()
}

/// Keeps the readings for hosts that were up before they were taken.
pub(crate) fn record(
    system: &dyn System,
    us: &HostName,
    table: &PowerTable,
    mut readings: Vec<LevelReading<'_>>,
) -> Result<(), Message> {
    // The switch of a host that has just died is rightly off, and must be believed at its fence.
    let is_still_up =
        |host: &HostName| host == us || RemoteHost::new(system, us, host).ping().is_ok();
    readings.retain(|reading| !reading.is_off() || is_still_up(&reading.way.host));
    save(system, table, &readings)
}

fn save(
    system: &dyn System,
    table: &PowerTable,
    readings: &[LevelReading<'_>],
) -> Result<(), Message> {
    let (mut checks, now) = (SwitchChecks::read(system), Moment::from(system.now()));
    for reading in readings {
        let earlier = checks.of(reading.way).cloned();
        checks.set(reading.way, LevelCheck::new(reading, earlier, now));
    }
    checks.save(system, table)
}
