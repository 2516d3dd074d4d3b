//! The steps with which the target cleans up its own side when the source reports success.
//!
//! This is a shortcut that takes one request. Without it, the source fetches a view of the
//! target, decides from what both hosts show, and sends the steps in further requests. That is
//! still done if anything is not as it should be: the target then has no steps here.
//!
//! The file also has the checks of a domU that has arrived: for a crash, and of its disks.

use crate::core::action::Action;
use crate::core::drbd::Role;
use crate::core::migration::cleanup;
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, ResourceName};
use crate::core::report::xen::{BlockDevice, ShutdownReason};
use crate::core::storage::own_resources_of;
use crate::core::stored::state_file::MigrationState;
use crate::core::view::{DomainNameKind, DomuView};
use crate::msg;

/// The steps on this host after the domU has come from `peer`. Empty: the source decides.
pub(crate) fn cleanup_steps(here: &DomuView, peer: &HostName) -> Vec<Action> {
    let Some(entry) = here.entry_with(peer) else {
        return vec![];
    };
    if !entry.state.is_incoming() || !has_arrived_cleanly(here) {
        return vec![];
    }
    // The options are restored only while every resource is connected. Otherwise they would differ
    // between the hosts, and DRBD could not connect again. The source must have been demoted too:
    // dual-primary mode cannot end while both hosts are Primary.
    let can_restore_options = |name| {
        here.replica(name).is_some_and(|resource| {
            resource.replica.is_connected() && !resource.replica.peer_is_primary()
        })
    };
    if !entry.resources_to_restore.iter().all(can_restore_options) {
        return vec![];
    }
    let changed = cleanup::resources_with_changed_options(here).into_iter();
    let mut steps: Vec<Action> = changed.map(Action::RestoreOptions).collect();
    // Only a visitor's arrival is recorded now. At its home that would remove the entry, which has
    // to stay until the source has restored its own options: if the link is cut before that,
    // the entry tells `recover` that a migration was involved.
    // An entry that names no home proves nothing, and then that step is left to the source.
    let has_other_home = entry.home.as_ref().is_some_and(|home| *home != here.host);
    if entry.state != MigrationState::Returning && has_other_home {
        steps.push(Action::RecordArrival);
    }
    steps
}

/// Whether the domU runs here in a single domain, with its disks in order, and everything could be
/// read. A nameless domain is being created or destroyed, and may be a second one of this domU.
fn has_arrived_cleanly(here: &DomuView) -> bool {
    here.running_domain().is_some()
        && here.domains.len() == 1
        && here.nameless_domain_count == 0
        && here.read_errors.is_empty()
        && disk_problems(here).is_empty()
}

/// Whether the domU has crashed on the target between these two views. Depending on `on_crash`
/// its domain may be gone or started again, and then only the log of its `xl` tells. A view has
/// that in `crash`.
pub(crate) fn has_crashed(before: &DomuView, after: &DomuView) -> bool {
    let reason = after
        .domain_named(DomainNameKind::Plain)
        .and_then(|domain| domain.domain.state.shutdown);
    matches!(
        reason,
        Some(ShutdownReason::Crash | ShutdownReason::Watchdog)
    ) || (after.crash.is_some() && after.crash != before.crash)
}

/// What is wrong with the disks of a domU that has arrived on `target`: block devices that are not
/// connected or are missing, and resources that are not Primary.
pub(crate) fn disk_problems(target: &DomuView) -> Vec<Message> {
    let (host, mut problems) = (&target.host, Vec::new());
    // An HVM guest without PV drivers never connects its block devices, so it is left out.
    let domain = target.domain_named(DomainNameKind::Plain);
    let domain = domain.filter(|domain| domain.guest_type.as_deref() != Some("hvm"));
    if let Some(blocks) = domain.and_then(|domain| domain.block_devices.as_ref()) {
        let unconnected = blocks.iter().filter(|block| !block.is_connected());
        let unconnected = Message::join(unconnected.map(BlockDevice::describe), ", ");
        let drbd_disk_count = target.disks.iter().filter(|d| d.resource.is_some()).count();
        let device_count = blocks.len();
        if !unconnected.is_empty() {
            problems.push(msg!(
                "its disks are not connected on {}: {}",
                host,
                unconnected
            ));
        } else if device_count < drbd_disk_count {
            problems.push(msg!(
                "only {} of its {} disks are connected on {}",
                device_count,
                drbd_disk_count,
                host
            ));
        }
    }
    for replica in target.replicas.iter().map(|resource| &resource.replica) {
        if replica.role != Role::Primary && may_have_disk_on(target, &replica.resource) {
            problems.push(msg!("{} is {} on {}", replica.resource, replica.role, host));
        }
    }
    problems
}

/// Whether the domU that has arrived on `target` has a disk on this resource, or its disks are not
/// known. The config on either host may name resources that the running domU does not have.
pub(super) fn may_have_disk_on(target: &DomuView, resource: &ResourceName) -> bool {
    // An empty list rules out no resource either.
    let are_disks_unknown = target.disks.known().is_none_or(Vec::is_empty);
    are_disks_unknown || own_resources_of(&target.disks).contains(&resource)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::drbd::Connection;
    use crate::core::migration::testing::*;
    use crate::core::stored::state_file::StateEntry;

    fn arrived() -> DomuView {
        let (_, mut there) = pair();
        there.state_entry = Some(StateEntry {
            home: Some("dom0-a".parse().unwrap()),
            ..entry_with_r0(MigrationState::Arriving)
        });
        there.domains = vec![copy(DomainNameKind::Plain, "-b----")];
        there.replicas = vec![replica(Role::Primary, Role::Secondary)];
        there.replicas[0].options = Some(dual_primary());
        there
    }

    #[test]
    fn the_target_cleans_up_alone_only_if_everything_is_in_order() {
        let peer: HostName = "dom0-a".parse().unwrap();
        let all = [Action::RestoreOptions(r0()), Action::RecordArrival];
        assert_eq!(cleanup_steps(&arrived(), &peer), all);
        assert_eq!(cleanup_steps(&arrived(), &"dom0-c".parse().unwrap()), []);
        let mut back = arrived();
        back.state_entry.as_mut().unwrap().state = MigrationState::Returning;
        assert_eq!(
            cleanup_steps(&back, &peer),
            all[..1],
            "the row stays until the source is done"
        );
        for spoil in [
            |end: &mut DomuView| end.state_entry = None,
            |end: &mut DomuView| end.state_entry = Some(state_entry(MigrationState::Visiting)),
            |end: &mut DomuView| end.domains.clear(),
            |end: &mut DomuView| end.domains = vec![copy(DomainNameKind::Plain, "--p---")],
            |end: &mut DomuView| end.domains.push(copy(DomainNameKind::Incoming, "--p---")),
            |end: &mut DomuView| end.read_errors = vec!["DRBD's roles".to_string()],
            |end: &mut DomuView| end.replicas.clear(),
            |end: &mut DomuView| end.replicas[0].replica.role = Role::Secondary,
            |end: &mut DomuView| end.replicas[0].replica.peers[0].role = Role::Primary,
            |end: &mut DomuView| {
                end.replicas[0].replica.peers[0].connection = Connection::Connecting
            },
        ] {
            let mut end = arrived();
            spoil(&mut end);
            assert_eq!(cleanup_steps(&end, &peer), [], "{end:?}");
        }
    }
}
