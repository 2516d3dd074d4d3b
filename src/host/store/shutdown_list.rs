//! The list of domUs that `migrate --shutdown` has migrated away. `reverse --evacuated` brings back
//! these, and none that a person has migrated.
//!
//! The state file says where each domU is, and since when. This file only says that a shutdown was
//! the reason, and the two are matched by time. Before the first migration, the names and the time
//! of the beginning are written. At the end, each domU gets the time since which it is away. If the
//! state file later has another time, the domU has left again for another reason.
//!
//! A shutdown that is killed writes no such times, and then any later migration would count as its
//! own. So while the host stays up, `migrate` removes its domU from the list before it begins.
//!
//! What an earlier shutdown has migrated away and is still away stays on the list, with its time.
//!
//! The file has the lines `begun TIME` and `ended TIME` for the last shutdown, `domu NAME` for a
//! domU without a time, and `before NAME TIME` for a domU with one.

use crate::core::command::OwnCommand;
use crate::core::damage::OwnFile;
use crate::core::exit::{Exit, Failure};
use crate::core::names::DomuName;
use crate::core::status_file::{MigrationState, Moment, StateEntry, StateFile};
use crate::host::context::Context;
use crate::host::store::audit::FileAudit;
use crate::host::store::brief_lock::brief_lock;
use crate::host::store::shutdown_mark::why_shutting_down;
use crate::msg;
use crate::system::{System, To};
use std::io;
use std::path::Path;
use std::time::Duration;

const PATH: &str = "/var/lib/xen-migrate/sent-at-shutdown";

/// The domUs that a shutdown has sent away.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct EvacuatedDomus {
    /// The domUs, each with the time since which it is away. The time is `None` for a domU of the
    /// last shutdown while that runs, if it was killed, or if the domU's migration was interrupted.
    domus: Vec<(DomuName, Option<Moment>)>,
    /// When the last shutdown began.
    begun: Option<Moment>,
    /// When the evacuation ended. `None` if it was killed, or if some migrations ended after it.
    ended: Option<Moment>,
}

impl EvacuatedDomus {
    pub(crate) fn read(system: &dyn System) -> Result<EvacuatedDomus, Failure> {
        match system.read(Path::new(PATH)) {
            Ok(bytes) => Ok(EvacuatedDomus::parse(&String::from_utf8_lossy(&bytes))),
            Err(why) if why.kind() == io::ErrorKind::NotFound => Ok(EvacuatedDomus::default()),
            Err(why) => Err(Failure::new(
                Exit::Failed,
                msg!("{}: {}\n  No changes made.", PATH, why),
            )),
        }
    }

    /// Notes that a shutdown begins to migrate these domUs. The `entries` of the state file show
    /// what is still away since an earlier shutdown.
    pub(crate) fn begin(
        &mut self,
        system: &dyn System,
        entries: &[StateEntry],
        domus: impl Iterator<Item = DomuName>,
    ) -> Result<(), Failure> {
        let still_away = entries
            .iter()
            .filter(|entry| self.is_away_by_shutdown(entry))
            .map(|entry| (entry.domu.clone(), Some(entry.since)));
        let leaving_now = domus.map(|domu| (domu, None));
        *self = EvacuatedDomus {
            domus: still_away.chain(leaving_now).collect(),
            begun: Some(Moment::from(system.now())),
            ended: None,
        };
        self.write(system)
    }

    /// Notes that the same shutdown migrates these domUs as well.
    pub(crate) fn add(
        &mut self,
        system: &dyn System,
        domus: impl Iterator<Item = DomuName>,
    ) -> Result<(), Failure> {
        let count_before = self.domus.len();
        for domu in domus.map(|domu| (domu, None)) {
            if !self.domus.contains(&domu) {
                self.domus.push(domu);
            }
        }
        if self.domus.len() == count_before {
            Ok(())
        } else {
            self.write(system)
        }
    }

