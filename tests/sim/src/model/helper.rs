//! When the kernel calls its `usermode_helper`, and what follows from that. The stories 97 and 98 of
//! tests/real show the same on DRBD 9.2 and 8.4.
//!
//! DRBD waits for the helper in the middle of a handshake, while all else goes on. So the helper
//! runs on the fleet as it is at that moment, and takes none of the others' time.

use crate::Lab;
use crate::model::comparison::{Ends, Strategy, by_disk_states, strategy};
use crate::model::sync::Comparison;
use crate::model::{Fleet, HandlerCall};
use xen_drbd::core::drbd::{Connection, Replication};

pub const PARAMETER: &str = "/sys/module/drbd/parameters/usermode_helper";
pub const OUR_HELPER: &str = "/usr/local/lib/xen-drbd/drbd-helper";

/// The exit code of a `drbdadm` that does not know the handler. DRBD ignores it, but only from
/// `before-resync-source` (`drbd_start_resync`).
const UNKNOWN_HANDLER: i32 = 3;

impl Fleet {
    fn has_our_helper(&self, host: &str) -> bool {
        let host = self.host(host);
        let helper = host.files.text(PARAMETER).unwrap_or_default();
        host.powered && helper.trim() == OUR_HELPER && host.files.access(OUR_HELPER).is_ok()
    }

    /// Runs the helper, and returns its exit code. The handlers of drbd.conf are not its part here.
    fn call_helper(&mut self, event: &str, host: &str, resource: &str, peer: &str) -> i32 {
        if self.time_in_helper.is_some() || !self.has_our_helper(host) {
            return 0;
        }
        let (Some(found), Some(other)) = (self.resource(resource), self.replica(peer, resource))
        else {
            return 0;
        };
        let mut operand = resource.to_string();
        let mut words = Vec::new();
        if self.is_v9(host) {
            words.push(format!("DRBD_PEER_NODE_ID={}", other.node_id));
        } else if event != "fence-peer" {
            operand = format!("minor-{}", found.volumes_on(host)[0].minor);
        }
        words.extend([OUR_HELPER, event, &operand].map(String::from));

        // Faults are planned by the numbers of the events, and the journal tells of the commands.
        let (events, next_pid, random_state) = (self.events, self.next_pid, self.random_state);
        let mut journal = std::mem::take(&mut self.journal);
        self.time_in_helper = Some(0);
        let lab = Lab::from_fleet(std::mem::take(self));
        let code = lab.run_helper(host, &words);
        *self = lab.with(std::mem::take);
        self.time_in_helper = None;
        let is_call = |line: &String| line.contains("] ") && !line.contains("] log: ");
        journal.extend(self.journal.drain(..).filter(|line| !is_call(line)));
        self.journal = journal;
        (self.events, self.next_pid, self.random_state) = (events, next_pid, random_state);
        code
    }

    /// For an event whose answer nothing waits for.
    pub(super) fn call_helper_soon(&mut self, event: &str, host: &str, resource: &str, peer: &str) {
        if self.has_our_helper(host) {
            self.helper_calls.push(HandlerCall {
                event: event.to_string(),
                host: host.to_string(),
                resource: resource.to_string(),
                peer: peer.to_string(),
            });
        }
    }

    pub(super) fn make_due_helper_calls(&mut self) {
        if self.time_in_helper.is_none() {
            for call in std::mem::take(&mut self.helper_calls) {
                self.call_helper(&call.event, &call.host, &call.resource, &call.peer);
            }
        }
    }

    /// DRBD connects again only when the helper has ended for the last connection.
    pub(super) fn finish_calls_of_last_connection(&mut self, resource: &str, hosts: [&str; 2]) {
        let is_due = |it: &mut HandlerCall| {
            it.resource == resource
                && hosts.contains(&it.host.as_str())
                && hosts.contains(&it.peer.as_str())
        };
        for call in Vec::from_iter(self.helper_calls.extract_if(.., is_due)) {
            self.call_helper(&call.event, &call.host, &call.resource, &call.peer);
        }
    }

