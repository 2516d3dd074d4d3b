//! Lets the program decide about the answers that a host of the model has got.

use super::super::program::WEB;
use serde_json::{Value, from_value, json};
use std::collections::HashMap;
use std::sync::Mutex;
use xen_drbd::core::drbd::{Replica, ResourceConfig};
use xen_drbd::core::placement::Placement;
use xen_drbd::core::start::{PeerAnswers, StartCause, StartFacts, may_start};
use xen_drbd::core::storage::DiskView;
use xen_drbd::core::stored::state_file::{MigrationState, Moment, StateEntry};
use xen_drbd::core::view::DomuView;

/// What one host has said.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Answer {
    pub has_domain: bool,
    pub is_locked: bool,
    pub is_rebooting: bool,
}

/// For each other host; `None`: it has not answered.
pub type Round = Vec<Option<Answer>>;

/// Many states ask the same, so the results are kept.
#[derive(Default)]
pub struct Decisions(Mutex<HashMap<(usize, Round, Round), bool>>);

impl Decisions {
    pub fn may_start(&self, host: usize, cause: StartCause, first: Round, second: Round) -> bool {
        let mut known = self.0.lock().unwrap();
        *known
            .entry((host, first, second))
            .or_insert_with_key(|(_, first, second)| decide(cause, first, second))
    }
}

fn decide(cause: StartCause, first: &Round, second: &Round) -> bool {
    let names: Vec<String> = (0..first.len()).map(|n| format!("other-{n}")).collect();
    let state = match cause {
        StartCause::ColdArrival => Some(MigrationState::Arriving),
        StartCause::ColdRollback => Some(MigrationState::Leaving),
        _ => None,
    };
    let partner = names[0].parse().unwrap();
    let entry = state.map(|state| StateEntry::new(&WEB, state, &partner, Moment(0)));
    let views = |round: &Round| -> Vec<DomuView> {
        let answers = names.iter().zip(round);
        answers
            .filter_map(|(name, answer)| Some(view(name, (*answer)?, entry.is_some())))
            .collect()
    };
    may_start(&StartFacts {
        cause,
        domu: &WEB,
        disks: &[disk()],
        placement: Placement::AT_HOME,
        domains: vec![],
        state_entry: entry.as_ref(),
        why_host_takes_no_domus: None,
        replicas: &[replica(&names)],
        interrupted_claims: &[],
        configured: &[file(&names)],
        trust_quorum: false,
        dead_peers: &[],
        doubts: &[],
        outlived_peer_disks: &[],
        disk_jobs: &[],
        local_disk_users: &[],
        lock_holder: None,
        read_errors: &[],
        answers: &PeerAnswers {
            were_asked: true,
            first_views: views(first),
            views: views(second),
            ..PeerAnswers::default()
        },
    })
    .is_ok()
}

/// In a cold move, its command holds the domU's lock all the time.
fn view(host: &str, answer: Answer, is_cold_move: bool) -> DomuView {
    let lock = answer.is_locked.then_some("a start");
    let (busy, receiving) = if is_cold_move {
        (Some("xen-migrate migrate web"), lock)
    } else {
        (lock, None)
    };
    let state = json!({"running": true, "blocked": false, "paused": false, "dying": false});
    let domain = json!({"name": "web", "id": 1, "memory": 512, "state": state});
    let copy = json!({"called": "plain", "domain": domain});
    let copies = Vec::from_iter(answer.has_domain.then_some(copy));
    from_value(json!({
        "protocol": 1, "version": "0.5.0", "host": host, "fqdn": host, "domu": "web",
        "toolstack": "xl", "xen": "4.17", "free_memory": 0, "nameless": 0, "copies": copies,
        "disks": [], "replicas": [], "bridges_used": [], "interfaces": [], "unseen": [],
        "wire": {"frames": true, "aes": false, "zstd": true}, "notes": {},
        "busy": busy, "receiving": receiving, "is_rebooting": answer.is_rebooting,
    }))
    .unwrap()
}

fn disk() -> DiskView {
    from_value(json!({
        "vdev": "xvda", "target": "/dev/guests/web", "promoter": "nobody",
        "writable": true, "cdrom": false,
        "stack": {"resources": ["big"], "identity": "web"},
    }))
    .unwrap()
}

fn replica(others: &[String]) -> Replica {
    let volume = json!({"number": 0, "disk": "UpToDate", "replication": "Established"});
    let peer = |name| json!({"name": name, "connection": "Connected", "role": "Primary", "volumes": [volume]});
    let peers: Vec<Value> = others.iter().map(peer).collect();
    from_value(json!({
        "resource": "big", "role": "Primary", "peers": peers,
        "volumes": [{"number": 0, "minor": 0, "disk": "UpToDate"}],
    }))
    .unwrap()
}

fn file(others: &[String]) -> ResourceConfig {
    let peer = |name| json!({"name": name, "hosts": [name], "connected": true});
    let peers: Vec<Value> = others.iter().map(peer).collect();
    from_value(json!({
        "resource": "big", "auto_promote": false, "peers": peers,
        "options": {"two_primaries": true, "fencing": "dont-care"},
        "volumes": [{
            "number": 0, "minor": 0, "device": "/dev/drbd0", "disk": "/dev/sdb", "implicit": true,
        }],
    }))
    .unwrap()
}
