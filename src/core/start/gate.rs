//! The gate: the one decision that permits a start, whoever asks for it.
//!
//! [`may_start`] checks this host's domains, its state file and DRBD, then a `stop`, the answers of
//! the other hosts, doubts about the disks, and maintenance. It returns a [`Permit`], or the
//! [`Decision`] that says why the domU is not started.
//!
//! The core of it is a [`Proof`] for each resource: the reason to be sure that no other host uses
//! it, such as that all peers are Secondary. A **doubt** is something that speaks against a disk
//! although DRBD accepts it. The **evidence** is the text that explains a decision to a person.

use crate::core::advice::Advice;
use crate::core::advice::Note;
use crate::core::dead_host::{DeadHost, DeadPeer};
use crate::core::drbd::{Replica, ResourceConfig, Role};
use crate::core::fleet::{DrbdLink, links};
use crate::core::lock_holder::LockHolder;
use crate::core::message::Message;
use crate::core::names::{DomuName, HostName, ResourceName, join};
use crate::core::placement::Placement;
use crate::core::snapshot::{DiskSnapshot, DomuSnapshot, Promoter, resources_of};
use crate::core::start::claim::{self, Proof};
use crate::core::start::how_to_start::{DownDomu, WhyDown, how_to_start};
use crate::core::start::outlived::OutlivedDisk;
use crate::core::start::replicas::{self, advice_to_demote};
use crate::core::start::{
    Decision, DiskDoubt, NoStartReason, StartCause, absent, doubts, elsewhere, local_disks, shared,
    visit,
};
use crate::core::status_file::{MigrationState, StateEntry};
use crate::core::storage::{self, shared_resources_of};
use crate::core::xen::Domain;
use crate::msg;

/// What this host knows about a domU with a valid config.
#[derive(Debug, Clone)]
pub struct StartFacts<'a> {
    pub cause: StartCause,
    pub domu: &'a DomuName,
    /// The disks of the config that will boot.
    pub disks: &'a [DiskSnapshot],
    pub placement: Placement,
    /// The domains on this host that have the domU's name, or one of its names during a migration.
    pub domains: Vec<&'a Domain>,
    pub state_entry: Option<&'a StateEntry>,
    /// Why this host takes no domUs: it is in maintenance, or shuts down. `None`: it takes
    /// them.
    pub why_host_takes_no_domus: Option<Note>,
    /// All resources that the kernel shows, also those of other domUs.
    pub replicas: &'a [Replica],
    /// Resources that may be Primary because a claim of this host was interrupted.
    pub interrupted_claims: &'a [ResourceName],
    /// All resources in drbd.conf.
    pub configured: &'a [ResourceConfig],
    /// Whether a quorum may replace a missing peer. A quorum keeps the missing host from writing,
    /// but a domU there may still run. So an admin must allow it.
    pub trust_quorum: bool,
    /// The peers of its disks that an operator has declared dead.
    pub dead_peers: &'a [DeadPeer],
    /// The failed disks of peers that its guest has outlived here.
    pub outlived_peer_disks: &'a [OutlivedDisk],
    /// The guests of this host, if the domU is on a shared resource.
    pub local_disk_users: &'a [storage::DiskUser],
    /// What speaks against its disks, whatever DRBD says of them.
    pub doubts: &'a [DiskDoubt],
    /// Another process that holds the domU's lock or receives the domU.
    pub lock_holder: Option<LockHolder>,
    /// What this host could not read, and why.
    pub read_errors: &'a [String],
    pub answers: &'a PeerAnswers,
}

/// What the other hosts have said about the domU over ssh. They can forbid a start that DRBD
/// allows.
#[derive(Debug, Clone, Default)]
pub struct PeerAnswers {
    /// Whether the other hosts were asked. False for the first decision, which only finds out
    /// whether it is worth asking them.
    pub were_asked: bool,
    pub snapshots: Vec<DomuSnapshot>,
    /// The answers to the first request. On a shared resource the hosts are asked twice, and
    /// `snapshots` has the second answers.
    pub first_snapshots: Vec<DomuSnapshot>,
    /// The hosts that were asked and have not answered.
    pub unanswered_hosts: Vec<HostName>,
    /// The hosts that count as dead on one of those that have answered, and do not respond here
    /// either.
    pub declared_dead: Vec<DeadHost>,
    /// In a cold move: the resources whose absent hosts both ends have disconnected before the
    /// shutdown.
    pub disconnected_for_move: Vec<ResourceName>,
}

