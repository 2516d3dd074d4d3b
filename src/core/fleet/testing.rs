//! Hosts for the tests of the model: each has the config of web and its resource r0, connected and
//! Secondary. The first is its home.

use super::model::{Fleet, HostAnswer, NoAnswer, NoAnswerKind};
use crate::core::drbd::{Connection, Disk, Peer, Replica, Role, UNNAMED_PEER};
use crate::core::inventory::{ConfigSummary, Inventory, InventoryTableEntry};
use crate::core::migration::testing::copy;
use crate::core::report::names::DomuName;
pub(crate) use crate::core::report::names::host;
use crate::core::stored::state_file::{MigrationState, Moment, StateEntry};
use crate::core::view::DomainNameKind;
use serde_json::{Value, json};

#[derive(Debug, Clone)]
pub(crate) struct TestHosts(pub Vec<Inventory>);

pub(crate) fn web() -> DomuName {
    "web".parse().unwrap()
}

impl TestHosts {
    /// DRBD 8, which does not name its peer.
    pub(crate) fn pair() -> TestHosts {
        let mut hosts = TestHosts::new(&["alpha", "beta"]);
        for inventory in &mut hosts.0 {
            inventory.replicas[0].peers[0].name = UNNAMED_PEER.to_string();
        }
        hosts
    }

    /// DRBD 9.
    pub(crate) fn trio() -> TestHosts {
        TestHosts::new(&["alpha", "beta", "gamma"])
    }

    fn new(names: &[&str]) -> TestHosts {
        let mut hosts: Vec<_> = names.iter().map(|name| inventory(name, names)).collect();
        hosts[0].table_entries.push(InventoryTableEntry {
            domu: web(),
            hosts: names[1..].iter().map(|name| host(name)).collect(),
        });
        TestHosts(hosts)
    }

    pub(crate) fn on(&mut self, name: &str) -> &mut Inventory {
        self.0.iter_mut().find(|it| it.host == *name).unwrap()
    }

    pub(crate) fn replica(&mut self, name: &str) -> &mut Replica {
        &mut self.on(name).replicas[0]
    }

    /// How `name` sees `other`.
    pub(crate) fn peer(&mut self, name: &str, other: &str) -> &mut Peer {
        let mut peers = self.replica(name).peers.iter_mut();
        peers
            .find(|peer| peer.name == other || !peer.is_named())
            .unwrap()
    }

    fn others(&self, name: &str) -> Vec<String> {
        let names = self.0.iter().map(|it| it.host.to_string());
        names.filter(|other| other != name).collect()
    }

    pub(crate) fn primary(mut self, name: &str) -> TestHosts {
        self.replica(name).role = Role::Primary;
        for other in self.others(name) {
            let peer = self.peer(&other, name);
            if peer.connection == Connection::Connected {
                peer.role = Role::Primary;
            }
        }
        self
    }

    /// `letters`: its state in `xl list`.
    pub(crate) fn domain(mut self, name: &str, called: DomainNameKind, letters: &str) -> TestHosts {
        self.on(name).domains.push(copy(called, letters).domain);
        self
    }

    pub(crate) fn runs(self, name: &str) -> TestHosts {
        self.primary(name)
            .domain(name, DomainNameKind::Plain, "-b----")
    }

    pub(crate) fn state_entry(
        mut self,
        name: &str,
        state: MigrationState,
        other: &str,
    ) -> TestHosts {
        let mut entry = StateEntry::new(&web(), state, &host(other), Moment(0));
        if matches!(state, MigrationState::Visiting | MigrationState::Passed) {
            entry.home = Some(self.0[0].host.clone());
        }
        self.on(name).state_entries = vec![entry];
        self
    }

    /// It was migrated from alpha, and runs there.
    pub(crate) fn away_on(self, name: &str) -> TestHosts {
        self.runs(name)
            .state_entry("alpha", MigrationState::Away, name)
            .state_entry(name, MigrationState::Visiting, "alpha")
    }

    pub(crate) fn cut(mut self, one: &str, other: &str) -> TestHosts {
        for (name, other) in [(one, other), (other, one)] {
            let peer = self.peer(name, other);
            peer.connection = Connection::Connecting;
            peer.role = Role::Unknown;
            peer.volumes[0].disk = Disk::Unknown;
        }
        self
    }

    /// From all other hosts.
    pub(crate) fn isolate(mut self, name: &str) -> TestHosts {
        for other in self.others(name) {
            self = self.cut(name, &other);
        }
        self
    }

    /// As `status` without `--fleet` sees them.
    pub(crate) fn local(&self, here: &str) -> Fleet {
        Fleet::local(self.clone().on(here).clone())
    }

    /// All were asked, and the `silent` ones did not react.
    pub(crate) fn asked(&self, here: &str, silent: &[&str]) -> Fleet {
        let mut answers = Vec::new();
        for inventory in self.0.iter().filter(|it| it.host != *here) {
            let answer = if silent.contains(&inventory.host.as_str()) {
                Err(no_answer(NoAnswerKind::NoReaction))
            } else {
                Ok(inventory.clone())
            };
            let host = inventory.host.clone();
            answers.push(HostAnswer { host, answer });
        }
        Fleet::new(self.clone().on(here).clone(), answers)
    }
}

pub(crate) fn no_answer(kind: NoAnswerKind) -> NoAnswer {
    NoAnswer {
        kind,
        detail: "No route to host".to_string(),
        advice: None,
    }
}

pub(crate) fn config(domu: &str, path: &str, resources: &[&str]) -> ConfigSummary {
    serde_json::from_value(json!({"domu": domu, "path": path, "resources": resources})).unwrap()
}

/// As a peer sends it.
pub(crate) fn inventory(name: &str, all: &[&str]) -> Inventory {
    let others = all.iter().filter(|other| **other != name);
    let peers: Vec<Value> = others
        .clone()
        .map(|other| {
            let volume = json!({"number": 0, "disk": "UpToDate", "replication": "Established"});
            json!({"name": other, "connection": "Connected", "role": "Secondary", "volumes": [volume]})
        })
        .collect();
    let sections: Vec<Value> = others
        .map(|other| json!({"name": other, "hosts": [other], "connected": true}))
        .collect();
    serde_json::from_value(json!({
        "protocol": 1, "version": "0", "host": name, "toolstack": "xl", "now": 0,
        "domains": [], "rows": [], "listed": [], "unseen": [], "listed_domus": [],
        "configs": [config("web", "/etc/xen/web.cfg", &["r0"])],
        "replicas": [{
            "resource": "r0", "role": "Secondary", "peers": peers,
            "volumes": [{"number": 0, "minor": 1, "disk": "UpToDate"}],
        }],
        "configured": [{
            "resource": "r0", "peers": sections, "auto_promote": false,
            "options": {"two_primaries": false, "fencing": "resource-only"},
            "volumes": [{
                "number": 0, "minor": 1, "device": "/dev/drbd1", "disk": "/dev/vg/r0",
                "implicit": true,
            }],
        }],
    }))
    .unwrap()
}
