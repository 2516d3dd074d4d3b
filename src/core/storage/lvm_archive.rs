//! Finds the merges of snapshots in LVM's archive, which has a file for each change to a group.
//!
//! A merge takes a volume back in time together with DRBD's metadata, so DRBD notices nothing.

use crate::core::report::names::ResourceName;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// What a host has found in its archive.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct SeenMerges {
    /// The number of the last file that was read, by group.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub last_files: BTreeMap<String, u32>,
    /// An entry lasts until the replica was compared with the others.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub resources: BTreeSet<ResourceName>,
}

/// Reads a name such as `vg0_00012-1234567.vg`.
pub(crate) fn group_and_number(file: &str) -> Option<(&str, u32)> {
    let (group, rest) = file.strip_suffix(".vg")?.rsplit_once('_')?;
    Some((group, rest.split('-').next()?.parse().ok()?))
}

/// The volumes into which a snapshot is being merged, or is merged by the command after this file.
pub(crate) fn merged_volumes(text: &str) -> Vec<&str> {
    let mut merged = Vec::new();
    let (mut named, mut volume, mut origin) = (Vec::new(), "", "");
    for line in text.lines().map(str::trim) {
        if let Some(name) = line.strip_suffix(" {") {
            volume = if name.starts_with("segment") {
                volume
            } else {
                name
            };
        }
        let Some((key, value)) = line.split_once(" = ") else {
            continue;
        };
        let value = value.trim_matches('"');
        match key {
            "description" if value.contains("lvconvert") && value.contains(" --merge") => {
                named.extend(value.split([' ', '/', '\'']));
            }
            // A thin snapshot names its origin itself. Any other has a hidden volume for that.
            "origin" if named.contains(&volume) => merged.push(value),
            "origin" => origin = value,
            "cow_store" if named.contains(&value) => merged.push(origin),
            "merging_store" => merged.push(origin),
            "merge" => merged.push(volume),
            _ => {}
        }
    }
    merged
}

#[test]
fn only_a_merge_names_its_origin() {
    let plain = "snapshot0 {\nsegment1 {\norigin = \"web\"\ncow_store = \"s1\"\n}\n}\n";
    let thin = "s2 {\nsegment1 {\norigin = \"mail\"\n}\n}\n";
    let archive = |command: &str| format!("description = \"executing '{command}'\"\n{plain}{thin}");
    assert_eq!(
        merged_volumes(&archive("lvconvert --merge -i 1 vg0/s1")),
        ["web"]
    );
    assert_eq!(
        merged_volumes(&archive("lvconvert --mergethin /dev/vg0/s2")),
        ["mail"]
    );
    assert!(merged_volumes(&archive("lvremove vg0/s1")).is_empty());
    let deferred = archive("lvchange -ay vg0").replace("cow_store", "merging_store");
    assert_eq!(merged_volumes(&deferred), ["web"]);
    assert_eq!(
        group_and_number("my_vg_00012-34567.vg"),
        Some(("my_vg", 12))
    );
}