/// The permission for one start. Only [`may_start`] makes one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Permit {
    cause: StartCause,
    proofs: Vec<(ResourceName, Proof)>,
    shared_proofs: Vec<(ResourceName, Proof)>,
    dead_peers: Vec<DeadPeer>,
    doubts: Vec<DiskDoubt>,
    evidence: Message,
}

impl Permit {
    pub(crate) fn cause(&self) -> StartCause {
        self.cause
    }

    /// The resources to claim, each with what shows that no other host uses it.
    pub fn proofs(&self) -> &[(ResourceName, Proof)] {
        &self.proofs
    }

    /// The shared resources, which are used as they are, each with what shows that its data is
    /// current.
    pub(crate) fn shared_proofs(&self) -> &[(ResourceName, Proof)] {
        &self.shared_proofs
    }

    /// What [`Proof::DeclaredDeadEarlier`] rests on.
    pub(crate) fn dead_peers(&self) -> &[DeadPeer] {
        &self.dead_peers
    }

    /// The doubts in spite of which the domU starts.
    pub(crate) fn doubts(&self) -> &[DiskDoubt] {
        &self.doubts
    }

    /// The proofs in words.
    pub(crate) fn evidence(&self) -> &Message {
        &self.evidence
    }
}

/// DRBD resources of the domU, each with its replica here, which is `None` if it is down.
type Replicas<'a> = [(&'a ResourceName, Option<&'a Replica>)];

/// Whether the domU may be started here. The error is never [`Decision::Claim`].
pub fn may_start(facts: &StartFacts<'_>) -> Result<Permit, Decision> {
    let permit = check_all_but_shared_answers(facts)?;
    if facts.needs_answers() {
        shared::check_answers(facts).map_err(Decision::Wait)?;
    }
    Ok(permit)
}

/// Checks everything but [`shared::check_answers`]: what the other hosts of a shared resource say
/// of the domU, its disks and their links. Those answers count only under the domU's lock.
fn check_all_but_shared_answers(facts: &StartFacts<'_>) -> Result<Permit, Decision> {
    let local_result = check_this_host(facts);
    let may_be_down = match &local_result {
        Ok(_) => true,
        Err(decision) => decision.yields_to_stop_mark(),
    };
    // For a domU that is down, a `stop` is the reason to report, even if it would have to wait
    // anyway. But a `stop` must not hide a fault, or a sign that the domU runs.
    if may_be_down && let Some(decision_by_stop) = elsewhere::stopped_on_purpose(facts) {
        return Err(decision_by_stop);
    }
    let permit = local_result?;
    // DRBD allows the start. Another host's answer may still forbid it, and a visitor may need its
    // home to confirm the visit.
    if let Some(decision) = elsewhere::objection(facts).or_else(|| visit::objection(facts)) {
        return Err(decision);
    }
    // The domU belongs here, but a disk may not hold its current data.
    let wrong_disk = doubts::objection(facts)
        .or_else(|| shared::other_disk_elsewhere(facts))
        .or_else(|| shared::disk_replaced_elsewhere(facts))
        .or_else(|| local_disks::objection(facts));
    if let Some(evidence) = wrong_disk {
        return Err(Decision::Wait(evidence));
    }
    match &facts.why_host_takes_no_domus {
        Some(why) if facts.cause.is_blocked_by_maintenance() => Err(Decision::Wait(why.clone())),
        _ => Ok(permit),
    }
}

/// Decides like `may_start`, for a caller that holds no lock, and only shows or records the result.
pub fn decide(facts: &StartFacts<'_>) -> Decision {
    match check_all_but_shared_answers(facts) {
        Ok(permit) => Decision::Claim(permit.evidence),
        Err(decision) => decision,
    }
}

