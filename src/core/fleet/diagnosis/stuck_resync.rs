//! Recognises a resync that DRBD has left stuck, and decides which host may end it, and how.
//!
//! By a race, one end of a link can wait for a message that the other will never send. That happens
//! most often when the standbys lose the Primary in turn.
//!
//! One look shows only a [`Standstill`], which every resync passes through at its beginning and its
//! end. The resync is *stuck* if the same standstill lasts. One that both ends are copying or have
//! paused is never stuck, however slow it is. A disk that stays Consistent beside an UpToDate one
//! counts too, because it lags behind although no resync has begun.
//!
//! A link is left alone if a running domU needs it for its only good disk or its quorum, if two
//! hosts are Primary, or if both disks are old and their order is unclear.
//!
//! A connected disk that is Outdated or only Consistent gets none of the Primary's writes, and DRBD
//! can forget that at a reconnect. So the Primary resyncs it when a domU starts, and before its
//! demotion. In between, the good end restarts the resync, or the other end resyncs its whole disk,
//! which its timer does.

use super::{DomuProblem, Problem};
use crate::core::drbd::links::DrbdLink;
use crate::core::drbd::{Disk, Peer, PeerVolume, Replica, Replication, Role};
use crate::core::fleet::model::resync::{LONGEST_DISPUTE, Position, is_in_resync};
use crate::core::fleet::model::{DiskOnHost, Domu, DomuOnHost};
use crate::core::replication::forgotten_writes::{Behind, behind_after_reconnect};
use crate::core::replication::mismatch::HostReplica;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::msg;
use std::time::Duration;

/// How long a resync may take to begin. The hosts exchange their bitmaps, and run their handlers.
const LONGEST_BEGINNING: Duration = Duration::from_mins(2);

/// A resync that waits to begin, or on whose course or result the ends of its link disagree.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Standstill<'a> {
    /// The end that shows it, with its `peer` and that one's `volume`.
    end: HostReplica<'a>,
    peer: &'a Peer,
    volume: &'a PeerVolume,
    /// The other end, if its host has answered.
    far: Option<HostReplica<'a>>,
    /// The other end does not take its part in it.
    is_disputed: bool,
    /// No resync has begun at all, and the disk of `end` stays in this state.
    lagging_disk: Option<&'a Disk>,
}

/// The link of a standstill, as the host that ends it shows it.
pub(crate) struct StuckLink<'a> {
    pub near: HostReplica<'a>,
    pub peer: &'a Peer,
    pub far: Option<HostReplica<'a>>,
    pub remedy: Remedy,
}

/// What ends a standstill.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Remedy {
    Reconnect,
    /// A reconnect alone would hide what the near disk lacks.
    ReconnectAndFullResync,
    /// The link itself works.
    FullResync,
    /// The far disk waits for the near one's bitmap, and gets it with a resync of the marked blocks.
    ResyncToPeer,
}

/// The standstills between these replicas of one resource.
pub(crate) fn standstills<'a>(replicas: &[HostReplica<'a>]) -> Vec<Standstill<'a>> {
    let mut found = Vec::new();
    for &end in replicas {
        for peer in end.replica.connected_peers() {
            let is_far_end = |other: &HostReplica<'_>| end.peer(*other) == Some(peer);
            let far = replicas.iter().copied().find(is_far_end);
            let seen_from_far = far.and_then(|far| far.peer(end));
            for volume in &peer.volumes {
                let mut lagging_disk = end.replica.lagging_disk(peer, volume);
                // A disk is rightly Outdated if the peer shows a second Primary, which it misses.
                if lagging_disk == Some(&Disk::Outdated)
                    && far.is_none_or(|it| it.replica.peer_is_primary())
                {
                    lagging_disk = None;
                }
                if !is_in_resync(volume) && lagging_disk.is_none() {
                    continue;
                }
                let mut volumes_there = seen_from_far.iter().flat_map(|it| &it.volumes);
                let is_disputed = lagging_disk.is_some()
                    || volumes_there.any(|it| it.number == volume.number && disagrees(it, volume));
                // A target with two sources may keep one of them waiting.
                let may_be_queued = is_copying(end) || far.is_some_and(is_copying);
                if is_disputed || (volume.replication.is_beginning() && !may_be_queued) {
                    found.push(Standstill {
                        end,
                        peer,
                        volume,
                        far,
                        is_disputed,
                        lagging_disk,
                    });
                }
            }
        }
    }
    found
}

