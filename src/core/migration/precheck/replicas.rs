//! Checks the domU's disks before a migration: each is a DRBD resource, connected, and UpToDate on
//! the target, and DRBD can allow two Primaries. The source may have no disk: its guest then uses
//! that of the target.
//!
//! [`Checks::check_replicas`] is the entry. `here` is the snapshot of the source, and `there` that
//! of the target, if there is one. An *end* is either of the two. A disk is *lost* if it has failed
//! or is detached. Each function `…_problem` makes one check, and returns `None` if all is well.

use crate::core::advice::Advice;
use crate::core::command::OwnCommand;
use crate::core::drbd::connect;
use crate::core::drbd::mismatch::{HostReplica, ReplicaMismatch};
use crate::core::drbd::verify;
use crate::core::drbd::{
    Connection, Disk, DrbdVersion, Peer, PeerVolume, Replica, Role, Suspension,
};
use crate::core::fleet::is_resyncing;
use crate::core::message::Message;
use crate::core::migration::precheck::{Check, Checks, Objection};
use crate::core::migration::{Transfer, thirds};
use crate::core::names::{HostName, ResourceName};
use crate::core::snapshot::{DiskSnapshot, DomuSnapshot, Promoter, ResourceSnapshot};
use crate::core::start::claim::with_data_of_peers;
use crate::msg;

/// What is wrong, and what to do.
pub(super) type DiskProblem = (Message, Advice);

