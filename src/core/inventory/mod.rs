//! The [`Inventory`]: a host's summary of its domains, its DRBD resources, its state file and its
//! table. `core::fleet` works out from the inventories of all hosts where each domU is, and what is
//! wrong with it.
//!
//! It is sent as one answer, so that one ssh connection to each peer is enough for all domUs.
//! The other host may run another release, so the serialized names never change, and a field that
//! was added later has a default.
//!
//! This file also has [`Reachability`], the answer of a witness about a host that has sent no
//! inventory, and [`domu_of`], which matches the domains of an inventory with their domUs.

pub mod capacity;
pub mod damage;
mod disk_jobs;
mod last_copy;
mod links;
mod merge;
mod moved_disks;
pub mod notifier;
mod problem;
pub mod xendomains;

pub use disk_jobs::UnfinishedDisk;
pub(crate) use disk_jobs::unfinished_move;
pub(crate) use links::hosts_that_may_have_domus;
pub(crate) use moved_disks::describe_split_disks;
pub use problem::{HostProblem, ProblemKind};

use crate::core::cluster::ClusterReport;
use crate::core::domu_config::BOOT_FOLDER;
use crate::core::drbd::terms::ConnectionTerms;
use crate::core::drbd::{DrbdVersion, Replica, ResourceConfig};
use crate::core::host_facts::network::Bridges;
use crate::core::inventory::capacity::StartCapacity;
use crate::core::inventory::damage::DamagedFile;
use crate::core::inventory::notifier::Notifier;
use crate::core::inventory::xendomains::XendomainsView;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName, unique};
use crate::core::report::stored_note::StoredNote;
use crate::core::report::xen::{Domain, Toolstack};
use crate::core::storage::{DiskUser, DiskView};
use crate::core::stored::dead_host::DeadHost;
use crate::core::stored::domu_list::ReceivedLists;
use crate::core::stored::domu_record::{StopMark, Takeover};
use crate::core::stored::former_replica::FormerReplica;
use crate::core::stored::last_primary::LastPrimaries;
use crate::core::stored::lost_replicas::LostReplicas;
use crate::core::stored::remembered_fleet::RememberedFleet;
use crate::core::stored::stale_generations::StaleGenerations;
use crate::core::stored::state_file::{Moment, StateEntry};
use crate::core::view::{DomuView, ResourceView};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// What an [`Inventory`] is to cover.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct InventoryScope {
    /// Only these domUs, each with the resources that the asking host knows. Empty: all domUs.
    pub domus: Vec<(DomuName, Vec<ResourceName>)>,
    /// Whether to include everything that could prevent a migration ([`Health`]).
    pub includes_health: bool,
}

impl InventoryScope {
    /// These domUs, or all if there are none, without any known resources.
    pub(crate) fn of_domus(domus: &[DomuName]) -> InventoryScope {
        InventoryScope {
            domus: domus.iter().map(|domu| (domu.clone(), vec![])).collect(),
            includes_health: false,
        }
    }

    pub fn includes(&self, domu: &DomuName) -> bool {
        self.domus.is_empty() || self.domus.iter().any(|(name, _)| name == domu)
    }
}

/// For how many seconds a resync has not moved, by its resource and the name of its peer.
pub type StillResyncs = BTreeMap<ResourceName, BTreeMap<String, u64>>;

