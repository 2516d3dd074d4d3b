//! The decisions of `block-drbd`, which Xen runs to attach and detach a `drbd:` disk.
//!
//! Xen does not say why it attaches a disk, so the caller works out an [`AttachReason`]. From that
//! and the state of DRBD, [`decide_attach`] says whether and how the resource is promoted. An
//! attach without another known reason counts as a new start, and must pass the gate like a start
//! at boot.
//!
//! The functions at the end answer smaller questions of `block-drbd`: whether to wait for a peer,
//! whether a guest comes back, and whether a disk that is in use may be attached again.

#[cfg(test)]
#[path = "hotplug_tests.rs"]
mod tests;

use crate::core::drbd::{Connection, Replica, ResourceConfig, Role};
use crate::core::host_facts::lock_holder::LockHolder;
use crate::core::placement::Placement;
use crate::core::report::advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::message::{Message, ToMessage};
use crate::core::report::names::DomuName;
use crate::core::report::xen::ShutdownReason;
use crate::core::start::claim::Proof;
use crate::core::start::{Decision, DiskDoubt, PeerAnswers, StartCause, StartFacts, may_start};
use crate::core::storage::{DiskView, Promoter};
use crate::core::stored::dead_host::DiskDeclaration;
use crate::core::stored::state_file::{MigrationState, StateEntry};
use crate::msg;
use std::slice;

/// Why a disk is attached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AttachReason {
    /// Another disk of this guest, or of its stub domain, is on the same resource.
    InUseBySameGuest,
    /// The guest arrives by a migration.
    Arrival,
    /// The guest reboots, and the resource has been Primary here since it ran.
    Reboot,
    /// `xen-drbd-auto` or `failover` has promoted the resource for this start.
    Claimed,
    /// `block-attach` to a running domain, or pygrub in Dom0. No guest starts by that.
    RunningDomain,
    /// `xl create`, `xl restore` or xendomains.
    Start,
}

/// What `block-drbd` knows when it is to attach a disk.
#[derive(Debug, Clone)]
pub struct AttachFacts<'a> {
    pub domu: &'a DomuName,
    pub reason: AttachReason,
    pub replica: &'a Replica,
    pub resource_config: &'a ResourceConfig,
    pub state_entry: Option<&'a StateEntry>,
    /// Other guests may use this disk too, and another disk keeps this guest from running twice.
    /// This has nothing to do with a shared resource.
    pub is_shareable_with_other_guests: bool,
    /// DRBD's quorum is accepted as proof that no missing host runs the domU.
    pub trust_quorum: bool,
    pub dead_peers: &'a [DiskDeclaration],
    pub doubts: &'a [DiskDoubt],
    /// The process that holds the domU's lock.
    pub lock_holder: Option<LockHolder>,
    /// What could not be read. It stops only a new start.
    pub read_errors: &'a [String],
}

/// How a disk is attached.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AttachDecision {
    /// The resource is Primary here, and may be used.
    AlreadyPrimary,
    /// Promote it beside the Primary of a peer, and check [`has_primary_peer`] again.
    PromoteBesidePrimary,
    /// Promote it: no other host has this resource.
    PromoteWithoutPeers,
    /// Promote it under fencing, and check [`super::claim::check_after_promotion`].
    Claim(Proof),
    Refuse(Message),
}

/// Decides how a disk is attached, or that it is not.
pub fn decide_attach(facts: &AttachFacts<'_>) -> AttachDecision {
    let replica = facts.replica;
    let is_primary = replica.role == Role::Primary;
    let is_only_primary = is_primary && !replica.peer_is_primary();
    let may_share =
        facts.is_shareable_with_other_guests && facts.resource_config.options.two_primaries;
    match facts.reason {
        // A reboot adds no second domain of the guest, even if a peer was left Primary.
        AttachReason::InUseBySameGuest | AttachReason::Reboot if is_primary => {
            AttachDecision::AlreadyPrimary
        }
        // Only a connection to the source, which is Primary, shows that all its writes are here.
        AttachReason::Arrival if has_primary_peer(replica) => AttachDecision::PromoteBesidePrimary,
        AttachReason::Arrival => AttachDecision::Refuse(no_primary_peer_message(replica)),
        // The start has passed the gate already, or no guest starts at all.
        AttachReason::Claimed | AttachReason::RunningDomain if is_only_primary => {
            AttachDecision::AlreadyPrimary
        }
        // The remaining rules hold for any reason that was not decided above. A disk that guests
        // share may be Primary for another guest, here or on a peer. That is no sign that this one
        // runs: the attach of its exclusive disk checks that.
        _ if facts.is_shareable_with_other_guests && is_only_primary => {
            AttachDecision::AlreadyPrimary
        }
        _ if may_share && has_primary_peer(replica) => AttachDecision::PromoteBesidePrimary,
        // No other host can be running the guest from this resource.
        _ if has_no_peers(facts) => AttachDecision::PromoteWithoutPeers,
        _ => decide_new_start(facts),
    }
}

/// Whether no other host has the resource. DRBD 8 shows a StandAlone peer even if drbd.conf has
/// none.
fn has_no_peers(facts: &AttachFacts<'_>) -> bool {
    let mut shown = facts.replica.peers.iter();
    facts.resource_config.peers.is_empty()
        && shown.all(|peer| peer.connection == Connection::StandAlone)
}

