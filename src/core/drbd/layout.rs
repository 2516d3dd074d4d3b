//! Where drbd.conf puts each resource, on all of its hosts. A [`super::ResourceConfig`] has only the
//! volumes of one host.

use crate::core::drbd::{ConfiguredVolume, NO_DISK};
use crate::core::report::names::{HostName, ResourceName};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::SocketAddr;

/// The drbd.conf of one host.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct ConfLayout {
    /// Also those that are only on other hosts.
    pub resources: Vec<ResourceLayout>,
    /// The options of `common`, whichever section they are in. A secret is only its checksum.
    pub common: BTreeMap<String, String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ResourceLayout {
    pub name: ResourceName,
    /// The file that defines it.
    pub file: String,
    pub sites: Vec<Site>,
    /// Each section names one host, with an address and internal metadata. Otherwise `sites` may be
    /// incomplete.
    pub is_plain: bool,
    /// All that it uses on any host.
    pub minors: Vec<u32>,
    pub ports: Vec<u16>,
    pub has_fixed_size: bool,
    /// The option `quorum`, unless it is off.
    pub quorum: Option<String>,
}

/// A section `on HOST`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Site {
    pub host: HostName,
    pub address: SocketAddr,
    pub volumes: Vec<ConfiguredVolume>,
}

impl ResourceLayout {
    pub(crate) fn site(&self, host: &HostName) -> Option<&Site> {
        self.sites.iter().find(|site| site.host == *host)
    }

    pub(crate) fn has_host(&self, host: &HostName) -> bool {
        self.site(host).is_some()
    }

    pub(crate) fn hosts(&self) -> Vec<HostName> {
        self.sites.iter().map(|site| site.host.clone()).collect()
    }

    pub(crate) fn sites_with_disks(&self) -> impl Iterator<Item = &Site> {
        self.sites.iter().filter(|site| site.has_disks())
    }
}

impl Site {
    pub(crate) fn has_disks(&self) -> bool {
        self.volumes.iter().any(|volume| volume.disk != NO_DISK)
    }
}
