//! Does the steps of a migration that a peer controls. Each is an [`Action`], and is done only if
//! [`permit`] finds that the state of this host allows it.
//!
//! Reading that state, the [`HostState`], is slow. So a series of actions that are all
//! [bookkeeping](is_bookkeeping) shares one reading, and only the state file is read again between
//! them. Any other action gets a new reading, and so does the action after it.

use crate::core::action::Action;
use crate::core::migration::authorize::permit;
use crate::core::report::exit::Exit;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::stored::history::Operation;
use crate::core::stored::state_file::StateEntry;
use crate::host::act::actions::ActionContext;
use crate::host::context::Context;
use crate::host::observe::hostname;
use crate::host::observe::inspect::{self, HostState, ViewPurpose};
use crate::host::store::domu_lock::lock_name;
use crate::host::store::history::HistoryRecorder;
use crate::host::store::{maintenance, state_file};
use crate::msg;
use crate::peer::Answer;
use crate::system::System;

/// Checks and does the actions in their order, up to the first that fails. The answer names those
/// that were done.
pub(super) fn run_actions(
    context: Context<'_>,
    peer: &HostName,
    domu: &DomuName,
    actions: &[Action],
) -> Result<Answer, Message> {
    let system = context.system;
    let announces_domu = |action: &Action| matches!(action, Action::ExpectIncoming { .. });
    if actions.iter().any(announces_domu)
        && let Some(why) = maintenance::why_host_refuses_domus(system)
    {
        return Err(why);
    }
    let mut action_context = ActionContext::new(context, domu, peer);
    let mut done = Vec::new();
    let mut shared_state = None;
    if only_records_arrival(system, domu, actions)? {
        // `RecordArrival` looks at DRBD only for options that remain to be restored. There are
        // none, and no other action follows, so DRBD need not be read at all.
        shared_state = Some(inspect::host_state_without_drbd(system, context.toolstack)?);
    }
    for action in actions {
        let earlier_state = shared_state.take().filter(|_| is_bookkeeping(action));
        let result = match host_state_if_permitted(&action_context, action, earlier_state) {
            Ok(host_state) => {
                // Bookkeeping works with the state of DRBD that it was checked against. Any other
                // action reads DRBD anew.
                action_context.drbd = is_bookkeeping(action).then(|| host_state.drbd.clone());
                let result = action_context.perform(action);
                if result.is_ok() && *action == Action::RecordArrival {
                    let entry_before = host_state.state_file.state_entry(domu);
                    add_arrival_to_history(context, &host_state.host, entry_before);
                }
                shared_state = is_bookkeeping(action).then_some(host_state);
                result
            }
            // A refusal tells the peer that nothing has changed, so only the first action can be
            // refused. For a later one the same error is reported as a failure.
            Err(why) if done.is_empty() => return Err(why),
            Err(why) => Err(why),
        };
        log_action(&action_context, action, &result);
        if let Err(why) = result {
            let failure = msg!("{}: {}", action.message(), why);
            return Ok(Answer::done(done, Some(failure)));
        }
        done.extend(action.to_request_word());
    }
    Ok(Answer::done(done, None))
}

/// Whether an action changes only the state file or options of DRBD, and no domain and no role.
fn is_bookkeeping(action: &Action) -> bool {
    matches!(
        action,
        Action::ExpectIncoming { .. }
            | Action::AllowTwoPrimaries(_)
            | Action::RestoreOptions(_)
            | Action::RecordArrival
    )
}

/// Whether `RecordArrival` is the only action, and the state file has no resource of the domU whose
/// options are still to be restored.
fn only_records_arrival(
    system: &dyn System,
    domu: &DomuName,
    actions: &[Action],
) -> Result<bool, Message> {
    if actions != [Action::RecordArrival] {
        return Ok(false);
    }
    let us = hostname::host(system)?;
    let state_file = state_file::read(system, &us)?;
    Ok(state_file
        .state_entry(domu)
        .is_none_or(|entry| entry.resources_to_restore.is_empty()))
}

