//! A domU that was taken over from a dead home starts at boot on the host that has it last.

use crate::core::lifecycle::request::LifecycleRequest;
use crate::core::migration::Migration;
use crate::host::store::domu_notes;
use crate::migration::session::Session;
use crate::msg;

/// After the domU has arrived on the target.
pub(super) fn pass_on(session: &Session<'_>, migration: &Migration) {
    let (context, domu) = (session.context, &session.domu);
    let Some(home) = domu_notes::taken_over_from(context.system, domu) else {
        return;
    };
    domu_notes::end_takeover(context.system, domu);
    if !home.same_host(&migration.to)
        && let Some(peer) = &session.peer
        && let Err(error) = peer.lifecycle(domu, &LifecycleRequest::TakeOver(home))
    {
        context.warn(msg!(
            "Warning: {} will not start at boot on {}: {}",
            domu,
            migration.to,
            error.message()
        ));
    }
}
