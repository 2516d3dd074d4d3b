//! Stores what the cluster's monitor has last read in drbd.conf, until the next boot.

use crate::core::drbd::ResourceConfig;
use crate::core::report::message::Message;
use crate::core::report::names::ResourceName;
use crate::drbd::ParsedDrbdConf;
use crate::host::store::json_file::JsonFile;
use crate::system::{Look, System};
use serde::{Deserialize, Serialize};

const RECORD: JsonFile<StoredConf> = JsonFile::new("/run/xen-migrate/last-drbd-conf.json");

#[derive(Serialize, Deserialize)]
struct StoredConf {
    resources: Vec<ResourceConfig>,
    with_our_handler: Vec<ResourceName>,
}

pub(crate) fn read(system: &dyn Look) -> Option<ParsedDrbdConf> {
    let stored = RECORD.known(system)?;
    Some(ParsedDrbdConf {
        resources: stored.resources,
        with_our_handler: stored.with_our_handler,
        ..ParsedDrbdConf::default()
    })
}

pub(crate) fn save(system: &dyn System, conf: &ParsedDrbdConf) -> Result<(), Message> {
    let stored = StoredConf {
        resources: conf.resources.clone(),
        with_our_handler: conf.with_our_handler.clone(),
    };
    // An older version could name a peer that the resource no longer has.
    let saved = RECORD.save_if_changed(system, &stored);
    saved.inspect_err(|_| drop(RECORD.remove(system)))
}
