//! Migrations of a domU that was taken over from its dead home.
//!
//! The host that runs such a domU has a takeover record for it. When the domU migrates, this module
//! moves the record to the new host. It also tells where the domU may migrate, since its table
//! entry is on the dead home.
//!
//! `core::lifecycle::events` decides which records change, and `host::placement` writes them.

use crate::core::fleet::model::Domu;
use crate::core::lifecycle::events::{PlacementEvent, changes};
use crate::core::migration::Migration;
use crate::core::migration::outcome::Outcome;
use crate::core::report::exit::CommandResult;
use crate::core::report::names::{DomuName, HostName};
use crate::core::stored::state_file::{MigrationState, StateEntry};
use crate::core::view::DomuView;
use crate::host::context::Context;
use crate::host::observe::placement::ask_files;
use crate::host::placement::{
    end_starts_as_standby, has_takeover, record, save_or_warn, warn_of_unsaved_takeover,
};
use crate::host::remember::inspect_host;
use crate::host::store::domu_lists;
use crate::migration::session::Session;
use crate::msg;
use crate::system::System;

/// The hosts to which a domU of another home may migrate, for lack of a table entry. For a domU
/// that is at home or has migrated here there are none, and this host is not even inspected.
pub(crate) fn fallback_hosts(
    context: Context<'_>,
    domu: &DomuName,
) -> CommandResult<Vec<HostName>> {
    let is_home_known = ask_files(context.system, domu, |records| records.home().is_some());
    if is_home_known && !has_takeover(context.system, domu) {
        return Ok(Vec::new());
    }
    Ok(inspect_host(context)?.fallback_hosts(context.system, domu))
}

/// Moves the domU's takeover, if it has one, to the host that runs it. Returns false if the outcome
/// does not settle that yet. The caller then tries again with the next outcome.
///
/// This comes before the state files are cleaned up, so that `recover` repeats it after a crash.
pub(super) fn record_outcome(
    session: &Session<'_>,
    outcome: &Outcome,
    here: &DomuView,
    there: &DomuView,
) -> bool {
    let host = match outcome {
        Outcome::Arrived(_) => &there.host,
        Outcome::Stayed(_) => &here.host,
        _ => return false,
    };
    if *host != here.host && here.record.is_started_as_standby {
        end_starts_as_standby(session.context.system, |domu| *domu == here.domu);
    }
    if here.takeover().is_some() || there.takeover().is_some() {
        // The takeover ends if the domU has reached its home, and the config on a host is part of
        // the proof that it is the home. The view after an arrival lacks the config, so a full
        // one is asked for.
        let full_view = session.inspect_peer().and_then(Result::ok);
        let domu = Domu::from_views(here, [full_view.as_ref().unwrap_or(there)]);
        let event = PlacementEvent::RunsOn {
            host,
            // A migration gives no host up. So an existing takeover moves, but none begins.
            lost_hosts: &[],
        };
        record(session.context, &domu, event);
    }
    true
}

/// Handles the takeover of a domU that has arrived on a target that could not be inspected.
///
/// The record cannot be saved there, so the domU will not start at boot on the target, and the
/// operator is warned. The exception is in [`end_takeover_if_home`].
pub(super) fn record_unconfirmed_arrival(session: &mut Session<'_>, migration: &Migration) {
    let (context, domu, to) = (session.context, session.domu.clone(), &migration.to);
    // After a `reverse`, the host that has fetched the domU records the arrival by itself.
    if !has_takeover(context.system, &domu) || migration.is_reverse {
        return;
    }
    let why = if session.has_key {
        // The target was asked, and should have answered. The takeover here is left as it is.
        msg!("{} does not answer", to)
    } else {
        // Without a migration key the target is never asked, so this host has to decide alone.
        if end_takeover_if_home(session, to) {
            return;
        }
        msg!("there is no migration key for {}", to)
    };
    warn_of_unsaved_takeover(context, &domu, to, why);
}

/// Ends the takeover if it names `target` as the domU's home. That takes only a write here. Returns
/// false if it names another host or none, or if this host cannot be inspected.
fn end_takeover_if_home(session: &mut Session<'_>, target: &HostName) -> bool {
    let Ok(here) = session.inspect_here() else {
        return false;
    };
    let event = PlacementEvent::RunsOnUnasked {
        host: target,
        // A table entry on the target would also show that it is the home, but is not looked up.
        is_home_by_its_list: false,
    };
    let change = changes(&Domu::of(&here), event);
    // For this event, the only possible write is the one that ends the takeover.
    let is_home = !change.writes.is_empty();
    if is_home {
        save_or_warn(session.context, &change);
    }
    is_home
}

/// The other hosts that a visitor's entry names at its home, by the list that the home has sent.
/// With these the domU can move on while its home is off.
pub(crate) fn hosts_of_entry_at_home(
    system: &dyn System,
    us: &HostName,
    entry: Option<&StateEntry>,
) -> Vec<HostName> {
    let Some(visit) = entry.filter(|entry| entry.state == MigrationState::Visiting) else {
        return Vec::new();
    };
    let mut hosts = Vec::new();
    for (sender, list) in domu_lists::all_received(system) {
        if sender == *visit.home_for(us)
            && let Some(record) = list.current_record(&visit.domu)
            && let Some(entry) = &record.entry
        {
            hosts.extend(entry.hosts.iter().filter(|host| *host != us).cloned());
        }
    }
    hosts
}
