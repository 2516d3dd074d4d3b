//! What `restart` decides while the guest still runs, apart from the gate's permit.

use crate::core::fleet::failover::Rehearsal;
use crate::core::fleet::model::{Domu, Fleet};
use crate::core::report::advice::Note;
use crate::core::report::command::OwnCommand;
use crate::core::start::{StartCause, forecast};
use crate::core::storage::{DiskView, Promoter, all_resources_of};
use crate::core::view::DomuView;
use crate::msg;

/// Whether the domU keeps its disks, or has to claim them anew. `in_config` are those that it will
/// start with. The `block-drbd` of drbd-utils demotes a disk whenever its guest ends.
pub(crate) fn cause(here: &DomuView, in_config: &[DiskView], has_our_script: bool) -> StartCause {
    let in_use = here.disks.iter().as_slice();
    let is_kept = |disk: &DiskView| {
        in_use.iter().any(|used| {
            let is_same = match &disk.resource {
                Some(_) => used.resource == disk.resource,
                None => used.target == disk.target && used.stack == disk.stack,
            };
            let is_demoted = used.promoter == Promoter::HotplugScript && !has_our_script;
            is_same && used.writable == disk.writable && !is_demoted
        })
    };
    let mut on_drbd = in_config.iter().filter(|disk| {
        disk.resource.is_some() || disk.stack.is_some() || !disk.may_be_on.is_empty()
    });
    let drops_none = all_resources_of(in_use).len() == all_resources_of(in_config).len();
    if on_drbd.all(is_kept) && drops_none {
        StartCause::Reboot
    } else {
        StartCause::Restart
    }
}

/// Why the domU would not come up from its config on this host. `fleet` was asked about this domU
/// before its lock was taken.
pub(crate) fn config_obstacle(fleet: &Fleet, here: &DomuView) -> Option<Note> {
    let rehearsal = Rehearsal::of_fleet(fleet, [&fleet.domu(&here.domu)]);
    if let Some(risk) = rehearsal.restart_risks.into_iter().next() {
        return Some(risk.note);
    }
    let capacity = fleet.here.capacity.as_ref()?;
    let needed = capacity.configs.get(&here.domu)?.memory?;
    let free = capacity.free_memory? + here.memory_needed();
    forecast::lack_of_memory(&here.host, free, &here.domu, needed)
}

/// The note if the domU is away, and the config here says something else than the one at its home.
pub(crate) fn differing_config(domu: &Domu<'_>) -> Option<Note> {
    let home = domu.on(domu.home()?)?;
    let at_home = home.view?.config.found()?;
    let here = domu.here().view?.config.found()?;
    if here.digest == at_home.digest || here.settings == at_home.settings {
        return None;
    }
    let what = msg!("{} differs from the config on {}", here.path, home.host);
    let (command, host) = if here.is_copy() {
        (OwnCommand::CheckSyncDomu(&domu.name), home.host)
    } else {
        (OwnCommand::ReplaceConfig(&domu.name), domu.here().host)
    };
    Some(Note::new(
        what,
        [command.as_fix_if(msg!("that one is right")).on(host)],
    ))
}
