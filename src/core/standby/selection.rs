//! Decides whether `failover ALL` starts a domU that is down, and whose host may have died.
//!
//! It should start what the dead hosts would have run. The evidence is the last list that each of
//! them has sent to this standby. A list has a *record* ([`ListedDomu`]) for each domU of its host.
//! A record is *current* unless it is marked as removed. A list `is_kept_current` if its host
//! checks for changes every minute. Any other list may be too old to show that a domU was not
//! running.

use crate::core::domu_config::rivals::UsedDisks;
use crate::core::inventory::{ConfigSummary, Inventory};
use crate::core::paths::file_name;
use crate::core::report::advice::Note;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName, join};
use crate::core::stored::domu_list::{DomuList, ListedDomu, ReceivedLists, other_owners_of};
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
    /// That host's list has the domU marked as removed.
    Removed(HostName),
    /// The domU's disks are those of another domU, as with a rescue system or an old name.
    DisksOf(DomuName),
    /// That host's list has never had the domU, which may have been started in the host's last
    /// minute.
    Unlisted(HostName),
    /// The domU last ran on these disks, which the config here does not have.
    OtherDisks(Vec<ResourceName>),
    /// The gate refuses it on every host that has its config and disks. This reason comes from
    /// `core::fleet`, and not from the lists.
    Refused(Note),
}

/// A current record of the domU, with the list that it is from.
struct RecordInList<'a> {
    host: &'a HostName,
    list: &'a DomuList,
    record: &'a ListedDomu,
}

/// Decides whether `failover ALL` starts the domU of this config. Only the lists of the *unseen*
/// hosts count: those with its disks from which there is no answer.
pub(crate) fn select(
    config: &ConfigSummary,
    received: &ReceivedLists,
    unseen_hosts: &[HostName],
) -> Selection {
    let mut lists: Vec<(&HostName, &DomuList)> = received.iter().collect();
    lists.retain(|(host, _)| unseen_hosts.contains(host));
    let records = ranked_records(&lists, &config.domu);
    let Some(deciding) = records.first() else {
        let has_all_lists = unseen_hosts.iter().all(|host| received.contains_key(host));
        return select_without_record(config, &lists, has_all_lists);
    };
    // The domU was not running, and the list is recent enough to be believed.
    if !deciding.record.should_run && deciding.list.is_kept_current {
        return Selection::Skip(SkipReason::NotRunning(deciding.host.clone()));
    }
    // While a domU is away, only its host knows the disks in use, so any record may have them.
    let mut all = records.iter().map(|found| found.record);
    if let Some(record) = all.find(|record| !record.resources_in_use.is_empty()) {
        // It may have been running, but is not started without the disks that it last used.
        let missing = missing_disks(record, &Vec::from_iter(config.all_resources().cloned()));
        if !missing.is_empty() {
            return Selection::Skip(SkipReason::OtherDisks(missing));
        }
    } else if let Some(first) = exclusive_resources(config).next() {
        // Guests may have further disks in common, but not their first.
        let disks = UsedDisks::of_resource(first);
        let owners = other_owners_of(std::iter::once(deciding.list), &disks, &config.domu);
        if let Some(&(owner, _)) = owners.first() {
            return Selection::Skip(SkipReason::DisksOf(owner.clone()));
        }
    }
    if deciding.record.should_run {
        Selection::Start
    } else {
        // The list is not kept current, so its host may have started the domU since.
        Selection::DecideByLocalConfig
    }
}

/// The resources that only this domU may use.
fn exclusive_resources(config: &ConfigSummary) -> impl Iterator<Item = &ResourceName> {
    let own = config.resources.iter();
    own.filter(|name| !config.read_only.contains(name))
}

/// The domU's current records in these lists, with the one that decides first.
///
/// A record by which the domU should run comes before one by which it should not. Among equals, the
/// home comes last, because a host that has run the domU in its place knows more.
fn ranked_records<'a>(
    lists: &[(&'a HostName, &'a DomuList)],
    domu: &DomuName,
) -> Vec<RecordInList<'a>> {
    let mut records = Vec::new();
    for &(host, list) in lists {
        if let Some(record) = list.current_record(domu) {
            records.push(RecordInList { host, list, record });
        }
    }
    records.sort_by_key(|found| {
        let should_stay_down = !found.record.should_run;
        // `false` sorts before `true`.
        (should_stay_down, found.record.is_from_home())
    });
    records
}

