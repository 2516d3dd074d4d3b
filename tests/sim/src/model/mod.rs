//! The state of the simulated hosts, and how it changes while time passes.
//!
//! Everything is plain data that serde can save, including the clock and the random number
//! generator. The programs (`crate::programs`) print this state, and change it only through the
//! functions here.

pub mod cable;
mod comparison;
mod disks;
pub mod domu_config;
pub mod drbd;
pub mod fencing;
mod generations;
mod handshake;
pub mod helper;
pub mod hosts;
pub mod links;
pub mod lvm;
mod neighbours;
pub mod net_options;
mod quorum;
pub mod races;
pub mod resource_files;
mod resync;
pub mod stacked;
pub mod sync;
pub mod time;
mod verify;
pub mod writes;
pub mod xen;

use crate::faults::is_meant;
use crate::invariants::Finding;
use crate::judge::guests::Guest;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

pub use crate::model::drbd::{Conf, PeerLink, Replica, Resource, VolumeConf};
pub use crate::model::fencing::HandlerCall;
pub use crate::model::hosts::{Files, Host, Lock, Process, Stdin, Version};
pub use crate::model::links::Link;
pub use crate::model::xen::{DomDisk, Domain, Life};

/// Milliseconds since the simulation began.
pub type Millis = u64;

/// The number of a process. It is never used again, not even on another host.
pub type Pid = u32;

/// All simulated hosts, the links between them, and what has happened.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Fleet {
    /// The seed of the random numbers.
    pub seed: u64,
    #[serde(alias = "dice")]
    pub random_state: u64,
    pub clock: Millis,
    /// The number of events so far. Each call of a process to the system is one, and each stage of
    /// a migration.
    pub events: u64,
    /// The hosts by short name.
    pub hosts: BTreeMap<String, Host>,
    /// The links by both host names in order. A link that is not listed is up.
    pub links: BTreeMap<String, Link>,
    pub resources: Vec<Resource>,
    /// All migrations, running or ended.
    pub migrations: Vec<xen::Migration>,
    /// The last heartbeat of each guest that its disks have acknowledged.
    pub acknowledged: BTreeMap<String, u64>,
    /// What the operator wants of each guest.
    #[serde(default)]
    pub guests: BTreeMap<String, Guest>,
    /// The disks that the operator has added, and that no guest has written to.
    #[serde(default)]
    pub unused_disks: BTreeSet<String>,
    /// The disks that the operator has given up.
    #[serde(default)]
    pub removed_disks: BTreeSet<String>,
    /// The abnormal behaviour that a test has asked for.
    pub quirks: Vec<Quirk>,
    #[serde(default)]
    pub races: races::Races,
    pub next_pid: Pid,
    pub next_generation: u64,
    /// A log of everything that happened, one line each.
    pub journal: Vec<String>,
    /// The violated invariants.
    pub findings: Vec<Finding>,
    /// The keys of violations that were reported, so that each is reported once.
    #[serde(alias = "told")]
    pub reported: BTreeSet<String>,
    /// Whether all resources have the handlers of docs/pacemaker.md, whatever their files say.
    #[serde(default)]
    pub has_handlers: bool,
    /// Whether the resources are in files, and on logical volumes.
    #[serde(default)]
    pub has_storage: bool,
    /// How many MiB `dd` writes to a volume in a second. `None`: it takes no time.
    #[serde(default)]
    pub disk_speed: Option<u64>,
    /// The disks zero their blocks themselves, in no time.
    #[serde(default)]
    pub disks_zero_blocks: bool,
    /// How long a peer takes to rewrite its bitmap in a resize.
    #[serde(default)]
    pub resize_takes: Millis,
    #[serde(default)]
    pub pending_resizes: Vec<lvm::PendingResize>,
    /// The handler calls that DRBD has not made yet.
    #[serde(default)]
    pub handler_calls: Vec<HandlerCall>,
    /// Likewise, the calls of its `usermode_helper`.
    #[serde(default)]
    pub helper_calls: Vec<HandlerCall>,
    /// While that helper runs: the time that has passed for it alone.
    #[serde(skip)]
    pub time_in_helper: Option<Millis>,
    /// When a migration last explained why a resource is Primary on two hosts.
    pub covered: BTreeMap<String, Millis>,
    /// The resources whose link was cut while a migration had them Primary on two hosts.
    #[serde(default)]
    pub cut_in_dual_primary: BTreeSet<String>,
}

