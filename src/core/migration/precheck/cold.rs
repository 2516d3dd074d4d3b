//! The checks before a cold move, which shuts the domU down on the source and starts it from a
//! config file on the target. If that start fails, the *rollback* starts it on the source again.
//!
//! Whatever could refuse one of these two starts must refuse the move while the guest still runs.
//! So the checks work on edited snapshots, which show the hosts as they will be then.
//! [`objections`] runs them in this order:
//!
//! 1. The checks of a live migration, on the domU [`as_it_will_boot`].
//! 2. Both hosts support cold moves, and their configs have the disks that the guest uses.
//! 3. No host with a disk is absent, unless it is a third that can be disconnected for the move.
//! 4. The gate would permit both starts.
//! 5. The target's config does not differ from the source's in a way that matters.

use crate::core::advice::{Advice, Note};
use crate::core::asked::IfRequested;
use crate::core::command::OwnCommand;
use crate::core::contact::Ability;
use crate::core::drbd::Role;
use crate::core::fleet::DrbdLink;
use crate::core::lifecycle::configs::{self, config_disks};
use crate::core::lifecycle::permission;
use crate::core::message::Message;
use crate::core::migration::precheck::{self, Check, Checks, Objection, fix_that};
use crate::core::migration::{Migration, Transfer, thirds};
use crate::core::names::ResourceName;
use crate::core::placement::Placement;
use crate::core::snapshot::{DiskSnapshot, DomuSnapshot, ResourceSnapshot, resources_of};
use crate::core::start::{PeerAnswers, StartCause, StartFacts, may_start};
use crate::core::status_file::{MigrationState, StateEntry};
use crate::core::storage::{self, DiskKind};
use crate::core::xen::Toolstack;
use crate::msg;

/// The checks that are about copying the memory of a running domU.
const ONLY_LIVE: [Check; 4] = [
    Check::Versions,
    Check::Cpu,
    Check::Toolstack,
    Check::DualPrimary,
];

/// All objections to a cold move.
pub(super) fn objections(
    source: &DomuSnapshot,
    target: &DomuSnapshot,
    migration: &Migration,
) -> Vec<Objection> {
    if let Some(objection) = no_drbd_disk_objection(source) {
        return vec![objection];
    }
    // The checks of a live migration are made on the domU as it will boot, and those about copying
    // its memory are dropped.
    let booted = as_it_will_boot(source, target, migration);
    let mut checks = Checks::run_common(&booted, Some(target), migration);
    checks
        .objections
        .retain(|objection| !ONLY_LIVE.contains(&objection.check));
    // A problem with a config cannot be ignored. A live migration takes the running configuration
    // along, but a cold move starts the domU from the file.
    for objection in &mut checks.objections {
        objection.is_unignorable |= objection.check == Check::Config;
    }
    checks.check_cold_move_support(source, target);
    checks.check_not_off(source, target);
    // The common checks have objected to a domU that does not run. The rest needs a guest.
    if source.running_domain().is_none() {
        return checks.objections;
    }
    checks.check_configs_can_boot(source, target);
    checks.check_no_new_shared_disk(source, target);
    // An earlier objection about DRBD may be about the same lost connection.
    if !checks.has_objection_of(Check::Drbd) {
        checks.check_absent_hosts(source, target);
    }
    // The gate is asked only if nothing serious was found. It would repeat what is wrong with the
    // disks in use.
    if checks.objections.iter().all(Objection::can_be_ignored) {
        checks.check_both_starts(source, target);
    }
    // A config that is wrong in itself has to be corrected before a comparison is of use.
    if !checks.has_objection_of(Check::Config) {
        checks.check_config_differences(target);
    }
    checks.objections
}

/// The objection if a running domU has no disk on DRBD that both hosts can use. Only DRBD keeps the
/// two from both starting it.
fn no_drbd_disk_objection(source: &DomuSnapshot) -> Option<Objection> {
    let is_known_to_have_none = source.running_domain().is_some()
        && source.read_errors.is_empty()
        && storage::all_resources_of(source.disks.iter().as_slice()).is_empty();
    if !is_known_to_have_none {
        return None;
    }
    // A disk with a `stack` does lie on DRBD, but through layers that tie it to one host.
    if let Some(disk) = source.disks.iter().find(|disk| disk.stack.is_some()) {
        let advice = storage::own_resource_advice();
        return Some(Objection::new(Check::Disks, disk.why_local(), advice).unignorable());
    }
    let what = msg!(
        "{} has no disk on DRBD, so nothing would keep it from starting twice",
        source.domu
    );
    let advice = Advice::Do(msg!(
        "If both hosts share its disks, migrate it live with --ignore disks."
    ));
    Some(Objection::new(Check::Disks, what, advice).unignorable())
}

