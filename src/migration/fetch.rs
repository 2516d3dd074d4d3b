//! The transfer of a live `reverse`: asks the host that has the domU to send it.
//!
//! This host is the target. It writes the state entry `returning`, asks the peer, and shows the
//! peer's progress. Then it inspects itself to see whether the domU has arrived. If the domU has
//! stayed on the peer, it takes the entry back.
//!
//! A peer with a migration key prepares this host and cleans up here by itself. A *keyless* peer
//! cannot, so this host does its own part before and after the migration.

use crate::core::action::{Action, Step};
use crate::core::advice::Advice;
use crate::core::command::OwnCommand;
use crate::core::contact::SendMethod;
use crate::core::event::Event;
use crate::core::exit::{CommandResult, Exit, Failure, failed};
use crate::core::fleet::{Domu, Problem};
use crate::core::message::Message;
use crate::core::migration::{Migration, arrival, plan};
use crate::core::names::{DomuName, HostName};
use crate::core::snapshot::DomuSnapshot;
use crate::core::status_file::{MigrationState, Moment, StateEntry};
use crate::core::xen::Toolstack;
use crate::host::act::login_scope;
use crate::host::context::Context;
use crate::host::store::domu_lock;
use crate::host::store::history::HistoryRecorder;
use crate::migration::progress::Progress;
use crate::migration::search::DomuSearchResult;
use crate::migration::session::Session;
use crate::migration::{crash, events, transfer, wire};
use crate::msg;
use crate::peer::{PeerError, PeerFault, RemoteHost};
use crate::system::console::RedirectedConsole;
use crate::system::{LockSignal, To};
use std::cell::{Cell, RefCell};
use std::time::Duration;

/// The options of one `reverse`.
#[derive(Clone, Copy)]
pub(super) struct FetchRequest<'r> {
    /// The options that are sent to the peer.
    pub options: &'r [String],
    /// The value of `--timeout`. This host enforces it, so the peer need not know of it.
    pub timeout: Option<Duration>,
}

/// Asks the host that has the domU to send it, and prints what came of it. `here` is this host
/// before the migration, and `found` has that peer and its snapshot.
pub(super) fn fetch_live(
    session: &mut Session<'_>,
    here: &DomuSnapshot,
    found: &DomuSearchResult<'_>,
    request: FetchRequest<'_>,
    recording: &mut HistoryRecorder<'_>,
) -> CommandResult {
    let (context, host) = (session.context, &found.peer.host);
    let (us, domu) = (&here.host, &here.domu);
    let entry_before = here.state_entry.as_ref();
    context.step(msg!("{}: {} -> {}", domu, host, us));
    events::emit_begin(context, &found.there, us);
    let send_method = found.there.capabilities().send_method;
    prepare(session, send_method, here, host)?;

    let mut options = request.options.to_vec();
    options.extend(wire::options_for_source(context, &found.there).arguments());
    // This host enforces the timeout by stopping its `migrate2` that receives the stream. There is
    // one only with `xl`, and if the peer has a migration key.
    let has_receiver = send_method == SendMethod::WithKey && found.there.toolstack == Toolstack::Xl;
    if request.timeout.is_some() && !has_receiver {
        wire::warn_of_bypass(context, "timeout");
    }
    let reply = ask_to_send(session, &found.peer, &options, request.timeout);
    recording.note_pause(reply.pause);
    let (after, has_crashed) = finish_and_inspect(session, send_method, here, found)?;
    // If the connection was lost, what this host shows decides.
    let may_have_succeeded = match &reply.answer {
        Ok(code) => *code == 0,
        Err(error) => error.fault == PeerFault::Lost,
    };
    if has_crashed {
        crash::announce(context, here);
        // A peer that answers with a failure has reported the crash, and `handle_no_arrival`
        // prints that.
        if may_have_succeeded {
            let target = here;
            crash::report(context, target, here);
            return Err(failed(msg!("{}: {}", us, after.describe_domains())));
        }
    }
    if may_have_succeeded && after.running_domain().is_some() && !after.has_migration_in_flight() {
        // This host had forwarded the domU. Now it is a visitor here again.
        if let Some(entry) = entry_before.filter(|entry| entry.state == MigrationState::Passed) {
            let step = Step::here(Action::WriteStateEntry(entry.as_visiting_again()));
            session.execute(host, &[step]).map_err(failed)?;
        }
        context.out(msg!("{} is now running on {} ({}).", domu, us, reply.took));
        return Ok(Exit::Done);
    }
    handle_no_arrival(session, &found.peer, here, &after, reply, recording)
}

