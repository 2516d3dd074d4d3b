//! Views for the tests of this folder: web runs on dom0-a with the resource r0, and may migrate
//! to dom0-b. Each test changes what it is about.

use crate::core::action::{Action, Step};
use crate::core::drbd::testing::{configured, healthy, options};
use crate::core::drbd::*;
use crate::core::host_facts::asked::IfRequested;
use crate::core::memory_stream::WireAbilities;
use crate::core::migration::Migration;
use crate::core::report::names::{ResourceName, join};
use crate::core::report::xen::*;
use crate::core::storage::{DiskView, Promoter};
use crate::core::stored::state_file::{MigrationState, Moment, StateEntry};
use crate::core::view::*;

pub(crate) use crate::core::drbd::testing::volume;

/// Changes the views of two hosts for one case of a test.
pub(crate) type Spoil = fn(&mut DomuView, &mut DomuView);

pub(crate) fn r0() -> ResourceName {
    "r0".parse().unwrap()
}

pub(crate) fn migration() -> Migration {
    Migration {
        affected_resources: vec![r0()],
        ..Migration::to(&"dom0-b".parse().unwrap(), Moment(0))
    }
}

/// The options of DRBD during a migration.
pub(crate) fn dual_primary() -> Options {
    options(true, Fencing::ResourceOnly)
}

/// Two Primaries are allowed, as by a drbd.conf that has no fencing.
pub(crate) fn without_fencing() -> Options {
    options(true, Fencing::DontCare)
}

pub(crate) fn state(letters: &str) -> DomainState {
    let has = |at: usize, letter: char| letters.chars().nth(at) == Some(letter);
    let shutdown = has(3, 's').then(|| match letters.chars().nth(4) {
        Some('s') => ShutdownReason::Suspend,
        Some('c') => ShutdownReason::Crash,
        _ => ShutdownReason::Poweroff,
    });
    DomainState {
        running: has(0, 'r'),
        blocked: has(1, 'b'),
        paused: has(2, 'p'),
        shutdown,
        dying: has(5, 'd'),
    }
}

pub(crate) fn copy(called: DomainNameKind, letters: &str) -> DomainView {
    let domain = Domain {
        name: called.name_for(&"web".parse().unwrap()),
        id: 7,
        memory: 512,
        state: state(letters),
        uuid: Some("u".into()),
        vcpus: None,
    };
    let blocks = Some(vec![BlockDevice {
        vdev: "51712".into(),
        state: 4,
    }]);
    DomainView {
        name_kind: called,
        domain,
        block_devices: blocks,
        guest_type: Some("pvh".into()),
        has_lost_xl_monitor: false,
        has_migration_cap: false,
    }
}

pub(crate) fn disk(resource: Option<&str>) -> DiskView {
    DiskView {
        vdev: "xvda".into(),
        target: resource.unwrap_or("/dev/vg0/x").into(),
        resource: resource.map(|r| r.parse().unwrap()),
        stack: None,
        may_be_on: Vec::new(),
        promoter: Promoter::HotplugScript,
        writable: true,
        cdrom: false,
    }
}

/// An entry that names the other host: for `returning` and `arriving` it is from dom0-b's state
/// file, else from dom0-a's.
pub(crate) fn state_entry(state: MigrationState) -> StateEntry {
    let host = if state.is_incoming() {
        "dom0-a"
    } else {
        "dom0-b"
    };
    entry_naming(host, state)
}

pub(crate) fn entry_naming(host: &str, state: MigrationState) -> StateEntry {
    let (domu, host) = ("web".parse().unwrap(), host.parse().unwrap());
    StateEntry::new(&domu, state, &host, Moment(0))
}

/// Like [`state_entry`], while the options of r0 are to be restored.
pub(crate) fn entry_with_r0(state: MigrationState) -> StateEntry {
    StateEntry {
        resources_to_restore: vec![r0()],
        ..state_entry(state)
    }
}

pub(crate) fn replica(role: Role, peer_role: Role) -> ResourceView {
    let mut replica = healthy("r0", UNNAMED_PEER);
    (replica.role, replica.peers[0].role) = (role, peer_role);
    ResourceView {
        replica,
        options: Some(Options::default()),
        connections: Default::default(),
        policies: Vec::new(),
        configured: configured("r0", &[]),
        owed_verify: None,
        is_growing: false,
        sector_size: None,
    }
}

/// Like [`pair`], with DRBD 9 and a third replica on dom0-c.
pub(crate) fn three_replicas() -> (DomuView, DomuView) {
    let (mut here, mut there) = pair();
    for (end, other) in [(&mut here, "dom0-b"), (&mut there, "dom0-a")] {
        let replica = &mut end.replicas[0].replica;
        replica.peers.push(Peer {
            role: Role::Secondary,
            ..replica.peers[0].clone()
        });
        replica.peers[0].name = other.into();
        replica.peers[1].name = "dom0-c".into();
        end.drbd_version = Some(DrbdVersion::V9);
    }
    (here, there)
}

pub(crate) fn end(host: &str) -> DomuView {
    let empty = DomuView::empty(host.parse().unwrap(), "web".parse().unwrap(), Toolstack::Xl);
    DomuView {
        version: "0".into(),
        fqdn: format!("{host}.example.org"),
        xen_version: "4.17.7".into(),
        can_live_migrate_pv: Some(false),
        free_memory: 4096,
        disks: IfRequested::default(),
        drbd_version: Some(DrbdVersion::V84),
        config: IfRequested::Known(Some(ConfigView {
            path: "/etc/xen/web.cfg".into(),
            digest: "d".into(),
            ..ConfigView::default()
        })),
        resources_used_by_others: IfRequested::default(),
        bridges_used: IfRequested::default(),
        interfaces: vec!["xenbr0".into()],
        wire_abilities: WireAbilities {
            aes: true,
            ..empty.wire_abilities
        },
        ..empty
    }
}

pub(crate) fn pair() -> (DomuView, DomuView) {
    let (mut here, mut there) = (end("dom0-a"), end("dom0-b"));
    here.domains.push(copy(DomainNameKind::Plain, "-b----"));
    here.disks.to_mut().push(disk(Some("r0")));
    here.bridges_used.to_mut().push("xenbr0".into());
    here.replicas.push(replica(Role::Primary, Role::Secondary));
    there.replicas.push(replica(Role::Secondary, Role::Primary));
    (here, there)
}

/// The steps in the words of the protocol and of the state file: `There: close=r0`.
pub(crate) fn words(steps: &[Step]) -> Vec<String> {
    let word = |action: &Action| match action {
        Action::WriteStateEntry(entry) => {
            let open = match join(&entry.resources_to_restore, ",") {
                none if none.is_empty() => none,
                open => format!(" open={open}"),
            };
            format!("write {} {} {}{open}", entry.domu, entry.state, entry.host)
        }
        Action::RemoveStateEntry => "clear".to_string(),
        Action::SendDomu(_) => "send".to_string(),
        Action::Resume { id, .. } => format!("resume={id}"),
        Action::Destroy {
            name_kind: called,
            id,
        } if *called != DomainNameKind::Incoming => format!("destroy={id}"),
        other => other.to_request_word().unwrap_or_default(),
    };
    steps
        .iter()
        .map(|step| format!("{:?}: {}", step.side, word(&step.action)))
        .collect()
}
