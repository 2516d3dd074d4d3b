//! A domU that was taken over from a dead home starts at boot on the host that has it last.

use crate::core::exit::CommandResult;
use crate::core::lifecycle::request::LifecycleRequest;
use crate::core::message::Message;
use crate::core::migration::Migration;
use crate::core::names::{DomuName, HostName};
use crate::core::snapshot::DomuSnapshot;
use crate::host::context::Context;
use crate::host::store::domu_notes;
use crate::migration::session::{self, Session};
use crate::msg;

/// The hosts that it may migrate to. For any other domU there are none, and no program is run.
pub(crate) fn refuges(context: Context<'_>, domu: &DomuName) -> CommandResult<Vec<HostName>> {
    if domu_notes::taken_over_from(context.system, domu).is_none() {
        return Ok(Vec::new());
    }
    Ok(session::host_state(context)?.refuges(context.system, domu))
}

/// After this host has started or fetched a domU that `last` had.
pub(crate) fn inherit(context: Context<'_>, us: &HostName, last: &DomuSnapshot) {
    if let Some(home) = last.taken_over_from()
        && !home.same_host(us)
        && let Err(why) = domu_notes::take_over(context.system, &last.domu, home)
    {
        warn(context, &last.domu, us, why);
    }
}

pub(crate) fn warn(context: Context<'_>, domu: &DomuName, host: &HostName, why: Message) {
    context.warn(msg!(
        "Warning: {} will not start at boot on {}: {}",
        domu,
        host,
        why
    ));
}

/// After the domU has arrived on the target.
pub(super) fn pass_on(session: &Session<'_>, migration: &Migration) {
    let (context, domu) = (session.context, &session.domu);
    let Some(home) = domu_notes::taken_over_from(context.system, domu) else {
        return;
    };
    domu_notes::end_takeover(context.system, domu);
    // A target that has fetched the domU inherits it.
    if !home.same_host(&migration.to)
        && !migration.is_fetched
        && let Some(peer) = &session.peer
        && let Err(error) = peer.lifecycle(domu, &LifecycleRequest::TakeOver(home))
    {
        warn(context, domu, &migration.to, error.message());
    }
}
