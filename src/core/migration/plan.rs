//! Plans the steps of a live migration, up to and including the one that sends the domU.
//! [`outcome`](crate::core::migration::outcome) decides the steps after that.
//!
//! `here` is the source and `there` the target. The steps write both state files, set the
//! **migration options** of DRBD (two Primaries are allowed, and fencing is on), and see to it that
//! the target is promoted. Who promotes a disk there depends on its [`Promoter`]:
//!
//! * `block-drbd` promotes a `drbd:` disk when Xen attaches it.
//! * `migrate2`, this program's end on the target, promotes a `phy:` disk as late as possible
//!   ([`ReceiveChecks`]).
//! * With `xm` or a custom transport, `migrate2` does not receive the domU. A step of the plan then
//!   promotes a `phy:` disk before the transfer, unless DRBD does that by itself (`auto-promote`).
//!
//! The last function, [`steps_to_disconnect_thirds`], is for a cold move instead.

use crate::core::action::{Action, ReceiveChecks, Step};
use crate::core::drbd::{DrbdVersion, Options};
use crate::core::migration::Migration;
use crate::core::report::names::ResourceName;
use crate::core::report::xen::Toolstack;
use crate::core::storage::{DiskView, Promoter, own_resources_of};
use crate::core::stored::state_file::{MigrationState, StateEntry};
use crate::core::view::{DomuView, ResourceView};

/// Plans the steps. Without a migration key `there` is `None`, and only this host is prepared.
///
/// The order matters: the state files on both hosts come first, so that after a crash at any later
/// point `recover` knows of the migration. Then come the migration options. The target gets them
/// before the source: once it has fencing, it cannot be promoted if the link is cut.
pub(crate) fn plan(here: &DomuView, there: Option<&DomuView>, migration: &Migration) -> Vec<Step> {
    let dual_primary_here = resources_needing_dual_primary(here);
    let leaving = StateEntry {
        resources_to_restore: dual_primary_here.clone(),
        ..migration.state_entry(&here.domu, MigrationState::Leaving, &migration.to)
    };
    let mut steps = vec![Step::here(Action::WriteStateEntry(leaving))];
    let uses_migrate2 = here.toolstack == Toolstack::Xl && !migration.has_custom_transport;
    // The resources that a step promotes before the transfer.
    let promoted_now = if uses_migrate2 {
        Vec::new()
    } else {
        resources_with(here, |disk| disk.promoter == Promoter::Nobody)
    };
    if let Some(there) = there {
        let prepare = steps_to_prepare_target(here, there, migration, &promoted_now);
        steps.extend(prepare);
    }
    let allow = dual_primary_here.into_iter().map(Action::AllowTwoPrimaries);
    steps.extend(allow.map(Step::here));
    // The target can be promoted only now that both hosts allow two Primaries.
    if there.is_some() {
        let promote = promoted_now.into_iter().map(Action::Promote);
        steps.extend(promote.map(Step::there));
    }
    let checks = match there {
        Some(_) if uses_migrate2 => receive_checks(here),
        _ => ReceiveChecks::default(),
    };
    steps.push(Step::here(Action::SendDomu(checks)));
    steps
}

