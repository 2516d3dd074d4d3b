//! Maintenance of this host: until it ends, no domU migrates here and `xen-drbd-auto` starts none.
//!
//! The file survives a reboot, and expires at the time in it.

use crate::cli::common::LONGEST_REASON;
use crate::core::report::advice::Note;
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::stored::state_file::Moment;
use crate::host::store::audit::{FileAudit, at_line};
use crate::host::store::shutdown_mark;
use crate::msg;
use crate::system::{Look, System, shortened};
use std::io;
use std::path::Path;
use std::time::{Duration, SystemTime};

/// The file of the maintenance. It has the end time and the reason, as in
/// `2026-12-21T18:00:00Z new fan`. It is empty or missing if there is no maintenance.
const PATH: &str = "/var/lib/xen-migrate/maintenance";

/// Describes the maintenance, if there is one: `in maintenance until 2026-12-21T18:00:00Z (new
/// fan)`. If the file or the time in it cannot be read, the host counts as in maintenance, without
/// an end.
pub(crate) fn description(system: &dyn Look) -> Option<String> {
    let text = match system.read(Path::new(PATH)) {
        Err(why) if why.kind() == io::ErrorKind::NotFound => return None,
        Err(why) => return Some(format!("in maintenance ({PATH}: {why})")),
        Ok(text) => String::from_utf8_lossy(&text).trim().to_string(),
    };
    let (until, reason) = text.split_once(' ').unwrap_or((&text, ""));
    // Older versions stored a reason of any length.
    let reason = shortened(reason, LONGEST_REASON);
    let is_over = parse_end_time(&text).is_some_and(|until| until <= system.now());
    (!text.is_empty() && !is_over).then(|| format!("in maintenance until {until} ({reason})"))
}

/// Whether the maintenance is known to last longer than this time from now. This only serves a
/// warning, so it is false if the end cannot be read.
pub(crate) fn lasts_longer_than(system: &dyn System, time: Duration) -> bool {
    let text = system.read_text_or_empty(PATH);
    parse_end_time(&text).is_some_and(|until| until > system.now() + time)
}

/// The end of the maintenance, which is the first word of the file's text.
fn parse_end_time(text: &str) -> Option<SystemTime> {
    humantime::parse_rfc3339(text.split_whitespace().next()?).ok()
}

pub(crate) fn begin(system: &dyn System, until: Moment, reason: &str) -> io::Result<()> {
    system.replace(Path::new(PATH), format!("{until} {reason}\n").as_bytes())
}

/// Ends the maintenance. Removing the file also works on a full disk.
pub(crate) fn end(system: &dyn System) -> io::Result<()> {
    system.remove(Path::new(PATH))
}

/// Why no domU may migrate here, and `xen-drbd-auto` starts none: this host shuts down or is in
/// maintenance. `None` if it takes domUs.
pub(crate) fn why_host_refuses_domus(system: &dyn Look) -> Option<Message> {
    let down = shutdown_mark::why_shutting_down(system).map(|who| shutdown_mark::refusal(&who));
    down.or_else(|| description(system).map(|state| msg!("the host is {}", state)))
}

/// Reports the file as damaged if it has text that does not begin with a time.
pub(super) fn audit(audit: &mut FileAudit<'_>) {
    let end = OwnCommand::EndMaintenance.as_fix_if(msg!("it is over"));
    let loss = Note::new(msg!("this host stays in maintenance"), [end]);
    audit.check_file(loss, PATH, |bytes| {
        let text = String::from_utf8_lossy(bytes);
        let is_valid = text.trim().is_empty() || parse_end_time(&text).is_some();
        (!is_valid).then(|| at_line(1))
    });
}
