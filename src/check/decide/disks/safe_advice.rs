//! Keeps the advice of `check` from destroying data.
//!
//! `drbdadm adjust` and `drbdadm up` also connect a resource that is disconnected. If DRBD then
//! finds a split brain, an `after-sb` policy or the quorum can make it overwrite one side unasked.
//! [`connect::may_adjust`] refuses if that could happen.

use crate::check::decide::CheckedHost;
use crate::core::replication::connect::{self, ConnectRefusal};
use crate::core::report::advice::Advice;
use crate::core::report::message::Message;
use crate::msg;

/// The advice to change drbd.conf on both hosts, and to apply the change. `instruction` is the
/// beginning of a sentence that goes on with "in drbd.conf".
pub(super) fn change_drbd_conf(dom0: &CheckedHost<'_>, instruction: Message) -> Advice {
    let advice = Advice::Do(msg!(
        "{} in drbd.conf on both hosts, then run: {}",
        instruction,
        "drbdadm adjust all"
    ));
    if_safe_to_connect(dom0, advice)
}

/// Returns `advice` if it is safe to connect. Otherwise it returns what has to be done first, or
/// `advice` with the condition that the endangered changes are not needed.
pub(super) fn if_safe_to_connect(dom0: &CheckedHost<'_>, advice: Advice) -> Advice {
    match may_connect_all(dom0) {
        Ok(()) => advice,
        Err(refusal) => refusal.advice_instead_of(advice),
    }
}

/// Refuses if connecting could overwrite changes on any resource of the checked domUs, whether or
/// not the advice names that resource.
pub(super) fn may_connect_all(dom0: &CheckedHost<'_>) -> Result<(), ConnectRefusal> {
    for resource in dom0.all_resources() {
        if resource.replica.is_connected() {
            continue;
        }
        // The command may also be run on the other host, whose state is not known here. That host
        // may be StandAlone while this one only waits for it. So every connection in drbd.conf is
        // checked, as for a resource that is down (`None`).
        connect::may_adjust(&resource.configured, None)?;
        // The connections that the command would make here, with the present state of the replica.
        connect::may_adjust(&resource.configured, Some(&resource.replica))?;
    }
    Ok(())
}
