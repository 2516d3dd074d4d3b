//! Ends the resyncs that DRBD has left stuck. `core/fleet/diagnosis/stuck_resync.rs` decides.
//!
//! Every command that waits for a resync calls this. It goes only by what it has watched itself,
//! because two looks that are far apart may have met the beginnings of two healthy resyncs.
//!
//! A command calls this before its checks, which would refuse it because of the stuck resync. So a
//! link may be reconnected even if the command is then refused for another reason.

use super::{ATTEMPTS, reconnect, wait_until};
use crate::core::drbd::{Peer, Replica};
use crate::core::fleet::diagnosis::{Remedy, Standstill, may_have_standstill, standstills};
use crate::core::fleet::model::is_resyncing;
use crate::core::migration::by_hand::recover_afterwards;
use crate::core::replication::forgotten_writes::misses_writes;
use crate::core::replication::mismatch::HostReplica;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName, unique};
use crate::core::storage::all_resources_of;
use crate::drbd::{PeerConnection, invalidate};
use crate::host::context::Context;
use crate::host::observe::inspect::{DrbdState, HostState, drbd_state};
use crate::host::peers::Peers;
use crate::host::store::{domu_lists, owed_resyncs, resyncs};
use crate::msg;
use crate::system::poll::with_retries;
use crate::system::{SleepEnd, System, To};
use std::time::Duration;

const LOOK_INTERVAL: Duration = Duration::from_secs(3);

/// What has come of the stuck resyncs.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct StuckResyncs {
    /// A link was interrupted or resynced, so what the caller has read of DRBD is out of date.
    pub has_reconnected: bool,
    /// One could not be ended. That was printed, with advice.
    pub is_any_left: bool,
}

/// Ends the stuck resyncs of the disks in the domU's config.
pub(crate) fn end_of_domu(context: Context<'_>, here: &HostState, domu: &DomuName) -> StuckResyncs {
    let suspects = suspects_of(context, here, domu);
    end_of_resources(context, &here.host, domu, suspects)
}

/// Like [`end_of_domu`], but for all at once. What this host cannot end is not watched,
/// because the healthy domUs would wait for that.
pub(crate) fn end_of_batch(
    context: Context<'_>,
    here: &HostState,
    domus: &[DomuName],
) -> StuckResyncs {
    let with_suspects = |domu: &DomuName| (domu.clone(), suspects_of(context, here, domu));
    let wanted = Vec::from_iter(domus.iter().map(with_suspects));
    watch_own_links(context, &here.host, &wanted)
}

/// For the timer: ends those that keep a running guest's writes from a disk here.
pub(crate) fn end_where_writes_are_missed(context: Context<'_>, here: &HostState) {
    let replicas = here.drbd.replicas.iter();
    let missing = replicas.filter(|it| misses_writes(it) && may_have_standstill(it));
    let wanted = domu_lists::domus_on(context.system, missing);
    watch_own_links(context, &here.host, &wanted);
}

fn watch_own_links(
    context: Context<'_>,
    us: &HostName,
    wanted: &[(DomuName, Vec<ResourceName>)],
) -> StuckResyncs {
    watch(context, us, wanted, |it| it.link_to_end(us).is_some())
}

fn suspects_of(context: Context<'_>, here: &HostState, domu: &DomuName) -> Vec<ResourceName> {
    let mut names = suspects(&here.drbd.replicas);
    if !names.is_empty() {
        let (_, disks) = here.find_config(context.system, domu);
        names.retain(|it| all_resources_of(&disks).contains(&it));
    }
    names
}

fn suspects<'a>(replicas: impl IntoIterator<Item = &'a Replica>) -> Vec<ResourceName> {
    let found = replicas.into_iter().filter(|it| may_have_standstill(it));
    unique(found.map(|it| it.resource.clone()))
}

/// Ends the stuck resyncs of which these replicas show a sign. They may be those of any host, and
/// `us` is this one. It runs no program if they are at rest.
pub(crate) fn end<'a>(
    context: Context<'_>,
    us: &HostName,
    domu: &DomuName,
    replicas: impl IntoIterator<Item = &'a Replica>,
) -> StuckResyncs {
    end_of_resources(context, us, domu, suspects(replicas))
}

/// Asks the other ends in any case, because one of them may be the only one that shows the resync.
pub(crate) fn end_of_resources(
    context: Context<'_>,
    us: &HostName,
    domu: &DomuName,
    names: Vec<ResourceName>,
) -> StuckResyncs {
    watch(context, us, &[(domu.clone(), names)], |_| true)
}

