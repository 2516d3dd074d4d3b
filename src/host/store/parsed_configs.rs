//! The configs that `failover ALL` has had the toolstack read, kept for the failovers that it runs.
//! Each of those needs all configs, and would otherwise start a program for every one.

use crate::core::domu_config::DomuConfig;
use crate::system::System;
use std::collections::BTreeMap;
use std::path::Path;

const PATH: &str = "/run/xen-migrate/parsed-configs.json";

/// By the digests of their files, so an entry does not apply to a file that was edited since.
pub(crate) type ParsedConfigs = BTreeMap<String, DomuConfig>;

/// Without the file, the failovers only take longer.
pub(crate) fn save(system: &dyn System, configs: &ParsedConfigs) {
    if let Ok(text) = serde_json::to_vec(configs) {
        let _ = system.replace(Path::new(PATH), &text);
    }
}

pub(crate) fn read(system: &dyn System) -> ParsedConfigs {
    let bytes = system.read(Path::new(PATH)).unwrap_or_default();
    serde_json::from_slice(&bytes).unwrap_or_default()
}

pub(crate) fn remove(system: &dyn System) {
    let _ = system.remove(Path::new(PATH));
}
