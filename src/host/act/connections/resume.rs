//! Connects the links again that DRBD 8.4 has given up for want of its address, once that is back.

use super::connect_all;
use crate::core::drbd::links::links;
use crate::core::inventory::unfinished_move;
use crate::core::words::message::Message;
use crate::core::words::names::ResourceName;
use crate::drbd;
use crate::host::act::actions::ActionContext;
use crate::host::observe::hostname;
use crate::host::observe::inspect::{DrbdState, drbd_state};
use crate::host::store::declared::GIVEN_UP;
use crate::host::store::disk_jobs;
use crate::system::System;
use crate::system::poll::Poll;
use std::collections::BTreeSet;
use std::time::Duration;

/// For the timer. A link that a person or a split brain has ended stays as it is.
pub(crate) fn resume_dark_links(system: &dyn System) -> Result<(), Message> {
    let mut waiting = BTreeSet::new();
    if drbd::has_standalone_minor(system) {
        let here = drbd_state(system, &hostname::host(system)?);
        here.check_was_read()?;
        for replica in here.replicas.iter().filter(|it| it.has_given_up) {
            if !resume(system, &here, &replica.resource) {
                waiting.insert(replica.resource.clone());
            }
        }
    }
    if GIVEN_UP.known_entries(system) == waiting {
        return Ok(());
    }
    GIVEN_UP.save(system, &waiting)
}

/// For a failover, which takes a silent link for evidence. That holds only once the link has tried.
pub(crate) fn resume_and_await_peers(system: &dyn System) -> Result<(), Message> {
    /// DRBD tries every ten seconds.
    const TIME_TO_CONNECT: Duration = Duration::from_secs(12);
    if !drbd::has_standalone_minor(system) {
        return Ok(());
    }
    let here = drbd_state(system, &hostname::host(system)?);
    let mut resumed = Vec::from_iter(
        here.replicas
            .iter()
            .filter(|it| it.has_given_up)
            .map(|it| &it.resource),
    );
    resumed.retain(|name| resume(system, &here, name));
    let poll = Poll::new(system, TIME_TO_CONNECT, Duration::from_millis(500));
    while !resumed.is_empty() && poll.pause() {
        let replicas = here.query_replicas(system)?;
        resumed.retain(|name| {
            !replicas
                .iter()
                .any(|it| it.resource == **name && it.is_connected())
        });
    }
    Ok(())
}

/// Returns whether DRBD is trying again.
fn resume(system: &dyn System, here: &DrbdState, name: &ResourceName) -> bool {
    let Some(resource) = here.resource_without_options(name) else {
        return false;
    };
    // A move of the disk makes its own connection.
    if resource.configured.missing_address.is_some()
        || unfinished_move(&disk_jobs::read_all(system), name).is_some()
    {
        return false;
    }
    let links = links(&resource.replica, Some(&resource.configured));
    // The permit may have to ask the peer. That request needs a domU, and any name will do.
    let (Some(partner), Ok(domu)) = (links.first().and_then(|it| it.host()), "drbd".parse()) else {
        return false;
    };
    let context = ActionContext {
        domu,
        partner: partner.clone(),
        toolstack: None,
        drbd: Some(here.clone()),
        replicas: Vec::new(),
    };
    let result = connect_all(system, &context, name);
    system.log(&match &result {
        Ok(()) => format!("{name}: its address is back, connecting"),
        Err(why) => format!("{name}: its address is back, but {}", why.english()),
    });
    result.is_ok()
}
