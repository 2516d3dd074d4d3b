//! What both `rollback` and the guests' verbs have the hosts do for a whole guest: keep it off
//! while its disks change, and save its config. It is part of the engine because `snapshot` must
//! not depend on `guest`.

use super::decide::file_change::FileChange;
use super::decide::guest::{SurveyedGuest, is_marked_off};
use super::failure::as_failure;
use super::hosts::{AdminHosts, Shown};
use super::order::{AdminOrder, GuestOrder};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::exit::{CommandResult, Exit, Failure, failed};
use crate::core::report::names::{DomuName, HostName};
use crate::msg;

/// Replaces the config files, in the order that [`SurveyedGuest::config_changes`] has given them.
pub(crate) fn save_config(
    hosts: &AdminHosts<'_>,
    domu: &DomuName,
    changes: &[(HostName, FileChange)],
) -> CommandResult<()> {
    for (host, change) in changes {
        let order = AdminOrder::Guest(GuestOrder::ReplaceConfig(domu.clone(), change.clone()));
        hosts.tell(host, &order)?;
    }
    Ok(())
}

/// Runs `stop` for the guest, even if it is not running, unless it is marked as stopped already or
/// has no disks. The mark of that `stop` keeps a boot from starting the guest while its disks are
/// changed.
pub(crate) fn keep_off(hosts: &AdminHosts<'_>, domu: &DomuName) -> CommandResult<()> {
    let guest = SurveyedGuest::of(domu, &hosts.survey);
    let host = match (guest.runner(), guest.keeper()) {
        (Some(runner), _) => {
            hosts
                .context
                .warn(msg!("Shutting down {} on {} ...", domu, runner));
            runner
        }
        (None, Some((keeper, _)))
            if !is_marked_off(keeper.records) && !guest.disks().is_empty() =>
        {
            keeper.name
        }
        (None, _) => return Ok(()),
    };
    match hosts.run_verb(host, "stop", domu, Shown::Nothing)? {
        Exit::Done => Ok(()),
        _ => Err(failed(msg!("{} has not stopped.", domu))),
    }
}

/// The failure of a command that has changed something, and that `command` finishes.
pub(crate) fn unfinished(failure: &Failure, domu: &DomuName, command: &str) -> Failure {
    let what = msg!("{}\nThe work on {} is not finished.", failure.text(), domu);
    let again = Advice::If(msg!("it can go on"), command.to_string());
    as_failure(Note::new(what, [again]))
}
