//! The snapshots that a survey shows.
//!
//! Each host with a part of a snapshot has a record of it. [`all`] joins those records by their id,
//! and then finds for each snapshot its readable volumes, the domU that it belongs to now, and
//! whether any host knows it as deleted.
//!
//! A *copy* is one disk of a snapshot on one host. An *origin* is a volume that a copy was made of.
//! It is known by its LVM uuid, because a later disk may have the same name.

use super::survey::{HostDisks, Survey};
use crate::core::drbd::layout::ResourceLayout;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName, join, unique};
use crate::core::report::size::Size;
use crate::core::storage::lvm::{LvmVolume, VolumeName};
use crate::core::stored::guest_snapshot::{GuestSnapshot, SnapshotDisk, advice_to_end_rollback};
use crate::msg;
use serde::{Deserialize, Serialize};

/// A snapshot as the hosts that have answered show it.
pub(crate) struct FoundSnapshot<'a> {
    pub saved: &'a GuestSnapshot,
    /// The domU that the snapshot belongs to now. `saved` has the name that it had at the time.
    pub domu: &'a DomuName,
    /// It is left only on hosts that have missed its deletion.
    pub is_deleted: bool,
    /// The copies that can be read. One that has overflowed is not among them.
    pub copies: Vec<SnapshotCopy<'a>>,
}

/// One disk of a snapshot on one host.
pub(crate) struct SnapshotCopy<'a> {
    pub host: &'a HostDisks,
    pub disk: &'a SnapshotDisk,
    pub volume: &'a LvmVolume,
}

impl<'a> FoundSnapshot<'a> {
    fn of(saved: &'a GuestSnapshot, survey: &'a Survey) -> FoundSnapshot<'a> {
        let mut copies = Vec::new();
        for disk in &saved.disks {
            for host in &survey.hosts {
                let volume = saved.volume_among(&host.volumes, disk);
                if let Some(volume) = volume.filter(|it| it.is_readable) {
                    copies.push(SnapshotCopy { host, disk, volume });
                }
            }
        }
        let mut found = FoundSnapshot {
            saved,
            domu: owner(saved, survey),
            is_deleted: false,
            copies,
        };
        let mut hosts = survey.hosts.iter();
        // A rollback that has begun behind a cut link needs its snapshot to end.
        found.is_deleted = hosts.any(|host| host.cancelled_jobs.contains(&saved.id))
            && !found.is_half_written_back(survey);
        found
    }

    /// The snapshot as if the domU had always had its present name, also in the config.
    pub(crate) fn renamed(&self) -> GuestSnapshot {
        let mut snapshot = self.saved.clone();
        if snapshot.domu != *self.domu {
            snapshot.domu = self.domu.clone();
            snapshot.config = snapshot.config.with_name(self.domu);
        }
        snapshot
    }

    pub(crate) fn command_to_delete(&self) -> OwnCommand<'_> {
        OwnCommand::DeleteSnapshot(self.domu, &self.saved.label.0)
    }

    /// Advises the deletion, for a snapshot that is in the way.
    pub(crate) fn advice_to_delete(&self) -> Advice {
        let delete = self.command_to_delete();
        delete.as_fix_if(msg!("it is no longer needed"))
    }

    /// Whether it was completed, and not deleted since. Taking the domU's next snapshot clears away
    /// those that are not valid.
    pub(crate) fn is_valid(&self) -> bool {
        self.saved.is_complete && !self.is_deleted
    }

    /// Whether a host that does not answer may have a copy, because fewer origins are seen than the
    /// snapshot has. They are counted rather than looked up, because hosts that were installed from
    /// one image have the same uuids.
    pub(crate) fn may_have_unseen_copy(&self, survey: &Survey) -> bool {
        let origins = &self.saved.origins;
        let volumes = survey.hosts.iter().flat_map(|host| &host.volumes);
        let uuids = volumes.filter_map(|it| it.uuid.as_ref());
        uuids.filter(|uuid| origins.contains(uuid)).count() < origins.len()
    }

    pub(crate) fn copies_of(&self, disk: &SnapshotDisk) -> impl Iterator<Item = &SnapshotCopy<'a>> {
        self.copies.iter().filter(move |copy| copy.disk == disk)
    }

    pub(crate) fn copies_on(&self, host: &HostName) -> impl Iterator<Item = &SnapshotCopy<'a>> {
        self.copies.iter().filter(|copy| copy.host.host == *host)
    }

    /// Whether it is valid, and each of its disks has a readable copy.
    pub(crate) fn is_usable(&self) -> bool {
        let has_copy = |disk| self.copies_of(disk).next().is_some();
        self.is_valid() && self.saved.disks.iter().all(has_copy)
    }

    /// Whether a rollback would write to this disk, and not just to one of the same name.
    pub(crate) fn needs_disk(&self, disk: &ResourceLayout) -> bool {
        let mut copies = self.copies.iter().filter(|it| disk.has_host(&it.host.host));
        !self.is_deleted && copies.any(|copy| has_origin(copy.host, self.saved, &disk.name))
    }

    pub(crate) fn unfinished_rollback(&self) -> Note {
        let domu = self.domu;
        let label = &self.saved.label;
        let what = msg!("The rollback of {} to {} has not ended.", domu, label);
        if self.is_usable() {
            return Note::new(what, [advice_to_end_rollback(domu)]);
        }
        let ways =
            msg!("That snapshot is lost. Name another one, restore a backup, or remove the domU.");
        Note::new(
            what,
            [Advice::Do(ways), OwnCommand::ListSnapshots(domu).as_see()],
        )
    }

    /// Whether a rollback to it has begun and not ended.
    pub(crate) fn is_half_written_back(&self, survey: &Survey) -> bool {
        let mut marks = survey.hosts.iter().flat_map(|host| &host.half_written);
        marks.any(|(_, id)| *id == self.saved.id)
    }
}