/// Abnormal behaviour of a program, guest or device.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Quirk {
    /// This guest ignores the request to suspend (no driver, or it hangs).
    NoSuspend(String),
    /// This guest cannot be unpaused on a migration's target.
    NoUnpause(String),
    /// The guest changes a quarter of its memory while that is copied, which is sent again.
    Busy(String),
    /// The guest keeps rewriting so many MiB, at so many MiB/s if it has no cap.
    Rewrites(String, u64, u64),
    /// The host has this scheduler instead of credit2.
    Scheduler(String, String),
    /// This guest cannot be resumed on a migration's source.
    NoResume(String),
    /// `block-drbd remove` fails for this resource on this host, which stays Primary.
    NoRemove(String, String),
    /// Another process holds the device of this resource on this host open, for this time after its
    /// last close.
    HeldOpen(String, String, Millis),
    /// The next programs on a host whose command lines begin with these words only print this.
    Instead {
        host: String,
        /// The beginning of the command line, words separated by spaces.
        begins: String,
        /// How many programs; [`u32::MAX`] for all.
        times: u32,
        code: i32,
        out: String,
        err: String,
    },
    /// The next programs on a host whose command lines begin with these words hang.
    Hangs {
        host: String,
        /// The beginning of the command line, words separated by spaces.
        begins: String,
        /// How many programs; [`u32::MAX`] for all.
        times: u32,
    },
    /// The destroyed domain of this guest stays listed as `(null)`, dying, with its disks open.
    Zombie(String),
    /// Xen needs this time to free the memory of this guest.
    SlowFreeing(String, Millis),
    /// This HVM guest has no PV drivers, so only its power button shuts it down.
    NoPvDrivers(String),
    /// The resyncs of this resource stand still.
    StalledResync(String),
    /// DRBD's events on this host are lost (netlink's buffer overran).
    NoEvents(String),
    /// The host, and the version of xen-drbd that its answers over ssh name.
    Release(String, String),
    /// The cables of this host's bridges are pulled. DRBD and ssh have a network of their own.
    NoLink(String),
    /// The bridges of this host have no network card, as when that was renamed at a boot.
    NoCard(String),
    /// On this host, no file below this folder can be written.
    DiskFull(String, String),
    /// Likewise, and none can be removed.
    ReadOnly(String, String),
    /// On this host, no lock can be taken, because /run is full.
    NoLocks(String),
    /// The firewall of this host blocks this port of Corosync.
    ClosedPort(String, u16),
    /// This percentage of ssh connections fails, half of them before login, half after the command
    /// has ended.
    Drops(u64),
}

/// How a new ssh connection ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SshOutcome {
    Works,
    Refused,
    /// The command runs, and its output is lost.
    OutputLost,
}

impl Fleet {
    pub fn is_disk_full(&self, host: &str, path: &str) -> bool {
        self.quirks.iter().any(|quirk| matches!(quirk, Quirk::DiskFull(it, folder) if it == host && path.starts_with(folder)))
    }

    pub fn is_read_only(&self, host: &str, path: &str) -> bool {
        self.quirks.iter().any(|quirk| matches!(quirk, Quirk::ReadOnly(it, folder) if it == host && path.starts_with(folder)))
    }

    pub fn new(seed: u64) -> Fleet {
        Fleet {
            seed,
            random_state: seed ^ 0x9E37_79B9_7F4A_7C15,
            next_pid: 1000,
            next_generation: 0x11AB,
            ..Fleet::default()
        }
    }

    /// Panics if the host does not exist, which is a mistake in the test.
    pub fn host(&self, name: &str) -> &Host {
        self.hosts
            .get(name)
            .unwrap_or_else(|| panic!("no host {name} in this fleet"))
    }

