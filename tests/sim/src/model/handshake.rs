//! What happens when two replicas connect. [`super::comparison`] finds the direction of a resync.

use crate::model::Fleet;
use crate::model::comparison::{Agreement, End, Ends, agreement_of_8, agreement_of_9, only};
use crate::model::disks::FencingFlag;
use crate::model::drbd::replace;
use crate::model::races::Race;
use crate::model::resource_files::TERMS;
use xen_drbd::core::drbd::{Connection, Disk, Replication, Role};

/// Why their roles and options do not go together.
fn conflict(ends: &Ends<'_>) -> Option<&'static str> {
    let differs = |name| ends[0].replica.options.term(name) != ends[1].replica.options.term(name);
    if ends[0].replica.file.is_some() && TERMS.into_iter().any(differs) {
        return Some("different verify-alg or shared-secret");
    }
    let allows_two = |end: &End<'_>| end.replica.options.net(end.peer).two_primaries;
    if only(ends, allows_two).is_some() {
        return Some("incompatible allow-two-primaries settings");
    }
    if allows_two(&ends[0]) {
        return None;
    }
    if ends.iter().all(End::is_primary) {
        return Some("both Primary, which is not allowed");
    }
    let knows_a_third = |end: &End<'_>| {
        let mut links = end.replica.connected();
        links.any(|(peer, link)| peer != end.peer && link.seen_role == Role::Primary)
    };
    let meets_two = ends.iter().any(End::is_primary) && ends.iter().any(knows_a_third);
    meets_two.then_some("two others are Primary")
}

/// A diskless replica is neither the source nor the target of a resync.
fn have_disks(ends: &Ends<'_>) -> bool {
    !ends.iter().any(|end| end.replica.is_diskless())
}

