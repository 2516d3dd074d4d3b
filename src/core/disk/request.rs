//! What a command asks for.

use super::choose::Choices;
use super::job::{AddedDisk, DiskJob, DiskWork};
use crate::core::names::{HostName, ResourceName};
use crate::core::size::Size;

#[derive(Debug, Clone)]
pub(crate) struct DiskRequest {
    /// `None`: `ALL`.
    pub resource: Option<ResourceName>,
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
        to: HostName,
    },
    Rebuild(HostName),
}

impl DiskRequest {
    pub(super) fn covers(&self, resource: &ResourceName) -> bool {
        self.resource.as_ref().is_none_or(|named| named == resource)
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
                    && hosts.len() == job.sites.len()
                    && hosts.iter().all(|host| job.site(host).is_some())
            }
            (DiskWish::Grow(size), DiskWork::Grow(begun)) => size == begun,
            (DiskWish::GrowBy(_), DiskWork::Grow(_)) => self.command == job.command,
            (DiskWish::Move { from, to }, DiskWork::Move(begun)) => {
                from.same_host(&begun.from.host) && to.same_host(&begun.to)
            }
            (DiskWish::Rebuild(host), DiskWork::Rebuild(begun)) => host.same_host(begun),
            _ => false,
        };
        is_same_work && self.covers(&job.resource)
    }
}
