//! Reads the [`ConfLayout`] from a dump.

use super::elements::{children_named, descendants_named, options_in};
use super::host_section::{is_diskless, names_of, volume};
use super::terms::{address_in, is_placeholder};
use super::without_template_tags;
use crate::core::drbd::layout::{ConfLayout, ResourceLayout, Site};
use crate::core::protocol::hex;
use roxmltree::{Document, Node};
use sha2::{Digest, Sha256};
use std::str::FromStr;

pub(crate) fn parse_layout(text: &str) -> Result<ConfLayout, String> {
    let text = without_template_tags(text);
    let document = Document::parse(&text).map_err(|why| why.to_string())?;
    let mut layout = ConfLayout::default();
    for common in children_named(document.root_element(), "common") {
        for (name, value) in options_in(common) {
            let value = match name {
                "shared-secret" => hex(&Sha256::digest(value)),
                _ => value.to_string(),
            };
            layout.common.insert(name.to_string(), value);
        }
    }
    let resources = descendants_named(document.root(), "resource");
    layout
        .resources
        .extend(resources.filter_map(resource_layout));
    Ok(layout)
}

fn resource_layout(resource: Node<'_, '_>) -> Option<ResourceLayout> {
    let sections = Vec::from_iter(children_named(resource, "host"));
    let mut sites: Vec<Site> = sections.iter().copied().filter_map(site).collect();
    sites.sort_by_key(|site| site.host.clone());
    let place = resource.attribute("conf-file-line").unwrap_or_default();
    let (file, _line) = place.rsplit_once(':').unwrap_or_default();
    let quorum = options_in(resource).find(|(name, value)| *name == "quorum" && *value != "off");
    Some(ResourceLayout {
        name: resource.attribute("name")?.parse().ok()?,
        file: file.to_string(),
        is_plain: sites.len() == sections.len() && sections.into_iter().all(has_internal_metadata),
        sites,
        minors: numbers_in(resource, "device", "minor"),
        ports: numbers_in(resource, "address", "port"),
        has_fixed_size: options_in(resource).any(|(name, _)| name == "size"),
        quorum: quorum.map(|(_, value)| value.to_string()),
    })
}

fn site(section: Node<'_, '_>) -> Option<Site> {
    let name = match names_of(section)[..] {
        [name] if !is_placeholder(name) => name,
        _ => return None,
    };
    let places = Vec::from_iter(children_named(section, "volume"));
    let volumes = places.iter().map(|place| volume(*place, places.len() == 1));
    Some(Site {
        host: name.parse().ok()?,
        address: address_in(section)?,
        volumes: volumes.collect::<Option<_>>()?,
    })
}

fn has_internal_metadata(section: Node<'_, '_>) -> bool {
    let mut places = descendants_named(section, "meta-disk");
    is_diskless(section) || places.all(|place| place.text() == Some("internal"))
}

fn numbers_in<N: FromStr>(place: Node<'_, '_>, element: &'static str, attribute: &str) -> Vec<N> {
    descendants_named(place, element)
        .filter_map(|node| node.attribute(attribute)?.parse().ok())
        .collect()
}
