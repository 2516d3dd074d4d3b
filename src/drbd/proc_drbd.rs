//! Reads `/proc/drbd`: the version of any DRBD, and on 8.x the state of each minor. DRBD 9 shows
//! only the minors of resources in 8.4 compatibility mode (`drbd_legacy_84.c`,
//! `drbd_show_legacy_device`).
//!
//! 8.3 and 8.4 (formats `drbd_proc.c`):
//!
//! ```text
//! version: 8.4.11 (api:1/proto:86-101)
//!  0: cs:WFConnection ro:Secondary/Unknown ds:Inconsistent/DUnknown C r----s
//!     ns:0 nr:0 …
//! 10: cs:Unconfigured
//! ```
//!
//! It has minors and no names of resources, which are in drbd.conf. Before 8.3.0 the key of the
//! roles is `st:`. Without a network configuration the protocol letter is missing, so fields are
//! found by their keys and not by their position.

use crate::core::drbd::{
    ConfiguredVolume, Connection, Disk, DrbdVersion, Peer, PeerVolume, Replica, Replication,
    ResourceConfig, Role, Suspension, UNNAMED_PEER, Volume,
};
use crate::drbd::parse_percent_in_hundredths;
use crate::system::shortened;
use std::collections::BTreeMap;

/// Whether `/proc/drbd` is that of DRBD 8.3, 8.4 or 9. `None` when there is no version line.
///
/// The number decides, as it does for the tools: `(compat 8.4)` after it only tells how the module
/// was built.
pub(crate) fn version_of_module(text: &str) -> Option<DrbdVersion> {
    let version = version_line(text)?.split_whitespace().next()?;
    let mut numbers = version.split('.').map(|n| n.parse::<u32>().ok());
    let major = numbers.next().flatten()?;
    let minor = numbers.next().flatten()?;
    Some(version_from_numbers(major, minor))
}

/// The version in full. The DRBD 9 that is proposed for Linux itself is called 8.4.11 there, with
/// its own release after `core:`.
pub(crate) fn full_version(text: &str) -> Option<String> {
    let line = version_line(text)?;
    let version = line.split_whitespace().next()?;
    Some(match line.split_once("core: ") {
        Some((_, core)) => format!("{version} (DRBD {core})"),
        None => version.to_string(),
    })
}

fn version_line(text: &str) -> Option<&str> {
    text.lines()
        .find_map(|line| line.trim_start().strip_prefix("version:"))
}

/// Reads `drbdadm --version`: `DRBD_KERNEL_VERSION_CODE=0x08040b`, zero when there is no module.
pub(crate) fn version_of_tool(text: &str) -> Option<DrbdVersion> {
    let code = text
        .lines()
        .find_map(|line| line.trim().strip_prefix("DRBD_KERNEL_VERSION_CODE=0x"))?;
    let code = u32::from_str_radix(code.trim(), 16)
        .ok()
        .filter(|code| *code != 0)?;
    // The code has one byte each for the major version, the minor one and the patch level.
    Some(version_from_numbers(code >> 16, (code >> 8) & 0xff))
}

fn version_from_numbers(major: u32, minor: u32) -> DrbdVersion {
    match (major, minor) {
        (0..=7, _) | (8, 0..=3) => DrbdVersion::V83,
        (8, _) => DrbdVersion::V84,
        _ => DrbdVersion::V9,
    }
}

/// One minor as 8.x shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Minor {
    pub minor: u32,
    pub connection: Connection,
    pub replication: Replication,
    pub role: Role,
    pub peer_role: Role,
    pub disk: Disk,
    pub peer_disk: Disk,
    /// `oos`: see [`PeerVolume::out_of_sync_kib`].
    pub out_of_sync_kib: Option<u64>,
    /// See [`PeerVolume::sync_progress`].
    pub sync_progress: Option<u16>,
    pub is_suspended: bool,
}