    /// Tells both ends of a split brain. False if one has ended the connection meanwhile.
    pub(super) fn report_split_brain(&mut self, resource: &str, ends: &Ends<'_>) -> bool {
        let [first, second] = ends;
        let is_split = if self.is_v9(first.host) {
            match by_disk_states(ends, strategy(ends)) {
                Strategy::SplitBrain => ends.iter().all(|end| end.replica.is_stable()),
                other => other == Strategy::OldSplitBrain,
            }
        } else {
            self.compare(resource, first.host, first.peer) == Comparison::SplitBrain
                && first.replica.is_related_to(&second.replica)
        };
        for end in ends.iter().filter(|_| is_split) {
            self.call_helper("initial-split-brain", end.host, resource, end.peer);
        }
        ends.iter().all(|end| {
            let link = self.link_mut(end.host, resource, end.peer);
            link.is_some_and(|it| it.state != Connection::StandAlone)
        })
    }

    /// DRBD 9 calls `disconnected` before it connects again.
    pub(super) fn report_end_of_connection(&mut self, host: &str, resource: &str, peer: &str) {
        if self.is_v9(host) {
            self.call_helper_soon("disconnected", host, resource, peer);
        }
    }

    /// A resync by an `invalidate` or a resize. DRBD asks about that too, with the disk given up already.
    pub fn begin_ordered_sync(&mut self, resource: &str, source: &str, target: &str) {
        self.begin_sync(resource, source, target);
        if self.source_refuses(resource, source, target) {
            self.drop_connection(source, resource, target);
        } else if self.target_refuses(resource, source, target) {
            self.drop_connection(target, resource, source);
        }
    }

    /// Asks the source of a resync, and then its target. The one that refuses is StandAlone.
    pub(super) fn may_begin_sync(&mut self, resource: &str, source: &str, target: &str) -> bool {
        let before = self.swap_replication(source, resource, target, Replication::BitMapSource);
        let is_refused = self.source_refuses(resource, source, target);
        self.swap_replication(source, resource, target, before);
        if is_refused {
            self.log(format!(
                "{source}: {resource} refuses the resync to {target}"
            ));
            self.leave_bitmaps_exchanged(resource, source, target);
            self.drop_connection(source, resource, target);
            return false;
        }

        let before = self.swap_replication(target, resource, source, Replication::BitMapTarget);
        let is_refused = self.target_refuses(resource, source, target);
        self.swap_replication(target, resource, source, before);
        if is_refused {
            self.log(format!(
                "{target}: {resource} refuses the resync from {source}"
            ));
            self.leave_bitmaps_exchanged(resource, source, target);
            self.drop_connection(target, resource, source);
        }
        !is_refused
    }

    fn source_refuses(&mut self, resource: &str, source: &str, target: &str) -> bool {
        let code = self.call_helper("before-resync-source", source, resource, target);
        code != 0 && code != UNKNOWN_HANDLER
    }

    fn target_refuses(&mut self, resource: &str, source: &str, target: &str) -> bool {
        self.call_helper("before-resync-target", target, resource, source) != 0
    }

    /// Returns the state that the link had.
    fn swap_replication(
        &mut self,
        host: &str,
        resource: &str,
        peer: &str,
        state: Replication,
    ) -> Replication {
        let link = self.link_mut(host, resource, peer).expect("a peer");
        std::mem::replace(&mut link.replication, state)
    }

    /// DRBD asks its handlers only after it has exchanged the bitmaps. So a refused resync leaves
    /// each side with the marks of both, and the target Outdated.
    fn leave_bitmaps_exchanged(&mut self, resource: &str, source: &str, target: &str) {
        let pair = [(source, target), (target, source)];
        let marks =
            pair.map(|(host, peer)| self.link_mut(host, resource, peer).expect("a peer").written);
        for ((host, peer), other) in pair.into_iter().zip(marks.into_iter().rev()) {
            let link = self.link_mut(host, resource, peer).expect("a peer");
            link.written = link.written.max(other);
        }
        self.replica_mut(target, resource)
            .expect("a replica")
            .outdate();
    }
}
