//! Records the roles that DRBD shows of the other hosts, for the time when it has lost them.

use crate::core::drbd::{DrbdVersion, Replica, ResourceConfig};
use crate::core::replication::unreplicated_writes::consent_path;
use crate::core::report::names::{HostName, ResourceName};
use crate::core::storage::all_resources_of;
use crate::core::stored::last_primary::{self, SeenRoles, StopSerials};
use crate::core::stored::state_file::Moment;
use crate::core::stored::watched_peers;
use crate::core::view::DomuView;
use crate::host::act::services::delete_or_log;
use crate::host::observe::hostname;
use crate::host::observe::inspect::{DrbdState, HostState};
use crate::host::store::{boot_record, domu_lists, domu_records, owed_resyncs, record};
use crate::system::System;
use std::cell::LazyCell;
use std::collections::BTreeMap;

pub(crate) fn remember(system: &dyn System, host_state: &HostState) {
    record_with(system, &host_state.drbd, &|name| {
        let mut domains = host_state.domains_with_disks(system);
        domains.any(|(_, disks)| all_resources_of(disks).contains(&name))
    });
}

/// For a caller that should not wait for the domains' disks. The next sync finds what was taken
/// over here.
pub(crate) fn record_without_domains(system: &dyn System, drbd: &DrbdState) {
    record_with(system, drbd, &|_| false);
}

/// Records the roles of one domU's disks, as after its migration.
pub(crate) fn record_of_domu(system: &dyn System, view: &DomuView) {
    let disks = &view.replicas;
    let replicas = Vec::from_iter(disks.iter().map(|it| it.replica.clone()));
    let configured = Vec::from_iter(disks.iter().map(|it| it.configured.clone()));
    let is_used_here = &|_: &_| view.running_domain().is_some();
    let is_kept = |name: &_| view.replica(name).is_none();
    save_roles(system, &replicas, &configured, is_used_here, is_kept);
}

/// Of the last Primaries of resources that are not `configured`, only those stay that are kept.
fn save_roles(
    system: &dyn System,
    replicas: &[Replica],
    configured: &[ResourceConfig],
    is_used_here: &dyn Fn(&ResourceName) -> bool,
    is_kept: impl Fn(&ResourceName) -> bool,
) {
    let stops = LazyCell::new(|| stops_by_resource(system));
    let seen = SeenRoles {
        replicas,
        configured,
        is_used_here,
        stops_on: &|name| stops.get(name).cloned().unwrap_or_default(),
    };
    let us = hostname::host(system);
    let _ = record::remember(system, |record| {
        if let Ok(us) = &us {
            last_primary::update_writers(&mut record.last_writers, us, &seen);
        }
        let changed = last_primary::update(&record.last_primaries, &seen);
        record.last_primaries.retain(|name, _| is_kept(name));
        record.last_primaries.extend(changed);
    });
}

/// Drops what was kept of hosts that are back, now that they have told of their guests themselves.
pub(crate) fn record_news_from(system: &dyn System, hosts: &[&HostName]) {
    let _ = record::remember(system, |record| {
        let records = &mut record.last_primaries;
        records.retain(|_, last| !last.has_let_go() || !hosts.contains(&&last.host));
    });
    let _ = boot_record::update(system, |record| {
        let all = &mut record.watched_peers;
        all.retain(|it| it.lost_at.is_none() || !hosts.contains(&&it.host));
    });
}

fn record_with(
    system: &dyn System,
    drbd: &DrbdState,
    is_used_here: &dyn Fn(&ResourceName) -> bool,
) {
    if drbd.major_version == Some(DrbdVersion::V9) {
        owed_resyncs::forget_spent(system, &drbd.replicas);
    }
    if !drbd.read_errors.is_empty() {
        return;
    }
    let (replicas, configured) = (&drbd.replicas, &drbd.conf.resources);
    let now = Moment::from(system.now()).0;
    let _ = boot_record::update(system, |record| {
        let all = &mut record.watched_peers;
        *all = watched_peers::update(all, replicas, configured, now);
    });
    save_roles(system, replicas, configured, is_used_here, |_| false);
}

/// For a guest that starts here, which the timer may never see.
pub(crate) fn record_own_writes(system: &dyn System, names: Vec<ResourceName>) {
    // A consent to a discard that has not happened must not cover these writes.
    for name in &names {
        delete_or_log(system, &consent_path(name));
        owed_resyncs::forget(system, name);
    }
    if let Ok(us) = hostname::host(system) {
        let _ = record::remember(system, |record| {
            for name in &names {
                record.last_writers.insert(name.clone(), us.clone());
            }
        });
    }
}

/// For a domain that ends here. It replaces no writer, because the domain of a failed migration has
/// its disks attached without ever running.
pub(crate) fn record_own_writes_if_unknown(system: &dyn System, name: &ResourceName) {
    if let Ok(us) = hostname::host(system) {
        let _ = record::remember(system, |record| {
            let writer = record.last_writers.entry(name.clone());
            writer.or_insert(us.clone());
        });
    }
}

/// The lists tell which domUs are on a resource, without any config being read.
fn stops_by_resource(system: &dyn System) -> BTreeMap<ResourceName, StopSerials> {
    let mut stops = BTreeMap::<_, StopSerials>::new();
    let mut marks = domu_records::marks(system);
    marks.retain(|_, mark| mark.off);
    if marks.is_empty() {
        return stops;
    }
    let own = domu_lists::read_own(system).list;
    let received = domu_lists::all_received(system);
    for (domu, mark) in marks {
        let lists = received.values().chain([&own]);
        let records = lists.filter_map(|list| list.current_record(&domu));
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
            record_own_writes(own, vec![format!("r{number}").parse().unwrap()]);
        };
        system.run_tasks(8, 8, &start, &|_, _| {});
        assert_eq!(record::known(&system).last_writers.len(), 8);
    }
}
