//! DRBD 9's `quorum majority` (`drbd_state.c`, `calc_quorum`).
//!
//! Only disks vote. A tiebreaker keeps a quorum that exists, and gives none after a boot.

use crate::model::fencing::is_old;
use crate::model::{Fleet, Replica, Resource};
use xen_drbd::core::drbd::{Connection, Disk, Role};

/// The hosts of a resource, as one of them counts them.
#[derive(Default)]
struct Votes {
    present: usize,
    outdated: usize,
    unknown: usize,
    tiebreakers: usize,
    absent_tiebreakers: usize,
}

impl Votes {
    fn count(resource: &Resource, replica: &Replica) -> Votes {
        let mut votes = Votes {
            present: usize::from(!replica.is_diskless()),
            unknown: usize::from(replica.is_diskless() && !replica.client),
            ..Votes::default()
        };
        for (peer, link) in &replica.peers {
            let is_client = resource.on.get(peer).is_some_and(|other| other.client);
            let is_connected = link.state == Connection::Connected;
            // A host that has lost its own disk does not count on a peer without one.
            let lacks_disk = replica.is_diskless() && link.seen_disks.contains(&Disk::Diskless);
            if is_connected && (is_client || lacks_disk) {
                votes.tiebreakers += 1;
            } else if is_client {
                votes.absent_tiebreakers += 1;
            } else if is_connected {
                votes.present += 1;
            } else if is_old(&link.seen_disks) {
                votes.outdated += 1;
            } else {
                votes.unknown += 1;
            }
        }
        votes
    }

    fn are_enough(&self, had_quorum: bool) -> bool {
        // Absent hosts that are all Outdated cannot promote, so they lose their votes.
        let voters = if self.unknown == 0 {
            self.present
        } else {
            self.present + self.outdated + self.unknown
        };
        let is_tie = voters > 0 && 2 * self.present == voters;
        2 * self.present > voters
            || (is_tie && had_quorum && self.tiebreakers > self.absent_tiebreakers)
    }
}

fn has_quorum(resource: &Resource, replica: &Replica) -> bool {
    let has_quorate_peer = replica.connected().any(|(peer, link)| {
        link.is_up_to_date() && resource.on.get(peer).is_some_and(|other| other.quorate)
    });
    (replica.is_diskless() && has_quorate_peer)
        || Votes::count(resource, replica).are_enough(replica.quorate)
}

impl Fleet {
    pub(crate) fn count_votes(&mut self) {
        let mut resumed = Vec::new();
        for resource in &mut self.resources {
            let mut results = Vec::new();
            for (host, replica) in &resource.on {
                if replica.up
                    && replica.options.quorum
                    && has_quorum(resource, replica) != replica.quorate
                {
                    results.push((host.clone(), !replica.quorate));
                }
            }
            for (host, quorate) in results {
                let replica = resource.on.get_mut(&host).expect("just seen");
                let was_suspended = !replica.suspensions().is_empty();
                replica.quorate = quorate;
                replica.has_lost_quorum = !quorate && replica.role == Role::Primary;
                if was_suspended && replica.suspensions().is_empty() && replica.bump_on_write {
                    resumed.push((host, resource.name.clone()));
                }
            }
        }
        // The writes that have waited belong to a new generation (`susp_uuid`).
        for (host, resource) in resumed {
            self.begin_generation(&host, &resource);
        }
    }
}
