//! What one host shows of one domU.
//!
//! A [`DomuSnapshot`] is plain data: hosts exchange it as JSON, and the decisions of
//! [`crate::core::migration`] take two of them and nothing else.
//!
//! Its main parts are the domU's domains ([`DomainSnapshot`]), its disks ([`DiskSnapshot`]), the
//! DRBD resources below them ([`ResourceSnapshot`]) and its config file ([`ConfigSnapshot`]). In
//! the comments, "here" is the host that the snapshot describes.
//!
//! A peer can be asked for a short answer, which leaves out the fields of type [`IfRequested`].
//! `#[serde(rename)]` keeps the keys that released versions use.

use crate::core::advice::Advice;
use crate::core::asked::IfRequested;
use crate::core::dead_host::DeadHost;
use crate::core::domu_config::settings::Settings;
use crate::core::domu_config::{BOOT_FOLDER, CONFIG_COPIES_FOLDER};
use crate::core::drbd::policies::SplitBrainPolicies;
use crate::core::drbd::{DrbdVersion, Options, Replica, ResourceConfig, Role};
use crate::core::lifecycle::configs;
use crate::core::lifecycle::notes::AbandonedData;
use crate::core::lifecycle::notes::DomuNotes;
use crate::core::lock_holder::LockHolder;
use crate::core::message::Message;
use crate::core::names::{DomuName, HostName, ResourceName, join, unique};
use crate::core::needs::{Needs, Offers};
use crate::core::similar::did_you_mean;
use crate::core::status_file::{MigrationState, StateEntry};
use crate::core::storage::{self, DiskStack};
use crate::core::wire::WireAbilities;
use crate::core::xen::{BlockDevice, Domain, Toolstack};
use crate::msg;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The version of the protocol between two hosts. Both must have the same.
pub const PROTOCOL: u32 = 1;

