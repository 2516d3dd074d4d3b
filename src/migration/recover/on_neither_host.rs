//! Ends a migration whose domU is on neither host, because both hosts lost their power or the guest
//! was shut down.
//!
//! `recover` comes here when settling has found the domU nowhere. The migration is then taken out
//! of both state files, so that the domU can be started like any other that is down.

use crate::core::action::{Action, Step};
use crate::core::autostart::boot_state::{BootState, REBOOT_GRACE_SECONDS};
use crate::core::drbd::Replica;
use crate::core::exit::{CommandResult, Exit, failed};
use crate::core::migration::authorize::refuse_if_locked;
use crate::core::migration::outcome::Outcome;
use crate::core::migration::{Migration, thirds};
use crate::core::names::DomuName;
use crate::core::snapshot::{DomuSnapshot, ResourceSnapshot};
use crate::core::status_file::StateEntry;
use crate::host::context::Context;
use crate::host::store::autostart_files;
use crate::migration::session::{Session, SettlementAndError};
use crate::msg;
use crate::system::SleepEnd;
use std::time::Duration;

/// Snapshots of both hosts, if neither has a domain of the domU and DRBD shows that no connected
/// host uses its disks. The snapshots leave out the third hosts to which DRBD has lost its link, so
/// that they do not keep the migration open: the next start asks about them.
fn snapshots_if_on_neither_host(
    session: &mut Session<'_>,
) -> CommandResult<Option<[DomuSnapshot; 2]>> {
    let here = session.inspect_here()?;
    let Some(Ok(there)) = session.inspect_peer() else {
        // There is no migration key, or the peer could not be inspected. It may have the domU.
        return Ok(None);
    };
    let here = thirds::snapshot_without_lost(&here, &there.host);
    let there = thirds::snapshot_without_lost(&there, &here.host);
    if is_without_domu(&here, &there) && is_without_domu(&there, &here) {
        Ok(Some([here, there]))
    } else {
        Ok(None)
    }
}

/// Whether the host of `snapshot` does not have the domU, and nothing is under way that could
/// bring it there. `other` is the other host of the migration.
fn is_without_domu(snapshot: &DomuSnapshot, other: &DomuSnapshot) -> bool {
    // While two Primaries are allowed, the domU could be started on two hosts.
    let has_changed_options = snapshot
        .replicas
        .iter()
        .any(ResourceSnapshot::has_changed_options);
    let was_sent_to_third = snapshot
        .migrated_to()
        .is_some_and(|to| !to.same_host(&other.host));
    // A domain that is being created has no name yet, and may be the domU's.
    let may_be_arriving =
        snapshot.nameless_domain_count != 0 || snapshot.receive_lock_holder.is_some();
    snapshot.seems_stopped_everywhere()
        && !has_changed_options
        && !may_be_arriving
        && refuse_if_locked(snapshot).is_ok()
        && snapshot.read_errors.is_empty()
        && !was_sent_to_third
}

/// Takes the migration out of both state files if the domU is on neither host, and still is not
/// after the time that a reboot may take. From then on the domU counts as stopped on the source, at
/// home or visiting, and can be started there like any other. If its home has asked for the
/// recovery, it counts as stopped there instead.
///
/// The exit code is `Undecided`, because the domU is still down and a person has to look.
///
/// `settled` is the caller's result of settling. It is replaced by a new one if the domU may have
/// turned up during the wait.
///
/// Returns `None` if the migration was not ended, because the domU may be on one of the hosts or
/// the wait was interrupted. The caller then has to report `settled`.
pub(crate) fn end_migration(
    session: &mut Session<'_>,
    migration: &Migration,
    settled: &mut SettlementAndError,
) -> CommandResult<Option<Exit>> {
    let (settlement, _) = &*settled;
    if !matches!(settlement.outcome, Outcome::RunsNowhere(_)) {
        return Ok(None);
    }
    let Some(mut snapshots) = snapshots_if_on_neither_host(session)? else {
        return Ok(None);
    };
    let (context, domu) = (session.context, session.domu.clone());
    // A guest that reboots has no domain for a moment. An unfinished migration must not be taken
    // back because of that.
    if snapshots.iter().any(DomuSnapshot::has_migration_in_flight) {
        context.err(msg!(
            "{} is on neither host. Waiting a minute, in case it reboots ...",
            domu
        ));
        if context.sleep(Duration::from_secs(REBOOT_GRACE_SECONDS)) == SleepEnd::Interrupted {
            return Ok(None);
        }
        let Some(after) = snapshots_if_on_neither_host(session)? else {
            // Only the command that ran `xl migrate` knows what that has reported.
            let success_reported = false;
            *settled = session.settle(migration, success_reported)?;
            return Ok(None);
        };
        snapshots = after;
    }
    let [here, there] = snapshots;
    update_state_files(session, migration, &here, &there)?;
    let_asking_peer_start(context, &domu, &here, &there);
    print_stopped(context, &domu, &here, &there);
    Ok(Some(Exit::Undecided))
}