/// Decides for a domU that has no current record in `lists`, those of the unseen hosts.
fn select_without_record(
    config: &ConfigSummary,
    lists: &[(&HostName, &DomuList)],
    has_all_lists: bool,
) -> Selection {
    // Its disks may belong to another domU of those hosts.
    for (other, record) in lists.iter().flat_map(|(_, list)| list.current_records()) {
        let uses = |name| record.resources.contains(name) || record.resources_in_use.contains(name);
        if record.should_run && exclusive_resources(config).any(uses) {
            return Selection::Skip(SkipReason::DisksOf(other.clone()));
        }
    }
    // A host without a list may have run it.
    if !has_all_lists {
        return Selection::DecideByLocalConfig;
    }
    // Any record that a list still has of the domU is marked as removed.
    let domu = &config.domu;
    if let Some((host, _)) = lists.iter().find(|(_, it)| it.domus.contains_key(domu)) {
        return Selection::Skip(SkipReason::Removed((*host).clone()));
    }
    // No list mentions the domU. That means something only if all of them are kept current.
    match lists.first() {
        Some((host, _)) if lists.iter().all(|(_, list)| list.is_kept_current) => {
            Selection::Skip(SkipReason::Unlisted((*host).clone()))
        }
        _ => Selection::DecideByLocalConfig,
    }
}

/// The disks that the domU last used by `record`, and that it must not be started without.
/// `resources` are those of the config here.
///
/// Say that web last ran on r0 and r1, and the config here lacks r1:
///
/// * If the config on the record's host had r1, the one here is out of date, and r1 counts.
/// * If not, r1 may just have been attached by hand. The home would boot web without it too, so it
///   does not count.
/// * But if the config here also has r2, which was not in use, r1 may have replaced r2. Then r1
///   counts in any case.
pub(crate) fn missing_disks(record: &ListedDomu, resources: &[ResourceName]) -> Vec<ResourceName> {
    let has_unused_disk = resources
        .iter()
        .any(|name| !record.resources_in_use.contains(name));
    let mut missing = record.resources_in_use.clone();
    missing.retain(|name| {
        // In the record of a visitor, `resources` only repeats the disks in use. It does not tell
        // which of them are in a config.
        let is_in_listed_config = !record.is_visitor && record.resources.contains(name);
        !resources.contains(name) && (has_unused_disk || is_in_listed_config)
    });
    missing
}

/// The key that sorts domUs into the order of their starts: first those that start at boot, and
/// within each group by the name of the config file.
///
/// Both are taken from the record of the domU's home, or else from that of another host. Without
/// any record the domU is in the first group, with `local_file`, the name of its config file here.
pub(crate) fn start_order<'a>(
    lists: &'a ReceivedLists,
    domu: &DomuName,
    local_file: &'a str,
) -> (bool, &'a str) {
    let records = lists.values().filter_map(|list| list.current_record(domu));
    match records.max_by_key(|record| record.is_from_home()) {
        Some(record) => (!record.starts_at_boot, &record.config_file_name),
        None => (false, local_file),
    }
}

/// The [`start_order`] by the lists and the config file that this host has.
pub(crate) fn start_order_on<'a>(host: &'a Inventory, domu: &DomuName) -> (bool, &'a str) {
    let path = host.config(domu).map_or("", |config| &config.path);
    start_order(&host.received_lists, domu, file_name(path))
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
            SkipReason::Refused(refusal) => refusal.what.clone(),
        }
    }
}

/// The domUs of the `own` list that this host has last seen on another one. DRBD only shows that
/// their disks were in use there, so a domU is left out if any list has another on those disks.
pub(crate) fn last_seen_elsewhere<'a>(
    own: &'a DomuList,
    received: &ReceivedLists,
) -> Vec<&'a DomuName> {
    let mut domus = Vec::new();
    for (domu, listed) in own.current_records() {
        if !listed.was_last_seen_elsewhere {
            continue;
        }
        let resources: Vec<_> = listed.resources.iter().collect();
        let lists = received.values().chain([own]);
        let mut all_records = lists.flat_map(DomuList::current_records);
        if !all_records.any(|(other, record)| other != domu && record.has_any_of(&resources)) {
            domus.push(domu);
        }
    }
    domus
}
