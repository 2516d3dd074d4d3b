//! A migration whose domU has ended: both hosts lost their power, or the guest was shut down.

use crate::core::action::{Action, Step};
use crate::core::autostart::boot_state::{BootState, REBOOTS_WITHIN};
use crate::core::drbd::Replica;
use crate::core::exit::{CommandResult, Exit, failed};
use crate::core::migration::authorize::nobody_else_is_at_work;
use crate::core::migration::outcome::Outcome;
use crate::core::migration::{Migration, thirds};
use crate::core::snapshot::{DomuSnapshot, ResourceSnapshot};
use crate::core::status_file::StateEntry;
use crate::host::store::autostart_files;
use crate::migration::session::{Session, Settled};
use crate::msg;
use crate::system::SleepEnd;
use std::time::Duration;

/// Snapshots of both hosts, if neither has a domain of the domU and DRBD shows that no connected
/// host uses its disks. A third host that is away does not keep the migration open: the next start
/// asks about it.
fn both_without_it(session: &mut Session<'_>) -> CommandResult<Option<[DomuSnapshot; 2]>> {
    let here = session.inspect_here()?;
    let Some(Ok(there)) = session.inspect_peer() else {
        return Ok(None);
    };
    let here = thirds::without_lost(&here, &there.host);
    let there = thirds::without_lost(&there, &here.host);
    let is_without_domu = |snapshot: &DomuSnapshot, other: &DomuSnapshot| {
        // While two Primaries are allowed, the domU could be started on two hosts.
        let is_changed = snapshot.replicas.iter().any(ResourceSnapshot::is_changed);
        snapshot.shows_no_trace()
            && !is_changed
            && snapshot.nameless == 0
            && snapshot.receiving.is_none()
            && nobody_else_is_at_work(snapshot).is_ok()
            && snapshot.read_errors.is_empty()
            && snapshot
                .went_on_to()
                .is_none_or(|to| to.same_host(&other.host))
    };
    Ok((is_without_domu(&here, &there) && is_without_domu(&there, &here)).then_some([here, there]))
}

/// Takes the migration out of both state files if the domU is on neither host, and still is not
/// after the time that a reboot may take. From then on the domU counts as stopped on the source, at
/// home or visiting, and can be started there like any other. If its home has asked for the
/// recovery, it counts as stopped there instead.
///
/// Returns `None` if the domU is on one of the hosts, or that is unknown. If it has turned up
/// during the wait, `outcome` is settled anew.
pub(crate) fn close(
    session: &mut Session<'_>,
    migration: &Migration,
    outcome: &mut Settled,
) -> CommandResult<Option<Exit>> {
    if !matches!(outcome.0.ending, Outcome::Nowhere(_)) {
        return Ok(None);
    }
    let Some(mut snapshots) = both_without_it(session)? else {
        return Ok(None);
    };
    let (context, domu) = (session.context, session.domu.clone());
    if snapshots.iter().any(DomuSnapshot::in_flight) {
        context.err(msg!(
            "{} is on neither host. Waiting a minute, in case it reboots ...",
            domu
        ));
        if context.sleep(Duration::from_secs(REBOOTS_WITHIN)) == SleepEnd::Stopped {
            return Ok(None);
        }
        let Some(after) = both_without_it(session)? else {
            *outcome = session.settle(migration, false)?;
            return Ok(None);
        };
        snapshots = after;
    }
    let [here, there] = snapshots;
    let comes = here
        .state_entry
        .as_ref()
        .is_some_and(|entry| entry.state.comes());
    // If the domU's home has asked, the domU is left to it. The home may be booting, and then
    // starts the domU, whereas this host may have no daemon that would.
    let home_and_asker = migration.home.as_ref().zip(context.asked_by);
    let is_left_to_home = home_and_asker.is_some_and(|(home, asker)| home.same_host(asker));
    let stayed = migration
        .entry_when_stayed(&domu)
        .filter(|_| !comes && !is_left_to_home);
    let entry = stayed.map_or(Action::ClearStatus, Action::WriteStatus);
    let visits = |entry: &StateEntry| entry.state.in_flight() || entry.visits_from(&here.host);
    let must_tell_peer = there.state_entry.as_ref().is_some_and(visits);
    let cancel = must_tell_peer.then(|| Step::there(Action::CancelIncoming));
    let steps: Vec<Step> = cancel.into_iter().chain([Step::here(entry)]).collect();
    session.execute(&migration.to, &steps).map_err(failed)?;
    // The target may have lost its power while it had the domU, and be booting now. It starts no
    // domU that seems to have been shut down here, so this host forgets that the domU ran here.
    let was_interrupted = here.in_flight() || there.in_flight();
    if was_interrupted
        && context
            .asked_by
            .is_some_and(|asker| asker.same_host(&there.host))
    {
        autostart_files::forget_if(context.system, &domu, BootState::has_run_here);
    }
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
    Ok(Some(Exit::Undecided))
}
