//! Finds the section of this host in a resource, and reads a host's names and volumes.
//!
//! A section is `on HOST { … }` in drbd.conf, where it may name several hosts, or
//! `floating ADDRESS { … }`, which names none. In the dump both are `host` elements.

use super::elements::children_named;
use crate::core::drbd::{ConfiguredVolume, NO_DISK};
use roxmltree::Node;

/// drbdadm takes `on _this_host` for the section of whichever host reads it (`set_me_in_resource`).
pub(super) const THIS_HOST: &str = "_this_host";

/// The host names of a section. `on alpha beta { … }` has two, and a `floating` section has none.
pub(super) fn names_of<'a>(section: Node<'a, '_>) -> Vec<&'a str> {
    let names = section.attribute("name").unwrap_or("");
    names.split_whitespace().collect()
}

/// A host name up to its first dot, in lower case.
pub(super) fn short_name(name: &str) -> String {
    name.split('.').next().unwrap_or("").to_ascii_lowercase()
}

/// The section of this host: the one with exactly its name, else the only one whose name agrees up
/// to the first dot, else the first one if all are `floating`. `Ok(None)`: the resource is not on
/// this host. `Err` says why it cannot be told which section it is.
pub(super) fn our_section<'a, 'i>(
    resource: Node<'a, 'i>,
    host: &str,
) -> Result<Option<Node<'a, 'i>>, String> {
    let hosts: Vec<Node<'a, 'i>> = children_named(resource, "host").collect();
    let is_ours = |name: &&str| [host, THIS_HOST].contains(name);
    if let Some(section) = hosts.iter().find(|it| names_of(**it).iter().any(is_ours)) {
        return Ok(Some(*section));
    }
    let is_similar = |name: &&str| short_name(name) == short_name(host);
    let mut similar = hosts.clone();
    similar.retain(|it| names_of(*it).iter().any(is_similar));
    match similar[..] {
        [] => floating_section(&hosts),
        [section] => Ok(Some(section)),
        _ => Err(format!(
            "several of its sections could be this host, {host}"
        )),
    }
}

/// The section to take for this host if all of `hosts` are `floating`. `Ok(None)` if they are not.
fn floating_section<'a, 'i>(hosts: &[Node<'a, 'i>]) -> Result<Option<Node<'a, 'i>>, String> {
    let is_floating = |section: &Node<'a, 'i>| section.attribute("floating").is_some();
    if !hosts.iter().all(is_floating) {
        return Ok(None);
    }
    // `floating ADDRESS { … }` has no name: drbdadm compares the address with those of this host.
    // If all sections have the same devices and disks, it does not matter which one is taken.
    let disks = |section: &Node<'a, 'i>| -> Vec<&str> {
        let parts = section.descendants();
        let parts = parts.filter(|n| matches!(n.tag_name().name(), "device" | "disk"));
        parts.filter_map(|n| n.text()).collect()
    };
    match hosts.first() {
        Some(first) if hosts.iter().any(|other| disks(other) != disks(first)) => {
            Err("its floating sections differ, and which is ours cannot be told from here".into())
        }
        first => Ok(first.copied()),
    }
}

/// Reads a volume. `place` is the `volume` element, or on 8.3 the host's section. `is_only`: the
/// resource has no other volume. `None` if its number or its minor cannot be read.
pub(super) fn volume(place: Node<'_, '_>, is_only: bool) -> Option<ConfiguredVolume> {
    let number = place.attribute("vnr").unwrap_or("0").parse().ok()?;
    let device = children_named(place, "device").next()?;
    let minor = device.attribute("minor")?.parse().ok()?;
    let text = |node: Node<'_, '_>| node.text().map(str::trim).unwrap_or("").to_string();
    Some(ConfiguredVolume {
        number,
        minor,
        device: match text(device) {
            name if name.is_empty() => format!("/dev/drbd{minor}"),
            name => name,
        },
        disk: lower_disk(place).to_string(),
        // A volume is implicit if drbd.conf has no `volume { … }`. Its device is then
        // `/dev/drbd/by-res/RES`, without a number. The dumps of 8.4 and 9 do not tell, because
        // they always have a `volume`. But if volume 0 is the only one, the path can only mean it.
        implicit: is_only && number == 0,
    })
}

/// The lower disk of a volume. drbdadm dumps `disk none` as an empty element, which gives
/// [`NO_DISK`]. Without any element the disk is not known, and its name is empty.
fn lower_disk<'a>(place: Node<'a, '_>) -> &'a str {
    let Some(disk) = children_named(place, "disk").next() else {
        return "";
    };
    disk.text()
        .map(str::trim)
        .filter(|name| !name.is_empty())
        .unwrap_or(NO_DISK)
}

/// Whether a host's section has `disk none` for every volume.
pub(super) fn is_diskless(host: Node<'_, '_>) -> bool {
    let disks: Vec<&str> = children_named(host, "volume").map(lower_disk).collect();
    !disks.is_empty() && disks.iter().all(|disk| *disk == NO_DISK)
}
