//! Reads `drbdsetup events2` of 8.4 and 9, line by line. A line has a verb, an object and keys:
//!
//! ```text
//! exists resource name:r0 role:Secondary
//! change peer-device name:r0 peer-node-id:1 volume:0 peer-disk:UpToDate
//! ```
//!
//! First come `exists` lines with the present state, and `change` lines where the tool corrects a
//! value (a promotion score). The state is complete with the line `exists -`. After that, `change`
//! lines have only the keys that have changed.
//!
//! Unknown keys are ignored, because newer tools add them (`open`, `force-io-failures`). So are
//! `path` and `helper`, which say nothing about roles. A line with any other object or verb is
//! kept with its resource ([`Replica::unrecognized_line`]): a newer DRBD may report another host
//! with it. When a line about a known object lacks its volume or its peer, something about a disk
//! or a peer was not understood, and the state never becomes complete.

use crate::core::drbd::{Peer, PeerVolume, Replica, Role, Suspension, UNNAMED_PEER, Volume};
use crate::core::report::names::ResourceName;
use crate::drbd::parse_percent_in_hundredths;
use crate::system::shortened;
use std::collections::BTreeMap;

/// Stands for a state that no line has named. DRBD has no such state, so no check takes it for a
/// good one.
const NOT_REPORTED: &str = "(not said)";

/// The key under which a line of an unknown kind is kept with its resource. It has a blank, so it
/// cannot be a key of DRBD.
const UNRECOGNIZED_LINE: &str = "strange line";

/// What the lines have said about the objects of one resource, as `key:value` pairs.
type Objects = BTreeMap<DrbdObjectId, BTreeMap<String, String>>;

/// Identifies an object within its resource. The resource itself has neither a peer nor a volume,
/// and a peer's volume has both.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
struct DrbdObjectId {
    /// The peer's node id, because a connection may have no name yet. On 8.4 it is always 0.
    peer: Option<String>,
    volume: Option<u32>,
}

/// All resources that are up on this host, by the lines read so far. Those whose name
/// [`ResourceName`] does not allow are left out: no command can name them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Events2State {
    resources: BTreeMap<ResourceName, Objects>,
    /// The line `exists -` was read.
    end_seen: bool,
    /// The first line about a known object that lacked its name, peer or volume. It spoils the
    /// whole state. A line of an unknown kind ([`UNRECOGNIZED_LINE`]) concerns only its resource.
    not_understood: Option<String>,
}

impl Events2State {
    /// Reads the output of `--now`.
    pub(crate) fn parse(text: &str) -> Events2State {
        let mut state = Events2State::default();
        text.lines().for_each(|line| state.apply(line));
        state
    }

    /// Reads one line, with or without a timestamp. It must be complete: a part of a word could be
    /// another word.
    pub(crate) fn apply(&mut self, line: &str) {
        let mut words = line.split_whitespace().peekable();
        // `2026-01-31T12:00:00.123456+01:00`, as `--timestamps` puts it in front.
        let is_digit = |c: char| c.is_ascii_digit();
        words.next_if(|word| word.starts_with(is_digit) && word.contains('T'));
        let (verb, object) = (words.next().unwrap_or(""), words.next().unwrap_or(""));
        // A value can have colons (`local:ipv4:10.0.0.1:7789`).
        let keys: BTreeMap<&str, &str> = words.filter_map(|word| word.split_once(':')).collect();
        let is_known_verb = matches!(verb, "exists" | "create" | "change" | "destroy" | "rename");
        match object {
            // A handler that DRBD runs, and its exit.
            _ if matches!(verb, "call" | "response") => {}
            "-" if verb == "exists" => self.end_seen = true,
            "resource" | "device" | "connection" | "peer-device" if is_known_verb => {
                if self.apply_to_object(verb, object, &keys).is_none() {
                    self.not_understood
                        .get_or_insert_with(|| shortened(line.trim(), 200));
                }
            }
            "path" | "helper" if is_known_verb => {}
            // An unknown object that is gone does not matter.
            _ if verb == "destroy" => {}
            _ => {
                // A line of an unknown kind. The first one is kept with its resource.
                if let Some(Ok(name)) = keys.get("name").map(|name| name.parse()) {
                    let objects = self.resources.entry(name).or_default();
                    let resource_itself = DrbdObjectId::default();
                    let values = objects.entry(resource_itself).or_default();
                    let first_line = values.entry(UNRECOGNIZED_LINE.to_string());
                    first_line.or_insert_with(|| shortened(line.trim(), 200));
                }
            }
        }
    }

    /// Whether the end of the present state was read, and every line was understood.
    pub(crate) fn is_complete(&self) -> bool {
        self.end_seen && self.not_understood.is_none()
    }

    /// The first line about a known object that was not understood.
    pub(crate) fn not_understood(&self) -> Option<&str> {
        self.not_understood.as_deref()
    }