/// A host's short description of itself: its domains, resources and files.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inventory {
    /// The [`PROTOCOL`](crate::core::view::PROTOCOL) number of the host's xen-drbd.
    pub protocol: u32,
    /// The version of xen-drbd.
    pub version: String,
    /// `uname -n`.
    pub host: HostName,
    pub toolstack: Toolstack,
    /// The host's clock.
    pub now: Moment,
    /// The domains, without Domain-0.
    pub domains: Vec<Domain>,
    /// The resources that are up.
    pub replicas: Vec<Replica>,
    /// The domUs that have a config file.
    pub configs: Vec<ConfigSummary>,
    /// The entries of the state file.
    #[serde(rename = "rows")]
    pub state_entries: Vec<StateEntry>,
    /// The entries of the table that have no fault.
    #[serde(rename = "listed")]
    pub table_entries: Vec<InventoryTableEntry>,
    /// What could not be found out, in sentences.
    #[serde(rename = "unseen")]
    pub read_errors: Vec<String>,
    /// The hosts that drbd.conf has for a resource and that the kernel does not show, so that their
    /// role is unknown; `None`: a host without a name (`floating`).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(rename = "unshown")]
    pub peers_not_shown_by_kernel: Vec<(ResourceName, Option<String>)>,
    /// The domUs that a process is migrating, recovering or starting right now.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(rename = "working")]
    pub busy_domus: Vec<DomuName>,
    /// Those of `busy_domus` that are busy only because this host is receiving them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub receiving: Vec<DomuName>,
    /// The domUs that `xen-drbd-auto` here waits to start.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(rename = "waiting")]
    pub awaiting_autostart: Vec<DomuName>,
    /// The domUs of this host that it has last seen on a host to which they had not migrated.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub last_seen_elsewhere: BTreeSet<DomuName>,
    /// Which other host has last used each resource.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub last_primaries: LastPrimaries,
    /// When each replica that lacks a connection was last seen UpToDate beside another.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub last_replicated: BTreeMap<ResourceName, Moment>,
    /// The views of the domUs with which `status` finds something wrong.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(rename = "ends")]
    pub views: Vec<DomuView>,
    /// The other problems that `status` finds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<HostProblem>,
    /// drbd.conf, which tells the host of each DRBD peer.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub configured: Vec<ResourceConfig>,
    /// The other hosts of the table, the state file and drbd.conf, whichever domUs were asked for.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub peers: Vec<HostName>,
    /// The addresses of other hosts in drbd.conf. They are not sent: elsewhere they may mean other
    /// machines.
    #[serde(skip)]
    pub drbd_addresses: Vec<(HostName, IpAddr)>,
    /// The text `in maintenance until …`, if the host is. No domU is then migrated to it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub maintenance: Option<String>,
    /// The last `stop` or `start` of each domU that had one.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub marks: BTreeMap<DomuName, StopMark>,
    /// The resources whose resync has made no progress for long, and since when.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[serde(rename = "stalled")]
    pub stalled_resyncs: BTreeMap<ResourceName, Moment>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub still_resyncs: StillResyncs,
    /// The host was emptied by `migrate ALL`, or shuts down.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_go_down: bool,
    /// The domUs that this host starts in place of their homes, which were dead.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub taken_over: BTreeMap<DomuName, Takeover>,
    /// The hosts that count as dead here, each with the disks for which that still holds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dead_hosts: Vec<DeadHost>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former_replicas: Vec<FormerReplica>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unfinished_disks: Vec<UnfinishedDisk>,
    /// Their ids.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub cancelled_disk_jobs: Vec<u32>,
    /// The resources that DRBD does not call UpToDate, although no absent host has newer data.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(rename = "ahead")]
    pub consistent_but_newest: Vec<ResourceName>,
    /// The resources that DRBD calls UpToDate, although the host has not seen an absent peer's role
    /// for all the time that it was up.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unwatched: Vec<ResourceName>,
    /// The resources from whose data another replica has gone on, which DRBD does not show.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub with_outdated_data: Vec<ResourceName>,
    /// The host's record of the generations that were left behind.
    #[serde(default, skip_serializing_if = "StaleGenerations::is_empty")]
    pub left_behind: StaleGenerations,
    /// For each resource with two Primaries that is not connected: the domUs that run on top of it
    /// here.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[serde(rename = "guests_apart")]
    pub guests_while_disconnected: BTreeMap<ResourceName, Vec<DomuName>>,
    /// Why the gate would refuse to start a domU here in a `failover ALL`. The gate is asked only
    /// about domUs that are down while a host with their disks is absent.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub failover_refusals: BTreeMap<DomuName, StoredNote>,
    /// The domains here that `status` does not list.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(rename = "left_out")]
    pub unmanaged_domains: Vec<UnmanagedDomain>,
    /// Which domU uses which volume, if a config here is on a shared resource.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub disk_users: Vec<DiskUser>,
    /// The host's bridges.
    #[serde(default, skip_serializing_if = "Bridges::is_empty")]
    pub bridges: Bridges,
    /// The lists that other hosts have sent here, with the domUs that were asked for.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[serde(rename = "lists")]
    pub received_lists: ReceivedLists,
    /// All domUs that its own list has, or has had.
    pub listed_domus: BTreeSet<DomuName>,
    /// As in a [`DomuView`].
    #[serde(default, skip_serializing_if = "LostReplicas::is_empty")]
    pub lost_replicas: LostReplicas,
    /// The host's free memory and interfaces, and what each domU needs of them. An answer
    /// with `health` does not have it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub capacity: Option<StartCapacity>,
    /// What the host remembers of all hosts.
    #[serde(default, skip_serializing_if = "RememberedFleet::is_empty")]
    #[serde(rename = "fleet")]
    pub remembered: RememberedFleet,
    /// The key of the host that has asked may pass commands to this one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub accepts_commands: bool,
    /// A peer's key here may only migrate. Other hosts are not told.
    #[serde(skip)]
    pub has_narrow_keys: bool,
    /// What `status --fleet --notify` has reported there. `None`: it has not run lately.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub notifier: Option<Notifier>,
    /// `None`: `setup ALL --cluster` has not set that host up. It is sent only with all domUs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<ClusterReport>,
    /// The facts for `check`. `None`: they were not asked for.
    #[serde(default)]
    pub health: Option<Box<Health>>,
}

