//! Carries out an order on this host. That of another host comes as `disk --step`, over root's login.
//!
//! [`inspect`] answers a survey, [`steps`] does the steps of a disk job, and [`guest`] and [`snapshot`]
//! do the orders of those verbs.

pub(crate) mod fill;
pub(crate) mod guest;
mod image;
#[cfg(test)]
mod image_tests;
pub(crate) mod inspect;
pub(crate) mod kept;
pub(crate) mod lvm;
mod old_hosts;
pub(crate) mod owed_verify;
mod placeholder;
mod qemu_image;
pub(crate) mod rehearse;
mod resync_rate;
pub(crate) mod snapshot;
pub(crate) mod steps;
mod trial;

use super::order::{AdminAnswer, AdminOrder};
use crate::admin::engine::decide::job::clashing_job;
use crate::admin::engine::decide::job::{DiskJob, DiskStep, DiskWork, ImageFormat};
use crate::core::report::exit::{CommandResult, Exit, failed};
use crate::core::report::message::Message;
use crate::core::report::names::HostName;
use crate::core::report::stored_note::StoredMessage;
use crate::core::storage::lvm::VolumeName;
use crate::host::act::connections::stuck;
use crate::host::context::Context;
use crate::host::observe::hostname;
use crate::host::observe::inspect::drbd_state;
use crate::host::store::brief_lock::brief_lock;
use crate::host::store::json_file::refusal;
use crate::host::store::{dead_hosts, disk_jobs, growing_disks, record, remembered_fleet};
use crate::peer::root_program::is_silence;
use crate::system::{Call, LockError, LockGuard, System, To};
use crate::{msg, standby};
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::time::Duration;

const MAX_ORDER_BYTES: usize = 32 << 20;

/// A step keeps this if its command is killed. So the next command sees what it has done.
const STEP_LOCK: &str = "disk-step";
const STEP_LOCK_WAIT: Duration = Duration::from_mins(2);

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
            // What the record lacks is taken as permission.
            record::read(system).map_err(|why| refusal(system, why))?;
            let host = inspect::inspect(context, *with_domus, *with_records)?;
            return Ok(AdminAnswer::Host(Box::new(host)));
        }
        AdminOrder::ReadHardware(domus) => {
            return trial::hardware_here(context, domus).map(AdminAnswer::Hardware);
        }
        AdminOrder::Try(domus) => {
            return trial::try_here(context, domus).map(AdminAnswer::Obstacles);
        }
        AdminOrder::ExamineImage(path) => return examine_image(system, path, None),
        AdminOrder::ExamineImageAs(path, format) => {
            return examine_image(system, path, Some(*format));
        }
        AdminOrder::Snapshot(order) => return snapshot::perform(context, order),
        AdminOrder::Guest(order) => return guest::perform(context, order),
        AdminOrder::Probe { own, others } => probe(system, *own, others)?,
        AdminOrder::Rehearse(job, steps) => {
            for step in steps {
                rehearse::rehearse(system, job, step)?;
            }
        }
        AdminOrder::Save(jobs) => save(system, jobs)?,
        AdminOrder::Forget(jobs) => {
            for job in jobs.iter().filter(|job| is_saved(system, job)) {
                // Its host may be away, and has no other record that would tell it of this.
                if job.follows.is_some() {
                    disk_jobs::record_cancelled(system, job.id)?;
                }
                end_job(system, job)?;
            }
        }
        AdminOrder::Cancel(job) => {
            if is_saved(system, job) {
                disk_jobs::record_cancelled(system, job.id)?;
                end_job(system, job)?;
            }
        }
        AdminOrder::Steps(job, steps) | AdminOrder::TakeOut(job, steps) => {
            let _lock = step_lock(system, &job.command)?;
            if matches!(order, AdminOrder::Steps(..)) && !is_saved(system, job) {
                return Err(msg!(
                    "another command has taken over the work on {}",
                    job.resource
                ));
            }
            for step in steps {
                steps::perform(system, job, step)?;
            }
        }
        AdminOrder::SendLists => standby::send::sync_after_command(context),
        AdminOrder::EndStuckResync(job) => {
            let us = hostname::host(system)?;
            let drbd = drbd_state(system, &us);
            // The other hosts are asked by the name of a domU, which a new disk may lack.
            let domu = match job.domus.first() {
                Some(domu) => domu.clone(),
                None => job.resource.as_str().parse()?,
            };
            stuck::end(context, &us, &domu, drbd.kernel_replica(&job.resource));
        }
        AdminOrder::Finish {
            job,
            has_old_host_left,
        } => finish(context, job, *has_old_host_left)?,
    }
    Ok(AdminAnswer::Done)
}

fn examine_image(
    system: &dyn System,
    path: &str,
    format: Option<ImageFormat>,
) -> Result<AdminAnswer, Message> {
    let image = image::examine_in_depth(system, path, format)?;
    Ok(AdminAnswer::Image {
        size: image.size,
        version: image.version,
        format: image.format,
        sector_size: image.sector_size,
        resolved_path: system.resolve(Path::new(path)).unwrap_or(image.path),
    })
}

pub(super) fn step_lock<'a>(
    system: &'a dyn System,
    purpose: &str,
) -> Result<Box<dyn LockGuard + 'a>, LockError> {
    brief_lock(system, STEP_LOCK, purpose, STEP_LOCK_WAIT)
}