    /// The resources by name.
    pub(crate) fn replicas(&self) -> Vec<Replica> {
        let resources = self.resources.iter();
        resources
            .map(|(name, objects)| replica(name, objects))
            .collect()
    }

    /// Applies the keys of one line to its object. `None`: the line was not understood.
    fn apply_to_object(
        &mut self,
        verb: &str,
        object: &str,
        keys: &BTreeMap<&str, &str>,
    ) -> Option<()> {
        let name = keys.get("name").filter(|name| !name.is_empty())?;
        let (mut peer, mut volume) = (None, None);
        if matches!(object, "connection" | "peer-device") {
            let id = keys.get("peer-node-id").filter(|id| !id.is_empty())?;
            peer = Some(id.to_string());
        }
        if matches!(object, "device" | "peer-device") {
            volume = Some(keys.get("volume")?.parse().ok()?);
        }
        // A resource with a name that is not allowed is left out, which is no error.
        let Ok(name) = name.parse::<ResourceName>() else {
            return Some(());
        };
        if verb == "rename" {
            let new = keys.get("new_name").and_then(|new| new.parse().ok());
            if let (Some(objects), Some(new)) = (self.resources.remove(&name), new) {
                self.resources.insert(new, objects);
            }
            return Some(());
        }
        // `create` also removes the object first, so that nothing of an earlier one stays.
        if matches!(verb, "destroy" | "create") {
            if object == "resource" {
                self.resources.remove(&name);
            } else if let Some(objects) = self.resources.get_mut(&name) {
                // Removing a peer also removes its volumes.
                let is_removed = |id: &DrbdObjectId| {
                    id.peer == peer && (volume.is_none() || id.volume == volume)
                };
                objects.retain(|id, _| !is_removed(id));
            }
        }
        // The keys of a `destroy` are not kept. That would bring back the object, and its resource
        // if that is gone already.
        if verb != "destroy" {
            let objects = self.resources.entry(name).or_default();
            let values = keys
                .iter()
                .map(|(key, value)| (key.to_string(), value.to_string()));
            objects
                .entry(DrbdObjectId { peer, volume })
                .or_default()
                .extend(values);
        }
        Some(())
    }
}

/// Builds the replica of a resource from what the lines have said of it.
fn replica(name: &ResourceName, objects: &Objects) -> Replica {
    let mut replica = Replica::unknown(name);
    let mut peers: BTreeMap<&str, Peer> = BTreeMap::new();
    for (object, values) in objects {
        let get = |key: &str| values.get(key).map(String::as_str);
        let word = |key: &str| get(key).unwrap_or(NOT_REPORTED);
        // A word that is neither yes nor no counts as unknown.
        let flag = |key: &str| match get(key) {
            Some("yes") => Some(true),
            Some("no") => Some(false),
            _ => None,
        };
        let role = get("role").map_or(Role::Unknown, Role::from);
        let peer = object.peer.as_ref().map(|id| {
            let peer = peers.entry(id).or_insert_with(|| Peer {
                // 8.4 leaves the name out while StandAlone (seen on 8.4.11).
                name: UNNAMED_PEER.to_string(),
                connection: NOT_REPORTED.into(),
                role: Role::Unknown,
                volumes: vec![],
            });
            if let Some(name) = get("conn-name") {
                peer.name = name.to_string();
            }
            peer
        });
        // The arms are the objects `resource`, `device`, `connection` and `peer-device`.
        match (peer, object.volume) {
            (None, None) => {
                replica.role = role;
                replica.may_promote = flag("may_promote");
                replica.suspended = get("suspended").map(suspensions).unwrap_or_default();
                replica.unrecognized_line = get(UNRECOGNIZED_LINE).map(String::from);
            }
            (None, Some(number)) => replica.volumes.push(Volume {
                number,
                minor: get("minor").and_then(|minor| minor.parse().ok()),
                disk: word("disk").into(),
                quorum: flag("quorum"),
            }),
            (Some(peer), None) => {
                peer.connection = word("connection").into();
                peer.role = role;
            }
            (Some(peer), Some(number)) => peer.volumes.push(PeerVolume {
                number,
                disk: word("peer-disk").into(),
                replication: word("replication").into(),
                // A client has no disk on purpose.
                client: flag("peer-client") == Some(true),
                out_of_sync_kib: match get("out-of-sync") {
                    Some(kib) => kib.parse().ok(),
                    // DRBD leaves out a zero here. `sent` shows that the line had statistics.
                    None => get("sent").map(|_| 0),
                },
                sync_progress: get("done").and_then(parse_percent_in_hundredths),
            }),
        }
    }
    replica.peers = peers.into_values().collect();
    replica
}

/// Parses `no`, or reasons such as `user,quorum`.
fn suspensions(word: &str) -> Vec<Suspension> {
    let reasons = word.split(',').filter(|reason| *reason != "no");
    reasons.map(Suspension::from).collect()
}

#[cfg(test)]
#[path = "events2_tests.rs"]
mod tests;
