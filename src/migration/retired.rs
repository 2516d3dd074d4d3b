//! Ends the entries of the state file that wait for a host which has been retired.

use crate::core::action::{Action, Step};
use crate::core::exit::{CommandResult, failed};
use crate::core::fleet::DomuOnHost;
use crate::core::migration::cleanup;
use crate::core::snapshot::DomuSnapshot;
use crate::host::observe::inspect::HostState;
use crate::migration::session::Session;
use crate::msg;

/// Makes this host the home of a visitor that its table lists, if the former home has been retired. That
/// host cannot fetch the domU any more, and nothing else would end the visit.
pub(super) fn adopt(
    session: &mut Session<'_>,
    host_state: &HostState,
    glance: &DomuSnapshot,
    is_dry_run: bool,
) -> CommandResult<bool> {
    if !glance.is_visited() || glance.running().is_none() {
        return Ok(false);
    }
    let here = session.look_in(host_state)?;
    let on = DomuOnHost::of(&here);
    let Some(former) = on.retired_home().filter(|_| on.lists_as_own()) else {
        return Ok(false);
    };
    if is_dry_run {
        let text = msg!(
            "Dry run: no changes made. {} would become the home of {}.",
            here.host,
            here.domu
        );
        session.context.out(text);
        return Ok(true);
    }
    let clear = Step::here(Action::ClearStatus);
    session.execute(former, &[clear]).map_err(failed)?;
    session.context.out(msg!(
        "{} is now at home on {}, because {} no longer has its disks.",
        here.domu,
        here.host,
        former
    ));
    Ok(true)
}

/// Ends a cleanup that waits for a retired peer. Returns false if there is none.
pub(super) fn end_cleanup(session: &mut Session<'_>, here: &DomuSnapshot) -> CommandResult<bool> {
    let Some(peer) = DomuOnHost::of(here).retired_peer() else {
        return Ok(false);
    };
    if matches!(session.look_there(), Some(Ok(_))) {
        return Ok(false);
    }
    let mut steps = Vec::new();
    for name in cleanup::changed_options(here) {
        steps.push(Step::here(Action::RestoreOptions(name)));
    }
    steps.push(Step::here(Action::ClearStatus));
    session.execute(peer, &steps).map_err(failed)?;
    session.context.out(msg!(
        "{} no longer waits for {}, which does not have its disks any more.",
        here.domu,
        peer
    ));
    Ok(true)
}
