//! Reads one resource of a dump as this host sees it: its volumes, its peers and its options.
//!
//! DRBD 9 has a `connection` element for each pair of hosts, and net options can differ between
//! them. 8.x has none. A `floating` host has no name, so no connection can be matched with it.

use super::elements::{DumpOptions, children_named, descendants_named};
use super::host_section::{THIS_HOST, is_diskless, names_of, our_section, short_name, volume};
use crate::core::domu_config::is_drbd_device;
use crate::core::drbd::policies::{AFTER_SB, SplitBrainPolicies};
use crate::core::drbd::{
    ConfiguredPeer, ConfiguredVolume, Fencing, Options, Protocol, ResourceConfig,
};
use crate::core::inventory::AfterSplitBrain;
use crate::core::report::names::{HostName, ResourceName, unique};
use crate::drbd::show::{strength, weakest};
use roxmltree::Node;
use std::net::IpAddr;

/// A resource that has a section for this host.
pub(super) struct LocalResource<'a, 'i> {
    resource: Node<'a, 'i>,
    common: Option<Node<'a, 'i>>,
    dump_options: &'a DumpOptions<'a>,
    /// The section of this host.
    pub(super) section: Node<'a, 'i>,
    /// The names in that section; none if it is `floating`.
    names: Vec<&'a str>,
    /// All connections; 8.x has none.
    connections: Vec<Node<'a, 'i>>,
    /// The connections of this host.
    our_connections: Vec<Node<'a, 'i>>,
}

impl<'a, 'i> LocalResource<'a, 'i> {
    /// Finds this host's section in a resource. `Ok(None)`: the resource is not on this host.
    pub(super) fn find(
        resource: Node<'a, 'i>,
        common: Option<Node<'a, 'i>>,
        dump_options: &'a DumpOptions<'a>,
        host: &str,
    ) -> Result<Option<Self>, String> {
        let Some(section) = our_section(resource, host)? else {
            return Ok(None);
        };
        let names = names_of(section);
        let connections: Vec<Node<'a, 'i>> = children_named(resource, "connection").collect();
        let our_connections = connections.iter().filter(|c| has_end_named(**c, &names));
        Ok(Some(LocalResource {
            resource,
            common,
            dump_options,
            section,
            our_connections: our_connections.copied().collect(),
            names,
            connections,
        }))
    }

    /// The resource as this host sees it in drbd.conf. `Err` says why it cannot be used.
    pub(super) fn configured(&self, host: &str) -> Result<ResourceConfig, String> {
        let name = self.resource.attribute("name").ok_or("it has no name")?;
        let name = name.parse().map_err(|e| format!("{e}"))?;
        let mut volume_nodes: Vec<Node<'a, 'i>> = children_named(self.section, "volume").collect();
        if volume_nodes.is_empty() {
            // 8.3 has its one volume directly in the host's section.
            volume_nodes = vec![self.section];
        }
        let is_only = volume_nodes.len() == 1;
        let volumes = volume_nodes.iter().map(|place| volume(*place, is_only));
        let volumes: Option<Vec<ConfiguredVolume>> = volumes.collect();
        let volumes = volumes.ok_or("one of its volumes is not understood")?;
        if volumes.iter().any(|volume| is_drbd_device(&volume.disk)) {
            return Err("it is stacked upon another DRBD resource".to_string());
        }
        self.check_hosts_differ()?;
        let resource_option = |name| self.option(&[self.section], "options", name);
        let options = self.options(&volume_nodes);
        Ok(ResourceConfig {
            resource: name,
            volumes,
            peers: self.peers(host, &volume_nodes, &options),
            options,
            // It is on unless drbd.conf turns it off.
            auto_promote: resource_option("auto-promote").is_none_or(|word| word != "no"),
            quorum: resource_option("quorum").is_some_and(|word| self.is_majority(word)),
            missing_address: None,
        })
    }

    /// Refuses two hosts that would be taken for one, so that the answer of either could stand for
    /// the other. That takes one host called `xen` beside another called `xen.two`.
    fn check_hosts_differ(&self) -> Result<(), String> {
        let sections = children_named(self.resource, "host");
        let names = sections.filter_map(|it| it.attribute("name"));
        let mut seen: Vec<HostName> = Vec::new();
        for host in names.filter_map(|it| it.parse::<HostName>().ok()) {
            if let Some(other) = seen
                .iter()
                .find(|it| **it == host && it.as_str() != host.as_str())
            {
                return Err(format!(
                    "its hosts {other} and {host} cannot be told apart; give all hosts full names"
                ));
            }
            seen.push(host);
        }
        Ok(())
    }

    /// Whether this host's section is `floating`, and so has no name.
    fn is_floating(&self) -> bool {
        self.names.is_empty()
    }