/// Whether the far end shows no resync, or takes the same part in it. Both ends become the source
/// if a crashed Primary's disk is attached to a standing connection, and then its peer's.
fn disagrees(there: &PeerVolume, here: &PeerVolume) -> bool {
    there.replication.is_established() || there.replication == here.replication
}

fn is_copying(end: HostReplica<'_>) -> bool {
    let mut volumes = end.replica.peers.iter().flat_map(|peer| &peer.volumes);
    volumes.any(|it| it.replication == Replication::SyncTarget)
}

/// Whether this replica shows a resync or a peer that needs one. If not, only a peer can show one.
pub(crate) fn may_have_standstill(replica: &Replica) -> bool {
    replica.connected_peers().any(|peer| {
        peer.volumes.iter().any(|it| {
            is_in_resync(it)
                || matches!(it.disk, Disk::Outdated | Disk::Inconsistent)
                || (replica.role == Role::Primary && peer.is_passed_over())
                || replica.lagging_disk(peer, it).is_some()
        })
    })
}

impl<'a> Standstill<'a> {
    /// What two looks have in common if nothing has moved between them.
    pub(crate) fn identity(&self) -> (HostName, Position, bool) {
        let position = Position::of(self.end.replica, self.peer, self.volume);
        (self.end.host.clone(), position, self.is_disputed)
    }

    pub(crate) fn resource(&self) -> &'a ResourceName {
        &self.end.replica.resource
    }

    pub(crate) fn shares_link_with(&self, other: &Standstill<'a>) -> bool {
        let is_at_same_end = self.end.host == other.end.host && self.peer == other.peer;
        let is_at_far_end = self.far.is_some_and(|far| far.host == other.end.host)
            && other.far.is_some_and(|far| far.host == self.end.host);
        self.resource() == other.resource() && (is_at_same_end || is_at_far_end)
    }

    pub(crate) fn is_stuck_after(&self, time: Duration) -> bool {
        time >= LONGEST_BEGINNING || (self.is_disputed && time >= LONGEST_DISPUTE)
    }

    /// The link as `host` shows it, if that host may end the standstill.
    pub(crate) fn link_to_end(&self, host: &HostName) -> Option<StuckLink<'a>> {
        // Only its own host can tell whether a Primary can do without the link.
        let is_judged =
            self.far.is_some() || self.peer.role == Role::Secondary || self.needs_only_a_resync();
        let (near, peer, far) = match self.far {
            Some(far) if far.host == host => (far, far.peer(self.end)?, Some(self.end)),
            _ if self.end.host == host && is_judged => (self.end, self.peer, self.far),
            _ => return None,
        };
        let remedy = match behind_after_reconnect(near, peer, far) {
            Some(Behind::There) if self.waits_for_bitmap_of(near, peer) => Remedy::ResyncToPeer,
            Some(Behind::There | Behind::Unknown) => return None,
            Some(Behind::Here) if self.needs_only_a_resync() => Remedy::FullResync,
            _ if self.obstacle().is_some() => return None,
            Some(Behind::Here) => Remedy::ReconnectAndFullResync,
            None => Remedy::Reconnect,
        };
        Some(StuckLink {
            near,
            peer,
            far,
            remedy,
        })
    }

    /// Whether `source` has good data, and knows nothing of the resync that its `peer` waits for.
    fn waits_for_bitmap_of(&self, source: HostReplica<'_>, peer: &Peer) -> bool {
        self.volume.replication == Replication::BitMapTarget
            && source.replica.is_up_to_date()
            && !peer.volumes.iter().any(is_in_resync)
    }

    /// Whether the link itself works, so that it need not be interrupted.
    fn needs_only_a_resync(&self) -> bool {
        // Among Secondaries, DRBD trusts a Consistent disk again only at a connect.
        let needs_no_connect =
            |disk: &Disk| *disk != Disk::Consistent || self.peer.role == Role::Primary;
        self.lagging_disk.is_some_and(needs_no_connect)
            && behind_after_reconnect(self.end, self.peer, self.far) == Some(Behind::Here)
    }

    /// Why the link must not be interrupted while the disk is in use.
    fn obstacle(&self) -> Option<Message> {
        for end in [Some(self.end), self.far].into_iter().flatten() {
            let replica = end.replica;
            let is_primary = replica.role == Role::Primary;
            let primary_peers = replica.peers.iter().filter(|it| it.role == Role::Primary);
            // Two Primaries would split, and a third host cannot connect beside them.
            if primary_peers.count() + usize::from(is_primary) > 1 {
                return Some(msg!("two hosts are Primary"));
            }
            let other = match self.far {
                _ if !is_primary => continue,
                Some(far) if far.host == end.host => far.peer(self.end),
                _ => Some(self.peer),
            };
            let link = DrbdLink::of(other?, Some(end.configured));
            let disk = DiskOnHost::new(replica, Some(end.configured));
            let mut staying = disk.links.iter().filter(|it| it.peer != link.peer);
            if !replica.is_up_to_date() && !staying.any(DrbdLink::is_up_to_date) {
                return Some(msg!("{} has no other good disk", end.host));
            }
            if link.hosts.iter().any(|host| disk.needs_for_quorum(host)) {
                return Some(msg!("{} would lose its quorum", end.host));
            }
        }
        None
    }

    pub(crate) fn message(&self) -> Message {
        let state = match self.lagging_disk {
            Some(disk) => disk.to_string(),
            None => self.volume.replication.to_string(),
        };
        msg!(
            "the resync of {} between {} and {} is stuck ({})",
            self.end.replica.resource,
            self.end.host,
            self.link().display_name(),
            state
        )
    }

    /// The message, and how to end it. `domu` is a guest on the resource.
    pub(crate) fn note(&self, domu: &DomuName) -> Note {
        if behind_after_reconnect(self.end, self.peer, self.far) == Some(Behind::Unknown) {
            let what = msg!(
                "{}, and a reconnect could overwrite the better disk",
                self.message()
            );
            let advice =
                msg!("Bring back the host with the newest data, or fail over with old data.");
            return Note::new(what, [Advice::Do(advice)]);
        }
        let remedy_on = |host: &HostName| Some(self.link_to_end(host)?.remedy);
        let link = self.link();
        let other = link.host().unwrap_or(self.end.host);
        let host = match (remedy_on(self.end.host), remedy_on(other), self.obstacle()) {
            // That copies the least.
            (_, Some(Remedy::ResyncToPeer), _) => other,
            (Some(_), ..) => self.end.host,
            (None, _, None) => other,
            (None, _, Some(why)) => {
                let what = msg!("{}, and cannot be reconnected: {}", self.message(), why);
                let advice = msg!(
                    "Shut down what uses {}, then run on {}: {}",
                    self.end.replica.resource,
                    self.end.host,
                    OwnCommand::Recover(domu)
                );
                return Note::new(what, [Advice::Do(advice)]);
            }
        };
        Note::new(self.message(), [Advice::recover(domu).on(host)])
    }

    fn link(&self) -> DrbdLink<'a> {
        DrbdLink::of(self.peer, Some(self.end.configured))
    }
}

