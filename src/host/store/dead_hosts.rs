//! The hosts that an operator has called dead on this one.

use crate::core::dead_host::DeadHost;
use crate::core::message::Message;
use crate::core::names::{DomuName, HostName, unique};
use crate::host::store::brief_lock::brief_lock;
use crate::msg;
use crate::system::System;
use std::path::Path;
use std::time::Duration;

const PATH: &str = "/var/lib/xen-migrate/dead-hosts.json";

/// If the file cannot be read, no host counts as dead.
pub(crate) fn read(system: &dyn System) -> Vec<DeadHost> {
    let mut all = read_all(system);
    all.retain(|dead| !dead.has_answered);
    all
}

/// With those that have answered, and whose domUs are still here.
pub(crate) fn read_all(system: &dyn System) -> Vec<DeadHost> {
    let bytes = system.read(Path::new(PATH)).unwrap_or_default();
    serde_json::from_str(&String::from_utf8_lossy(&bytes)).unwrap_or_default()
}

/// The domUs that are started here in place of a dead host.
pub(crate) fn taken_over(system: &dyn System) -> Vec<DomuName> {
    unique(
        read_all(system)
            .into_iter()
            .flat_map(|dead| dead.taken_over),
    )
}

/// Adds to what was said of that host before.
pub(crate) fn add(system: &dyn System, new: DeadHost) -> Result<(), Message> {
    update(system, |all| {
        match all.iter_mut().find(|known| known.host.same_host(&new.host)) {
            Some(known) => {
                (known.since, known.by, known.reason) = (new.since, new.by, new.reason);
                known.has_answered = false;
                known.disks.extend(new.disks);
                known.taken_over.extend(new.taken_over);
            }
            None => all.push(new),
        }
    })
}

/// Returns whether the host counted as dead. `why` is for the log.
pub(crate) fn remove(system: &dyn System, host: &HostName, why: &str) -> Result<bool, Message> {
    if !read_all(system)
        .iter()
        .any(|dead| dead.host.same_host(host))
    {
        return Ok(false);
    }
    update(system, |all| all.retain(|dead| !dead.host.same_host(host)))?;
    system.log(&format!("{host} no longer counts as dead: {why}"));
    Ok(true)
}

/// The host has shown a sign of life.
pub(crate) fn note_alive(system: &dyn System, host: &HostName, how: &str) {
    if !read(system).iter().any(|dead| dead.host.same_host(host)) {
        return;
    }
    let saved = update(system, |all| {
        for dead in all.iter_mut().filter(|dead| dead.host.same_host(host)) {
            dead.has_answered = true;
            dead.disks.clear();
        }
        all.retain(|dead| !dead.has_answered || !dead.taken_over.is_empty());
    });
    system.log(&match saved {
        Ok(()) => format!("{host} no longer counts as dead: {how}"),
        Err(why) => why.english(),
    });
}

/// DRBD is connected to the host, so it starts its domUs itself again.
pub(crate) fn note_back(system: &dyn System, host: &HostName, how: &str) {
    if let Err(why) = remove(system, host, how) {
        system.log(&why.english());
    }
}

fn update(system: &dyn System, change: impl FnOnce(&mut Vec<DeadHost>)) -> Result<(), Message> {
    let limit = Duration::from_secs(10);
    let _lock = brief_lock(system, "dead-hosts", "writing dead hosts", limit)?;
    let mut all = read_all(system);
    change(&mut all);
    let written = if all.is_empty() {
        system.remove(Path::new(PATH))
    } else {
        system.replace(Path::new(PATH), serde_json::to_string(&all)?.as_bytes())
    };
    written.map_err(|why| msg!("{}: {}", PATH, why))
}