impl Minor {
    /// A minor that is not configured: StandAlone, Diskless and Secondary (`drbd_proc.c`,
    /// `drbd_seq_show`).
    fn unconfigured(minor: u32) -> Minor {
        Minor {
            minor,
            connection: Connection::StandAlone,
            replication: Replication::Off,
            role: Role::Secondary,
            peer_role: Role::Unknown,
            disk: Disk::Diskless,
            peer_disk: Disk::Unknown,
            out_of_sync_kib: None,
            sync_progress: None,
            is_suspended: false,
        }
    }
}

/// Parses all minors. `Err` has a line that begins like a minor and was not understood.
pub(crate) fn minors(text: &str) -> Result<Vec<Minor>, String> {
    let lines: Vec<&str> = text.lines().collect();
    // A section is the line of a minor and the lines below it, which have its counters.
    let sections = lines.chunk_by(|_, next| !is_minor(next));
    let mut minors = Vec::new();
    for section in sections {
        if let [line, below @ ..] = section
            && is_minor(line)
        {
            minors.push(parse_minor(line, below).ok_or_else(|| shortened(line.trim(), 200))?);
        }
    }
    Ok(minors)
}

/// The resources that are up: those of drbd.conf that have a minor in `/proc/drbd`.
///
/// On 8.x each volume has a role and a connection of its own. Where they differ, the resource gets
/// the role of [`combined_role`], and the first connection that is not `Connected`. If a volume is
/// missing while others of its resource are up, its disk is `Diskless`.
pub(crate) fn replicas(minors: &[Minor], configured: &[ResourceConfig]) -> Vec<Replica> {
    configured
        .iter()
        .filter_map(|configured| replica(minors, configured))
        .collect()
}

/// Builds the replica of a resource from its minors. `None` if none of them is up.
fn replica(minors: &[Minor], configured: &ResourceConfig) -> Option<Replica> {
    let find = |volume: &ConfiguredVolume| minors.iter().find(|m| m.minor == volume.minor);
    let up: Vec<&Minor> = configured.volumes.iter().filter_map(find).collect();
    let first = *up.first()?;
    let first_unconnected = up
        .iter()
        .copied()
        .find(|m| m.connection != Connection::Connected);
    let mut peer = Peer {
        name: UNNAMED_PEER.to_string(),
        connection: first_unconnected.unwrap_or(first).connection.clone(),
        role: combined_role(up.iter().map(|m| &m.peer_role)),
        volumes: vec![],
    };
    let mut volumes = vec![];
    for volume in &configured.volumes {
        let unconfigured = Minor::unconfigured(volume.minor);
        let minor = find(volume).unwrap_or(&unconfigured);
        volumes.push(Volume {
            number: volume.number,
            minor: Some(volume.minor),
            disk: minor.disk.clone(),
            quorum: None,
        });
        peer.volumes.push(PeerVolume {
            number: volume.number,
            disk: minor.peer_disk.clone(),
            replication: minor.replication.clone(),
            client: false,
            out_of_sync_kib: minor.out_of_sync_kib,
            sync_progress: minor.sync_progress,
        });
    }
    let is_suspended = up.iter().any(|minor| minor.is_suspended);
    Some(Replica {
        role: combined_role(up.iter().map(|m| &m.role)),
        volumes,
        peers: vec![peer],
        suspended: Vec::from_iter(is_suspended.then_some(Suspension::Unexplained)),
        ..Replica::unknown(&configured.resource)
    })
}

/// The role that counts for several volumes: Primary if any is, because a Primary must not be
/// overlooked. Else it is a role that this version does not know, else Unknown. It is Secondary
/// only when all are.
fn combined_role<'a>(roles: impl Iterator<Item = &'a Role>) -> Role {
    let danger = |role: &Role| match role {
        Role::Primary => 3,
        Role::Other(_) => 2,
        Role::Unknown => 1,
        Role::Secondary => 0,
    };
    roles
        .max_by_key(|role| danger(role))
        .cloned()
        .unwrap_or(Role::Unknown)
}

/// Whether the line begins a minor, like ` 0: cs:Connected …`.
fn is_minor(line: &&str) -> bool {
    let first = line.split_whitespace().next();
    let number = first.and_then(|word| word.strip_suffix(':'));
    number.is_some_and(|number| !number.is_empty() && number.chars().all(|c| c.is_ascii_digit()))
}