/// Asks the gate about a new start of a domU, of which only this one disk is known. The facts that
/// `block-drbd` does not gather, such as the answers of other hosts, are left empty.
fn decide_new_start(facts: &AttachFacts<'_>) -> AttachDecision {
    let name = &facts.resource_config.resource;
    let disk = DiskView {
        vdev: String::new(),
        target: name.to_string(),
        resource: Some(name.clone()),
        stack: None,
        may_be_on: Vec::new(),
        promoter: Promoter::HotplugScript,
        writable: true,
        cdrom: false,
    };
    let permit = may_start(&StartFacts {
        cause: StartCause::Hotplug,
        domu: facts.domu,
        disks: &[disk],
        placement: Placement::UNKNOWN,
        domains: vec![],
        state_entry: facts.state_entry,
        why_host_takes_no_domus: None,
        replicas: slice::from_ref(facts.replica),
        interrupted_claims: &[],
        configured: slice::from_ref(facts.resource_config),
        trust_quorum: facts.trust_quorum,
        dead_peers: facts.dead_peers,
        doubts: facts.doubts,
        outlived_peer_disks: &[],
        disk_jobs: &[],
        local_disk_users: &[],
        lock_holder: facts.lock_holder.clone(),
        read_errors: facts.read_errors,
        answers: &PeerAnswers::default(),
    });
    match permit {
        Err(decision) => AttachDecision::Refuse(refusal(facts, &decision)),
        // The permit has a proof for each resource that is to be claimed, so at most one here.
        Ok(permit) => match permit.proofs() {
            [(_, proof)] if facts.replica.role != Role::Primary => AttachDecision::Claim(*proof),
            // The gate has accepted a resource that is Primary already, so nothing is promoted.
            _ => AttachDecision::AlreadyPrimary,
        },
    }
}

/// The message for a refused `xl create`. If the domU runs elsewhere, it adds how to find it or
/// bring it back, because the person who typed the command wants it here.
fn refusal(facts: &AttachFacts<'_>, decision: &Decision) -> Message {
    let domu = facts.domu;
    let evidence = decision.evidence();
    let mut text = match decision {
        // This evidence is only a place, such as "on beta".
        Decision::Migrated(_) => msg!("it is {}", evidence),
        _ => evidence.to_message(),
    };
    // `is_healthy` says that the domU runs somewhere, or is meant to be down. The gate was told of
    // no `stop`, so here it means that the domU seems to run already.
    let runs_somewhere = decision.is_healthy();
    if !runs_somewhere {
        return text;
    }
    let is_away = facts
        .state_entry
        .is_some_and(|entry| entry.state == MigrationState::Away);
    if !is_away {
        text += advice::indented_lines(&[OwnCommand::Where(domu).as_see()]);
    } else if facts.replica.is_connected() {
        // A migration needs the connection, so without it `reverse` would be refused.
        text += advice::indented_lines(&[OwnCommand::Reverse(domu).as_fix()]);
    }
    text
}

/// Whether a connected peer is Primary. All that it has written is then readable here.
pub(crate) fn has_primary_peer(replica: &Replica) -> bool {
    let mut peers = replica.connected_peers();
    peers.any(|peer| peer.role == Role::Primary)
}

/// Whether DRBD is trying to reach a peer, so that waiting may change the decision.
pub(crate) fn is_connecting(replica: &Replica) -> bool {
    !replica.peers.is_empty() && !replica.is_connected() && !replica.is_standalone()
}

pub(crate) fn no_primary_peer_message(replica: &Replica) -> Message {
    msg!(
        "{} is not connected to a Primary: {}",
        replica.resource,
        replica.describe()
    )
}

/// Whether xl may create a domain again that has ended for this reason. `None`: the domain has
/// not shut down.
pub(crate) fn may_restart(reason: Option<ShutdownReason>) -> bool {
    !matches!(
        reason,
        None | Some(ShutdownReason::Poweroff | ShutdownReason::Suspend)
    )
}

/// How a domain uses a disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DiskAccessMode {
    Read,
    Write,
    /// xend's `w!`.
    SharedWrite,
}

impl DiskAccessMode {
    /// Whether a disk may be attached in this mode while it is in use in the other one. `w!` is
    /// the new user's order to share the disk, so it overrides any mode of the present user.
    pub(crate) fn is_compatible_with(self, other: DiskAccessMode) -> bool {
        self == DiskAccessMode::SharedWrite
            || (self == DiskAccessMode::Read && other == DiskAccessMode::Read)
    }
}

/// Whether the domain `new` belongs to the same guest as the domain `user`, which has the disk: as
/// its stub domain (`web-dm`), or in a migration within one host. The reverse does not count: a new
/// `web` beside `web--incoming` or `migrating-web` would run the domU twice.
pub(crate) fn is_same_guest(user: &str, new: &str) -> bool {
    let [user, new] = [user, new].map(|name| name.strip_suffix("-dm").unwrap_or(name));
    user == new || new.strip_suffix("--incoming") == Some(user)
}

/// How Dom0 has mounted a DRBD device, according to `/proc/self/mountinfo`.
pub fn dom0_mount_mode(mountinfo: &str, minor: u32) -> Option<DiskAccessMode> {
    let device = format!("{DRBD_MAJOR}:{minor}");
    let mut found = None;
    for line in mountinfo.lines() {
        let fields: Vec<&str> = line.split(' ').collect();
        if let [_, _, number, _, _, options, ..] = fields[..]
            && number == device
        {
            if !options.starts_with("ro") {
                return Some(DiskAccessMode::Write);
            }
            found = Some(DiskAccessMode::Read);
        }
    }
    found
}

/// The major number of DRBD's block devices.
pub(crate) const DRBD_MAJOR: u32 = 147;
