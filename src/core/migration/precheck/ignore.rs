//! Which checks `--ignore` names, and which it would have to name for a migration to begin.

use super::{Check, Objection};
use crate::core::message::Message;
use crate::core::names::{join, unique};
use crate::core::snapshot::DomuSnapshot;
use crate::msg;

/// The checks that `--ignore` names, on the command line or in the domU's entry on either host.
pub(crate) fn ignored_checks(
    here: &DomuSnapshot,
    there: Option<&DomuSnapshot>,
    ignored_by_option: &[Check],
) -> Vec<Check> {
    let in_entries = [Some(here), there]
        .into_iter()
        .flatten()
        .flat_map(|snapshot| &snapshot.ignored_checks)
        .filter_map(|word| word.parse().ok());
    unique(ignored_by_option.iter().copied().chain(in_entries))
}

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
