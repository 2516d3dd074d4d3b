//! Decides from the lists whether `failover ALL` starts a domU that no living host claims.

use super::list::{ListedDomu, ReceivedLists};
use crate::core::advice::Note;
use crate::core::message::Message;
use crate::core::names::{DomuName, HostName, ResourceName, has_host, join};
use crate::msg;

/// What the lists say about a domU that is down.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Selection {
    /// A dead host would have started it.
    Start,
    /// The lists do not tell whether it should run, so the config here decides.
    DecideByLocalConfig,
    Skip(SkipReason),
}

/// Why a domU is not started unless the operator names it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SkipReason {
    /// The domU was not running on that host, and does not start at boot.
    NotRunning(HostName),
    Removed(HostName),
    /// The domU's disks are those of another domU, as with a rescue system or an old name.
    DisksOf(DomuName),
    /// That host's list has never had the domU, which may have been started in the host's last
    /// minute.
    Unlisted(HostName),
    /// The domU last ran on these disks, which the config here does not have.
    OtherDisks(Vec<ResourceName>),
    /// The gate refuses it on every host that has its config and disks.
    Refused(Note),
}

/// A domU that is down, on the host that could start it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SelectionFacts<'a> {
    pub domu: &'a DomuName,
    /// All DRBD resources in its config here.
    pub resources: &'a [ResourceName],
    /// The resources that only this domU may use.
    pub own_resources: &'a [ResourceName],
    pub lists: &'a ReceivedLists,
    /// The hosts with its disks that have not answered.
    pub absent_hosts: &'a [HostName],
}

/// Decides from the lists of the absent hosts whether `failover ALL` starts the domU.
pub(crate) fn select(facts: SelectionFacts<'_>) -> Selection {
    let mut lists: Vec<_> = facts.lists.iter().collect();
    lists.retain(|(host, _)| has_host(facts.absent_hosts, host));
    let mut records = Vec::new();
    for (host, list) in &lists {
        records.extend(
            list.current_record(facts.domu)
                .map(|record| (*host, *list, record)),
        );
    }
    // The record that counts comes first: one by which the domU should run, and among those that of
    // a host that has run it for its home, which knows more than the home.
    records.sort_by_key(|(_, _, record)| (!record.should_run, record.entry.is_some()));
    if let Some((host, list, record)) = records.first() {
        let mut missing = Vec::new();
        // While a domU is away, only its host knows the disks in use.
        if let Some((_, _, last)) = records
            .iter()
            .find(|(_, _, record)| !record.resources_in_use.is_empty())
        {
            missing = missing_disks(last, facts.resources);
        }
        return if !record.should_run && list.is_kept_current {
            Selection::Skip(SkipReason::NotRunning((*host).clone()))
        } else if !missing.is_empty() {
            Selection::Skip(SkipReason::OtherDisks(missing))
        } else if record.should_run {
            Selection::Start
        } else {
            Selection::DecideByLocalConfig
        };
    }
    // No absent host keeps it under this name. Its disks may belong to another domU of theirs.
    for (other, record) in lists.iter().flat_map(|(_, list)| list.current_records()) {
        let uses = |name| record.resources.contains(name) || record.resources_in_use.contains(name);
        if record.should_run && facts.own_resources.iter().any(uses) {
            return Selection::Skip(SkipReason::DisksOf(other.clone()));
        }
    }
    // A host without a list may have run it.
    let has_list = |absent: &HostName| lists.iter().any(|(host, _)| host.same_host(absent));
    if !facts.absent_hosts.iter().all(has_list) {
        return Selection::DecideByLocalConfig;
    }
    // A list that has the domU without keeping it has removed it.
    if let Some((host, _)) = lists
        .iter()
        .find(|(_, list)| list.domus.contains_key(facts.domu))
    {
        return Selection::Skip(SkipReason::Removed((*host).clone()));
    }
    match lists.first() {
        Some((host, _)) if lists.iter().all(|(_, list)| list.is_kept_current) => {
            Selection::Skip(SkipReason::Unlisted((*host).clone()))
        }
        _ => Selection::DecideByLocalConfig,
    }
}

/// The disks last in use that a config with these resources lacks. One that was only attached by
/// hand does not count: its home would boot without it, too. But if the config has a disk that was
/// not in use, every missing one counts, because it may have been replaced.
pub(crate) fn missing_disks(record: &ListedDomu, resources: &[ResourceName]) -> Vec<ResourceName> {
    let has_unused_disk = resources
        .iter()
        .any(|name| !record.resources_in_use.contains(name));
    let mut missing = record.resources_in_use.clone();
    missing.retain(|name| {
        let is_configured = !record.is_visitor && record.resources.contains(name);
        !resources.contains(name) && (has_unused_disk || is_configured)
    });
    missing
}

/// The key by which domUs are started: as at the boot of their home, and then the others.
/// `local_file`: the name of the config file here.
pub(crate) fn start_order<'a>(
    lists: &'a ReceivedLists,
    domu: &DomuName,
    local_file: &'a str,
) -> (bool, &'a str) {
    let records = lists.values().filter_map(|list| list.current_record(domu));
    match records.max_by_key(|record| record.entry.is_some()) {
        Some(record) => (!record.starts_at_boot, &record.config_file_name),
        None => (false, local_file),
    }
}

impl SkipReason {
    /// Whether the domU may have been running when its host died.
    pub(crate) fn may_have_been_running(&self) -> bool {
        matches!(
            self,
            SkipReason::Unlisted(_) | SkipReason::OtherDisks(_) | SkipReason::Refused(_)
        )
    }

    pub(crate) fn describe(&self) -> Message {
        match self {
            SkipReason::NotRunning(host) => msg!("it was not running on {}", host),
            SkipReason::Removed(host) => msg!("it was removed from {}", host),
            SkipReason::DisksOf(domu) => msg!("its disks are those of {}", domu),
            SkipReason::Unlisted(host) => msg!("it is not among the domUs of {}", host),
            SkipReason::OtherDisks(disks) => msg!(
                "it last ran on DRBD {}, which its config here lacks",
                join(disks, ", ")
            ),
            SkipReason::Refused(evidence) => evidence.what.clone(),
        }
    }
}
