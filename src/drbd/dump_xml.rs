//! Reads drbd.conf from the output of `drbdadm dump-xml --dry-run`.
//!
//! `--dry-run` changes the dump in two ways (`drbdadm_main.c` in v83, v84 and v9 alike,
//! `if (!is_dump || dry_run || verbose) expand_common()` and `verify_ips`):
//!
//! * each resource has the options that it inherits from `common`, as the other commands use them;
//! * it works while the replication address is not up yet, where a plain dump of all resources
//!   exits 10.
//!
//! A plain dump is understood as well. An option is taken from the nearest section that has it: the
//! connection or the volume, else the resource, else `common`.
//!
//! ```text
//! <config file="/etc/drbd.conf">
//!   <common><section name="net">…</section></common>
//!   <resource name="web">
//!     <host name="alpha"><volume vnr="0"><device minor="1">/dev/drbd1</device><disk>/dev/vg0/web</disk></volume></host>
//!     <connection><host name="alpha">…</host><host name="beta">…</host><section name="net">…</section></connection>
//!     <section name="net"><option name="allow-two-primaries" value="yes"/></section>
//!   </resource>
//! </config>
//! ```
//!
//! 8.3 has `device` and `disk` directly in `host`, and an option that is on has no value. 8.x has
//! no `connection`.
//!
//! [`parse_dump`] reads the whole dump, and `LocalResource` one resource of this host. A *place*
//! is an element that can have options: `common`, a resource, a host, a volume or a connection. A
//! *host's section* is its `host` element, which is `on HOST { … }` or `floating ADDRESS { … }` in
//! drbd.conf.

use crate::core::domu_config::is_drbd_device;
use crate::core::drbd::policies::{AFTER_SB, SplitBrainPolicies};
use crate::core::drbd::{
    ConfiguredPeer, ConfiguredVolume, Fencing, NO_DISK, Options, Protocol, ResourceConfig,
    UnusableResource,
};
use crate::core::inventory::AfterSplitBrain;
use crate::core::names::{HostName, ResourceName, unique};
use crate::drbd::show::{strength, weakest};
use roxmltree::{Document, Node};
use std::collections::BTreeSet;
use std::net::IpAddr;

/// drbdadm takes `on _this_host` for the section of whichever host reads it (`set_me_in_resource`).
const THIS_HOST: &str = "_this_host";

/// The parts of drbd.conf that concern this host.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ParsedDrbdConf {
    /// The resources that have a section for this host.
    pub resources: Vec<ResourceConfig>,
    /// The resources that cannot be used.
    pub unusable_resources: Vec<UnusableResource>,
    /// Every `after-sb-…` option that is not `disconnect`, the default: DRBD resolves such a split
    /// brain itself.
    pub after_split_brain: Vec<AfterSplitBrain>,
    /// The resources that DRBD's init script promotes here (8.x, `become-primary-on`).
    pub promoted_at_boot: Vec<ResourceName>,
    /// The resources whose files LINSTOR has written.
    pub managed_by_linstor: Vec<ResourceName>,
    /// The resources whose `fence-peer` handler is that of xen-drbd.
    pub with_our_handler: Vec<ResourceName>,
    /// The resources that have no `fence-peer` handler.
    pub without_handler: Vec<ResourceName>,
    /// Every host in drbd.conf.
    pub hosts: Vec<String>,
    /// The addresses at which DRBD here connects to other hosts.
    pub addresses: Vec<(HostName, IpAddr)>,
    /// At boot `drbd.service` waits for a peer without limit: the default (drbd.conf(5),
    /// `wfc-timeout`).
    pub waits_at_boot: bool,
}

/// Reads a dump; `host` is this host's `uname -n`. `Err` says why it is not a dump.
///
/// `ResourceConfig::auto_promote` only has a meaning on DRBD 9.
pub(crate) fn parse_dump(text: &str, host: &str) -> Result<ParsedDrbdConf, String> {
    let text = without_template_tags(text);
    let document = Document::parse(&text).map_err(|e| e.to_string())?;
    let root = document.root_element();
    let common = children_named(root, "common").next();
    let mut found = ParsedDrbdConf::default();
    let resources: Vec<Node<'_, '_>> = match root.tag_name().name() {
        "resource" => vec![root],
        "config" => children_named(root, "resource").collect(),
        other => return Err(format!("the outermost element is <{other}>, not <config>")),
    };
    let hosts = descendants_named(root, "host").filter_map(|host| host.attribute("name"));
    let hosts: BTreeSet<&str> = hosts.collect();
    found.hosts = hosts.into_iter().map(String::from).collect();
    found.waits_at_boot = !has_boot_timeout(root);
    for resource in resources {
        if let Err(why) = add_resource(&mut found, resource, common, host) {
            found.unusable_resources.push(UnusableResource {
                resource: resource.attribute("name").unwrap_or_default().to_string(),
                devices: devices(resource),
                why,
            });
        }
    }
    found.addresses = unique(found.addresses);
    Ok(found)
}

