//! Xen's terms: toolstacks, domains and their states.

use crate::core::report::message::Message;
use crate::msg;
use serde::{Deserialize, Serialize};
use strum::{Display, IntoStaticStr};

/// The bridge on which libxl puts a network card without `bridge=`.
pub(crate) const DEFAULT_BRIDGE: &str = "xenbr0";

/// The bridge in `BRIDGE[.VLAN][:TRUNK:TRUNK]`, which is how `vif-openvswitch` reads `bridge=`.
pub(crate) fn open_vswitch_bridge(value: &str) -> &str {
    value.split(['.', ':']).next().unwrap_or_default()
}

/// The program that manages domains.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Display, IntoStaticStr)]
#[serde(rename_all = "lowercase")]
#[strum(serialize_all = "lowercase")]
pub enum Toolstack {
    /// The client of xend, up to Xen 4.4.
    Xm,
    /// The client of libxl, since Xen 4.1.
    Xl,
}

impl Toolstack {
    pub fn program(self) -> &'static str {
        self.into()
    }
}

/// The state letters of a domain, which are read by position.
///
/// `xl list` prints six: running, blocked, paused, shut down, **the reason of the shutdown**, dying
/// (`xl_info.c`, `list_domains`); the man page describes the fifth as "crashed". A running guest
/// often shows `------` or `-b----`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DomainState {
    /// `r`: it is on a processor at this moment.
    pub running: bool,
    /// `b`: it waits for I/O or is idle.
    pub blocked: bool,
    /// `p`: it is paused.
    pub paused: bool,
    /// `s` and the reason: it is shut down, and its memory still exists.
    pub shutdown: Option<ShutdownReason>,
    /// `d`: it is being destroyed.
    pub dying: bool,
}

/// Why a domain is shut down.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ShutdownReason {
    Poweroff,
    Reboot,
    /// The source's domain in the last step of a migration.
    Suspend,
    Crash,
    Watchdog,
    SoftReset,
    /// A letter that this version does not know.
    Unknown,
}

impl DomainState {
    /// Whether the guest's processors run: it is not paused, shut down or dying.
    pub fn is_executing(&self) -> bool {
        !self.paused && self.shutdown.is_none() && !self.dying
    }

    /// Whether the domain is suspended, as by the last step of a migration.
    pub fn is_suspended(&self) -> bool {
        self.shutdown == Some(ShutdownReason::Suspend)
    }

    /// The state in English. [`Self::to_message`] gives it in a form that can be translated.
    pub fn in_english(&self) -> &'static str {
        if self.dying {
            return "dying";
        }
        match self.shutdown {
            Some(ShutdownReason::Suspend) => "suspended",
            Some(ShutdownReason::Crash) => "crashed",
            Some(ShutdownReason::Reboot) => "rebooting",
            Some(ShutdownReason::Watchdog) => "stopped by its watchdog",
            Some(_) => "shut down",
            None if self.paused => "paused",
            None => "running",
        }
    }

    pub(crate) fn to_message(&self) -> Message {
        Message::sentence(self.in_english(), [])
    }
}

/// A domain as the toolstack lists it. The parser leaves out a managed `xm` domain that does not
/// run, which has no id and no state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Domain {
    /// The domain's name. It is `(null)` while the domain is being created or destroyed.
    pub name: String,
    pub id: u32,
    /// The domain's memory in MiB.
    pub memory: u64,
    pub state: DomainState,
    /// The domain's UUID. `None`: it was not asked for.
    pub uuid: Option<String>,
    /// How many vCPUs are online. `None` for a peer's domain, because this is not sent.
    #[serde(skip)]
    pub vcpus: Option<u32>,
}

/// What `xl list` prints for a domain that has no name.
pub(crate) const NO_DOMAIN_NAME: &str = "(null)";

/// A dead domain whose device stays in use keeps a few pages until the next boot. They are not
/// worth waiting for.
const LEFTOVER_MIB: u64 = 32;

impl Domain {
    /// Whether the domain is being destroyed, or its creation has only just begun.
    pub(crate) fn is_nameless_or_dying(&self) -> bool {
        self.state.dying || self.name == NO_DOMAIN_NAME
    }

    /// Whether the guest has ended, and Xen has yet to free its memory. libxl removes the name
    /// first (`libxl_domain.c`, `devices_destroy_cb`). A new domain is named before it gets memory.
    pub(crate) fn is_being_freed(&self) -> bool {
        self.is_nameless_or_dying() && self.memory > LEFTOVER_MIB
    }

    /// The domain in a few words: `web is paused (id 4)`.
    pub fn describe(&self) -> Message {
        msg!(
            "{} is {} (id {})",
            self.name,
            self.state.to_message(),
            self.id
        )
    }
}

// The values of Xen's `enum xenbus_state` that matter here.
const XENBUS_CONNECTED: u32 = 4;
const XENBUS_CLOSING: u32 = 5;
const XENBUS_CLOSED: u32 = 6;

/// A block device of a domain in `xl block-list`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlockDevice {
    /// The virtual device number, such as 51712 for `xvda`.
    pub vdev: String,
    /// The xenbus state, as a number.
    pub state: u32,
}

impl BlockDevice {
    /// Whether the guest can use the device.
    pub(crate) fn is_connected(&self) -> bool {
        self.state == XENBUS_CONNECTED
    }

    /// Whether the backend could not open the device, or the guest has released it.
    pub(crate) fn is_closed(&self) -> bool {
        matches!(self.state, XENBUS_CLOSING | XENBUS_CLOSED)
    }

    pub fn describe(&self) -> Message {
        msg!("{} in state {}", self.vdev, self.state)
    }
}

/// A disk as the toolstack has it: of a running domain, or of a config file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DomainDisk {
    /// The device's name in the guest, such as `xvda`.
    pub vdev: String,
    /// A device path, or a resource for a script. Empty for an empty drive.
    pub target: String,
    /// The base name of the hotplug script; `None`: the default one.
    pub script: Option<String>,
    pub cdrom: bool,
    pub writable: bool,
    /// The domain that provides the disk, if it is not Domain-0.
    pub backend_domain: Option<String>,
}

/// Whether version `a` is older than `b`, by the first two numbers. An unknown version is empty,
/// and counts as older than any known one.
pub(crate) fn is_older_xen(a: &str, b: &str) -> bool {
    let numbers = |v: &str| {
        v.split(['.', '-', '+'])
            .map_while(|n| n.parse::<u32>().ok())
            .take(2)
            .collect::<Vec<_>>()
    };
    numbers(a) < numbers(b)
}
