//! What one host shows of its disks.

use crate::admin::engine::decide::file_change::FileChange;
use crate::admin::engine::decide::job::{DiskJob, DiskStep};
use crate::core::config::plain_text::FileText;
use crate::core::drbd::conf_text::statements;
use crate::core::drbd::layout::{ConfLayout, ResourceLayout, Site};
use crate::core::drbd::links::{DrbdLink, links};
use crate::core::drbd::{
    ConfiguredVolume, DrbdVersion, Replica, Replication, ResourceConfig, Role, Volume,
};
use crate::core::inventory::ConfigSummary;
use crate::core::lifecycle::events::replica_move::{DomuHost, DomuRecords, RecordedConfig};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::report::size::Size;
use crate::core::storage::lvm::{LvmVolume, VolumeGroup, VolumeName};
use crate::core::storage::superblock::BitmapSlots;
use crate::core::stored::former_replica::FormerReplica;
use crate::core::stored::guest_snapshot::GuestSnapshot;
use crate::core::stored::last_primary::LastPrimaries;
use crate::core::stored::stale_generations::OldGeneration;
use crate::core::stored::watched_peers::WatchedPeer;
use crate::msg;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::LazyLock;

pub(crate) const DRBD_CONF: &str = "/etc/drbd.conf";
pub(crate) const RESOURCE_FOLDER: &str = "/etc/drbd.d";

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct HostDisks {
    pub host: HostName,
    /// All hosts that it knows of.
    pub peers: Vec<HostName>,
    pub dead_hosts: Vec<HostName>,
    pub former_replicas: Vec<FormerReplica>,
    pub has_migration_key: bool,
    pub is_in_cluster: bool,
    /// The path of `xen-drbd`, if the resources there should have its handlers.
    pub handler_program: Option<String>,

    /// `None` for one that `disk` does not work with.
    pub version: Option<DrbdVersion>,
    pub conf: ConfLayout,
    pub configured: Vec<ResourceConfig>,
    pub replicas: Vec<Replica>,
    pub in_kernel: UsedByDrbd,
    /// By minor.
    pub device_sizes: BTreeMap<u32, Size>,
    /// The resources whose metadata has never been part of a data generation.
    pub never_written: Vec<ResourceName>,
    /// The resources without a disk in the kernel, whose volumes may have metadata.
    pub with_unused_metadata: Vec<ResourceName>,
    /// The resources that an interrupted step may have left Primary.
    pub left_promoted: Vec<ResourceName>,

    pub groups: Vec<VolumeGroup>,
    pub volumes: Vec<LvmVolume>,
    /// The logical sector size of each disk below DRBD in bytes, by its path in drbd.conf.
    #[serde(default)]
    pub sector_sizes: BTreeMap<String, u32>,
    /// Of each disk below DRBD 9, likewise. `None`: the host cannot fill a new replica first.
    #[serde(default)]
    pub bitmap_slots: Option<BTreeMap<String, BitmapSlots>>,
    /// The last [`DiskStep::Fill`] or [`DiskStep::ZeroUnused`] that has ended here, by the id of its job.
    #[serde(default)]
    pub last_fills: BTreeMap<u32, DiskStep>,
    /// The bytes between the device and the metadata of a job's first volume, by the id of the job.
    #[serde(rename = "added_spaces")]
    pub unused_spaces: BTreeMap<u32, Range<u64>>,
    /// The resources that were attached here while they grew.
    #[serde(default)]
    pub owed_verifies: Vec<ResourceName>,
    /// The TCP connections of each growing disk, by the id of its job.
    #[serde(default)]
    pub connections: BTreeMap<u32, BTreeSet<String>>,
    /// Always true, and not read. 0.10.0 cannot parse an answer without it.
    #[serde(default)]
    pub can_rehearse: bool,
    /// It has `xl`, so it takes lists and configs as steps.
    #[serde(default)]
    pub takes_lists: bool,
    /// Always true, and not read. Without it, 0.10.0 gives this host no order about a guest.
    #[serde(default)]
    pub takes_guest_orders: bool,
    /// The paths of the loaders of grub-xen-host that it has.
    #[serde(default)]
    pub loaders: Vec<String>,
    /// The files of drbd.conf and the table, by path.
    pub files: BTreeMap<String, FileText>,
    pub symlinks: Vec<String>,

    /// These three are not read again after each step, because Xen is slow to ask.
    pub configs: Vec<ConfigSummary>,
    pub paths_in_use: Vec<String>,
    /// The domUs whose home it is, or that it has in place of their home.
    pub kept_domus: Vec<DomuName>,
    /// These two are read with them, for the commands that need them.
    #[serde(default)]
    pub domus: Option<BTreeMap<DomuName, DomuRecords>>,
    #[serde(default)]
    pub data_of_disks: Option<DataOfDisks>,
    /// The volumes that jobs have taken out of DRBD before they were filled.
    #[serde(default)]
    pub inconsistent_volumes: Vec<VolumeName>,
    /// The domUs that are being migrated or started.
    pub busy_domus: Vec<DomuName>,
    pub jobs: Vec<DiskJob>,
    /// The ids of the jobs that `disk cancel` has ended there.
    #[serde(default)]
    pub cancelled_jobs: Vec<u32>,
    #[serde(default)]
    pub snapshots: Vec<GuestSnapshot>,
    /// The disks whose rollback has not ended, each with the id of its snapshot.
    #[serde(default)]
    pub half_written: Vec<(ResourceName, u32)>,
    /// The `disk` command that was typed there and still runs.
    pub running_command: Option<String>,
}

