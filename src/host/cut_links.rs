//! Outdates replicas over ssh while DRBD's link is down, on both ends of that request.
//! [`crate::core::drbd::outdating`] has the rules.

use crate::core::drbd::Role;
use crate::core::drbd::generation::DataGeneration;
use crate::core::drbd::links::DrbdLink;
use crate::core::drbd::outdating::{OutdateRequest, may_go_on_alone, needs_outdating};
use crate::core::host_facts::contact::Ability;
use crate::core::inventory::Inventory;
use crate::core::stored::status_file::Moment;
use crate::core::words::message::Message;
use crate::core::words::names::{HostName, ResourceName, unique};
use crate::host::act::services::{delete, exists, write};
use crate::host::observe::inspect::{DrbdState, drbd_state};
use crate::host::outdated_data;
use crate::host::store::brief_lock::brief_lock;
use crate::host::store::record::{IfFull, Record, Rules};
use crate::host::store::resyncs;
use crate::peer::RemoteHost;
use crate::system::{LockGuard, System};
use crate::{drbd, msg};
use std::collections::BTreeMap;
use std::time::Duration;

/// The file is empty, so a full disk still takes it.
fn bid_path(name: &ResourceName) -> String {
    format!("/var/lib/xen-migrate/bid-{name}")
}

/// When the timer has last seen each replica here UpToDate beside another. It is only shown.
pub(crate) const LAST_REPLICATED: Record<BTreeMap<ResourceName, Moment>> = Record::new(
    "/var/lib/xen-migrate/last-replicated.json",
    Rules {
        if_full: IfFull::SpareFile,
        ..Rules::CACHE
    },
);

/// Held to make a bid and to answer a request, so that neither overlooks the other.
fn lock(system: &dyn System) -> Result<Box<dyn LockGuard + '_>, Message> {
    Ok(brief_lock(
        system,
        "outdating",
        "outdating",
        Duration::from_secs(20),
    )?)
}

/// Answers the request of `asker`. It succeeds only when DRBD shows all its resources as outdated,
/// and the older ones are noted.
pub(crate) fn answer(
    system: &dyn System,
    us: &HostName,
    asker: &HostName,
    request: &OutdateRequest,
) -> Result<(), Message> {
    let _lock = lock(system)?;
    let names = Vec::from_iter(request.generations.keys().cloned());
    let has_bid = names.iter().any(|name| exists(system, &bid_path(name)));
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
    let noted = outdated_data::note_own(system, us, &before, request);
    for file in &due {
        drbd::outdate(system, before.major_version, file)?;
        system.log(&format!(
            "{}: outdated, {asker} goes on alone",
            file.resource
        ));
    }
    if due.is_empty() || judge(&read())?.is_empty() {
        noted
    } else {
        Err(msg!("DRBD has not marked its data as outdated"))
    }
}

/// Has each absent host outdate its replicas of these resources, or confirm that it has. Before the
/// promotion of a claim, equal replicas have to yield too, so that needs a bid.
pub(crate) fn outdate_for_claim(
    system: &dyn System,
    us: &HostName,
    before: &DrbdState,
    names: &[ResourceName],
    needs_bid: bool,
) -> Result<(), Message> {
    if names.is_empty() {
        return Ok(());
    }
    let guard = lock(system)?;
    let here = before.clone().with_current_replicas(system);
    let generations = here.generations(system, names);
    for name in names {
        let is_current = here
            .kernel_replica(name)
            .is_some_and(|it| it.may_be_newest());
        if !is_current || !generations.contains_key(name) {
            return Err(msg!("the data of DRBD {} here may be old", name));
        }
    }
    let has_bid = needs_bid
        && names
            .iter()
            .all(|it| write(system, &bid_path(it), b"").is_ok());
    drop(guard);
    let links = names.iter().flat_map(|name| here.absent_links(name));
    for host in unique(links.flat_map(|link| link.hosts)) {
        let mut generations = generations.clone();
        generations.retain(|name, _| here.is_cut_off_from(name, &host));
        ask(system, us, &host, generations, has_bid)?;
    }
    Ok(())
}

/// For the timer: outdates the replicas that have missed writes, on a host that has just answered.
pub(crate) fn outdate_older_replicas(
    system: &dyn System,
    us: &HostName,
    here: &DrbdState,
    there: &Inventory,
) {
    if !there.release().supports(Ability::OutdatesByGeneration) {
        return;
    }
    let mut names = Vec::new();
    for theirs in &there.replicas {
        let name = &theirs.resource;
        // While the writes wait here, the other hosts may be the ones to go on.
        let may_go_on = here.resource_without_options(name).is_some_and(|it| {
            may_go_on_alone(&it.replica, &it.configured) && it.replica.suspended.is_empty()
        });
        let looks_current = theirs.role == Role::Secondary && needs_outdating(theirs);
        if may_go_on && looks_current && here.is_cut_off_from(name, &there.host) {
            names.push(name.clone());
        }
    }
    for (name, generation) in here.generations(system, &names) {
        // A request fails as a whole, so each resource gets its own.
        if !generation.bitmap_uuids.is_empty()
            && let Err(why) = ask(system, us, &there.host, [(name, generation)].into(), false)
        {
            system.log(&why.english());
        }
    }
}

fn ask(
    system: &dyn System,
    us: &HostName,
    host: &HostName,
    generations: BTreeMap<ResourceName, DataGeneration>,
    has_bid: bool,
) -> Result<(), Message> {
    let request = OutdateRequest {
        generations,
        has_bid,
    };
    let answer = RemoteHost::new(system, us, host).outdate_by_generation(request);
    answer.map_err(|why| msg!("cannot outdate the other replicas: {}", why.message()))
}

/// For the timer: notes which resources are replicated now and how far the resyncs have come, and
/// ends the bids for connected ones.
pub(crate) fn note_connections(system: &dyn System, here: &DrbdState) {
    resyncs::note_progress(system, &here.replicas);
    let now = Moment::from(system.now());
    let mut all = LAST_REPLICATED.known_entries(system);
    all.retain(|name, _| !here.read_errors.is_empty() || here.configured_resource(name).is_some());
    for replica in &here.replicas {
        let mut links = replica.peers.iter().map(|peer| DrbdLink::of(peer, None));
        if replica.is_up_to_date() && links.any(|link| link.is_up_to_date()) {
            all.insert(replica.resource.clone(), now);
        }
        let bid = bid_path(&replica.resource);
        if replica.is_connected() && exists(system, &bid) {
            let _ = delete(system, &bid);
        }
    }
    let _ = LAST_REPLICATED.update(system, |saved| *saved = all);
}