/// What one host shows of one domU at one moment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DomuSnapshot {
    /// [`PROTOCOL`] of the program on this host.
    pub protocol: u32,
    /// The version of xen-drbd.
    pub version: String,
    /// `uname -n`.
    pub host: HostName,
    /// `hostname -f`.
    pub fqdn: String,
    pub domu: DomuName,
    pub toolstack: Toolstack,
    /// The hypervisor's version, `4.17.7`.
    #[serde(rename = "xen")]
    pub xen_version: String,
    /// The hypervisor can live-migrate PV domUs (`virt_caps` names shadow or hap for them); `None`:
    /// it does not say.
    #[serde(rename = "pv_live")]
    pub can_live_migrate_pv: Option<bool>,
    /// The host's free memory in MiB.
    pub free_memory: u64,
    /// The domains of the domU on this host, under any of its names.
    #[serde(rename = "copies")]
    pub domains: Vec<DomainSnapshot>,
    /// Domains without a name in `xl list`: they are being created or destroyed.
    #[serde(rename = "nameless")]
    pub nameless_domain_count: u32,
    /// The disks of the domU's domain on this host. If it has none, those of its config file.
    pub disks: IfRequested<Vec<DiskSnapshot>>,
    /// The resources that only this domU uses.
    pub replicas: Vec<ResourceSnapshot>,
    /// The resources with two Primaries on which its disks lie. They are kept separate from
    /// `replicas`, whose roles and options this program changes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shared_replicas: Vec<ResourceSnapshot>,
    /// For each shared resource that is not connected: all domUs that run on it here.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[serde(rename = "guests_apart")]
    pub guests_while_disconnected: BTreeMap<ResourceName, Vec<DomuName>>,
    /// The domUs here that may write to this domU's shared disks. In the answer to a host that is
    /// about to start the domU, it has the users of all disks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub disk_users: Vec<storage::DiskUser>,
    /// The toolstack has not reported the disks of some domU.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_unread_disks: bool,
    /// The resources with two Primaries that have blocks out of sync, for a host that is about to
    /// start the domU. Without the domU's config, this host cannot tell which of them matter.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub differing_replicas: Vec<ResourceSnapshot>,
    /// The version of DRBD, if it is known.
    #[serde(rename = "generation")]
    pub major_version: Option<DrbdVersion>,
    /// The domU's config file. `None`: the host has none.
    #[serde(default)]
    pub config: IfRequested<Option<ConfigSnapshot>>,
    /// Resources of the domU that another running domU uses, by that domU's config.
    #[serde(default)]
    #[serde(rename = "shared")]
    pub resources_used_by_others: IfRequested<Vec<(ResourceName, DomuName)>>,
    /// The bridges of the running domain.
    pub bridges_used: IfRequested<Vec<String>>,
    /// All network interfaces of the host.
    pub interfaces: Vec<String>,
    /// `/etc/xen/scripts/block-drbd`, which attaches `drbd:` disks, is missing.
    #[serde(default)]
    pub no_block_drbd: bool,
    /// The host is shutting down and accepts no domU.
    #[serde(default)]
    pub shutting_down: bool,
    /// The host shuts down, or `migrate ALL` has emptied it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_go_down: bool,
    /// The host was emptied only minutes ago.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub was_just_emptied: bool,
    /// The entry in the state file.
    #[serde(rename = "row")]
    pub state_entry: Option<StateEntry>,
    /// The hosts of its entry in the table.
    #[serde(rename = "listed")]
    pub table_hosts: Option<Vec<HostName>>,
    /// The process that holds the domU's lock.
    #[serde(rename = "busy")]
    pub locked_by: Option<LockHolder>,
    /// The process that receives the domU.
    #[serde(rename = "receiving")]
    pub receive_lock_holder: Option<LockHolder>,
    /// What could not be found out, in sentences. It never counts as permission.
    #[serde(rename = "unseen")]
    pub read_errors: Vec<String>,
    /// `in maintenance until …`: no domU is migrated to this host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub maintenance: Option<String>,
    /// There is no migration key, so a domU can be sent from here only over root's own ssh.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_no_key: bool,
    /// The hosts that count as dead here. Each declaration is cut down to those of the domU's
    /// resources that have a third host. If the domU has no such resource, this list is empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dead_hosts: Vec<DeadHost>,
    /// For the same resources: pairs of a resource and an absent host, where the metadata shows
    /// that the replica here is ahead of that host's.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(rename = "ahead_of")]
    pub ahead_of_absent_hosts: Vec<(ResourceName, HostName)>,
    /// What the host can do with the memory stream. `None`: an older version, which knows only the
    /// plain stream.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(rename = "wire")]
    pub wire_abilities: Option<WireAbilities>,
    /// The notes that the host keeps about the domU. `None`: an older version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub notes: Option<DomuNotes>,
    /// Data that `notes` records as abandoned, and that a disk here holds again.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub old_data: Vec<AbandonedData>,
    /// The domU has run here, at its home, since the host booted, and has ended without a
    /// migration.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub was_shut_down: bool,
    /// What the running domain needs on another host.
    #[serde(default, skip_serializing_if = "Needs::is_empty")]
    pub needs: Needs,
    /// What the host offers to a domU. `None`: an older version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offers: Option<Offers>,
    /// The checks that its entry in the table ignores.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(rename = "ignored")]
    pub ignored_checks: Vec<String>,
    /// The `--max-pause` of that entry, which may be invalid.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_pause: Option<String>,
    /// The domain that last arrived here has crashed, by the log of its `xl`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub crash: Option<Crash>,
    /// The guest reboots: its `xl` is about to replace its domain, or to unpause the new one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_rebooting: bool,
}

/// A crash of a domain, with enough to tell it from another one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Crash {
    pub domid: u32,
    /// The process id of the `xl` that monitored the domain.
    pub pid: u32,
}

/// The names that a domain of a domU can have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DomainNameKind {
    /// `NAME`.
    Plain,
    /// `NAME--incoming`: `xl` is receiving it, and it has never run.
    Incoming,
    /// `NAME--migratedaway`: the sender's domain under `xl` when the target has received
    /// everything.
    MigratedAway,
    /// `migrating-NAME`: the sender's domain under `xm`.
    Migrating,
}

/// Under which of the domU's names a domain exists; `None`: it is another domU.
pub(crate) fn domain_name_kind(domu: &DomuName, name: &str) -> Option<DomainNameKind> {
    // Most domains are other domUs. This avoids building the names below for them.
    if !name.contains(domu.as_str()) {
        return None;
    }
    let mut kinds = [
        DomainNameKind::Plain,
        DomainNameKind::Incoming,
        DomainNameKind::MigratedAway,
        DomainNameKind::Migrating,
    ]
    .into_iter();
    kinds.find(|kind| kind.name_for(domu) == name)
}

