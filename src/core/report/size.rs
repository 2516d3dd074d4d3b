//! The size of a disk, as people write it for LVM: all units are powers of 1024.

use crate::core::report::message::Message;
use crate::msg;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

pub(crate) const MIB: u64 = 1 << 20;
const UNITS: [(&str, u64); 3] = [("T", 1 << 40), ("G", 1 << 30), ("M", MIB)];

/// In bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Size(pub u64);

impl Size {
    pub(crate) const LARGEST: Size = Size(256 << 40);

    /// As the value of an option. Unlike `Display`, this does not round a size that was typed.
    pub(crate) fn exactly(self) -> String {
        let fitting = UNITS
            .into_iter()
            .find(|(_, unit)| self.0.is_multiple_of(*unit));
        let (letter, unit) = fitting.unwrap_or(("M", MIB));
        format!("{}{letter}", self.0.div_ceil(unit))
    }
}

impl FromStr for Size {
    type Err = Message;

    fn from_str(word: &str) -> Result<Size, Message> {
        let expected = || msg!("the whole size with its unit, from 1M to 256T, as 10G or 1.5T");
        let word = word.trim().to_ascii_uppercase();
        let unit = word.trim_start_matches(|c: char| c.is_ascii_digit() || c == '.');
        let number: f64 = word[..word.len() - unit.len()]
            .parse()
            .map_err(|_| expected())?;
        for (letter, bytes) in UNITS {
            let size = number * bytes as f64;
            if matches!(
                unit.trim().strip_prefix(letter),
                Some("" | "B" | "IB" | "O" | "IO")
            ) && (MIB as f64..=Size::LARGEST.0 as f64).contains(&size)
            {
                return Ok(Size((size.ceil() as u64).next_multiple_of(MIB)));
            }
        }
        Err(expected())
    }
}

impl fmt::Display for Size {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let fitting = UNITS.into_iter().find(|(_, unit)| self.0 >= *unit);
        let (letter, unit) = fitting.unwrap_or(("M", MIB));
        let number = format!("{:.1}", self.0 as f64 / unit as f64);
        write!(f, "{}{letter}", number.trim_end_matches(".0"))
    }
}

/// A count of DRBD's, rounded down.
pub(crate) fn describe_kib(kib: u64) -> String {
    match kib {
        0..1024 => format!("{kib} KiB"),
        _ => format!("{} MiB", kib / 1024),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_size_is_read_as_people_write_it() {
        for word in ["1.5G", "1.5g", "1536M", "1.5 GiB", "1.5GB", "1.5Go"] {
            assert_eq!(word.parse(), Ok(Size(1536 * MIB)), "{word}");
        }
        assert_eq!(Size(1536 * MIB).exactly(), "1536M");
        assert_eq!(Size(1536 * MIB).to_string(), "1.5G");
        assert_eq!(Size(10 << 30).to_string(), "10G");
    }

    #[test]
    fn what_could_mean_another_size_is_refused() {
        for word in [
            "", "10", "+10G", "-1G", "0G", "1,500M", "1e3G", "257T", "10K", "G", "1Gé",
        ] {
            assert!(word.parse::<Size>().is_err(), "{word}");
        }
    }
}
