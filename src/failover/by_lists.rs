//! What a failover takes from the lists of domUs that the dead hosts had sent to their standbys:
//! warnings where a list and the configs disagree.

use crate::core::fleet::{Domu, Orphans};
use crate::core::words::message::Message;
use crate::core::words::names::{DomuName, HostName, join};
use crate::msg;

/// The warning for domUs that are in no current list, so that it is only a guess that they were
/// running on the `dead` hosts. It names only those in `ready`, which the failover is to start.
pub(super) fn guessed_domus_warning(
    orphans: &Orphans,
    ready: &[DomuName],
    dead: &[HostName],
) -> Option<Message> {
    let mut guessed = ready.to_vec();
    guessed.retain(|domu| orphans.guessed_to_have_run.contains(domu));
    if guessed.is_empty() {
        return None;
    }
    Some(msg!(
        "No current list of {} has these, so they are a guess: {}",
        join(dead, ", "),
        join(guessed, ", ")
    ))
}

/// The warning for a domU whose config lacks disks that it was last using, according to the lists.
/// A failover that names the domU starts it all the same.
pub(super) fn other_disks_warning(domu: &Domu<'_>) -> Option<Message> {
    // `None` stands for the config on this host.
    let reason = domu.skip_reason_for_other_disks(None)?;
    Some(msg!("WARNING: {}: {}", domu.name, reason.describe()))
}
