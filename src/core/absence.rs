//! Keeps the proof of [`crate::core::dead_host`] across resyncs between the surviving hosts.
//!
//! On the target of a resync, DRBD 9 replaces the bitmap UUID of every absent peer with the
//! target's own last generation. On that host alone, this looks as if the peer had been back. The
//! source keeps its value, though. So survivors with the same data generation compare their values,
//! and the target notes what its new one stands for. It can then vouch for the source after a
//! resync the other way.
//!
//! A return of the dead host clears the bitmap UUID on all of them, and no such note matches again.

use crate::core::dead_host::BitmapUuids;
use crate::core::drbd::generation::{ROLE_BIT, VolumeUuids};
use crate::core::names::{HostName, ResourceName, join};
use serde::{Deserialize, Serialize};

/// What one survivor tells another about an absent peer of a resource.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerAbsence {
    pub resource: ResourceName,
    pub host: HostName,
    /// The survivor's current UUID of each volume.
    pub current: Vec<u64>,
    /// The generation since which the peer has been away. `None`: the metadata does not show one.
    pub since: Option<BitmapUuids>,
    /// An operator has declared the peer dead with this value of `since`.
    pub is_declared: bool,
}

/// Bitmap UUIDs that a resync has rewritten on this host, and what they were before.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RewrittenUuids {
    pub resource: ResourceName,
    pub host: HostName,
    original: BitmapUuids,
    bitmap: Vec<u64>,
    current: Vec<u64>,
}

/// The metadata of a resource on this host about one absent peer.
#[derive(Debug, Clone)]
pub(crate) struct AbsentPeer {
    pub resource: ResourceName,
    pub host: HostName,
    pub volumes: Vec<VolumeUuids>,
    pub rewritten: Option<RewrittenUuids>,
}

impl AbsentPeer {
    /// The generation since which the peer has been away. If a resync has rewritten the bitmap
    /// UUIDs here, these are the original ones from the note.
    pub(crate) fn since(&self) -> Option<BitmapUuids> {
        self.original()
            .cloned()
            .or_else(|| BitmapUuids::of(&self.volumes))
    }

    /// What this host knows of the absent peer, for another survivor. `declared` has the UUIDs with
    /// which the peer was declared dead here.
    pub(crate) fn absence(&self, declared: Option<&BitmapUuids>) -> PeerAbsence {
        let since = self.since();
        let is_declared_here = declared.is_some() && since.as_ref() == declared;
        PeerAbsence {
            resource: self.resource.clone(),
            host: self.host.clone(),
            current: self.current(),
            is_declared: is_declared_here || self.original().is_some(),
            since,
        }
    }

    /// The note to save here after a connected survivor has told its view of the same peer. There
    /// is one only if that view is backed by a declaration, this host lacks the proof, the peer has
    /// not been back here, and both survivors have the same data generation.
    pub(crate) fn learn(
        &self,
        told: &PeerAbsence,
        declared: Option<&BitmapUuids>,
    ) -> Option<RewrittenUuids> {
        let since = told.since.as_ref()?;
        let is_proof = told.is_declared || declared == Some(since);
        let is_needed = !self.absence(declared).is_declared && self.since() != told.since;
        let has_met_peer = self.bitmap().contains(&0);
        (is_proof && is_needed && !has_met_peer && told.current == self.current())
            .then(|| self.standing_for(since))
    }

    /// The note to save after a promotion that has begun a generation without the peer. `before` is
    /// the metadata from before it. The old note is renewed if only the new generation has made it
    /// invalid.
    pub(crate) fn carry_over(&self, before: &AbsentPeer) -> Option<RewrittenUuids> {
        let original = before.original()?;
        (self.original().is_none() && self.bitmap() == before.bitmap())
            .then(|| self.standing_for(original))
    }

    fn current(&self) -> Vec<u64> {
        let volumes = self.volumes.iter();
        volumes.map(|volume| volume.current & !ROLE_BIT).collect()
    }

    fn bitmap(&self) -> Vec<u64> {
        let volumes = self.volumes.iter();
        volumes.map(|volume| volume.bitmap & !ROLE_BIT).collect()
    }

