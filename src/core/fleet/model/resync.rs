//! Tells a resync that stands still from a slow one, by what earlier checks have recorded.
//!
//! Each check calls [`resync_progress`], and stores the result for the next one. A resync that is
//! still at the same position keeps the time at which it was first seen there. So does one that
//! falls further and further behind, because DRBD only marks what the guest writes meanwhile.
//! [`stalled_resyncs`] reports those that have not moved for too long.

use crate::core::drbd::{Peer, PeerVolume, Replica, Replication};
use crate::core::inventory::StillResyncs;
use crate::core::report::names::ResourceName;
use crate::core::stored::state_file::Moment;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// After this many seconds without progress, a resync counts as stalled. Even a throttled one
/// copies something in this time.
const STALLED_AFTER: u64 = 15 * 60;

/// How far the resync of one volume with one peer has come.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ResyncProgress {
    position: Position,
    /// Since when it has made no progress.
    since: Moment,
    /// More was left at its last change than before.
    #[serde(default)]
    has_fallen_behind: bool,
}

/// The volume and peer of a resync, and how far it has come.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Position {
    resource: ResourceName,
    peer: String,
    volume: u32,
    #[serde(rename = "left")]
    out_of_sync_kib: Option<u64>,
    /// In hundredths of a percent.
    #[serde(rename = "done")]
    sync_progress: Option<u16>,
}

impl Position {
    pub(in crate::core::fleet) fn of(
        replica: &Replica,
        peer: &Peer,
        volume: &PeerVolume,
    ) -> Position {
        // Before a resync has begun, the amount changes only by what the guest writes.
        let has_begun = is_in_resync(volume) && !volume.replication.is_beginning();
        Position {
            resource: replica.resource.clone(),
            peer: peer.name.clone(),
            volume: volume.number,
            out_of_sync_kib: volume.out_of_sync_kib.filter(|_| has_begun),
            sync_progress: volume.sync_progress.filter(|_| has_begun),
        }
    }

    fn is_same_resync(&self, other: &Position) -> bool {
        (&self.resource, &self.peer, self.volume) == (&other.resource, &other.peer, other.volume)
    }

    fn is_behind(&self, earlier: &Position) -> bool {
        match (self.out_of_sync_kib, earlier.out_of_sync_kib) {
            (Some(left), Some(left_before)) => left > left_before,
            _ => self.sync_progress < earlier.sync_progress,
        }
    }
}

impl ResyncProgress {
    /// The record of a resync that is at `position` now, and was as `earlier` at the last check.
    fn at(position: Position, earlier: Option<&ResyncProgress>, now: Moment) -> ResyncProgress {
        if let Some(same) = earlier.filter(|earlier| earlier.position == position) {
            return same.clone();
        }
        let ahead = earlier.filter(|earlier| position.is_behind(&earlier.position));
        // One step back may be a new resync that has begun between two checks.
        let still_losing = ahead.filter(|earlier| earlier.has_fallen_behind);
        ResyncProgress {
            position,
            since: still_losing.map_or(now, |earlier| earlier.since),
            has_fallen_behind: ahead.is_some(),
        }
    }
}

/// The resyncs that are to be watched now. `before`: what this returned at the last check.
pub(crate) fn resync_progress(
    replicas: &[Replica],
    before: &[ResyncProgress],
    now: Moment,
) -> Vec<ResyncProgress> {
    // With `resync-after`, a resync is paused while another one runs. That is no stall.
    let is_any_active = replicas
        .iter()
        .flat_map(|replica| &replica.peers)
        .flat_map(|peer| &peer.volumes)
        .any(|volume| is_in_resync(volume) && !is_paused(volume));
    let mut found = Vec::new();
    for replica in replicas {
        for peer in &replica.peers {
            for volume in peer.volumes.iter().filter(|volume| is_in_resync(volume)) {
                let shows_progress =
                    volume.out_of_sync_kib.is_some() || volume.sync_progress.is_some();
                let waits_for_its_turn = is_paused(volume) && is_any_active;
                if !shows_progress || waits_for_its_turn {
                    continue;
                }
                let position = Position::of(replica, peer, volume);
                let earlier = before
                    .iter()
                    .find(|it| it.position.is_same_resync(&position));
                found.push(ResyncProgress::at(position, earlier, now));
            }
        }
    }
    found
}