    /// Notes that these domUs are about to migrate back. If that fails, the state file gets a new
    /// time for the domU, and it must still count as sent away by the shutdown.
    pub(crate) fn begin_return(
        &mut self,
        system: &dyn System,
        domus: impl Iterator<Item = DomuName>,
    ) -> Result<(), Failure> {
        // `add` lists them without a time. With no end either, `is_away_by_shutdown` accepts any
        // later time.
        self.ended = None;
        self.add(system, domus)?;
        self.write(system)
    }

    /// Ends the list when the shutdown has migrated what it could. Notes the time of each domU that
    /// is away, keeps those whose migrations were interrupted, and removes those that are still
    /// here.
    pub(crate) fn end(
        &mut self,
        system: &dyn System,
        status_file: &StateFile,
    ) -> Result<(), Failure> {
        self.domus.retain_mut(|(domu, since)| {
            let entry = status_file.state_entry(domu);
            if since.is_none()
                && let Some(entry) = entry
                && entry.state == MigrationState::Away
                && entry.resources_to_restore.is_empty()
            {
                // The migration is complete, with its cleanup.
                *since = Some(entry.since);
            }
            // A domU with neither a time nor an entry in the state file has not left.
            since.is_some() || entry.is_some()
        });
        let is_over = self.domus.iter().all(|(_, since)| since.is_some());
        self.ended = is_over.then(|| Moment::from(system.now()));
        self.write(system)
    }

    /// The explanation for a domU that is on the list but does not come back, because it was away
    /// before the shutdown began. `None` for any other domU.
    pub(crate) fn why_not_brought_back(&self, entry: &StateEntry) -> Option<String> {
        let is_listed_without_time = self.domus.contains(&(entry.domu.clone(), None));
        let begun = self.begun?;
        if !is_listed_without_time || entry.since >= begun {
            return None;
        }
        (entry.state == MigrationState::Away && !self.is_away_by_shutdown(entry)).then(|| {
            format!(
                "{} was migrated at {}, not by the shutdown that began at {begun}, and stays there; to bring it back: {}",
                entry.domu, entry.since, OwnCommand::Reverse(&entry.domu)
            )
        })
    }

    /// Whether a domU is away because of a shutdown.
    pub(crate) fn is_away_by_shutdown(&self, entry: &StateEntry) -> bool {
        let left_during_shutdown = self.begun.is_some_and(|begun| begun <= entry.since)
            && self.ended.is_none_or(|ended| entry.since <= ended);
        // A time on the list must be that of the state file. A domU without one must have left
        // while the last shutdown ran.
        let time_fits = |since: &Option<Moment>| {
            since.map_or(left_during_shutdown, |since| since == entry.since)
        };
        let mut domus = self.domus.iter();
        entry.state == MigrationState::Away
            && domus.any(|(domu, since)| *domu == entry.domu && time_fits(since))
    }

    fn parse(text: &str) -> EvacuatedDomus {
        let moment = |word: &str| humantime::parse_rfc3339(word).ok().map(Moment::from);
        let mut sent = EvacuatedDomus::default();
        for line in text.lines() {
            let words: Vec<&str> = line.split(' ').collect();
            match words[..] {
                ["begun", time] => sent.begun = moment(time),
                ["ended", time] => sent.ended = moment(time),
                ["domu", name] => sent
                    .domus
                    .extend(name.parse().ok().map(|domu| (domu, None))),
                ["before", name, time] => {
                    let domu = name.parse().ok().zip(moment(time));
                    sent.domus
                        .extend(domu.map(|(domu, since)| (domu, Some(since))));
                }
                _ => {}
            }
        }
        sent
    }

    fn text(&self) -> String {
        let mut text =
            "# What `xen-migrate migrate --shutdown` sent away; `xen-migrate reverse ALL --return` brings it back.\n".to_string();
        for (word, moment) in [("begun", self.begun), ("ended", self.ended)] {
            if let Some(moment) = moment {
                text += &format!("{word} {moment}\n");
            }
        }
        for (domu, since) in &self.domus {
            text += &match since {
                None => format!("domu {domu}\n"),
                Some(since) => format!("before {domu} {since}\n"),
            };
        }
        text
    }

