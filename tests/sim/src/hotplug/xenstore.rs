//! The keys of xenstore that describe domains and their disks.

use crate::model::domu_config::resource_behind;
use crate::model::{DomDisk, Domain, Fleet};
use crate::programs::Printed;
use crate::programs::xl::vdev_number;
use std::collections::BTreeMap;

pub(super) type Keys = BTreeMap<String, String>;

pub(super) fn backend_path(domain: &Domain, disk: &DomDisk) -> String {
    format!("backend/vbd/{}/{}", domain.id, vdev_number(&disk.vdev))
}

pub(super) fn physical_device(fleet: &Fleet, host: &str, disk: &DomDisk) -> Option<String> {
    let (resource, volume) = resource_behind(disk, &fleet.resources)?;
    let minor = fleet.resource(&resource)?.volumes_on(host)[volume].minor;
    Some(format!("93:{minor:x}"))
}

/// `unlisted`: Dom0 during pygrub, or a domain that is being destroyed.
pub(super) fn keys(fleet: &Fleet, host_name: &str, unlisted: Option<&Domain>) -> Keys {
    let host = fleet.host(host_name);
    let listed = host.domains.iter().map(|domain| (domain, "1"));
    let mut keys = Keys::new();
    for (domain, online) in listed.chain(unlisted.map(|domain| (domain, "0"))) {
        let name = format!("/local/domain/{}/name", domain.id);
        keys.insert(name, domain.name.clone());
        for disk in &domain.disks {
            let path = backend_path(domain, disk);
            let by_xend = host.xl.is_none() && disk.has_block_drbd();
            for (key, value) in [
                ("params", disk.target.as_str()),
                ("mode", if disk.writable { "w" } else { "r" }),
                ("type", if by_xend { "drbd" } else { "phy" }),
                ("script", disk.script.as_deref().unwrap_or("block")),
                ("online", online),
            ] {
                keys.insert(format!("{path}/{key}"), value.to_string());
            }
            if disk.state != 0
                && let Some(device) = physical_device(fleet, host_name, disk)
            {
                keys.insert(format!("{path}/physical-device"), device);
            }
        }
    }
    keys
}

pub(super) fn read(keys: &Keys, paths: &[String]) -> Printed {
    let mut out = String::new();
    for path in paths {
        let Some(value) = keys.get(path) else {
            return Printed::fail(1, format!("xenstore-read: couldn't read path {path}\n"));
        };
        out += &format!("{value}\n");
    }
    Printed::ok(out)
}

pub(super) fn list_backends(keys: &Keys) -> Printed {
    let backends = keys.iter().filter(|(key, _)| key.starts_with("backend/"));
    let lines = backends.map(|(key, value)| format!("{key} = \"{value}\"\n"));
    let text: String = lines.collect();
    if text.is_empty() {
        let error = "xenstore-ls: xs_directory (backend/vbd): No such file or directory\n";
        return Printed::fail(1, error);
    }
    Printed::ok(text)
}
