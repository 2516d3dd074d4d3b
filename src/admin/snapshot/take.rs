//! Takes a snapshot of a guest, once its plan is printed and agreed to.
//!
//! 1. The guest's incomplete or deleted snapshots are cleared away.
//! 2. The hosts save a record of the snapshot, marked as incomplete. It comes before the LVM
//!    volumes, so that those of an interrupted run can be found and deleted.
//! 3. DRBD holds the guest's writes back (`suspend-io`), so that all disks on all hosts show the
//!    same instant. If the command dies, each host lets them go on after a time limit.
//! 4. Each host with a current replica makes LVM snapshots of the volumes below DRBD.
//! 5. The writes go on, also if step 3 or 4 has failed.
//! 6. The hosts mark the record as complete. Only now can the snapshot be used.
//!
//! After a failure, the volumes and the records of the new snapshot are deleted again.

use super::decide::take::{self, SnapshotPlan, SnapshotWish};
use super::delete::delete_found;
use super::orders::order_each;
use crate::admin::engine::command::is_agreed;
use crate::admin::engine::decide::snapshots::of_domu;
use crate::admin::engine::failure::unchanged;
use crate::admin::engine::hosts::AdminHosts;
use crate::admin::engine::order::SnapshotOrder;
use crate::cli::snapshot::SnapshotArgs;
use crate::core::report::exit::{CommandResult, Exit, failed};
use crate::core::report::message::Message;
use crate::core::report::names::DomuName;
use crate::core::report::size::Size;
use crate::core::stored::guest_snapshot::{GuestSnapshot, Label};
use crate::core::stored::history::Operation;
use crate::core::stored::state_file::Moment;
use crate::host::store::history::HistoryRecorder;
use crate::msg;

pub(super) fn run(
    hosts: &mut AdminHosts<'_>,
    domu: &DomuName,
    label: Option<&Label>,
    args: &SnapshotArgs,
) -> CommandResult {
    let context = hosts.context;
    let plan = plan(hosts, domu, label, args.size).map_err(unchanged)?;
    print_plan(hosts, &plan);
    if is_agreed(context, args.how.consent, true)? {
        carry_out(hosts, &plan)?;
        context.out(msg!("Done."));
    }
    Ok(Exit::Done)
}

/// Takes a snapshot for another verb. The survey is refreshed, so that the verb finds the new
/// volumes.
pub(crate) fn without_asking(
    hosts: &mut AdminHosts<'_>,
    domu: &DomuName,
    label: &Label,
) -> CommandResult<()> {
    let plan = plan(hosts, domu, Some(label), None)?;
    carry_out(hosts, &plan)?;
    hosts.refresh(&Vec::from_iter(plan.volumes.into_keys()), false)
}

/// Plans a snapshot with a new id. `room` is the value of `--size`: the space for changes that each
/// snapshot volume gets on plain LVM.
pub(crate) fn plan(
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
    let context = hosts.context;
    let snapshot = &plan.snapshot;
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
    // Only the first order to each host logs in, and the others reuse its connection. That shortens
    // the time for which the guest's writes are held.
    hosts.share_connections(plan.volumes.keys().chain(plan.holds.keys()));
    let domu = &plan.snapshot.domu;
    let id = plan.snapshot.id;
    let history = HistoryRecorder::begin(hosts.context, Operation::Snapshot, domu);
    let made = make(hosts, plan).map_err(|why| {
        // If this fails too, the next snapshot clears away what is incomplete.
        let _ = order_each(hosts, plan.volumes.keys(), |_| {
            SnapshotOrder::Delete(vec![id])
        });
        failed(msg!("{}\nNo snapshot was made.", why))
    });
    history.end_with(made.map(|()| Exit::Done))
}

/// Gives the orders that the top of this file lists.
fn make(hosts: &AdminHosts<'_>, plan: &SnapshotPlan) -> Result<(), Message> {
    let mut earlier = of_domu(&hosts.survey, &plan.snapshot.domu);
    // A deleted snapshot still exists on a host that was down when it was deleted.
    earlier.retain(|it| !it.is_valid());
    delete_found(hosts, &earlier)?;

    let id = plan.snapshot.id;
    let time = Moment::from(hosts.context.system.now());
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
    // `Release` fails if the writes were not held all the time. The volumes may then show different
    // instants, so the snapshot must not become complete.
    created.and(released)?;
    save(true)
}
