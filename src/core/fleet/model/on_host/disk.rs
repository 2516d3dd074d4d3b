//! One DRBD resource of a domU, as one host shows it: the replica on that host, and a *link* to
//! each other host of the resource.

use crate::core::drbd::links::{DrbdLink, links};
use crate::core::drbd::{NO_DISK, Replica, ResourceConfig, Role, Suspension};
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::stored::last_primary::LastPrimary;
use crate::core::stored::state_file::Moment;

/// Whether other domUs may use a disk at the same time. Only the roles of an exclusive disk tell
/// where a domU is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskSharing {
    Exclusive,
    /// The domU only reads the disk, and writes to another one.
    ReadOnly,
    /// The domU's volume or image lies on a resource that is always Primary on two hosts.
    SharedResource,
}

/// One DRBD resource of the domU.
#[derive(Debug, Clone)]
pub struct DiskOnHost<'a> {
    // What DRBD shows.
    pub replica: &'a Replica,
    /// The resource as drbd.conf defines it. `None`: drbd.conf lacks it, or could not be read.
    pub configured: Option<&'a ResourceConfig>,
    pub links: Vec<DrbdLink<'a>>,

    // How the domU and its migration use the resource.
    pub sharing: DiskSharing,
    /// The resource is StandAlone only towards third hosts that a migration in flight has
    /// disconnected.
    pub is_disconnected_for_migration: bool,
    /// If the resource is shared and not connected: all domUs that run on it here. The advice for a
    /// split brain has to spare them all.
    pub guests_while_disconnected: Option<&'a [DomuName]>,

    // What only an inventory knows.
    /// A domU that has a domain here and uses this resource, or has it in its config. That may be
    /// another domU than the one in question.
    pub used_by: Option<&'a DomuName>,
    /// The other host that has last used the resource.
    pub last_primary: Option<&'a LastPrimary>,
    /// If a connection is lost: when the disk was last seen UpToDate beside another.
    pub last_replicated: Option<Moment>,
    /// The hosts that count as dead for it, by the declarations in this host's inventory.
    pub dead_hosts: Vec<&'a HostName>,
    /// The disk is only Consistent, although no absent host has newer data.
    pub is_consistent_but_newest: bool,
    /// It is UpToDate, but an absent host may have gone on while this one was off.
    pub is_unwatched: bool,
    /// Another replica has gone on from its data, which DRBD does not show.
    pub has_outdated_data: bool,
}

impl<'a> DiskOnHost<'a> {
    /// An exclusive disk with only what DRBD shows of it. [`super::DomuOnHost`] corrects its
    /// `sharing`, and `add_inventory_facts` in `listing/` adds what an inventory knows.
    pub fn new(replica: &'a Replica, configured: Option<&'a ResourceConfig>) -> DiskOnHost<'a> {
        DiskOnHost {
            replica,
            used_by: None,
            last_primary: None,
            last_replicated: None,
            dead_hosts: Vec::new(),
            is_consistent_but_newest: false,
            is_unwatched: false,
            has_outdated_data: false,
            is_disconnected_for_migration: false,
            sharing: DiskSharing::Exclusive,
            guests_while_disconnected: None,
            configured,
            links: links(replica, configured),
        }
    }

    /// The same disk, marked as a shared resource.
    pub(in crate::core::fleet) fn into_shared(self) -> DiskOnHost<'a> {
        DiskOnHost {
            sharing: DiskSharing::SharedResource,
            ..self
        }
    }

    pub fn name(&self) -> &'a ResourceName {
        &self.replica.resource
    }

    pub(crate) fn is_shared(&self) -> bool {
        self.sharing == DiskSharing::SharedResource
    }

    pub(crate) fn is_exclusive(&self) -> bool {
        self.sharing == DiskSharing::Exclusive
    }

    // The replica on this host.

    pub fn is_primary(&self) -> bool {
        self.replica.role == Role::Primary
    }

    /// Whether this host has no disk on purpose, by `disk none` in drbd.conf (DRBD 9).
    pub(crate) fn is_diskless(&self) -> bool {
        self.configured
            .is_some_and(ResourceConfig::has_diskless_volume)
    }

    /// Whether a volume that should have a disk here has lost it.
    pub(crate) fn has_failed(&self) -> bool {
        let volumes = self.configured.iter().flat_map(|file| &file.volumes);
        let without_disk = volumes.filter(|volume| volume.disk == NO_DISK);
        let diskless_on_purpose: Vec<u32> = without_disk.map(|volume| volume.number).collect();
        let mut volumes = self.replica.volumes.iter();
        volumes.any(|volume| volume.disk.is_lost() && !diskless_on_purpose.contains(&volume.number))
    }

    /// Whether a volume has no disk here on purpose, and no connected host has a good one for it.
    pub(in crate::core::fleet) fn reaches_no_disk(&self) -> bool {
        let mut volumes = self.configured.iter().flat_map(|file| &file.volumes);
        volumes.any(|volume| {
            volume.disk == NO_DISK && !self.replica.is_up_to_date_on_peer(volume.number)
        })
    }

    /// Whether this host is Primary, and its writes wait or fail because too few hosts are
    /// connected.
    pub(in crate::core::fleet) fn lacks_quorum(&self) -> bool {
        let mut volumes = self.replica.volumes.iter();
        self.is_primary()
            && (self.replica.suspended.contains(&Suspension::Quorum)
                || volumes.any(|volume| volume.quorum == Some(false)))
    }

    /// Why DRBD holds back what is read and written here. `None` also if this host is not Primary.
    pub(in crate::core::fleet) fn suspension(&self) -> Option<&'a Suspension> {
        if !self.is_primary() {
            return None;
        }
        self.replica.suspended.first()
    }

    /// Whether DRBD's output was understood, and has every volume of drbd.conf.
    pub(crate) fn is_state_fully_known(&self) -> bool {
        self.replica.unrecognized_line.is_none()
            && self
                .configured
                .is_none_or(|file| file.volumes_missing_in_kernel(self.replica).is_empty())
    }

    // The other hosts of the resource.

    pub(crate) fn link_to(&self, host: &HostName) -> Option<&DrbdLink<'a>> {
        self.links.iter().find(|link| link.leads_to(host))
    }

    /// Whether `host` may have a replica of this disk, going by the links. It is not enough that
    /// `host` has a resource of the same name: two pairs of hosts may each have an `r0`. Without
    /// any link, nothing rules a host out.
    pub(crate) fn may_be_on(&self, host: &HostName) -> bool {
        self.links.is_empty() || self.links.iter().any(|link| link.may_lead_to(host))
    }

    /// The link to a peer that keeps the data redundant. `None`: fewer than two of the hosts in
    /// reach have every write.
    ///
    /// If the disk here is UpToDate, one UpToDate peer is enough. Otherwise it takes two, and this
    /// is the second of them.
    pub(in crate::core::fleet) fn second_up_to_date_link(&self) -> Option<&DrbdLink<'a>> {
        let mut up_to_date = self.links.iter().filter(|link| link.is_up_to_date());
        if self.replica.is_up_to_date() {
            up_to_date.next()
        } else {
            up_to_date.nth(1)
        }
    }

    /// Whether all other hosts of the resource are connected and Secondary, so that none uses it.
    pub(crate) fn is_secondary_elsewhere(&self) -> bool {
        self.is_state_fully_known()
            && !self.links.is_empty()
            && self.links.iter().all(DrbdLink::is_secondary)
    }

    pub(crate) fn is_secondary_everywhere(&self) -> bool {
        self.replica.role == Role::Secondary && self.is_secondary_elsewhere()
    }
}
