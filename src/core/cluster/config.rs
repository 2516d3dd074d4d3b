//! The configuration of our cluster: corosync.conf, and what Pacemaker gets.

use crate::core::cluster::qdevice::{HEURISTIC, Qdevice, SHORT_SYNC_SECONDS, SYNC_SECONDS};
use crate::core::cluster::watchdog::{SHORT_WATCHDOG_SECONDS, WATCHDOG_SECONDS};
use crate::core::report::names::HostName;
use std::net::IpAddr;

pub(crate) const COROSYNC_CONF: &str = "/etc/corosync/corosync.conf";

/// The first line of a corosync.conf that is ours.
const MARK: &str = "# Written by xen-drbd. Its setup replaces this file, so do not edit it.";
const WATCHDOG_MARK: &str = "# With --watchdog.";
const QDEVICE_MARK: &str = "# With --qdevice ";

/// How long a host may be silent before it is fenced. A Dom0 that migrates can be busy for seconds.
const TOKEN_MILLISECONDS: u32 = 10_000;

/// What each host beyond two adds to that. With Corosync's 650, twenty hosts would take 48 seconds
/// to notice a death.
const TOKEN_MILLISECONDS_PER_HOST: u32 = 125;

/// How long a host then waits for others to agree. That is 1.2 tokens unless set, but in a pair
/// nobody is left to agree with (corosync.conf(5)).
const PAIR_CONSENSUS_MILLISECONDS: u32 = 2000;

/// A link is up again only after several pings. At their usual pace that takes so long that a stall
/// of eight seconds would split the pair.
const PAIR_PING_MILLISECONDS: u32 = 500;

/// Pacemaker's option for [`ClusterConfig::watchdog_wait`].
pub(crate) const WATCHDOG_WAIT: &str = "stonith-watchdog-timeout";

pub(crate) const HOSTS_AGENT: &str = "/usr/lib/ocf/resource.d/xen-drbd/hosts";

/// The id and the device of each level. Without levels, every survivor tries a silent switch in
/// turn, and the time is over before the watchdog's turn.
pub(crate) const FENCING_LEVELS: [(&str, &str); 2] = [
    ("xen-drbd-level-power", FENCE_DEVICE),
    ("xen-drbd-level-watchdog", WATCHDOG_DEVICE),
];

/// The name under which Pacemaker calls this program to fence a host.
pub(crate) const FENCE_AGENT: &str = "fence_xen_drbd";

/// The ids of our resources in Pacemaker.
pub(crate) const RESOURCE_IDS: [&str; 2] = [FENCE_DEVICE, "xen-drbd-hosts"];

const FENCE_DEVICE: &str = "xen-drbd-power";

/// The fencer adds it by itself, when it reads that the cluster has a watchdog.
const WATCHDOG_DEVICE: &str = "watchdog";

