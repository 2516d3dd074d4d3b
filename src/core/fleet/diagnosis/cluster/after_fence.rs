//! What `status` says of a host that the cluster has lost: which domUs its loss stalls, and what has
//! come of its failover.

use crate::core::cluster::status::ClusterStatus;
use crate::core::cluster::unattended::{FenceRecord, is_stalled_by_fencing};
use crate::core::fleet::model::{DomuOnHost, Fleet};
use crate::core::inventory::Inventory;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName, join, unique};
use crate::core::stored::failover_result::DomuOutcome;
use crate::msg;
use std::collections::BTreeMap;

/// The record of one fence on each host that has one.
type Records<'a> = BTreeMap<&'a HostName, &'a FenceRecord>;

impl Fleet {
    /// Fails with the reason if no host does the failover.
    pub(super) fn advice_after_fence(
        &self,
        dead: &HostName,
        status: &ClusterStatus,
    ) -> Result<Vec<Advice>, Message> {
        let mut records = Records::new();
        for (host, report) in self.cluster_reports() {
            let record = report.fences.iter().find(|record| record.host == *dead);
            records.extend(record.map(|record| (host, record)));
        }
        let coordinator = status.coordinator();
        let of_coordinator = coordinator.and_then(|host| records.get(host));
        let is_first_attempt = of_coordinator.is_some_and(|record| !record.is_incomplete());
        let trying = records
            .iter()
            .find(|(_, record)| record.is_incomplete() && !record.obstacles_as_text.is_empty());

        let mut advice = Vec::new();
        if records.values().any(|record| record.is_done) {
            advice.push(Advice::Do(msg!(
                "The cluster has fenced it, and the failover is complete."
            )));
            advice.extend(self.why_domus_are_down(&records, |outcome| !outcome.is_open()));
            advice.extend(self.advice_to_power_on(dead));
            advice.push(OwnCommand::Rebalance.as_fix().once_host_is_up(dead));
        } else if let Some((host, record)) = trying.filter(|_| !is_first_attempt) {
            let mut reasons = self.why_domus_are_down(&records, |_| true);
            // What the record has beside the outcomes of domUs.
            for problem in record.result.iter().flat_map(|result| &result.problems) {
                reasons.extend(as_lines(problem.to_note().on(host)));
            }
            if reasons.is_empty() {
                reasons.push(Advice::Do(msg!("No domU is left to start.")));
            }
            advice.push(Advice::Do(msg!(
                "The cluster has fenced it. The failover is incomplete, and {} keeps trying:",
                host
            )));
            advice.extend(reasons);
            if self.has_only_good_disk(dead) {
                advice.push(Advice::bring_back(dead));
                advice.extend(self.advice_to_power_on(dead));
            }
        } else if let Some(host) = coordinator {
            advice.push(Advice::Do(msg!(
                "The cluster has fenced it, and {} is doing the failover.",
                host
            )));
        } else {
            return Err(msg!(
                "The cluster has fenced it, but no host does the failover."
            ));
        }
        advice.extend(self.sentence_of_stalled_domus(dead));
        Ok(advice)
    }

    fn advice_to_power_on(&self, dead: &HostName) -> Option<Advice> {
        let mut reports = self.cluster_reports();
        let (host, _) = reports.find(|(_, it)| it.switched_hosts.contains(dead))?;
        let power_on = OwnCommand::PowerOn(dead).as_fix_if(msg!("you have found the cause"));
        Some(power_on.on(host))
    }

    /// Whether the host has died while a survivor's disk was being resynced from it.
    fn has_only_good_disk(&self, dead: &HostName) -> bool {
        self.inventories().into_iter().any(|inventory| {
            let with_dead = inventory.configured.iter().filter(|it| it.has_host(dead));
            let mut replicas = with_dead.filter_map(|it| inventory.replica(&it.resource));
            replicas.any(|replica| replica.has_lost_resync_source())
        })
    }

