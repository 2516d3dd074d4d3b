//! Stores why this host's last attempt to fence another has failed. Each has a file of its own,
//! because the agents for two hosts can run at once.

use crate::core::cluster::failed_fence::FailedFence;
use crate::core::stored::status_file::Moment;
use crate::core::words::message::Message;
use crate::core::words::names::HostName;
use crate::core::words::stored_note::StoredMessage;
use crate::system::System;
use std::path::PathBuf;

fn path(host: &HostName) -> PathBuf {
    format!("/run/xen-migrate/failed-fence-{host}.json").into()
}

pub(crate) fn read(system: &dyn System, host: &HostName) -> Option<FailedFence> {
    serde_json::from_slice(&system.read(&path(host)).ok()?).ok()
}

/// An error is ignored: the log has the reason too.
pub(crate) fn save(system: &dyn System, host: &HostName, why: &Message) {
    let failed = FailedFence {
        host: host.clone(),
        at: Moment::from(system.now()),
        why: StoredMessage::of(why),
    };
    if let Ok(bytes) = serde_json::to_vec(&failed) {
        let _ = system.replace(&path(host), &bytes);
    }
}

pub(crate) fn forget(system: &dyn System, host: &HostName) {
    if read(system, host).is_some() {
        let _ = system.remove(&path(host));
    }
}
