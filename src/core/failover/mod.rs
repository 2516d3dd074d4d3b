//! Whether a domU may be started here although DRBD cannot show that no other host runs it.
//!
//! The operator has to declare the absent hosts dead, and that is believed only while nothing
//! speaks against it. A failover is refused if a host that answers has the domU or uses its disks,
//! if a host that must be dead responds in any way, or if a witness can reach it.
//!
//! The caller of this module goes through these steps for one domU:
//!
//! 1. [`is_already_running`] looks at the domains on this host.
//! 2. [`decide`] usually names the hosts that have to be dead first. The caller asks the witnesses
//!    about them, and adds their answers to the [`Fleet`].
//! 3. [`decide`] is called again, and returns the [`FailoverPlan`].
//! 4. Time passes before the plan is carried out, so [`check_confirmed`] and [`check_unchanged`]
//!    tell whether it still holds.

mod consent;
mod dead_hosts;
mod declaration;
mod disks;
mod last_probe;
mod local_domains;
mod other_hosts;
mod plan;
pub(crate) mod refusal;
#[cfg(test)]
mod tests;

pub(crate) use dead_hosts::{check_host_is_down, witness_doubts};
pub(crate) use declaration::Declaration;
pub use disks::LocalFacts;
pub(crate) use disks::{
    async_protocol_warning, dead_host_went_on_warning, unasked_tiebreaker_warnings,
};
pub(crate) use last_probe::{LastProbe, is_recent_probe};
pub(crate) use local_domains::{advice_if_dead, is_already_running};
pub(crate) use plan::{Intent, Plan, may_be_orphan};
pub(crate) use refusal::{needs_consent, not_named_dead, refusal};

use crate::core::drbd::Replica;
use crate::core::fleet::model::{DiskOnHost, Domu, DomuOnHost, Fleet};
use crate::core::report::advice::Note;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::start::claim::Proof;
use crate::core::start::{Permit, StartCause};
use crate::core::stored::state_file::MigrationState;
use crate::msg;
use dead_hosts::DeadHosts;
use std::iter;

/// The facts on which the decision about a failover is based.
pub struct FailoverFacts<'a> {
    /// What this host and the others show, and what the witnesses have said so far.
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
#[expect(clippy::large_enum_variant, reason = "there is one at a time")]
pub enum FailoverDecision {
    /// Ask the hosts that answer whether they can reach these hosts, and decide again.
    AskWitnesses(Vec<HostName>),
    /// Nothing says which host has to be dead, so the operator has to.
    AskForDeadHost,
    Start(FailoverPlan),
}

/// A failover that is permitted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailoverPlan {
    pub permit: Permit,
    /// The resources that may be used only because their absent hosts are declared dead
    /// ([`Proof::DeadPeers`]). Their promotion may be forced, but a shared one is not promoted.
    pub dead_peer_resources: Vec<ResourceName>,
    /// The hosts that the operator confirms to be off.
    pub dead_hosts: Vec<HostName>,
    /// The replicas that only ssh reaches, each with its host. They are outdated before the start.
    pub to_outdate: Vec<(ResourceName, HostName)>,
    /// The host that ran the domU last, if this host is its home. The start is then recorded in the
    /// state file like a return from that host, so that `recover` cleans up there when it is back.
    pub returns_from: Option<HostName>,
    /// What could not be checked, and what may be lost.
    pub warnings: Vec<Message>,
    /// Why the start needs the operator's consent. Empty if it needs none.
    pub needs_consent_for: Vec<Message>,
}

