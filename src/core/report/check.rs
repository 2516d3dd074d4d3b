//! The names of the checks before a migration, and what `--json` says of each.

use crate::core::report::message::Message;
use crate::msg;
use std::str::FromStr;
use strum::{Display, IntoStaticStr, VariantArray};

/// One of the checks before a migration. Each variant says what must be true for it to pass.
///
/// `Display` gives the name in `--json` and `--ignore`. Programs read it, so it stays as it is even
/// where the variant has a plainer name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Display, IntoStaticStr, VariantArray)]
#[strum(serialize_all = "lowercase")]
pub enum Check {
    /// The domU is on the source, in a state in which it can leave.
    Domu,
    /// No earlier migration is unfinished: none is in flight, or has left options to restore.
    #[strum(serialize = "flight")]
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
    #[strum(serialize = "window")]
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

impl Check {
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

    /// The checks that can be made without a view of the target.
    const OF_SOURCE_ALONE: [Check; 7] = [
        Check::Domu,
        Check::Interrupted,
        Check::Busy,
        Check::Drbd,
        Check::DualPrimary,
        Check::Disks,
        Check::Devices,
    ];

    /// What the check expects, for `--json`.
    pub fn expected(self) -> &'static str {
        match self {
            Check::Domu => "a running domU with an entry in migrate-tab.txt",
            Check::Interrupted => "no interrupted migration",
            Check::Host => "a reachable peer",
            Check::Toolstack => "the same toolstack on both hosts",
            Check::Busy => "no other command for the domU",
            Check::Name => "no copy of the domU on the target",
            Check::Drbd => "every disk connected and UpToDate on both hosts",
            Check::DualPrimary => "DRBD options that allow dual-primary mode",
            Check::Versions => "the same Xen on the target, or a newer one",
            Check::Memory => "enough free memory on the target",
            Check::Config => "the same config on both hosts",
            Check::Bridges => "every bridge of the domU on the target",
            Check::Disks => "every disk on DRBD",
            Check::Cpu => "a CPU with all that the domU booted with",
            Check::Devices => "no tie to the hardware of its host",
            Check::Files => "every image and device on the target",
        }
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
    let mut made = if has_target_answered {
        Check::VARIANTS.to_vec()
    } else {
        Check::OF_SOURCE_ALONE.to_vec()
    };
    made.retain(|check| !ignored.contains(check));
    made
}
