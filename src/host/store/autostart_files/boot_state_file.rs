//! Reads and writes the boot state: what was decided about each config since the boot.

use super::{BOOT_STATE_FILE, ROUND_LOCK};
use crate::core::autostart::boot_state::BootState;
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::DomuName;
use crate::host::act::services::{read, write};
use crate::system::{Console, Look, System, To};
use std::path::Path;

/// Reads the boot state. If the file is damaged, this reports it and returns an empty state,
/// because new checks give the same decisions again.
pub(crate) fn boot_state(system: &dyn System, console: &dyn Console) -> BootState {
    try_boot_state(system).unwrap_or_else(|damage| {
        console.say(To::Err, &damage);
        BootState::default()
    })
}

/// Like [`boot_state`], for callers that write the file again. A damaged file is copied first,
/// because it may show which DRBD options must be restored.
pub(crate) fn boot_state_for_update(system: &dyn System, console: &dyn Console) -> BootState {
    try_boot_state(system).unwrap_or_else(|damage| {
        let aside = format!("{BOOT_STATE_FILE}.damaged");
        let copied = system
            .read(Path::new(BOOT_STATE_FILE))
            .and_then(|text| system.replace(Path::new(&aside), &text));
        let kept = match copied {
            Ok(()) => format!("kept as {aside}"),
            Err(why) => format!("not kept as {aside}: {why}"),
        };
        let text = format!(
            "{damage}\n  {kept}\n  If a start was interrupted: {}",
            OwnCommand::Check
        );
        if !system.prints_to_journal() {
            console.say(To::Err, &text);
        }
        system.log(&text);
        BootState::default()
    })
}

/// Like [`boot_state`], but returns the error. Some callers must not take an unreadable file for an
/// empty one.
pub(crate) fn try_boot_state(system: &dyn Look) -> Result<BootState, String> {
    let Some(bytes) = read(system, BOOT_STATE_FILE).map_err(|why| why.english())? else {
        return Ok(BootState::default());
    };
    serde_json::from_slice(&bytes)
        .map_err(|why| format!("{BOOT_STATE_FILE} is damaged ({why}); earlier decisions are lost"))
}

pub(crate) fn save_boot_state(system: &dyn System, boot_state: &BootState) -> Result<(), Message> {
    let text = serde_json::to_string(boot_state)?;
    write(system, BOOT_STATE_FILE, text.as_bytes())
}

/// Removes the domU's decision from the boot state, if `is_outdated` says so. Nothing is done while
/// a round is running, because that writes the boot state itself.
pub(crate) fn forget_decision_if(
    system: &dyn System,
    domu: &DomuName,
    is_outdated: fn(&BootState, &DomuName) -> bool,
) {
    let read_if_outdated = || {
        try_boot_state(system)
            .ok()
            .filter(|it| is_outdated(it, domu))
    };
    // The first reading avoids a needless lock. Only the second one, under the lock, is changed.
    // `lock` does not wait: it fails if a round has the lock.
    if read_if_outdated().is_some()
        && let Ok(_round) = system.lock(ROUND_LOCK, "xen-migrate")
        && let Some(mut boot_state) = read_if_outdated()
    {
        boot_state.forget(domu);
        system.log_error(save_boot_state(system, &boot_state));
    }
}
