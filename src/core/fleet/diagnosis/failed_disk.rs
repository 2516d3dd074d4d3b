//! The problem of a host whose own disk has failed, while the domU on it is another host's, or
//! there is none.

use crate::core::drbd::{Replica, ResourceConfig};
use crate::core::fleet::model::DiskOnHost;
use crate::core::inventory::{HostProblem, ProblemKind};
use crate::core::report::advice::Advice;
use crate::msg;

/// The problem if the replica has lost its disk. `configured` is its resource in drbd.conf.
pub(crate) fn failed_disk_problem(
    replica: &Replica,
    configured: &ResourceConfig,
) -> Option<HostProblem> {
    let disk = DiskOnHost::new(replica, Some(configured));
    if !replica.is_up() || !disk.has_failed() {
        return None;
    }
    // Without a good peer, the failed disk may have the only copy of some writes. With several
    // peers, a new one could join two sides of a split that is not seen from here.
    let is_safe = matches!(&disk.links[..], [peer] if peer.is_connected() && peer.is_up_to_date());
    let advice = (is_safe || replica.has_late_disk).then(|| Advice::attach_disk(disk.name()));
    let what = if replica.has_late_disk {
        replica.describe_late_disk()
    } else {
        msg!("its disk of DRBD {} has failed", disk.name())
    };
    let kind = if is_safe && !replica.has_late_disk {
        ProblemKind::FailedDisk
    } else {
        ProblemKind::DetachedDisk
    };
    Some(HostProblem {
        resource: Some(disk.name().clone()),
        ..HostProblem::new(kind, what, advice)
    })
}
