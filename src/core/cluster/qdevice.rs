//! The qdevice: a third machine whose vote gives one host of a pair the quorum. The other one is
//! reset by its watchdog, so a fence needs no switch.

use crate::core::cluster::lead::OwnData;
use crate::core::drbd::{Replica, Role};
use crate::core::report::names::HostName;
use serde::{Deserialize, Serialize};
use std::net::IpAddr;

/// How long Corosync waits for the qdevice's vote. sbd does not start if this exceeds its timeout.
pub(crate) const SYNC_SECONDS: u32 = 15;
pub(crate) const SHORT_SYNC_SECONDS: u32 = 7;

/// A copy of the host's certificate, which says that its database is complete.
pub(crate) const CERTIFICATE: &str = "/etc/corosync/qdevice/net/nssdb/cluster.crt";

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
        name.parse().is_ok_and(|name| self.names.contains(&name))
    }

    pub(crate) fn is_guest(&self, guest: &Guest) -> bool {
        match (&self.uuid, &guest.uuid) {
            (Some(own), Some(other)) if own.eq_ignore_ascii_case(other) => true,
            _ => self.is_called(&guest.name),
        }
    }
}

/// Whether a host asks for the vote when the pair splits. If both answer alike, the first host gets
/// it. So that one asks only if nothing speaks against it, and the second if anything speaks for it.
pub(crate) fn should_survive(data: OwnData, replicas: &[Replica], is_first_host: bool) -> bool {
    let mut in_use = replicas
        .iter()
        .filter(|it| it.role == Role::Primary)
        .peekable();
    let runs_domus_on_own_disks = in_use.peek().is_some() && in_use.all(Replica::is_up_to_date);
    if is_first_host {
        data == OwnData::Current && runs_domus_on_own_disks
    } else {
        data == OwnData::Current || runs_domus_on_own_disks
    }
}
