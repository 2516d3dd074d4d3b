//! Prepares this host for a live `reverse`, and takes that back if the domU does not come.
//!
//! This host is the target, and the peer is the source. A *keyless* peer has no migration key, and
//! so cannot change anything here.

use crate::core::action::{Action, Step};
use crate::core::migration::plan;
use crate::core::report::advice::Advice;
use crate::core::report::exit::{CommandResult, failed};
use crate::core::report::names::{DomuName, HostName};
use crate::core::stored::state_file::{MigrationState, Moment, StateEntry};
use crate::core::view::DomuView;
use crate::migration::session::Session;
use crate::msg;
use crate::peer::RemoteHost;

/// Saves that the domU is returning from `source`, before that host is asked. For a keyless peer it
/// also sets DRBD's options here. They include fencing, without which this host could be promoted
/// after the link was cut.
pub(super) fn prepare(
    session: &Session<'_>,
    is_keyless: bool,
    here: &DomuView,
    source: &HostName,
) -> CommandResult<()> {
    let now = Moment::from(session.context.system.now());
    let entry = StateEntry::new(&here.domu, MigrationState::Returning, source, now);
    if is_keyless {
        session
            .execute(source, &steps_for_keyless_peer(here, entry))
            .map_err(|why| failed(why).with_advice(Advice::recover(&here.domu)))
    } else {
        session
            .execute(source, &[Step::here(Action::WriteStateEntry(entry))])
            .map_err(|why| failed(msg!("{}\nNo changes made.", why)))
    }
}

/// The steps that save the `returning` entry, with the resources whose options are to be restored,
/// and then allow two Primaries for those.
fn steps_for_keyless_peer(here: &DomuView, mut entry: StateEntry) -> Vec<Step> {
    let mut resources = plan::resources_needing_dual_primary(here);
    // A resource that is down here is left out. If the guest uses it, the peer refuses the
    // migration anyway.
    resources.retain(|name| here.replica(name).is_some_and(|it| it.replica.is_up()));
    entry.resources_to_restore = resources.clone();
    // `finish_for_keyless_peer` rebuilds the migration, with its home, from this entry.
    entry.home = here.state_entry.clone().and_then(|before| before.home);
    let mut steps = vec![Step::here(Action::WriteStateEntry(entry))];
    for name in resources {
        steps.push(Step::here(Action::AllowTwoPrimaries(name)));
    }
    steps
}

/// Takes back what [`prepare`] has done, if nothing of the domU has come here and it has stayed on
/// the peer. Anything else is left to `recover`. A peer with a migration key cleans up here by
/// itself after a failed migration, but a keyless one cannot.
///
/// `before` and `after` are this host before and after the attempt. `is_peer_unchanged`: it is
/// certain that the peer has changed nothing.
pub(super) fn undo_preparation(
    session: &Session<'_>,
    peer: &RemoteHost<'_>,
    before: &DomuView,
    after: &DomuView,
    is_peer_unchanged: bool,
) -> CommandResult<()> {
    // Something of the domU is here, or may still be arriving.
    if !after.domains.is_empty() || after.receive_lock_holder.is_some() {
        return Ok(());
    }
    // Only the entry that `prepare` has written is taken back. The peer may have changed it since.
    let is_returning = |entry: &&StateEntry| entry.state == MigrationState::Returning;
    let Some(entry) = after.state_entry.as_ref().filter(is_returning) else {
        return Ok(());
    };
    // The options that were set for a keyless peer include fencing, which protects against a cut
    // link. So they stay unless the peer has changed nothing, and DRBD is still connected.
    let may_restore_options =
        entry.resources_to_restore.is_empty() || (is_peer_unchanged && session.is_replicating());
    if !may_restore_options {
        return Ok(());
    }
    // A peer that has changed nothing still has the domU. Any other has to be asked.
    if !is_peer_unchanged && !has_stayed_on(peer, &before.domu) {
        return Ok(());
    }
    let mut steps = Vec::new();
    for name in &entry.resources_to_restore {
        steps.push(Step::here(Action::RestoreOptions(name.clone())));
    }
    steps.push(Step::here(match &before.state_entry {
        Some(former) => Action::WriteStateEntry(former.clone()),
        None => Action::RemoveStateEntry,
    }));
    session.execute(&peer.host, &steps).map_err(failed)
}

/// Asks the peer whether it still runs the domU, and has ended its attempt.
fn has_stayed_on(peer: &RemoteHost<'_>, domu: &DomuName) -> bool {
    peer.inspect(domu, &[]).is_ok_and(|there| {
        there.running_domain().is_some()
            && !there.is_in_migration()
            && there.active_lock_holder().is_none()
    })
}
