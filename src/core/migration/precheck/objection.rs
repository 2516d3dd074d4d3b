//! A failed check, and the objections and advice that several callers have in common.

use crate::core::config::migrate_tab;
use crate::core::report::advice::Advice;
use crate::core::report::check::Check;
use crate::core::report::command::OwnCommand;
use crate::core::report::message::{Message, ToMessage};
use crate::core::report::names::{DomuName, HostName};
use crate::core::view::{ConfigView, DomuView};
use crate::msg;

/// A failed check.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Objection {
    pub check: Check,
    pub what: Message,
    pub advice: Advice,
    /// The target could not be inspected.
    pub unreachable: bool,
    /// A cold move to the same host would pass all checks. `mark_if_cold_works` sets this
    /// afterwards, for the callers that advise `--cold`.
    pub can_move_cold: bool,
    /// The domU would run on the target, but its clients could not reach it. The planner of a
    /// batch counts that as a drawback of the target.
    pub is_lost_uplink: bool,
    /// The migration would fail, so `--ignore` does not apply.
    pub(super) is_unignorable: bool,
}

impl Objection {
    pub fn new(check: Check, what: impl ToMessage, advice: Advice) -> Objection {
        Objection {
            check,
            what: what.to_message(),
            advice,
            unreachable: false,
            can_move_cold: false,
            is_lost_uplink: false,
            is_unignorable: false,
        }
    }

    /// The objection that the target could not be inspected.
    pub fn unreachable(what: impl ToMessage, advice: Advice) -> Objection {
        Objection {
            unreachable: true,
            ..Objection::new(Check::Host, what, advice)
        }
    }

    /// Marks the objection as one that `--ignore` does not apply to.
    pub(super) fn unignorable(self) -> Objection {
        Objection {
            is_unignorable: true,
            ..self
        }
    }

    /// Whether `--ignore` could get past it.
    pub(super) fn can_be_ignored(&self) -> bool {
        Check::IGNORABLE.contains(&self.check) && !self.is_unignorable
    }

    /// Whether `--ignore` ignores it.
    pub(crate) fn is_ignored(&self, ignored: &[Check]) -> bool {
        ignored.contains(&self.check) && self.can_be_ignored()
    }
}

/// The objection that the target `to` is the source itself.
pub(crate) fn target_is_this_host(to: &HostName) -> Objection {
    Objection::new(
        Check::Host,
        msg!("{} is this host", to),
        Advice::Do(msg!("Name another host in {}.", migrate_tab::PATH)),
    )
}

/// The objection that this host has no migration key with which to ask `host`.
pub(crate) fn no_key_objection(host: &HostName, has_narrow_keys: bool) -> Objection {
    let setup = OwnCommand::for_missing_key(host.as_str(), has_narrow_keys).as_fix();
    Objection::unreachable(msg!("there is no migration key for {}", host), setup)
}

/// The objection that the target `to` lacks the config that the source has.
pub(crate) fn no_config_objection(
    here: &DomuView,
    source_config: &ConfigView,
    to: &HostName,
) -> Objection {
    Objection::new(
        Check::Config,
        msg!("{} has no config file for {}", to, here.domu),
        Advice::Do(msg!("Copy {} to {}.", source_config.path, to)),
    )
}

/// The advice for a migration that does not arrive. After a cut link the receiver may wait for
/// ever, until `recover` ends it.
pub(crate) fn recover_if_it_does_not_arrive(domu: &DomuName) -> Advice {
    Advice::recover(domu).when(msg!("it does not arrive"))
}

pub(super) fn try_later() -> Advice {
    Advice::Do(msg!("Try again later."))
}

pub(super) fn fix_that_and_retry() -> Advice {
    Advice::Do(msg!("Fix that, then try again."))
}
