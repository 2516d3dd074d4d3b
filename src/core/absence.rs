//! Keeps the proof that a dead host has stayed away valid across resyncs between the surviving
//! hosts. This matters only for a resource with three or more disks.
//!
//! The proof is the bitmap UUID that DRBD keeps for the dead host: the last data generation that
//! this host has in common with it. A declaration that the host is dead is saved with that UUID,
//! and counts only while it is unchanged ([`crate::core::dead_host`]).
//!
//! An example, in which C is dead, and A and B both have the bitmap UUID 10 for it:
//!
//! 1. A resyncs B. On the target of a resync, DRBD 9 replaces the bitmap UUID of every absent peer
//!    with the target's own last generation, say 20. On B it now looks as if C had been back.
//! 2. A, the source, still has 10, and tells B so in a [`PeerAbsence`].
//! 3. Both have the same data generation, so B saves a *note* that its 20 stands for 10
//!    ([`RewrittenUuids`]). With that, B can do the same for A after a resync the other way.
//!
//! If C returns, its bitmap UUID is cleared on all survivors, and no note matches again.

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
    #[serde(rename = "current")]
    pub current_uuids: Vec<u64>,
    /// The generation since which the peer has been away. `None`: the metadata does not show one.
    #[serde(rename = "since")]
    pub away_since: Option<BitmapUuids>,
    /// An operator has declared the peer dead with this value of `away_since`.
    #[serde(rename = "is_declared")]
    pub is_declared_dead: bool,
}

/// Bitmap UUIDs that a resync has rewritten on this host, and what they were before.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RewrittenUuids {
    pub resource: ResourceName,
    pub host: HostName,
    /// The bitmap UUIDs from before the resync.
    original: BitmapUuids,
    /// The bitmap UUID of each volume when this note was made.
    bitmap: Vec<u64>,
    /// The current UUID of each volume when this note was made.
    current: Vec<u64>,
}

/// The metadata of a resource on this host about one absent peer.
#[derive(Debug, Clone)]
pub(crate) struct AbsentPeer {
    pub resource: ResourceName,
    pub host: HostName,
    pub volumes: Vec<VolumeUuids>,
    /// The saved note, which may no longer apply.
    pub rewritten_uuids: Option<RewrittenUuids>,
}

impl AbsentPeer {
    /// The generation since which the peer has been away. If a resync has rewritten the bitmap
    /// UUIDs here, these are the original ones from the note.
    pub(crate) fn bitmap_uuids_if_ahead(&self) -> Option<BitmapUuids> {
        self.original_bitmap_uuids()
            .cloned()
            .or_else(|| BitmapUuids::if_ahead_of_peer(&self.volumes))
    }

    /// What this host knows of the absent peer, for another survivor. `declared` has the UUIDs with
    /// which the peer was declared dead here.
    pub(crate) fn to_peer_absence(&self, declared: Option<&BitmapUuids>) -> PeerAbsence {
        let away_since = self.bitmap_uuids_if_ahead();
        let is_declared_here = declared.is_some() && away_since.as_ref() == declared;
        PeerAbsence {
            resource: self.resource.clone(),
            host: self.host.clone(),
            current_uuids: self.current_uuids(),
            // A note is only made for UUIDs that some survivor has a declaration for.
            is_declared_dead: is_declared_here || self.original_bitmap_uuids().is_some(),
            away_since,
        }
    }

    /// The note to save here after a connected survivor has told its view of the same peer. `None`
    /// if this host does not need that survivor's proof, or cannot adopt it.
    pub(crate) fn note_from_survivor(
        &self,
        survivor_view: &PeerAbsence,
        declared: Option<&BitmapUuids>,
    ) -> Option<RewrittenUuids> {
        let since = survivor_view.away_since.as_ref()?;
        // Only a declaration, there or here, needs the proof.
        if !survivor_view.is_declared_dead && declared != Some(since) {
            return None;
        }
        // This host has a proof of its own, or the same UUIDs already.
        let own_view = self.to_peer_absence(declared);
        if own_view.is_declared_dead || own_view.away_since == survivor_view.away_since {
            return None;
        }
        // DRBD clears the bitmap UUID when the peer has been back.
        if self.bitmap_uuids().contains(&0) {
            return None;
        }
        // The survivor's proof is about its own data, so it holds here only for the same data.
        if survivor_view.current_uuids != own_view.current_uuids {
            return None;
        }
        Some(self.note_standing_for(since))
    }

    /// The note to save after a promotion that has begun a generation without the peer. `before` is
    /// the metadata from before the promotion. A new current UUID can make the old note invalid,
    /// so the note is renewed if the bitmap UUIDs are still the same.
    pub(crate) fn note_after_promotion(&self, before: &AbsentPeer) -> Option<RewrittenUuids> {
        let original = before.original_bitmap_uuids()?;
        let is_note_invalid = self.original_bitmap_uuids().is_none();
        if is_note_invalid && self.bitmap_uuids() == before.bitmap_uuids() {
            Some(self.note_standing_for(original))
        } else {
            None
        }
    }

