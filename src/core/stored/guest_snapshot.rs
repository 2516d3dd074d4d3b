//! What each host remembers of a snapshot of a domU, and the mark of a half-written disk.

use crate::core::config::plain_text::FileText;
use crate::core::drbd::Role;
use crate::core::report::advice::Advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, ResourceName, is_made_of};
use crate::core::report::size::Size;
use crate::core::storage::lvm::LvmVolume;
use crate::core::stored::state_file::Moment;
use crate::msg;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// The bytes at the beginning of a disk that hold the mark during a rollback.
pub(crate) const FIRST_BLOCK: usize = 4096;

const MARK: &str = "xen-drbd: half-written by a rollback to snapshot ";

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct GuestSnapshot {
    pub id: u32,
    pub domu: DomuName,
    pub label: Label,
    pub time: Moment,
    pub config: FileText,
    pub disks: Vec<SnapshotDisk>,
    /// The uuids of the volumes that it was made of. A later disk may have the name of one.
    pub origins: Vec<String>,
    /// The writes were held until the last host had made its volumes.
    pub is_complete: bool,
}

/// One volume of a DRBD resource.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SnapshotDisk {
    pub resource: ResourceName,
    pub volume: u32,
    /// As the guest sees it. The logical volume is larger, because it ends with DRBD's metadata.
    pub size: Size,
}

/// A replica as the plan has found it, and as it must be once its writes are held.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct HeldReplica {
    pub resource: ResourceName,
    pub minor: u32,
    pub role: Role,
    pub is_up_to_date: bool,
    pub peers_in_sync: usize,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Label(pub(crate) String);

/// How the labels begin that `create --from` and the backup script give their own snapshots.
pub(crate) const CLONE_LABEL: &str = "for-clone-";
const BACKUP_LABEL: &str = "backup-domu.";

impl Label {
    /// Whether a program has taken the snapshot, so that no operator means it without naming it.
    pub(crate) fn is_temporary(&self) -> bool {
        self.0.starts_with(CLONE_LABEL) || self.0.starts_with(BACKUP_LABEL)
    }
}

impl FromStr for Label {
    type Err = Message;

    fn from_str(word: &str) -> Result<Label, Message> {
        if word.len() > 80 {
            return Err(msg!("at most 80 characters"));
        }
        if !is_made_of(word, "_-.") {
            return Err(msg!("letters, digits and _ - ."));
        }
        if !word.starts_with(|c: char| c.is_ascii_alphanumeric()) {
            return Err(msg!("a letter or digit first"));
        }
        Ok(Label(word.to_string()))
    }
}

impl fmt::Display for Label {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl GuestSnapshot {
    /// The name of the logical volume that has this disk, on every host.
    pub(crate) fn volume_name(&self, disk: &SnapshotDisk) -> String {
        format!("snap-{}-{}-{:08x}", disk.resource, disk.volume, self.id)
    }

    pub(crate) fn volume_among<'a>(
        &self,
        volumes: &'a [LvmVolume],
        disk: &SnapshotDisk,
    ) -> Option<&'a LvmVolume> {
        let name = self.volume_name(disk);
        let mut own = volumes.iter().filter(|it| it.was_made_by(self.id));
        own.find(|it| it.name.name == name)
    }

    /// A copy of the config, for the operator and for backups.
    pub(crate) fn config_path(&self) -> String {
        format!("/var/lib/xen-migrate/snapshots/{:08x}.cfg", self.id)
    }

    pub(crate) fn has_resource(&self, name: &ResourceName) -> bool {
        self.disks.iter().any(|disk| disk.resource == *name)
    }
}

/// The first block of a disk during a rollback. It is part of the data, so DRBD takes it to every
/// replica that gets the other blocks, also to a host that was dead meanwhile. Nothing boots from it.
pub(crate) fn half_written_mark(snapshot_id: u32) -> Vec<u8> {
    let mut block = format!("{MARK}{snapshot_id:08x}\n").into_bytes();
    block.resize(FIRST_BLOCK, 0);
    block
}

/// The id of the snapshot, if this first block is the mark.
pub(crate) fn snapshot_in_mark(block: &[u8]) -> Option<u32> {
    let digits = block.strip_prefix(MARK.as_bytes())?.get(..8)?;
    u32::from_str_radix(str::from_utf8(digits).ok()?, 16).ok()
}

pub(crate) fn half_written(resource: &ResourceName) -> Message {
    msg!(
        "DRBD {} is half-written, because a rollback has not ended",
        resource
    )
}

pub(crate) fn advice_to_end_rollback(domu: &DomuName) -> Advice {
    OwnCommand::Rollback(domu).as_fix_if(msg!("it was interrupted"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_mark_names_a_snapshot() {
        assert_eq!(snapshot_in_mark(&half_written_mark(0xbeef)), Some(0xbeef));
        assert_eq!(snapshot_in_mark(&[0; FIRST_BLOCK]), None);
        assert_eq!(snapshot_in_mark(MARK.as_bytes()), None);
    }

    #[test]
    fn a_label_is_one_word_of_the_shell() {
        assert!("before-12.5_b".parse::<Label>().is_ok());
        for word in ["", "-f", "a b", "a;b", "é", &"a".repeat(81)] {
            assert!(word.parse::<Label>().is_err(), "{word}");
        }
    }
}
