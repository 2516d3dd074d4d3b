//! Reads the [`HostDisks`] of this host. What cannot be read is an error, and never an empty list.

use super::owed_verify;
use super::steps::promotion_mark;
use super::{fill, image, lvm};
use crate::admin::engine::decide::job::{DiskJob, DiskWork};
use crate::admin::engine::decide::survey::host_disks::GRUB_LOADERS;
use crate::admin::engine::decide::survey::{
    DRBD_CONF, DataOfDisks, HostDisks, RESOURCE_FOLDER, UsedByDrbd,
};
use crate::core::cluster::attributes::NodeAttributes;
use crate::core::config::migrate_tab;
use crate::core::config::plain_text::FileText;
use crate::core::drbd::generation::{JUST_CREATED, ROLE_BIT};
use crate::core::drbd::layout::ConfLayout;
use crate::core::drbd::{ConfiguredVolume, Disk, DrbdVersion};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName, unique};
use crate::core::report::size::Size;
use crate::core::report::xen::Toolstack;
use crate::core::storage::lvm::VolumeName;
use crate::core::storage::superblock::{BitmapSlots, UnusedSpace};
use crate::drbd;
use crate::drbd::dump_xml::layout::parse_layout;
use crate::host::act::services::read;
use crate::host::context::Context;
use crate::host::observe::block_layers::{sector_size, sectors_of};
use crate::host::observe::inspect::{DrbdState, host_state, parse_drbd_conf};
use crate::host::observe::{cluster_status, hostname};
use crate::host::old_copies;
use crate::host::peers::roles;
use crate::host::placement::replica_move;
use crate::host::programs::query;
use crate::host::snapshots::half_written_disks;
use crate::host::start_facts::domu_lock_holder;
use crate::host::store::json_file::refusal;
use crate::host::store::record::WholeRecord;
use crate::host::store::{boot_record, record};
use crate::host::store::{
    dead_hosts, disk_jobs, domu_lists, growing_disks, remembered_fleet, state_file,
};
use crate::msg;
use crate::peer::root_program::program_here;
use crate::peer::ssh;
use crate::standby::own_list;
use crate::system::{Call, Output, System};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// A plan takes what the record lacks for permission, so this needs the whole one.
pub(super) fn inspect(
    context: Context<'_>,
    record: &WholeRecord,
    with_domus: bool,
    with_records: bool,
) -> Result<HostDisks, Message> {
    let system = context.system;
    let us = hostname::host(system)?;
    // This comes first, because it also loads the module.
    let in_kernel = read_kernel(system)?;
    let (drbd, conf) = read_drbd(system, &us)?;
    let jobs: Vec<DiskJob> = disk_jobs::read_all(system);
    // After a boot in a growing, only the host that wrote last may start the guest.
    if jobs.iter().any(|job| matches!(job.work, DiskWork::Grow(_))) {
        roles::record_without_domains(system, &drbd);
    }
    let mut host = basic_facts(system, record, us, in_kernel, drbd, conf, jobs)?;
    add_details(system, &mut host)?;
    if with_domus && host.configured.iter().any(|it| !it.has_no_disk_at_all()) {
        add_domus(context, &mut host, with_records)?;
    } else if with_records {
        // A tiebreaker need not have Xen, nor a host that has no resource.
        let _ = add_domus(context, &mut host, with_records);
    }
    let of_jobs = host.jobs.iter().flat_map(|job| &job.domus);
    let domus = host
        .configs
        .iter()
        .map(|config| &config.domu)
        .chain(of_jobs);
    host.busy_domus = busy_domus(system, &host.host, domus)?;
    Ok(host)
}

