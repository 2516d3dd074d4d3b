//! Reads and writes the [`DomuNotes`] of this host: a small JSON file for each domU that has any.
//!
//! The notes hold the domU's stop mark, its takeover, and which peer has sent its config. Marks and
//! takeovers decide where a domU belongs, so commands reach them through
//! [`crate::host::placement`].
//!
//! A file that cannot be read is not overwritten, except to save a stop mark. Saving a takeover
//! fails, and other changes are dropped without an error; see [`update`].

use crate::core::inventory::damage::OwnFile;
use crate::core::stored::notes::{DomuNotes, ReceivedConfig, StopMark, Takeover};
use crate::core::words::message::Message;
use crate::core::words::names::DomuName;
use crate::host::store::record::{Damage, IfFull, Record, Rules, owners};
use crate::msg;
use crate::system::System;
use std::collections::BTreeMap;

pub(super) const FOLDER: &str = "/var/lib/xen-migrate/domus";

// The file as a whole.

pub(crate) fn record(domu: &DomuName) -> Record<DomuNotes> {
    let rules = Rules {
        lock: Some("notes"),
        if_full: IfFull::KeepTwice,
        audit: Some(OwnFile::DomuNotes(domu.clone())),
        damage: Damage::Forbids,
    };
    Record::at(format!("{FOLDER}/{domu}.json"), rules)
}

/// The notes of a domU, which are empty if it has no file.
pub(in crate::host) fn read(system: &dyn System, domu: &DomuName) -> Result<DomuNotes, Message> {
    let notes = record(domu).read(system).map_err(|why| why.what)?;
    Ok(notes.unwrap_or_default())
}

/// What is known of the notes. Of damaged ones that is the abandoned data and the forks, which
/// unlike a mark no operator can supply again. The inventory reports them, as `damaged_marks`.
pub(in crate::host) fn known(system: &dyn System, domu: &DomuName) -> DomuNotes {
    read(system, domu).unwrap_or_else(|_| {
        let duplicate = record(domu).known_entries(system);
        DomuNotes {
            abandoned: duplicate.abandoned,
            forks: duplicate.forks,
            ..DomuNotes::default()
        }
    })
}

/// Why [`known`] may lack abandoned data or a fork.
pub(in crate::host) fn why_incomplete(system: &dyn System, domu: &DomuName) -> Option<Message> {
    match record(domu).lost_change(system) {
        Some(sign) => Some(msg!("{} tells that a note could not be saved", sign)),
        None => why_both_are_lost(system, domu),
    }
}

/// The error of the file, if its duplicate cannot be read either, or is missing.
fn why_both_are_lost(system: &dyn System, domu: &DomuName) -> Option<Message> {
    let why = read(system, domu).err()?;
    let duplicate = record(domu).duplicate()?;
    duplicate.known(system).is_none().then_some(why)
}

/// The sign of each domU whose notes have lost a change.
pub(crate) fn lost_changes(system: &dyn System) -> BTreeMap<DomuName, String> {
    let mut domus: Vec<DomuName> = owners(system, FOLDER, ".json");
    domus.extend(owners::<DomuName>(system, FOLDER, ".json.lost"));
    let with_sign = |domu: DomuName| record(&domu).lost_change(system).map(|sign| (domu, sign));
    domus.into_iter().filter_map(with_sign).collect()
}

pub(crate) fn mend_all(system: &dyn System) {
    for domu in owners(system, FOLDER, ".json") {
        record(&domu).mend(system);
    }
}

/// The notes of all domUs, as far as they can be read.
fn all(system: &dyn System) -> BTreeMap<DomuName, DomuNotes> {
    let with_notes = |domu: DomuName| read(system, &domu).ok().map(|notes| (domu, notes));
    owners(system, FOLDER, ".json")
        .into_iter()
        .filter_map(with_notes)
        .collect()
}

/// Like [`known`], for all domUs.
pub(in crate::host) fn all_known(system: &dyn System) -> BTreeMap<DomuName, DomuNotes> {
    let with_notes = |domu: DomuName| (domu.clone(), known(system, &domu));
    let domus = owners(system, FOLDER, ".json").into_iter();
    domus.map(with_notes).collect()
}

/// The domUs whose notes cannot be read.
pub(crate) fn damaged(system: &dyn System) -> Vec<DomuName> {
    let mut domus = owners(system, FOLDER, ".json");
    domus.retain(|domu| read(system, domu).is_err());
    domus
}

