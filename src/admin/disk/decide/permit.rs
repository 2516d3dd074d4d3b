//! Whether a copy of a disk may be given up. A replica leaves DRBD, a dead host is replaced, and an
//! `lvremove` is advised only with a [`GiveUpPermit`], which only [`may_give_up`] makes.

use super::new_replica::no_source;
use crate::admin::engine::decide::file_change::FileChange;
use crate::admin::engine::decide::job::{DiskJob, DiskStep};
use crate::admin::engine::decide::survey::{HostDisks, Survey};
use crate::core::drbd::links::DrbdLink;
use crate::core::drbd::{Disk, Replica, Role};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::stored::former_replica::last_move_number;
use crate::msg;

/// Another host has a whole copy, and nothing that the operator wants is only in this one.
pub(super) struct GiveUpPermit(());

impl GiveUpPermit {
    pub(super) fn leave(&self, removal: Option<FileChange>) -> DiskStep {
        DiskStep::Leave(removal)
    }

    pub(super) fn switch(&self, change: FileChange) -> DiskStep {
        DiskStep::WriteConf(change)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Doubt {
    NoOtherCopy,
    MayBeNewer,
    /// A verify is owed, or has found differences.
    MayDiffer,
}

/// The copy that is to be given up.
pub(super) struct DiskCopy<'a> {
    pub resource: &'a ResourceName,
    pub host: &'a HostName,
    /// The hosts that have the disk without it.
    pub keepers: Vec<&'a HostName>,
    pub domus: &'a [DomuName],
    /// The operator has accepted the loss of what only it has, or it has left DRBD.
    pub is_written_off: bool,
    /// A keeper has turned away from it, with a permit for the data that it had then.
    pub is_given_up: bool,
}

impl<'a> DiskCopy<'a> {
    /// The replica that a move takes from `host`.
    pub(super) fn leaving(job: &'a DiskJob, host: &'a HostName, survey: &Survey) -> DiskCopy<'a> {
        DiskCopy {
            resource: &job.resource,
            host,
            keepers: job.staying_sites().map(|site| &site.host).collect(),
            domus: &job.domus,
            is_written_off: job.accepts_old_data(),
            is_given_up: has_given_up(job, host, survey),
        }
    }

    pub(super) fn refusal(&self, doubt: Doubt, command: &str) -> Note {
        let (resource, host) = (self.resource, self.host);
        let what = match doubt {
            Doubt::NoOtherCopy => return no_source(resource),
            Doubt::MayBeNewer => msg!(
                "{} is not connected to {}, which may have newer data.",
                resource,
                host
            ),
            Doubt::MayDiffer => msg!(
                "The replicas of {} may differ, and {} may have the sound one.",
                resource,
                host
            ),
        };
        Note::new(what, [Advice::accept_old_data(command, host)])
    }
}

/// Whether a staying host has turned away from `host` for good.
pub(super) fn has_given_up(job: &DiskJob, host: &HostName, survey: &Survey) -> bool {
    let earlier = last_move_number(&job.former_replicas, &job.resource);
    let is_back = survey.layout_on(host, &job.resource).is_some();
    let mut staying = survey.answering(job.staying_sites());
    staying.any(|it| {
        let layout = it.own_layout(&job.resource);
        // While drbd.conf names a host that is back, the two can connect again.
        let record = it.former_replica(&job.resource, host).filter(|_| !is_back);
        layout.is_some_and(|it| !it.has_host(host))
            || record.is_some_and(|it| it.move_number > earlier)
    })
}

pub(super) fn may_give_up(copy: &DiskCopy<'_>, survey: &Survey) -> Result<GiveUpPermit, Doubt> {
    let mut whole = Vec::new();
    for host in copy.keepers.iter().filter_map(|host| survey.find(host)) {
        let replica = host.replica(copy.resource);
        whole.extend(replica.filter(|it| it.may_be_newest()).map(|it| (host, it)));
    }
    if whole.is_empty() {
        return Err(Doubt::NoOtherCopy);
    }
    if copy.is_written_off {
        return Ok(GiveUpPermit(()));
    }
    if let Some(leaving) = survey.find(copy.host) {
        check_has_nothing_of_its_own(copy, leaving, &whole)?;
    }
    let is_dead = survey.counts_as_dead(copy.host);
    let has_nothing_newer = copy.is_given_up
        || survey.find(copy.host).is_some_and(|it| is_behind(copy, it))
        || whole
            .iter()
            .any(|(host, it)| is_ahead(copy, host, it, is_dead));
    if has_nothing_newer {
        Ok(GiveUpPermit(()))
    } else {
        Err(Doubt::MayBeNewer)
    }
}

