//! Reads the state of the cluster from the XML of `crm_mon`.

use crate::core::fencing::{ClusterView, PeerInCluster};
use crate::core::report::names::HostName;
use roxmltree::{Document, Node};
use serde::{Deserialize, Serialize};

/// The cluster as one host sees it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClusterStatus {
    pub has_quorum: bool,
    pub has_fencing: bool,
    /// It has the resource `ocf:xen-drbd:hosts`.
    pub watches_hosts: bool,
    pub nodes: Vec<ClusterNode>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterNode {
    /// corosync.conf may have it with a domain and drbd.conf without, or the other way round.
    pub name: HostName,
    pub state: NodeState,
    /// Our resource runs there, and Pacemaker manages it.
    pub is_watching: bool,
    /// Pacemaker's history has a completed fence of this host.
    pub was_fenced: bool,
    /// The history has a fence that has failed.
    pub has_failed_fence: bool,
    /// A fence is under way, or the history cannot be read. A fence goes on when its host rejoins,
    /// which is then shown as online.
    #[serde(default)]
    pub has_pending_fence: bool,
    /// Each fence that is under way was asked for with `stonith_admin`, and none by Pacemaker.
    #[serde(default)]
    pub has_typed_fence: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum NodeState {
    Online,
    /// It is lost, and not fenced yet.
    Unclean,
    /// It was fenced, has left cleanly, or has never joined.
    Offline,
    /// It is joining, or runs Corosync alone.
    #[serde(other)]
    Pending,
}

impl ClusterNode {
    pub(crate) fn has_vote(&self) -> bool {
        matches!(self.state, NodeState::Online | NodeState::Pending)
    }

    /// A fencer that has just started lacks the history that the others keep. So an absent host
    /// may be fenced without `was_fenced`.
    pub(crate) fn may_be_fenced(&self) -> bool {
        self.was_fenced || matches!(self.state, NodeState::Offline | NodeState::Pending)
    }
}

impl ClusterStatus {
    pub(crate) fn parse(text: &str) -> Option<ClusterStatus> {
        let document = Document::parse(text).ok()?;
        let elements = |tag: &'static str| {
            document
                .descendants()
                .filter(move |it| it.has_tag_name(tag))
        };
        let has_option = |name| elements("cluster_options").any(|it| is_true(it, name));
        let our_resources: Vec<Node<'_, '_>> =
            elements("resource").filter(is_hosts_resource).collect();
        // The fencer has not answered, and crm_mon succeeds all the same.
        let lacks_history = elements("fence_history")
            .any(|it| it.attribute("status").is_some_and(|code| code != "0"));

        let mut nodes = Vec::new();
        for element in elements("node").filter(|it| it.has_attribute("online")) {
            let Some(name) = element.attribute("name") else {
                continue;
            };
            let has_fence = |status| {
                elements("fence_event").any(|event| {
                    event.attribute("target") == Some(name)
                        && event.attribute("status") == Some(status)
                        && event.attribute("action") != Some("on")
                })
            };
            let managed = our_resources.iter().filter(|it| is_true(**it, "managed"));
            let mut places = managed.flat_map(Node::children);
            let is_watching = places.any(|on| on.attribute("name") == Some(name));
            let pending = pending_fences(&document, name);
            if let Ok(name) = name.parse() {
                nodes.push(ClusterNode {
                    name,
                    state: node_state(element),
                    is_watching,
                    was_fenced: has_fence("success"),
                    has_failed_fence: has_fence("failed"),
                    has_pending_fence: lacks_history || !pending.is_empty(),
                    has_typed_fence: !pending.is_empty() && pending.iter().all(is_typed),
                });
            }
        }
        Some(ClusterStatus {
            has_quorum: elements("current_dc").any(|it| is_true(it, "with_quorum")),
            // Pacemaker 3.0.2 renamed the option.
            has_fencing: has_option("stonith-enabled") || has_option("fencing-enabled"),
            watches_hosts: !our_resources.is_empty(),
            nodes,
        })
    }

    pub(crate) fn node(&self, host: &HostName) -> Option<&ClusterNode> {
        self.nodes.iter().find(|node| node.name == *host)
    }

    /// Whether Pacemaker runs our resource on that host.
    pub(crate) fn is_watching(&self, host: &HostName) -> bool {
        self.node(host).is_some_and(|node| node.is_watching)
    }

    /// What the cluster proves about a host.
    pub(crate) fn view_of(&self, host: &HostName) -> ClusterView {
        let node = self.node(host);
        // Such a cluster will neither fence that host, nor start anything there.
        if self.watches_hosts && node.is_none() {
            return ClusterView::NoCluster;
        }
        if !self.has_quorum {
            return ClusterView::Unknown;
        }
        ClusterView::Quorum(node.map_or(PeerInCluster::Unclear, |node| self.judge(node)))
    }

    fn judge(&self, node: &ClusterNode) -> PeerInCluster {
        // Without fencing, a host that is offline may only be cut off.
        let is_offline = node.state == NodeState::Offline && self.has_fencing;
        match node.state {
            NodeState::Online => PeerInCluster::Online,
            // A cluster that runs the domUs itself has stopped them before their host has left.
            _ if is_offline && (node.was_fenced || !self.watches_hosts) => PeerInCluster::Down,
            _ if is_offline => PeerInCluster::Left,
            _ if self.watches_hosts => PeerInCluster::AwaitsFence,
            _ => PeerInCluster::Unclear,
        }
    }

    /// Whether the cluster proves that no domU runs on the host.
    pub(crate) fn is_down(&self, host: &HostName) -> bool {
        self.view_of(host) == ClusterView::Quorum(PeerInCluster::Down)
    }

    /// Whether hosts that this one has lost may have a quorum, and be fencing it.
    pub(crate) fn is_cut_off(&self) -> bool {
        !self.has_quorum && self.nodes.iter().any(|it| it.state == NodeState::Unclean)
    }

    pub(crate) fn are_all_online(&self) -> bool {
        self.nodes.iter().all(|it| it.state == NodeState::Online)
    }

    /// Whether a fence may stand or be under way.
    pub(crate) fn may_have_fence(&self) -> bool {
        let mut nodes = self.nodes.iter();
        nodes.any(|node| node.may_be_fenced() || node.has_pending_fence)
    }

    /// The host that does the failover for all. If it dies, the next one takes its place.
    pub(crate) fn coordinator(&self) -> Option<&HostName> {
        let online = self.nodes.iter().filter(|it| it.state == NodeState::Online);
        online.filter(|it| it.is_watching).map(|it| &it.name).min()
    }
}

