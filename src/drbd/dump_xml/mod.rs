//! Reads drbd.conf from the output of `drbdadm dump-xml --dry-run`.
//!
//! `--dry-run` changes the dump in two ways, in all versions (see `expand_common` and `verify_ips`
//! in `drbdadm_main.c`):
//!
//! * each resource has the options that it inherits from `common`, as the other commands use them;
//! * it works while the replication address is not up yet, where a plain dump of all resources
//!   exits 10.
//!
//! A plain dump is understood as well. An option is taken from the nearest element that has it: the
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
//! [`parse_dump`] reads the whole dump. For each resource, `host_section.rs` finds the part that
//! describes this host, and `local_resource.rs` reads the volumes, peers and options. `terms.rs`
//! reads what both ends of a connection must agree in. `elements.rs` has the helpers for the XML.
//!
//! A *place* is an element that can have options: `common`, a resource, a host, a volume or a
//! connection. It has them in *groups*: the `section` elements, such as `net` or `disk`. A *host's
//! section* is something else: its `host` element, which is `on HOST { … }` or
//! `floating ADDRESS { … }` in drbd.conf.

mod elements;
mod host_section;
pub(crate) mod layout;
mod local_resource;
pub(crate) mod options;
mod terms;

use crate::core::drbd::own_options::is_our_handler;
use crate::core::drbd::terms::ConnectionTerms;
use crate::core::drbd::{ResourceConfig, UnusableResource};
use crate::core::inventory::AfterSplitBrain;
use crate::core::report::names::{HostName, ResourceName, unique};
use crate::drbd::messages::DanglingResyncAfter;
use elements::{DumpOptions, children_named, descendants_named};
use local_resource::LocalResource;
use roxmltree::{Document, Node};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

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
    /// What the other end of each connection must have alike.
    pub connection_terms: Vec<ConnectionTerms>,
    /// Every host in drbd.conf.
    pub hosts: Vec<String>,
    /// The addresses at which DRBD here connects to other hosts.
    pub addresses: Vec<(HostName, IpAddr)>,
    /// The addresses that each resource needs on this host.
    pub own_addresses: BTreeMap<ResourceName, Vec<IpAddr>>,
    /// At boot `drbd.service` waits for a peer without limit, which is the default. It is false as
    /// soon as any part of drbd.conf sets a limit with `wfc-timeout` (drbd.conf(5)).
    pub waits_at_boot: bool,
    /// They come from drbdadm's warnings, and not from the dump.
    pub dangling_resync_afters: Vec<DanglingResyncAfter>,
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
    let options = DumpOptions::read(root);
    // A timeout of 0 is no limit.
    found.waits_at_boot = options.values_of("wfc-timeout").all(|value| value == "0");
    for resource in resources {
        if let Err(why) = add_resource(&mut found, resource, common, &options, host) {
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

/// Removes the tags of templates. drbdadm 9 opens `<template file="…">` and never closes it
/// (`adm_dump_xml`), which is no XML. The resource has the template's options already.
fn without_template_tags(text: &str) -> Cow<'_, str> {
    if !text.contains("template") {
        return Cow::Borrowed(text);
    }
    let is_template = |line: &&str| {
        let line = line.trim_start();
        line.starts_with("<template ") || line.starts_with("</template>")
    };
    let lines = text.lines().filter(|line| !is_template(line));
    Cow::Owned(lines.collect::<Vec<&str>>().join("\n"))
}

/// Adds a resource to `found` if `host` has it. `Err` says why the resource cannot be used.
fn add_resource<'a, 'i>(
    found: &mut ParsedDrbdConf,
    resource: Node<'a, 'i>,
    common: Option<Node<'a, 'i>>,
    options: &'a DumpOptions<'a>,
    host: &str,
) -> Result<(), String> {
    let Some(local) = LocalResource::find(resource, common, options, host)? else {
        return Ok(());
    };
    let configured = local.configured(host)?;
    let name = &configured.resource;
    found
        .after_split_brain
        .extend(local.after_split_brain(name));
    if local.is_promoted_at_boot() {
        found.promoted_at_boot.push(name.clone());
    }
    let file = resource.attribute("conf-file-line");
    if file.is_some_and(|file| file.starts_with("/var/lib/linstor.d/")) {
        found.managed_by_linstor.push(name.clone());
    }
    match local.option(&[], "handlers", "fence-peer") {
        None => found.without_handler.push(name.clone()),
        Some(command) if is_our_handler("fence-peer", command) => {
            found.with_our_handler.push(name.clone());
        }
        Some(_) => {}
    }
    found.connection_terms.extend(local.connection_terms(name));
    found.addresses.extend(local.peer_addresses());
    found
        .own_addresses
        .insert(name.clone(), local.own_addresses());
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

#[cfg(test)]
mod tests;
