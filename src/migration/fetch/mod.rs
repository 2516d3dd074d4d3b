//! The transfer of a live `reverse`: asks the host that has the domU to send it.
//!
//! This host is the target. It writes the state entry `returning`, asks the peer, and shows the
//! peer's progress. Then it inspects itself to see whether the domU has arrived. If the domU has
//! stayed on the peer, it takes the entry back.
//!
//! A peer with a migration key prepares this host and cleans up here by itself. A *keyless* peer
//! cannot, so this host does its own part before and after the migration.
//!
//! [`preparation`] has what is done here before the peer is asked, and [`request`] asks it.

mod preparation;
mod request;

use crate::core::fleet::diagnosis::Problem;
use crate::core::fleet::model::Domu;
use crate::core::migration::{Migration, arrival};
use crate::core::report::advice::Advice;
use crate::core::report::exit::{CommandResult, Exit, Failure, failed};
use crate::core::report::xen::Toolstack;
use crate::core::stored::state_file::{MigrationState, Moment};
use crate::core::view::DomuView;
use crate::host::act::login_scope;
use crate::host::store::history::HistoryRecorder;
use crate::migration::search::DomuSearchResult;
use crate::migration::session::Session;
use crate::migration::{crash, events, memory_stream};
use crate::msg;
use crate::peer::{PeerFault, RemoteHost};
use crate::system::To;
use preparation::{prepare, undo_preparation};
use request::{FetchReply, ask_to_send};

/// Asks the host that has the domU to send it, and prints what came of it. `here` is this host
/// before the migration, and `found` has that peer and its view. The peer gets the
/// `words`. This host enforces `--timeout`, so the peer need not know of it.
pub(super) fn fetch_live(
    session: &mut Session<'_>,
    here: &DomuView,
    found: &DomuSearchResult<'_>,
    words: &[String],
    recording: &mut HistoryRecorder<'_>,
) -> CommandResult {
    let (context, source) = (session.context, &found.peer.host);
    let (us, domu) = (&here.host, &here.domu);
    context.step(msg!("{}: {} -> {}", domu, source, us));
    events::emit_begin(context, &found.there, us);
    let is_keyless = found.there.has_no_key;
    prepare(session, is_keyless, here, source)?;

    // This host enforces the timeout by stopping its `migrate2` that receives the stream. There is
    // one only with `xl`, and if the peer has a migration key. Otherwise the operator is warned
    // that the timeout has no effect.
    let has_receiver = !is_keyless && found.there.toolstack == Toolstack::Xl;
    let timeout = context.migrate_flags.live_timeout();
    if timeout.is_some() && !has_receiver {
        memory_stream::warn_that_option_has_no_effect(context, "timeout");
    }
    let reply = ask_to_send(session, &found.peer, words, timeout);
    recording.record_pause(reply.pause);
    if is_keyless && reply.is_peer_unchanged() && session.is_replicating() {
        let after = session.inspect_here()?;
        return handle_no_arrival(session, &found.peer, here, &after, reply, recording);
    }
    let (after, has_crashed) = finish_and_inspect(session, here, found)?;
    // If the connection to the peer was lost, what this host shows decides.
    let may_have_succeeded = match &reply.answer {
        Ok(code) => *code == 0,
        Err(error) => error.fault == PeerFault::Lost,
    };
    if has_crashed {
        crash::tell_batch_of_crash(context, here);
    }
    // A peer that answers with a failure has reported the crash itself, and `handle_no_arrival`
    // prints its report.
    if has_crashed && may_have_succeeded {
        // This host is both the target and the host on which the advice is read.
        crash::report(context, here, here);
        // If the link was lost before the cleanup, `handle_no_arrival` says what is left to do.
        let is_cut_short = reply.answer.is_err() && after.has_migration_in_flight();
        if !is_cut_short {
            return Err(failed(msg!("{}: {}", us, after.describe_domains())));
        }
    }
    let has_arrived =
        may_have_succeeded && after.running_domain().is_some() && !after.has_migration_in_flight();
    if !has_arrived {
        return handle_no_arrival(session, &found.peer, here, &after, reply, recording);
    }
    // If this host had forwarded the domU, it is now a visitor here again.
    if let Some(entry) = &here.state_entry
        && entry.state == MigrationState::Passed
    {
        session.set_entry(Some(entry.as_visiting_again()))?;
    }
    context.out(msg!("{} is now running on {} ({}).", domu, us, reply.took));
    Ok(Exit::Done)
}

