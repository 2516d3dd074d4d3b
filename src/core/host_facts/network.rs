//! Whether the clients of a domU can reach it on a host: the uplinks of the bridges, and the
//! settings that interrupt a guest's network after a move.
//!
//! Only Linux bridges are known. With Open vSwitch these checks find nothing.

use crate::core::report::advice::Advice;
use crate::core::report::message::Message;
use crate::core::report::names::HostName;
use crate::msg;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The Linux bridges of a host, by name.
pub type Bridges = BTreeMap<String, Bridge>;

/// A Linux bridge.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bridge {
    pub uplink: Uplink,
    pub mtu: Option<u32>,
    /// How many seconds STP keeps a new port from forwarding; 0 without STP.
    pub stp_delay: u32,
}

/// The way from a bridge to other machines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Uplink {
    /// The bridge has only the ports of guests. It may be meant to be private.
    Absent,
    /// The bridge is down, or none of its network cards has a link.
    Down,
    Live,
    #[serde(other)]
    Unknown,
}

impl Uplink {
    /// The uplink of a bridge, a bond or a VLAN that has this link itself, and sends through `lower`.
    /// Only the cards at the bottom can make it live: any guest's port keeps a bridge up, and a bond
    /// without link monitoring is always up.
    pub(crate) fn through(self, lower: &[Uplink]) -> Uplink {
        let mut best_first = [Uplink::Live, Uplink::Unknown, Uplink::Down].into_iter();
        match best_first.find(|uplink| lower.contains(uplink)) {
            None => Uplink::Absent,
            Some(_) if self == Uplink::Down => Uplink::Down,
            Some(best) => best,
        }
    }

    /// Whether it is certain that no other machine is reached.
    pub(crate) fn is_missing(self) -> bool {
        matches!(self, Uplink::Absent | Uplink::Down)
    }
}

/// A bridge on which a domU is cut off from its clients.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LostUplink {
    pub bridge: String,
    uplink: Uplink,
}

impl LostUplink {
    pub(crate) fn describe(&self, host: &HostName) -> Message {
        if self.uplink == Uplink::Absent {
            msg!("bridge {} has no network card on {}", self.bridge, host)
        } else {
            msg!("the uplink of {} is down on {}", self.bridge, host)
        }
    }

    /// The advice, as it is typed on the host of the bridge.
    pub(crate) fn advice(&self) -> Advice {
        Advice::See("ip -brief link".to_string())
    }
}

/// The bridges among `used` that should have an uplink on a host and have none. A bridge without a
/// network card counts as private, unless it has an uplink on another host. `bridges` are those of
/// the host itself, and `others` those of each other host.
pub(crate) fn lost_uplinks(
    used: &[String],
    bridges: &Bridges,
    others: &[&Bridges],
) -> Vec<LostUplink> {
    let mut lost = Vec::new();
    for name in used {
        let uplink = uplink_of(bridges, name);
        let is_live_elsewhere = others
            .iter()
            .any(|other| uplink_of(other, name) == Uplink::Live);
        if uplink == Uplink::Down || (uplink == Uplink::Absent && is_live_elsewhere) {
            let bridge = name.clone();
            lost.push(LostUplink { bridge, uplink });
        }
    }
    lost
}

pub(crate) fn uplink_of(bridges: &Bridges, name: &str) -> Uplink {
    bridges
        .get(name)
        .map_or(Uplink::Unknown, |bridge| bridge.uplink)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn on(lower: &[Uplink]) -> Uplink {
        Uplink::Live.through(lower)
    }

    fn host(uplink: Uplink) -> Bridges {
        let bridge = Bridge {
            uplink,
            mtu: Some(1500),
            stp_delay: 0,
        };
        Bridges::from([("br0".to_string(), bridge)])
    }

    #[test]
    fn the_ports_of_guests_are_no_uplink() {
        assert_eq!(on(&[]), Uplink::Absent);
        assert_eq!(on(&[Uplink::Absent]), Uplink::Absent);
        assert_eq!(on(&[Uplink::Absent, Uplink::Down]), Uplink::Down);
    }

    #[test]
    fn one_member_of_a_bond_below_a_vlan_is_enough() {
        let bridge = |members: &[Uplink]| on(&[on(&[on(members)])]);
        assert_eq!(bridge(&[Uplink::Down, Uplink::Live]), Uplink::Live);
        assert_eq!(bridge(&[Uplink::Down, Uplink::Down]), Uplink::Down);
    }

    #[test]
    fn an_interface_that_is_down_hides_the_card_below_it() {
        let vlan = Uplink::Down.through(&[Uplink::Live]);
        assert_eq!(on(&[vlan]), Uplink::Down);
    }

    #[test]
    fn a_card_that_cannot_be_read_is_not_down() {
        assert_eq!(on(&[Uplink::Down, Uplink::Unknown]), Uplink::Unknown);
    }

    #[test]
    fn a_bridge_without_a_card_is_private_unless_another_host_has_one() {
        let used = ["br0".to_string()];
        let is_lost = |here, there| !lost_uplinks(&used, &host(here), &[&host(there)]).is_empty();
        assert!(!is_lost(Uplink::Absent, Uplink::Absent));
        assert!(!is_lost(Uplink::Absent, Uplink::Unknown));
        assert!(is_lost(Uplink::Absent, Uplink::Live));
        assert!(is_lost(Uplink::Down, Uplink::Down));
        assert!(!is_lost(Uplink::Unknown, Uplink::Live));
    }

    #[test]
    fn a_word_of_a_later_version_is_unknown() {
        let read: Uplink = serde_json::from_str("\"flapping\"").unwrap();
        assert_eq!(read, Uplink::Unknown);
    }
}