/// The facts that can be read without the others. The fields that it leaves empty are filled by
/// [`add_details`] and [`add_domus`].
fn basic_facts(
    system: &dyn System,
    record: &WholeRecord,
    us: HostName,
    in_kernel: UsedByDrbd,
    drbd: DrbdState,
    conf: ConfLayout,
    jobs: Vec<DiskJob>,
) -> Result<HostDisks, Message> {
    let is_in_cluster = cluster_status::our_config(system).is_some();
    let wants_handlers = is_in_cluster || !drbd.conf.with_our_handler.is_empty();
    let volumes = drbd.conf.resources.iter().flat_map(|it| &it.volumes);
    let below_drbd = Vec::from_iter(volumes.map(|volume| volume.disk.as_str()));
    let with_sectors = |disk: &&str| Some((disk.to_string(), sector_size(system, disk)?));
    let names = drbd.conf.resources.iter().map(|it| it.resource.clone());
    let with_space =
        |job: &DiskJob| Some((job.id, unused_space(system, job, &us, &in_kernel)?.data));
    let unused_spaces = jobs.iter().filter_map(with_space).collect();
    Ok(HostDisks {
        snapshots: record.snapshots.clone(),
        half_written: half_written_disks(system, &drbd),
        groups: lvm::groups(system, &below_drbd)?,
        sector_sizes: below_drbd.iter().filter_map(with_sectors).collect(),
        owed_verifies: names
            .filter(|name| growing_disks::owed_verify(system, name).is_some())
            .collect(),
        bitmap_slots: None,
        last_fills: BTreeMap::new(),
        unused_spaces,
        connections: BTreeMap::new(),
        can_rehearse: true,
        takes_lists: false,
        takes_guest_orders: true,
        loaders: loaders(system),
        peers: Vec::new(),
        dead_hosts: dead_hosts::read(system)
            .into_iter()
            .map(|it| it.host)
            .collect(),
        former_replicas: record.former_replicas.clone(),
        has_migration_key: ssh::has_key(system, &us),
        is_in_cluster,
        handler_program: wants_handlers
            .then(|| format!("{}xen-drbd", program_here().trim_end_matches("xen-migrate"))),
        version: drbd
            .major_version
            .filter(|version| is_supported(system, *version)),
        conf,
        configured: drbd.conf.resources,
        replicas: drbd.replicas,
        device_sizes: device_sizes(system, &in_kernel.minors),
        in_kernel,
        never_written: Vec::new(),
        with_unused_metadata: Vec::new(),
        left_promoted: Vec::new(),
        volumes: lvm::volumes(system)?,
        files: BTreeMap::new(),
        symlinks: Vec::new(),
        configs: Vec::new(),
        paths_in_use: Vec::new(),
        kept_domus: Vec::new(),
        domus: None,
        data_of_disks: None,
        inconsistent_volumes: Vec::new(),
        busy_domus: Vec::new(),
        jobs,
        cancelled_jobs: record.cancelled_disk_jobs.clone(),
        running_command: system
            .lock_holder(COMMAND_LOCK)
            .map(|holder| holder.purpose),
        host: us,
    })
}

/// Adds the facts for which the resources, volumes and jobs of the host have to be known.
fn add_details(system: &dyn System, host: &mut HostDisks) -> Result<(), Message> {
    host.peers = known_hosts(system, host);
    host.bitmap_slots = bitmap_slots(system, host);
    host.last_fills = fill::last_fills(system, &host.jobs);
    host.connections = owed_verify::connections(system, host)?;
    add_files(system, host)?;
    add_metadata(system, host);
    host.inconsistent_volumes = inconsistent_volumes(system, host);
    Ok(())
}

pub(super) fn read_kernel(system: &dyn System) -> Result<UsedByDrbd, Message> {
    UsedByDrbd::parse(&query(system, "drbdsetup", &["show"])?)
        .ok_or_else(|| msg!("the output of drbdsetup show is not understood"))
}

