//! Chooses the advice for a domU that needs `recover`, which can do little without the other host.

use super::hosts::AnswerStatus;
use super::problem::Problem;
use super::{Domu, DomuOnHost};
use crate::core::advice::Advice;
use crate::core::failover;
use crate::core::migration::split_brain::is_connected;
use crate::core::names::HostName;
use crate::core::snapshot::DomuSnapshot;

impl DomuSnapshot {
    /// How the domU's unfinished migration is ended, if its other host has not been heard.
    pub(crate) fn how_to_recover(&self) -> Vec<Advice> {
        match self.lost_partner() {
            Some(host) => self.how_to_recover_without(host),
            None => vec![Advice::recover(&self.domu)],
        }
    }

    /// The other host of an unfinished migration, if DRBD has lost it and it may have the domU.
    fn lost_partner(&self) -> Option<&HostName> {
        let entry = self.state_entry.as_ref().filter(|it| it.is_unfinished())?;
        let is_lost = self.all_replicas().next().is_some() && self.is_cut_off_from(&entry.host);
        (is_lost && self.running_domain().is_none()).then_some(&entry.host)
    }

    /// The advice for a domU that may be on `peer`, which does not answer.
    pub(crate) fn how_to_recover_without(&self, peer: &HostName) -> Vec<Advice> {
        let mut advice = vec![Advice::recover_once_reachable(&self.domu, peer)];
        // A peer to which DRBD is connected is not dead. `failover` starts the domU from its disk,
        // because the memory of a suspended domain is older if the domU has run on the peer.
        if self.is_cut_off_from(peer) {
            advice.push(failover::advice_if_dead(self, peer).on(&self.host));
        }
        advice
    }

    fn is_cut_off_from(&self, peer: &HostName) -> bool {
        !self.all_replicas().any(|it| is_connected(it, peer))
    }
}

impl Domu<'_> {
    /// What `status` advises if this problem of one host takes a `recover`.
    pub(super) fn how_to_recover(&self, on: &DomuOnHost<'_>, problem: &Problem) -> Vec<Advice> {
        let partner = on.snapshot.and_then(DomuSnapshot::lost_partner);
        let Some(host) = partner.or_else(|| problem.host_needed_by_recover(on)) else {
            return vec![Advice::recover(&self.name)];
        };
        match (self.answer_status(host), on.snapshot) {
            (AnswerStatus::Answered | AnswerStatus::NotAsked, _) => {
                vec![Advice::recover(&self.name)]
            }
            (AnswerStatus::Unanswered, Some(snapshot)) if partner.is_some() => {
                snapshot.how_to_recover_without(host)
            }
            _ => vec![Advice::recover_once_reachable(&self.name, host)],
        }
    }
}

impl Problem {
    /// The host that `recover` has to ask before it can do anything about this problem.
    fn host_needed_by_recover<'a>(&'a self, on: &'a DomuOnHost<'_>) -> Option<&'a HostName> {
        match self {
            Problem::VisitorGone(host) | Problem::RunsHereButRecordedOn(host) => Some(host),
            Problem::MayRunTwice(peer) | Problem::ProbablyRunningTwice(peer) => peer.host.as_ref(),
            Problem::StandAlone => match on.table_hosts {
                Some([standby]) if on.disks.iter().all(|disk| disk.links.len() == 1) => {
                    Some(standby)
                }
                _ => on.links().find(|link| link.is_standalone())?.host(),
            },
            _ => None,
        }
    }
}
