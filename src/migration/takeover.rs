//! A domU that was taken over from a dead home starts at boot on the host that has it last.

use crate::core::exit::CommandResult;
use crate::core::lifecycle::request::LifecycleRequest;
use crate::core::migration::Migration;
use crate::core::names::{DomuName, HostName};
use crate::host::context::Context;
use crate::host::store::domu_notes;
use crate::migration::session::{self, Session};
use crate::start;

/// The hosts that it may migrate to. For any other domU there are none, and no program is run.
pub(crate) fn refuges(context: Context<'_>, domu: &DomuName) -> CommandResult<Vec<HostName>> {
    if domu_notes::taken_over_from(context.system, domu).is_none() {
        return Ok(Vec::new());
    }
    Ok(session::host_state(context)?.refuges(context.system, domu))
}

/// After the domU has arrived on the target.
pub(super) fn pass_on(session: &Session<'_>, migration: &Migration) {
    let (context, domu) = (session.context, &session.domu);
    let Some(home) = domu_notes::taken_over_from(context.system, domu) else {
        return;
    };
    let home = migration.home.clone().unwrap_or(home);
    if !home.same_host(&migration.to)
        && let Some(peer) = &session.peer
        && let Err(error) = peer.lifecycle(domu, &LifecycleRequest::TakeOver(home))
    {
        start::takeover::warn(context, domu, &migration.to, error.message());
    }
    domu_notes::end_takeover(context.system, domu);
}
