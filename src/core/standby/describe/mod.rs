//! Derives the *record* of one domU in this host's own list, which tells the standbys what to start
//! if this host dies. [`derive_record`] takes what the host shows now, and the previous record.
//! What cannot be read now stays as it was.
//!
//! There are three kinds of records:
//!
//! * A *full* record, of a domU that this host *keeps*. That means that it is responsible for the
//!   domU: normally as its home, or after a takeover. `keeping` decides that, and `config` fills in
//!   what comes from the config file.
//! * The record of a *visitor*, which has only the disks in use.
//! * When neither applies any more, the last record stays and is *marked as removed*. Only such a
//!   record makes a standby drop the domU.
//!
//! A record has two sets of DRBD resources: `resources` are those in the domU's config, and
//! `resources_in_use` those that its domain here uses or last used. Its `entry` is the domU's line
//! in the table, and says that this host is the home.

mod config;
mod keeping;

use crate::core::domu_config::rivals::UsedDisks;
use crate::core::placement::{Placement, Whereabouts};
use crate::core::report::names::{DomuName, ResourceName};
use crate::core::storage::volumes::SharedVolume;
use crate::core::stored::domu_list::{ListedDomu, ListedEntry, ReceivedLists};

/// What this host shows of a domU.
#[derive(Debug, Clone)]
pub(crate) struct ListFacts {
    /// Where the domU belongs, where migrations have taken it, and whether it starts at boot.
    pub placement: Placement,
    /// Its entry in the table, if that makes this host its home.
    pub entry: FileLookup<ListedEntry>,
    pub config: FileLookup<FoundConfigFile>,
    pub presence: Presence,
    /// The volumes on shared resources to which its domain here writes. `None` if it has no domain
    /// here, or the disks of that could not be read.
    pub volumes: Option<Vec<SharedVolume>>,
    pub other_lists: InOtherLists,
}

/// What the lists of the other hosts have of a domU.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum InOtherLists {
    /// None of them has it, unless marked as removed.
    Unlisted,
    /// Another host keeps the domU, but has no entry for it.
    Kept,
    /// Another host has an entry for the domU, and so is its home.
    AtOtherHome,
}

