//! Reads the addresses of this host.

use crate::system::{Look, Query};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

const QUERY_TIMEOUT: Duration = Duration::from_secs(10);

/// The interface that has an address.
pub(super) struct AddressHolder {
    pub index: u32,
    pub name: String,
    /// False for an IPv6 address that is tentative, as without a carrier, or a duplicate.
    pub can_bind: bool,
}

/// The interface of each address. `None`: that cannot be read.
pub(super) fn read(system: &dyn Look) -> Option<BTreeMap<IpAddr, AddressHolder>> {
    let listed = query(system, "ip", &["-o", "address", "show"])?;
    let found = BTreeMap::from_iter(listed.lines().filter_map(parse_address));
    // Every host has its loopback.
    (!found.is_empty()).then_some(found)
}

/// `3: eth1    inet 198.51.100.1/24 brd …`
fn parse_address(line: &str) -> Option<(IpAddr, AddressHolder)> {
    let mut words = line.split_whitespace();
    let index = words.next()?.strip_suffix(':')?.parse().ok()?;
    let name = words.next()?.to_string();
    let address = words.nth(1)?.split('/').next()?.parse().ok()?;
    let can_bind = !words.any(|flag| ["tentative", "dadfailed"].contains(&flag));
    let holder = AddressHolder {
        index,
        name,
        can_bind,
    };
    Some((address, holder))
}

/// What a program says about the network.
pub(super) fn query(system: &dyn Look, program: &str, words: &[&str]) -> Option<String> {
    let call = Query::new(program, words.iter().copied());
    call.with_time_limit(QUERY_TIMEOUT).stdout_on(system)
}
