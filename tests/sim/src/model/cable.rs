//! A direct cable for DRBD, whose address goes with its carrier, as with systemd-networkd.
//!
//! `tests/recorded/lab/dark-cable-*.txt` has what real DRBD does without its address.

use crate::model::Fleet;
use serde::{Deserialize, Serialize};
use xen_drbd::core::drbd::Connection;

/// The files by which systemd-networkd tells that it manages the card.
const NETWORKD_FILES: [(&str, &str); 2] = [
    (
        "/run/systemd/netif/links/9",
        "ADMIN_STATE=configured\nNETWORK_FILE=/etc/systemd/network/drbd.network\n",
    ),
    (
        "/etc/systemd/network/drbd.network",
        "[Match]\nName=eth9\n\n[Network]\n",
    ),
];

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct DirectCable {
    /// Somebody has put the address on the loopback too.
    pub has_address_on_loopback: bool,
}

impl Fleet {
    pub fn add_direct_cable(&mut self, host: &str) {
        self.host_mut(host).direct_cable = Some(DirectCable::default());
        self.start_networkd(host);
    }

    pub(crate) fn start_networkd(&mut self, host: &str) {
        let host = self.host_mut(host);
        if let Some(cable) = &mut host.direct_cable {
            *cable = DirectCable::default();
            // Only then does xen-drbd take a resource that is down for one that has missed the boot.
            let _ = host.files.write("/etc/rc2.d/S01drbd", b"", 0o644);
            for (path, text) in NETWORKD_FILES {
                if host.files.text(path).is_none() {
                    let _ = host.files.write(path, text.as_bytes(), 0o644);
                }
            }
        }
    }

    /// Whether the card of DRBD's network has its address.
    pub fn has_address_on_card(&self, host: &str) -> bool {
        let here = self.host(host);
        if here.direct_cable.is_none() {
            return true;
        }
        let mut far_ends = self.hosts.values().filter(|it| it.name != host);
        let settings = here.files.text(NETWORKD_FILES[1].0).unwrap_or_default();
        far_ends.any(|it| it.direct_cable.is_some() && self.drbd_path(host, &it.name))
            || settings.contains("ConfigureWithoutCarrier=yes")
    }

    pub fn has_drbd_address(&self, host: &str) -> bool {
        let cable = self.host(host).direct_cable.as_ref();
        cable.is_some_and(|it| it.has_address_on_loopback) || self.has_address_on_card(host)
    }

    /// DRBD 8 gives up at its first attempt to connect. DRBD 9 keeps trying.
    pub(crate) fn give_up_without_address(&mut self) {
        let hosts = self.hosts.keys();
        let dark = hosts.filter(|host| !self.has_drbd_address(host) && !self.is_v9(host));
        for host in Vec::from_iter(dark.cloned()) {
            for resource in self.resources_of(&host) {
                let replica = self.replica_mut(&host, &resource).filter(|it| it.up);
                let mut links = replica.into_iter().flat_map(|it| it.peers.values_mut());
                if let Some(link) = links.find(|it| it.state == Connection::Connecting) {
                    link.state = Connection::StandAlone;
                    link.has_given_up = true;
                    self.log(format!("{host}: {resource} StandAlone: no address"));
                }
            }
        }
    }

    /// The end of `dmesg`, as far as it tells why a connection of DRBD 8 has ended.
    pub fn kernel_log(&self, host: &str) -> String {
        let mut log = String::new();
        for resource in self.resources_of(host) {
            let replica = self.replica(host, &resource).filter(|it| it.up);
            for link in replica.into_iter().flat_map(|it| it.peers.values()) {
                log += &format!("drbd {resource}: conn( Unconnected -> WFConnection ) \n");
                if link.has_given_up {
                    log += &format!("drbd {resource}: bind before listen failed, err = -99\n");
                }
                if link.state == Connection::StandAlone {
                    log += &format!("drbd {resource}: conn( WFConnection -> Disconnecting ) \n");
                    log += &format!("drbd {resource}: conn( Disconnecting -> StandAlone ) \n");
                }
            }
        }
        log
    }
}
