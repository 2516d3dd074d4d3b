//! The list of domUs that `migrate --shutdown` has migrated away. `reverse --evacuated` brings back
//! these, and none that a person has migrated.
//!
//! The state file says where each domU is, and since when. This file only says that a shutdown was
//! the reason, and the two are matched by time:
//!
//! 1. Before the first migration, the shutdown writes when it has begun, and lists its domUs
//!    without a time. Such a domU counts if it has left since that beginning.
//! 2. At its end, the shutdown gives each domU the time that the state file has for it. If the
//!    state file later has another time, the domU has left again for another reason.
//!
//! A shutdown that is killed never gets to step 2, so any later migration of a listed domU would be
//! taken for the shutdown's. To prevent that, `migrate` removes its domU from the list first.
//!
//! What an earlier shutdown has migrated away and is still away stays on the list, with its time.
//!
//! ```text
//! begun TIME         when the last shutdown began
//! ended TIME         when it ended
//! domu NAME          a domU without a time
//! before NAME TIME   a domU that is away since TIME
//! ```
//!
//! The file's first line is a comment.

use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{Failure, failed};
use crate::core::report::names::{DomuName, add_missing};
use crate::core::stored::state_file::{MigrationState, Moment, StateEntry, StateFile};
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
    /// A domU can be listed twice, with a time and without. It counts if either fits.
    domus: Vec<Evacuee>,
    /// When the last shutdown began.
    begun: Option<Moment>,
    /// When its last migration was over. `None` leaves that open, so that a domU without a time
    /// counts however late it has left.
    ended: Option<Moment>,
}

/// One domU on the list.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Evacuee {
    domu: DomuName,
    /// The time that the state file has for the domU. `None` until a shutdown has seen at its end
    /// that the migration is complete.
    away_since: Option<Moment>,
}

impl Evacuee {
    fn without_time(domu: DomuName) -> Evacuee {
        Evacuee {
            domu,
            away_since: None,
        }
    }