impl<'a> Domu<'a> {
    pub(crate) fn standstills(&self) -> Vec<Standstill<'a>> {
        if !self.disks().any(|disk| may_have_standstill(disk.replica)) {
            return Vec::new();
        }
        let resources = self.replicas_by_resource();
        resources.iter().flat_map(|it| standstills(it)).collect()
    }

    /// A resync that is stuck, or else one that has stalled. It is reported once, although both of
    /// its ends may see it.
    pub(super) fn resync_problem(&self) -> Option<DomuProblem> {
        // Only an inventory tells for how long a resync has not moved.
        let inventory_of = |on: &DomuOnHost<'_>| self.fleet?.inventory_of(on.host);
        for found in self.standstills() {
            let on = self.on(found.end.host)?;
            let still_for = inventory_of(on).and_then(|it| it.still_resyncs.get(found.resource()));
            let seconds = still_for.and_then(|it| it.get(&found.peer.name));
            let has_lasted =
                seconds.is_some_and(|it| found.is_stuck_after(Duration::from_secs(*it)));
            let replica = found.end.replica;
            let is_passed_over = replica.peers.iter().any(|it| replica.is_passed_over_by(it));
            if has_lasted || found.lagging_disk.is_some() || (found.is_disputed && is_passed_over) {
                let problem = Problem::ResyncStuck {
                    note: found.note(&self.name),
                    holds_back_io: on.running_domain().is_some()
                        && found.end.replica.holds_back_io(),
                };
                return Some(self.problem_on(on, problem));
            }
        }
        for on in &self.hosts {
            for disk in &on.disks {
                if let Some(&since) = inventory_of(on)?.stalled_resyncs.get(disk.name()) {
                    let problem = Problem::ResyncStalled(disk.name().clone(), since);
                    return Some(self.problem_on(on, problem));
                }
            }
        }
        None
    }
}
