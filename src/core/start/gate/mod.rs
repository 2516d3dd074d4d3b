//! The gate: the one decision that permits a start, whoever asks for it.
//!
//! [`may_start`] returns a [`Permit`], or a [`Decision`] that says why the domU is not started.
//!
//! The core of a permit is a [`Proof`] for each resource: the reason to be sure that no other host
//! uses it, such as that all peers are Secondary. A **doubt** is something that speaks against a
//! disk although DRBD accepts it. The **evidence** is the text that explains a decision to a
//! person.
//!
//! The gate may be asked several times for one start. [`decide`] is a preview, which shows for
//! example whether it is worth asking the other hosts. [`may_start`] has the last word.
//!
//! This file has the order of the checks. `facts.rs` has their input, and `state_file.rs` and
//! `read_only.rs` have the rules for a state entry and for a disk that the domU only reads.
//! `reboot.rs` has the one start that needs no claim.

mod facts;
mod read_only;
mod reboot;
mod state_file;

pub use self::facts::{PeerAnswers, StartFacts};

use crate::core::drbd::Role;
use crate::core::drbd::links::DrbdLink;
use crate::core::report::advice::Note;
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, ResourceName};
use crate::core::start::claim::Proof;
use crate::core::start::replicas::{self, advice_to_demote};
use crate::core::start::{
    Decision, DiskDoubt, NoStartReason, StartCause, absent, doubts, elsewhere, local_disks, shared,
    visit,
};
use crate::core::storage::{self, own_resources_of, shared_resources_of};
use crate::core::stored::dead_host::DiskDeclaration;
use crate::msg;

