//! What was done to the domUs of this host: the entries of `xen-migrate history`, and their file,
//! which has one line of JSON for each.

use crate::core::report::exit::Exit;
use crate::core::report::names::{DomuName, HostName};
use crate::core::stored::state_file::Moment;
use serde::{Deserialize, Serialize};
use std::fmt;
use strum::IntoStaticStr;

/// The largest size of the file in bytes, which is about 3,000 entries. The oldest go first.
pub(crate) const MAX_FILE_BYTES: usize = 512 * 1024;

/// What was done to a domU. The name of a variant is its word in the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub(crate) enum Operation {
    Migrate,
    Reverse,
    MigrateCold,
    ReverseCold,
    /// The target's side of a migration that a peer has begun.
    Receive,
    Recover,
    Failover,
    Start,
    Stop,
    Restart,
    Forget,
    ReplaceConfig,
    DiskAdd,
    DiskGrow,
    DiskMove,
    DiskRebuild,
    Snapshot,
    Rollback,
    Create,
    Edit,
    MakeHome,
    Remove,
}

impl Operation {
    pub(crate) fn word(self) -> &'static str {
        self.into()
    }
}

/// One entry of the history. `action` and `outcome` are strings and not enums, so that an entry
/// can be shown even if a later version has written it, with a new word.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HistoryRecord {
    /// When it began.
    #[serde(with = "rfc3339")]
    pub time: Moment,
    pub domu: DomuName,
    /// The [`Operation`], as its [word](Operation::word).
    pub action: String,
    /// The host that the domU has left, or on which it was stopped.
    pub from: Option<HostName>,
    /// The host that the domU has gone to, or on which it was started.
    pub to: Option<HostName>,
    /// A user, a peer, `boot`, `Pacemaker` or `system`.
    pub who: String,
    pub seconds: u64,
    /// How long the guest stood still in a live migration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pause_ms: Option<u32>,
    /// The figures of a live migration that this host has sent.
    #[serde(rename = "copy", default, skip_serializing_if = "Option::is_none")]
    pub memory_copy: Option<MemoryCopy>,
    /// How it has ended: see [`outcome`].
    pub outcome: String,
    /// The exit code.
    pub exit: i32,
    /// Why it was done, as given with `--reason`.
    pub reason: Option<String>,
}

/// How the memory of a domU went to another host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MemoryCopy {
    pub memory_mib: u64,
    /// What went over the network, after compression. `None`: the transport does not tell.
    pub wire_mib: Option<u64>,
    pub seconds: u64,
}

/// The word for how an operation has ended. `is_cancelled`: by a signal, or because of a limit.
pub(crate) fn outcome(exit: Exit, is_cancelled: bool) -> &'static str {
    match exit {
        Exit::Done => "ok",
        Exit::Failed if is_cancelled => "cancelled",
        Exit::Failed => "failed",
        Exit::Usage | Exit::Refused => "refused",
        Exit::Unreachable => "unreachable",
        Exit::Undecided => "undecided",
        Exit::PartlyFailed => "partly",
    }
}

/// The line in the system log.
impl fmt::Display for HistoryRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.domu, self.action)?;
        match (&self.from, &self.to) {
            (Some(from), Some(to)) => write!(f, " from {from} to {to}")?,
            (Some(host), None) | (None, Some(host)) => write!(f, " on {host}")?,
            (None, None) => {}
        }
        write!(f, " by {}: {}", self.who, self.outcome)?;
        write!(f, " after {} s", self.seconds)?;
        if let Some(reason) = &self.reason {
            write!(f, ", reason: {reason}")?;
        }
        Ok(())
    }
}

/// The entries of the file, oldest first, and the number of lines that cannot be read.
pub(crate) fn parse(file: &[u8]) -> (Vec<HistoryRecord>, usize) {
    let mut records = Vec::new();
    let mut damaged = 0;
    let lines = file.split(|byte| *byte == b'\n');
    for line in lines.filter(|line| !line.trim_ascii().is_empty()) {
        match serde_json::from_slice(line) {
            Ok(record) => records.push(record),
            Err(_) => damaged += 1,
        }
    }
    (records, damaged)
}

