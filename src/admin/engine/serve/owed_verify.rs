//! Keeps track on this host of whether a disk that grows owes a comparison of its replicas.
//! [`growing_disks`] says when it does.

use super::fill;
use crate::admin::engine::decide::job::{DiskJob, DiskWork};
use crate::admin::engine::decide::survey::HostDisks;
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::host::act::services::read;
use crate::host::observe::hostname;
use crate::host::store::growing_disks;
use crate::system::System;
use std::collections::{BTreeMap, BTreeSet};

pub(crate) fn is_owed(system: &dyn System, job: &DiskJob) -> bool {
    growing_disks::owed_verify(system, &job.resource).is_some()
}

/// From now on this host notices if it attaches the disk.
pub(crate) fn watch(system: &dyn System, job: &DiskJob, is_owed: bool) -> Result<(), Message> {
    let site = job
        .site(&hostname::host(system)?)
        .filter(|it| it.has_disks());
    let (DiskWork::Grow(size), Some(site)) = (&job.work, site) else {
        return Ok(());
    };
    // The volume that was attached may be another one, without the zeros.
    if self::is_owed(system, job) {
        fill::forget(system, job)?;
    }
    // The job's own command may add to the size.
    let resource = &job.resource;
    let command = OwnCommand::GrowDisk(resource, *size).to_string();
    growing_disks::save(system, resource, site.volumes[0].minor, command, is_owed)
}

/// Like [`watch`], but only on a host that watches already.
pub(crate) fn watch_again(
    system: &dyn System,
    job: &DiskJob,
    is_owed: bool,
) -> Result<(), Message> {
    if growing_disks::is_growing(system, &job.resource) {
        watch(system, job, is_owed)?;
    }
    Ok(())
}

/// The TCP connections of each growing disk, by the id of its job.
pub(crate) fn connections(
    system: &dyn System,
    host: &HostDisks,
) -> Result<BTreeMap<u32, BTreeSet<String>>, Message> {
    let mut growing = Vec::from_iter(&host.jobs);
    growing.retain(|it| matches!(it.work, DiskWork::Grow(_)));
    let mut found = BTreeMap::new();
    if growing.is_empty() {
        return Ok(found);
    }
    let mut table = Vec::new();
    for path in ["/proc/net/tcp", "/proc/net/tcp6"] {
        // A kernel without that protocol has no table.
        table.extend(read(system, path)?.unwrap_or_default());
    }
    let table = String::from_utf8_lossy(&table);
    for job in growing {
        // A `connection` of DRBD 9 may have other ports than its hosts.
        let ports = host
            .own_layout(&job.resource)
            .map_or(&[][..], |it| &it.ports);
        found.insert(job.id, established(&table, ports));
    }
    Ok(found)
}

/// Both ends of each connection in the kernel's table that has one of these ports.
fn established(table: &str, ports: &[u16]) -> BTreeSet<String> {
    const ESTABLISHED: &str = "01";
    let has_port = |end: &str| {
        ports
            .iter()
            .any(|port| end.ends_with(&format!(":{port:04X}")))
    };
    let mut connections = BTreeSet::new();
    for line in table.lines() {
        if let [_, own, other, ESTABLISHED, ..] = Vec::from_iter(line.split_whitespace())[..]
            && (has_port(own) || has_port(other))
        {
            connections.insert(format!("{own} {other}"));
        }
    }
    connections
}
