//! Reads the table of this host, `/etc/xen/migrate-tab.txt`.

use crate::core::config::migrate_tab::{self, MAX_ENTRIES, Table};
use crate::core::config::plain_text;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::names::HostName;
use crate::host::observe::inspect::InspectError;
use crate::msg;
use crate::system::System;
use std::io;
use std::path::Path;

/// Suggests a host of the table for a name that is not in it.
pub(crate) fn suggest_similar_host(system: &dyn System, typed: &HostName) -> Option<Advice> {
    read(system).ok()?.suggest_similar_host(typed)
}

/// Reads the table. A missing table is empty. Entries with errors are left out, and listed in
/// `faults`.
pub(crate) fn read(system: &dyn System) -> Result<Table, InspectError> {
    match system.read(Path::new(migrate_tab::PATH)) {
        Ok(bytes) => {
            let text = plain_text::normalized_text(&bytes);
            check_length(migrate_tab::PATH, &text)?;
            Ok(migrate_tab::parse(&text))
        }
        Err(why) if why.kind() == io::ErrorKind::NotFound => Ok(Table {
            is_missing: true,
            ..Table::default()
        }),
        Err(why) => Err(InspectError::unreadable(migrate_tab::PATH, &why)),
    }
}

/// Refuses a table, or a state file, with too many entries.
pub(crate) fn check_length(path: &str, text: &str) -> Result<(), InspectError> {
    if migrate_tab::is_too_long(text) {
        let what = msg!("{}: too many entries, the limit is {}", path, MAX_ENTRIES);
        let see = Advice::See(format!("wc -l {path}"));
        return Err(InspectError::FaultyFile(Note::new(what, [see])));
    }
    Ok(())
}
