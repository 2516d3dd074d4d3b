//! The peer that DRBD's handler has heard from during a promotion. The kernel runs the handler, so
//! only a file can tell the process that promotes.

use crate::core::report::message::Message;
use crate::core::report::names::{HostName, ResourceName};
use crate::host::act::services::{delete, read, write};
use crate::msg;
use crate::system::System;

fn path(resource: &ResourceName) -> String {
    format!("/run/xen-migrate/heard-{resource}.txt")
}

pub(crate) fn save(
    system: &dyn System,
    resource: &ResourceName,
    peer: &HostName,
) -> Result<(), Message> {
    let saved = write(system, &path(resource), peer.as_str().as_bytes());
    if saved.is_err() {
        // A full disk still takes an empty file, and that prevents the promotion too.
        write(system, &path(resource), b"")?;
    }
    saved
}

/// Returns the peer that was heard since the last call. An unreadable file tells of one too.
pub(crate) fn take(
    system: &dyn System,
    resource: &ResourceName,
) -> Result<Option<HostName>, Message> {
    let path = path(resource);
    let Some(name) = read(system, &path).transpose() else {
        return Ok(None);
    };
    // If the file stays, it can only prevent a promotion.
    let _ = delete(system, &path);
    let peer = String::from_utf8_lossy(&name?).parse::<HostName>();
    let unnamed = msg!(
        "a host that was called dead has responded, and {} could not take its name",
        path
    );
    peer.map(Some).map_err(|_| unnamed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::system::real::RealSystem;

    #[test]
    fn a_damaged_file_prevents_one_promotion() {
        let root = tempfile::tempdir().unwrap();
        let system = RealSystem::new(Some(root.path().to_path_buf()));
        let web = "web".parse().unwrap();
        write(&system, &path(&web), b"").unwrap();
        assert!(take(&system, &web).is_err());
        assert_eq!(take(&system, &web), Ok(None));
    }
}
