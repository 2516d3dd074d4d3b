//! Decides whether a domU is *in order*, so that `recover` has no migration to settle.
//!
//! `here` is this host's view of the domU, and `there` that of the other host of the recovery.

use crate::core::stored::state_file::MigrationState;
use crate::core::view::{DomainNameKind, DomainView, DomuView};

/// Whether the domU is where the state file here says, and nothing is left of a migration.
/// Without a view of the peer, only this host is judged.
pub(super) fn is_in_order(here: &DomuView, there: Option<&DomuView>) -> bool {
    is_state_entry_settled(here, there)
        && here.domains.iter().all(has_own_name)
        && there.is_none_or(|there| is_peer_clean(here, there))
}

/// Whether the state entry here, if there is one, leaves nothing to do and says where the domU is.
fn is_state_entry_settled(here: &DomuView, there: Option<&DomuView>) -> bool {
    let Some(entry) = &here.state_entry else {
        return true;
    };
    if !entry.resources_to_restore.is_empty() {
        return false;
    }
    match entry.state {
        MigrationState::Away | MigrationState::Passed => {
            here.domains.is_empty() && there.is_none_or(|there| there.running_domain().is_some())
        }
        MigrationState::Visiting => here.running_domain().is_some(),
        // The migration is in flight.
        MigrationState::Leaving | MigrationState::Returning | MigrationState::Arriving => false,
        // A cleanup is pending.
        MigrationState::Cleanup => false,
    }
}

/// Whether the peer has nothing left of a migration with this host.
fn is_peer_clean(here: &DomuView, there: &DomuView) -> bool {
    // With a domain on each host, one of them may be paused. Unpausing it would make the domU run
    // twice.
    let is_on_both =
        here.domains.iter().any(has_own_name) && there.domains.iter().any(has_own_name);
    // A renamed domain there is left over if the domU runs here. If it does not, that domain may
    // belong to a migration between the peer and another host.
    let has_leftover_there =
        here.running_domain().is_some() && !there.domains.iter().all(has_own_name);
    let state_there = there.state_with(&here.host);
    let is_migrating_with_us = state_there.is_some_and(MigrationState::is_in_flight);
    !is_on_both && !has_leftover_there && !is_migrating_with_us
}

/// Whether the domain has the domU's own name, and not one that a migration gives.
fn has_own_name(domain: &DomainView) -> bool {
    domain.name_kind == DomainNameKind::Plain
}