/// The bytes of the job's volume that neither a guest nor DRBD uses. `None` unless the metadata is
/// at the end of the volume.
pub(super) fn unused_space(
    system: &dyn System,
    job: &DiskJob,
    us: &HostName,
    in_kernel: &UsedByDrbd,
) -> Option<UnusedSpace> {
    let site = job.site(us).filter(|site| !job.is_new(site))?;
    let volume = site.volumes.first()?;
    let device = device_size(system, &volume.minor.to_string())?;
    let size = Size(sectors_of(system, &volume.disk)? * 512);
    let superblock = image::read_superblock(system, &volume.disk, size).ok()??;
    let unused = superblock.unused_space(device, size)?;
    // An extended volume may end in a superblock that an earlier guest has left, while DRBD's own
    // lies in between. The resize that sets a limit moves it to the end.
    let is_drbds_own = unused.data.is_empty()
        || in_kernel.size_limit(&job.resource) == Some(device)
        || generation(system, &job.resource) == Some(superblock.generation);
    is_drbds_own.then_some(unused)
}

pub(crate) fn read_drbd(
    system: &dyn System,
    us: &HostName,
) -> Result<(DrbdState, ConfLayout), Message> {
    read_dump(system, us, system.run(&drbd::argv::dump_xml())?)
}

pub(crate) fn read_dump(
    system: &dyn System,
    us: &HostName,
    dump: Output,
) -> Result<(DrbdState, ConfLayout), Message> {
    let drbd = parse_drbd_conf(system, us, Ok(dump.clone())).with_current_replicas(system);
    drbd.check_was_read()?;
    // The one failure that is no error is that of a drbd.conf without resources.
    if !dump.is_success() {
        return Ok((drbd, ConfLayout::default()));
    }
    Ok((drbd, parse_layout(&dump.stdout).map_err(Message::plain)?))
}

fn loaders(system: &dyn System) -> Vec<String> {
    let mut paths = Vec::from_iter(GRUB_LOADERS.map(|(_, path)| path.to_string()));
    paths.retain(|path| system.access(Path::new(path)).is_ok());
    paths
}

fn is_supported(system: &dyn System, version: DrbdVersion) -> bool {
    match version {
        DrbdVersion::V83 => false,
        DrbdVersion::V84 => true,
        DrbdVersion::V9 => drbd::minors_in_84_mode(system).is_empty(),
    }
}

fn device_sizes(system: &dyn System, minors: &BTreeSet<u32>) -> BTreeMap<u32, Size> {
    let with_size = |minor: &u32| Some((*minor, device_size(system, &minor.to_string())?));
    minors.iter().filter_map(with_size).collect()
}

pub(super) fn device_size(system: &dyn System, minor: &str) -> Option<Size> {
    let text = system.read_text_or_empty(&format!("/sys/class/block/drbd{minor}/size"));
    let sectors: u64 = text.trim().parse().ok()?;
    (sectors > 0).then_some(Size(sectors * 512))
}

/// A superblock that cannot be read is left out, and so has no spare slot.
fn bitmap_slots(system: &dyn System, host: &HostDisks) -> Option<BTreeMap<String, BitmapSlots>> {
    let with_slots = |volume: &ConfiguredVolume| {
        let device = *host.device_sizes.get(&volume.minor)?;
        let size = host.volume_at(&volume.disk)?.size;
        let superblock = image::read_superblock(system, &volume.disk, size).ok()??;
        Some((volume.disk.clone(), superblock.slots(device)?))
    };
    let volumes = host.configured_volumes();
    (host.version == Some(DrbdVersion::V9)).then(|| volumes.filter_map(with_slots).collect())
}

fn known_hosts(system: &dyn System, host: &HostDisks) -> Vec<HostName> {
    let mut hosts = Vec::from_iter(host.own_layouts().flat_map(|layout| layout.hosts()));
    hosts.extend(host.jobs.iter().flat_map(|job| job.hosts()));
    hosts.extend(remembered_fleet::read(system).other_hosts(&host.host));
    for record in host.former_replicas.iter().filter(|it| !it.is_retired) {
        hosts.push(record.host.clone());
        hosts.extend(record.now_on.clone());
    }
    hosts.extend(
        cluster_status::our_config(system)
            .iter()
            .flat_map(|it| it.names()),
    );
    unique(hosts)
}

