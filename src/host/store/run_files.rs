//! The files in `/run` that need no code of their own.

use crate::core::cluster::failed_fence::FailedFence;
use crate::core::report::names::{HostName, ResourceName};
use crate::core::stored::watched_peers::WatchedPeer;
use crate::host::store::json_file::{JsonFile, Rules};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The resources whose link DRBD 8.4 had given up at the timer's last run. A peer may be off for
/// longer than the kernel keeps its log.
pub(crate) const GIVEN_UP: JsonFile<BTreeMap<ResourceName, GivenUp>> = JsonFile::new(
    "/run/xen-migrate/given-up.json",
    Rules {
        must_be_current: true,
        ..Rules::CACHE
    },
);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum GivenUp {
    /// It waits for its address, or for a move of the disk.
    Waiting,
    /// Its address is back, and the connect has failed or was not permitted.
    NotResumed,
}

/// Only an entry lets `disk` take a dead host's copy for unused. A boot ends all of them, because
/// this host has seen nothing while it was down.
pub(crate) const WATCHED_PEERS: JsonFile<Vec<WatchedPeer>> = JsonFile::new(
    "/run/xen-migrate/watched-peers.json",
    Rules {
        must_be_current: true,
        ..Rules::CACHE
    },
);

/// Why this host's last attempt to fence another has failed. Each has a file of its own, because
/// the agents for two hosts can run at once.
pub(crate) fn failed_fence(host: &HostName) -> JsonFile<FailedFence> {
    JsonFile::at(
        format!("/run/xen-migrate/failed-fence-{host}.json"),
        Rules::CACHE,
    )
}