impl DomainNameKind {
    /// This name for a domU.
    pub fn name_for(self, domu: &DomuName) -> String {
        match self {
            DomainNameKind::Plain => domu.to_string(),
            DomainNameKind::Incoming => domu.incoming_name(),
            DomainNameKind::MigratedAway => domu.migrated_away_name(),
            DomainNameKind::Migrating => domu.xm_migrating_name(),
        }
    }
}

/// One domain of the domU.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DomainSnapshot {
    #[serde(rename = "called")]
    pub name_kind: DomainNameKind,
    pub domain: Domain,
    /// The domain's block devices. `None`: they were not asked for.
    #[serde(rename = "blocks")]
    pub block_devices: Option<Vec<BlockDevice>>,
    /// `pv`, `pvh` or `hvm`, if it is known.
    #[serde(rename = "kind")]
    pub guest_type: Option<String>,
    /// The `xl` process that restarts the domU when it reboots has ended.
    #[serde(default)]
    #[serde(rename = "unwatched")]
    pub has_lost_xl_monitor: bool,
    /// The domain has a cap that a migration has set.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[serde(rename = "slowed")]
    pub has_migration_cap: bool,
}

/// What promotes a resource when a domU starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Promoter {
    /// The hotplug script `block-drbd`.
    #[serde(rename = "script")]
    HotplugScript,
    /// DRBD 9 itself, when the device is opened (`auto-promote`).
    #[serde(rename = "opening")]
    AutoPromote,
    /// Neither of them, so this program must do it.
    Nobody,
}

/// One disk of a domU, and what lies below it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskSnapshot {
    pub vdev: String,
    /// A device, a file or a resource, as the config has it.
    pub target: String,
    /// The disk's DRBD resource. `None`: it is no DRBD device. Decisions go by
    /// [`DiskSnapshot::kind`].
    pub resource: Option<ResourceName>,
    /// The layers down to DRBD, for a disk that does not name DRBD and yet leads there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stack: Option<DiskStack>,
    /// If its path does not exist: the shared resources on which it may appear once they are ready.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub may_be_on: Vec<ResourceName>,
    pub promoter: Promoter,
    pub writable: bool,
    pub cdrom: bool,
}

/// One DRBD resource of the domU, as the kernel shows it and as drbd.conf defines it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResourceSnapshot {
    pub replica: Replica,
    /// The options in force; `None`: they could not be read.
    pub options: Option<Options>,
    /// The options in force for each connection, by its name, if DRBD 9 has the resource on more
    /// than two hosts.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub connections: BTreeMap<String, Options>,
    /// The `after-sb` policies in force, of each connection that has any.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub policies: Vec<SplitBrainPolicies>,
    pub configured: ResourceConfig,
}

/// The config file of a domU on one host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigSnapshot {
    pub path: String,
    /// SHA-256 of its bytes, in hex; empty where they could not be read.
    pub digest: String,
    /// Why the file, which has the domU's name, could not be read or understood.
    #[serde(default)]
    #[serde(rename = "trouble")]
    pub read_error: Option<String>,
    /// The config's settings. `None`: it could not be read, or the host has an older version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub settings: Option<Settings>,
    /// What a start from it would use. `None`: it could not be read, or the host has an older
    /// version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(rename = "boot")]
    pub requirements: Option<ConfigRequirements>,
}

/// What a start from a config would use. A running domain of the domU may use something else.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ConfigRequirements {
    pub disks: Vec<DiskSnapshot>,
    /// The resources of these disks that the snapshot does not have anyway.
    pub other_replicas: Vec<ResourceSnapshot>,
    pub bridges: Vec<String>,
    pub needs: Needs,
    /// Why the config cannot be started on its host.
    pub obstacle: Option<String>,
}

impl ConfigSnapshot {
    /// Whether this is a copy that a peer has sent because this host had no config of its own.
    pub(crate) fn is_copy(&self) -> bool {
        self.path.starts_with(CONFIG_COPIES_FOLDER)
    }