fn is_saved(system: &dyn System, job: &DiskJob) -> bool {
    let saved = disk_jobs::read::<DiskJob>(system, &job.name());
    saved.is_some_and(|saved| (saved.id, saved.run) == (job.id, job.run))
}

fn save(system: &dyn System, jobs: &[DiskJob]) -> Result<(), Message> {
    let _lock = step_lock(system, "xen-migrate disk")?;
    let (us, others) = (
        hostname::host(system)?,
        disk_jobs::read_all::<DiskJob>(system),
    );
    // The record would take a job on a full disk, where only one that has begun should go on.
    let is_new = |job: &DiskJob| others.iter().all(|it| it.id != job.id);
    if jobs.iter().any(is_new)
        && let Some(why) = system.why_unwritable(steps::COPIES_FOLDER)
    {
        return Err(msg!("{}: {}", steps::COPIES_FOLDER, why));
    }
    for job in jobs {
        if let Some(other) = clashing_job(job, &us, &others) {
            return Err(msg!(
                "The work on the disk {} is not finished.",
                other.resource
            ));
        }
        let is_unwatched = |it: &DiskJob| it.name() == job.name() && !it.is_watched;
        if owed_verify::is_owed(system, job) || (job.is_watched && others.iter().any(is_unwatched))
        {
            owed_verify::watch(system, job, true)?;
        }
        disk_jobs::save(system, &job.name(), job)?;
    }
    Ok(())
}

fn finish(context: Context<'_>, job: &DiskJob, has_old_host_left: bool) -> Result<(), Message> {
    let system = context.system;
    let own_site = job.site(&hostname::host(system)?);
    match (&job.work, own_site) {
        (DiskWork::Grow(_), Some(site)) if site.has_disks() => {
            steps::perform(system, job, &DiskStep::RecordMetadata)?;
            if !owed_verify::is_owed(system, job) {
                growing_disks::remove(system, &job.resource)?;
            }
        }
        (DiskWork::Move(_), Some(_)) => {
            old_hosts::remember(system, job, !has_old_host_left)?;
            // The new standby needs the domU's config.
            standby::send::sync_after_command(context);
        }
        // The standby may have refused the last list, for lack of the resource.
        (DiskWork::Rebuild(_), Some(_)) => standby::send::sync_after_command(context),
        // The other jobs on the disk go on without the host that has left, and will not end here.
        (DiskWork::Move(_), None) => {
            for other in disk_jobs::read_all::<DiskJob>(system) {
                if other.resource == job.resource && other.id != job.id {
                    end_job(system, &other)?;
                }
            }
        }
        _ => {}
    }
    end_job(system, job)
}

/// `remove` keeps its jobs until each dead host is back, or has lost its key.
pub(crate) fn end_removals_that_await(system: &dyn System, host: &HostName) -> Result<(), Message> {
    let (dead, members) = (dead_hosts::read(system), remembered_fleet::members(system));
    let is_awaited =
        |other: &HostName| members.contains(other) && dead.iter().any(|it| it.host == *other);
    for job in disk_jobs::read_all::<DiskJob>(system) {
        if matches!(job.work, DiskWork::Remove(_))
            && job.site(host).is_some()
            && !job.hosts().iter().any(is_awaited)
        {
            disk_jobs::record_cancelled(system, job.id)?;
            end_job(system, &job)?;
        }
    }
    Ok(())
}

fn end_job(system: &dyn System, job: &DiskJob) -> Result<(), Message> {
    // This fails if the disk is detached, and then the options are gone anyway.
    if let Err(why) = resync_rate::restore(system, job) {
        system.log(&format!("disk {}: {}", job.resource, why.english()));
    }
    if let DiskWork::Grow(_) = job.work
        && let Some(site) = job.site(&hostname::host(system)?)
        && let Some(volume) = site
            .volumes
            .first()
            .and_then(|it| VolumeName::of_path(&it.disk))
        && let Err(why) = placeholder::clean_up(system, job, &volume)
    {
        // `disk` lists a placeholder that stays.
        system.log(&format!("disk {}: {}", job.resource, why.english()));
    }
    record::remember(system, |record| {
        record.disk_fills.remove(&job.resource);
        record.disk_jobs.remove(&job.name());
    })
}

/// Nothing listens at the other end yet, so a refused connection is the good answer.
fn probe(system: &dyn System, own: IpAddr, others: &[SocketAddr]) -> Result<(), Message> {
    let own = own.to_string();
    let route = system.run(&Call::new("ip", ["-o", "route", "get", &own]))?;
    if !route.stdout.starts_with("local ") {
        return Err(msg!("it does not have the address {}", own));
    }
    for other in others {
        let (address, port) = (other.ip().to_string(), other.port().to_string());
        let options = [
            "-n",
            "-F",
            "/dev/null",
            "-o",
            "BatchMode=yes",
            "-o",
            "ConnectTimeout=10",
        ];
        let route = ["-b", &own, "-p", &port, "--", &address, "true"];
        if is_silence(&system.run(&Call::new("ssh", options.into_iter().chain(route)))?) {
            return Err(msg!(
                "it cannot reach {} from {}. Check the link and the firewall, or use --address.",
                other,
                own
            ));
        }
    }
    Ok(())
}

#[test]
fn the_released_orders_and_answers_stay() {
    crate::peer::released::assert_reads_and_writes::<AdminOrder>("disk-order");
    crate::peer::released::assert_reads_and_writes::<AdminAnswer>("disk-answer");
}
