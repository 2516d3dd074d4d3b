//! Carries out an order on this host. That of another host comes as `disk --step`, over root's
//! login.
//!
//! This file only hands each order over. [`inspect`] answers a survey, [`jobs`] saves and ends disk
//! jobs, [`steps`] does their steps, and [`guest`] and [`snapshot`] do the orders of those verbs.
//! [`image`], [`probe`], [`rehearse`] and [`trial`] answer the questions that come before a plan.

pub(crate) mod fill;
pub(crate) mod guest;
mod image;
#[cfg(test)]
mod image_tests;
pub(crate) mod inspect;
pub(crate) mod jobs;
pub(crate) mod kept;
pub(crate) mod lvm;
mod old_hosts;
pub(crate) mod owed_verify;
mod placeholder;
mod probe;
mod qemu_image;
pub(crate) mod rehearse;
mod resync_rate;
pub(crate) mod snapshot;
pub(crate) mod steps;
mod trial;

use super::order::{AdminAnswer, AdminOrder};
use crate::core::report::exit::{CommandResult, Exit, failed};
use crate::core::report::message::Message;
use crate::core::report::stored_note::StoredMessage;
use crate::host::context::Context;
use crate::host::store::brief_lock::brief_lock;
use crate::host::store::json_file::refusal;
use crate::host::store::record;
use crate::standby;
use crate::system::{LockError, LockGuard, System, To};
use std::time::Duration;

const MAX_ORDER_BYTES: usize = 32 << 20;

/// A step keeps this if its command is killed. So the next command sees what it has done.
const STEP_LOCK: &str = "disk-step";
const STEP_LOCK_WAIT: Duration = Duration::from_mins(2);

/// `disk --step`: reads an order as JSON, and prints the answer. A failed order is an answer too.
pub(crate) fn serve(context: Context<'_>) -> CommandResult {
    let input = context.system.read_input(MAX_ORDER_BYTES).map_err(failed)?;
    let order = serde_json::from_slice(&input).map_err(failed)?;
    let answer =
        perform(context, &order).unwrap_or_else(|why| AdminAnswer::Failed(StoredMessage::of(&why)));
    context.console.say(
        To::Machine,
        &serde_json::to_string(&answer).map_err(failed)?,
    );
    Ok(Exit::Done)
}

pub(super) fn perform(context: Context<'_>, order: &AdminOrder) -> Result<AdminAnswer, Message> {
    let system = context.system;
    match order {
        AdminOrder::Inspect {
            with_domus,
            with_records,
        } => {
            let record = record::read(system).map_err(|why| refusal(system, why))?;
            let host = inspect::inspect(context, &record, *with_domus, *with_records)?;
            return Ok(AdminAnswer::Host(Box::new(host)));
        }
        AdminOrder::ReadHardware(domus) => {
            return trial::hardware_here(context, domus).map(AdminAnswer::Hardware);
        }
        AdminOrder::Try(domus) => {
            return trial::try_here(context, domus).map(AdminAnswer::Obstacles);
        }
        AdminOrder::ExamineImage(path) => return image::answer(system, path, None),
        AdminOrder::ExamineImageAs(path, format) => {
            return image::answer(system, path, Some(*format));
        }
        AdminOrder::Snapshot(order) => return snapshot::perform(context, order),
        AdminOrder::Guest(order) => return guest::perform(context, order),
        AdminOrder::Probe { own, others } => probe::probe(system, *own, others)?,
        AdminOrder::Rehearse(job, steps) => {
            for step in steps {
                rehearse::rehearse(system, job, step)?;
            }
        }
        AdminOrder::Save(jobs) => jobs::save(system, jobs)?,
        AdminOrder::Forget(jobs) => jobs::forget(system, jobs)?,
        AdminOrder::Cancel(job) => jobs::cancel(system, job)?,
        AdminOrder::Steps(job, steps) | AdminOrder::TakeOut(job, steps) => {
            let _lock = step_lock(system, &job.command)?;
            if matches!(order, AdminOrder::Steps(..)) {
                jobs::check_is_saved(system, job)?;
            }
            for step in steps {
                steps::perform(system, job, step)?;
            }
        }
        AdminOrder::SendLists => standby::send::sync_after_command(context),
        AdminOrder::EndStuckResync(job) => jobs::end_stuck_resync(context, job)?,
        AdminOrder::Finish {
            job,
            has_old_host_left,
        } => jobs::finish(context, job, *has_old_host_left)?,
    }
    Ok(AdminAnswer::Done)
}

pub(super) fn step_lock<'a>(
    system: &'a dyn System,
    purpose: &str,
) -> Result<Box<dyn LockGuard + 'a>, LockError> {
    brief_lock(system, STEP_LOCK, purpose, STEP_LOCK_WAIT)
}

#[test]
fn the_released_orders_and_answers_stay() {
    crate::peer::released::assert_reads_and_writes::<AdminOrder>("disk-order");
    crate::peer::released::assert_reads_and_writes::<AdminAnswer>("disk-answer");
}
