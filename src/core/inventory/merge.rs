//! Merges the answers of one host. `check` asks in several parts if the names of the domUs do not
//! fit into one request.

use super::{Health, Inventory};
use crate::core::report::names::add_missing;

impl Inventory {
    /// Adds another answer of the same host, about other domUs.
    pub(crate) fn merged_with(mut self, more: Inventory) -> Inventory {
        // Every field is named, so that a new one cannot be forgotten here.
        let Inventory {
            domains,
            replicas,
            configs,
            state_entries,
            table_entries,
            read_errors,
            peers_not_shown_by_kernel: peers_with_unknown_role,
            busy_domus,
            receiving,
            awaiting_autostart,
            last_seen_elsewhere,
            last_primaries,
            last_replicated,
            snapshots,
            problems,
            configured,
            marks,
            damaged_marks,
            taken_over,
            dead_hosts,
            former_replicas,
            unfinished_disks,
            cancelled_disk_jobs,
            consistent_but_newest,
            unwatched,
            with_outdated_data,
            left_behind,
            guests_while_disconnected,
            failover_refusals,
            unmanaged_domains,
            disk_users,
            received_lists,
            health,
            // The rest describes the whole host, whichever domUs were asked for.
            protocol: _,
            version: _,
            host: _,
            toolstack: _,
            now: _,
            peers: _,
            drbd_addresses: _,
            maintenance: _,
            stalled_resyncs: _,
            still_resyncs: _,
            may_go_down: _,
            bridges: _,
            listed_domus: _,
            lost_replicas: _,
            capacity: _,
            remembered: _,
            accepts_commands: _,
            has_narrow_keys: _,
            notifier: _,
            cluster: _,
        } = more;

        // These are about domUs, so no two parts have the same item.
        self.configs.extend(configs);
        self.state_entries.extend(state_entries);
        self.table_entries.extend(table_entries);
        self.awaiting_autostart.extend(awaiting_autostart);
        self.last_seen_elsewhere.extend(last_seen_elsewhere);
        self.snapshots.extend(snapshots);
        self.marks.extend(marks);
        self.damaged_marks.extend(damaged_marks);
        self.taken_over.extend(taken_over);
        self.failover_refusals.extend(failover_refusals);
        for (host, list) in received_lists {
            let known = self.received_lists.entry(host).or_default();
            known.domus.extend(list.domus);
        }

        // These can be in several parts, such as a shared resource.
        self.domains.extend(domains);
        self.replicas.extend(replicas);
        self.configured.extend(configured);
        self.last_primaries.extend(last_primaries);
        self.last_replicated.extend(last_replicated);
        self.guests_while_disconnected
            .extend(guests_while_disconnected);
        add_missing(&mut self.read_errors, read_errors);
        add_missing(&mut self.peers_not_shown_by_kernel, peers_with_unknown_role);
        add_missing(&mut self.busy_domus, busy_domus);
        add_missing(&mut self.receiving, receiving);
        add_missing(&mut self.problems, problems);
        add_missing(&mut self.consistent_but_newest, consistent_but_newest);
        add_missing(&mut self.unwatched, unwatched);
        add_missing(&mut self.with_outdated_data, with_outdated_data);
        self.left_behind.merge(&left_behind);
        add_missing(&mut self.unmanaged_domains, unmanaged_domains);
        add_missing(&mut self.disk_users, disk_users);
        add_missing(&mut self.unfinished_disks, unfinished_disks);
        add_missing(&mut self.cancelled_disk_jobs, cancelled_disk_jobs);
        add_missing(&mut self.former_replicas, former_replicas);

        // Each part has a declaration with only the disks that it was asked about.
        for dead in dead_hosts {
            let mut known = self.dead_hosts.iter_mut();
            match known.find(|known| known.host == dead.host) {
                Some(known) => known.disks.extend(dead.disks),
                None => self.dead_hosts.push(dead),
            }
        }
        if let (Some(known), Some(more)) = (&mut self.health, health) {
            known.merge(*more);
        }
        self
    }
}

impl Health {
    /// Adds what depends on the domUs that were asked for. The other fields stay as the first part
    /// has them.
    fn merge(&mut self, more: Health) {
        self.snapshots.extend(more.snapshots);
        self.resources.extend(more.resources);
        add_missing(&mut self.sector_sizes, more.sector_sizes);
        add_missing(&mut self.connection_terms, more.connection_terms);
        self.in_login_session.extend(more.in_login_session);
        self.xendomains.starts.extend(more.xendomains.starts);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Map, Value, json};

    /// The answer about these domUs, each of which has a resource of its own name.
    fn answer_about(domus: &[&str]) -> Inventory {
        let for_each = |value: Value| -> Map<String, Value> {
            let pairs = domus.iter().map(|domu| (domu.to_string(), value.clone()));
            pairs.collect()
        };
        serde_json::from_value(json!({
            "protocol": 1, "version": "0", "host": "dom0-beta", "toolstack": "xl", "now": 0,
            "domains": [], "replicas": [], "configs": [], "rows": [], "listed": [],
            "unseen": ["drbd.conf: no such file"],
            "working": domus, "receiving": domus, "waiting": domus, "ahead": domus,
            "damaged_marks": for_each(json!("empty")), "listed_domus": [],
            "dead_hosts": [{
                "host": "dom0-gamma", "since": 0, "by": "root", "reason": "burnt",
                "disks": for_each(json!([16])),
            }],
            "health": {
                "xen": "4.17.7", "block_drbd": true, "daemon_died": false,
                "resources": [], "after_split_brain": [], "ends": [],
                "in_login_session": domus, "connection_terms": [],
                "xendomains": crate::core::inventory::xendomains::XendomainsSnapshot::default(),
            },
        }))
        .unwrap()
    }

    #[test]
    fn two_parts_say_what_one_answer_would() {
        let merged = answer_about(&["db"]).merged_with(answer_about(&["web"]));
        assert_eq!(merged, answer_about(&["db", "web"]));
    }
}
