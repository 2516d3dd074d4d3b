//! Which other host was using each resource when DRBD last showed its role.
//!
//! DRBD forgets the role of a peer that it has lost. A host's list of domUs can be stale, as when ssh
//! was cut, but DRBD has shown every start. So this outlasts the connection, and a reboot.

use crate::core::drbd::links::{DrbdLink, links};
use crate::core::drbd::{Replica, ResourceConfig, Role};
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::stored::domu_record::StopMark;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

pub type LastPrimaries = BTreeMap<ResourceName, LastPrimary>;

/// Unlike a last Primary, a writer stays until another host is Primary, and may be this host.
/// Releases before 0.8.0 have written no entry for this host.
pub(crate) type LastWriters = BTreeMap<ResourceName, HostName>;

/// The serial of the `stop` of each domU that is off.
pub(crate) type StopSerials = BTreeMap<DomuName, u64>;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastPrimary {
    pub host: HostName,
    /// The stops that were known here when that host was last seen using the resource.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    earlier_stops: StopSerials,
    #[serde(default)]
    contact: Contact,
}

/// What has become of a last Primary.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Contact {
    #[default]
    Connected,
    Lost,
    /// It was lost, and has been Secondary since. Its guest may have died with it, so the record
    /// stays for the alarm, until that host can tell whether the guest should run.
    Back,
}

impl LastPrimary {
    /// Whether DRBD has shown that host as Secondary since. Only an alarm may rest on such a record.
    pub(crate) fn has_let_go(&self) -> bool {
        self.contact == Contact::Back
    }

    /// Whether the resource was in use after this `stop`. The guest may have been slow to shut down,
    /// but a stop and a start between two looks show the same.
    pub(crate) fn is_later_than(&self, domu: &DomuName, stop: &StopMark) -> bool {
        self.earlier_stops.get(domu) == Some(&stop.serial)
    }
}

/// What this host shows now. The functions cost something, and are called only if needed.
pub(crate) struct SeenRoles<'a> {
    pub replicas: &'a [Replica],
    pub configured: &'a [ResourceConfig],
    /// Whether a guest here uses the resource. A promotion alone may be a start that fails.
    pub is_used_here: &'a dyn Fn(&ResourceName) -> bool,
    /// The stops of the domUs on the resource.
    pub stops_on: &'a dyn Fn(&ResourceName) -> StopSerials,
}

/// The records that follow `before`.
pub(crate) fn update(before: &LastPrimaries, seen: &SeenRoles<'_>) -> LastPrimaries {
    let mut after = LastPrimaries::new();
    for configured in seen.configured {
        let name = &configured.resource;
        let record = match seen.replicas.iter().find(|it| it.resource == *name) {
            Some(replica) => record_of(before.get(name), replica, configured, seen),
            None => before.get(name).cloned(),
        };
        after.extend(record.map(|record| (name.clone(), record)));
    }
    after
}

pub(crate) fn update_writers(writers: &mut LastWriters, us: &HostName, seen: &SeenRoles<'_>) {
    for replica in seen.replicas {
        let mut configured = seen.configured.iter();
        let links = links(
            replica,
            configured.find(|it| it.resource == replica.resource),
        );
        let primary = links.iter().find(|link| link.is_primary());
        if replica.role == Role::Primary {
            writers.insert(replica.resource.clone(), us.clone());
        } else if let Some(host) = primary.and_then(DrbdLink::host) {
            writers.insert(replica.resource.clone(), host.clone());
        } else if primary.is_some() {
            // drbd.conf does not tell which host writes, but it is no longer this one.
            writers.retain(|name, host| *name != replica.resource || host != us);
        }
    }
}

fn record_of(
    before: Option<&LastPrimary>,
    replica: &Replica,
    configured: &ResourceConfig,
    seen: &SeenRoles<'_>,
) -> Option<LastPrimary> {
    let links = links(replica, Some(configured));
    let primaries = links.iter().filter(|link| link.is_primary());
    if let Some(host) = primaries.filter_map(DrbdLink::host).next() {
        return Some(LastPrimary {
            host: host.clone(),
            earlier_stops: (seen.stops_on)(&replica.resource),
            contact: Contact::Connected,
        });
    }
    let before = before?;
    let has_let_go = links
        .iter()
        .any(|link| link.leads_only_to(&before.host) && link.is_secondary());
    if replica.role == Role::Primary && (seen.is_used_here)(&replica.resource) {
        return None;
    }
    let contact = match (has_let_go, before.contact) {
        (true, Contact::Connected) => return None,
        (true, _) | (_, Contact::Back) => Contact::Back,
        (false, _) => Contact::Lost,
    };
    Some(LastPrimary {
        contact,
        ..before.clone()
    })
}
