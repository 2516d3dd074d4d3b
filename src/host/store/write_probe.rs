//! Finds out whether a folder can be written, with a file that is removed at once.

use crate::system::System;
use std::path::Path;

/// Only a write shows all causes: a full disk, a failed one, and a read-only mount.
pub(crate) fn why_unwritable(system: &dyn System, folder: &str) -> Option<String> {
    let probe = Path::new(folder).join("xen-drbd-probe");
    let written = system.replace(&probe, b"\n");
    // A simultaneous probe may have removed it.
    let _ = system.remove(&probe);
    written.err().map(|why| why.to_string())
}