/// Lets the peer start the domU at its boot, if it has asked for the recovery of an interrupted
/// migration: the peer may have lost its power while it had the domU.
///
/// A booting host starts no domU that seems to have been shut down on another. So this host removes
/// from its boot state that the domU ran here.
fn let_asking_peer_start(
    context: Context<'_>,
    domu: &DomuName,
    here: &DomuSnapshot,
    there: &DomuSnapshot,
) {
    let was_interrupted = here.has_migration_in_flight() || there.has_migration_in_flight();
    let has_peer_asked = context
        .asked_by
        .is_some_and(|asker| asker.same_host(&there.host));
    if was_interrupted && has_peer_asked {
        autostart_files::forget_decision_if(context.system, domu, BootState::has_run_here);
    }
}

/// Takes the migration out of the peer's state file, and then out of the one here. The source keeps
/// the entry that it would have if the domU had stayed.
fn update_state_files(
    session: &mut Session<'_>,
    migration: &Migration,
    here: &DomuSnapshot,
    there: &DomuSnapshot,
) -> CommandResult<()> {
    let (context, domu) = (session.context, session.domu.clone());
    let is_target = here
        .state_entry
        .as_ref()
        .is_some_and(|entry| entry.state.is_incoming());
    // If the domU's home has asked, the domU is left to it. The home may be booting, and then
    // starts the domU, whereas this host may have no daemon that would.
    let home_and_asker = migration.home.as_ref().zip(context.asked_by);
    let is_left_to_home = home_and_asker.is_some_and(|(home, asker)| home.same_host(asker));
    let update_here = match migration.entry_when_stayed(&domu) {
        // The domU was visiting the source, but it does not stay on this host.
        Some(_) if is_target || is_left_to_home => Action::RemoveStateEntry,
        // The domU goes on visiting this host.
        Some(visiting) => Action::WriteStateEntry(visiting),
        // The source is the domU's home, and a domU at home has no entry.
        None => Action::RemoveStateEntry,
    };
    let is_of_this_migration =
        |entry: &StateEntry| entry.state.is_in_flight() || entry.is_visiting_from(&here.host);
    let must_tell_peer = there.state_entry.as_ref().is_some_and(is_of_this_migration);
    // The peer comes first: if that step fails, the entry here stays for the next `recover`.
    // `CancelIncoming` takes back an arrival or a visit there, and leaves `Leaving` as it is.
    let mut steps = Vec::new();
    if must_tell_peer {
        steps.push(Step::there(Action::CancelIncoming));
    }
    steps.push(Step::here(update_here));
    session.execute(&migration.to, &steps).map_err(failed)?;
    Ok(())
}

/// Prints that the domU is down, the state of its disks, and how to start it.
fn print_stopped(context: Context<'_>, domu: &DomuName, here: &DomuSnapshot, there: &DomuSnapshot) {
    let is_up_to_date_everywhere = |r: &Replica| r.is_up_to_date() && r.peers_are_up_to_date();
    let disks = if here
        .all_replicas()
        .all(|resource| is_up_to_date_everywhere(&resource.replica))
    {
        msg!("Its disks are UpToDate on both hosts.")
    } else {
        msg!("Its disks are not UpToDate on both hosts.")
    };
    context.err(msg!(
        "{} is stopped on {} and {}.\n{}\n  {}",
        domu,
        here.host,
        there.host,
        disks,
        context.advice(&here.how_to_start(), &here.host)
    ));
}
