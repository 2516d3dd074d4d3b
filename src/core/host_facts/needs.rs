//! What a domU needs on a host, apart from its DRBD resources.

use crate::core::host_facts::cpu::Cpuid;
use crate::core::host_facts::exposure::Exposure;
use crate::core::report::xen::is_older_xen;
use serde::{Deserialize, Serialize};

/// The least memory that is counted for Xen's own use beside that of a domU, in MiB. A PVH domU of
/// 128 MiB was measured to take less than 4, so this leaves a margin.
const LEAST_OVERHEAD: u64 = 8;

/// What a domU needs on a host. For a running domU it is read from the config that the toolstack
/// has stored, and sends along in a live migration. A config file has needs of its own.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Needs {
    /// Page tables and a stub domain, in MiB.
    pub overhead: u64,
    /// Like `overhead`, with the larger page tables of Xen up to 4.16.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub overhead_up_to_4_16: Option<u64>,
    /// Disk images, devices and programs without which it cannot arrive.
    pub files: Vec<String>,
    /// Kernel, ramdisk, boot loader and firmware. Only its next reboot needs them.
    pub boot_files: Vec<String>,
    /// The guest runs on the host's default qemu.
    pub qemu: bool,
    /// The guest boots from the host's default UEFI firmware.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub uefi: bool,
    /// The guest's CPU pool, if that is not the default one.
    pub pool: Option<String>,
    /// The highest CPU number that a host must have. A pinned vCPU needs the lowest of its CPUs, so
    /// with one pinned to 2-3 and another to 6-7, this is 6.
    #[serde(rename = "pinned_from")]
    pub needed_cpu_number: u32,
    /// The addresses of the host's PCI devices that it owns.
    pub pci: Vec<String>,
    pub usb: bool,
    pub vnuma: bool,
    /// The writable disks that qemu caches, and does not flush at a suspend. `None`: the host does
    /// not report them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cached_disks: Option<Vec<String>>,
    /// The MAC address of each network card. `None`: a config leaves it to `xl`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub macs: Vec<Option<String>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub console_ports: Vec<ConsolePort>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub exposures: Vec<Exposure>,
    /// The CPUID that the domU has. It is only known after an inquiry.
    pub cpuid: Option<Cpuid>,
}

/// A port for VNC or SPICE, without which the domU's qemu does not start.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConsolePort {
    pub address: String,
    pub port: u64,
}

impl ConsolePort {
    pub(crate) fn clashes_with(&self, other: &ConsolePort) -> bool {
        let is_any =
            |it: &ConsolePort| ["", "0.0.0.0", "::", "[::]"].contains(&it.address.as_str());
        self.port == other.port && (self.address == other.address || is_any(self) || is_any(other))
    }
}

impl Needs {
    pub fn is_empty(&self) -> bool {
        *self == Needs::default()
    }

    /// The MiB that this version of Xen takes for a guest with `memory` MiB.
    pub(crate) fn memory_with_overhead(&self, memory: u64, xen_version: &str) -> u64 {
        let overhead = match self.overhead_up_to_4_16 {
            Some(larger) if is_older_xen(xen_version, "4.17") => larger,
            _ => self.overhead,
        };
        memory.saturating_add(overhead.max(LEAST_OVERHEAD))
    }

    pub(crate) fn all_files(&self) -> impl Iterator<Item = &String> {
        self.files.iter().chain(&self.boot_files)
    }
}
