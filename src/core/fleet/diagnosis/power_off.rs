//! Whether a host may be switched off: one that was emptied, or one that is said to be dead.

use crate::core::cluster::attributes::NodeAttributes;
use crate::core::drbd::Replica;
use std::collections::BTreeSet;

use super::DependencyFacts;
use crate::core::fleet::model::{Fleet, HostAnswer};
use crate::core::inventory::{ANSWERS_PING, Inventory, Reachability};
use crate::core::report::advice::Advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{Exit, Failure};
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, ResourceName, join, unique};
use crate::msg;

impl Fleet {
    /// Refuses unless the host has shown that it runs no guest, and no guest elsewhere needs it.
    pub(crate) fn check_may_lose_power(&self, host: &HostName) -> Result<(), Failure> {
        let Some(there) = self.inventory_of(host) else {
            let text = msg!("{} does not answer, so it may run domUs.", host);
            let failover = OwnCommand::FailoverByPower(host).as_fix_if(msg!("{} is dead", host));
            return Err(Failure::new(Exit::Unreachable, text).with_advice(failover));
        };
        let refusal = |text, advice| Err(Failure::new(Exit::Refused, text).with_advice(advice));
        let see_status = OwnCommand::StatusOfFleet.as_see();
        if !there.read_errors.is_empty() {
            let why = there.read_errors.join("; ");
            let text = msg!("cannot tell what is on {}: {}\nNo changes made.", host, why);
            return refusal(text, see_status);
        }

        let domains = there.domains.iter();
        let guests = domains.filter(|domain| !domain.is_nameless_or_dying());
        let mut names: Vec<String> = guests.map(|domain| domain.name.clone()).collect();
        let arriving = there.receiving.iter().chain(&there.busy_domus);
        names.extend(arriving.map(ToString::to_string));
        if !names.is_empty() {
            let text = msg!("{} still has: {}", host, join(unique(names), ", "));
            return refusal(text, Fleet::how_to_empty(host));
        }

        if self.needs_vote_of(host) {
            let text = msg!("The cluster needs {} for its quorum.", host);
            return refusal(text, see_status);
        }

        let seen_there = self.seen_from(there);
        let facts = DependencyFacts {
            replicas: &there.replicas,
            configured: &there.configured,
            planned_uses: &[],
            fleet: Some(&seen_there),
        };
        let mut dependents = facts.dependents();
        dependents.retain(|dependent| dependent.keeps_host_up());
        if !dependents.is_empty() {
            let names = join(dependents.iter().map(|dependent| &dependent.name), ", ");
            let text = msg!(
                "These need {} for their disk or their quorum: {}",
                host,
                names
            );
            return refusal(text, see_status);
        }
        Ok(())
    }

    fn how_to_empty(host: &HostName) -> Advice {
        let migrate = OwnCommand::MigrateAll.as_fix_if(msg!("{} is to be emptied", host));
        migrate.on(host)
    }

    /// The same answers, as if another host had asked for them.
    fn seen_from(&self, there: &Inventory) -> Fleet {
        let mut others = self.others.clone();
        others.retain(|other| !other.answer.as_ref().is_ok_and(|it| it.host == there.host));
        others.push(HostAnswer {
            host: self.here.host.clone(),
            answer: Ok(self.here.clone()),
        });
        Fleet::new(there.clone(), others)
    }

    /// Refuses to switch off a host that is said to be dead, but answers this host or a witness.
    pub(crate) fn check_does_not_answer(&self, host: &HostName) -> Result<(), Failure> {
        self.check_is_supported(host)
            .map_err(|why| Failure::new(Exit::Refused, why))?;
        let answers = Reachability::Alive(ANSWERS_PING.to_string());
        let mut probes = self.probe_results_for(host);
        let (text, advice) = if self.has_answered(host) {
            let text = msg!("{} answers, so it is not switched off.", host);
            (text, Fleet::how_to_empty(host))
        } else if let Some(probe) = probes.find(|probe| probe.reachability == answers) {
            let text = msg!(
                "{} answers {}, so it is not switched off.",
                host,
                probe.witness
            );
            let check = msg!("Check the link from {}.", self.here.host);
            (text, Advice::Do(check))
        } else {
            return Ok(());
        };
        Err(Failure::new(Exit::Refused, text).with_advice(advice))
    }

    /// Refuses if this host may be the one that is cut off: it reaches nobody, although there are
    /// other hosts than the dead ones.
    pub(crate) fn check_is_not_isolated(&self, dead: &[HostName]) -> Result<(), Failure> {
        let counts_as_dead = |host| dead.contains(host) || self.here.has_declared_dead(host);
        // DRBD shows nothing here: after a cut, it stays connected until its ping times out.
        let silent: Vec<&HostName> = self
            .unanswered_hosts()
            .filter(|(host, no_answer)| !no_answer.may_have_responded() && !counts_as_dead(host))
            .map(|(host, _)| host)
            .collect();
        if silent.is_empty() || !self.witnesses().is_empty() {
            return Ok(());
        }
        let text = msg!(
            "No other host answers, so {} may be the one that is cut off. Nothing is switched off.",
            self.here.host
        );
        let options = join(silent.iter().map(|host| format!("--dead {host}")), " ");
        let advice = Advice::Do(match silent.iter().find(|host| !self.may_be_dead(host)) {
            Some(host) => msg!(
                "DRBD is still connected to {}. Try again in half a minute, or check ssh to it.",
                host
            ),
            None => msg!(
                "If the others are dead too, add: {}",
                Message::command(options)
            ),
        });
        Err(Failure::new(Exit::Refused, text).with_advice(advice))
    }

    /// The resources that the host may be using, and of which no survivor has an UpToDate disk.
    /// Their domUs would go down with it, and not start again.
    pub(crate) fn resources_only_good_on(
        &self,
        host: &HostName,
        attributes: &NodeAttributes,
    ) -> Vec<&ResourceName> {
        let (mut resources, mut good) = (BTreeSet::new(), BTreeSet::new());
        for inventory in self.inventories() {
            let configured = inventory.configured.iter();
            for name in configured
                .filter(|it| it.may_have_host(host))
                .map(|it| &it.resource)
            {
                resources.insert(name);
                if inventory.replica(name).is_some_and(Replica::is_up_to_date)
                    && attributes.why_old(&inventory.host, name).is_none()
                {
                    good.insert(name);
                }
            }
        }
        resources.difference(&good).copied().collect()
    }
}
