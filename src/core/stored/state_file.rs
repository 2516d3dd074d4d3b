//! The state file, `/etc/xen/migrate-status.txt`: where each domU went, and which migrations have
//! not ended. Only this program writes it. `state_file` in the code comes from the file's name.
//!
//! It looks like the table: `domU  state  host  since  [key=value…]`. Its header explains it, and
//! its last line proves that the file is complete. A domU without an entry is at home, and nothing
//! is left to do for it. Without the explanations in its header, a file looks like this:
//!
//! ```text
//! # version 1
//! # record of alpha
//! web   away     beta  2026-11-23T01:02:03Z
//! mail  leaving  beta  2026-11-23T01:05:00Z open=r1
//! # EOF rows=2
//! ```

use crate::core::config::file_error::Fault;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName, join};
use crate::msg;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use strum::{Display, EnumString, VariantArray};

/// The path of the state file.
pub const PATH: &str = "/etc/xen/migrate-status.txt";

/// The path of its duplicate. It survives if `/etc/xen` is emptied or overwritten with that of
/// another host.
pub(crate) const DUPLICATE_PATH: &str = "/var/lib/xen-migrate/migrate-status.txt";

/// The format that this program writes. It reads older ones and refuses newer ones.
pub const VERSION: u32 = 1;

/// Where a migration has taken a domU, as one host records it. "The host" is the other one,
/// [`StateEntry::host`].
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Display, EnumString, VariantArray,
)]
#[serde(rename_all = "lowercase")]
#[strum(serialize_all = "lowercase")]
pub enum MigrationState {
    /// Migrating from here to the host.
    Leaving,
    /// Migrated to the host; its home is here.
    Away,
    /// Migrating from the host back to here, its home.
    Returning,
    /// Migrating from the host to here.
    Arriving,
    /// Running here, migrated from the host; its home is elsewhere.
    Visiting,
    /// Was visiting, and was forwarded to the host.
    Passed,
    /// Only a cleanup is pending, wherever the domU is.
    #[serde(rename = "here")]
    #[strum(serialize = "here")]
    Cleanup,
}

impl MigrationState {
    /// Whether a migration was begun, and its end was not recorded.
    pub(crate) fn is_in_flight(self) -> bool {
        matches!(
            self,
            MigrationState::Leaving | MigrationState::Returning | MigrationState::Arriving
        )
    }

    /// Whether the domU is migrating to this host.
    pub fn is_incoming(self) -> bool {
        matches!(self, MigrationState::Returning | MigrationState::Arriving)
    }
}

/// A time, in seconds since 1970.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Moment(pub u64);

impl From<SystemTime> for Moment {
    fn from(time: SystemTime) -> Self {
        Moment(time.duration_since(UNIX_EPOCH).map_or(0, |d| d.as_secs()))
    }
}

impl fmt::Display for Moment {
    /// Formats the time as RFC 3339, in UTC.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // RFC 3339 ends with the year 9999.
        const END_OF_YEAR_9999: u64 = 253_402_300_799;
        let time = UNIX_EPOCH + Duration::from_secs(self.0.min(END_OF_YEAR_9999));
        f.pad(&humantime::format_rfc3339_seconds(time).to_string())
    }
}

/// One line of the state file: the state of one domU.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateEntry {
    pub domu: DomuName,
    pub state: MigrationState,
    /// The other host.
    pub host: HostName,
    pub since: Moment,
    /// Resources whose options (`allow-two-primaries`, `fencing`) may still differ from drbd.conf
    /// on this host. In the file, this is `open=`.
    #[serde(default, rename = "open")]
    pub resources_to_restore: Vec<ResourceName>,
    /// The domU's home. `None`: it is `host` or this host, depending on the state.
    #[serde(default)]
    pub home: Option<HostName>,
    /// The host of the previous entry, so that it can be restored if the migration fails (`from=`).
    /// If a visiting domU is `Leaving`, this is the host from which it came. If a domU that was
    /// forwarded from here is `Arriving`, it is the host to which it was forwarded.
    #[serde(default, rename = "from")]
    pub previous_host: Option<HostName>,
    /// Set for an arriving domU if the receiver has ended before it got the permission to run,
    /// the "GO" of the source's `xl`. So the domU has never run here (`go=never`).
    #[serde(default, rename = "never")]
    pub never_ran_here: bool,
}

