//! The hosts from which `disk move` has taken a replica. One that was dead still has its old copy,
//! and DRBD cannot tell it so, because the others never connect to it again.

use crate::core::names::{HostName, ResourceName};
use serde::{Deserialize, Serialize};

/// Each host of the resource has these, and passes them on to a new one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerReplica {
    pub resource: ResourceName,
    pub host: HostName,
    /// Counts the moves of the resource, so that the records of an old copy do not outweigh newer ones.
    pub move_number: u32,
    /// The host may still have the resource in DRBD.
    pub has_old_copy: bool,
    /// This host was its peer, and has yet to tell it that the copy is old.
    pub needs_outdating: bool,
}

impl FormerReplica {
    pub(crate) fn is_old_copy(&self, resource: &ResourceName, host: &HostName) -> bool {
        self.has_old_copy && self.resource == *resource && self.host.same_host(host)
    }
}

pub(crate) fn last_move_number(records: &[FormerReplica], resource: &ResourceName) -> u32 {
    let own = records.iter().filter(|it| it.resource == *resource);
    own.map(|it| it.move_number).max().unwrap_or(0)
}

/// Whether the `others` tell of a move away from the host that its `own` records lack.
pub(crate) fn was_replaced(
    resource: &ResourceName,
    host: &HostName,
    own: &[FormerReplica],
    others: &[FormerReplica],
) -> bool {
    others.iter().any(|it| {
        it.is_old_copy(resource, host) && it.move_number > last_move_number(own, resource)
    })
}
