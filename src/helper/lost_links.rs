//! After a lost link: records at once which replicas the guests here go on without, and has them
//! outdated over ssh.
//!
//! DRBD reports each resource by itself, and each end of a link notices the loss in its own time. So
//! one process serves all resources for a while, with one login to each standby. The timer makes up
//! for whatever is left after that.

use super::{TELL_STANDBYS, start_task};
use crate::core::drbd::outdating::may_go_on_alone;
use crate::core::drbd::{DrbdVersion, Replica, Role};
use crate::core::inventory::InventoryScope;
use crate::core::report::exit::{CommandResult, failed};
use crate::core::report::names::{HostName, ResourceName, unique};
use crate::core::storage::all_resources_of;
use crate::drbd::get_gi::{self, ReadAhead};
use crate::drbd::{argv, parse_show_all, replica_of, running_options};
use crate::host::act::services::{delete, write};
use crate::host::context::Context;
use crate::host::cut_links;
use crate::host::observe::hostname;
use crate::host::observe::inspect::{DrbdState, host_state};
use crate::host::stale_generations::{Disks, own_entries};
use crate::peer::{RemoteHost, ssh};
use crate::system::{SleepEnd, System};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// With DRBD's default `ping-int`, both ends of all links have noticed a loss within 11 seconds.
const TIME_TO_NOTICE: Duration = Duration::from_secs(30);

const INTERVAL: Duration = Duration::from_millis(500);

const LOCK: &str = "lost-links";

/// An empty file, which tells the holder of the lock to look again.
const NEW_EVENT: &str = "/run/xen-migrate/lost-link";

/// A resource, and a host that has a disk of it.
type Link = (ResourceName, HostName);

/// For DRBD's event. It also comes on a standby, and before a promotion.
pub(super) fn report(context: Context<'_>, resource: &str) {
    let system = context.system;
    if replica_of(system, resource).is_none_or(|it| it.role == Role::Primary) {
        system.log_error(write(system, NEW_EVENT, b""));
        if system.lock_holder(LOCK).is_none() {
            start_task(context, TELL_STANDBYS, resource);
        }
    }
}

pub(super) fn tell_standbys(context: Context<'_>) -> CommandResult<()> {
    let system = context.system;
    let mut watch = Watch {
        system,
        us: &hostname::host(system)?,
        recorded: BTreeSet::new(),
        told: BTreeSet::new(),
        standbys: BTreeMap::new(),
    };
    // The holder of the lock looks for new events after it has released that.
    while let Ok(lock) = system.lock(LOCK, "drbd-helper") {
        watch.follow_losses(context)?;
        drop(lock);
        if !system.exists(NEW_EVENT) || system.is_stop_requested() {
            break;
        }
    }
    Ok(())
}

struct Watch<'a> {
    system: &'a dyn System,
    us: &'a HostName,
    /// The lost links of which this host has a record.
    recorded: BTreeSet<Link>,
    /// Those for which nothing more can be done.
    told: BTreeSet<Link>,
    standbys: BTreeMap<HostName, RemoteHost<'a>>,
}

