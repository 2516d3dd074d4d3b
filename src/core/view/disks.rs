//! The disks of a domU on one host, and the DRBD resources below them.

use crate::core::drbd::links::{DrbdLink, hosts_of_section, links};
use crate::core::drbd::policies::SplitBrainPolicies;
use crate::core::drbd::{Options, Peer, Replica, ResourceConfig, Role};
use crate::core::report::advice::Advice;
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, ResourceName, unique};
use crate::core::report::similar::did_you_mean;
use crate::core::storage::{self, DiskView};
use crate::core::view::DomuView;
use crate::msg;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// One DRBD resource of the domU, as the kernel shows it and as drbd.conf defines it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResourceView {
    /// Its state in the kernel.
    pub replica: Replica,
    /// The options in force; `None`: they could not be read.
    pub options: Option<Options>,
    /// The options in force for each connection, by its name, if DRBD 9 has the resource on more
    /// than two hosts.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub connections: BTreeMap<String, Options>,
    /// The `after-sb` policies in force, of each connection that has any.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub policies: Vec<SplitBrainPolicies>,
    /// Its section in drbd.conf.
    pub configured: ResourceConfig,
    /// Why it may differ from the other replicas. Only a domU's own resources have this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owed_verify: Option<OwedVerify>,
    /// `disk grow` has not ended, so another host may owe that comparison.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_growing: bool,
    /// The smallest write that it takes here, in bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sector_size: Option<u32>,
}

/// Why a replica has to be compared with the others. Between hosts it is a command, since 0.10.0
/// tells the two reasons apart by that.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum OwedVerify {
    /// LVM has merged a snapshot into its volume. The timer compares the replicas.
    #[serde(rename = "xen-migrate status --fleet")]
    AfterMerge,
    /// It was attached while it grew. This command compares the replicas.
    #[serde(untagged)]
    AfterGrowing(String),
}

pub(crate) fn verify_is_owed(resource: &ResourceName) -> Message {
    msg!(
        "{} was attached anew while it grew, and its replicas have not been compared since",
        resource
    )
}

pub(crate) fn snapshot_was_merged(resource: &ResourceName) -> Message {
    msg!(
        "a snapshot was merged below DRBD {}, so its replicas may differ. Its domU stays where it is until the timer has compared them, which needs verify-alg in drbd.conf, and DRBD 8.4 or 9.",
        resource
    )
}

/// The other hosts that drbd.conf gives a disk of the resource.
pub(crate) fn hosts_with_disk(configured: &ResourceConfig) -> Vec<HostName> {
    let with_disk = configured.peers.iter().filter(|peer| !peer.diskless);
    with_disk.flat_map(hosts_of_section).collect()
}

impl ResourceView {
    pub(crate) fn name(&self) -> &ResourceName {
        &self.replica.resource
    }

    pub(crate) fn is_primary(&self) -> bool {
        self.replica.role == Role::Primary
    }

    pub fn links(&self) -> Vec<DrbdLink<'_>> {
        links(&self.replica, Some(&self.configured))
    }

    /// The connections to that host. If none is known to lead there, any of them may: the table
    /// can have the host under another name than drbd.conf.
    pub(crate) fn links_towards(&self, host: &HostName) -> Vec<DrbdLink<'_>> {
        let mut links = self.links();
        links.retain(|link| link.peer.is_some());
        if links.iter().any(|link| link.leads_to(host)) {
            links.retain(|link| link.leads_to(host));
        }
        links
    }

    pub(crate) fn is_connected_to(&self, host: &HostName) -> bool {
        let links = self.links_towards(host);
        !links.is_empty() && links.iter().all(DrbdLink::is_connected)
    }

    pub(crate) fn is_standalone_towards(&self, host: &HostName) -> bool {
        self.links_towards(host).iter().any(DrbdLink::is_standalone)
    }

    /// Whether the resource is up, but not connected to that host. The kernel may have no
    /// connection for it at all.
    pub(super) fn is_cut_off_from(&self, host: &HostName) -> bool {
        self.replica.is_up() && !self.is_connected_to(host)
    }

    /// The connection to that host. `None` unless it is certain which connection leads there.
    pub(crate) fn peer_towards(&self, host: &HostName) -> Option<&Peer> {
        // These are the links that are known to lead there, or all links if none is.
        let candidates = self.links_towards(host);
        let [link] = &candidates[..] else {
            return None;
        };
        // DRBD 8 has only one connection, without a name, so that is always the right one.
        let leads_elsewhere = link.has_connection_name() && !link.may_lead_to(host);
        if leads_elsewhere { None } else { link.peer }
    }

    /// How much was written here without that host, in KiB.
    pub(crate) fn kib_written_without(&self, host: &HostName) -> Option<u64> {
        self.replica.kib_written_without(self.peer_towards(host)?)
    }

    /// The connected hosts with a disk, if the resource has three or more disks. Only then can two
    /// connected disks disagree although DRBD does not show it ([`crate::core::replication::mismatch`]).
    pub(crate) fn hosts_to_compare_with(&self) -> Vec<HostName> {
        if !self.configured.has_three_disks() {
            return Vec::new();
        }
        self.links()
            .iter()
            .filter_map(|link| link.connected_host_with_disk().cloned())
            .collect()
    }

    /// Whether every host that drbd.conf names is connected and Secondary, this one included.
    pub(crate) fn is_secondary_everywhere(&self) -> bool {
        self.replica.role == Role::Secondary && self.is_secondary_elsewhere()
    }

    /// Whether every other host that drbd.conf names is connected and Secondary. That counts only
    /// if the kernel shows all peers and volumes of drbd.conf, and nothing that was not understood.
    pub(crate) fn is_secondary_elsewhere(&self) -> bool {
        let replica = &self.replica;
        replica.is_connected()
            && replica.peers.iter().all(|p| p.role == Role::Secondary)
            && self.configured.is_all_in_kernel(replica)
    }

    /// The resource in one line: `r0 Primary/Secondary Connected UpToDate/UpToDate`.
    pub fn describe(&self) -> String {
        self.replica.describe()
    }
}

