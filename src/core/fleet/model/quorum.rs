//! Foresees whether a host keeps DRBD's `quorum majority` when it loses others.

use super::DiskOnHost;
use crate::core::report::names::HostName;

/// Counts the hosts of a resource, and those of them that stay. Only disks vote, and a majority of
/// the tiebreakers decides a tie (`drbd_state.c`, `calc_quorum`).
#[derive(Debug, Default)]
pub(crate) struct QuorumVotes {
    disks: usize,
    staying_disks: usize,
    tiebreakers: usize,
    staying_tiebreakers: usize,
}

impl QuorumVotes {
    /// Counts one host. A diskless one is a tiebreaker.
    pub(in crate::core::fleet) fn add(&mut self, is_diskless: bool, stays: bool) {
        if is_diskless {
            self.tiebreakers += 1;
            self.staying_tiebreakers += usize::from(stays);
        } else {
            self.disks += 1;
            self.staying_disks += usize::from(stays);
        }
    }

    pub(in crate::core::fleet) fn keeps_quorum(&self) -> bool {
        let is_tie = 2 * self.staying_disks == self.disks;
        2 * self.staying_disks > self.disks
            || (is_tie && 2 * self.staying_tiebreakers > self.tiebreakers)
    }
}

impl DiskOnHost<'_> {
    /// Whether the disk has a quorum now, and would lose it with the death of that host.
    pub(in crate::core::fleet) fn needs_for_quorum(&self, dead: &HostName) -> bool {
        let Some(file) = self.configured else {
            return false;
        };
        if !file.quorum || self.lacks_quorum() {
            return false;
        }
        let mut votes = QuorumVotes::default();
        // This host itself stays.
        votes.add(file.has_diskless_volume(), true);
        // Absent disks lose their votes if all of them are Outdated. So the quorum is only at risk
        // if one of them is not.
        let mut has_absent_voter = false;
        let links = self.links.iter();
        for link in links.filter(|link| file.is_helped_to_quorum_by(&link.hosts)) {
            let stays = link.is_connected() && !link.leads_to(dead);
            votes.add(link.is_diskless, stays);
            has_absent_voter |= !stays && !link.is_diskless && !link.is_outdated();
        }
        has_absent_voter && !votes.keeps_quorum()
    }
}
