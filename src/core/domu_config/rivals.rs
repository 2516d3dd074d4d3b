//! Chooses between *rivals*: the files that define the same domU.
//!
//! A cloned config may still have the name of its original, and a backup may lie beside the edited
//! file. Their order in the alphabet says nothing of which one is meant, and the wrong one would
//! start the guest on another disk. So the disks that the domU last ran on decide.
//!
//! A file in a later folder of the search is a rival only of files that lack those disks.

use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, ResourceName, join};
use crate::core::storage::volumes::{SharedVolume, first_not_in, written_shared_volumes};
use crate::core::storage::{DiskView, all_resources_of};
use crate::msg;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// One of the files that define a domU, or are meant to.
#[derive(Debug)]
pub(crate) struct RivalFile {
    pub path: String,
    pub digest: String,
    /// The file's name is that of the domU, as `web.cfg` or `10-web.cfg`.
    pub is_named_after_domu: bool,
    /// A list has the domU with a file of this name.
    pub has_listed_name: bool,
    pub is_in_later_folder: bool,
    /// `None`: the file has an error.
    pub disks: Option<Vec<DiskView>>,
}

/// The DRBD disks that a domU runs on, or ran on.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct UsedDisks {
    pub resources: BTreeSet<ResourceName>,
    pub volumes: Vec<SharedVolume>,
}

/// The rivals for one domU, and which of them counts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RivalConfigs {
    pub domu: DomuName,
    pub paths: Vec<String>,
    /// `None`: nothing shows which one is right, so the domU starts from none.
    pub chosen: Option<String>,
    /// All have the same text, as a file and a link to it do.
    pub are_equal: bool,
}

impl UsedDisks {
    pub(crate) fn of(disks: &[DiskView]) -> UsedDisks {
        UsedDisks {
            resources: all_resources_of(disks).into_iter().cloned().collect(),
            volumes: written_shared_volumes(disks),
        }
    }

    pub(crate) fn of_resource(name: &ResourceName) -> UsedDisks {
        UsedDisks {
            resources: BTreeSet::from([name.clone()]),
            volumes: Vec::new(),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.resources.is_empty()
    }

    pub(crate) fn is_part_of(&self, other: &UsedDisks) -> bool {
        self.resources.is_subset(&other.resources)
            && first_not_in(&self.volumes, &other.volumes).is_none()
    }
}

impl RivalFile {
    /// Whether the file has the disks of all records, and perhaps more. Without a record, nothing shows that.
    fn has_disks_of(&self, records: &[UsedDisks]) -> bool {
        let Some(own) = self.disks.as_deref().map(UsedDisks::of) else {
            return false;
        };
        !records.is_empty() && records.iter().all(|record| record.is_part_of(&own))
    }

    /// Whether the name of the file shows that it is meant for the domU.
    fn is_own(&self) -> bool {
        self.is_named_after_domu || self.has_listed_name
    }