impl DomuView {
    /// The names of the domU's own resources.
    pub fn resources(&self) -> impl Iterator<Item = &ResourceName> {
        self.replicas.iter().map(ResourceView::name)
    }

    /// The names of the domU's own resources that match.
    pub(crate) fn resources_where(
        &self,
        matches: impl Fn(&ResourceView) -> bool,
    ) -> Vec<ResourceName> {
        let replicas = self.replicas.iter().filter(|resource| matches(resource));
        replicas.map(|resource| resource.name().clone()).collect()
    }

    /// The replica of one of the domU's own resources.
    pub fn replica(&self, resource: &ResourceName) -> Option<&ResourceView> {
        self.replicas.iter().find(|r| r.name() == resource)
    }

    pub(crate) fn shared_replica(&self, resource: &ResourceName) -> Option<&ResourceView> {
        let mut shared = self.shared_replicas.iter();
        shared.find(|view| view.name() == resource)
    }

    /// The domU's own replica of this resource, or else a shared one.
    pub(crate) fn any_replica(&self, resource: &ResourceName) -> Option<&ResourceView> {
        self.replica(resource).or(self.shared_replica(resource))
    }

    /// The domU's own replicas, and the shared ones.
    pub(crate) fn all_replicas(&self) -> impl Iterator<Item = &ResourceView> + Clone {
        self.replicas.iter().chain(&self.shared_replicas)
    }

    /// The names of the shared resources below the domU's disks.
    pub(crate) fn shared_resources(&self) -> Vec<&ResourceName> {
        storage::shared_resources_of(&self.disks)
    }

    /// Whether the domU is on a shared resource, or may be, and writes to no resource of its own.
    pub(crate) fn is_shared_only(&self) -> bool {
        storage::is_shared_only(self.disks.iter().as_slice())
    }

    /// Why a running domU cannot leave this host although it is on DRBD: its disks lie on top of
    /// DRBD in such a way that only one host at a time can use them. xen-drbd does not manage such
    /// a domU. `None` for any other domU.
    pub(crate) fn why_tied_to_this_host(&self) -> Option<Message> {
        let disks = self.disks.iter().as_slice();
        let runs_on_drbd =
            self.running_domain().is_some() && disks.iter().any(DiskView::is_on_drbd);
        if !runs_on_drbd {
            return None;
        }
        storage::why_unmanaged(disks)
    }

    /// The other hosts that have a replica of each of the disks, by drbd.conf.
    pub(crate) fn hosts_with_all_disks(&self) -> Vec<HostName> {
        let mut hosts_per_disk = self
            .all_replicas()
            .map(|it| hosts_with_disk(&it.configured));
        let mut hosts = hosts_per_disk.next().unwrap_or_default();
        for others in hosts_per_disk {
            hosts.retain(|host| others.contains(host));
        }
        hosts
    }

    pub(crate) fn has_all_disks_on(&self, host: &HostName) -> bool {
        self.hosts_with_all_disks().contains(host)
    }

    /// Whether one of its resources has a disk on three or more hosts.
    pub(crate) fn has_three_or_more_replicas(&self) -> bool {
        self.all_replicas()
            .any(|resource| resource.configured.has_three_disks())
    }

    /// The connected hosts whose disks may disagree with those here although DRBD does not show it.
    pub(crate) fn hosts_to_compare_with(&self) -> Vec<HostName> {
        let replicas = self.all_replicas();
        unique(replicas.flat_map(ResourceView::hosts_to_compare_with))
    }

    /// The advice "Did you mean …?", if `name` is no host of the disks in drbd.conf but is similar
    /// to one.
    pub(crate) fn suggest_similar_disk_host(&self, name: &HostName) -> Option<Advice> {
        let configs = || self.all_replicas().map(|resource| &resource.configured);
        let hosts: Vec<&String> = configs().flat_map(ResourceConfig::hosts).collect();
        if configs().any(|config| config.has_host(name)) {
            return None;
        }
        did_you_mean(name.as_str(), &hosts)
    }
}
