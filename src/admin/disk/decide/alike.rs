//! Whether the volumes of a new replica can stand in for those of the others.

use crate::admin::engine::decide::job::{DiskImage, DiskJob};
use crate::admin::engine::decide::survey::{HostDisks, Survey};
use crate::core::drbd::layout::Site;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::message::Message;
use crate::core::report::names::HostName;
use crate::core::storage::lvm::{LvmVolume, VolumeName};
use crate::msg;

/// In bytes. A file does not tell its own, and nearly every image is made for this one.
pub(crate) const USUAL_SECTOR_SIZE: u32 = 512;

/// Checks the volume groups that are to get a replica.
pub(super) fn check_groups(job: &DiskJob, survey: &Survey) -> Result<(), Note> {
    for site in job.new_sites() {
        let host = survey.host(&site.host)?;
        if host.has_all_disks_attached(&job.resource) {
            continue;
        }
        for (number, name) in volumes_of(site) {
            let group = host.group(&name.group)?;
            if group.is_on_drbd {
                return Err(msg!(
                    "The volume group {} on {} lies on DRBD, so it cannot hold a replica.",
                    name.group,
                    site.host
                )
                .into());
            }
            if let Some(disk) = &group.unread_disk {
                let what = msg!(
                    "The sector size of {} on {} cannot be read.",
                    disk,
                    site.host
                );
                return Err(Note::new(
                    what,
                    [Advice::See("pvs".to_string()).on(&site.host)],
                ));
            }
            check_sectors(job, site, number, &name.group, survey)?;
        }
    }
    job.image()
        .map_or(Ok(()), |image| check_image_fits(job, image, survey))
}

pub(crate) fn check_image_fits(
    job: &DiskJob,
    image: &DiskImage,
    survey: &Survey,
) -> Result<(), Note> {
    let Some(sector_size) = image.sector_size else {
        return Ok(());
    };
    check_data_fits(job, &image.path, sector_size, survey).map_err(|mut why| {
        why.advice.push(Advice::Do(msg!(
            "If the image suits that group, name the group's size with --sector-size."
        )));
        why
    })
}

/// A partition table counts in sectors, so a guest would find nothing on sectors of another size.
/// `source` names the data.
pub(crate) fn check_data_fits(
    job: &DiskJob,
    source: &str,
    sector_size: u32,
    survey: &Survey,
) -> Result<(), Note> {
    for site in job.new_sites() {
        for (number, name) in volumes_of(site) {
            let mut sizes = sector_sizes(job, site, number, survey).into_iter();
            let Some(other) = sizes.find(|it| *it != sector_size) else {
                continue;
            };
            let what = msg!(
                "{} is for sectors of {} bytes, and the volume group {} on {} has {}. A guest could not read it there.",
                source,
                sector_size,
                name.group,
                site.host,
                other
            );
            let advice = msg!(
                "Choose a group with sectors of {} bytes, with --vg.",
                sector_size
            );
            return Err(Note::new(what, [Advice::Do(advice)]));
        }
    }
    Ok(())
}

/// DRBD connects and resynchronises such replicas without a word. Then the guest's smaller writes
/// fail, and after its next boot it misreads its partition table.
fn check_sectors(
    job: &DiskJob,
    new: &Site,
    number: u32,
    group: &str,
    survey: &Survey,
) -> Result<(), Note> {
    let mut others = Vec::from_iter(job.sites.iter().filter(|site| site.host != new.host));
    // Where the sizes of a host are not known, the replica that leaves stands in for it.
    let is_unknown = |site: &&Site| sector_sizes(job, site, number, survey).is_empty();
    if others.iter().any(is_unknown) {
        others.extend(job.leaving_site());
    }
    for own in sector_sizes(job, new, number, survey) {
        for other in &others {
            let mut sizes = sector_sizes(job, other, number, survey).into_iter();
            let Some(theirs) = sizes.find(|theirs| *theirs != own) else {
                continue;
            };
            let what = msg!(
                "The volume group {} on {} has sectors of {} bytes, and {} on {} has {}. A guest's writes would fail.",
                group,
                new.host,
                own,
                job.resource,
                other.host,
                theirs
            );
            let advice = msg!("Use disks with the same logical sector size on all its hosts.");
            return Err(Note::new(what, [Advice::Do(advice)]));
        }
    }
    Ok(())
}

/// A new volume may come to lie on any disk of its group. The list is empty if that is not known.
fn sector_sizes(job: &DiskJob, site: &Site, number: u32, survey: &Survey) -> Vec<u32> {
    let configured = site.volumes.iter().find(|it| it.number == number);
    let (Some(host), Some(configured)) = (survey.find(&site.host), configured) else {
        return Vec::new();
    };
    if !job.is_new(site) {
        return Vec::from_iter(host.sector_sizes.get(&configured.disk).copied());
    }
    let group = VolumeName::of_path(&configured.disk).and_then(|it| host.group(&it.group).ok());
    group.map_or(Vec::new(), |it| it.sector_sizes.clone())
}

/// What the plan has to say about the new volumes.
pub(crate) fn remarks(job: &DiskJob, survey: &Survey) -> Vec<Message> {
    let mut remarks = Vec::new();
    for site in job.new_sites() {
        let Some((host, old)) = volume_to_match(job, site, survey) else {
            continue;
        };
        if old.is_raid {
            remarks.push(msg!(
                "{}: the new volume has no RAID of LVM, unlike {} on {}",
                site.host,
                old.name,
                host
            ));
        } else if old.is_thin {
            remarks.push(msg!(
                "{}: the new volume is not in a thin pool, unlike {} on {}",
                site.host,
                old.name,
                host
            ));
        }
    }
    let sites = survey.needed_sites(job).into_iter();
    for site in sites.filter(|site| site.has_disks()) {
        let mut volumes = site.volumes.iter();
        let is_unknown = volumes.any(|it| sector_sizes(job, site, it.number, survey).is_empty());
        if is_unknown && job.new_sites().count() > 0 {
            remarks.push(msg!(
                "{}: its sector size is not known; it must be the same on all hosts (blockdev --getss)",
                site.host
            ));
        }
    }
    remarks
}

/// The volume that the new one replaces. If that cannot be seen, a peer's stands for it.
fn volume_to_match<'a>(
    job: &DiskJob,
    new: &Site,
    survey: &'a Survey,
) -> Option<(&'a HostName, &'a LvmVolume)> {
    let replaced = job.leaving_site().unwrap_or(new);
    let on_site = |site: &Site| {
        let host: &HostDisks = survey.find(&site.host)?;
        let volumes = volumes_of(site).filter_map(|(_, name)| host.volume(&name));
        let volume = volumes.max_by_key(|it| (it.is_raid, it.is_thin))?;
        Some((&host.host, volume))
    };
    on_site(replaced).or_else(|| job.staying_sites().find_map(on_site))
}

/// Each with its number.
fn volumes_of(site: &Site) -> impl Iterator<Item = (u32, VolumeName)> {
    let volumes = site.volumes.iter();
    volumes.filter_map(|it| Some((it.number, VolumeName::of_path(&it.disk)?)))
}