/// Decides the failover of one domU: refuses it, has the witnesses asked first, or returns its
/// plan.
pub fn decide(facts: &FailoverFacts<'_>) -> Result<FailoverDecision, Note> {
    let here = facts.domu.here();

    // No host that answers may have the domU, use its disks, or work on it.
    other_hosts::check(facts)?;
    // The gate must permit the start.
    let permit = disks::permit(&facts.domu.name, here, facts.local)?.clone();
    let dead_peer_resources = resources_with_dead_peers(&permit);

    // The home needs a host to name in its state file. Any other host gives way to the home.
    let returns_from = if here.is_home() {
        let Some(host) = facts.last_host() else {
            return Ok(FailoverDecision::AskForDeadHost);
        };
        Some(host.clone())
    } else {
        check_not_left_to_home(facts)?;
        None
    };

    // The hosts that must be dead may show no sign of life, neither here nor to a witness.
    let must_be_dead = DeadHosts::new(facts, &dead_peer_resources);
    let to_outdate = must_be_dead.check_no_sign_of_life()?;
    if must_be_dead.must_ask_witnesses() {
        return Ok(FailoverDecision::AskWitnesses(must_be_dead.declared_hosts));
    }
    let doubts_of_witnesses = must_be_dead.check_witnesses()?;
    let dead_hosts = must_be_dead.declared_hosts;
    // Without a dead host that had the domU this is a start, and waits for an upgrade like any other.
    let is_only_a_start = dead_hosts.is_empty()
        || (permit.cause() == StartCause::Failover && facts.was_last_at_home());
    if is_only_a_start && let Some((host, _)) = facts.fleet.unsupported_hosts().next() {
        facts.fleet.check_is_supported(host)?;
    }

    // Another survivor may have writes that this host lacks. No consent gives them up.
    if let Some(why) = facts.domu.objection_by_missed_writes(here.host) {
        return Err(why);
    }

    // The warnings, in the order in which they are printed.
    let mut warnings = doubts_of_witnesses;
    // DRBD does not keep the domU from running beside its restored self or on an old copy, so those
    // hosts must be dead too.
    let fleet = facts.fleet;
    let namesake = facts.domu.silent_host_with_its_name(here);
    let names = here.disks.iter().map(DiskOnHost::name);
    let mut holders = names.filter_map(|name| fleet.here.holder_of_old_copy(name));
    let holder = holders.find(|host| !fleet.has_answered(host));
    for host in namesake.into_iter().chain(holder) {
        fleet.check_is_supported(host)?;
        if dead_hosts::is_unprobed(fleet, host) {
            return Ok(FailoverDecision::AskWitnesses(vec![host.clone()]));
        }
        dead_hosts::check_no_witness_reaches(fleet, host)?;
    }
    if let Some(host) = namesake {
        warnings.push(msg!("WARNING: {} has started a domU of this name on other disks. If that host is still running, the domU will run twice.", host));
    }
    if let Some(host) = holder {
        warnings.push(msg!(
            "WARNING: if {} is running the domU on its old copy, it will run twice.",
            host
        ));
    }
    for (host, no_answer) in facts.fleet.unanswered_hosts() {
        if no_answer.is_unsupported_version() {
            warnings.push(no_answer.describe_with_host(host));
        } else if !(no_answer.was_not_sent() && dead_hosts.contains(host)) {
            warnings.push(msg!("{}: unreachable ({})", host, no_answer.detail));
        }
    }
    warnings.extend(facts.fleet.unasked_host_warnings(&dead_hosts));
    warnings.extend(unasked_tiebreaker_warnings(facts.fleet, here));
    warnings.extend(disks::data_loss_warnings(here, facts.local));
    if !dead_peer_resources.is_empty() {
        let mut blank = facts.fleet.inventories();
        blank.retain(|it| {
            dead_peer_resources.iter().any(|name| {
                it.lost_replicas.contains(name)
                    || it.replica(name).is_some_and(Replica::has_lost_its_data)
            })
        });
        for host in dead_hosts.iter().chain(blank.iter().map(|it| &it.host)) {
            warnings.push(msg!(
                "Writes made on {} after the link was lost will be lost.",
                host
            ));
        }
    }

    Ok(FailoverDecision::Start(FailoverPlan {
        needs_consent_for: consent::reasons(facts, &permit),
        permit,
        dead_peer_resources,
        dead_hosts,
        to_outdate,
        returns_from,
        warnings,
    }))
}

/// The own and the shared resources whose only proof is that their absent hosts are dead.
fn resources_with_dead_peers(permit: &Permit) -> Vec<ResourceName> {
    let all_proofs = permit.proofs().iter().chain(permit.shared_proofs());
    all_proofs
        .filter(|(_, proof)| *proof == Proof::DeadPeers)
        .map(|(name, _)| name.clone())
        .collect()
}

