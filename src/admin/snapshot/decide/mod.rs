//! The decisions of `xen-migrate snapshot` and `rollback`.
//!
//! A snapshot of a domU is an LVM snapshot of each of its volumes on each host, made while DRBD
//! holds the writes ([`take`]). It is never merged, because DRBD would not notice that. A
//! [`rollback`] writes it back through DRBD, as a guest would. [`listing`] describes the snapshots
//! that exist.
//!
//! This file has what they share: which snapshot a label means, and which config and disks the domU
//! has.

pub(crate) mod listing;
pub(crate) mod rollback;
pub(crate) mod take;

use crate::admin::disk::decide::checks::unfinished;
use crate::admin::engine::decide::guest::SurveyedGuest;
use crate::admin::engine::decide::snapshots::{FoundSnapshot, of_domu, of_namesake};
use crate::admin::engine::decide::survey::{HostDisks, Survey, prefer};
use crate::core::lifecycle::events::replica_move::RecordedConfig;
use crate::core::report::advice::Note;
use crate::core::report::command::OwnCommand;
use crate::core::report::names::{DomuName, ResourceName, unique};
use crate::core::stored::guest_snapshot::Label;
use crate::msg;

/// The domU's snapshots with this label, or all of them. Two can have the same label after a host
/// has missed a deletion.
pub(crate) fn labeled<'a>(
    survey: &'a Survey,
    domu: &DomuName,
    label: Option<&Label>,
) -> Vec<FoundSnapshot<'a>> {
    let mut found = of_domu(survey, domu);
    found.retain(|it| label.is_none_or(|label| it.saved.label == *label));
    found
}

/// The snapshots that `--delete` means. The operator may be repeating a deletion for a host that
/// was away. So if a deleted snapshot has the label, a newer one with the same label is left alone.
pub(crate) fn to_delete<'a>(
    survey: &'a Survey,
    domu: &DomuName,
    label: Option<&Label>,
) -> Result<Vec<FoundSnapshot<'a>>, Note> {
    let mut earlier = of_namesake(survey, domu).into_iter();
    if let Some(other) = earlier.find(|it| Some(&it.saved.label) == label) {
        let what = msg!("{} was once {}, and has such a snapshot.", other.domu, domu);
        return Err(Note::new(what, [other.advice_to_delete()]));
    }
    let mut found = labeled(survey, domu, label);
    prefer(&mut found, |it| label.is_some() && it.is_deleted);
    if found.is_empty() && label.is_some() {
        return Err(no_such_snapshot(domu, label));
    }
    // The snapshot of an unfinished rollback stays even if it is lost, because `status` looks for
    // the half-written mark only on disks with a snapshot.
    check_no_rollback_is_unfinished(&found, survey)?;
    Ok(found)
}

fn check_no_rollback_is_unfinished(
    found: &[FoundSnapshot<'_>],
    survey: &Survey,
) -> Result<(), Note> {
    let begun = found.iter().find(|it| it.is_half_written_back(survey));
    begun.map_or(Ok(()), |it| Err(it.unfinished_rollback()))
}

/// The snapshot to roll back to or to clone, or the reason why it cannot be used.
///
/// Without a label it is that of an unfinished rollback, or else the newest complete one. The
/// temporary snapshots of clones and backups are then passed over, because the operator has not
/// taken them.
pub(crate) fn usable<'a>(
    survey: &'a Survey,
    domu: &DomuName,
    label: Option<&Label>,
) -> Result<FoundSnapshot<'a>, Note> {
    if label.is_none() {
        check_no_rollback_is_unfinished(&of_namesake(survey, domu), survey)?;
    }
    let mut found = labeled(survey, domu, label);
    found.retain(|it| !it.is_deleted);
    found.retain(|it| {
        label.is_some() || !it.saved.label.is_temporary() || it.is_half_written_back(survey)
    });
    prefer(&mut found, |it| it.saved.is_complete);
    prefer(&mut found, |it| it.is_half_written_back(survey));
    let what = match found.pop() {
        None => return Err(no_such_snapshot(domu, label)),
        Some(it) if it.is_usable() => return Ok(it),
        Some(it) if it.is_half_written_back(survey) => return Err(it.unfinished_rollback()),
        Some(it) if it.saved.is_complete => msg!(
            "The snapshot {} of {} is lost: it has overflowed, or no host that answers has it.",
            it.saved.label,
            domu
        ),
        Some(it) => msg!(
            "The snapshot {} of {} was not completed.",
            it.saved.label,
            domu
        ),
    };
    Err(Note::new(what, [OwnCommand::ListSnapshots(domu).as_see()]))
}

fn no_such_snapshot(domu: &DomuName, label: Option<&Label>) -> Note {
    match label {
        None => msg!("{} has no snapshot.", domu).into(),
        Some(label) => Note::new(
            msg!("{} has no snapshot {}.", domu, label),
            [OwnCommand::ListSnapshots(domu).as_see()],
        ),
    }
}

/// The domU's keeper, and the config there. It refuses a domU that is being migrated or started,
/// and a name that two domUs have.
pub(crate) fn present_config<'a>(
    survey: &'a Survey,
    domu: &'a DomuName,
) -> Result<(&'a HostDisks, &'a RecordedConfig), Note> {
    let guest = SurveyedGuest::of(domu, survey);
    guest.check_is_one_and_at_rest()?;
    let Some((keeper, config)) = guest.keeper() else {
        return Err(msg!("No host that answers has a config of {}.", domu).into());
    };
    Ok((survey.host(keeper.name)?, config))
}

/// The DRBD resources to which the domU writes, by its config on this host.
fn written_resources(host: &HostDisks, domu: &DomuName) -> Vec<ResourceName> {
    let mut names = Vec::new();
    for summary in host.configs_of(domu) {
        let own = summary.resources.iter();
        names.extend(own.filter(|it| !summary.read_only.contains(it)).cloned());
    }
    unique(names)
}

fn runs(host: &HostDisks, domu: &DomuName) -> bool {
    host.domu(domu).is_some_and(|it| it.records.has_domain)
}

fn check_have_no_job(resources: &[ResourceName], survey: &Survey) -> Result<(), Note> {
    let mut jobs = survey.jobs().into_iter();
    match jobs.find(|job| resources.contains(&job.resource)) {
        Some(job) => Err(unfinished(job, survey)),
        None => Ok(()),
    }
}
