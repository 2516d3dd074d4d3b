//! The hosts of a fleet, and what each has answered.
//!
//! This host asks the others over ssh for their inventories. A [`Fleet`] keeps each answer, or a
//! [`NoAnswer`] with the reason. Three terms say more and more about a host:
//!
//! * It is *unanswered* if it was asked and has sent no inventory, for whatever reason.
//! * It is *silent* if nothing at all came back. It may be only cut off, so the hosts that have
//!   answered can be asked as witnesses whether they reach it.
//! * It *may be dead* if it is silent or its name is mistyped, and neither DRBD nor a witness
//!   reaches it.

use crate::core::drbd::Replica;
use crate::core::inventory::{Inventory, Reachability};
use crate::core::report::advice::Advice;
use crate::core::report::message::{Message, ToMessage};
use crate::core::report::names::{DomuName, HostName, join};
use crate::core::report::similar::did_you_mean;
use crate::msg;
use serde::{Deserialize, Serialize};
use std::collections::HashSet;
use std::{fmt, iter};

/// The inventory of this host, and the answers of the other hosts that were asked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fleet {
    pub here: Inventory,
    /// The hosts that were asked.
    pub others: Vec<HostAnswer>,
    /// Hosts that gave no answer, and were asked only as optional ones or because another host has
    /// named them. Nothing here depends on them, and they may never have been given this host's
    /// key. So they count as not asked. `fleet/ask` sets them apart.
    pub unrelated_hosts: Vec<HostAnswer>,
    /// What the hosts that answer say about the silent ones.
    pub probe_results: Vec<ProbeResult>,
    /// What witnesses have just seen on silent hosts. Only `status` asks for that.
    pub behind_witnesses: Vec<(HostName, WitnessedGuests)>,
}

/// What a host answered when it was asked for its inventory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostAnswer {
    /// The name under which it was contacted. The host itself may have another one.
    pub host: HostName,
    pub answer: Result<Inventory, NoAnswer>,
}

/// Why a host has not sent its inventory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NoAnswer {
    pub kind: NoAnswerKind,
    /// The error of ssh, or of the program on that host.
    pub detail: String,
    pub advice: Option<Advice>,
}

/// How a request to a host has failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NoAnswerKind {
    /// The host was contacted and did not react, so it may be dead.
    NoReaction,
    /// This host has no network to it.
    NoNetwork,
    /// The host's name has no address.
    NoAddress,
    /// The host's name has no address, and is similar to that of a known host. There is probably no
    /// such host, so this counts neither as silence nor as a sign of life.
    Mistyped,
    /// Something has responded: it gave an error, or is another host.
    Responded,
    /// It is alive and can be a witness, but its version of xen-drbd is too old or too new.
    UnsupportedVersion,
    /// A machine with another host key has responded. That ends no declaration of death.
    OtherMachine,
    /// Its sshd has denied the migration key.
    KeyDenied,
    /// The host was not contacted, because this host has no migration key.
    NoKey,
}

/// Whether `witness` can reach `host`. A cut link looks like a dead host from both of its ends.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProbeResult {
    pub witness: HostName,
    pub host: HostName,
    pub reachability: Reachability,
}

/// Whether a host has answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AnswerStatus<'a> {
    Answered,
    NotAsked,
    /// The host was asked and has not answered, and no witness is known to reach it.
    Unanswered,
    /// The host does not answer here, but this other host reaches it.
    ReachedBy(&'a HostName),
}

impl Fleet {
    /// A fleet of only this host, with no other one asked.
    pub fn local(here: Inventory) -> Fleet {
        Fleet::new(here, Vec::new())
    }

