//! `xen-migrate rollback`: gives a guest's disks and config the content of a snapshot.
//!
//! 1. The plan is printed, and the operator is asked.
//! 2. The guest is stopped. For each disk, one host with the snapshot, the disk's *writer*, becomes
//!    Primary.
//! 3. The first block of every disk is replaced by a mark that says "half-written". No host starts
//!    a guest from a disk with that mark. All disks are marked before any other block changes, so
//!    an interruption cannot leave a guest that starts with a mix of old and new data.
//! 4. The blocks that differ are written back through DRBD, which takes them to the other replicas.
//! 5. The config is written back.
//! 6. The marks are replaced by the real first blocks, now that all disks are complete.
//!
//! A second run compares all blocks again, so an interrupted rollback needs no record but the
//! marks.
//!
//! LVM's own `lvconvert --merge` is not used. It works below DRBD, and would make the replicas
//! differ without DRBD's knowledge.

use crate::admin::engine::command::{HostSearch, is_agreed};
use crate::admin::engine::decide::refusal::refusal;
use crate::admin::engine::decide::snapshots::DiskToWrite;
use crate::admin::engine::failure::{as_failure, unchanged};
use crate::admin::engine::guest_orders;
use crate::admin::engine::hosts::AdminHosts;
use crate::admin::engine::order::{AdminAnswer, AdminOrder, SnapshotOrder};
use crate::admin::engine::progress::DiskProgress;
use crate::admin::engine::serve::steps::COPIES_FOLDER;
use crate::admin::snapshot::decide::rollback::{self, RollbackPlan};
use crate::admin::snapshot::decide::usable;
use crate::cli::snapshot::RollbackArgs;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, Exit};
use crate::core::report::message::Message;
use crate::core::report::names::HostName;
use crate::core::report::size::describe_kib;
use crate::core::stored::guest_snapshot::FIRST_BLOCK;
use crate::core::stored::history::Operation;
use crate::host::context::Context;
use crate::host::store::history::HistoryRecorder;
use crate::msg;

pub(crate) fn rollback(context: Context<'_>, args: &RollbackArgs) -> CommandResult {
    let domu = &args.domu;
    let command = OwnCommand::Rollback(domu).to_string();
    HostSearch::for_domus(args.how.program.as_ref()).run(context, &command, |hosts| {
        let plan = usable(&hosts.survey, domu, args.label.as_ref())
            .and_then(|found| rollback::plan(&found, &hosts.survey))
            .map_err(|why| unchanged(refusal(why)))?;
        let domu = &plan.snapshot.domu;
        print_plan(context, &plan);
        if !is_agreed(context, args.how.consent, true)? {
            return Ok(Exit::Done);
        }
        let history = HistoryRecorder::begin(context, Operation::Rollback, domu);
        let done = carry_out(hosts, &plan).map_err(|why| {
            let again = format!("{command} {}", plan.snapshot.label);
            let advice = Advice::If(msg!("it was interrupted"), again);
            as_failure(Note::new(why, [advice]))
        });
        history.end_with(done.map(|()| Exit::Done))?;
        context.out(msg!("Done."));
        let start = Advice::Then(OwnCommand::Start(domu).to_string()).on(&plan.keeper);
        context.out(context.advice(&start, hosts.us()));
        Ok(Exit::Done)
    })
}

fn print_plan(context: Context<'_>, plan: &RollbackPlan) {
    let snapshot = &plan.snapshot;
    context.out(msg!(
        "Roll {} back to the snapshot {} of {}:",
        snapshot.domu,
        snapshot.label,
        snapshot.time
    ));
    if let Some(host) = &plan.runs_on {
        context.out(msg!("  {}: stop {}", host, snapshot.domu));
    }
    for (host, disks) in &plan.writers {
        for DiskToWrite { disk, .. } in disks {
            context.out(msg!(
                "  {}: write back the disk {} ({})",
                host,
                disk.resource,
                disk.size
            ));
        }
    }
    for (host, change) in &plan.config_files {
        context.out(msg!(
            "  {}: write back {}, and keep the present one in {}/",
            host,
            change.path,
            COPIES_FOLDER
        ));
    }
    for disk in &plan.later_disks {
        context.out(msg!(
            "  {} keeps its data, but is not in the earlier config",
            disk
        ));
    }
    for warning in &plan.warnings {
        context.warn(msg!("Warning: {}", warning));
    }
    context.out(msg!(
        "All that {} has written since then is lost.",
        snapshot.domu
    ));
}

fn carry_out(hosts: &AdminHosts<'_>, plan: &RollbackPlan) -> Result<(), Message> {
    let snapshot = &plan.snapshot;
    let order = |host, order| hosts.order(host, &AdminOrder::Snapshot(order));
    if plan.runs_on.is_some() {
        guest_orders::keep_off(hosts, &snapshot.domu).map_err(|why| why.text())?;
    }
    for (host, resource) in &plan.other_primaries {
        order(host, SnapshotOrder::Demote(vec![resource.clone()]))?;
    }
    if plan.runs_on.is_none() {
        // A guest that does not run gets `stop` too, so that it stays off. A failure is ignored,
        // because `stop` refuses a domU that Pacemaker manages. The "half-written" marks keep the
        // guest from starting during the rollback all the same.
        let _ = guest_orders::keep_off(hosts, &snapshot.domu);
    }
    for (host, disks) in &plan.writers {
        let begin = SnapshotOrder::BeginRollback(snapshot.clone(), disks.clone());
        order(host, begin)?;
    }
    for (host, disks) in &plan.writers {
        for disk in disks {
            let written = write_back(hosts, host, snapshot.id, disk)?;
            let line = msg!(
                "{}: {} had changed.",
                disk.disk.resource,
                describe_kib(written >> 10)
            );
            hosts.context.out(line);
        }
    }
    guest_orders::save_config(hosts, &snapshot.domu, &plan.config_files)
        .map_err(|why| why.text())?;
    for (host, disks) in &plan.writers {
        let end = SnapshotOrder::EndRollback(snapshot.clone(), disks.clone());
        order(host, end)?;
    }
    Ok(())
}

/// Has the writer copy a disk from the snapshot `id`. That takes many short orders instead of a
/// long one, so that progress can be shown and the operator can cancel. Returns how many bytes had
/// to be written.
fn write_back(
    hosts: &AdminHosts<'_>,
    host: &HostName,
    id: u32,
    disk: &DiskToWrite,
) -> Result<u64, Message> {
    let context = hosts.context;
    let size = disk.disk.size.0;
    let mut progress = DiskProgress::new(context, &disk.disk.resource, msg!("rollback"));
    // The first block keeps the mark until all disks are complete.
    let mut offset = FIRST_BLOCK as u64;
    let mut all_written = 0;
    while offset < size {
        if context.should_stop() {
            return Err(msg!("{}: cancelled", disk.disk.resource));
        }
        progress.show(offset, size, size - offset);
        let disk = disk.clone();
        let order = AdminOrder::Snapshot(SnapshotOrder::WriteBack { id, disk, offset });
        let AdminAnswer::WrittenBack { reached, written } = hosts.order(host, &order)? else {
            return Err(AdminAnswer::unexpected());
        };
        offset = reached;
        all_written += written;
    }
    Ok(all_written)
}