/// The steps that write the target's state file, and then set the migration options there.
///
/// `there.disks` come from the target's copy of the config, which need not have the same disks as
/// the running domU.
fn steps_to_prepare_target(
    here: &DomuView,
    there: &DomuView,
    migration: &Migration,
    promoted_now: &[ResourceName],
) -> Vec<Step> {
    // The target gets the options for each resource that gets them here, and for each that lacks
    // them only there. A resource that the running domU does not use is left alone.
    let needs_dual_primary = |resource: &ResourceView| {
        let name = resource.name();
        here.replica(name).is_some_and(|on_source| {
            needs_migration_options(on_source, here.drbd_version)
                || needs_migration_options(resource, there.drbd_version)
        })
    };
    let dual_primary_there = there.resources_where(needs_dual_primary);
    // The target's state entry lists those resources, so that their options are restored later. The
    // list has a second use: the target promotes only a resource that its config or this list
    // names. So a resource that is to be promoted, and is not in that config, is listed too.
    let configured = own_resources_of(&there.disks);
    let resources_to_restore = there.resources_where(|resource| {
        let name = resource.name();
        let is_promoted_without_config = promoted_now.contains(name) && !configured.contains(&name);
        needs_dual_primary(resource) || is_promoted_without_config
    });
    let mut steps = vec![Step::there(Action::ExpectIncoming {
        resources_to_restore,
        // The migration names a home only if that is not the source.
        home: migration.home.clone().or_else(|| Some(here.host.clone())),
    })];
    for resource in dual_primary_there {
        steps.push(Step::there(Action::AllowTwoPrimaries(resource)));
    }
    steps
}

/// What migrate2 has to promote and to check on the target while it receives the domU.
fn receive_checks(here: &DomuView) -> ReceiveChecks {
    // With `auto-promote` (drbd.conf(5)), a disk that is only read needs no promotion. A writable
    // one would be promoted when it is opened. But DRBD would then demote it whenever it is closed,
    // as at each reboot of the guest, so it is promoted explicitly.
    let needs_promotion = |disk: &DiskView| disk.promoter != Promoter::AutoPromote || disk.writable;
    let has_hotplug_script = |disk: &DiskView| disk.promoter == Promoter::HotplugScript;
    ReceiveChecks {
        to_promote: resources_with(here, |disk| {
            needs_promotion(disk) && !has_hotplug_script(disk)
        }),
        must_be_primary: resources_with(here, needs_promotion),
        shared_resources: here.shared_resources().into_iter().cloned().collect(),
    }
}

/// The resources of the disks that have a property.
fn resources_with(here: &DomuView, has: impl Fn(&DiskView) -> bool) -> Vec<ResourceName> {
    let resources = own_resources_of(here.disks.iter().filter(|disk| has(disk)));
    resources.into_iter().cloned().collect()
}

/// The resources for which the plan sets the migration options on this host.
pub(crate) fn resources_needing_dual_primary(here: &DomuView) -> Vec<ResourceName> {
    here.resources_where(|r| needs_migration_options(r, here.drbd_version))
}

/// Whether a resource needs [`Action::AllowTwoPrimaries`]. That action sets the migration options,
/// and also disconnects the third hosts that are unreachable.
fn needs_migration_options(resource: &ResourceView, version: Option<DrbdVersion>) -> bool {
    // DRBD 8.3 cannot change its options at run time.
    if version == Some(DrbdVersion::V83) {
        return false;
    }
    let has_migration_options =
        |options: &Options| options.two_primaries && options.fencing.prevents_lone_promotion();
    // `options` are those of the whole resource. `connections` has those of each connection, if
    // DRBD 9 has the resource on more than two hosts.
    let are_options_set = resource.options.as_ref().is_some_and(has_migration_options)
        && resource.connections.values().all(has_migration_options);
    let has_third_hosts = !resource.connections.is_empty();
    let may_have_unreachable_third = has_third_hosts && !resource.replica.is_connected();
    !are_options_set || may_have_unreachable_third
}