/// What the domains, the state file and DRBD of this host allow.
fn check_this_host(facts: &StartFacts<'_>) -> Result<Permit, Decision> {
    check_is_managed(facts)?;
    check_has_no_domain(facts)?;
    let resources = resources_of(facts.disks);
    // The roles of these resources tell where this domU is. Resources that other guests may use
    // too are left out, because their roles tell nothing.
    let own_replicas: Vec<(&ResourceName, Option<&Replica>)> = resources
        .iter()
        .filter(|name| !facts.may_share_read_only(name))
        .map(|name| (*name, facts.replica(name)))
        .collect();
    check_state_file(facts, &own_replicas)?;
    // This comes before the checks for missing information: one Primary peer is enough to keep the
    // domU off this host.
    if let Some(reason) = primary_elsewhere(facts, &own_replicas) {
        return Err(Decision::Ignored(reason));
    }
    // On a shared resource no role tells where the domU is, so it is looked for in another way.
    if facts.is_shared_only()
        && let Some(decision) = shared::found_elsewhere(facts)
    {
        return Err(decision);
    }
    if let Some(holder) = &facts.lock_holder {
        return Err(Decision::wait(msg!("locked by {}", holder)));
    }
    if !facts.read_errors.is_empty() {
        return Err(Decision::wait(Message::plain(facts.read_errors.join("; "))));
    }
    if let Some(evidence) =
        shared::missing_disk(facts).or_else(|| shared::disk_used_by_local_domu(facts))
    {
        return Err(Decision::Wait(evidence));
    }
    prove_all(facts, &resources)
}

/// Refuses a domU without a usable DRBD disk, as a fault.
fn check_is_managed(facts: &StartFacts<'_>) -> Result<(), Decision> {
    // An operator's `start` of a running guest takes back its `stop`, and for that it needs
    // `Decision::Exists` from the next check. That must also work while an LVM snapshot of the
    // guest's volume makes the disk count as unusable.
    let is_start_of_running_guest = facts.cause == StartCause::Operator
        && !facts.domains.is_empty()
        && facts.disks.iter().any(|disk| disk.stack.is_some());
    match storage::why_unmanaged(facts.disks) {
        Some(why) if !is_start_of_running_guest => Err(Decision::Fault(why)),
        _ => Ok(()),
    }
}

/// Refuses if the domU has a domain here, whether that runs or not.
fn check_has_no_domain(facts: &StartFacts<'_>) -> Result<(), Decision> {
    if facts.domains.is_empty() {
        return Ok(());
    }
    let mut domains = facts.domains.iter();
    Err(Decision::Exists(NoStartReason {
        evidence: Message::join(domains.clone().map(|d| d.describe()), ", ").into(),
        is_healthy: domains.all(|d| d.name == facts.domu.as_str() && d.state.is_executing()),
        is_stopped_on_purpose: false,
    }))
}

/// Finds a proof for each resource. If any has none, the decision is to wait, with all reasons.
fn prove_all(facts: &StartFacts<'_>, resources: &[&ResourceName]) -> Result<Permit, Decision> {
    let mut evidence = Vec::new();
    let mut obstacles: Vec<Note> = Vec::new();

    let mut proofs = Vec::new();
    for &name in resources {
        if facts.is_already_in_read_only_use(name) {
            continue;
        }
        match replicas::proof(facts, name) {
            Ok(proof) => {
                proofs.push((name.clone(), proof));
                if let Some(replica) = facts.replica(name) {
                    evidence.push(replicas::describe_proof(replica, proof));
                }
            }
            Err(obstacle) => obstacles.push(obstacle),
        }
    }

    let mut shared_proofs = Vec::new();
    for name in shared_resources_of(facts.disks) {
        match shared::proof(facts, name) {
            Ok(proof) => {
                shared_proofs.push((name.clone(), proof));
                if let Some(replica) = facts.replica(name) {
                    evidence.push(shared::describe_proof(replica, proof));
                }
            }
            Err(obstacle) => obstacles.push(obstacle),
        }
    }

    // The proofs do not cover a disk for one host, such as a thin volume, that lies on a shared
    // resource. After a split brain it may have old data. Any other obstacle is reported first.
    if obstacles.is_empty()
        && let Err(obstacle) = shared::check_below_one_host_disks(facts)
    {
        obstacles.push(obstacle);
    }
    if !obstacles.is_empty() {
        return Err(Decision::Wait(join_obstacles(obstacles)));
    }
    // The permit keeps only the declarations on which a proof rests.
    let mut dead_peers = facts.dead_peers.to_vec();
    dead_peers.retain(|dead| {
        let relied_on = (dead.resource.clone(), Proof::DeclaredDeadEarlier);
        proofs.contains(&relied_on) || shared_proofs.contains(&relied_on)
    });
    Ok(Permit {
        cause: facts.cause,
        proofs,
        shared_proofs,
        dead_peers,
        doubts: facts.doubts.to_vec(),
        evidence: Message::join(evidence, "; "),
    })
}