/// Returns the state of this host, or why that state does not permit the action. With an
/// `earlier_state`, only the state file is read again.
fn host_state_if_permitted(
    context: &ActionContext<'_>,
    action: &Action,
    earlier_state: Option<HostState>,
) -> Result<HostState, Message> {
    let (system, domu) = (context.system, context.domu);
    let host_state = match earlier_state {
        Some(earlier_state) => earlier_state.with_state_file_reloaded(system)?,
        None => inspect::host_state(system, context.toolstack)?,
    };
    let resources = resources_of_action(action);
    let entry = host_state.state_file.state_entry(domu);
    let view = if minimal_view_suffices(action, &resources, entry) {
        host_state.minimal_view(system, domu, &resources)
    } else {
        host_state.view(system, domu, &resources, ViewPurpose::General)?
    };
    permit(action, &view, context.partner)?;
    Ok(host_state)
}

/// Whether [`permit`] can judge an action on these resources from a minimal view, which lacks
/// the domU's disks and DRBD's options. `entry` is the domU's entry in the state file.
///
/// The options are needed only for a promotion. The disks are needed only to tell whether a
/// resource belongs to the migration that the entry records.
fn minimal_view_suffices(
    action: &Action,
    resources: &[ResourceName],
    entry: Option<&StateEntry>,
) -> bool {
    match (action, entry) {
        (Action::Promote(_), _) => false,
        // This begins a migration, and itself names the resources that belong to it.
        (Action::ExpectIncoming { .. }, _) => true,
        // There is no migration to which a resource could belong.
        (_, None) => true,
        // A resource that the entry lists belongs to its migration, whatever the disks are.
        (_, Some(entry)) => resources
            .iter()
            .all(|name| entry.resources_to_restore.contains(name)),
    }
}

/// The resources that a peer names in its request for this action.
fn resources_of_action(action: &Action) -> Vec<ResourceName> {
    match action {
        Action::ExpectIncoming {
            resources_to_restore,
            ..
        } => resources_to_restore.clone(),
        Action::AllowTwoPrimaries(r)
        | Action::DisconnectThirdHosts(r)
        | Action::RestoreOptions(r)
        | Action::Connect(r)
        | Action::ConnectTo(r, _)
        | Action::TakeDataOf(r, _)
        | Action::Resync(r, _)
        | Action::Promote(r)
        | Action::Demote(r) => vec![r.clone()],
        Action::WriteStateEntry(_)
        | Action::RemoveStateEntry
        | Action::SendDomu(_)
        | Action::Destroy { .. }
        | Action::AdoptIncoming { .. }
        | Action::Unpause { .. }
        | Action::Resume { .. }
        | Action::StopReceiver
        | Action::RecordArrival
        | Action::EndArrivalOrVisit => vec![],
    }
}

/// Logs an action with its result.
pub(super) fn log_action(
    context: &ActionContext<'_>,
    action: &Action,
    result: &Result<(), Message>,
) {
    let (system, domu, peer) = (context.system, context.domu, context.partner);
    let why = match result {
        Ok(()) => String::new(),
        Err(why) => format!(": {}", why.english()),
    };
    system.log(&format!("migrate2: {domu}, for {peer}: {action}{why}"));
}

/// Adds a domU's arrival to the history. `entry_before` is its state entry before `RecordArrival`.
pub(super) fn add_arrival_to_history(
    context: Context<'_>,
    us: &HostName,
    entry_before: Option<&StateEntry>,
) {
    // Unless that entry was in flight, no domU has arrived, and the action has only cleaned up.
    let Some(entry) = entry_before.filter(|entry| entry.state.is_in_flight()) else {
        return;
    };
    // A `reverse` on this host holds the domU's lock, and writes to the history itself.
    if context
        .system
        .lock_holder(&lock_name(&entry.domu))
        .is_none()
    {
        let recording = HistoryRecorder::begin(context, Operation::Receive, &entry.domu)
            .backdated_to(entry.since);
        recording
            .with_source(&entry.host)
            .with_target(us)
            .end(Exit::Done);
    }
}