/// Parses the line of a minor, and the lines below it.
fn parse_minor(line: &str, below: &[&str]) -> Option<Minor> {
    let (minor, rest) = line.trim_start().split_once(':')?;
    let minor = minor.parse().ok()?;
    let words = rest.split_whitespace();
    let keys: BTreeMap<&str, &str> = words.filter_map(|word| word.split_once(':')).collect();
    let state = *keys.get("cs")?;
    if state == "Unconfigured" {
        return Some(Minor::unconfigured(minor));
    }
    let roles = keys.get("ro").or_else(|| keys.get("st"))?;
    let (role, peer_role) = roles.split_once('/')?;
    let (disk, peer_disk) = keys.get("ds")?.split_once('/')?;
    let (connection, replication) = connection(state);
    Some(Minor {
        minor,
        connection,
        replication,
        role: role.into(),
        peer_role: peer_role.into(),
        disk: disk.into(),
        peer_disk: peer_disk.into(),
        out_of_sync_kib: below
            .iter()
            .flat_map(|line| line.split_whitespace())
            .find_map(|word| word.strip_prefix("oos:")?.parse().ok()),
        sync_progress: below.iter().find_map(|line| progress(line)),
        // The last word has the flags, and begins with `r` if I/O runs, or `s` if it is suspended.
        is_suspended: rest
            .split_whitespace()
            .next_back()
            .is_some_and(|flags| flags.starts_with('s') && !flags.contains(':')),
    })
}

/// Parses the progress in `[====>...............] sync'ed: 25.1% (3072/4096)M`, or after
/// `verified:`.
fn progress(line: &str) -> Option<u16> {
    let (before, _) = line.split_once('%')?;
    let (_, percent) = before.rsplit_once(':')?;
    parse_percent_in_hundredths(percent.trim())
}

