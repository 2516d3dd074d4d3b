//! What two replicas agree on when they connect (`drbd_receiver.c`, `drbd_sync_handshake`).

use crate::model::drbd::replace;
use crate::model::sync::Comparison;
use crate::model::{Fleet, PeerLink, Replica};
use xen_drbd::core::drbd::{Connection, Disk, DrbdVersion, Replication, Role};

/// One of the two, as it was before they met.
struct End<'a> {
    host: &'a str,
    peer: &'a str,
    replica: Replica,
}

impl End<'_> {
    fn link(&self) -> &PeerLink {
        &self.replica.peers[self.peer]
    }

    fn is_primary(&self) -> bool {
        self.replica.role == Role::Primary
    }

    fn allows_two(&self) -> bool {
        self.replica.options.net(self.peer).two_primaries
    }

    fn is_beside_a_primary(&self) -> bool {
        let mut links = self.replica.connected();
        links.any(|(_, link)| link.seen_role == Role::Primary)
    }

    /// How good the state of its disk is; more is better.
    fn rank(&self) -> usize {
        let states = [Disk::Inconsistent, Disk::Outdated, Disk::Consistent];
        let worst = states.iter().position(|it| self.replica.disks.contains(it));
        worst.unwrap_or(states.len())
    }

    fn is_whole(&self) -> bool {
        let mut disks = self.replica.disks.iter();
        disks.all(|disk| matches!(disk, Disk::UpToDate | Disk::Consistent))
    }
}

/// The one of the two of which this is true, unless it is true of both.
fn only<'a>(ends: &'a [End<'a>; 2], is: impl Fn(&End<'_>) -> bool) -> Option<&'a End<'a>> {
    match ends {
        [first, second] if is(first) == is(second) => None,
        _ => ends.iter().find(|end| is(end)),
    }
}

/// The end whose changes are discarded after a split brain. The quorum comes before the policies,
/// and those before `--discard-my-data`.
fn loser<'a>(ends: &'a [End<'a>; 2]) -> Option<&'a End<'a>> {
    only(ends, |end| !end.replica.has_quorum())
        .or_else(|| loser_by_policy(ends))
        .or_else(|| only(ends, |end| end.link().discard))
}

fn loser_by_policy<'a>(ends: &'a [End<'a>; 2]) -> Option<&'a End<'a>> {
    let policies = &ends[0].replica.options.after_sb;
    if *policies != ends[1].replica.options.after_sb {
        return None;
    }
    let unchanged = ends
        .iter()
        .filter(|_| policies[0].as_deref() == Some("discard-zero-changes"))
        .find(|end| end.link().out_of_sync() == 0);
    let primaries = ends.iter().filter(|end| end.is_primary()).count();
    match (primaries, policies[1].as_deref()) {
        (0, _) => unchanged,
        (1, Some("consensus")) => unchanged.filter(|end| !end.is_primary()),
        (1, Some("discard-secondary")) => only(ends, |end| !end.is_primary()),
        _ => None,
    }
}

/// DRBD 9: the target of a resync between two disks of one generation (`drbd_uuid_compare`). Neither
/// the data nor the marks in the bitmaps count.
fn target_within_generation<'a>(ends: &'a [End<'a>; 2]) -> Option<&'a End<'a>> {
    // One still has a bitmap UUID for the other, which got the generation from a third host.
    only(ends, |end| !end.replica.has_gone_on_without(end.peer))
        .or_else(|| only(ends, |end| end.replica.disks.contains(&Disk::Inconsistent)))
        .or_else(|| target_after_lost_quorum(ends))
        .or_else(|| target_after_crash(ends))
}

/// DRBD 9: a Primary that has lost its quorum is the source for a peer that has booted since (rule
/// `lost-quorum`).
fn target_after_lost_quorum<'a>(ends: &'a [End<'a>; 2]) -> Option<&'a End<'a>> {
    only(ends, |end| !end.is_primary() || end.replica.has_quorum())
        .filter(|end| !end.is_primary() && !end.link().was_lost)
}

/// DRBD 9: a crashed Primary gets the data of a peer that has stayed up. If both were off, it is the
/// source (rule `both-off`). The states of the disks and the roles come before that.
fn target_after_crash<'a>(ends: &'a [End<'a>; 2]) -> Option<&'a End<'a>> {
    let has_crashed = |end: &End<'_>| end.replica.crashed && !end.link().was_lost;
    if !ends.iter().any(has_crashed) || ends.iter().all(End::is_primary) {
        return None;
    }
    let worst = ends[0].rank().min(ends[1].rank());
    only(ends, |end| end.rank() == worst)
        .or_else(|| only(ends, |end| !end.is_primary()))
        .or_else(|| only(ends, |end| !end.link().was_lost))
        .or_else(|| only(ends, |end| !end.replica.crashed))
        .or(ends.first())
}