/// The domUs among these whose notes cannot be read, and why.
pub(crate) fn read_errors<'a>(
    system: &dyn System,
    domus: impl Iterator<Item = &'a DomuName>,
) -> BTreeMap<DomuName, String> {
    domus
        .filter_map(|domu| Some((domu.clone(), read(system, domu).err()?.english())))
        .collect()
}

/// Changes the notes under a lock. There is no spare file: the caller hears of a failure.
///
/// A file that cannot be read may have a mark that keeps the domU off. So it is replaced only by a
/// change that sets a mark. Any other change goes only to its duplicate.
pub(in crate::host) fn update(
    system: &dyn System,
    domu: &DomuName,
    change: impl FnOnce(&mut DomuNotes),
) -> Result<(), Message> {
    let record = record(domu);
    if record.read(system).is_ok() {
        return record.update_with(system, IfFull::KeepOld, change);
    }
    let _lock = record.lock(system)?;
    if why_both_are_lost(system, domu).is_some() {
        record.note_lost_change(system)?;
    }
    // Another process may have replaced the file meanwhile.
    let mut notes = known(system, domu);
    change(&mut notes);
    match record.duplicate() {
        Some(duplicate) if notes.mark.is_none() => duplicate.save(system, &notes),
        _ => record.save(system, &notes),
    }
}

/// Replaces all notes of a domU by `kept`. `forget` uses this to keep no more than a stop mark.
pub(crate) fn replace_all(
    system: &dyn System,
    domu: &DomuName,
    kept: DomuNotes,
) -> Result<(), Message> {
    let replaced = update(system, domu, |notes| *notes = kept);
    record(domu).forget_lost_change(system);
    replaced
}

/// Removes the notes of a domU, even if they cannot be read.
pub(crate) fn remove(system: &dyn System, domu: &DomuName) -> Result<(), Message> {
    record(domu).remove(system)
}

// Stop marks.

/// The marks of all domUs whose notes can be read.
pub(in crate::host) fn marks(system: &dyn System) -> BTreeMap<DomuName, StopMark> {
    all(system)
        .into_iter()
        .filter_map(|(domu, notes)| Some((domu, notes.mark?)))
        .collect()
}

/// Saves a mark, unless a later one is known.
pub(in crate::host) fn save_mark(
    system: &dyn System,
    domu: &DomuName,
    mark: &StopMark,
) -> Result<(), Message> {
    update(system, domu, |notes| {
        if mark.replaces(notes.mark.as_ref()) {
            notes.mark = Some(mark.clone());
            if mark.off {
                notes.is_started_as_standby = false;
            }
        }
    })
}

// Starts on a standby.

pub(in crate::host) fn started_as_standby(system: &dyn System) -> Vec<DomuName> {
    all(system)
        .into_iter()
        .filter(|(_, notes)| notes.is_started_as_standby)
        .map(|(domu, _)| domu)
        .collect()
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

// Takeovers.

/// The takeovers of all domUs whose notes can be read.
pub(in crate::host) fn takeovers(system: &dyn System) -> BTreeMap<DomuName, Takeover> {
    all(system)
        .into_iter()
        .filter_map(|(domu, notes)| Some((domu, notes.takeover?)))
        .collect()
}

/// The takeover of a domU. `None` also if its notes cannot be read.
pub(in crate::host) fn takeover(system: &dyn System, domu: &DomuName) -> Option<Takeover> {
    read(system, domu).ok()?.takeover
}

/// Saves a takeover. Unlike the other changes, this fails if the file cannot be read.
pub(in crate::host) fn save_takeover(
    system: &dyn System,
    domu: &DomuName,
    takeover: &Takeover,
) -> Result<(), Message> {
    // `update` would drop the change without an error.
    read(system, domu)?;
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

// The config from a peer.

/// Which peer has sent the domU's last config, and when. `None` also if the notes cannot be read.
pub(crate) fn received_config(system: &dyn System, domu: &DomuName) -> Option<ReceivedConfig> {
    read(system, domu).ok()?.config
}

pub(super) fn set_received_config(
    system: &dyn System,
    domu: &DomuName,
    config: Option<ReceivedConfig>,
) -> Result<(), Message> {
    update(system, domu, |notes| notes.config = config)
}
