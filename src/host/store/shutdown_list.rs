//! The list of domUs that `migrate --shutdown` has migrated away. `reverse --evacuated` brings back
//! these, and none that a person has migrated.
//!
//! The state file says where each domU is. This file only says that a shutdown was the reason. The
//! shutdown lists its domUs before the first migration, because it may be killed. A domU stays
//! listed until it is back, or until any other migration takes it away.
//!
//! Each line is `domu NAME`. In the file of a release up to 0.9.0, `before NAME TIME` means the same.
//! The lines `begun` and `ended` of earlier releases are passed over.

use crate::core::report::exit::{Failure, failed};
use crate::core::report::names::{DomuName, add_missing};
use crate::core::stored::state_file::{MigrationState, StateEntry, StateFile};
use crate::host::context::Context;
use crate::host::store::audit::FileAudit;
use crate::host::store::brief_lock::brief_lock;
use crate::host::store::shutdown_mark::why_shutting_down;
use crate::msg;
use crate::system::System;
use std::io;
use std::path::Path;
use std::time::Duration;

const PATH: &str = "/var/lib/xen-migrate/sent-at-shutdown";

/// The domUs that a shutdown has sent away.
///
/// The methods that write the file take no lock of their own. They are for the command that
/// migrates several domUs, which normally has the lock of `batch`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct EvacuatedDomus {
    domus: Vec<DomuName>,
}

impl EvacuatedDomus {
    /// Reads the list. A missing file is an empty list.
    pub(crate) fn read(system: &dyn System) -> Result<EvacuatedDomus, Failure> {
        match system.read_text(PATH) {
            Ok(text) => Ok(EvacuatedDomus::parse(&text)),
            Err(why) if why.kind() == io::ErrorKind::NotFound => Ok(EvacuatedDomus::default()),
            Err(why) => Err(failed(msg!("{}: {}\n  No changes made.", PATH, why))),
        }
    }

    /// Records that a shutdown begins to migrate these domUs. The `entries` of the state file show
    /// what is still away since an earlier shutdown.
    pub(crate) fn begin(
        &mut self,
        system: &dyn System,
        entries: &[StateEntry],
        domus: impl Iterator<Item = DomuName>,
    ) -> Result<(), Failure> {
        let mut still_away = entries.to_vec();
        still_away.retain(|entry| self.is_away_by_shutdown(entry));
        self.domus = still_away.into_iter().map(|entry| entry.domu).collect();
        add_missing(&mut self.domus, domus);
        self.write(system)
    }

    /// Records that the same shutdown migrates these domUs as well.
    pub(crate) fn add(
        &mut self,
        system: &dyn System,
        domus: impl Iterator<Item = DomuName>,
    ) -> Result<(), Failure> {
        let count_before = self.domus.len();
        add_missing(&mut self.domus, domus);
        if self.domus.len() == count_before {
            Ok(())
        } else {
            self.write(system)
        }
    }

    /// Ends the list when the shutdown has migrated what it could. Without an entry in the state
    /// file, a domU has not left.
    pub(crate) fn end(
        &mut self,
        system: &dyn System,
        state_file: &StateFile,
    ) -> Result<(), Failure> {
        self.domus
            .retain(|domu| state_file.state_entry(domu).is_some());
        self.write(system)
    }

    /// Whether a domU is away because of a shutdown.
    pub(crate) fn is_away_by_shutdown(&self, entry: &StateEntry) -> bool {
        entry.state == MigrationState::Away && self.domus.contains(&entry.domu)
    }

    /// Parses the file. Lines that are not understood are skipped, and [`audit`] reports them.
    fn parse(text: &str) -> EvacuatedDomus {
        let mut list = EvacuatedDomus::default();
        for line in text.lines() {
            let words: Vec<&str> = line.split(' ').collect();
            match words[..] {
                ["domu", name] | ["before", name, _] => {
                    add_missing(&mut list.domus, name.parse().ok());
                }
                _ => {}
            }
        }
        list
    }

    fn text(&self) -> String {
        let mut text =
            "# What `xen-migrate migrate --shutdown` sent away; `xen-migrate reverse ALL --evacuated` brings it back.\n".to_string();
        for domu in &self.domus {
            text += &format!("domu {domu}\n");
        }
        text
    }

    fn write(&self, system: &dyn System) -> Result<(), Failure> {
        let written = system.replace(Path::new(PATH), self.text().as_bytes());
        written.map_err(|why| failed(msg!("cannot write {}: {}", PATH, why)))
    }
}

/// Keeps only those domUs in the file for which `stays` is true. Several migrations may do that at
/// the same time, so the file is locked and read anew.
pub(crate) fn retain(
    system: &dyn System,
    stays: impl Fn(&DomuName) -> bool,
) -> Result<(), Failure> {
    // If the lock is not free within this time, the list is changed without it.
    let limit = Duration::from_millis(2500);
    let purpose = "writing what a shutdown sent away";
    let _lock = brief_lock(system, "sent-at-shutdown", purpose, limit);
    let mut list = EvacuatedDomus::read(system)?;
    let count_before = list.domus.len();
    list.domus.retain(stays);
    if list.domus.len() == count_before {
        Ok(())
    } else {
        list.write(system)
    }
}

/// Removes a domU from the list before it migrates, unless this host shuts down.
pub(crate) fn unlist_before_migration(context: Context<'_>, domu: &DomuName) {
    let system = context.system;
    if why_shutting_down(system).is_none()
        && let Err(failure) = retain(system, |other| other != domu)
    {
        context.err(msg!("note: {}", failure.text()));
    }
}

/// Reports the lines that are no comment, and from which nothing can be parsed.
pub(super) fn audit(audit: &mut FileAudit<'_>) {
    let loss = msg!("domUs may not return after an evacuation");
    audit.check_lines(loss, PATH, |line| {
        let line = &String::from_utf8_lossy(line);
        line.starts_with('#')
            || line.starts_with("begun ")
            || line.starts_with("ended ")
            || EvacuatedDomus::parse(line) != EvacuatedDomus::default()
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::stored::state_file::Moment;

    fn state_entry(domu: &str, state: MigrationState) -> StateEntry {
        let (domu, host) = (domu.parse().unwrap(), "beta".parse().unwrap());
        StateEntry::new(&domu, state, &host, Moment(0))
    }

    #[test]
    fn both_kinds_of_line_of_an_earlier_release_count() {
        let sent = EvacuatedDomus::parse(
            "begun 2026-11-23T01:00:00Z\nended 2026-11-23T01:05:00Z\n\
             domu web\nbefore db 2026-11-01T00:00:00Z\n",
        );
        assert_eq!(EvacuatedDomus::parse(&sent.text()), sent);
        let counts = |domu, state| sent.is_away_by_shutdown(&state_entry(domu, state));
        assert!(counts("web", MigrationState::Away) && counts("db", MigrationState::Away));
        assert!(!counts("mail", MigrationState::Away));
        assert!(!counts("web", MigrationState::Visiting));
    }
}