/// Does what the peer has left to this host after its attempt. Returns the snapshot of this host
/// afterwards, and whether the domU has crashed here. `before` is this host before the attempt.
fn finish_and_inspect(
    session: &mut Session<'_>,
    send_method: SendMethod,
    before: &DomuSnapshot,
    found: &DomuSearchResult<'_>,
) -> CommandResult<(DomuSnapshot, bool)> {
    let context = session.context;
    match send_method {
        // The peer has cleaned up here, and has watched for a crash.
        SendMethod::WithKey => {
            let after = session.inspect_domains()?;
            let has_crashed = arrival::has_crashed(before, &after);
            Ok((after, has_crashed))
        }
        SendMethod::Keyless => {
            finish_for_keyless_peer(session, &found.peer)?;
            let after = session.inspect_here()?;
            check_disks(&after)?;
            let has_crashed = crash::watch(context, &found.there, before, &after, || {
                session.inspect_here().ok()
            });
            Ok((after, has_crashed))
        }
    }
}

/// Ends a `reverse` whose domU is not known to have arrived: prints what the peer has said, and
/// takes back the preparation if that is safe. `before` and `after` are this host before and after
/// the attempt.
fn handle_no_arrival(
    session: &Session<'_>,
    peer: &RemoteHost<'_>,
    before: &DomuSnapshot,
    after: &DomuSnapshot,
    reply: FetchReply,
    recording: &mut HistoryRecorder<'_>,
) -> CommandResult {
    let (context, host) = (session.context, &peer.host);
    let (us, domu) = (&before.host, &before.domu);
    if reply.was_cancelled {
        recording.note_cancelled();
    }
    let to = if reply.was_cancelled {
        To::Cancelled
    } else {
        To::Err
    };
    for line in &reply.printed_lines {
        context.console.say(to, line);
    }
    let is_peer_unchanged = match &reply.answer {
        Ok(code) => matches!(Exit::from_code(*code), Exit::Refused | Exit::Unreachable),
        Err(error) => error.has_changed_nothing(),
    };
    undo_preparation(session, peer, before, after, is_peer_unchanged)?;
    let (exit, text) = match reply.answer {
        // The peer reports a success that this host does not show.
        Ok(0) => (
            Exit::Undecided,
            msg!("{}: {}", us, after.describe_domains()),
        ),
        // The peer's lines, printed above, have explained the failure.
        Ok(code) if !reply.printed_lines.is_empty() => return Ok(Exit::from_code(code)),
        Ok(code) => {
            let why = msg!(
                "{} did not migrate {}, and gave no reason (exit {}).",
                host,
                domu,
                code
            );
            (Exit::from_code(code), why)
        }
        Err(error) if is_peer_unchanged => return Err(error.into()),
        Err(error) => (
            Exit::Undecided,
            msg!("{}\n{} may still be migrating.", error, domu),
        ),
    };
    Err(Failure::new(exit, text).with_advice(if is_peer_unchanged {
        Advice::See(format!("{} --dry-run", OwnCommand::Reverse(domu)))
    } else {
        Advice::recover(domu)
    }))
}

/// Takes back what [`prepare`] has done, if nothing of the domU has come here and it has stayed on
/// the peer. Anything else is left to `recover`. `before` and `after` are this host before and
/// after the attempt.
fn undo_preparation(
    session: &Session<'_>,
    peer: &RemoteHost<'_>,
    before: &DomuSnapshot,
    after: &DomuSnapshot,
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
    session.execute(&peer.host, &steps).map_err(failed)?;
    Ok(())
}

/// Asks the peer whether it still runs the domU, and has ended its attempt. A peer with a
/// migration key cleans up here after a failure, but a keyless one cannot.
fn has_stayed_on(peer: &RemoteHost<'_>, domu: &DomuName) -> bool {
    peer.inspect(domu, &[]).is_ok_and(|there| {
        there.running_domain().is_some()
            && !there.is_in_migration()
            && there.active_lock_holder().is_none()
    })
}

/// Saves that the domU is returning, before the peer is asked. For a peer without a migration key
/// it also sets DRBD's options here, which that peer cannot do. These options include fencing,
/// without which this host could be promoted after the link was cut.
fn prepare(
    session: &Session<'_>,
    send_method: SendMethod,
    here: &DomuSnapshot,
    host: &HostName,
) -> CommandResult<()> {
    let now = Moment::from(session.context.system.now());
    let mut entry = StateEntry::new(&here.domu, MigrationState::Returning, host, now);
    match send_method {
        SendMethod::WithKey => session
            .execute(host, &[Step::here(Action::WriteStateEntry(entry))])
            .map_err(|why| failed(msg!("{}\nNo changes made.", why))),
        SendMethod::Keyless => {
            entry.resources_to_restore = plan::resources_needing_dual_primary(here);
            // The peer refuses if the guest uses a disk that is down here.
            entry.resources_to_restore.retain(|name| {
                here.replica(name)
                    .is_some_and(|resource| resource.replica.is_up())
            });
            // `finish_for_keyless_peer` rebuilds the migration, with its home, from this entry.
            entry.home = here
                .state_entry
                .as_ref()
                .and_then(|before| before.home.clone());
            let allow = entry
                .resources_to_restore
                .clone()
                .into_iter()
                .map(Action::AllowTwoPrimaries);
            let actions = [Action::WriteStateEntry(entry)].into_iter().chain(allow);
            let steps: Vec<Step> = actions.map(Step::here).collect();
            session
                .execute(host, &steps)
                .map_err(|why| failed(why).with_advice(Advice::recover(&here.domu)))
        }
    }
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
        // The toolstack has run on the peer, so it has reported nothing here.
        let has_xl_reported_success = false;
        session.settle(&migration, has_xl_reported_success)?;
    }
    Ok(())
}