    /// The bitmap UUIDs from before a resync rewrote them, if the note about that still applies.
    fn original(&self) -> Option<&BitmapUuids> {
        let noted = self.rewritten.as_ref()?;
        // A peer that returns and is lost again leaves the generation of that time as its bitmap
        // UUID. So a bitmap UUID that was also the current one proves nothing in a later
        // generation.
        let could_recur = noted.bitmap.iter().any(|uuid| noted.current.contains(uuid));
        let holds =
            noted.bitmap == self.bitmap() && (!could_recur || noted.current == self.current());
        holds.then_some(&noted.original)
    }

    /// A note that the present UUIDs stand for `original`.
    fn standing_for(&self, original: &BitmapUuids) -> RewrittenUuids {
        RewrittenUuids {
            resource: self.resource.clone(),
            host: self.host.clone(),
            original: original.clone(),
            bitmap: self.bitmap(),
            current: self.current(),
        }
    }
}

impl PeerAbsence {
    /// Encodes this as one word of a request: `RESOURCE/HOST/CURRENT,…/SINCE,…/true`.
    pub(crate) fn word(&self) -> String {
        let current = join(&self.current, ",");
        let since = join(self.since.iter().flat_map(|since| &since.0), ",");
        let (resource, host) = (&self.resource, &self.host);
        format!("{resource}/{host}/{current}/{since}/{}", self.is_declared)
    }

    pub(crate) fn from_word(word: &str) -> Option<PeerAbsence> {
        let fields: Vec<&str> = word.split('/').collect();
        let [resource, host, current, since, is_declared] = fields[..] else {
            return None;
        };
        Some(PeerAbsence {
            resource: resource.parse().ok()?,
            host: host.parse().ok()?,
            current: numbers(current)?,
            since: match since {
                "" => None,
                list => Some(BitmapUuids(numbers(list)?)),
            },
            is_declared: is_declared.parse().ok()?,
        })
    }
}

fn numbers(list: &str) -> Option<Vec<u64>> {
    list.split(',').map(|number| number.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn declared() -> BitmapUuids {
        BitmapUuids(vec![10])
    }

    fn peer(current: u64, bitmap: u64, rewritten: Option<RewrittenUuids>) -> AbsentPeer {
        AbsentPeer {
            resource: "web".parse().unwrap(),
            host: "alpha".parse().unwrap(),
            volumes: vec![VolumeUuids { current, bitmap }],
            rewritten,
        }
    }

    #[test]
    fn two_survivors_vouch_for_each_other_in_turn() {
        let source = peer(31, 10, None).absence(Some(&declared()));
        let noted = peer(30, 20, None).learn(&source, None);
        let former_target = peer(41, 20, noted).absence(None);
        let noted = peer(40, 30, None).learn(&former_target, Some(&declared()));
        assert_eq!(peer(40, 30, noted).since(), Some(declared()));
    }

    #[test]
    fn a_return_ends_the_proof_also_if_the_peer_is_lost_again() {
        let source = peer(30, 10, None).absence(Some(&declared()));
        for rewritten in [20, 30] {
            let noted = peer(30, rewritten, None).learn(&source, None);
            assert_eq!(peer(30, rewritten, noted.clone()).since(), Some(declared()));
            assert_eq!(peer(30, 0, noted.clone()).since(), None);
            assert_ne!(peer(40, 30, noted).since(), Some(declared()));
        }
    }

    #[test]
    fn nothing_is_learnt_from_other_data_or_without_a_declaration() {
        let source = peer(30, 10, None);
        let told = source.absence(Some(&declared()));
        assert_eq!(peer(40, 30, None).learn(&told, None), None);
        assert_eq!(peer(30, 0, None).learn(&told, None), None);
        assert_eq!(peer(30, 20, None).learn(&source.absence(None), None), None);
    }

    #[test]
    fn a_word_is_read_as_it_was_written() {
        for bitmap in [0, 10] {
            let absence = peer(u64::MAX, bitmap, None).absence(Some(&declared()));
            assert_eq!(PeerAbsence::from_word(&absence.word()), Some(absence));
        }
        assert_eq!(PeerAbsence::from_word("web/alpha//10/true"), None);
    }
}