/// One note with the reasons and the advice of all of these.
fn join_obstacles(obstacles: Vec<Note>) -> Note {
    let (mut reasons, mut all_advice) = (Vec::new(), Vec::new());
    for Note { what, advice } in obstacles {
        reasons.push(what);
        all_advice.extend(advice);
    }
    all_advice.dedup();
    Note::new(Message::join(reasons, "; "), all_advice)
}

/// Refuses if the state file has the domU on another host, or in a migration.
fn check_state_file(facts: &StartFacts<'_>, own_replicas: &Replicas<'_>) -> Result<(), Decision> {
    // A cold move is itself the migration that the state file has.
    if facts.cause.is_cold_move() {
        return check_disks_in_use(facts);
    }
    let Some(entry) = facts.state_entry else {
        return Ok(());
    };
    // The host in the entry may be the dead one. `core::failover` judges the entry instead.
    if facts.cause.is_failover() {
        return Ok(());
    }
    // `Hotplug` is a start by `xl create`.
    if facts.cause == StartCause::Hotplug && has_ended_elsewhere(facts, entry, own_replicas) {
        return Ok(());
    }
    if entry.state.is_in_flight() {
        return Err(Decision::Wait(match &facts.lock_holder {
            Some(holder) => msg!("locked by {}", holder).into(),
            None => interrupted_migration_note(entry),
        }));
    }
    if matches!(entry.state, MigrationState::Away | MigrationState::Passed) {
        return Err(Decision::Migrated(if facts.is_shared_only() {
            shared::migrated_reason(facts, entry)
        } else {
            migrated_reason(facts, entry, own_replicas)
        }));
    }
    Ok(())
}

/// Checks that the config has every disk that the guest has used, which the entry of the cold move
/// lists. Only DRBD keeps the two ends of the move from both starting the domU, so each must claim
/// all of them.
fn check_disks_in_use(facts: &StartFacts<'_>) -> Result<(), Decision> {
    let Some(entry) = facts.state_entry.filter(|entry| entry.state.is_in_flight()) else {
        let why = msg!("the state file has no migration of {}", facts.domu);
        return Err(Decision::wait(why));
    };
    let resources = resources_of(facts.disks);
    let mut missing = entry.resources_to_restore.clone();
    missing.retain(|name| !resources.contains(&name));
    if missing.is_empty() {
        return Ok(());
    }
    let why = msg!("its config lacks {}, which it uses", join(missing, ", "));
    Err(Decision::Fault(why))
}

/// Whether `xl create` may overrule the state file, because DRBD shows that the domU has ended on
/// the host where the state file has it. The daemon leaves a domU alone that was stopped on another
/// host or lost in a migration, but a person may start it.
///
/// This does not hold for a domU that is away if drbd.conf allows two Primaries. It may be
/// rebooting there, under a script that checks nothing.
fn has_ended_elsewhere(
    facts: &StartFacts<'_>,
    entry: &StateEntry,
    own_replicas: &Replicas<'_>,
) -> bool {
    own_replicas.iter().all(|(name, replica)| {
        let (Some(replica), Some(file)) = (*replica, facts.resource_config(name)) else {
            return false;
        };
        replica.role == Role::Secondary
            && (entry.state.is_in_flight() || !file.options.two_primaries)
            && claim::proof(replica, file) == Some(Proof::AllPeersSecondary)
    })
}

/// The reason to wait during an interrupted migration. The daemon recovers that by itself, so the
/// advice is for an admin who does not want to wait.
fn interrupted_migration_note(entry: &StateEntry) -> Note {
    let what = match entry.state {
        MigrationState::Leaving => msg!("interrupted migration to {}", entry.host),
        _ => msg!("interrupted migration from {}", entry.host),
    };
    Note::new(what, [Advice::recover(&entry.domu)])
}