/// Fails if a disk of the domU is not Primary here. Without a migration key, nothing has checked
/// that at the handover.
fn check_disks(here: &DomuSnapshot) -> Result<(), Failure> {
    let domu = Domu::of(here);
    let Some(disk) = domu
        .here()
        .disks
        .iter()
        .find(|disk| domu.here().runs_on_secondary(disk))
    else {
        return Ok(());
    };
    let problem = Problem::RunningOnSecondary(disk.name().clone());
    let note = domu.problem_on(domu.here(), problem).note(&here.host);
    Err(Failure::with_subject(Exit::Undecided, &here.domu, note))
}

/// How the peer has ended a migration to this host.
struct FetchReply {
    /// The exit code of its command, or why there is none.
    answer: Result<i32, PeerError>,
    /// What it has printed about the result. That is printed here only if the domU has not arrived.
    printed_lines: Vec<String>,
    /// How long the migration has taken, as text for the operator.
    took: Message,
    /// How long the guest was paused, if the peer has said so.
    pause: Option<Duration>,
    /// The migration was cancelled, by `--timeout` here or by the peer.
    was_cancelled: bool,
}

/// Asks the peer to send the domU, and shows its progress until it has ended.
fn ask_to_send(
    session: &Session<'_>,
    peer: &RemoteHost<'_>,
    options: &[String],
    timeout: Option<Duration>,
) -> FetchReply {
    let (console, domu) = (session.context.console, &session.domu);
    let progress = RefCell::new(Progress::new(session.context, domu));
    let printed = RefCell::new(Vec::new());
    let has_peer_cancelled = Cell::new(false);
    // Takes each line of the peer. Progress is shown at once, and the rest is kept for later.
    let say = |to, line: &str| match to {
        To::Progress {
            sent_bytes,
            memory_bytes,
        } => {
            let mut progress = progress.borrow_mut();
            progress.sent(sent_bytes, memory_bytes);
            if progress.needs_lines() {
                console.say(to, line);
            }
        }
        To::Step => console.say(to, line),
        To::CopyTotals { sent_mib, wire_mib } => {
            console.say(to, line);
            wire::emit_event(session.context, domu, sent_mib, wire_mib);
        }
        To::PauseTime { pause_ms } => {
            progress.borrow_mut().pause = Some(Duration::from_millis(pause_ms.into()));
            if let Some(events) = session.context.events {
                let domu = domu.clone();
                events(&Event::Resumed { domu, pause_ms });
            }
        }
        To::Notice => progress.borrow().print_above_bar(|| console.say(to, line)),
        To::Cancelled => {
            has_peer_cancelled.set(true);
            printed.borrow_mut().push(line.to_string());
        }
        _ => printed.borrow_mut().push(line.to_string()),
    };
    let redirected = RedirectedConsole::new(console, &say);
    let system = session.context.system;
    let until = timeout.map(|time| system.clock() + time);
    let (mut is_cancelled, mut has_timed_out) = (false, false);
    // The closure is called while the peer works. It cancels the migration after a signal or at the
    // timeout, and tries again until there is a receiver to stop.
    let answer = peer.send_domu_here(&redirected, domu, options, &mut || {
        let is_late = until.is_some_and(|until| system.clock() >= until);
        if (session.context.should_stop() || is_late) && !is_cancelled {
            is_cancelled = stop_receiver(session.context, domu);
            has_timed_out = is_cancelled && is_late;
        }
    });
    if has_timed_out {
        let text = msg!("{}: {}", domu, transfer::timeout_message());
        printed
            .borrow_mut()
            .insert(0, console.language().text(&text));
    }
    let progress = progress.borrow();
    progress.clear_bar();
    FetchReply {
        answer,
        took: progress.timing_summary(),
        pause: progress.pause,
        was_cancelled: has_timed_out || has_peer_cancelled.get(),
        printed_lines: printed.take(),
    }
}

/// Tells the process that receives the memory here to refuse the domU, which it does unless the
/// source has given it away. Returns false if there is no such process: not yet, or never, as with
/// `xm`.
fn stop_receiver(context: Context<'_>, domu: &DomuName) -> bool {
    let lock = domu_lock::receive_lock_name(domu);
    let is_told = matches!(
        context.system.signal_lock_holder(&lock, LockSignal::Stop),
        Ok(true)
    );
    if is_told {
        context.warn(msg!("Cancelling the migration of {} ...", domu));
    }
    is_told
}