impl Fleet {
    pub(crate) fn handshake(&mut self, resource: &str, a: &str, b: &str) {
        self.finish_calls_of_last_connection(resource, [a, b]);
        let is_v9 = self.is_v9(a);
        if is_v9 {
            self.send_generations(a, resource, b);
            self.send_generations(b, resource, a);
        }
        let mut ends = self.ends(resource, a, b);
        for end in &mut ends {
            if end.generation != end.replica.current
                && self.races.happens(Race::ConnectsBeforeResyncBegins)
            {
                end.generation = end.replica.current;
            }
        }
        if ends.iter().all(End::is_primary)
            && conflict(&ends).is_some()
            && let Some(frozen) = only(&ends, |end| !end.replica.has_quorum())
        {
            let replica = self.replica_mut(ends[frozen].host, resource);
            let disks = &mut replica.expect("a replica").disks;
            replace(disks, &Disk::UpToDate, &Disk::Outdated);
        }
        let has_other_data = |end: &&End<'_>| {
            let exposed = self.exposed_by_primary(end.peer, resource);
            !end.replica.is_diskless() && exposed.is_some_and(|it| it != end.replica.current)
        };
        if !is_v9
            && conflict(&ends).is_none()
            && let Some(end) = ends.iter().find(has_other_data)
        {
            return self.turn_away(end.peer, resource, end.host);
        }
        if conflict(&ends).is_none()
            && have_disks(&ends)
            && !self.report_split_brain(resource, &ends)
        {
            return;
        }
        let resync = match self.agreement(resource, &ends) {
            Ok(resync) => resync,
            Err(why) => return self.refuse_connection(resource, a, b, why),
        };
        for (end, other) in [(&ends[0], &ends[1]), (&ends[1], &ends[0])] {
            let now = self.clock;
            let link = self.link_mut(end.host, resource, end.peer);
            let link = link.expect("a connection");
            link.state = Connection::Connected;
            link.connected_at = now;
            link.replication = Replication::Established;
            link.seen_role = other.replica.role.clone();
            link.seen_disks = other.replica.disks.clone();
            link.discard = false;
            link.suspended = false;
            link.silent_since = None;
        }
        self.log(format!("{a}–{b}: {resource} connected"));
        self.share_size_limit(resource, a, b);
        if is_v9 {
            self.join_9(resource, &ends, resync.map(|it| &ends[it.target]));
        } else {
            self.join_8(resource, &ends, resync.is_some());
        }
        match resync {
            Some(resync) => self.begin_agreed_sync(resource, &ends, resync),
            None => self.refresh_seen(),
        }
    }

    fn agreement(&self, resource: &str, ends: &Ends<'_>) -> Agreement {
        if let Some(why) = conflict(ends) {
            Err(why)
        } else if !have_disks(ends) {
            Ok(None)
        } else if self.is_v9(ends[0].host) {
            agreement_of_9(ends, false)
        } else {
            agreement_of_8(ends, self.compare(resource, ends[0].host, ends[0].peer))
        }
    }

    fn join_8(&mut self, resource: &str, ends: &Ends<'_>, needs_resync: bool) {
        for end in ends {
            self.meet_diskless_primary(end.host, resource, end.peer);
            let replica = self.replica_mut(end.host, resource).expect("a replica");
            if have_disks(ends) {
                replica.crashed = false;
            } else {
                // "D_CONSISTENT and D_OUTDATED vanish when we get connected" (`sanitize_state`)
                replace(&mut replica.disks, &Disk::Outdated, &Disk::UpToDate);
            }
            if !needs_resync && have_disks(ends) {
                replica.clear_bitmap(end.peer);
            }
        }
        if !needs_resync && have_disks(ends) && ends.iter().any(End::is_primary) {
            self.grow_without_resync(resource, ends[0].host, ends[0].peer);
        }
    }

    /// The rules of `sanitize_state` for a new connection.
    fn join_9(&mut self, resource: &str, ends: &Ends<'_>, target: Option<&End<'_>>) {
        for (end, other) in [(&ends[0], &ends[1]), (&ends[1], &ends[0])] {
            let replica = self.replica_mut(end.host, resource).expect("a replica");
            if target.is_none() && have_disks(ends) {
                if other.replica.is_stable() {
                    replica.follow(&other.replica.disks[0]);
                }
                // "cleared bm UUID and bitmap": the marks go, and nothing is copied.
                if replica.current == other.replica.current
                    && !ends.iter().any(|it| it.replica.is_inconsistent())
                {
                    replica.clear_bitmap(end.peer);
                    replica.peers.get_mut(end.peer).expect("a peer").differing = 0;
                }
            }
            self.trust_consistent_disk(end.host, resource, FencingFlag::AsConfigured);
            self.meet_diskless_primary(end.host, resource, end.peer);
            if let Some(primary) = self.far_primary(end.host, resource) {
                self.miss_writes_of(&primary, end.host, resource);
            }
            if other.is_primary() {
                self.abort_syncs_from_weak_sources(end.host, resource, end.peer);
                // It tells its peers that it is no longer stable.
                for peer in self.heard_peers(end.host, resource) {
                    if peer != end.peer || target.is_none() {
                        self.send_generations(end.host, resource, &peer);
                    }
                }
            }
        }
        if let Some(target) = target {
            let replica = self.replica_mut(target.host, resource).expect("a replica");
            replica.outdate();
        }
        // A Primary that regains its quorum begins its generation before any resync.
        self.count_votes();
    }

    /// DRBD 8: "Can only connect to data with current UUID" (`receive_uuids`). The other end has taken
    /// itself for connected by then, and so for the only good disk of that Primary.
    fn turn_away(&mut self, primary: &str, resource: &str, host: &str) {
        let link = self.link_mut(primary, resource, host).expect("a peer");
        link.state = Connection::StandAlone;
        let replica = self.replica_mut(host, resource).expect("a replica");
        replace(&mut replica.disks, &Disk::Consistent, &Disk::UpToDate);
        if replica.is_up_to_date() {
            self.write_without_peer(host, resource, primary);
        }
        let why = "the Primary has seen other data";
        self.log(format!("{primary}–{host}: {resource} StandAlone: {why}"));
    }

    fn refuse_connection(&mut self, resource: &str, a: &str, b: &str, why: &str) {
        for (host, peer) in [(a, b), (b, a)] {
            if let Some(link) = self.link_mut(host, resource, peer) {
                link.state = Connection::StandAlone;
                link.discard = false;
                link.forget();
            }
            if why == "split brain" {
                self.call_helper_soon("split-brain", host, resource, peer);
            }
            self.report_end_of_connection(host, resource, peer);
        }
        self.log(format!("{a}–{b}: {resource} StandAlone: {why}"));
    }
}
