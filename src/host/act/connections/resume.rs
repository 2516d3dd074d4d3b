//! Connects the links again that DRBD 8.4 has given up for want of its address, once that is back.

use crate::core::drbd::links::links;
use crate::core::inventory::unfinished_move;
use crate::core::report::message::Message;
use crate::core::report::names::ResourceName;
use crate::drbd;
use crate::host::act::actions::ActionContext;
use crate::host::observe::hostname;
use crate::host::observe::inspect::{DrbdState, drbd_state};
use crate::host::store::boot_record::{self, GivenUp};
use crate::host::store::disk_jobs;
use crate::system::System;
use crate::system::poll::{Poll, with_retries};
use std::collections::BTreeMap;
use std::time::Duration;

/// For the timer. A link that a person or a split brain has ended stays as it is.
pub(crate) fn resume_given_up_links(system: &dyn System) -> Result<(), Message> {
    resume_all(system).map(drop)
}

/// Returns the resources that DRBD is trying to connect again.
fn resume_all(system: &dyn System) -> Result<Vec<ResourceName>, Message> {
    let (mut resumed, mut given_up) = (Vec::new(), BTreeMap::new());
    if drbd::has_standalone_minor(system) {
        let here = drbd_state(system, &hostname::host(system)?);
        here.check_was_read()?;
        for replica in here.replicas.iter().filter(|it| it.has_given_up) {
            let name = replica.resource.clone();
            match resume(system, &here, &name) {
                Ok(()) => resumed.push(name),
                Err(state) => drop(given_up.insert(name, state)),
            }
        }
    }
    system.log_error(boot_record::update(system, |record| {
        record.given_up.clone_from(&given_up)
    }));
    Ok(resumed)
}

/// For `recover`, and for a failover, to which a silent link is evidence only once it has tried.
pub(crate) fn resume_and_await_peers(system: &dyn System) -> Result<(), Message> {
    /// DRBD tries every ten seconds.
    const TIME_TO_CONNECT: Duration = Duration::from_secs(12);
    let mut resumed = resume_all(system)?;
    if resumed.is_empty() {
        return Ok(());
    }
    let here = drbd_state(system, &hostname::host(system)?);
    let poll = Poll::new(system, TIME_TO_CONNECT, Duration::from_millis(500));
    while !resumed.is_empty() && poll.pause() {
        let replicas = here.query_replicas(system)?;
        for replica in replicas.iter().filter(|it| it.is_connected()) {
            resumed.retain(|name| *name != replica.resource);
        }
    }
    Ok(())
}

fn resume(system: &dyn System, here: &DrbdState, name: &ResourceName) -> Result<(), GivenUp> {
    let Some(resource) = here.resource_without_options(name) else {
        return Err(GivenUp::Waiting);
    };
    // A move of the disk makes its own connection.
    if resource.configured.missing_address.is_some()
        || unfinished_move(&disk_jobs::read_all(system), name).is_some()
    {
        return Err(GivenUp::Waiting);
    }
    let links = links(&resource.replica, Some(&resource.configured));
    // The permit may have to ask the peer. That request needs a domU, and any name will do.
    let (Some(partner), Ok(domu)) = (links.first().and_then(|it| it.host()), "drbd".parse()) else {
        return Err(GivenUp::Waiting);
    };
    let context = ActionContext {
        system,
        domu: &domu,
        partner,
        toolstack: None,
        drbd: Some(here.clone()),
        replicas: Vec::new(),
    };
    let result = with_retries(system, 2, || context.connect_all(name));
    system.log(&match &result {
        Ok(()) => format!("{name}: its address is back, connecting"),
        Err(why) => format!("{name}: its address is back, but {}", why.english()),
    });
    result.map_err(|_| GivenUp::NotResumed)
}
