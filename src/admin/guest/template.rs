//! What `create` makes a guest from: an image, or a snapshot of another guest. The result is a
//! [`Template`], which does not yet depend on the hosts that are chosen later.
//!
//! 1. An image gets a fresh config with one disk. A clone gets the config of its original, with a
//!    new name and new disks.
//! 2. `--user-data` adds the *seed*, a small disk from which cloud-init reads that data.
//! 3. Each network card gets a MAC address of its own.
//! 4. `--memory` and `--vcpus` are applied.

use super::config::{harden, try_config, with_resources};
use crate::admin::disk::decide::alike::{USUAL_SECTOR_SIZE, check_data_fits, check_image_fits};
use crate::admin::disk::request::{examine_named_image, image_reader, size_to_hold};
use crate::admin::engine::decide::guest::SurveyedGuest;
use crate::admin::engine::decide::job::{DiskImage, DiskJob};
use crate::admin::engine::decide::refusal::refusal;
use crate::admin::engine::decide::survey::Survey;
use crate::admin::engine::failure::refused;
use crate::admin::engine::hosts::AdminHosts;
use crate::admin::guest::decide::new_guest::{
    WantedDisk, free_macs, fresh_config, name_in_clone, usual_bridge, with_further_disk,
    with_own_cards,
};
use crate::admin::snapshot;
use crate::admin::snapshot::decide::usable;
use crate::cli::guests::CreateArgs;
use crate::core::config::plain_text::FileText;
use crate::core::domu_config::resolve_resource;
use crate::core::report::advice::Note;
use crate::core::report::exit::{CommandResult, Exit, Failure};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::report::size::{MIB, Size};
use crate::core::stored::guest_snapshot::GuestSnapshot;
use crate::host::act::services::file_error;
use crate::{drbd, msg};
use std::path::Path;

const LARGEST_USER_DATA: Size = Size(MIB);
/// The size of the seed's disk. It has to hold the user data and the file system around it.
const SEED_DISK: Size = Size(3 * MIB);

/// The config of a new guest, and its disks with the source of the data for each.
pub(super) struct Template {
    /// The config of the new guest, which names the new disks already.
    pub config: FileText,
    pub disks: Vec<(WantedDisk, DiskSource)>,
    /// The hosts that can read the image or the snapshot. One of them has to get a replica, because
    /// the host that reads the data writes it to its own DRBD device.
    pub sources: Vec<HostName>,
}

pub(super) enum DiskSource {
    Image(DiskImage),
    /// This disk of the original, as its snapshot has it, and the size of its sectors in bytes if
    /// that is known.
    Snapshot(ResourceName, Option<u32>),
    /// A seed that is yet to be made from this user data.
    Seed(FileText),
}

impl DiskSource {
    /// Checks that the data suits the sector size of the disk that this job makes, so that the
    /// guest can read it there.
    pub(super) fn check_sector_size(&self, job: &DiskJob, survey: &Survey) -> Result<(), Note> {
        match self {
            DiskSource::Image(image) => check_image_fits(job, image, survey),
            DiskSource::Snapshot(resource, Some(sector_size)) => {
                check_data_fits(job, resource.as_str(), *sector_size, survey)
            }
            DiskSource::Snapshot(_, None) => Ok(()),
            // The seed has the file system of a CD, which Linux does not mount from a disk with
            // sectors of 4096 bytes.
            DiskSource::Seed(_) => check_data_fits(job, "--user-data", USUAL_SECTOR_SIZE, survey),
        }
    }
}

pub(super) fn read(hosts: &AdminHosts<'_>, args: &CreateArgs) -> CommandResult<Template> {
    let mut bridge = args.bridge.clone();
    let mut template = match (&args.from, &args.image) {
        (Some(original), _) => of_guest(hosts, original, args)?,
        (None, image) => {
            if bridge.is_none() {
                bridge = Some(usual_bridge(&hosts.survey).map_err(refusal)?);
            }
            of_image(hosts, image.as_deref().unwrap_or_default(), args)?
        }
    };
    if let Some(path) = &args.user_data {
        add_seed(hosts, &mut template, &args.domu, path)?;
    }
    // With `--bridge`, the clone of a guest without a network card gets one.
    if bridge.is_some() && template.config.items("vif").is_empty() {
        template.config = template.config.with_items("vif", &[""]);
    }
    let random = hosts.context.system.random_below(1 << 24) as u32;
    let macs = free_macs(&hosts.survey, random);
    if !template.config.items("vif").is_empty() {
        template.config = with_own_cards(&template.config, bridge.as_deref(), macs);
    }
    template.config = with_resources(template.config, args.resources);
    Ok(template)
}

fn new_disk(hosts: &AdminHosts<'_>, name: &str, size: Size) -> CommandResult<WantedDisk> {
    let resource = name.parse().map_err(|why| Failure::new(Exit::Usage, why))?;
    let secret = drbd::new_secret(hosts.context.system);
    Ok(WantedDisk {
        resource,
        size,
        secret,
    })
}

fn of_image(hosts: &AdminHosts<'_>, path: &str, args: &CreateArgs) -> CommandResult<Template> {
    let image = examine_named_image(path, args.content, &args.on, hosts)?;
    let disk = new_disk(
        hosts,
        args.domu.as_str(),
        size_to_hold(path, image.size, args.size)?,
    )?;
    let guest_type = args.guest_type.as_deref().unwrap_or("hvm");
    let config = fresh_config(&args.domu, guest_type, &args.on, &hosts.survey);
    Ok(Template {
        config: with_further_disk(&config, &[], &disk.resource).map_err(refusal)?,
        disks: vec![(disk, DiskSource::Image(image))],
        sources: vec![image_reader(&args.on, hosts).clone()],
    })
}

