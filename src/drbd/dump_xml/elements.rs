//! Finds elements and options in the XML of a dump.

use roxmltree::{Node, NodeId};
use std::collections::HashMap;

/// All options of a dump, by their place, their group and their name.
pub(super) struct DumpOptions<'a>(HashMap<(NodeId, &'a str, &'a str), &'a str>);

impl<'a> DumpOptions<'a> {
    pub(super) fn read(root: Node<'a, '_>) -> DumpOptions<'a> {
        let mut values = HashMap::new();
        for section in descendants_named(root, "section") {
            if let (Some(place), Some(group)) = (section.parent(), section.attribute("name")) {
                for (name, value) in options_in(section) {
                    values.entry((place.id(), group, name)).or_insert(value);
                }
            }
        }
        DumpOptions(values)
    }

    /// The value that this place itself gives to an option.
    pub(super) fn find(&self, place: Node<'_, '_>, group: &str, name: &str) -> Option<&'a str> {
        self.0.get(&(place.id(), group, name)).copied()
    }

    /// The values that an option has anywhere.
    pub(super) fn values_of(&self, wanted: &str) -> impl Iterator<Item = &'a str> {
        let all = self.0.iter();
        all.filter_map(move |((_, _, name), value)| (*name == wanted).then_some(*value))
    }
}

/// The names and values of the options at any depth. One without a value is `yes`.
pub(super) fn options_in<'a>(place: Node<'a, '_>) -> impl Iterator<Item = (&'a str, &'a str)> {
    descendants_named(place, "option").filter_map(|option| {
        let value = option.attribute("value").unwrap_or("yes");
        Some((option.attribute("name")?, value))
    })
}

/// The elements of this name at any depth.
pub(super) fn descendants_named<'a, 'i>(
    node: Node<'a, 'i>,
    name: &'static str,
) -> impl Iterator<Item = Node<'a, 'i>> {
    node.descendants()
        .filter(move |inner| inner.tag_name().name() == name)
}

/// The direct children of this name.
pub(super) fn children_named<'a, 'i>(
    node: Node<'a, 'i>,
    name: &'static str,
) -> impl Iterator<Item = Node<'a, 'i>> {
    node.children()
        .filter(move |child| child.tag_name().name() == name)
}
