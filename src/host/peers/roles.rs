//! Notes the roles that DRBD shows of the other hosts, for the time when it has lost them.

use crate::core::drbd::ResourceConfig;
use crate::core::drbd::links::{DrbdLink, links};
use crate::core::replication::lone_writes::consent_path;
use crate::core::snapshot::DomuSnapshot;
use crate::core::storage::all_resources_of;
use crate::core::stored::last_primary::{self, SeenRoles, StopSerials};
use crate::core::stored::watched_peers;
use crate::core::words::names::{HostName, ResourceName};
use crate::host::act::services::{delete, exists};
use crate::host::observe::hostname;
use crate::host::observe::inspect::{DrbdState, HostState};
use crate::host::store::brief_lock::brief_lock;
use crate::host::store::records::{LAST_PRIMARIES, LAST_WRITERS, WATCHED_PEERS};
use crate::host::store::{domu_lists, domu_notes};
use crate::system::{LockGuard, System};
use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

pub(crate) fn note(system: &dyn System, host_state: &HostState) {
    note_with(system, &host_state.drbd, &|name| {
        let mut domains = host_state.domains_with_disks(system);
        domains.any(|(_, disks)| all_resources_of(disks).contains(&name))
    });
}

/// For a caller that should not wait for the domains' disks. The next sync finds what was taken
/// over here.
pub(crate) fn note_without_domains(system: &dyn System, drbd: &DrbdState) {
    note_with(system, drbd, &|_| false);
}

/// Notes the roles of one domU's disks, as after its migration.
pub(crate) fn note_of_domu(system: &dyn System, snapshot: &DomuSnapshot) {
    let disks = &snapshot.replicas;
    let stops = LazyCell::new(|| stops_by_resource(system));
    let seen = SeenRoles {
        replicas: &Vec::from_iter(disks.iter().map(|it| it.replica.clone())),
        configured: &Vec::from_iter(disks.iter().map(|it| it.configured.clone())),
        is_used_here: &|_| snapshot.running_domain().is_some(),
        stops_on: &|name| stops.get(name).cloned().unwrap_or_default(),
    };
    let _lock = lock(system);
    note_writers(system, &seen);
    let _ = LAST_PRIMARIES.update(system, |records| {
        let changed = last_primary::update(records, &seen);
        records.retain(|name, _| disks.iter().all(|it| it.replica.resource != *name));
        records.extend(changed);
    });
}

/// Drops what was kept of a host that is back, now that it has told of its guests itself.
pub(crate) fn note_news_from(system: &dyn System, host: &HostName) {
    let _lock = lock(system);
    let _ = LAST_PRIMARIES.update(system, |records| {
        records.retain(|_, last| !last.has_let_go() || !last.host.same_host(host));
    });
    let _ = WATCHED_PEERS.update(system, |all| {
        all.retain(|it| it.lost_at.is_none() || !it.host.same_host(host));
    });
}

fn note_with(system: &dyn System, drbd: &DrbdState, is_used_here: &dyn Fn(&ResourceName) -> bool) {
    if !drbd.read_errors.is_empty() {
        return;
    }
    let stops = LazyCell::new(|| stops_by_resource(system));
    let seen = SeenRoles {
        replicas: &drbd.replicas,
        configured: &drbd.conf.resources,
        is_used_here,
        stops_on: &|name| stops.get(name).cloned().unwrap_or_default(),
    };
    let _lock = lock(system);
    note_writers(system, &seen);
    let now = system.now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let _ = WATCHED_PEERS.update(system, |all| {
        *all = watched_peers::update(all, seen.replicas, seen.configured, now.as_secs());
    });
    // A damaged file can tell nothing that DRBD does not show now.
    let is_shown = |it: &ResourceConfig| {
        let replica = drbd.kernel_replica(&it.resource);
        replica.is_some_and(|replica| links(replica, Some(it)).iter().all(DrbdLink::is_connected))
    };
    if drbd.conf.resources.iter().all(is_shown) && LAST_PRIMARIES.read(system).is_err() {
        let _ = LAST_PRIMARIES.remove(system);
    }
    let _ = LAST_PRIMARIES.update(system, |records| {
        *records = last_primary::update(records, &seen);
    });
}

/// For a guest that starts here, which the timer may never see.
pub(crate) fn note_own_writes(system: &dyn System, names: Vec<ResourceName>) {
    // A consent to a discard that has not happened must not cover these writes.
    for path in names
        .iter()
        .map(consent_path)
        .filter(|it| exists(system, it))
    {
        system.log_error(delete(system, &path));
    }
    if let Ok(us) = hostname::host(system) {
        let _lock = lock(system);
        let entries = names.into_iter().map(|name| (name, us.clone()));
        let _ = LAST_WRITERS.update(system, |all| all.extend(entries));
    }
}

/// For a domain that ends here. It replaces no writer, because the domain of a failed migration has
/// its disks attached without ever running.
pub(crate) fn note_own_writes_if_unknown(system: &dyn System, name: &ResourceName) {
    if let Ok(us) = hostname::host(system) {
        let _lock = lock(system);
        let _ = LAST_WRITERS.update(system, |all| {
            all.entry(name.clone()).or_insert(us);
        });
    }
}

/// The starts of a failover note their writes side by side. A change is made even without the lock,
/// because an entry that stays old could permit a start.
fn lock(system: &dyn System) -> Option<Box<dyn LockGuard + '_>> {
    brief_lock(system, "roles", "noting the roles", Duration::from_secs(10)).ok()
}

fn note_writers(system: &dyn System, seen: &SeenRoles<'_>) {
    if let Ok(us) = hostname::host(system) {
        let _ = LAST_WRITERS.update(system, |all| last_primary::update_writers(all, &us, seen));
    }
}

/// The lists tell which domUs are on a resource, without any config being read.
fn stops_by_resource(system: &dyn System) -> BTreeMap<ResourceName, StopSerials> {
    let mut stops = BTreeMap::<_, StopSerials>::new();
    let mut marks = domu_notes::marks(system);
    marks.retain(|_, mark| mark.off);
    if marks.is_empty() {
        return stops;
    }
    let own = domu_lists::read_own(system).list;
    let received = domu_lists::all_received(system);
    for (domu, mark) in marks {
        let records = received
            .values()
            .chain([&own])
            .filter_map(|list| list.current_record(&domu));
        for resource in records.flat_map(|record| &record.resources) {
            let on_it = stops.entry(resource.clone()).or_default();
            on_it.insert(domu.clone(), mark.serial);
        }
    }
    stops
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::system::real::RealSystem;

    #[test]
    fn guests_that_start_side_by_side_all_leave_their_entry() {
        let root = tempfile::tempdir().unwrap();
        let system = RealSystem::new(Some(root.path().to_path_buf()));
        let kernel = root.path().join("proc/sys/kernel");
        std::fs::create_dir_all(&kernel).unwrap();
        std::fs::write(kernel.join("hostname"), "alpha").unwrap();
        let start = |number, own: &dyn System, _: &dyn Fn(_, &str)| {
            note_own_writes(own, vec![format!("r{number}").parse().unwrap()]);
        };
        system.run_tasks(8, 8, &start, &|_, _| {});
        assert_eq!(LAST_WRITERS.known_entries(&system).len(), 8);
    }
}