fn add_files(system: &dyn System, host: &mut HostDisks) -> Result<(), Message> {
    let mut paths = BTreeSet::from([DRBD_CONF.to_string(), migrate_tab::PATH.to_string()]);
    paths.extend(host.conf.resources.iter().map(|layout| layout.file.clone()));
    for name in system.list(Path::new(RESOURCE_FOLDER)).unwrap_or_default() {
        if name.ends_with(".res") {
            paths.insert(format!("{RESOURCE_FOLDER}/{name}"));
        }
    }
    for path in paths.into_iter().filter(|path| path.starts_with('/')) {
        if let Some(bytes) = read(system, &path)? {
            if system.resolve(Path::new(&path))? != path {
                host.symlinks.push(path.clone());
            }
            host.files.insert(path, FileText::of_bytes(&bytes));
        }
    }
    Ok(())
}

fn add_metadata(system: &dyn System, host: &mut HostDisks) {
    for configured in host.configured.clone() {
        let resource = configured.resource;
        let in_kernel = host.kernel_volumes(&resource).to_vec();
        let is_unused = |volume: &&ConfiguredVolume| {
            in_kernel
                .iter()
                .all(|it| it.number != volume.number || it.disk.is_lost())
                && host.volume_at(&volume.disk).is_some()
        };
        let mut unused = configured.volumes.iter().filter(is_unused);
        if unused.any(|volume| may_have_metadata(system, host.version, volume)) {
            host.with_unused_metadata.push(resource.clone());
        }
        if host.jobs.iter().all(|job| job.resource != resource) {
            continue;
        }
        if in_kernel.iter().any(|it| it.disk == Disk::Inconsistent)
            && was_never_written(system, &resource)
        {
            host.never_written.push(resource.clone());
        }
        if system.exists(&promotion_mark(&resource)) {
            host.left_promoted.push(resource);
        }
    }
}

pub(super) fn metadata_format(version: Option<DrbdVersion>) -> &'static str {
    match version {
        Some(DrbdVersion::V9) => "v09",
        _ => "v08",
    }
}

fn may_have_metadata(
    system: &dyn System,
    version: Option<DrbdVersion>,
    volume: &ConfiguredVolume,
) -> bool {
    let minor = volume.minor.to_string();
    let words = [
        "--verbose",
        &minor,
        metadata_format(version),
        &volume.disk,
        "internal",
        "dstate",
    ];
    let output = system.run(&Call::new("drbdmeta", words));
    // It says both of a volume that was extended just before a crash.
    !output.is_ok_and(|it| {
        it.stderr.contains("No valid meta data found")
            && !it.stderr.contains("seems to still be valid")
    })
}

pub(super) fn was_never_written(system: &dyn System, resource: &ResourceName) -> bool {
    generation(system, resource) == Some(JUST_CREATED)
}

/// The current UUID of the first volume, without the role.
fn generation(system: &dyn System, resource: &ResourceName) -> Option<u64> {
    let shown = query(system, "drbdadm", &["get-gi", resource.as_str()]).ok()?;
    let current = u64::from_str_radix(shown.split(':').next()?, 16).ok()?;
    Some(current & !ROLE_BIT)
}