/// The resources whose resync stands still, and since when.
pub(crate) fn stalled_resyncs(
    progress: &[ResyncProgress],
    now: Moment,
) -> BTreeMap<ResourceName, Moment> {
    progress
        .iter()
        .filter(|resync| now.0.saturating_sub(resync.since.0) >= STALLED_AFTER)
        .map(|resync| (resync.position.resource.clone(), resync.since))
        .collect()
}

/// For how many seconds the resyncs have not moved that may be stuck, by resource and peer.
pub(crate) fn still_resyncs(progress: &[ResyncProgress], now: Moment) -> StillResyncs {
    let mut found = StillResyncs::new();
    for resync in progress {
        let (position, seconds) = (&resync.position, now.0.saturating_sub(resync.since.0));
        if seconds >= LONGEST_DISPUTE.as_secs() {
            let of_resource = found.entry(position.resource.clone()).or_default();
            of_resource.insert(position.peer.clone(), seconds);
        }
    }
    found
}

/// Whether any volume is in a resync with any peer, in either direction.
pub(crate) fn is_resyncing(replica: &Replica) -> bool {
    let mut volumes = replica.peers.iter().flat_map(|peer| &peer.volumes);
    volumes.any(is_in_resync)
}

/// Whether a resync is being prepared, runs or is paused. An online verify counts as established,
/// and is none. Nor are Ahead and Behind, in which a congested link copies nothing.
pub(crate) fn is_in_resync(volume: &PeerVolume) -> bool {
    !volume.replication.is_established()
        && !matches!(
            volume.replication,
            Replication::Off | Replication::Ahead | Replication::Behind
        )
}

fn is_paused(volume: &PeerVolume) -> bool {
    matches!(
        volume.replication,
        Replication::PausedSource | Replication::PausedTarget
    )
}

/// How long the two ends may disagree about a resync. Those of a healthy one do so for a moment,
/// at its beginning and its end.
pub(crate) const LONGEST_DISPUTE: Duration = Duration::from_secs(15);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::migration::testing::pair;

    fn replica(name: &str, replication: Replication, left: u64) -> Replica {
        let mut replica = pair().0.replicas.remove(0).replica;
        replica.resource = name.parse().unwrap();
        let volume = &mut replica.peers[0].volumes[0];
        (volume.replication, volume.out_of_sync_kib) = (replication, Some(left));
        replica
    }

    /// The resources that are stalled after these checks, which are an hour apart.
    fn stalled_after(looks: &[&[Replica]]) -> Vec<String> {
        let (mut progress, mut now) = (Vec::new(), Moment(0));
        for replicas in looks {
            now.0 += 3600;
            progress = resync_progress(replicas, &progress, now);
        }
        let stalled = stalled_resyncs(&progress, now);
        stalled.keys().map(ToString::to_string).collect()
    }

    #[test]
    fn only_a_resync_that_has_not_moved_is_stalled() {
        let at = |left| [replica("r0", Replication::SyncSource, left)];
        let over = [replica("r0", Replication::Established, 8)];
        assert_eq!(stalled_after(&[&at(8), &at(8)]), ["r0"]);
        assert!(stalled_after(&[&at(8)]).is_empty());
        assert!(stalled_after(&[&at(8), &at(8), &at(4)]).is_empty());
        assert!(stalled_after(&[&at(8), &over, &at(8)]).is_empty());
        assert!(stalled_after(&[&over, &over]).is_empty());
    }

    #[test]
    fn a_resync_that_keeps_falling_behind_is_stalled() {
        let at = |left| [replica("r0", Replication::SyncSource, left)];
        assert_eq!(stalled_after(&[&at(4), &at(8), &at(12)]), ["r0"]);
        assert!(stalled_after(&[&at(4), &at(800)]).is_empty());
        assert!(stalled_after(&[&at(4), &at(8), &at(12), &at(10)]).is_empty());
    }

    #[test]
    fn a_paused_resync_may_wait_for_another() {
        let paused = [replica("r1", Replication::PausedSource, 8)];
        let beside = |left| {
            [
                replica("r0", Replication::SyncSource, left),
                paused[0].clone(),
            ]
        };
        assert!(stalled_after(&[&beside(8), &beside(4)]).is_empty());
        assert_eq!(stalled_after(&[&paused, &paused]), ["r1"]);
    }
}