    /// Builds the fleet from the answers. One that comes from the wrong host counts as no answer.
    pub fn new(here: Inventory, answers: Vec<HostAnswer>) -> Fleet {
        let here = with_down_replicas(here);
        let mut others = Vec::new();
        for HostAnswer { host, answer } in answers {
            match answer.map(with_down_replicas) {
                Ok(inventory) if inventory.host == here.host => {
                    let text = "this name leads to this host";
                    others.push(HostAnswer::missing(&host, NoAnswerKind::Responded, text));
                }
                // An address cannot be compared with the name in the answer.
                Ok(inventory) if !host.is_address() && inventory.host != host => {
                    let text = format!(
                        "it answers that it is {}; is the name right in the table and in /etc/hosts?",
                        inventory.host
                    );
                    others.push(HostAnswer::missing(&host, NoAnswerKind::Responded, &text));
                    // The answer is still valid for the host that has really sent it.
                    others.push(HostAnswer {
                        host: inventory.host.clone(),
                        answer: Ok(inventory),
                    });
                }
                answer => others.push(HostAnswer { host, answer }),
            }
        }
        Fleet {
            here,
            others,
            unrelated_hosts: Vec::new(),
            probe_results: Vec::new(),
            behind_witnesses: Vec::new(),
        }
    }

    /// The inventory of each host that has answered, this one first. A host that was asked under
    /// two names is there once.
    pub fn inventories(&self) -> Vec<&Inventory> {
        let mut inventories = vec![&self.here];
        for inventory in self.others.iter().flat_map(|other| &other.answer) {
            if !inventories.iter().any(|known| known.host == inventory.host) {
                inventories.push(inventory);
            }
        }
        inventories
    }

    /// The inventory of the host that gives this as its own name. `None` if it has not answered.
    pub(crate) fn inventory_of(&self, host: &HostName) -> Option<&Inventory> {
        let others = self.others.iter().flat_map(|other| &other.answer);
        iter::once(&self.here)
            .chain(others)
            .find(|it| it.host == *host)
    }

    /// The hosts that were asked and have not answered, under this name or another.
    pub fn unanswered_hosts(&self) -> impl Iterator<Item = (&HostName, &NoAnswer)> {
        self.unanswered_among(&self.others)
    }

    /// Likewise, of the [`Fleet::unrelated_hosts`].
    pub(crate) fn unanswered_unrelated_hosts(
        &self,
    ) -> impl Iterator<Item = (&HostName, &NoAnswer)> {
        self.unanswered_among(&self.unrelated_hosts)
    }

    /// The unanswered hosts, and then the unrelated ones.
    pub(crate) fn missing_hosts(&self) -> impl Iterator<Item = (&HostName, &NoAnswer)> {
        self.unanswered_hosts()
            .chain(self.unanswered_unrelated_hosts())
    }

    pub(in crate::core::fleet) fn is_missing(&self, host: &HostName) -> bool {
        self.missing_hosts().any(|(missing, _)| missing == host)
    }

    /// For a `Fix` that a missing host would make fail.
    pub(crate) fn once_all_answer(&self, advice: Advice) -> Advice {
        match self.unanswered_hosts().next() {
            Some((host, _)) => advice.when(msg!("{} is reachable again", host)),
            None => advice,
        }
    }

