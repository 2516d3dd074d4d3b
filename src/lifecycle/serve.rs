//! Answers a [`LifecycleRequest`] of a peer, for `migrate2`.
//!
//! `stop`, `start`, `forget`, a failover and a cold move send such requests for their steps on
//! another host. This host inspects the domU, asks [`permit`] whether that peer may request the
//! step, and then does it. Most requests are carried out under the domU's lock.

use crate::core::lifecycle::events::{PlacementEvent, PlacementWrite};
use crate::core::lifecycle::permission::permit;
use crate::core::protocol::lifecycle::LifecycleRequest;
use crate::core::report::exit::{Exit, Failure};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName};
use crate::core::stored::history::Operation;
use crate::core::view::DomuView;
use crate::host::act::shutdown::{OnSignal, shut_down};
use crate::host::context::Context;
use crate::host::placement;
use crate::host::stale_generations::own_entries;
use crate::host::store::config_copies;
use crate::host::store::history::HistoryRecorder;
use crate::lifecycle::{LockedDomu, forget, inspect};
use crate::migration::cold_steps;
use crate::peer::Answer;
use crate::xen;
use std::time::Duration;

/// Carries out a request. An error is a refusal: nothing was changed. The failure of a permitted
/// request is part of the answer.
pub(crate) fn answer(
    context: Context<'_>,
    peer: &HostName,
    domu: &DomuName,
    request: &LifecycleRequest,
) -> Result<Answer, Message> {
    let failure_text = |failure: Failure| failure.text();
    // `locked` keeps the lock until the request is carried out.
    let (unlocked, locked);
    let here = match request {
        // These two cannot take the domU's lock, because they come while it may be held:
        //
        // * `xen-drbd-auto` holds it when it is about to start the domU, and must still see the
        //   mark of a `stop` that comes then.
        // * When a domU that was taken over migrates here, the source passes the takeover on before
        //   it cleans up. A `reverse` or a `recover` here holds the lock during that time.
        LifecycleRequest::Mark(_) | LifecycleRequest::TakeOver(_) => {
            unlocked = inspect(context, domu).map_err(failure_text)?;
            &unlocked
        }
        // Unlike the others, this one is not refused for a domU that Pacemaker manages: the source
        // has shut the guest down by now. The target of a live migration does not refuse it either.
        LifecycleRequest::BootForColdMove(_) => {
            locked = LockedDomu::lock_even_if_externally_managed(context, domu, "migrate2")
                .map_err(failure_text)?;
            &locked.here
        }
        _ => {
            locked = LockedDomu::lock(context, domu, "migrate2").map_err(failure_text)?;
            &locked.here
        }
    };
    // Such a mark is not saved, so it needs no permission.
    if matches!(request, LifecycleRequest::Mark(_)) && !could_start(here) {
        return Ok(Answer::done(Vec::new(), None));
    }
    permit(request, here, peer)?;
    let began = context.system.clock();
    let history_entry = begin_history_entry(context, here, peer, request);
    let result = act(context, here, peer, request);
    if let Some(entry) = history_entry {
        entry.end(result.as_ref().map_or(Exit::Failed, |()| Exit::Done));
    }
    let ends_a_guest_here = matches!(
        request,
        LifecycleRequest::Stop(_) | LifecycleRequest::ConfirmColdMove
    );
    if ends_a_guest_here && result.is_ok() {
        // The answer has to arrive before the peer gives up. In a cold move the domain has lost its
        // name before this request, so any such domain may be the domU's.
        let until = began + Duration::from_secs(request.timeout_seconds() * 2 / 3);
        let has_time = |_: &_| context.system.clock() < until;
        xen::wait_until_freed(context.system, here.toolstack, has_time);
    }
    // The form of the answer is that for a list of actions, of which these requests have none.
    Ok(Answer::done(Vec::new(), result.err()))
}

/// Whether this host has anything from which it could start the domU. If not, it needs no mark to
/// keep it from doing so, and none is saved.
fn could_start(here: &DomuView) -> bool {
    here.config.found().is_some()
        || here.state_entry.is_some()
        || here.mark().is_some()
        || !here.domains.is_empty()
}

/// Begins the entry in `xen-migrate history`, for the requests that get one.
fn begin_history_entry<'a>(
    context: Context<'a>,
    here: &DomuView,
    peer: &HostName,
    request: &LifecycleRequest,
) -> Option<HistoryRecorder<'a>> {
    let begin = |operation| HistoryRecorder::begin(context, operation, &here.domu);
    let (us, entry) = (&here.host, here.state_entry.as_ref());
    let is_arriving = entry.is_some_and(|entry| entry.state.is_incoming());
    Some(match request {
        LifecycleRequest::Stop(_) => begin(Operation::Stop).with_source(us),
        LifecycleRequest::Forget => begin(Operation::Forget),
        LifecycleRequest::BootForColdMove(_) if is_arriving => {
            begin(Operation::Receive).with_source(peer).with_target(us)
        }
        // This host is the source, which starts the domU again after a failure.
        LifecycleRequest::BootForColdMove(_) => begin(Operation::Start).with_target(us),
        LifecycleRequest::ConfirmColdMove => begin(Operation::MigrateCold)
            .with_source(us)
            .with_target(peer),
        _ => return None,
    })
}

/// Carries out a request that was permitted.
fn act(
    context: Context<'_>,
    here: &DomuView,
    peer: &HostName,
    request: &LifecycleRequest,
) -> Result<(), Message> {
    let system = context.system;

    match request {
        // The steps of `stop`, `start`, `forget` and a failover.
        LifecycleRequest::Mark(mark) => {
            placement::record_here(system, here, PlacementEvent::MarkReceived(mark))
        }
        LifecycleRequest::Stop(timeout) => shut_down(context, here, *timeout, OnSignal::GiveUp),
        LifecycleRequest::Forget => forget::forget_here(system, here, false),
        LifecycleRequest::TakeOver(takeover) => {
            let write = PlacementWrite::TakeOver(takeover.clone());
            placement::save_here(system, &here.domu, &write)
        }
        LifecycleRequest::EndTakeover => {
            placement::save_here(system, &here.domu, &PlacementWrite::EndTakeover)
        }
        LifecycleRequest::AcceptOldData => {
            own_entries::forget(system, &here.domu, |name| here.any_replica(name).is_some())
        }
        LifecycleRequest::HideConfig => config_copies::hide(system, &here.domu),
        // The steps of a cold move: the source shuts the domU down, the target starts it, and the
        // source records that it has left.
        LifecycleRequest::HaltForColdMove(timeout, resources_to_disconnect) => {
            cold_steps::shut_down_for_move(context, here, peer, *timeout, resources_to_disconnect)
        }
        LifecycleRequest::BootForColdMove(used_resources) => {
            cold_steps::start_and_end_move(context, &here.domu, used_resources)
        }
        LifecycleRequest::ConfirmColdMove => cold_steps::end_move_on_source(context, &here.domu),
    }
}
