//! Decides what the user of a resource needs this host for: its data, its vote, or nothing.

use super::third_hosts::ThirdHostsOfUse;
use super::{Certainty, Dependency, RemoteUse};
use crate::core::drbd::links::DrbdLink;
use crate::core::drbd::{Disk, Replica};
use crate::core::fleet::model::quorum::QuorumVotes;
use crate::core::fleet::model::resync::is_in_resync;

impl RemoteUse<'_> {
    /// What the user needs this host for, if anything, and how certain that is. The doubt comes
    /// from the third hosts without a key, which may or may not stay up.
    pub(super) fn need_and_certainty(
        &self,
        thirds: &ThirdHostsOfUse<'_>,
    ) -> Option<(Dependency, Certainty)> {
        // If the third hosts that are known to stay are enough, there is no dependency.
        let need_at_worst = self.need_despite(&thirds.staying)?;

        // It is certain if it would not even help that all hosts without a key stay up.
        let mut with_all = thirds.staying.clone();
        with_all.extend(&thirds.without_key);
        if let Some(need) = self.need_despite(&with_all) {
            return Some((need, Certainty::Certain));
        }

        // They would help. If the tiebreakers among them are not enough, it takes one with a disk.
        let mut with_tiebreakers = thirds.staying.clone();
        with_tiebreakers.extend(thirds.without_key.iter().filter(|link| link.is_diskless));
        if let Some(need) = self.need_despite(&with_tiebreakers) {
            return Some((need, Certainty::HostNotInspected));
        }
        Some((need_at_worst, Certainty::TiebreakerNotInspected))
    }

    /// Why the host that uses the resource still needs this one, if these third hosts stay up.
    fn need_despite(&self, staying: &[&DrbdLink<'_>]) -> Option<Dependency> {
        let has_other_disk = staying.iter().any(|link| !link.is_diskless);
        if !has_other_disk && let Some(need) = self.need_of_data() {
            return Some(need);
        }
        if !self.keeps_quorum_with(staying) {
            return Some(Dependency::Quorum);
        }
        None
    }

    /// The dependency of a user whose own disk is not UpToDate, while the one here has data for it.
    fn need_of_data(&self) -> Option<Dependency> {
        match self.unconnected_replica {
            None => self.need_of_data_by_link(),
            Some(user_replica) => self.need_of_data_by_answer(user_replica),
        }
    }

    /// The dependency if a volume is UpToDate here, and DRBD here shows that the user's is not.
    fn need_of_data_by_link(&self) -> Option<Dependency> {
        let is_good_here = |number: u32| {
            let mut volumes = self.replica.volumes.iter();
            volumes.any(|volume| volume.number == number && volume.disk == Disk::UpToDate)
        };
        let mut user_volumes = self.user_link.peer?.volumes.iter();
        let volume = user_volumes.find(|v| v.disk != Disk::UpToDate && is_good_here(v.number))?;
        Some(if is_in_resync(volume) {
            Dependency::Resync
        } else {
            Dependency::OnlyDisk
        })
    }

    /// The dependency of a user that is not connected, and has shown `user_replica` as its own.
    fn need_of_data_by_answer(&self, user_replica: &Replica) -> Option<Dependency> {
        // Without a connection, the data here may be old. It counts all the same, as long as a domU
        // could start from it.
        let mut volumes_here = self.replica.volumes.iter();
        let has_data = !volumes_here.any(|volume| volume.disk.is_unusable());
        (has_data && !user_replica.is_up_to_date()).then_some(Dependency::OnlyDisk)
    }

    /// Whether the user keeps its quorum if only these third hosts stay. This host counts as lost,
    /// not as shut down cleanly.
    fn keeps_quorum_with(&self, staying: &[&DrbdLink<'_>]) -> bool {
        let Some(configured) = self.configured.filter(|configured| configured.quorum) else {
            return true;
        };
        // The option that takes a vote away is one of the connection, so it holds at both ends.
        if !configured.counts_vote_of(&self.user_link.hosts) {
            return true;
        }
        let mut votes = QuorumVotes::default();
        let this_host_stays = false;
        votes.add(configured.has_diskless_volume(), this_host_stays);
        for third in &self.third_links {
            if configured.is_helped_to_quorum_by(&third.hosts) {
                votes.add(third.is_diskless, staying.contains(third));
            }
        }
        // The user's own vote is that of its disk, which stays only while it is UpToDate. A user
        // without a disk is no tiebreaker for itself, so it is not counted at all.
        let is_user_diskless = self.user_link.is_diskless;
        if !is_user_diskless {
            let user_vote_stays = self.is_user_up_to_date();
            votes.add(is_user_diskless, user_vote_stays);
        }
        votes.keeps_quorum()
    }

    fn is_user_up_to_date(&self) -> bool {
        match self.unconnected_replica {
            None => self.user_link.is_up_to_date(),
            Some(user_replica) => user_replica.is_up_to_date(),
        }
    }
}
