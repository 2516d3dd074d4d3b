//! Reads and writes the notes in the cluster's configuration which say that a host has old data of
//! a DRBD resource. The handler `fence-peer` writes them, and they keep that host from starting a
//! domU on this data.
//!
//! DRBD records this only on the Primary that continued alone. If that host dies, the old disk is
//! still shown as UpToDate. A note is a node attribute of the host with the old data. It is removed
//! when DRBD shows that the data is up to date again.

use crate::core::drbd::Replica;
use crate::core::message::Message;
use crate::core::names::{HostName, ResourceName};
use crate::core::status_file::Moment;
use crate::host::observe::hostname;
use crate::host::observe::inspect::drbd_state;
use crate::msg;
use crate::pacemaker::cluster;
use crate::system::{Call, Output, System};
use std::time::Duration;

/// The beginning of the attribute's name. The name of the resource follows.
const PREFIX: &str = "xen-drbd-old-data-";

/// The time limit for each call of a Pacemaker tool. It is short, because DRBD waits for its
/// handlers.
const LIMIT: Duration = Duration::from_secs(10);

/// The note that one host has old data of a resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct OldDataNote {
    /// The host that has the old data.
    pub host: HostName,
    pub resource: ResourceName,
    /// The XML id of the attribute.
    id: String,
    /// The host that wrote the note, and the time.
    pub author_and_time: String,
}

/// Reads all notes. After an error, the caller must assume that any data is old.
pub(super) fn read_notes(system: &dyn System) -> Result<Vec<OldDataNote>, Message> {
    let text = run(system, "cibadmin", &["--query", "--scope", "nodes"])?.stdout;
    parse(&text).ok_or_else(|| msg!("cannot read the cluster's configuration"))
}

/// Finds the notes in the XML of the cluster's nodes. Each is an `<nvpair>` inside the `<node>`
/// whose `uname` is the host.
fn parse(text: &str) -> Option<Vec<OldDataNote>> {
    let document = roxmltree::Document::parse(text).ok()?;
    let pairs = document.descendants();
    let pairs = pairs.filter(|node| node.has_tag_name("nvpair"));
    let notes = pairs.filter_map(|pair| {
        let resource = pair.attribute("name")?.strip_prefix(PREFIX)?;
        let host = pair.ancestors().find_map(|node| node.attribute("uname"));
        Some(OldDataNote {
            host: host?.parse().ok()?,
            resource: resource.parse().ok()?,
            id: pair.attribute("id")?.to_string(),
            author_and_time: pair.attribute("value")?.to_string(),
        })
    });
    Some(notes.collect())
}

/// The note that `host` has old data of this resource, if there is one.
pub(super) fn find_note<'a>(
    notes: &'a [OldDataNote],
    host: &HostName,
    resource: &ResourceName,
) -> Option<&'a OldDataNote> {
    let mut notes = notes.iter();
    notes.find(|note| note.host.same_host(host) && note.resource == *resource)
}

/// Writes the note that `host` has old data, because this host continues without it.
pub(super) fn write_note(
    system: &dyn System,
    us: &HostName,
    host: &HostName,
    resource: &ResourceName,
) -> Result<(), Message> {
    let name = format!("{PREFIX}{resource}");
    let author_and_time = format!("{us} {}", Moment::from(system.now()));
    let node = cluster::node_name(system, host).unwrap_or_else(|| host.clone());
    let words = [
        "--node",
        node.as_str(),
        "--name",
        &name,
        "--update",
        &author_and_time,
    ];
    run(system, "crm_attribute", &words).map(drop)
}

/// Removes the notes about data that is up to date again.
pub(super) fn remove_obsolete_notes(system: &dyn System) -> Result<(), Message> {
    remove_disproved(system, || {
        let observed = hostname::host(system).map(|us| drbd_state(system, &us).replicas);
        observed.unwrap_or_default()
    })
}

