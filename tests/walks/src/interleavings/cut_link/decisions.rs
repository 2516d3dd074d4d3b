//! Lets the program decide about what a host of the model shows.

use super::super::program::RESOURCE;
use serde_json::{Value, from_value, json};
use std::collections::HashMap;
use std::sync::Mutex;
use xen_drbd::core::drbd::generation::DataGeneration;
use xen_drbd::core::drbd::outdating::{OutdateKind, OutdateRequest};
use xen_drbd::core::drbd::{Replica, ResourceConfig};
use xen_drbd::core::report::names::HostName;
use xen_drbd::core::start::claim::{Proof, check_after_promotion};

/// The numbers of two data generations; 0 is none.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Metadata {
    pub current: u8,
    pub bitmap: u8,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Request {
    pub from: usize,
    pub to: usize,
    pub current: u8,
    pub bitmap: u8,
    pub has_bid: bool,
}

/// What a host shows of itself, and of its link to one other host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct View {
    pub is_primary: bool,
    pub is_outdated: bool,
    pub has_bid: bool,
    pub metadata: Metadata,
    /// Whether the peer is Primary; `None`: it is not connected.
    pub peer: Option<bool>,
}

/// Many states ask the same, so the answers are kept.
#[derive(Default)]
pub struct Decisions {
    requests: Mutex<HashMap<(View, Request), bool>>,
    claims: Mutex<HashMap<(View, bool), bool>>,
}

impl Decisions {
    /// Whether the host of `view` confirms that it is outdated.
    pub fn yields(&self, view: View, request: Request) -> bool {
        let mut known = self.requests.lock().unwrap();
        *known.entry((view, request)).or_insert_with(|| {
            let (host, asker) = (name(request.to), name(request.from));
            let sent = OutdateRequest {
                generations: [(
                    RESOURCE.clone(),
                    generation(request.current, request.bitmap),
                )]
                .into(),
                kind: if request.has_bid {
                    OutdateKind::Bid
                } else {
                    OutdateKind::Older
                },
            };
            let (replicas, files) = ([replica(view, &asker)], [file(&asker)]);
            sent.resources_to_outdate((&host, &asker), &replicas, &files, view.has_bid)
                .is_ok()
        })
    }

    /// The look at DRBD after the promotion.
    pub fn holds(&self, view: View, is_alone: bool) -> bool {
        let mut known = self.claims.lock().unwrap();
        *known.entry((view, is_alone)).or_insert_with(|| {
            let proof = match is_alone {
                true => Proof::OutdatedOverSsh,
                false => Proof::AllPeersSecondary,
            };
            let peer = name(0);
            check_after_promotion(&replica(view, &peer), &file(&peer), proof).is_ok()
        })
    }
}

fn name(host: usize) -> HostName {
    format!("host-{host}").parse().unwrap()
}

fn generation(current: u8, bitmap: u8) -> DataGeneration {
    let uuid = |number: u8| u64::from(number) << 8;
    DataGeneration {
        current: [uuid(current)].into(),
        bitmap_uuids: (bitmap != 0).then(|| uuid(bitmap)).into_iter().collect(),
    }
}

fn role(is_primary: bool) -> Value {
    json!(if is_primary { "Primary" } else { "Secondary" })
}

fn replica(view: View, peer: &HostName) -> Replica {
    let (connection, peer_role, peer_disk, replication) = match view.peer {
        None => ("Connecting", json!("Unknown"), "DUnknown", "Off"),
        Some(is_primary) => ("Connected", role(is_primary), "UpToDate", "Established"),
    };
    let disk = if view.is_outdated {
        "Outdated"
    } else {
        "UpToDate"
    };
    from_value(json!({
        "resource": "web", "role": role(view.is_primary),
        "volumes": [{"number": 0, "minor": 1, "disk": disk}],
        "peers": [{
            "name": peer, "connection": connection, "role": peer_role,
            "volumes": [{"number": 0, "disk": peer_disk, "replication": replication}],
        }],
        "data_generation": generation(view.metadata.current, view.metadata.bitmap),
    }))
    .unwrap()
}

fn file(peer: &HostName) -> ResourceConfig {
    from_value(json!({
        "resource": "web", "auto_promote": false,
        "peers": [{"name": peer, "hosts": [peer], "connected": true}],
        "options": {"two_primaries": false, "fencing": "resource-only"},
        "volumes": [{
            "number": 0, "minor": 1, "device": "/dev/drbd1", "disk": "/dev/vg0/web",
            "implicit": true,
        }],
    }))
    .unwrap()
}
