//! What the hosts show of their disks.

use super::choose::prefer;
use super::edit::FileChange;
use super::job::{DiskJob, DiskStep};
use crate::core::config::plain_text::FileText;
use crate::core::drbd::conf_text::statements;
use crate::core::drbd::layout::{ConfLayout, ResourceLayout, Site};
use crate::core::drbd::links::{DrbdLink, links, resource_connected_to};
use crate::core::drbd::{
    ConfiguredVolume, DrbdVersion, Replica, Replication, ResourceConfig, Role, Volume,
};
use crate::core::inventory::ConfigSummary;
use crate::core::lifecycle::events::replica_move::{DomuHost, DomuRecords, RecordedConfig};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName, unique};
use crate::core::report::size::Size;
use crate::core::storage::lvm::{LvmVolume, VolumeGroup, VolumeName};
use crate::core::storage::superblock::BitmapSlots;
use crate::core::stored::former_replica::{FormerReplica, last_move_number, was_replaced};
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

#[derive(Debug, Clone, Default)]
pub(crate) struct Survey {
    /// The first is the one on which the command was typed.
    pub hosts: Vec<HostDisks>,
    pub missing: BTreeMap<HostName, MissingHost>,
    pub run_notes: RunNotes,
}

/// What only this command knows of its jobs, by their ids.
#[derive(Debug, Clone, Default)]
pub(crate) struct RunNotes {
    /// Each with the host that was to get them.
    pub sent_lists: BTreeSet<(u32, HostName)>,
    pub briefed: BTreeSet<u32>,
    /// A verify is owed although no host may say so, because the job was not watched.
    pub presumed_verifies: BTreeSet<u32>,
}

