//! Keeps the takeover record with a domU that was taken over from a dead home, when that domU is
//! migrated. It also tells to which hosts such a domU may migrate.

use crate::core::exit::CommandResult;
use crate::core::fleet::Domu;
use crate::core::migration::Migration;
use crate::core::migration::outcome::Outcome;
use crate::core::names::{DomuName, HostName};
use crate::core::placement::events::{PlacementEvent, changes};
use crate::core::snapshot::DomuSnapshot;
use crate::host::context::Context;
use crate::host::placement;
use crate::migration::session::{self, Session};
use crate::msg;

/// The hosts to which a domU may migrate because it was taken over. For any other domU there are
/// none, and the host is not even inspected.
pub(crate) fn fallback_hosts(
    context: Context<'_>,
    domu: &DomuName,
) -> CommandResult<Vec<HostName>> {
    if !placement::has_takeover(context.system, domu) {
        return Ok(Vec::new());
    }
    Ok(session::host_state(context)?.fallback_hosts(context.system, domu))
}

/// Moves the domU's takeover, if it has one, to the host that runs it. Returns false if the outcome
/// does not say which host that is.
///
/// This comes before the state files are cleaned up, so that `recover` repeats it after a crash.
pub(super) fn record_outcome(
    session: &Session<'_>,
    outcome: &Outcome,
    here: &DomuSnapshot,
    there: &DomuSnapshot,
) -> bool {
    let host = match outcome {
        Outcome::Arrived(_) => &there.host,
        Outcome::Stayed(_) => &here.host,
        _ => return false,
    };
    if here.takeover().is_some() || there.takeover().is_some() {
        // The snapshot of a domU that has just arrived leaves out its config.
        let full_snapshot = session.inspect_peer().and_then(Result::ok);
        let domu = Domu::from_snapshots(here, [full_snapshot.as_ref().unwrap_or(there)]);
        let event = PlacementEvent::RunsOn {
            host,
            lost_hosts: &[],
        };
        placement::record(session.context, &domu, event);
    }
    true
}

/// Records that the domU has arrived on a host that could not be inspected.
pub(super) fn record_unconfirmed_arrival(session: &mut Session<'_>, migration: &Migration) {
    let (context, domu, to) = (session.context, session.domu.clone(), &migration.to);
    // A host that has fetched the domU records that by itself.
    if !placement::has_takeover(context.system, &domu) || migration.is_reverse {
        return;
    }
    if session.has_key() {
        return placement::warn_of_unsaved_takeover(
            context,
            &domu,
            to,
            msg!("{} does not answer", to),
        );
    }
    let event = PlacementEvent::RunsOnUnasked {
        host: to,
        has_entry: false,
    };
    let here = session.inspect_here();
    match here.map(|here| changes(&Domu::of(&here), event)) {
        Ok(change) if !change.writes.is_empty() => placement::save_or_warn(context, &change),
        _ => {
            let why = msg!("there is no migration key for {}", to);
            placement::warn_of_unsaved_takeover(context, &domu, to, why);
        }
    }
}
