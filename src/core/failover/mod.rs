//! Whether a domU may be started here although DRBD cannot show that no other host runs it.
//!
//! The operator's declaration that a host is dead counts only for a host that does not react. A
//! failover is refused if a host that answers has the domU or uses its disks, if a host that must
//! be dead responds in any way, or if another host can reach it.
//!
//! [`decide`] makes that decision for one domU, and is usually called twice. The first call names
//! the hosts that have to be dead, so that the caller can ask the witnesses about them. The second
//! has their answers, and returns the plan. Time passes before the plan is carried out, so
//! [`check_unchanged`] and `check_confirmed` tell whether it still holds.

mod dead_hosts;
mod declaration;
mod disks;
mod last_probe;
mod other_hosts;
mod refusal;
#[cfg(test)]
mod tests;

pub(crate) use dead_hosts::{check_host_is_down, witness_doubts};
pub(crate) use declaration::Declaration;
pub use disks::LocalFacts;
pub(crate) use disks::{
    async_protocol_warning, mutual_failover_warning, quorum_warning, unasked_tiebreaker_warnings,
};
pub(crate) use last_probe::{LastProbe, is_recent_probe};
pub(crate) use refusal::FailoverRefusal;

use crate::core::advice::Advice;
use crate::core::command::OwnCommand;
use crate::core::fleet::{Domu, DomuOnHost, Fleet, is_useless_migration_domain};
use crate::core::message::Message;
use crate::core::names::{HostName, ResourceName, join};
use crate::core::snapshot::DomuSnapshot;
use crate::core::start::Permit;
use crate::core::start::claim::Proof;
use crate::core::status_file::MigrationState;
use crate::msg;
use dead_hosts::DeadHosts;

/// The facts on which the decision about a failover is based.
pub struct FailoverFacts<'a> {
    pub fleet: &'a Fleet,
    /// The domU in that fleet.
    pub domu: &'a Domu<'a>,
    /// What only this host knows, beyond what it shows in the fleet.
    pub local: &'a LocalFacts,
    /// The hosts of `--dead`.
    pub named_dead: &'a [HostName],
}

/// What a failover does next, unless it is refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FailoverDecision {
    /// Ask the hosts that answer whether they can reach these hosts, and decide again.
    AskWitnesses(Vec<HostName>),
    Start(FailoverPlan),
}

/// A failover that is permitted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailoverPlan {
    pub permit: Permit,
    /// The resources with a peer that is not connected. Those that are not shared need `primary
    /// --force`.
    pub forced_resources: Vec<ResourceName>,
    /// The hosts that the operator confirms to be off.
    pub dead_hosts: Vec<HostName>,
    /// If this is the domU's home: the host from which it returns. The state file names that host
    /// until it is back, and `recover` has removed what is left there.
    pub returns_from: Option<HostName>,
    /// What could not be checked, and what may be lost.
    pub warnings: Vec<Message>,
}

/// Which domains of the domU this host has before a failover.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LocalDomains {
    /// Nothing, or a domain that a migration has left, which is removed when all checks have
    /// passed.
    NoneThatCounts,
    AlreadyRunning,
}

/// Judges the domU's domains on this host. Refuses if one is in the way of a failover.
pub(crate) fn check_local_domains(here: &DomuSnapshot) -> Result<LocalDomains, FailoverRefusal> {
    match (&here.domains[..], &here.state_entry) {
        ([], _) => Ok(LocalDomains::NoneThatCounts),
        ([_], _) if here.running_domain().is_some() => Ok(LocalDomains::AlreadyRunning),
        ([only], Some(entry)) if is_useless_migration_domain(&only.domain, entry) => {
            Ok(LocalDomains::NoneThatCounts)
        }
        _ => Err(FailoverRefusal::DomainHere(here.describe_domains())),
    }
}

/// Decides the failover of one domU: refuses it, has the witnesses asked first, or returns its
/// plan.
pub fn decide(facts: &FailoverFacts<'_>) -> Result<FailoverDecision, FailoverRefusal> {
    let here = facts.domu.here();
    other_hosts::check(facts)?;
    let permit = disks::permit(here, facts.local)?.clone();
    let forced_resources = resources_with_dead_peers(&permit);
    let returns_from = if here.is_home() {
        // The state file has to name the host from which the domU returns.
        let host = facts.last_host().ok_or(FailoverRefusal::NoDeadHost)?;
        Some(host.clone())
    } else {
        check_not_left_to_home(facts)?;
        None
    };
    let dead = DeadHosts::new(facts, &forced_resources);
    dead.check()?;
    if dead.lacks_probe_results() {
        return Ok(FailoverDecision::AskWitnesses(dead.declared_hosts));
    }
    let mut warnings = dead.check_witnesses()?;
    let dead_hosts = dead.declared_hosts;
    for (host, no_answer) in facts.fleet.unanswered_hosts() {
        warnings.push(msg!("{}: unreachable ({})", host, no_answer.detail));
    }
    warnings.extend(unasked_tiebreaker_warnings(facts.fleet, here));
    warnings.extend(disks::check_missed_writes(facts.domu, &permit)?);
    warnings.extend(disks::data_loss_warnings(here, facts.local));
    if !forced_resources.is_empty() {
        for host in &dead_hosts {
            warnings.push(msg!(
                "Writes made on {} after the link was lost will be lost.",
                host
            ));
        }
    }
    Ok(FailoverDecision::Start(FailoverPlan {
        permit,
        forced_resources,
        dead_hosts,
        returns_from,
        warnings,
    }))
}

