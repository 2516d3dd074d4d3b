//! Keeps what earlier guests have left in a volume group from every guest.
//!
//! DRBD takes all of its smallest volume at any connect or `adjust`, and its limit on the size does
//! not outlast a boot. So space is zeroed before a replica gets it:
//!
//! * Extents that are to join a volume first belong to a *placeholder*, a volume of their own.
//! * A volume that is larger than the device has *unused space*, up to its metadata. That is zeroed
//!   before the smallest volume is extended or replaced.

use super::new_replica::{FILL_BYTES, drop_up_to, fills_after, fills_of, volume_size};
use crate::admin::engine::decide::job::{DiskJob, DiskStep, DiskTask};
use crate::admin::engine::decide::survey::{HostDisks, Survey};
use crate::core::drbd::layout::Site;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::size::{MIB, Size};
use crate::core::storage::lvm::{LvmVolume, tag_of_extension};
use crate::msg;

/// A host looks at DRBD before and after each step in unused space, so these are shorter.
const UNUSED_BYTES: u64 = 256 * MIB;

/// What is left to zero of the unused space on these sites. The device cannot grow beyond `most`.
/// A host that does not show its unused space gets no step.
pub(super) fn unused_space_tasks<'a>(
    job: &DiskJob,
    sites: impl IntoIterator<Item = &'a Site>,
    most: Size,
    survey: &Survey,
) -> Vec<DiskTask> {
    let mut tasks = Vec::new();
    for site in sites {
        if let Some(host) = survey.find(&site.host)
            && let Some(unused) = host.unused_space(job)
            && let Some(volume) = host.volume_at(&site.volumes[0].disk)
        {
            let known_zeros = volume.start_of_zeros().unwrap_or(u64::MAX);
            let bytes = unused.start..unused.end.min(known_zeros).min(most.0);
            let mut fills = fills_of(&volume.name, None, bytes, UNUSED_BYTES);
            if let Some(DiskStep::ZeroUnused(last)) = host.last_fills.get(&job.id) {
                drop_up_to(last, &mut fills);
            }
            for fill in fills {
                tasks.push((site.host.clone(), DiskStep::ZeroUnused(fill)));
            }
        }
    }
    tasks
}

/// The one with which the volume gets this size. It no longer counts once somebody else has
/// extended the volume.
pub(super) fn placeholder<'a>(
    job: &DiskJob,
    host: &'a HostDisks,
    volume: &LvmVolume,
    size: Size,
) -> Option<&'a LvmVolume> {
    let found = host.volume(&volume.name.temporary(job.id));
    found.filter(|it| it.tags.contains(&tag_of_extension(volume.size, size)))
}

/// Otherwise a short write makes the rest of its block readable, with whatever that held before.
pub(super) fn check_zeroes_blocks(host: &HostDisks, thin: &LvmVolume) -> Result<(), Note> {
    let Some(pool) = thin.pool.as_ref().filter(|_| !thin.zeroes_new_blocks) else {
        return Ok(());
    };
    let pool = format!("{}/{pool}", thin.name.group);
    let what = msg!(
        "The thin pool {} on {} does not zero new blocks, so a guest could read old data.",
        pool,
        host.host
    );
    let fix = Advice::Fix(format!("lvchange --zero y {pool}"));
    Err(Note::new(what, [fix.on(&host.host)]))
}

/// The next steps until a placeholder has the zeros with which the volume gets this size.
pub(super) fn placeholder_steps(
    job: &DiskJob,
    host: &HostDisks,
    volume: &LvmVolume,
    size: Size,
) -> Vec<DiskStep> {
    // What a thin volume has never written reads as zeros.
    if volume.is_thin || volume.size >= size {
        return Vec::new();
    }
    let Some(placeholder) = placeholder(job, host, volume, size) else {
        return vec![DiskStep::CreatePlaceholder(volume.name.clone(), size)];
    };
    let fills = fills_of(&volume.name, None, 0..placeholder.size.0, FILL_BYTES);
    fills_after(host.last_fills.get(&job.id), fills)
}

/// For a move or a rebuild, whose new volume may be larger than the one that it replaces.
pub(super) fn source_tasks(job: &DiskJob, survey: &Survey) -> Vec<DiskTask> {
    let mut new_hosts = survey.answering(job.new_sites());
    if job.is_cleanup() || new_hosts.any(|host| host.has_all_disks_attached(&job.resource)) {
        return Vec::new();
    }
    let size_on = |site: &Site| {
        let (host, configured) = (survey.find(&site.host)?, &site.volumes[0]);
        if job.is_new(site) {
            volume_size(job, host, configured, survey).ok()
        } else {
            host.volume_at(&configured.disk).map(|it| it.size)
        }
    };
    let smallest = job.sites_with_disks().filter_map(size_on).min();
    unused_space_tasks(
        job,
        job.source_sites(),
        smallest.unwrap_or(Size::LARGEST),
        survey,
    )
}
