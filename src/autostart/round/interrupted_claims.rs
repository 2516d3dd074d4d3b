//! Undoes the claims whose process has crashed.
//!
//! A claim changes DRBD's options and promotes a resource. It records that in the boot state's
//! `options_to_restore`, and removes the record when it has restored the options. A record that is
//! still there at the end of a round is left over, unless another command is working on the domU.

use crate::core::autostart::boot_state::BootState;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, ResourceName};
use crate::host::act::actions;
use crate::host::context::Context;
use crate::host::observe::inspect::{self, HostState};
use crate::host::start_facts::domains_of_domu;
use crate::host::store::{autostart_files, domu_lock};
use crate::system::System;

/// Restores the role and the options of each resource in `options_to_restore`. One that is skipped,
/// or for which that fails, stays there for a later round.
pub(super) fn undo_all(context: Context<'_>, boot_state: &mut BootState) {
    let system = context.system;
    for (resource, domu) in boot_state.options_to_restore.clone() {
        // Other commands show this text if they find the domU locked.
        let purpose = format!("xen-drbd-auto: the options of {resource} again");
        // If another command is working on the domU, a later round tries again.
        let Ok(_lock) = system.lock(&domu_lock::lock_name(&domu), &purpose) else {
            continue;
        };
        // DomUs may have been started or migrated since the round began.
        let Ok(host_state) = inspect::host_state(system, context.toolstack) else {
            return;
        };
        if is_controlled_by_migration(system, &host_state, &resource, &domu) {
            continue;
        }
        match restore(system, &host_state, &resource, &domu) {
            Ok(()) => {
                boot_state.record_options_restored(&resource);
                let _ = autostart_files::save_boot_state(system, boot_state);
            }
            Err(why) => system.log(&format!(
                "{resource}: the options of drbd.conf are not restored yet: {}",
                why.english()
            )),
        }
    }
}

/// Whether the domU is migrating, or a migration still has to restore the resource's options. The
/// role and the options are then left to that migration.
fn is_controlled_by_migration(
    system: &dyn System,
    host_state: &HostState,
    resource: &ResourceName,
    domu: &DomuName,
) -> bool {
    let is_being_received = system
        .lock_holder(&domu_lock::receive_lock_name(domu))
        .is_some();
    let mut entries = host_state.state_file.state_entries.iter();
    let has_unfinished_entry = entries.any(|entry| {
        entry.resources_to_restore.contains(resource)
            || (entry.state.is_in_flight() && entry.domu == *domu)
    });
    is_being_received || has_unfinished_entry
}

/// Demotes the resource unless the domU uses it, and gives it the options of drbd.conf.
fn restore(
    system: &dyn System,
    host_state: &HostState,
    resource: &ResourceName,
    domu: &DomuName,
) -> Result<(), Message> {
    let view = host_state.drbd.resource_without_options(resource);
    let is_up = view.is_some_and(|view| view.replica.is_up());
    // A resource that is down has no role, and gets the options of drbd.conf when it comes up.
    // After a read error it may only seem to be down.
    if !is_up && host_state.drbd.read_errors.is_empty() {
        return Ok(());
    }
    // A domain of the domU still needs its disk to be Primary.
    if domains_of_domu(host_state, domu).is_empty() {
        actions::demote(system, resource)?;
    }
    actions::restore_configured_options(system, resource)
}
