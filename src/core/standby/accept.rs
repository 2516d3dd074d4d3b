//! Decides what a standby takes from a list that a peer has sent.
//!
//! A list has a *record* for each domU ([`ListedDomu`]): its table entry, the version of its
//! config, its DRBD resources, and whether it starts at boot. A *current* record is one that is not
//! marked as removed.
//!
//! The sender may have lost its files, or been restored from a backup. So the new list is merged
//! into the stored one instead of replacing it: the standby keeps whatever the sender does not know
//! of, and tells the sender about that in the *receipt*.

use crate::core::report::names::DomuName;
use crate::core::stored::domu_list::{DomuList, ListReceipt, ListTransfer, ListedDomu};

/// The list to store, and what the sender is told.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct AcceptedList {
    pub list: DomuList,
    pub receipt: ListReceipt,
}

/// Merges the list in `transfer` into `stored`, the one that the same host had sent before.
///
/// * `not_permitted`: the domUs whose disks the sender does not share with this host, so that it
///   has no say about their configs. They are in `refused` too.
/// * `refused`: all domUs whose new configs are not taken, each with the reason.
/// * `is_back_home`: whether this host is a domU's home, and the domU is not away.
pub(crate) fn accept(
    stored: &DomuList,
    transfer: &ListTransfer,
    not_permitted: &[DomuName],
    refused: Vec<(DomuName, String)>,
    is_back_home: impl Fn(&DomuName) -> bool,
) -> AcceptedList {
    let mut list = stored.clone();
    let mut receipt = ListReceipt {
        refused,
        ..ListReceipt::default()
    };
    // This flag tells whether the sender checks for changes every minute.
    list.is_kept_current = transfer.list.is_kept_current;

    for (domu, sent) in transfer.list.current_records() {
        let old = stored.current_record(domu);
        // Without permission, the sender cannot add a domU to the list. A record that exists is
        // still updated, as for any refused config.
        if old.is_none() && not_permitted.contains(domu) {
            continue;
        }
        let mut record = merged_record(domu, old, sent, transfer, &mut receipt);
        // The domU visits its former home. Its new home may have yet to inherit the start at boot,
        // which only the earlier record has.
        if let Some(earlier) = stored.domus.get(domu)
            && sent.is_visitor
            && earlier.is_from_former_home()
            && earlier.starts_at_boot
        {
            record.starts_at_boot = true;
            record
                .config_file_name
                .clone_from(&earlier.config_file_name);
        }
        list.domus.insert(domu.clone(), record);
    }
    mark_removed_domus(&mut list, transfer, is_back_home);
    receipt.unmentioned_domus = unmentioned_domus(&list, transfer);
    AcceptedList { list, receipt }
}

/// The record to store for a domU: the one that was `sent`, except for the parts of the `old` one
/// that have to stay. What stays because the sender has lost it is added to the receipt.
fn merged_record(
    domu: &DomuName,
    old: Option<&ListedDomu>,
    sent: &ListedDomu,
    transfer: &ListTransfer,
    receipt: &mut ListReceipt,
) -> ListedDomu {
    let mut record = sent.clone();
    let is_config_refused = receipt.refused.iter().any(|(name, _)| name == domu);
    if is_config_refused {
        // The old config stays, but the record has the sender's new resources. If the domU now runs
        // on a disk that the old config lacks, `failover ALL` sees that, and skips the domU.
        record.config = old.and_then(|old| old.config.clone());
    } else if let Some(old) = old
        && is_rolled_back(old, sent)
        && !transfer.confirmed_domus.contains(domu)
    {
        // The sender does not know the stored config, as after a restore from a backup. That config
        // and the resources in it stay, until an operator confirms the sender's.
        record.config.clone_from(&old.config);
        record.resources.clone_from(&old.resources);
        receipt.domus_with_newer_config.push(domu.clone());
    }

    if let Some(old) = old
        && record.has_lost_start_at_boot(old)
    {
        // The domU's config was in the folder of those that start at boot, and its home no longer
        // knows that it ever was. So the home has lost it; no operator has moved it away. The
        // standby remembers the start, and the file's name, which gives the start order.
        record.starts_at_boot = true;
        record.was_in_boot_folder = true;
        record.config_file_name.clone_from(&old.config_file_name);
        receipt.lost_starts_at_boot.push(domu.clone());
    }
    record
}

/// Whether the new record has a config that is neither the old one nor a successor of it.
fn is_rolled_back(old: &ListedDomu, new: &ListedDomu) -> bool {
    match (&old.config, &new.config) {
        (Some(old), Some(new)) => !new.is_same_or_newer_than(old),
        _ => false,
    }
}

/// Marks the records of the domUs that the sender no longer keeps.
fn mark_removed_domus(
    list: &mut DomuList,
    transfer: &ListTransfer,
    is_back_home: impl Fn(&DomuName) -> bool,
) {
    for domu in &transfer.removed_domus {
        if let Some(record) = list.domus.get_mut(domu) {
            record.is_removed = true;
        }
    }
    // The sender may have run one of this host's own domUs, and then lost its files. It can then
    // never report that domU as removed. So the domU counts as removed once it is back here.
    for (domu, record) in &mut list.domus {
        if !record.is_from_home() && !transfer.list.domus.contains_key(domu) && is_back_home(domu) {
            record.is_removed = true;
        }
    }
}

/// The domUs of which the merged list has a config, although the sender has not listed them.
fn unmentioned_domus(merged: &DomuList, transfer: &ListTransfer) -> Vec<DomuName> {
    let mut domus = Vec::new();
    for (domu, record) in merged.current_records() {
        if record.config.is_some() && transfer.list.current_record(domu).is_none() {
            domus.push(domu.clone());
        }
    }
    domus
}
