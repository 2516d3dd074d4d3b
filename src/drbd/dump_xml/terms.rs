//! Reads the [`ConnectionTerms`] of a resource. Its secret does not leave this file.

use super::elements::{children_named, descendants_named};
use super::host_section::{names_of, short_name};
use super::local_resource::{LocalResource, has_end_named};
use crate::core::drbd::Protocol;
use crate::core::drbd::terms::{ALGORITHMS, ConnectionTerms, secret_checksum};
use crate::core::report::names::{ResourceName, join};
use roxmltree::Node;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

impl<'a, 'i> LocalResource<'a, 'i> {
    /// The terms of each connection of this host.
    pub(super) fn connection_terms(&self, name: &ResourceName) -> Vec<ConnectionTerms> {
        let others = Vec::from_iter(self.other_sections());
        let mut found = Vec::new();
        for &other in &others {
            let connection = self.connection_to(other);
            // With several peers, only a connection between named hosts tells which is which.
            if connection.is_some() || others.len() == 1 {
                found.push(self.terms_with(name, other, connection));
            }
        }
        found
    }

    fn terms_with(
        &self,
        name: &ResourceName,
        other: Node<'a, 'i>,
        connection: Option<Node<'a, 'i>>,
    ) -> ConnectionTerms {
        let option = |name| self.option(connection.as_slice(), "net", name);
        let protocol = self.protocol_of(connection).unwrap_or(Protocol::C);
        let mut options = BTreeMap::from([("protocol".to_string(), protocol.to_string())]);
        for algorithm in ALGORITHMS {
            if let Some(value) = option(algorithm).filter(|value| !value.is_empty()) {
                options.insert(algorithm.to_string(), value.to_string());
            }
        }
        // `floating` sections have no names, so their addresses are compared together.
        let mut addresses: BTreeMap<String, BTreeSet<SocketAddr>> = BTreeMap::new();
        for section in [self.section, other] {
            addresses
                .entry(end_name(section))
                .or_default()
                .extend(addresses_of(section, connection));
        }
        addresses.retain(|end, all| !all.is_empty() && !is_placeholder(end));
        let ends = [self.section, other].map(end_name);
        // With a placeholder, the two hosts have different names for their ends.
        let can_compare_secret = !ends.iter().any(|end| is_placeholder(end));
        let secret = option("shared-secret")
            .filter(|_| can_compare_secret && options.contains_key("cram-hmac-alg"));
        let peer_names = names_of(other)
            .into_iter()
            .filter(|name| !is_placeholder(name));
        ConnectionTerms {
            resource: name.clone(),
            peer_hosts: peer_names.filter_map(|name| name.parse().ok()).collect(),
            addresses: addresses
                .into_iter()
                .map(|(end, all)| (end, join(all, " ")))
                .collect(),
            secret_checksum: secret.map(|secret| secret_checksum(secret, ends)),
            options,
        }
    }
}

/// The name of a host's section, as both ends would spell it.
fn end_name(section: Node<'_, '_>) -> String {
    let names: BTreeSet<String> = names_of(section).into_iter().map(short_name).collect();
    join(names, " ")
}

/// Whether a name is one like `_this_host`, which means another host on each.
pub(super) fn is_placeholder(name: &str) -> bool {
    name.starts_with('_')
}

/// The addresses that a host has in the connection, or else in its section.
fn addresses_of(section: Node<'_, '_>, connection: Option<Node<'_, '_>>) -> Vec<SocketAddr> {
    let ends = connection
        .into_iter()
        .flat_map(|it| descendants_named(it, "host"));
    let own_ends = ends.filter(|end| has_end_named(*end, &names_of(section)));
    let in_connection: Vec<_> = own_ends.filter_map(address_in).collect();
    if in_connection.is_empty() {
        return Vec::from_iter(address_in(section));
    }
    in_connection
}

/// The address in a `host` element. One that stands for any address says nothing.
pub(super) fn address_in(host: Node<'_, '_>) -> Option<SocketAddr> {
    let element = children_named(host, "address").next()?;
    let address: IpAddr = element.text()?.trim().parse().ok()?;
    let port = element.attribute("port")?.parse().ok()?;
    (!address.is_unspecified()).then_some(SocketAddr::new(address, port))
}
