//! Reads all options of each resource from a dump, with their secrets.

use super::elements::{children_named, descendants_named, options_in};
use super::without_template_tags;
use crate::core::drbd::completion::FileOptions;
use roxmltree::{Document, Node};
use std::collections::BTreeMap;

/// By the names of the resources.
pub(crate) fn parse_options(text: &str) -> Result<BTreeMap<String, FileOptions>, String> {
    let text = without_template_tags(text);
    let document = Document::parse(&text).map_err(|why| why.to_string())?;
    let common = children_named(document.root_element(), "common").next();
    let mut all = BTreeMap::new();
    for resource in descendants_named(document.root(), "resource") {
        let name = resource.attribute("name").unwrap_or_default();
        all.insert(name.to_string(), options_of(resource, common));
    }
    Ok(all)
}

fn options_of(resource: Node<'_, '_>, common: Option<Node<'_, '_>>) -> FileOptions {
    let sections = children_named(resource, "section").flat_map(options_in);
    // The resource's own value comes later, and counts.
    let inherited = common.into_iter().flat_map(options_in).chain(sections);
    let inherited = BTreeMap::from_iter(inherited);
    let mut options = FileOptions::default();
    for (name, value) in &inherited {
        options.values.insert(name.to_string(), value.to_string());
    }
    for (name, value) in options_in(resource) {
        let first = options.values.entry(name.to_string());
        let differs = first.or_insert_with(|| value.to_string()) != value;
        if differs || !(inherited.contains_key(name) || is_everywhere(resource, name)) {
            options.uneven.insert(name.to_string());
        }
    }
    options
}

/// Whether all connections have the option, or all hosts.
fn is_everywhere(resource: Node<'_, '_>, option: &str) -> bool {
    let has_it = |place: &Node<'_, '_>| options_in(*place).any(|(name, _)| name == option);
    ["connection", "host"].into_iter().any(|kind| {
        let places = Vec::from_iter(children_named(resource, kind));
        !places.is_empty() && places.iter().all(has_it)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_option_of_only_one_connection_is_uneven() {
        let net = |name: &str, value: &str| {
            format!("<section name=\"net\"><option name=\"{name}\" value=\"{value}\"/></section>")
        };
        let (secret, verify) = (net("shared-secret", "x"), net("verify-alg", "md5"));
        let text = format!(
            "<config><common>{}</common><resource name=\"web\">\
             <connection>{secret}{verify}</connection><connection>{verify}{}</connection>\
             </resource></config>",
            net("protocol", "C"),
            net("protocol", "A"),
        );
        let options = &parse_options(&text).unwrap()["web"];
        assert_eq!(options.values["verify-alg"], "md5");
        assert_eq!(
            Vec::from_iter(&options.uneven),
            ["protocol", "shared-secret"]
        );
    }
}
