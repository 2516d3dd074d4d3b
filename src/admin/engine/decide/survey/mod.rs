//! What the hosts show of their disks.

pub(crate) mod host_disks;

pub(crate) use host_disks::{DRBD_CONF, DataOfDisks, HostDisks, RESOURCE_FOLDER, UsedByDrbd};

use crate::admin::engine::decide::job::DiskJob;
use crate::core::drbd::layout::{ResourceLayout, Site};
use crate::core::drbd::links::resource_connected_to;
use crate::core::drbd::{ConfiguredVolume, Replica};
use crate::core::inventory::ConfigSummary;
use crate::core::lifecycle::events::replica_move::DomuHost;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName, unique};
use crate::core::report::size::Size;
use crate::core::storage::lvm::VolumeName;
use crate::core::stored::former_replica::{FormerReplica, last_move_number, was_replaced};
use crate::msg;
use std::collections::{BTreeMap, BTreeSet};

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
}

#[derive(Debug, Clone)]
pub(crate) struct MissingHost {
    pub why: Message,
    /// It has shown no sign of life.
    pub is_silent: bool,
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
    pub(crate) fn has_left(&self, host: &HostName, name: &ResourceName) -> bool {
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

    /// Whether neither ssh nor DRBD has had a sign of life from it.
    fn may_be_dead(&self, host: &HostName) -> bool {
        let is_connected =
            |it: &HostDisks| resource_connected_to(&it.replicas, &it.configured, host).is_some();
        self.missing.get(host).is_some_and(|it| it.is_silent)
            && !self.hosts.iter().any(is_connected)
    }

    pub(crate) fn counts_as_dead(&self, host: &HostName) -> bool {
        self.may_be_dead(host) && self.hosts.iter().any(|it| it.dead_hosts.contains(host))
    }

    /// The failover that makes a host count as dead. The host of this command may know nothing of it.
    pub(crate) fn advice_if_dead(&self, host: &HostName) -> Advice {
        let failover = Advice::failover_all_if_dead(host);
        let is_its_peer = |other: &&HostDisks| other.own_layouts().any(|it| it.has_host(host));
        match self.hosts.iter().find(is_its_peer) {
            Some(peer) => failover.on(&peer.host).as_seen_from(&self.hosts[0].host),
            None => failover,
        }
    }

    pub(crate) fn check_answers_or_is_dead(&self, host: &HostName) -> Result<(), Note> {
        match self.host(host) {
            Err(why) if !self.counts_as_dead(host) => {
                let failover = self.may_be_dead(host).then(|| self.advice_if_dead(host));
                Err(Note::new(why.what, failover))
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn check_answer_unless_dead(&self, sites: &[Site]) -> Result<(), Note> {
        for site in sites {
            self.check_answers_or_is_dead(&site.host)?;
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
    pub(crate) fn living_sites<'a>(&self, job: &'a DiskJob) -> Vec<&'a Site> {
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

    /// Whether an earlier growing of the disk may have been through a boot that no host has recorded.
    pub(crate) fn has_unwatched_growing(&self, job: &DiskJob) -> bool {
        let hosts = self.answering(&job.sites);
        let mut saved = hosts.flat_map(|host| &host.jobs);
        saved.any(|it| it.name() == job.name() && !it.is_watched)
    }

    /// Whether a volume of the job exists. A placeholder does not count, since it goes with its job.
    pub(crate) fn has_begun(&self, job: &DiskJob) -> bool {
        let mut volumes = self.hosts.iter().flat_map(|host| &host.volumes);
        volumes.any(|volume| volume.was_made_by(job.id) && !volume.is_placeholder())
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

pub(crate) fn volume_below(volume: &ConfiguredVolume, host: &HostName) -> Result<VolumeName, Note> {
    VolumeName::of_path(&volume.disk).ok_or_else(|| not_on_lvm(volume, host))
}

/// The logical volumes of a site. A disk that is none is left out.
pub(crate) fn volume_names(site: &Site) -> Vec<VolumeName> {
    let volumes = site.volumes.iter();
    volumes
        .filter_map(|it| VolumeName::of_path(&it.disk))
        .collect()
}

pub(crate) fn not_on_lvm(volume: &ConfiguredVolume, host: &HostName) -> Note {
    msg!("{} on {} is no logical volume.", volume.disk, host).into()
}

/// Keeps the preferred candidates, if there are any.
pub(crate) fn prefer<T>(candidates: &mut Vec<T>, is_preferred: impl Fn(&T) -> bool) {
    if candidates.iter().any(&is_preferred) {
        candidates.retain(is_preferred);
    }
}
