//! The records that need no code of their own.

use crate::core::cluster::failed_fence::FailedFence;
use crate::core::inventory::damage::OwnFile;
use crate::core::replication::routine_verify::VerifySchedule;
use crate::core::stored::former_replica::FormerReplica;
use crate::core::stored::last_primary::{LastPrimaries, LastWriters};
use crate::core::stored::lost_replicas::LostReplicas;
use crate::core::stored::watched_peers::WatchedPeer;
use crate::core::words::names::{HostName, ResourceName};
use crate::host::store::record::{Damage, IfFull, Record, Rules};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The hosts from which `disk move` has taken a replica. drbd.conf no longer names them, but they
/// still have its volumes. An entry about this host keeps it from starting a guest on its old copy.
pub(crate) const FORMER_REPLICAS: Record<Vec<FormerReplica>> = Record::new(
    "/var/lib/xen-migrate/former-replicas.json",
    Rules {
        lock: Some("former-replicas"),
        if_full: IfFull::KeepTwice,
        audit: Some(OwnFile::FormerReplicas),
        damage: Damage::UsesDuplicate,
    },
);

/// The resources whose link DRBD 8.4 had given up at the timer's last run. A peer may be off for
/// longer than the kernel keeps its log.
pub(crate) const GIVEN_UP: Record<BTreeMap<ResourceName, GivenUp>> = Record::new(
    "/run/xen-migrate/given-up.json",
    Rules {
        if_full: IfFull::RemoveOld,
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

/// When each disk is to be compared with its replicas, and how far that has got.
pub(crate) const VERIFIES: Record<VerifySchedule> = Record::new(
    "/var/lib/xen-migrate/verifies.json",
    Rules {
        lock: Some("verifies"),
        if_full: IfFull::SpareFile,
        ..Rules::CACHE
    },
);

/// Which other host has last used each resource. An entry keeps `disk` from giving up its data.
pub(crate) const LAST_PRIMARIES: Record<LastPrimaries> = Record::new(
    "/var/lib/xen-migrate/last-primaries.json",
    Rules {
        lock: None,
        if_full: IfFull::SpareFile,
        audit: Some(OwnFile::LastPrimaries),
        damage: Damage::Forbids,
    },
);

/// Which host has last written to each resource. If the replicas may differ, only an entry that
/// names this host permits a start.
pub(crate) const LAST_WRITERS: Record<LastWriters> = Record::new(
    "/var/lib/xen-migrate/last-writers.json",
    Rules {
        lock: None,
        if_full: IfFull::SpareFileOnly,
        audit: None,
        damage: Damage::CountsAsAbsent,
    },
);

/// The replicas that this host lacked when it was found blank, and has not had since. Only an entry
/// lets another host go without this one.
pub(crate) const LOST_REPLICAS: Record<LostReplicas> = Record::new(
    "/var/lib/xen-migrate/lost-replicas.json",
    Rules {
        if_full: IfFull::RemoveOld,
        ..Rules::CACHE
    },
);

/// Only an entry lets `disk` take a dead host's copy for unused. A boot ends all of them, because
/// this host has seen nothing while it was down.
pub(crate) const WATCHED_PEERS: Record<Vec<WatchedPeer>> = Record::new(
    "/run/xen-migrate/watched-peers.json",
    Rules {
        if_full: IfFull::RemoveOld,
        ..Rules::CACHE
    },
);

/// Why this host's last attempt to fence another has failed. Each has a file of its own, because
/// the agents for two hosts can run at once.
pub(crate) fn failed_fence(host: &HostName) -> Record<FailedFence> {
    Record::at(
        format!("/run/xen-migrate/failed-fence-{host}.json"),
        Rules::CACHE,
    )
}
