//! Parsers of the output of `xl` and `xm`. This file has what the parsers share.
//!
//! In a list of domains or disks, a line that is not understood is always an error. If it were
//! skipped, its domU would seem to be stopped and could be started a second time.

pub(crate) mod block;
pub(crate) mod cpuid;
pub(crate) mod info;
pub mod json;
pub(crate) mod list;
mod needs;
mod settings;
pub mod sxp;
#[cfg(test)]
pub(crate) mod tests;
pub mod xm_config;

use crate::core::host_facts::needs::Needs;
use crate::core::paths::file_name;
use crate::core::report::xen::{DomainDisk, open_vswitch_bridge};
use crate::system::shortened;

/// What was not understood, for a message.
pub type UnparsedOutput = String;

/// Quotes what was not understood. The quote ends before a password, which a domU's config may
/// have.
pub(crate) fn quote_unparsed(part: &str) -> UnparsedOutput {
    // `passw` begins both `password` and `passwd`, as in `vncpasswd`.
    let harmless = part.split_inclusive("passw").next().unwrap_or_default();
    format!("{:?}", shortened(harmless, 200))
}

/// The stored configuration of a domain, as `xl list -l` or `xm list --long` prints it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StoredDomainConfig {
    /// The domain's name. `xl` 4.2 to 4.4 prints the name at the creation, even after a rename, so
    /// identify the domain by its id.
    pub name: String,
    /// The domain's id. `None` for a managed `xm` domain that is halted.
    pub id: Option<u32>,
    /// The domain's UUID. `xl` 4.2 to 4.4 may print a random one (`xl_sxp.c`); see
    /// [`crate::xen::uuid`].
    pub uuid: Option<String>,
    /// `pv`, `pvh`, `hvm`, or a word of a later version.
    pub kind: Option<String>,
    /// It was created with `driver_domain = 1`, to run backends for other domains.
    pub is_driver_domain: bool,
    pub disks: Vec<DomainDisk>,
    /// The bridges of Dom0 that its network cards need.
    pub bridges: Vec<String>,
    /// What else it needs on a host, such as files, PCI devices and a CPU pool.
    pub needs: Needs,
}

/// The file name of a hotplug script; `None` for `block`, which the toolstacks run for a plain
/// device.
fn script_name(script: &str) -> Option<String> {
    let name = file_name(script);
    (!name.is_empty() && name != "block").then(|| name.to_string())
}

/// Adds the bridge that a network card needs in Dom0. With a backend in a driver domain, or a
/// script that routes, it needs none.
fn add_bridge(bridges: &mut Vec<String>, bridge: &str, script: &str, backend: &str) {
    let is_backend_in_dom0 = matches!(backend, "" | "0" | "Domain-0");
    if !is_backend_in_dom0 {
        return;
    }
    let script = file_name(script);
    let bridge = match script {
        "vif-openvswitch" => open_vswitch_bridge(bridge),
        _ if script.is_empty() || script.starts_with("vif-bridge") => bridge,
        _ => return,
    };
    if !bridge.is_empty() && !bridges.iter().any(|known| known == bridge) {
        bridges.push(bridge.to_string());
    }
}
