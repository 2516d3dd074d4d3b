//! Catches up on the attributes in the cluster's configuration which say that a host has old data
//! of a DRBD resource. They keep that host from starting a domU on this data.
//!
//! Each belongs to the node with the old data. It is removed when DRBD shows that the
//! data is up to date again.

use crate::core::cluster::attributes::NodeAttributes;
use crate::core::cluster::status::ClusterStatus;
use crate::core::drbd::links::DrbdLink;
use crate::core::drbd::{Replica, Role};
use crate::core::report::message::Message;
use crate::core::report::names::HostName;
use crate::core::stored::former_replica::FormerReplica;
use crate::host::act::cluster_attributes;
use crate::host::act::cluster_attributes::run_tool;
use crate::host::observe::inspect::{DrbdState, drbd_state};
use crate::host::observe::{cluster_status, hostname};
use crate::host::store::record;
use crate::system::System;

/// Writes the attributes that no handler has written, as when the operator has resumed the writes.
pub(super) fn record_peers_left_behind(
    system: &dyn System,
    us: &HostName,
    drbd: &DrbdState,
    status: &ClusterStatus,
    attributes: &NodeAttributes,
) -> Result<(), Message> {
    for replica in &drbd.replicas {
        if replica.role != Role::Primary || !replica.suspended.is_empty() {
            continue;
        }
        let resource = &replica.resource;
        for link in drbd.absent_links(resource) {
            if let Some(node) = link.host().and_then(|host| status.node(host))
                && attributes.why_old(&node.name, resource).is_none()
            {
                cluster_attributes::record_old_data(system, us, &node.name, resource)?;
            }
        }
    }
    Ok(())
}

/// Removes the attributes about data that is up to date again.
pub(super) fn remove_obsolete_attributes(system: &dyn System) -> Result<(), Message> {
    remove_disproved(system, || {
        let observed = hostname::host(system).map(|us| drbd_state(system, &us));
        observed.unwrap_or_default()
    })
}

