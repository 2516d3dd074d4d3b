//! Decides which host goes on if several start a domU on a shared resource together.
//!
//! A host asks the others while it holds the domU's lock, and keeps the lock until the domain
//! exists. So of two hosts that start the domU together, at least one finds the other's lock or its
//! domain. A host that may be starting the domU too is a **rival**.
//!
//! Each may find the other's lock. If both gave up then, nobody would start the domU. So one of
//! them keeps its lock and asks again, until its rivals have given up.

use crate::core::placement::HostRecords;
use crate::core::start::StartCause;
use crate::core::stored::state_file::StateEntry;
use crate::core::view::DomuView;

/// Whether the host `there` may be starting the domU. `entry` is the domU's state entry here.
///
/// Normally the domU's lock shows that. At the other end of a cold move it shows nothing, because
/// the command holds it all the time. The starts at the two ends of such a move take a second lock,
/// the receive lock, so that one counts.
pub(super) fn may_be_starting_domu(
    there: &DomuView,
    cause: StartCause,
    entry: Option<&StateEntry>,
) -> bool {
    // A host counts as the other end if the entry here names it, or if its own entry has a
    // migration of the domU in flight.
    let is_in_entry = entry.is_some_and(|entry| entry.host == there.host);
    let is_other_end = is_in_entry || there.has_migration_in_flight();
    if cause.is_cold_move() && is_other_end {
        there.receive_lock_holder.is_some()
    } else {
        there.lock_holder().is_some()
    }
}

/// Whether the first answers already forbid the start, so that the hosts need not be asked a second
/// time (see [`super::answers`]).
pub(crate) fn first_answers_forbid_start(
    here: &DomuView,
    others: &[DomuView],
    cause: StartCause,
) -> bool {
    let mut others = others.iter();
    others.any(|there| {
        !there.domains.is_empty() || may_be_starting_domu(there, cause, here.state_entry.as_ref())
    })
}

/// Whether this host is the one that keeps its lock and asks again. That is the host on which the
/// domU belongs, else the first by name. In a cold move it is the source.
pub(crate) fn should_wait_for_rivals(
    here: &DomuView,
    others: &[DomuView],
    cause: StartCause,
) -> bool {
    // The lowest rank wins, and `false` sorts before `true`.
    let rank = |view: &DomuView| {
        let belongs = view.is_visiting() || HostRecords::of(view).has_own_entry();
        (!belongs, view.host.clone())
    };
    let mut rivals = others
        .iter()
        .filter(|there| may_be_starting_domu(there, cause, here.state_entry.as_ref()))
        .peekable();
    // Waiting is of no use without a rival, or once another host has created the domU.
    if rivals.peek().is_none() || others.iter().any(|there| !there.domains.is_empty()) {
        return false;
    }
    match cause {
        StartCause::ColdRollback => true,
        StartCause::ColdArrival => false,
        _ => rivals.all(|there| rank(here) < rank(there)),
    }
}
