//! Outdates replicas over ssh while DRBD's link is down, on both ends of that request.
//! [`crate::core::drbd::outdating`] has the rules.

use crate::core::drbd::generation::DataGeneration;
use crate::core::drbd::links::DrbdLink;
use crate::core::drbd::outdating::{OutdateKind, OutdateRequest, may_go_on_alone, needs_outdating};
use crate::core::drbd::{Disk, Replica, Role};
use crate::core::inventory::Inventory;
use crate::core::replication::mismatch::{HostReplica, has_gone_on_alone};
use crate::core::replication::unreplicated_writes::consent_path;
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, ResourceName, unique};
use crate::core::stored::stale_generations::{OldGeneration, StaleGenerations};
use crate::core::stored::state_file::Moment;
use crate::host::act::services::delete_or_log;
use crate::host::observe::inspect::{DrbdState, drbd_state};
use crate::host::stale_generations::{Disks, own_entries};
use crate::host::store::boot_record::BootRecord;
use crate::host::store::brief_lock::brief_lock;
use crate::host::store::{boot_record, record, refused_resyncs, resyncs};
use crate::peer::RemoteHost;
use crate::system::{LockGuard, Look, System};
use crate::{drbd, msg};
use std::collections::BTreeMap;
use std::slice;
use std::time::Duration;

/// So many fit into a request, with names of up to 55 characters.
const RESOURCES_IN_A_REQUEST: usize = 40;

/// Whether a host may have gone on alone while this one was off, although DRBD calls the replica
/// UpToDate. It does so after a boot unless the link has fencing.
pub(crate) fn may_have_slept_through_writes(
    system: &dyn Look,
    here: &DrbdState,
    name: &ResourceName,
) -> bool {
    let is_idle =
        |it: &Replica| it.role == Role::Secondary && it.is_up_to_date() && !it.peer_is_primary();
    let mut absent = here.absent_links(name);
    absent.retain(|link| !link.has_fencing);
    if absent.is_empty()
        || !here.kernel_replica(name).is_some_and(is_idle)
        || !record::known(system).last_replicated.contains_key(name)
    {
        return false;
    }
    let watched = &boot_record::read(system).watched_peers;
    let is_accounted_for = |host: &HostName| {
        watched.iter().any(|it| it.is_about(name, host))
            || here.bitmap_uuids(system, name, host).is_some()
    };
    absent
        .iter()
        .any(|link| !link.host().is_some_and(is_accounted_for))
}

/// Whether the replica has every write, although DRBD calls it Outdated.
pub(crate) fn is_unwritten(
    disks: Disks<'_>,
    record: &StaleGenerations,
    name: &ResourceName,
) -> bool {
    let is_current = |own: &OldGeneration| {
        let mut old = record.old_generations(name).into_iter();
        disks.current(name).as_ref() == Some(own) && !old.any(|it| it.uuids.overlaps(&own.uuids))
    };
    let all = &boot_record::read(disks.system).unwritten;
    all.iter()
        .any(|own| own.resource == *name && is_current(own))
}

/// Forgets that of each replica that is not Outdated any more. The next mark may have another reason.
pub(crate) fn forget_lifted_marks(system: &dyn System, here: &DrbdState) {
    let is_marked = |own: &OldGeneration| {
        let volumes = here.kernel_replica(&own.resource).map(|it| &it.volumes);
        volumes.is_some_and(|all| all.iter().all(|it| it.disk == Disk::Outdated))
    };
    let forget = |record: &mut BootRecord| record.unwritten.retain(is_marked);
    system.log_error(boot_record::update(system, forget));
}

/// Held to make a bid and to answer a request, so that neither overlooks the other.
fn lock(system: &dyn System) -> Result<Box<dyn LockGuard + '_>, Message> {
    let limit = Duration::from_secs(20);
    Ok(brief_lock(system, "outdating", "outdating", limit)?)
}

