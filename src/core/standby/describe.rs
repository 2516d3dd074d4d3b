//! Derives what a host's own list says of a domU, from what the host shows and what the list said
//! before. What cannot be read stays as it was.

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
    let previous_record = previous.filter(|record| !record.is_removed && !record.is_visitor);
    let entry = match &facts.entry {
        FileLookup::Found(entry) => Some(entry.clone()),
        FileLookup::Missing => None,
        // With an unreadable table the entry stays as it was, unless another host is the home.
        FileLookup::Unreadable if facts.other_lists == InOtherLists::AtOtherHome => None,
        FileLookup::Unreadable => previous_record.and_then(|record| record.entry.clone()),
    };
    let entry = entry.filter(|_| facts.placement.whereabouts != Whereabouts::Visitor);
    let is_in_boot_folder =
        matches!(&facts.config, FileLookup::Found(file) if file.is_in_boot_folder);
    let mut record = ListedDomu {
        entry,
        resources_in_use: disks_in_use(previous_record, facts),
        mark: facts.placement.mark.clone(),
        is_taken_over: facts.placement.is_taken_over(),
        was_in_boot_folder: is_in_boot_folder
            || previous_record.is_some_and(|record| record.was_in_boot_folder),
        is_visitor: false,
        is_removed: false,
        ..previous.cloned().unwrap_or_default()
    };
    if let Some(volumes) = &facts.volumes {
        record.volumes_in_use.clone_from(volumes);
    } else if record.resources_in_use.is_empty() {
        record.volumes_in_use.clear();
    }
    update_config(&mut record, facts);
    if record.resources.is_empty() || !is_kept_here(previous_record.is_some(), &record, facts) {
        return previous.map(marked_as_removed);
    }
    record.should_run = record.starts_at_boot
        || matches!(facts.presence, Presence::DomainHere(_))
        || facts.placement.whereabouts == Whereabouts::Away
        || facts.presence == Presence::UsedElsewhere && record.entry.is_some();
    Some(record)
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

fn disks_in_use(previous_record: Option<&ListedDomu>, facts: &ListFacts) -> Vec<ResourceName> {
    match &facts.presence {
        Presence::DomainHere(Some(resources)) => resources.clone(),
        // The domU is on another host, where it may get other disks.
        Presence::UsedElsewhere => Vec::new(),
        Presence::NotSeen if facts.placement.whereabouts == Whereabouts::Away => Vec::new(),
        Presence::DomainHere(None) | Presence::NotSeen => previous_record
            .map(|record| record.resources_in_use.clone())
            .unwrap_or_default(),
    }
}

/// Updates the record from the config file. `record` has the previous config, and the disks that
/// are in use now.
fn update_config(record: &mut ListedDomu, facts: &ListFacts) {
    let FileLookup::Found(config) = &facts.config else {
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
    if may_be_truncated(config, record, &facts.presence) {
        return;
    }
    record.resources.clone_from(&config.resources);
    // Whether the config is sent to the standbys. The home sends its own file. A host that runs the
    // domU for its home must not spread a config of its own.
    let is_passed_on = match (record.entry.is_some(), config.is_copy) {
        (true, false) => true,
        (true, true) | (false, false) => facts.other_lists != InOtherLists::AtOtherHome,
        (false, true) => false,
    };
    let version = ConfigVersion::successor_of(record.config.as_ref(), &config.digest);
    record.config = is_passed_on.then_some(version);
}

/// Whether the config may be truncated: it has only some of the disks that it had, or none, and no
/// start has confirmed that.
fn may_be_truncated(config: &FoundConfigFile, record: &ListedDomu, presence: &Presence) -> bool {
    if config.resources.is_empty() {
        return *presence != Presence::DomainHere(Some(Vec::new()));
    }
    let has_no_new_disk = config
        .resources
        .iter()
        .all(|resource| record.resources_in_use.contains(resource));
    let is_dropped =
        |name: &ResourceName| record.resources.contains(name) && !config.resources.contains(name);
    has_no_new_disk && record.resources_in_use.iter().any(is_dropped)
}

/// Whether this host keeps the domU, so that its list has it.
fn is_kept_here(was_kept: bool, record: &ListedDomu, facts: &ListFacts) -> bool {
    let (has_config, has_own_file) = match &facts.config {
        FileLookup::Found(config) => (true, !config.is_copy),
        FileLookup::Unreadable => (true, true),
        FileLookup::Missing => (false, false),
    };
    if facts.placement.is_taken_over() && has_config {
        return true;
    }
    match (facts.placement.whereabouts, &facts.presence) {
        (Whereabouts::Visitor | Whereabouts::PassedOn, _) => false,
        (Whereabouts::Away, _) | (_, Presence::DomainHere(_)) => true,
        _ if !has_config => false,
        _ if was_kept => {
            record.entry.is_some() || has_own_file && facts.other_lists != InOtherLists::AtOtherHome
        }
        // An entry alone does not make this host keep a domU that another one uses. The table of a
        // standby can have one, too, to forward a visitor.
        (_, Presence::UsedElsewhere) => false,
        _ if record.entry.is_some() => {
            has_own_file && facts.other_lists != InOtherLists::AtOtherHome
        }
        _ => record.starts_at_boot && facts.other_lists == InOtherLists::Absent,
    }
}