    /// Whether this value of the option `quorum` lets only one side of a split network have quorum.
    /// DRBD takes a number as it is (`calc_quorum_at`), and counts only the hosts with a disk.
    fn is_majority(&self, quorum: &str) -> bool {
        let disks = children_named(self.resource, "host").filter(|host| !is_diskless(*host));
        match quorum.parse::<usize>() {
            Ok(number) => number > disks.count() / 2,
            Err(_) => matches!(quorum, "majority" | "all"),
        }
    }

    /// The sections of the other hosts.
    pub(super) fn other_sections(&self) -> impl Iterator<Item = Node<'a, 'i>> {
        children_named(self.resource, "host").filter(|section| *section != self.section)
    }

    /// The connection from this host to that of another section.
    pub(super) fn connection_to(&self, section: Node<'a, 'i>) -> Option<Node<'a, 'i>> {
        let mut own = self.our_connections.iter().copied();
        own.find(|it| has_end_named(*it, &names_of(section)))
    }

    /// The places that may have the net options of this host.
    fn net_places(&self) -> &[Node<'a, 'i>] {
        match (&self.our_connections[..], &self.connections[..]) {
            // 8.x has the net options in the resource.
            ([], []) => std::slice::from_ref(&self.resource),
            // No connection names this host, as with `floating`, so any of them may be ours.
            ([], all) => all,
            (own, _) => own,
        }
    }

    /// The options of the resource as a whole.
    fn options(&self, volumes: &[Node<'a, 'i>]) -> Options {
        let of_connections: Vec<Options> = self
            .net_places()
            .iter()
            .map(|connection| self.options_of(*connection, volumes))
            .collect();
        let fencings = of_connections.iter().map(|options| options.fencing.clone());
        // A resource is only as safe as its weakest connection, so that one counts.
        //
        // On a `floating` host the connections have no names, so their fencing can only be set for
        // all of them at once. Setting the weakest would weaken the others. So there the strongest
        // counts.
        let fencing = if self.is_floating() {
            fencings.max_by_key(strength).unwrap_or(Fencing::DontCare)
        } else {
            weakest(fencings)
        };
        Options {
            two_primaries: of_connections.iter().any(|options| options.two_primaries),
            fencing,
        }
    }

    /// The options of one connection. `fencing` is a disk option on 8.x, where the weakest volume
    /// counts. On 9 it is a net option, and drbdadm moves it there when it reads drbd.conf.
    fn options_of(&self, connection: Node<'a, 'i>, volumes: &[Node<'a, 'i>]) -> Options {
        let of_disks = volumes.iter().map(|volume| {
            self.option(&[*volume], "disk", "fencing")
                .map_or(Fencing::DontCare, Fencing::from)
        });
        Options {
            two_primaries: self
                .option(&[connection], "net", "allow-two-primaries")
                .is_some_and(|word| word != "no"),
            fencing: self
                .option(&[connection], "net", "fencing")
                .map_or_else(|| weakest(of_disks), Fencing::from),
        }
    }

    /// The protocol of a connection; `None` for `C`, the default. 8.3 has it as an attribute
    /// of the resource or of `common`.
    pub(super) fn protocol_of(&self, connection: Option<Node<'a, 'i>>) -> Option<Protocol> {
        let word = self
            .option(connection.as_slice(), "net", "protocol")
            .or_else(|| self.resource.attribute("protocol"))
            .or_else(|| self.common?.attribute("protocol"))?;
        Some(Protocol::from(word.to_ascii_uppercase())).filter(|protocol| *protocol != Protocol::C)
    }

    pub(super) fn peer_addresses(&self) -> Vec<(HostName, IpAddr)> {
        self.addresses_of(|name| !self.names.contains(&name))
    }

    pub(super) fn own_addresses(&self) -> Vec<IpAddr> {
        let own = self.addresses_of(|name| self.names.contains(&name));
        let addresses = own.into_iter().map(|(_, address)| address);
        unique(addresses.filter(|it| !it.is_unspecified() && !it.is_loopback()))
    }

    /// The addresses of these hosts. That of a `floating` section, or of one with several names, is
    /// left out, because it moves between hosts.
    fn addresses_of(&self, is_wanted: impl Fn(&str) -> bool) -> Vec<(HostName, IpAddr)> {
        // An address is in the section of its host, or at an end of a connection.
        let ends = self
            .our_connections
            .iter()
            .flat_map(|connection| descendants_named(*connection, "host"));
        let mut found = Vec::new();
        for section in children_named(self.resource, "host").chain(ends) {
            if let [name] = names_of(section)[..]
                && is_wanted(name)
                && let Some(address) =
                    children_named(section, "address").find_map(|node| node.text())
                && let (Ok(host), Ok(address)) = (name.parse(), address.trim().parse())
            {
                found.push((host, address));
            }
        }
        found
    }

    /// The `after-sb-…` options, each from the first of these connections that has it.
    fn policies_of(&self, connections: &[Node<'a, 'i>]) -> SplitBrainPolicies {
        SplitBrainPolicies::read(|option| self.option(connections, "net", option))
    }

