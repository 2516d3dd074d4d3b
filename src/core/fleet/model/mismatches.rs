//! Compares what the hosts show of each disk of a domU. [`mismatch`] has the rules.

use super::DiskOnHost;
use super::Domu;
use crate::core::replication::mismatch;
use crate::core::replication::mismatch::{HostReplica, ReplicaMismatch};
use crate::core::report::advice::Note;
use crate::core::report::names::{HostName, unique};

impl<'a> Domu<'a> {
    /// The disagreements between the replicas of the hosts that have answered.
    pub(crate) fn mismatches(&self) -> Vec<ReplicaMismatch<'a>> {
        let resources = self.replicas_by_resource().into_iter();
        resources
            .flat_map(|it| mismatch::find_mismatches(&it))
            .collect()
    }

    /// Why the domU must not start on `host`, if another replica may have writes that its own lacks.
    pub(crate) fn objection_by_missed_writes(&self, host: &HostName) -> Option<Note> {
        let mut mismatches = self.mismatches().into_iter();
        if let Some(found) = mismatches.find(|it| it.has_missed_writes_on(host)) {
            return Some(found.note(&self.name));
        }
        let fleet = self.fleet?;
        let is_unseen = |host: &HostName| !fleet.has_answered(host);
        let mut disks = self.on(host)?.disks.iter();
        disks
            .find_map(|it| mismatch::objection_to_unseen_end(it.replica, it.configured?, is_unseen))
    }

    /// For each resource, its replicas on the hosts that have answered.
    pub(in crate::core::fleet) fn replicas_by_resource(&self) -> Vec<Vec<HostReplica<'a>>> {
        let mut found = Vec::new();
        for name in unique(self.disks().map(DiskOnHost::name)) {
            let mut replicas = Vec::new();
            for on_host in &self.hosts {
                if let Some(disk) = on_host.disk(name)
                    && let Some(configured) = disk.configured
                {
                    replicas.push(HostReplica {
                        host: on_host.host,
                        replica: disk.replica,
                        configured,
                    });
                }
            }
            found.push(replicas);
        }
        found
    }
}
