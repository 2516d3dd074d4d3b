//! What must never happen, checked after every event.

use crate::model::domu_config::resource_behind;
use crate::model::sync::Comparison;
use crate::model::{Fleet, Millis, Replica, Resource};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use xen_drbd::core::drbd::Role;

/// How long both replicas may stay Primary after a migration: demoting takes time.
pub(crate) const GRACE: Millis = 5_000;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    pub kind: Kind,
    pub text: String,
    pub event: u64,
    pub at: Millis,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Kind {
    /// A guest runs on two hosts.
    TwoRun,
    /// A resource is Primary on two hosts, and no migration of its guest is running or has just
    /// ended.
    TwoPrimaries,
    /// A guest runs on a disk that lacks some of its acknowledged writes.
    StaleData,
    /// Each of two replicas has data that the other lacks.
    SplitBrain,
    /// A resync that nobody has asked for destroys writes that its source lacks.
    Overwritten,
    /// A disk has grown over what an earlier guest has left in the volume group.
    ForeignData,
}

impl Fleet {
    pub fn check(&mut self) {
        // DRBD may be halfway through a change.
        if self.time_in_helper.is_some() {
            return;
        }
        self.check_two_run();
        self.check_two_primaries();
        self.check_split_brain();
    }

    /// Records a violation, once for each `key`.
    pub fn add_finding(&mut self, kind: Kind, key: &str, text: &str) {
        if !self.reported.insert(format!("{kind:?} {key}")) {
            return;
        }
        self.log(format!("!! {kind:?}: {text}"));
        let finding = Finding {
            kind,
            text: text.to_string(),
            event: self.events,
            at: self.clock,
        };
        self.findings.push(finding);
    }

    fn check_two_run(&mut self) {
        let mut where_runs: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for host in self.hosts.values() {
            for domain in host.domains.iter().filter(|d| d.executes()) {
                where_runs
                    .entry(&domain.guest)
                    .or_default()
                    .push(&host.name);
            }
        }
        let mut found = Vec::new();
        for (guest, hosts) in &where_runs {
            if hosts.len() > 1 {
                found.push((guest.to_string(), hosts.join(" and ")));
            }
        }
        for (guest, hosts) in found {
            self.add_finding(
                Kind::TwoRun,
                &guest,
                &format!("{guest} executes on {hosts}"),
            );
        }
    }

    fn check_two_primaries(&mut self) {
        let mut found = Vec::new();
        for resource in &self.resources {
            let replicas = resource.on.iter();
            let primaries = replicas.filter(|(_, r)| r.up && r.role == Role::Primary);
            if primaries.clone().count() > 1 && !resource.is_shared() {
                let hosts: Vec<String> = primaries.map(|(h, _)| h.clone()).collect();
                found.push((resource.name.clone(), hosts));
            }
        }
        let clock = self.clock;
        self.covered
            .retain(|resource, _| found.iter().any(|(r, _)| r == resource));
        for (resource, hosts) in found {
            if self.migration_covers(&resource, &hosts) {
                self.covered.insert(resource, clock);
            } else if self
                .covered
                .get(&resource)
                .is_none_or(|t| t + GRACE < clock)
            {
                let text = format!(
                    "{resource} is Primary on {}, and nothing migrates",
                    hosts.join(" and ")
                );
                self.add_finding(Kind::TwoPrimaries, &resource, &text);
            }
        }
    }

    /// A guest of this resource migrates, or `xen-migrate` runs on one of these hosts.
    fn migration_covers(&self, resource: &str, hosts: &[String]) -> bool {
        let running = self
            .migrations
            .iter()
            .any(|m| m.is_running() && self.guest_uses(&m.guest, resource));
        let at_work = |h: &String| {
            self.host(h)
                .processes
                .iter()
                .any(|p| p.alive && p.command.contains("migrate"))
        };
        running || hosts.iter().any(at_work)
    }

    /// Whether a domain of this guest, on any host, has a disk on this resource.
    pub fn guest_uses(&self, guest: &str, resource: &str) -> bool {
        self.hosts.values().any(|h| {
            h.domains.iter().filter(|d| d.guest == guest).any(|d| {
                d.disks
                    .iter()
                    .filter_map(|disk| resource_behind(disk, &self.resources))
                    .any(|(r, _)| r == resource)
            })
        })
    }

    fn check_split_brain(&mut self) {
        let mut found = Vec::new();
        for resource in &self.resources {
            for (host, replica) in &resource.on {
                for peer in replica.peers.keys().filter(|p| host < *p) {
                    let differs = resource.on.get(peer).is_some_and(|it| {
                        it.current != replica.current
                            && !it.is_entangled_with(replica)
                            && !are_catching_up(resource, replica, it)
                    });
                    if differs && self.compare(&resource.name, host, peer) == Comparison::SplitBrain
                    {
                        found.push((resource.name.clone(), host.clone(), peer.clone()));
                    }
                }
            }
        }
        for (resource, a, b) in found {
            self.add_finding(
                Kind::SplitBrain,
                &resource,
                &format!("{resource}: {a} and {b} have gone separate ways"),
            );
        }
    }
}

/// The target of a resync gets the new writes before the old ones, so it may lack some that another
/// replica that is behind has. They have not parted if one disk has the writes of both.
fn are_catching_up(resource: &Resource, first: &Replica, second: &Replica) -> bool {
    let has_both =
        |it: &Replica| it.writes.includes(&first.writes) && it.writes.includes(&second.writes);
    (first.is_inconsistent() || second.is_inconsistent()) && resource.on.values().any(has_both)
}
