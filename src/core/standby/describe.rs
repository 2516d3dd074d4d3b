//! Derives the *record* of one domU in this host's own list, which tells the standbys what to start
//! if this host dies. [`derive_record`] takes what the host shows now, and the previous record.
//! What cannot be read now stays as it was.
//!
//! A host *keeps* a domU that it is responsible for: normally as its home, or after a takeover. The
//! list has a full record of such a domU, and only the disks in use of a visitor. When neither
//! applies any more, the record stays and is marked as removed, because only such a record makes a
//! standby drop the domU. An *entry* is the domU's line in the table.

use super::list::{ConfigVersion, ListedDomu, ListedEntry, ReceivedLists};
use super::volumes::SharedVolume;
use crate::core::names::{DomuName, ResourceName};
use crate::core::placement::{AtBoot, Placement, Whereabouts};

/// What this host shows of a domU.
#[derive(Debug, Clone)]
pub(crate) struct ListFacts {
    pub placement: Placement,
    pub entry: FileLookup<ListedEntry>,
    pub config: FileLookup<FoundConfigFile>,
    pub presence: Presence,
    /// The shared volumes of its domain here, if it has one whose disks could be read.
    pub volumes: Option<Vec<SharedVolume>>,
    pub other_lists: InOtherLists,
}

/// What the lists of the other hosts have of a domU.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum InOtherLists {
    Absent,
    /// Another host keeps the domU, but has no entry for it.
    Kept,
    /// Another host has an entry for the domU, and so is its home.
    AtOtherHome,
}

impl InOtherLists {
    pub(crate) fn of(lists: &ReceivedLists, domu: &DomuName) -> InOtherLists {
        if lists.values().any(|list| list.has_entry(domu)) {
            InOtherLists::AtOtherHome
        } else if lists
            .values()
            .any(|list| list.current_record(domu).is_some())
        {
            InOtherLists::Kept
        } else {
            InOtherLists::Absent
        }
    }
}

/// The result of looking for something in the operator's files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum FileLookup<T> {
    Found(T),
    Missing,
    Unreadable,
}

/// The config from which a domU would start here.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FoundConfigFile {
    pub digest: String,
    pub resources: Vec<ResourceName>,
    /// A peer has sent it.
    pub is_copy: bool,
    pub is_in_boot_folder: bool,
}

/// Where a domU is, as far as this host can tell alone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Presence {
    /// The domU has a domain here with these DRBD resources. `None`: its disks could not be read.
    DomainHere(Option<Vec<ResourceName>>),
    /// Another host is Primary for it.
    UsedElsewhere,
    NotSeen,
}

/// The new record of a domU; `None` if the list has nothing to say about it.
pub(crate) fn derive_record(
    previous: Option<&ListedDomu>,
    facts: &ListFacts,
) -> Option<ListedDomu> {
    if facts.placement.whereabouts == Whereabouts::Visitor && !facts.placement.is_taken_over() {
        return visitor_record(previous, facts).or_else(|| previous.map(marked_as_removed));
    }
    // The previous record, if it says that this host kept the domU.
    let previously_kept = previous.filter(|record| !record.is_removed && !record.is_visitor);
    let entry = listed_entry(previously_kept, facts);
    let is_in_boot_folder =
        matches!(&facts.config, FileLookup::Found(file) if file.is_in_boot_folder);
    // The fields that are not named keep their previous values, until the steps below know better.
    let mut record = ListedDomu {
        entry,
        resources_in_use: resources_in_use(previously_kept, facts),
        mark: facts.placement.mark.clone(),
        is_taken_over: facts.placement.is_taken_over(),
        // It stays set, to show that a config which is elsewhere now was moved by the operator.
        was_in_boot_folder: is_in_boot_folder
            || previously_kept.is_some_and(|record| record.was_in_boot_folder),
        is_visitor: false,
        is_removed: false,
        ..previous.cloned().unwrap_or_default()
    };
    update_volumes_in_use(&mut record, facts);
    update_config(&mut record, facts);
    let was_kept = previously_kept.is_some();
    // A domU without DRBD resources has no standby.
    if record.resources.is_empty() || !is_kept_here(was_kept, &record, facts) {
        return previous.map(marked_as_removed);
    }
    record.should_run = should_run(&record, facts);
    Some(record)
}

