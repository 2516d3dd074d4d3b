//! Chooses the advice for a domU that needs `recover`, which can do little without the other host.

use super::hosts::AnswerStatus;
use super::on_host::has_never_run;
use super::problem::Problem;
use super::{Domu, DomuOnHost};
use crate::core::advice::Advice;
use crate::core::names::{DomuName, HostName};

impl DomuOnHost<'_> {
    /// The other host of an unfinished migration, if DRBD has lost it and it may have the domU.
    pub(crate) fn lost_partner(&self) -> Option<&HostName> {
        let entry = self.state_entry.filter(|it| it.is_unfinished())?;
        let is_connected = self
            .links()
            .any(|link| link.may_lead_to(&entry.host) && link.is_connected());
        let is_lost = !self.disks.is_empty() && !is_connected;
        (is_lost && self.running_domain().is_none()).then_some(&entry.host)
    }

    /// How the domU gets started here if `host` is dead, once no domain is in the way.
    pub(crate) fn how_to_fail_over(&self, name: &DomuName, host: &HostName) -> Advice {
        if self
            .disks
            .iter()
            .any(|it| it.replica.reaches_no_usable_disk())
        {
            return Advice::bring_back(host);
        }
        Advice::failover_without(host, &self.absent_hosts_not_declared_dead(), name)
    }
}

impl Domu<'_> {
    /// What `status` advises if this problem of one host takes a `recover`.
    pub(super) fn how_to_recover(&self, on: &DomuOnHost<'_>, problem: &Problem) -> Vec<Advice> {
        let (name, partner) = (&self.name, on.lost_partner());
        let Some(host) = partner.or_else(|| problem.host_needed_by_recover(on)) else {
            return vec![Advice::recover(name)];
        };
        let later = Advice::recover_once_reachable(name, host);
        let has_domain_in_the_way = on.domains.iter().any(|it| !has_never_run(name, it.domain));
        match self.answer_status(host) {
            AnswerStatus::Answered | AnswerStatus::NotAsked => vec![Advice::recover(name)],
            // `recover` says what to do with a domain that would stand in the way of a failover.
            _ if partner.is_some() && has_domain_in_the_way => vec![Advice::recover(name)],
            AnswerStatus::Unanswered if partner.is_some() => {
                vec![later, on.how_to_fail_over(name, host)]
            }
            _ => vec![later],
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
