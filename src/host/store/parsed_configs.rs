//! Caches the configs as the toolstack has parsed them. Parsing one means running a program, which
//! is slow.

use crate::core::domu_config::DomuConfig;
use crate::system::System;
use std::collections::BTreeMap;
use std::path::Path;

/// Whom the parsed configs are kept for.
#[derive(Debug, Clone, Copy)]
pub(crate) enum ConfigCache {
    /// The failovers that one `failover ALL` runs.
    Failover,
    /// The lists of domUs, until the next boot.
    Lists,
    /// The answers to peers that ask about one domU, until the next boot.
    Peers,
}

impl ConfigCache {
    fn path(self) -> &'static Path {
        Path::new(match self {
            ConfigCache::Failover => "/run/xen-migrate/parsed-configs.json",
            ConfigCache::Lists => "/run/xen-migrate/listed-configs.json",
            ConfigCache::Peers => "/run/xen-migrate/asked-configs.json",
        })
    }
}

/// Parsed configs by the digests of their files, so an entry does not apply to a file that was
/// edited since.
pub(crate) type ParsedConfigs = BTreeMap<String, DomuConfig>;

/// Saves the configs. An error is ignored: without the file, its readers only take longer.
pub(crate) fn save(system: &dyn System, cache: ConfigCache, configs: &ParsedConfigs) {
    if let Ok(text) = serde_json::to_vec(configs)
        && !system.read(cache.path()).is_ok_and(|old| old == text)
    {
        let _ = system.replace(cache.path(), &text);
    }
}

pub(crate) fn read(system: &dyn System, cache: ConfigCache) -> ParsedConfigs {
    let bytes = system.read(cache.path()).unwrap_or_default();
    serde_json::from_slice(&bytes).unwrap_or_default()
}

pub(crate) fn remove(system: &dyn System, cache: ConfigCache) {
    let _ = system.remove(cache.path());
}
