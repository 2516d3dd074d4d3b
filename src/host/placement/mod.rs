//! Saves where a domU belongs and whether it should run, on this host and on others.
//!
//! For an event such as a stop, a start or a failover, [`crate::core::lifecycle::events`] decides
//! on a [`PlacementChange`]: a list of writes, each for one host. This module carries them out, in
//! its own files or by a request to the peer. Nothing else writes a stop mark or a takeover.
//!
//! The functions named `record…` take an event, and have the change decided first. Those named
//! `save…` take what was decided already.

mod catch_up;
pub(crate) mod replica_move;

pub(crate) use crate::host::store::domu_records::marks;
pub(crate) use catch_up::relocate_takeovers;

use crate::core::action::Action;
use crate::core::fleet::model::Domu;
use crate::core::lifecycle::events::{
    HostWrite, OperatorCommand, PlacementChange, PlacementEvent, PlacementWrite, changes,
};
use crate::core::protocol::lifecycle::LifecycleRequest;
use crate::core::report::exit::{Failure, failed};
use crate::core::report::message::{Message, ToMessage};
use crate::core::report::names::{DomuName, HostName};
use crate::core::stored::state_file::{Moment, StateEntry};
use crate::core::view::DomuView;
use crate::host::context::Context;
use crate::host::store::{domu_records, history, record, state_file};
use crate::msg;
use crate::peer::{PeerError, RemoteHost};
use crate::system::System;

/// A write that has failed.
pub(crate) struct FailedPlacementWrite {
    pub host: HostName,
    pub write: PlacementWrite,
    pub error: SaveError,
    /// An earlier write of the same change has been made, or may have been.
    follows_a_change: bool,
}

/// Why a write has failed.
pub(crate) enum SaveError {
    Here(Message),
    OnPeer(PeerError),
}

impl SaveError {
    pub(crate) fn message(&self) -> Message {
        match self {
            SaveError::Here(why) => why.clone(),
            SaveError::OnPeer(error) => error.message(),
        }
    }
}

impl From<Box<FailedPlacementWrite>> for Failure {
    fn from(failed_write: Box<FailedPlacementWrite>) -> Failure {
        match failed_write.error {
            SaveError::Here(why) => failed(why),
            SaveError::OnPeer(error) if failed_write.follows_a_change => failed(error),
            SaveError::OnPeer(error) => error.into_failure_of_change(),
        }
    }
}

/// Describes the `stop` or `start` that runs on the host `us`, for the domU's mark: who has ordered
/// it, when and why.
pub(crate) fn stop_or_start_command(context: Context<'_>, us: &HostName) -> OperatorCommand {
    OperatorCommand {
        operator: history::requester(context).unwrap_or_else(|| us.to_string()),
        now: Moment::from(context.system.now()),
        reason: context.reason.map(str::to_string),
    }
}

/// Makes the writes of a change, on this host and on others. Returns the optional writes that have
/// failed. If a required write fails, that is the error, and the later ones are not tried.
pub(crate) fn save(
    system: &dyn System,
    change: &PlacementChange,
) -> Result<Vec<FailedPlacementWrite>, Box<FailedPlacementWrite>> {
    let mut failed_writes = Vec::new();
    let mut may_have_changed = false;
    for host_write in &change.writes {
        let saved = if host_write.host == change.us {
            save_here(system, &change.domu, &host_write.write).map_err(|why| {
                SaveError::Here(record::damage(system).map_or(why, |it| it.to_message()))
            })
        } else {
            save_on_peer(system, change, host_write).map_err(SaveError::OnPeer)
        };
        let follows_a_change = may_have_changed;
        may_have_changed |=
            !matches!(&saved, Err(SaveError::OnPeer(error)) if error.has_changed_nothing());
        let Err(error) = saved else { continue };
        let failed_write = FailedPlacementWrite {
            host: host_write.host.clone(),
            write: host_write.write.clone(),
            error,
            follows_a_change,
        };
        if host_write.is_required {
            return Err(Box::new(failed_write));
        }
        failed_writes.push(failed_write);
    }
    Ok(failed_writes)
}

/// Saves what an event changes. A write that fails is only a warning, and the command goes on.
pub(crate) fn record(context: Context<'_>, domu: &Domu<'_>, event: PlacementEvent<'_>) {
    save_or_warn(context, &changes(domu, event));
}