fn add_domus(
    context: Context<'_>,
    host: &mut HostDisks,
    with_records: bool,
) -> Result<(), Message> {
    let system = context.system;
    let state = host_state(system, context.toolstack)?;
    if with_records {
        let of_jobs = host.jobs.iter().flat_map(|job| job.domus.clone());
        let mut domus = replica_move::records(system, &state, of_jobs)?;
        // The saved list is old on a host without keys, or without a living standby.
        if let Ok((list, _)) = own_list::build(system, &state, state.own_list(system)) {
            for (domu, records) in &mut domus {
                records.listed = list.current_record(domu).cloned();
            }
        }
        host.domus = Some(domus);
        host.takes_lists = state.toolstack == Toolstack::Xl;
        host.data_of_disks = Some(data_of_disks(system, &state.drbd, host)?);
    }
    host.configs = state.all_configs(system).to_vec();
    let kept = &mut host.kept_domus;
    kept.extend(state.table.entries.iter().map(|it| it.domu.clone()));
    let state_entries = state.state_file.state_entries.iter();
    kept.extend(state_entries.map(|it| it.domu.clone()));
    kept.extend(state.takeovers_in_force(system).keys().cloned());
    for disk in state
        .domains_with_disks(system)
        .flat_map(|(_, disks)| disks)
    {
        if disk.target.starts_with('/') {
            host.paths_in_use.push(disk.target.clone());
            host.paths_in_use
                .extend(system.resolve(Path::new(&disk.target)));
        }
    }
    Ok(())
}

fn data_of_disks(
    system: &dyn System,
    drbd: &DrbdState,
    host: &HostDisks,
) -> Result<DataOfDisks, Message> {
    // The record is read again, because looking at the domUs has added the present roles.
    let record = record::read(system).map_err(|why| refusal(system, why))?;
    let mut data = DataOfDisks {
        last_primaries: record.last_primaries.clone(),
        hosts_with_lists: domu_lists::all_received(system).into_keys().collect(),
        watched_peers: boot_record::read(system).watched_peers.clone(),
        abandoned: old_copies::abandoned_by_failovers(system, drbd),
        ..DataOfDisks::default()
    };
    data.last_primaries.retain(|_, last| !last.has_let_go());
    for dead in drbd.valid_dead_declarations(system, |_| true) {
        let disks = dead.disks.into_keys();
        data.declared_dead
            .extend(disks.map(|name| (name, dead.host.clone())));
    }
    if host.is_in_cluster {
        let notes = cluster_status::attributes(system).ok();
        for name in host.configured.iter().map(|it| &it.resource) {
            let is_old = |notes: &NodeAttributes| notes.why_old(&host.host, name).is_some();
            if notes.as_ref().is_none_or(is_old) {
                data.recorded_as_old.push(name.clone());
            }
        }
    }
    Ok(data)
}

/// One that cannot be read counts as whole.
fn inconsistent_volumes(system: &dyn System, host: &HostDisks) -> Vec<VolumeName> {
    let sites = host.jobs.iter().filter_map(|job| job.leaving_site());
    let own = sites.filter(|site| site.host == host.host);
    let leaving = Vec::from_iter(own.flat_map(|site| &site.volumes));
    let mut names = Vec::new();
    for volume in host.volumes.iter().filter(|it| !it.is_open) {
        let name = &volume.name;
        let mut paths = leaving.iter().map(|it| VolumeName::of_path(&it.disk));
        let is_left = volume.abandoning_job().is_some() && !volume.is_incomplete();
        if (is_left || paths.any(|it| it.as_ref() == Some(name)))
            && image::is_inconsistent_replica(system, &name.path(), volume.size) == Ok(true)
        {
            names.push(name.clone());
        }
    }
    names
}

pub(super) fn busy_domus<'a>(
    system: &dyn System,
    us: &HostName,
    domus: impl IntoIterator<Item = &'a DomuName>,
) -> Result<Vec<DomuName>, Message> {
    let state_file = state_file::read(system, us)?;
    let is_busy = |domu: &&DomuName| {
        domu_lock_holder(system, domu).is_some()
            || state_file
                .state_entry(domu)
                .is_some_and(|it| it.state.is_in_flight())
    };
    Ok(domus.into_iter().filter(is_busy).cloned().collect())
}

/// A command holds this from before its survey to its end. So of two that run at once, at least one
/// sees the other.
pub(crate) const COMMAND_LOCK: &str = "disk";
