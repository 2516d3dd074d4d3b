//! Reads power-tab.txt, which only root may be able to read.

use crate::core::config::plain_text::normalized_text;
use crate::core::power::{POWER_TAB, PowerTable, table};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::message::Message;
use crate::msg;
use crate::system::Look;
use std::io::{self, ErrorKind};
use std::path::Path;

const MAX_SHOWN_FAULTS: usize = 10;

/// The table, which is empty without the file. An error begins with the file's name.
pub(crate) fn read(system: &dyn Look) -> Result<PowerTable, Note> {
    let path = Path::new(POWER_TAB);
    let unreadable = |why: io::Error| Note::from(msg!("{}: {}", POWER_TAB, why.to_string()));
    let access = match system.access(path) {
        Ok(access) => access,
        Err(why) if why.kind() == ErrorKind::NotFound => return Ok(PowerTable::default()),
        Err(why) => return Err(unreadable(why)),
    };
    if access.has_foreign_owner || access.mode & 0o077 != 0 {
        let what = msg!("{} has passwords, and must be root's alone", POWER_TAB);
        let fix = format!("chown root {POWER_TAB}; chmod 600 {POWER_TAB}");
        return Err(Note::new(what, [Advice::Fix(fix)]));
    }
    let bytes = system.read(path).map_err(unreadable)?;
    table::parse(&normalized_text(&bytes)).map_err(|faults| {
        let shown = faults.iter().take(MAX_SHOWN_FAULTS);
        let lines = shown.map(|fault| msg!("{}:{}", POWER_TAB, fault.message()));
        Message::join(lines, "\n").into()
    })
}
