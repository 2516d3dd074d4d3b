//! The questions that are put to the two hosts before a migration, and their answers.
//!
//! Each host gets one [`Inquiry`], which can cover the migrations of several domUs. Its answer, the
//! [`Details`], is then divided among the views of those domUs.
//!
//! `source` and `target` are the views of one domU on the two hosts. The `target` of a *disk*
//! is something else: xl's word for its path.

use super::known_to_differ_in_cpu;
use crate::core::host_facts::cpu::{Cpuid, HostCpuid};
use crate::core::report::names::DomuName;
use crate::core::report::xen::Toolstack;
use crate::core::storage::{DiskAtPath, DiskView};
use crate::core::view::{DomuView, ResourceView};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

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
    pub guest_cpuids: BTreeSet<DomuName>,
    /// Ask whether these files exist.
    pub files: BTreeSet<String>,
    /// Ask which block devices lie below the disks with these paths.
    pub disks: BTreeSet<String>,
}

/// The answer to an [`Inquiry`], field by field. What could not be found out is missing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Details {
    /// The CPUID that the host can give to its guests.
    pub cpuid: HostCpuid,
    pub pools: Option<Vec<String>>,
    pub root_ssh: Option<bool>,
    /// The CPUID that each of these running domUs has.
    #[serde(rename = "domus")]
    pub guest_cpuids: BTreeMap<DomuName, Cpuid>,
    /// Whether each path exists.
    pub files: BTreeMap<String, bool>,
    /// What the host has under the path of each disk.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub disks: BTreeMap<String, DiskAtPath>,
    /// The resources below `disks`. A host without the domU's config shows them only here.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub replicas: Vec<ResourceView>,
}

impl Inquiry {
    pub fn is_empty(&self) -> bool {
        *self == Inquiry::default()
    }

    /// Adds the questions for the source of a migration.
    pub(crate) fn add_for_source(&mut self, source: &DomuView, target: &DomuView) {
        self.root_ssh |= needs_root_ssh(source);
        // The rest is about a guest that runs.
        if source.running_domain().is_none() {
            return;
        }
        // The guest's CPUID is compared with what the target can give, if the hosts differ.
        if known_to_differ_in_cpu(source, target) {
            self.guest_cpuids.insert(source.domu.clone());
        }
        // A disk that no other host can use prevents a migration. But a cold move allows one that
        // is only swap space, and the answer tells whether it is.
        let local = source.disks_to_ask_about().filter(|disk| disk.is_local());
        self.disks.extend(local.map(|disk| disk.target.clone()));
    }

    /// Adds the questions for the target of a migration. There are none if no guest runs that could
    /// move.
    pub(crate) fn add_for_target(&mut self, source: &DomuView, target: &DomuView) {
        if source.running_domain().is_none() {
            return;
        }
        // The target may have to send the domU back later.
        self.root_ssh |= needs_root_ssh(target);
        self.cpuid |= known_to_differ_in_cpu(source, target);
        self.pools |= may_need_cpu_pool(source, target);
        // The running guest needs its files on the target.
        self.files.extend(source.needs.all_files().cloned());
        // The same path may lead to another disk on the target.
        let disks = source
            .disks_to_ask_about()
            .chain(target.disks_to_ask_about());
        self.disks.extend(disks.map(|disk| disk.target.clone()));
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
        self.guest_cpuids.extend(other.guest_cpuids);
        self.files.extend(other.files);
        self.disks.extend(other.disks);
        self.replicas.extend(other.replicas);
    }

    /// The part of these answers that concerns the domU of `source`, which is to migrate to the
    /// host that gave them. One inquiry can cover several domUs.
    pub(crate) fn for_migration_from(&self, source: &DomuView) -> Details {
        // A resource below a disk concerns this domU if the source has it below one of its disks.
        // A view lists such resources as `shared_replicas`.
        let mut replicas = self.replicas.clone();
        replicas.retain(|resource| source.shared_replica(resource.name()).is_some());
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
            guest_cpuids: BTreeMap::new(),
            files: files.collect(),
            disks: self.disks_of(source),
            replicas,
        }
    }

    /// The answers about the disks of one domU.
    pub(crate) fn disks_of(&self, domu: &DomuView) -> BTreeMap<String, DiskAtPath> {
        let paths = domu.disks_to_ask_about().map(|disk| &disk.target);
        paths
            .filter_map(|path| Some((path.clone(), self.disks.get(path)?.clone())))
            .collect()
    }
}

/// Whether the domU may need another CPU pool than the default one on the target. A live migration
/// keeps the pool of the running guest, and a cold move goes by the config of one of the hosts. An
/// inquiry does not know which of them will follow.
fn may_need_cpu_pool(source: &DomuView, target: &DomuView) -> bool {
    let config_has_pool = |host: &DomuView| {
        host.config_requirements()
            .is_some_and(|config| config.needs.pool.is_some())
    };
    source.needs.pool.is_some() || config_has_pool(source) || config_has_pool(target)
}

/// Whether to ask `sender` if it can log in as root, which it must to send a domU without a
/// migration key. xend is not asked, because it sends a domU without ssh.
fn needs_root_ssh(sender: &DomuView) -> bool {
    sender.has_no_key && sender.toolstack == Toolstack::Xl
}

/// Whether a host has to be asked what lies below this disk. For most paths only its kernel knows.
fn is_worth_asking_about(disk: &DiskView) -> bool {
    let is_path = disk.target.starts_with('/');
    if !is_path {
        return false;
    }
    // The disk leads to DRBD without naming it, as a logical volume on top of DRBD does.
    if disk.stack.is_some() {
        return true;
    }
    // A path such as `/dev/drbd1` tells the resource by itself. Any other disk matters only if the
    // guest writes to it.
    let names_drbd = disk.resource.is_some();
    !names_drbd && disk.is_writable_disk()
}

impl DomuView {
    /// The files that the domU's config names. A host must have them if a cold move copies the
    /// config there.
    fn files_of_config(&self) -> impl Iterator<Item = &String> {
        self.config_requirements()
            .into_iter()
            .flat_map(|config| config.needs.all_files())
    }

    /// The domU's disks that an inquiry may ask about: of those in use, and of those in its config.
    fn disks_to_ask_about(&self) -> impl Iterator<Item = &DiskView> {
        let of_config = self
            .config_requirements()
            .into_iter()
            .flat_map(|config| &config.disks);
        let all_disks = self.disks.iter().chain(of_config);
        all_disks.filter(|disk| is_worth_asking_about(disk))
    }
}
