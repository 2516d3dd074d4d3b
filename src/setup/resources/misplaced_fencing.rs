//! Moves `fencing` into the section that this host's DRBD reads. After a change between DRBD 8.4
//! and 9, `drbdadm` refuses all of drbd.conf for that one line.

use super::change::why_uneditable;
use crate::core::config::plain_text::FileText;
use crate::core::drbd::conf_text::with_option_moved;
use crate::core::drbd::own_options::{FENCING_OPTION, fencing_section};
use crate::core::report::message::Message;
use crate::core::report::names::join;
use crate::host::act::services::read;
use crate::setup::defaults::edit;
use crate::system::System;
use crate::{drbd, msg};

/// `drbdadm` names one file at a time. Returns the paths under which the old files are kept.
pub(in crate::setup) fn move_all(system: &dyn System) -> Result<String, Message> {
    let section = fencing_section(drbd::major_version(system)?);
    let mut kept = Vec::new();
    while let Some(path) = drbd::file_with_misplaced_fencing(system) {
        let before = FileText::of_bytes(&read(system, &path)?.unwrap_or_default());
        if let Some(why) = why_uneditable(system, &path, &before) {
            return Err(msg!("{}: {}", path, why));
        }
        let after = with_option_moved(before.as_bytes(), FENCING_OPTION, section);
        let after = after.filter(|it| it != before.as_bytes());
        let after = after.ok_or_else(|| msg!("{} has an error", path))?;
        kept.push(edit(system, &path, &before, &FileText::from(after))?);
    }
    Ok(join(kept, ", "))
}