/// What a failover on a host would go by, beside the state of DRBD.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct DataOfDisks {
    /// The disks that have gone on without a host since it was declared dead.
    pub declared_dead: Vec<(ResourceName, HostName)>,
    /// The disks whose data there is old by the cluster's attributes, or all if those cannot be read.
    #[serde(rename = "noted_as_old")]
    pub recorded_as_old: Vec<ResourceName>,
    /// What its failovers have left behind on hosts that it has not met since.
    pub abandoned: Vec<OldGeneration>,
    pub last_primaries: LastPrimaries,
    /// The hosts that have told it of their domUs.
    pub hosts_with_lists: Vec<HostName>,
    #[serde(default)]
    pub watched_peers: Vec<WatchedPeer>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct UsedByDrbd {
    pub names: BTreeSet<String>,
    pub minors: BTreeSet<u32>,
    pub ports: BTreeSet<u16>,
    /// The option `size`, by resource.
    #[serde(default)]
    size_limits: BTreeMap<String, Size>,
}

impl UsedByDrbd {
    /// Reads the output of `drbdsetup show`.
    pub(crate) fn parse(shown: &str) -> Option<UsedByDrbd> {
        let mut used = UsedByDrbd::default();
        for resource in statements(shown)? {
            used.names.insert(resource.word(1).to_string());
            for statement in resource.with_descendants() {
                let last = statement.words.last().map_or("", |word| word.text);
                match (statement.word(0), last.rsplit_once(':')) {
                    ("device", _) => used.minors.extend(last.parse::<u32>()),
                    ("address" | "_this_host", Some((_, port))) => {
                        used.ports.extend(port.parse::<u16>())
                    }
                    ("size", _) => {
                        if let Some(Ok(sectors)) = last.strip_suffix('s').map(str::parse::<u64>) {
                            let name = resource.word(1).to_string();
                            used.size_limits.insert(name, Size(sectors * 512));
                        }
                    }
                    _ => {}
                }
            }
        }
        Some(used)
    }

    pub(crate) fn size_limit(&self, resource: &ResourceName) -> Option<Size> {
        self.size_limits.get(resource.as_str()).copied()
    }

    pub(super) fn add_site(&mut self, resource: &ResourceName, site: &Site) {
        self.names.insert(resource.to_string());
        self.minors
            .extend(site.volumes.iter().map(|volume| volume.minor));
        self.ports.insert(site.address.port());
    }

