//! `get-gi` and `show-gi`: the data generations and flags of the meta data, as recorded with 8.4.11
//! and 9.2.16.
//!
//! The lowest bit of a generation only tells a role. DRBD 9 has a line for each peer.

use crate::model::fencing::is_old;
use crate::model::{Replica, Resource};
use crate::programs::Printed;
use xen_drbd::core::drbd::{Connection, Disk, DrbdVersion, Role};

const HEADING: &str = "
       +--<  Current data generation UUID  >-
       |               +--<  Bitmap's base data generation UUID  >-
       |               |                 +--<  younger history UUID  >-
       |               |                 |         +-<  older history  >-
       V               V                 V         V
";

/// The width of the four generations, after which the flags begin.
const FLAGS_AT: usize = 68;

/// One volume's meta data about one peer.
pub struct MetaData<'a> {
    pub version: DrbdVersion,
    pub resource: &'a Resource,
    pub replica: &'a Replica,
    pub peer: &'a str,
    /// The index of the volume.
    pub volume: usize,
}

impl MetaData<'_> {
    /// `command` is `get-gi` or `show-gi`.
    pub fn print(&self, command: &str) -> Printed {
        // Of a disk that is only detached, drbdadm 8.4 reads the meta data itself.
        let replica = self.replica;
        let is_readable = self.version != DrbdVersion::V9 && !replica.broken && !replica.blank;
        if replica.disks[self.volume] == Disk::Diskless && !is_readable {
            return Printed::fail(1, "Device has no disk\n");
        }
        let flags = self.flags();
        let generations = self.generations().map(|uuid| format!("{uuid:016X}"));
        let bits = flags
            .iter()
            .map(|(_, is_set)| u8::from(*is_set).to_string());
        let fields: Vec<String> = generations.into_iter().chain(bits).collect();
        let line = fields.join(":");
        if command == "get-gi" {
            return Printed::ok(format!("{line}\n"));
        }
        let arrows = vec!["^"; flags.len()].join(" ");
        let mut out = format!("{HEADING}{line}\n{:FLAGS_AT$}{arrows}\n", "");
        for (n, (meaning, _)) in flags.iter().enumerate() {
            let label = format!("-<  {meaning}  >--+");
            let bars = " |".repeat(flags.len() - n - 1);
            out += &format!("{label:>width$}{bars}\n", width = FLAGS_AT + 2 * n + 1);
        }
        Printed::ok(out + "\n")
    }

    /// Current, the bitmap's base, and two of the history.
    fn generations(&self) -> [u64; 4] {
        let replica = self.replica;
        let bases: Vec<u64> = replica.peers.values().map(|link| link.base & !1).collect();
        let is_marked = self.version != DrbdVersion::V9 || bases.iter().any(|base| *base != 0);
        let role_bit = u64::from(replica.role == Role::Primary && is_marked);
        let history: Vec<u64> = if self.version == DrbdVersion::V9 {
            replica.history.clone()
        } else {
            let newest_first = replica.ancestors.iter().rev().copied();
            newest_first.filter(|old| !bases.contains(old)).collect()
        };
        let generations = [
            replica.current | role_bit,
            replica.peers[self.peer].base,
            history.first().copied().unwrap_or(0),
            history.get(1).copied().unwrap_or(0),
        ];
        // Each volume has generations of its own.
        generations.map(|uuid| match uuid {
            0 => 0,
            uuid => uuid ^ ((self.volume as u64) << 32),
        })
    }

    fn flags(&self) -> Vec<(&'static str, bool)> {
        let replica = self.replica;
        let link = &replica.peers[self.peer];
        let disk = &replica.disks[self.volume];
        let is_primary = replica.role == Role::Primary;
        let has_disk = self.resource.on.get(self.peer).is_some_and(|it| !it.client);
        let consistent = ("Data consistency flag", *disk != Disk::Inconsistent);
        let up_to_date = (
            "Data was/is currently up-to-date",
            matches!(disk, Disk::UpToDate | Disk::Consistent),
        );
        let connected = (
            "Node was/is currently connected",
            link.state == Connection::Connected,
        );
        let outdated = (
            "The peer's disk was out-dated or inconsistent",
            has_disk && is_old(&link.seen_disks),
        );
        let primary = "Node was/is currently primary";
        let crashed = "This node was a crashed primary, and has not seen its peer since";
        if self.version != DrbdVersion::V9 {
            return vec![
                consistent,
                up_to_date,
                (primary, is_primary),
                connected,
                (
                    "Node was in the progress of setting all bits in the bitmap",
                    false,
                ),
                outdated,
                (crashed, replica.crashed),
            ];
        }
        let sees_primary = replica
            .connected()
            .any(|(_, l)| l.seen_role == Role::Primary);
        let is_fenced = replica
            .options
            .net(self.peer)
            .fencing
            .prevents_lone_promotion();
        vec![
            consistent,
            up_to_date,
            (primary, is_primary || sees_primary),
            (crashed, is_primary || replica.crashed),
            (
                "The activity-log was applied, the disk can be attached",
                false,
            ),
            (
                "The activity-log was disabled, peer is completely out of sync",
                false,
            ),
            (
                "This node was primary when it lost quorum",
                is_primary && !replica.has_quorum(),
            ),
            connected,
            outdated,
            (
                "A fence policy other the dont-care was used",
                has_disk && is_fenced,
            ),
            (
                "Node was in the progress of marking all blocks as out of sync",
                false,
            ),
            (
                "At least once we saw this node with a backing device attached",
                has_disk,
            ),
        ]
    }
}
