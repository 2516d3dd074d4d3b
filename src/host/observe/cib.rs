//! Finds the domUs in the configuration of Pacemaker, the CIB. `conflicts/` uses that to keep our
//! commands and Pacemaker from starting or moving the same domU.

use crate::core::paths::file_name;
use crate::core::report::message::Message;
use crate::msg;
use crate::system::{CallError, Look, Query};
use roxmltree::{Document, Node};
use std::io::ErrorKind;
use std::time::Duration;

/// Where the CIB is stored. The second path is that of versions before 1.1.
const PATHS: [&str; 2] = [
    "/var/lib/pacemaker/cib/cib.xml",
    "/var/lib/heartbeat/crm/cib.xml",
];

/// A resource that runs a domU.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct PacemakerResource {
    pub id: String,
    /// The resource agent, such as `ocf:xen-drbd:domu`.
    pub agent: String,
    /// The words by which the domU can be recognised: its name, or the name of its config file
    /// without the folder, such as `web.cfg`. If the resource has neither, its id.
    pub domu_identifiers: Vec<String>,
}

/// The path of a CIB that cannot be read or parsed, and the reason.
type UnreadableCib = (&'static str, String);

/// The domUs that Pacemaker starts and stops, with any agent. Pacemaker itself is asked only if
/// its file cannot be read. If that fails too, the error is that of the file.
pub(super) fn read(system: &dyn Look) -> Result<Vec<PacemakerResource>, UnreadableCib> {
    let error = match read_file(system, resources) {
        Ok(resources) => return Ok(resources),
        Err(error) => error,
    };
    let query = Query::new("cibadmin", ["--query"]).with_time_limit(Duration::from_secs(10));
    match system.query(&query) {
        Ok(output) if output.is_success() => resources(&output.stdout).or(Err(error)),
        // The file is left over from a Pacemaker that was removed.
        Err(CallError::NotFound(_)) => Ok(vec![]),
        _ => Err(error),
    }
}

/// The ids of all resources in the CIB's file, whatever they are.
pub(crate) fn resource_ids(system: &dyn Look) -> Result<Vec<String>, Message> {
    let ids_in = |text: &str| read_primitives(text, |_, it| it.attribute("id").map(String::from));
    read_file(system, ids_in).map_err(|(path, why)| msg!("{}: {}", path, why))
}

/// Reads the first of [`PATHS`] that exists. Without any, there are no resources.
fn read_file<T>(
    system: &dyn Look,
    parse: impl Fn(&str) -> Result<Vec<T>, String>,
) -> Result<Vec<T>, UnreadableCib> {
    for path in PATHS {
        match system.read_text(path) {
            Ok(text) => return parse(&text).map_err(|why| (path, why)),
            Err(why) if why.kind() == ErrorKind::NotFound => {}
            Err(why) => return Err((path, why.to_string())),
        }
    }
    Ok(vec![])
}

/// Parses the XML of a CIB, and returns the resources that run domUs.
pub(super) fn resources(text: &str) -> Result<Vec<PacemakerResource>, String> {
    read_primitives(text, resource)
}

fn read_primitives<T>(
    text: &str,
    read: fn(&Document<'_>, Node<'_, '_>) -> Option<T>,
) -> Result<Vec<T>, String> {
    let document = Document::parse(text).map_err(|why| why.to_string())?;
    let nodes = document.descendants();
    let primitives = nodes.filter(|node| node.has_tag_name("primitive"));
    Ok(primitives.filter_map(|it| read(&document, it)).collect())
}

/// The `template` that a primitive refers to, if any.
fn template_of<'a, 'input>(
    document: &'a Document<'input>,
    primitive: Node<'_, '_>,
) -> Option<Node<'a, 'input>> {
    let id = primitive.attribute("template")?;
    document
        .descendants()
        .find(|node| node.has_tag_name("template") && node.attribute("id") == Some(id))
}

/// Reads a `primitive`, which is the CIB's element for one resource. `None` if it runs no domU, or
/// Pacemaker does not manage it. For example:
///
/// ```xml
/// <primitive id="vm-web" class="ocf" provider="heartbeat" type="Xen">
///   <instance_attributes><nvpair name="xmfile" value="/etc/xen/web.cfg"/></instance_attributes>
/// </primitive>
/// ```
fn resource(document: &Document<'_>, primitive: Node<'_, '_>) -> Option<PacemakerResource> {
    let template = template_of(document, primitive);
    // What the primitive does not set itself comes from its template.
    let nodes: Vec<Node<'_, '_>> = [Some(primitive), template].into_iter().flatten().collect();
    let attribute = |name: &str| {
        let value = nodes.iter().find_map(|node| node.attribute(name));
        value.unwrap_or_default()
    };
    let (provider, kind) = (attribute("provider"), attribute("type"));
    // A fence agent can have "xen" in its name too, as ours has.
    let runs_domus = match (attribute("class"), provider) {
        ("stonith", _) => false,
        (_, "xen-drbd") => kind != "hosts",
        _ => kind.to_ascii_lowercase().contains("xen") || kind == "VirtualDomain",
    };
    // Only `is-managed="false"` on the primitive or its template counts. Pacemaker's other ways to
    // leave a resource alone are not read, so such a resource still counts as managed.
    let is_managed =
        nvpair_values(&nodes, "meta_attributes", &["is-managed"]).first() != Some(&"false");
    if !runs_domus || !is_managed {
        return None;
    }
    let id = primitive.attribute("id").unwrap_or_default();
    // The parameters in which the various agents take the name or the config file of the domU.
    let parameters = ["domu", "name", "xmfile", "config"];
    let mut identifiers = nvpair_values(&nodes, "instance_attributes", &parameters);
    if identifiers.is_empty() {
        identifiers.push(id);
    }
    let mut agent = vec![attribute("class"), provider, kind];
    agent.retain(|word| !word.is_empty());
    let names = identifiers.into_iter().map(file_name);
    Some(PacemakerResource {
        id: id.to_string(),
        agent: agent.join(":"),
        domu_identifiers: names.map(str::to_string).collect(),
    })
}

/// The values of the `nvpair`s with these names, in the attribute sets with this tag.
fn nvpair_values<'a>(nodes: &[Node<'a, '_>], tag: &str, names: &[&str]) -> Vec<&'a str> {
    let sets = nodes.iter().flat_map(|node| node.children());
    let sets = sets.filter(|node| node.has_tag_name(tag));
    let pairs = sets.flat_map(|set| set.children());
    let pairs = pairs.filter_map(|pair| pair.attribute("name").zip(pair.attribute("value")));
    let wanted = pairs.filter(|(name, _)| names.contains(name));
    wanted.map(|(_, value)| value).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_no_configuration_of_pacemaker_is_an_error() {
        for text in [
            "",
            "<cib>",
            "\u{0}",
            "<!DOCTYPE x [<!ENTITY a 'b'>]><cib>&a;</cib>",
        ] {
            assert!(resources(text).is_err(), "{text:?}");
        }
        let found = resources("<cib><primitive/><primitive type='Xen'/></cib>");
        assert_eq!(found.unwrap().len(), 1);
    }
}
