//! What is to become of one disk, and the steps that a host can be asked to do for that.

use super::file_change::FileChange;
use crate::core::config::plain_text::FileText;
use crate::core::drbd::layout::{ResourceLayout, Site};
use crate::core::lifecycle::events::replica_move::MoveWrite;
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::report::size::Size;
pub(crate) use crate::core::storage::image_format::ImageFormat;
use crate::core::storage::lvm::VolumeName;
use crate::core::stored::former_replica::FormerReplica;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DiskJob {
    /// A random number, which marks the volumes of the job.
    pub id: u32,
    /// Each run draws another number, so that the hosts refuse the steps of an earlier one.
    pub run: u32,
    /// The command that finishes it.
    pub command: String,
    pub resource: ResourceName,
    /// The hosts of the resource, as they are to be in the end.
    pub sites: Vec<Site>,
    pub domus: Vec<DomuName>,
    /// From the moves before this job.
    pub former_replicas: Vec<FormerReplica>,
    pub work: DiskWork,
    /// The hosts record by themselves whether a growing needs a verify. A job that 0.6.0 has
    /// saved lacks this key.
    #[serde(default)]
    pub is_watched: bool,
    /// What `--size +…` has asked for. `command` has the whole size, so it can be repeated safely.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grows_by: Option<Size>,
    /// For a rebuild that `disk cancel` has saved: the id of the cancelled move.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub follows: Option<u32>,
    /// The metadata that it creates has room for one more peer, which a later move needs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_spare_slot: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum DiskWork {
    Add(AddedDisk),
    Grow(Size),
    Move(Relocation),
    Rebuild(HostName),
    /// `remove` takes the disk of this domU away. It plans its steps anew each time. The job tells
    /// `status` that the disk is not to be repaired, and a second run which hosts have had it.
    Remove(DomuName),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AddedDisk {
    pub size: Size,
    /// It is on the first host.
    pub image: Option<DiskImage>,
    /// It is used unless `common` has a `shared-secret`.
    #[serde(default)]
    pub secret: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub guest: Option<Box<GuestDisk>>,
}

/// What `create` and `disk add --for` do with a disk of zeros. The job ends only when the domU has
/// the disk, so the same command can finish all of it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct GuestDisk {
    pub domu: DomuName,
    /// The home comes first.
    pub hosts: Vec<HostName>,
    /// It is on the job's first host, and is written through DRBD, so the empty space needs no
    /// resync. The hosts save the job without it before the domU gets the disk.
    pub image: Option<DiskImage>,
    /// For `create`.
    pub config: Option<FileText>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DiskImage {
    pub path: String,
    pub size: Size,
    /// The time of a file's last change, or the uuid and the writes of a volume. A job of 0.6.0 has none.
    #[serde(default)]
    pub version: Option<String>,
    #[serde(default, skip_serializing_if = "ImageFormat::is_raw")]
    pub format: ImageFormat,
    /// The size of the sectors that its data was laid out for, in bytes. `None`: it is not checked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sector_size: Option<u32>,
}

impl DiskImage {
    pub(crate) fn is_same_as(&self, other: &DiskImage) -> bool {
        let versions = self.version.as_ref().zip(other.version.as_ref());
        self.path == other.path
            && self.size == other.size
            && self.format == other.format
            && versions.is_none_or(|(own, theirs)| own == theirs)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Relocation {
    pub from: Site,
    /// It is the old host if none takes its place.
    pub to: HostName,
    /// The replica has moved while its old host was dead, and only that host is left to clean up.
    pub is_cleanup: bool,
    /// The leaving copy may be the newest, and the operator gives it up all the same.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub accepts_old_data: bool,
    /// The old replica stays until the new one is filled, see `disk/decide/overlap.rs`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub fills_first: bool,
}

impl Relocation {
    pub(crate) fn new(from: Site, to: &HostName) -> Relocation {
        Relocation {
            from,
            to: to.clone(),
            is_cleanup: false,
            accepts_old_data: false,
            fills_first: false,
        }
    }

    /// Whether one of three replicas is given up.
    pub(crate) fn is_reduction(&self) -> bool {
        self.to == self.from.host
    }

    /// The host that gets a replica.
    pub(crate) fn new_host(&self) -> Option<&HostName> {
        (!self.is_cleanup && !self.is_reduction()).then_some(&self.to)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum NextStep {
    /// In this order.
    Do(Vec<DiskTask>),
    /// The same once in each run, because a host does not show lists before it has their disks.
    Brief(Vec<DiskTask>),
    /// DRBD is resynchronising.
    Resync {
        kib_left: u64,
        percent: u8,
    },
    /// The staying hosts send their lists of domUs, so that this standby gets the configs.
    SendLists(HostName),
    /// Compare the replicas, or wait for the comparison that runs.
    Verify,
    Done,
}

pub(crate) type DiskTask = (HostName, DiskStep);

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum DiskStep {
    /// Create the volume under its temporary name. The next two steps also act on that name.
    CreateVolume(VolumeName, Size),
    /// Copy these bytes of the image to the same place, or write zeros there. For a [`GuestDisk`]
    /// the image goes to the DRBD device.
    Fill(Fill),
    /// Create the metadata, and give the volume its name.
    CompleteVolume {
        volume: VolumeName,
        minor: u32,
    },
    LeaveBehind(VolumeName),
    /// Only `remove --delete-volumes` has this.
    DeleteVolume(VolumeName),
    WriteConf(FileChange),
    /// Write the drbd.conf that has both the old and the new replica of a move.
    Join(FileChange),
    /// Take that back: drop the new host from the kernel, the metadata and drbd.conf.
    DropHost(HostName, FileChange),
    WriteTable(FileChange),
    WriteRecord(DomuName, MoveWrite),
    /// Take the resource out of drbd.conf, unless that is done, and out of the kernel.
    Leave(Option<FileChange>),
    /// Stop waiting for a host that has left.
    DropPeer(HostName),
    Adjust,
    /// All disks are new, and hold only zeros.
    DeclareEqual,
    /// All disks are new, and this one has the image.
    DeclareSource,
    /// Record where the metadata is, so that it is found after a crash on a larger volume.
    #[serde(rename = "note-metadata")]
    RecordMetadata,
    /// Create a placeholder for the extents that the volume needs to have this size. It has the
    /// volume's temporary name, so [`DiskStep::Fill`] zeroes it.
    CreatePlaceholder(VolumeName, Size),
    /// Extend the volume to this size, onto the extents of its placeholder. A thin one has none.
    ExtendOntoZeros(VolumeName, Size),
    /// Write zeros to bytes of a replica's volume that lie between its device and its metadata.
    ZeroUnused(Fill),
    /// Move the metadata to the end of a volume that was extended before a crash.
    FindMetadata,
    /// Have DRBD move the metadata to the end of all volumes, and keep off the added space.
    HoldSize,
    /// Take the added space, which holds only zeros on all hosts.
    ResizeZeroed,
    Verify,
    /// The replicas have been compared, so that is no longer owed.
    #[serde(rename = "note-verified")]
    RecordVerified,
    /// Keep the resync from crawling, until the job ends.
    RaiseResyncRate,
    /// End a promotion that an interrupted step has left.
    Demote,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Fill {
    pub volume: VolumeName,
    pub image: Option<String>,
    pub offset: u64,
    pub length: u64,
}

impl DiskStep {
    /// The bytes that it writes.
    pub(crate) fn fill(&self) -> Option<&Fill> {
        match self {
            DiskStep::Fill(fill) | DiskStep::ZeroUnused(fill) => Some(fill),
            _ => None,
        }
    }
}

impl DiskWork {
    pub(crate) fn verb(&self) -> &'static str {
        match self {
            DiskWork::Add(_) => "add",
            DiskWork::Grow(_) => "grow",
            DiskWork::Move(_) => "move",
            DiskWork::Rebuild(_) => "rebuild",
            DiskWork::Remove(_) => "remove",
        }
    }
}

impl Fill {
    /// The first byte after it.
    pub(crate) fn end(&self) -> u64 {
        self.offset + self.length
    }

    /// Whether both write the same to the same volume, at whatever place.
    pub(crate) fn is_like(&self, other: &Fill) -> bool {
        self.volume == other.volume && self.image == other.image
    }
}

impl DiskJob {
    /// A job without sites, for the steps of a command that saves none, or to make another from.
    pub(crate) fn unsaved(resource: &ResourceName, id: u32, command: String) -> DiskJob {
        let nothing = AddedDisk {
            size: Size(0),
            image: None,
            secret: None,
            guest: None,
        };
        DiskJob {
            id,
            run: id,
            command,
            resource: resource.clone(),
            sites: Vec::new(),
            domus: Vec::new(),
            former_replicas: Vec::new(),
            work: DiskWork::Add(nothing),
            is_watched: true,
            grows_by: None,
            follows: None,
            has_spare_slot: false,
        }
    }

    pub(crate) fn added_disk(&self) -> Option<&AddedDisk> {
        match &self.work {
            DiskWork::Add(disk) => Some(disk),
            _ => None,
        }
    }

    pub(crate) fn guest_disk(&self) -> Option<&GuestDisk> {
        self.added_disk()?.guest.as_deref()
    }

    pub(crate) fn set_guest_image(&mut self, image: Option<DiskImage>) {
        if let DiskWork::Add(AddedDisk {
            guest: Some(guest), ..
        }) = &mut self.work
        {
            guest.image = image;
        }
    }

    /// The image that it copies, below DRBD or through it.
    pub(crate) fn image(&self) -> Option<&DiskImage> {
        match self.guest_disk() {
            Some(guest) => guest.image.as_ref(),
            None => self.added_disk()?.image.as_ref(),
        }
    }

    /// Whether no other work may begin on its disk. DRBD calls a disk UpToDate that has half of its
    /// image, and a `remove` would take any later disk of that name.
    pub(crate) fn is_exclusive(&self) -> bool {
        matches!(self.work, DiskWork::Remove(_))
            || self.guest_disk().is_some_and(|it| it.image.is_some())
    }

    /// A host keeps one job under each name.
    pub(crate) fn name(&self) -> String {
        format!("{}-{}", self.work.verb(), self.resource)
    }

    pub(crate) fn site(&self, host: &HostName) -> Option<&Site> {
        self.sites.iter().find(|site| site.host == *host)
    }

    pub(crate) fn has_sites_of(&self, layout: &ResourceLayout) -> bool {
        layout.sites.len() == self.sites.len()
            && self.sites.iter().all(|site| layout.sites.contains(site))
    }

    /// The hosts on which it is saved.
    pub(crate) fn hosts(&self) -> Vec<HostName> {
        let sites = self.leaving_site().into_iter().chain(&self.sites);
        sites.map(|site| site.host.clone()).collect()
    }

    pub(crate) fn leaving_site(&self) -> Option<&Site> {
        match &self.work {
            DiskWork::Move(relocation) => Some(&relocation.from),
            _ => None,
        }
    }

    pub(crate) fn replaces_a_replica(&self) -> bool {
        matches!(self.work, DiskWork::Move(_) | DiskWork::Rebuild(_))
    }

    pub(crate) fn accepts_old_data(&self) -> bool {
        matches!(&self.work, DiskWork::Move(it) if it.accepts_old_data)
    }

    /// The first half of a move that fills first: the rebuild of the new replica, on a disk that
    /// still has the old one too. `None` for any other job.
    pub(crate) fn joining(&self) -> Option<DiskJob> {
        let old = self.leaving_site().filter(|_| self.fills_first())?;
        let new = self.new_sites().next()?;
        Some(DiskJob {
            sites: self.sites.iter().chain([old]).cloned().collect(),
            work: DiskWork::Rebuild(new.host.clone()),
            ..self.clone()
        })
    }

    pub(crate) fn fills_first(&self) -> bool {
        matches!(&self.work, DiskWork::Move(it) if it.fills_first)
    }

    pub(crate) fn is_cleanup(&self) -> bool {
        matches!(&self.work, DiskWork::Move(it) if it.is_cleanup)
    }

    /// Whether the job makes the volumes of this site.
    pub(crate) fn is_new(&self, site: &Site) -> bool {
        match &self.work {
            DiskWork::Add(_) => true,
            DiskWork::Grow(_) | DiskWork::Remove(_) => false,
            DiskWork::Move(relocation) => relocation.new_host() == Some(&site.host),
            DiskWork::Rebuild(host) => *host == site.host,
        }
    }

    pub(crate) fn new_sites(&self) -> impl Iterator<Item = &Site> {
        self.sites.iter().filter(|site| self.is_new(site))
    }

    pub(crate) fn staying_sites(&self) -> impl Iterator<Item = &Site> {
        self.sites.iter().filter(|site| !self.is_new(site))
    }

    /// Without the tiebreakers.
    pub(crate) fn sites_with_disks(&self) -> impl Iterator<Item = &Site> {
        self.sites.iter().filter(|site| site.has_disks())
    }

    /// The staying sites that have the data.
    pub(crate) fn source_sites(&self) -> impl Iterator<Item = &Site> {
        self.staying_sites().filter(|site| site.has_disks())
    }

    /// Whether nothing is left to do of this other job on the same disk.
    pub(crate) fn supersedes(&self, other: &DiskJob) -> bool {
        let is_leaving = |site: &Site| self.leaving_site().is_some_and(|it| it.host == site.host);
        self.name() == other.name() || other.new_sites().any(is_leaving)
    }

    /// For how many peers its metadata has room.
    pub(crate) fn bitmap_slots(&self) -> usize {
        self.sites.len().saturating_sub(1) + usize::from(self.has_spare_slot)
    }
}

/// Another job that is going to use the same minor or port on the host.
pub(crate) fn clashing_job<'a>(
    job: &DiskJob,
    host: &HostName,
    others: &'a [DiskJob],
) -> Option<&'a DiskJob> {
    let own = job.site(host).filter(|site| job.is_new(site))?;
    let clashes = |site: &Site| {
        let has_minor = |minor| own.volumes.iter().any(|volume| volume.minor == minor);
        site.address == own.address || site.volumes.iter().any(|volume| has_minor(volume.minor))
    };
    let mut others = others.iter();
    others.find(|it| it.resource != job.resource && it.site(host).is_some_and(clashes))
}