/// The permission for one start. Only [`may_start`] makes one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Permit {
    cause: StartCause,
    proofs: Vec<(ResourceName, Proof)>,
    shared_proofs: Vec<(ResourceName, Proof)>,
    dead_peers: Vec<DiskDeclaration>,
    to_outdate: Vec<(ResourceName, HostName)>,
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

    /// The declarations of dead hosts on which a [`Proof::DeclaredDeadEarlier`] rests.
    pub(crate) fn dead_peers(&self) -> &[DiskDeclaration] {
        &self.dead_peers
    }

    /// The replicas that the claim must have outdated over ssh, each with its host.
    pub(crate) fn to_outdate(&self) -> &[(ResourceName, HostName)] {
        &self.to_outdate
    }

    /// Adds to those. A failover asks the other hosts itself, so the gate does not know of them.
    pub(crate) fn after_outdating(mut self, more: &[(ResourceName, HostName)]) -> Permit {
        self.to_outdate.extend_from_slice(more);
        self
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

/// Whether the domU may be started here.
pub fn may_start(facts: &StartFacts<'_>) -> Result<Permit, Decision> {
    if let Some(permit) = reboot::permit(facts) {
        return Ok(permit);
    }
    let permit = check_all_but_shared_answers(facts)?;
    // On a shared resource DRBD cannot keep a domU from running twice, so every other host of the
    // resource must say that it does not have the domU. `xl create` asks nobody.
    if facts.cause != StartCause::Hotplug && storage::start_needs_all_sharing_hosts(facts.disks) {
        shared::check_answers(facts).map_err(Decision::Wait)?;
    }
    Ok(permit)
}

/// A preview of [`may_start`], which permits nothing: in place of the permit it returns
/// [`Decision::MayStart`]. It leaves out the last check, of the answers about a shared resource,
/// because those count only under the domU's lock.
pub fn decide(facts: &StartFacts<'_>) -> Decision {
    match check_all_but_shared_answers(facts) {
        Ok(permit) => Decision::MayStart(permit.evidence),
        Err(decision) => decision,
    }
}

/// The checks that [`may_start`] and [`decide`] have in common.
fn check_all_but_shared_answers(facts: &StartFacts<'_>) -> Result<Permit, Decision> {
    let local_result = check_this_host(facts);
    // If `xen-migrate stop` has stopped the domU, that is the reason to report, even if the start
    // would have to wait anyway. But it must not hide a fault, or a sign that the domU runs.
    let may_report_stop = match &local_result {
        Ok(_) => true,
        Err(decision) => decision.yields_to_stop_mark(),
    };
    if may_report_stop && let Some(stopped) = elsewhere::stopped_on_purpose(facts) {
        return Err(stopped);
    }
    // Whatever else the start would wait for, such as DRBD's link to that host, its answer is needed.
    if matches!(local_result, Ok(_) | Err(Decision::Wait(_)))
        && let Some(decision) = elsewhere::unknown_records(facts)
    {
        return Err(decision);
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

/// What the domains, the state file and DRBD of this host allow.
fn check_this_host(facts: &StartFacts<'_>) -> Result<Permit, Decision> {
    check_is_managed(facts)?;
    check_has_no_domain(facts)?;
    doubts::check_disks_can_be_used(facts)?;
    let resources = own_resources_of(facts.disks);
    // The roles of a resource tell where the domU is only if no other domU may use it.
    let mut exclusive = resources.clone();
    exclusive.retain(|name| !read_only::is_open_to_other_guests(facts, name));
    state_file::check_state_entry(facts, &exclusive)?;
    // One Primary peer is enough to keep the domU off this host. So that is reported even if the
    // domU is locked, or something could not be read.
    if let Some(reason) = primary_elsewhere(facts, &exclusive) {
        return Err(Decision::LeftAlone(reason));
    }
    // If the domU writes to no resource of its own, no role tells where it is. The answers of the
    // other hosts have to.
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

/// Refuses a domU that this program does not manage: none of its disks is a DRBD resource, or can
/// be used on a shared one.
fn check_is_managed(facts: &StartFacts<'_>) -> Result<(), Decision> {
    // An operator may `start` a guest that runs already, to take back an earlier `stop`. That works
    // only if the gate answers `Exists`, as the next check does. It must also work while the
    // guest's volume has an LVM snapshot, which makes that volume count as unusable.
    let has_disk_on_top_of_drbd = facts.disks.iter().any(|disk| disk.stack.is_some());
    if facts.cause == StartCause::Operator && !facts.domains.is_empty() && has_disk_on_top_of_drbd {
        return Ok(());
    }
    match storage::why_unmanaged(facts.disks) {
        Some(why) => Err(Decision::Fault(why)),
        None => Ok(()),
    }
}

/// Refuses if the domU has a domain here. No admin is needed (`is_healthy`) if that runs under the
/// domU's own name.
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

/// The reason not to start, if another host has one of these resources Primary.
fn primary_elsewhere(facts: &StartFacts<'_>, exclusive: &[&ResourceName]) -> Option<NoStartReason> {
    let (replica, peer) = exclusive.iter().find_map(|name| {
        let replica = facts.replica(name)?;
        let peer = replica.peers.iter().find(|p| p.role == Role::Primary)?;
        Some((replica, peer))
    })?;
    let name = &replica.resource;
    let file = facts.resource_config(name);
    let host = DrbdLink::of(peer, file).display_name();
    // If it is Primary here too, an admin must demote one of the two. That is not needed if the
    // role here has a known cause, such as a claim that will be rolled back.
    if replica.role == Role::Primary && !facts.is_primary_role_explained(name) {
        let what = msg!("DRBD {} is Primary here and on {}", name, host);
        let note = Note::new(what, [advice_to_demote(name)]);
        return Some(NoStartReason::unhealthy(note));
    }
    let what = msg!("DRBD {} is Primary on {}", name, host);
    Some(NoStartReason::healthy(what))
}

/// Finds a proof for each of the domU's own `resources`, and for each shared one. If any has none,
/// the decision is to wait, with all reasons.
fn prove_all(facts: &StartFacts<'_>, resources: &[&ResourceName]) -> Result<Permit, Decision> {
    let mut evidence = Vec::new();
    let mut obstacles: Vec<Note> = Vec::new();

    let mut proofs = Vec::new();
    for &name in resources {
        if read_only::needs_no_claim(facts, name) {
            continue;
        }
        match replicas::check_resource(facts, name) {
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

    // Some disks on a shared resource, such as thin volumes, can be used by only one host at a
    // time. The loops above pass over them, but after a split brain they may have old data here.
    // Any other obstacle is reported first.
    if obstacles.is_empty()
        && let Err(obstacle) = shared::check_one_host_disks_not_split(facts)
    {
        obstacles.push(obstacle);
    }
    if !obstacles.is_empty() {
        return Err(Decision::Wait(join_obstacles(obstacles)));
    }
    let mut to_outdate = Vec::new();
    for (name, proof) in &proofs {
        if matches!(proof, Proof::DeclaredDeadEarlier | Proof::OutdatedOverSsh) {
            let hosts = absent::hosts_to_outdate(facts, name).into_iter();
            to_outdate.extend(hosts.map(|host| (name.clone(), host)));
        }
    }
    Ok(Permit {
        to_outdate,
        cause: facts.cause,
        proofs,
        shared_proofs,
        dead_peers: facts.dead_peers.to_vec(),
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

#[cfg(test)]
mod tests;
