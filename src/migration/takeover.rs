//! The migrations of a domU that was taken over from a dead home.

use crate::core::exit::CommandResult;
use crate::core::fleet::Domu;
use crate::core::migration::Migration;
use crate::core::migration::outcome::Outcome;
use crate::core::names::{DomuName, HostName};
use crate::core::snapshot::DomuSnapshot;
use crate::host::context::Context;
use crate::host::store::domu_notes;
use crate::migration::session::{self, Session};
use crate::msg;
use crate::start::takeover;

/// The hosts that it may migrate to. For any other domU there are none, and no program is run.
pub(crate) fn refuges(context: Context<'_>, domu: &DomuName) -> CommandResult<Vec<HostName>> {
    if domu_notes::takeover(context.system, domu).is_none() {
        return Ok(Vec::new());
    }
    Ok(session::host_state(context)?.refuges(context.system, domu))
}

/// Before the state files are cleaned up, so that `recover` repeats it after a crash. Returns whether
/// it is known where the domU runs.
pub(super) fn follow(
    session: &Session<'_>,
    outcome: &Outcome,
    here: &DomuSnapshot,
    there: &DomuSnapshot,
) -> bool {
    let runner = match outcome {
        Outcome::Arrived(_) => &there.host,
        Outcome::Stayed(_) => &here.host,
        _ => return false,
    };
    if here.takeover().is_some() || there.takeover().is_some() {
        // The look at a domU that has just arrived leaves out its config.
        let whole = session.look_there().and_then(Result::ok);
        let domu = Domu::of_several(here, [whole.as_ref().unwrap_or(there)]);
        takeover::follow(session.context, &domu, runner, &[]);
    }
    true
}

/// The domU has arrived on a host that could not be looked at.
pub(super) fn after_unseen_arrival(session: &Session<'_>, migration: &Migration) {
    let (context, domu, to) = (session.context, &session.domu, &migration.to);
    // A host that has fetched the domU follows it by itself.
    if domu_notes::takeover(context.system, domu).is_none() || migration.is_fetched {
        return;
    }
    if session.has_key() {
        takeover::warn(context, domu, to, msg!("{} does not answer", to));
    } else if !takeover::end_if_home(context.system, domu, to) {
        let why = msg!("there is no migration key for {}", to);
        takeover::warn(context, domu, to, why);
    }
}
