//! What a running domU needs on another host, and what a host offers.
//!
//! The checks before a migration compare the two: [`Needs`] and [`Offers`]. Every snapshot has the
//! part of them that can be read without running another program. The rest costs more, so a host is
//! asked for it only if it matters: the question is an [`Inquiry`], and the answer is [`Details`].
//!
//! Older versions send none of this, and what is not known never refuses a migration.

use crate::core::contact::Ability;
use crate::core::cpu::{Cpuid, HostCpuid};
use crate::core::migration::is_older_xen;
use crate::core::names::DomuName;
use crate::core::network::Bridges;
use crate::core::snapshot::{DiskSnapshot, DomainNameKind, DomuSnapshot, ResourceSnapshot};
use crate::core::storage::DiskAtPath;
use crate::core::xen::Toolstack;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Xen's own memory for a small domU, in MiB. Measured with a PVH domU of 128 MiB: less than 4.
const LEAST_OVERHEAD: u64 = 8;

/// What a domU needs on a host, from the config that the toolstack has stored, which travels with
/// it.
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
    /// A host must have a CPU with this number, because a vCPU is pinned to it or to higher ones.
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

/// What to ask one host.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Inquiry {
    /// Ask for the CPUID that the host can give to its guests.
    pub cpuid: bool,
    /// Ask for the names of its CPU pools.
    pub pools: bool,
    /// Ask whether root's own ssh gets from the host that is asked to the one that asks. Without a
    /// migration key, `xl migrate` depends on that.
    pub root_ssh: bool,
    /// The domUs whose CPUID is wanted.
    pub domus: BTreeSet<DomuName>,
    /// Ask whether these files exist.
    pub files: BTreeSet<String>,
    /// Ask which block devices lie below the disks with these paths.
    pub disks: BTreeSet<String>,
}

/// The answer to an [`Inquiry`], field by field. What could not be found out is missing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Details {
    pub cpuid: HostCpuid,
    pub pools: Option<Vec<String>>,
    pub root_ssh: Option<bool>,
    pub domus: BTreeMap<DomuName, Cpuid>,
    pub files: BTreeMap<String, bool>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub disks: BTreeMap<String, DiskAtPath>,
    /// The resources below `disks`. A host without the domU's config shows them only here.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub replicas: Vec<ResourceSnapshot>,
}

impl Needs {
    pub fn is_empty(&self) -> bool {
        *self == Needs::default()
    }

    /// The MiB that this version of Xen takes for a guest with `memory` MiB.
    pub(crate) fn memory_with_overhead(&self, memory: u64, xen: &str) -> u64 {
        let overhead = match self.overhead_up_to_4_16 {
            Some(larger) if is_older_xen(xen, "4.17") => larger,
            _ => self.overhead,
        };
        memory.saturating_add(overhead.max(LEAST_OVERHEAD))
    }

    pub(crate) fn all_files(&self) -> impl Iterator<Item = &String> {
        self.files.iter().chain(&self.boot_files)
    }
}

impl Inquiry {
    pub fn is_empty(&self) -> bool {
        *self == Inquiry::default()
    }

    /// Adds the questions for the source of a migration.
    pub(crate) fn add_for_source(&mut self, source: &DomuSnapshot, target: &DomuSnapshot) {
        self.root_ssh |= needs_root_ssh(source);
        // The rest is about a guest that runs.
        if source.running_domain().is_none() {
            return;
        }
        // The guest's CPUID is compared with what the target can give, if the hosts differ.
        if known_to_differ_in_cpu(source, target) {
            self.domus.insert(source.domu.clone());
        }
        // A disk outside DRBD prevents a migration, but a cold move allows swap space.
        if source.capabilities().supports(Ability::SharedDisks) {
            let local = source.disks_by_path().filter(|disk| disk.is_local());
            self.disks.extend(local.map(|disk| disk.target.clone()));
        }
    }

    /// Adds the questions for the target of a migration. There are none if no guest runs that could
    /// move, or if the target's release cannot answer.
    pub(crate) fn add_for_target(&mut self, source: &DomuSnapshot, target: &DomuSnapshot) {
        if source.running_domain().is_none()
            || !target.capabilities().supports(Ability::DetailsRequest)
        {
            return;
        }
        // The target may have to send the domU back later.
        self.root_ssh |= needs_root_ssh(target);
        self.cpuid |= known_to_differ_in_cpu(source, target);
        // A live migration goes by the needs of the running guest, a cold move by a config.
        let of_configs = [source, target]
            .into_iter()
            .filter_map(DomuSnapshot::config_requirements);
        let mut all_needs = of_configs
            .map(|config| &config.needs)
            .chain([&source.needs]);
        self.pools |= all_needs.any(|needs| needs.pool.is_some());
        self.files.extend(source.needs.all_files().cloned());
        // The same path may lead to another disk on the target.
        if target.capabilities().supports(Ability::SharedDisks) {
            let disks = source.disks_by_path().chain(target.disks_by_path());
            self.disks.extend(disks.map(|disk| disk.target.clone()));
        }
        // If the target gets the source's config, a cold move needs the files that it names there.
        if source.should_send_config_to(target) {
            self.files.extend(source.files_of_config().cloned());
        }
    }
}

