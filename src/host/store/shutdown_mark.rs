//! Marks this host as shutting down. From the start of `migrate --shutdown` on, no domU migrates
//! here and `xen-drbd-auto` starts none.
//!
//! `xendomains` and the services after it take minutes to stop, and sshd still answers. A domU that
//! arrived then would be stopped with this host. The mark is a file in `/run`, which a reboot
//! removes. `reverse --evacuated` clears it; the systemd units run that at boot and after rescue
//! mode.
//!
//! A second mark, "emptied", says that `migrate ALL` has moved all domUs away, so the operator may
//! be about to reboot. Other hosts then do not count on this one for a disk or a quorum.

use crate::core::command::OwnCommand;
use crate::core::message::Message;
use crate::core::names::{HostName, join};
use crate::core::status_file::{Moment, StateEntry};
use crate::host::context::Context;
use crate::host::store::domu_lock::{lock_name, receive_lock_name};
use crate::host::store::status_file;
use crate::msg;
use crate::system::{Console, LockHolder, SleepEnd, System, To};
use std::io;
use std::path::Path;
use std::time::Duration;

/// The mark of a shutdown. It contains the time at which that began, or nothing.
const GOING_DOWN: &str = "/run/xen-migrate/going-down";

/// The mark of an emptied host. It exists from the success of `migrate ALL` until a reboot or a
/// `reverse`, and contains that time.
const EMPTIED: &str = "/run/xen-migrate/emptied";

/// For how long the operator is taken to be about to reboot an emptied host.
const JUST_EMPTIED: Duration = Duration::from_secs(15 * 60);

/// The lock of the process that migrates several domUs.
pub(crate) const BATCH_LOCK: &str = "all";

/// How long to wait for incoming migrations without `--deadline`.
pub(crate) const DEFAULT_ARRIVAL_WAIT: Duration = Duration::from_secs(60);

/// How long the source may take to confirm a migration after the memory has arrived: it runs some
/// programs and an ssh, perhaps on a busy host.
const CONFIRMATION_TIME: Duration = Duration::from_secs(45);

/// Why this host counts as shutting down; `None` if it stays up. It counts so while a shutdown
/// holds the lock, if the mark is set, and if the mark cannot be read.
pub(crate) fn why_shutting_down(system: &dyn System) -> Option<String> {
    if let Some(who) = system
        .lock_holder(BATCH_LOCK)
        .filter(LockHolder::evacuates_for_shutdown)
    {
        return Some(who.to_string());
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

/// Whether this host shuts down or was emptied, so that others must not count on it for a disk or a
/// quorum.
pub(crate) fn may_go_down(system: &dyn System) -> bool {
    // A mark that cannot be read counts as set.
    let is_emptied = match system.read(Path::new(EMPTIED)) {
        Ok(_) => true,
        Err(why) => why.kind() != io::ErrorKind::NotFound,
    };
    why_shutting_down(system).is_some() || is_emptied
}

pub(crate) fn mark_emptied(system: &dyn System) -> io::Result<()> {
    let now = format!("{}\n", Moment::from(system.now()));
    system.replace(Path::new(EMPTIED), now.as_bytes())
}

/// Whether this host was emptied only minutes ago, so that the `migrate ALL` of another host must
/// not send its domUs here.
pub(crate) fn was_just_emptied(system: &dyn System) -> bool {
    let text = system.read(Path::new(EMPTIED)).unwrap_or_default();
    let emptied_at = humantime::parse_rfc3339(String::from_utf8_lossy(&text).trim());
    emptied_at.is_ok_and(|emptied_at| system.now() < emptied_at + JUST_EMPTIED)
}

/// Removes the mark "emptied". If this fails, other hosts are only more careful.
pub(crate) fn clear_emptied(system: &dyn System) {
    let _ = system.remove(Path::new(EMPTIED));
}

/// The reason for refusing a domU. `who` names the process that shuts down, or describes the mark.
pub(crate) fn refusal(who: &str) -> Message {
    msg!("the host is shutting down ({})", who)
}

/// Sets the mark of a shutdown. If that fails, the domUs migrate away all the same: while this
/// process runs, its lock has the same effect.
pub(crate) fn mark_shutting_down(system: &dyn System, console: &dyn Console) {
    if let Err(why) = system.replace(
        Path::new(GOING_DOWN),
        format!("{}\n", Moment::from(system.now())).as_bytes(),
    ) {
        console.print_message(
            To::Err,
            &msg!(
                "Warning: cannot write {} ({}): later migrations to this host are not refused",
                GOING_DOWN,
                why
            ),
        );
    }
}

/// Clears the mark of a shutdown, because this host stays up. It does nothing while another process
/// migrates several domUs, since that can be the shutdown itself.
pub(crate) fn clear_shutdown_mark(system: &dyn System, console: &dyn Console) {
    let Ok(_held) = system.lock(BATCH_LOCK, "xen-migrate reverse --return") else {
        return;
    };
    if system
        .read(Path::new(GOING_DOWN))
        .is_ok_and(|text| !text.is_empty())
        && let Err(why) = system.replace(Path::new(GOING_DOWN), b"")
    {
        console.print_message(
            To::Err,
            &msg!("Warning: cannot remove {}: {}", GOING_DOWN, why),
        );
    }
}

/// Waits for the migrations to this host that began before the mark was set, because these domUs
/// must then migrate away again. No further ones begin, so this ends soon. It gives up at `until`,
/// or when no process has worked on any of them for [`CONFIRMATION_TIME`].
pub(crate) fn wait_for_arrivals(context: Context<'_>, us: &HostName, until: Option<Duration>) {
    let system = context.system;
    let until = until.unwrap_or_else(|| system.clock() + DEFAULT_ARRIVAL_WAIT);
    // When a process was last seen working on one of the arriving domUs.
    let mut last_busy = system.clock();
    let mut has_announced_wait = false;
    loop {
        let Ok(status_file) = status_file::read(system, us) else {
            return;
        };
        let entries = status_file
            .state_entries
            .iter()
            .filter(|entry| entry.state.is_incoming());
        let entries: Vec<&StateEntry> = entries.collect();
        let now = system.clock();
        if entries
            .iter()
            .any(|entry| lock_holder_and_source(context, entry).is_some())
        {
            last_busy = now;
        }
        if entries.is_empty() || now - last_busy >= CONFIRMATION_TIME || now >= until {
            return;
        }
        if !has_announced_wait {
            has_announced_wait = true;
            let names = entries
                .iter()
                .map(|entry| format!("{} ({})", entry.domu, entry.host));
            let text = msg!("Waiting for incoming migrations: {}", join(names, ", "));
            context.console.print_message(To::Err, &text);
        }
        if context.sleep(Duration::from_secs(1)) == SleepEnd::Interrupted {
            return;
        }
    }
}

/// The process on this host that works on the domU, if there is one. If it receives the domU, the
/// source of the migration is returned with it.
pub(crate) fn lock_holder_and_source(
    context: Context<'_>,
    entry: &StateEntry,
) -> Option<(LockHolder, Option<HostName>)> {
    let system = context.system;
    if let Some(receiver) = system.lock_holder(&receive_lock_name(&entry.domu)) {
        return Some((receiver, Some(entry.host.clone())));
    }
    let holder = system.lock_holder(&lock_name(&entry.domu))?;
    Some((holder, None))
}
