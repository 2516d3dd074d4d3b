//! What this host remembers until its next boot, in one file in `/run`.
//!
//! An old fact could mislead, and no permission rests on a missing one. So there is one rule for
//! faults: a change that cannot be saved drops the whole record, and a damaged one counts as empty.
//! What must outlast such a fault has a file of its own, as `docs/architecture.md` lists.

use crate::core::failover::LastProbe;
use crate::core::fleet::model::ResyncProgress;
use crate::core::report::message::Message;
use crate::core::report::names::HostResolver;
use crate::core::report::names::ResourceName;
use crate::core::stored::stale_generations::OldGeneration;
use crate::core::stored::watched_peers::WatchedPeer;
use crate::host::act::services::{discard, write};
use crate::host::store::brief_lock::brief_lock;
use crate::host::store::last_migration::LastMigration;
use crate::host::store::record::LOCK_WAIT_IN_HANDLER;
use crate::system::{Look, System};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::rc::Rc;

const PATH: &str = "/run/xen-migrate/boot.json";

/// The keys for which 0.9.0 leaves a file at an upgrade. They count until the first change.
const FORMER_FILES: [&str; 4] = ["watched-peers", "given-up", "unwritten", "last-migration"];

/// A new fact needs only a field here, with a default that permits nothing.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub(crate) struct BootRecord {
    /// Only an entry lets `disk` take a dead host's copy for unused. This host has seen nothing
    /// while it was down.
    pub watched_peers: Vec<WatchedPeer>,
    /// The resources whose link DRBD 8.4 had given up at the timer's last run. A peer may be off for
    /// longer than the kernel keeps its log.
    pub given_up: BTreeMap<ResourceName, GivenUp>,
    /// The replicas here that a start has outdated, which has then written nothing. DRBD cannot take
    /// its mark back. This host would not hear of a start while it is off.
    pub unwritten: Vec<OldGeneration>,
    /// How far each resync had come at the last look.
    pub resyncs: Vec<ResyncProgress>,
    /// The resources whose resync DRBD's helper has refused, while they are StandAlone.
    pub refused_resyncs: BTreeSet<String>,
    /// The ids of the domains whose memory a start has waited for in vain. No later start waits.
    pub stuck_domains: BTreeSet<u32>,
    /// The last probe of each host that a running failover takes for dead.
    pub last_probes: Vec<LastProbe>,
    pub last_migration: Option<LastMigration>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum GivenUp {
    /// It waits for its address, or for a move of the disk.
    Waiting,
    /// Its address is back, and the connect has failed or was not permitted.
    NotResumed,
}

thread_local! {
    /// A command asks for each resource, so the text is parsed only if it has changed.
    static LAST_READ: RefCell<(HostResolver, Vec<u8>, Rc<BootRecord>)> = RefCell::default();
}

pub(crate) fn read(system: &dyn Look) -> Rc<BootRecord> {
    let Ok(text) = system.read(Path::new(PATH)) else {
        return Rc::new(from_former_files(system));
    };
    LAST_READ.with_borrow_mut(|(resolver, last_text, record)| {
        if *last_text != text || !resolver.is_in_force() {
            *resolver = HostResolver::in_force();
            *record = Rc::new(serde_json::from_slice(&text).unwrap_or_default());
            *last_text = text;
        }
        record.clone()
    })
}

/// `change` first runs without the lock, so that a caller with nothing to change waits for nobody.
pub(crate) fn update(
    system: &dyn System,
    mut change: impl FnMut(&mut BootRecord),
) -> Result<(), Message> {
    let mut changed = || {
        let before = read(system);
        let mut after = BootRecord::clone(&before);
        change(&mut after);
        (after != *before).then_some(after)
    };
    if changed().is_none() {
        return Ok(());
    }
    let lock = brief_lock(
        system,
        "boot-record",
        "a writer of boot.json",
        LOCK_WAIT_IN_HANDLER,
    );
    let saved = match (&lock, changed()) {
        (_, None) => return Ok(()),
        (Ok(_), Some(after)) => write(system, PATH, &serde_json::to_vec(&after)?),
        (Err(why), Some(_)) => Err(Message::plain(why.to_string())),
    };
    for key in FORMER_FILES {
        discard(system, &former_path(key));
    }
    saved.inspect_err(|_| discard(system, PATH))
}

fn former_path(key: &str) -> String {
    format!("/run/xen-migrate/{key}.json")
}

fn from_former_files(system: &dyn Look) -> BootRecord {
    let mut parts = Map::new();
    for key in FORMER_FILES {
        if let Ok(part) = serde_json::from_str(&system.read_text_or_empty(&former_path(key))) {
            parts.insert(key.to_string(), part);
        }
    }
    serde_json::from_value(Value::Object(parts)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::system::real::RealSystem;

    fn add_domain(system: &dyn System, id: u32) -> Result<(), Message> {
        update(system, |record| {
            record.stuck_domains.insert(id);
        })
    }

    #[test]
    fn writers_side_by_side_lose_nothing() {
        let root = tempfile::tempdir().unwrap();
        let system = RealSystem::new(Some(root.path().to_path_buf()));
        let add = |id, own: &dyn System, _: &dyn Fn(_, &str)| add_domain(own, id as u32).unwrap();
        system.run_tasks(8, 8, &add, &|_, _| {});
        assert_eq!(read(&system).stuck_domains.len(), 8);
    }

    #[test]
    fn a_file_of_0_9_0_is_taken_in_and_does_not_come_back_after_a_failure() {
        let root = tempfile::tempdir().unwrap();
        let system = RealSystem::new(Some(root.path().to_path_buf()));
        write(&system, &former_path("given-up"), br#"{"web":"Waiting"}"#).unwrap();
        add_domain(&system, 1).unwrap();
        assert_eq!(read(&system).given_up.len(), 1);

        let _lock = brief_lock(&system, "boot-record", "it hangs", LOCK_WAIT_IN_HANDLER).unwrap();
        assert!(add_domain(&system, 2).is_err());
        assert_eq!(*read(&system), BootRecord::default());
    }
}
