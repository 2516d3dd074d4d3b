//! Reads the files in `/etc/default`.

use crate::core::file_error;
use crate::core::health::Finding;
use crate::core::health::settings::wrong_setting;
use crate::core::settings::{HostSettings, SettingsFile};
use crate::host::context::Context;
use crate::host::observe::hostname;
use crate::msg;
use crate::system::System;
use std::io;
use std::path::Path;

/// More would hide the output of the command. `check` lists them all.
const MOST_WARNINGS: usize = 3;

/// An error is only a warning: it must not stop an evacuation, or the starts at boot.
pub(crate) fn read(context: Context<'_>, file: SettingsFile) -> HostSettings {
    let place = place_of(context, file);
    let text = text(context.system, file).unwrap_or_else(|why| {
        context.warn_asker(msg!("Warning: ignoring {}: {}", place, why));
        String::new()
    });
    let (settings, mut faults) = file.parse(&text);
    faults.truncate(MOST_WARNINGS);
    for fault in file_error::render_all(&faults, &place, &text) {
        context.warn_asker(fault);
    }
    settings
}

/// The host that has asked has a file of the same name.
fn place_of(context: Context<'_>, file: SettingsFile) -> String {
    match context
        .asked_by
        .and_then(|_| hostname::host(context.system).ok())
    {
        Some(us) => format!("{us}:{}", file.path()),
        None => file.path().to_string(),
    }
}

/// Every error in these files, for `check`.
pub(crate) fn findings(system: &dyn System) -> Vec<Finding> {
    let mut found = Vec::new();
    for file in SettingsFile::ALL {
        match text(system, file) {
            Ok(text) => {
                for fault in file.parse(&text).1 {
                    found.push(wrong_setting(msg!("{}:{}", file.path(), fault)));
                }
            }
            Err(why) => found.push(wrong_setting(msg!("{}: {}", file.path(), why))),
        }
    }
    found
}

/// A missing file is an empty one.
fn text(system: &dyn System, file: SettingsFile) -> io::Result<String> {
    match system.read(Path::new(file.path())) {
        Ok(bytes) => Ok(file.text(&bytes)),
        Err(why) if why.kind() == io::ErrorKind::NotFound => Ok(String::new()),
        Err(why) => Err(why),
    }
}
