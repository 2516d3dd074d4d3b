//! Keeps the proof that a dead host has stayed away valid across resyncs between the surviving
//! hosts. This matters only for a resource with three or more disks.
//!
//! The *proof* is the bitmap UUID that DRBD keeps for the dead host: the last data generation that
//! this host has in common with it. A declaration that the host is dead is saved with that UUID,
//! and counts only while it is unchanged ([`crate::core::stored::dead_host`]).
//!
//! An example, in which C is dead, and A and B both have the bitmap UUID 10 for it:
//!
//! 1. A resyncs B. On the target of a resync, DRBD 9 replaces the bitmap UUID of every absent peer
//!    with the target's own last generation, say 20. On B it now looks as if C had been back.
//! 2. A, the source, still has 10, and tells B so in a [`SurvivorView`].
//! 3. Both have the same data generation, so A's proof holds for B too. B saves an *alias*: its
//!    20 stands for 10 ([`RewrittenUuids`]).
//! 4. If B later resyncs A, it is A that loses the 10. B tells it the 10 from its alias, and A saves
//!    an alias in turn.
//!
//! If C returns, its bitmap UUID is cleared on all survivors, and no alias matches again.
//!
//! A resource has these UUIDs once for each volume. A [`BitmapUuids`] is always a proof, while a
//! `Vec<u64>` is just what the metadata has, and may prove nothing.

use crate::core::drbd::generation::{ROLE_BIT, VolumeUuids};
use crate::core::report::names::{HostName, ResourceName, join};
use crate::core::stored::dead_host::BitmapUuids;
use serde::{Deserialize, Serialize};

/// What one survivor tells another about an absent peer of a resource.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SurvivorView {
    pub resource: ResourceName,
    /// The absent peer.
    pub host: HostName,
    /// The survivor's current UUID of each volume.
    #[serde(rename = "current")]
    pub current_uuids: Vec<u64>,
    /// The survivor's proof: the generation since which the peer has been away. `None`: it has
    /// none.
    #[serde(rename = "since")]
    pub away_since: Option<BitmapUuids>,
    /// An operator has declared the peer dead with this value of `away_since`, on the survivor that
    /// tells it or on another.
    #[serde(rename = "is_declared")]
    pub is_declared_dead: bool,
}

/// Says that the bitmap UUIDs on this host, which a resync has rewritten, stand for an earlier
/// proof.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RewrittenUuids {
    pub resource: ResourceName,
    /// The absent peer.
    pub host: HostName,
    /// The proof: 10 in the example.
    original: BitmapUuids,
    /// The bitmap UUID of each volume when this alias was made: 20 in the example.
    bitmap: Vec<u64>,
    /// The current UUID of each volume when this alias was made.
    current: Vec<u64>,
}

/// What this host has about one absent peer of a resource: DRBD's metadata, and any saved alias.
#[derive(Debug, Clone)]
pub(crate) struct AbsentPeer {
    pub resource: ResourceName,
    /// The absent peer.
    pub host: HostName,
    pub volumes: Vec<VolumeUuids>,
    /// The saved alias, which may no longer apply.
    pub rewritten_uuids: Option<RewrittenUuids>,
}

impl AbsentPeer {
    /// This host's proof: the generation since which the peer has been away. It comes from the alias
    /// if that still applies, and otherwise from the metadata. The metadata proves nothing unless
    /// every volume has begun a generation without the peer.
    pub(crate) fn proof_of_absence(&self) -> Option<BitmapUuids> {
        self.proof_from_alias()
            .cloned()
            .or_else(|| BitmapUuids::if_ahead_of_peer(&self.volumes))
    }

    /// The proof in the saved alias, unless the peer may have been back since the alias was made.
    fn proof_from_alias(&self) -> Option<&BitmapUuids> {
        let alias = self.rewritten_uuids.as_ref()?;
        if alias.bitmap != self.bitmap_of_each_volume() {
            return None;
        }
        // An unchanged bitmap UUID is usually enough. The exception is an alias that was made while
        // the bitmap UUID and the current UUID were the same, say 30:
        //
        // 1. The peer returns, and DRBD clears the bitmap UUID.
        // 2. The peer is lost again. DRBD makes the current 30 the bitmap UUID, and begins 40.
        //
        // The bitmap UUID is 30 again, and only the current UUID shows that something has happened.
        let could_bitmap_recur = alias.bitmap.iter().any(|uuid| alias.current.contains(uuid));
        if could_bitmap_recur && alias.current != self.current_of_each_volume() {
            return None;
        }
        Some(&alias.original)
    }

    /// What this host tells another survivor. `declared_here` is the proof that was saved when the
    /// peer was declared dead on this host, if it was.
    pub(crate) fn to_survivor_view(&self, declared_here: Option<&BitmapUuids>) -> SurvivorView {
        let away_since = self.proof_of_absence();
        let matches_declaration = declared_here.is_some() && away_since.as_ref() == declared_here;
        // An alias is made only for a proof with which some survivor has declared the peer dead.
        let is_proof_from_alias = self.proof_from_alias().is_some();
        SurvivorView {
            resource: self.resource.clone(),
            host: self.host.clone(),
            current_uuids: self.current_of_each_volume(),
            away_since,
            is_declared_dead: matches_declaration || is_proof_from_alias,
        }
    }