/// The reason for [`Decision::Migrated`]. The state file has the domU on another host, and DRBD
/// shows whether it is stopped there, or whether that host is cut off from this one.
fn migrated_reason(
    facts: &StartFacts<'_>,
    entry: &StateEntry,
    replicas: &Replicas<'_>,
) -> NoStartReason {
    let (domu, host) = (facts.domu, &entry.host);
    let is_stopped = replicas.iter().all(|(_, replica)| {
        replica.is_some_and(|replica| is_unused_by_peers(facts, replica, host))
    });
    let evidence = if is_stopped {
        let advice = match entry.state {
            MigrationState::Away => facts.how_to_start_after_end_on(host),
            // This host has passed the domU on, and is not its home.
            _ => Advice::recover(domu),
        };
        Note::new(msg!("stopped on {}", host), [advice])
    } else {
        where_it_may_run(facts, entry, replicas)
    };
    NoStartReason {
        evidence,
        is_healthy: !is_stopped,
        is_stopped_on_purpose: false,
    }
}

/// The evidence for a migrated domU of which DRBD does not prove that it is stopped.
fn where_it_may_run(facts: &StartFacts<'_>, entry: &StateEntry, replicas: &Replicas<'_>) -> Note {
    let (domu, host) = (facts.domu, &entry.host);
    let all_links: Vec<DrbdLink<'_>> = replicas
        .iter()
        .filter_map(|(_, replica)| *replica)
        .flat_map(|replica| links(replica, facts.resource_config(&replica.resource)))
        .collect();
    // A Primary peer shows where it runs, which need not be the host in the entry.
    if let Some(primary) = all_links.iter().find(|link| link.is_primary()) {
        return msg!("on {}", primary.host().unwrap_or(host)).into();
    }
    let is_any_resource_down = replicas.iter().any(|(_, replica)| replica.is_none());
    let is_cut_off = is_any_resource_down
        || all_links
            .iter()
            .any(|link| !link.is_connected() && link.may_lead_to(host));
    if is_cut_off {
        // That host may be dead, so the domU's home offers a failover.
        return match entry.state {
            MigrationState::Away => {
                Note::new(msg!("on {}", host), [Advice::failover_if_dead(host, domu)])
            }
            _ => msg!("on {}", host).into(),
        };
    }
    // That host is connected and not Primary, so the domU does not run there. But a third host
    // that cannot be seen may have it.
    if let Some(third) = all_links.iter().find(|link| link.is_trying_to_connect()) {
        let what = msg!(
            "on {}, where it is stopped; {} is not connected",
            host,
            third.display_name()
        );
        return Note::new(what, [Advice::failover_if_dead(third.display_name(), domu)]);
    }
    // DRBD has nothing to add to the state file.
    msg!("on {}", host).into()
}

/// Whether no other host uses this resource of a domU that was sent to `host`. Each peer must be a
/// connected Secondary, or an unreachable third host that has no disk or counts as dead.
///
/// At least one peer must be connected, and the kernel must show all that drbd.conf has. Otherwise
/// a host that uses the resource could go unseen.
fn is_unused_by_peers(facts: &StartFacts<'_>, replica: &Replica, host: &HostName) -> bool {
    let file = facts.resource_config(&replica.resource);
    let cannot_run_domu = |link: &DrbdLink<'_>| {
        let is_diskless_or_dead =
            link.is_diskless || absent::is_declared_dead(facts, &replica.resource, link);
        let is_lost_third = link.is_trying_to_connect() && !link.may_lead_to(host);
        link.is_secondary() || (is_diskless_or_dead && is_lost_third)
    };
    replica.has_connected_peer()
        && links(replica, file).iter().all(cannot_run_domu)
        && file.is_some_and(|file| file.describe_missing_in_kernel(replica).is_none())
}