/// Does what the peer has left to this host after its attempt. Returns the view of this host
/// afterwards, and whether the domU has crashed here. `before` is this host before the attempt.
fn finish_and_inspect(
    session: &mut Session<'_>,
    before: &DomuView,
    found: &DomuSearchResult<'_>,
) -> CommandResult<(DomuView, bool)> {
    let context = session.context;
    if !found.there.has_no_key {
        // The peer has cleaned up here, and has watched for a crash.
        let after = session.inspect_domains()?;
        let has_crashed = arrival::has_crashed(before, &after);
        return Ok((after, has_crashed));
    }
    finish_for_keyless_peer(session, &found.peer)?;
    let after = session.inspect_here()?;
    check_disks(&after)?;
    let has_crashed = crash::has_crashed_on_arrival(context, &found.there, before, &after, || {
        session.inspect_here().ok()
    });
    Ok((after, has_crashed))
}

/// Does what a peer without a migration key could not do here at the end of the migration. If the
/// peer has not finished its own side, that is left to `recover`.
fn finish_for_keyless_peer(
    session: &mut Session<'_>,
    peer: &RemoteHost<'_>,
) -> Result<(), Failure> {
    let (system, here) = (session.context.system, session.inspect_here()?);
    if let Some(domain) = here.running_domain() {
        login_scope::move_domu_out_of_login_session(system, &here.domu, &domain.domain);
    }
    let there = peer.inspect(&here.domu, &[]);
    let has_finished = there.is_ok_and(|there| {
        !there.has_migration_in_flight() && there.active_lock_holder().is_none()
    });
    if let Some(entry) = &here.state_entry
        && has_finished
    {
        let migration = Migration::of_entry(entry, Moment::from(system.now()));
        session.connect_peer(&peer.host);
        session.settle(&migration)?;
    }
    Ok(())
}

/// Fails if a disk of the domU is not Primary here. Without a migration key, nothing has checked
/// that at the handover.
fn check_disks(here: &DomuView) -> Result<(), Failure> {
    let domu = Domu::of(here);
    let on_host = domu.here();
    let Some(disk) = on_host
        .disks
        .iter()
        .find(|it| on_host.runs_on_secondary(it))
    else {
        return Ok(());
    };
    let problem = Problem::RunningOnSecondary(disk.name().clone());
    let note = domu.problem_on(on_host, problem).note(&here.host);
    Err(Failure::with_subject(Exit::Undecided, &here.domu, note))
}

/// Ends a `reverse` whose domU is not known to have arrived: prints what the peer has said, and
/// takes back the preparation if that is safe. `before` and `after` are this host before and after
/// the attempt.
fn handle_no_arrival(
    session: &Session<'_>,
    peer: &RemoteHost<'_>,
    before: &DomuView,
    after: &DomuView,
    reply: FetchReply,
    recording: &mut HistoryRecorder<'_>,
) -> CommandResult {
    let (context, source) = (session.context, &peer.host);
    let (us, domu) = (&before.host, &before.domu);
    let to = if reply.was_cancelled {
        recording.record_cancelled();
        To::Cancelled
    } else {
        To::Err
    };
    for line in &reply.printed_lines {
        context.console.say(to, line);
    }
    let is_peer_unchanged = reply.is_peer_unchanged();
    undo_preparation(session, peer, before, after, is_peer_unchanged)?;
    let (exit, text) = match reply.answer {
        // The peer reports a success that this host does not show.
        Ok(0) => {
            let what = msg!("{}: {}", us, after.describe_domains());
            (Exit::Undecided, what)
        }
        // The peer's lines, printed above, have explained the failure.
        Ok(code) if !reply.printed_lines.is_empty() => return Ok(Exit::from_code(code)),
        Ok(code) => {
            let why = msg!(
                "{} did not migrate {}, and gave no reason (exit {}).",
                source,
                domu,
                code
            );
            (Exit::from_code(code), why)
        }
        Err(error) if is_peer_unchanged => return Err(error.into()),
        Err(error) => {
            let text = msg!("{}\n{} may still be migrating.", error, domu);
            let later = Advice::recover_once_reachable(domu, source);
            return Err(Failure::new(Exit::Undecided, text).with_advice(later));
        }
    };
    Err(Failure::new(exit, text).with_advice(Advice::recover(domu)))
}