/// The work of [`remove_obsolete_attributes`], with the reading of DRBD passed in for the tests.
/// `inspect` is called after the attributes were read, so that its result is not older than an attribute.
fn remove_disproved(
    system: &dyn System,
    inspect: impl FnOnce() -> DrbdState,
) -> Result<(), Message> {
    let attributes = cluster_status::attributes(system)?;
    let attributes = attributes.old_data_attributes();
    if attributes.is_empty() {
        return Ok(());
    }
    let (drbd, record) = (inspect(), record::read(system));
    for (resource, attribute) in attributes {
        let Some(replica) = drbd.kernel_replica(&resource) else {
            continue;
        };
        let configured = drbd.configured_resource(&resource);
        // DRBD says nothing about a host from which the replica has moved.
        let is_about_it = |it: &FormerReplica| it.is_old_copy(&resource, &attribute.host);
        let may_have_moved = record
            .as_ref()
            .map_or(true, |it| it.former_replicas.iter().any(is_about_it));
        if may_have_moved && !configured.is_some_and(|it| it.has_host(&attribute.host)) {
            continue;
        }
        if !has_caught_up(replica) && !is_mirror_of_primary(&drbd, replica, &attribute.host) {
            continue;
        }
        // `cibadmin` deletes the attribute only if its value matches, so a newer one stays.
        let (host, id, name, value) = (
            &attribute.host,
            &attribute.id,
            &attribute.name,
            &attribute.value,
        );
        let pair = format!(r#"<nvpair id="{id}" name="{name}" value="{value}"/>"#);
        let words = ["--delete", "--scope", "nodes", "--xml-text", &pair];
        run_tool(system, "cibadmin", &words)?;
        system.log(&format!(
            "{resource}: the data on {host} is up to date again"
        ));
    }
    Ok(())
}

/// Whether this host is Primary, and `host` has all its data. A third replica may be down meanwhile.
fn is_mirror_of_primary(drbd: &DrbdState, replica: &Replica, host: &HostName) -> bool {
    let is_mirror = |link: &DrbdLink<'_>| link.leads_only_to(host) && link.is_up_to_date();
    replica.role == Role::Primary && drbd.links_of(&replica.resource).iter().any(is_mirror)
}

/// Whether all disks of the resource are connected and up to date.
fn has_caught_up(replica: &Replica) -> bool {
    // A client, such as a tiebreaker, has no disk on purpose. It need not even be connected.
    let mut replica = replica.clone();
    replica.peers.retain(|peer| !peer.is_client());
    replica.is_connected() && replica.is_up_to_date() && replica.peers_are_up_to_date()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::drbd::testing::healthy;
    use crate::core::drbd::{Connection, Disk, Replication, Role, UNNAMED_PEER};
    use crate::system::Call;
    use crate::system::fake::FakeSystem;
    use Replication::{Established, Off, SyncSource};

    /// Pacemaker 2.1.5.
    const NODES: &str = r#"<nodes><node id="1" uname="dom0-alpha"/><node id="2" uname="dom0-beta"><instance_attributes id="nodes-2">
        <nvpair id="nodes-2-standby" name="standby" value="off"/>
        <nvpair id="nodes-2-xen-drbd-old-data-web" name="xen-drbd-old-data-web" value="dom0-alpha 2026-12-23T16:08:31Z"/>
        </instance_attributes></node></nodes>"#;
    const QUERY: &str = "cibadmin --query --scope nodes";

    #[test]
    fn attributes_are_found_with_their_host() {
        let attributes =
            cluster_status::attributes(&FakeSystem::new().answers(QUERY, 0, NODES, "")).unwrap();
        let attributes = attributes.old_data_attributes();
        let [(resource, attribute)] = &attributes[..] else {
            panic!("{attributes:?}")
        };
        assert_eq!(
            (attribute.host.as_str(), resource.as_str()),
            ("dom0-beta", "web")
        );
        assert_eq!(attribute.value, "dom0-alpha 2026-12-23T16:08:31Z");
    }

    #[test]
    fn what_cannot_be_read_is_an_error() {
        for system in [
            FakeSystem::new().answers(QUERY, 102, "", "cibadmin: Could not connect"),
            FakeSystem::new().answers(QUERY, 0, "<nodes>", ""),
            FakeSystem::new().hangs(QUERY),
        ] {
            assert!(cluster_status::attributes(&system).is_err());
        }
    }

    fn replica(connection: Connection, peer_disk: Disk, replication: Replication) -> Replica {
        let mut replica = healthy("web", UNNAMED_PEER);
        replica.role = Role::Primary;
        replica.peers[0].connection = connection;
        replica.peers[0].volumes[0].disk = peer_disk;
        replica.peers[0].volumes[0].replication = replication;
        replica
    }

    fn in_sync() -> Replica {
        replica(Connection::Connected, Disk::UpToDate, Established)
    }

    /// Whether the attribute of [`NODES`] is deleted while DRBD shows this replica.
    fn is_attribute_removed(system: FakeSystem, shown: Replica) -> bool {
        let pair = r#"<nvpair id="nodes-2-xen-drbd-old-data-web" name="xen-drbd-old-data-web" value="dom0-alpha 2026-12-23T16:08:31Z"/>"#;
        let words = ["--delete", "--scope", "nodes", "--xml-text", pair];
        let delete = Call::new("cibadmin", words).to_string();
        let system = system
            .answers(QUERY, 0, NODES, "")
            .answers(&delete, 0, "", "");
        let drbd = DrbdState {
            replicas: vec![shown],
            ..DrbdState::default()
        };
        remove_disproved(&system, || drbd).unwrap();
        system.command_lines().contains(&delete)
    }

    #[test]
    fn an_attribute_goes_when_the_data_has_caught_up_and_not_before() {
        for (connection, disk, replication, goes) in [
            (Connection::Connected, Disk::UpToDate, Established, true),
            (Connection::Connected, Disk::Inconsistent, SyncSource, false),
            (Connection::Connecting, Disk::UpToDate, Off, false),
        ] {
            let shown = replica(connection, disk, replication);
            assert_eq!(is_attribute_removed(FakeSystem::new(), shown), goes);
        }
    }

    /// drbd.conf does not name the host of the attribute, and DRBD is content with the others.
    #[test]
    fn an_attribute_stays_if_its_host_may_have_an_old_copy() {
        let (web, beta) = ("web".parse().unwrap(), "dom0-beta".parse().unwrap());
        let moved = serde_json::to_string(&[FormerReplica::new(&web, &beta, 1)]).unwrap();
        for (record, goes) in [("[]", true), (moved.as_str(), false), ("[{", false)] {
            let system =
                FakeSystem::new().file("/var/lib/xen-migrate/former-replicas.json", record);
            assert_eq!(is_attribute_removed(system, in_sync()), goes, "{record}");
        }
    }

    #[test]
    fn a_tiebreaker_keeps_no_attribute_alive_but_a_failed_disk_does() {
        let mut shown = in_sync();
        let diskless = replica(Connection::Connected, Disk::Diskless, Established);
        shown.peers.extend(diskless.peers);
        assert!(!has_caught_up(&shown));
        shown.peers[1].volumes[0].client = true;
        assert!(has_caught_up(&shown));
    }
}