#[derive(Debug, Clone)]
pub(crate) struct MissingHost {
    pub why: Message,
    /// It has shown no sign of life.
    pub is_silent: bool,
}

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
    /// The last [`DiskStep::Fill`] that has ended here, by the id of its job.
    #[serde(default)]
    pub last_fills: BTreeMap<u32, DiskStep>,
    /// The bytes of each growing volume that DRBD keeps off, by the id of its job.
    pub added_spaces: BTreeMap<u32, Range<u64>>,
    /// The resources that were attached here while they grew.
    #[serde(default)]
    pub owed_verifies: Vec<ResourceName>,
    /// The TCP connections of each growing disk, by the id of its job.
    #[serde(default)]
    pub connections: BTreeMap<u32, BTreeSet<String>>,
    /// Always true. Protocol 1 has it, and only 0.9.0 reads it.
    pub can_rehearse: bool,
    /// It has `xl`, so it takes lists and configs as steps.
    #[serde(default)]
    pub takes_lists: bool,
    /// It knows the orders of `create`, `edit` and `remove`.
    #[serde(default)]
    pub takes_guest_orders: bool,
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
    /// The disks whose data there is old by the cluster's notes, or all if those cannot be read.
    pub noted_as_old: Vec<ResourceName>,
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

    fn add_site(&mut self, resource: &ResourceName, site: &Site) {
        self.names.insert(resource.to_string());
        self.minors
            .extend(site.volumes.iter().map(|volume| volume.minor));
        self.ports.insert(site.address.port());
    }

    fn add_resource(&mut self, layout: &ResourceLayout) {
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

    pub(crate) fn slots_of(&self, volume: &ConfiguredVolume) -> Option<&BitmapSlots> {
        self.bitmap_slots.as_ref()?.get(&volume.disk)
    }

    /// Whether the metadata of each of its volumes is seen to have room for one more peer.
    pub(crate) fn has_spare_slots(&self, site: &Site) -> bool {
        let has_spare = |volume| self.slots_of(volume).is_some_and(|it| it.used < it.all);
        site.volumes.iter().all(has_spare)
    }

    pub(crate) fn added_space(&self, job: &DiskJob) -> Option<Range<u64>> {
        self.added_spaces.get(&job.id).cloned()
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
    pub(crate) fn option_of(&self, resource: &ResourceName, name: &str) -> Option<String> {
        let text = self.files.get(&self.any_layout(resource)?.file)?;
        text.option_of(resource, name).map(String::from)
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
        definition: &str,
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
    pub(super) fn change_to_undefine(
        &self,
        layout: &ResourceLayout,
        remark: &str,
    ) -> Result<FileChange, Note> {
        let text = self.file(&layout.file);
        self.change(&layout.file, text.with_definition(&layout.name, remark))
    }

    fn includes_resource_folder(&self) -> bool {
        let text = self.file(DRBD_CONF);
        let mut all = statements(&text.0).into_iter().flatten();
        all.any(|it| {
            it.word(0) == "include" && it.word(1).trim_start_matches("/etc/") == "drbd.d/*.res"
        })
    }
}

impl Survey {
    pub(crate) fn find(&self, host: &HostName) -> Option<&HostDisks> {
        self.hosts.iter().find(|it| it.host == *host)
    }

    /// The hosts of these sites, without those that have not answered.
    pub(crate) fn answering<'s>(
        &self,
        sites: impl IntoIterator<Item = &'s Site>,
    ) -> impl Iterator<Item = &HostDisks> {
        sites
            .into_iter()
            .filter_map(move |site| self.find(&site.host))
    }

    /// The hosts on which the job is saved, without those that have not answered.
    pub(crate) fn hosts_of(&self, job: &DiskJob) -> impl Iterator<Item = &HostDisks> {
        self.answering(job.leaving_site().into_iter().chain(&job.sites))
    }

    /// The other hosts of the job.
    pub(crate) fn absent_hosts(&self, job: &DiskJob) -> Vec<HostName> {
        let mut hosts = job.hosts();
        hosts.retain(|host| self.find(host).is_none());
        hosts
    }

    pub(crate) fn layout_on(
        &self,
        host: &HostName,
        name: &ResourceName,
    ) -> Option<&ResourceLayout> {
        self.find(host)?.own_layout(name)
    }

    /// Whether the host is seen to be without the resource in its drbd.conf.
    pub(super) fn has_left(&self, host: &HostName, name: &ResourceName) -> bool {
        self.find(host).is_some() && self.layout_on(host, name).is_none()
    }

    pub(crate) fn replica_on(&self, host: &HostName, name: &ResourceName) -> Option<&Replica> {
        self.find(host)?.replica(name)
    }

    /// Those that are seen to be up.
    pub(crate) fn replicas<'s>(
        &self,
        sites: impl IntoIterator<Item = &'s Site>,
        name: &ResourceName,
    ) -> impl Iterator<Item = &Replica> {
        self.answering(sites).filter_map(|host| host.replica(name))
    }

    /// The domU as each host has it that has told of its domUs.
    pub(crate) fn views_of(&self, domu: &DomuName) -> impl Iterator<Item = DomuHost<'_>> + Clone {
        self.hosts.iter().filter_map(|host| host.domu(domu))
    }

    /// The jobs of each host, stale ones too.
    pub(crate) fn saved_jobs(&self) -> impl Iterator<Item = &DiskJob> {
        self.hosts.iter().flat_map(|host| &host.jobs)
    }

    /// A host that is needed.
    pub(crate) fn host(&self, host: &HostName) -> Result<&HostDisks, Note> {
        self.find(host).ok_or_else(|| {
            let missing = self.missing.get(host);
            let why = missing.map_or_else(|| msg!("it was not asked"), |it| it.why.clone());
            msg!("{}: {}", host, why).into()
        })
    }

    pub(crate) fn counts_as_dead(&self, host: &HostName) -> bool {
        let is_connected =
            |it: &HostDisks| resource_connected_to(&it.replicas, &it.configured, host).is_some();
        self.missing.get(host).is_some_and(|it| it.is_silent)
            && !self.hosts.iter().any(is_connected)
            && self.hosts.iter().any(|it| it.dead_hosts.contains(host))
    }

    pub(super) fn check_answer_unless_dead(&self, sites: &[Site]) -> Result<(), Note> {
        for site in sites.iter().filter(|it| !self.counts_as_dead(&it.host)) {
            self.host(&site.host)?;
        }
        Ok(())
    }

    /// The sites that the job needs. A move needs all: a dead one would come back with the old
    /// drbd.conf, and a failover there would not ask the new host.
    pub(crate) fn needed_sites<'a>(&self, job: &'a DiskJob) -> Vec<&'a Site> {
        if job.leaving_site().is_some() && !job.is_cleanup() {
            return Vec::from_iter(&job.sites);
        }
        self.living_sites(job)
    }

    /// For a move or a rebuild, leaves out the staying hosts that count as dead, if another has a disk.
    pub(super) fn living_sites<'a>(&self, job: &'a DiskJob) -> Vec<&'a Site> {
        let is_source = |site: &Site| site.has_disks() && self.find(&site.host).is_some();
        let mut sites = Vec::from_iter(&job.sites);
        if job.replaces_a_replica() && job.staying_sites().any(is_source) {
            sites.retain(|site| job.is_new(site) || !self.counts_as_dead(&site.host));
        }
        sites
    }

    pub(crate) fn needed_staying_sites<'a>(&self, job: &'a DiskJob) -> Vec<&'a Site> {
        let mut sites = self.needed_sites(job);
        sites.retain(|site| !job.is_new(site));
        sites
    }

    pub(crate) fn does_without_a_host(&self, job: &DiskJob) -> bool {
        self.needed_sites(job).len() < job.sites.len()
    }

    /// Each disk once. Two pairs of hosts may each have a resource of the same name.
    pub(crate) fn disks(&self) -> Vec<&ResourceLayout> {
        let mut disks = BTreeMap::new();
        for host in &self.hosts {
            for layout in host.own_layouts() {
                if self.successor_of(&host.host, layout).is_none() {
                    disks
                        .entry((&layout.name, layout.hosts()))
                        .or_insert(layout);
                }
            }
        }
        disks.into_values().collect()
    }

    /// The resource as its other hosts have it now, if it has moved away from `host` without it.
    pub(crate) fn successor_of(
        &self,
        host: &HostName,
        layout: &ResourceLayout,
    ) -> Option<&ResourceLayout> {
        let own = &self.find(host)?.former_replicas;
        let peers = self.hosts.iter().filter(|other| {
            layout.has_host(&other.host)
                || was_replaced(&layout.name, host, own, &other.former_replicas)
        });
        let mut theirs = peers.filter_map(|peer| peer.own_layout(&layout.name));
        theirs.find(|other| other.is_plain && !other.has_host(host))
    }

    /// Whether `host` has another disk under this name than `keeper`. Two pairs of hosts may each have
    /// one, and a name may have been used anew while `host` was dead.
    pub(super) fn are_namesakes(
        &self,
        name: &ResourceName,
        host: &HostName,
        keeper: &HostName,
    ) -> bool {
        let layout_on = |host| self.layout_on(host, name).filter(|it| it.is_plain);
        let Some(own) = layout_on(host) else {
            return false;
        };
        let mut hosts = self.hosts.iter();
        let has_moved = hosts.any(|it| it.former_replica(name, host).is_some());
        !own.has_host(keeper)
            || (layout_on(keeper).is_some_and(|it| !it.has_host(host)) && !has_moved)
    }

    /// As a host that keeps its replica knows them.
    pub(crate) fn former_replicas(&self, job: &DiskJob) -> Vec<FormerReplica> {
        let host = self.answering(job.staying_sites()).next();
        let all = host.into_iter().flat_map(|host| &host.former_replicas);
        all.filter(|it| it.resource == job.resource)
            .cloned()
            .collect()
    }

    /// The configs on the hosts of a disk that use it.
    pub(crate) fn configs_on(&self, layout: &ResourceLayout) -> Vec<&ConfigSummary> {
        let hosts = self.answering(&layout.sites);
        let configs = hosts.flat_map(|host| &host.configs);
        configs
            .filter(|config| config.all_resources().any(|name| *name == layout.name))
            .collect()
    }

    /// A host may know a domU only from the list of its home.
    pub(crate) fn domus_on(&self, layout: &ResourceLayout) -> Vec<DomuName> {
        let mut domus = Vec::from_iter(self.configs_on(layout).iter().map(|it| it.domu.clone()));
        let hosts = self.answering(&layout.sites);
        for (domu, records) in hosts.flat_map(|host| &host.domus).flatten() {
            let mut listed = records
                .in_lists
                .iter()
                .filter(|(it, _)| layout.has_host(it));
            if listed.any(|(_, it)| !it.is_removed && it.has_any_of(&[&layout.name])) {
                domus.push(domu.clone());
            }
        }
        unique(domus)
    }

    /// Adds the domUs that the hosts of the job have on its disk. The leaving host may be the only
    /// one that knows a domU, or that still has it on this disk.
    pub(crate) fn add_present_domus(&self, job: &mut DiskJob) {
        let sites = job.staying_sites().chain(job.leaving_site());
        let layouts = sites.filter_map(|it| self.layout_on(&it.host, &job.resource));
        let present = layouts.flat_map(|it| self.domus_on(it));
        job.domus = unique(job.domus.iter().cloned().chain(present));
    }

    /// Whether a domU's config has the disk. A standby's copy of it may lag behind the home's.
    pub(crate) fn is_in_use(&self, job: &DiskJob) -> bool {
        job.domus.iter().any(|domu| {
            let mut hosts = Vec::from_iter(self.answering(&job.sites));
            hosts.retain(|host| host.configs_of(domu).next().is_some());
            prefer(&mut hosts, |host| host.kept_domus.contains(domu));
            let mut resources = hosts.iter().flat_map(|host| host.resources_of(domu));
            resources.any(|it| *it == job.resource)
        })
    }

    /// The size that guests see of a volume.
    pub(crate) fn device_size<'a>(
        &self,
        sites: impl IntoIterator<Item = &'a Site>,
        number: u32,
    ) -> Option<Size> {
        let size_on = |site: &Site| {
            let volume = site.volumes.iter().find(|volume| volume.number == number)?;
            self.find(&site.host)?
                .device_sizes
                .get(&volume.minor)
                .copied()
        };
        sites.into_iter().filter_map(size_on).max()
    }

    /// Each unfinished job once. The host that a replica leaves may have missed a change of it.
    pub(crate) fn jobs(&self) -> Vec<&DiskJob> {
        let mut jobs = BTreeMap::new();
        for host in &self.hosts {
            for job in host.jobs.iter().filter(|job| !self.is_stale(job, host)) {
                let known = jobs.entry((&job.resource, job.id)).or_insert(job);
                if job.site(&host.host).is_some() {
                    *known = job;
                }
            }
        }
        let mut jobs = Vec::from_iter(jobs.into_values());
        jobs.sort_by_key(|job| &job.domus);
        jobs
    }

    pub(crate) fn jobs_on(&self, resource: &ResourceName) -> impl Iterator<Item = &DiskJob> {
        let jobs = self.jobs().into_iter();
        jobs.filter(|job| job.resource == *resource)
    }

    /// Whether the job is left only on hosts that have missed its `disk cancel`.
    pub(crate) fn is_cancelled(&self, job: &DiskJob) -> bool {
        self.hosts
            .iter()
            .any(|it| it.cancelled_jobs.contains(&job.id))
    }

    /// Whether the disk has moved away from a host since it saved the job, which has thus ended.
    pub(crate) fn is_stale(&self, job: &DiskJob, holder: &HostDisks) -> bool {
        let earlier = last_move_number(&job.former_replicas, &job.resource);
        self.hosts.iter().any(|witness| {
            let record = witness.former_replica(&job.resource, &holder.host);
            let Some(record) = record.filter(|it| it.move_number > earlier) else {
                return false;
            };
            if witness.host == holder.host {
                return record.has_old_copy;
            }
            let layout = witness.own_layout(&job.resource);
            layout.is_some_and(|it| !it.has_host(&holder.host)) && !witness.has_job(job.id)
        })
    }

    /// Whether each host finds its volume in sysfs.
    pub(crate) fn can_zero_added_space(&self, job: &DiskJob) -> bool {
        job.sites_with_disks().all(|site| {
            self.find(&site.host)
                .is_some_and(|host| host.sector_sizes.contains_key(&site.volumes[0].disk))
        })
    }

    /// Whether the replicas have to be compared before this growing is done.
    pub(crate) fn owes_verify(&self, job: &DiskJob) -> bool {
        let mut hosts = self.answering(&job.sites);
        hosts.any(|host| host.owed_verifies.contains(&job.resource))
    }

    pub(crate) fn is_verifying(&self, job: &DiskJob) -> bool {
        let mut hosts = self.answering(&job.sites);
        hosts.any(|host| host.is_verifying(&job.resource))
    }

    /// They differ after DRBD has connected anew. `None`: a host sees none, or no host tells.
    pub(crate) fn connections(&self, job: &DiskJob) -> Option<BTreeSet<String>> {
        let hosts = self.answering(job.sites_with_disks());
        let of_hosts = Vec::from_iter(hosts.filter_map(|it| it.connections.get(&job.id)));
        if of_hosts.is_empty() || of_hosts.iter().any(|it| it.is_empty()) {
            return None;
        }
        Some(of_hosts.into_iter().flatten().cloned().collect())
    }

    /// The site of the Primary, or else the first with a disk.
    pub(crate) fn leading_site<'a>(&self, job: &'a DiskJob) -> Option<&'a Site> {
        let mut sites = Vec::from_iter(job.sites_with_disks());
        prefer(&mut sites, |site| {
            self.find(&site.host)
                .is_some_and(|it| it.is_primary(&job.resource))
        });
        sites.first().copied()
    }

    /// Whether an earlier growing of the disk may have been through a boot that no host has noted.
    pub(crate) fn has_unwatched_growing(&self, job: &DiskJob) -> bool {
        let hosts = self.answering(&job.sites);
        let mut saved = hosts.flat_map(|host| &host.jobs);
        saved.any(|it| it.name() == job.name() && !it.is_watched)
    }

    /// Whether a volume of the job exists.
    pub(crate) fn has_begun(&self, job: &DiskJob) -> bool {
        let mut volumes = self.hosts.iter().flat_map(|host| &host.volumes);
        volumes.any(|volume| volume.was_made_by(job.id))
    }

    /// What any kernel or any file has, and the minors and ports of these jobs.
    pub(crate) fn used_anywhere(&self, jobs: &[&DiskJob]) -> UsedByDrbd {
        let mut used = UsedByDrbd::default();
        for job in jobs {
            for site in &job.sites {
                used.add_site(&job.resource, site);
            }
        }
        used.names.clear();
        for host in &self.hosts {
            used.names.extend(host.in_kernel.names.clone());
            used.minors.extend(&host.in_kernel.minors);
            used.ports.extend(&host.in_kernel.ports);
            for layout in &host.conf.resources {
                used.add_resource(layout);
            }
        }
        used
    }

    pub(crate) fn check_domus_are_at_rest(&self, job: &DiskJob) -> Result<(), Note> {
        for host in self.hosts_of(job) {
            if let Some(domu) = job.domus.iter().find(|domu| host.busy_domus.contains(domu)) {
                return Err(busy_domu(domu, &host.host).into());
            }
        }
        Ok(())
    }
}

pub(crate) fn busy_domu(domu: &DomuName, host: &HostName) -> Message {
    msg!(
        "A migration or a start of {} has not ended on {}.",
        domu,
        host
    )
}

pub(super) fn volume_below(volume: &ConfiguredVolume, host: &HostName) -> Result<VolumeName, Note> {
    VolumeName::of_path(&volume.disk).ok_or_else(|| not_on_lvm(volume, host))
}

/// The logical volumes of a site. A disk that is none is left out.
pub(super) fn volume_names(site: &Site) -> Vec<VolumeName> {
    let volumes = site.volumes.iter();
    volumes
        .filter_map(|it| VolumeName::of_path(&it.disk))
        .collect()
}

pub(super) fn not_on_lvm(volume: &ConfiguredVolume, host: &HostName) -> Note {
    msg!("{} on {} is no logical volume.", volume.disk, host).into()
}