    pub(super) fn add_resource(&mut self, layout: &ResourceLayout) {
        self.names.insert(layout.name.to_string());
        self.minors.extend(&layout.minors);
        self.ports.extend(&layout.ports);
    }
}

impl HostDisks {
    /// The resource, even if it is only on other hosts.
    pub(crate) fn any_layout(&self, resource: &ResourceName) -> Option<&ResourceLayout> {
        self.conf.resources.iter().find(|it| it.name == *resource)
    }

    pub(crate) fn own_layouts(&self) -> impl Iterator<Item = &ResourceLayout> {
        self.conf
            .resources
            .iter()
            .filter(|layout| self.is_own(layout))
    }

    pub(crate) fn own_layout(&self, resource: &ResourceName) -> Option<&ResourceLayout> {
        self.any_layout(resource)
            .filter(|layout| self.is_own(layout))
    }

    fn is_own(&self, layout: &ResourceLayout) -> bool {
        layout.has_host(&self.host) || (!layout.is_plain && self.config_of(&layout.name).is_some())
    }

    pub(crate) fn config_of(&self, resource: &ResourceName) -> Option<&ResourceConfig> {
        self.configured.iter().find(|it| it.resource == *resource)
    }

    /// `None` if it is down.
    pub(crate) fn replica(&self, resource: &ResourceName) -> Option<&Replica> {
        self.replicas
            .iter()
            .find(|it| it.resource == *resource && it.is_up())
    }

    pub(crate) fn running_replica(&self, resource: &ResourceName) -> Result<&Replica, Note> {
        self.replica(resource)
            .ok_or_else(|| self.state_as_obstacle(resource))
    }

    pub(crate) fn is_primary(&self, resource: &ResourceName) -> bool {
        self.replica(resource)
            .is_some_and(|it| it.role == Role::Primary)
    }

    pub(crate) fn is_up_to_date(&self, resource: &ResourceName) -> bool {
        self.replica(resource).is_some_and(Replica::is_up_to_date)
    }

    /// There are none if it is down.
    pub(crate) fn kernel_volumes(&self, resource: &ResourceName) -> &[Volume] {
        self.replica(resource).map_or(&[], |it| &it.volumes)
    }

    /// Whether `drbdsetup show` names the resource.
    pub(crate) fn has_in_kernel(&self, resource: &ResourceName) -> bool {
        self.in_kernel.names.contains(resource.as_str())
    }

    pub(crate) fn has_all_disks_attached(&self, resource: &ResourceName) -> bool {
        let volumes = self.kernel_volumes(resource);
        !volumes.is_empty() && volumes.iter().all(|volume| !volume.disk.is_lost())
    }

    /// Whether it has the resource up, with the disks that the site gives it. A tiebreaker has none.
    pub(crate) fn has_brought_up(&self, resource: &ResourceName, site: &Site) -> bool {
        self.has_all_disks_attached(resource)
            || (!site.has_disks() && self.replica(resource).is_some())
    }

    /// Of the resource's first volume, in bytes.
    pub(crate) fn sector_size_of(&self, resource: &ResourceName) -> Option<u32> {
        let volume = self.config_of(resource)?.volumes.first()?;
        self.sector_sizes.get(&volume.disk).copied()
    }

    pub(crate) fn slots_of(&self, volume: &ConfiguredVolume) -> Option<&BitmapSlots> {
        self.bitmap_slots.as_ref()?.get(&volume.disk)
    }

    /// Whether the metadata of each of its volumes is seen to have room for one more peer.
    pub(crate) fn has_spare_slots(&self, site: &Site) -> bool {
        let has_spare = |volume| self.slots_of(volume).is_some_and(|it| it.used < it.all);
        site.volumes.iter().all(has_spare)
    }

    pub(crate) fn unused_space(&self, job: &DiskJob) -> Option<Range<u64>> {
        self.unused_spaces.get(&job.id).cloned()
    }

    /// The one that any job has made for this volume.
    pub(crate) fn placeholder_of(&self, name: &VolumeName) -> Option<&LvmVolume> {
        self.volumes.iter().find(|it| it.is_placeholder_of(name))
    }

