//! Decides whether a command for a domU acts on this host, or is passed to another.
//!
//! What a command can do here, it does here. That is decided first, by this host alone, so the
//! usual command asks no other host for it.

use super::{CommandIntent, right_host_for};

use crate::core::fleet::Domu;
use crate::core::names::HostName;
use crate::core::status_file::{MigrationState, StateEntry};

/// A command about named domUs, which can be typed on any host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum GuestVerb {
    Start,
    Stop,
    Migrate,
    Reverse,
    Check,
    History,
}

/// What this host has of a domU, apart from its table and its state file.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct LocalTraces {
    pub has_domain: bool,
    /// It has a config, or anything else that `knows_domu` counts.
    pub is_known: bool,
    pub is_off: bool,
}

impl GuestVerb {
    /// Whether the table and the state file settle where the command acts: `Some(true)` for here.
    /// `to` is the target that `migrate` was given.
    pub(crate) fn acts_here_by_files(
        self,
        has_own_entry: bool,
        entry: Option<&StateEntry>,
        to: Option<&HostName>,
    ) -> Option<bool> {
        let Some(entry) = entry else {
            return has_own_entry.then_some(true);
        };
        let has_left = matches!(entry.state, MigrationState::Away | MigrationState::Passed);
        Some(match self {
            _ if entry.is_unfinished() => true,
            GuestVerb::Reverse => entry.state != MigrationState::Visiting,
            // Repeating the `migrate` that has sent it away is a success here. With a target, only
            // the other hosts can tell whether the domU is still there.
            GuestVerb::Migrate if has_left => to.is_none(),
            GuestVerb::Stop if has_left => has_own_entry,
            _ => true,
        })
    }

    /// Whether the command acts here, if the files do not settle that.
    pub(crate) fn acts_here_by(self, traces: LocalTraces) -> bool {
        match self {
            _ if traces.has_domain => true,
            // A standby may start a domU.
            GuestVerb::Start => traces.is_known,
            // Any of its hosts may repeat a `stop`.
            GuestVerb::Stop => traces.is_known && traces.is_off,
            GuestVerb::Migrate | GuestVerb::Reverse | GuestVerb::Check | GuestVerb::History => {
                false
            }
        }
    }

    /// The host on which the command works, if one is known to be up. `None` also for a repeated
    /// `migrate`, whose domU this host has sent to `to`, and which is still there.
    pub(crate) fn right_host<'d>(
        self,
        domu: &'d Domu<'_>,
        to: Option<&HostName>,
    ) -> Option<&'d HostName> {
        let intent = match self {
            GuestVerb::Start => CommandIntent::Start,
            GuestVerb::Stop | GuestVerb::Migrate => CommandIntent::NeedsRunningDomain,
            GuestVerb::Reverse => CommandIntent::Reverse,
            GuestVerb::Check | GuestVerb::History => CommandIntent::NeedsTableEntry,
        };
        let is_repetition = |host: &HostName| {
            [to, domu.here().sent_to()]
                .iter()
                .all(|named| named.is_some_and(|named| named.same_host(host)))
        };
        right_host_for(intent, domu).filter(|host| !is_repetition(host))
    }
}
