//! Works out which replicas of a resource get the writes of a host, to tell whether the data of two
//! writers has diverged.
//!
//! A *writer* is a host on which the resource is Primary. Two writers have the same data while they
//! are connected. They have diverged if they are not, and each is cut off from a disk that the
//! other writes to.

use crate::core::drbd::links::DrbdLink;
use crate::core::report::names::HostName;

/// Whether two of these writers, each with its links, have data that the other lacks.
pub(crate) fn any_diverged(writers: &[(&HostName, Vec<DrbdLink<'_>>)]) -> bool {
    writers.iter().any(|(one, links)| {
        let mut others = writers.iter().filter(|(other, _)| other != one);
        others.any(|(other, its_links)| {
            misses(links, other, its_links) && misses(its_links, one, links)
        })
    })
}

/// Whether the host with these `links` is cut off from a disk that gets the writes of `writer`: the
/// disk of `writer` itself, or that of a third host. Never so if the two are connected.
fn misses(links: &[DrbdLink<'_>], writer: &HostName, links_of_writer: &[DrbdLink<'_>]) -> bool {
    if reaches(links, writer) {
        return false;
    }
    let gets_its_writes = |host: &HostName| host == writer || reaches(links_of_writer, host);
    let mut missed = links
        .iter()
        .filter(|it| !it.is_diskless && !it.is_connected());
    // A disk for which drbd.conf names no host could be any disk.
    missed.any(|link| link.hosts.is_empty() || link.hosts.iter().any(gets_its_writes))
}

/// Whether the disk of `host` gets the writes that go over these links.
fn reaches(links: &[DrbdLink<'_>], host: &HostName) -> bool {
    let mut hosts = links.iter().filter_map(DrbdLink::connected_host_with_disk);
    hosts.any(|it| it == host)
}