impl Checks<'_> {
    /// Checks all disks of the domU.
    pub(super) fn check_replicas(&mut self) {
        let here = self.here;
        // With an incomplete snapshot the disks may be unknown. The check of the source reports
        // that.
        if !here.read_errors.is_empty() {
            return;
        }
        self.check_stacked_disks();
        for (name, domu) in &here.resources_used_by_others {
            let what = msg!("DRBD resource {} is also used by {}", name, domu);
            let advice = Advice::Do(msg!("Give each domU its own DRBD resources."));
            self.add_objection(Check::Drbd, what, advice);
        }
        // Third hosts that both ends try in vain to reach are left out of the checks. Without a
        // migration key they stay in, because the source cannot see the target's connections.
        let is_source_keyless =
            self.migration.transfer == Transfer::Live && here.capabilities().is_keyless();
        for resource in &here.replicas {
            let (mut on_source, mut on_target) = match self.there {
                Some(there) if is_source_keyless => (
                    resource.clone(),
                    there.replica(&resource.replica.resource).cloned(),
                ),
                Some(there) => without_absent_thirds(resource, &here.host, there),
                None => (resource.clone(), None),
            };
            // Only the target needs a disk. So the lost disks of all other hosts are made to look
            // UpToDate, as the source shows them and as the target does.
            overlook_lost_disks_on_source(&mut on_source, resource, &self.migration.to);
            if let Some(on_target) = &mut on_target {
                for peer in &mut on_target.replica.peers {
                    overlook_lost_disks(peer);
                }
            }
            self.check_replica(&on_source, on_target.as_ref());
        }
    }

    /// Checks one resource on the source, and on the target if that has shown it.
    fn check_replica(&mut self, resource: &ResourceSnapshot, on_target: Option<&ResourceSnapshot>) {
        let to = &self.migration.to;
        let name = &resource.replica.resource;
        let partner = resource.configured.peer_on_or_only_peer(to);
        // A target without a disk, on purpose or by a failure, is reported alone. The other checks
        // would find the same cause again.
        if partner.is_some_and(|partner| partner.diskless)
            || on_target.is_some_and(|resource| resource.configured.has_diskless_volume())
        {
            return self.add_problem(Check::Drbd, Some(no_disk(name, to)));
        }
        if let Some(problem) = failed_disk_problem(resource, to) {
            return self.add_problem(Check::Drbd, Some(problem));
        }
        self.check_replica_on_source(resource, on_target);
        self.check_replica_on_target(resource, on_target);
    }

    /// Checks the source's replica, that it agrees with the target's, and that the source can allow
    /// two Primaries.
    fn check_replica_on_source(
        &mut self,
        resource: &ResourceSnapshot,
        on_target: Option<&ResourceSnapshot>,
    ) {
        let (here, to) = (self.here, &self.migration.to);
        let link_advice = self.link_advice_on_source(resource, on_target);
        // A domU without a domain here needs no Primary. The check of the source objects to it.
        let required_role = (!here.domains.is_empty()).then_some(Role::Primary);
        self.add_problem(
            Check::Drbd,
            replica_problem(here, resource, required_role, link_advice.as_ref()),
        );
        self.add_problem(Check::Drbd, self.mismatch_problem(resource));
        let dual_primary =
            protocol_problem(resource, to).or_else(|| dual_primary_problem(here, resource));
        self.add_problem(Check::DualPrimary, dual_primary);
    }

    /// The advice in case the source has lost a connection. `None` if the resource is down on the
    /// target: that explains the loss, so only the check of the target reports it.
    fn link_advice_on_source(
        &self,
        resource: &ResourceSnapshot,
        on_target: Option<&ResourceSnapshot>,
    ) -> Option<Advice> {
        let mut ends = [Some(resource), on_target].into_iter().flatten();
        // A StandAlone end does not try to connect, so restoring the network would not help.
        if ends.any(|end| end.replica.is_standalone()) {
            return Some(Advice::recover(&self.here.domu));
        }
        let is_down_there = on_target.is_some_and(|target| !target.replica.is_up())
            && self.there.is_some_and(|there| there.read_errors.is_empty());
        (!is_down_there).then(advice_to_restore_link)
    }

    /// Checks the target's replica against `resource`, the source's. Does nothing without a
    /// complete snapshot of the target.
    fn check_replica_on_target(
        &mut self,
        resource: &ResourceSnapshot,
        on_target: Option<&ResourceSnapshot>,
    ) {
        let (here, replica, to) = (self.here, &resource.replica, &self.migration.to);
        let Some(there) = self.there.filter(|there| there.read_errors.is_empty()) else {
            return;
        };
        let Some(on_target) = on_target else {
            return self.add_problem(Check::Drbd, Some(not_configured(resource, to)));
        };
        // The target's connections are checked only if all is well here, or the resource is down
        // here. Otherwise the problem with the connection, the resync or the disk was already
        // reported for this host.
        let is_well = replica.is_connected() && replica.is_up_to_date() && !is_resyncing(replica);
        let link_advice = (is_well || !replica.is_up()).then(advice_to_restore_link);
        let target_problem = replica_problem(
            there,
            on_target,
            Some(Role::Secondary),
            link_advice.as_ref(),
        );
        self.add_problem(Check::Drbd, target_problem);
        self.add_problem(Check::Drbd, device_problem(here, &there.host, on_target));
        self.add_problem(
            Check::DualPrimary,
            differing_option_problem(resource, &here.host, on_target, to),
        );
    }

    /// Why the disk of the target may not be the same as that of the source. A comparison of
    /// both replicas tells the cause. If that finds nothing or is not possible, the blocks that the
    /// source has marked as different count.
    fn mismatch_problem(&self, resource: &ResourceSnapshot) -> Option<DiskProblem> {
        let here = self.here;
        match self
            .there
            .and_then(|there| mismatch_of(&resource.replica.resource, here, there))
        {
            Some(mismatch) if mismatch.is_harmless() => None,
            Some(mismatch) => Some((mismatch.message(), mismatch.advice(&here.domu))),
            None => differing_blocks_problem(here, resource, &self.migration.to),
        }
    }

    /// Adds an objection if there is a problem.
    pub(super) fn add_problem(&mut self, check: Check, problem: Option<DiskProblem>) {
        if let Some((what, advice)) = problem {
            self.add_objection(check, what, advice);
        }
    }

    /// Objects to `phy:` disks. Only migrate2 promotes them on the target, and it cannot be used
    /// without a migration key.
    pub(super) fn check_disks_without_key(&mut self) {
        let is_phy = |d: &&DiskSnapshot| d.promoter == Promoter::Nobody && d.resource.is_some();
        if let Some(phy) = self.here.disks.iter().find(is_phy) {
            let what = msg!("disk {} is phy:, which needs the migration key", phy.vdev);
            let setup = OwnCommand::Setup(self.migration.to.as_str()).as_fix();
            self.add_objection(Check::Drbd, what, setup.on(&self.here.host));
        }
    }
}