/// Looks at the leaving host for data of which the state of the `keepers` tells nothing.
fn check_has_nothing_of_its_own(
    copy: &DiskCopy<'_>,
    leaving: &HostDisks,
    keepers: &[(&HostDisks, &Replica)],
) -> Result<(), Doubt> {
    let name = copy.resource;
    let links = leaving.links(name);
    let is_down = leaving.replica(name).is_none() && leaving.own_layout(name).is_some();
    let is_whole = leaving.replica(name).is_some_and(Replica::may_be_newest);
    let mut may_all_differ = !copy.is_given_up;
    for (keeper, replica) in keepers {
        let link = links.iter().find(|link| link.leads_to(&keeper.host));
        let is_connected = link.is_some_and(DrbdLink::is_connected);
        let peer = link.and_then(|link| link.peer);
        let has_marks = is_whole && peer.is_some_and(|peer| peer.out_of_sync_kib() > 0);
        let has_own_writes = if copy.is_given_up {
            let mut abandoned = leaving.data_of_disks.iter().flat_map(|it| &it.abandoned);
            // A crash leaves marks too, but only a promotion makes it better than the keeper.
            let was_promoted = has_marks && !replica.is_up_to_date() && leaving.is_up_to_date(name);
            was_promoted || abandoned.any(|it| it.resource == *name && it.host == keeper.host)
        } else {
            let is_split = link.is_some_and(DrbdLink::is_standalone) || replica.is_standalone();
            is_split && (has_marks || is_down)
        };
        if has_own_writes && !is_connected {
            return Err(Doubt::MayBeNewer);
        }
        let is_owed = leaving.owed_verifies.contains(name) || keeper.owed_verifies.contains(name);
        let may_lack_writes =
            is_owed && replica.role != Role::Primary && leaving.has_all_disks_attached(name);
        may_all_differ &= may_lack_writes || (has_marks && is_connected);
    }
    if may_all_differ {
        return Err(Doubt::MayDiffer);
    }
    Ok(())
}

/// Whether the leaving host says itself that its copy does not count.
fn is_behind(copy: &DiskCopy<'_>, leaving: &HostDisks) -> bool {
    match leaving.replica(copy.resource) {
        Some(replica) => {
            let mut disks = replica.volumes.iter().map(|volume| &volume.disk);
            disks.all(|disk| matches!(disk, Disk::Inconsistent | Disk::Outdated))
        }
        None => leaving.own_layout(copy.resource).is_none(),
    }
}

/// Whether a keeper's replica has all that the leaving one has, or a failover has decided for it.
fn is_ahead(copy: &DiskCopy<'_>, keeper: &HostDisks, replica: &Replica, is_dead: bool) -> bool {
    let links = keeper.links(copy.resource);
    let link = links.iter().find(|link| link.leads_to(copy.host));
    let is_current = replica.is_up_to_date();
    if is_current && (replica.role == Role::Primary || link.is_some_and(DrbdLink::is_connected)) {
        return true;
    }
    let Some(data) = &keeper.data_of_disks else {
        return is_current && link.is_some_and(DrbdLink::is_outdated);
    };
    if data.recorded_as_old.contains(copy.resource) {
        return false;
    }
    let mut declared = data.declared_dead.iter();
    if declared.any(|(name, host)| name == copy.resource && host == copy.host) {
        return true;
    }
    let mut watched = data.watched_peers.iter();
    // A failover covers no disk without a domU. If it has left out a domU, that was meant.
    let is_unused_there = is_dead
        && copy.domus.is_empty()
        && data.hosts_with_lists.contains(copy.host)
        && watched.any(|it| it.is_about(copy.resource, copy.host))
        && !data.last_primaries.contains_key(copy.resource)
        && link.is_some_and(DrbdLink::is_trying_to_connect);
    is_current && (is_unused_there || link.is_some_and(DrbdLink::is_outdated))
}