    fn write(&self, system: &dyn System) -> Result<(), Failure> {
        let written = system.replace(Path::new(PATH), self.text().as_bytes());
        written.map_err(|why| {
            let text = msg!("cannot write {}: {}", PATH, why);
            Failure::new(Exit::Failed, text)
        })
    }
}

/// Keeps only those domUs in the file for which `stays` is true. The file is read anew, because
/// another process may have changed it.
pub(crate) fn retain(
    system: &dyn System,
    stays: impl Fn(&DomuName) -> bool,
) -> Result<(), Failure> {
    // If the lock is not free within this time, the list is changed without it.
    let limit = Duration::from_millis(2500);
    let purpose = "writing what a shutdown sent away";
    let _lock = brief_lock(system, "sent-at-shutdown", purpose, limit);
    let mut sent = EvacuatedDomus::read(system)?;
    let count_before = sent.domus.len();
    sent.domus.retain(|(domu, _)| stays(domu));
    if sent.domus.len() == count_before {
        Ok(())
    } else {
        sent.write(system)
    }
}

/// Removes a domU from the list before it migrates, unless this host shuts down.
pub(crate) fn unlist_before_migration(context: Context<'_>, domu: &DomuName) {
    let system = context.system;
    if why_shutting_down(system).is_none()
        && let Err(failure) = retain(system, |other| other != domu)
    {
        context
            .console
            .print_message(To::Err, &msg!("note: {}", failure.text()));
    }
}

pub(super) fn audit(audit: &mut FileAudit<'_>) {
    audit.check_lines(OwnFile::SentAtShutdown, PATH, |line| {
        line.starts_with('#') || EvacuatedDomus::parse(line) != EvacuatedDomus::default()
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state_entry(domu: &str, since: u64) -> StateEntry {
        StateEntry {
            domu: domu.parse().unwrap(),
            state: MigrationState::Away,
            host: "beta".parse().unwrap(),
            since: Moment(since),
            resources_to_restore: vec![],
            home: None,
            previous_host: None,
            never_ran_here: false,
        }
    }

    #[test]
    fn what_went_at_another_time_went_for_another_reason() {
        let (begun, ended) = (Some(Moment(100)), Some(Moment(200)));
        let mut sent = EvacuatedDomus {
            domus: vec![
                ("web".parse().unwrap(), None),
                ("db".parse().unwrap(), Some(Moment(50))),
            ],
            begun,
            ended,
        };
        assert_eq!(EvacuatedDomus::parse(&sent.text()), sent);
        assert!(
            sent.is_away_by_shutdown(&state_entry("web", 100))
                && sent.is_away_by_shutdown(&state_entry("web", 200))
        );
        assert!(
            !sent.is_away_by_shutdown(&state_entry("web", 99))
                && !sent.is_away_by_shutdown(&state_entry("web", 201))
                && !sent.is_away_by_shutdown(&state_entry("mail", 150))
        );
        assert!(
            sent.is_away_by_shutdown(&state_entry("db", 50))
                && !sent.is_away_by_shutdown(&state_entry("db", 150)),
            "an earlier shutdown sent it, and not the later migration"
        );
        sent.ended = None;
        assert_eq!(EvacuatedDomus::parse(&sent.text()), sent);
        assert!(
            sent.is_away_by_shutdown(&state_entry("web", 201)),
            "that run was killed, and the migration was recovered later"
        );
        assert!(!EvacuatedDomus::default().is_away_by_shutdown(&state_entry("web", 150)));
        assert!(
            sent.why_not_brought_back(&state_entry("web", 99))
                .is_some_and(|text| text.contains("not by the shutdown"))
        );
        assert!(
            sent.why_not_brought_back(&state_entry("web", 150))
                .is_none()
                && sent
                    .why_not_brought_back(&state_entry("mail", 99))
                    .is_none()
                && sent.why_not_brought_back(&state_entry("db", 50)).is_none()
        );
    }
}