    pub(crate) fn is_in_boot_folder(&self) -> bool {
        self.path.starts_with(BOOT_FOLDER)
    }
}

/// The resources of these disks, each once, in their order.
pub fn resources_of<'a>(
    disks: impl IntoIterator<Item = &'a DiskSnapshot>,
) -> Vec<&'a ResourceName> {
    unique(disks.into_iter().filter_map(|disk| disk.resource.as_ref()))
}

/// Whether `host` may fetch the domU, judging only by its entries in the table and in the state
/// file. `None`: it has neither. See [`DomuSnapshot::may_be_fetched_by`].
pub(crate) fn may_fetch_by_files(
    table_hosts: Option<&[HostName]>,
    state_entry: Option<&StateEntry>,
    host: &HostName,
) -> Option<bool> {
    if table_hosts.is_none() && state_entry.is_none() {
        return None;
    }
    let is_in_table = table_hosts
        .into_iter()
        .flatten()
        .any(|other| other.same_host(host));
    let has_come_from = state_entry.is_some_and(|state_entry| state_entry.is_visiting_from(host));
    Some(is_in_table || has_come_from)
}

impl DomuSnapshot {
    /// Marks what a peer has left out of a short answer as [`IfRequested::NotRequested`]. The peer
    /// sends empty values for those fields. A short answer is recognised by its empty Xen version.
    pub(crate) fn with_omitted_fields_marked(mut self) -> DomuSnapshot {
        if self.xen_version.is_empty() {
            self.disks.treat_empty_as_not_requested();
            self.config.treat_empty_as_not_requested();
            self.resources_used_by_others.treat_empty_as_not_requested();
            self.bridges_used.treat_empty_as_not_requested();
        }
        self
    }

    /// Whether nothing was left out that the checks before a migration need.
    pub(crate) fn is_complete(&self) -> bool {
        // Other users matter only on the host that the domU would leave.
        let are_other_users_known =
            self.resources_used_by_others.known().is_some() || self.domains.is_empty();
        self.disks.known().is_some() && self.config.known().is_some() && are_other_users_known
    }

    /// The host to which the domU went, by the state file.
    pub(crate) fn migrated_to(&self) -> Option<&HostName> {
        self.state_entry
            .as_ref()
            .filter(|entry| matches!(entry.state, MigrationState::Passed | MigrationState::Away))
            .map(|entry| &entry.host)
    }

    /// Whether the state file has the domU on its way to or from this host.
    pub(crate) fn has_migration_in_flight(&self) -> bool {
        self.state_entry
            .as_ref()
            .is_some_and(|entry| entry.state.is_in_flight())
    }

    /// Whether the domU is visiting this host, by the state file.
    pub(crate) fn is_visiting(&self) -> bool {
        let visits = |entry: &StateEntry| entry.state == MigrationState::Visiting;
        self.state_entry.as_ref().is_some_and(visits)
    }

    /// Whether a domain has a cap that a migration has set.
    pub(crate) fn has_migration_cap(&self) -> bool {
        self.domains.iter().any(|domain| domain.has_migration_cap)
    }

    pub fn domain_named(&self, kind: DomainNameKind) -> Option<&DomainSnapshot> {
        self.domains.iter().find(|domain| domain.name_kind == kind)
    }

    /// Whether both hosts have a domain of this name, and the one on `there` uses the domU's disks.
    /// So it is not just another domU with the same name.
    pub(crate) fn exists_twice_with(&self, there: &DomuSnapshot) -> bool {
        if self.domain_named(DomainNameKind::Plain).is_none()
            || there.domain_named(DomainNameKind::Plain).is_none()
        {
            return false;
        }
        // A host is Primary for the domU's own resources only to use them. For a shared resource it
        // always is, so there the sign is that the disks on both hosts lie on the same one.
        let is_primary = |resource: &ResourceSnapshot| resource.replica.role == Role::Primary;
        let mut shared = self.shared_resources().into_iter();
        there.replicas.iter().any(is_primary)
            || shared.any(|name| there.shared_resources().contains(&name))
    }

