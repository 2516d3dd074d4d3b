//! The one verdict on a host that is absent, cut off, or without its disk.
//!
//! A start needs two answers about each such host: that it holds no newer data, and that it does not
//! run the guest. Each host may give them for a reason of its own. The gate, a failover and its plan
//! all collect an [`AbsentHost`] from what they have seen, and ask [`AbsentHost::verdict`].

use crate::core::drbd::Connection;
use crate::core::drbd::generation::DataGeneration;
use crate::core::drbd::links::{DrbdLink, links};
use crate::core::drbd::outdating::{self, Age};
use crate::core::replication::mismatch::HostReplica;

/// How DRBD here is connected to the host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DrbdContact {
    /// It is connected, and Secondary.
    Secondary,
    /// DRBD tries in vain to reach it, or might as well, and does not show it as Primary.
    Waiting,
    /// StandAlone, with fencing and with writes here. Only the generations tell if it is a split brain.
    Parted,
    /// It is Primary, or the link is StandAlone without fencing.
    Other,
}

/// What the host shows over ssh.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SshAnswer {
    /// It has not answered, or its replica can be neither compared nor outdated from here.
    None,
    /// It has no replica to start from: it is blank, or has lost its disk.
    NoReplica,
    /// It has an idle replica of this age, which it would outdate for a bid.
    Idle(Age),
}

/// All that is known of one such host, for one resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct AbsentHost {
    pub contact: DrbdContact,
    pub answer: SshAnswer,
    /// drbd.conf gives it no disk.
    pub is_diskless: bool,
    /// This disk and every survivor's have gone on without it, and nothing that it has written alone
    /// counts: it was declared dead, is blank, or was seen without its disk.
    pub is_behind: bool,
    /// A person or the cluster has said that it is off, and nothing has shown otherwise since.
    pub is_dead: bool,
    /// This host and every survivor, of which there is at least one, show it as Outdated.
    pub is_outdated_for_all: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NewerData {
    No,
    Unknown,
    Yes,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RunsGuest {
    No,
    /// No, because it is dead. Only that may overrule DRBD.
    Dead,
    /// No, once it has outdated its replica for a bid.
    NotAfterBid,
    Maybe,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct HostVerdict {
    pub newer_data: NewerData,
    pub runs_guest: RunsGuest,
}

impl DrbdContact {
    pub(crate) fn of(link: &DrbdLink<'_>) -> DrbdContact {
        match link.connection() {
            _ if link.is_secondary() => DrbdContact::Secondary,
            Some(Connection::Connecting | Connection::Unconnected) if !link.is_primary() => {
                DrbdContact::Waiting
            }
            _ if link.is_standalone_but_idle() => DrbdContact::Waiting,
            Some(Connection::StandAlone) if link.has_fencing => DrbdContact::Parted,
            _ => DrbdContact::Other,
        }
    }

    /// Whether the two ends may settle over ssh which of them goes on.
    pub(crate) fn allows_bid(self) -> bool {
        matches!(self, DrbdContact::Waiting | DrbdContact::Parted)
    }
}

impl AbsentHost {
    /// The host as far as DRBD here shows it.
    pub(crate) fn of(link: &DrbdLink<'_>) -> AbsentHost {
        AbsentHost {
            contact: DrbdContact::of(link),
            answer: SshAnswer::None,
            is_diskless: link.is_diskless,
            is_behind: false,
            is_dead: false,
            is_outdated_for_all: false,
        }
    }

    pub(crate) fn verdict(self) -> HostVerdict {
        let is_waiting = self.contact == DrbdContact::Waiting;
        // Without a disk that DRBD would promote, a host cannot write while it is cut off.
        let cannot_write = self.is_diskless || (is_waiting && self.is_outdated_for_all);
        let newer_data = match self.answer {
            SshAnswer::Idle(Age::Newer) => NewerData::Yes,
            SshAnswer::Idle(Age::Older | Age::Equal) => NewerData::No,
            _ if self.is_behind || cannot_write => NewerData::No,
            _ => NewerData::Unknown,
        };
        let runs_guest = match self.answer {
            _ if self.contact == DrbdContact::Secondary => RunsGuest::No,
            _ if is_waiting && self.is_dead => RunsGuest::Dead,
            SshAnswer::NoReplica => RunsGuest::No,
            _ if is_waiting && cannot_write => RunsGuest::No,
            SshAnswer::Idle(_) if self.contact.allows_bid() => RunsGuest::NotAfterBid,
            _ => RunsGuest::Maybe,
        };
        HostVerdict {
            newer_data,
            runs_guest,
        }
    }
}

impl HostVerdict {
    /// Whether the host lets a start go ahead without anybody's consent.
    pub(crate) fn allows_start(self) -> bool {
        self.newer_data == NewerData::No && self.runs_guest != RunsGuest::Maybe
    }
}

/// The age of the replica `there`, compared with the `own` generation of the one `here`. `None` if it
/// cannot be outdated from here. `links_here` are the links of `here`.
pub(crate) fn age_of(
    there: HostReplica<'_>,
    links_here: &[DrbdLink<'_>],
    own: &DataGeneration,
) -> Option<Age> {
    // This is the link to this host. A second one would lead to a host that nobody has asked.
    let mut unknown = links(there.replica, Some(there.configured));
    unknown.retain(|it| !links_here.iter().any(|known| known.hosts == it.hosts));
    let [link_to_here] = &unknown[..] else {
        return None;
    };
    if !DrbdContact::of(link_to_here).allows_bid() {
        return None;
    }
    let age = outdating::age(there.replica, there.configured, link_to_here.host()?, own)?;
    // A Primary that has died before it noticed the loss has marks, and no new generation.
    let has_marks = |link: &DrbdLink<'_>| link.peer.is_some_and(|it| it.out_of_sync_kib() > 0);
    let mut to_there = links_here.iter().filter(|it| it.leads_only_to(there.host));
    let may_have_more =
        has_marks(link_to_here) && !to_there.any(has_marks) && there.replica.may_be_newest();
    Some(if age == Age::Equal && may_have_more {
        Age::Newer
    } else {
        age
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_that_shows_newer_data_is_believed_whatever_is_known_here() {
        let behind = AbsentHost {
            contact: DrbdContact::Waiting,
            answer: SshAnswer::None,
            is_diskless: false,
            is_behind: true,
            is_dead: false,
            is_outdated_for_all: false,
        };
        let dead = AbsentHost {
            is_dead: true,
            ..behind
        };
        let connected = AbsentHost {
            contact: DrbdContact::Secondary,
            ..behind
        };
        let outdated = AbsentHost {
            is_behind: false,
            is_outdated_for_all: true,
            ..behind
        };
        for host in [behind, dead, connected, outdated] {
            assert_eq!(host.verdict().newer_data, NewerData::No, "{host:?}");
            let answer = SshAnswer::Idle(Age::Newer);
            let verdict = AbsentHost { answer, ..host }.verdict();
            assert_eq!(verdict.newer_data, NewerData::Yes, "{host:?}");
            assert!(!verdict.allows_start(), "{host:?}");
        }
    }
}
