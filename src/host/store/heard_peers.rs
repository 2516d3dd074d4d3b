//! The peer that DRBD's handler has heard from during a promotion. The kernel runs the handler, so
//! only a file can tell the process that promotes.

use crate::core::report::message::Message;
use crate::core::report::names::{HostName, ResourceName};
use crate::host::act::services::{delete, write};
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
    // Even a full disk lets the file be deleted, and that prevents the promotion too.
    let path = path(resource);
    write(system, &path, peer.as_str().as_bytes()).or_else(|_| delete(system, &path))
}

/// Returns the peer that was heard since the last call. Only the empty file that such a call has
/// left shows that there was none, and only if the handler could have changed it.
pub(crate) fn take(
    system: &dyn System,
    resource: &ResourceName,
) -> Result<Option<HostName>, Message> {
    let path = path(resource);
    let name = system.read_text(&path).ok();
    write(system, &path, b"")?;
    if name.as_deref() == Some("") {
        return Ok(None);
    }
    let unnamed = msg!(
        "a host that was called dead has responded, and {} could not take its name",
        path
    );
    name.and_then(|it| it.parse().ok()).map(Some).ok_or(unnamed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::system::real::RealSystem;

    #[test]
    fn a_missing_file_prevents_one_promotion() {
        let root = tempfile::tempdir().unwrap();
        let system = RealSystem::new(Some(root.path().to_path_buf()));
        let web = "web".parse().unwrap();
        assert!(take(&system, &web).is_err());
        assert_eq!(take(&system, &web), Ok(None));
    }
}
