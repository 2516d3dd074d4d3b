//! The contents of the list of domUs that a host sends to its standbys. The serialised names of the
//! fields are part of the protocol and of the stored files.
//!
//! With the list, a standby knows which domUs to start if the host dies. A [`DomuList`] has one
//! record, a [`ListedDomu`], for each domU. It travels with the texts of the configs in a
//! [`ListTransfer`], and the standby answers with a [`ListReceipt`]. Below, "the host" is the one
//! that the list describes, and the *boot folder* has the configs that `xen-drbd-auto` starts.

use crate::core::domu_config::rivals::UsedDisks;
use crate::core::domu_config::{BOOT_FOLDER, is_config_file_name};
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::storage::volumes::{SharedVolume, first_not_in};
use crate::core::stored::domu_record::StopMark;
use crate::core::stored::remembered_fleet::RememberedFleet;
use crate::core::stored::stale_generations::StaleGenerations;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The longest list that a standby reads, with its configs, in bytes.
pub(crate) const MAX_LIST_BYTES: usize = 8 * 1024 * 1024;

/// The domUs that one host keeps: those whose home it is, and those that it runs for another.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DomuList {
    pub domus: BTreeMap<DomuName, ListedDomu>,
    /// The host checks for changes every minute. If this is false, the host may have started a domU
    /// long after it sent the list.
    #[serde(default)]
    pub is_kept_current: bool,
}

/// One domU in a [`DomuList`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ListedDomu {
    /// The domU's entry in the table. A host that has one is its home.
    pub entry: Option<ListedEntry>,
    /// The name of its config file, which gives the start order.
    #[serde(rename = "file")]
    pub config_file_name: String,
    pub starts_at_boot: bool,
    /// The host keeps the domU in place of its home, and starts it at boot only for that reason.
    pub is_taken_over: bool,
    /// The config has been in the boot folder at some time while the host has kept the domU. If it
    /// is elsewhere now, the operator has moved it so that the domU no longer starts at boot.
    pub was_in_boot_folder: bool,
    /// The domU runs, is away, or starts at boot. A `stop` is recorded separately, in `mark`.
    pub should_run: bool,
    /// The version of the domU's config. `None`: the host has no config to pass on.
    pub config: Option<ConfigVersion>,
    /// The DRBD resources in its config, shared ones included.
    pub resources: Vec<ResourceName>,
    /// The DRBD resources that it used when it last ran on the host; none if it has run elsewhere
    /// since.
    #[serde(rename = "in_use")]
    pub resources_in_use: Vec<ResourceName>,
    /// The domU's volumes on the shared resources among `resources_in_use`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub volumes_in_use: Vec<SharedVolume>,
    /// What those two had when the domU left the host. Until another list has its disks, nothing
    /// else shows whose they are.
    #[serde(skip_serializing_if = "UsedDisks::is_empty")]
    pub used_before_leaving: UsedDisks,
    /// The last `stop` or `start` that the host knows of.
    pub mark: Option<StopMark>,
    /// The domU only visits the host, which lists it for the disks in use.
    pub is_visitor: bool,
    /// The host for which this one keeps the domU, after a migration or a failover.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub home: Option<HostName>,
    /// The host is its home, and has last seen it in use on another host, to which no migration
    /// had taken it. Only the host itself reads this.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub was_last_seen_elsewhere: bool,
    /// The host no longer keeps it. Only such a record removes a domU from a standby, so a host
    /// that has lost its files removes nothing.
    pub is_removed: bool,
    /// The domU was running on the standby when the standby learned that the host no longer keeps
    /// it. The record then still tells whether the domU starts at boot, although it is marked as
    /// removed. Only a standby sets this, in its copy of the list.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[serde(rename = "is_handed_over")]
    pub has_moved_to_standby: bool,
}

/// An entry of the table, without the name of the domU.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedEntry {
    pub hosts: Vec<HostName>,
    pub options: Vec<String>,
}

/// One text of a config, and the texts that it has replaced.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigVersion {
    /// SHA-256 in hex.
    pub digest: String,
    /// The first digits of the digests of earlier texts, the newest last. A version replaces only
    /// those that it names here. So a host that was restored from a backup cannot replace the later
    /// texts, which it does not know.
    #[serde(default)]
    pub replaces: Vec<String>,
}

/// The config of a domU that a standby keeps from one host's list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptConfig {
    pub version: ConfigVersion,
    pub resources: Vec<ResourceName>,
}

/// The texts of configs by their digests. Each text is in hex, so that it can have any bytes.
pub type ConfigTexts = BTreeMap<String, String>;

