//! Finds the DRBD resource behind each disk of a running domain or of a config, and describes the
//! disk as a [`DiskView`]. If the disk does not name its resource, the kernel's block layers
//! below it are searched.
//!
//! A disk either is a resource (`DiskView::resource`), or lies on top of resources, as a
//! logical volume on a shared resource does (`DiskView::stack`). A disk is *absent* if its path
//! does not exist, like a volume that is not active. Then its resources can only be guessed.
//!
//! A [`DrbdUse`] is what the name of a disk alone says about DRBD, as in `drbd:r0` or `/dev/drbd1`.
//! It is `Plain` for a path that does not look like DRBD.
//!
//! A disk whose name cannot be resolved to a resource is treated in three ways. For a running
//! domain it is a read error (`running_disks`), for a start an obstacle (`check_disk_for_start`),
//! and for a config that is only listed it is no error (`disks_of_config`).

use crate::core::domu_config::{self, DomuConfig, DrbdUse};
use crate::core::drbd::DrbdVersion;
use crate::core::inventory::ConfigSummary;
use crate::core::report::names::ResourceName;
use crate::core::report::xen::DomainDisk;
use crate::core::storage::{DiskKind, DiskView, Layer, Promoter};
use crate::core::view::ConfigRequirements;
use crate::host::observe::inspect::HostState;
use crate::host::observe::{block_layers, hotplug_script};
use crate::system::Look;
use crate::xen::disks::device_clash;
use std::io::{self, ErrorKind};
use std::path::Path;

pub(crate) fn disk_fault(disk: &DomainDisk, why: &str) -> String {
    format!("disk {} ({}): {why}", disk.vdev, disk.target)
}

impl HostState {
    /// The disks of a running domain. What cannot be told of them goes into `read_errors`.
    pub(super) fn running_disks(
        &self,
        system: &dyn Look,
        disks: &[DomainDisk],
        read_errors: &mut Vec<String>,
    ) -> Vec<DiskView> {
        let mut record_error = |disk, why: String| read_errors.push(disk_fault(disk, &why));
        let mut views = Vec::new();
        for disk in disks {
            let drbd_use = disk.drbd_use().unwrap_or_else(|why| {
                record_error(disk, why);
                DrbdUse::Plain(disk.target.clone())
            });
            let resource = self.resource(&drbd_use).unwrap_or_else(|why| {
                // If drbd.conf could not be read, `read_errors` says that already.
                if self.drbd.read_errors.is_empty() {
                    record_error(disk, why);
                }
                None
            });
            let observed = self.disk_view(system, disk, resource);
            if observed.kind() == DiskKind::NotOnDrbd
                && let Some(why) = self.why_possibly_on_drbd(system, disk)
            {
                record_error(disk, why);
            }
            views.push(observed);
        }
        views
    }

    /// The disks in the config of a domU that does not run. Errors in them matter only when it is
    /// started: see [`HostState::check_disk_for_start`].
    pub(crate) fn disks_of_config(&self, system: &dyn Look, disks: &[DomainDisk]) -> Vec<DiskView> {
        let mut disks = self.disks_without_guesses(system, disks);
        self.record_resources_of_absent_disks(system, &mut disks);
        disks
    }

    /// Like `disks_of_config`, but an absent disk counts as one outside DRBD. A disk whose use of
    /// DRBD cannot be parsed is left out. One whose resource is not found in drbd.conf is treated
    /// as if it named none.
    pub(crate) fn disks_without_guesses(
        &self,
        system: &dyn Look,
        disks: &[DomainDisk],
    ) -> Vec<DiskView> {
        let observed = |disk: &DomainDisk| {
            let drbd_use = disk.drbd_use().ok()?;
            let resource = domu_config::resolve_resource(&drbd_use, &self.drbd.conf.resources);
            Some(self.disk_view(system, disk, resource.ok().flatten()))
        };
        disks.iter().filter_map(observed).collect()
    }

    /// Fills in `may_be_on` for each absent disk: the shared resources on which it may appear. The
    /// domU may have to wait for them, and a volume that is not active does not show what it lies
    /// on.
    pub(crate) fn record_resources_of_absent_disks(
        &self,
        system: &dyn Look,
        disks: &mut [DiskView],
    ) {
        for disk in disks {
            if self.is_absent_disk(system, disk) {
                disk.may_be_on =
                    self.resources_for_absent_disk(system, disk, self.all_configs(system));
            }
        }
    }