    /// What the domU would write to. `None`: the file has an error.
    fn written_disks(&self) -> Option<BTreeSet<&str>> {
        let disks = self.disks.as_ref()?.iter();
        let written = disks.filter(|disk| disk.is_writable_disk());
        Some(written.map(resource_or_target).collect())
    }
}

fn resource_or_target(disk: &DiskView) -> &str {
    disk.resource
        .as_ref()
        .map_or(&disk.target, ResourceName::as_str)
}

impl RivalConfigs {
    /// Chooses among `files`. `last_used` has each record of the disks that the domU last ran on.
    /// `None`: there are no rivals.
    pub(crate) fn choose(
        domu: &DomuName,
        mut files: Vec<RivalFile>,
        last_used: &[UsedDisks],
    ) -> Option<RivalConfigs> {
        let has_disks = |file: &RivalFile| file.has_disks_of(last_used);
        let first_with_disks = files
            .iter()
            .find(|file| has_disks(file))
            .map(|file| file.path.clone());
        // If no file has the disks, the domU's own file may have lost them in a bad edit.
        let counts_from_later_folder = |file: &RivalFile| match &first_with_disks {
            Some(path) => *path == file.path,
            None => file.is_own() && file.disks.is_none(),
        };
        files.retain(|file| !file.is_in_later_folder || counts_from_later_folder(file));
        // A faulty file may be the right one after a bad edit, unless another has the domU's name
        // and it has not.
        if files
            .iter()
            .any(|file| file.is_named_after_domu && file.disks.is_some())
        {
            files.retain(|file| file.is_named_after_domu || file.disks.is_some());
        }
        if files.len() < 2 {
            return None;
        }
        // The domU's own file is in the middle of an edit. No other may stand in.
        let is_listed_file_valid = files
            .iter()
            .any(|file| file.has_listed_name && file.disks.is_some());
        let is_own_file_faulty = !is_listed_file_valid
            && files
                .iter()
                .any(|file| file.is_own() && file.disks.is_none());
        let chosen =
            choose_by_name(&with_right_disks(&files, last_used)).filter(|_| !is_own_file_faulty);
        Some(RivalConfigs {
            domu: domu.clone(),
            paths: files.iter().map(|file| file.path.clone()).collect(),
            chosen: chosen.map(|file| file.path.clone()),
            are_equal: files.iter().all(|file| file.digest == files[0].digest),
        })
    }

    /// Whether this is one of the rivals, and does not count.
    pub(crate) fn rules_out(&self, path: &str) -> bool {
        self.paths.iter().any(|rival| rival == path) && self.chosen.as_deref() != Some(path)
    }

    /// Names the files, and says which one counts.
    pub(crate) fn describe(&self) -> Message {
        let (domu, paths) = (&self.domu, join(&self.paths, ", "));
        match &self.chosen {
            Some(chosen) => msg!(
                "{} has several configs ({}), and starts from {}; remove or correct the others",
                domu,
                paths,
                chosen
            ),
            None => msg!(
                "{} has several configs ({}), and starts from none until only the right one is left",
                domu,
                paths
            ),
        }
    }
}

/// The files that cannot start the domU on the wrong disks.
fn with_right_disks<'a>(files: &'a [RivalFile], last_used: &[UsedDisks]) -> Vec<&'a RivalFile> {
    let (matching, others): (Vec<_>, Vec<_>) =
        files.iter().partition(|file| file.has_disks_of(last_used));
    if matching.is_empty() {
        // Files that agree are one choice. It must not be that of two clones against the record.
        let first = files[0].written_disks();
        let all_agree = first.is_some() && files.iter().all(|file| file.written_disks() == first);
        let may_be_meant = last_used.is_empty() || files.iter().any(RivalFile::is_own);
        return if all_agree && may_be_meant {
            others
        } else {
            Vec::new()
        };
    }
    // The operator has given the domU another disk in its own file. A backup of that file would
    // start it on the disk that was given up.
    let has_moved = others
        .iter()
        .any(|file| file.is_own() && file.disks.is_some())
        && !matching.iter().any(|file| file.is_own());
    if has_moved { Vec::new() } else { matching }
}

/// Of files with the right disks, the one that has the domU's name, else the name that a list has.
/// The text in a list does not count: a backup has that, and the edited file has not. The order
/// decides only between files with the same text.
fn choose_by_name<'a>(files: &[&'a RivalFile]) -> Option<&'a RivalFile> {
    let preferences: [fn(&RivalFile) -> bool; 2] =
        [|file| file.is_named_after_domu, |file| file.has_listed_name];
    let mut best = files.to_vec();
    for is_preferred in preferences {
        if best.iter().any(|file| is_preferred(file)) {
            best.retain(|file| is_preferred(file));
        }
    }
    let first = *best.first()?;
    best.iter()
        .all(|file| file.digest == first.digest)
        .then_some(first)
}