/// Sets `can_move_cold` in the objections to a live migration, if a cold move would pass all
/// checks.
pub(crate) fn note_if_cold_works(
    found: &mut [Objection],
    source: &DomuSnapshot,
    target: &DomuSnapshot,
    migration: &Migration,
    ignored: &[Check],
) {
    // A cold move is not suggested if drbd.conf only rules out dual-primary mode. That is better
    // corrected than worked around.
    if migration.transfer == Transfer::Cold
        || found
            .iter()
            .all(|objection| objection.check == Check::DualPrimary)
    {
        return;
    }
    let mut cold = Migration::planned(
        source,
        &migration.to,
        migration.is_reverse,
        Transfer::Cold,
        migration.now,
    );
    cold.empties_source = migration.empties_source;
    let works = precheck::objections(source, Some(target), &cold, ignored).is_empty();
    for objection in found {
        objection.can_move_cold = works;
    }
}

/// The warning that the source could not start the domU again after a failure, because its config
/// asks for more memory than the source will have free. This does not refuse the move: more memory
/// may be the very reason for it.
pub(crate) fn no_room_for_rollback(source: &DomuSnapshot) -> Option<Message> {
    let wanted = source.config.found()?.settings.as_ref()?.memory()?;
    let freed = source.running_domain()?.domain.memory;
    let room = source.memory_available().saturating_add(freed);
    (wanted > room).then(|| {
        msg!(
            "{} stays down if its start fails: it needs {} MiB, and {} has room for {} MiB",
            source.domu,
            wanted,
            source.host,
            room
        )
    })
}

/// The source as if its domU ran with the config that the target will start.
pub(super) fn as_it_will_boot(
    source: &DomuSnapshot,
    target: &DomuSnapshot,
    migration: &Migration,
) -> DomuSnapshot {
    let owner = config_owner(source, target, migration);
    let mut booted = source.clone();
    // The Xen that builds the domain decides how large its page tables are.
    booted.xen_version.clone_from(&target.xen_version);
    // What the guest needs of a host comes from the config, and so do its new local disks.
    if let Some(boot) = owner.config_requirements() {
        // These two are not read from every `xm` config, so there those of the running guest stay.
        if owner.toolstack == Toolstack::Xl {
            booted.needs = boot.needs.clone();
            booted.bridges_used = IfRequested::Known(boot.bridges.clone());
        }
        let is_new =
            |disk: &&DiskSnapshot| source.disks.iter().all(|other| other.target != disk.target);
        let local = boot.disks.iter().filter(|disk| disk.is_local());
        booted.disks.to_mut().extend(local.filter(is_new).cloned());
    }
    let settings = owner
        .config
        .found()
        .and_then(|config| config.settings.as_ref());
    if let Some(memory) = settings.and_then(|settings| settings.memory()) {
        for domain in &mut booted.domains {
            domain.domain.memory = memory;
        }
    }
    // The snapshot may also have resources that only the config names. The checks of a live
    // migration are for those that the guest uses. `check_both_starts` covers the others.
    if source.running_domain().is_some() {
        let in_use = resources_of(&source.disks);
        booted
            .replicas
            .retain(|resource| in_use.contains(&&resource.replica.resource));
    }
    // Drop the obstacles that matter only for a memory stream.
    booted.needs.vnuma = false;
    booted.needs.cached_disks = Some(Vec::new());
    if let Some(offers) = &mut booted.offers {
        offers.details.root_ssh = None;
    }
    booted
}

/// The identity of a disk on a shared resource, which is the same on every host.
fn shared_identity(disk: &DiskSnapshot) -> Option<&str> {
    match disk.kind() {
        DiskKind::Shared(stack) => Some(&stack.identity),
        _ => None,
    }
}

/// The host whose config the target will start.
fn config_owner<'a>(
    source: &'a DomuSnapshot,
    target: &'a DomuSnapshot,
    migration: &Migration,
) -> &'a DomuSnapshot {
    if migration.copies_config(source, target) {
        source
    } else {
        target
    }
}