/// A running domain for which this program does nothing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnmanagedDomain {
    pub name: String,
    pub why: Message,
}

/// A domU as its config file defines it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigSummary {
    pub domu: DomuName,
    /// The file that is used, if several define the domU.
    pub path: String,
    /// The domU's own resources, including those in `read_only`.
    pub resources: Vec<ResourceName>,
    /// The resources that the domU only reads.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub read_only: Vec<ResourceName>,
    /// The shared resources below its disks, and those on which an absent disk may appear.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(rename = "shared")]
    pub shared_resources: Vec<ResourceName>,
    /// A disk that is not there, and may be on a shared resource.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing_disk: Option<DiskView>,
    /// A writable disk that only one host at a time can use, although a resource below it allows
    /// two Primaries. It is not sent, so it is `None` in the inventory of a peer.
    #[serde(skip)]
    pub one_host_disk: Option<DiskView>,
    /// The other files that define it.
    #[serde(default)]
    #[serde(rename = "also")]
    pub other_paths: Vec<String>,
}

/// The text of [`Reachability::Alive`] for a host whose `migrate2` has answered a ping. Any other
/// text is a lesser sign of life, which a hung host can give too.
pub(crate) const ANSWERS_PING: &str = "it answers";

/// What a witness sees of a host that does not answer the one who asks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Reachability {
    /// The host is up. The text says how that is known.
    Alive(String),
    /// The host did not answer.
    Silent,
    /// The host could not be asked, or its state is not certain. The text says why.
    Unknown(String),
    /// The host's name cannot be resolved.
    #[serde(rename = "stranger")]
    Unresolvable,
}

/// An entry of the table, without its options.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InventoryTableEntry {
    pub domu: DomuName,
    pub hosts: Vec<HostName>,
}

