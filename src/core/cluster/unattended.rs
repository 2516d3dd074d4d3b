//! The rules for a failover without a person. They come on top of those of a typed one.

use crate::core::cluster::attributes::NodeAttributes;
use crate::core::cluster::status::ClusterStatus;
use crate::core::drbd::links::{DrbdLink, links};
use crate::core::drbd::{Fencing, Replica, ResourceConfig, Suspension};
use crate::core::report::advice::Note;
use crate::core::report::message::{Message, ToMessage};
use crate::core::report::names::{HostName, ResourceName};
use crate::core::stored::failover_result::FailoverResult;
use crate::core::stored::state_file::Moment;
use crate::msg;
use serde::{Deserialize, Serialize};

/// How long DRBD may take to notice that a fenced host is gone, in seconds. A connection after that
/// is a sign of life.
const TIME_TO_NOTICE: u64 = 120;

/// The seconds before a failover is tried again. They double with each attempt, up to the second.
const FIRST_RETRY: u64 = 15;
const SLOWEST_RETRY: u64 = 300;

/// The [`FenceRecord`]s of this host.
pub(crate) const FENCES_FILE: &str = "/run/xen-migrate/fences.json";

/// What one host has done about a fence that stands.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FenceRecord {
    pub host: HostName,
    pub first_seen: Moment,
    /// The failover is complete, whichever host has done it.
    pub is_done: bool,
    /// The failovers that this host has run, and that have left something undone.
    pub failed_attempts: u32,
    pub next_attempt: Moment,
    /// What has come of this host's last failover.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub result: Option<FailoverResult>,
    /// The obstacles in that result. 0.10.0 cannot parse a record without this key, and tells of the
    /// result only if the list has an entry.
    #[serde(default, rename = "complaints")]
    pub obstacles_as_text: Vec<ObstacleText>,
}

/// An obstacle in the form that 0.10.0 expects.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObstacleText {
    text: String,
    command: Option<String>,
}

/// What a member says of the fence of a host that has pinged it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct FenceReport {
    /// This member has seen that no fence of that host stands or is under way, or has ended it.
    pub is_clear: bool,
    /// Its word then holds for all hosts that could act on a fence.
    pub has_quorum: bool,
}

impl FenceRecord {
    pub(crate) fn new(host: HostName, now: Moment) -> FenceRecord {
        FenceRecord {
            host,
            first_seen: now,
            is_done: false,
            failed_attempts: 0,
            next_attempt: now,
            result: None,
            obstacles_as_text: Vec::new(),
        }
    }

    pub(crate) fn is_due(&self, now: Moment) -> bool {
        // A clock that was set back must not postpone it.
        let wait = self.next_attempt.0.saturating_sub(now.0);
        !self.is_done && (wait == 0 || wait > SLOWEST_RETRY)
    }

    /// Whether the coordinator has had the time to begin, so that other hosts may step in.
    pub(crate) fn has_waited_for_coordinator(&self, now: Moment) -> bool {
        now.0.abs_diff(self.first_seen.0) >= FIRST_RETRY
    }

    pub(crate) fn is_incomplete(&self) -> bool {
        !self.is_done && self.failed_attempts > 0
    }

    /// Whether DRBD may still show its connection from before the fence. A failover ends only once
    /// that is gone.
    pub(crate) fn is_recent(&self, now: Moment) -> bool {
        !self.is_done && now.0.abs_diff(self.first_seen.0) < TIME_TO_NOTICE
    }

    pub(crate) fn record_result(&mut self, result: FailoverResult) {
        let as_text = |note: &Note| ObstacleText {
            text: note.to_message().english(),
            command: None,
        };
        self.obstacles_as_text = result.obstacles().iter().map(as_text).collect();
        self.result = Some(result);
    }

    pub(crate) fn schedule_retry(&mut self, now: Moment) {
        let wait = FIRST_RETRY << self.failed_attempts.min(5);
        self.next_attempt = Moment(now.0 + wait.min(SLOWEST_RETRY));
        self.failed_attempts += 1;
    }
}

/// Whether every write that a Primary of this resource confirms is on its peers too, or else the
/// cluster knows that they are old. That takes protocol C, and a handler that stops the writes.
pub(crate) fn is_protected(
    configured: &ResourceConfig,
    in_force: &Fencing,
    has_our_handler: bool,
) -> bool {
    let mut peers = configured.peers.iter();
    let is_synchronous = peers.all(|peer| peer.diskless || peer.protocol.is_none());
    is_synchronous && has_our_handler && *in_force == Fencing::Stonith
}

/// Whether the writes of a Primary wait for an answer about a lost peer. DRBD 8 does not say why it
/// has suspended them, but after an answer it shows that peer as Outdated. DRBD 9 waits for an
/// answer about a tiebreaker too.
pub(crate) fn is_stalled_by_fencing(replica: &Replica, configured: &ResourceConfig) -> bool {
    let may_be_fencing =
        |why: &Suspension| matches!(why, Suspension::Fencing | Suspension::Unexplained);
    let is_unanswered = |link: &DrbdLink<'_>| !link.is_connected() && !link.is_outdated();
    configured.options.fencing == Fencing::Stonith
        && replica.is_primary_on_good_data()
        && !replica.suspended.is_empty()
        && replica.suspended.iter().all(may_be_fencing)
        && links(replica, Some(configured)).iter().any(is_unanswered)
}

/// Disks that are to go on without dead hosts.
pub(crate) struct DisksWithoutPeers<'a> {
    /// Each dead host, with those of the resources of which it has a disk.
    pub dead_hosts: Vec<(&'a HostName, Vec<&'a ResourceName>)>,
    /// The resources that may be used only because those hosts are dead.
    pub resources: &'a [ResourceName],
    pub has_shared_resource: bool,
    /// The resources that drbd.conf here does not [protect](is_protected). What a dead host has
    /// recorded of its own can be half a minute old.
    pub unprotected_here: Vec<ResourceName>,
}

impl DisksWithoutPeers<'_> {
    /// An attribute of old data is a further reason, which also holds for a person.
    pub(crate) fn why_it_needs_a_person(
        &self,
        status: &ClusterStatus,
        attributes: &NodeAttributes,
    ) -> Option<Message> {
        for (host, its_resources) in &self.dead_hosts {
            if !status.watches_hosts || !status.is_down(host) {
                return Some(msg!("the cluster has not fenced {}", host));
            }
            if self.has_shared_resource {
                return Some(msg!(
                    "a domU on a shared resource is not started unattended"
                ));
            }
            if let Some(name) = its_resources.iter().find(|name| {
                !attributes.was_protected(host, name) || self.unprotected_here.contains(name)
            }) {
                return Some(msg!(
                    "{} may have confirmed writes that DRBD {} here lacks: it did not have the cluster's handlers and protocol C",
                    host,
                    name
                ));
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retries_slow_down_but_never_end() {
        let mut now = Moment(1000);
        let mut record = FenceRecord::new("alpha".parse().unwrap(), now);
        let mut waits = Vec::new();
        for _ in 0..100 {
            assert!(record.is_due(now));
            record.schedule_retry(now);
            assert!(!record.is_due(now));
            waits.push(record.next_attempt.0 - now.0);
            now = record.next_attempt;
        }
        assert_eq!(waits[..7], [15, 30, 60, 120, 240, 300, 300]);
        assert!(record.is_due(Moment(0)), "after the clock was set back");
    }
}