impl StateEntry {
    /// Whether something of a migration is left for `recover`: its end, or DRBD's options.
    pub(crate) fn is_unfinished(&self) -> bool {
        self.state.is_in_flight() || !self.resources_to_restore.is_empty()
    }

    /// Whether the migration has ended, and has not taken the domU to another host.
    pub(crate) fn has_domu_here(&self) -> bool {
        matches!(
            self.state,
            MigrationState::Cleanup | MigrationState::Visiting
        )
    }

    pub fn new(
        domu: &DomuName,
        state: MigrationState,
        host: &HostName,
        since: Moment,
    ) -> StateEntry {
        let (domu, host) = (domu.clone(), host.clone());
        StateEntry {
            domu,
            state,
            host,
            since,
            resources_to_restore: vec![],
            home: None,
            previous_host: None,
            never_ran_here: false,
        }
    }

    /// The domU's home. `this_host` is the host that has this entry.
    pub(crate) fn home_for<'a>(&'a self, this_host: &'a HostName) -> &'a HostName {
        match (&self.home, self.state) {
            (Some(home), _) => home,
            (
                None,
                MigrationState::Visiting | MigrationState::Passed | MigrationState::Arriving,
            ) => &self.host,
            (None, _) => this_host,
        }
    }

    /// The entry of a domU that was forwarded from here and is back: it is visiting again.
    pub(crate) fn as_visiting_again(&self) -> StateEntry {
        let home = self.home.as_ref().unwrap_or(&self.host);
        StateEntry {
            state: MigrationState::Visiting,
            host: home.clone(),
            ..self.clone()
        }
    }

    /// Whether the domU is visiting, and came from `host` or has its home there.
    pub(crate) fn is_visiting_from(&self, host: &HostName) -> bool {
        self.state == MigrationState::Visiting
            && (self.host == *host || self.home.as_ref() == Some(host))
    }

    /// The entry in a few words: `away on dom0-beta`.
    pub fn describe(&self) -> Message {
        match self.state {
            MigrationState::Cleanup => msg!("here, cleanup pending on {}", self.host),
            MigrationState::Leaving => msg!("to {}", self.host),
            MigrationState::Away => msg!("away on {}", self.host),
            MigrationState::Returning => msg!("back from {}", self.host),
            MigrationState::Arriving => msg!("from {}", self.host),
            MigrationState::Visiting => msg!("visiting from {}", self.host),
            MigrationState::Passed => msg!("forwarded to {}", self.host),
        }
    }
}

/// The parsed state file.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct StateFile {
    /// The host that wrote the file; `None`: it was written by hand.
    pub written_by: Option<HostName>,
    /// The entries, at most one for each domU, oldest first.
    pub state_entries: Vec<StateEntry>,
}

impl StateFile {
    /// The host that has written this file, if it is not `this_host`.
    pub(crate) fn other_writer(&self, this_host: &HostName) -> Option<&HostName> {
        self.written_by
            .as_ref()
            .filter(|writer| *writer != this_host)
    }

    /// The domUs that have an entry.
    pub(crate) fn domus(&self) -> impl Iterator<Item = &DomuName> {
        self.state_entries.iter().map(|entry| &entry.domu)
    }

    pub fn state_entry(&self, domu: &DomuName) -> Option<&StateEntry> {
        self.state_entries.iter().find(|entry| &entry.domu == domu)
    }

    /// Replaces the entry of the domU, or appends it.
    pub fn set_entry(&mut self, entry: StateEntry) {
        let mut entries = self.state_entries.iter_mut();
        match entries.find(|old| old.domu == entry.domu) {
            Some(existing) => *existing = entry,
            None => self.state_entries.push(entry),
        }
    }

    pub fn remove_entry(&mut self, domu: &DomuName) {
        self.state_entries.retain(|entry| &entry.domu != domu);
    }

