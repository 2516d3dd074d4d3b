//! Ends the visit of a domU whose home has been retired.

use crate::core::action::{Action, Step};
use crate::core::exit::{CommandResult, failed};
use crate::core::fleet::DomuOnHost;
use crate::core::snapshot::DomuSnapshot;
use crate::host::observe::inspect::HostState;
use crate::migration::session::Session;
use crate::msg;

/// Makes this host the home of a visitor that its table lists, if the former home has been retired.
/// That host cannot fetch the domU any more, and nothing else would end the visit. Returns whether
/// it has done so, or would have without `is_dry_run`.
///
/// `glance` is a quick snapshot. A full one is taken only for a running visitor.
pub(super) fn adopt(
    session: &mut Session<'_>,
    host_state: &HostState,
    glance: &DomuSnapshot,
    is_dry_run: bool,
) -> CommandResult<bool> {
    if !glance.is_visited() || glance.running().is_none() {
        return Ok(false);
    }
    let here = session.snapshot_from(host_state)?;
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
