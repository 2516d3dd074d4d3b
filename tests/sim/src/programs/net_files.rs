//! `/sys/class/net` of a simulated host. Each bridge has one network card, and the ports of its guests.

use crate::model::{Fleet, Quirk};
use std::collections::BTreeMap;

pub const FOLDER: &str = "/sys/class/net";

/// The files by their paths. A link to another interface is an empty file here.
pub fn all(fleet: &Fleet, host: &str) -> BTreeMap<String, String> {
    near(fleet, host, FOLDER)
}

/// The same, but only of the interface that the path leads to, if it names one.
pub fn near(fleet: &Fleet, host: &str, path: &str) -> BTreeMap<String, String> {
    let wanted = super::entry_of(FOLDER, path);
    let here = fleet.host(host);
    let has_card = !fleet.has_quirk(&Quirk::NoCard(host.to_string()));
    let has_link = has_card && !fleet.has_quirk(&Quirk::NoLink(host.to_string()));
    let mut files = BTreeMap::new();
    let mut add = |interface: &str, file: &str, text: &str| {
        if wanted.is_none_or(|wanted| wanted == interface) {
            files.insert(format!("{FOLDER}/{interface}/{file}"), format!("{text}\n"));
        }
    };
    add("lo", "operstate", "unknown");
    for (number, bridge) in here.bridges.iter().enumerate() {
        let card = format!("eth{number}");
        add(&card, "operstate", state(has_link || !has_card));
        add(&card, "device/class", "0x020000");
        if has_card {
            add(bridge, &format!("lower_{card}"), "");
        }
        let mut has_guest = false;
        for domain in &here.domains {
            for (index, its_bridge) in domain.config.bridges.iter().enumerate() {
                let port = format!("vif{}.{index}", domain.id);
                add(&port, "operstate", "up");
                if its_bridge == bridge || (its_bridge.is_empty() && number == 0) {
                    add(bridge, &format!("lower_{port}"), "");
                    has_guest = true;
                }
            }
        }
        add(bridge, "operstate", state(has_link || has_guest));
        add(bridge, "mtu", "1500");
        add(bridge, "bridge/stp_state", "0");
        add(bridge, "bridge/forward_delay", "1500");
    }
    files
}

/// The names in a folder at or below [`FOLDER`].
pub fn list(fleet: &Fleet, host: &str, folder: &str) -> Option<Vec<String>> {
    let prefix = format!("{}/", folder.trim_end_matches('/'));
    let mut names = Vec::new();
    for path in near(fleet, host, folder).keys() {
        if let Some(rest) = path.strip_prefix(&prefix) {
            names.extend(rest.split('/').next().map(str::to_string));
        }
    }
    names.sort();
    names.dedup();
    (!names.is_empty()).then_some(names)
}

fn state(is_up: bool) -> &'static str {
    if is_up { "up" } else { "down" }
}