/// The reason for [`Decision::Ignored`], if another host has a disk Primary.
fn primary_elsewhere(facts: &StartFacts<'_>, replicas: &Replicas<'_>) -> Option<NoStartReason> {
    let (replica, peer) = replicas.iter().find_map(|(_, replica)| {
        let replica = (*replica)?;
        let peer = replica.peers.iter().find(|p| p.role == Role::Primary)?;
        Some((replica, peer))
    })?;
    let name = &replica.resource;
    let file = facts.resource_config(name);
    let host = DrbdLink::of(peer, file).display_name();
    // During a claim of this host both can be Primary for a moment, and the claim is rolled back.
    // Otherwise an admin must demote one of them.
    let is_also_primary_here =
        replica.role == Role::Primary && !facts.is_primary_role_explained(name);
    let evidence = if is_also_primary_here {
        let what = msg!("DRBD {} is Primary here and on {}", name, host);
        Note::new(what, [advice_to_demote(name)])
    } else {
        msg!("DRBD {} is Primary on {}", name, host).into()
    };
    Some(NoStartReason {
        evidence,
        is_healthy: !is_also_primary_here,
        is_stopped_on_purpose: false,
    })
}

impl<'a> StartFacts<'a> {
    /// The resource in drbd.conf.
    pub(super) fn resource_config(&self, name: &ResourceName) -> Option<&'a ResourceConfig> {
        self.configured.iter().find(|c| c.resource == *name)
    }

    /// The advice for a domU that has ended on the host that it was visiting. `xen-migrate start`
    /// ends such a visit before it asks the gate. So if an operator's start still finds the visit,
    /// the end of the domU could not be confirmed.
    pub(super) fn how_to_start_after_end_on(&self, host: &HostName) -> Advice {
        let why = match self.cause {
            StartCause::Operator => WhyDown::UnconfirmedEndOn(host),
            _ => WhyDown::MaybeOnPurpose,
        };
        how_to_start(DownDomu::on_this_host(self.domu, why))
    }

    /// Whether the other hosts must answer before the start. `xl create` asks nobody.
    fn needs_answers(&self) -> bool {
        self.cause != StartCause::Hotplug && storage::start_needs_all_sharing_hosts(self.disks)
    }

    pub(super) fn is_shared_only(&self) -> bool {
        storage::is_shared_only(self.disks)
    }

    /// The replica of a resource here. `None` if it is down.
    pub(super) fn replica(&self, name: &ResourceName) -> Option<&'a Replica> {
        let mut replicas = self.replicas.iter();
        replicas.find(|r| r.resource == *name && r.is_up())
    }

    /// Whether it is known why the resource is Primary here without the domU. Then that role is no
    /// sign that something else uses it, and does not prevent the start.
    pub(super) fn is_primary_role_explained(&self, name: &ResourceName) -> bool {
        let is_in_entry = self.state_entry.is_some_and(|entry| {
            entry.state.is_in_flight() && entry.resources_to_restore.contains(name)
        });
        match self.cause {
            // `block-drbd` has found that nothing uses the device.
            StartCause::Hotplug => true,
            // A migration or a failover of this domU has left it so.
            StartCause::ColdRollback
            | StartCause::Failover
            | StartCause::FailoverOfHost
            | StartCause::Fenced
                if is_in_entry =>
            {
                true
            }
            _ => self.interrupted_claims.contains(name),
        }
    }

    /// Whether other guests may use this resource too: the domU only reads it. Something else must
    /// keep the domU from running twice: a resource that it writes to, or the checks for a domU on
    /// a shared resource.
    fn may_share_read_only(&self, name: &ResourceName) -> bool {
        let written = resources_of(self.disks.iter().filter(|disk| disk.writable));
        (!written.is_empty() || self.is_shared_only()) && !written.contains(&name)
    }

    /// Whether the resource needs no claim, because another guest has made it Primary and this one
    /// only reads it. A claim would demote it.
    fn is_already_in_read_only_use(&self, name: &ResourceName) -> bool {
        let Some(replica) = self.replica(name) else {
            return false;
        };
        if !self.may_share_read_only(name) {
            return false;
        }
        if !replica.peer_is_primary() {
            // A Primary role here is taken for another guest's, unless something else explains it.
            return replica.role == Role::Primary && !self.is_primary_role_explained(name);
        }
        // It is Primary on a peer. That will do if `block-drbd` can promote it beside that one.
        let mut disks = self
            .disks
            .iter()
            .filter(|disk| disk.resource.as_ref() == Some(name));
        disks.all(|disk| disk.promoter == Promoter::HotplugScript)
            && self
                .resource_config(name)
                .is_some_and(|file| file.options.two_primaries)
    }
}

#[cfg(test)]
#[path = "gate_tests.rs"]
mod tests;
