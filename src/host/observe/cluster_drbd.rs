//! Reads DRBD for the cluster's own work, which must go on when drbd.conf cannot be read.

use super::inspect::{DrbdState, read_drbd_conf};
use crate::core::report::names::HostName;
use crate::host::store::last_drbd_conf;
use crate::system::Look;

/// The states come from the kernel. Only the names of minors and peers need drbd.conf. While that
/// cannot be read, `drbdadm` can change nothing, so those of its last readable version still hold.
pub(crate) fn read(system: &dyn Look, us: &HostName) -> DrbdState {
    let mut drbd = read_drbd_conf(system, us);
    if use_last_conf(system, &mut drbd) {
        drbd.read_errors.clear();
    }
    drbd.with_current_replicas(system)
}

/// Returns whether the last readable drbd.conf had to stand in. The error stays, so a stalled domU
/// is seen, and none is started.
pub(super) fn use_last_conf(system: &dyn Look, drbd: &mut DrbdState) -> bool {
    if drbd.major_version.is_some()
        && drbd.conf_read_error().is_some()
        && let Some(conf) = last_drbd_conf::read(system)
    {
        drbd.conf = conf;
        return true;
    }
    false
}
