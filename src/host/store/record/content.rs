//! What a host must remember across a reboot.

use crate::core::inventory::notifier::Notifier;
use crate::core::replication::routine_verify::VerifySchedule;
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::storage::lvm_archive::SeenMerges;
use crate::core::stored::absence::RewrittenUuids;
use crate::core::stored::dead_host::DeadHost;
use crate::core::stored::domu_record::{DomuRecord, StopMark};
use crate::core::stored::former_replica::FormerReplica;
use crate::core::stored::guest_snapshot::GuestSnapshot;
use crate::core::stored::last_primary::{LastPrimaries, LastWriters};
use crate::core::stored::lost_replicas::LostReplicas;
use crate::core::stored::remembered_fleet::RememberedFleet;
use crate::core::stored::stale_generations::StaleGenerations;
use crate::core::stored::state_file::Moment;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// A new fact needs only a field here, with a default that stands for "never stored".
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct HostRecord {
    // Guests.
    /// A stop mark lasts until `forget`, and a takeover until the domU runs elsewhere.
    pub domus: BTreeMap<DomuName, DomuRecord>,

    // Replicas.
    /// The generations with old data, until all replicas have newer data or the old is accepted.
    pub left_behind: StaleGenerations,
    /// Which other host has last used each resource. An entry keeps `disk` from giving up its data.
    pub last_primaries: LastPrimaries,
    /// If the replicas may differ, only an entry that names this host permits a start.
    pub last_writers: LastWriters,
    /// When the timer has last seen each replica here UpToDate beside another.
    pub last_replicated: BTreeMap<ResourceName, Moment>,
    /// The resources of starts without DRBD's link, until the timer sees them connected. They keep
    /// two equal replicas from outdating each other.
    pub bids: BTreeSet<ResourceName>,
    /// The peers whose empty disk DRBD has filled from here while no host was Primary. Such a disk
    /// may have replaced one with newer data, which only that host's record tells. So an entry lasts
    /// until that host's list arrives, or a host is Primary.
    pub filled_peers: BTreeSet<(ResourceName, HostName)>,
    /// The hosts from which `disk move` has taken a replica. drbd.conf no longer names them, but they
    /// still have its volumes. An entry about this host keeps it from starting a guest on its old copy.
    pub former_replicas: Vec<FormerReplica>,
    /// The replicas that this host lacked when it was found blank, and has not had since. Only an
    /// entry lets another host go without this one.
    pub lost_replicas: LostReplicas,
    pub rewritten_uuids: Vec<RewrittenUuids>,
    pub verifies: VerifySchedule,
    pub merges: SeenMerges,

    // Other hosts.
    /// An entry lasts until its host shows a sign of life, or `--not-dead`.
    pub dead_hosts: Vec<DeadHost>,
    /// A host stays in it until no other refers to that host.
    pub fleet: RememberedFleet,
    pub notifier: Option<LastNotify>,

    // Work on disks. Only the verb `disk` knows all keys of its jobs and steps.
    pub disk_jobs: BTreeMap<String, Value>,
    /// The id of the job that fills each new volume, and its last step that was done.
    pub disk_fills: BTreeMap<ResourceName, Value>,
    /// The ids of the jobs that must not be resumed from a host that has missed their end.
    pub cancelled_disk_jobs: Vec<u32>,
    /// An entry is there before the volumes of its snapshot, and until they are deleted.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub snapshots: Vec<GuestSnapshot>,
}

/// What `status --fleet --notify` has done, for the other hosts to read.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct LastNotify {
    pub last_run: Moment,
    #[serde(flatten)]
    pub notifier: Notifier,
}

impl HostRecord {
    /// Takes a stop or a start, unless a later one is known.
    pub(crate) fn add_mark(&mut self, domu: &DomuName, mark: &StopMark) {
        let stored = self.domus.entry(domu.clone()).or_default();
        if mark.replaces(stored.mark.as_ref()) {
            stored.mark = Some(mark.clone());
            if mark.off {
                stored.is_started_as_standby = false;
            }
        }
    }

    /// The record without what changes all the time, and what DRBD or the peers tell again. Losing
    /// that permits nothing.
    fn safeguards(&self) -> HostRecord {
        HostRecord {
            last_primaries: Default::default(),
            last_replicated: Default::default(),
            verifies: Default::default(),
            merges: Default::default(),
            fleet: Default::default(),
            notifier: None,
            snapshots: Vec::new(),
            ..self.clone()
        }
    }

    pub(super) fn has_safeguards_of(&self, other: &HostRecord) -> bool {
        self.safeguards() == other.safeguards()
    }
}