/// A fence whose origin has gone can stay in the history, but nobody completes it.
fn pending_fences<'a>(document: &'a Document<'a>, target: &str) -> Vec<Node<'a, 'a>> {
    let has_gone = |name: &str| {
        let mut named = document
            .descendants()
            .filter(|it| it.attribute("name") == Some(name));
        named.any(|it| node_state(it) == NodeState::Offline)
    };
    let pending = document.descendants().filter(|event| {
        event.has_tag_name("fence_event")
            && event.attribute("target") == Some(target)
            && event.attribute("status") == Some("pending")
            && !event.attribute("origin").is_some_and(has_gone)
    });
    pending.collect()
}

/// The client is the name of a program and its pid.
fn is_typed(fence: &Node<'_, '_>) -> bool {
    let client = fence.attribute("client").unwrap_or_default();
    client.starts_with("stonith_admin.")
}

fn is_true(element: Node<'_, '_>, attribute: &str) -> bool {
    element.attribute(attribute) == Some("true")
}

/// Older versions write `ocf::xen-drbd:hosts`.
fn is_hosts_resource(resource: &Node<'_, '_>) -> bool {
    let agent = resource.attribute("resource_agent");
    agent.is_some_and(|agent| agent.ends_with(":xen-drbd:hosts"))
}