impl Details {
    /// Adds the answer to another part of the same inquiry.
    pub(crate) fn merge(&mut self, other: Details) {
        self.cpuid.pv = self.cpuid.pv.take().or(other.cpuid.pv);
        self.cpuid.hvm = self.cpuid.hvm.take().or(other.cpuid.hvm);
        self.pools = self.pools.take().or(other.pools);
        self.root_ssh = self.root_ssh.or(other.root_ssh);
        self.domus.extend(other.domus);
        self.files.extend(other.files);
        self.disks.extend(other.disks);
        self.replicas.extend(other.replicas);
    }

    /// The part of these answers that concerns the domU of `source`, which is to migrate to the
    /// host that gave them. One inquiry can cover several domUs.
    pub(crate) fn for_migration_from(&self, source: &DomuSnapshot) -> Details {
        let mut replicas = self.replicas.clone();
        replicas.retain(|resource| source.shared_replica(&resource.replica.resource).is_some());
        let files = source
            .needs
            .all_files()
            .chain(source.files_of_config())
            .filter_map(|path| Some((path.clone(), *self.files.get(path)?)));
        Details {
            cpuid: self.cpuid.clone(),
            pools: self.pools.clone(),
            root_ssh: self.root_ssh,
            // Only the source knows the domU's CPUID, which goes into `Needs::cpuid`.
            domus: BTreeMap::new(),
            files: files.collect(),
            disks: self.disks_of(source),
            replicas,
        }
    }

    /// The answers about the disks of one domU.
    pub(crate) fn disks_of(&self, domu: &DomuSnapshot) -> BTreeMap<String, DiskAtPath> {
        let paths = domu.disks_by_path().map(|disk| &disk.target);
        paths
            .filter_map(|path| Some((path.clone(), self.disks.get(path)?.clone())))
            .collect()
    }
}

/// Whether to ask `sender` if it can log in as root, which it must to send a domU without a
/// migration key. xend is not asked, because it sends a domU without ssh. Nor is an older version,
/// which does not answer an inquiry.
fn needs_root_ssh(sender: &DomuSnapshot) -> bool {
    let capabilities = sender.capabilities();
    capabilities.is_keyless()
        && capabilities.supports(Ability::DetailsRequest)
        && sender.toolstack == Toolstack::Xl
}

/// Whether the two hosts are known to have different CPUs, or different versions of Xen, which
/// decides what a domU gets of a CPU.
pub(crate) fn known_to_differ_in_cpu(one: &DomuSnapshot, other: &DomuSnapshot) -> bool {
    match (one.cpu_digest(), other.cpu_digest()) {
        (Some(one_digest), Some(other_digest)) => {
            one_digest != other_digest || one.xen_version != other.xen_version
        }
        _ => false,
    }
}

impl DomuSnapshot {
    /// The files that the domU's config names. A host must have them if a cold move copies the
    /// config there.
    fn files_of_config(&self) -> impl Iterator<Item = &String> {
        self.config_requirements()
            .into_iter()
            .flat_map(|config| config.needs.all_files())
    }

    /// The disks, in use or in the config, that are given by a path which does not name a DRBD
    /// device. Only the kernel can tell what lies below them. A read-only one counts only if it is
    /// known to be on DRBD.
    fn disks_by_path(&self) -> impl Iterator<Item = &DiskSnapshot> {
        let of_config = self
            .config_requirements()
            .into_iter()
            .flat_map(|config| &config.disks);
        self.disks.iter().chain(of_config).filter(|disk| {
            // A disk has a `stack` if it does not name DRBD, and yet is known to lead there.
            let names_drbd = disk.resource.is_some() && disk.stack.is_none();
            let is_wanted = disk.is_writable_disk() || disk.stack.is_some();
            is_wanted && disk.target.starts_with('/') && !names_drbd
        })
    }

    fn cpu_digest(&self) -> Option<&str> {
        self.offers.as_ref()?.cpu_digest.as_deref()
    }

    /// What an inquiry has found out about this host.
    pub fn details(&self) -> Option<&Details> {
        self.offers.as_ref().map(|offers| &offers.details)
    }

    /// The memory that the domU has, in MiB.
    pub(crate) fn memory(&self) -> u64 {
        let domain = self.domain_named(DomainNameKind::Plain);
        domain.map_or(0, |snapshot| snapshot.domain.memory)
    }

    /// The memory that the domU needs on another host, in MiB.
    pub(crate) fn memory_needed(&self) -> u64 {
        // The other host has this version of Xen or a newer one, which needs no more.
        self.needs
            .memory_with_overhead(self.memory(), &self.xen_version)
    }

    /// The memory that this host can give a domU, in MiB.
    pub(crate) fn memory_available(&self) -> u64 {
        let balloon = self.offers.as_ref().map_or(0, |offers| offers.balloon);
        self.free_memory.saturating_add(balloon)
    }
}
