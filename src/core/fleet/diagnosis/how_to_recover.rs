//! Chooses the advice for a domU that needs `recover`, which can do little without the other host.

use super::Problem;
use crate::core::drbd::Replica;
use crate::core::fleet::model::{AnswerStatus, DiskOnHost, Domu, DomuOnHost, NoAnswerKind};
use crate::core::report::advice::Advice;
use crate::core::report::names::{DomuName, HostName};

impl DomuOnHost<'_> {
    pub(super) fn can_ask_others(&self) -> bool {
        self.view.is_none_or(|it| !it.has_no_key)
    }

    /// The other host of an unfinished migration, if DRBD has lost it.
    fn unconnected_partner(&self) -> Option<&HostName> {
        let entry = self.state_entry.filter(|it| it.is_unfinished())?;
        let mut links = self.links();
        let is_connected = links.any(|it| it.may_lead_to(&entry.host) && it.is_connected());
        (!self.disks.is_empty() && !is_connected).then_some(&entry.host)
    }

    /// That host, if it may have the domU. No failover helps one that is in use on another.
    pub(crate) fn lost_partner(&self) -> Option<&HostName> {
        let is_elsewhere = self.exclusive_disk_links().any(|link| link.is_primary());
        self.unconnected_partner()
            .filter(|_| self.running_domain().is_none() && !is_elsewhere)
    }

    /// For an unfinished migration whose other host is not known to answer.
    pub(crate) fn how_to_end_migration(&self, name: &DomuName) -> Advice {
        let declared = self.view.map_or(&[][..], |it| &it.dead_hosts);
        let is_needed = |host: &&HostName| {
            let is_lost = self.is_retired(host) || self.is_declared_dead(host, declared);
            !is_lost || self.entry_recoverable_without_peer().is_none()
        };
        match self.unconnected_partner().filter(is_needed) {
            Some(host) => Advice::recover_once_reachable(name, host),
            None => Advice::recover(name),
        }
    }

    /// How the domU gets started here if `host` is dead, once no domain is in the way.
    pub(crate) fn how_to_fail_over(&self, name: &DomuName, host: &HostName) -> Advice {
        let mut replicas = self.disks.iter().map(|disk| disk.replica);
        if replicas.any(Replica::reaches_no_usable_disk) {
            return Advice::bring_back(host);
        }
        Advice::failover_without(host, &self.absent_hosts_not_declared_dead(), name)
    }
}

impl Domu<'_> {
    /// What `status` advises if this problem of one host takes a `recover`.
    pub(super) fn how_to_recover(&self, on: &DomuOnHost<'_>, problem: &Problem) -> Vec<Advice> {
        let (name, partner) = (&self.name, on.lost_partner());
        if *problem == Problem::StandAlone
            && let Some(advice) = self.how_to_end_split_brain()
        {
            // `recover --keep` has to see every side, as this command has.
            if !on.can_ask_others() {
                return Vec::from_iter(advice.into_iter().map(|it| it.on(self.here().host)));
            }
            return advice;
        }
        // The domU runs here, and the cleanup fails without the other host.
        if let Problem::Interrupted(host, _) = problem
            && partner.is_none()
            && !self.has_answered(host)
        {
            return vec![on.how_to_end_migration(name)];
        }
        let Some(host) = partner.or_else(|| problem.host_needed_by_recover(self, on)) else {
            return self.plain_recover(problem);
        };
        // A new machine cannot be asked until a person has accepted its host key.
        let no_answer = self.fleet.and_then(|fleet| fleet.no_answer(host));
        if let Some(why) = no_answer.filter(|it| it.kind == NoAnswerKind::OtherMachine) {
            return Vec::from_iter(why.advice.clone());
        }
        let later = Advice::recover_once_reachable(name, host);
        let mut links = on.links();
        let is_lost = links.any(|link| link.may_lead_to(host) && link.is_trying_to_connect());
        match self.answer_status(host) {
            AnswerStatus::NotAsked if partner.is_some() && is_lost => {
                vec![later, on.how_to_fail_over(name, host)]
            }
            AnswerStatus::Answered | AnswerStatus::NotAsked => self.plain_recover(problem),
            AnswerStatus::Unanswered if partner.is_some() => {
                vec![later, on.how_to_fail_over(name, host)]
            }
            _ => vec![later],
        }
    }

    fn plain_recover(&self, problem: &Problem) -> Vec<Advice> {
        let is_standalone = matches!(problem, Problem::StandAlone | Problem::MayRunTwice(_));
        let has_asked = self.fleet.is_some_and(|it| !it.others.is_empty());
        if is_standalone && !has_asked && self.is_standalone_towards_unseen_host() {
            return vec![Advice::compare_sides()];
        }
        vec![Advice::recover(&self.name)]
    }
}

impl Problem {
    /// The host that `recover` has to ask before it can do anything about this problem.
    fn host_needed_by_recover<'a>(
        &'a self,
        domu: &Domu<'_>,
        on: &'a DomuOnHost<'_>,
    ) -> Option<&'a HostName> {
        match self {
            Problem::VisitorGone(host) | Problem::RunsHereButRecordedOn(host) => Some(host),
            Problem::RehomedWhileAway { former, .. } => Some(former),
            Problem::MayRunTwice(peer) | Problem::ProbablyRunningTwice(peer) => peer.host.as_ref(),
            Problem::StandAloneAfterMigration => Some(&on.state_entry?.host),
            Problem::StandAlone => match (on.state_entry, on.table_hosts) {
                (Some(entry), _) => Some(&entry.host),
                (_, Some([standby])) if on.disks.iter().all(has_one_peer) => Some(standby),
                // It connects those that answer, and a failover may be waiting for that.
                _ => {
                    let standalone = on.links().filter(|link| link.is_standalone());
                    let hosts = standalone.filter_map(|link| link.host());
                    hosts.min_by_key(|host| !domu.has_answered(host))
                }
            },
            _ => None,
        }
    }
}

/// In the middle of a move, the kernel still has a link that drbd.conf has not.
fn has_one_peer(disk: &DiskOnHost<'_>) -> bool {
    let configured = disk.configured.map(|it| it.peers.len());
    configured.unwrap_or(disk.links.len()) == 1
}
