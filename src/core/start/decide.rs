//! Decides about one domU. All its DRBD disks, with all their volumes and peers, must be safe.

use crate::core::advice::Advice;
use crate::core::drbd::{
    Configured, Connection, Disk, Peer, PeerVolume, Replica, Replication, Role,
};
use crate::core::fleet::{DrbdLink, links};
use crate::core::lock_holder::Holder;
use crate::core::message::Message;
use crate::core::names::{DomuName, ResourceName, join};
use crate::core::snapshot::{DiskSeen, resources_of};
use crate::core::start::claim::{self, Proof};
use crate::core::start::evidence::Evidence;
use crate::core::status_file::{MigrationState, StatusRow};
use crate::core::xen::Domain;
use crate::msg;
use serde::{Deserialize, Serialize};

/// What this host knows about a domU with a valid config.
#[derive(Debug, Clone)]
pub struct DomuFacts<'a> {
    pub domu: &'a DomuName,
    pub disks: &'a [DiskSeen],
    /// The domains on this host that have the domU's name, or one of its names during a migration.
    pub copies: Vec<&'a Domain>,
    pub row: Option<&'a StatusRow>,
    /// All resources that the kernel shows, also those of other domUs.
    pub replicas: &'a [Replica],
    /// Resources that may be Primary because a claim of this host was interrupted.
    pub ours: &'a [ResourceName],
    /// All resources in drbd.conf.
    pub configured: &'a [Configured],
    /// Whether a quorum may replace a missing peer. A quorum keeps the missing host from writing,
    /// but a domU there may still run. So an admin must allow it.
    pub trust_quorum: bool,
    /// The disconnected peers answered over ssh that their data is outdated.
    pub peers_are_outdated: bool,
    /// The process that holds the domU's lock or receives the domU.
    pub busy: Option<Holder>,
    /// What this host could not read, and why.
    pub unseen: &'a [String],
}

/// What to do with a domU, with the evidence for it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "decision", content = "evidence", rename_all = "lowercase")]
pub enum Decision {
    /// The config is invalid or has no DRBD disk. An admin must fix it.
    Fault(Message),
    /// The domU is on this host. `well`: it runs under its own name.
    Exists(LeftAlone),
    /// According to the status file the domU is on another host. `well`: DRBD does not contradict
    /// that.
    Migrated(LeftAlone),
    /// A disk of the domU is Primary on another host. `well`: it is not Primary here as well.
    Ignored(LeftAlone),
    /// DRBD proves that no other host runs the domU, so it may be started.
    Claim(Message),
    /// The state is not certain, or another process works on the domU. It is checked again later.
    Wait(Evidence),
}

/// Why a domU is not started, and whether an admin has to do something.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeftAlone {
    pub evidence: Evidence,
    /// As far as this host knows, the domU runs, and nothing needs to be repaired.
    pub well: bool,
    /// Somebody has stopped it, so it is left alone although it runs nowhere. Older versions read
    /// the diary, too, so this is no decision of its own.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stopped: bool,
}

impl Decision {
    /// Waiting, without advice.
    pub fn wait(reason: Message) -> Decision {
        Decision::Wait(reason.into())
    }

    /// Nothing shows that the domU runs on any host.
    pub(crate) fn finds_no_domu(&self) -> bool {
        match self {
            Decision::Claim(_) | Decision::Wait(_) => true,
            Decision::Migrated(seen) => !seen.well,
            Decision::Fault(_) | Decision::Exists(_) | Decision::Ignored(_) => false,
        }
    }

    /// The name in `status --json` and in the metrics.
    pub fn word(&self) -> &'static str {
        match self {
            Decision::Fault(_) => "fault",
            Decision::Exists(_) => "exists",
            Decision::Migrated(_) => "migrated",
            Decision::Ignored(_) => "ignored",
            Decision::Claim(_) => "claim",
            Decision::Wait(_) => "wait",
        }
    }

    /// Whether the domU runs somewhere, as far as this host knows, and needs no admin.
    pub fn is_well(&self) -> bool {
        match self {
            Decision::Exists(seen) | Decision::Migrated(seen) | Decision::Ignored(seen) => {
                seen.well
            }
            Decision::Fault(_) | Decision::Claim(_) | Decision::Wait(_) => false,
        }
    }

    pub fn evidence(&self) -> Evidence {
        match self {
            Decision::Exists(seen) | Decision::Migrated(seen) | Decision::Ignored(seen) => {
                seen.evidence.clone()
            }
            Decision::Wait(evidence) => evidence.clone(),
            Decision::Fault(reason) | Decision::Claim(reason) => reason.clone().into(),
        }
    }
}