/// Whether the domU starts at boot or runs somewhere, so that a failover should start it.
fn should_run(record: &ListedDomu, facts: &ListFacts) -> bool {
    if record.starts_at_boot || facts.placement.whereabouts == Whereabouts::Away {
        return true;
    }
    match facts.presence {
        Presence::DomainHere(_) => true,
        // It runs on another host, though it is not recorded as away. That counts only at its home.
        Presence::UsedElsewhere => record.entry.is_some(),
        Presence::NotSeen => false,
    }
}

/// The entry for the record. An entry there says that this host is the home, so a visitor has none.
fn listed_entry(previously_kept: Option<&ListedDomu>, facts: &ListFacts) -> Option<ListedEntry> {
    if facts.placement.whereabouts == Whereabouts::Visitor {
        return None;
    }
    match &facts.entry {
        FileLookup::Found(entry) => Some(entry.clone()),
        FileLookup::Missing => None,
        // With an unreadable table the entry stays as it was, unless another host is the home.
        FileLookup::Unreadable if facts.other_lists == InOtherLists::AtOtherHome => None,
        FileLookup::Unreadable => previously_kept.and_then(|record| record.entry.clone()),
    }
}

fn marked_as_removed(record: &ListedDomu) -> ListedDomu {
    ListedDomu {
        is_removed: true,
        ..record.clone()
    }
}

/// The record of a visitor that runs here. It has only the disks in use, because its home lists the
/// rest.
fn visitor_record(previous: Option<&ListedDomu>, facts: &ListFacts) -> Option<ListedDomu> {
    let Presence::DomainHere(resources) = &facts.presence else {
        return None;
    };
    let known = previous.filter(|record| record.is_visitor && !record.is_removed);
    let in_use = resources
        .as_ref()
        .or(known.map(|record| &record.resources_in_use))?;
    (!in_use.is_empty()).then(|| ListedDomu {
        should_run: true,
        resources: in_use.clone(),
        resources_in_use: in_use.clone(),
        volumes_in_use: facts.volumes.clone().unwrap_or_default(),
        is_visitor: true,
        ..ListedDomu::default()
    })
}

/// The resources that the domU uses here, or used when it last ran here.
fn resources_in_use(previously_kept: Option<&ListedDomu>, facts: &ListFacts) -> Vec<ResourceName> {
    match &facts.presence {
        Presence::DomainHere(Some(resources)) => resources.clone(),
        // The domU is on another host, where it may get other disks.
        Presence::UsedElsewhere => Vec::new(),
        Presence::NotSeen if facts.placement.whereabouts == Whereabouts::Away => Vec::new(),
        Presence::DomainHere(None) | Presence::NotSeen => previously_kept
            .map(|record| record.resources_in_use.clone())
            .unwrap_or_default(),
    }
}

/// Updates the shared volumes in use. If no domain shows them now, the previous ones stay for as
/// long as `resources_in_use` does, because they lie on those resources.
fn update_volumes_in_use(record: &mut ListedDomu, facts: &ListFacts) {
    if let Some(volumes) = &facts.volumes {
        record.volumes_in_use.clone_from(volumes);
    } else if record.resources_in_use.is_empty() {
        record.volumes_in_use.clear();
    }
}

