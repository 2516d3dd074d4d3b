//! Reconnects disconnected replicas during `recover`, if one of them provably has no changes. That
//! one is the *taker*, and the one whose data stays is the *keeper*.
//!
//! They are first connected as they are. Only if both have connected, and DRBD has disconnected
//! them again, is the taker told to discard its data. It is not told earlier because DRBD 9 keeps
//! that order until the next handshake, whenever that comes.

use crate::core::action::{Action, Step};
use crate::core::migration::reconnect::{self, Reconnect};
use crate::core::report::exit::CommandResult;
use crate::core::report::message::Message;
use crate::core::report::names::HostName;
use crate::core::view::{DomuView, ResourceView};
use crate::migration::recover::hosts;
use crate::migration::recover::third_replicas::HANDSHAKE_TIME;
use crate::migration::session::Session;
use crate::msg;
use crate::peer::RemoteHost;

/// Reconnects what it safely can, and returns whether it has tried anything. The caller reports
/// what is still disconnected afterwards.
pub(super) fn try_reconnect(session: &mut Session<'_>) -> CommandResult<bool> {
    let before = inspect(session)?;
    let mut disconnected = reconnect::find(&before);
    if disconnected.is_empty() {
        return Ok(false);
    }
    // First a plain connect. Each `retain` connects one side, and drops the resources for which
    // that fails. A keeper connects only if its taker has: alone it would stay Connecting, and no
    // longer show the split brain by being StandAlone.
    disconnected.retain(|it| {
        let connect = Action::ConnectTo(it.resource.clone(), it.keeper.clone());
        !taker_shows(ResourceView::is_standalone_towards, it, &before)
            || act(session, &it.taker, connect)
    });
    disconnected.retain(|it| connect_keeper(session, it));
    // What is disconnected again after the handshake is a split brain.
    let mut views = inspect_after_handshake(session)?;
    let mut resolved = Vec::new();
    for split in reconnect::find(&views) {
        let take = Action::TakeDataOf(split.resource.clone(), split.keeper.clone());
        if disconnected.contains(&split)
            && act(session, &split.taker, take)
            && connect_keeper(session, &split)
        {
            resolved.push(split);
        }
    }
    if !resolved.is_empty() {
        views = inspect_after_handshake(session)?;
    }
    for reconnect in &disconnected {
        if taker_shows(ResourceView::is_connected_to, reconnect, &views) {
            let was_split = resolved.contains(reconnect);
            session.context.out(describe(reconnect, was_split));
        }
    }
    Ok(true)
}

fn connect_keeper(session: &Session<'_>, reconnect: &Reconnect) -> bool {
    let connect = Action::ConnectTo(reconnect.resource.clone(), reconnect.taker.clone());
    act(session, &reconnect.keeper, connect)
}

fn inspect_after_handshake(session: &mut Session<'_>) -> CommandResult<Vec<DomuView>> {
    session.context.system.sleep_uninterrupted(HANDSHAKE_TIME);
    inspect(session)
}

/// The views of this host, and of the other hosts of the disks that answer.
fn inspect(session: &mut Session<'_>) -> CommandResult<Vec<DomuView>> {
    let here = session.inspect_here()?;
    let mut others = hosts::inspect_replicas(session.context, &here);
    if let Some(Ok(there)) = session.inspect_peer() {
        others.retain(|other| other.host != there.host);
        others.push(there);
    }
    Ok([here].into_iter().chain(others).collect())
}

/// Does an action on this host, on the session's peer or on a third host, and returns whether it
/// has succeeded. A failure is printed only with `-v`.
fn act(session: &Session<'_>, host: &HostName, action: Action) -> bool {
    let context = session.context;
    let peer = session.peer.as_ref();
    let done = if *host == session.us {
        session.execute(host, &[Step::here(action)])
    } else if peer.is_some_and(|peer| peer.host == *host) {
        session.execute(host, &[Step::there(action)])
    } else {
        context.step(msg!("  {}: {}", host, action.message()));
        session.may_have_changed.set(true);
        let third = RemoteHost::new(context.system, &session.us, host);
        third
            .act(&session.domu, &[action])
            .map_err(|error| error.message())
    };
    if let Err(why) = &done {
        context.step(msg!("  {}: failed: {}", host, why));
    }
    done.is_ok()
}

/// Whether the taker's link to the keeper is in this state.
fn taker_shows(
    has_state: fn(&ResourceView, &HostName) -> bool,
    reconnect: &Reconnect,
    views: &[DomuView],
) -> bool {
    let taker = views.iter().find(|it| it.host == reconnect.taker);
    let resource = taker.and_then(|view| view.any_replica(&reconnect.resource));
    resource.is_some_and(|resource| has_state(resource, &reconnect.keeper))
}

fn describe(reconnect: &Reconnect, was_split: bool) -> Message {
    let (resource, keeper, taker) = (&reconnect.resource, &reconnect.keeper, &reconnect.taker);
    if was_split {
        msg!(
            "DRBD {}: split brain resolved. {} had no changes, and gets the data of {}.",
            resource,
            taker,
            keeper
        )
    } else {
        msg!(
            "DRBD {}: {} is connected to {} again.",
            resource,
            taker,
            keeper
        )
    }
}
