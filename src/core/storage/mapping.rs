//! Checks a logical volume on a shared resource: does the kernel's *mapping* of it (its
//! device-mapper table on this host) still agree with LVM's metadata?
//!
//! All hosts see the same metadata, because it is on the shared resource. But a command such as
//! `lvresize` updates the mapping only on the host where it runs. On another host the volume keeps
//! its old blocks, which may belong to another guest by now.

use crate::core::report::advice::Advice;
use crate::core::report::message::Message;
use crate::core::report::names::is_made_of;
use crate::msg;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Where a segment of a volume lies, or one stripe of it. All in sectors.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct VolumeArea {
    /// Where the segment begins in the logical volume.
    pub start: u64,
    pub length: u64,
    /// The physical volume, as `major:minor`.
    pub device: String,
    /// Where the area begins on the physical volume.
    pub offset: u64,
}

/// A volume as LVM's metadata describes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LogicalVolume {
    pub group: String,
    pub name: String,
    pub has_snapshot: bool,
    pub areas: BTreeSet<VolumeArea>,
}

/// Why the mapping of a volume must not be used.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "fault", rename_all = "snake_case")]
pub enum MappingFault {
    /// The volume has another size, or lies elsewhere.
    Changed { volume: String },
    /// No plain volume in the metadata has both the name and the uuid of the mapping.
    Gone { mapping: String },
    /// Writes would bypass a snapshot that another host has made.
    Snapshot,
    /// The mapping or the metadata could not be read.
    #[serde(rename = "unread")]
    Unreadable { why: String },
    /// A fault that a later version has sent. It is described like `Changed`.
    #[serde(other)]
    Unknown,
}

impl LogicalVolume {
    /// The volume's name in `/dev/mapper`.
    fn mapped_name(&self) -> String {
        let [group, name] = [&self.group, &self.name].map(|part| part.replace('-', "--"));
        format!("{group}-{name}")
    }
}

impl MappingFault {
    /// Compares the name and the table of a mapping with the metadata. `volume` is the volume there
    /// with the same uuid as the mapping, if there is one. Returns `None` if they agree.
    pub(crate) fn of(
        mapping: &str,
        table: &BTreeSet<VolumeArea>,
        volume: Option<&LogicalVolume>,
    ) -> Option<MappingFault> {
        let Some(volume) = volume.filter(|volume| volume.mapped_name() == mapping) else {
            let mapping = mapping.to_string();
            return Some(MappingFault::Gone { mapping });
        };
        // This comes before `Changed`, whose advice is `lvchange --refresh`. That would
        // activate the snapshot on a second host.
        if volume.has_snapshot {
            return Some(MappingFault::Snapshot);
        }
        if volume.areas != *table {
            let volume = format!("/dev/{}/{}", volume.group, volume.name);
            return Some(MappingFault::Changed { volume });
        }
        None
    }

    /// Whether the mapping is known to be wrong, as opposed to unchecked.
    pub(crate) fn is_certain(&self) -> bool {
        !matches!(self, MappingFault::Unreadable { .. })
    }

    /// What is wrong with the disk at `path`.
    pub(crate) fn describe(&self, path: &str) -> Message {
        match self {
            MappingFault::Changed { .. } | MappingFault::Unknown => {
                msg!(
                    "the volume of {} was resized or moved on another host",
                    path
                )
            }
            MappingFault::Gone { .. } => msg!(
                "the volume of {} was removed, renamed or converted on another host",
                path
            ),
            MappingFault::Snapshot => {
                msg!("the volume of {} has got a snapshot on another host", path)
            }
            MappingFault::Unreadable { why } => {
                msg!("cannot compare {} with LVM's metadata: {}", path, why)
            }
        }
    }

    pub(crate) fn advice(&self) -> Advice {
        match self {
            MappingFault::Changed { volume } if is_shell_safe(volume) => {
                Advice::Fix(format!("lvchange --refresh {volume}"))
            }
            // `dmsetup remove` changes no data, and is refused while the device is open.
            MappingFault::Gone { mapping } if is_shell_safe(mapping) => {
                Advice::Fix(format!("dmsetup remove {mapping}"))
            }
            MappingFault::Snapshot => Advice::Do(msg!("Remove the snapshot first.")),
            _ => Advice::See("lvs".to_string()),
        }
    }
}

/// Whether a shell takes this name or path as it is, without quotes.
pub(super) fn is_shell_safe(name: &str) -> bool {
    is_made_of(name, "/._+-")
}