    fn unanswered_among<'a>(
        &'a self,
        asked: &'a [HostAnswer],
    ) -> impl Iterator<Item = (&'a HostName, &'a NoAnswer)> {
        asked
            .iter()
            .filter_map(|other| Some((&other.host, other.answer.as_ref().err()?)))
            .filter(|(host, _)| !self.has_answered(host))
    }

    /// Those of the names that no answer has.
    pub(crate) fn unknown_domus<'a>(&self, names: &'a [DomuName]) -> Vec<&'a DomuName> {
        if names.is_empty() {
            return Vec::new();
        }
        let known = self.domus_including(names);
        let is_known = |name: &DomuName| known.iter().any(|domu| domu.name == *name);
        names.iter().filter(|name| !is_known(name)).collect()
    }

    /// The hosts that gave no answer, but must be taken to be up: they respond to ssh or to DRBD,
    /// or were not contacted for lack of a key.
    pub(crate) fn up_without_answer(&self) -> impl Iterator<Item = (&HostName, &NoAnswer)> {
        self.unanswered_hosts().filter(|(host, no_answer)| {
            no_answer.may_have_responded() || self.here.resource_connected_to(host).is_some()
        })
    }

    /// Whether another host has answered that this one may pass commands to it.
    pub(crate) fn accepts_commands(&self, host: &HostName) -> bool {
        self.inventory_of(host)
            .is_some_and(|inventory| inventory.accepts_commands)
    }

    pub(crate) fn hosts_that_deny_the_key(&self) -> Vec<HostName> {
        let is_denied = |why: &NoAnswer| why.kind == NoAnswerKind::KeyDenied;
        let asked = self.others.iter().chain(&self.unrelated_hosts);
        let denying = asked.filter(|other| other.answer.as_ref().is_err_and(is_denied));
        denying.map(|other| other.host.clone()).collect()
    }

    pub(crate) fn have_all_answered(&self) -> bool {
        self.unanswered_hosts().next().is_none()
    }

    pub(crate) fn has_answered(&self, host: &HostName) -> bool {
        let mut others = self.others.iter();
        self.inventory_of(host).is_some() || others.any(|it| it.host == *host && it.answer.is_ok())
    }

    /// The name under which a host that has answered was reached. The table may have its address.
    pub(crate) fn contact_name_of<'a>(&'a self, host: &'a HostName) -> &'a HostName {
        let mut others = self.others.iter();
        let reached = others.find(|other| matches!(&other.answer, Ok(it) if it.host == *host));
        reached.map_or(host, |other| &other.host)
    }

    /// Why the host has not answered. `None` if it has answered, or was not asked.
    pub(crate) fn no_answer(&self, host: &HostName) -> Option<&NoAnswer> {
        let (_, why) = self.unanswered_hosts().find(|(it, _)| *it == host)?;
        Some(why)
    }

    pub fn answer_status(&self, host: &HostName) -> AnswerStatus<'_> {
        if self.has_answered(host) {
            AnswerStatus::Answered
        } else if self.no_answer(host).is_none() {
            AnswerStatus::NotAsked
        } else if let Some((witness, _)) = self.witness_that_reaches(host) {
            AnswerStatus::ReachedBy(witness)
        } else {
            AnswerStatus::Unanswered
        }
    }

    /// Whether the host is silent or its name is mistyped, and neither DRBD nor another host shows
    /// that it is up.
    pub(crate) fn may_be_dead(&self, host: &HostName) -> bool {
        self.no_answer(host)
            .is_some_and(|no_answer| !no_answer.may_have_responded())
            && self.here.resource_connected_to(host).is_none()
            && self.witness_that_reaches(host).is_none()
    }

    /// Whether the host was declared dead, and some host's DRBD shows that it has not been back. A
    /// declaration without a disk can outlast a return.
    pub(crate) fn has_been_absent_since_declared(&self, host: &HostName) -> bool {
        let inventories = self.inventories();
        let mut declarations = inventories.iter().flat_map(|it| &it.dead_hosts);
        declarations.any(|dead| dead.host == *host && !dead.disks.is_empty())
    }

    /// A warning for each of these hosts to which no request could even be sent under its name. Its
    /// silence then does not show that it is down.
    pub(crate) fn unasked_host_warnings(&self, hosts: &[HostName]) -> Vec<Message> {
        let mut warnings = Vec::new();
        for host in hosts {
            if let Some(no_answer) = self.no_answer(host).filter(|it| it.was_not_sent()) {
                warnings.push(msg!(
                    "WARNING: {} could not even be asked, and may be running: {}",
                    host,
                    no_answer.in_one_line()
                ));
            }
        }
        warnings
    }

    /// The other hosts that can tell whom they reach, by the names under which they were reached.
    pub fn witnesses(&self) -> Vec<&HostName> {
        let mut hosts = Vec::new();
        // The first inventory is that of this host.
        for other in self.inventories().into_iter().skip(1) {
            hosts.push(self.contact_name_of(&other.host));
        }
        hosts.extend(self.unsupported_hosts().map(|(host, _)| host));
        hosts
    }

    /// The hosts that have answered with an unsupported version.
    pub(crate) fn unsupported_hosts(&self) -> impl Iterator<Item = (&HostName, &NoAnswer)> {
        self.missing_hosts()
            .filter(|(_, why)| why.is_unsupported_version())
    }

    /// Fails with the message about its version, if that is what the host has answered.
    pub(crate) fn check_is_supported(&self, host: &HostName) -> Result<(), Message> {
        match self.unsupported_hosts().find(|(it, _)| *it == host) {
            Some((host, why)) => Err(why.describe_with_host(host)),
            None => Ok(()),
        }
    }

    /// Records that the witnesses have found these hosts silent, for another process of this command.
    pub(crate) fn take_for_probed(&mut self, hosts: &[HostName]) {
        let witnesses: Vec<HostName> = self.witnesses().into_iter().cloned().collect();
        for witness in witnesses {
            for host in hosts {
                self.probe_results.push(ProbeResult {
                    witness: witness.clone(),
                    host: host.clone(),
                    reachability: Reachability::Silent,
                });
            }
        }
    }

    pub(crate) fn probe_results_for(
        &self,
        host: &HostName,
    ) -> impl Iterator<Item = &ProbeResult> + use<'_> {
        let host = host.clone();
        self.probe_results
            .iter()
            .filter(move |result| result.host == host)
    }

    /// A witness that can reach `host`, and how it knows that.
    pub(crate) fn witness_that_reaches(&self, host: &HostName) -> Option<(&HostName, &str)> {
        self.probe_results_for(host)
            .find_map(|result| match &result.reachability {
                Reachability::Alive(how) => Some((&result.witness, how.as_str())),
                _ => None,
            })
    }

    /// What still comes from a host that does not answer, as from a hung one.
    pub(crate) fn sign_of_life(&self, host: &HostName) -> Option<Message> {
        if let Some(no_answer) = self.no_answer(host).filter(|it| it.has_responded()) {
            return Some(no_answer.describe());
        }
        if let Some(resource) = self.here.resource_connected_to(host) {
            return Some(msg!("DRBD {} is connected to it", resource));
        }
        let (witness, how) = self.witness_that_reaches(host)?;
        Some(msg!("{}: {}", witness, how))
    }
}