/// What Pacemaker's configuration has.
const RESOURCES: &str = include_str!("resources.xml");

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ClusterConfig {
    /// In the order of their ids.
    pub members: Vec<Member>,
    pub has_watchdog: bool,
    /// Only for a pair with a watchdog.
    pub qdevice: Option<Qdevice>,
    /// Only with a qdevice. A cluster that was set up before 0.8.0 has the long times.
    pub has_short_times: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Member {
    pub name: HostName,
    pub id: u32,
    /// One for each of Corosync's links.
    pub addresses: Vec<IpAddr>,
}

impl ClusterConfig {
    /// Reads a corosync.conf. `None` if it is not ours.
    pub(crate) fn parse(text: &str) -> Option<ClusterConfig> {
        if !text.starts_with(MARK) {
            return None;
        }
        let mut members: Vec<Member> = Vec::new();
        for (key, value) in settings(text) {
            match key {
                "name" => members.push(Member {
                    name: value.parse().ok()?,
                    id: 0,
                    addresses: Vec::new(),
                }),
                "nodeid" => members.last_mut()?.id = value.parse().ok()?,
                _ if is_address_key(key) => members.last_mut()?.addresses.push(value.parse().ok()?),
                _ => {}
            }
        }
        let qdevice = parse_qdevice(text);
        Some(ClusterConfig {
            members,
            has_watchdog: text.lines().any(|line| line == WATCHDOG_MARK),
            has_short_times: qdevice.is_some() && settings(text).any(|(key, _)| key == "consensus"),
            qdevice,
        })
    }

    pub(crate) fn names(&self) -> Vec<HostName> {
        self.members.iter().map(|it| it.name.clone()).collect()
    }

    pub(crate) fn fence_devices(&self) -> &'static [&'static str] {
        if self.has_watchdog {
            &[FENCE_DEVICE, WATCHDOG_DEVICE]
        } else {
            &[FENCE_DEVICE]
        }
    }

    pub(crate) fn has_one_network(&self) -> bool {
        self.members.iter().any(|it| it.addresses.len() == 1)
    }

    pub(crate) fn has_member(&self, host: &HostName) -> bool {
        self.names().contains(host)
    }

    /// The host of a pair that survives when both could switch each other off.
    pub(crate) fn preferred_survivor(&self) -> Option<&HostName> {
        match &self.members[..] {
            [first, _] if self.qdevice.is_none() => Some(&first.name),
            _ => None,
        }
    }

    pub(crate) fn name(&self) -> String {
        match &self.qdevice {
            Some(qdevice) => format!("xen-drbd-{:08x}", qdevice.pair_id),
            None => "xen-drbd".to_string(),
        }
    }

    /// Each of the two has a quorum alone, but only once it has seen the other.
    fn is_two_node(&self) -> bool {
        self.members.len() == 2 && self.qdevice.is_none()
    }

    pub(crate) fn watchdog_seconds(&self) -> u32 {
        if self.has_short_times {
            SHORT_WATCHDOG_SECONDS
        } else {
            WATCHDOG_SECONDS
        }
    }

    /// The seconds after which a lost host counts as reset.
    pub(crate) fn watchdog_wait(&self) -> u32 {
        // With a qdevice, that host may wait for the vote first. Pacemaker and sbd then take
        // seconds to see the result, and more if the host stalls. tests/pacemaker checks that five
        // are left.
        if self.has_short_times {
            SHORT_SYNC_SECONDS + SHORT_WATCHDOG_SECONDS + 15
        } else if self.qdevice.is_some() {
            SYNC_SECONDS + WATCHDOG_SECONDS + 10
        } else if self.has_watchdog {
            2 * WATCHDOG_SECONDS
        } else {
            0
        }
    }

    pub(crate) fn corosync_conf(&self) -> String {
        let mut text = format!("{MARK}\n");
        if self.has_watchdog {
            text += &format!("{WATCHDOG_MARK}\n");
        }
        if let Some(qdevice) = &self.qdevice {
            text += &format!("{QDEVICE_MARK}{}\n", qdevice.host);
        }
        text += &self.totem_section();
        text += &self.quorum_section();
        text += "logging {\n    to_syslog: yes\n}\nnodelist {\n";
        for member in &self.members {
            let (name, id) = (&member.name, member.id);
            text += &format!("    node {{\n        name: {name}\n        nodeid: {id}\n");
            for (link, address) in member.addresses.iter().enumerate() {
                text += &format!("        ring{link}_addr: {address}\n");
            }
            text += "    }\n";
        }
        text + "}\n"
    }

    fn totem_section(&self) -> String {
        let name = self.name();
        let is_quick_pair = self.is_two_node() || self.has_short_times;
        let timing = if is_quick_pair {
            format!("consensus: {PAIR_CONSENSUS_MILLISECONDS}")
        } else {
            format!("token_coefficient: {TOKEN_MILLISECONDS_PER_HOST}")
        };
        let mut text = format!(
            "\
totem {{
    version: 2
    cluster_name: {name}
    token: {TOKEN_MILLISECONDS}
    {timing}
    crypto_cipher: aes256
    crypto_hash: sha256
"
        );
        if is_quick_pair {
            for link in 0..self.members[0].addresses.len() {
                text += &format!(
                    "    interface {{
        linknumber: {link}
        knet_ping_interval: {PAIR_PING_MILLISECONDS}
        knet_ping_timeout: {}
    }}
",
                    TOKEN_MILLISECONDS / 2
                );
            }
        }
        text + "}\n"
    }

    fn quorum_section(&self) -> String {
        let mut text = "quorum {\n    provider: corosync_votequorum\n".to_string();
        text += &format!("    two_node: {}\n", u8::from(self.is_two_node()));
        if let Some(Qdevice { address, .. }) = &self.qdevice {
            let sync_timeout = if self.has_short_times {
                SHORT_SYNC_SECONDS * 1000
            } else {
                SYNC_SECONDS * 1000
            };
            text += &format!(
                "    device {{
        model: net
        votes: 1
        sync_timeout: {sync_timeout}
        net {{
            host: {address}
            algorithm: ffsplit
            tls: required
        }}
        heuristics {{
            mode: sync
            exec_xen_drbd: {HOSTS_AGENT} {HEURISTIC}
        }}
    }}
"
            );
        }
        text + "}\n"
    }

    /// Pacemaker's options.
    pub(crate) fn properties(&self) -> Vec<(&'static str, String)> {
        vec![
            // A host that is slow to join runs its domUs, and must not be switched off for that.
            ("startup-fencing", "false".to_string()),
            ("stonith-enabled", "true".to_string()),
            ("stonith-action", "off".to_string()),
            (WATCHDOG_WAIT, self.watchdog_wait().to_string()),
            ("no-quorum-policy", "stop".to_string()),
            // A fence that has failed for good is tried again after this time.
            ("cluster-recheck-interval", "60s".to_string()),
        ]
    }

    /// The options and the resources as one change, so that no fence device is ever there without
    /// the options. The ids are those that Pacemaker's own tools would choose.
    pub(crate) fn pacemaker_xml(&self) -> String {
        const SET: &str = "cib-bootstrap-options";
        let mut xml = format!("<configuration><crm_config><cluster_property_set id=\"{SET}\">");
        for (name, value) in self.properties() {
            xml += &format!("<nvpair id=\"{SET}-{name}\" name=\"{name}\" value=\"{value}\"/>");
        }
        xml += "</cluster_property_set></crm_config>";
        xml += RESOURCES;
        if self.has_watchdog {
            xml += "<fencing-topology>";
            for (index, (id, device)) in (1..).zip(FENCING_LEVELS) {
                xml += &format!(
                    r#"<fencing-level id="{id}" index="{index}" target-pattern=".*" devices="{device}"/>"#
                );
            }
            xml += "</fencing-topology>";
        }
        xml + "</configuration>"
    }
}