/// Answers the request of `asker`. It succeeds only when DRBD shows all its resources as outdated,
/// and the older ones are recorded.
pub(crate) fn answer(
    system: &dyn System,
    us: &HostName,
    asker: &HostName,
    request: &OutdateRequest,
) -> Result<(), Message> {
    let _lock = lock(system)?;
    let names = Vec::from_iter(request.generations.keys().cloned());
    let has_bid = record::read(system).map_or(true, |record| {
        names.iter().any(|name| record.bids.contains(name))
    });
    let read = || {
        let mut here = drbd_state(system, us);
        let mut generations = here.generations(system, &names);
        for replica in &mut here.replicas {
            replica.data_generation = generations.remove(&replica.resource);
        }
        here
    };
    let judge = |here: &DrbdState| -> Result<Vec<_>, Message> {
        let files = &here.conf.resources;
        let due = request.resources_to_outdate((us, asker), &here.replicas, files, has_bid)?;
        Ok(due.into_iter().cloned().collect())
    };
    let before = read();
    let due = judge(&before)?;
    let metadata = before.metadata_of(&names);
    let disks = Disks {
        metadata: &metadata,
        ..before.disks(system, us)
    };
    boot_record::update(system, |record| {
        record.unwritten.retain(|it| !names.contains(&it.resource));
    })?;
    if request.kind == OutdateKind::Unwritten && due.is_empty() {
        for own in names.iter().filter_map(|name| disks.current(name)) {
            own_entries::take_back_outdated(system, &own)?;
            boot_record::update(system, |record| record.unwritten.push(own.clone()))?;
        }
        return Ok(());
    }
    let recorded = disks.record_outdated(system, request);
    drbd::outdate(system, before.major_version, &Vec::from_iter(&due))?;
    for name in due.iter().map(|file| &file.resource) {
        system.log(&format!("{name}: outdated, {asker} goes on alone"));
    }
    if due.is_empty() || judge(&read())?.is_empty() {
        recorded
    } else {
        Err(msg!("DRBD has not marked its data as outdated"))
    }
}

/// Has each of these hosts outdate its replica, or confirm that it has. Before the promotion of a
/// claim, equal replicas have to yield too, so that needs a bid.
pub(crate) fn outdate_for_claim(
    system: &dyn System,
    us: &HostName,
    before: &DrbdState,
    replicas: &[(ResourceName, HostName)],
    needs_bid: bool,
) -> Result<(), Message> {
    if replicas.is_empty() {
        return Ok(());
    }
    let names = &unique(replicas.iter().map(|(name, _)| name.clone()));
    let guard = lock(system)?;
    let here = before.clone().with_current_replicas(system);
    let generations = here.generations(system, names);
    for name in names {
        let replica = here.kernel_replica(name);
        if !replica.is_some_and(Replica::may_be_newest) || !generations.contains_key(name) {
            return Err(msg!("the data of DRBD {} here may be old", name));
        }
    }
    let make_bids = || record::update(system, |record| record.bids.extend(names.clone()));
    let has_bid = needs_bid && make_bids().is_ok();
    drop(guard);
    let kind = if has_bid {
        OutdateKind::Bid
    } else {
        OutdateKind::Older
    };
    for host in unique(replicas.iter().map(|(_, host)| host)) {
        let mut generations = generations.clone();
        generations.retain(|name, _| {
            replicas.contains(&(name.clone(), host.clone())) && here.is_cut_off_from(name, host)
        });
        if !generations.is_empty() {
            ask(&RemoteHost::new(system, us, host), generations, kind)?;
        }
    }
    Ok(())
}

/// After the rollback of such a claim: tells each host whose replica still has every write, so that
/// its failover needs no consent.
pub(crate) fn tell_of_rollback(
    system: &dyn System,
    us: &HostName,
    before: &DrbdState,
    replicas: &[(ResourceName, HostName)],
) {
    for (name, host) in replicas {
        let here = before.clone().with_current_replicas(system);
        let Some(ours) = here.resource_without_options(name) else {
            continue;
        };
        let is_idle = ours.replica.role == Role::Secondary && !ours.replica.peer_is_primary();
        if is_idle && ours.replica.may_be_newest() && ours.kib_written_without(host) == Some(0) {
            let generations = here.generations(system, slice::from_ref(name));
            let peer = RemoteHost::new(system, us, host);
            system.log_error(ask(&peer, generations, OutdateKind::Unwritten));
        }
    }
}