/// Adds the resources that are down to an inventory, which has only those that are up. DRBD shows
/// nothing of them, so their state is unknown.
fn with_down_replicas(mut inventory: Inventory) -> Inventory {
    let up: HashSet<_> = inventory.replicas.iter().map(|it| &it.resource).collect();
    let names = inventory.configured.iter().map(|config| &config.resource);
    let down = Vec::from_iter(names.filter(|it| !up.contains(it)).map(Replica::unknown));
    inventory.replicas.extend(down);
    inventory
}

impl HostAnswer {
    /// For a host that has not answered, and for which there is no advice.
    fn missing(host: &HostName, kind: NoAnswerKind, detail: &str) -> HostAnswer {
        HostAnswer {
            host: host.clone(),
            answer: Err(NoAnswer {
                kind,
                detail: detail.to_string(),
                advice: None,
            }),
        }
    }

    /// For a host that another process of this command has just found silent, or a rehearsal takes for
    /// dead.
    pub(crate) fn of_silence(host: &HostName) -> HostAnswer {
        HostAnswer::missing(host, NoAnswerKind::NoReaction, "it does not respond")
    }

    /// For a host that has just denied the key of another process of this command.
    pub(crate) fn of_denied_key(host: &HostName) -> HostAnswer {
        HostAnswer::missing(host, NoAnswerKind::KeyDenied, "it denies the migration key")
    }
}

