//! Reads the state file of this host, `/etc/xen/migrate-status.txt`, and changes it under a lock.
//!
//! Each change is also written to a *duplicate* in `/var`, and both name the host that wrote them.
//! A file with the name of another host is *foreign*: it was copied from there, for example with
//! the rest of `/etc/xen`, or this host was renamed.

use crate::core::config::migrate_tab::MAX_ENTRIES;
use crate::core::config::{file_error, plain_text};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName};
use crate::core::stored::rename::HostRename;
use crate::core::stored::state_file::{self, DUPLICATE_PATH, PATH, StateFile};
use crate::host::observe::hostname;
use crate::host::observe::inspect::InspectError;
use crate::host::store::audit::{FileAudit, at_line};
use crate::host::store::brief_lock::brief_lock;
use crate::host::store::{migrate_tab, shutdown_mark};
use crate::msg;
use crate::system::{Look, System};
use std::fmt::Display;
use std::io;
use std::path::Path;
use std::time::Duration;

/// The file that takes the place of the state file if `/etc` is full or read-only while this host
/// shuts down, so that its domUs can still migrate away. It is in use unless it is missing or
/// empty.
///
/// The reboot removes it, so the state file then does not say that those domUs are away. DRBD still
/// keeps them from being started here, as it does on any standby.
const IN_MEMORY: &str = "/run/xen-migrate/migrate-status.txt";

/// The name of the lock under which the state file is changed.
const LOCK_NAME: &str = "record";

/// Whether the last change could not be written to `/etc/xen`.
pub(crate) fn is_only_in_memory(system: &dyn Look) -> bool {
    !system.read_text_or_empty(IN_MEMORY).is_empty()
}

/// Reads the state file. If the file in `/etc/xen` is missing or foreign, its duplicate counts. If
/// both are missing, the state file is empty.
///
/// It is an error if there are only foreign files, unless they are harmless ([`are_harmless`]).
pub(crate) fn read(system: &dyn Look, us: &HostName) -> Result<StateFile, InspectError> {
    let (mut foreign, mut last_error) = (Vec::new(), None);
    for path in paths(system) {
        let Some(content) = read_file(system, path)? else {
            continue;
        };
        let Some(writer) = content.other_writer(us) else {
            check_no_entry_names_us(path, &content, us)?;
            return Ok(content);
        };
        last_error = Some(foreign_file_error(path, writer, us));
        foreign.push((path, content));
    }
    match last_error {
        Some(error) if !are_harmless(&foreign) => Err(error),
        _ => Ok(StateFile::default()),
    }
}

/// Whether these files, which are all that this host has, say no more than missing ones. That is so
/// if the host was renamed or cloned while no domU was migrated: even the duplicate is foreign, the
/// files agree, and they have no entries.
fn are_harmless(foreign: &[(&str, StateFile)]) -> bool {
    let Some((_, duplicate)) = foreign.iter().find(|(path, _)| *path == DUPLICATE_PATH) else {
        // The file in `/etc/xen` may have been copied over one with entries of this host.
        return false;
    };
    let all_agree = foreign.iter().all(|(_, file)| file == duplicate);
    all_agree && duplicate.state_entries.is_empty()
}

fn is_foreign(file: &StateFile, us: &HostName) -> bool {
    file.other_writer(us).is_some()
}

/// Fails if an entry names this host as the other one, which can only be a person's mistake. A
/// search for the domU would follow that entry for ever.
fn check_no_entry_names_us(
    path: &str,
    file: &StateFile,
    us: &HostName,
) -> Result<(), InspectError> {
    let mut entries = file.state_entries.iter();
    let Some(entry) = entries.find(|entry| entry.host == *us) else {
        return Ok(());
    };
    let what = msg!(
        "{}: the entry of {} names this host as the other one",
        path,
        entry.domu
    );
    let advice = msg!("Correct that entry; `xl list` on each host shows where the domU is.");
    let note = Note::new(what, [Advice::Do(advice)]);
    Err(InspectError::FaultyFile(note))
}

/// The error for a foreign file, with advice for both of its causes.
fn foreign_file_error(path: &str, writer: &HostName, us: &HostName) -> InspectError {
    let what = msg!("{} belongs to {}, but this host is {}", path, writer, us);
    let status = Message::command(OwnCommand::StatusOfFleet.to_string());
    let copied = msg!(
        "If it was copied from {}: delete it, and run {}",
        writer,
        status
    );
    let (old, new) = (writer, us);
    let renamed = HostRename { old, new }.advice();
    InspectError::FaultyFile(Note::new(what, [Advice::Do(copied), renamed]))
}

/// The state file and its duplicate, in the order in which they count.
fn paths(system: &dyn Look) -> [&'static str; 2] {
    if is_only_in_memory(system) {
        [IN_MEMORY, DUPLICATE_PATH]
    } else {
        [PATH, DUPLICATE_PATH]
    }
}

/// Puts the new name of a renamed host into the state file. That host may be a peer or this one.
/// Returns whether the file has changed.
pub(crate) fn rename_host(
    system: &dyn System,
    rename: HostRename<'_>,
) -> Result<bool, InspectError> {
    let mut is_changed = false;
    write_under_lock(system, |us| {
        let before = match read_under_old_name(system, rename, us)? {
            Some(state_file) => state_file,
            None => read(system, us)?,
        };
        let mut after = before.clone();
        rename.rename_in_entries(&mut after);
        // A file from before this host's renaming is written even if no entry changes, because
        // that gives it the new name as its writer. The texts also differ if only a spelling does.
        is_changed = after.to_text() != before.to_text() || is_foreign(&before, us);
        Ok(is_changed.then_some(after))
    })?;
    Ok(is_changed)
}