/// A list on its way to a standby, or back to a host that has lost its files.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ListTransfer {
    pub list: DomuList,
    pub configs: ConfigTexts,
    /// The domUs that were removed, or of which this standby no longer has all disks.
    #[serde(rename = "gone")]
    pub removed_domus: Vec<DomuName>,
    /// The domUs for which an operator has said that the sender's config is the right one.
    #[serde(rename = "confirmed")]
    pub confirmed_domus: Vec<DomuName>,
    /// What the sender remembers of all hosts, itself included.
    #[serde(skip_serializing_if = "RememberedFleet::is_empty")]
    pub fleet: RememberedFleet,
    /// The sender's record for the resources of this standby.
    #[serde(skip_serializing_if = "StaleGenerations::is_empty")]
    pub left_behind: StaleGenerations,
}

/// A standby's answer to a list: what it has not taken, and what it misses in the list.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ListReceipt {
    /// The domUs of which the standby has a config that the sender does not know.
    #[serde(rename = "newer")]
    pub domus_with_newer_config: Vec<DomuName>,
    /// The domUs of earlier lists that this one does not mention.
    #[serde(rename = "unmentioned")]
    pub unmentioned_domus: Vec<DomuName>,
    /// The domUs that earlier lists had as starting at boot, and for which the sender has forgotten
    /// that: see [`ListedDomu::has_lost_start_at_boot`].
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[serde(rename = "started_at_boot")]
    pub lost_starts_at_boot: Vec<DomuName>,
    /// The domUs that the standby has refused, each with the reason.
    pub refused: Vec<(DomuName, String)>,
}

/// The lists that the other hosts have sent.
pub type ReceivedLists = BTreeMap<HostName, DomuList>;

/// How many replaced configs are remembered. A standby that has missed more asks the operator.
const REMEMBERED_CONFIGS: usize = 50;

/// Enough digits of a digest to tell the configs of one domU apart.
const SHORT_DIGEST_LENGTH: usize = 16;

impl ConfigVersion {
    /// The version with this digest that follows `previous`.
    pub(crate) fn successor_of(previous: Option<&ConfigVersion>, digest: &str) -> ConfigVersion {
        let mut replaces = Vec::new();
        if let Some(previous) = previous {
            replaces.clone_from(&previous.replaces);
            if previous.digest != digest {
                replaces.push(previous.digest.chars().take(SHORT_DIGEST_LENGTH).collect());
            }
        }
        let excess = replaces.len().saturating_sub(REMEMBERED_CONFIGS);
        replaces.drain(..excess);
        ConfigVersion {
            digest: digest.to_string(),
            replaces,
        }
    }

    /// Whether this is the same version as `other`, or a later one.
    pub(crate) fn is_same_or_newer_than(&self, other: &ConfigVersion) -> bool {
        let is_other = |short: &String| other.digest.get(..SHORT_DIGEST_LENGTH) == Some(short);
        self.digest == other.digest || self.replaces.iter().any(is_other)
    }
}

impl DomuList {
    /// The domU's record, unless it is marked as removed.
    pub(crate) fn current_record(&self, domu: &DomuName) -> Option<&ListedDomu> {
        self.domus.get(domu).filter(|listed| !listed.is_removed)
    }

    /// All records that are not marked as removed.
    pub(crate) fn current_records(&self) -> impl Iterator<Item = (&DomuName, &ListedDomu)> {
        self.domus.iter().filter(|(_, listed)| !listed.is_removed)
    }

    /// The new name of a removed domU, as after a rename: the only listed domU that has the same
    /// disks. A resource that `is_shared` has many domUs, so there the volumes must be known too.
    pub(crate) fn new_name_of(
        &self,
        domu: &DomuName,
        is_shared: impl Fn(&ResourceName) -> bool,
    ) -> Option<&DomuName> {
        let old = self.domus.get(domu).filter(|listed| listed.is_removed)?;
        let has_unknown_volumes =
            old.volumes_in_use.is_empty() && old.resources.iter().any(is_shared);
        if old.resources.is_empty() || has_unknown_volumes {
            return None;
        }
        let mut matches = self.current_records().filter(|(_, new)| {
            new.resources == old.resources && new.volumes_in_use == old.volumes_in_use
        });
        let (name, _) = matches.next()?;
        matches.next().is_none().then_some(name)
    }

    /// Whether the host of this list is the domU's home.
    pub(crate) fn has_entry(&self, domu: &DomuName) -> bool {
        self.current_record(domu)
            .is_some_and(ListedDomu::is_from_home)
    }
}