/// A reason against a start, and what to do about it.
type StartObjection = (Message, Option<Advice>);

/// The DRBD resources of the domU; `None` if a resource is down.
type Replicas<'a> = [(&'a ResourceName, Option<&'a Replica>)];

pub fn decide(facts: &DomuFacts<'_>) -> Decision {
    let resources = resources_of(facts.disks);
    if resources.is_empty() {
        return Decision::Fault(msg!("no disk is on DRBD"));
    }
    if !facts.copies.is_empty() {
        let mut copies = facts.copies.iter();
        return Decision::Exists(LeftAlone {
            evidence: Message::join(copies.clone().map(|d| d.in_words()), ", ").into(),
            well: copies.all(|d| d.name == facts.domu.as_str() && d.state.executes()),
            stopped: false,
        });
    }
    let replica = |name: &ResourceName| {
        let mut replicas = facts.replicas.iter();
        replicas.find(|r| r.resource == *name && r.is_up())
    };
    let replicas: Vec<(&ResourceName, Option<&Replica>)> = resources
        .into_iter()
        .map(|name| (name, replica(name)))
        .collect();
    if let Some(row) = facts.row {
        if row.state.in_flight() {
            return Decision::Wait(match &facts.busy {
                Some(who) => msg!("locked by {}", who).into(),
                None => interrupted(row),
            });
        }
        if matches!(row.state, MigrationState::Away | MigrationState::Passed) {
            return Decision::Migrated(migrated(facts, row, &replicas));
        }
    }
    // This comes before the checks for missing information: one Primary peer is enough to keep the
    // domU off this host.
    if let Some(seen) = primary_elsewhere(facts, &replicas) {
        return Decision::Ignored(seen);
    }
    if let Some(who) = &facts.busy {
        return Decision::wait(msg!("locked by {}", who));
    }
    if !facts.unseen.is_empty() {
        return Decision::wait(Message::plain(facts.unseen.join("; ")));
    }
    let objections = replicas.iter().filter_map(|(name, replica)| match replica {
        None => {
            let up = Advice::Fix(format!("drbdadm up {name}"));
            Some((msg!("DRBD {} is down", name), Some(up)))
        }
        Some(replica) => objection(replica, facts),
    });
    let (reasons, advice): (Vec<Message>, Vec<Option<Advice>>) = objections.unzip();
    if !reasons.is_empty() {
        let mut advice: Vec<Advice> = advice.into_iter().flatten().collect();
        advice.dedup();
        let reasons = Message::join(reasons, "; ");
        return Decision::Wait(Evidence::new(reasons, advice));
    }
    let replicas = replicas.iter().filter_map(|(_, replica)| *replica);
    let evidence = replicas.map(|replica| evidence(replica, facts.peers_are_outdated));
    Decision::Claim(Message::join(evidence, "; "))
}

/// `drbdadm secondary` is safe advice: DRBD refuses it while the disk is in use.
fn demote(name: &ResourceName) -> Advice {
    Advice::Fix(format!("drbdadm secondary {name}"))
}

/// The evidence for a start, when [`objection`] has found none.
fn evidence(replica: &Replica, peers_are_outdated: bool) -> Message {
    let name = &replica.resource;
    match replica.is_connected() {
        true => msg!("DRBD {} is Secondary on all hosts and UpToDate", name),
        false if peers_are_outdated => msg!("DRBD {} is UpToDate here alone", name),
        false => msg!(
            "DRBD {} has quorum without {}",
            name,
            missing_peers(replica)
        ),
    }
}

fn missing_peers(replica: &Replica) -> String {
    let peers = replica.peers.iter();
    let missing = peers.filter(|p| p.connection != Connection::Connected);
    join(missing.map(Peer::called), ", ")
}

/// The daemon recovers an interrupted migration by itself. The advice is for an admin who does not
/// want to wait.
fn interrupted(row: &StatusRow) -> Evidence {
    let what = match row.state {
        MigrationState::Leaving => msg!("interrupted migration to {}", row.host),
        _ => msg!("interrupted migration from {}", row.host),
    };
    Evidence::new(what, [Advice::recover(&row.domu)])
}