    /// The advice "Did you mean …?", if `name` is no host of the disks in drbd.conf but is similar
    /// to one.
    pub(crate) fn suggest_similar_disk_host(&self, name: &HostName) -> Option<Advice> {
        let files = || self.all_replicas().map(|resource| &resource.configured);
        let hosts: Vec<&String> = files().flat_map(ResourceConfig::hosts).collect();
        let is_known = files().any(|file| file.has_host(name));
        if is_known {
            return None;
        }
        did_you_mean(name.as_str(), &hosts)
    }

    /// What a start from the domU's config on this host would use, if that is known.
    pub(crate) fn config_requirements(&self) -> Option<&ConfigRequirements> {
        self.config.found()?.requirements.as_ref()
    }

    /// The domU's own resources, followed by those that only its config file names.
    pub(crate) fn resources_with_those_of_config(&self) -> Vec<ResourceName> {
        let of_config = self
            .config_requirements()
            .map(|requirements| resources_of(&requirements.disks));
        let all = self.resources().chain(of_config.unwrap_or_default());
        unique(all.cloned())
    }

    /// The domain under the domU's own name, if it is running.
    pub fn running_domain(&self) -> Option<&DomainSnapshot> {
        self.domain_named(DomainNameKind::Plain)
            .filter(|snapshot| snapshot.domain.state.is_executing())
    }

    pub fn replica(&self, resource: &ResourceName) -> Option<&ResourceSnapshot> {
        self.replicas
            .iter()
            .find(|r| &r.replica.resource == resource)
    }

    pub(crate) fn shared_replica(&self, resource: &ResourceName) -> Option<&ResourceSnapshot> {
        let mut shared = self.shared_replicas.iter();
        shared.find(|snapshot| snapshot.replica.resource == *resource)
    }

    /// The domU's own replica of this resource, or else a shared one.
    pub(crate) fn any_replica(&self, resource: &ResourceName) -> Option<&ResourceSnapshot> {
        self.replica(resource).or(self.shared_replica(resource))
    }

    /// The domU's own replicas, and the shared ones.
    pub(crate) fn all_replicas(&self) -> impl Iterator<Item = &ResourceSnapshot> + Clone {
        self.replicas.iter().chain(&self.shared_replicas)
    }

    /// The resources below the disks that two hosts can use.
    pub(crate) fn shared_resources(&self) -> Vec<&ResourceName> {
        storage::shared_resources_of(&self.disks)
    }

    /// Why xen-drbd does not manage a running domU although it is on DRBD: only one host at a time
    /// can use its disks. `None` for any other domU.
    pub(crate) fn why_tied_to_this_host(&self) -> Option<Message> {
        let disks = self.disks.iter().as_slice();
        let runs_on_drbd =
            self.running_domain().is_some() && disks.iter().any(DiskSnapshot::is_on_drbd);
        if !runs_on_drbd {
            return None;
        }
        storage::why_unmanaged(disks)
    }

    /// Whether the domU is on a shared resource, or may be, and writes to no resource of its own.
    pub(crate) fn is_shared_only(&self) -> bool {
        storage::is_shared_only(self.disks.iter().as_slice())
    }

    pub fn resources(&self) -> impl Iterator<Item = &ResourceName> {
        self.replicas.iter().map(|r| &r.replica.resource)
    }

    /// Whether `host` may fetch the domU: it came from there, or the table entry here names that
    /// host. If no file here knows the domU, it was started here by a failover or at boot. Then any
    /// host that has all of its disks may be its home, and may fetch it.
    pub(crate) fn may_be_fetched_by(&self, host: &HostName) -> bool {
        let by_files =
            may_fetch_by_files(self.table_hosts.as_deref(), self.state_entry.as_ref(), host);
        if let Some(may_fetch) = by_files {
            return may_fetch;
        }
        let hosts = self.hosts_with_all_disks();
        !self.domains.is_empty() && hosts.iter().any(|other| other.same_host(host))
    }

