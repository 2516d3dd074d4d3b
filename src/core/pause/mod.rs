//! The pause of a guest at the end of a live migration, and how `--max-pause` bounds it.
//!
//! Xen copies the memory in rounds: first all of it, then up to four times what has changed
//! meanwhile. Then it suspends the guest and makes the last copy, however much is left
//! (`xg_sr_save.c`). The pause lasts at least as long as that last copy.
//!
//! This file has the option, and the types in which the parts talk to each other:
//!
//! 1. The transport of `xl migrate` reports what passes through it as [`MemoryCopyEvent`]s.
//! 2. The `controller` answers with a cap that slows the guest's processors, and with a
//!    [`StreamControl`] for the stream.
//! 3. The transport writes [`TransportReport`]s to the log, where `xen-migrate` reads what was done.
//!
//! The controller measures with `rounds` and predicts with `outlook`. `cap` turns the speed that it
//! asks for into a cap of Xen's scheduler.

pub(crate) mod cap;
pub(crate) mod controller;
mod outlook;
mod rounds;
#[cfg(test)]
mod tests;

use crate::core::report::message::Message;
use crate::msg;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

/// `--max-pause`. `0` is no limit, and overrides a limit in the table entry or in the settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MaxPause(Duration);

impl MaxPause {
    const SHORTEST: Duration = Duration::from_millis(100);
    const LONGEST: Duration = Duration::from_secs(3600);

    pub(crate) fn limit(self) -> Option<Duration> {
        Some(self.0).filter(|time| !time.is_zero())
    }

    /// The option as one word of a command line, or of a request to a peer.
    pub(crate) fn argument(self) -> String {
        format!("--max-pause={self}")
    }
}

impl FromStr for MaxPause {
    /// What was expected instead of the text.
    type Err = Message;

    fn from_str(text: &str) -> Result<MaxPause, Self::Err> {
        if text == "0" {
            return Ok(MaxPause(Duration::ZERO));
        }
        if text.parse::<f64>().is_ok() {
            return Err(msg!("a unit, as in 1s"));
        }
        let time = humantime::parse_duration(text).map_err(|_| msg!("e.g. 1s or 500ms"))?;
        if !time.is_zero() && !(MaxPause::SHORTEST..=MaxPause::LONGEST).contains(&time) {
            return Err(msg!("100ms to 1h"));
        }
        Ok(MaxPause(time))
    }
}

impl fmt::Display for MaxPause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.subsec_millis() {
            0 => write!(f, "{}s", self.0.as_secs()),
            _ => write!(f, "{}ms", self.0.as_millis()),
        }
    }
}

/// What the transport sees of the memory stream. Positions count the bytes that `xl` has written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MemoryCopyEvent {
    /// A batch of pages begins.
    Batch {
        round: u32,
        /// The size of the round so far, including this batch.
        bytes: u64,
        /// The position at which the batch ends.
        end: u64,
        /// The batch is short, which only the last of a round is.
        is_last: bool,
    },
    /// The format of the stream is unknown, so no rounds will be reported.
    UnknownFormat,
    /// All of a round but its very end is sent. The stream, and with it `xl`, waits for
    /// [`StreamControl::Continue`].
    RoundEnds { sent: u64 },
    /// The target has everything up to this position.
    Confirmed(u64),
    /// `xl` has written all of it.
    Complete { sent: u64 },
    /// All that has happened so far was reported, so the controller can act on the time that has
    /// passed.
    Tick,
}

/// What the transport does next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StreamControl {
    /// Goes on with the stream.
    Continue,
    /// Keeps holding back the end of the round.
    Hold,
    /// Ends the stream, so the guest goes on at the source.
    Stop,
}

/// A line of the transport in the log of `xl migrate`. Times are in milliseconds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum TransportReport {
    /// The rounds shrink too slowly or not at all, and the last copy will take this long.
    NotShrinking(u32),
    /// The guest has this cap now, in percent of one processor.
    Slowed(u32),
    /// The guest is no longer slowed.
    FullSpeed,
    /// Why the guest cannot be slowed.
    NoCap(String),
    /// The rounds cannot be followed, so the limit does not hold.
    NotFollowed,
    /// Cancelled before the suspend, because the last round would take this long.
    WouldTake(u32),
    /// Cancelled during the last copy.
    TooLong,
    /// The last copy has just ended, and took this long.
    LastCopy(u32),
}

const REPORT_PREFIX: &str = "xen-migrate: copy: ";

impl TransportReport {
    /// Parses a line of the log. It may begin with a part of another program's line.
    pub(crate) fn of_line(line: &str) -> Option<TransportReport> {
        let (_, json) = line.split_once(REPORT_PREFIX)?;
        serde_json::from_str(json).ok()
    }

    pub(crate) fn line(&self) -> String {
        format!(
            "{REPORT_PREFIX}{}",
            serde_json::to_string(self).unwrap_or_default()
        )
    }
}

/// A time as a [`TransportReport`] has it.
pub(crate) fn millis(time: Duration) -> u32 {
    u32::try_from(time.as_millis()).unwrap_or(u32::MAX)
}