/// One of the two starts that a cold move may need, as the gate is asked about it beforehand.
struct ForeseenStart<'a> {
    /// The host that would start the domU.
    host: &'a DomuSnapshot,
    /// The other end of the move.
    partner: &'a DomuSnapshot,
    disks: &'a [DiskSnapshot],
    /// What the state file of `host` will say of the domU.
    entry: &'a StateEntry,
    cause: StartCause,
}

impl Checks<'_> {
    fn has_objection_of(&self, check: Check) -> bool {
        self.objections.iter().any(|found| found.check == check)
    }

    /// Checks that both hosts have a version that knows cold moves.
    fn check_cold_move_support(&mut self, source: &DomuSnapshot, target: &DomuSnapshot) {
        for host in [source, target] {
            if !host.capabilities().supports(Ability::ColdMove) {
                let what = msg!("xen-migrate on {} is too old for --cold", host.host);
                let advice = Advice::Do(msg!("Install the same version on both hosts."));
                self.add_objection(Check::Protocol, what, advice);
            }
        }
    }

    /// Checks that neither host has the mark of a `stop`. The move includes a start, which a domU
    /// that is to stay off must not get.
    fn check_not_off(&mut self, source: &DomuSnapshot, target: &DomuSnapshot) {
        let domu = &source.domu;
        if source.is_kept_off() || target.is_kept_off() {
            let what = msg!("{} is marked as stopped", domu);
            let start = OwnCommand::Start(domu).as_fix().on(&source.host);
            self.add_objection(Check::Domu, what, start);
        }
    }

    /// Checks that the config has no shared disk that the guest does not use yet. Only a start asks
    /// every host whether another domU uses a shared disk. The start after a failed move must not
    /// wait for that, so the guest has to have all such disks already.
    fn check_no_new_shared_disk(&mut self, source: &DomuSnapshot, target: &DomuSnapshot) {
        let written = || source.disks.iter().filter(|disk| disk.is_writable_disk());
        let in_use: Vec<&str> = written().filter_map(shared_identity).collect();
        let is_new = |disk: &&DiskSnapshot| {
            disk.is_writable_disk()
                && written().all(|other| other.target != disk.target)
                && shared_identity(disk).is_some_and(|identity| !in_use.contains(&identity))
        };
        for host in [source, config_owner(source, target, self.migration)] {
            if let Some(disk) = config_disks(host).unwrap_or_default().iter().find(is_new) {
                let (path, domu) = (&disk.target, &source.domu);
                let what = msg!(
                    "the config on {} has the shared disk {}, which {} does not write to yet",
                    host.host,
                    path,
                    domu
                );
                let advice = Advice::Do(msg!(
                    "Remove it there, or first stop and start the domU with it."
                ));
                self.objections
                    .push(Objection::new(Check::Config, what, advice).unignorable());
                return;
            }
        }
    }

    /// Checks that both hosts have a config that can start the domU. Only DRBD keeps the two hosts
    /// from both starting the domU, so each config needs all disks in use. A config that lacks
    /// one could also boot the guest on old data. So `--ignore` does not apply.
    fn check_configs_can_boot(&mut self, source: &DomuSnapshot, target: &DomuSnapshot) {
        if source.config.is_known_absent() {
            let what = msg!("{} has no config file for {}", source.host, source.domu);
            let advice = Advice::Do(msg!(
                "It is needed to start the domU again after a failure."
            ));
            return self.add_objection(Check::Domu, what, advice);
        }
        // If the target is about to get the source's config, the one that it has does not matter.
        let mut hosts = vec![source];
        if !self.migration.copies_config(source, target) {
            hosts.push(target);
        }
        for host in hosts {
            let Some(config) = host.config.found() else {
                // The common checks may have objected to the missing config already.
                let is_reported = self.has_objection_of(Check::Config);
                if !is_reported && let Some(source_config) = source.config.found() {
                    let objection =
                        precheck::no_config_objection(source, source_config, &host.host);
                    self.objections.push(objection.unignorable());
                }
                continue;
            };
            // `Checks::check_configs` reports a config that cannot be read.
            if config.read_error.is_some() {
                continue;
            }
            let missing = disks_missing_in_config(source, target, host);
            let obstacle = host
                .config_requirements()
                .and_then(|boot| boot.obstacle.as_ref());
            let (what, advice) = if !missing.is_empty() {
                configs::describe_missing_disks(host, config, &missing)
            } else if let Some(why) = obstacle {
                let what = msg!(
                    "{} cannot be started on {}: {}",
                    config.path,
                    host.host,
                    why
                );
                (what, Advice::Do(msg!("Correct it on {}.", host.host)))
            } else {
                continue;
            };
            self.objections
                .push(Objection::new(Check::Config, what, advice).unignorable());
        }
    }

    /// Checks that each absent host with a disk can be disconnected for the move. Any other start
    /// without a host that has a disk depends on answers over ssh, which may fail or change once
    /// the guest is down.
    fn check_absent_hosts(&mut self, source: &DomuSnapshot, target: &DomuSnapshot) {
        let with_absent_thirds = thirds::resources_to_disconnect(source, target);
        for resource in &source.replicas {
            if with_absent_thirds.contains(&resource.replica.resource) {
                continue;
            }
            let links = resource.links();
            let absent = links
                .iter()
                .find(|link| !link.is_connected() && !link.is_diskless);
            if let Some(link) = absent {
                let what = msg!(
                    "{} is not connected to {}, which a cold move needs",
                    resource.replica.resource,
                    link.display_name()
                );
                let advice = Advice::Do(msg!("Migrate it live, or wait until that host is back."));
                return self.add_objection(Check::Drbd, what, advice);
            }
        }
    }

    /// Checks that the gate would permit the start on the target, and the start on the source after
    /// a failure. It is asked about both hosts as they will be after the shutdown.
    fn check_both_starts(&mut self, source: &DomuSnapshot, target: &DomuSnapshot) {
        let leaving = self
            .migration
            .entry_when_leaving(&source.domu, &self.migration.affected_resources);
        let arriving = StateEntry {
            state: MigrationState::Arriving,
            host: source.host.clone(),
            home: Some(leaving.home.clone().unwrap_or_else(|| source.host.clone())),
            ..leaving.clone()
        };
        let target_after_shutdown = with_source_demoted(target, source, &leaving);
        // The host that does not run this command must also accept the request for its part of the
        // move.
        self.objections.extend(if self.migration.is_reverse {
            permission::refusal_to_halt(source, &target.host)
        } else {
            permission::refusal_to_boot(source, target, self.migration)
        });
        let in_use = source.disks.iter().as_slice();
        let owner = config_owner(source, target, self.migration);
        let with_absent_thirds = thirds::resources_to_disconnect(source, target);
        let arrival = ForeseenStart {
            host: &target_after_shutdown,
            partner: source,
            disks: config_disks(owner).unwrap_or(in_use),
            entry: &arriving,
            cause: StartCause::ColdArrival,
        };
        if let Some(objection) = arrival.objection(&with_absent_thirds) {
            self.objections.push(objection);
            return;
        }
        let rollback = ForeseenStart {
            host: source,
            partner: target,
            disks: config_disks(source).unwrap_or(in_use),
            entry: &leaving,
            cause: StartCause::ColdRollback,
        };
        self.objections
            .extend(rollback.objection(&with_absent_thirds));
    }
}