/// The resources that may be used only because the operator says that their missing peers are dead.
fn resources_with_dead_peers(permit: &Permit) -> Vec<ResourceName> {
    let all_proofs = permit.proofs().iter().chain(permit.shared_proofs());
    all_proofs
        .filter(|(_, proof)| *proof == Proof::DeadPeers)
        .map(|(name, _)| name.clone())
        .collect()
}

/// On a host that is not the domU's home: refuses if the home is up and can start the domU itself.
/// The failover then belongs on the home, because only the home can correct its state file.
fn check_not_left_to_home(facts: &FailoverFacts<'_>) -> Result<(), FailoverRefusal> {
    let (fleet, here) = (facts.fleet, facts.domu.here());
    let Some(home) = here.home().filter(|home| fleet.has_answered(home)) else {
        return Ok(());
    };
    // A visitor that its home cannot start goes on as a visitor, which both state files say it is.
    let cannot_start = |on: &DomuOnHost<'_>| on.has_config && !on.can_start();
    if here.has_state(MigrationState::Visiting) && facts.domu.on(home).is_some_and(cannot_start) {
        return Ok(());
    }
    // Only this host can end its migration with a dead one, and until then the home starts nothing.
    if let Some(entry) = here.state_entry
        && entry.state.is_in_flight()
        && !fleet.has_answered(&entry.host)
    {
        return Ok(());
    }
    Err(FailoverRefusal::HomeIsUp(home.clone()))
}

/// Refuses if DRBD has changed since the plan was made. Asking the hosts takes time. If a
/// connection has come up since, that host is alive, and a forced promotion would not be safe.
pub fn check_unchanged(
    plan: &FailoverPlan,
    before: &DomuOnHost<'_>,
    now: &DomuOnHost<'_>,
    local: &LocalFacts,
) -> Result<(), FailoverRefusal> {
    if *disks::permit(now, local)? != plan.permit || connections(before) != connections(now) {
        return Err(FailoverRefusal::DrbdChanged);
    }
    Ok(())
}

/// Refuses if the plan needs a dead host that the operator has not confirmed. Another host may have
/// gone silent while the operator was being asked. The remedy is to try again, so this shares its
/// refusal with [`check_unchanged`].
pub(crate) fn check_confirmed(
    plan: &FailoverPlan,
    confirmed: &[HostName],
) -> Result<(), FailoverRefusal> {
    let is_confirmed = |host: &HostName| confirmed.iter().any(|other| other.same_host(host));
    if plan.dead_hosts.iter().all(is_confirmed) {
        Ok(())
    } else {
        Err(FailoverRefusal::DrbdChanged)
    }
}

/// The DRBD connections that are up, each as its resource and the name of its peer.
fn connections<'a>(on: &DomuOnHost<'a>) -> Vec<(&'a ResourceName, String)> {
    let mut connections = Vec::new();
    for disk in &on.disks {
        for link in disk.links.iter().filter(|link| link.is_connected()) {
            connections.push((disk.name(), link.display_name()));
        }
    }
    connections
}

impl FailoverFacts<'_> {
    /// The other host that last ran the domU. It is taken from the first of these that names one:
    /// the answers of the fleet, the state file, `--dead` (preferably a host with one of its
    /// disks), the table. `None` if none of them names a host, or if that is this host.
    fn last_host(&self) -> Option<&HostName> {
        let here = self.domu.here();
        let has_a_disk = |host: &&HostName| here.disks.iter().any(|disk| disk.may_be_on(host));
        self.domu
            .location
            .host()
            .or(here.state_entry.map(|entry| &entry.host))
            .or(self.named_dead.iter().find(has_a_disk))
            .or(self.named_dead.first())
            .or(here.table_hosts.and_then(<[HostName]>::first))
            .filter(|host| !host.same_host(here.host))
    }

    /// Whether the host may have a disk of the domU, or the table, the state file or `--dead`
    /// names it.
    fn may_have_domu(&self, host: &HostName) -> bool {
        let here = self.domu.here();
        here.disks.iter().any(|disk| disk.may_be_on(host))
            || named_hosts(here)
                .chain(self.named_dead)
                .any(|named| named.same_host(host))
    }
}

/// The hosts that the table and the state file name for the domU.
fn named_hosts<'a>(on: &DomuOnHost<'a>) -> impl Iterator<Item = &'a HostName> {
    let in_entry = on.state_entry.into_iter().flat_map(|entry| {
        [&entry.host]
            .into_iter()
            .chain(&entry.home)
            .chain(&entry.previous_host)
    });
    on.table_hosts.into_iter().flatten().chain(in_entry)
}

/// The advice that starts the domU here if `host` is dead. Domains that `failover` does not remove
/// are destroyed first.
pub(crate) fn advice_if_dead(here: &DomuSnapshot, host: &HostName) -> Advice {
    let mut commands = Vec::new();
    if check_local_domains(here) != Ok(LocalDomains::NoneThatCounts) {
        for local in &here.domains {
            commands.push(format!("{} destroy {}", here.toolstack, local.domain.id));
        }
    }
    commands.push(OwnCommand::failover(&here.domu).to_string());
    Advice::If(msg!("{} is dead", host), join(commands, "; "))
}