    /// The reason for each domU that is still down. One that `stop` keeps off has it in the table.
    fn why_domus_are_down(
        &self,
        records: &Records<'_>,
        counts: fn(&DomuOutcome) -> bool,
    ) -> Vec<Advice> {
        let mut outcomes: BTreeMap<&DomuName, (&HostName, &DomuOutcome)> = BTreeMap::new();
        // A host that has tried knows more than one that has not.
        let was_tried = |outcome: &DomuOutcome| outcome.host().is_some();
        for (host, record) in records {
            for (domu, outcome) in record.result.iter().flat_map(|result| &result.domus) {
                if counts(outcome)
                    && !outcome.is_started()
                    && outcomes
                        .get(domu)
                        .is_none_or(|(_, known)| was_tried(outcome) && !was_tried(known))
                {
                    outcomes.insert(domu, (outcome.host().unwrap_or(host), outcome));
                }
            }
        }
        let mut paragraphs = Vec::new();
        for domu in self.domus_named(outcomes.keys().copied()) {
            let (host, outcome) = outcomes[&domu.name];
            let running = domu.current_host().and_then(DomuOnHost::running_domain);
            if let Some(mut note) = outcome.why_down()
                && running.is_none()
                && !domu.is_kept_off()
            {
                if let Some(tried_on) = outcome.host() {
                    note.what = msg!("{}: {}", tried_on, note.what);
                }
                // The coordinator's advice is for a host that has the disks.
                let mut candidates = domu.on(host).into_iter().chain(&domu.hosts);
                let with_disks = candidates.find(|there| there.can_start());
                paragraphs.push(as_lines(note.on(with_disks.map_or(host, |it| it.host))));
            }
        }
        unique(paragraphs).concat()
    }

    pub(crate) fn domus_stalled_by(&self, dead: &HostName) -> Vec<&DomuName> {
        let inventories = self.inventories().into_iter();
        inventories
            .flat_map(|it| it.domus_stalled_by(dead))
            .collect()
    }

    pub(super) fn sentence_of_stalled_domus(&self, dead: &HostName) -> Option<Advice> {
        let domus = self.domus_stalled_by(dead);
        let text = msg!(
            "These are stalled, because their writes wait for it: {}",
            join(&domus, ", ")
        );
        (!domus.is_empty()).then_some(Advice::Do(text))
    }
}

/// A note as lines below another one.
fn as_lines(note: Note) -> Vec<Advice> {
    [vec![Advice::Do(note.what)], note.advice].concat()
}

impl Inventory {
    /// The resources on this host whose writes wait until `dead` is fenced.
    pub(crate) fn resources_stalled_by(&self, dead: &HostName) -> Vec<&ResourceName> {
        let mut stalled = Vec::new();
        for configured in self.configured.iter().filter(|it| it.has_host(dead)) {
            let replica = self.replica(&configured.resource);
            if replica.is_some_and(|it| is_stalled_by_fencing(it, configured)) {
                stalled.push(&configured.resource);
            }
        }
        stalled
    }

    pub(crate) fn domus_stalled_by(&self, dead: &HostName) -> Vec<&DomuName> {
        let stalled = self.resources_stalled_by(dead);
        let configs = self.configs.iter();
        let on_them =
            configs.filter(|config| config.resources.iter().any(|name| stalled.contains(&name)));
        on_them.map(|config| &config.domu).collect()
    }

    /// The resources that this host mirrors with any of these. A `floating` resource has addresses
    /// instead of host names in drbd.conf, so its peer may be any host.
    pub(crate) fn resources_mirrored_with(&self, hosts: &[HostName]) -> Vec<&ResourceName> {
        let files = self.configured.iter();
        files
            .filter(|file| file.is_floating() || hosts.iter().any(|host| file.has_host(host)))
            .map(|file| &file.resource)
            .collect()
    }

    pub(crate) fn has_stall_by(&self, dead: &[HostName]) -> bool {
        dead.iter()
            .any(|host| !self.resources_stalled_by(host).is_empty())
    }
}
