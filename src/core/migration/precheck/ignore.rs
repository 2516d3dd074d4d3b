//! Which checks `--ignore` names, and which it would have to name for a migration to begin.

use super::Objection;
use crate::core::report::check::Check;
use crate::core::report::message::Message;
use crate::core::report::names::{join, unique};
use crate::msg;

/// The checks that `--ignore` would have to name to get past these objections; `None` if one of
/// them cannot be ignored.
pub(crate) fn checks_to_ignore(objections: &[Objection]) -> Option<Vec<Check>> {
    let can_be_ignored = objections.iter().all(Objection::can_be_ignored);
    can_be_ignored.then(|| unique(objections.iter().map(|o| o.check)))
}

/// The hint with the `--ignore` options that get past these objections; empty if one of them cannot
/// be ignored.
pub(crate) fn ignore_hint(objections: &[Objection]) -> Message {
    let Some(checks) = checks_to_ignore(objections) else {
        return Message::default();
    };
    let options = checks.iter().map(|check| format!("--ignore {check}"));
    let mut text = msg!("\nTo migrate anyway, add: {}", join(options, " "));
    if checks.contains(&Check::Disks) {
        text += msg!(
            "\nThat assumes that both hosts see the same data on these disks, as on a SAN. A duplicate will not do."
        );
    }
    text
}