    fn with_time(domu: DomuName, since: Moment) -> Evacuee {
        Evacuee {
            domu,
            away_since: Some(since),
        }
    }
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
            .map(|entry| Evacuee::with_time(entry.domu.clone(), entry.since));
        let leaving_now = domus.map(Evacuee::without_time);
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
        add_missing(&mut self.domus, domus.map(Evacuee::without_time));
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
        // List them once more without a time, and leave the end open. Then any later time fits.
        self.ended = None;
        self.add(system, domus)?;
        // `add` has written nothing if they were all listed like that, but `ended` has changed.
        self.write(system)
    }

    /// Ends the list when the shutdown has migrated what it could. Notes the time of each domU that
    /// is away, keeps those whose migrations were interrupted, and removes those that are still
    /// here.
    pub(crate) fn end(
        &mut self,
        system: &dyn System,
        state_file: &StateFile,
    ) -> Result<(), Failure> {
        self.domus.retain_mut(|evacuee| {
            if evacuee.away_since.is_some() {
                return true;
            }
            // Without an entry in the state file, the domU has not left.
            let Some(entry) = state_file.state_entry(&evacuee.domu) else {
                return false;
            };
            let is_complete =
                entry.state == MigrationState::Away && entry.resources_to_restore.is_empty();
            if is_complete {
                evacuee.away_since = Some(entry.since);
            }
            true
        });
        // An interrupted migration may be completed later by `recover`, so it keeps the end open.
        let is_over = self.domus.iter().all(|it| it.away_since.is_some());
        self.ended = is_over.then(|| Moment::from(system.now()));
        self.write(system)
    }

    /// The explanation for a domU that is on the list but does not come back, because it was away
    /// before the shutdown began. `None` for any other domU.
    pub(crate) fn why_not_brought_back(&self, entry: &StateEntry) -> Option<String> {
        let begun = self.begun?;
        let without_time = Evacuee::without_time(entry.domu.clone());
        let was_away_before = entry.state == MigrationState::Away && entry.since < begun;
        // It does come back if it is also listed with the time of an earlier shutdown.
        let stays_away = self.domus.contains(&without_time)
            && was_away_before
            && !self.is_away_by_shutdown(entry);
        stays_away.then(|| {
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
        let time_fits = |evacuee: &Evacuee| match evacuee.away_since {
            Some(since) => since == entry.since,
            None => left_during_shutdown,
        };
        let mut listed = self.domus.iter();
        entry.state == MigrationState::Away
            && listed.any(|evacuee| evacuee.domu == entry.domu && time_fits(evacuee))
    }

    /// Parses the file. Lines that are not understood are skipped, and [`audit`] reports them.
    fn parse(text: &str) -> EvacuatedDomus {
        let moment = |word: &str| humantime::parse_rfc3339(word).ok().map(Moment::from);
        let mut list = EvacuatedDomus::default();
        for line in text.lines() {
            let words: Vec<&str> = line.split(' ').collect();
            match words[..] {
                ["begun", time] => list.begun = moment(time),
                ["ended", time] => list.ended = moment(time),
                ["domu", name] => {
                    if let Ok(domu) = name.parse() {
                        list.domus.push(Evacuee::without_time(domu));
                    }
                }
                ["before", name, time] => {
                    if let (Ok(domu), Some(since)) = (name.parse(), moment(time)) {
                        list.domus.push(Evacuee::with_time(domu, since));
                    }
                }
                _ => {}
            }
        }
        list
    }

    fn text(&self) -> String {
        let mut text =
            "# What `xen-migrate migrate --shutdown` sent away; `xen-migrate reverse ALL --evacuated` brings it back.\n".to_string();
        for (word, moment) in [("begun", self.begun), ("ended", self.ended)] {
            if let Some(moment) = moment {
                text += &format!("{word} {moment}\n");
            }
        }
        for Evacuee { domu, away_since } in &self.domus {
            text += &match away_since {
                None => format!("domu {domu}\n"),
                Some(since) => format!("before {domu} {since}\n"),
            };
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
    list.domus.retain(|evacuee| stays(&evacuee.domu));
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
        line.starts_with('#') || EvacuatedDomus::parse(line) != EvacuatedDomus::default()
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state_entry(domu: &str, since: u64) -> StateEntry {
        let (domu, host) = (domu.parse().unwrap(), "beta".parse().unwrap());
        StateEntry::new(&domu, MigrationState::Away, &host, Moment(since))
    }

    #[test]
    fn what_went_at_another_time_went_for_another_reason() {
        let (begun, ended) = (Some(Moment(100)), Some(Moment(200)));
        let mut sent = EvacuatedDomus {
            domus: vec![
                Evacuee::without_time("web".parse().unwrap()),
                Evacuee::with_time("db".parse().unwrap(), Moment(50)),
            ],
            begun,
            ended,
        };
        assert_eq!(EvacuatedDomus::parse(&sent.text()), sent);
        let counts = |domu, since| sent.is_away_by_shutdown(&state_entry(domu, since));
        assert!(counts("web", 100) && counts("web", 200));
        assert!(!counts("web", 99) && !counts("web", 201) && !counts("mail", 150));
        assert!(
            counts("db", 50) && !counts("db", 150),
            "an earlier shutdown sent it, and not the later migration"
        );
        sent.ended = None;
        assert_eq!(EvacuatedDomus::parse(&sent.text()), sent);
        assert!(
            sent.is_away_by_shutdown(&state_entry("web", 201)),
            "that run was killed, and the migration was recovered later"
        );
        assert!(!EvacuatedDomus::default().is_away_by_shutdown(&state_entry("web", 150)));
        let why = |domu, since| sent.why_not_brought_back(&state_entry(domu, since));
        assert!(why("web", 99).is_some_and(|text| text.contains("not by the shutdown")));
        assert!(why("web", 150).is_none() && why("mail", 99).is_none() && why("db", 50).is_none());
    }
}