/// The file with one more entry, and without the oldest lines beyond [`MAX_FILE_BYTES`].
pub(crate) fn with_record_appended(file: &[u8], record: &HistoryRecord) -> Vec<u8> {
    let mut file = file.to_vec();
    if !file.is_empty() && !file.ends_with(b"\n") {
        file.push(b'\n');
    }
    file.extend(serde_json::to_vec(record).unwrap_or_default());
    file.push(b'\n');

    let mut length = file.len();
    for line in file.split_inclusive(|byte| *byte == b'\n') {
        if length <= MAX_FILE_BYTES {
            break;
        }
        length -= line.len();
    }
    file.split_off(file.len() - length)
}

/// Who has typed a command, by the environment that `variable` reads. `None` for a service, which
/// has no login name.
pub(crate) fn invoking_user(variable: impl Fn(&str) -> Option<String>) -> Option<String> {
    let name = |key: &str| {
        let value = variable(key)?;
        let printable: String = value.chars().filter(|c| !c.is_control()).take(64).collect();
        (!printable.is_empty()).then_some(printable)
    };
    name("SUDO_USER")
        .map(|user| format!("{user} (sudo)"))
        .or_else(|| name("DOAS_USER").map(|user| format!("{user} (doas)")))
        .or_else(|| name("LOGNAME"))
}

/// Stores a [`Moment`] as a date and time of RFC 3339.
mod rfc3339 {
    use crate::core::stored::state_file::Moment;
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};

    pub(crate) fn serialize<S: Serializer>(
        time: &Moment,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        serializer.collect_str(time)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Moment, D::Error> {
        let text = String::deserialize(deserializer)?;
        humantime::parse_rfc3339(&text)
            .map(Moment::from)
            .map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(seconds: u64) -> HistoryRecord {
        HistoryRecord {
            time: Moment(1_800_000_000),
            domu: "web".parse().unwrap(),
            action: Operation::Migrate.word().to_string(),
            from: Some("dom0-a".parse().unwrap()),
            to: Some("dom0-b".parse().unwrap()),
            who: "admin (sudo)".to_string(),
            seconds,
            pause_ms: None,
            memory_copy: None,
            outcome: outcome(Exit::Done, false).to_string(),
            exit: 0,
            reason: Some("new \"fan\" $(id) é".to_string()),
        }
    }

    #[test]
    fn the_log_has_one_readable_line() {
        assert_eq!(
            record(12).to_string(),
            "web: migrate from dom0-a to dom0-b by admin (sudo): ok after 12 s, reason: new \"fan\" $(id) é"
        );
    }

    #[test]
    fn a_line_that_was_cut_off_costs_only_itself() {
        let first = with_record_appended(b"", &record(1));
        let text = with_record_appended(&[&first[..], b"{\"time\":"].concat(), &record(2));
        assert_eq!(parse(&text), (vec![record(1), record(2)], 1));
    }

    #[test]
    fn a_damaged_line_keeps_its_bytes() {
        let mut damaged = with_record_appended(b"", &record(1));
        let in_a_text = damaged.windows(3).position(|it| it == b"web").unwrap();
        damaged[in_a_text] = 0xff;
        let file = with_record_appended(&damaged, &record(2));
        assert!(file.starts_with(&damaged));
        assert_eq!(parse(&file), (vec![record(2)], 1));
    }

    #[test]
    fn a_full_file_loses_its_oldest_entries() {
        let line = with_record_appended(b"", &record(2));
        let mut full = with_record_appended(b"", &record(1));
        full.extend(line.repeat(MAX_FILE_BYTES / line.len() - 1));
        let text = with_record_appended(&full, &record(3));
        let (records, damaged) = parse(&text);
        assert!(text.len() <= MAX_FILE_BYTES && text.len() > MAX_FILE_BYTES - line.len());
        assert_eq!((records[0].seconds, damaged), (2, 0));
        assert_eq!(records.last(), Some(&record(3)));
    }

    #[test]
    fn the_user_is_the_one_behind_sudo() {
        let of = |variables: &[(&str, &str)]| {
            invoking_user(|key| {
                let found = variables.iter().find(|(name, _)| *name == key);
                found.map(|(_, value)| value.to_string())
            })
        };
        let sudo = [("LOGNAME", "root"), ("SUDO_USER", "ad\nmin")];
        assert_eq!(of(&sudo).as_deref(), Some("admin (sudo)"));
        assert_eq!(of(&sudo[..1]).as_deref(), Some("root"));
        assert_eq!(of(&[("USER", "root"), ("SUDO_USER", "")]), None);
    }
}