/// Whether any place in drbd.conf limits the wait for a peer at boot. A `wfc-timeout` of 0 means no
/// limit.
fn has_boot_timeout(root: Node<'_, '_>) -> bool {
    descendants_named(root, "option").any(|option| {
        option.attribute("name") == Some("wfc-timeout") && option.attribute("value") != Some("0")
    })
}

/// Removes the tags of templates. drbdadm 9 opens `<template file="…">` and never closes it
/// (`adm_dump_xml`), which is no XML. The resource has the template's options already.
fn without_template_tags(text: &str) -> String {
    let is_template = |line: &&str| {
        let line = line.trim_start();
        line.starts_with("<template ") || line.starts_with("</template>")
    };
    let lines = text.lines().filter(|line| !is_template(line));
    lines.collect::<Vec<&str>>().join("\n")
}

/// Adds a resource to `found` if `host` has it. `Err` says why the resource cannot be used.
fn add_resource<'a, 'i>(
    found: &mut ParsedDrbdConf,
    resource: Node<'a, 'i>,
    common: Option<Node<'a, 'i>>,
    host: &str,
) -> Result<(), String> {
    let Some(our_resource) = LocalResource::find(resource, common, host)? else {
        return Ok(());
    };
    let configured = our_resource.configured(host)?;
    let policies = our_resource.after_split_brain(&configured.resource);
    found.after_split_brain.extend(policies);
    if our_resource.is_promoted_at_boot() {
        found.promoted_at_boot.push(configured.resource.clone());
    }
    let file = resource.attribute("conf-file-line");
    if file.is_some_and(|file| file.starts_with("/var/lib/linstor.d/")) {
        found.managed_by_linstor.push(configured.resource.clone());
    }
    if our_resource.has_our_handler() {
        found.with_our_handler.push(configured.resource.clone());
    }
    if our_resource.fence_peer_handler().is_none() {
        found.without_handler.push(configured.resource.clone());
    }
    found.addresses.extend(our_resource.peer_addresses());
    found.resources.push(configured);
    Ok(())
}

/// The names of all devices of a resource, on any host.
fn devices(resource: Node<'_, '_>) -> Vec<String> {
    let minor = |device: Node<'_, '_>| device.attribute("minor").map(|n| format!("/dev/drbd{n}"));
    let name = |device: Node<'_, '_>| device.text().map(|name| name.trim().to_string());
    let devices = descendants_named(resource, "device");
    let names = devices.flat_map(|device| [minor(device), name(device)]);
    names.flatten().collect()
}

/// A resource that has a section for this host.
struct LocalResource<'a, 'i> {
    resource: Node<'a, 'i>,
    common: Option<Node<'a, 'i>>,
    /// The section of this host.
    section: Node<'a, 'i>,
    /// The names in that section; none if it is `floating`.
    names: Vec<&'a str>,
    /// All connections; 8.x has none.
    connections: Vec<Node<'a, 'i>>,
    /// The connections of this host.
    our_connections: Vec<Node<'a, 'i>>,
}