/// The reason for [`Decision::Migrated`].
fn migrated(facts: &DomuFacts<'_>, row: &StatusRow, replicas: &Replicas<'_>) -> LeftAlone {
    let (domu, host) = (facts.domu, &row.host);
    let is_away = row.state == MigrationState::Away;
    let is_unused = |replica: &Replica| {
        let file = facts.file(&replica.resource);
        replica.is_connected()
            && replica.peers.iter().all(is_secondary)
            && file.is_some_and(|file| file.unshown(replica).is_none())
    };
    let is_stopped = replicas.iter().all(|(_, r)| r.is_some_and(is_unused));
    let seen = || replicas.iter().filter_map(|(_, replica)| *replica);
    let all_links: Vec<DrbdLink<'_>> = seen()
        .flat_map(|replica| links(replica, facts.file(&replica.resource)))
        .collect();
    let primary = all_links.iter().find(|link| link.is_primary());
    let is_cut_off = seen().count() < replicas.len()
        || all_links
            .iter()
            .any(|link| !link.is_connected() && link.may_lead_to(host));
    let evidence = match is_stopped {
        true if is_away => {
            let advice = Advice::start_after_stop_on(host, domu);
            Evidence::new(msg!("stopped on {}", host), [advice])
        }
        true => Evidence::new(msg!("stopped on {}", host), [Advice::recover(domu)]),
        // A disconnected peer may be dead, so failover is offered.
        false if is_away && is_cut_off && primary.is_none() => {
            Evidence::new(msg!("on {}", host), [Advice::failover_if_dead(host, domu)])
        }
        false => msg!("on {}", primary.and_then(DrbdLink::host).unwrap_or(host)).into(),
    };
    LeftAlone {
        evidence,
        well: !is_stopped,
        stopped: false,
    }
}

/// The reason for [`Decision::Ignored`], if another host has a disk Primary.
fn primary_elsewhere(facts: &DomuFacts<'_>, replicas: &Replicas<'_>) -> Option<LeftAlone> {
    let (replica, peer) = replicas.iter().find_map(|(_, replica)| {
        let replica = (*replica)?;
        let peer = replica.peers.iter().find(|p| p.role == Role::Primary)?;
        Some((replica, peer))
    })?;
    let name = &replica.resource;
    let file = facts.file(name);
    let host = DrbdLink::of(peer, file).called();
    // During a claim of this host both can be Primary for a moment, and the claim is rolled back.
    // Otherwise an admin must demote one of them.
    let is_double = replica.role == Role::Primary && !facts.ours.contains(name);
    let evidence = if is_double {
        let what = msg!("DRBD {} is Primary here and on {}", name, host);
        Evidence::new(what, [demote(name)])
    } else {
        msg!("DRBD {} is Primary on {}", name, host).into()
    };
    Some(LeftAlone {
        evidence,
        well: !is_double,
        stopped: false,
    })
}

impl DomuFacts<'_> {
    /// The resource in drbd.conf.
    fn file(&self, name: &ResourceName) -> Option<&Configured> {
        self.configured.iter().find(|c| c.resource == *name)
    }
}

fn is_secondary(peer: &Peer) -> bool {
    peer.role == Role::Secondary
}

/// Why this resource does not allow a start. None of its peers is Primary.
fn objection(replica: &Replica, facts: &DomuFacts<'_>) -> Option<StartObjection> {
    let name = &replica.resource;
    match replica.role {
        Role::Secondary => {}
        // An interrupted claim of this host left it Primary. Nothing else uses it.
        Role::Primary if facts.ours.contains(name) => {}
        Role::Primary => {
            let what = msg!("DRBD {} is Primary here without the domU", name);
            return Some((what, Some(demote(name))));
        }
        Role::Unknown | Role::Other(_) => {
            return Some((msg!("DRBD {} is {} here", name, replica.role), None));
        }
    }
    if replica.peers.is_empty() {
        return Some((msg!("DRBD {} has no peer", name), None));
    }
    let Some(file) = facts.file(name) else {
        return Some((msg!("DRBD {} is not in drbd.conf", name), None));
    };
    file.unshown(replica)
        .or_else(|| objection_to_peers(replica, file, facts))
        .or_else(|| objection_to_data(replica, file, facts.domu))
}