    /// The alias by which this host adopts the proof of a connected survivor, as in step 3 of the
    /// example. `None` if it does not need that proof, or cannot adopt it. `declared_here` is the
    /// proof that was saved when the peer was declared dead on this host, if it was.
    pub(crate) fn alias_for_adopted_proof(
        &self,
        their_view: &SurvivorView,
        declared_here: Option<&BitmapUuids>,
    ) -> Option<RewrittenUuids> {
        let their_proof = their_view.away_since.as_ref()?;
        // A proof is of use only if the peer was declared dead with it, on whichever survivor.
        if !their_view.is_declared_dead && declared_here != Some(their_proof) {
            return None;
        }
        // This host needs nothing if its own proof is that of a declaration, or is the same anyway.
        let our_view = self.to_survivor_view(declared_here);
        if our_view.is_declared_dead || our_view.away_since == their_view.away_since {
            return None;
        }
        // DRBD clears the bitmap UUID when the peer has been back.
        if self.bitmap_of_each_volume().contains(&0) {
            return None;
        }
        // The survivor's proof is about its own data, so it holds here only for the same data.
        if their_view.current_uuids != our_view.current_uuids {
            return None;
        }
        Some(self.alias_standing_for(their_proof))
    }

    /// A new alias for the same proof, if a promotion has made the saved one invalid. `before` is
    /// from before the promotion, and `self` from after it.
    ///
    /// The promotion has begun a generation without the peer, and so has changed the current UUID.
    /// [`Self::proof_from_alias`] may take that for a return of the peer, but here the cause is
    /// known.
    pub(crate) fn renewed_alias(&self, before: &AbsentPeer) -> Option<RewrittenUuids> {
        let proof = before.proof_from_alias()?;
        // The saved alias still applies.
        if self.proof_from_alias().is_some() {
            return None;
        }
        // Only a new current UUID is excused. With another bitmap UUID the proof is lost.
        if self.bitmap_of_each_volume() != before.bitmap_of_each_volume() {
            return None;
        }
        Some(self.alias_standing_for(proof))
    }

    /// The alias by which the present UUIDs stand for `proof`.
    fn alias_standing_for(&self, proof: &BitmapUuids) -> RewrittenUuids {
        RewrittenUuids {
            resource: self.resource.clone(),
            host: self.host.clone(),
            original: proof.clone(),
            bitmap: self.bitmap_of_each_volume(),
            current: self.current_of_each_volume(),
        }
    }

    /// The current UUIDs, without the bit in which DRBD keeps the role.
    fn current_of_each_volume(&self) -> Vec<u64> {
        let volumes = self.volumes.iter();
        volumes.map(|volume| volume.current & !ROLE_BIT).collect()
    }

    /// The bitmap UUIDs for the peer, without the bit in which DRBD keeps the role.
    fn bitmap_of_each_volume(&self) -> Vec<u64> {
        let volumes = self.volumes.iter();
        volumes.map(|volume| volume.bitmap & !ROLE_BIT).collect()
    }
}

impl SurvivorView {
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

    pub(crate) fn from_request_word(word: &str) -> Option<SurvivorView> {
        let fields: Vec<&str> = word.split('/').collect();
        let [resource, host, current, since, is_declared] = fields[..] else {
            return None;
        };
        Some(SurvivorView {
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
        let source = peer(31, 10, None).to_survivor_view(Some(&declared()));
        let recorded = peer(30, 20, None).alias_for_adopted_proof(&source, None);
        let former_target = peer(41, 20, recorded).to_survivor_view(None);
        let recorded =
            peer(40, 30, None).alias_for_adopted_proof(&former_target, Some(&declared()));
        assert_eq!(peer(40, 30, recorded).proof_of_absence(), Some(declared()));
    }

    #[test]
    fn a_return_ends_the_proof_also_if_the_peer_is_lost_again() {
        let source = peer(30, 10, None).to_survivor_view(Some(&declared()));
        for rewritten in [20, 30] {
            let recorded = peer(30, rewritten, None).alias_for_adopted_proof(&source, None);
            assert_eq!(
                peer(30, rewritten, recorded.clone()).proof_of_absence(),
                Some(declared())
            );
            assert_eq!(peer(30, 0, recorded.clone()).proof_of_absence(), None);
            assert_ne!(peer(40, 30, recorded).proof_of_absence(), Some(declared()));
        }
    }

    #[test]
    fn nothing_is_learnt_from_other_data_or_without_a_declaration() {
        let source = peer(30, 10, None);
        let told = source.to_survivor_view(Some(&declared()));
        assert_eq!(
            peer(40, 30, None).alias_for_adopted_proof(&told, None),
            None
        );
        assert_eq!(peer(30, 0, None).alias_for_adopted_proof(&told, None), None);
        assert_eq!(
            peer(30, 20, None).alias_for_adopted_proof(&source.to_survivor_view(None), None),
            None
        );
    }

    #[test]
    fn a_word_is_read_as_it_was_written() {
        for bitmap in [0, 10] {
            let absence = peer(u64::MAX, bitmap, None).to_survivor_view(Some(&declared()));
            assert_eq!(
                SurvivorView::from_request_word(&absence.to_request_word()),
                Some(absence)
            );
        }
        assert_eq!(SurvivorView::from_request_word("web/alpha//10/true"), None);
    }
}