    pub(crate) fn is_verifying(&self, resource: &ResourceName) -> bool {
        self.verifying_peers(resource).contains(&true)
    }

    pub(crate) fn is_verifying_all_peers(&self, resource: &ResourceName) -> bool {
        !self.verifying_peers(resource).contains(&false)
    }

    /// For each volume on another host's disk, whether it is being compared with the one here.
    fn verifying_peers(&self, resource: &ResourceName) -> Vec<bool> {
        let peers = self.replica(resource).into_iter().flat_map(|it| &it.peers);
        let volumes = peers.flat_map(|peer| &peer.volumes).filter(|it| !it.client);
        let states = [Replication::VerifySource, Replication::VerifyTarget];
        volumes.map(|it| states.contains(&it.replication)).collect()
    }

    pub(crate) fn links(&self, resource: &ResourceName) -> Vec<DrbdLink<'_>> {
        let replica = self.replica(resource);
        replica.map_or(Vec::new(), |replica| {
            links(replica, self.config_of(resource))
        })
    }

    pub(crate) fn state_as_obstacle(&self, resource: &ResourceName) -> Note {
        let down = Replica::unknown(resource);
        let state = self.replica(resource).unwrap_or(&down).describe();
        msg!("DRBD on {} is not ready for this: {}", self.host, state).into()
    }

    pub(crate) fn volume(&self, name: &VolumeName) -> Option<&LvmVolume> {
        self.volumes.iter().find(|volume| volume.name == *name)
    }

    /// `None` also for a path that is not of a logical volume.
    pub(crate) fn volume_at(&self, path: &str) -> Option<&LvmVolume> {
        self.volume(&VolumeName::of_path(path)?)
    }

    /// Those of all resources in its drbd.conf.
    pub(crate) fn configured_volumes(&self) -> impl Iterator<Item = &ConfiguredVolume> {
        self.configured.iter().flat_map(|it| &it.volumes)
    }

    pub(crate) fn has_job(&self, id: u32) -> bool {
        self.jobs.iter().any(|job| job.id == id)
    }

    pub(crate) fn jobs_on(&self, resource: &ResourceName) -> impl Iterator<Item = &DiskJob> {
        self.jobs.iter().filter(|job| job.resource == *resource)
    }

    pub(crate) fn configs_of(&self, domu: &DomuName) -> impl Iterator<Item = &ConfigSummary> {
        self.configs.iter().filter(|config| config.domu == *domu)
    }

    pub(crate) fn recorded_config(&self, domu: &DomuName) -> Option<&RecordedConfig> {
        self.domu(domu)?.records.config.as_ref()
    }

    /// `None` if the host has not told of its domUs.
    pub(crate) fn domu(&self, domu: &DomuName) -> Option<DomuHost<'_>> {
        static NOTHING: LazyLock<DomuRecords> = LazyLock::new(DomuRecords::default);
        Some(DomuHost {
            name: &self.host,
            records: self.domus.as_ref()?.get(domu).unwrap_or(&NOTHING),
        })
    }

    /// By its config here.
    pub(crate) fn resources_of(&self, domu: &DomuName) -> Vec<&ResourceName> {
        let configs = self.configs_of(domu);
        configs.flat_map(|config| config.all_resources()).collect()
    }

    pub(crate) fn former_replica(
        &self,
        resource: &ResourceName,
        host: &HostName,
    ) -> Option<&FormerReplica> {
        let mut records = self.former_replicas.iter();
        records.find(|it| it.resource == *resource && it.host == *host)
    }

    pub(crate) fn can_leave_behind(&self, name: &VolumeName, job_id: u32) -> bool {
        self.group(&name.group).is_ok()
            && self.volume(&name.left_behind(job_id)).is_none()
            && self.volume(name).is_some_and(|it| !it.is_open)
            && !self.is_below_drbd(name)
    }

    /// Whether drbd.conf puts a resource on the volume.
    pub(crate) fn is_below_drbd(&self, name: &VolumeName) -> bool {
        let mut volumes = self.configured_volumes();
        volumes.any(|volume| VolumeName::of_path(&volume.disk).as_ref() == Some(name))
    }

    /// A group in which volumes can be made.
    pub(crate) fn group(&self, name: &str) -> Result<&VolumeGroup, Note> {
        match self.groups.iter().find(|group| group.name == name) {
            None => Err(msg!("{} has no volume group {}.", self.host, name).into()),
            Some(group) if group.is_partial => Err(Note::new(
                msg!(
                    "A disk of the volume group {} on {} is missing. Repair the group first.",
                    name,
                    self.host
                ),
                [Advice::See("pvs".to_string()).on(&self.host)],
            )),
            Some(group) => Ok(group),
        }
    }

    /// What its kernel and its drbd.conf use on this host itself.
    pub(crate) fn used(&self) -> UsedByDrbd {
        let mut used = self.in_kernel.clone();
        for layout in self.own_layouts() {
            match layout.site(&self.host).filter(|_| layout.is_plain) {
                Some(site) => used.add_site(&layout.name, site),
                None => used.add_resource(layout),
            }
        }
        used
    }

    pub(crate) fn file(&self, path: &str) -> FileText {
        self.files.get(path).cloned().unwrap_or_default()
    }

    /// The value of an option in the resource's own definition.
    pub(crate) fn option_of(&self, resource: &ResourceName, name: &str) -> Option<&[u8]> {
        let text = self.files.get(&self.any_layout(resource)?.file)?;
        text.option_of(resource, name)
    }

    /// The change to this text, if it is safe.
    pub(crate) fn change(&self, path: &str, after: FileText) -> Result<FileChange, Note> {
        let change = FileChange {
            path: path.to_string(),
            before: self.file(path),
            after,
        };
        if self.symlinks.contains(&change.path) {
            return Err(change.refusal(&self.host, msg!("it is a symbolic link")));
        }
        if let Some(comment) = change.before.mark_of_tool() {
            let why = msg!("this comment says that a tool writes it ({})", comment);
            return Err(change.refusal(&self.host, why));
        }
        Ok(change)
    }

    /// The change that gives this host a resource.
    pub(crate) fn change_to_define(
        &self,
        resource: &ResourceName,
        definition: &[u8],
    ) -> Result<FileChange, Note> {
        let known = self.any_layout(resource).map(|layout| layout.file.clone());
        let path = known
            .clone()
            .unwrap_or(format!("{RESOURCE_FOLDER}/{resource}.res"));
        let change = self.change(
            &path,
            self.file(&path).with_definition(resource, definition),
        )?;
        if known.is_none() && !self.includes_resource_folder() {
            let line = "include \"drbd.d/*.res\";";
            return Err(msg!(
                "{} on {} lacks this line:\n  {}",
                DRBD_CONF,
                self.host,
                Message::command(line)
            )
            .into());
        }
        Ok(change)
    }

    /// The change that puts a remark in place of a resource. The file stays, because drbd.conf may
    /// include it by its name.
    pub(crate) fn change_to_undefine(
        &self,
        layout: &ResourceLayout,
        remark: &str,
    ) -> Result<FileChange, Note> {
        let text = self.file(&layout.file);
        self.change(
            &layout.file,
            text.with_definition(&layout.name, remark.as_bytes()),
        )
    }

    fn includes_resource_folder(&self) -> bool {
        let text = self.file(DRBD_CONF);
        let mut all = statements(text.as_bytes()).into_iter().flatten();
        all.any(|it| {
            it.word(0) == "include" && it.word(1).trim_start_matches("/etc/") == "drbd.d/*.res"
        })
    }
}

/// The loaders of the package grub-xen-host, which run inside the guest, by the guest's type.
pub(crate) const GRUB_LOADERS: [(&str, &str); 2] = [
    ("pvh", "/usr/lib/grub-xen/grub-i386-xen_pvh.bin"),
    ("pv", "/usr/lib/grub-xen/grub-x86_64-xen.bin"),
];
