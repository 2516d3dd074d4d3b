//! The replicas of this host that `disk move` has replaced while it was dead. See
//! [`crate::core::stored::former_replica`].

use super::store::record::WholeRecord;
use crate::core::drbd::{Replica, ResourceConfig};
use crate::core::inventory::{Inventory, UnfinishedDisk, unfinished_move};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, ResourceName, join};
use crate::core::start::DiskDoubt;
use crate::core::stored::former_replica::{FormerReplica, MoveNews};
use crate::core::stored::stale_generations::OldGeneration;
use crate::host::act::services::write;
use crate::host::observe::hostname;
use crate::host::observe::inspect::{DrbdState, read_drbd_conf};
use crate::host::stale_generations;
use crate::host::store::{disk_jobs, record};
use crate::msg;
use crate::system::{Look, System};

/// The doubt that this replica is an old copy.
pub(crate) fn doubt(
    system: &dyn Look,
    record: &WholeRecord,
    replica: &Replica,
    configured: &ResourceConfig,
    is_record_writable: &dyn Fn() -> bool,
) -> Option<DiskDoubt> {
    let mut records = record.former_replicas.clone();
    records.retain(|it| it.resource == configured.resource);
    if !records.is_empty()
        && let Ok(us) = hostname::host(system)
        && let Some(own) = records
            .iter()
            .find(|it| it.bars(&us, configured, Some(replica)))
    {
        return Some(DiskDoubt::OldCopy(own.clone()));
    }
    // The other hosts never connect to an old copy again.
    if replica.is_up_to_date() || replica.is_connected() || is_record_writable() {
        return None;
    }
    let what = msg!("this host could not have saved the news of a move");
    let advice = Advice::Do(msg!("Make /var writable, and try again."));
    Some(DiskDoubt::MaybeOldCopy(Note::new(what, [advice])))
}

/// The records of the other hosts that may run a domU on an old copy.
pub(crate) fn possible_runners(system: &dyn Look, us: &HostName) -> Vec<FormerReplica> {
    let mut records = record::known(system).former_replicas.clone();
    records.retain(|it| it.may_run_a_domu(us));
    records
}

/// Exists if this host has been up since it turned away from the old host of a move.
fn presence_mark(resource: &ResourceName) -> String {
    format!("/run/xen-migrate/moving-{resource}")
}

pub(crate) fn record_presence(system: &dyn System, resource: &ResourceName) {
    let _ = write(system, &presence_mark(resource), b"");
}

/// Whether this host was down in an unfinished move, so that an old copy was the last whole one.
pub(crate) fn may_have_been_needed(system: &dyn Look, resource: &ResourceName) -> bool {
    let jobs: Vec<UnfinishedDisk> = disk_jobs::read_all(system);
    unfinished_move(&jobs, resource).is_some() && !system.exists(&presence_mark(resource))
}

/// The records of all old copies here.
pub(crate) fn all(system: &dyn System, us: &HostName, drbd: &DrbdState) -> Vec<FormerReplica> {
    let mut records = record::known(system).former_replicas.clone();
    records.retain(|it| {
        drbd.configured_resource(&it.resource)
            .is_some_and(|configured| it.bars(us, configured, drbd.kernel_replica(&it.resource)))
    });
    records
}

/// What failovers have left behind on hosts that DRBD has not met since.
pub(crate) fn abandoned_by_failovers(system: &dyn System, drbd: &DrbdState) -> Vec<OldGeneration> {
    let mut notes = Vec::from_iter(stale_generations::read(system).of_failovers().cloned());
    // A record outlasts the return of its host, but the bitmap's UUIDs do not.
    notes.retain(|note| {
        let name = &note.resource;
        let now = drbd.bitmap_uuids(system, name, &note.host);
        let is_up = drbd.kernel_replica(name).is_some_and(Replica::is_up);
        now.as_ref() == Some(&note.uuids) || (!is_up && drbd.configured_resource(name).is_some())
    });
    notes
}

/// Like [`all`], for this host's inventory.
pub(crate) fn in_inventory(system: &dyn System, here: &Inventory) -> Vec<FormerReplica> {
    let mut records = record::known(system).former_replicas.clone();
    records.retain(|it| {
        let mut configured = here.configured.iter();
        configured.any(|conf| it.bars(&here.host, conf, here.replica(&it.resource)))
    });
    records
}

/// Takes a peer's word for a move. A host of the resource could outdate it as well, and one with a
/// key for the fleet could stop its domU. Returns whether this host has such a copy.
pub(crate) fn take_news(
    system: &dyn System,
    peer: &HostName,
    has_fleet_key: bool,
    news: &MoveNews,
) -> Result<bool, Message> {
    let us = hostname::host(system)?;
    let drbd = read_drbd_conf(system, &us);
    if let Some(why) = drbd.conf_read_error() {
        return Err(Message::plain(why));
    }
    let Some(configured) = drbd.configured_resource(&news.resource) else {
        return Ok(false);
    };
    if !has_fleet_key && !configured.has_host(peer) {
        return Err(msg!("{} has no disk of DRBD {}", peer, news.resource));
    }
    save(system, &us, news)?;
    Ok(true)
}

/// Saves the moves away from this host of which the answers of the others tell.
pub(crate) fn learn_from_answers<'a>(
    system: &dyn System,
    us: &HostName,
    configured: &[ResourceConfig],
    answers: impl IntoIterator<Item = &'a Inventory>,
) {
    for news in answers.into_iter().flat_map(|there| there.news_for(us)) {
        if configured.iter().any(|it| it.resource == news.resource) {
            system.log_error(save(system, us, &news));
        }
    }
}

fn save(system: &dyn System, us: &HostName, news: &MoveNews) -> Result<(), Message> {
    let Some(record) = news.record_for(us, &record::known(system).former_replicas) else {
        return Ok(());
    };
    system.log(&format!(
        "{}: it has moved to {}, and the copy here is old",
        news.resource,
        join(&news.now_on, ", ")
    ));
    record::remember(system, |saved| {
        record.clone().put_into(&mut saved.former_replicas)
    })
}
