//! What two views show of a domU's network.

use super::DomuView;
use crate::core::host_facts::network::{Bridges, LostUplink, Uplink, lost_uplinks, uplink_of};
use crate::core::report::advice::{Advice, Note};
use crate::msg;

impl DomuView {
    /// The bridges of its host.
    pub(crate) fn bridges(&self) -> Option<&Bridges> {
        self.offers.as_ref().map(|offers| &offers.bridges)
    }

    /// Whether the running domU is on a bridge that reaches no other machine. That bridge may be
    /// meant to be private: only [`lost_uplinks`] can tell, by comparing with the other hosts.
    pub(crate) fn lacks_an_uplink(&self) -> bool {
        let Some(bridges) = self.bridges() else {
            return false;
        };
        let mut used = self.bridges_used.iter();
        used.any(|name| uplink_of(bridges, name).is_missing())
    }
}

/// The uplinks that a domU has on `source` and would lose on `target`.
pub(crate) fn uplinks_lost_by_move(source: &DomuView, target: &DomuView) -> Vec<LostUplink> {
    let (Some(source_bridges), Some(target_bridges)) = (source.bridges(), target.bridges()) else {
        return Vec::new();
    };
    let Some(used) = source.bridges_used.known() else {
        return Vec::new();
    };
    let mut lost = lost_uplinks(used, target_bridges, &[source_bridges]);
    lost.retain(|lost_uplink| uplink_of(source_bridges, &lost_uplink.bridge) == Uplink::Live);
    lost
}

/// The settings of the target's bridges that interrupt a domU's network, or a part of it.
pub(crate) fn bridge_warnings(source: &DomuView, target: &DomuView) -> Vec<Note> {
    let (from, to) = (&source.host, &target.host);
    let mut notes = Vec::new();
    for name in &source.bridges_used {
        let Some(target_bridge) = target.bridges().and_then(|bridges| bridges.get(name)) else {
            continue;
        };
        if target_bridge.stp_delay > 0 {
            let what = msg!(
                "STP on bridge {} of {} keeps a domU offline for {} s after it arrives",
                name,
                to,
                target_bridge.stp_delay
            );
            let advice = msg!(
                "Unless {} needs STP, set \"bridge_stp off\" for it on {}.",
                name,
                to
            );
            notes.push(Note::new(what, [Advice::Do(advice)]));
        }
        let source_bridge = source.bridges().and_then(|bridges| bridges.get(name));
        if let Some(source_mtu) = source_bridge.and_then(|bridge| bridge.mtu)
            && let Some(target_mtu) = target_bridge.mtu
            && target_mtu < source_mtu
        {
            let what = msg!(
                "bridge {} of {} drops large frames: its MTU is {}, and {} on {}",
                name,
                to,
                target_mtu,
                source_mtu,
                from
            );
            let advice = msg!(
                "Set \"mtu {}\" for {} and its network card on {}.",
                source_mtu,
                name,
                to
            );
            notes.push(Note::new(what, [Advice::Do(advice)]));
        }
    }
    notes
}

/// A warning for each card of a running domU whose config has no `mac=`. `xl` picks a random
/// address at each start, and a router goes on sending to the old one. The present addresses come
/// from the view `running`, and the config from `with_config`, which may be the same view.
pub(crate) fn cards_without_mac(running: &DomuView, with_config: &DomuView) -> Vec<Note> {
    let config = with_config.config.found();
    let Some((config, at_next_start)) = config.zip(with_config.config_requirements()) else {
        return Vec::new();
    };
    let mut notes = Vec::new();
    let cards = running.needs.macs.iter().zip(&at_next_start.needs.macs);
    for (number, (present, configured)) in cards.enumerate() {
        if let (Some(mac), None) = (present, configured) {
            let what = msg!(
                "network card {} gets another MAC address at each start, which routers may not notice",
                number
            );
            let advice = msg!(
                "Add mac={} to it in {} on {}.",
                mac,
                config.path,
                with_config.host
            );
            notes.push(Note::new(what, [Advice::Do(advice)]));
        }
    }
    notes
}
