//! The decisions of `xen-migrate disk`. A *disk* is a DRBD resource on logical volumes.
//!
//! A command becomes one [`DiskJob`] for each disk, which is saved on the hosts of that disk.
//! A job says what is wanted, and nothing of how far it has got: [`next_step`] finds that in a
//! [`Survey`] of the hosts. So an interrupted command and a new one take the same way.
//!
//! Data and metadata are written only to a volume that still has its temporary name, which contains
//! the job's random number. Renaming it is the one step that hands it over to DRBD. The exceptions are
//! the unused space of a replica, see [`zeroing`], and the image of a [`GuestDisk`].
//!
//! [`GuestDisk`]: crate::admin::engine::decide::job::GuestDisk

pub(crate) mod add;
pub(crate) mod alike;
pub(crate) mod cancel;
mod cancel_move;
pub(crate) mod checks;
pub(crate) mod choose;
pub(crate) mod domus;
pub(crate) mod grow;
pub(crate) mod left_volumes;
pub(crate) mod listing;
mod named;
mod new_replica;
pub(crate) mod overlap;
mod permit;
pub(crate) mod plan;
mod rebuild;
pub(crate) mod relocate;
pub(crate) mod removal;
pub(crate) mod request;
pub(crate) mod space;
mod target;
#[cfg(test)]
mod tests;
mod zeroing;

use crate::admin::engine::decide::file_change::FileChange;
use crate::admin::engine::decide::job::{DiskJob, DiskWork, NextStep};
use crate::admin::engine::decide::survey::Survey;
use crate::core::report::advice::Note;
use crate::core::report::names::HostName;
use relocate::Move;

/// What has to be done next. The error says why nothing can be done now.
pub(crate) fn next_step(job: &DiskJob, survey: &Survey) -> Result<NextStep, Note> {
    match &job.work {
        DiskWork::Add(new_disk) => add::next_step(job, new_disk, survey),
        DiskWork::Grow(size) => grow::next_step(job, *size, survey),
        DiskWork::Move(relocation) => relocate::next_step(Move::new(job, relocation, survey)),
        DiskWork::Rebuild(host) => rebuild::next_step(job, host, survey),
        DiskWork::Remove(_) => Ok(NextStep::Done),
    }
}

/// The same, but done when the old host of a move is to leave.
pub(crate) fn next_step_to_fill(job: &DiskJob, survey: &Survey) -> Result<NextStep, Note> {
    match &job.work {
        DiskWork::Move(relocation) => {
            relocate::next_step_to_fill(Move::new(job, relocation, survey))
        }
        _ => Ok(NextStep::Done),
    }
}

/// The changes that the job still has to make to drbd.conf.
pub(crate) fn conf_changes(
    job: &DiskJob,
    survey: &Survey,
) -> Result<Vec<(HostName, FileChange)>, Note> {
    match &job.work {
        DiskWork::Add(_) => add::conf_changes(job, survey),
        DiskWork::Grow(_) | DiskWork::Remove(_) => Ok(Vec::new()),
        DiskWork::Move(relocation) => relocate::conf_changes(Move::new(job, relocation, survey)),
        DiskWork::Rebuild(host) => rebuild::conf_changes(job, host, survey),
    }
}
