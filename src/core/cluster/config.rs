//! The configuration of our cluster: corosync.conf, and what Pacemaker gets.

use crate::core::names::{HostName, has_host};
use std::net::IpAddr;

pub(crate) const COROSYNC_CONF: &str = "/etc/corosync/corosync.conf";

/// The first line of a corosync.conf that is ours.
const MARK: &str = "# Written by xen-drbd. Its setup replaces this file, so do not edit it.";
const WATCHDOG_MARK: &str = "# With --watchdog.";

/// How long a host may be silent before it is fenced. A Dom0 that migrates can be busy for seconds.
const TOKEN_MILLISECONDS: u32 = 10_000;

/// How long sbd may not feed the watchdog. The others wait twice as long for the reset.
pub(crate) const WATCHDOG_SECONDS: u32 = 20;

/// The name under which Pacemaker calls this program to fence a host.
pub(crate) const FENCE_AGENT: &str = "fence_xen_drbd";

/// The ids of our resources in Pacemaker.
pub(crate) const RESOURCE_IDS: [&str; 2] = ["xen-drbd-power", "xen-drbd-hosts"];

/// What Pacemaker's configuration has.
const RESOURCES: &str = include_str!("resources.xml");

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ClusterConfig {
    /// In the order of their ids.
    pub members: Vec<Member>,
    pub has_watchdog: bool,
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
        Some(ClusterConfig {
            members,
            has_watchdog: text.lines().any(|line| line == WATCHDOG_MARK),
        })
    }

    pub(crate) fn names(&self) -> Vec<HostName> {
        self.members
            .iter()
            .map(|member| member.name.clone())
            .collect()
    }

    pub(crate) fn has_member(&self, host: &HostName) -> bool {
        has_host(&self.names(), host)
    }

    /// The host of a pair that survives when both could switch each other off.
    pub(crate) fn preferred_survivor(&self) -> Option<&HostName> {
        match &self.members[..] {
            [first, _] => Some(&first.name),
            _ => None,
        }
    }

    pub(crate) fn corosync_conf(&self) -> String {
        let mut text = format!("{MARK}\n");
        if self.has_watchdog {
            text += &format!("{WATCHDOG_MARK}\n");
        }
        // With `two_node` each of a pair has a quorum alone, but only once it has seen the other.
        let two_node = u8::from(self.members.len() == 2);
        text += &format!(
            "\
totem {{
    version: 2
    cluster_name: xen-drbd
    token: {TOKEN_MILLISECONDS}
    crypto_cipher: aes256
    crypto_hash: sha256
}}
quorum {{
    provider: corosync_votequorum
    two_node: {two_node}
}}
logging {{
    to_syslog: yes
}}
nodelist {{
"
        );
        for Member {
            name,
            id,
            addresses,
        } in &self.members
        {
            text += &format!("    node {{\n        name: {name}\n        nodeid: {id}\n");
            for (link, address) in addresses.iter().enumerate() {
                text += &format!("        ring{link}_addr: {address}\n");
            }
            text += "    }\n";
        }
        text + "}\n"
    }

    /// Pacemaker's options.
    pub(crate) fn properties(&self) -> Vec<(&'static str, String)> {
        let watchdog_wait = if self.has_watchdog {
            2 * WATCHDOG_SECONDS
        } else {
            0
        };
        vec![
            // A host that is slow to join runs its domUs, and must not be switched off for that.
            ("startup-fencing", "false".to_string()),
            ("stonith-enabled", "true".to_string()),
            ("stonith-action", "off".to_string()),
            ("stonith-watchdog-timeout", watchdog_wait.to_string()),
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
        xml + "</cluster_property_set></crm_config>" + RESOURCES + "</configuration>"
    }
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
    let lines = text
        .lines()
        .map(str::trim)
        .filter(|line| !line.starts_with('#'));
    lines
        .filter_map(|line| line.split_once(':'))
        .map(|(key, value)| (key.trim(), value.trim()))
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
