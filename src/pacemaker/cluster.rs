//! Reads the state of the cluster's hosts from `crm_mon`.

use crate::core::fencing::{ClusterView, PeerInCluster};
use crate::core::names::HostName;
use crate::host::observe::cluster_status::crm_mon;
use crate::system::{CallError, System};

/// The cluster as `crm_mon` shows it.
#[derive(Debug, Default, PartialEq, Eq)]
struct Cluster {
    has_quorum: bool,
    hosts: Vec<(HostName, PeerInCluster)>,
}

/// The hosts that were fenced, or have left the cluster cleanly, so that no domU runs there. The
/// list is empty without fencing or quorum, because then Pacemaker may start a domU on both sides
/// of a cut link.
pub(super) fn hosts_down(system: &dyn System) -> Vec<HostName> {
    match inspect(system) {
        Ok(Some(cluster)) if cluster.has_quorum => cluster.hosts_shown_as_down(),
        _ => vec![],
    }
}

/// What the cluster says of a host. It only counts while this host has a quorum.
pub(super) fn view_of_host(system: &dyn System, host: &HostName) -> ClusterView {
    match inspect(system) {
        // `crm_mon` is not installed.
        Err(CallError::NotFound(_)) => ClusterView::NoCluster,
        Ok(Some(cluster)) if cluster.has_quorum => ClusterView::Quorum(cluster.state_of(host)),
        _ => ClusterView::Unknown,
    }
}

/// The name of a host in the cluster. corosync.conf may have it with a domain and drbd.conf
/// without, or the other way round.
pub(super) fn node_name(system: &dyn System, host: &HostName) -> Option<HostName> {
    let Ok(Some(cluster)) = inspect(system) else {
        return None;
    };
    cluster
        .hosts
        .into_iter()
        .map(|(name, _)| name)
        .find(|name| name.same_host(host))
}

/// Asks Pacemaker for the cluster's state. `None`: it is not running, or its output is not
/// understood.
fn inspect(system: &dyn System) -> Result<Option<Cluster>, CallError> {
    let output = crm_mon(system)?;
    if !output.is_success() {
        return Ok(None);
    }
    Ok(parse(&output.stdout))
}

impl Cluster {
    fn hosts_shown_as_down(&self) -> Vec<HostName> {
        let down = self.hosts.iter();
        let down = down.filter(|(_, state)| *state == PeerInCluster::Down);
        down.map(|(host, _)| host.clone()).collect()
    }

    fn state_of(&self, host: &HostName) -> PeerInCluster {
        let known = self.hosts.iter().find(|(name, _)| name.same_host(host));
        known.map_or(PeerInCluster::Unclear, |(_, state)| *state)
    }
}

/// Parses the XML of `crm_mon`.
fn parse(text: &str) -> Option<Cluster> {
    let options = roxmltree::ParsingOptions {
        allow_dtd: false,
        ..Default::default()
    };
    let document = roxmltree::Document::parse_with_options(text, options).ok()?;
    // Whether an element with this tag has one of these attributes set to "true".
    let is_any_true = |tag: &str, names: &[&str]| {
        let mut tags = document.descendants().filter(|node| node.has_tag_name(tag));
        tags.any(|node| {
            names
                .iter()
                .any(|name| node.attribute(*name) == Some("true"))
        })
    };
    // Pacemaker 3.0.2 renamed the option.
    let has_fencing = is_any_true("cluster_options", &["stonith-enabled", "fencing-enabled"]);
    let nodes = document
        .descendants()
        .filter(|node| node.has_tag_name("node") && node.has_attribute("online"));
    Some(Cluster {
        has_quorum: is_any_true("current_dc", &["with_quorum"]),
        hosts: nodes
            .filter_map(|node| {
                Some((
                    node.attribute("name")?.parse().ok()?,
                    node_state(node, has_fencing),
                ))
            })
            .collect(),
    })
}

/// The state of the host in a `<node>` element. Without fencing, a host that is offline may only be
/// cut off, so it does not count as down.
fn node_state(node: roxmltree::Node<'_, '_>, has_fencing: bool) -> PeerInCluster {
    let is_settled =
        node.attribute("unclean") == Some("false") && node.attribute("pending") == Some("false");
    match node.attribute("online") {
        Some("true") if is_settled => PeerInCluster::Online,
        Some("false") if is_settled && has_fencing => PeerInCluster::Down,
        _ => PeerInCluster::Unclear,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::system::fake::FakeSystem;

    fn shown(options: &str, quorum: &str, beta: &str) -> FakeSystem {
        let text = format!(
            r#"<pacemaker-result api-version="2.25"><summary><current_dc present="true" name="dom0-alpha" with_quorum="{quorum}"/>
            <cluster_options {options}/></summary><nodes><node name="dom0-alpha" online="true" unclean="false" pending="false"/>
            <node name="dom0-beta" {beta}/></nodes></pacemaker-result>"#
        );
        FakeSystem::new().answers("crm_mon --output-as=xml", 0, &text, "")
    }

    #[test]
    fn only_a_host_that_was_fenced_or_has_left_is_down() {
        use PeerInCluster::{Down, Online, Unclear};
        let on = r#"stonith-enabled="true""#;
        let fenced = r#"online="false" unclean="false" pending="false""#;
        let beta: HostName = "dom0-beta".parse().unwrap();
        let lost = r#"online="false" unclean="true" pending="false""#;
        let just_lost = r#"online="true" unclean="true" pending="false""#;
        let boots = r#"online="false" unclean="false" pending="true""#;
        let well = r#"online="true" unclean="false" pending="false""#;
        for (options, quorum, state, expected) in [
            (on, "true", fenced, ClusterView::Quorum(Down)),
            (
                r#"fencing-enabled="true""#,
                "true",
                fenced,
                ClusterView::Quorum(Down),
            ),
            (on, "true", lost, ClusterView::Quorum(Unclear)),
            (on, "true", just_lost, ClusterView::Quorum(Unclear)),
            (on, "true", boots, ClusterView::Quorum(Unclear)),
            (
                on,
                "true",
                r#"online="false""#,
                ClusterView::Quorum(Unclear),
            ),
            (on, "true", well, ClusterView::Quorum(Online)),
            (on, "false", fenced, ClusterView::Unknown),
            (
                r#"stonith-enabled="false""#,
                "true",
                fenced,
                ClusterView::Quorum(Unclear),
            ),
            ("", "true", fenced, ClusterView::Quorum(Unclear)),
        ] {
            let system = shown(options, quorum, state);
            assert_eq!(
                view_of_host(&system, &beta),
                expected,
                "{options} {quorum} {state}"
            );
            let is_down = expected == ClusterView::Quorum(Down);
            assert_eq!(hosts_down(&system).contains(&beta), is_down);
        }
    }

    #[test]
    fn a_cluster_that_does_not_answer_is_not_taken_for_none() {
        let beta: HostName = "dom0-beta".parse().unwrap();
        let call = "crm_mon --output-as=xml";
        let view = |system: FakeSystem| view_of_host(&system, &beta);
        let system = FakeSystem::new;
        assert_eq!(view(system().missing(call)), ClusterView::NoCluster);
        assert_eq!(view(system().hangs(call)), ClusterView::Unknown);
        assert_eq!(
            view(system().answers(call, 102, "", "")),
            ClusterView::Unknown
        );
        assert_eq!(
            view(system().answers(call, 0, "not XML", "")),
            ClusterView::Unknown
        );
    }
}