/// Like [`save`], but prints what that returns as warnings: the required write that has failed, or
/// else the optional ones.
pub(crate) fn save_or_warn(context: Context<'_>, change: &PlacementChange) {
    let failed_writes = save(context.system, change).unwrap_or_else(|required| vec![*required]);
    for failed_write in failed_writes {
        let why = failed_write.error.message();
        match failed_write.write {
            PlacementWrite::TakeOver(_) => {
                warn_of_unsaved_takeover(context, &change.domu, &failed_write.host, why)
            }
            _ => context.warn(msg!("Warning: {}", why)),
        }
    }
}

/// Saves what an event changes on this host, of which `here` is a view.
pub(crate) fn record_here(
    system: &dyn System,
    here: &DomuView,
    event: PlacementEvent<'_>,
) -> Result<(), Message> {
    // This `Domu` knows no other host, so every write is for this one.
    for host_write in changes(&Domu::of(here), event).writes {
        save_here(system, &here.domu, &host_write.write)?;
    }
    Ok(())
}

/// Makes one write on this host. It may be part of a change made here, or a peer's request.
pub(crate) fn save_here(
    system: &dyn System,
    domu: &DomuName,
    write: &PlacementWrite,
) -> Result<(), Message> {
    match write {
        PlacementWrite::Mark(mark) => record::update(system, |record| record.add_mark(domu, mark)),
        PlacementWrite::TakeOver(takeover) => domu_records::update(system, domu, |notes| {
            notes.takeover = Some(takeover.clone())
        }),
        PlacementWrite::EndTakeover => domu_records::update(system, domu, |notes| {
            notes.takeover = None;
            notes.has_accepted_local_disks = false;
        }),
        PlacementWrite::StartedAsStandby => {
            domu_records::update(system, domu, |notes| notes.is_started_as_standby = true)
        }
        // This record belongs to the takeover, so without one it ends up unset.
        PlacementWrite::AcceptLocalDisks => domu_records::update(system, domu, |notes| {
            notes.has_accepted_local_disks = notes.takeover.is_some()
        }),
        PlacementWrite::EndVisit(entry) => end_visit(system, entry),
    }
}

/// Removes the entry from the state file, unless it has changed.
fn end_visit(system: &dyn System, entry: &StateEntry) -> Result<(), Message> {
    Ok(state_file::update(system, |file| {
        // A migration may have begun since the decision.
        if file.state_entry(&entry.domu) == Some(entry) {
            file.remove_entry(&entry.domu);
        }
    })?)
}

fn save_on_peer(
    system: &dyn System,
    change: &PlacementChange,
    host_write: &HostWrite,
) -> Result<(), PeerError> {
    let peer = RemoteHost::new(system, &change.us, &host_write.address);
    let request = match &host_write.write {
        PlacementWrite::Mark(mark) => LifecycleRequest::Mark(mark.clone()),
        PlacementWrite::TakeOver(takeover) => LifecycleRequest::TakeOver(takeover.clone()),
        PlacementWrite::EndTakeover => LifecycleRequest::EndTakeover,
        // The action that clears the entry of a cancelled migration also clears that of a visit.
        PlacementWrite::EndVisit(_) => return peer.act(&change.domu, &[Action::EndArrivalOrVisit]),
        // Does not occur: a host decides on these writes only for itself.
        PlacementWrite::AcceptLocalDisks | PlacementWrite::StartedAsStandby => return Ok(()),
    };
    peer.request_lifecycle(&change.domu, &request)
}

/// Of the domUs that were started here for their homes, forgets those that have left this host.
pub(crate) fn end_starts_as_standby(system: &dyn System, has_left: impl Fn(&DomuName) -> bool) {
    for domu in domu_records::started_as_standby(system) {
        if has_left(&domu) {
            let ended = domu_records::update(system, &domu, |it| it.is_started_as_standby = false);
            system.log_error(ended);
        }
    }
}

/// Warns that a host runs a domU in place of its home, and has not saved that.
pub(crate) fn warn_of_unsaved_takeover(
    context: Context<'_>,
    domu: &DomuName,
    host: &HostName,
    why: Message,
) {
    context.warn(msg!(
        "Warning: {} will not start at boot on {}: {}",
        domu,
        host,
        why
    ));
}

/// Whether this host has saved a takeover of the domU. This only reads a file, so it is cheap.
/// Unlike `HostState::takeovers_in_force`, it also counts a domU whose disks another host uses by now.
pub(crate) fn has_takeover(system: &dyn System, domu: &DomuName) -> bool {
    domu_records::read(system, domu).takeover.is_some()
}
