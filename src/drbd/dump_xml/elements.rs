//! Finds elements and options in the XML of a dump.

use roxmltree::{Node, NodeId};

/// An option that a place sets in `<section name="GROUP">`.
pub(super) struct SetOption<'a> {
    pub(super) place: NodeId,
    pub(super) group: &'a str,
    pub(super) name: &'a str,
    /// `yes` if it has none.
    pub(super) value: &'a str,
}

/// The options of this element and of all places in it.
pub(super) fn options_in<'a>(element: Node<'a, '_>) -> impl Iterator<Item = SetOption<'a>> {
    descendants_named(element, "option").filter_map(|option| {
        let section = option.parent().filter(|it| it.has_tag_name("section"))?;
        Some(SetOption {
            place: section.parent()?.id(),
            group: section.attribute("name")?,
            name: option.attribute("name")?,
            value: option.attribute("value").unwrap_or("yes"),
        })
    })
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
