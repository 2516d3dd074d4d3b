//! Decides whether an objection to a migration may go away without a person's help, as a resync or
//! a reboot of the guest does. A host that is evacuated delays its shutdown only for those.

use crate::core::fleet::model::is_resyncing;
use crate::core::migration::precheck::Objection;
use crate::core::report::check::Check;
use crate::core::report::xen::ShutdownReason;
use crate::core::view::{DomainNameKind, DomuView};

/// Whether this objection to a migration from `source` to `target` may go away by itself.
pub(crate) fn is_temporary(objection: &Objection, source: &DomuView, target: &DomuView) -> bool {
    // Never wait for a target that shuts down or is in maintenance. The view is asked
    // instead of the objection, because the checks report a lock or an interrupted migration first.
    if target.shutting_down || target.maintenance.is_some() {
        return false;
    }
    match objection.check {
        // Another command works on the domU, and will end.
        Check::Busy => true,
        Check::Drbd | Check::DualPrimary => drbd_recovers(source, target),
        // The checks report an interrupted migration alone, so it may hide an objection of DRBD.
        Check::Interrupted => drbd_recovers(source, target),
        // The domU does not run, but will after its reboot.
        Check::Domu => is_rebooting(source),
        // The other checks are about how the hosts and the domU are set up, or what the target has
        // room for. Waiting is not expected to change that.
        _ => false,
    }
}

/// Whether DRBD is trying to connect, or resyncs. A resource that is StandAlone stays so.
fn drbd_recovers(source: &DomuView, target: &DomuView) -> bool {
    let mut recovers = false;
    for resource in source.replicas.iter().chain(&target.replicas) {
        let replica = &resource.replica;
        if replica.is_standalone() {
            return false;
        }
        recovers |= replica.is_up() && (!replica.is_connected() || is_resyncing(replica));
    }
    recovers
}

/// Whether the guest has shut down for a reboot, and the `xl` process that will restart it is still
/// there.
fn is_rebooting(source: &DomuView) -> bool {
    source
        .domain_named(DomainNameKind::Plain)
        .is_some_and(|guest| {
            guest.domain.state.shutdown == Some(ShutdownReason::Reboot)
                && !guest.has_lost_xl_monitor
        })
}
