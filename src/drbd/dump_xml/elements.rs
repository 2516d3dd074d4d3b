//! Finds elements and options in the XML of a dump.

use roxmltree::Node;

/// An option that a place sets in `<section name="GROUP">`.
struct SetOption<'a> {
    group: &'a str,
    name: &'a str,
    /// `yes` if it has none.
    value: &'a str,
}

/// All options of a dump.
pub(super) struct DumpOptions<'a> {
    /// The index is the number of the element that sets them.
    by_place: Vec<Vec<SetOption<'a>>>,
}

impl<'a> DumpOptions<'a> {
    pub(super) fn read(root: Node<'a, '_>) -> DumpOptions<'a> {
        let mut by_place: Vec<Vec<SetOption<'a>>> = Vec::new();
        for section in descendants_named(root, "section") {
            let (Some(place), Some(group)) = (section.parent(), section.attribute("name")) else {
                continue;
            };
            let place = place.id().get_usize();
            if by_place.len() <= place {
                by_place.resize_with(place + 1, Vec::new);
            }
            for option in children_named(section, "option") {
                if let Some(name) = option.attribute("name") {
                    let value = option.attribute("value").unwrap_or("yes");
                    by_place[place].push(SetOption { group, name, value });
                }
            }
        }
        DumpOptions { by_place }
    }

    /// The value that this place itself gives to an option.
    pub(super) fn find(&self, place: Node<'_, '_>, group: &str, name: &str) -> Option<&'a str> {
        let mut options = self.by_place.get(place.id().get_usize())?.iter();
        let option = options.find(|it| it.name == name && it.group == group)?;
        Some(option.value)
    }

    /// The values that an option has anywhere.
    pub(super) fn values_of(&self, name: &str) -> impl Iterator<Item = &'a str> {
        let all = self.by_place.iter().flatten();
        all.filter(move |it| it.name == name).map(|it| it.value)
    }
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