    pub fn host_mut(&mut self, name: &str) -> &mut Host {
        self.hosts
            .get_mut(name)
            .unwrap_or_else(|| panic!("no host {name} in this fleet"))
    }

    /// The host that has this name or address.
    pub fn resolve(&self, word: &str) -> Option<String> {
        let word = word.to_ascii_lowercase();
        self.hosts
            .values()
            .find(|h| {
                h.name == word || h.fqdn == word || h.address == word || h.aliases.contains(&word)
            })
            .map(|h| h.name.clone())
    }

    pub fn resource(&self, name: &str) -> Option<&Resource> {
        Some(&self.resources[self.position_of(name)?])
    }

    pub fn resource_mut(&mut self, name: &str) -> Option<&mut Resource> {
        let position = self.position_of(name)?;
        Some(&mut self.resources[position])
    }

    /// Every heartbeat searches here several times. The names of a large fleet differ at their end,
    /// so that is compared first.
    fn position_of(&self, resource: &str) -> Option<usize> {
        let last = resource.as_bytes().last();
        let mut names = self.resources.iter().map(|it| &it.name);
        names.position(|name| name.as_bytes().last() == last && name == resource)
    }

    /// Decides how a new ssh connection ends ([`Quirk::Drops`]).
    pub fn new_ssh_connection(&mut self) -> SshOutcome {
        let drops = self.quirks.iter().find_map(|q| match q {
            Quirk::Drops(percent) => Some(*percent),
            _ => None,
        });
        match drops.map(|percent| (self.random_below(200), percent)) {
            Some((roll, percent)) if roll < percent => SshOutcome::Refused,
            Some((roll, percent)) if roll < 2 * percent => SshOutcome::OutputLost,
            _ => SshOutcome::Works,
        }
    }

    /// A random number below `below` (splitmix64).
    pub fn random_below(&mut self, below: u64) -> u64 {
        self.random_state = self.random_state.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut z = self.random_state;
        z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        (z ^ (z >> 31)) % below.max(1)
    }

    pub fn fresh_generation(&mut self) -> u64 {
        self.next_generation += 1;
        // Spread over 64 bits so that it looks like a real one. The lowest bit is DRBD's flag for
        // "was Primary".
        self.next_generation.wrapping_mul(0x9E37_79B9_7F4A_7C15) & !1
    }

    /// A random uuid for a new domain.
    pub fn fresh_uuid(&mut self) -> String {
        let (a, b) = (self.random_below(u64::MAX), self.random_below(u64::MAX));
        format!(
            "{:08x}-{:04x}-4{:03x}-8{:03x}-{:012x}",
            a >> 32,
            (a >> 16) & 0xffff,
            a & 0xfff,
            b >> 52,
            b & 0xffff_ffff_ffff
        )
    }

    pub fn log(&mut self, line: impl AsRef<str>) {
        let line = format!(
            "{:>9.3} #{:<4} {}",
            self.clock as f64 / 1000.0,
            self.events,
            line.as_ref()
        );
        self.journal.push(line);
    }

    /// Takes one use of a quirk that replaces or stops this program.
    pub fn take_quirk(&mut self, host: &str, command: &str) -> Option<Quirk> {
        let hit = |begins: &str| {
            (command == begins || command.starts_with(&format!("{begins} ")))
                && is_meant(command, begins)
        };
        let at = self.quirks.iter().position(|q| match q {
            Quirk::Instead {
                host: h, begins, ..
            }
            | Quirk::Hangs {
                host: h, begins, ..
            } => h == host && hit(begins),
            _ => false,
        })?;
        let found = self.quirks[at].clone();
        let left = match &mut self.quirks[at] {
            Quirk::Instead { times, .. } | Quirk::Hangs { times, .. } => {
                if *times != u32::MAX {
                    *times = times.saturating_sub(1);
                }
                *times
            }
            _ => 1,
        };
        if left == 0 {
            self.quirks.remove(at);
        }
        Some(found)
    }

    pub fn has_quirk(&self, quirk: &Quirk) -> bool {
        self.quirks.contains(quirk)
    }
}
