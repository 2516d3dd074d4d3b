//! What `recover` prints when it has no migration to settle. Each report returns the exit code
//! that goes with it.
//!
//! `here` is this host's view of the domU, and `there` that of the other host of the recovery.

use crate::core::fleet::diagnosis::Problem;
use crate::core::fleet::model::Domu;
use crate::core::inventory::{UnfinishedDisk, unfinished_move};
use crate::core::migration::split_brain::{self, ResourceProblem};
use crate::core::placement::HostRecords;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::Exit;
use crate::core::report::message::{Message, ToMessage};
use crate::core::report::names::HostName;
use crate::core::report::xen::Domain;
use crate::core::view::DomuView;
use crate::host::context::Context;
use crate::host::store::disk_jobs;
use crate::migration::session::{self, Session};
use crate::migration::{replicas, reverse};
use crate::msg;
use crate::peer::{PeerError, PeerFault};
use crate::system::To;

/// Reports on a domU of which no migration has left anything to settle. It may still have other
/// problems: disconnected replicas, or a cap on the peer.
pub(super) fn report_nothing_to_settle(
    session: &Session<'_>,
    here: &DomuView,
    there: Option<&DomuView>,
) -> Exit {
    let context = session.context;
    let disconnected = split_brain::standalone_problems(here, there);
    let exit = report_disconnected(context, &here.host, &disconnected);
    if let Some(there) = there.filter(|there| there.has_migration_cap()) {
        let text = msg!("{} is still slowed on {}.", here.domu, there.host);
        let advice = Advice::recover(&here.domu).on(&there.host);
        context.print_with_advice(To::Err, &text, &[advice]);
        return Exit::Failed;
    }
    // "Nothing to recover" would be wrong if replicas disagree. `one_domu` repairs those
    // afterwards.
    if exit == Exit::Done && !replicas::disagree(context.system, here) {
        context.out(closing_message(session, here, there));
        session::warn_if_xl_monitor_lost(context, here);
    }
    exit
}

/// Says that there is nothing to recover, or how to get a paused or stopped domU running.
fn closing_message(session: &Session<'_>, here: &DomuView, there: Option<&DomuView>) -> Message {
    let context = session.context;
    match sole_paused_domain(here, there) {
        Some((end, domain)) => {
            let unpause = format!("{} unpause {}", end.toolstack, here.domu);
            let unpause = context.advice(&Advice::Fix(unpause).on(&end.host), &here.host);
            msg!("{} is paused on {}.\n  {}", domain.name, end.host, unpause)
        }
        None if HostRecords::of(here).is_home() && here.is_stopped_everywhere() => {
            stopped_domu_message(context, here, there)
        }
        None if session.may_have_changed.get() => {
            msg!("{}: nothing else to recover.", here.domu)
        }
        None => match missing_peer_or_disk(here, there) {
            Some(gap) => msg!(
                "{}: nothing to recover, but DRBD is not ok: {}",
                here.domu,
                gap
            ),
            None => msg!("{}: nothing to recover.", here.domu),
        },
    }
}

fn missing_peer_or_disk(here: &DomuView, there: Option<&DomuView>) -> Option<Note> {
    let mut problems = Domu::from_views(here, there).problems().into_iter();
    let found = problems.find(|found| {
        matches!(
            found.problem,
            Problem::NotConnected { .. }
                | Problem::DrbdDown(_)
                | Problem::AddressMissing(..)
                | Problem::LocalDiskFailed { .. }
                | Problem::PeerDiskFailed { .. }
        )
    })?;
    let see = OwnCommand::StatusOfFleet.as_see();
    Some(Note::new(found.note(&here.host).what, [see]))
}

