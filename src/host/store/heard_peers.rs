//! The peer that DRBD's handler has heard from during a promotion. The kernel runs the handler, so
//! only a file can tell the process that promotes.

use crate::core::words::names::{HostName, ResourceName};
use crate::system::System;
use std::io;
use std::path::PathBuf;

fn path(resource: &ResourceName) -> PathBuf {
    format!("/run/xen-migrate/heard-{resource}.txt").into()
}

pub(crate) fn save(
    system: &dyn System,
    resource: &ResourceName,
    peer: &HostName,
) -> io::Result<()> {
    system.replace(&path(resource), peer.as_str().as_bytes())
}

/// Returns the peer that was heard since the last call.
pub(crate) fn take(system: &dyn System, resource: &ResourceName) -> Option<HostName> {
    let name = system.read(&path(resource)).ok()?;
    // If the file stays, it can only prevent a promotion.
    let _ = system.remove(&path(resource));
    String::from_utf8_lossy(&name).parse().ok()
}