/// The third hosts to ask whether the target has every write, each with the resource in question.
/// They are needed if the source has lost its disk, and with it the bitmap of missed writes. Only a
/// host whose own disk is UpToDate can tell.
pub(crate) fn thirds_to_ask<'a>(
    source: &'a DomuSnapshot,
    to: &HostName,
) -> Vec<(&'a ResourceName, HostName)> {
    let mut found = Vec::new();
    for resource in &source.replicas {
        if !resource.replica.volumes.iter().any(|v| v.disk.is_lost()) {
            continue;
        }
        for link in resource.links_to_thirds(to) {
            if let Some(host) = link.host()
                && link.is_up_to_date()
            {
                found.push((&resource.replica.resource, host.clone()));
            }
        }
    }
    found
}

/// Checks the target against the hosts of [`thirds_to_ask`]. `answers`: their snapshots.
pub(crate) fn objections_of_thirds(
    source: &DomuSnapshot,
    target: &DomuSnapshot,
    answers: &[DomuSnapshot],
) -> Vec<Objection> {
    let mut objections = Vec::new();
    for (name, host) in thirds_to_ask(source, &target.host) {
        let Some(third) = answers.iter().find(|third| third.host.same_host(&host)) else {
            let what = msg!(
                "only {} knows whether {} has every write to {}, and it does not answer",
                host,
                target.host,
                name
            );
            let see = OwnCommand::Ping(host.as_str()).as_see();
            objections.push(Objection::new(Check::Drbd, what, see));
            continue;
        };
        // Writes that the third host has missed do not matter: only the target needs all of them.
        if let Some(mismatch) = mismatch_of(name, third, target)
            && !mismatch.is_harmless()
            && !mismatch.has_missed_writes_on(&third.host)
        {
            objections.push(Objection::new(
                Check::Drbd,
                mismatch.message(),
                mismatch.advice(&source.domu),
            ));
        }
    }
    objections
}

fn mismatch_of<'a>(
    name: &ResourceName,
    one: &'a DomuSnapshot,
    other: &'a DomuSnapshot,
) -> Option<ReplicaMismatch<'a>> {
    ReplicaMismatch::between(
        HostReplica::of(&one.host, one.replica(name)?),
        HostReplica::of(&other.host, other.replica(name)?),
    )
}

/// A resource on the source and on the target, without the third hosts that both try in vain to
/// reach.
fn without_absent_thirds(
    on_source: &ResourceSnapshot,
    source: &HostName,
    target: &DomuSnapshot,
) -> (ResourceSnapshot, Option<ResourceSnapshot>) {
    match thirds::replicas_without_absent(on_source, source, target) {
        Some((on_source, on_target)) => (on_source, Some(on_target)),
        None => (
            on_source.clone(),
            target.replica(&on_source.replica.resource).cloned(),
        ),
    }
}

/// Treats the lost disks of the source and of third hosts as UpToDate in `on_source`, because only
/// the target needs a disk. `original` is the resource as the source has shown it.
fn overlook_lost_disks_on_source(
    on_source: &mut ResourceSnapshot,
    original: &ResourceSnapshot,
    to: &HostName,
) {
    // The source's own disk is overlooked only if a peer has it UpToDate, for the guest to use.
    on_source.replica = with_data_of_peers(&on_source.replica);
    for third in original.links_to_thirds(to) {
        for peer in &mut on_source.replica.peers {
            if third.peer.is_some_and(|other| other.name == peer.name) {
                overlook_lost_disks(peer);
            }
        }
    }
}

/// Treats the lost disks of a peer as UpToDate. Only the target needs a disk, and the check of that
/// one proves that it has the data.
fn overlook_lost_disks(peer: &mut Peer) {
    for volume in peer.volumes.iter_mut().filter(|v| v.disk.is_lost()) {
        volume.disk = Disk::UpToDate;
    }
}

/// The problem of a target whose disk has failed. DRBD would let it work on the disk of the source,
/// and so depend on that host.
pub(super) fn failed_disk_problem(
    resource: &ResourceSnapshot,
    to: &HostName,
) -> Option<DiskProblem> {
    let name = &resource.replica.resource;
    let mut volumes = resource.peer_towards(to)?.volumes.iter();
    let lost = volumes.find(|volume| !volume.client && volume.disk.is_lost())?;
    let what = msg!(
        "the disk of {} on {} has failed or is detached ({})",
        name,
        to,
        lost.disk
    );
    Some((what, Advice::replace_disk(name).on(to)))
}

pub(super) fn advice_to_restore_link() -> Advice {
    Advice::Do(msg!("Restore the network link between the hosts."))
}

pub(super) fn advice_to_use_hosts_with_disks() -> Advice {
    Advice::Do(msg!("Run the domU only on hosts that have its disks."))
}