/// The target as it will be when the source has demoted the resources of its entry `leaving`.
fn with_source_demoted(
    target: &DomuSnapshot,
    source: &DomuSnapshot,
    leaving: &StateEntry,
) -> DomuSnapshot {
    let mut target = target.clone();
    for resource in &mut target.replicas {
        let name = &resource.replica.resource;
        if !leaving.resources_to_restore.contains(name) {
            continue;
        }
        for peer in &mut resource.replica.peers {
            if DrbdLink::of(peer, Some(&resource.configured)).is_to_partner(&source.host) {
                peer.role = Role::Secondary;
            }
        }
    }
    target
}

impl ForeseenStart<'_> {
    /// The objection if the gate would refuse this start after the shutdown. On the resources
    /// `with_absent_thirds`, the absent hosts will have been disconnected by then.
    fn objection(&self, with_absent_thirds: &[ResourceName]) -> Option<Objection> {
        let ForeseenStart {
            host,
            partner,
            disks,
            entry,
            cause,
        } = *self;
        let (replicas, configured): (Vec<_>, Vec<_>) = self
            .resources(with_absent_thirds)
            .into_iter()
            .map(|resource| (resource.replica, resource.configured))
            .unzip();
        let partner_without_domu = vec![DomuSnapshot {
            domains: Vec::new(),
            ..partner.clone()
        }];
        // The guest will be down, so neither host has a domain. The facts that are left empty are
        // not foreseen: the real start asks the gate again, with all of them.
        let permit = may_start(&StartFacts {
            cause,
            domu: &host.domu,
            disks,
            placement: Placement::UNKNOWN,
            domains: vec![],
            state_entry: Some(entry),
            why_host_takes_no_domus: None,
            replicas: &replicas,
            interrupted_claims: &[],
            configured: &configured,
            trust_quorum: false,
            dead_peers: &[],
            doubts: &[],
            outlived_peer_disks: &[],
            local_disk_users: &host.disk_users,
            lock_holder: None,
            read_errors: &host.read_errors,
            answers: &PeerAnswers {
                were_asked: true,
                snapshots: partner_without_domu.clone(),
                first_snapshots: partner_without_domu,
                disconnected_for_move: with_absent_thirds.to_vec(),
                ..PeerAnswers::default()
            },
        });
        let decision = permit.err()?;
        Some(self.objection_for(decision.evidence()))
    }

    /// All resources that the host's snapshot has, since the config may name any of them. Those
    /// `with_absent_thirds` are shown as disconnected from these hosts.
    fn resources(&self, with_absent_thirds: &[ResourceName]) -> Vec<ResourceSnapshot> {
        let host = self.host;
        let mut resources = host.replicas.clone();
        for resource in &mut resources {
            if with_absent_thirds.contains(&resource.replica.resource) {
                resource.disconnect_lost_thirds(&self.entry.host);
            }
        }
        if let Some(requirements) = host.config_requirements() {
            resources.extend(requirements.other_replicas.iter().cloned());
        }
        resources.extend(host.shared_replicas.iter().cloned());
        if let Some(details) = host.details() {
            resources.extend(details.replicas.iter().cloned());
        }
        resources
    }

    /// Turns the gate's reason against this start into an objection to the move.
    fn objection_for(&self, evidence: Note) -> Objection {
        let (host, disks) = (self.host, self.disks);
        let what = msg!(
            "{} could not start on {}: {}",
            host.domu,
            host.host,
            evidence.what
        );
        let advice = match evidence.advice.into_iter().next() {
            // This start needs an answer from every host of a shared resource, and an absent one
            // cannot be disconnected for the move. A live migration needs no start, so it is
            // advised in place of what the gate advises.
            Some(_) if storage::start_needs_all_sharing_hosts(disks) => {
                Advice::Do(msg!("Migrate it live, or wait until that host is back."))
            }
            Some(advice) => advice.on(&host.host),
            None => fix_that(),
        };
        Objection::new(Check::Drbd, what, advice)
    }
}

