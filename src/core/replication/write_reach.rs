//! Works out which replicas of a resource get the writes of a host, to tell whether the data of two
//! writers has diverged.
//!
//! A *writer* is a host on which the resource is Primary. Two writers have the same data while they
//! are connected. They have diverged if they are not, and each is cut off from a disk that the
//! other writes to.

use crate::core::drbd::links::DrbdLink;
use crate::core::report::names::HostName;

/// The hosts that get the writes of one host, and those that miss them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct WriteReach {
    /// The writer. In this file, "this host" means that one.
    host: HostName,
    /// The other hosts that have a disk, and to which this host is connected.
    reached: Vec<HostName>,
    /// The hosts that have a disk, and to which this host is not connected.
    missed: Vec<HostName>,
    /// This host is not connected to a disk for which drbd.conf names no host. That could be any
    /// disk.
    misses_unnamed: bool,
}

impl WriteReach {
    pub(crate) fn of(host: &HostName, links: &[DrbdLink<'_>]) -> WriteReach {
        let mut reach = WriteReach {
            host: host.clone(),
            reached: Vec::new(),
            missed: Vec::new(),
            misses_unnamed: false,
        };
        for link in links.iter().filter(|link| !link.is_diskless) {
            if link.is_connected() {
                reach.reached.extend(link.host().cloned());
            } else {
                reach.missed.extend(link.hosts.iter().cloned());
                reach.misses_unnamed |= link.hosts.is_empty();
            }
        }
        reach
    }

    /// Whether two of these writers each have data that the other lacks.
    pub(crate) fn any_diverged(writers: &[WriteReach]) -> bool {
        writers
            .iter()
            .any(|one| writers.iter().any(|other| one.has_diverged_from(other)))
    }

    fn has_diverged_from(&self, other: &WriteReach) -> bool {
        // `any_diverged` also compares each writer with itself.
        self.host != other.host && self.misses(other) && other.misses(self)
    }

    /// Whether this host is cut off from a disk that gets the writes of `writer`: the disk of
    /// `writer` itself, or that of a third host. Never so if the two writers are connected.
    fn misses(&self, writer: &WriteReach) -> bool {
        if self.reached.contains(&writer.host) {
            return false;
        }
        let mut written_to = writer.reached.iter().chain([&writer.host]);
        self.misses_unnamed || written_to.any(|host| self.missed.contains(host))
    }
}