/// If this host is the renamed one, the state file that it wrote under its old name. [`read`] would
/// take that file for another host's.
fn read_under_old_name(
    system: &dyn System,
    rename: HostRename<'_>,
    us: &HostName,
) -> Result<Option<StateFile>, InspectError> {
    let mut files = Vec::new();
    for path in paths(system) {
        files.extend(read_file(system, path)?);
    }
    // A file that is not foreign counts as usual, such as one written since the renaming.
    if rename.new != us || !files.iter().all(|file| is_foreign(file, us)) {
        return Ok(None);
    }
    let mut files = files.into_iter();
    Ok(files.find(|file| rename.is_state_file_of_renamed_host(file)))
}

/// Whether the duplicate in `/var` has the same entries. It differs if it could not be written, or
/// if a person has edited one of the files.
pub(crate) fn duplicate_matches(system: &dyn System) -> bool {
    match (read_file(system, PATH), read_file(system, DUPLICATE_PATH)) {
        // There is no state file, and so nothing to duplicate.
        (Ok(None), _) => true,
        (Ok(Some(original)), Ok(Some(duplicate))) => {
            original.state_entries == duplicate.state_entries
        }
        // Two files that cannot be read are not known to differ.
        (Err(_), Err(_)) => true,
        _ => false,
    }
}

/// Reads and parses a state file. `None` if it does not exist.
fn read_file(system: &dyn Look, path: &str) -> Result<Option<StateFile>, InspectError> {
    let Some(text) = migrate_tab::read_entries(system, path)? else {
        return Ok(None);
    };
    state_file::parse(&text).map(Some).map_err(|faults| {
        let faults = file_error::render_all(&faults, path, &text);
        let advice = msg!(
            "Correct the file, or move it away and run {}",
            OwnCommand::StatusOfFleet
        );
        // Parts of the rendered faults are marked as commands, whose lines are never broken. But
        // this error may be printed behind other text. As plain text it can be wrapped there.
        let what = Message::plain(Message::join(faults, "\n").english());
        InspectError::FaultyFile(Note::new(what, [Advice::Do(advice)]))
    })
}

/// Reads the state file again under its lock, changes it and replaces it.
pub(crate) fn update(
    system: &dyn System,
    change: impl FnOnce(&mut StateFile),
) -> Result<(), InspectError> {
    write_under_lock(system, |us| {
        let before = read(system, us)?;
        let mut after = before.clone();
        change(&mut after);
        Ok((after != before).then_some(after))
    })
}

pub(crate) fn remove_entry(system: &dyn System, domu: &DomuName) -> Result<(), InspectError> {
    update(system, |file| file.remove_entry(domu))
}

/// Writes the duplicate in `/var` if there is none. It names this host, so that a state file which
/// is copied to `/etc/xen` from another host is recognised.
pub(crate) fn ensure_duplicate(system: &dyn System) -> Result<(), InspectError> {
    write_under_lock(system, |us| match read_file(system, DUPLICATE_PATH)? {
        Some(_) => Ok(None),
        None => read(system, us).map(Some),
    })
}

/// Takes the lock, and writes the state file that `change` returns; nothing if that is `None`.
/// `change` gets the name of this host.
fn write_under_lock(
    system: &dyn System,
    change: impl FnOnce(&HostName) -> Result<Option<StateFile>, InspectError>,
) -> Result<(), InspectError> {
    let us = hostname::host(system)?;
    let limit = Duration::from_secs(10);
    let _held = brief_lock(system, LOCK_NAME, "writing the record", limit).map_err(unwritable)?;
    let Some(mut state_file) = change(&us)? else {
        return Ok(());
    };
    // A longer file could not be read again.
    if state_file.state_entries.len() > MAX_ENTRIES {
        let why = format!("too many entries, the limit is {MAX_ENTRIES}");
        return Err(unwritable(why));
    }
    state_file.written_by = Some(us);
    write(system, &state_file.to_text()).map_err(unwritable)
}

fn unwritable(why: impl Display) -> InspectError {
    InspectError::Other(msg!("cannot write {}: {}", PATH, why))
}

/// Writes the state file and its duplicate. If `/etc` cannot be written while this host shuts down,
/// it writes only [`IN_MEMORY`].
fn write(system: &dyn System, text: &str) -> io::Result<()> {
    if let Err(why) = system.replace(Path::new(PATH), text.as_bytes()) {
        if shutdown_mark::why_shutting_down(system).is_none() {
            return Err(why);
        }
        system.log(&format!("{PATH}: could not be written: {why}"));
        return system.replace(Path::new(IN_MEMORY), text.as_bytes());
    }
    // `/etc` can be written again, so the file in memory must not count any more.
    if is_only_in_memory(system) {
        system.replace(Path::new(IN_MEMORY), b"")?;
    }
    // A failure is only logged, so that domUs can migrate with a full /var. `check` reports it.
    if let Err(why) = system.replace(Path::new(DUPLICATE_PATH), text.as_bytes()) {
        system.log(&format!("{DUPLICATE_PATH}: could not be written: {why}"));
    }
    Ok(())
}

/// Audits the duplicate. The state file itself needs no audit: if it is damaged, [`read`] fails,
/// and the command reports that error.
pub(super) fn audit(audit: &mut FileAudit<'_>) {
    let copy = Advice::Fix(format!("cp {PATH} {DUPLICATE_PATH}"));
    let loss = Note::new(msg!("the state file has no duplicate"), [copy]);
    audit.check_file(loss, DUPLICATE_PATH, |bytes| {
        let faults = state_file::parse(&plain_text::normalized_text(bytes)).err()?;
        Some(at_line(faults.first()?.line as usize))
    });
}
