//! Shortcuts for what an admin would do on each host.

use super::{Fault, host_of};
use sim::Lab;
use sim::model::drbd::Conf;
use sim::rename::rename_host;
use xen_drbd::core::drbd::{DrbdVersion, Fencing};
use xen_drbd::core::report::names::{HostName, ResourceName};

/// Adds a resource with the options of the manual. Returns its minor.
pub fn add_resource(lab: &Lab, name: &ResourceName, words: &[String]) -> Result<u32, Fault> {
    let fleet = lab.fleet();
    if fleet.resource(name.as_str()).is_some() {
        return Err(format!("there is a resource {name} already"));
    }
    let mut hosts = Vec::new();
    for word in words {
        let host = fleet.host(&host_of(lab, word)?);
        if !host.powered {
            return Err(format!("{} is off", host.name));
        }
        if hosts.contains(&host.name.as_str()) {
            return Err(format!("{} is named twice", host.name));
        }
        hosts.push(host.name.as_str());
    }
    let version = fleet.host(hosts[0]).drbd;
    if hosts.len() > 2 && version != DrbdVersion::V9 {
        return Err("more than two replicas need DRBD 9".to_string());
    }
    let volumes = fleet.resources.iter().flat_map(|it| &it.volumes);
    let minor = volumes.map(|it| it.minor + 1).max().unwrap_or(0);
    let conf = Conf {
        two_primaries: version == DrbdVersion::V83,
        fencing: Fencing::ResourceOnly,
        ..Conf::default()
    };
    lab.resource_of(name.as_str(), &[minor], &hosts, conf);
    if fleet.has_storage {
        lab.with(|fleet| fleet.add_storage());
    }
    lab.pass(10_000);
    Ok(minor)
}

pub fn rename(lab: &Lab, word: &str, new: &HostName) -> Result<(), Fault> {
    let (old, new, fleet) = (host_of(lab, word)?, new.as_str(), lab.fleet());
    // The name is replaced as text, so it must not be a word that the model has elsewhere.
    if !new.starts_with("dom0-") || new.contains('.') {
        return Err("a short name that begins with dom0- is expected".to_string());
    }
    if fleet.resolve(new).is_some() {
        return Err(format!("there is a host {new} already"));
    }
    rename_host(lab, &old, new)
}
