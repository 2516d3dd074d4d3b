//! The options for the memory stream of a live migration, which travels over the *wire* between the
//! two hosts: `--compress` ([`Compression`]) and `--bwlimit` ([`Rate`]).

use crate::core::report::message::Message;
use crate::msg;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

/// What a person has chosen, on the command line or in the [`settings`](crate::core::config::settings).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct WireOptions {
    pub compress: Option<Compression>,
    pub bwlimit: Option<Rate>,
}

impl WireOptions {
    /// These options, with those of `others` in place of any that are not set.
    pub fn or(self, others: WireOptions) -> WireOptions {
        WireOptions {
            compress: self.compress.or(others.compress),
            bwlimit: self.bwlimit.or(others.bwlimit),
        }
    }

    /// The bandwidth limit. `None` if there is none, also for `--bwlimit 0`.
    pub fn limit(self) -> Option<Rate> {
        self.bwlimit.filter(|rate| *rate != Rate::UNLIMITED)
    }

    /// Each option as it stands on a command line.
    pub fn arguments(self) -> impl Iterator<Item = String> {
        let WireOptions { compress, bwlimit } = self;
        let compress = compress.map(|mode| format!("--compress={mode}"));
        let bwlimit = bwlimit.map(|rate| format!("--bwlimit={rate}"));
        compress.into_iter().chain(bwlimit)
    }
}

/// When the memory stream is compressed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, strum::Display)]
#[strum(serialize_all = "lowercase")]
pub enum Compression {
    /// The stream is compressed while that is faster.
    #[default]
    Auto,
    Always,
    /// The stream stays as `xl` writes it. Otherwise it is sent in pieces with a header each (see
    /// [`frames`](crate::core::memory_stream::frames)), even while it is not compressed.
    Never,
}

impl FromStr for Compression {
    type Err = Message;

    fn from_str(word: &str) -> Result<Compression, Self::Err> {
        match word.to_ascii_lowercase().as_str() {
            "auto" => Ok(Compression::Auto),
            "always" | "on" | "yes" => Ok(Compression::Always),
            "never" | "off" | "no" => Ok(Compression::Never),
            _ => Err(msg!("auto, always or never")),
        }
    }
}

/// A bandwidth in KiB/s.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rate(u32);

impl Rate {
    const UNLIMITED: Rate = Rate(0);

    /// The lowest limit. Below this, the last of 64 parallel migrations would wait so long that it
    /// counts as stalled. That is the most that `--jobs` allows.
    const LOWEST: Rate = Rate(100);

    /// An equal share of this rate for each of `count` migrations.
    pub(crate) fn shared_by(self, count: usize) -> Rate {
        if self == Rate::UNLIMITED {
            return self;
        }
        let share = self.0 as usize / count.max(1);
        Rate(Rate::LOWEST.0.max(share as u32))
    }

    /// How long these bytes take at this rate. Zero if it is unlimited.
    pub(crate) fn time_for(self, bytes: usize) -> Duration {
        if self == Rate::UNLIMITED {
            return Duration::ZERO;
        }
        let seconds = bytes as f64 / 1024.0 / f64::from(self.0);
        Duration::try_from_secs_f64(seconds).unwrap_or_default()
    }
}

impl FromStr for Rate {
    type Err = Message;

    /// Parses a rate. `50M` is 50 MiB/s, as for DRBD's rates. A number needs its unit, because
    /// tools disagree on what it means without one.
    fn from_str(text: &str) -> Result<Rate, Self::Err> {
        let expected = || msg!("e.g. 50M or 400Mbit");
        let unit_start = text.find(char::is_alphabetic).unwrap_or(text.len());
        let (number, unit) = text.split_at(unit_start);
        let number: f64 = number.trim().parse().map_err(|_| expected())?;
        // Only 0 needs no unit. If it has one, that must still be valid.
        if number == 0.0 && unit.is_empty() {
            return Ok(Rate::UNLIMITED);
        }
        let bytes_per_unit =
            bytes_in(unit.strip_suffix("/s").unwrap_or(unit)).ok_or_else(expected)?;
        if number == 0.0 {
            return Ok(Rate::UNLIMITED);
        }
        let rate = Rate((number * bytes_per_unit / 1024.0).round() as u32);
        if rate.0 < Rate::LOWEST.0 {
            return Err(msg!("at least 100K"));
        }
        Ok(rate)
    }
}

/// How many bytes a unit stands for: `M` and `MiB` are binary, `MB` and `Mbit` decimal.
fn bytes_in(unit: &str) -> Option<f64> {
    let (prefix, rest) = unit.split_at_checked(1)?;
    let power = match prefix {
        "k" | "K" => 1,
        "m" | "M" => 2,
        "g" | "G" => 3,
        _ => return None,
    };
    match rest.to_ascii_lowercase().as_str() {
        "" | "ib" => Some(1024_f64.powi(power)),
        "bit" => Some(1000_f64.powi(power) / 8.0),
        // Only with a capital B, because `Mb` means bits to some and bytes to others.
        _ if rest == "B" => Some(1000_f64.powi(power)),
        _ => None,
    }
}

impl fmt::Display for Rate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            0 => f.write_str("0"),
            kib if kib.is_multiple_of(1024) => write!(f, "{}M", kib / 1024),
            kib => write!(f, "{kib}K"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_are_read_as_people_write_them() {
        for (text, shown) in [
            ("50M", "50M"),
            ("50m", "50M"),
            ("50 MiB/s", "50M"),
            ("1.5G", "1536M"),
            ("100k", "100K"),
            ("50MB/s", "48828K"),
            ("400Mbit", "48828K"),
            ("1gbit/s", "122070K"),
            ("0", "0"),
            ("0M", "0"),
            ("99999999999999999999G", "4294967295K"),
        ] {
            let rate: Rate = text.parse().unwrap();
            assert_eq!(rate.to_string(), shown, "{text}");
            assert_eq!(shown.parse(), Ok(rate));
        }
    }

    #[test]
    fn what_is_ambiguous_or_too_slow_is_refused() {
        for text in [
            "", "50", "M", "50Mb", "50mbps", "-5M", "99K", "1,5M", "1e3M", "inf", "NaN", "5é",
            "0x10M",
        ] {
            assert!(text.parse::<Rate>().is_err(), "{text}");
        }
    }

    #[test]
    fn a_share_is_never_no_limit() {
        let share = |text: &str, count| text.parse::<Rate>().unwrap().shared_by(count).to_string();
        assert_eq!(share("90M", 3), "30M");
        assert_eq!(share("100K", 500), "100K");
        assert_eq!(share("0", 3), "0");
    }

    #[test]
    fn an_option_of_0_lifts_the_limit_of_the_settings() {
        let with = |rate: &str| WireOptions {
            bwlimit: rate.parse().ok(),
            compress: None,
        };
        assert_eq!(with("0").or(with("5M")).limit(), None);
        assert_eq!(WireOptions::default().or(with("5M")), with("5M"));
    }
}
