//! What `xen-migrate disk` lists. It is also the output of `--json`.

use super::left_volumes::LeftVolumes;
use super::new_replica::resync_of;
use crate::admin::engine::decide::job::{DiskJob, NextStep};
use crate::admin::engine::decide::resync_pace::Pace;
use crate::admin::engine::decide::survey::Survey;
use crate::core::drbd::Disk;
use crate::core::drbd::layout::{ResourceLayout, Site};
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName, unique};
use crate::core::report::size::Size;
use serde::Serialize;
use std::collections::BTreeMap;

#[derive(Debug, Default, Serialize)]
pub(crate) struct DiskListing {
    version: u32,
    pub disks: Vec<ListedDisk>,
    pub volume_groups: Vec<ListedGroup>,
    #[serde(flatten)]
    pub left: LeftVolumes,
    /// The commands that have not ended.
    pub unfinished: Vec<String>,
    /// The hosts of these disks that have not answered, and why.
    pub unreachable: BTreeMap<HostName, Message>,
}

#[derive(Debug, Serialize)]
pub(crate) struct ListedDisk {
    pub name: ResourceName,
    pub domus: Vec<DomuName>,
    /// Of all its volumes.
    pub bytes: Option<Size>,
    pub replicas: Vec<ListedReplica>,
    pub resync_percent: Option<u8>,
    #[serde(skip)]
    pub resync_kib_left: Option<u64>,
    /// It takes a second look to know this.
    pub resync_pace: Option<Pace>,
}

#[derive(Debug, Serialize)]
pub(crate) struct ListedReplica {
    pub host: HostName,
    pub volumes: Vec<String>,
    /// `None`: it is down, or its host has not answered.
    pub disk: Option<Disk>,
    pub connected: bool,
}

#[derive(Debug, Serialize)]
pub(crate) struct ListedGroup {
    pub host: HostName,
    pub name: String,
    pub free_bytes: Size,
}

impl DiskListing {
    pub(crate) fn of(survey: &Survey) -> DiskListing {
        let jobs = survey.jobs().into_iter();
        let mut listing = DiskListing {
            version: 1,
            left: LeftVolumes::of(survey),
            unfinished: unique(jobs.map(|job| command_that_ends(job, survey))),
            ..DiskListing::default()
        };
        for layout in survey.disks() {
            listing.disks.push(listed_disk(layout, survey));
            for site in layout.sites_with_disks() {
                if let Some(missing) = survey.missing.get(&site.host) {
                    listing
                        .unreachable
                        .insert(site.host.clone(), missing.why.clone());
                }
            }
        }
        let mut hosts = Vec::from_iter(&survey.hosts);
        hosts.sort_by_key(|it| &it.host);
        for host in hosts {
            for group in &host.groups {
                listing.volume_groups.push(ListedGroup {
                    host: host.host.clone(),
                    name: group.name.clone(),
                    free_bytes: group.free,
                });
            }
        }
        listing
    }
}

fn listed_disk(layout: &ResourceLayout, survey: &Survey) -> ListedDisk {
    let size_of = |site: &Site| {
        let sizes = site
            .volumes
            .iter()
            .map(|it| survey.device_size(&layout.sites, it.number));
        sizes.map(|size| Some(size?.0)).sum::<Option<u64>>()
    };
    let mut listed = ListedDisk {
        name: layout.name.clone(),
        domus: survey.domus_on(layout),
        bytes: layout.sites.first().and_then(size_of).map(Size),
        replicas: Vec::new(),
        resync_percent: None,
        resync_kib_left: None,
        resync_pace: None,
    };
    for site in layout.sites_with_disks() {
        let replica = survey.replica_on(&site.host, &layout.name);
        if let Some(NextStep::Resync { percent, kib_left }) = replica.and_then(resync_of) {
            listed.resync_kib_left = Some(kib_left);
            listed.resync_percent = Some(percent);
        }
        let states = replica
            .into_iter()
            .flat_map(|it| &it.volumes)
            .map(|it| &it.disk);
        listed.replicas.push(ListedReplica {
            host: site.host.clone(),
            volumes: site.volumes.iter().map(|it| it.disk.clone()).collect(),
            disk: states.min_by_key(|disk| **disk == Disk::UpToDate).cloned(),
            connected: replica.is_some_and(|it| it.is_connected()),
        });
    }
    listed
}

fn command_that_ends(job: &DiskJob, survey: &Survey) -> String {
    if survey.is_cancelled(job) {
        return OwnCommand::CancelDiskJob(&job.resource).to_string();
    }
    job.command.clone()
}
