//! Caches the configs as the toolstack has parsed them, until the next boot. Parsing one means
//! running a program, which is slow.
//!
//! Each has a file of its own, named after the digest of its text. So an entry does not apply to a
//! config that was edited since, and processes that save at the same time lose nothing.

use crate::system::Look;
use crate::system::look::CACHE_FOLDER;
use std::path::Path;

use sha2::{Digest, Sha256};

use crate::core::domu_config::DomuConfig;
use crate::core::protocol::hex;
use crate::host::store::json_file::JsonFile;

/// `xl` takes defaults from this file, such as the bridge.
const XL_CONF: &str = "/etc/xen/xl.conf";

/// The name of the file for the config with this digest, as it applies to this program and to the present
/// `xl.conf`.
fn file_name(system: &dyn Look, digest: &str) -> String {
    let xl_conf = system.read(Path::new(XL_CONF)).unwrap_or_default();
    let key = Sha256::new()
        .chain_update(env!("CARGO_PKG_VERSION"))
        .chain_update(xl_conf)
        .chain_update(digest)
        .finalize();
    format!("{}.json", hex(&key))
}

pub(crate) fn read(system: &dyn Look, digest: &str) -> Option<DomuConfig> {
    let path = format!("{CACHE_FOLDER}/{}", file_name(system, digest));
    JsonFile::at(path).known(system)
}

/// An error is ignored: without the file, the next reader only takes longer.
pub(crate) fn save(system: &dyn Look, digest: &str, config: &DomuConfig) {
    if let Ok(text) = serde_json::to_vec(config) {
        system.fill_cache(&file_name(system, digest), &text);
    }
}
