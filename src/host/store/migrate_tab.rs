//! Reads the table of this host, `/etc/xen/migrate-tab.txt`.

use crate::core::config::migrate_tab::{self, MAX_ENTRIES, Table};
use crate::core::config::plain_text;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::names::HostName;
use crate::host::observe::inspect::InspectError;
use crate::msg;
use crate::system::{Look, System};
use std::io;
use std::path::Path;

/// Suggests a host of the table for a name that is not in it.
pub(crate) fn suggest_similar_host(system: &dyn System, typed: &HostName) -> Option<Advice> {
    read(system).ok()?.suggest_similar_host(typed)
}

/// Reads the table. A missing table is empty. Entries with errors are left out, and listed in
/// `faults`.
pub(crate) fn read(system: &dyn Look) -> Result<Table, InspectError> {
    Ok(match read_entries(system, migrate_tab::PATH)? {
        Some(text) => migrate_tab::parse(&text),
        None => Table {
            is_missing: true,
            ..Table::default()
        },
    })
}

/// The text of a table or a state file, unless it has too many entries. `None` if it is missing.
pub(super) fn read_entries(system: &dyn Look, path: &str) -> Result<Option<String>, InspectError> {
    let faulty = |what, see| InspectError::FaultyFile(Note::new(what, [Advice::See(see)]));
    let text = match system.read(Path::new(path)) {
        Ok(bytes) => plain_text::normalized_text(&bytes),
        Err(why) if why.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(why) => return Err(faulty(msg!("{}: {}", path, why), format!("ls -l {path}"))),
    };
    if migrate_tab::is_too_long(&text) {
        let what = msg!("{}: too many entries, the limit is {}", path, MAX_ENTRIES);
        return Err(faulty(what, format!("wc -l {path}")));
    }
    Ok(Some(text))
}
