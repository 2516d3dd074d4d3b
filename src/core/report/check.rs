//! The names of the checks before a migration, and what `--json` says of each.

use crate::core::report::message::Message;
use crate::msg;
use std::fmt;
use std::str::FromStr;

/// One of the checks before a migration. `--json` and `--ignore` use their names
/// ([`fmt::Display`]). Each variant says what must be true for it to pass.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Check {
    /// The domU is on the source, in a state in which it can leave.
    Domu,
    /// No earlier migration is unfinished: none is in flight, or has left options to restore.
    Interrupted,
    /// The target can be reached, is the host that was meant, and accepts domUs.
    Host,
    /// Both hosts have the same toolstack.
    Toolstack,
    /// No other command is working on the domU.
    Busy,
    /// The target has no domain of the domU.
    Name,
    /// The DRBD resources of its disks are connected and UpToDate.
    Drbd,
    /// DRBD can allow two Primaries.
    DualPrimary,
    /// The target's Xen can take a domU from the source's.
    Versions,
    /// The target has enough free memory.
    Memory,
    /// Both hosts have the same config for the domU.
    Config,
    /// The target has the domU's network bridges.
    Bridges,
    /// Every disk is on DRBD, so that both hosts see the same data.
    Disks,
    /// The target's CPU has the features that the domU booted with.
    Cpu,
    /// Nothing ties the domU to the hardware of its host.
    Devices,
    /// The target has the images and devices that the domU uses.
    Files,
}

/// Whose snapshots it takes to make a check.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SnapshotsNeeded {
    Source,
    Both,
}

impl Check {
    /// Each check, with the text that `--json` calls `expected`, and the snapshots that it needs.
    const ALL: [(Check, &str, SnapshotsNeeded); 16] = [
        (
            Check::Domu,
            "a running domU with an entry in migrate-tab.txt",
            SnapshotsNeeded::Source,
        ),
        (
            Check::Interrupted,
            "no interrupted migration",
            SnapshotsNeeded::Source,
        ),
        (Check::Host, "a reachable peer", SnapshotsNeeded::Both),
        (
            Check::Toolstack,
            "the same toolstack on both hosts",
            SnapshotsNeeded::Both,
        ),
        (
            Check::Busy,
            "no other command for the domU",
            SnapshotsNeeded::Source,
        ),
        (
            Check::Name,
            "no copy of the domU on the target",
            SnapshotsNeeded::Both,
        ),
        (
            Check::Drbd,
            "every disk connected and UpToDate on both hosts",
            SnapshotsNeeded::Source,
        ),
        (
            Check::DualPrimary,
            "DRBD options that allow dual-primary mode",
            SnapshotsNeeded::Source,
        ),
        (
            Check::Versions,
            "the same Xen on the target, or a newer one",
            SnapshotsNeeded::Both,
        ),
        (
            Check::Memory,
            "enough free memory on the target",
            SnapshotsNeeded::Both,
        ),
        (
            Check::Config,
            "the same config on both hosts",
            SnapshotsNeeded::Both,
        ),
        (
            Check::Bridges,
            "every bridge of the domU on the target",
            SnapshotsNeeded::Both,
        ),
        (Check::Disks, "every disk on DRBD", SnapshotsNeeded::Source),
        (
            Check::Cpu,
            "a CPU with all that the domU booted with",
            SnapshotsNeeded::Both,
        ),
        (
            Check::Devices,
            "no tie to the hardware of its host",
            SnapshotsNeeded::Source,
        ),
        (
            Check::Files,
            "every image and device on the target",
            SnapshotsNeeded::Both,
        ),
    ];

    /// The checks that `--ignore` accepts. Without them the migration may fail, or the domU may
    /// lack something on the target, but there can be no split brain.
    pub(crate) const IGNORABLE: [Check; 6] = [
        Check::Versions,
        Check::Memory,
        Check::Config,
        Check::Bridges,
        Check::Disks,
        Check::Cpu,
    ];

    /// What the check expects, for `--json`.
    pub fn expected(self) -> &'static str {
        let mut all = Check::ALL.into_iter();
        all.find(|(check, ..)| *check == self)
            .map_or("", |(_, expected, _)| expected)
    }

    /// The name that is printed for a person. For two checks it differs from that in `--json`.
    pub fn title(self) -> String {
        match self {
            Check::Interrupted => "migration".to_string(),
            Check::DualPrimary => "drbd".to_string(),
            other => other.to_string(),
        }
    }
}

/// The name in `--json` and `--ignore`. Programs read it, so it stays as it is even where the
/// variant has a plainer name.
impl fmt::Display for Check {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Check::Interrupted => f.pad("flight"),
            Check::DualPrimary => f.pad("window"),
            other => f.pad(&format!("{other:?}").to_ascii_lowercase()),
        }
    }
}

impl FromStr for Check {
    type Err = Message;
    fn from_str(word: &str) -> Result<Self, Message> {
        Check::IGNORABLE
            .into_iter()
            .find(|c| c.to_string() == word)
            .ok_or_else(|| {
                let known = Check::IGNORABLE.map(|c| c.to_string()).join(", ");
                msg!("only these checks can be ignored: {}", known)
            })
    }
}

/// The checks to report as passed when there is no objection: all that could be made, except the
/// ignored ones.
pub(crate) fn passed_checks(has_target_answered: bool, ignored: &[Check]) -> Vec<Check> {
    let all = Check::ALL.into_iter();
    let made =
        all.filter(|(_, _, needed)| has_target_answered || *needed == SnapshotsNeeded::Source);
    made.map(|(check, ..)| check)
        .filter(|check| !ignored.contains(check))
        .collect()
}
