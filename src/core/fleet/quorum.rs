//! Foresees whether a host keeps DRBD's `quorum majority` when it loses others.

use super::on_host::DiskOnHost;
use crate::core::names::HostName;

/// The hosts of a resource. Only disks vote, and most of the tiebreakers decide a tie
/// (`drbd_state.c`, `calc_quorum`).
#[derive(Debug, Default)]
pub(super) struct QuorumVotes {
    disks: usize,
    disks_left: usize,
    tiebreakers: usize,
    tiebreakers_left: usize,
}

impl QuorumVotes {
    pub(super) fn add(&mut self, is_diskless: bool, stays: bool) {
        if is_diskless {
            self.tiebreakers += 1;
            self.tiebreakers_left += usize::from(stays);
        } else {
            self.disks += 1;
            self.disks_left += usize::from(stays);
        }
    }

    pub(super) fn keep_quorum(&self) -> bool {
        let is_tie = 2 * self.disks_left == self.disks;
        2 * self.disks_left > self.disks || is_tie && 2 * self.tiebreakers_left > self.tiebreakers
    }
}

impl DiskOnHost<'_> {
    /// Whether the disk has a quorum now, and would lose it with the death of that host.
    pub(super) fn needs_for_quorum(&self, dead: &HostName) -> bool {
        let Some(file) = self.file.filter(|it| it.quorum && !self.lacks_quorum()) else {
            return false;
        };
        let mut votes = QuorumVotes::default();
        votes.add(file.is_diskless(), true);
        // Absent disks lose their votes if all of them are Outdated.
        let mut has_rival = false;
        for link in &self.links {
            let stays = link.is_connected() && !link.leads_to(dead);
            votes.add(link.is_diskless, stays);
            has_rival |= !stays && !link.is_diskless && !link.is_outdated();
        }
        has_rival && !votes.keep_quorum()
    }
}