/// The DRBD disks that the domU uses on `source`, and that the config on `host` does not have, or
/// does not let it write to. `host` is the source or the target. Each disk is named as a message
/// shows it: a shared one by its path, any other by its resource.
fn disks_missing_in_config(
    source: &DomuSnapshot,
    target: &DomuSnapshot,
    host: &DomuSnapshot,
) -> Vec<String> {
    let are_configs_equal =
        target.config.found().is_some() && configs::difference(source, target).is_none();
    // If `host` has not reported the disks of its config, those of an equal config on the target
    // will do.
    let disks = match config_disks(host) {
        None if are_configs_equal => config_disks(target),
        reported => reported,
    };
    let mut missing = Vec::new();
    for used in &source.disks {
        match used.kind() {
            DiskKind::OwnResource(resource) => {
                // Several disks may be volumes of one resource, which is named only once.
                if let Some(name) = name_if_resource_is_missing(used, resource, disks, host)
                    && !missing.contains(&name)
                {
                    missing.push(name);
                }
            }
            DiskKind::Shared(_) => {
                let is_same = |disk: &DiskSnapshot| {
                    has_enough_access(disk, used)
                        && (disk.target == used.target || disk.stack == used.stack)
                };
                if !disks.is_some_and(|disks| disks.iter().any(is_same)) {
                    missing.push(used.target.clone());
                }
            }
            DiskKind::OneHostAtATime(..) | DiskKind::NotOnDrbd => {}
        }
    }
    missing
}

/// How a message names the `resource` of the disk `used`, if the config on `host` lacks it or has
/// it only for reading. `disks` are those of that config, if they were reported.
fn name_if_resource_is_missing(
    used: &DiskSnapshot,
    resource: &ResourceName,
    disks: Option<&[DiskSnapshot]>,
    host: &DomuSnapshot,
) -> Option<String> {
    let Some(disks) = disks else {
        // An older release may report only the config's settings. They have the disk's path.
        let config = host.config.found();
        let settings = config.and_then(|config| config.settings.as_ref());
        let has_path = settings.is_some_and(|settings| settings.has_disk(&used.target));
        return (!has_path).then(|| resource.to_string());
    };
    let usable = disks.iter().filter(|disk| has_enough_access(disk, used));
    if resources_of(usable).contains(&resource) {
        None
    } else if resources_of(disks).contains(&resource) {
        // The config has it read-only, so the write access is what is missing.
        Some(format!("{resource} (rw)"))
    } else {
        Some(resource.to_string())
    }
}

