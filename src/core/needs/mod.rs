//! What a running domU needs on another host, and what a host offers.
//!
//! The checks before a migration compare the two: [`Needs`] and [`Offers`]. Every snapshot has the
//! part of them that can be read without running another program. The rest costs more, so a host is
//! asked for it only if it matters: the question is an [`Inquiry`], and the answer is [`Details`].
//!
//! Older versions send none of this, and what is not known never refuses a migration.

mod inquiry;

pub(crate) use inquiry::{Details, Inquiry};

use crate::core::cpu::Cpuid;
use crate::core::migration::is_older_xen;
use crate::core::network::Bridges;
use crate::core::snapshot::{DomainNameKind, DomuSnapshot};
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
    /// The CPUID that the domU has. It is only known after an [`Inquiry`].
    pub cpuid: Option<Cpuid>,
}

/// What a host offers to a domU that comes to it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Offers {
    /// What Domain-0 can give up for a domU (autoballoon), in MiB.
    pub balloon: u64,
    /// A digest that is equal on two hosts with the same CPU and microcode.
    pub cpu_digest: Option<String>,
    pub highest_cpu: Option<u32>,
    /// Xen on ARM cannot save a domU, so its `xl` has no `migrate`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_arm: bool,
    /// qemu is in one of its usual places.
    pub qemu: bool,
    #[serde(skip_serializing_if = "Bridges::is_empty")]
    pub bridges: Bridges,
    /// What an [`Inquiry`] has found out.
    pub details: Details,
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

/// Whether a guest may see another CPU on one host than on the other. They have different CPUs, or
/// different versions of Xen, which decides what features a guest gets. False if a CPU is unknown.
pub(crate) fn known_to_differ_in_cpu(one: &DomuSnapshot, other: &DomuSnapshot) -> bool {
    match (one.cpu_digest(), other.cpu_digest()) {
        (Some(one_digest), Some(other_digest)) => {
            one_digest != other_digest || one.xen_version != other.xen_version
        }
        _ => false,
    }
}

impl DomuSnapshot {
    fn cpu_digest(&self) -> Option<&str> {
        self.offers.as_ref()?.cpu_digest.as_deref()
    }

    /// What an inquiry has found out about this host.
    pub fn details(&self) -> Option<&Details> {
        self.offers.as_ref().map(|offers| &offers.details)
    }

    /// The memory that the domU has here, in MiB. It is 0 if no domain has its plain name, without
    /// a suffix such as `--incoming`.
    pub(crate) fn memory(&self) -> u64 {
        let domain = self.domain_named(DomainNameKind::Plain);
        domain.map_or(0, |snapshot| snapshot.domain.memory)
    }

    /// The memory that the domU needs on another host, in MiB.
    pub(crate) fn memory_needed(&self) -> u64 {
        // This host's version of Xen stands in for the other's. That is the same or a newer one,
        // which needs no more memory.
        self.needs
            .memory_with_overhead(self.memory(), &self.xen_version)
    }

    /// The memory that this host can give a domU, in MiB.
    pub(crate) fn memory_available(&self) -> u64 {
        let balloon = self.offers.as_ref().map_or(0, |offers| offers.balloon);
        self.free_memory.saturating_add(balloon)
    }
}
