//! How fast a resync is allowed to be.

use crate::core::drbd::DrbdVersion;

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
/// so all disks together hold about that much of the link, and each its fill target. By DRBD's
/// source, 100 disks that resync at once at that rate take about 220 MiB of Dom0's memory, and the
/// ceiling for one disk is 234 MiB on DRBD 8.4 and 31 MiB on DRBD 9. None of that was measured.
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