/// The steps of a cold move before the shutdown: the target, and then the source, disconnect from
/// the absent third hosts of these resources. Such a host could otherwise connect while no host is
/// Primary, and start the domU. See [`thirds`](crate::core::replication::thirds).
pub(crate) fn steps_to_disconnect_thirds(with_absent_thirds: &[ResourceName]) -> Vec<Step> {
    let actions = with_absent_thirds
        .iter()
        .cloned()
        .map(Action::DisconnectThirdHosts);
    let there = actions.clone().map(Step::there);
    there.chain(actions.map(Step::here)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::action::Side;
    use crate::core::migration::testing::*;

    fn actions(here: &DomuView, there: Option<&DomuView>) -> Vec<Action> {
        let steps = plan(here, there, &migration());
        steps.into_iter().map(|step| step.action).collect()
    }

    /// On how many hosts the plan sets the migration options.
    fn hosts_to_open(here: &DomuView, there: &DomuView) -> usize {
        let actions = actions(here, Some(there)).into_iter();
        actions
            .filter(|it| matches!(it, Action::AllowTwoPrimaries(_)))
            .count()
    }

    /// The last action, which has migrate2 promote and check these resources.
    fn send(resources: &[ResourceName]) -> Option<Action> {
        Some(Action::SendDomu(ReceiveChecks {
            to_promote: resources.to_vec(),
            must_be_primary: resources.to_vec(),
            shared_resources: vec![],
        }))
    }

    #[test]
    fn state_files_come_first_then_the_drbd_options_then_the_migration() {
        let (here, there) = pair();
        assert_eq!(
            words(&plan(&here, Some(&there), &migration())),
            [
                "Here: write web leaving dom0-b open=r0",
                "There: expect=r0@dom0-a",
                "There: open=r0",
                "Here: open=r0",
                "Here: send",
            ]
        );
    }

    #[test]
    fn a_phy_disk_is_promoted_by_the_target() {
        let (mut here, there) = pair();
        here.disks.to_mut()[0].promoter = Promoter::Nobody;
        here.disks.to_mut().extend_from_within(..1);
        let mut actions = actions(&here, Some(&there));
        assert_eq!(actions.pop(), send(&[r0()]), "two volumes, promoted once");
        let promotes = actions.iter().any(|it| matches!(it, Action::Promote(_)));
        assert!(!promotes, "not before its memory is complete");
    }

    #[test]
    fn with_xend_a_phy_disk_is_promoted_before_the_migration() {
        let (mut here, there) = pair();
        here.disks.to_mut()[0].promoter = Promoter::Nobody;
        here.toolstack = Toolstack::Xm;
        let mut actions = actions(&here, Some(&there));
        assert_eq!(actions.pop(), send(&[]));
        assert_eq!(actions.pop(), Some(Action::Promote(r0())));
    }

    #[test]
    fn drbd_9_does_not_promote_a_read_only_disk() {
        let (mut here, there) = pair();
        here.disks.to_mut()[0].promoter = Promoter::AutoPromote;
        assert_eq!(actions(&here, Some(&there)).pop(), send(&[r0()]));
        here.disks.to_mut()[0].writable = false;
        assert_eq!(actions(&here, Some(&there)).pop(), send(&[]));
    }

    #[test]
    fn options_that_drbd_conf_sets_are_not_changed() {
        let (mut here, mut there) = pair();
        here.replicas[0].options = Some(dual_primary());
        there.replicas[0].options = Some(dual_primary());
        assert_eq!(hosts_to_open(&here, &there), 0);
    }

    #[test]
    fn fencing_is_set_even_if_drbd_conf_allows_two_primaries() {
        let (mut here, mut there) = pair();
        here.replicas[0].options = Some(without_fencing());
        there.replicas[0].options = Some(without_fencing());
        assert_eq!(hosts_to_open(&here, &there), 2);
    }

    #[test]
    fn without_a_migration_key_only_this_host_is_prepared() {
        let (here, _) = pair();
        let steps = plan(&here, None, &migration());
        assert!(steps.iter().all(|s| s.side == Side::Here));
        assert_eq!(actions(&here, None).pop(), send(&[]));
    }

    #[test]
    fn the_options_of_drbd_8_3_are_not_changed() {
        let (mut here, mut there) = pair();
        here.drbd_version = Some(DrbdVersion::V83);
        there.drbd_version = Some(DrbdVersion::V83);
        assert_eq!(hosts_to_open(&here, &there), 0);
    }
}
