//! Finds elements and options in the XML of a dump.

use roxmltree::Node;

/// An option that this very element sets in `<section name="GROUP">`. One without a value is `yes`.
pub(super) fn own_option<'a>(place: Node<'a, '_>, group: &str, name: &str) -> Option<&'a str> {
    children_named(place, "section")
        .filter(|s| s.attribute("name") == Some(group))
        .flat_map(|s| s.children().filter(|o| o.has_tag_name("option")))
        .find(|o| o.attribute("name") == Some(name))
        .map(|o| o.attribute("value").unwrap_or("yes"))
}

/// The elements of this name at any depth.
pub(super) fn descendants_named<'a, 'i>(
    node: Node<'a, 'i>,
    name: &'static str,
) -> impl Iterator<Item = Node<'a, 'i>> {
    node.descendants()
        .filter(move |inner| inner.has_tag_name(name))
}

/// The direct children of this name.
pub(super) fn children_named<'a, 'i>(
    node: Node<'a, 'i>,
    name: &'static str,
) -> impl Iterator<Item = Node<'a, 'i>> {
    node.children()
        .filter(move |child| child.has_tag_name(name))
}