/// Why another host may be using this resource.
fn objection_to_peers(
    replica: &Replica,
    file: &Configured,
    facts: &DomuFacts<'_>,
) -> Option<StartObjection> {
    let (name, missing) = (&replica.resource, missing_peers(replica));
    let is_accepted = |proof: &Proof| *proof != Proof::OutdatedPeers || facts.peers_are_outdated;
    Some(match claim::proof(replica, file).filter(is_accepted) {
        None => {
            let mut peers = replica.peers.iter();
            let peer = peers.find(|p| p.connection != Connection::Connected || !is_secondary(p));
            match peer {
                Some(peer) => objection_to_peer(facts.domu, file, peer),
                None => (msg!("DRBD {} does not show who is Primary", name), None),
            }
        }
        Some(Proof::Quorum) if !facts.trust_quorum => {
            let command = "xen-drbd-auto start --trust-quorum".to_string();
            let advice = Advice::If(msg!("{} is dead", missing), command);
            let what = msg!(
                "DRBD {} has quorum without {}, which may be running it",
                name,
                missing
            );
            (what, Some(advice))
        }
        // A DRBD quorum can need more than a majority of the nodes (quorum-minimum-redundancy), so
        // DRBD's `may_promote` counts as well.
        Some(Proof::Quorum) if replica.may_promote != Some(true) => {
            let what = msg!(
                "DRBD {} has quorum without {}, and may not promote",
                name,
                missing
            );
            (what, None)
        }
        Some(_) => return None,
    })
}

/// Why this peer does not prove that its host does not run the domU.
fn objection_to_peer(domu: &DomuName, file: &Configured, peer: &Peer) -> StartObjection {
    let (name, host) = (&file.resource, DrbdLink::of(peer, Some(file)).called());
    match &peer.connection {
        Connection::StandAlone => {
            // Two ends with different `allow-two-primaries` flags refuse to connect. `drbdadm
            // adjust` sets the flag of drbd.conf and connects. If it is a split brain, DRBD reports
            // that then.
            let command = if file.options.two_primaries {
                format!("drbdadm adjust {name}")
            } else {
                format!("xen-migrate recover {domu}")
            };
            let what = msg!("DRBD {} is StandAlone, perhaps a split brain", name);
            (what, Some(Advice::Fix(command)))
        }
        Connection::Connected => (msg!("DRBD {} is {} on {}", name, peer.role, host), None),
        state => {
            let what = msg!("{} unreachable (DRBD {} {})", host, name, state);
            (what, Some(Advice::failover_if_dead(host, domu)))
        }
    }
}

/// Why the data on this host may be old or incomplete.
fn objection_to_data(
    replica: &Replica,
    file: &Configured,
    domu: &DomuName,
) -> Option<StartObjection> {
    let name = &replica.resource;
    if let Some((peer, volume)) = replica.uncompared() {
        let what = msg!(
            "disk {} on {} is {}, its data may be newer",
            name,
            DrbdLink::of(peer, Some(file)).called(),
            volume.disk
        );
        let command = format!("xen-migrate failover {domu} --reason '...'");
        let advice = Advice::If(msg!("its data is not newer"), command);
        return Some((what, Some(advice)));
    }
    let volume = replica.volumes.iter().find(|v| v.disk != Disk::UpToDate)?;
    let disk = &volume.disk;
    if file.is_diskless() {
        return Some((msg!("DRBD {} has no disk here (disk none)", name), None));
    }
    if matches!(disk, Disk::Diskless | Disk::Failed) {
        let what = msg!("local disk {} is {}", name, disk);
        return Some((what, Some(Advice::replace_disk(name))));
    }
    let is_resync =
        |v: &PeerVolume| !matches!(v.replication, Replication::Established | Replication::Off);
    let mut peer_volumes = replica.peers.iter().flat_map(|p| &p.volumes);
    let what = if peer_volumes.any(|v| v.number == volume.number && is_resync(v)) {
        msg!("local disk {} is {}, resync running", name, disk)
    } else {
        msg!("local disk {} is {}", name, disk)
    };
    Some((what, None))
}

#[cfg(test)]
#[path = "decide_tests.rs"]
mod tests;
