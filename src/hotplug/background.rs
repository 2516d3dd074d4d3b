//! Short-lived background processes that demote a resource when no other process is left to do it.
//! Each has one [`BackgroundTask`], and checks twice a second whether that is due:
//!
//! * [`release`]: a *reservation* keeps a resource Primary for a while, for a disk that is about to
//!   be attached, as when a guest reboots. If the disk is not attached after all, the resource has
//!   to be demoted.
//! * [`after_migration`]: no hotplug script demotes a `phy:` disk when its domU has migrated away.
//!   `xen-migrate` does that, but it may be killed while the migration goes on.

use crate::cli::block_drbd::BackgroundTask;
use crate::core::drbd::Role;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, ResourceName};
use crate::core::start::hotplug::has_primary_peer;
use crate::core::view::{DomainNameKind, domain_name_kind};
use crate::host::act::actions;
use crate::host::context::Context;
use crate::host::observe::{hostname, inspect};
use crate::host::start_facts;
use crate::host::store::state_file;
use crate::hotplug::reservation::{self, ReservedFor};
use crate::hotplug::resource::LockedResource;
use crate::system::{Flow, SleepEnd, System};
use crate::xen::store as xenstore;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_millis(500);

/// How often a task may fail. After that it is left to the operator: `status` shows the Primary.
const MAX_FAILURES: u32 = 10;

/// Repeats [`step`] until the task is over, has failed too often, or the process is interrupted.
pub(super) fn run(context: Context<'_>, task: &BackgroundTask) {
    let system = context.system;
    let mut failures = 0;
    while failures < MAX_FAILURES && system.sleep(INTERVAL) == SleepEnd::Elapsed {
        match step(context, task) {
            Ok(Flow::Continue) => {}
            Ok(Flow::Stop) => return,
            Err(why) => {
                system.log(&why.english());
                failures += 1;
            }
        }
    }
}

/// Checks once whether the task is due, and does it then. [`Flow::Continue`] means that it is too
/// early, and the caller has to try again.
pub fn step(context: Context<'_>, task: &BackgroundTask) -> Result<Flow, Message> {
    match task {
        BackgroundTask::Release { resource } => release(context.system, resource),
        BackgroundTask::AfterMigration { domu, resources } => {
            after_migration(context, domu, resources)
        }
    }
}

/// Demotes a resource once all its reservations have lapsed, unless it is in use.
fn release(system: &dyn System, name: &ResourceName) -> Result<Flow, Message> {
    let reservations = reservation::read(system, name);
    // Another process has ended the reservations, so nothing is left to release.
    if reservations.is_empty() {
        return Ok(Flow::Stop);
    }
    if reservations.iter().any(|r| r.is_valid(system)) {
        return Ok(Flow::Continue);
    }
    // No migration is involved, so there is no saved drbd.conf that the lock could use.
    let arriving_domu = None;
    let resource = LockedResource::lock(system, name, arriving_domu)?;
    // The reservations may have changed while this process waited for the lock.
    if reservation::read(system, name) != reservations {
        return Ok(Flow::Continue);
    }
    // If a domU is being started on the resource, that start sees to the role and the options.
    if resource.domu_being_started().is_none() {
        if resource.is_primary() && !is_attached(&resource)? {
            resource.demote()?;
            system.log(&format!("{name}: demoted, no domU has attached it"));
        }
        // `block-drbd add` has changed DRBD's options for a claim, and may have been killed before
        // it could restore them.
        if reservations.iter().any(|r| r.purpose == ReservedFor::Claim) {
            actions::restore_configured_options(system, name)?;
        }
    }
    // An empty list removes the reservations.
    reservation::write(&resource, &[])?;
    Ok(Flow::Stop)
}

/// Whether xenstore shows a disk of any domU on the resource.
fn is_attached(resource: &LockedResource<'_>) -> Result<bool, Message> {
    let backends = xenstore::list(resource.system)?;
    Ok(backends.iter().any(|backend| resource.is_used_by(backend)))
}

/// Waits for the migration of a domU to end. If the domU has left this host, its `phy:` disks,
/// which are `resources`, are demoted.
///
/// This takes no lock, so that it is not in the way of `recover`. That is safe, because DRBD itself
/// refuses to demote a disk that is in use.
fn after_migration(
    context: Context<'_>,
    domu: &DomuName,
    resources: &[ResourceName],
) -> Result<Flow, Message> {
    let system = context.system;
    let state_file = state_file::read(system, &hostname::host(system)?)?;
    let entry = state_file.state_entry(domu);
    let is_leaving = entry.is_some_and(|entry| entry.is_unfinished() && !entry.state.is_incoming());
    // The migration has been settled, so another process has seen to the disks.
    if !is_leaving {
        return Ok(Flow::Stop);
    }
    // `xl migrate` inherits the domU's lock, and so holds it even if `xen-migrate` is killed.
    if start_facts::domu_lock_holder(system, domu).is_some() {
        return Ok(Flow::Continue);
    }
    let host_state = inspect::host_state(system, context.toolstack)?;
    let mut domains = host_state.domains.iter();
    match domains.find_map(|domain| domain_name_kind(domu, &domain.name)) {
        // The migration is still going on: xend continues it even if `xm` has ended.
        Some(DomainNameKind::Migrating) => return Ok(Flow::Continue),
        // The domU still has a domain here, which needs its disks.
        Some(_) => return Ok(Flow::Stop),
        None => {}
    }
    for name in resources {
        // Demote only if a peer is Primary. Otherwise the domU may be rebooting here.
        let replica = host_state.drbd.kernel_replica(name);
        if replica.is_some_and(|r| r.role == Role::Primary && has_primary_peer(r)) {
            actions::demote(system, name)?;
            system.log(&format!("{name}: demoted, {domu} has migrated"));
        }
    }
    Ok(Flow::Stop)
}
