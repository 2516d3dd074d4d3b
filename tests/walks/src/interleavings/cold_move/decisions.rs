//! Lets the program decide about what a host of the model shows.

use super::super::program::{DISKS, RESOURCE, WEB};
use super::world::{SOURCE, TARGET};
use serde_json::{Value, from_value, json};
use std::collections::HashMap;
use std::sync::Mutex;
use xen_drbd::core::drbd::{Replica, ResourceConfig};
use xen_drbd::core::placement::Placement;
use xen_drbd::core::start::claim::{Proof, check_after_promotion, check_no_peer_lost};
use xen_drbd::core::start::{PeerAnswers, StartCause, StartFacts, may_start};
use xen_drbd::core::stored::state_file::{MigrationState, Moment, StateEntry};

const NAMES: [&str; 3] = ["dom0-alpha", "dom0-beta", "dom0-gamma"];

/// A connection as one of its ends shows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Link {
    StandAlone,
    Connecting,
    Secondary,
    Primary,
}

impl Link {
    pub fn is_connected(self) -> bool {
        matches!(self, Link::Secondary | Link::Primary)
    }
}

/// What a host shows of itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct View {
    pub host: usize,
    pub is_primary: bool,
    /// Its state file has the move, so a start is a part of that.
    pub has_row: bool,
    /// To each host; that to itself means nothing.
    pub links: [Link; 3],
}

impl View {
    fn peers(self) -> impl Iterator<Item = usize> {
        (0..3).filter(move |peer| *peer != self.host)
    }
}

/// Many states ask the same, so the answers are kept.
#[derive(Default)]
pub struct Decisions {
    has_quorum: bool,
    starts: Mutex<HashMap<View, Option<Proof>>>,
    claims: Mutex<HashMap<(View, View), bool>>,
}

impl Decisions {
    pub fn new(has_quorum: bool) -> Decisions {
        Decisions {
            has_quorum,
            ..Decisions::default()
        }
    }

    /// `None`: the host may not start the domU.
    pub fn proof(&self, view: View) -> Option<Proof> {
        let mut known = self.starts.lock().unwrap();
        *known.entry(view).or_insert_with(|| self.ask_the_gate(view))
    }

    /// The look after the promotion. `before`: what the host has decided on.
    pub fn holds(&self, before: View, now: View) -> bool {
        let mut known = self.claims.lock().unwrap();
        *known.entry((before, now)).or_insert_with(|| {
            let proof = self.proof(before).expect("it was permitted");
            let replica = self.replica(now);
            check_after_promotion(&replica, &self.file(now), proof).is_ok()
                && check_no_peer_lost(&self.replica(before), &replica).is_ok()
        })
    }

    fn ask_the_gate(&self, view: View) -> Option<Proof> {
        let (cause, state, partner) = if view.host == SOURCE {
            (StartCause::ColdRollback, MigrationState::Leaving, TARGET)
        } else {
            (StartCause::ColdArrival, MigrationState::Arriving, SOURCE)
        };
        let state_entry = StateEntry {
            resources_to_restore: vec![RESOURCE.clone()],
            ..StateEntry::new(&WEB, state, &NAMES[partner].parse().unwrap(), Moment(0))
        };
        let state_entry = view.has_row.then_some(&state_entry);
        let answers = PeerAnswers {
            disconnected_for_move: state_entry
                .map(|state_entry| state_entry.resources_to_restore.clone())
                .unwrap_or_default(),
            ..PeerAnswers::default()
        };
        let permit = may_start(&StartFacts {
            cause: state_entry.map_or(StartCause::Boot, |_| cause),
            domu: &WEB,
            disks: &*DISKS,
            placement: Placement::AT_HOME,
            domains: vec![],
            state_entry,
            why_host_takes_no_domus: None,
            replicas: &[self.replica(view)],
            interrupted_claims: &[],
            configured: &[self.file(view)],
            trust_quorum: false,
            dead_peers: &[],
            doubts: &[],
            outlived_peer_disks: &[],
            disk_jobs: &[],
            local_disk_users: &[],
            lock_holder: None,
            read_errors: &[],
            answers: &answers,
        });
        Some(permit.ok()?.proofs()[0].1)
    }

    fn replica(&self, view: View) -> Replica {
        let role = if view.is_primary {
            "Primary"
        } else {
            "Secondary"
        };
        let has_majority = view.peers().any(|peer| view.links[peer].is_connected());
        let quorum = has_majority || !self.has_quorum;
        let peers: Vec<Value> = view.peers().map(|it| peer(it, view.links[it])).collect();
        from_value(json!({
            "resource": "web", "role": role, "peers": peers,
            "volumes": [{"number": 0, "minor": 1, "disk": "UpToDate", "quorum": quorum}],
        }))
        .unwrap()
    }

    fn file(&self, view: View) -> ResourceConfig {
        let peers: Vec<Value> = view
            .peers()
            .map(|peer| json!({"name": NAMES[peer], "hosts": [NAMES[peer]], "connected": true}))
            .collect();
        from_value(json!({
            "resource": "web", "auto_promote": false, "quorum": self.has_quorum, "peers": peers,
            "options": {"two_primaries": false, "fencing": "dont-care"},
            "volumes": [{
                "number": 0, "minor": 1, "device": "/dev/drbd1", "disk": "/dev/vg0/web",
                "implicit": true,
            }],
        }))
        .unwrap()
    }
}

fn peer(host: usize, link: Link) -> Value {
    let (connection, role, disk, replication) = match link {
        Link::StandAlone => ("StandAlone", "Unknown", "DUnknown", "Off"),
        Link::Connecting => ("Connecting", "Unknown", "DUnknown", "Off"),
        Link::Secondary => ("Connected", "Secondary", "UpToDate", "Established"),
        Link::Primary => ("Connected", "Primary", "UpToDate", "Established"),
    };
    json!({
        "name": NAMES[host], "connection": connection, "role": role,
        "volumes": [{"number": 0, "disk": disk, "replication": replication}],
    })
}