/// The further facts of a host that `check` needs, to find what could prevent a migration. "The
/// domUs in question" are those of the [`InventoryScope`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Health {
    /// The addresses of DRBD that would go with their carrier.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub carrier_problems: Vec<Message>,
    /// The hypervisor's version, `4.17.7`.
    pub xen: String,
    /// Whether the host has DRBD 8.3, 8.4 or 9.
    #[serde(rename = "generation")]
    pub major_version: Option<DrbdVersion>,
    /// The version of the DRBD module; `None`: it does not say.
    #[serde(rename = "module")]
    pub drbd_module_version: Option<String>,
    /// `/etc/xen/scripts/block-drbd` exists.
    pub block_drbd: bool,
    /// The script is xen-drbd's. `None`: it is missing, or the host has a version without one.
    #[serde(default)]
    pub block_drbd_is_ours: Option<bool>,
    /// DRBD's `disable_sendpage`; `None`: the module has no such parameter, or it could not be
    /// read.
    pub disable_sendpage: Option<bool>,
    /// What DRBD's module calls in place of our `usermode_helper`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub foreign_helper: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nested_groups: Vec<NestedGroup>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sector_sizes: Vec<SectorSize>,
    /// The resources that drbd.conf has for the domUs in question.
    pub resources: Vec<ResourceView>,
    /// Every `after-sb-…` option that is not `disconnect`: what DRBD does about a split brain by
    /// itself.
    pub after_split_brain: Vec<AfterSplitBrain>,
    /// What drbd.conf has for the connections of the domUs in question. A peer is told only of
    /// those that lead to it.
    pub connection_terms: Vec<ConnectionTerms>,
    /// The resources that DRBD's init script promotes on this host (`become-primary-on`).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub promoted_at_boot: Vec<ResourceName>,
    /// The resources whose files LINSTOR has written.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub managed_by_linstor: Vec<ResourceName>,
    /// The resources whose `fence-peer` handler is that of xen-drbd.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub with_our_handler: Vec<ResourceName>,
    /// The resources that have no `fence-peer` handler.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub without_handler: Vec<ResourceName>,
    /// The files of xen-drbd that cannot be read.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub damaged_files: Vec<DamagedFile>,
    /// The config files that no start would use, and the mistakes in the host's own configuration.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub config_problems: Vec<HostProblem>,
    /// The domUs whose qemu belongs to a login session.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub in_login_session: Vec<DomuName>,
    /// The peers for which `authorized_keys` has more than one migration key.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(rename = "with_several_keys")]
    pub peers_with_several_keys: Vec<HostName>,
    /// A domU waits for the daemon of `xen-drbd-auto`, which has ended.
    pub daemon_died: bool,
    /// Why this host cannot reach the asking one with the migration key; `None`: it can, or no
    /// other host has asked.
    #[serde(rename = "way_back")]
    pub reverse_ssh_error: Option<String>,
    /// In `reverse_ssh_error`, the asking host has not refused the login. It did not answer, or not
    /// in time.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[serde(rename = "way_back_is_silent")]
    pub reverse_ssh_got_no_answer: bool,
    /// The file system of `/etc/xen` is mounted read-only.
    #[serde(default)]
    #[serde(rename = "read_only")]
    pub is_etc_xen_read_only: bool,
    /// The file system of `/etc/xen` has no space left.
    #[serde(default)]
    #[serde(rename = "full")]
    pub is_etc_xen_full: bool,
    /// Nothing starts DRBD at boot.
    #[serde(default)]
    pub drbd_disabled: bool,
    /// At boot DRBD waits for its peers without limit, and nothing else starts.
    #[serde(default)]
    pub waits_at_boot: bool,
    /// What xendomains does there.
    pub xendomains: XendomainsView,
    /// If drbd.conf has no resource for this host, as after the host was renamed: the hosts that it
    /// names instead. Otherwise empty.
    #[serde(default)]
    #[serde(rename = "other_names")]
    pub hosts_named_instead: Vec<String>,
    /// The views of the domUs in question.
    #[serde(rename = "ends")]
    pub views: Vec<DomuView>,
}

/// The logical sector size of the disk below a volume of DRBD.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SectorSize {
    pub resource: ResourceName,
    pub volume: u32,
    pub bytes: u32,
}

/// A volume group inside a guest's disk, which the LVM of Dom0 sees.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NestedGroup {
    pub resource: ResourceName,
    pub device: String,
    pub group: String,
}

/// An `after-sb` option of a resource, with its value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AfterSplitBrain {
    pub resource: ResourceName,
    /// `after-sb-0pri`, `after-sb-1pri` or `after-sb-2pri`.
    pub option: String,
    pub policy: String,
}

