//! How fast a resync is allowed to be, and how fast it is.

use crate::core::drbd::DrbdVersion;
use crate::core::report::message::{Message, ToMessage};
use crate::core::report::size::Size;
use crate::msg;
use serde::Serialize;
use std::time::Duration;

/// An option of DRBD that bears on the rate of a resync.
pub(crate) struct RateOption {
    /// `disk` or `net`.
    pub section: &'static str,
    pub name: &'static str,
    pub ours: &'static str,
    pub default: &'static str,
    /// With one of these, the operator has decided the matter.
    pub decided_by: &'static [&'static str],
}

/// By default a resync yields to any request of the guest, down to 250 KiB/s, and has only 50 KiB
/// under way. `tests/real/README.md` has the measurements. The two ceilings fit 10 Gbit/s.
///
/// `max-buffers` counts pages, and reserves none. DRBD asks for what has arrived in the last 100 ms,
/// so all disks together hold about that much of the link, and each its fill target.
fn rate_options(version: Option<DrbdVersion>) -> [RateOption; 4] {
    [
        RateOption {
            section: "disk",
            name: "c-min-rate",
            ours: "20M",
            default: "250",
            decided_by: &["c-min-rate"],
        },
        RateOption {
            section: "disk",
            name: "c-fill-target",
            ours: "1M",
            default: "100",
            decided_by: &["c-fill-target", "c-delay-target"],
        },
        RateOption {
            section: "disk",
            name: "c-max-rate",
            ours: "1200M",
            default: "102400",
            decided_by: &["c-max-rate"],
        },
        RateOption {
            section: "net",
            name: "max-buffers",
            ours: match version {
                // It asks again as soon as all has arrived.
                Some(DrbdVersion::V9) => "8000",
                // It asks only every 100 ms, for half of them at most (`drbd_rs_number_requests`).
                _ => "60000",
            },
            default: "2048",
            decided_by: &["max-buffers"],
        },
    ]
}

/// The options that are left to us, if `is_set` tells which ones the operator has.
pub(crate) fn undecided_options(
    version: Option<DrbdVersion>,
    is_set: impl Fn(&str) -> bool,
) -> Vec<RateOption> {
    let is_undecided = |option: &RateOption| !option.decided_by.iter().any(|name| is_set(name));
    let options = rate_options(version).into_iter();
    options.filter(is_undecided).collect()
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub(crate) struct Pace {
    pub bytes_per_second: u64,
    pub seconds_left: u64,
}

impl Pace {
    /// From the bytes that were left at two moments. `None` if they have not become fewer.
    pub(crate) fn between(earlier: u64, now: u64, time: Duration) -> Option<Pace> {
        let done = earlier.checked_sub(now)?;
        let bytes_per_second = (done * 1000).checked_div(time.as_millis() as u64)?;
        Some(Pace {
            bytes_per_second,
            seconds_left: now.checked_div(bytes_per_second)?,
        })
    }
}

impl ToMessage for Pace {
    fn to_message(&self) -> Message {
        let (minutes, seconds) = (self.seconds_left / 60, self.seconds_left % 60);
        let left = format!("{}:{:02}:{seconds:02}", minutes / 60, minutes % 60);
        let rate = match self.bytes_per_second >> 10 {
            kib @ ..1024 => format!("{kib}K"),
            _ => Size(self.bytes_per_second).to_string(),
        };
        msg!("{}/s, {} left", rate, left)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_progress_has_a_pace() {
        let time = Duration::from_secs(10);
        let pace = Pace::between(1100, 1000, time).unwrap();
        assert_eq!((pace.bytes_per_second, pace.seconds_left), (10, 100));
        assert_eq!(Pace::between(1000, 1000, time), None);
        assert_eq!(Pace::between(1000, 1100, time), None);
        assert_eq!(Pace::between(1100, 1000, Duration::ZERO), None);
    }
}