/// Updates the record from the config file. `record` has the previous config, and the disks that
/// are in use now.
fn update_config(record: &mut ListedDomu, facts: &ListFacts) {
    let FileLookup::Found(config) = &facts.config else {
        // If no earlier config has named the resources either, those in use stand in for them. A
        // record without any would not be listed.
        if record.resources.is_empty() {
            record.resources.clone_from(&record.resources_in_use);
        }
        // A domU whose config is gone still counts as starting at boot while it runs here, so that
        // `init` can put the file back where it was. So does one whose config is only unreadable.
        record.starts_at_boot &= facts.config == FileLookup::Unreadable
            || matches!(facts.presence, Presence::DomainHere(_));
        return;
    };
    if let Some(file) = &facts.placement.config_file_name {
        record.config_file_name.clone_from(file);
    }
    record.starts_at_boot = facts.placement.at_boot == AtBoot::Yes;
    // The standbys keep the previous version, rather than get one that may lack disks.
    if may_be_truncated(config, record, &facts.presence) {
        return;
    }
    record.resources.clone_from(&config.resources);
    let version = ConfigVersion::successor_of(record.config.as_ref(), &config.digest);
    record.config = is_sent_to_standbys(config, record, facts).then_some(version);
}

/// Whether this host passes its config on. The home sends its own file. A host that runs the domU
/// for its home must not spread a config of its own.
fn is_sent_to_standbys(config: &FoundConfigFile, record: &ListedDomu, facts: &ListFacts) -> bool {
    let has_other_home = facts.other_lists == InOtherLists::AtOtherHome;
    let has_entry = record.entry.is_some();
    if config.is_copy {
        // A peer's config is passed on only if this host is now the only home.
        has_entry && !has_other_home
    } else {
        // The operator's file is held back only if the home is another host, and not this one.
        has_entry || !has_other_home
    }
}

/// Whether the config may be truncated: it has only some of the disks that it had, or none, and no
/// start has confirmed that.
fn may_be_truncated(config: &FoundConfigFile, record: &ListedDomu, presence: &Presence) -> bool {
    // Only a domain that runs without DRBD confirms a config without any resource.
    if config.resources.is_empty() {
        let runs_without_drbd = *presence == Presence::DomainHere(Some(Vec::new()));
        return !runs_without_drbd;
    }
    // A truncation adds nothing, so a config with a disk that is not in use was edited.
    let has_no_new_disk = config
        .resources
        .iter()
        .all(|resource| record.resources_in_use.contains(resource));
    // The previous config had the disk, and this one lacks it. A start with this one would have
    // taken the disk out of `resources_in_use`.
    let is_dropped =
        |name: &ResourceName| record.resources.contains(name) && !config.resources.contains(name);
    has_no_new_disk && record.resources_in_use.iter().any(is_dropped)
}

/// Whether this host keeps the domU, so that its list has it.
fn is_kept_here(was_kept: bool, record: &ListedDomu, facts: &ListFacts) -> bool {
    let (has_config, has_own_file) = match &facts.config {
        FileLookup::Found(config) => (true, !config.is_copy),
        // A file that cannot be read must not remove the domU from the list.
        FileLookup::Unreadable => (true, true),
        FileLookup::Missing => (false, false),
    };
    if facts.placement.is_taken_over() && has_config {
        return true;
    }
    match facts.placement.whereabouts {
        Whereabouts::Visitor | Whereabouts::PassingThrough => return false,
        Whereabouts::Away => return true,
        Whereabouts::Unmoved => {}
    }
    if matches!(facts.presence, Presence::DomainHere(_)) {
        return true;
    }
    // The domU has not migrated and does not run here, so the files have to tell.
    if !has_config {
        return false;
    }
    let has_entry = record.entry.is_some();
    let may_be_home = has_own_file && facts.other_lists != InOtherLists::AtOtherHome;
    // Removing a domU makes the standbys drop it, so one sign of a home is enough to go on keeping
    // it. To begin keeping it takes more, because a standby can have the same files.
    if was_kept {
        return has_entry || may_be_home;
    }
    // An entry alone does not make this host keep a domU that another one uses. The table of a
    // standby can have one, too, to forward a visitor.
    if facts.presence == Presence::UsedElsewhere {
        return false;
    }
    if has_entry {
        return may_be_home;
    }
    // Without an entry, it belongs here only if this host boots it and no other one lists it.
    record.starts_at_boot && facts.other_lists == InOtherLists::Absent
}