    fn current_uuids(&self) -> Vec<u64> {
        let volumes = self.volumes.iter();
        volumes.map(|volume| volume.current & !ROLE_BIT).collect()
    }

    fn bitmap_uuids(&self) -> Vec<u64> {
        let volumes = self.volumes.iter();
        volumes.map(|volume| volume.bitmap & !ROLE_BIT).collect()
    }

    /// The bitmap UUIDs from before a resync rewrote them, if the note about that still applies.
    fn original_bitmap_uuids(&self) -> Option<&BitmapUuids> {
        let noted = self.rewritten_uuids.as_ref()?;
        // If the peer returns and is lost again, the current UUID becomes its bitmap UUID, and a
        // new generation begins. So a noted bitmap UUID that was also the current one would look
        // unchanged after such a return. Only an unchanged current UUID rules that out.
        let could_recur = noted.bitmap.iter().any(|uuid| noted.current.contains(uuid));
        let still_applies = noted.bitmap == self.bitmap_uuids()
            && (!could_recur || noted.current == self.current_uuids());
        still_applies.then_some(&noted.original)
    }

    /// A note that the present UUIDs stand for `original`.
    fn note_standing_for(&self, original: &BitmapUuids) -> RewrittenUuids {
        RewrittenUuids {
            resource: self.resource.clone(),
            host: self.host.clone(),
            original: original.clone(),
            bitmap: self.bitmap_uuids(),
            current: self.current_uuids(),
        }
    }
}

impl PeerAbsence {
    /// Encodes this as one word of a request: `RESOURCE/HOST/CURRENT,…/SINCE,…/true`.
    pub(crate) fn to_request_word(&self) -> String {
        let current = join(&self.current_uuids, ",");
        let since = join(self.away_since.iter().flat_map(|since| &since.0), ",");
        let (resource, host) = (&self.resource, &self.host);
        format!(
            "{resource}/{host}/{current}/{since}/{}",
            self.is_declared_dead
        )
    }

    pub(crate) fn from_request_word(word: &str) -> Option<PeerAbsence> {
        let fields: Vec<&str> = word.split('/').collect();
        let [resource, host, current, since, is_declared] = fields[..] else {
            return None;
        };
        Some(PeerAbsence {
            resource: resource.parse().ok()?,
            host: host.parse().ok()?,
            current_uuids: parse_uuids(current)?,
            away_since: match since {
                "" => None,
                list => Some(BitmapUuids(parse_uuids(list)?)),
            },
            is_declared_dead: is_declared.parse().ok()?,
        })
    }
}

fn parse_uuids(list: &str) -> Option<Vec<u64>> {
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
            rewritten_uuids: rewritten,
        }
    }

    #[test]
    fn two_survivors_vouch_for_each_other_in_turn() {
        let source = peer(31, 10, None).to_peer_absence(Some(&declared()));
        let noted = peer(30, 20, None).note_from_survivor(&source, None);
        let former_target = peer(41, 20, noted).to_peer_absence(None);
        let noted = peer(40, 30, None).note_from_survivor(&former_target, Some(&declared()));
        assert_eq!(
            peer(40, 30, noted).bitmap_uuids_if_ahead(),
            Some(declared())
        );
    }

    #[test]
    fn a_return_ends_the_proof_also_if_the_peer_is_lost_again() {
        let source = peer(30, 10, None).to_peer_absence(Some(&declared()));
        for rewritten in [20, 30] {
            let noted = peer(30, rewritten, None).note_from_survivor(&source, None);
            assert_eq!(
                peer(30, rewritten, noted.clone()).bitmap_uuids_if_ahead(),
                Some(declared())
            );
            assert_eq!(peer(30, 0, noted.clone()).bitmap_uuids_if_ahead(), None);
            assert_ne!(
                peer(40, 30, noted).bitmap_uuids_if_ahead(),
                Some(declared())
            );
        }
    }

    #[test]
    fn nothing_is_learnt_from_other_data_or_without_a_declaration() {
        let source = peer(30, 10, None);
        let told = source.to_peer_absence(Some(&declared()));
        assert_eq!(peer(40, 30, None).note_from_survivor(&told, None), None);
        assert_eq!(peer(30, 0, None).note_from_survivor(&told, None), None);
        assert_eq!(
            peer(30, 20, None).note_from_survivor(&source.to_peer_absence(None), None),
            None
        );
    }

    #[test]
    fn a_word_is_read_as_it_was_written() {
        for bitmap in [0, 10] {
            let absence = peer(u64::MAX, bitmap, None).to_peer_absence(Some(&declared()));
            assert_eq!(
                PeerAbsence::from_request_word(&absence.to_request_word()),
                Some(absence)
            );
        }
        assert_eq!(PeerAbsence::from_request_word("web/alpha//10/true"), None);
    }
}