/// Splits the one word of 8.x into the connection and the replication: `SyncSource` means
/// connected, and a resync from here.
fn connection(word: &str) -> (Connection, Replication) {
    match (Connection::from(word), Replication::from(word)) {
        (Connection::Connected, _) => (Connection::Connected, Replication::Established),
        // The word names no resync or the like, so it is a state without a connection. `Off` and
        // `Established` are words of DRBD 9 only.
        (connection, Replication::Other(_) | Replication::Off | Replication::Established) => {
            (connection, Replication::Off)
        }
        (_, replication) => (Connection::Connected, replication),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::drbd::testing;
    use crate::drbd::testing::{recorded, roles};

    fn shown(name: &str) -> Vec<Minor> {
        minors(&recorded(name)).unwrap()
    }

    fn configured(name: &str, minors: &[u32]) -> ResourceConfig {
        let mut config = testing::configured(name, &[]);
        let volume = |(&minor, number)| ConfiguredVolume {
            minor,
            ..testing::volume(number)
        };
        config.volumes = minors.iter().zip(0..).map(volume).collect();
        config
    }

    /// The replica of a resource with these minors.
    fn replica_in(text: &str, numbers: &[u32]) -> Replica {
        replica(&minors(text).unwrap(), &configured("r0", numbers)).unwrap()
    }

    #[test]
    fn versions_of_every_generation() {
        for (name, expected) in [
            ("proc-drbd-8.2-st-keyword.txt", DrbdVersion::V83),
            ("proc-drbd-8.3-all-forms.txt", DrbdVersion::V83),
            ("proc-drbd-8.4-two-volumes.txt", DrbdVersion::V84),
            ("proc-drbd-8.4.11-none-up.txt", DrbdVersion::V84),
            ("proc-drbd-9.2.16.txt", DrbdVersion::V9),
            ("proc-drbd-9.3.3-compat-8.4.txt", DrbdVersion::V9),
            ("proc-drbd-8.4.11-core-9.txt", DrbdVersion::V84),
        ] {
            assert_eq!(version_of_module(&recorded(name)), Some(expected), "{name}");
        }
        assert_eq!(version_of_module(""), None);
        assert_eq!(version_of_module("version: nine\n"), None);
    }

    #[test]
    fn drbdadm_knows_the_version_of_a_module_that_is_loaded_and_zero_otherwise() {
        assert_eq!(
            version_of_tool(&recorded("drbdadm-9.22-version-module-9.2.16.txt")),
            Some(DrbdVersion::V9)
        );
        assert_eq!(
            version_of_tool(&recorded("drbdadm-9.22-version-module-not-loaded.txt")),
            None
        );
        assert_eq!(
            version_of_tool("DRBD_KERNEL_VERSION_CODE=0x080411\n"),
            Some(DrbdVersion::V84)
        );
        assert_eq!(
            version_of_tool("DRBD_KERNEL_VERSION_CODE=0x080310\n"),
            Some(DrbdVersion::V83)
        );
    }

    #[test]
    fn a_9_module_shows_the_minors_in_84_mode_alone() {
        assert!(shown("proc-drbd-9.2.16.txt").is_empty());
        assert_eq!(shown("proc-drbd-9.3.3-compat-8.4.txt")[0].minor, 1);
    }

    #[test]
    fn drbd_9_that_goes_by_the_name_of_84_shows_what_84_shows() {
        let web = replica_in(&recorded("proc-drbd-8.4.11-core-9.txt"), &[1]);
        assert!(web.is_connected() && web.peers_are_up_to_date());
        assert_eq!(web.role, Role::Primary);
    }

    #[test]
    fn a_loaded_module_without_resources_shows_no_minors() {
        assert!(shown("proc-drbd-8.4.11-none-up.txt").is_empty());
    }

    #[test]
    fn what_the_peer_does_not_have_is_in_the_second_line() {
        let minors = shown("proc-drbd-8.4.11-split-brain.txt");
        let unsent: Vec<Option<u64>> = minors.iter().map(|minor| minor.out_of_sync_kib).collect();
        assert_eq!(unsent, [Some(0), Some(192)]);
    }

    #[test]
    fn the_progress_of_a_resync_belongs_to_the_minor_above_it() {
        let minors = shown("proc-drbd-8.4.11-syncsource.txt");
        let done: Vec<Option<u16>> = minors.iter().map(|minor| minor.sync_progress).collect();
        assert_eq!(done, [Some(630), None]);
    }

    #[test]
    fn only_the_first_flag_means_suspended() {
        for (flags, expected) in [
            ("r-----", vec![]),
            ("r----s", vec![]),
            ("s-----", vec![Suspension::Unexplained]),
            ("s---", vec![Suspension::Unexplained]),
        ] {
            let line =
                format!("0: cs:Connected ro:Primary/Secondary ds:UpToDate/UpToDate C {flags}");
            assert_eq!(replica_in(&line, &[0]).suspended, expected, "{flags}");
        }
    }

    #[test]
    fn before_83_the_roles_are_called_st() {
        let minors = shown("proc-drbd-8.2-st-keyword.txt");
        assert_eq!(minors[0].role, Role::Primary);
        assert_eq!(minors[0].peer_role, Role::Secondary);
    }

    #[test]
    fn unconfigured_minors_blank_lines_progress_lines_and_a_missing_letter() {
        let minors = shown("proc-drbd-8.3-all-forms.txt");
        let numbers: Vec<u32> = minors.iter().map(|m| m.minor).collect();
        assert_eq!(numbers, [0, 1, 10, 11, 12]);
        assert_eq!(
            (&minors[0].disk, &minors[0].connection),
            (&Disk::Diskless, &Connection::StandAlone)
        );
        assert_eq!(
            (&minors[2].connection, &minors[2].replication),
            (&Connection::Connecting, &Replication::Off)
        );
        assert_eq!(minors[3].role, Role::Primary);
        assert_eq!(minors[3].peer_role, Role::Unknown);
        assert_eq!(
            (&minors[4].connection, &minors[4].replication),
            (&Connection::Connected, &Replication::SyncSource)
        );
        assert_eq!(minors[4].disk, Disk::UpToDate);
        assert_eq!(minors[4].peer_disk, Disk::Inconsistent);
    }

    #[test]
    fn without_a_network_configuration_the_protocol_letter_is_missing() {
        let minors = shown("proc-drbd-8.4.11-no-protocol-letter.txt");
        assert_eq!(
            (&minors[1].connection, &minors[1].disk),
            (&Connection::StandAlone, &Disk::Inconsistent)
        );
    }

    #[test]
    fn a_sync_source_counts_as_connected() {
        let r0 = replica_in(&recorded("proc-drbd-8.4.11-syncsource.txt"), &[0]);
        assert!(r0.is_connected() && !r0.peers_are_up_to_date());
        assert_eq!(r0.peers[0].volumes[0].replication, Replication::SyncSource);
    }

    #[test]
    fn the_second_role_is_the_peers() {
        let r0 = replica_in(&recorded("proc-drbd-8.4.11-peer-primary.txt"), &[0]);
        assert_eq!(roles(&r0), (Role::Secondary, Role::Primary));
    }

    #[test]
    fn two_volumes_are_one_resource() {
        let minors = shown("proc-drbd-8.4-two-volumes.txt");
        let replicas = replicas(
            &minors,
            &[
                configured("web", &[1]),
                configured("db", &[10, 11]),
                configured("down", &[7]),
            ],
        );
        assert_eq!(replicas.len(), 2, "what is not up is not there");
        let db = &replicas[1];
        assert_eq!((db.volumes.len(), db.peers[0].volumes.len()), (2, 2));
        assert_eq!(roles(db), (Role::Secondary, Role::Primary));
        assert!(db.is_up_to_date() && db.peers_are_up_to_date());
    }

    #[test]
    fn a_primary_on_any_volume_is_a_primary_on_either_side() {
        let text = " 0: cs:Connected ro:Secondary/Primary ds:UpToDate/UpToDate C r-----\n \
                    1: cs:Connected ro:Primary/Secondary ds:UpToDate/UpToDate C r-----\n";
        let both = replica_in(text, &[0, 1]);
        assert_eq!(roles(&both), (Role::Primary, Role::Primary));
        let text = text
            .replace("Secondary/Primary", "Secondary/Unknown")
            .replace("Primary/Secondary", "Secondary/Secondary");
        let unknown = replica_in(&text, &[0, 1]);
        assert_eq!(roles(&unknown), (Role::Secondary, Role::Unknown));
    }

    #[test]
    fn a_volume_that_is_missing_or_disconnected_shows() {
        let text = " 0: cs:Connected ro:Secondary/Secondary ds:UpToDate/UpToDate C r-----\n \
                    1: cs:WFConnection ro:Secondary/Secondary ds:UpToDate/DUnknown C r-----\n";
        let whole = replica_in(text, &[0, 1]);
        assert_eq!(whole.peers[0].connection, Connection::Connecting);
        let half = replica_in(text, &[0, 5]);
        assert!(!half.is_up_to_date() && !half.peers_are_up_to_date());
        assert_eq!(half.volumes[1].disk, Disk::Diskless);
    }

    #[test]
    fn a_line_that_begins_like_a_minor_and_goes_on_otherwise_is_not_passed_over() {
        for line in [
            "0: cs:Connected",
            " 3:",
            "1: cs:Connected ro:Primary ds:UpToDate/UpToDate",
            "99999999999: cs:Connected",
        ] {
            assert_eq!(minors(line), Err(line.trim().to_string()), "{line}");
        }
        assert_eq!(
            minors("\tfinish: 0:01:02 speed: 1\n    ns:0 nr:0\n"),
            Ok(vec![])
        );
    }

    #[test]
    fn unknown_words_are_kept_and_permit_nothing() {
        let minors =
            minors("0: cs:Friendly ro:Tertiary/Sleeping ds:Sparkling/Dusty C r-----").unwrap();
        assert_eq!(
            minors[0].connection,
            Connection::Other("Friendly".to_string())
        );
        let replica = &replicas(&minors, &[configured("r0", &[0])])[0];
        assert!(!replica.is_connected() && !replica.is_up_to_date());
        assert_eq!(replica.peers[0].role, Role::Other("Sleeping".to_string()));
    }
}
