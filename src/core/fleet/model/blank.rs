//! Whether a host is *blank*: it lacks the records or the replicas that the others remember it with,
//! because it is a new machine or was installed anew.
//!
//! Lost records show in a comparison of the lists (`lost_entries.rs`). That only raises alarms.
//!
//! A lost replica lets starts go without the host, so what a host fails to show is no evidence of
//! it: its `/var` may not be mounted, or its volumes be late. A person's `setup ALL` or `init` must
//! have found the host new ([`Fleet::replicas_of_predecessor`]) and the host have saved that,
//! with the generations on any volumes that it has kept.

use super::{Domu, Fleet};
use crate::core::inventory::Inventory;
use crate::core::report::names::{DomuName, HostName, ResourceName, unique};
use std::collections::BTreeSet;

/// What a blank host lacks.
pub(crate) struct Blank<'a> {
    /// Its domUs of which it has lost the entry or the start at boot.
    pub domus: BTreeSet<&'a DomuName>,
    pub replicas: Vec<&'a ResourceName>,
}

impl Fleet {
    /// What the host lacks, if it is blank.
    pub(crate) fn blank<'a>(&'a self, host: &'a Inventory) -> Option<Blank<'a>> {
        let mut domus = self.domus_with_lost_entry(host);
        domus.extend(self.domus_with_lost_boot_config(host));
        let mut replicas = Vec::from_iter(&host.lost_replicas.names);
        // A replica may have moved to another host since.
        replicas.retain(|name| self.replicas_expected_on(&host.host).contains(name));
        (!domus.is_empty() || !replicas.is_empty()).then_some(Blank { domus, replicas })
    }

    /// The replicas that the hosts which have a list from `host` expect there.
    fn replicas_expected_on(&self, host: &HostName) -> Vec<&ResourceName> {
        let mut others = self.inventories();
        others.retain(|other| other.received_lists.contains_key(host));
        let configured = others.into_iter().flat_map(|other| &other.configured);
        let with_disk = configured.filter(|it| it.peer_on(host).is_some_and(|peer| !peer.diskless));
        unique(with_disk.map(|it| &it.resource))
    }

    /// The replicas that this host has lost, if it has never sent a list. That alone may be a fault
    /// of `/var`, so it must also lack all entries, or the resource in drbd.conf.
    pub(crate) fn replicas_of_predecessor(&self) -> Vec<ResourceName> {
        let here = &self.here;
        let has_no_entries = here.table_entries.is_empty() && here.state_entries.is_empty();
        let mut names = self.replicas_expected_on(&here.host);
        names.retain(|name| {
            let is_configured = here.resource_config(name).is_some();
            let is_up = here.replica(name).is_some_and(|replica| replica.is_up());
            here.read_errors.is_empty() && !is_up && (has_no_entries || !is_configured)
        });
        names.into_iter().cloned().collect()
    }
}

impl Domu<'_> {
    /// Whether a blank host has forgotten that the domU is its own.
    pub(in crate::core::fleet) fn is_forgotten_by_blank_host(&self) -> bool {
        let hosts = self.inventories().into_iter();
        let mut blank = hosts.filter_map(|host| self.fleet?.blank(host));
        blank.any(|it| it.domus.contains(&self.name))
    }
}
