//! Chooses the `failover` commands to advise for the orphans of a dead host.
//!
//! Each orphan has at most one host to start on, and its data there is of one of three kinds:
//!
//! * It has every write. The orphan is **ready** on that host, and `failover ALL` starts it.
//! * It is **uncertain**: DRBD cannot tell whether it is the newest, as after a power failure of
//!   all hosts. `failover ALL --accept-old-data` starts such orphans too.
//! * It is known to lack writes, as on an Outdated disk. Only `failover DOMU` starts that orphan.

use crate::core::fleet::{Orphan, Orphans};
use crate::core::words::advice::Advice;
use crate::core::words::command::OwnCommand;
use crate::core::words::names::{HostName, unique};
use crate::msg;

/// The commands that start the orphans. `failover_all` is the usual one.
pub(super) fn failover_commands(
    dead: &HostName,
    orphans: &Orphans,
    failover_all: Advice,
) -> Vec<Advice> {
    // If a domU that may have been running would be skipped, `failover ALL` says what it needs.
    let skips_running_domu = orphans
        .skipped
        .iter()
        .any(|(_, why)| why.may_have_been_running());
    if skips_running_domu {
        return vec![failover_all];
    }
    let startable = startable_orphans(orphans);
    if startable.is_empty() {
        // Likewise for one that may have been stopped on purpose.
        return Vec::from_iter((!orphans.maybe_kept_off.is_empty()).then_some(failover_all));
    }
    let may_all_lack_writes = startable
        .iter()
        .all(|(orphan, _)| orphan.maybe_old_disk_state.is_some());
    if may_all_lack_writes {
        return commands_that_accept_lost_writes(dead, orphans, &startable);
    }
    // One command is enough: `failover ALL` prints those for the orphans that it leaves.
    match startable[..] {
        // That would only print the command for a domU that may have been stopped on purpose.
        [(only, host)] if orphans.to_start.is_empty() => {
            vec![Advice::failover_if_dead(dead, &only.domu).on(host)]
        }
        _ => vec![failover_all],
    }
}

/// The orphans that can start somewhere, each with that host.
fn startable_orphans(orphans: &Orphans) -> Vec<(&Orphan, &HostName)> {
    // The domUs of `stopped_at_home` are down although their home answers. They may have been
    // stopped on purpose, but that is not certain, so they are included.
    orphans
        .to_start
        .iter()
        .chain(orphans.stopped_at_home.iter().filter(|it| !it.is_held_up))
        .filter_map(|orphan| Some((orphan, orphan.start_on.as_ref()?)))
        .collect()
}

/// The commands if no orphan is ready. They warn that writes may be lost.
fn commands_that_accept_lost_writes(
    dead: &HostName,
    orphans: &Orphans,
    startable: &[(&Orphan, &HostName)],
) -> Vec<Advice> {
    let condition = msg!("{} is dead and its last writes may be lost", dead);
    let mut commands = Vec::new();
    for &(orphan, host) in startable {
        commands.push(
            if orphan.is_uncertain_on(host) && orphans.to_start.contains(orphan) {
                let command = format!("{} --accept-old-data", OwnCommand::failover_fleet(dead));
                Advice::If(condition.clone(), command)
            } else {
                OwnCommand::failover(&orphan.domu)
                    .as_fix_if(condition.clone())
                    .on(host)
            },
        );
    }
    unique(commands)
}
