//! Ends a migration whose domU is on neither host, because both hosts lost their power or the guest
//! was shut down.
//!
//! `recover` comes here when settling has found the domU nowhere. There are two cases:
//!
//! * The migration was interrupted: a state file still has it in flight.
//! * It has ended, and the domU went down later. The state files only have what it has left, such
//!   as the entry of a visit.
//!
//! In both, the state entries are changed so that the domU can be started like any other that is
//! down.
//!
//! The *peer* is the other host of the migration, and `there` is its view. This host need not
//! be the source. It may also run the recovery because another host has asked for it, such as the
//! peer at its boot. `Context::asked_by` then names that host.

use crate::core::action::{Action, Step};
use crate::core::autostart::boot_state::{BootState, REBOOT_GRACE_SECONDS};
use crate::core::fleet::model::Domu;
use crate::core::migration::Migration;
use crate::core::migration::authorize::refuse_if_locked;
use crate::core::migration::outcome::{Outcome, Settlement};
use crate::core::placement::HostRecords;
use crate::core::replication::thirds;
use crate::core::report::advice::Advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, Exit, failed};
use crate::core::stored::state_file::StateEntry;
use crate::core::view::{DomuView, ResourceView};
use crate::host::context::Context;
use crate::host::store::autostart_files;
use crate::migration::session::Session;
use crate::msg;
use crate::system::SleepEnd;
use std::time::Duration;

/// Ends the migration if the domU is on neither host, and prints how to start it. The exit code is
/// then `Undecided`, because the domU is still down and a person has to look. It is `Done` for a
/// domU that no longer exists, or is off on purpose.
///
/// Returns `None` if the migration was not ended, because the domU may be on one of the hosts or a
/// signal came. The caller then has to report `settled`, its result of settling. That is replaced
/// by a new one if the domU may have turned up meanwhile.
pub(crate) fn end_migration(
    session: &mut Session<'_>,
    migration: &Migration,
    settled: &mut Settlement,
) -> CommandResult<Option<Exit>> {
    if !matches!(settled.outcome, Outcome::RunsNowhere(_)) {
        return Ok(None);
    }
    let Some(mut views) = views_if_on_neither_host(session)? else {
        return Ok(None);
    };
    let (context, domu) = (session.context, session.domu.clone());
    // A guest that reboots has no domain for a moment, and a migration in flight must not be taken
    // back because of that. So wait for as long as a reboot may take, and look again.
    if views.iter().any(DomuView::has_migration_in_flight) {
        context.err(msg!(
            "{} is on neither host. Waiting a minute, in case it reboots ...",
            domu
        ));
        if context.sleep(Duration::from_secs(REBOOT_GRACE_SECONDS)) == SleepEnd::Interrupted {
            return Ok(None);
        }
        let Some(after) = views_if_on_neither_host(session)? else {
            *settled = session.settle(migration)?;
            return Ok(None);
        };
        views = after;
    }
    let [here, there] = views;
    update_state_files(session, migration, &here, &there)?;
    // The peer may have lost its power while it had the domU, and should then start it at its boot.
    // But a booting host starts no domU that seems to have been shut down on another. That is how
    // it would look if this host's boot state still said that the domU ran here.
    let was_interrupted = here.has_migration_in_flight() || there.has_migration_in_flight();
    if was_interrupted && context.asked_by == Some(&there.host) {
        autostart_files::forget_decision_if(context.system, &domu, BootState::has_run_here);
    }
    if was_removed_at_home(&here, &there) {
        context.out(msg!(
            "{} no longer exists at its home. Its state entries were removed.",
            domu
        ));
        return Ok(Some(Exit::Done));
    }
    if Domu::from_views(&here, [&there]).is_kept_off() {
        let start = OwnCommand::Start(&domu);
        context.out(msg!("{} is stopped, and stays off until: {}", domu, start));
        return Ok(Some(Exit::Done));
    }
    // The start goes by the new state entry, and by the third hosts too.
    let start = session.inspect_here()?.how_to_start();
    print_stopped(context, &here, &there, &start);
    Ok(Some(Exit::Undecided))
}

/// Views of this host and the peer, if neither has a domain of the domU and DRBD shows that no
/// connected host uses its disks.
///
/// The views leave out the third hosts to which DRBD has lost its link, so that they do not
/// keep the migration open: the next start asks about them.
fn views_if_on_neither_host(session: &mut Session<'_>) -> CommandResult<Option<[DomuView; 2]>> {
    let here = session.inspect_here()?;
    let Some(Ok(there)) = session.inspect_peer() else {
        // There is no migration key, or the peer could not be inspected. It may have the domU.
        return Ok(None);
    };
    let here = thirds::view_without_lost(&here, &there.host);
    let there = thirds::view_without_lost(&there, &here.host);
    let is_on_neither = is_without_domu(&here, &there) && is_without_domu(&there, &here);
    Ok(is_on_neither.then_some([here, there]))
}