impl<'a, 'i> LocalResource<'a, 'i> {
    /// Finds this host's section in a resource. `Ok(None)`: the resource is not on this host.
    fn find(
        resource: Node<'a, 'i>,
        common: Option<Node<'a, 'i>>,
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
            section,
            our_connections: our_connections.copied().collect(),
            names,
            connections,
        }))
    }

    /// The resource as this host sees it in drbd.conf.
    fn configured(&self, host: &str) -> Result<ResourceConfig, String> {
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
        let resource_option = |name| self.option(&[self.section], "options", name);
        let options = self.options(&volume_nodes);
        Ok(ResourceConfig {
            resource: name,
            volumes,
            peers: self.peers(host, &volume_nodes, &options),
            options,
            auto_promote: resource_option("auto-promote").is_none_or(|word| word != "no"),
            quorum: resource_option("quorum").is_some_and(|word| self.is_majority(word)),
        })
    }

    /// Whether this host's section is `floating`, and so has no name.
    fn is_floating(&self) -> bool {
        self.names.is_empty()
    }

    fn fence_peer_handler(&self) -> Option<&str> {
        self.option(&[], "handlers", "fence-peer")
    }

    fn has_our_handler(&self) -> bool {
        let handler = self.fence_peer_handler();
        handler.is_some_and(|command| command.trim_end().ends_with("xen-drbd fence-peer"))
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
        // The weakest fencing of any connection counts. But if this host is `floating`, its
        // connections have no names, and their fencing can only be set for all at once. That must
        // weaken none of them, so then the strongest counts.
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

    /// The protocol of a connection; `None` for `C`, the default. 8.3 has it outside of all
    /// sections.
    fn protocol_of(&self, connection: Option<Node<'a, 'i>>) -> Option<Protocol> {
        let word = self
            .option(connection.as_slice(), "net", "protocol")
            .or_else(|| self.resource.attribute("protocol"))
            .or_else(|| self.common?.attribute("protocol"))?;
        Some(Protocol::from(word.to_ascii_uppercase())).filter(|protocol| *protocol != Protocol::C)
    }

    /// The addresses of the other hosts. That of a `floating` section, or of one with several
    /// names, is left out, because it moves between hosts.
    fn peer_addresses(&self) -> Vec<(HostName, IpAddr)> {
        let ends = self
            .our_connections
            .iter()
            .flat_map(|connection| descendants_named(*connection, "host"));
        let mut found = Vec::new();
        for section in children_named(self.resource, "host").chain(ends) {
            if let [name] = names_of(section)[..]
                && !self.names.contains(&name)
                && let Some(address) =
                    children_named(section, "address").find_map(|node| node.text())
                && let (Ok(host), Ok(address)) = (name.parse(), address.trim().parse())
            {
                found.push((host, address));
            }
        }
        found
    }

    fn policies_of(&self, connections: &[Node<'a, 'i>]) -> SplitBrainPolicies {
        SplitBrainPolicies::read(|option| self.option(connections, "net", option))
    }

    fn is_promoted_at_boot(&self) -> bool {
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
        let others =
            children_named(self.resource, "host").filter(|section| *section != self.section);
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
        others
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
                ..ConfiguredPeer::default()
            };
        }
        let mut own_connections = self.our_connections.iter();
        let connection = own_connections
            .find(|c| has_end_named(**c, &names))
            .copied();
        let name = connection.and_then(|c| {
            c.attribute("name")
                .or_else(|| self.option(&[c], "net", "_name"))
        });
        // `_remote_host` stands for any other host.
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
        }
    }

    /// The policies by which DRBD resolves a split brain by itself. `disconnect` is left out,
    /// because it resolves nothing (drbd.conf(5)).
    fn after_split_brain(&self, name: &ResourceName) -> Vec<AfterSplitBrain> {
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
    fn option(&self, places: &[Node<'a, 'i>], section: &str, name: &str) -> Option<&'a str> {
        let outer = [Some(self.resource), self.common].into_iter().flatten();
        let mut places = places.iter().copied().chain(outer);
        places.find_map(|place| option(place, section, name))
    }
}

/// The host names of a section. `on alpha beta { … }` has two, and a `floating` section has none.
fn names_of<'a>(section: Node<'a, '_>) -> Vec<&'a str> {
    let names = section.attribute("name").unwrap_or("");
    names.split_whitespace().collect()
}

fn short_name(name: &str) -> String {
    name.split('.').next().unwrap_or("").to_ascii_lowercase()
}

/// The section of this host: the one with exactly its name, else the only one whose name agrees up
/// to the first dot, else the first one if all are `floating`.
fn our_section<'a, 'i>(resource: Node<'a, 'i>, host: &str) -> Result<Option<Node<'a, 'i>>, String> {
    let hosts: Vec<Node<'a, 'i>> = children_named(resource, "host").collect();
    let is_this_host = |name: &&str| [host, THIS_HOST].contains(name);
    let mut exact = hosts
        .iter()
        .filter(|h| names_of(**h).iter().any(is_this_host));
    if let Some(section) = exact.next() {
        return Ok(Some(*section));
    }
    let is_similar = |name: &&str| short_name(name) == short_name(host);
    let mut similar = hosts
        .iter()
        .filter(|h| names_of(**h).iter().any(is_similar));
    match (similar.next(), similar.next()) {
        (None, _) => {}
        (Some(section), None) => return Ok(Some(*section)),
        _ => {
            let why = format!("several of its sections could be this host, {host}");
            return Err(why);
        }
    }
    floating_section(&hosts)
}

