//! Lets the program decide about what a host of the model shows.

use super::super::program::{DISKS, RESOURCE, WEB};
use serde_json::{from_value, json};
use std::collections::HashMap;
use std::sync::Mutex;
use xen_drbd::core::drbd::generation::VolumeUuids;
use xen_drbd::core::drbd::{Replica, ResourceConfig};
use xen_drbd::core::placement::Placement;
use xen_drbd::core::start::claim::{Proof, check_after_promotion};
use xen_drbd::core::start::{PeerAnswers, StartCause, StartFacts, may_start};
use xen_drbd::core::stored::dead_host::{BitmapUuids, DiskDeclaration};

/// The numbers of two data generations; 0 is none.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Metadata {
    pub current: u8,
    pub bitmap: u8,
}

impl Metadata {
    /// What `failover` saves with the word.
    pub fn uuids(self) -> Option<BitmapUuids> {
        BitmapUuids::if_ahead_of_peer(&[VolumeUuids {
            current: u64::from(self.current) << 8,
            bitmap: u64::from(self.bitmap) << 8,
        }])
    }
}

/// What a host shows of itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct View {
    pub is_primary: bool,
    /// Whether the peer is Primary; `None`: it is not connected.
    pub peer: Option<bool>,
    /// The metadata when the peer was called dead, and now.
    pub word: Option<(Metadata, Metadata)>,
}

/// Many states ask the same, so the answers are kept.
#[derive(Default)]
pub struct Decisions {
    starts: Mutex<HashMap<View, bool>>,
    claims: Mutex<HashMap<(View, bool), bool>>,
}

impl Decisions {
    pub fn may_start(&self, view: View) -> bool {
        let mut known = self.starts.lock().unwrap();
        *known.entry(view).or_insert_with(|| {
            may_start(&StartFacts {
                cause: StartCause::Boot,
                domu: &WEB,
                disks: &*DISKS,
                placement: Placement::AT_HOME,
                domains: vec![],
                state_entry: None,
                why_host_takes_no_domus: None,
                replicas: &[replica(view)],
                interrupted_claims: &[],
                configured: &[file()],
                trust_quorum: false,
                dead_peers: dead_peer(view).as_slice(),
                doubts: &[],
                outlived_peer_disks: &[],
                disk_jobs: &[],
                local_disk_users: &[],
                lock_holder: None,
                read_errors: &[],
                answers: &PeerAnswers::default(),
            })
            .is_ok()
        })
    }

    /// The look after the promotion.
    pub fn holds(&self, view: View, by_word: bool) -> bool {
        let mut known = self.claims.lock().unwrap();
        *known.entry((view, by_word)).or_insert_with(|| {
            if !by_word {
                return check_after_promotion(&replica(view), &file(), Proof::AllPeersSecondary)
                    .is_ok();
            }
            check_after_promotion(&replica(view), &file(), Proof::DeclaredDeadEarlier).is_ok()
                && dead_peer(view).is_some_and(|dead| dead.check_still_counts().is_ok())
        })
    }
}

fn dead_peer(view: View) -> Option<DiskDeclaration> {
    let (then, now) = view.word?;
    Some(DiskDeclaration {
        resource: RESOURCE.clone(),
        host: "other".parse().unwrap(),
        uuids_at_declaration: then.uuids()?,
        uuids_now: now.uuids(),
    })
}

fn role(is_primary: bool) -> &'static str {
    if is_primary { "Primary" } else { "Secondary" }
}

fn replica(view: View) -> Replica {
    let (connection, peer_role, disk, replication) = match view.peer {
        None => ("Connecting", "Unknown", "DUnknown", "Off"),
        Some(is_primary) => ("Connected", role(is_primary), "UpToDate", "Established"),
    };
    from_value(json!({
        "resource": "web", "role": role(view.is_primary),
        "volumes": [{"number": 0, "minor": 1, "disk": "UpToDate"}],
        "peers": [{
            "name": "other", "connection": connection, "role": peer_role,
            "volumes": [{"number": 0, "disk": disk, "replication": replication}],
        }],
    }))
    .unwrap()
}

fn file() -> ResourceConfig {
    from_value(json!({
        "resource": "web", "auto_promote": false,
        "peers": [{"name": "other", "hosts": ["other"], "connected": true}],
        "options": {"two_primaries": false, "fencing": "dont-care"},
        "volumes": [{
            "number": 0, "minor": 1, "device": "/dev/drbd1", "disk": "/dev/vg0/web",
            "implicit": true,
        }],
    }))
    .unwrap()
}
