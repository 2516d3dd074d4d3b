//! Caches the configs as the toolstack has parsed them, until the next boot. Parsing one means
//! running a program, which is slow.
//!
//! Each has a file of its own, named after the digest of its text. So an entry does not apply to a
//! config that was edited since, and processes that save at the same time lose nothing.

use std::path::Path;

use sha2::{Digest, Sha256};

use crate::core::domu_config::DomuConfig;
use crate::core::protocol::hex;
use crate::host::store::json_file::JsonFile;
use crate::system::System;

const FOLDER: &str = "/run/xen-migrate/configs";

/// `xl` takes defaults from this file, such as the bridge.
const XL_CONF: &str = "/etc/xen/xl.conf";

/// The cache as it applies to this program and to the present `xl.conf`.
pub(crate) struct ParsedConfigs<'a> {
    system: &'a dyn System,
    /// What the result depends on, apart from the config.
    circumstances: Sha256,
}

impl<'a> ParsedConfigs<'a> {
    pub(crate) fn open(system: &'a dyn System) -> ParsedConfigs<'a> {
        let xl_conf = system.read(Path::new(XL_CONF)).unwrap_or_default();
        let circumstances = Sha256::new()
            .chain_update(env!("CARGO_PKG_VERSION"))
            .chain_update(xl_conf);
        ParsedConfigs {
            system,
            circumstances,
        }
    }

    pub(crate) fn read(&self, digest: &str) -> Option<DomuConfig> {
        self.record(digest).known(self.system)
    }

    /// An error is ignored: without the file, the next reader only takes longer.
    pub(crate) fn save(&self, digest: &str, config: &DomuConfig) {
        let _ = self.record(digest).save(self.system, config);
    }

    fn record(&self, digest: &str) -> JsonFile<DomuConfig> {
        let key = self.circumstances.clone().chain_update(digest).finalize();
        JsonFile::at(format!("{FOLDER}/{}.json", hex(&key)))
    }
}