    /// The text of the file, with its header and its last line.
    pub(crate) fn to_text(&self) -> String {
        let mut text = format!(
            "# The migrated domUs of this host. Written by xen-migrate; look with `xen-migrate status`.\n\
             # <domu>  <state>  <host>  <since>  <details>\n\
             # away: migrated to the host, its home is here. visiting: came from the host, its home is elsewhere.\n\
             # passed: was visiting, and was forwarded to the host. here: is at home, but cleanup is pending.\n\
             # leaving, returning, arriving: is migrating; if that was interrupted: xen-migrate recover\n\
             # open=: DRBD resources whose options may still differ from drbd.conf. home=, from=: where a visitor belongs, and came from\n\
             # (arriving: where it had gone on to from here).\n\
             # version {VERSION}\n"
        );
        if let Some(writer) = &self.written_by {
            text += &format!("# record of {writer}\n");
        }
        for entry in &self.state_entries {
            text += &format!(
                "{:<24} {:<9} {:<20} {}",
                entry.domu, entry.state, entry.host, entry.since
            );
            if !entry.resources_to_restore.is_empty() {
                text += &format!(" open={}", join(&entry.resources_to_restore, ","));
            }
            if let Some(home) = &entry.home {
                text += &format!(" home={home}");
            }
            if let Some(from) = &entry.previous_host {
                text += &format!(" from={from}");
            }
            if entry.never_ran_here {
                text += " go=never";
            }
            text += "\n";
        }
        text += &format!("# EOF rows={}\n", self.state_entries.len());
        text
    }
}

/// Parses the state file. One fault fails the whole file: a domU whose entry was skipped would seem
/// to be at home, and could be started a second time.
pub fn parse(text: &str) -> Result<StateFile, Vec<Fault>> {
    let mut state_file = StateFile::default();
    // 0: a file without a version line, written by hand or by an old script.
    let mut version = 0;
    let mut declared_rows = None;
    let mut faults = Vec::new();
    let mut last_line = 1;
    let mut domus = BTreeSet::new();
    for (line, number) in text.lines().zip(1..) {
        if !line.trim().is_empty() {
            last_line = number;
        }
        let mut fault = |what: &str, expected: &str| {
            faults.push(Fault::new(number, 1, what, expected));
        };
        if let Some(comment) = line.strip_prefix('#') {
            let comment = comment.trim();
            if let Some(word) = comment.strip_prefix("version ") {
                // A version that is no number counts as a newer one.
                version = word.trim().parse().unwrap_or(u32::MAX);
                if version > VERSION {
                    let what = format!("format version {word}, written by a newer xen-migrate");
                    return Err(vec![Fault::new(number, 3, what, "version 1 at most")]);
                }
            } else if let Some(host) = comment.strip_prefix("record of ") {
                state_file.written_by = host.trim().parse().ok();
                if state_file.written_by.is_none() {
                    fault("this is no host", "the Dom0 whose record this is");
                }
            } else if let Some(word) = comment.strip_prefix("EOF rows=") {
                declared_rows = word.parse::<usize>().ok();
            }
        } else if !line.trim().is_empty() {
            match parse_state_entry(line) {
                Some(state_entry) if !domus.insert(state_entry.domu.clone()) => {
                    fault("the domU is listed twice", "one row for each domU");
                }
                Some(state_entry) => state_file.state_entries.push(state_entry),
                None => fault(
                    "this entry is not understood",
                    "DOMU STATE HOST 2026-11-23T01:02:03Z [open=… home=… from=…]",
                ),
            }
        }
    }
    let entries = &state_file.state_entries;
    // A file without a version needs at least one entry. Otherwise it may be a file of this program
    // that was cut off in its header.
    let is_whole = match version {
        0 => !entries.is_empty(),
        _ => declared_rows == Some(entries.len()),
    };
    if faults.is_empty() && !is_whole {
        let what = "the record is empty or cut off";
        let expected = "as many rows as `# EOF rows=…` says";
        faults.push(Fault::new(last_line, 1, what, expected));
    }
    if faults.is_empty() {
        Ok(state_file)
    } else {
        Err(faults)
    }
}

