//! Chooses the `failover` commands to advise for the orphans of a dead host, and the host on which
//! to type each.
//!
//! Each orphan has at most one host to start on, and its data there is of one of three kinds:
//!
//! * It has every write. The orphan is **ready** on that host, and `failover ALL` starts it.
//! * It is **uncertain**: DRBD cannot tell whether it is the newest, as after a power failure of
//!   all hosts. `failover ALL --accept-old-data` starts such orphans too.
//! * It is known to lack writes, as on an Outdated disk. Only `failover DOMU` starts that orphan.

use crate::core::advice::Advice;
use crate::core::command::OwnCommand;
use crate::core::fleet::{Fleet, Orphan, Orphans};
use crate::core::names::{HostName, unique};
use crate::msg;

/// The commands that start the orphans.
pub(super) fn failover_commands(fleet: &Fleet, dead: &HostName, orphans: &Orphans) -> Vec<Advice> {
    // If a domU that may have been running would be skipped, `failover ALL` says what it needs.
    let skips_running_domu = orphans
        .skipped
        .iter()
        .any(|(_, why)| why.may_have_been_running());
    if skips_running_domu {
        return vec![failover_all_if_dead(dead, &fleet.here.host)];
    }
    let startable = startable_orphans(orphans);
    if startable.is_empty() {
        return Vec::new();
    }
    let may_all_lack_writes = startable
        .iter()
        .all(|(orphan, _)| orphan.maybe_old_disk_state.is_some());
    if may_all_lack_writes {
        return commands_that_accept_lost_writes(dead, orphans, &startable);
    }
    // One command is enough: `failover ALL` prints those for the orphans that it leaves.
    let command = match startable[..] {
        [(only, _)] => OwnCommand::failover(&only.domu),
        _ => failover_all(dead),
    };
    // The first host on which an orphan is ready. This host is tried first.
    let first_ready = fleet.inventories().into_iter().find(|inventory| {
        let host = &inventory.host;
        startable.iter().any(|(orphan, _)| orphan.is_ready_on(host))
    });
    let host = &first_ready.unwrap_or(&fleet.here).host;
    vec![command.as_fix_if(msg!("{} is dead", dead)).on(host)]
}

/// The advice to type `failover ALL` on `host`, if `dead` is really dead.
pub(super) fn failover_all_if_dead(dead: &HostName, host: &HostName) -> Advice {
    failover_all(dead)
        .as_fix_if(msg!("{} is dead", dead))
        .on(host)
}

/// The orphans that can start somewhere, each with that host.
fn startable_orphans(orphans: &Orphans) -> Vec<(&Orphan, &HostName)> {
    // The domUs of `stopped_at_home` are down although their home answers. They may have been
    // stopped on purpose, but that is not certain, so they are included.
    orphans
        .to_start
        .iter()
        .chain(&orphans.stopped_at_home)
        .filter_map(|orphan| Some((orphan, orphan.start_on.as_ref()?)))
        .collect()
}

/// The commands if no orphan is ready. They warn that writes may be lost.
///
/// Each orphan gets a `failover DOMU`. But after a power failure every domU is uncertain, so
/// several uncertain ones on the same host share one `failover ALL`.
fn commands_that_accept_lost_writes(
    dead: &HostName,
    orphans: &Orphans,
    startable: &[(&Orphan, &HostName)],
) -> Vec<Advice> {
    let failover_all = failover_all(dead);
    let condition = msg!("{} is dead and its last writes may be lost", dead);
    let mut commands = Vec::new();
    for &(orphan, host) in startable {
        let uncertain_on_host: Vec<&Orphan> = orphans
            .to_start
            .iter()
            .filter(|other| other.is_uncertain_on(host))
            .collect();
        let is_one_of_several = uncertain_on_host.len() > 1 && uncertain_on_host.contains(&orphan);
        let command = if is_one_of_several {
            format!("{failover_all} --accept-old-data")
        } else {
            OwnCommand::failover(&orphan.domu).to_string()
        };
        commands.push(Advice::If(condition.clone(), command).on(host));
    }
    unique(commands)
}

fn failover_all(dead: &HostName) -> OwnCommand<'_> {
    OwnCommand::FailoverAll {
        host: dead,
        dead: &[],
        except: &[],
        reason: None,
    }
}
