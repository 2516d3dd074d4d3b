//! Finds out whether DRBD's address would go with the carrier.
//!
//! A direct cable has no carrier while the peer is off. By default, systemd-networkd and
//! NetworkManager then remove the address.

use super::addresses::{self, AddressHolder, query};
use super::bridges;
use crate::core::report::message::Message;
use crate::core::report::names::unique;
use crate::drbd::ParsedDrbdConf;
use crate::msg;
use crate::system::Look;
use std::path::Path;

/// A warning for each address of DRBD that would go with its carrier.
pub(crate) fn carrier_problems(system: &dyn Look, conf: &ParsedDrbdConf) -> Vec<Message> {
    let has_files = |folder| {
        system
            .list(Path::new(folder))
            .is_ok_and(|it| !it.is_empty())
    };
    let has_manager =
        has_files("/run/systemd/netif/links") || has_files("/run/NetworkManager/devices");
    let Some(present) = has_manager.then(|| addresses::read(system)).flatten() else {
        return Vec::new();
    };
    let mut problems = Vec::new();
    for address in unique(conf.own_addresses.values().flatten()) {
        if let Some(interface) = present.get(address)
            && let Some(remedy) = remedy_for_networkd(system, interface)
                .or_else(|| remedy_for_network_manager(system, interface))
        {
            let what = msg!(
                "DRBD's address {} goes with the carrier of {}, and DRBD stops without it. {}",
                address,
                interface.name,
                remedy
            );
            problems.push(what);
        }
    }
    problems
}

fn remedy_for_networkd(system: &dyn Look, interface: &AddressHolder) -> Option<Message> {
    let state = system.read_text_or_empty(&format!("/run/systemd/netif/links/{}", interface.index));
    let path = last_value(&state, "NETWORK_FILE")?;
    let file = Path::new(path).file_name()?.to_str()?;
    // That has the drop-ins too.
    let relative = format!("systemd/network/{file}");
    let settings = query(system, "systemd-analyze", &["cat-config", &relative])
        .unwrap_or_else(|| system.read_text_or_empty(path));
    // The second option follows the first unless it is set.
    if last_value(&settings, "ConfigureWithoutCarrier").is_some_and(is_yes)
        && last_value(&settings, "IgnoreCarrierLoss")
            .is_none_or(|it| is_yes(it) || it == "infinite")
    {
        return None;
    }
    Some(if file.starts_with("10-netplan-") {
        msg!(
            "Add this to {} in netplan: {}",
            interface.name,
            "ignore-carrier: true"
        )
    } else {
        let lines = match last_value(&settings, "IgnoreCarrierLoss") {
            Some(_) => "ConfigureWithoutCarrier=yes, IgnoreCarrierLoss=yes",
            None => "ConfigureWithoutCarrier=yes",
        };
        msg!("Add this to {} in {}: {}", "[Network]", path, lines)
    })
}

fn remedy_for_network_manager(system: &dyn Look, interface: &AddressHolder) -> Option<Message> {
    let name = &interface.name;
    let state =
        system.read_text_or_empty(&format!("/run/NetworkManager/devices/{}", interface.index));
    // It ignores the carrier of a bridge or a bond by default.
    if last_value(&state, "managed") != Some("true") || bridges::has_ports(system, name) {
        return None;
    }
    let settings = query(system, "NetworkManager", &["--print-config"])?;
    if settings.split("\n[").any(|it| ignores_carrier(it, name)) {
        return None;
    }
    let line = format!("ignore-carrier=interface-name:{name}");
    Some(msg!(
        "Add this to {} in {}: {}",
        "[main]",
        "NetworkManager.conf",
        line
    ))
}

/// `[main]` names the devices in the option, and `[device…]` beside it.
fn ignores_carrier(section: &str, interface: &str) -> bool {
    let devices = match last_value(section, "ignore-carrier") {
        Some(value) if is_yes(value) => last_value(section, "match-device").unwrap_or("*"),
        Some(devices) => devices,
        None => return false,
    };
    devices.split([',', ';']).any(|device| {
        let pattern = device.trim().trim_start_matches("interface-name:");
        match pattern.strip_suffix('*') {
            Some(start) => interface.starts_with(start),
            None => pattern == interface || pattern == "type:ethernet",
        }
    })
}

fn last_value<'a>(text: &'a str, key: &str) -> Option<&'a str> {
    let mut pairs = text.lines().rev().filter_map(|line| line.split_once('='));
    let (_, value) = pairs.find(|(name, _)| name.trim() == key)?;
    Some(value.trim())
}

fn is_yes(value: &str) -> bool {
    ["1", "yes", "y", "true", "t", "on"].contains(&value.to_ascii_lowercase().as_str())
}
