//! The finding of `check` for a wrong setting in a file of `/etc/default`.

use crate::core::report::finding::{Finding, Subject};
use crate::core::report::message::Message;

/// The finding for a wrong setting. `what` describes it, and begins with the name of the file.
///
/// It is only a warning, because a wrong setting does not prevent a migration by hand.
pub(crate) fn wrong_setting(what: Message) -> Finding {
    let check_name = "settings";
    Finding::warning(Subject::File("settings"), check_name, what)
}