/// The work of [`remove_obsolete_notes`], with the reading of DRBD passed in for the tests.
/// `inspect` is called after the notes were read, so that its result is not older than a note.
fn remove_disproved(
    system: &dyn System,
    inspect: impl FnOnce() -> Vec<Replica>,
) -> Result<(), Message> {
    let notes = read_notes(system)?;
    if notes.is_empty() {
        return Ok(());
    }
    let replicas = inspect();
    for note in notes {
        let replica = replicas.iter().find(|r| r.resource == note.resource);
        if !replica.is_some_and(has_caught_up) {
            continue;
        }
        // `cibadmin` deletes the note only if its value matches, so a newer note stays.
        let OldDataNote {
            id,
            author_and_time,
            resource,
            host,
        } = note;
        let pair =
            format!(r#"<nvpair id="{id}" name="{PREFIX}{resource}" value="{author_and_time}"/>"#);
        let words = ["--delete", "--scope", "nodes", "--xml-text", &pair];
        run(system, "cibadmin", &words)?;
        system.log(&format!(
            "{resource}: the data on {host} is up to date again"
        ));
    }
    Ok(())
}

/// Whether all disks of the resource are connected and up to date.
fn has_caught_up(replica: &Replica) -> bool {
    // A client, such as a tiebreaker, has no disk on purpose. It need not even be connected.
    let mut replica = replica.clone();
    replica.peers.retain(|peer| !peer.is_client());
    replica.is_connected() && replica.is_up_to_date() && replica.peers_are_up_to_date()
}

fn run(system: &dyn System, program: &str, words: &[&str]) -> Result<Output, Message> {
    let call = Call::new(program, words.iter().copied()).with_time_limit(LIMIT);
    let output = system.run(&call)?;
    if output.is_success() {
        Ok(output)
    } else {
        Err(msg!("{}: {}", program, output.stderr.trim()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::drbd::{
        Connection, Disk, Peer, PeerVolume, Replication, Role, UNNAMED_PEER, Volume,
    };
    use crate::system::fake::FakeSystem;

    /// Pacemaker 2.1.5.
    const NODES: &str = r#"<nodes><node id="1" uname="dom0-alpha"/><node id="2" uname="dom0-beta"><instance_attributes id="nodes-2">
        <nvpair id="nodes-2-standby" name="standby" value="off"/>
        <nvpair id="nodes-2-xen-drbd-old-data-web" name="xen-drbd-old-data-web" value="dom0-alpha 2026-12-23T16:08:31Z"/>
        </instance_attributes></node></nodes>"#;
    const QUERY: &str = "cibadmin --query --scope nodes";

    #[test]
    fn notes_are_found_with_their_host() {
        let notes = read_notes(&FakeSystem::new().answers(QUERY, 0, NODES, "")).unwrap();
        let [note] = &notes[..] else {
            panic!("{notes:?}")
        };
        assert_eq!(
            (note.host.as_str(), note.resource.as_str()),
            ("dom0-beta", "web")
        );
        assert_eq!(note.author_and_time, "dom0-alpha 2026-12-23T16:08:31Z");
    }

    #[test]
    fn what_cannot_be_read_is_an_error() {
        for system in [
            FakeSystem::new().answers(QUERY, 102, "", "cibadmin: Could not connect"),
            FakeSystem::new().answers(QUERY, 0, "<nodes>", ""),
            FakeSystem::new().hangs(QUERY),
        ] {
            assert!(read_notes(&system).is_err());
        }
    }

    fn replica(connection: Connection, peer_disk: Disk, replication: Replication) -> Replica {
        Replica {
            resource: "web".parse().unwrap(),
            role: Role::Primary,
            volumes: vec![Volume {
                number: 0,
                minor: None,
                disk: Disk::UpToDate,
                quorum: None,
            }],
            peers: vec![Peer {
                name: UNNAMED_PEER.to_string(),
                connection,
                role: Role::Secondary,
                volumes: vec![PeerVolume {
                    number: 0,
                    disk: peer_disk,
                    replication,
                    client: false,
                    out_of_sync_kib: None,
                    sync_progress: None,
                }],
            }],
            may_promote: None,
            suspended: vec![],
            unrecognized_line: None,
            data_generation: None,
        }
    }

    #[test]
    fn a_note_goes_when_the_data_has_caught_up_and_not_before() {
        use Replication::{Established, Off, SyncSource};
        let delete = r#"<nvpair id="nodes-2-xen-drbd-old-data-web" name="xen-drbd-old-data-web" value="dom0-alpha 2026-12-23T16:08:31Z"/>"#;
        let delete = Call::new(
            "cibadmin",
            ["--delete", "--scope", "nodes", "--xml-text", delete],
        );
        for (connection, disk, replication, goes) in [
            (Connection::Connected, Disk::UpToDate, Established, true),
            (Connection::Connected, Disk::Inconsistent, SyncSource, false),
            (Connection::Connecting, Disk::UpToDate, Off, false),
        ] {
            let system = FakeSystem::new().answers(QUERY, 0, NODES, "").answers(
                &delete.to_string(),
                0,
                "",
                "",
            );
            let shown = replica(connection, disk, replication);
            remove_disproved(&system, || vec![shown]).unwrap();
            let deleted = system.command_lines().contains(&delete.to_string());
            assert_eq!(deleted, goes);
        }
    }

    #[test]
    fn a_tiebreaker_keeps_no_note_alive_but_a_failed_disk_does() {
        let mut shown = replica(
            Connection::Connected,
            Disk::UpToDate,
            Replication::Established,
        );
        let diskless = replica(
            Connection::Connected,
            Disk::Diskless,
            Replication::Established,
        );
        shown.peers.extend(diskless.peers);
        assert!(!has_caught_up(&shown));
        shown.peers[1].volumes[0].client = true;
        assert!(has_caught_up(&shown));
    }
}
