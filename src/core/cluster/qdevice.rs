//! The qdevice: a third machine whose vote gives one host of a pair the quorum. The other one is
//! reset by its watchdog, so a fence needs no switch.

use crate::core::drbd::{Replica, ResourceConfig, Role};
use crate::core::names::HostName;
use serde::{Deserialize, Serialize};
use std::net::IpAddr;

/// How long Corosync waits for the qdevice's vote. sbd does not start if this exceeds its timeout.
pub(crate) const SYNC_SECONDS: u32 = 15;

/// The action of our resource agent that corosync-qdevice runs as its heuristic.
pub(crate) const HEURISTIC: &str = "should-survive";

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Qdevice {
    pub host: HostName,
    /// Corosync gets this, because the name server may be a domU.
    pub address: IpAddr,
    /// Tells this pair from the others that the machine serves.
    pub pair_id: u32,
}

/// A domain that runs on a member.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Guest {
    pub name: String,
    pub uuid: Option<String>,
}

/// What a machine that is to be the qdevice is known by.
pub(crate) struct MachineIdentity {
    pub names: Vec<HostName>,
    /// Only a Xen domain has one.
    pub uuid: Option<String>,
}

impl MachineIdentity {
    pub(crate) fn is_called(&self, name: &str) -> bool {
        name.parse()
            .is_ok_and(|name| self.names.iter().any(|own| own.same_host(&name)))
    }

    pub(crate) fn is_guest(&self, guest: &Guest) -> bool {
        match (&self.uuid, &guest.uuid) {
            (Some(own), Some(other)) if own.eq_ignore_ascii_case(other) => true,
            _ => self.is_called(&guest.name),
        }
    }
}

/// Whether a host asks for the vote when the pair splits. `wins_ties`: it has the lower id, and so
/// gets the vote if both answer alike.
///
/// A host asks only if all its data is current, and the one that wins ties only if it also uses
/// some. So current data decides first, and then an empty host loses.
pub(crate) fn should_survive(
    replicas: &[Replica],
    resources: &[ResourceConfig],
    wins_ties: bool,
) -> bool {
    let mut is_empty = true;
    for replica in replicas.iter().filter(|replica| replica.is_up()) {
        let configured = resources.iter().find(|it| it.resource == replica.resource);
        if configured.is_some_and(ResourceConfig::has_diskless_volume) {
            continue;
        }
        if !replica.is_up_to_date() {
            return false;
        }
        is_empty &= replica.role != Role::Primary;
    }
    !(wins_ties && is_empty)
}
