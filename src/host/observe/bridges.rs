//! Reads the Linux bridges of this host from sysfs, down to the network cards below them. They go
//! into views and the inventory, to tell whether a domU would have a network here.

use crate::core::host_facts::network::{Bridge, Bridges, Uplink};
use crate::system::Look;
use std::path::Path;

pub(super) const FOLDER: &str = "/sys/class/net";

/// How deep the kernel stacks interfaces (`MAX_NEST_DEV`).
const MAX_NESTING_DEPTH: usize = 8;

/// `IFF_NOARP`, in the file `flags`.
const NO_ARP: u32 = 0x80;

/// The value of `bridge/stp_state` if the kernel runs STP.
const KERNEL_STP: u32 = 1;

/// The bridges among these interfaces.
pub(super) fn inspect(system: &dyn Look, interfaces: &[String]) -> Bridges {
    let mut bridges = Bridges::new();
    for name in interfaces {
        if is_named_by_xen(name) || !has_entry(&entries(system, name), "bridge") {
            continue;
        }
        let bridge = Bridge {
            uplink: uplink(system, name, 0),
            mtu: read_numeric_attribute(system, name, "mtu"),
            stp_delay: stp_delay(system, name),
        };
        bridges.insert(name.clone(), bridge);
    }
    bridges
}

/// Whether a network interface leads out of this host, by itself or through those below it. `depth`
/// is how far below the bridge it is.
fn uplink(system: &dyn Look, name: &str, depth: usize) -> Uplink {
    if is_named_by_xen(name) || is_xen_backend(system, name) {
        return Uplink::Absent;
    }
    // This bounds the recursion. Whether such an interface leads out of this host stays unknown.
    if depth > MAX_NESTING_DEPTH {
        return Uplink::Unknown;
    }
    let entries = entries(system, name);
    // sysfs has a link `lower_NAME` for each port of a bridge or bond, and for a VLAN's card.
    let lower: Vec<Uplink> = entries
        .iter()
        .filter_map(|entry| entry.strip_prefix("lower_"))
        .map(|lower| uplink(system, lower, depth + 1))
        .collect();
    if !lower.is_empty() || has_entry(&entries, "bridge") {
        own_link(system, name).through(&lower)
    } else if !has_entry(&entries, "device") && has_no_arp(system, name) {
        // A dummy, which only keeps a private bridge up.
        Uplink::Absent
    } else {
        own_link(system, name)
    }
}

/// Whether the interface is a bridge or a bond.
pub(super) fn has_ports(system: &dyn Look, name: &str) -> bool {
    let entries = entries(system, name);
    has_entry(&entries, "bridge") || has_entry(&entries, "bonding")
}

/// Whether this is a name like `vif3.0`, or xend's `tap3.0`. qemu's port has the name of the
/// guest's port, whatever that is, with `-emu` added.
fn is_named_by_xen(name: &str) -> bool {
    let numbers = name.strip_prefix("vif").or(name.strip_prefix("tap"));
    let numbers = numbers.and_then(|numbers| numbers.split_once('.'));
    let is_number = |text: &str| text.parse::<u32>().is_ok();
    name.ends_with("-emu")
        || numbers.is_some_and(|(domid, card)| is_number(domid) && is_number(card))
}

/// Whether the interface is the port of a guest, which can have any name with `vifname=`.
fn is_xen_backend(system: &dyn Look, name: &str) -> bool {
    read_attribute(system, name, "device/nodename")
        .is_some_and(|node| node.starts_with("backend/vif/"))
}

/// The link of the interface itself. A driver that does not report its link, such as that of a
/// tunnel, says `unknown`.
fn own_link(system: &dyn Look, name: &str) -> Uplink {
    match read_attribute(system, name, "operstate").as_deref() {
        Some("up" | "unknown") => Uplink::Live,
        Some("down" | "lowerlayerdown" | "notpresent" | "dormant" | "testing") => Uplink::Down,
        _ => Uplink::Unknown,
    }
}

fn has_no_arp(system: &dyn Look, name: &str) -> bool {
    let flags = read_attribute(system, name, "flags").unwrap_or_default();
    u32::from_str_radix(flags.trim_start_matches("0x"), 16).is_ok_and(|flags| flags & NO_ARP != 0)
}

/// How many seconds STP keeps a new port from forwarding. With the kernel's STP, a new port listens
/// and then learns, each for the forward delay. That is in hundredths of a second. A daemon's STP
/// (state 2) has rules of its own.
fn stp_delay(system: &dyn Look, name: &str) -> u32 {
    if read_numeric_attribute(system, name, "bridge/stp_state") != Some(KERNEL_STP) {
        return 0;
    }
    let hundredths = read_numeric_attribute(system, name, "bridge/forward_delay").unwrap_or(0);
    // Twice the delay, in seconds: 2 * hundredths / 100.
    hundredths / 50
}

/// The names in the interface's folder in sysfs.
fn entries(system: &dyn Look, name: &str) -> Vec<String> {
    let folder = Path::new(FOLDER).join(name);
    system.list(&folder).unwrap_or_default()
}

fn has_entry(entries: &[String], wanted: &str) -> bool {
    entries.iter().any(|entry| entry == wanted)
}

fn read_attribute(system: &dyn Look, name: &str, file: &str) -> Option<String> {
    let bytes = system.read(&Path::new(FOLDER).join(name).join(file)).ok()?;
    Some(String::from_utf8_lossy(&bytes).trim().to_string())
}

fn read_numeric_attribute(system: &dyn Look, name: &str, file: &str) -> Option<u32> {
    read_attribute(system, name, file)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::is_named_by_xen;

    #[test]
    fn the_tap_of_a_vpn_is_not_the_port_of_a_guest() {
        for name in ["vif3.0", "vif3.0-emu", "web-emu", "tap12.1"] {
            assert!(is_named_by_xen(name), "{name}");
        }
        for name in ["tap0", "eth0.20", "vifbr", "tapvpn.5"] {
            assert!(!is_named_by_xen(name), "{name}");
        }
    }
}
