//! The checks before a cold move, which shuts the domU down on the source and starts it from a
//! config file on the target. If that start fails, the *rollback* starts it on the source again.
//!
//! Whatever could refuse one of these two starts must refuse the move while the guest still runs.
//! So the checks work on edited views, which show the hosts as they will be then.
//! [`objections`] runs them in this order:
//!
//! 1. The checks of a live migration, on the domU [`as_it_will_boot`].
//! 2. Both hosts support cold moves, and the domU is not off.
//! 3. The configs can start the domU, on the disks that the guest uses now ([`configs`]).
//! 4. No host with a disk is absent, unless it is a third that can be disconnected for the move.
//! 5. The peer would do its part of the move, and the gate would permit both starts ([`starts`]).
//! 6. The target's config does not differ from the source's in a way that matters.

mod configs;
mod permission;
mod starts;

use crate::core::host_facts::asked::IfRequested;
use crate::core::migration::precheck::{self, Checks, Objection};
use crate::core::migration::{Migration, Transfer};
use crate::core::replication::thirds;
use crate::core::report::advice::Advice;
use crate::core::report::check::Check;
use crate::core::report::message::Message;
use crate::core::report::xen::Toolstack;
use crate::core::storage;
use crate::core::storage::{DiskView, own_resources_of};
use crate::core::view::DomuView;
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
    source: &DomuView,
    target: &DomuView,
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
    // `--ignore config` does not apply to what these checks have found. A live migration takes the
    // running configuration along, but a cold move starts the domU from the file.
    for objection in &mut checks.objections {
        objection.is_unignorable |= objection.check == Check::Config;
    }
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
    // The gate is asked only if `--ignore` could get past all objections so far. Otherwise it would
    // repeat what is wrong with the disks in use.
    if checks.objections.iter().all(Objection::can_be_ignored) {
        // The host that does not run this command has to accept the request for its part.
        checks.objections.extend(if migration.is_reverse {
            permission::refusal_to_halt(source, &target.host)
        } else {
            permission::refusal_to_boot(source, target, migration)
        });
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
fn no_drbd_disk_objection(source: &DomuView) -> Option<Objection> {
    let is_known_to_have_none = source.running_domain().is_some()
        && source.read_errors.is_empty()
        && storage::all_resources_of(source.disks.iter().as_slice()).is_empty();
    if !is_known_to_have_none {
        return None;
    }
    // A disk with a `stack` does lie on DRBD, through layers such as LVM. It was not counted above,
    // so these layers tie it to one host.
    if let Some(disk) = source.disks.iter().find(|disk| disk.stack.is_some()) {
        let advice = storage::own_resource_advice();
        return Some(
            Objection::new(Check::Disks, disk.why_unusable_elsewhere(), advice).unignorable(),
        );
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
pub(crate) fn mark_if_cold_works(
    found: &mut [Objection],
    source: &DomuView,
    target: &DomuView,
    migration: &Migration,
    ignored: &[Check],
) {
    // A cold move is not suggested if drbd.conf only rules out dual-primary mode. That is better
    // corrected than worked around.
    let is_only_dual_primary = found.iter().all(|it| it.check == Check::DualPrimary);
    if migration.transfer == Transfer::Cold || is_only_dual_primary {
        return;
    }
    let (to, now) = (&migration.to, migration.now);
    let mut cold = Migration::planned(source, to, migration.is_reverse, Transfer::Cold, now);
    cold.is_typed_migrate_all = migration.is_typed_migrate_all;
    let works = precheck::objections(source, Some(target), &cold, ignored).is_empty();
    for objection in found {
        objection.can_move_cold = works;
    }
}

/// The warning that the source could not start the domU again after a failure, because its config
/// asks for more memory than the source will have free. This does not refuse the move: more memory
/// may be the very reason for it.
pub(crate) fn no_room_for_rollback(source: &DomuView) -> Option<Message> {
    let wanted = config_memory(source)?;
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

/// The view of the source, as if the domU ran with the config that the target will start. The
/// checks of a live migration then ask whether the target can run that domU.
pub(super) fn as_it_will_boot(
    source: &DomuView,
    target: &DomuView,
    migration: &Migration,
) -> DomuView {
    let owner = config_owner(source, target, migration);
    let mut booted = source.clone();
    // The Xen that builds the domain decides how large its page tables are.
    booted.xen_version.clone_from(&target.xen_version);
    apply_config_requirements(&mut booted, owner);
    if let Some(memory) = config_memory(owner) {
        for domain in &mut booted.domains {
            domain.domain.memory = memory;
        }
    }
    // The view may also have resources that only the config names. The checks of a live
    // migration are for those that the guest uses. `check_both_starts` covers the others.
    if source.running_domain().is_some() {
        let in_use = own_resources_of(&source.disks);
        booted
            .replicas
            .retain(|resource| in_use.contains(&resource.name()));
    }
    clear_obstacles_to_live_migration(&mut booted);
    booted
}

/// Gives `booted` the needs, the bridges and the new local disks of the config on `owner`.
fn apply_config_requirements(booted: &mut DomuView, owner: &DomuView) {
    let Some(required) = owner.config_requirements() else {
        return;
    };
    // Needs and bridges are not read from every `xm` config. So with `xm`, the view keeps those
    // of the running guest.
    if owner.toolstack == Toolstack::Xl {
        booted.needs = required.needs.clone();
        booted.bridges_used = IfRequested::Known(required.bridges.clone());
    }
    let in_use = booted.disks.to_mut();
    let new_local_disks: Vec<DiskView> = required
        .disks
        .iter()
        .filter(|disk| disk.is_local() && in_use.iter().all(|used| used.target != disk.target))
        .cloned()
        .collect();
    in_use.extend(new_local_disks);
}

/// The memory that the config on that host asks for, if that is known.
fn config_memory(host: &DomuView) -> Option<u64> {
    host.config.found()?.settings.as_ref()?.memory()
}

/// Removes from the view what would stop a live migration, but does not stop a cold move.
fn clear_obstacles_to_live_migration(booted: &mut DomuView) {
    // Xen cannot migrate a domU with vNUMA, but it can start one.
    booted.needs.vnuma = false;
    // A live migration can corrupt a disk that qemu caches. The empty list says that there is no
    // such disk, whereas `None` would make the check look for one in the target's config.
    booted.needs.cached_disks = Some(Vec::new());
    // A live migration objects if a source without a migration key cannot log in to the target as
    // root either. `None` stands for "not tried".
    if let Some(offers) = &mut booted.offers {
        offers.details.root_ssh = None;
    }
}

/// The host whose config the target will start: the source if the move copies its config, and
/// otherwise the target itself.
fn config_owner<'a>(
    source: &'a DomuView,
    target: &'a DomuView,
    migration: &Migration,
) -> &'a DomuView {
    if migration.copies_config(source, target) {
        source
    } else {
        target
    }
}

impl Checks<'_> {
    fn has_objection_of(&self, check: Check) -> bool {
        self.objections.iter().any(|found| found.check == check)
    }

    /// Checks that neither host has the mark of a `stop`. The move includes a start, which a domU
    /// that is to stay off must not get.
    fn check_not_off(&mut self, source: &DomuView, target: &DomuView) {
        let domu = &source.domu;
        // A domU that does not run has an objection of its own.
        if source.running_domain().is_some() && (source.is_kept_off() || target.is_kept_off()) {
            let what = msg!("{} is marked as stopped", domu);
            let start = Advice::start_if_wanted(domu);
            self.add_objection(Check::Domu, what, start.on(&source.host));
        }
    }

    /// Checks that no host with a disk is absent, except for the thirds that the move disconnects
    /// while the guest still runs. With any other absent host, the start would depend on answers
    /// over ssh, which may fail or change once the guest is down.
    fn check_absent_hosts(&mut self, source: &DomuView, target: &DomuView) {
        let with_absent_thirds = thirds::resources_to_disconnect(source, target);
        for resource in &source.replicas {
            if with_absent_thirds.contains(resource.name()) {
                continue;
            }
            let links = resource.links();
            let absent = links
                .iter()
                .find(|link| !link.is_connected() && !link.is_diskless);
            if let Some(link) = absent {
                let what = msg!(
                    "{} is not connected to {}, which a cold move needs",
                    resource.name(),
                    link.display_name()
                );
                let advice = Advice::Do(msg!("Migrate it live, or wait until that host is back."));
                return self.add_objection(Check::Drbd, what, advice);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::drbd::{ConfiguredPeer, Connection, Disk};
    use crate::core::migration::testing::{Spoil, disk, migration, pair};
    use crate::core::view::ConfigRequirements;

    fn hosts() -> (DomuView, DomuView) {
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

    fn failed_checks((here, there): &(DomuView, DomuView)) -> Vec<Check> {
        let cold = Migration::planned(here, &there.host, false, Transfer::Cold, migration().now);
        let found = precheck::objections(here, Some(there), &cold, &[Check::Config]);
        found.iter().map(|objection| objection.check).collect()
    }

    fn boot(host: &mut DomuView) -> &mut ConfigRequirements {
        let config = host.config.to_mut().as_mut().unwrap();
        config.requirements.as_mut().unwrap()
    }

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
        let cases: [(Spoil, Check); 7] = [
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
