//! Reads the operator's settings from the files in `/etc/default`. The parser returns a *fault* for
//! each wrong setting. Most commands print that as a warning, and `check` reports it as a finding.

use crate::core::config::settings::{HostSettings, SettingsFile};
use crate::core::config::{file_error, plain_text};
use crate::core::report::message::Message;
use crate::host::context::Context;
use crate::host::observe::hostname;
use crate::msg;
use crate::system::{Look, System};
use std::io;
use std::path::Path;

/// How many wrong settings get a warning. More would hide the output of the command, and `check`
/// lists more.
const MAX_WARNINGS: usize = 3;

/// Reads the settings of a file. An error is only a warning: it must not stop an evacuation, or the
/// starts at boot.
pub(crate) fn read(context: Context<'_>, file: SettingsFile) -> HostSettings {
    let path = file.path();
    let (settings, warnings) = match read_text(context.system, file) {
        Ok(text) => {
            let (settings, mut faults) = file.parse(&text);
            faults.truncate(MAX_WARNINGS);
            (settings, file_error::render_all(&faults, path, &text))
        }
        Err(why) => {
            let warning = msg!("Warning: ignoring {}: {}", path, why);
            let (defaults, _) = file.parse("");
            (defaults, vec![warning])
        }
    };
    // If this command runs for a peer, the warnings are printed there. That host has a file of the
    // same name, so they first say whose file is meant.
    if !warnings.is_empty()
        && context.asked_by.is_some()
        && let Ok(us) = hostname::host(context.system)
    {
        context.warn_asker(msg!("In the settings of {}:", us));
    }
    // `warn_asker` reaches the operator on this host, or on the peer that has sent the command.
    for warning in warnings {
        context.warn_asker(warning);
    }
    settings
}

/// Like `read`, but prints no warnings. It is for a command that does not use the settings itself.
pub(crate) fn read_without_warnings(system: &dyn Look, file: SettingsFile) -> HostSettings {
    let (settings, _faults) = file.parse(&read_text(system, file).unwrap_or_default());
    settings
}

/// Every error in the settings files. Each begins with the name of its file.
pub(crate) fn errors(system: &dyn System) -> Vec<Message> {
    let mut found = Vec::new();
    for file in SettingsFile::ALL {
        match read_text(system, file) {
            Ok(text) => {
                let (_, faults) = file.parse(&text);
                for fault in faults {
                    // The message of a fault begins with `LINE:COLUMN: `.
                    found.push(msg!("{}:{}", file.path(), fault.message()));
                }
            }
            Err(why) => found.push(msg!("{}: {}", file.path(), why)),
        }
    }
    found
}

/// The text of a file. A missing one counts as empty.
fn read_text(system: &dyn Look, file: SettingsFile) -> io::Result<String> {
    match system.read(Path::new(file.path())) {
        Ok(bytes) => Ok(plain_text::normalized_text(&bytes)),
        Err(why) if why.kind() == io::ErrorKind::NotFound => Ok(String::new()),
        Err(why) => Err(why),
    }
}