fn no_disk(name: &ResourceName, host: &HostName) -> DiskProblem {
    let what = msg!("{} has no disk on {} (disk none)", name, host);
    (what, advice_to_use_hosts_with_disks())
}

/// The problem of a resource that the target does not show. If drbd.conf of the source gives it to
/// other hosts only, the target is the wrong choice. Otherwise the target lacks the file.
fn not_configured(resource: &ResourceSnapshot, to: &HostName) -> DiskProblem {
    let (name, configured) = (&resource.replica.resource, &resource.configured);
    let what = msg!("drbd.conf on {} has no resource {} for that host", to, name);
    let advice = if configured.hosts().next().is_some() && !configured.has_host(to) {
        advice_to_use_hosts_with_disks()
    } else {
        Advice::Do(msg!(
            "Copy its file in /etc/drbd.d to {}, then run drbdadm up {} there.",
            to,
            name
        ))
    };
    (what, advice)
}

/// The problem of `allow-two-primaries` in the drbd.conf of only one end. DRBD needs the same value
/// on both ends when they connect.
fn differing_option_problem(
    on_source: &ResourceSnapshot,
    source: &HostName,
    on_target: &ResourceSnapshot,
    to: &HostName,
) -> Option<DiskProblem> {
    if always_allows_two(on_source, to) == always_allows_two(on_target, source) {
        return None;
    }
    let name = &on_source.replica.resource;
    let what = msg!("allow-two-primaries of {} differs in drbd.conf", name);
    let advice = Advice::Do(msg!(
        "Define {} the same way on both hosts, then run drbdadm adjust {}.",
        name,
        name
    ));
    Some((what, guard_adjust_on_both(on_source, advice)))
}

/// Whether drbd.conf has `allow-two-primaries` for the connection to this host.
fn always_allows_two(resource: &ResourceSnapshot, host: &HostName) -> bool {
    let configured = &resource.configured;
    configured
        .peer_on(host)
        .and_then(|peer| peer.options.as_ref())
        .unwrap_or(&configured.options)
        .two_primaries
}

/// The problem of a connection with another protocol than C. DRBD allows two Primaries only with
/// protocol C, and `on-congestion` only with protocol A (`drbd_nl.c`, `_check_net_options`).
fn protocol_problem(resource: &ResourceSnapshot, to: &HostName) -> Option<DiskProblem> {
    // The field `protocol` is `None` for protocol C.
    let protocol = resource
        .configured
        .peer_on_or_only_peer(to)?
        .protocol
        .as_ref()?;
    let name = &resource.replica.resource;
    let what = msg!(
        "{} uses protocol {}, but a live migration needs protocol C",
        name,
        protocol
    );
    let advice = msg!(
        "Change it to protocol C in drbd.conf on both hosts, remove on-congestion if it is set, then run drbdadm adjust {}.",
        name
    );
    Some((what, guard_adjust_on_both(resource, Advice::Do(advice))))
}

/// Makes the advice to run `drbdadm adjust` on both hosts safe. That command also connects, so the
/// advice goes through [`connect::guard_adjust_advice`]. The guard gets this host's replica only if
/// it is connected: otherwise either host may be StandAlone, and the state here proves nothing.
fn guard_adjust_on_both(resource: &ResourceSnapshot, advice: Advice) -> Advice {
    let connected = Some(&resource.replica).filter(|replica| replica.is_connected());
    connect::guard_adjust_advice(advice, Some(&resource.configured), connected)
}

/// The problem of blocks that differ between the two disks. On the target the guest would read
/// other data than it does here.
pub(super) fn differing_blocks_problem(
    end: &DomuSnapshot,
    resource: &ResourceSnapshot,
    to: &HostName,
) -> Option<DiskProblem> {
    let partner = resource.configured.peer_on(to);
    resource
        .replica
        .peers
        .iter()
        .filter(|peer| partner.is_none_or(|partner| partner.matches_kernel_peer(peer)))
        .find_map(|peer| verify::report_differing_blocks(end, resource, peer))
}

