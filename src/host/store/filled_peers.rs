//! The peers whose empty disk DRBD has filled from here while no host was Primary.
//!
//! Such a disk may have replaced one with newer data, of which DRBD knows nothing any more. Only
//! that host's records tell. Each note is an empty file, which even a full disk may take.

use crate::core::words::message::Message;
use crate::core::words::names::{HostName, ResourceName};
use crate::system::System;
use std::path::Path;

/// The second place is for when the first takes no file.
const PLACES: [(&str, &str); 2] = [
    ("/var/lib/xen-migrate", "filled-peer-"),
    ("/etc/xen", ".unsaved-filled-peer-"),
];

pub(crate) struct FilledPeer {
    pub resource: ResourceName,
    pub host: HostName,
    path: String,
}

pub(crate) fn note(
    system: &dyn System,
    name: &ResourceName,
    host: &HostName,
) -> Result<(), Message> {
    let save = |(folder, prefix): (&str, &str)| {
        let path = format!("{folder}/{prefix}{name}@{host}");
        let saved = system.replace(Path::new(&path), b"");
        saved.map_err(|why| Message::plain(format!("{path}: {why}")))
    };
    save(PLACES[0]).or_else(|_| save(PLACES[1]))
}

pub(crate) fn read(system: &dyn System) -> Vec<FilledPeer> {
    let mut found = Vec::new();
    for (folder, prefix) in PLACES {
        for file in system.list(Path::new(folder)).unwrap_or_default() {
            if let Some((name, host)) = file.strip_prefix(prefix).and_then(|it| it.rsplit_once('@'))
                && let (Ok(resource), Ok(host)) = (name.parse(), host.parse())
            {
                let path = format!("{folder}/{file}");
                found.push(FilledPeer {
                    resource,
                    host,
                    path,
                });
            }
        }
    }
    found
}

pub(crate) fn forget(system: &dyn System, is_settled: impl Fn(&FilledPeer) -> bool) {
    for note in read(system).into_iter().filter(is_settled) {
        let _ = system.remove(Path::new(&note.path));
    }
}