/// The other domUs that have last run on `disks`, each with its record. There are none if `domu` has
/// run on them itself. A config that was cloned with its disk must not take that from the guest
/// whose it is, which is often stopped for cloning.
pub(crate) fn other_owners_of<'a>(
    lists: impl Iterator<Item = &'a DomuList>,
    disks: &UsedDisks,
    domu: &DomuName,
) -> Vec<(&'a DomuName, &'a ListedDomu)> {
    let mut users: Vec<_> = lists.flat_map(DomuList::current_records).collect();
    let has_entry = users
        .iter()
        .any(|(user, record)| *user == domu && record.is_from_home());
    users.retain(|(_, record)| disks.is_part_of(&record.last_used_disks()));
    if users.iter().any(|(user, _)| *user == domu) {
        return Vec::new();
    }
    // A rescue system has neither an entry nor a place in the boot, and only borrows the disk.
    users.retain(|(_, record)| {
        !has_entry || record.is_from_home() || record.starts_at_boot || record.is_visitor
    });
    // A disk that was only attached by hand is not the domU's.
    users.retain(|(_, it)| {
        disks
            .resources
            .iter()
            .all(|name| it.resources.contains(name))
    });
    users
}

impl ListedDomu {
    /// The disks of the domU's last run on the host, even if it has left since.
    pub(crate) fn last_used_disks(&self) -> UsedDisks {
        if self.resources_in_use.is_empty() {
            return self.used_before_leaving.clone();
        }
        UsedDisks {
            resources: self.resources_in_use.iter().cloned().collect(),
            volumes: self.volumes_in_use.clone(),
        }
    }

    /// Whether the host of this record is the domU's home. Only the home lists a table entry.
    pub(crate) fn is_from_home(&self) -> bool {
        self.entry.is_some()
    }

    /// Whether the domU has one of these resources in its config, or in use.
    pub(crate) fn has_any_of(&self, resources: &[&ResourceName]) -> bool {
        let mut own = self.resources.iter().chain(&self.resources_in_use);
        own.any(|name| resources.contains(&name))
    }

    /// Whether the sender of this record was the domU's home, if the standby that has the record is
    /// its home now.
    pub(crate) fn is_from_former_home(&self) -> bool {
        // A visitor has this flag only from an earlier record of its host as the home.
        if self.is_visitor {
            return self.starts_at_boot;
        }
        // A removed record counts only if the domU has moved from the sender to the standby.
        !self.is_taken_over && (!self.is_removed || self.has_moved_to_standby)
    }

    /// Whether the domU starts at boot, and its config is or was in the boot folder. That leaves
    /// out a domU that starts at boot only because of a takeover, and never had its config there.
    pub(crate) fn starts_from_boot_folder(&self) -> bool {
        self.starts_at_boot && self.was_in_boot_folder
    }

    /// Whether the home has forgotten that the domU starts at boot, as an `earlier` record shows.
    /// If the operator had moved the config out of the boot folder, `was_in_boot_folder` would
    /// still be set.
    pub(crate) fn has_lost_start_at_boot(&self, earlier: &ListedDomu) -> bool {
        earlier.starts_from_boot_folder()
            && self.is_from_home()
            && !self.is_removed
            && !self.starts_at_boot
            && !self.was_in_boot_folder
    }

    /// The path at which the domU's config belongs at its home. The listed file name comes from a
    /// peer, so it is used only in the boot folder. In `/etc/xen` it could name an unrelated file.
    /// A name with `=` is never used, because the toolstack would take it for an assignment.
    pub(crate) fn config_path_at_home(&self, domu: &DomuName) -> String {
        let name = &self.config_file_name;
        if !self.starts_at_boot {
            format!("/etc/xen/{domu}.cfg")
        } else if is_config_file_name(name) && !name.contains('=') {
            format!("{BOOT_FOLDER}/{name}")
        } else {
            format!("{BOOT_FOLDER}/{domu}.cfg")
        }
    }
}

/// Compares the volumes of the config here, `configured`, with those that the lists of other hosts
/// say the domU has used. Returns a used volume that the config lacks, which suggests that the
/// config is out of date. `None` as soon as one list agrees with the config, because that list may
/// be the newest.
pub(crate) fn volume_missing_from_config<'a>(
    lists: &'a ReceivedLists,
    domu: &DomuName,
    configured: &[SharedVolume],
) -> Option<&'a SharedVolume> {
    let mut found = None;
    for listed in lists.values().filter_map(|list| list.current_record(domu)) {
        if !listed.volumes_in_use.is_empty() {
            found = first_not_in(&listed.volumes_in_use, configured);
            if found.is_none() {
                // This list agrees with the config.
                break;
            }
        }
    }
    found
}

/// The hosts whose lists have the domU as their own. `resources` are those that it has here, if any
/// are known. A record with none of them may be that of another guest.
pub(crate) fn listed_homes<'a>(
    lists: &'a ReceivedLists,
    domu: &DomuName,
    resources: &[&ResourceName],
) -> Vec<&'a HostName> {
    let mut homes = Vec::new();
    for (host, list) in lists {
        if let Some(listed) = list.current_record(domu)
            && listed.is_from_home()
            && (resources.is_empty() || listed.has_any_of(resources))
        {
            homes.push(host);
        }
    }
    homes
}
