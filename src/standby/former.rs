//! Tells a host that returns from the dead that its replicas have been replaced. DRBD cannot,
//! because it never connects to that host again.

use crate::core::fencing::DataState;
use crate::core::inventory::UnfinishedDisk;
use crate::core::report::message::Message;
use crate::core::stored::former_replica::{FormerReplica, MoveNews};
use crate::host::observe::hostname;
use crate::host::observe::inspect::drbd_state;
use crate::host::store::{disk_jobs, record};
use crate::peer::{PeerError, RemoteHost, ssh};
use crate::system::System;

pub(super) fn tell_former_hosts(system: &dyn System) -> Result<(), Message> {
    let mut waiting = record::known(system).former_replicas.clone();
    waiting.retain(|it| {
        let is_about_us = !it.now_on.is_empty();
        it.has_old_copy && !it.is_retired && (is_about_us || it.needs_outdating || !it.is_told)
    });
    if waiting.is_empty() {
        return Ok(());
    }
    let us = hostname::host(system)?;
    let drbd = drbd_state(system, &us);
    let jobs: Vec<UnfinishedDisk> = disk_jobs::read_all(system);
    let mut unanswered = Vec::new();
    for before in waiting {
        let configured = drbd.configured_resource(&before.resource);
        let replica = drbd.kernel_replica(&before.resource);
        let mut after = before.clone();
        if before.host == us {
            // The copy may have been removed or made anew by hand.
            after.has_old_copy = !drbd.read_errors.is_empty()
                || configured.is_some_and(|it| before.bars(&us, it, replica));
        } else if let Some(configured) = configured
            && !configured.has_host(&before.host)
            && !unanswered.contains(&before.host)
            && ssh::has_key(system, &us)
        {
            let has_job = jobs.iter().any(|job| job.resource == before.resource);
            let news = before.news(&us, configured, replica, has_job);
            let peer = RemoteHost::new(system, &us, &before.host);
            if tell(system, &peer, &mut after, news.as_ref()).is_err() {
                unanswered.push(before.host.clone());
            }
        }
        // A `disk` command may have changed the record meanwhile.
        record::remember(system, |record| {
            if let Some(saved) = record.former_replicas.iter_mut().find(|it| **it == before) {
                saved.clone_from(&after);
            }
        })?;
    }
    Ok(())
}

/// Records in `former` what has been achieved. The error is that of a host which lets nobody in.
fn tell(
    system: &dyn System,
    peer: &RemoteHost<'_>,
    former: &mut FormerReplica,
    news: Option<&MoveNews>,
) -> Result<(), PeerError> {
    let is_closed = |why: &PeerError| why.is_silence() || why.is_key_denied();
    if let Some(news) = news.filter(|_| !former.is_told) {
        match peer.tell_of_move(news) {
            Err(why) if is_closed(&why) => return Err(why),
            Err(why) if why.is_transient() => {}
            // Without the resource there is nothing to outdate, but its volume may be left.
            Ok(false) => (former.is_told, former.needs_outdating) = (true, false),
            // One that refuses is not asked each minute.
            Ok(true) | Err(_) => former.is_told = true,
        }
    }
    if former.needs_outdating {
        match peer.outdate(&former.resource) {
            Ok(DataState::Outdated | DataState::Inconsistent) => {
                system.log(&format!(
                    "{}: the old copy on {} is outdated",
                    former.resource, former.host
                ));
                former.needs_outdating = false;
            }
            Err(why) if is_closed(&why) => return Err(why),
            _ => {}
        }
    }
    Ok(())
}