/// On a host that is not the domU's home: refuses if the home is up and can start the domU itself.
/// The failover then belongs on the home, because only the home can correct its state file.
fn check_not_left_to_home(facts: &FailoverFacts<'_>) -> Result<(), Note> {
    let (fleet, here) = (facts.fleet, facts.domu.here());
    // No home is known, or it has not answered.
    let Some(home) = here.home().filter(|home| fleet.has_answered(home)) else {
        return Ok(());
    };
    // Its home has the config, but no usable disks. A visitor that is started here is still
    // visiting, so neither state file needs a correction. Beside a failed disk any host will do.
    let cannot_start_it = |on: &DomuOnHost<'_>| {
        let has_failed_disk = on.disks.iter().any(DiskOnHost::has_failed);
        on.has_config
            && !on.can_start()
            && (has_failed_disk || here.has_state(MigrationState::Visiting))
    };
    // Its gate would send the operator to the host with the newer data.
    let is_behind =
        |on: &DomuOnHost<'_>| on.disks.iter().any(|it| it.replica.better_peer().is_some());
    let at_home = facts.domu.on(home);
    if at_home.is_some_and(|on| cannot_start_it(on) || is_behind(on))
        || facts.domu.is_sounder_than_home(here)
    {
        return Ok(());
    }
    // A migration is in flight between this host and one that has not answered. Only this host can
    // end that migration, and until then the home does not start the domU.
    if let Some(entry) = here.state_entry
        && entry.state.is_in_flight()
        && !fleet.has_answered(&entry.host)
    {
        return Ok(());
    }
    // "Its host" is the one on which the domU has last run.
    let condition = msg!("its host is dead");
    let again = refusal::failover_again(&facts.domu.name, facts.named_dead, &[], condition);
    Err(Note::new(msg!("its home {} is up", home), [again.on(home)]))
}

/// Refuses if DRBD has changed since the plan was made. Asking the hosts takes time. If a
/// connection has come up since, that host is alive, and a forced promotion would not be safe.
///
/// `before` and `now` are the domU on this host, as it was for the plan and as it is now.
pub fn check_unchanged(
    domu: &DomuName,
    plan: &FailoverPlan,
    before: &DomuOnHost<'_>,
    now: &DomuOnHost<'_>,
    local: &LocalFacts,
) -> Result<(), Note> {
    let were_old = consent::disks_that_may_be_old(before, local);
    let mut are_old = consent::disks_that_may_be_old(now, local).into_iter();
    if *disks::permit(domu, now, local)? != plan.permit
        || connections(before) != connections(now)
        || are_old.any(|name| !were_old.contains(&name))
    {
        return Err(drbd_changed());
    }
    Ok(())
}

/// Refuses if the plan needs more than the one that the operator has `confirmed`. Another host may
/// have gone silent while the operator was being asked. The remedy is to try again, so this shares
/// its refusal with [`check_unchanged`].
pub(crate) fn check_confirmed(plan: &FailoverPlan, confirmed: &FailoverPlan) -> Result<(), Note> {
    let (mut dead, mut reasons) = (plan.dead_hosts.iter(), plan.needs_consent_for.iter());
    if dead.all(|host| confirmed.dead_hosts.contains(host))
        && reasons.all(|it| confirmed.needs_consent_for.contains(it))
    {
        Ok(())
    } else {
        Err(drbd_changed())
    }
}

fn drbd_changed() -> Note {
    msg!("DRBD has changed while the other hosts were asked; try again").into()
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
    /// The other host that last ran the domU. The first source that names a host decides. `None` if
    /// none does, or if that host is this one.
    fn last_host(&self) -> Option<&HostName> {
        let here = self.domu.here();
        let has_a_disk = |host: &&HostName| here.disks.iter().any(|disk| disk.may_be_on(host));
        let shown_by_fleet = self.domu.location.host();
        let in_state_file = here.state_entry.map(|entry| &entry.host);
        let named_dead_with_disk = self.named_dead.iter().find(has_a_disk);
        let first_in_table = here.table_hosts.and_then(<[HostName]>::first);
        shown_by_fleet
            .or(in_state_file)
            .or(named_dead_with_disk)
            .or(self.named_dead.first())
            .or(first_in_table)
            .filter(|host| *host != here.host)
    }

    /// Whether this host is the domU's home, and nothing shows that the domU has left it.
    fn was_last_at_home(&self) -> bool {
        let here = self.domu.here();
        let has_left = here
            .state_entry
            .is_some_and(|it| it.state != MigrationState::Cleanup);
        here.is_home() && !has_left && self.domu.location.host().is_none()
    }

    /// Whether the host may have a disk of the domU, or the table, the state file or `--dead`
    /// names it. Any other host has nothing to do with the domU: it need not be dead, and what it
    /// could not read does not prevent the failover.
    fn may_have_domu(&self, host: &HostName) -> bool {
        let here = self.domu.here();
        here.disks.iter().any(|disk| disk.may_be_on(host))
            || self.named_dead.contains(host)
            || named_hosts(here).any(|named| named == host)
    }
}

/// The hosts that the table and the state file name for the domU.
fn named_hosts<'a>(on: &DomuOnHost<'a>) -> impl Iterator<Item = &'a HostName> {
    let in_entry = on.state_entry.into_iter().flat_map(|entry| {
        iter::once(&entry.host)
            .chain(&entry.home)
            .chain(&entry.previous_host)
    });
    on.table_hosts.into_iter().flatten().chain(in_entry)
}
