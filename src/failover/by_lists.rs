//! What a failover takes from the lists of domUs that the dead hosts had sent to their standbys:
//! the start order, and warnings where a list and the configs disagree.

use crate::core::fleet::{Domu, Fleet, Orphans};
use crate::core::standby::selection::start_order;
use crate::core::words::message::Message;
use crate::core::words::names::{DomuName, HostName, join};
use crate::msg;
use std::collections::HashMap;

/// Sorts domUs into the order in which their home starts them at boot. Where no list tells that,
/// the name of the domU's config file on this host decides.
pub(super) fn sort_as_at_boot(domus: &mut [DomuName], fleet: &Fleet) {
    let mut file_names = HashMap::new();
    for config in &fleet.here.configs {
        let file_name = config.path.rsplit('/').next().unwrap_or_default();
        file_names.insert(&config.domu, file_name);
    }
    domus.sort_by_key(|domu| {
        let file_name = file_names.get(domu).copied().unwrap_or_default();
        start_order(&fleet.here.received_lists, domu, file_name)
    });
}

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