/// Whether the host of `view` does not have the domU, and nothing is under way that could
/// bring it there. `other` is the other host of the migration.
fn is_without_domu(view: &DomuView, other: &DomuView) -> bool {
    // The options in force differ from drbd.conf, or are not known. They may still allow two
    // Primaries, so that the domU could be started on two hosts.
    let mut replicas = view.replicas.iter();
    let has_changed_options = replicas.any(ResourceView::has_changed_options);
    let was_sent_to_third = view.migrated_to().is_some_and(|to| *to != other.host);
    // A domain that is being created has no name yet, and may be the domU's.
    let may_be_arriving = view.nameless_domain_count != 0 || view.receive_lock_holder.is_some();
    // Another command holds the domU's lock, and may be starting it. A `recover` such as this one
    // does not count, nor does a `reverse`.
    let is_locked_by_other = refuse_if_locked(view).is_err();
    // The disks of a domU that its home has renamed are in use, and a standby may still have the
    // old config.
    let is_down = view.seems_stopped_everywhere()
        || was_removed(view)
        || (was_removed_at_home(other, view) && is_idle(view));
    is_down
        && !has_changed_options
        && !may_be_arriving
        && !is_locked_by_other
        && view.read_errors.is_empty()
        && !was_sent_to_third
}

/// Whether the operator has removed or renamed the domU on this host, so that at most a state entry
/// is left. Nothing tells its disks then, and nothing can start it.
fn was_removed(view: &DomuView) -> bool {
    let has_no_config = view.config.known().is_some_and(Option::is_none);
    has_no_config && view.table_hosts.is_none() && is_idle(view)
}

/// Whether the domU was removed at its `home`, and has not got a new one on the `other` host.
pub(super) fn was_removed_at_home(home: &DomuView, other: &DomuView) -> bool {
    was_removed(home) && HostRecords::of(home).is_home() && !HostRecords::of(other).has_own_entry()
}

/// Whether the host has neither a domain of the domU nor an unfinished migration.
fn is_idle(view: &DomuView) -> bool {
    view.domains.is_empty() && !view.is_rebooting && view.entry_to_recover().is_none()
}

/// Ends the peer's entry of an arrival or a visit, and then changes the entry here. In this order,
/// a failure on the peer leaves the entry here for the next `recover`.
fn update_state_files(
    session: &mut Session<'_>,
    migration: &Migration,
    here: &DomuView,
    there: &DomuView,
) -> CommandResult<()> {
    let is_of_migration =
        |entry: &StateEntry| entry.state.is_in_flight() || entry.is_visiting_from(&here.host);
    if there.state_entry.as_ref().is_some_and(is_of_migration) {
        // This does nothing to an entry `Leaving`. The peer is the source then, and that entry
        // stays until it runs the recovery itself. In a recovery, `to` is always the other host.
        let end = Step::there(Action::EndArrivalOrVisit);
        session.execute(&migration.to, &[end]).map_err(failed)?;
    }
    // If the domU's home has asked for the recovery, the domU is left to it. The home may be
    // booting, and then starts the domU, whereas this host may have no daemon that would.
    let home = migration.home.as_ref();
    let has_home_asked = home.is_some() && home == session.context.asked_by;
    // A domU that was on its way to this host has not arrived. Any other visitor stays, stopped.
    let may_stay = !was_removed(here) && !here.expects_domu() && !has_home_asked;
    session.set_entry(migration.entry_when_stayed(&here.domu).filter(|_| may_stay))
}

/// Prints that the domU is down, the state of its disks, and how to start it.
fn print_stopped(context: Context<'_>, here: &DomuView, there: &DomuView, start: &Advice) {
    let mut replicas = here.all_replicas().map(|resource| &resource.replica);
    let disks = if replicas.all(|it| it.is_up_to_date() && it.peers_are_up_to_date()) {
        msg!("Its disks are UpToDate on both hosts.")
    } else {
        msg!("Its disks are not UpToDate on both hosts.")
    };
    context.err(msg!(
        "{} is stopped on {} and {}.\n{}\n  {}",
        here.domu,
        here.host,
        there.host,
        disks,
        context.advice(start, &here.host)
    ));
}