/// Looks at all ends until each standstill of the first look has passed, or has proved to be stuck.
fn watch(
    context: Context<'_>,
    us: &HostName,
    wanted: &[(DomuName, Vec<ResourceName>)],
    matters: impl Fn(&Standstill<'_>) -> bool,
) -> StuckResyncs {
    let (system, mut result) = (context.system, StuckResyncs::default());
    if wanted.iter().all(|(_, names)| names.is_empty()) {
        return result;
    }
    let mut drbd = drbd_state(system, us);
    let mut first_look = None;
    loop {
        let (mut own, mut questions) = (Vec::new(), Vec::new());
        for (domu, names) in wanted {
            for name in names {
                let Some(mut here) = drbd.resource_without_options(name) else {
                    continue;
                };
                if may_have_standstill(&here.replica) {
                    drbd.add_generations(system, [&mut here.replica]);
                }
                for host in drbd.connected_hosts(name) {
                    questions.push((host, (domu.clone(), names.clone())));
                }
                own.push((domu, here));
            }
        }
        let mut peers = Peers::new(system, us);
        let questions = unique(questions);
        peers.ask_each(system, questions.iter().cloned());
        let mut found = Vec::new();
        for (domu, here) in &own {
            let mut ends = vec![HostReplica::of(us, here)];
            for (host, _) in questions.iter().filter(|(_, (about, _))| about == *domu) {
                if let Some(there) = peers.view(host, domu) {
                    let resource = there.any_replica(&here.replica.resource);
                    ends.extend(resource.map(|it| HostReplica::of(&there.host, it)));
                }
            }
            found.extend(standstills(&ends).into_iter().map(|it| (*domu, it)));
        }

        let identities = Vec::from_iter(found.iter().map(|(_, it)| it.identity()));
        let (since, lasting) = first_look.get_or_insert((system.clock(), identities.clone()));
        lasting.retain(|it| identities.contains(it));
        found.retain(|(_, it)| lasting.contains(&it.identity()) && matters(it));
        if found.is_empty() {
            return result;
        }
        // Then `status` knows at once how long it has lasted.
        resyncs::record_progress(system, &drbd.replicas);
        let watched = system.clock() - *since;
        if let Some((domu, stuck)) = found.iter().find(|(_, it)| it.is_stuck_after(watched)) {
            if let Err(note) = end_one(context, us, domu, &drbd, stuck, &mut result) {
                let Note { what, advice } = note.for_reader(us);
                context.print_with_advice(To::Err, &msg!("{}: {}", domu, what), &advice);
                result.is_any_left = true;
            }
            // Each link is tried once.
            for (_, done) in found.iter().filter(|(_, it)| it.shares_link_with(stuck)) {
                lasting.retain(|it| *it != done.identity());
            }
        } else if context.sleep(LOOK_INTERVAL) == SleepEnd::Interrupted {
            return result;
        }
        drbd = drbd.with_current_replicas(system);
    }
}

fn end_one(
    context: Context<'_>,
    us: &HostName,
    domu: &DomuName,
    drbd: &DrbdState,
    stuck: &Standstill<'_>,
    result: &mut StuckResyncs,
) -> Result<(), Note> {
    let (system, name) = (context.system, stuck.resource());
    let link = stuck.link_to_end(us).ok_or_else(|| stuck.note(domu))?;
    let with_see = |why| Note::new(why, [Advice::See("dmesg | grep drbd".to_string())]);
    if super::joined_sides::leave(system, link.near.replica, link.near.configured) {
        let what = msg!("DRBD {} is StandAlone", name);
        return Err(Note::new(what, [Advice::compare_sides()]));
    }
    let what = stuck.message();
    let text = match link.remedy {
        Remedy::Reconnect => msg!("{}: {}; reconnecting ...", domu, what),
        Remedy::ResyncToPeer => msg!("{}: {}; restarting it ...", domu, what),
        Remedy::FullResync | Remedy::ReconnectAndFullResync => {
            msg!("{}: {}; resyncing the whole disk here ...", domu, what)
        }
    };
    system.log(&text.english());
    context.warn_asker(text);
    result.has_reconnected = true;
    if link.near.configured.has_three_disks() {
        crate::host::act::routine_verify::owe(system, name);
    }

    let connection = PeerConnection {
        configured: link.near.configured,
        peer: link.peer,
    };
    if link.remedy == Remedy::ResyncToPeer {
        with_retries(system, ATTEMPTS, || connection.resync(system))
            .map_err(|why| with_see(why.into()))?;
        return await_connection(system, drbd, name, link.peer).map_err(with_see);
    }

    // DRBD keeps the marks for an Inconsistent disk, and trusts it only after a resync. Until it is
    // invalidated, the record stands in for that. So whatever interrupts this does no harm.
    let mut is_owed = link.remedy != Remedy::Reconnect;
    if is_owed {
        owed_resyncs::remember(system, name)?;
    }
    if link.remedy != Remedy::FullResync {
        let while_apart = || {
            if is_owed && invalidate(system, name).is_ok() {
                owed_resyncs::forget(system, name);
                is_owed = false;
            }
        };
        reconnect(system, name, &link.peer.name, link.far, while_apart)
            .and_then(|()| await_connection(system, drbd, name, link.peer))
            .map_err(with_see)?;
    }
    if is_owed {
        with_retries(system, ATTEMPTS, || connection.invalidate(system)).map_err(|why| {
            let mut note = with_see(msg!("DRBD {} on {} may lack writes: {}", name, us, why));
            note.advice.push(recover_afterwards(domu));
            note
        })?;
        owed_resyncs::forget(system, name);
        await_connection(system, drbd, name, link.peer).map_err(with_see)?;
    }
    Ok(())
}

/// Gives DRBD some time for the resync, too.
fn await_connection(
    system: &dyn System,
    drbd: &DrbdState,
    name: &ResourceName,
    peer: &Peer,
) -> Result<(), Message> {
    let is_connected = |now: &Replica| now.connected_peers().any(|it| it.name == peer.name);
    let is_over = |now: &Replica| is_connected(now) && !is_resyncing(now);
    if !is_connected(&wait_until(system, drbd, name, is_over)?) {
        return Err(msg!("DRBD {} has not connected.", name));
    }
    Ok(())
}