fn parse_qdevice(text: &str) -> Option<Qdevice> {
    let value_of = |name| Some(settings(text).find(|(key, _)| *key == name)?.1);
    let host = text
        .lines()
        .find_map(|line| line.strip_prefix(QDEVICE_MARK))?;
    let (_, pair_id) = value_of("cluster_name")?.rsplit_once('-')?;
    Some(Qdevice {
        host: host.parse().ok()?,
        address: value_of("host")?.parse().ok()?,
        pair_id: u32::from_str_radix(pair_id, 16).ok()?,
    })
}

/// Whether a corosync.conf connects nothing but this host, as the one of Debian's package does.
pub(crate) fn is_placeholder(text: &str) -> bool {
    let is_loopback = |value: &str| value.parse::<IpAddr>().is_ok_and(|it| it.is_loopback());
    let mut addresses = settings(text)
        .filter(|(key, _)| is_address_key(key))
        .peekable();
    addresses.peek().is_some() && addresses.all(|(_, value)| is_loopback(value))
}

fn is_address_key(key: &str) -> bool {
    key == "bindnetaddr" || (key.starts_with("ring") && key.ends_with("_addr"))
}

/// The lines `key: value`, whichever section they are in.
fn settings(text: &str) -> impl Iterator<Item = (&str, &str)> {
    let lines = text.lines().filter(|line| !line.trim().starts_with('#'));
    let pairs = lines.filter_map(|line| line.split_once(':'));
    pairs.map(|(key, value)| (key.trim(), value.trim()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn our_file_reads_back() {
        let member = |name: &str, id, addresses: [&str; 2]| Member {
            name: name.parse().unwrap(),
            id,
            addresses: addresses.map(|it| it.parse().unwrap()).into(),
        };
        let config = ClusterConfig {
            members: vec![
                member("alpha", 1, ["192.0.2.1", "2001:db8::1"]),
                member("gamma", 3, ["192.0.2.3", "2001:db8::3"]),
            ],
            has_watchdog: true,
            qdevice: Some(Qdevice {
                host: "backup".parse().unwrap(),
                address: "2001:db8::9".parse().unwrap(),
                pair_id: 0xbeef,
            }),
            has_short_times: true,
        };
        assert!(!is_placeholder(&config.corosync_conf()));
        assert_eq!(ClusterConfig::parse(&config.corosync_conf()), Some(config));
    }

    #[test]
    fn only_a_file_for_the_loopback_is_a_placeholder() {
        assert!(is_placeholder(
            "node {\n ring0_addr: 127.0.0.1\n #ring1_addr: 192.0.2.1\n}"
        ));
        assert!(!is_placeholder(
            "node {\n ring0_addr: 127.0.0.1\n}\nnode {\n ring0_addr: beta\n}"
        ));
        assert!(!is_placeholder("interface {\n bindnetaddr: 192.0.2.0\n}"));
        assert!(!is_placeholder("totem { version: 2 }"));
    }
}
