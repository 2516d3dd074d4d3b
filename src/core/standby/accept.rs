//! Decides what a standby takes from a list that a peer has sent.
//!
//! A list has a *record* for each domU; a *current* record is one that is not marked as removed.
//! The sender may have lost its files, or been restored from a backup. So the new list is merged
//! into the stored one instead of replacing it: the standby keeps whatever the sender does not know
//! of, and tells the sender about that in the *receipt*.

use super::list::{DomuList, ListReceipt, ListTransfer, ListedDomu};
use crate::core::names::DomuName;

/// The list to store, and what the sender is told.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct AcceptedList {
    pub list: DomuList,
    pub receipt: ListReceipt,
}

/// Merges a list into the one that the same host had sent before.
///
/// * `refused`: the domUs whose configs are not taken, each with the reason.
/// * `denied`: those of them that the sender may not describe at all.
/// * `is_back_home`: whether this host is a domU's home, and the domU is not away.
pub(crate) fn accept(
    stored: &DomuList,
    transfer: &ListTransfer,
    denied: &[DomuName],
    refused: Vec<(DomuName, String)>,
    is_back_home: impl Fn(&DomuName) -> bool,
) -> AcceptedList {
    let mut list = stored.clone();
    let mut receipt = ListReceipt::default();
    list.is_kept_current = transfer.list.is_kept_current;
    for (domu, new) in transfer.list.current_records() {
        let old = stored.current_record(domu);
        // A domU that the sender may not describe gets no first record.
        if old.is_none() && denied.contains(domu) {
            continue;
        }
        let mut new = new.clone();
        if refused.iter().any(|(name, _)| name == domu) {
            // Only the config stays as it was. The new disks in use are taken, because they keep a
            // failover from booting the old config.
            new.config = old.and_then(|old| old.config.clone());
        } else if let Some(old) = old
            && is_rolled_back(old, &new)
            && !transfer.confirmed_domus.contains(domu)
        {
            // The sender does not know the stored config, as after a restore from a backup. So the
            // stored one stays until an operator confirms the sender's.
            new.config.clone_from(&old.config);
            new.resources.clone_from(&old.resources);
            receipt.domus_with_newer_config.push(domu.clone());
        }
        if let Some(old) = old
            && new.has_lost_start_at_boot(old)
        {
            // The sender has forgotten that the domU starts at boot, so the standby remembers it.
            new.starts_at_boot = true;
            new.was_in_boot_folder = true;
            new.config_file_name.clone_from(&old.config_file_name);
            receipt.lost_starts_at_boot.push(domu.clone());
        }
        list.domus.insert(domu.clone(), new);
    }
    for domu in &transfer.removed_domus {
        if let Some(record) = list.domus.get_mut(domu) {
            record.is_removed = true;
        }
    }
    // A domU that the sender ran for this host counts as removed once it is back here. A sender
    // that has lost its files could not say so itself.
    for (domu, record) in &mut list.domus {
        let is_sender_home = record.entry.is_some();
        if !is_sender_home && !transfer.list.domus.contains_key(domu) && is_back_home(domu) {
            record.is_removed = true;
        }
    }
    // Tell the sender of the domUs with a config that are kept here for it, and that it has not
    // listed.
    for (domu, record) in list.current_records() {
        if record.config.is_some() && transfer.list.current_record(domu).is_none() {
            receipt.unmentioned_domus.push(domu.clone());
        }
    }
    receipt.refused = refused;
    AcceptedList { list, receipt }
}

/// Whether the new record has a config that is neither the old one nor a successor of it.
fn is_rolled_back(old: &ListedDomu, new: &ListedDomu) -> bool {
    match (&old.config, &new.config) {
        (Some(old), Some(new)) => !new.is_same_or_newer_than(old),
        _ => false,
    }
}