impl ConfigSummary {
    /// The paths of all files that define the domU.
    pub(crate) fn files(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.path).chain(&self.other_paths)
    }

    /// Whether the config is in the folder whose domUs are started at boot.
    pub(crate) fn is_for_boot(&self) -> bool {
        self.path.starts_with(BOOT_FOLDER)
    }

    pub(crate) fn is_on_drbd(&self) -> bool {
        self.all_resources().next().is_some()
    }

    /// The domU's own resources, and the shared ones.
    pub(crate) fn all_resources(&self) -> impl Iterator<Item = &ResourceName> {
        self.resources.iter().chain(&self.shared_resources)
    }
}

impl Inventory {
    /// Whether drbd.conf may give `host` one of the resources in the domU's config.
    pub(crate) fn may_have_disk_on(&self, domu: &DomuName, host: &HostName) -> bool {
        let names = self
            .config(domu)
            .into_iter()
            .flat_map(ConfigSummary::all_resources);
        let mut configured = names.filter_map(|name| self.resource_config(name));
        configured.any(|it| it.may_have_host(host))
    }

    pub fn state_entry(&self, domu: &DomuName) -> Option<&StateEntry> {
        self.state_entries.iter().find(|r| &r.domu == domu)
    }

    /// The hosts of the domU's entry in the table, if it has one.
    pub(crate) fn table_hosts(&self, domu: &DomuName) -> Option<&[HostName]> {
        let entry = self.table_entries.iter().find(|it| it.domu == *domu)?;
        Some(&entry.hosts)
    }

    pub fn config(&self, domu: &DomuName) -> Option<&ConfigSummary> {
        self.configs.iter().find(|c| &c.domu == domu)
    }

    pub fn replica(&self, name: &ResourceName) -> Option<&Replica> {
        self.replicas.iter().find(|r| &r.resource == name)
    }

    pub(crate) fn has_declared_dead(&self, host: &HostName) -> bool {
        self.dead_hosts.iter().any(|dead| dead.host == *host)
    }

    /// This host, and all that its table, its state file, its disk jobs and DRBD name.
    pub fn known_hosts(&self) -> Vec<HostName> {
        let mut hosts = vec![self.host.clone()];
        let in_table = self.table_entries.iter().flat_map(|entry| &entry.hosts);
        // A member stays one after its last disk has moved away.
        let members = self.cluster.iter().flat_map(|report| &report.members);
        hosts.extend(self.peers.iter().chain(in_table).chain(members).cloned());
        hosts.extend(hosts_that_may_have_domus(self));
        hosts.extend(self.hosts_of_disk_jobs());
        unique(hosts)
    }
}

/// The domU to which a domain of this name belongs, also under the names that `xl` and `xm` give it
/// during a migration. `None`: no domU can have this name.
pub(crate) fn domu_of(name: &str) -> Option<DomuName> {
    let plain = name
        .strip_suffix("--incoming")
        .or_else(|| name.strip_suffix("--migratedaway"))
        .or_else(|| name.strip_prefix("migrating-"))
        .unwrap_or(name);
    plain.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::view::{DomainNameKind, domain_name_kind};

    #[test]
    fn a_copy_goes_by_four_names_and_no_other() {
        let web: DomuName = "web".parse().unwrap();
        for (name, called) in [
            ("web", Some(DomainNameKind::Plain)),
            ("web--incoming", Some(DomainNameKind::Incoming)),
            ("web--migratedaway", Some(DomainNameKind::MigratedAway)),
            ("migrating-web", Some(DomainNameKind::Migrating)),
            ("web2", None),
            ("myweb", None),
            ("web--migrated-away", None),
        ] {
            assert_eq!(domain_name_kind(&web, name), called, "{name}");
            assert_eq!(
                domu_of(name).as_ref() == Some(&web),
                called.is_some(),
                "{name}"
            );
        }
        assert_eq!(domu_of("(null)"), None);
    }
}