    /// Whether `become-primary-on` names this host, or `both`.
    pub(super) fn is_promoted_at_boot(&self) -> bool {
        self.option(&[], "startup", "become-primary-on")
            .unwrap_or_default()
            .split_whitespace()
            .any(|name| name == "both" || self.names.contains(&name))
    }

    /// The other hosts that have the resource. Their names are those that drbdadm gives to the
    /// connections (`create_implicit_net_options`): the name in drbd.conf, else the names of the
    /// host's section joined by `_`.
    fn peers(
        &self,
        host: &str,
        volumes: &[Node<'a, 'i>],
        resource_options: &Options,
    ) -> Vec<ConfiguredPeer> {
        // A host in the same section as this one has no DRBD connection to it, but may use the same
        // disk.
        let same_section = self
            .names
            .iter()
            .filter(|name| short_name(name) != short_name(host) && **name != THIS_HOST);
        let same_section = same_section.map(|name| ConfiguredPeer {
            name: Some(name.to_string()),
            hosts: vec![name.to_string()],
            ..ConfiguredPeer::default()
        });
        self.other_sections()
            .map(|section| self.peer_of(section, volumes, resource_options))
            .chain(same_section)
            .collect()
    }

    /// The peer that another host's section describes. It gets options of its own only if those of
    /// its connection differ from `resource_options`.
    fn peer_of(
        &self,
        section: Node<'a, 'i>,
        volumes: &[Node<'a, 'i>],
        resource_options: &Options,
    ) -> ConfiguredPeer {
        let names = names_of(section);
        // With `floating` sections it is not known which connection leads where.
        let is_peer_floating = names.is_empty();
        if self.is_floating() || is_peer_floating {
            return ConfiguredPeer {
                has_connection: true,
                protocol: self.protocol_of(None),
                policies: self.policies_of(self.net_places()),
                diskless: is_diskless(section),
                has_no_vote: self.takes_vote_away(self.net_places()),
                ..ConfiguredPeer::default()
            };
        }
        let connection = self.connection_to(section);
        // The dump has the name of a connection as an attribute, or as the net option `_name`.
        let name = connection.and_then(|c| {
            c.attribute("name")
                .or_else(|| self.option(&[c], "net", "_name"))
        });
        // A name that begins with `_` is a placeholder: `_remote_host` stands for any other host.
        let hosts = names.iter().filter(|name| !name.starts_with('_'));
        ConfiguredPeer {
            name: Some(name.map_or_else(|| names.join("_"), str::to_string)),
            hosts: hosts.map(|name| name.to_string()).collect(),
            // Without connection sections (8.x) all hosts of the resource are connected.
            has_connection: self.connections.is_empty() || connection.is_some(),
            options: connection
                .map(|connection| self.options_of(connection, volumes))
                .filter(|options| options != resource_options),
            has_no_verify_alg: self
                .option(connection.as_slice(), "net", "verify-alg")
                .is_none(),
            protocol: self.protocol_of(connection),
            policies: self.policies_of(connection.as_slice()),
            diskless: is_diskless(section),
            has_no_vote: self.takes_vote_away(connection.as_slice()),
            breaks_no_tie: false,
        }
    }

    /// Whether DRBD leaves the peer of these connections out of the quorum (`drbd_state.c`,
    /// `__calc_quorum_with_disk`).
    fn takes_vote_away(&self, connections: &[Node<'a, 'i>]) -> bool {
        self.option(connections, "net", "allow-remote-read") == Some("no")
    }

    /// The policies by which DRBD resolves a split brain by itself. `disconnect` is left out,
    /// because it resolves nothing (drbd.conf(5)).
    pub(super) fn after_split_brain(&self, name: &ResourceName) -> Vec<AfterSplitBrain> {
        let policy = |option: &str| {
            let policy = self.option(&self.our_connections, "net", option)?;
            (policy != "disconnect").then(|| AfterSplitBrain {
                resource: name.clone(),
                option: option.to_string(),
                policy: policy.to_string(),
            })
        };
        AFTER_SB.into_iter().filter_map(policy).collect()
    }

    /// An option of the first of these places that has it, else of the resource, else of `common`.
    /// `group` is the kind of option, such as `net` or `disk`.
    pub(super) fn option(
        &self,
        places: &[Node<'a, 'i>],
        group: &str,
        name: &str,
    ) -> Option<&'a str> {
        let own_option = |place: &Node<'a, 'i>| self.dump_options.find(*place, group, name);
        places
            .iter()
            .find_map(own_option)
            .or_else(|| own_option(&self.resource))
            .or_else(|| own_option(self.common.as_ref()?))
    }
}

/// Whether a connection has one of these names at an end. A section of two hosts is called
/// `alpha_beta` there.
pub(super) fn has_end_named(connection: Node<'_, '_>, names: &[&str]) -> bool {
    let mut ends = descendants_named(connection, "host").filter_map(|host| host.attribute("name"));
    ends.any(|end| names.contains(&end) || end == names.join("_"))
}