impl InOtherLists {
    pub(crate) fn of(lists: &ReceivedLists, domu: &DomuName) -> InOtherLists {
        if lists.values().any(|list| list.has_entry(domu)) {
            InOtherLists::AtOtherHome
        } else if lists.values().any(|it| it.current_record(domu).is_some()) {
            InOtherLists::Kept
        } else {
            InOtherLists::Unlisted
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
    /// The checksum of its text.
    pub digest: String,
    pub resources: Vec<ResourceName>,
    /// A peer has sent it.
    pub is_copy: bool,
    /// It is among the configs that `xen-drbd-auto` starts at boot.
    pub is_in_boot_folder: bool,
}

/// Where a domU is, as far as this host can tell alone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Presence {
    /// The domU has a domain here with these DRBD resources. `None`: its disks could not be read.
    DomainHere(Option<Vec<ResourceName>>),
    /// Another host is Primary for it.
    UsedElsewhere,
    /// DRBD shows that no host uses it.
    Stopped,
    NotSeen,
}

/// The new record of a domU; `None` if the list has nothing to say about it.
pub(crate) fn derive_record(
    previous: Option<&ListedDomu>,
    facts: &ListFacts,
) -> Option<ListedDomu> {
    // The state file can have a domU as a visitor although this host has taken it over. The host
    // then keeps it like one of its own.
    let is_only_visiting =
        facts.placement.whereabouts == Whereabouts::Visitor && !facts.placement.is_taken_over();
    let current = if is_only_visiting {
        visitor_record(previous, facts)
    } else {
        full_record(previous, facts)
    };
    current.or_else(|| previous.map(marked_as_removed))
}

pub(crate) fn marked_as_removed(record: &ListedDomu) -> ListedDomu {
    ListedDomu {
        is_removed: true,
        ..record.clone()
    }
}

/// The record of a visitor. It has only the disks in use, because its home lists the rest. `None`
/// if the visitor does not run here, or no DRBD resource of it is known.
fn visitor_record(previous: Option<&ListedDomu>, facts: &ListFacts) -> Option<ListedDomu> {
    let Presence::DomainHere(resources) = &facts.presence else {
        return None;
    };
    let previous_visit = previous.filter(|record| record.is_visitor && !record.is_removed);
    // If the disks of the domain cannot be read now, those of the previous record stay.
    let in_use = resources
        .as_ref()
        .or(previous_visit.map(|record| &record.resources_in_use))?;
    (!in_use.is_empty()).then(|| ListedDomu {
        should_run: true,
        resources: in_use.clone(),
        resources_in_use: in_use.clone(),
        volumes_in_use: facts.volumes.clone().unwrap_or_default(),
        is_visitor: true,
        ..ListedDomu::default()
    })
}

/// The record of a domU that this host keeps. `None` if it does not, or the domU has no standby.
fn full_record(previous: Option<&ListedDomu>, facts: &ListFacts) -> Option<ListedDomu> {
    // The previous record, if it says that this host kept the domU.
    let previously_kept = previous.filter(|record| !record.is_removed && !record.is_visitor);
    let is_in_boot_folder =
        matches!(&facts.config, FileLookup::Found(file) if file.is_in_boot_folder);
    // The fields that are not named here begin with their previous values.
    let mut record = ListedDomu {
        entry: listed_entry(previously_kept, facts),
        resources_in_use: resources_in_use(previously_kept, facts),
        mark: facts.placement.mark.clone(),
        is_taken_over: facts.placement.is_taken_over(),
        // This stays set when the config leaves the folder. It tells the standbys that the operator
        // has moved the config, and not that this host has lost its files.
        was_in_boot_folder: is_in_boot_folder
            || previously_kept.is_some_and(|record| record.was_in_boot_folder),
        is_visitor: false,
        is_removed: false,
        ..previous.cloned().unwrap_or_default()
    };
    update_volumes_in_use(&mut record, facts);
    record.used_before_leaving = match previously_kept {
        Some(previous) if record.resources_in_use.is_empty() => previous.last_used_disks(),
        _ => UsedDisks::default(),
    };
    config::update_record(&mut record, facts);

    // A domU without DRBD resources has no standby.
    if record.resources.is_empty() {
        return None;
    }
    let was_kept = previously_kept.is_some();
    if !keeping::is_kept_here(was_kept, &record, facts) {
        return None;
    }
    record.should_run = should_run(&record, facts);
    record.was_last_seen_elsewhere = was_last_seen_elsewhere(&record, facts);
    Some(record)
}

/// The table entry for the record.
fn listed_entry(previously_kept: Option<&ListedDomu>, facts: &ListFacts) -> Option<ListedEntry> {
    // A visitor that was taken over still has its home elsewhere, whatever the table here says.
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

/// The resources that the domU uses here, or used when it last ran here.
fn resources_in_use(previously_kept: Option<&ListedDomu>, facts: &ListFacts) -> Vec<ResourceName> {
    match &facts.presence {
        Presence::DomainHere(Some(resources)) => resources.clone(),
        // The domU is on another host, where it may get other disks.
        Presence::UsedElsewhere => Vec::new(),
        Presence::Stopped | Presence::NotSeen
            if facts.placement.whereabouts == Whereabouts::Away =>
        {
            Vec::new()
        }
        // Its disks cannot be read, or it is down: what it last used here still holds.
        Presence::DomainHere(None) | Presence::Stopped | Presence::NotSeen => previously_kept
            .map(|record| record.resources_in_use.clone())
            .unwrap_or_default(),
    }
}

/// Updates the volumes in use on shared resources. If no domain shows them now, the previous ones
/// stay for as long as `resources_in_use` does, because they lie on those resources.
fn update_volumes_in_use(record: &mut ListedDomu, facts: &ListFacts) {
    if let Some(volumes) = &facts.volumes {
        record.volumes_in_use.clone_from(volumes);
    } else if record.resources_in_use.is_empty() {
        record.volumes_in_use.clear();
    }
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
        Presence::Stopped | Presence::NotSeen => false,
    }
}

/// Whether the home has last seen the domU on a host to which it has not migrated, as after a
/// failover. If that host dies before it has sent a list, nothing else shows that the domU ran.
/// Once a list has it, the later lists know more.
fn was_last_seen_elsewhere(record: &ListedDomu, facts: &ListFacts) -> bool {
    if !record.is_from_home()
        || facts.placement.whereabouts != Whereabouts::Unmoved
        || facts.other_lists != InOtherLists::Unlisted
    {
        return false;
    }
    match facts.presence {
        Presence::UsedElsewhere => true,
        Presence::NotSeen => record.was_last_seen_elsewhere,
        Presence::DomainHere(_) | Presence::Stopped => false,
    }
}
