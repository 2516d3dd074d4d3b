//! Deletes snapshots, on the hosts that answer.
//!
//! A host that does not answer keeps its copy, which would look like a sound snapshot when it
//! returns. So if there may be such a copy, the other hosts first record the deletion, and only
//! then delete their volumes.

use super::decide::{labeled, to_delete};
use super::orders::order_each;
use crate::admin::engine::command::is_agreed;
use crate::admin::engine::decide::refusal::refusal;
use crate::admin::engine::decide::snapshots::FoundSnapshot;
use crate::admin::engine::failure::unchanged;
use crate::admin::engine::hosts::AdminHosts;
use crate::admin::engine::order::SnapshotOrder;
use crate::cli::disk::DiskConsent;
use crate::core::report::exit::{CommandResult, Exit, failed};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName};
use crate::core::stored::guest_snapshot::Label;
use crate::msg;

/// `snapshot --delete`, for the snapshot with this label or for all of the domU.
pub(super) fn run(
    hosts: &AdminHosts<'_>,
    domu: &DomuName,
    label: Option<&Label>,
    consent: DiskConsent,
) -> CommandResult {
    let context = hosts.context;
    let survey = &hosts.survey;
    let found = to_delete(survey, domu, label).map_err(|why| unchanged(refusal(why)))?;
    for snapshot in &found {
        let label = &snapshot.saved.label;
        context.out(msg!("Delete the snapshot {} of {}.", label, snapshot.domu));
    }
    for host in survey.missing.keys() {
        context.warn(msg!(
            "Warning: {} does not answer, and keeps the snapshots that it has.",
            host
        ));
    }
    if is_agreed(context, consent, !found.is_empty())? {
        delete_found(hosts, &found).map_err(failed)?;
        context.out(msg!("Done."));
    }
    Ok(Exit::Done)
}

/// Deletes the snapshots with this label, or all, for another verb. It is no error if there are
/// none.
pub(crate) fn without_asking(
    hosts: &mut AdminHosts<'_>,
    domu: &DomuName,
    label: Option<&Label>,
) -> CommandResult<()> {
    let found = labeled(&hosts.survey, domu, label);
    let changed = delete_found(hosts, &found).map_err(failed)?;
    hosts.refresh(&changed, false)
}

/// Deletes these snapshots, and returns the hosts that have had any of them.
pub(crate) fn delete_found(
    hosts: &AdminHosts<'_>,
    found: &[FoundSnapshot<'_>],
) -> Result<Vec<HostName>, Message> {
    let survey = &hosts.survey;
    let ids = Vec::from_iter(found.iter().map(|it| it.saved.id));
    let mut holders = Vec::new();
    for host in &survey.hosts {
        if host.snapshots.iter().any(|it| ids.contains(&it.id)) {
            holders.push(host.host.clone());
        }
    }
    // A host remembers only a limited number of ids. So a deletion is recorded only if some host
    // may miss it.
    let missed = found.iter().filter(|it| it.may_have_unseen_copy(survey));
    let missed = Vec::from_iter(missed.map(|it| it.saved.id));
    if !missed.is_empty() {
        order_each(hosts, &holders, |_| {
            SnapshotOrder::RecordDeleted(missed.clone())
        })?;
    }
    order_each(hosts, &holders, |_| SnapshotOrder::Delete(ids.clone()))?;
    Ok(holders)
}
