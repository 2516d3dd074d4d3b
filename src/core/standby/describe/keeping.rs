//! Decides whether this host *keeps* a domU: whether it is responsible for it, as its home or after
//! a takeover, so that its list has a full record of it.
//!
//! A takeover, the state file or a domain here settle that. Otherwise the table and the config have
//! to tell. They prove less, because a standby can have the same files as the home.

use super::{FileLookup, InOtherLists, ListFacts, Presence};
use crate::core::placement::Whereabouts;
use crate::core::stored::domu_list::ListedDomu;

/// Whether this host keeps the domU. `record` is what the list would have if so, and `was_kept` is
/// whether the previous list had a full record.
pub(super) fn is_kept_here(was_kept: bool, record: &ListedDomu, facts: &ListFacts) -> bool {
    // A file that cannot be read counts, because it must not remove the domU from the list.
    let has_config = facts.config != FileLookup::Missing;
    if facts.placement.is_taken_over() && has_config {
        return true;
    }
    match facts.placement.whereabouts {
        // The state file says that the home is another host.
        Whereabouts::Visitor | Whereabouts::PassingThrough => false,
        // The state file says that the home is this host.
        Whereabouts::Away => true,
        // The state file does not have the domU.
        Whereabouts::Unmoved => {
            let runs_here = matches!(facts.presence, Presence::DomainHere(_));
            runs_here || (has_config && is_kept_by_files(was_kept, record, facts))
        }
    }
}

/// Whether the files show that this host keeps a domU that does not run here.
fn is_kept_by_files(was_kept: bool, record: &ListedDomu, facts: &ListFacts) -> bool {
    let has_entry = record.entry.is_some();
    // Removing a domU makes the standbys drop it, so one sign of a home is enough to go on keeping
    // it. To begin keeping it takes more.
    if was_kept {
        return has_entry || has_config_of_home(facts);
    }
    // Another host runs the domU. Even an entry does not make this one its home then, because the
    // table of a standby can have one to forward a visitor.
    if facts.presence == Presence::UsedElsewhere {
        return false;
    }
    if has_entry {
        return has_config_of_home(facts);
    }
    // Without an entry, it belongs here only if this host boots it and no other one lists it.
    record.starts_at_boot && facts.other_lists == InOtherLists::Unlisted
}

/// Whether the config is a sign of a home: it is not a copy that a peer has sent, and no other host
/// says that it is the home.
fn has_config_of_home(facts: &ListFacts) -> bool {
    let may_be_operators_file = match &facts.config {
        FileLookup::Found(config) => !config.is_copy,
        FileLookup::Unreadable => true,
        FileLookup::Missing => false,
    };
    may_be_operators_file && facts.other_lists != InOtherLists::AtOtherHome
}