/// The problem of a device that is another one on the target. If the config names a disk as
/// `/dev/drbd7`, that must be the same resource on the target: drbd.conf can set another `device`
/// for each host.
fn device_problem(
    here: &DomuSnapshot,
    to: &HostName,
    on_target: &ResourceSnapshot,
) -> Option<DiskProblem> {
    let name = &on_target.replica.resource;
    let is_wrong_on_target = |device: &str| {
        let Some(Ok(minor)) = device.strip_prefix("/dev/drbd").map(str::parse::<u32>) else {
            return false;
        };
        let mut volumes = on_target.configured.volumes.iter();
        !volumes.any(|volume| volume.device == device || volume.minor == minor)
    };
    let device = here
        .disks
        .iter()
        .filter(|disk| disk.resource.as_ref() == Some(name))
        .map(|disk| disk.target.strip_prefix("phy:").unwrap_or(&disk.target))
        .find(|device| is_wrong_on_target(device))?;
    let what = msg!("{} is not {} on {}", device, name, to);
    let by_name = msg!("Name the disk /dev/drbd/by-res/{}/... in the config.", name);
    Some((what, Advice::Do(by_name)))
}

/// The advice to run `drbdadm COMMAND` for this resource on `host`, guarded because it may connect.
fn drbdadm_fix(command: &str, resource: &ResourceSnapshot, host: &HostName) -> Advice {
    let replica = &resource.replica;
    let name = &replica.resource;
    let fix = Advice::Fix(format!("drbdadm {command} {name}"));
    connect::guard_adjust_advice(fix, Some(&resource.configured), Some(replica)).on(host)
}

/// The first problem of the replica on one end. `link_advice` is the advice for a connection that
/// is down. A caller passes `None` if a lost connection is reported for the other end. Then neither
/// the connections are checked, nor the quorum and suspended I/O, which depend on them.
pub(super) fn replica_problem(
    end: &DomuSnapshot,
    resource: &ResourceSnapshot,
    required_role: Option<Role>,
    link_advice: Option<&Advice>,
) -> Option<DiskProblem> {
    let replica = &resource.replica;
    let (name, host) = (&replica.resource, &end.host);
    if !replica.is_up() {
        return Some((
            msg!("{} is down on {}", name, host),
            drbdadm_fix("up", resource, host),
        ));
    }
    if let Some(role) = required_role
        && replica.role != role
    {
        let what = msg!("{} is {} on {}, not {}", name, replica.role, host, role);
        let show_users = format!("fuser -v {}", resource.configured.devices());
        let advice = match replica.role {
            // The target is Primary already. Something there may be using the device.
            Role::Primary => Advice::See(show_users).on(host),
            // The source is not Primary although it has a domain, or the role is unknown.
            _ => drbdadm_fix("adjust", resource, host),
        };
        return Some((what, advice));
    }
    if let Some(problem) = incomplete_status_problem(end, resource) {
        return Some(problem);
    }
    if let Some(link_advice) = link_advice {
        for peer in &replica.peers {
            if let Some(problem) = connection_problem(name, peer, link_advice) {
                return Some(problem);
            }
        }
        if let Some(problem) = blocked_io_problem(replica, host) {
            return Some(problem);
        }
    }
    own_disk_problem(resource, host)
}

/// The problem of a DRBD status that is not understood, or lacks a peer or a volume of drbd.conf.
fn incomplete_status_problem(
    end: &DomuSnapshot,
    resource: &ResourceSnapshot,
) -> Option<DiskProblem> {
    let replica = &resource.replica;
    let (name, host) = (&replica.resource, &end.host);
    if let Some(line) = &replica.unrecognized_line {
        return Some((
            msg!("DRBD reports something unknown about {}: {}", name, line),
            Advice::Do(msg!("Install a newer version of xen-drbd.")),
        ));
    }
    // This is checked only with DRBD 9. DRBD 8 has one peer, even if drbd.conf names several.
    let mut missing_peers = resource
        .configured
        .peers_missing_in_kernel(replica)
        .into_iter();
    if let Some(peer) =
        missing_peers.find(|p| p.has_connection && end.major_version == Some(DrbdVersion::V9))
    {
        let peer = peer.display_name();
        let what = msg!(
            "{} on {} does not use its peer {} of drbd.conf",
            name,
            host,
            peer
        );
        return Some((what, drbdadm_fix("adjust", resource, host)));
    }
    let shows_no_volumes = |p: &Peer| p.connection == Connection::Connected && p.volumes.is_empty();
    if replica.peers.is_empty()
        || replica.volumes.is_empty()
        || !resource
            .configured
            .volumes_missing_in_kernel(replica)
            .is_empty()
        || replica.peers.iter().any(shows_no_volumes)
    {
        let what = msg!("{} on {} lacks a peer or a volume of drbd.conf", name, host);
        return Some((what, drbdadm_fix("adjust", resource, host)));
    }
    None
}