/// The snapshot to clone, and the hosts that have all its disks. Without `--snapshot` it is only
/// planned here, because nothing may change before the operator has agreed.
fn snapshot_of(
    hosts: &AdminHosts<'_>,
    original: &DomuName,
    args: &CreateArgs,
) -> CommandResult<(GuestSnapshot, Vec<HostName>)> {
    let survey = &hosts.survey;
    SurveyedGuest::to_change(original, survey)?;
    if args.snapshot.is_none() {
        let plan = snapshot::take::plan(hosts, original, None, None)?;
        let mut sources = Vec::from_iter(plan.volumes.keys().cloned());
        sources.retain(|host| plan.volumes[host].len() == plan.snapshot.disks.len());
        return Ok((plan.snapshot, sources));
    }
    let found = usable(survey, original, args.snapshot.as_ref()).map_err(refusal)?;
    let mut sources = Vec::from_iter(survey.hosts.iter().map(|it| it.host.clone()));
    sources.retain(|host| found.copies_on(host).count() == found.saved.disks.len());
    Ok((found.renamed(), sources))
}

/// The template of a clone. Each writable disk of the original becomes a new disk under the same
/// device name. A read-only disk outside DRBD is shared, and any other disk is refused.
fn of_guest(
    hosts: &AdminHosts<'_>,
    original: &DomuName,
    args: &CreateArgs,
) -> CommandResult<Template> {
    let cannot_clone = |why: Message| refused(msg!("{} cannot be cloned: {}", original, why));
    let (snapshot, sources) = snapshot_of(hosts, original, args)?;
    let Some(source) = sources.first().and_then(|it| hosts.survey.find(it)) else {
        return Err(cannot_clone(msg!("no host has all its disks")));
    };
    let present = try_config(hosts, &source.host, original, &snapshot.config)?
        .config
        .disks;
    let mut items = Vec::from_iter(snapshot.config.items("disk").into_iter().map(Vec::from));
    // `items` are the strings of the config's `disk` list, and `present` are the disks that Xen
    // reads from the config. They are paired by their position, so their numbers must agree.
    if items.len() != present.len() {
        return Err(cannot_clone(msg!("its disks are not in one plain list")));
    }

    let mut disks = Vec::new();
    for (item, disk) in items.iter_mut().zip(&present) {
        let resource = disk
            .drbd_use()
            .and_then(|it| resolve_resource(&it, &source.configured));
        let resource = resource.map_err(|why| cannot_clone(Message::plain(why)))?;
        let mut saved = Vec::from_iter(&snapshot.disks);
        saved.retain(|it| Some(&it.resource) == resource.as_ref());
        match saved[..] {
            // A read-only disk outside DRBD, such as a CD image, stays in the config as it is.
            [] if resource.is_none() && !disk.writable => {}
            [saved] => {
                // `--size` is for the first disk only.
                let wanted = args.size.filter(|_| disks.is_empty());
                let size = size_to_hold(original.as_str(), saved.size, wanted)?;
                let name = name_in_clone(&saved.resource, original, &args.domu);
                let new = new_disk(hosts, &name, size)?;
                *item = format!("drbd:{},{},w", new.resource, disk.vdev).into_bytes();
                let sector_size = source.sector_size_of(&saved.resource);
                disks.push((
                    new,
                    DiskSource::Snapshot(saved.resource.clone(), sector_size),
                ));
            }
            _ => {
                return Err(cannot_clone(msg!(
                    "{} is no writable DRBD resource with one volume",
                    disk.target
                )));
            }
        }
    }
    // The clone does not inherit an open VNC console, a pygrub with root's rights, or the UUID that
    // identifies the original's domain.
    let config = harden(hosts, &source.host, original, &snapshot.config)?
        .with_items("disk", &items)
        .without_setting("uuid");
    Ok(Template {
        config: config.with_name(&args.domu),
        disks,
        sources,
    })
}

/// Adds the seed as the last disk, named `DOMU-seed`. A clone has a disk of that name already if
/// its original has a seed. That disk is then filled with the new seed, and the config stays as it
/// is.
fn add_seed(
    hosts: &AdminHosts<'_>,
    template: &mut Template,
    domu: &DomuName,
    path: &str,
) -> CommandResult<()> {
    let user_data = hosts
        .context
        .system
        .read(Path::new(path))
        .map_err(file_error(path))
        .map_err(refused)?;
    if user_data.len() as u64 > LARGEST_USER_DATA.0 {
        return Err(refused(msg!(
            "{} is larger than {}.",
            path,
            LARGEST_USER_DATA
        )));
    }
    let seed = new_disk(hosts, &format!("{domu}-seed"), SEED_DISK)?;
    let count = template.disks.len();
    template
        .disks
        .retain(|(disk, _)| disk.resource != seed.resource);
    if template.disks.len() == count {
        let present = try_config(hosts, &template.sources[0], domu, &template.config)?
            .config
            .disks;
        template.config =
            with_further_disk(&template.config, &present, &seed.resource).map_err(refusal)?;
    }
    template
        .disks
        .push((seed, DiskSource::Seed(FileText::of_bytes(&user_data))));
    Ok(())
}
