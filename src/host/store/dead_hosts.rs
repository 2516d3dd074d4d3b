//! Stores the declarations of this host: the hosts that an operator has named as dead in a
//! failover. A start on the disks that a declaration covers does not wait for such a host, until it
//! shows a sign of life.

use crate::core::inventory::damage::OwnFile;
use crate::core::stored::dead_host::DeadHost;
use crate::core::words::message::Message;
use crate::core::words::names::{HostName, unique};
use crate::host::store::audit::FileAudit;
use crate::host::store::brief_lock::brief_lock;
use crate::msg;
use crate::system::System;
use std::path::Path;
use std::time::Duration;

const PATH: &str = "/var/lib/xen-migrate/dead-hosts.json";

/// In a cluster, has the declarations while [`PATH`] cannot be written. They also tell which domUs
/// have run since a death, and the cluster would start those again.
const UNSAVED: &str = "/run/xen-migrate/dead-hosts.json";

/// Reads the declarations. If the file cannot be read, no host counts as dead.
pub(crate) fn read(system: &dyn System) -> Vec<DeadHost> {
    let unsaved = read_file(system, UNSAVED);
    unsaved
        .or_else(|| read_file(system, PATH))
        .unwrap_or_default()
}

fn read_file(system: &dyn System, path: &str) -> Option<Vec<DeadHost>> {
    let bytes = system.read(Path::new(path)).ok()?;
    serde_json::from_str(&String::from_utf8_lossy(&bytes)).ok()
}

/// Saves a declaration. If there is one about that host already, the new time, author and reason
/// replace the old ones, and the result covers the disks and domUs of both.
pub(crate) fn add(system: &dyn System, new: DeadHost, is_in_cluster: bool) -> Result<(), Message> {
    update(system, is_in_cluster, |declarations| {
        match declarations
            .iter_mut()
            .find(|known| known.host.same_host(&new.host))
        {
            Some(known) => {
                (known.since, known.declared_by, known.reason) =
                    (new.since, new.declared_by, new.reason);
                known.overruled_record = known.overruled_record.max(new.overruled_record);
                known.disks.extend(new.disks);
                known.domus = unique([&known.domus[..], &new.domus].concat());
            }
            None => declarations.push(new),
        }
    })
}

/// Ends the declaration about a host, and returns whether there was one. `why` is for the log.
pub(crate) fn remove(system: &dyn System, host: &HostName, why: &str) -> Result<bool, Message> {
    let files = [UNSAVED, PATH].map(|path| read_file(system, path).unwrap_or_default());
    if !files.iter().flatten().any(|dead| dead.host.same_host(host)) {
        return Ok(false);
    }
    update(system, has_unsaved(system), |declarations| {
        declarations.retain(|dead| !dead.host.same_host(host))
    })?;
    system.log(&format!("{host} no longer counts as dead: {why}"));
    Ok(true)
}

fn has_unsaved(system: &dyn System) -> bool {
    system.access(Path::new(UNSAVED)).is_ok()
}

fn update(
    system: &dyn System,
    keeps_unsaved: bool,
    change: impl FnOnce(&mut Vec<DeadHost>),
) -> Result<(), Message> {
    let limit = Duration::from_secs(10);
    let _lock = brief_lock(system, "dead-hosts", "writing dead hosts", limit)?;
    let mut declarations = read(system);
    change(&mut declarations);
    let text = serde_json::to_string(&declarations)?;
    let written = if declarations.is_empty() {
        system.remove(Path::new(PATH))
    } else {
        system.replace(Path::new(PATH), text.as_bytes())
    };
    if let Err(why) = written {
        // It is an error all the same, because a reboot would lose this.
        if keeps_unsaved {
            let _ = system.replace(Path::new(UNSAVED), text.as_bytes());
        }
        return Err(msg!("{}: {}", PATH, why));
    }
    if !has_unsaved(system) {
        return Ok(());
    }
    let removed = system.remove(Path::new(UNSAVED));
    removed.map_err(|why| msg!("{}: {}", UNSAVED, why))
}

/// Checks the file for damage, which [`read`] passes over and `status` reports.
pub(super) fn audit(audit: &mut FileAudit<'_>) {
    audit.check_json::<Vec<DeadHost>>(OwnFile::DeadHosts, PATH);
}
