//! The memory stream of a migration on its way between two hosts.
//!
//! The source cuts it into [`frames`], compressed as [`choice`] decides and sent when [`pace`]
//! allows. The target sends [`receipts`] for what it has passed on to its `xl`.

pub(crate) mod choice;
pub mod frames;
pub mod options;
pub(crate) mod pace;
pub(crate) mod receipts;
pub mod stream;

use serde::{Deserialize, Serialize};
use std::fmt;

/// What a host can do with a memory stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct WireAbilities {
    /// Always true, and not read. 0.10.0 cannot parse an answer without it.
    #[serde(default)]
    pub frames: bool,
    /// The host's processor has instructions for AES.
    pub aes: bool,
    /// Like `frames`.
    #[serde(default)]
    pub zstd: bool,
}

/// How many bytes `xl` has written, and how many went to ssh for them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct WireTotals {
    pub memory: u64,
    pub wire: u64,
}

/// The beginning of the line with which the totals are written to the log of `xl migrate`.
const TOTALS: &str = "xen-migrate: bytes of the stream and on the wire: ";

impl WireTotals {
    /// Reads the totals from a line of the log of `xl migrate`. The line may begin with unfinished
    /// output of another program.
    pub fn parse_log_line(line: &str) -> Option<WireTotals> {
        let (_, numbers) = line.split_once(TOTALS)?;
        let (memory, wire) = numbers.split_once(' ')?;
        Some(WireTotals {
            memory: memory.parse().ok()?,
            wire: wire.parse().ok()?,
        })
    }
}

impl fmt::Display for WireTotals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{TOTALS}{} {}", self.memory, self.wire)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn totals_are_found_behind_a_part_of_another_line() {
        let totals = WireTotals { memory: 9, wire: 4 };
        let line = format!("xc: info: {totals}");
        assert_eq!(WireTotals::parse_log_line(&line), Some(totals));
        assert_eq!(WireTotals::parse_log_line("xc: info: 9 4"), None);
    }
}
