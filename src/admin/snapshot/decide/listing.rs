//! Describes the snapshots that a survey shows: the state of each, its disks, and the copies of
//! each disk on the hosts. These types are also the output of `snapshot --json`, which is
//! documented, so their keys must stay.

use crate::admin::engine::decide::snapshots::FoundSnapshot;
use crate::admin::engine::decide::survey::Survey;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::stored::guest_snapshot::{Label, SnapshotDisk};
use serde::Serialize;
use std::collections::BTreeMap;

#[derive(Serialize)]
pub(crate) struct SnapshotListing<'a> {
    version: u32,
    /// The host on which the command was typed.
    pub host: &'a HostName,
    pub snapshots: Vec<ListedSnapshot<'a>>,
    pub unreachable: BTreeMap<&'a HostName, &'a Message>,
}

#[derive(Serialize)]
pub(crate) struct ListedSnapshot<'a> {
    pub domu: &'a DomuName,
    pub label: &'a Label,
    pub time: String,
    pub state: SnapshotState,
    /// The path of the config, on each host with a copy.
    config: String,
    pub disks: Vec<DiskWithCopies<'a>>,
}

#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum SnapshotState {
    Ok,
    /// It was interrupted while it was taken.
    Incomplete,
    /// It is left only on hosts that have missed its deletion.
    Deleted,
    /// One of its disks has no readable copy on the hosts that answer.
    Lost,
    /// A rollback to it has begun and not ended.
    RollingBack,
}

#[derive(Serialize)]
pub(crate) struct DiskWithCopies<'a> {
    resource: &'a ResourceName,
    volume: u32,
    bytes: u64,
    pub copies: Vec<ListedCopy<'a>>,
}

#[derive(Serialize)]
pub(crate) struct ListedCopy<'a> {
    pub host: &'a HostName,
    device: String,
    /// How full its own volume or its thin pool is. `None` if it cannot overflow.
    pub used_percent: Option<u8>,
}

impl<'a> SnapshotListing<'a> {
    pub(crate) fn of(found: &[FoundSnapshot<'a>], survey: &'a Survey) -> SnapshotListing<'a> {
        let mut snapshots = Vec::new();
        for snapshot in found {
            let saved = snapshot.saved;
            let state = if snapshot.is_deleted {
                SnapshotState::Deleted
            } else if !saved.is_complete {
                SnapshotState::Incomplete
            } else if !snapshot.is_usable() {
                SnapshotState::Lost
            } else if snapshot.is_half_written_back(survey) {
                SnapshotState::RollingBack
            } else {
                SnapshotState::Ok
            };
            let disks = saved.disks.iter().map(|it| listed_disk(snapshot, it));
            snapshots.push(ListedSnapshot {
                domu: snapshot.domu,
                label: &saved.label,
                time: saved.time.to_string(),
                state,
                config: saved.config_path(),
                disks: disks.collect(),
            });
        }
        snapshots.sort_by_key(|it| it.domu);
        SnapshotListing {
            version: 1,
            host: &survey.hosts[0].host,
            snapshots,
            unreachable: survey
                .missing
                .iter()
                .map(|(host, it)| (host, &it.why))
                .collect(),
        }
    }
}

fn listed_disk<'a>(snapshot: &FoundSnapshot<'a>, disk: &'a SnapshotDisk) -> DiskWithCopies<'a> {
    let mut copies = Vec::new();
    for copy in snapshot.copies_of(disk) {
        let space = copy.volume.snapshot_space(&copy.host.volumes);
        copies.push(ListedCopy {
            host: &copy.host.host,
            device: copy.volume.name.path(),
            used_percent: space.map(|it| it.percent),
        });
    }
    copies.sort_by_key(|it| it.host);
    DiskWithCopies {
        resource: &disk.resource,
        volume: disk.volume,
        bytes: disk.size.0,
        copies,
    }
}
