//! What a command asks for.

use super::choose::Choices;
use crate::admin::engine::decide::job::{AddedDisk, DiskJob, DiskWork};
use crate::core::report::names::{HostName, ResourceName};
use crate::core::report::size::Size;

#[derive(Debug, Clone)]
pub(crate) struct DiskRequest {
    /// `None`: `ALL`, or a domU.
    pub resource: Option<ResourceName>,
    /// The disks of the domU that is named.
    pub disks_of_domu: Option<Vec<ResourceName>>,
    pub wish: DiskWish,
    pub choices: Choices,
    /// The command, as it can be typed on any host.
    pub command: String,
}

#[derive(Debug, Clone)]
pub(crate) enum DiskWish {
    Add {
        hosts: Vec<HostName>,
        disk: AddedDisk,
    },
    Grow(Size),
    GrowBy(Size),
    Move {
        from: HostName,
        /// `None`: it is chosen.
        to: Option<HostName>,
        accepts_old_data: bool,
    },
    Rebuild(HostName),
}

impl DiskRequest {
    pub(super) fn covers(&self, resource: &ResourceName) -> bool {
        let of_domu = self.disks_of_domu.as_ref();
        self.resource.as_ref().is_none_or(|named| named == resource)
            && of_domu.is_none_or(|disks| disks.contains(resource))
    }

    /// Whether it is the command that finishes this job.
    pub(super) fn continues(&self, job: &DiskJob) -> bool {
        let is_same_work = match (&self.wish, &job.work) {
            (DiskWish::Add { hosts, disk }, DiskWork::Add(begun)) => {
                let has_same_image = match (&disk.image, &begun.image) {
                    (Some(typed), Some(begun)) => typed.is_same_as(begun),
                    (typed, begun) => typed == begun,
                };
                disk.size == begun.size
                    && has_same_image
                    && disk.guest == begun.guest
                    && hosts.len() == job.sites.len()
                    && hosts.iter().all(|host| job.site(host).is_some())
            }
            (DiskWish::Grow(size), DiskWork::Grow(begun)) => size == begun,
            (DiskWish::GrowBy(more), DiskWork::Grow(_)) => job.grows_by == Some(*more),
            (DiskWish::Move { from, to, .. }, DiskWork::Move(begun)) => {
                let has_same_target = to.as_ref().is_none_or(|to| *to == begun.to);
                *from == begun.from.host && (has_same_target || begun.is_cleanup)
            }
            (DiskWish::Rebuild(host), DiskWork::Rebuild(begun)) => host == begun,
            _ => false,
        };
        is_same_work && self.covers(&job.resource)
    }
}