/// The problem of a volume whose disk on `host` is not in a good state.
fn own_disk_problem(resource: &ResourceSnapshot, host: &HostName) -> Option<DiskProblem> {
    let replica = &resource.replica;
    let name = &replica.resource;
    // A disk may be Consistent while its peer is disconnected, and with `fencing` Outdated. That is
    // no further problem, because the lost connection is already reported.
    let is_well = |disk: &Disk| match disk {
        Disk::UpToDate => true,
        Disk::Consistent | Disk::Outdated => !replica.is_connected(),
        // The resync is reported, and ends by itself.
        Disk::Inconsistent => is_resyncing(replica),
        _ => false,
    };
    let volume = replica
        .volumes
        .iter()
        .find(|volume| !is_well(&volume.disk))?;
    let advice = match volume.disk {
        Disk::Diskless if resource.configured.has_diskless_volume() => Advice::Do(msg!(
            "{} has no disk on purpose. While DRBD is connected to all hosts, stop the domU and start it on the other host.",
            host
        )),
        Disk::Diskless | Disk::Failed => Advice::replace_disk(name).on(host),
        _ => Advice::Do(msg!("Restore that disk.")),
    };
    let what = msg!("{}/{} is {} on {}", name, volume.number, volume.disk, host);
    Some((what, advice))
}

/// The problem of a replica on which DRBD does not serve the guest.
fn blocked_io_problem(replica: &Replica, host: &HostName) -> Option<DiskProblem> {
    let name = &replica.resource;
    if replica.volumes.iter().any(|v| v.quorum == Some(false)) {
        let what = msg!("{} has no quorum on {}", name, host);
        return Some((
            what,
            Advice::Do(msg!("Bring back the hosts that are away.")),
        ));
    }
    let advice = match replica.suspended.first()? {
        Suspension::User => Advice::If(
            msg!("no snapshot is being taken"),
            format!("drbdadm resume-io {name}"),
        ),
        _ => Advice::See(format!("drbdadm status {name}")),
    };
    Some((
        msg!("I/O on {} is suspended on {}", name, host),
        advice.on(host),
    ))
}

/// Checks the connection to one peer, and the peer's disks.
fn connection_problem(
    name: &ResourceName,
    peer: &Peer,
    link_advice: &Advice,
) -> Option<DiskProblem> {
    let peer_name = if peer.is_named() {
        Message::plain(&peer.name)
    } else {
        msg!("its peer")
    };
    if peer.connection != Connection::Connected {
        let state = &peer.connection;
        let what = msg!("{} is not connected to {} ({})", name, peer_name, state);
        return Some((what, link_advice.clone()));
    }
    // A `client` is a peer that has no disk on purpose.
    let resyncing = |v: &&PeerVolume| !v.client && !v.replication.is_established();
    if let Some(v) = peer.volumes.iter().find(resyncing) {
        let what = msg!("{}/{} is resyncing ({})", name, v.number, v.replication);
        let wait = msg!("Wait until the resync has finished. Reboot neither host before.");
        return Some((what, Advice::Do(wait)));
    }
    let v = peer
        .volumes
        .iter()
        .find(|v| !v.client && v.disk != Disk::UpToDate)?;
    let what = msg!("{}/{} is {} on {}", name, v.number, v.disk, peer_name);
    Some((what, Advice::Do(msg!("Restore that disk."))))
}

/// Why a host cannot enable dual-primary mode for this resource.
fn dual_primary_problem(end: &DomuSnapshot, resource: &ResourceSnapshot) -> Option<DiskProblem> {
    let name = &resource.replica.resource;
    Some(match (&resource.options, end.major_version) {
        (_, None) => (
            msg!("the version of DRBD is unknown"),
            Advice::See("cat /proc/drbd; drbdadm --version".to_string()).on(&end.host),
        ),
        (None, _) => (
            msg!("the DRBD options of {} are not readable", name),
            Advice::See(format!("drbdsetup show {name}")).on(&end.host),
        ),
        (Some(options), Some(DrbdVersion::V83)) if !options.two_primaries => (
            msg!("DRBD 8.3 needs allow-two-primaries for {}", name),
            Advice::Do(msg!(
                "Add it to the net section of drbd.conf on both hosts, and fencing resource-only; to the disk section."
            )),
        ),
        _ => return None,
    })
}
