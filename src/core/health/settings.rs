//! The finding of `check` for a wrong setting in a file of `/etc/default`.

use crate::core::diagnostic::Subject;
use crate::core::health::Finding;
use crate::core::message::Message;

/// The finding for a wrong setting. It is a warning, because no migration that a person begins is
/// refused for it. `what` begins with the name of the file.
pub(crate) fn wrong_setting(what: Message) -> Finding {
    Finding::warning(Subject::File("settings"), "settings", what)
}
