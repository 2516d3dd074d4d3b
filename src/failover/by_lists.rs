//! What a failover takes from the lists of domUs that the dead hosts had sent to their standbys:
//! warnings where a list and the configs disagree.

use crate::core::fleet::Orphans;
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