    /// Whether the disk is a writable one whose path does not exist, and so could turn out to be on
    /// a shared resource. That is never so if no resource of this host allows two Primaries.
    pub(super) fn is_absent_disk(&self, system: &dyn Look, disk: &DiskView) -> bool {
        self.may_share_a_resource()
            && disk.is_writable_disk()
            && disk.kind() == DiskKind::NotOnDrbd
            && disk.target.starts_with('/')
            && self
                .layers_below_path(system, &disk.target)
                .is_err_and(|why| why.kind() == ErrorKind::NotFound)
    }

    /// The shared resources on which an absent disk may appear. If another volume of its LVM volume
    /// group is there, they are those below that volume. Otherwise they are all that can be shared.
    pub(super) fn resources_for_absent_disk(
        &self,
        system: &dyn Look,
        disk: &DiskView,
        configs: &[ConfigSummary],
    ) -> Vec<ResourceName> {
        // An image file can be shared only on a cluster file system.
        if !disk.target.starts_with("/dev/") && !block_layers::has_cluster_tools(system) {
            return Vec::new();
        }
        let neighbour = block_layers::other_volume_in_group(system, &disk.target);
        let Some(Ok(top)) = neighbour.map(|path| self.layers_below_path(system, &path)) else {
            return self.shareable_resources(system, &disk.target, configs);
        };
        let stack = top.stack(&self.drbd.conf.resources);
        let mut names = stack.map(|stack| stack.resources).unwrap_or_default();
        names.retain(|name| self.allows_two_primaries(name));
        names
    }

    /// What a start from this config would use here. `other_replicas` stays empty, until
    /// `add_other_replicas_of_config` fills it in when the view is put together.
    pub(super) fn requirements_of_config(
        &self,
        system: &dyn Look,
        config: &DomuConfig,
    ) -> ConfigRequirements {
        let mut obstacles = Vec::from_iter(device_clash(&config.disks).map(|it| it.english()));
        for disk in &config.disks {
            if let Err(why) = self.check_disk_for_start(system, disk) {
                obstacles.push(disk_fault(disk, &why));
            }
        }
        for path in config.needs.all_files() {
            let access = system.access(Path::new(path));
            if access.is_err_and(|why| why.kind() == ErrorKind::NotFound) {
                obstacles.push(format!("there is no {path}"));
            }
        }
        if let (Some(kind), Some(info)) = (config.settings.guest_type(), self.info.get())
            && !info.can_run(kind)
            && !crate::xen::is_arm(system)
        {
            obstacles.push(format!(
                "its Xen cannot run {kind} guests (virt_caps in xl info)"
            ));
        }
        ConfigRequirements {
            disks: self.disks_of_config(system, &config.disks),
            other_replicas: Vec::new(),
            bridges: config.bridges.clone(),
            needs: config.needs.clone(),
            // One reason why the config cannot be started is enough.
            obstacle: obstacles.into_iter().next(),
        }
    }

    /// The view of a disk, for a domU that is to be started. The error says why the domU would
    /// not start with this disk.
    pub(crate) fn check_disk_for_start(
        &self,
        system: &dyn Look,
        disk: &DomainDisk,
    ) -> Result<DiskView, String> {
        let drbd_use = disk.drbd_use()?;
        let resource = self.resource(&drbd_use)?;
        // `/dev/drbd/by-res/RESOURCE` is a directory of volumes; since drbd-utils 9.28 also for a
        // resource with one volume.
        if let DrbdUse::ByRes { resource, volume } = &drbd_use
            && volume.is_none()
            && let Ok(volumes) = system.list(Path::new(&disk.target))
            && !volumes.is_empty()
        {
            return Err(domu_config::by_res_directory_error(resource));
        }
        // The `block-drbd` of drbd-utils fails on `drbd:RESOURCE/VOLUME` with some versions of
        // DRBD. Ours does not.
        if let Some(version) = self.drbd.major_version
            && let Some(why) = drbd_use.old_script_failure(version)
            && hotplug_script::is_from_xen_drbd(system) != Some(true)
        {
            return Err(why);
        }
        Ok(self.disk_view(system, disk, resource))
    }

    /// The resource that the name of a disk stands for, or `None` if it names none. If drbd.conf
    /// does not have that resource, the error gives the most exact reason that is known.
    fn resource(&self, drbd_use: &DrbdUse) -> Result<Option<ResourceName>, String> {
        let conf = &self.drbd.conf;
        domu_config::resolve_resource(drbd_use, &conf.resources).map_err(|why| {
            match domu_config::find_unusable_resource(drbd_use, &conf.unusable_resources) {
                Some(unusable) => unusable.to_string(),
                // drbd.conf is unreadable, or has no section for this host, as after a rename.
                None if conf.resources.is_empty() => {
                    let error = self.drbd.conf_read_error();
                    error.unwrap_or_else(|| "host not in drbd.conf".to_string())
                }
                None => why,
            }
        })
    }

