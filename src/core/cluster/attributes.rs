//! What the hosts have recorded in the cluster's configuration, as attributes of its nodes. These
//! outlive the host that they are about, and the one that has written them.

use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName, join};
use crate::core::stored::state_file::Moment;
use crate::msg;

/// The host has old data of the resource whose name follows. DRBD records that only on the Primary
/// that went on alone. If that one dies, the old disk is still shown as UpToDate.
const OLD_DATA_PREFIX: &str = "xen-drbd-old-data-";

/// The resources on which the host would go on writing if it were cut off.
pub(crate) const UNPROTECTED: &str = "xen-drbd-unprotected";

/// The value of [`UNPROTECTED`] without any. No resource can have this name.
const NO_RESOURCES: &str = "(none)";

/// The domUs of this fenced host have been started elsewhere.
pub(crate) const FAILED_OVER: &str = "xen-drbd-failed-over";

/// The domUs that a typed failover of this host has left out with `--except`, after the time of
/// that in seconds.
pub(crate) const EXCEPTED: &str = "xen-drbd-excepted";

/// In seconds.
const TIME_TO_SWITCH_OFF: u64 = 300;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct NodeAttributes(Vec<NodeAttribute>);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct NodeAttribute {
    pub host: HostName,
    /// Its XML id.
    pub id: String,
    pub name: String,
    pub value: String,
}

pub(crate) fn old_data_name(resource: &ResourceName) -> String {
    format!("{OLD_DATA_PREFIX}{resource}")
}

pub(crate) fn unprotected_value(resources: &[ResourceName]) -> String {
    match resources {
        [] => NO_RESOURCES.to_string(),
        _ => join(resources, " "),
    }
}

impl NodeAttributes {
    /// Each attribute is an `<nvpair>` inside the `<node>` whose `uname` is the host.
    pub(crate) fn parse(text: &str) -> Option<NodeAttributes> {
        let document = roxmltree::Document::parse(text).ok()?;
        let pairs = document
            .descendants()
            .filter(|node| node.has_tag_name("nvpair"));
        let attributes = pairs.filter_map(|pair| {
            let host = pair.ancestors().find_map(|node| node.attribute("uname"));
            Some(NodeAttribute {
                host: host?.parse().ok()?,
                id: pair.attribute("id")?.to_string(),
                name: pair.attribute("name")?.to_string(),
                value: pair.attribute("value")?.to_string(),
            })
        });
        Some(NodeAttributes(attributes.collect()))
    }

    pub(crate) fn find(&self, host: &HostName, name: &str) -> Option<&NodeAttribute> {
        self.0.iter().find(|it| it.name == name && it.host == *host)
    }

    pub(crate) fn excepted_domus(&self, host: &HostName) -> Vec<DomuName> {
        let names = self.find(host, EXCEPTED).map_or("", |list| &list.value);
        names.split(' ').skip(1).flat_map(str::parse).collect()
    }

    /// Whether domUs were excepted so long ago that no `--power-off` can still be on its way to the
    /// switch.
    pub(crate) fn has_old_exceptions(&self, host: &HostName, now: Moment) -> bool {
        let first_word = self
            .find(host, EXCEPTED)
            .and_then(|list| list.value.split(' ').next());
        first_word
            .is_some_and(|since| now.0.abs_diff(since.parse().unwrap_or(0)) > TIME_TO_SWITCH_OFF)
    }

    /// All attributes of old data, each with its resource.
    pub(crate) fn old_data_attributes(&self) -> Vec<(ResourceName, &NodeAttribute)> {
        let resource_of =
            |attribute: &NodeAttribute| attribute.name.strip_prefix(OLD_DATA_PREFIX)?.parse().ok();
        self.0
            .iter()
            .filter_map(|attribute| Some((resource_of(attribute)?, attribute)))
            .collect()
    }

    /// Says who has recorded that the host's data is old, and when. `None`: nobody has.
    pub(crate) fn why_old(&self, host: &HostName, resource: &ResourceName) -> Option<Message> {
        let attribute = self.find(host, &old_data_name(resource))?;
        Some(msg!(
            "the data of DRBD {} here is old ({})",
            resource,
            attribute.value
        ))
    }

    pub(crate) fn why_any_is_old<'r>(
        &self,
        host: &HostName,
        resources: impl IntoIterator<Item = &'r ResourceName>,
    ) -> Option<Message> {
        let mut resources = resources.into_iter();
        resources.find_map(|name| self.why_old(host, name))
    }

    /// Whether the host has said that it stops writing to this resource when it is cut off.
    pub(crate) fn was_protected(&self, host: &HostName, resource: &ResourceName) -> bool {
        let unprotected = self.find(host, UNPROTECTED);
        unprotected.is_some_and(|list| list.value.split(' ').all(|name| resource != name))
    }
}
