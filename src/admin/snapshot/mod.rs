//! `xen-migrate snapshot` and `rollback`. [`decide`] makes the plans, and each host does its part in
//! `engine/serve/snapshot.rs`.

pub(crate) mod decide;
mod list;
mod rollback;

pub(crate) use rollback::rollback;

use super::engine::command::{HostSearch, is_agreed};
use super::engine::decide::snapshots::{FoundSnapshot, of_domu};
use super::engine::failure::unchanged;
use super::engine::hosts::AdminHosts;
use super::engine::order::AdminOrder;
use super::engine::order::SnapshotOrder;
use crate::admin::engine::decide::refusal::refusal;
use crate::cli::disk::DiskConsent;
use crate::cli::snapshot::SnapshotArgs;
use crate::core::report::exit::{CommandResult, Exit, Failure, failed};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName};
use crate::core::report::size::Size;
use crate::core::stored::guest_snapshot::{GuestSnapshot, Label};
use crate::core::stored::history::Operation;
use crate::core::stored::state_file::Moment;
use crate::host::context::Context;
use crate::host::store::history::HistoryRecorder;
use crate::host::write_hold;
use crate::msg;
use decide::take::{self, SnapshotPlan, SnapshotWish};
use decide::{labeled, to_delete};

pub(crate) fn run(context: Context<'_>, args: &SnapshotArgs) -> CommandResult {
    if args.watch_hold {
        write_hold::watch(context.system);
        return Ok(Exit::Done);
    }
    let Some(domu) = args.domu.as_ref().filter(|_| !args.list && !args.json) else {
        return list::run(context, args);
    };
    let label = args.label.as_ref().filter(|it| it.0 != "ALL");
    if label != args.label.as_ref() && !args.delete {
        return Err(Failure::new(Exit::Usage, msg!("ALL is a reserved word")));
    }
    let command = format!("xen-migrate snapshot {domu}");
    HostSearch::for_domus(args.how.program.as_ref()).run(context, &command, |hosts| {
        if args.delete {
            return ask_and_delete(hosts, domu, label, args.how.consent);
        }
        let plan = plan(hosts, domu, label, args.size).map_err(unchanged)?;
        print_plan(hosts, &plan);
        if is_agreed(context, args.how.consent, true)? {
            carry_out(hosts, &plan)?;
            context.out(msg!("Done."));
        }
        Ok(Exit::Done)
    })
}

/// Takes a snapshot without a question.
pub(crate) fn take(
    hosts: &mut AdminHosts<'_>,
    domu: &DomuName,
    label: &Label,
) -> CommandResult<()> {
    let plan = plan(hosts, domu, Some(label), None)?;
    carry_out(hosts, &plan)?;
    hosts.refresh(&Vec::from_iter(plan.volumes.into_keys()), false)
}

/// Deletes the snapshots with this label, or all, on the hosts that have answered.
pub(crate) fn delete(
    hosts: &mut AdminHosts<'_>,
    domu: &DomuName,
    label: Option<&Label>,
) -> CommandResult<()> {
    let found = labeled(&hosts.survey, domu, label);
    let changed = delete_found(hosts, &found).map_err(failed)?;
    hosts.refresh(&changed, false)
}

/// Returns the hosts that have had one.
pub(super) fn delete_found(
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
    // A host remembers only so many ids, so the deletions that no host misses are not recorded.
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

fn order_each<'a>(
    hosts: &AdminHosts<'_>,
    names: impl IntoIterator<Item = &'a HostName>,
    order_for: impl Fn(&HostName) -> SnapshotOrder,
) -> Result<(), Message> {
    let with_order = |host: &HostName| (host.clone(), AdminOrder::Snapshot(order_for(host)));
    hosts.order_all(&Vec::from_iter(names.into_iter().map(with_order)))
}

pub(super) fn plan(
    hosts: &AdminHosts<'_>,
    domu: &DomuName,
    label: Option<&Label>,
    room: Option<Size>,
) -> CommandResult<SnapshotPlan> {
    let wish = SnapshotWish {
        domu,
        label,
        room,
        id: hosts.random_id(),
        time: Moment::from(hosts.context.system.now()),
    };
    take::plan(&wish, &hosts.survey)
}

fn print_plan(hosts: &AdminHosts<'_>, plan: &SnapshotPlan) {
    let (context, snapshot) = (hosts.context, &plan.snapshot);
    context.out(msg!(
        "Take the snapshot {} of {}:",
        snapshot.label,
        snapshot.domu
    ));
    for (host, volumes) in &plan.volumes {
        for volume in volumes {
            context.out(match volume.room {
                Some(room) => msg!(
                    "  {}: {}, with room for {} of changes",
                    host,
                    volume.origin,
                    room
                ),
                None => msg!("  {}: {}, in its thin pool", host, volume.origin),
            });
        }
    }
    for (host, resource) in &plan.left_out {
        context.warn(msg!(
            "Warning: {} gets no snapshot of {}, because its replica may not be current.",
            host,
            resource
        ));
    }
    if let Some(disk) = &plan.local_disk {
        context.warn(msg!(
            "Warning: {} is outside DRBD, and not in the snapshot.",
            disk
        ));
    }
}

fn carry_out(hosts: &mut AdminHosts<'_>, plan: &SnapshotPlan) -> CommandResult {
    // The first order logs in, so that the guest waits for no login.
    hosts.share_connections(plan.volumes.keys().chain(plan.holds.keys()));
    let (domu, id) = (&plan.snapshot.domu, plan.snapshot.id);
    let history = HistoryRecorder::begin(hosts.context, Operation::Snapshot, domu);
    let made = make(hosts, plan).map_err(|why| {
        let _ = order_each(hosts, plan.volumes.keys(), |_| {
            SnapshotOrder::Delete(vec![id])
        });
        failed(msg!("{}\nNo snapshot was made.", why))
    });
    history.end_with(made.map(|()| Exit::Done))
}

/// The hosts save the snapshot before they make it, so that no volume is ever unaccounted for.
fn make(hosts: &AdminHosts<'_>, plan: &SnapshotPlan) -> Result<(), Message> {
    let mut earlier = of_domu(&hosts.survey, &plan.snapshot.domu);
    earlier.retain(|it| !it.is_valid());
    delete_found(hosts, &earlier)?;

    let (id, time) = (plan.snapshot.id, Moment::from(hosts.context.system.now()));
    let save = |is_complete| {
        let snapshot = GuestSnapshot {
            time,
            is_complete,
            ..plan.snapshot.clone()
        };
        order_each(hosts, plan.volumes.keys(), |_| {
            SnapshotOrder::Save(snapshot.clone())
        })
    };
    save(false)?;
    let held = order_each(hosts, plan.holds.keys(), |host| SnapshotOrder::Hold {
        id,
        replicas: plan.holds[host].clone(),
        seconds: plan.hold_seconds(),
    });
    let created = held.and_then(|()| {
        order_each(hosts, plan.volumes.keys(), |host| {
            SnapshotOrder::Create(id, plan.volumes[host].clone())
        })
    });
    let released = order_each(hosts, plan.holds.keys(), |_| SnapshotOrder::Release(id));
    created.and(released)?;
    save(true)
}

fn ask_and_delete(
    hosts: &AdminHosts<'_>,
    domu: &DomuName,
    label: Option<&Label>,
    consent: DiskConsent,
) -> CommandResult {
    let (context, survey) = (hosts.context, &hosts.survey);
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