    /// The layers below a path, without touching a file system that may hang because DRBD has
    /// suspended the I/O below it.
    pub(crate) fn layers_below_path(&self, system: &dyn Look, path: &str) -> io::Result<Layer> {
        let replicas = self.drbd.replicas.iter();
        let suspended = replicas.filter(|replica| !replica.suspended.is_empty());
        let volumes = suspended.flat_map(|it| self.drbd.configured_volumes(&it.resource));
        let suspended_minors = Vec::from_iter(volumes.map(|volume| volume.minor));
        block_layers::layers_below_without_blocking(system, path, &suspended_minors)
    }

    /// What the kernel shows below the disks of all configs and domains here that do not name DRBD.
    pub(super) fn layers_of_all_disks(&self, system: &dyn Look) -> Vec<Layer> {
        let files = self.parse_all_config_files(system);
        let configs = files.iter().flat_map(|file| &file.config);
        let mut disks = Vec::from_iter(configs.flat_map(|config| &config.disks));
        for domain in self.stored_configs_of_all_domains(system) {
            disks.extend(&domain.disks);
        }
        let layers_below = |disk| self.layers_below_disk(system, disk)?.ok();
        disks.into_iter().filter_map(layers_below).collect()
    }

    /// What the kernel shows below a disk. `None`: there is nothing to look up, because the disk
    /// names DRBD itself, is a CD, or has no path.
    fn layers_below_disk(&self, system: &dyn Look, disk: &DomainDisk) -> Option<io::Result<Layer>> {
        match disk.drbd_use() {
            Ok(DrbdUse::Plain(path)) if !disk.cdrom && path.starts_with('/') => {
                Some(self.layers_below_path(system, &path))
            }
            _ => None,
        }
    }

    /// Why a disk may be on DRBD although no resource was found below it.
    fn why_possibly_on_drbd(&self, system: &dyn Look, disk: &DomainDisk) -> Option<String> {
        match self.layers_below_disk(system, disk)? {
            // A DRBD device lies below it, and drbd.conf has no resource for that device. After a
            // read error that is not certain, because drbd.conf may be what could not be read.
            Ok(top) if top.has_drbd() && self.drbd.read_errors.is_empty() => {
                Some("its DRBD device is not in drbd.conf".to_string())
            }
            // Layers that cannot be read may hide a shared resource. An absent disk is no error.
            Err(why) if why.kind() != ErrorKind::NotFound && self.may_share_a_resource() => {
                Some(why.to_string())
            }
            _ => None,
        }
    }

    /// The view of a disk. `resource` is the one that its name gives; only a disk without one
    /// is looked up in the kernel. `may_be_on` is left to `record_resources_of_absent_disks`.
    fn disk_view(
        &self,
        system: &dyn Look,
        disk: &DomainDisk,
        mut resource: Option<ResourceName>,
    ) -> DiskView {
        let configured = &self.drbd.conf.resources;
        let mut stack = None;
        if resource.is_none()
            && let Some(Ok(top)) = self.layers_below_disk(system, disk)
        {
            resource = top.resource(configured).cloned();
            stack = top.stack(configured);
        }
        // The resource is shared if it allows two Primaries and some domU has a volume or an image
        // on it. Then it is not this domU's own, and the disk only counts as lying on it.
        if let Some(name) = &resource
            && let Some(on_shared) = self.stack_if_part_of_shared_resource(system, disk, name)
        {
            (resource, stack) = (None, Some(on_shared));
        }
        let promoter = match disk.has_block_drbd() {
            true => Promoter::HotplugScript,
            false if self.has_auto_promote(resource.as_ref()) => Promoter::AutoPromote,
            false => Promoter::Nobody,
        };
        DiskView {
            vdev: disk.vdev.clone(),
            target: disk.target.clone(),
            resource,
            stack,
            may_be_on: Vec::new(),
            promoter,
            writable: disk.writable,
            cdrom: disk.cdrom,
        }
    }

    /// Whether DRBD 9 promotes the resource when its device is opened, as it does unless drbd.conf
    /// forbids it.
    fn has_auto_promote(&self, resource: Option<&ResourceName>) -> bool {
        let config = resource.and_then(|name| self.drbd.configured_resource(name));
        self.drbd.major_version == Some(DrbdVersion::V9)
            && config.is_some_and(|config| config.auto_promote)
    }
}