/// The domU that a snapshot belongs to now, so that it follows a renamed domU. It keeps its saved
/// name while a config of that name has its first disk. After that, it belongs to the domU that has
/// that disk as its first, writable one.
fn owner<'a>(saved: &'a GuestSnapshot, survey: &'a Survey) -> &'a DomuName {
    let Some(first) = saved.disks.first().map(|it| &it.resource) else {
        return &saved.domu;
    };
    let mut configs = Vec::new();
    for host in &survey.hosts {
        if has_origin(host, saved, first) {
            configs.extend(&host.configs);
        }
    }
    configs.retain(|it| it.resources.contains(first));
    if configs.iter().any(|it| it.domu == saved.domu) {
        return &saved.domu;
    }
    configs.retain(|it| it.resources[0] == *first && !it.read_only.contains(first));
    configs.first().map_or(&saved.domu, |it| &it.domu)
}

/// Whether the host's replica is one that the snapshot was made of, and no later disk of that name.
pub(crate) fn has_origin(host: &HostDisks, saved: &GuestSnapshot, name: &ResourceName) -> bool {
    let mut volumes = host.config_of(name).into_iter().flat_map(|it| &it.volumes);
    volumes.any(|volume| {
        let below = host.volume_at(&volume.disk).and_then(|it| it.uuid.as_ref());
        below.is_some_and(|uuid| saved.origins.contains(uuid))
    })
}

/// The snapshots of all domUs, the oldest first. One host that calls a snapshot complete is enough,
/// because no host is told so before all have made their volumes.
pub(crate) fn all(survey: &Survey) -> Vec<FoundSnapshot<'_>> {
    let mut saved: Vec<&GuestSnapshot> = Vec::new();
    for snapshot in survey.hosts.iter().flat_map(|host| &host.snapshots) {
        match saved.iter_mut().find(|it| it.id == snapshot.id) {
            Some(known) if snapshot.is_complete => *known = snapshot,
            Some(_) => {}
            None => saved.push(snapshot),
        }
    }
    saved.sort_by_key(|it| it.time);
    let found = saved.into_iter().map(|it| FoundSnapshot::of(it, survey));
    found.collect()
}

pub(crate) fn of_domu<'a>(survey: &'a Survey, domu: &DomuName) -> Vec<FoundSnapshot<'a>> {
    let mut found = all(survey);
    found.retain(|it| it.domu == domu);
    found
}

/// The snapshots that were taken under this name, of a domU that has been renamed since. The advice
/// of `status` has the old name, so a verb that is given it refuses, and tells the new one.
pub(crate) fn of_namesake<'a>(survey: &'a Survey, domu: &DomuName) -> Vec<FoundSnapshot<'a>> {
    let mut found = all(survey);
    found.retain(|it| it.saved.domu == *domu && it.domu != domu);
    found
}

/// What becomes of the snapshots of a disk whose volume on this host is given up.
pub(crate) fn effect_of_leaving(
    survey: &Survey,
    resource: &ResourceName,
    host: &HostName,
) -> Vec<Message> {
    let mut lines = Vec::new();
    for found in with_resource(survey, resource) {
        let copies = found.copies.iter();
        let of_disk = copies.filter(|it| it.disk.resource == *resource);
        let mut others = unique(of_disk.map(|it| &it.host.host));
        others.retain(|it| *it != host);
        let label = &found.saved.label;
        let domu = found.domu;
        lines.push(if others.is_empty() {
            msg!(
                "No other replica has the snapshot {} of {}. It is lost with the old volume.",
                label,
                domu
            )
        } else {
            msg!(
                "The snapshot {} of {} stays on {}. A new replica does not get it.",
                label,
                domu,
                join(others, ", ")
            )
        });
    }
    lines
}

pub(crate) fn with_resource<'a>(
    survey: &'a Survey,
    resource: &ResourceName,
) -> Vec<FoundSnapshot<'a>> {
    let mut found = all(survey);
    found.retain(|it| it.saved.has_resource(resource));
    found
}

/// An LVM snapshot that a host is to create.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct NewVolume {
    pub name: VolumeName,
    pub origin: VolumeName,
    /// The room for later changes to the origin. `None` in a thin pool, which provides it.
    pub room: Option<Size>,
}

/// A disk that a rollback copies from the snapshot volume `source` to the DRBD device `minor`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct DiskToWrite {
    pub disk: SnapshotDisk,
    pub source: VolumeName,
    pub minor: u32,
    /// The hosts of the disk that count as dead. All others are connected.
    pub dead_hosts: Vec<HostName>,
}
