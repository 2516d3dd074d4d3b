//! What a host remembers of a domU: its last `stop` or `start`, a takeover, and the config
//! that a peer has sent.

use crate::core::report::message::Message;
use crate::core::report::names::HostName;
use crate::core::stored::dead_host::BitmapUuids;
use crate::core::stored::stale_generations::OldGeneration;
use crate::core::stored::state_file::Moment;
use crate::msg;
use serde::{Deserialize, Serialize};

/// One domU's part of a host's record.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DomuRecord {
    /// The last `stop` or `start` that this host knows of.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mark: Option<StopMark>,
    /// The last config that a peer has sent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub config: Option<ReceivedConfig>,
    /// Set while this host keeps the domU in place of its home.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub takeover: Option<Takeover>,
    /// Since that takeover, the domU has run on the disks that this host has outside DRBD. So
    /// they hold its data, and later starts may use them although this is not its home.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_accepted_local_disks: bool,
    /// `start` has started the domU here, although its home is another host. It boots here like a
    /// visitor, until it is stopped or runs elsewhere.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_started_as_standby: bool,
    /// What failovers have left behind, until `host/stale_generations` has moved it into its record.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub abandoned: Vec<OldGeneration>,
    /// Likewise, what this host has written without its peer.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub forks: Vec<DataFork>,
}

/// A data generation that a host has begun without its peer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataFork {
    /// What a failover on the peer would have recorded.
    pub common: OldGeneration,
    pub current: BitmapUuids,
}

/// The record that this host keeps a domU in place of its home.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Takeover {
    /// The domU's home. `None`: it is not known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub home: Option<HostName>,
}

/// A config that a peer has sent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReceivedConfig {
    pub from: HostName,
    pub since: Moment,
    /// The config's checksum, as in [`crate::core::view::ConfigView`].
    pub digest: String,
}

/// The last `stop` or `start` of a domU. A `start` leaves a mark, too, so that a host that has
/// missed it does not spread the `stop` again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StopMark {
    /// `true` for a `stop`, and `false` for a `start`.
    pub off: bool,
    /// Of two marks, that with the higher number counts.
    pub serial: u64,
    pub since: Moment,
    /// Who has asked for it: a user, a peer or Pacemaker. If that is not known, it is the host on
    /// which the command ran.
    pub by: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// The longest text in a mark, in characters. A mark has to fit into a request.
const MAX_TEXT_CHARS: usize = 200;

impl StopMark {
    /// A mark that replaces the newest one that is known. Its serial is the current time, so that
    /// it also replaces the marks of hosts that could not be asked. If a wrong clock makes that too
    /// low, it is one more than the newest serial.
    pub fn superseding(
        newest: Option<&StopMark>,
        off: bool,
        now: Moment,
        by: &str,
        reason: Option<&str>,
    ) -> StopMark {
        let short = |text: &str| text.chars().take(MAX_TEXT_CHARS).collect();
        let next = newest.map_or(0, |mark| mark.serial.saturating_add(1));
        StopMark {
            off,
            serial: next.max(now.0),
            since: now,
            by: short(by),
            reason: reason.map(short),
        }
    }

    /// Whether this mark counts instead of `other`. Of two that were made in the same second,
    /// `stop` counts.
    pub fn replaces(&self, other: Option<&StopMark>) -> bool {
        other.is_none_or(|other| self.rank() > other.rank())
    }

    /// The order of marks: by serial, and with equal serials a `stop` above a `start`.
    fn rank(&self) -> (u64, bool) {
        (self.serial, self.off)
    }

    /// Whether the mark's texts are short and safe to print. A peer may have sent anything.
    pub(crate) fn is_well_formed(&self) -> bool {
        [&self.by]
            .into_iter()
            .chain(&self.reason)
            .all(|text| text.chars().count() <= MAX_TEXT_CHARS && !text.contains(char::is_control))
    }

    /// Who has stopped the domU, and why: `stopped by admin (sudo): disk check`.
    pub fn describe(&self) -> Message {
        match &self.reason {
            Some(reason) => msg!("stopped by {}: {}", self.by, reason),
            None => msg!("stopped by {}", self.by),
        }
    }
}

/// The mark that counts among these.
pub(crate) fn newest<'a>(marks: impl IntoIterator<Item = &'a StopMark>) -> Option<&'a StopMark> {
    marks.into_iter().max_by_key(|mark| mark.rank())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mark(newest: Option<&StopMark>, off: bool, now: u64) -> StopMark {
        StopMark::superseding(newest, off, Moment(now), "root", None)
    }

    #[test]
    fn a_start_replaces_the_stop_although_its_clock_is_behind() {
        let stop = mark(None, true, 1000);
        for now in [1, 1000, 2000] {
            let start = mark(Some(&stop), false, now);
            assert!(start.replaces(Some(&stop)) && !stop.replaces(Some(&start)));
            assert_eq!(newest([&start, &stop]), Some(&start));
        }
        assert!(!stop.replaces(Some(&stop)));
    }

    #[test]
    fn of_marks_that_do_not_know_each_other_the_later_one_counts() {
        let (stop, start) = (mark(None, true, 1000), mark(None, false, 1001));
        assert_eq!(newest([&start, &stop]), Some(&start));
        let at_once = mark(None, false, 1000);
        assert_eq!(newest([&stop, &at_once]), Some(&stop));
    }

    #[test]
    fn a_long_reason_is_cut_and_an_escape_is_refused() {
        let long = "é".repeat(1000);
        let mut mark = StopMark::superseding(None, true, Moment(1), "root", Some(&long));
        assert!(mark.is_well_formed());
        mark.by = "\x1b[2J".to_string();
        assert!(!mark.is_well_formed());
    }
}