    /// Whether this host sends its config to `there`, which has the disks but no config, or an
    /// older copy of it. With `xm` no config is copied, because `xm` runs it as a program.
    pub(crate) fn should_send_config_to(&self, there: &DomuSnapshot) -> bool {
        let Some(config_here) = self.config.found().filter(|c| c.read_error.is_none()) else {
            return false;
        };
        let is_needed = match there.config.found() {
            None => true,
            // The operator's own file is never replaced, and a copy only by such a file.
            Some(config_there) => {
                config_there.is_copy()
                    && !config_here.is_copy()
                    && config_there.digest != config_here.digest
            }
        };
        let is_on_drbd = !self.replicas.is_empty() || !self.shared_replicas.is_empty();
        let mut shared = self.shared_replicas.iter();
        let has_disks = self.resources().all(|name| there.replica(name).is_some())
            && shared.all(|resource| resource.configured.has_host(&there.host));
        let is_xl = [self.toolstack, there.toolstack] == [Toolstack::Xl; 2];
        is_needed
            && is_xl
            && is_on_drbd
            && has_disks
            // After a takeover, the copy there may be all that names the disk with the newest data.
            && !configs::has_other_disks_in_copy(self, there)
    }

    /// The other hosts that have a replica of each of the disks, by drbd.conf.
    pub(crate) fn hosts_with_all_disks(&self) -> Vec<HostName> {
        let hosts_with_disk = |resource: &ResourceSnapshot| -> Vec<HostName> {
            resource
                .configured
                .peers
                .iter()
                .filter(|peer| !peer.diskless)
                .flat_map(|peer| &peer.hosts)
                .filter_map(|name| name.parse().ok())
                .collect()
        };
        let mut hosts_per_disk = self.all_replicas().map(hosts_with_disk);
        let mut hosts = hosts_per_disk.next().unwrap_or_default();
        for others in hosts_per_disk {
            hosts.retain(|host| others.iter().any(|other| other.same_host(host)));
        }
        hosts
    }

    /// Whether one of its resources has a disk on three or more hosts.
    pub(crate) fn has_three_or_more_replicas(&self) -> bool {
        self.all_replicas()
            .any(|resource| resource.configured.has_three_disks())
    }

    /// The connected hosts whose disks may disagree with those here although DRBD does not show it.
    pub(crate) fn hosts_to_compare_with(&self) -> Vec<HostName> {
        unique(
            self.all_replicas()
                .flat_map(ResourceSnapshot::hosts_to_compare_with),
        )
    }

    /// Lists the domains: `web is running (id 3), web--incoming is paused (id 4)`, or `no domain of
    /// web`.
    pub(crate) fn describe_domains(&self) -> Message {
        if self.domains.is_empty() {
            return msg!("no domain of {}", self.domu);
        }
        let domains = self.domains.iter().map(|snapshot| &snapshot.domain);
        Message::join(domains.map(Domain::describe), ", ")
    }

    /// The command that creates the domU. It first promotes the `phy:` disks that nothing else
    /// promotes: `xl create` would succeed without that, but the domU would have no disk.
    pub(crate) fn create_command(&self) -> String {
        let by_hand = self.disks.iter().filter(|d| d.promoter == Promoter::Nobody);
        let promote = resources_of(by_hand)
            .into_iter()
            .map(|name| format!("drbdadm primary {name} && "));
        let config = self.config.found();
        let config = config.map_or("its config file", |c| c.path.as_str());
        format!("{}{} create {config}", join(promote, ""), self.toolstack)
    }
}

impl ResourceSnapshot {
    /// The connected hosts with a disk, if the resource has three or more disks. Only then does
    /// DRBD leave the disagreements that [`crate::core::drbd::mismatch`] looks for.
    pub(crate) fn hosts_to_compare_with(&self) -> Vec<HostName> {
        if !self.configured.has_three_disks() {
            return Vec::new();
        }
        self.links()
            .iter()
            .filter_map(|link| link.connected_host_with_disk().cloned())
            .collect()
    }

    /// Whether every host that drbd.conf names is connected and Secondary, this one included.
    pub(crate) fn is_secondary_everywhere(&self) -> bool {
        self.replica.role == Role::Secondary && self.is_secondary_elsewhere()
    }

    /// Whether every other host that drbd.conf names is connected and Secondary.
    pub(crate) fn is_secondary_elsewhere(&self) -> bool {
        let replica = &self.replica;
        replica.is_connected()
            && replica.peers.iter().all(|p| p.role == Role::Secondary)
            && self
                .configured
                .describe_missing_in_kernel(replica)
                .is_none()
    }

    /// The resource in one line: `r0 Primary/Secondary Connected UpToDate/UpToDate`.
    pub fn describe(&self) -> String {
        self.replica.describe()
    }
}