fn node_state(node: Node<'_, '_>) -> NodeState {
    let flags = ["online", "unclean", "pending"].map(|name| node.attribute(name));
    match flags {
        [_, Some("true"), _] => NodeState::Unclean,
        [Some("true"), Some("false"), Some("false")] => NodeState::Online,
        [Some("false"), Some("false"), Some("false")] => NodeState::Offline,
        _ => NodeState::Pending,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use PeerInCluster::{AwaitsFence, Down, Left, Online, Unclear};

    const FENCING: &str = r#"stonith-enabled="true""#;
    const OFFLINE: &str = r#"online="false" unclean="false" pending="false""#;
    const LOST: &str = r#"online="false" unclean="true" pending="false""#;
    const WELL: &str = r#"online="true" unclean="false" pending="false""#;
    const WATCHING: &str = r#"<resource resource_agent="ocf:xen-drbd:hosts" managed="true"><node name="beta"/></resource>"#;

    fn status(options: &str, quorum: &str, beta: &str, more: &str) -> ClusterStatus {
        let text = format!(
            r#"<pacemaker-result><summary><current_dc with_quorum="{quorum}"/><cluster_options {options}/></summary>
            <nodes><node name="alpha" {WELL}/><node name="beta" {beta}/></nodes>{more}</pacemaker-result>"#
        );
        ClusterStatus::parse(&text).unwrap()
    }

    fn beta() -> HostName {
        "beta".parse().unwrap()
    }

    #[test]
    fn in_a_cluster_of_domus_a_host_that_was_fenced_or_has_left_is_down() {
        let just_lost = r#"online="true" unclean="true" pending="false""#;
        let boots = r#"online="false" unclean="false" pending="true""#;
        for (options, state, expected) in [
            (FENCING, OFFLINE, Down),
            (r#"fencing-enabled="true""#, OFFLINE, Down),
            (FENCING, LOST, Unclear),
            (FENCING, just_lost, Unclear),
            (FENCING, boots, Unclear),
            (FENCING, r#"online="false""#, Unclear),
            (FENCING, WELL, Online),
            (r#"stonith-enabled="false""#, OFFLINE, Unclear),
            ("", OFFLINE, Unclear),
        ] {
            let status = status(options, "true", state, "");
            assert_eq!(
                status.view_of(&beta()),
                ClusterView::Quorum(expected),
                "{options} {state}"
            );
            assert_eq!(status.is_down(&beta()), expected == Down);
        }
        assert_eq!(
            status(FENCING, "false", OFFLINE, "").view_of(&beta()),
            ClusterView::Unknown
        );
    }

    #[test]
    fn a_history_that_cannot_be_read_may_hide_a_fence() {
        let is_pending = |history| {
            let status = status(FENCING, "true", WELL, history);
            status.node(&beta()).unwrap().has_pending_fence
        };
        assert!(is_pending(r#"<fence_history status="102"/>"#));
        assert!(!is_pending("<fence_history/>"));
        assert!(!is_pending(""));
    }

    #[test]
    fn a_fence_is_typed_only_if_pacemaker_has_asked_for_none() {
        let event = |client: &str, status: &str| {
            format!(r#"<fence_event target="beta" client="{client}.7" status="{status}"/>"#)
        };
        let typed = event("stonith_admin", "pending");
        for (history, expected) in [
            (typed.clone(), true),
            (typed + &event("pacemaker-controld", "pending"), false),
            (event("stonith_admin", "failed"), false),
            (r#"<fence_history status="102"/>"#.to_string(), false),
        ] {
            let status = status(FENCING, "true", WELL, &history);
            let node = status.node(&beta()).unwrap();
            assert_eq!(node.has_typed_fence, expected, "{history}");
        }
    }

    #[test]
    fn only_hosts_that_are_online_or_await_their_fence_show_that_none_stands() {
        for (state, fence, expected) in [
            (WELL, "failed", false),
            (WELL, "success", true),
            (WELL, "pending", true),
            (LOST, "failed", false),
            (LOST, "pending", true),
            (OFFLINE, "failed", true),
        ] {
            let event = format!(r#"<fence_event target="beta" action="off" status="{fence}"/>"#);
            let status = status(FENCING, "true", state, &event);
            assert_eq!(status.may_have_fence(), expected, "{state} {fence}");
        }
    }

    #[test]
    fn in_a_cluster_of_hosts_only_a_completed_fence_counts() {
        for (state, target, action, end, expected) in [
            (OFFLINE, "beta", "off", "success", Down),
            (OFFLINE, "beta", "off", "failed", Left),
            (OFFLINE, "beta", "off", "pending", Left),
            (OFFLINE, "beta", "on", "success", Left),
            (OFFLINE, "alpha", "off", "success", Left),
            (LOST, "beta", "off", "success", AwaitsFence),
            (WELL, "beta", "off", "success", Online),
        ] {
            let event = format!(r#"target="{target}" action="{action}" status="{end}""#);
            let more = format!("{WATCHING}<fence_event {event}/>");
            let view = status(FENCING, "true", state, &more).view_of(&beta());
            assert_eq!(view, ClusterView::Quorum(expected), "{state} {event}");
        }
    }

    #[test]
    fn only_a_host_that_watches_coordinates() {
        let coordinator = |state, more| status(FENCING, "true", state, more).coordinator().cloned();
        assert_eq!(coordinator(WELL, WATCHING), Some(beta()));
        assert_eq!(coordinator(LOST, WATCHING), None);
        let unmanaged = WATCHING.replace(r#"managed="true""#, r#"managed="false""#);
        assert_eq!(coordinator(WELL, &unmanaged), None);
    }
}
