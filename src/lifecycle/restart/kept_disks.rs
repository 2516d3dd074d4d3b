//! Keeps the resources of a domU Primary between its two domains.
//!
//! They are recorded in the boot state like those of a claim. `block-drbd` then neither demotes them,
//! nor takes the new domain for a plain `xl create`. If `restart` is killed, the record is that of an
//! interrupted claim, which the next start clears away.

use crate::core::autostart::boot_state::BootState;
use crate::core::drbd::Role;
use crate::core::report::exit::{CommandResult, failed};
use crate::core::report::message::Message;
use crate::core::report::names::ResourceName;
use crate::core::storage::{Promoter, own_resources_of};
use crate::core::view::DomuView;
use crate::host::context::Context;
use crate::host::store::autostart_files;
use crate::start::lock::lock_starts;
use crate::{drbd, msg};

pub(super) struct KeptDisks<'a> {
    context: Context<'a>,
    recorded: Vec<ResourceName>,
}

impl<'a> KeptDisks<'a> {
    /// The caller holds the domU's lock, and the guest still runs.
    pub(super) fn keep(context: Context<'a>, here: &DomuView) -> CommandResult<KeptDisks<'a>> {
        // DRBD 9 demotes what it has promoted by itself, unless the role is confirmed.
        let by_opening = here
            .disks
            .iter()
            .filter(|disk| disk.promoter == Promoter::AutoPromote);
        for name in own_resources_of(by_opening) {
            if here
                .replica(name)
                .is_some_and(|it| it.replica.role == Role::Primary)
            {
                drbd::promote(context.system, name).map_err(|why| failed(Message::from(why)))?;
            }
        }
        let mut recorded = Vec::from_iter(own_resources_of(here.disks.iter()).into_iter().cloned());
        update_boot_state(context, |boot_state| {
            // An earlier record has to outlast this one.
            recorded.retain(|name| !boot_state.options_to_restore.contains_key(name));
            for name in &recorded {
                boot_state.record_options_changed(name, &here.domu);
            }
        })?;
        Ok(KeptDisks { context, recorded })
    }

    /// Removes the records, so that the disks are demoted as usual when the guest ends.
    pub(super) fn end(self) {
        let saved = update_boot_state(self.context, |boot_state| {
            for name in &self.recorded {
                boot_state.record_options_restored(name);
            }
        });
        if let Err(failure) = saved {
            self.context.warn(msg!("Warning: {}", failure.text()));
        }
    }
}

fn update_boot_state(
    context: Context<'_>,
    change: impl FnOnce(&mut BootState),
) -> CommandResult<()> {
    let _lock = lock_starts(context, "xen-migrate restart")?;
    let mut boot_state = autostart_files::boot_state_for_update(context.system, context.console);
    boot_state.version = BootState::VERSION;
    change(&mut boot_state);
    autostart_files::save_boot_state(context.system, &boot_state).map_err(failed)
}