/// Whether the disk of a config lets the guest write, if it writes to the disk `used` now.
fn has_enough_access(configured: &DiskSnapshot, used: &DiskSnapshot) -> bool {
    configured.writable || !used.writable
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::drbd::{ConfiguredPeer, Connection, Disk};
    use crate::core::migration::testing::{disk, migration, pair};
    use crate::core::snapshot::ConfigRequirements;

    fn hosts() -> (DomuSnapshot, DomuSnapshot) {
        let (mut here, mut there) = pair();
        there.disks = here.disks.clone();
        there.replicas[0].configured.peers = vec![ConfiguredPeer {
            hosts: vec![here.host.to_string()],
            has_connection: true,
            ..ConfiguredPeer::default()
        }];
        here.config.to_mut().as_mut().unwrap().requirements = Some(ConfigRequirements {
            disks: here.disks.iter().cloned().collect(),
            ..ConfigRequirements::default()
        });
        (here, there)
    }

    fn failed_checks((here, there): &(DomuSnapshot, DomuSnapshot)) -> Vec<Check> {
        let cold = Migration::planned(here, &there.host, false, Transfer::Cold, migration().now);
        let found = precheck::objections(here, Some(there), &cold, &[Check::Config]);
        found.iter().map(|objection| objection.check).collect()
    }

    fn boot(host: &mut DomuSnapshot) -> &mut ConfigRequirements {
        host.config
            .to_mut()
            .as_mut()
            .unwrap()
            .requirements
            .as_mut()
            .unwrap()
    }

    type Spoil = fn(&mut DomuSnapshot, &mut DomuSnapshot);

    #[test]
    fn what_only_a_live_migration_needs_is_not_checked() {
        let cases: [Spoil; 2] = [
            |here, _| here.domains[0].guest_type = Some("pv".to_string()),
            |_, there| there.xen_version = "4.14.0".to_string(),
        ];
        for spoil in cases {
            let mut both = hosts();
            spoil(&mut both.0, &mut both.1);
            assert_ne!(
                precheck::objections(&both.0, Some(&both.1), &migration(), &[]),
                []
            );
            assert_eq!(failed_checks(&both), []);
        }
    }

    #[test]
    fn a_failed_disk_on_the_source_stops_no_migration() {
        let mut both = hosts();
        both.0.replicas[0].replica.volumes[0].disk = Disk::Diskless;
        both.1.replicas[0].replica.peers[0].volumes[0].disk = Disk::Diskless;
        let live = precheck::objections(&both.0, Some(&both.1), &migration(), &[]);
        assert_eq!(live, []);
        assert_eq!(failed_checks(&both), []);
    }

    #[test]
    fn both_hosts_must_be_able_to_start_it() {
        let cases: [(Spoil, Check); 8] = [
            (
                |here, there| {
                    there.replicas[0].replica.volumes[0].disk = Disk::Diskless;
                    here.replicas[0].replica.peers[0].volumes[0].disk = Disk::Diskless;
                },
                Check::Drbd,
            ),
            (
                |here, _| here.replicas[0].replica.peers[0].connection = Connection::Connecting,
                Check::Drbd,
            ),
            (
                |_, there| there.disks = IfRequested::Known(vec![disk(Some("r1"))]),
                Check::Config,
            ),
            (|_, there| there.version = "0.1.0".into(), Check::Protocol),
            (
                |here, _| here.config = IfRequested::Known(None),
                Check::Domu,
            ),
            (
                |here, _| boot(here).disks = vec![disk(Some("r1"))],
                Check::Config,
            ),
            (
                |here, _| boot(here).obstacle = Some("no kernel".into()),
                Check::Config,
            ),
            (
                |_, there| there.disks.to_mut().push(disk(Some("down"))),
                Check::Drbd,
            ),
        ];
        for (spoil, check) in cases {
            let mut both = hosts();
            spoil(&mut both.0, &mut both.1);
            assert!(failed_checks(&both).contains(&check), "{check}");
        }
    }
}