impl Watch<'_> {
    /// Ends when all is done or the time is over, or at a new event, which may be of a new guest.
    fn follow_losses(&mut self, context: Context<'_>) -> CommandResult<()> {
        let system = self.system;
        delete(system, NEW_EVENT).map_err(failed)?;
        let here = host_state(system, context.toolstack)?;
        let mut in_use = BTreeSet::new();
        for (_, disks) in here.domains_with_disks(system) {
            in_use.extend(all_resources_of(disks));
        }
        let until = system.clock() + TIME_TO_NOTICE;
        let mut drbd = here.drbd.clone();
        loop {
            drbd.replicas.retain(|it| in_use.contains(&it.resource));
            let is_done = self.handle_losses(&drbd) || system.clock() >= until;
            // The last wait is for the events that are still on their way.
            let is_stopped = context.sleep(INTERVAL) == SleepEnd::Interrupted;
            if is_done || is_stopped || system.exists(NEW_EVENT) {
                return Ok(());
            }
            drbd = drbd.with_current_replicas(system);
        }
    }

    /// Returns whether all is done: each loss is told, and a lost host has no link left to lose.
    fn handle_losses(&mut self, drbd: &DrbdState) -> bool {
        let (mut lost, mut connected) = (Vec::new(), Vec::new());
        for replica in drbd.replicas.iter().filter(|it| goes_on(drbd, it)) {
            for link in drbd.links_of(&replica.resource) {
                match link.host().filter(|_| !link.is_diskless) {
                    Some(host) if link.is_connected() => connected.push(host.clone()),
                    Some(host) => lost.push((replica.resource.clone(), host.clone())),
                    None => {}
                }
            }
        }
        self.recorded.retain(|it| lost.contains(it));
        self.told.retain(|it| lost.contains(it));
        if lost.iter().any(|it| !self.recorded.contains(it)) {
            self.record(drbd, &lost);
        }
        self.tell(drbd, &lost);
        lost.iter()
            .all(|it| self.told.contains(it) && !connected.contains(&it.1))
    }

    fn record(&mut self, drbd: &DrbdState, lost: &[Link]) {
        let system = self.system;
        let new = lost.iter().filter(|it| !self.recorded.contains(it));
        begin_generations(system, drbd, &unique(new.map(|(name, _)| name)));
        let disks = Disks {
            metadata: &ReadAhead::of(&drbd.conf.resources, &drbd.replicas),
            ..drbd.disks(system, self.us)
        };
        let mut replicas = Vec::from_iter(&drbd.replicas);
        replicas.retain(|it| goes_on(drbd, it));
        self.recorded
            .extend(disks.record_hosts_left_behind(system, &replicas));
        own_entries::record_forks(
            system,
            disks,
            &unique(lost.iter().map(|(name, _)| name.clone())),
        );
    }

    fn tell(&mut self, drbd: &DrbdState, lost: &[Link]) {
        let system = self.system;
        let untold = Vec::from_iter(lost.iter().filter(|it| !self.told.contains(it)));
        let hosts = unique(untold.iter().map(|(_, host)| host));
        if !ssh::has_key(system, self.us) {
            return self.told.extend(untold.into_iter().cloned());
        }
        let mut calls = Vec::new();
        for host in &hosts {
            let standby = self.standbys.entry((*host).clone());
            let log_in = || RemoteHost::with_shared_connection(system, self.us, host);
            calls.push(
                standby
                    .or_insert_with(log_in)
                    .survey_call(&InventoryScope::default()),
            );
        }
        for (host, output) in hosts.iter().zip(system.run_all(&calls, calls.len())) {
            let standby = &self.standbys[*host];
            let open = match standby.parse_inventory(output) {
                Ok(there) => cut_links::outdate_older_replicas(system, standby, drbd, &there),
                // It may be a short fault of the network.
                Err(why) if why.is_silence() => continue,
                Err(_) => Vec::new(),
            };
            let is_told = |(name, to): &&&Link| to == *host && !open.contains(name);
            self.told
                .extend(untold.iter().filter(is_told).map(|it| (*it).clone()));
        }
    }
}

/// While the writes wait here, the other hosts may be the ones to go on.
fn goes_on(drbd: &DrbdState, replica: &Replica) -> bool {
    let configured = drbd.configured_resource(&replica.resource);
    replica.role == Role::Primary
        && replica.suspended.is_empty()
        && configured.is_some_and(|it| may_go_on_alone(replica, it))
}

/// DRBD 9 begins a generation only with the guest's next request, and does not report that. In a
/// migration it is left to the guest, which may go on at the other end.
fn begin_generations(system: &dyn System, drbd: &DrbdState, names: &[&ResourceName]) {
    let Some(version @ DrbdVersion::V9) = drbd.major_version else {
        return;
    };
    let shown = parse_show_all(system.run(&argv::show_all()));
    for configured in names.iter().filter_map(|it| drbd.configured_resource(it)) {
        let Some(running) = running_options(system, version, configured, Some(&shown)) else {
            continue;
        };
        let mut options = running.connections.values().chain([&running.options]);
        if !options.any(|it| it.two_primaries)
            && let Err(why) = get_gi::begin_generation(system, configured)
        {
            system.log(&why.to_string());
        }
    }
}