/// The domU's only domain with the view of its host, if it is paused and can safely be
/// unpaused. That is what the repair of a split brain leaves: the operator has paused both domains,
/// and then destroyed one of them.
fn sole_paused_domain<'a>(
    here: &'a DomuView,
    there: Option<&'a DomuView>,
) -> Option<(&'a DomuView, &'a Domain)> {
    // Without a view of the peer, it is unknown whether that has a domain too.
    let there = there?;
    let (end, domain) = match (&here.domains[..], &there.domains[..]) {
        ([only], []) => (here, &only.domain),
        ([], [only]) => (there, &only.domain),
        _ => return None,
    };
    // While a replica is not connected, the domU may run on a host that is not seen from here.
    let is_connected = here.all_replicas().all(|it| it.replica.is_connected());
    let is_paused = domain.state.paused && domain.state.shutdown.is_none();
    (is_connected && is_paused).then_some((end, domain))
}

/// The message for a stopped domU, which says how to start it. But if a disk is back at the data
/// that a failover has abandoned, the message describes that problem instead.
fn stopped_domu_message(
    context: Context<'_>,
    here: &DomuView,
    there: Option<&DomuView>,
) -> Message {
    let domu = Domu::from_views(here, there);
    if let Some(old) = domu.old_data() {
        let problem = Problem::StoppedOnOldData(old.clone());
        let note = domu.problem_on(domu.here(), problem).note(&here.host);
        let advice = Message::join(note.advice.iter().map(Advice::to_message), "\n  ");
        return msg!("{}: {}\n  {}", here.domu, note.what, advice);
    }
    msg!(
        "{}: nothing to recover, but it is stopped.\n  {}",
        here.domu,
        context.advice(&here.how_to_start(), &here.host)
    )
}

/// Reports that the domU runs here and is in order, but that the peer could not be inspected.
pub(super) fn report_uninspected_peer(
    context: Context<'_>,
    here: &DomuView,
    peer: &HostName,
    error: &PeerError,
) -> Exit {
    let (domu, us) = (&here.domu, &here.host);
    let again = Advice::recover_once_reachable(domu, peer);
    let advice: Vec<Advice> = error.advice.clone().into_iter().chain([again]).collect();
    let text = msg!("{} is running on {}. {}", domu, us, error.message());
    context.print_with_advice(To::Err, &text, &advice);
    let exit = match error.fault {
        PeerFault::Unreachable(_) => Exit::Unreachable,
        _ => Exit::Undecided,
    };
    let disconnected = split_brain::standalone_problems(here, None);
    exit.combined_with(report_disconnected(context, us, &disconnected))
}

/// Reports that the domU has migrated to the peer, and does not run there any more.
pub(super) fn report_not_running_on_peer(
    context: Context<'_>,
    here: &DomuView,
    there: &DomuView,
) -> Exit {
    context.err(reverse::not_running_failure(here, there).text());
    let disconnected = split_brain::standalone_problems(here, Some(there));
    let exit_of_replicas = report_disconnected(context, &here.host, &disconnected);
    // A paused domU is no failure: it may have been paused on purpose.
    if there.domains.iter().any(|it| it.domain.state.paused) {
        exit_of_replicas
    } else {
        Exit::Undecided
    }
}

/// Prints the replicas that are StandAlone, and the commands for them, which may discard changes.
/// A replica that an unfinished move has disconnected is left to that move.
pub(super) fn report_disconnected(
    context: Context<'_>,
    us: &HostName,
    disconnected: &[ResourceProblem],
) -> Exit {
    if disconnected.is_empty() {
        return Exit::Done;
    }
    let jobs = disk_jobs::read_all::<UnfinishedDisk>(context.system);
    for split in disconnected {
        if let Some(job) = unfinished_move(&jobs, &split.resource) {
            let Note { what, advice } = job.note();
            context.print_with_advice(To::Err, &what, &advice);
            continue;
        }
        context.err(msg!("{}.", split.note.what));
        for advice in &split.note.advice {
            context.err(msg!("  {}", context.advice(advice, us)));
        }
    }
    Exit::Failed
}
