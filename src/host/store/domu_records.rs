//! Reads and changes the [`DomuRecord`] in this host's record.
//!
//! The notes hold the domU's stop mark, its takeover, and which peer has sent its config. Marks and
//! takeovers decide where a domU belongs, so commands reach them through
//! [`crate::host::placement`].

use crate::core::report::message::Message;
use crate::core::report::names::DomuName;
use crate::core::stored::domu_record::{DomuRecord, StopMark, Takeover};
use crate::host::store::record;
use crate::system::System;
use std::collections::BTreeMap;

pub(crate) fn read(system: &dyn System, domu: &DomuName) -> DomuRecord {
    let notes = record::known(system).domus.get(domu).cloned();
    notes.unwrap_or_default()
}

pub(crate) fn update(
    system: &dyn System,
    domu: &DomuName,
    change: impl Fn(&mut DomuRecord),
) -> Result<(), Message> {
    record::update(system, |record| {
        let mut notes = record.domus.remove(domu).unwrap_or_default();
        change(&mut notes);
        if notes != DomuRecord::default() {
            record.domus.insert(domu.clone(), notes);
        }
    })
}

/// Replaces all notes of a domU. `forget` uses this to keep no more than a stop mark.
pub(crate) fn replace_all(
    system: &dyn System,
    domu: &DomuName,
    kept: DomuRecord,
) -> Result<(), Message> {
    update(system, domu, |notes| notes.clone_from(&kept))
}

pub(crate) fn remove(system: &dyn System, domu: &DomuName) -> Result<(), Message> {
    replace_all(system, domu, DomuRecord::default())
}

pub(in crate::host) fn marks(system: &dyn System) -> BTreeMap<DomuName, StopMark> {
    let record = record::known(system);
    let all = record.domus.iter();
    all.filter_map(|(domu, notes)| Some((domu.clone(), notes.mark.clone()?)))
        .collect()
}

pub(crate) fn takeovers(system: &dyn System) -> BTreeMap<DomuName, Takeover> {
    let record = record::known(system);
    let all = record.domus.iter();
    all.filter_map(|(domu, notes)| Some((domu.clone(), notes.takeover.clone()?)))
        .collect()
}

pub(in crate::host) fn started_as_standby(system: &dyn System) -> Vec<DomuName> {
    let record = record::known(system);
    let started = record.domus.iter().filter(|it| it.1.is_started_as_standby);
    started.map(|(domu, _)| domu.clone()).collect()
}

/// Saves a mark, unless a later one is known.
pub(in crate::host) fn save_mark(
    system: &dyn System,
    domu: &DomuName,
    mark: &StopMark,
) -> Result<(), Message> {
    record::update(system, |record| record.add_mark(domu, mark))
}

pub(in crate::host) fn set_started_as_standby(
    system: &dyn System,
    domu: &DomuName,
    is_started: bool,
) -> Result<(), Message> {
    update(system, domu, |notes| {
        notes.is_started_as_standby = is_started
    })
}

pub(in crate::host) fn save_takeover(
    system: &dyn System,
    domu: &DomuName,
    takeover: &Takeover,
) -> Result<(), Message> {
    update(system, domu, |notes| {
        notes.takeover = Some(takeover.clone())
    })
}

/// Forgets a failover, because the domU runs on another host now.
pub(in crate::host) fn end_takeover(system: &dyn System, domu: &DomuName) -> Result<(), Message> {
    update(system, domu, |notes| {
        notes.takeover = None;
        notes.has_accepted_local_disks = false;
    })
}

/// Notes that a domU that was taken over runs on the disks that this host has outside DRBD. That
/// note belongs to the takeover, so without one it ends up unset.
pub(in crate::host) fn accept_local_disks(
    system: &dyn System,
    domu: &DomuName,
) -> Result<(), Message> {
    update(system, domu, |notes| {
        notes.has_accepted_local_disks = notes.takeover.is_some()
    })
}
