//! Migrations of a domU that was taken over from its dead home.
//!
//! The host that runs such a domU has a takeover record for it. When the domU migrates, this module
//! moves the record to the new host. It also tells where the domU may migrate, since its table
//! entry is on the dead home.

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
/// does not settle that yet. The caller then tries again with the next outcome.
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
        Outcome::ArrivedWithProblems(_)
        | Outcome::InProgress(_)
        | Outcome::RunsNowhere(_)
        | Outcome::Undecided(_) => return false,
    };
    if here.takeover().is_some() || there.takeover().is_some() {
        // The snapshot of a domU that has just arrived lacks its config, so ask for a full one.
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

/// Handles the takeover of a domU that has arrived on a target that could not be inspected. The
/// record cannot be saved there, so this changes the files here if it can, and warns otherwise.
pub(super) fn record_unconfirmed_arrival(session: &mut Session<'_>, migration: &Migration) {
    let (context, domu, to) = (session.context, session.domu.clone(), &migration.to);
    // After a `reverse`, the host that has fetched the domU records the arrival by itself.
    if !placement::has_takeover(context.system, &domu) || migration.is_reverse {
        return;
    }
    // With a migration key the target should have answered. Without one it is never asked.
    if session.has_key() {
        return placement::warn_of_unsaved_takeover(
            context,
            &domu,
            to,
            msg!("{} does not answer", to),
        );
    }
    // If the target is the domU's home, the takeover ends, which takes only a write here. Whether
    // the target has a table entry for the domU is not looked up, so it counts as the home only if
    // the takeover names it.
    let event = PlacementEvent::RunsOnUnasked {
        host: to,
        has_entry: false,
    };
    let here = session.inspect_here();
    match here.map(|here| changes(&Domu::of(&here), event)) {
        Ok(change) if !change.writes.is_empty() => placement::save_or_warn(context, &change),
        // The takeover would have to be saved on the target, or this host could not be inspected.
        _ => {
            let why = msg!("there is no migration key for {}", to);
            placement::warn_of_unsaved_takeover(context, &domu, to, why);
        }
    }
}