impl NoAnswer {
    /// Whether nothing came back, so the host may be down.
    pub(crate) fn is_silence(&self) -> bool {
        matches!(
            self.kind,
            NoAnswerKind::NoReaction | NoAnswerKind::NoNetwork | NoAnswerKind::NoAddress
        )
    }

    /// Whether the request has not left this host, for lack of an address or a network.
    pub(crate) fn was_not_sent(&self) -> bool {
        matches!(
            self.kind,
            NoAnswerKind::NoNetwork | NoAnswerKind::NoAddress | NoAnswerKind::Mistyped
        )
    }

    pub(crate) fn is_unsupported_version(&self) -> bool {
        self.kind == NoAnswerKind::UnsupportedVersion
    }

    /// Whether the host has responded, or might have if it had been contacted.
    pub(crate) fn may_have_responded(&self) -> bool {
        self.has_responded() || self.kind == NoAnswerKind::NoKey
    }

    pub(crate) fn has_responded(&self) -> bool {
        matches!(
            self.kind,
            NoAnswerKind::Responded
                | NoAnswerKind::UnsupportedVersion
                | NoAnswerKind::OtherMachine
                | NoAnswerKind::KeyDenied
        )
    }

    pub(crate) fn in_one_line(&self) -> String {
        join(self.detail.lines().map(str::trim), "; ")
    }

    /// The reason in a few words: `unreachable (No route to host)`.
    pub fn describe(&self) -> Message {
        if self.is_silence() {
            msg!("unreachable ({})", self.in_one_line())
        } else {
            Message::plain(self.in_one_line())
        }
    }

    /// The reason with the host's name: `dom0-beta is unreachable (No route to host)`.
    pub(crate) fn describe_with_host(&self, host: &HostName) -> Message {
        if self.is_silence() {
            msg!("{} is unreachable ({})", host, self.in_one_line())
        } else if self.kind == NoAnswerKind::NoKey {
            msg!("there is no migration key for {}", host)
        } else {
            msg!("{}: {}", host, self.in_one_line())
        }
    }

    /// The advice, unless the host is silent. A silent host may be dead, and then advice about ssh
    /// would not help.
    pub fn advice_unless_silent(&self) -> Option<Advice> {
        if self.is_silence() {
            return None;
        }
        self.advice.clone()
    }
}

impl fmt::Display for NoAnswer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.detail)?;
        match &self.advice {
            Some(advice) => write!(f, "; {}", advice.to_message().english()),
            None => Ok(()),
        }
    }
}

/// Marks the host names that may be mistyped: only the table has them, they have no address, and
/// they are similar to a known name. Such a host gets the advice "did you mean", and no longer
/// counts as silent.
pub(crate) fn mark_mistyped_hosts(here: &Inventory, answers: &mut [HostAnswer]) {
    // A name is known if DRBD or the state file has it, or if it has not failed for lack of an
    // address. So each name in `answers` that stays unknown has no address.
    let mut known = here.drbd_peer_hosts();
    known.extend(here.state_entries.iter().map(|entry| entry.host.clone()));
    for HostAnswer { host, answer } in answers.iter() {
        if !matches!(answer, Err(no_answer) if no_answer.kind == NoAnswerKind::NoAddress) {
            known.push(host.clone());
        }
    }
    for HostAnswer { host, answer } in answers {
        if let Err(no_answer) = answer
            && !known.contains(host)
            && let Some(advice) = did_you_mean(host.as_str(), &known)
        {
            no_answer.advice = Some(advice);
            no_answer.kind = NoAnswerKind::Mistyped;
        }
    }
}

/// The guests of a silent host, as a host that can ask it has judged them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WitnessedGuests {
    pub running: Vec<DomuName>,
    /// Those that are down although that host is Primary for them, such as a paused one.
    pub down: Vec<DomuName>,
}