/// The section to take for this host if all of `hosts` are `floating`. `Ok(None)` if they are not.
fn floating_section<'a, 'i>(hosts: &[Node<'a, 'i>]) -> Result<Option<Node<'a, 'i>>, String> {
    let is_floating = |section: &Node<'a, 'i>| section.attribute("floating").is_some();
    if !hosts.iter().all(is_floating) {
        return Ok(None);
    }
    // `floating ADDRESS { … }` has no name: drbdadm compares the address with those of this host.
    // If all sections have the same devices and disks, it does not matter which one is taken.
    let disks = |section: &Node<'a, 'i>| -> Vec<&str> {
        let parts = section.descendants();
        let parts = parts.filter(|n| matches!(n.tag_name().name(), "device" | "disk"));
        parts.filter_map(|n| n.text()).collect()
    };
    match hosts.first() {
        Some(first) if hosts.iter().any(|other| disks(other) != disks(first)) => {
            Err("its floating sections differ, and which is ours cannot be told from here".into())
        }
        first => Ok(first.copied()),
    }
}

/// Reads a volume. `place` is the `volume` section, or on 8.3 the `host` section. `is_only`: the
/// resource has no other volume.
fn volume(place: Node<'_, '_>, is_only: bool) -> Option<ConfiguredVolume> {
    let number = place.attribute("vnr").unwrap_or("0").parse().ok()?;
    let device = children_named(place, "device").next()?;
    let minor = device.attribute("minor")?.parse().ok()?;
    let text = |node: Node<'_, '_>| node.text().map(str::trim).unwrap_or("").to_string();
    Some(ConfiguredVolume {
        number,
        minor,
        device: match text(device) {
            name if name.is_empty() => format!("/dev/drbd{minor}"),
            name => name,
        },
        disk: lower_disk(place).to_string(),
        // 8.4 and 9 dump a `volume` section even if drbd.conf has none. If volume 0 is the only
        // one, `by-res/RES` can mean nothing else.
        implicit: is_only && number == 0,
    })
}

/// The lower disk of a volume. drbdadm dumps `disk none` as an empty element, which gives
/// [`NO_DISK`]. Without any element the disk is not known, and its name is empty.
fn lower_disk<'a>(place: Node<'a, '_>) -> &'a str {
    let Some(disk) = children_named(place, "disk").next() else {
        return "";
    };
    disk.text()
        .map(str::trim)
        .filter(|name| !name.is_empty())
        .unwrap_or(NO_DISK)
}

fn is_diskless(host: Node<'_, '_>) -> bool {
    let disks: Vec<&str> = children_named(host, "volume").map(lower_disk).collect();
    !disks.is_empty() && disks.iter().all(|disk| *disk == NO_DISK)
}

/// Whether a connection has one of these names at an end. A section of two hosts is called
/// `alpha_beta` there.
fn has_end_named(connection: Node<'_, '_>, names: &[&str]) -> bool {
    let mut ends = descendants_named(connection, "host").filter_map(|host| host.attribute("name"));
    ends.any(|end| names.contains(&end) || end == names.join("_"))
}

/// An option in a section of this place; one without a value is on.
fn option<'a>(place: Node<'a, '_>, section: &str, name: &str) -> Option<&'a str> {
    children_named(place, "section")
        .filter(|s| s.attribute("name") == Some(section))
        .flat_map(|s| s.children().filter(|o| o.has_tag_name("option")))
        .find(|o| o.attribute("name") == Some(name))
        .map(|o| o.attribute("value").unwrap_or("yes"))
}

/// The elements of this name at any depth.
fn descendants_named<'a, 'i>(
    node: Node<'a, 'i>,
    name: &'static str,
) -> impl Iterator<Item = Node<'a, 'i>> {
    node.descendants()
        .filter(move |inner| inner.has_tag_name(name))
}

/// The direct children of this name.
fn children_named<'a, 'i>(
    node: Node<'a, 'i>,
    name: &'static str,
) -> impl Iterator<Item = Node<'a, 'i>> {
    node.children()
        .filter(move |child| child.has_tag_name(name))
}

#[cfg(test)]
#[path = "dump_xml_tests.rs"]
mod tests;