/// Why their roles and options do not go together.
fn conflict(ends: &[End<'_>; 2]) -> Option<&'static str> {
    if ends[0].allows_two() != ends[1].allows_two() {
        return Some("incompatible allow-two-primaries settings");
    }
    if ends[0].allows_two() {
        return None;
    }
    if ends.iter().all(End::is_primary) {
        return Some("both Primary, which is not allowed");
    }
    let meets_two = ends
        .iter()
        .any(|end| end.is_primary() && end.is_beside_a_primary());
    meets_two.then_some("two others are Primary")
}

impl Fleet {
    pub(crate) fn handshake(&mut self, resource: &str, a: &str, b: &str) {
        let ends = [(a, b), (b, a)].map(|(host, peer)| End {
            host,
            peer,
            replica: self.replica(host, resource).expect("a replica").clone(),
        });
        if let Some(why) = conflict(&ends) {
            if ends.iter().all(End::is_primary)
                && let Some(frozen) = only(&ends, |end| !end.replica.has_quorum())
            {
                let replica = self.replica_mut(frozen.host, resource).expect("a replica");
                replace(&mut replica.disks, &Disk::UpToDate, &Disk::Outdated);
            }
            return self.refuse_connection(resource, a, b, why);
        }
        let meets_other_data = ends.iter().any(|end| {
            let exposed = self.exposed_by_primary(end.peer, resource);
            !end.replica.is_diskless() && exposed.is_some_and(|it| it != end.replica.current)
        });
        let is_v9 = self.host(a).drbd == DrbdVersion::V9;
        // `receive_uuids`: "Can only connect to data with current UUID".
        if meets_other_data && !is_v9 {
            return self.refuse_connection(resource, a, b, "the Primary has seen other data");
        }
        // A diskless replica is neither the source nor the target of a resync.
        let are_compared = !ends.iter().any(|end| end.replica.is_diskless());
        let comparison = self.compare(resource, a, b);
        let older = match comparison {
            _ if !are_compared => None,
            // DRBD 8: the bitmap of the one that has written has those blocks.
            Comparison::Same if !is_v9 && ends[0].replica.data != ends[1].replica.data => {
                only(&ends, |end| end.link().written == 0)
            }
            Comparison::Same => None,
            Comparison::FirstNewer => Some(&ends[1]),
            Comparison::SecondNewer => Some(&ends[0]),
            // "Unrelated data, aborting!" comes before all that could choose a loser.
            Comparison::SplitBrain if !ends[0].replica.is_related_to(&ends[1].replica) => {
                return self.refuse_connection(resource, a, b, "unrelated data");
            }
            Comparison::SplitBrain => match loser(&ends) {
                None => return self.refuse_connection(resource, a, b, "split brain"),
                loser => loser,
            },
        };
        if older.is_some_and(End::is_primary) {
            return self.refuse_connection(resource, a, b, "the older end is Primary");
        }
        let target = match older {
            None if are_compared && is_v9 => target_within_generation(&ends),
            // One lacks blocks, after an interrupted resync or with a new disk.
            None if are_compared => only(&ends, |end| !end.is_whole()),
            older => older,
        };
        let now = self.clock;
        for end in &ends {
            self.meet_diskless_primary(end.host, resource, end.peer);
            let replica = self.replica_mut(end.host, resource).expect("a replica");
            replica.stays_outdated = false;
            // "D_CONSISTENT and D_OUTDATED vanish when we get connected" (`sanitize_state`)
            if !is_v9 && !are_compared {
                replace(&mut replica.disks, &Disk::Outdated, &Disk::UpToDate);
            }
            replica.crashed &= is_v9 || !are_compared;
            let link = replica.peers.get_mut(end.peer).expect("a connection");
            link.state = Connection::Connected;
            link.connected_at = now;
            link.replication = Replication::Established;
            link.discard = false;
            link.suspended = false;
            link.silent_since = None;
            if target.is_none() && is_v9 && are_compared {
                // "cleared bm UUID and bitmap": the marks go, and nothing is copied.
                link.differing = 0;
                if ends
                    .iter()
                    .any(|it| it.replica.disks.contains(&Disk::Consistent))
                {
                    replace(&mut replica.disks, &Disk::Outdated, &Disk::Consistent);
                }
            }
            if target.is_none() && (are_compared || !is_v9) {
                replica.clear_bitmap(end.peer);
            }
        }
        self.log(format!("{a}–{b}: {resource} connected"));
        self.share_size_limit(resource, a, b);
        if target.is_none() && are_compared && !is_v9 && ends.iter().any(End::is_primary) {
            self.grow_without_resync(resource, a, b);
        }
        match target {
            Some(target) if comparison == Comparison::SplitBrain => {
                self.begin_sync(resource, target.peer, target.host)
            }
            Some(target) => self.begin_automatic_sync(resource, target.peer, target.host),
            None => self.refresh_seen(),
        }
    }

    fn refuse_connection(&mut self, resource: &str, a: &str, b: &str, why: &str) {
        for (host, peer) in [(a, b), (b, a)] {
            if let Some(link) = self.link_mut(host, resource, peer) {
                link.state = Connection::StandAlone;
                link.discard = false;
                link.forget();
            }
        }
        self.log(format!("{a}–{b}: {resource} StandAlone: {why}"));
    }
}
