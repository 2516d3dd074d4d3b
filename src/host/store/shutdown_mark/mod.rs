//! The two marks which say that this host may go down. Both are files in `/run`, which a reboot
//! removes. While either is set, other hosts do not count on this one for a disk or a quorum.
//!
//! * The **shutdown mark** is set at the start of `migrate --shutdown`. From then on no domU
//!   migrates here, and `xen-drbd-auto` starts none. `xendomains` and the services after it take
//!   minutes to stop, and sshd still answers: a domU that arrived then would be stopped with this
//!   host. `reverse --evacuated` clears the mark; the systemd units run that at boot and after
//!   rescue mode.
//! * The mark **emptied** says that `migrate ALL` has moved all domUs away, so the operator may be
//!   about to reboot.

mod arrivals;

pub(crate) use arrivals::wait_for_arrivals;

use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::stored::state_file::Moment;
use crate::msg;
use crate::system::{Console, Look, System, To};
use std::io;
use std::path::Path;
use std::time::Duration;

/// The shutdown mark. It contains the time at which the shutdown began. An empty file is a mark
/// that was cleared.
const GOING_DOWN: &str = "/run/xen-migrate/going-down";

/// The mark of an emptied host. It exists from the success of `migrate ALL` until a reboot or a
/// `reverse`, and contains that time.
const EMPTIED: &str = "/run/xen-migrate/emptied";

/// For how long the operator is taken to be about to reboot an emptied host.
const JUST_EMPTIED: Duration = Duration::from_mins(15);

/// The lock of the process that migrates several domUs.
pub(crate) const BATCH_LOCK: &str = "all";

/// Why this host counts as shutting down; `None` if it stays up. It counts so while
/// `migrate --shutdown` holds [`BATCH_LOCK`], and if the shutdown mark is set or cannot be read.
pub(crate) fn why_shutting_down(system: &dyn Look) -> Option<String> {
    if let Some(holder) = system.lock_holder(BATCH_LOCK)
        && holder.evacuates_for_shutdown()
    {
        return Some(holder.to_string());
    }
    match system.read(Path::new(GOING_DOWN)) {
        Err(why) if why.kind() == io::ErrorKind::NotFound => None,
        Err(why) => Some(format!("{GOING_DOWN}: {why}")),
        // The mark was cleared.
        Ok(text) if text.trim_ascii().is_empty() => None,
        Ok(text) => Some(format!(
            "since {}; to stay up: {}",
            String::from_utf8_lossy(&text).trim(),
            OwnCommand::ReverseEvacuated
        )),
    }
}

/// The message that refuses a domU. `why` is the text of [`why_shutting_down`].
pub(crate) fn refusal(why: &str) -> Message {
    msg!("the host is shutting down ({})", why)
}

/// Whether this host shuts down or was emptied, so that others must not count on it for a disk or a
/// quorum.
pub(crate) fn may_go_down(system: &dyn Look) -> bool {
    // A mark that cannot be read counts as set.
    let is_emptied = match system.read(Path::new(EMPTIED)) {
        Ok(_) => true,
        Err(why) => why.kind() != io::ErrorKind::NotFound,
    };
    why_shutting_down(system).is_some() || is_emptied
}

pub(crate) fn mark_emptied(system: &dyn System) -> io::Result<()> {
    write_current_time(system, EMPTIED)
}

/// Whether this host was emptied only minutes ago, so that the `migrate ALL` of another host must
/// not send its domUs here.
pub(crate) fn was_just_emptied(system: &dyn Look) -> bool {
    let emptied_at = humantime::parse_rfc3339(system.read_text_or_empty(EMPTIED).trim());
    emptied_at.is_ok_and(|emptied_at| system.now() < emptied_at + JUST_EMPTIED)
}

/// Removes the mark "emptied". If this fails, other hosts are only more careful.
pub(crate) fn clear_emptied(system: &dyn System) {
    let _ = system.remove(Path::new(EMPTIED));
}

/// Sets the shutdown mark. If that fails, the domUs migrate away all the same: while this
/// process runs, its lock has the same effect.
pub(crate) fn mark_shutting_down(system: &dyn System, console: &dyn Console) {
    if let Err(why) = write_current_time(system, GOING_DOWN) {
        let warning = msg!(
            "Warning: cannot write {} ({}): later migrations to this host are not refused",
            GOING_DOWN,
            why
        );
        console.print_message(To::Err, &warning);
    }
}

/// Clears the shutdown mark, because this host stays up. It does nothing while another process
/// migrates several domUs, since that can be the shutdown itself.
pub(crate) fn clear_shutdown_mark(system: &dyn System, console: &dyn Console) {
    let Ok(_held) = system.lock(BATCH_LOCK, "xen-migrate reverse --evacuated") else {
        return;
    };
    let path = Path::new(GOING_DOWN);
    let is_set = system.read(path).is_ok_and(|text| !text.is_empty());
    if is_set && let Err(why) = system.replace(path, b"") {
        let warning = msg!("Warning: cannot remove {}: {}", GOING_DOWN, why);
        console.print_message(To::Err, &warning);
    }
}

fn write_current_time(system: &dyn System, mark: &str) -> io::Result<()> {
    let now = format!("{}\n", Moment::from(system.now()));
    system.replace(Path::new(mark), now.as_bytes())
}
