//! What to say of the volumes that jobs have left: which may be removed, and which may be the last
//! whole copy of a disk.

use super::permit::{DiskCopy, may_give_up};
use crate::admin::engine::decide::survey::{HostDisks, Survey, volume_names};
use crate::core::drbd::layout::{ResourceLayout, Site};
use crate::core::report::command::OwnCommand;
use crate::core::report::names::{HostName, ResourceName};
use crate::core::report::size::Size;
use crate::core::storage::lvm::{LvmVolume, VolumeName};
use serde::Serialize;

#[derive(Debug, Serialize)]
pub(crate) struct LeftVolume {
    pub host: HostName,
    pub volume: String,
    pub bytes: Option<Size>,
    /// The command that removes it, or that first takes it out of DRBD.
    pub command: String,
    /// It was given up with `--accept-old-data`.
    pub may_be_newer: bool,
    #[serde(skip)]
    pub job_id: Option<u32>,
}

#[derive(Debug, Serialize)]
pub(crate) struct ReserveVolume {
    pub host: HostName,
    pub volume: String,
}

#[derive(Debug, Default, Serialize)]
pub(crate) struct LeftVolumes {
    pub left_behind: Vec<LeftVolume>,
    /// Whole copies from before a move, while no second copy is seen to have taken their place.
    pub in_reserve: Vec<ReserveVolume>,
}

/// A disk that a volume may have been a replica of.
struct Origin<'a> {
    resource: &'a ResourceName,
    hosts: Vec<&'a HostName>,
}

impl LeftVolumes {
    pub(crate) fn of(survey: &Survey) -> LeftVolumes {
        let mut left = LeftVolumes::default();
        let mut hosts = Vec::from_iter(&survey.hosts);
        hosts.sort_by_key(|it| &it.host);
        for host in hosts {
            for volume in &host.volumes {
                if !host.is_below_drbd(&volume.name) {
                    left.add_volume(host, volume, survey);
                }
            }
            for layout in host.own_layouts() {
                left.add_old_copy(host, layout, survey);
            }
        }
        left
    }

    fn add_volume(&mut self, host: &HostDisks, volume: &LvmVolume, survey: &Survey) {
        let (jobs, id) = (survey.jobs(), volume.abandoning_job());
        let original = volume.name.before_it_was_left();
        let was_here =
            |site: &Site| site.host == host.host && volume_names(site).contains(&original);
        let is_moving = jobs.iter().any(|job| {
            job.leaving_site().is_some_and(was_here)
                || (job.new_sites().any(was_here)
                    && job.follows.is_some()
                    && !volume.was_made_by(job.id))
        });
        // A job is cancelled only before a replica is copied to its volume.
        let is_unused =
            id.is_some_and(|id| volume.was_made_by(id) && host.cancelled_jobs.contains(&id));
        let has_data = !is_unused
            && !volume.is_incomplete()
            && !host.inconsistent_volumes.contains(&volume.name);
        let is_of_job = jobs.iter().any(|job| Some(job.id) == id);
        if is_moving && has_data && (id.is_none() || is_of_job) {
            return self.add_reserve(host, volume.name.path());
        } else if id.is_none() || is_of_job {
            return;
        }

        let origins = origins_of(&original, host, survey);
        // A move that has lost its source is cancelled, and leaves no disk until one is added anew.
        let is_of_cancelled = id.is_some_and(|id| host.cancelled_jobs.contains(&id));
        let has_left = host.former_replicas.iter().any(|it| it.host == host.host);
        let is_last_copy = is_of_cancelled && has_left && origins.is_empty();
        let was_source = is_of_cancelled
            && !has_left
            && origins.iter().all(|it| !it.hosts.contains(&&host.host));
        if has_data && (is_last_copy || origins.iter().any(|it| !it.can_do_without(host, survey))) {
            return self.add_reserve(host, volume.name.path());
        }
        self.left_behind.push(LeftVolume {
            host: host.host.clone(),
            volume: volume.name.path(),
            bytes: Some(volume.size),
            command: format!("lvremove {}", volume.name),
            may_be_newer: has_data
                && (was_source || origins.iter().any(|it| it.may_be_older(host, survey))),
            job_id: id,
        });
    }

    /// The replica that a host still has, although it has moved while that host was dead.
    fn add_old_copy(&mut self, host: &HostDisks, layout: &ResourceLayout, survey: &Survey) {
        let successor = survey.successor_of(&host.host, layout);
        let volume = layout.site(&host.host).and_then(|it| it.volumes.first());
        let (Some(successor), Some(volume)) = (successor, volume) else {
            return;
        };
        let origin = Origin::of(successor);
        if !origin.can_do_without(host, survey) {
            return self.add_reserve(host, volume.disk.clone());
        }
        let mut sites = origin.hosts.iter().copied();
        let cleanup = OwnCommand::MoveDisk {
            name: layout.name.as_str(),
            from: &host.host,
            to: sites.find(|it| !layout.has_host(it)),
        };
        self.left_behind.push(LeftVolume {
            host: host.host.clone(),
            volume: volume.disk.clone(),
            bytes: host.device_sizes.get(&volume.minor).copied(),
            command: cleanup.to_string(),
            may_be_newer: origin.may_be_older(host, survey),
            job_id: None,
        });
    }

    fn add_reserve(&mut self, host: &HostDisks, volume: String) {
        let host = host.host.clone();
        self.in_reserve.push(ReserveVolume { host, volume });
    }
}

/// A replica keeps the name of its volume when it moves. If no such disk is seen, it may be on
/// hosts that do not answer.
fn origins_of<'a>(name: &VolumeName, host: &'a HostDisks, survey: &'a Survey) -> Vec<Origin<'a>> {
    let has_volume = |site: &Site| volume_names(site).iter().any(|it| it.name == name.name);
    let mut disks = survey.disks();
    disks.retain(|disk| disk.sites.iter().any(has_volume));
    if !disks.is_empty() {
        return disks.into_iter().map(Origin::of).collect();
    }
    let mut origins = Vec::new();
    for record in &host.former_replicas {
        let is_unseen = record.now_on.iter().any(|it| survey.find(it).is_none())
            && survey.disks().iter().all(|it| it.name != record.resource);
        if is_unseen {
            origins.push(Origin {
                resource: &record.resource,
                hosts: record.now_on.iter().collect(),
            });
        }
    }
    origins
}

impl<'a> Origin<'a> {
    fn of(disk: &'a ResourceLayout) -> Origin<'a> {
        Origin {
            resource: &disk.name,
            hosts: disk.sites_with_disks().map(|site| &site.host).collect(),
        }
    }

    /// A move that has replaced the one which left the volume may still need it.
    fn can_do_without(&self, host: &HostDisks, survey: &Survey) -> bool {
        let copy = DiskCopy {
            resource: self.resource,
            host: &host.host,
            keepers: self.hosts.clone(),
            domus: &[],
            is_written_off: true,
            is_given_up: true,
        };
        let mut jobs = survey.jobs_on(self.resource);
        may_give_up(&copy, survey).is_ok() && !jobs.any(|job| job.new_sites().count() > 0)
    }

    fn may_be_older(&self, host: &HostDisks, survey: &Survey) -> bool {
        let keepers = self.hosts.iter().filter_map(|it| survey.find(it));
        let mut records = keepers.filter_map(|it| it.former_replica(self.resource, &host.host));
        records.any(|it| it.may_be_newer)
    }
}
