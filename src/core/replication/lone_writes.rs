//! Writes that only one replica has, and that DRBD 9 would overwrite without asking.
//!
//! Say that alpha has written alone and died, beta has taken over, and gamma follows beta. When
//! alpha returns, DRBD refuses its link to beta as a split brain. But it ignores the same split
//! brain with a Primary's neighbor, so alpha connects to gamma and becomes Outdated. As soon as
//! gamma has no Primary any more, it overwrites alpha, whatever `after-sb` says
//! (`drbd_receiver.c`, `resolve_splitbrain_from_disk_states`).
//!
//! Only alpha can see that coming. To gamma, it looks like a replica that is merely behind.

use crate::core::drbd::links::{DrbdLink, links};
use crate::core::drbd::{Peer, Replica, ResourceConfig, Role};
use crate::core::snapshot::{DomuSnapshot, ResourceSnapshot};
use crate::core::words::advice::Advice;
use crate::core::words::message::Message;
use crate::core::words::names::{HostName, ResourceName};
use crate::msg;

/// With a quorum, DRBD ends every split brain by itself, and the operator has chosen that.
pub(crate) fn is_guarded(configured: &ResourceConfig) -> bool {
    configured.has_three_disks() && !configured.quorum
}

/// The peers that have to be disconnected, or they may overwrite writes that only this replica has.
///
/// `rival` is a host that is Primary, or has changes of its own. If that lacks those writes too, a
/// peer that is still connecting may bring its data at any moment. `has_bitmap_uuid` tells whether
/// the replica has begun a generation without a peer. Marks alone may come from a crash or a verify.
pub(crate) fn peers_to_leave<'a>(
    replica: &'a Replica,
    configured: &ResourceConfig,
    rival: Option<&HostName>,
    has_bitmap_uuid: impl Fn(&Peer) -> bool,
) -> Vec<&'a Peer> {
    if !is_guarded(configured) || replica.role != Role::Secondary || replica.is_resync_target() {
        return Vec::new();
    }
    // A disk that has failed gets no resync.
    if replica.volumes.iter().any(|it| it.disk.is_lost()) {
        return Vec::new();
    }
    let mut lacking = links(replica, Some(configured));
    // A connected peer can clear the marks towards it, when it has got those blocks from another.
    let has_marks = |link: &DrbdLink<'_>| link.peer.is_some_and(|it| it.out_of_sync_kib() > 0);
    lacking.retain(|link| !link.is_diskless && (link.is_connected() || has_marks(link)));
    // A peer that gets a resync from here is not UpToDate.
    let has_joined = |link: &DrbdLink<'_>| link.is_up_to_date() && !replica.is_up_to_date();
    let is_rival = |link: &DrbdLink<'_>| rival.is_some_and(|host| link.leads_to(host));
    // The metadata is read only if the states leave a doubt.
    if !lacking.iter().any(|it| has_joined(it) || is_rival(it)) {
        return Vec::new();
    }
    lacking.retain(|link| link.peer.is_some_and(&has_bitmap_uuid));
    // It takes a Primary that lacks the writes, and that DRBD keeps apart.
    if lacking.iter().all(DrbdLink::is_connected) {
        return Vec::new();
    }
    let is_split = lacking.iter().any(|it| is_rival(it) && !it.is_connected());
    let may_join = |link: &DrbdLink<'_>| link.is_trying_to_connect() && !is_rival(link);
    lacking.retain(|link| has_joined(link) || (is_split && may_join(link)));
    lacking.iter().filter_map(|link| link.peer).collect()
}

/// The links to hosts whose writes a neighbor of this Primary could overwrite after its demotion.
pub(crate) fn links_at_risk<'a>(
    replica: &'a Replica,
    configured: &ResourceConfig,
) -> Vec<DrbdLink<'a>> {
    // After a live migration, the neighbors still have a Primary.
    if !is_guarded(configured) || replica.role != Role::Primary || replica.peer_is_primary() {
        return Vec::new();
    }
    let mut with_disk = links(replica, Some(configured));
    with_disk.retain(|link| !link.is_diskless);
    if !with_disk.iter().any(DrbdLink::is_connected) {
        return Vec::new();
    }
    with_disk.retain(|link| !link.is_connected());
    with_disk
}

/// A host that cannot be asked, and that seems to have a split brain with the Primary, while
/// another replica is connected to it.
pub(crate) fn unseen_host_at_risk(
    primary: &ResourceSnapshot,
    ends: &[&DomuSnapshot],
    has_answered: impl Fn(&HostName) -> bool,
) -> Option<HostName> {
    let name = &primary.replica.resource;
    let is_joined = |host: &HostName| {
        ends.iter()
            .filter_map(|end| end.replica(name))
            .flat_map(|it| it.links())
            .any(|link| link.is_connected() && link.leads_to(host))
    };
    let mut split = links_at_risk(&primary.replica, &primary.configured);
    split.retain(DrbdLink::is_standalone);
    let mut hosts = split.into_iter().flat_map(|link| link.hosts);
    hosts.find(|host| !has_answered(host) && is_joined(host))
}

/// Why a guest must not end now, and what lets it.
pub(crate) fn describe_risk(host: &HostName, name: &ResourceName) -> (Message, Advice) {
    let what = msg!("DRBD would overwrite what only {} has of {}", host, name);
    let disconnect = Advice::Fix(format!("drbdadm disconnect {name}"));
    (what, disconnect.on(host))
}