/// Outdates the replicas that have missed writes, on a host that has just answered. Returns those
/// that still look current there, and may be outdated a little later.
pub(crate) fn outdate_older_replicas(
    system: &dyn System,
    peer: &RemoteHost<'_>,
    here: &DrbdState,
    there: &Inventory,
) -> Vec<ResourceName> {
    let (mut open, mut due) = (Vec::new(), Vec::new());
    for theirs in &there.replicas {
        let name = &theirs.resource;
        // While the writes wait here, the other hosts may be the ones to go on.
        let may_go_on = here.resource_without_options(name).is_some_and(|it| {
            may_go_on_alone(&it.replica, &it.configured) && it.replica.suspended.is_empty()
        });
        let looks_current = theirs.role == Role::Secondary && needs_outdating(theirs);
        if may_go_on && looks_current && here.is_cut_off_from(name, &there.host) {
            open.push(name.clone());
            // It has yet to notice the loss.
            if !theirs.peer_is_primary() {
                due.push(name.clone());
            }
        }
    }
    let mut generations = Vec::from_iter(here.generations(system, &due));
    generations.retain(|(_, it)| !it.bitmap_uuids.is_empty());
    // A request fails as a whole, so after a failure each resource gets its own.
    let mut batches = Vec::from_iter(generations.chunks(RESOURCES_IN_A_REQUEST));
    while let Some(batch) = batches.pop() {
        match ask(peer, batch.iter().cloned().collect(), OutdateKind::Older) {
            Err(_) if batch.len() > 1 => batches.extend(batch.chunks(1)),
            asked => {
                open.retain(|name| batch.iter().all(|(it, _)| it != name));
                system.log_error(asked);
            }
        }
    }
    open
}

/// For the timer: outdates the replicas here without which a host that has just answered runs its
/// guests. That host's own timer may be off, or unable to log in here.
pub(crate) fn outdate_own_replicas(
    system: &dyn System,
    us: &HostName,
    here: &DrbdState,
    there: &Inventory,
) -> Result<(), Message> {
    let is_behind = |here: &DrbdState, theirs: HostReplica<'_>| {
        let ours = here.resource_without_options(&theirs.replica.resource);
        ours.is_some_and(|it| {
            needs_outdating(&it.replica) && has_gone_on_alone(theirs, HostReplica::of(us, &it))
        })
    };
    for replica in &there.replicas {
        let name = &replica.resource;
        let Some(configured) = there.resource_config(name) else {
            continue;
        };
        let theirs = HostReplica {
            host: &there.host,
            replica,
            configured,
        };
        if !is_behind(here, theirs) {
            continue;
        }
        let _lock = lock(system)?;
        let now = here.clone().with_current_replicas(system);
        if let Some(file) = now.configured_resource(name)
            && is_behind(&now, theirs)
        {
            drbd::outdate(system, now.major_version, &[file])?;
            system.log(&format!("{name}: outdated, {} goes on alone", there.host));
        }
    }
    Ok(())
}

fn ask(
    peer: &RemoteHost<'_>,
    generations: BTreeMap<ResourceName, DataGeneration>,
    kind: OutdateKind,
) -> Result<(), Message> {
    let answer = peer.outdate_by_generation(OutdateRequest { generations, kind });
    answer.map_err(|why| msg!("cannot outdate the other replicas: {}", why.message()))
}

/// For the timer: records which resources are replicated now and how far the resyncs have come, and
/// ends the bids for connected ones.
pub(crate) fn record_connections(system: &dyn System, here: &DrbdState) {
    resyncs::record_progress(system, &here.replicas);
    refused_resyncs::forget_settled(system, &here.replicas);
    let now = Moment::from(system.now());
    for replica in &here.replicas {
        // A consent to a discard that has not happened must not cover later writes.
        if replica.role == Role::Primary {
            delete_or_log(system, &consent_path(&replica.resource));
        }
    }
    let may_exist = |name: &ResourceName| {
        !here.read_errors.is_empty() || here.configured_resource(name).is_some()
    };
    let _ = record::remember(system, |record| {
        record.last_replicated.retain(|name, _| may_exist(name));
        for replica in &here.replicas {
            let name = &replica.resource;
            let mut links = replica.peers.iter().map(|peer| DrbdLink::of(peer, None));
            if replica.is_up_to_date() && links.any(|link| link.is_up_to_date()) {
                record.last_replicated.insert(name.clone(), now);
            }
            if replica.is_connected() {
                record.bids.remove(name);
            }
            if replica.role == Role::Primary || replica.peer_is_primary() {
                record.filled_peers.retain(|(filled, _)| filled != name);
            }
        }
    });
}
