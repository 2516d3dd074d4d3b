//! Stores the last answer of each way of power-tab.txt. A way whose lines have changed has none.

use crate::core::cluster::switch_check::LevelCheck;
use crate::core::power::agent::Order;
use crate::core::power::{FencingLevel, PowerTable};
use crate::core::protocol::hex;
use crate::core::report::message::Message;
use crate::host::store::json_file::JsonFile;
use crate::system::{Look, System};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;

const RECORD: JsonFile<BTreeMap<String, LevelCheck>> =
    JsonFile::new("/run/xen-migrate/switches.json");

/// By the [`digest`] of each way.
pub(crate) struct SwitchChecks(BTreeMap<String, LevelCheck>);

impl SwitchChecks {
    pub(crate) fn read(system: &dyn Look) -> SwitchChecks {
        SwitchChecks(RECORD.known(system).unwrap_or_default())
    }

    pub(crate) fn of(&self, way: &FencingLevel) -> Option<&LevelCheck> {
        self.0.get(&digest(way))
    }

    pub(crate) fn set(&mut self, way: &FencingLevel, check: LevelCheck) {
        self.0.insert(digest(way), check);
    }

    /// Leaves out the ways that the table no longer has.
    pub(crate) fn save(&self, system: &dyn System, table: &PowerTable) -> Result<(), Message> {
        let entry = |way| Some((digest(way), self.of(way)?.clone()));
        RECORD.save(system, &table.ways.iter().filter_map(entry).collect())
    }
}

/// It covers the passwords, so it stays in this file, which only root can read.
fn digest(way: &FencingLevel) -> String {
    let mut text = way.host.to_string();
    for switch in &way.switches {
        text += &format!("\n{}\n{}", switch.agent, switch.input(Order::Status));
    }
    hex(&Sha256::digest(text))
}