/// Parses one entry, `DOMU STATE HOST SINCE [key=value…]`. `None` if any word is not understood.
fn parse_state_entry(line: &str) -> Option<StateEntry> {
    let mut words = line.split_whitespace();
    let domu = words.next()?.parse().ok()?;
    let state = words.next()?.parse().ok()?;
    let host = words.next()?.parse().ok()?;
    let since = humantime::parse_rfc3339(words.next()?).ok()?;
    let mut entry = StateEntry::new(&domu, state, &host, since.into());
    for word in words {
        match word.split_once('=')? {
            ("open", list) => {
                let names = list.split(',').map(|name| name.parse().ok());
                entry.resources_to_restore = names.collect::<Option<_>>()?;
            }
            ("home", host) => entry.home = Some(host.parse().ok()?),
            ("from", host) => entry.previous_host = Some(host.parse().ok()?),
            ("go", "never") => entry.never_ran_here = true,
            _ => return None,
        }
    }
    Some(entry)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample() -> StateFile {
        let state_entry = |domu: &str, state, host: &str| {
            let (domu, host) = (domu.parse().unwrap(), host.parse().unwrap());
            StateEntry::new(&domu, state, &host, Moment(1_795_000_000))
        };
        let mut state_file = StateFile {
            written_by: Some("dom0-alpha".parse().unwrap()),
            state_entries: vec![],
        };
        state_file.set_entry(state_entry("web", MigrationState::Away, "dom0-beta"));
        let mut mail = state_entry("mail", MigrationState::Leaving, "dom0-gamma");
        mail.resources_to_restore = vec!["r0".parse().unwrap(), "r1".parse().unwrap()];
        mail.home = Some("dom0-delta".parse().unwrap());
        mail.previous_host = Some("dom0-beta".parse().unwrap());
        mail.never_ran_here = true;
        state_file.set_entry(mail);
        state_file
    }

    #[test]
    fn what_is_written_is_read_back() {
        let state_file = sample();
        assert_eq!(parse(&state_file.to_text()), Ok(state_file));
        assert_eq!(
            parse(&StateFile::default().to_text()),
            Ok(StateFile::default())
        );
    }

    #[test]
    fn a_state_file_that_was_cut_off_at_any_byte_is_refused() {
        let text = sample().to_text();
        for cut in 0..text.len() - 1 {
            let part = &text[..cut];
            assert!(parse(part).is_err(), "cut at {cut}");
        }
    }

    #[test]
    fn empty_newer_or_unknown_files_are_refused_with_a_place() {
        assert_eq!(parse("").unwrap_err()[0].line, 1);
        let fault = |text: &str| parse(text).unwrap_err()[0].what.english();
        assert!(fault("\n \n").contains("empty"));
        let newer = sample().to_text().replace("version 1", "version 2");
        assert!(fault(&newer).contains("newer"));
        for entry in [
            "web gone beta 2026-01-01T00:00:00Z",
            "web away -beta 2026-01-01T00:00:00Z",
            "web away beta yesterday",
            "web away",
            "web away beta 2026-01-01T00:00:00Z colour=red",
            "web away beta 2026-01-01T00:00:00Z open=r0,,r1",
        ] {
            let faults = parse(&format!("\n{entry}")).unwrap_err();
            assert_eq!((faults.len(), faults[0].line), (1, 2), "{entry}");
        }
    }

    #[test]
    fn a_file_without_a_version_is_an_old_one_and_stays_readable() {
        let state_file = parse("# old\nweb\taway\tbeta\t2026-01-01T00:00:00Z\n").unwrap();
        assert_eq!(state_file.state_entries.len(), 1);
    }

    #[test]
    fn two_rows_for_one_domu_are_a_fault() {
        let text = "web away a 2026-01-01T00:00:00Z\nweb away b 2026-01-01T00:00:00Z\n";
        assert_eq!(parse(text).unwrap_err()[0].line, 2);
    }
}
