//! What one host shows of one domU.
//!
//! A [`DomuView`] is plain data: hosts exchange it as JSON, and the decisions of
//! [`crate::core::migration`] take two of them and nothing else.
//!
//! This file has the view itself. Its main parts have files of their own, each with the methods
//! of the view that concern them:
//!
//! * `domains`: the domU's domains ([`DomainView`]).
//! * `disks`: its disks ([`DiskView`]), and the DRBD resources below them
//!   ([`ResourceView`]).
//! * `config`: its config file ([`ConfigView`]).
//! * `options`: the DRBD options of those resources, and how to change them.
//! * `offers` and `inquiry`: what the host offers to a domU ([`Offers`]), and what it costs more to
//!   find out ([`Details`]).
//! * `network`: the bridges and network cards.
//! * `fetch`: which hosts may ask for the domU to be sent to them.
//!
//! In the comments, "here" and "this host" are the host that the view describes.
//!
//! Only a full view has everything; [`crate::core`] lists the other kinds. A field of type
//! [`IfRequested`] tells whether it was read. Any other field that was not read is just empty, 0 or
//! false. `#[serde(rename)]` keeps the keys of the protocol.

mod config;
mod disks;
mod domains;
mod fetch;
mod inquiry;
pub(crate) mod network;
mod offers;
mod options;

pub use config::{ConfigRequirements, ConfigView};
pub(crate) use config::{config_disks, has_other_disks_in_copy};
pub use disks::ResourceView;
pub(crate) use disks::{OwedVerify, hosts_with_disk, snapshot_was_merged, verify_is_owed};
pub(crate) use domains::domain_name_kind;
pub use domains::{Crash, DomainNameKind, DomainView};
pub(crate) use fetch::may_fetch_by_files;
pub(crate) use inquiry::{Details, Inquiry};
pub use offers::Offers;
pub(crate) use offers::known_to_differ_in_cpu;
pub(crate) use options::OptionChange;

use crate::core::drbd::DrbdVersion;
use crate::core::host_facts::asked::IfRequested;
use crate::core::host_facts::lock_holder::LockHolder;
use crate::core::host_facts::needs::Needs;
use crate::core::memory_stream::WireAbilities;
use crate::core::report::advice::Advice;
use crate::core::report::check::Check;
use crate::core::report::command::OwnCommand;
use crate::core::report::names::{DomuName, HostName, ResourceName, unique};
use crate::core::report::stored_note::StoredNote;
use crate::core::report::xen::Toolstack;
use crate::core::storage::{self, DiskView};
use crate::core::stored::dead_host::DeadHost;
use crate::core::stored::domu_list::KeptConfig;
use crate::core::stored::domu_record::{DomuRecord, StopMark, Takeover};
use crate::core::stored::lost_replicas::LostReplicas;
use crate::core::stored::stale_generations::{OldGeneration, StaleGenerations};
use crate::core::stored::state_file::{MigrationState, StateEntry};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The version of the protocol between two hosts. Both must have the same.
pub const PROTOCOL: u32 = 1;

/// What one host shows of one domU at one moment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DomuView {
    // Whose view this is, and the host's Xen.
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
    /// The hypervisor's version, `4.17.7`. Empty if it was not read.
    #[serde(rename = "xen")]
    pub xen_version: String,
    /// The hypervisor can live-migrate PV domUs (`virt_caps` names shadow or hap for them); `None`:
    /// it does not say.
    #[serde(rename = "pv_live")]
    pub can_live_migrate_pv: Option<bool>,
    /// The host's free memory in MiB. 0 if it was not read.
    pub free_memory: u64,

    // The domU's domains, disks and resources.
    /// The domains of the domU on this host, under any of its names.
    #[serde(rename = "copies")]
    pub domains: Vec<DomainView>,
    /// Domains without a name in `xl list`: they are being created or destroyed.
    #[serde(rename = "nameless")]
    pub nameless_domain_count: u32,
    /// The disks of the domU's domain on this host. If it has none, those of its config file.
    pub disks: IfRequested<Vec<DiskView>>,
    /// The resources that only this domU uses.
    pub replicas: Vec<ResourceView>,
    /// The shared resources on which the domU's disks lie. They are kept separate from `replicas`,
    /// whose roles and options this program changes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shared_replicas: Vec<ResourceView>,

    // The other guests and the differing data on this host's resources, mostly on shared ones.
    /// For each of the domU's resources that is not connected, and is shared or has guests on top:
    /// all domUs that run on it here. The advice for a split brain has to spare them all.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[serde(rename = "guests_apart")]
    pub guests_while_disconnected: BTreeMap<ResourceName, Vec<DomuName>>,
    /// The domUs here that write to disks on shared resources, and so may keep this domU from
    /// starting. Usually these are only the ones that may use the same disks as this domU. If the
    /// host that asks may be about to start the domU, it gets all such users on this host instead.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub disk_users: Vec<storage::DiskUser>,
    /// `disk_users` may be incomplete, because the toolstack has not shown the disks of one of the
    /// guests here. Only filled in for a host that may be about to start the domU.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_unread_disks: bool,
    /// All resources here that allow two Primaries, and whose data differs from that of a peer.
    /// Only filled in for a host that may be about to start the domU. That host picks out the ones
    /// that the domU uses, because this host may not have the domU's config.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub differing_replicas: Vec<ResourceView>,

    // What a migration of the domU depends on: DRBD, the config and the network.
    /// The version of DRBD, if it is known.
    #[serde(rename = "generation")]
    pub drbd_version: Option<DrbdVersion>,
    /// The domU's config file. `None`: the host has none.
    #[serde(default)]
    pub config: IfRequested<Option<ConfigView>>,
    /// Resources of the domU that another running domU uses, by that domU's config. That domU would
    /// lose them if this one migrated.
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

    // Whether the host is about to go down.
    /// The host is shutting down and accepts no domU.
    #[serde(default)]
    pub shutting_down: bool,
    /// The host shuts down, or `migrate ALL` has emptied it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_go_down: bool,
    /// The host was emptied only minutes ago, so another host's `migrate ALL` must not send its
    /// domUs here.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub was_just_emptied: bool,

    // The domU's entries and locks on this host.
    /// The domU's entry in the state file.
    #[serde(rename = "row")]
    pub state_entry: Option<StateEntry>,
    /// The hosts that the domU's table entry names. `None`: it has no entry here.
    #[serde(rename = "listed")]
    pub table_hosts: Option<Vec<HostName>>,
    /// The hosts whose lists have the domU as their own. Only filled in for a domU that has a
    /// domain here, and of whose home the two entries say nothing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub listed_homes: Vec<HostName>,
    /// The process that holds the domU's lock.
    #[serde(rename = "busy")]
    pub domu_lock_holder: Option<LockHolder>,
    /// The process that receives the domU.
    #[serde(rename = "receiving")]
    pub receive_lock_holder: Option<LockHolder>,

    // What else can stand in the way of a migration.
    /// What could not be found out, in sentences. It never counts as permission.
    #[serde(rename = "unseen")]
    pub read_errors: Vec<String>,
    /// During a maintenance, the text `in maintenance until …`. No domU is migrated here then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub maintenance: Option<String>,
    /// There is no migration key, so a domU can be sent from here only over root's own ssh.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_no_key: bool,
    /// Only beside `has_no_key`: a peer's key here may only migrate.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_narrow_keys: bool,

    // What this host knows about absent hosts. It is filled in only for those of the domU's
    // resources that have three or more hosts: with two, a connected peer has no absent host to ask
    // about.
    /// The hosts that count as dead here. Each declaration lists only such resources.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dead_hosts: Vec<DeadHost>,
    /// Pairs of such a resource and an absent host, where the metadata shows that the replica here
    /// is ahead of that host's.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(rename = "ahead_of")]
    pub ahead_of_absent_hosts: Vec<(ResourceName, HostName)>,

    /// The resources that were missing when the host was found blank, and that are down.
    #[serde(default, skip_serializing_if = "LostReplicas::is_empty")]
    pub lost_replicas: LostReplicas,

    // The memory stream.
    /// What the host can do with the memory stream.
    #[serde(rename = "wire")]
    pub wire_abilities: WireAbilities,

    // What has happened to the domU on this host.
    /// What the host has recorded about the domU.
    #[serde(rename = "notes")]
    pub record: DomuRecord,
    /// The generations that were left behind, and that a disk here has.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub old_data: Vec<OldGeneration>,
    /// The host's record for the domU's resources.
    #[serde(default, skip_serializing_if = "StaleGenerations::is_empty")]
    #[serde(rename = "outdated_data")]
    pub left_behind: StaleGenerations,
    /// In the answer for a start: the config that the asker has last sent with its list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kept_config: Option<KeptConfig>,
    /// Why `record` or `left_behind` may lack old data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(rename = "lost_notes")]
    pub lost_record: Option<StoredNote>,
    /// For a domU that may be down: why `start` would be refused or fail here.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_refusal: Option<StoredNote>,
    /// The domU has run here, at its home, since the host booted, and has ended without a
    /// migration.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub was_shut_down: bool,

    // The terms of a migration: what the domU needs, the host offers, and the table entry asks.
    /// What the running domain needs on another host.
    #[serde(default, skip_serializing_if = "Needs::is_empty")]
    pub needs: Needs,
    /// What the host offers to a domU. `None`: this kind of view leaves it out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offers: Option<Offers>,
    /// The checks that the domU's table entry ignores.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(rename = "ignored")]
    pub ignored_checks: Vec<String>,
    /// The `--max-pause` of the domU's table entry, as it is written there. It may be invalid.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_pause: Option<String>,

    // Why the domU may have no running domain here.
    /// The domain that last arrived here has crashed, by the log of its `xl`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub crash: Option<Crash>,
    /// The guest reboots: its `xl` is about to replace its domain, or to unpause the new one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_rebooting: bool,
}

impl DomuView {
    /// A view by this program, for which nothing has been read yet.
    pub(crate) fn empty(host: HostName, domu: DomuName, toolstack: Toolstack) -> DomuView {
        DomuView {
            protocol: PROTOCOL,
            version: env!("CARGO_PKG_VERSION").to_string(),
            host,
            fqdn: String::new(),
            domu,
            toolstack,
            xen_version: String::new(),
            can_live_migrate_pv: None,
            free_memory: 0,
            domains: Vec::new(),
            nameless_domain_count: 0,
            disks: IfRequested::NotRequested,
            replicas: Vec::new(),
            shared_replicas: Vec::new(),
            guests_while_disconnected: BTreeMap::new(),
            disk_users: Vec::new(),
            has_unread_disks: false,
            differing_replicas: Vec::new(),
            drbd_version: None,
            config: IfRequested::NotRequested,
            resources_used_by_others: IfRequested::NotRequested,
            bridges_used: IfRequested::NotRequested,
            interfaces: Vec::new(),
            no_block_drbd: false,
            shutting_down: false,
            may_go_down: false,
            was_just_emptied: false,
            state_entry: None,
            table_hosts: None,
            listed_homes: Vec::new(),
            domu_lock_holder: None,
            receive_lock_holder: None,
            read_errors: Vec::new(),
            maintenance: None,
            has_no_key: false,
            has_narrow_keys: false,
            dead_hosts: Vec::new(),
            ahead_of_absent_hosts: Vec::new(),
            lost_replicas: LostReplicas::default(),
            wire_abilities: WireAbilities {
                frames: true,
                aes: false,
                zstd: true,
            },
            record: DomuRecord::default(),
            old_data: Vec::new(),
            left_behind: StaleGenerations::default(),
            kept_config: None,
            lost_record: None,
            start_refusal: None,
            was_shut_down: false,
            needs: Needs::default(),
            offers: None,
            ignored_checks: Vec::new(),
            max_pause: None,
            crash: None,
            is_rebooting: false,
        }
    }

    /// Marks what a peer has not read as [`IfRequested::NotRequested`]. In JSON such a field is
    /// just empty. The kinds of view that leave these fields out do not read the version of Xen
    /// either, so they are recognised by that.
    pub(crate) fn with_omitted_fields_marked(mut self) -> DomuView {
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
        // Other users of its resources matter only on the host that the domU would leave.
        let are_other_users_known =
            self.resources_used_by_others.known().is_some() || self.domains.is_empty();
        self.disks.known().is_some() && self.config.known().is_some() && are_other_users_known
    }

    /// The holder of either of the two locks for the domU. One is the domU's lock, which a process
    /// holds to migrate, recover or start it. The other is that of the receiver, which waits for
    /// the domU's memory on the target of a live migration.
    pub fn lock_holder(&self) -> Option<&LockHolder> {
        self.domu_lock_holder
            .as_ref()
            .or(self.receive_lock_holder.as_ref())
    }

    /// Like [`Self::lock_holder`], but a receiver does not count if DRBD is not connected to the
    /// source of its migration. That migration cannot succeed any more.
    pub fn active_lock_holder(&self) -> Option<&LockHolder> {
        if let Some(entry) = &self.state_entry
            && entry.state.is_in_flight()
            && self
                .all_replicas()
                .any(|resource| resource.is_cut_off_from(&entry.host))
        {
            return self.domu_lock_holder.as_ref();
        }
        self.lock_holder()
    }

    /// Whether dual-primary mode is enabled for a migration, not by drbd.conf.
    pub(crate) fn is_dual_primary_enabled(&self) -> bool {
        self.replicas
            .iter()
            .any(ResourceView::is_temporarily_dual_primary)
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
        let state = self.state_entry.as_ref().map(|entry| entry.state);
        state == Some(MigrationState::Visiting)
    }

    /// How this host gets the migration key that it lacks.
    pub(crate) fn key_advice(&self, peer: &HostName) -> Advice {
        OwnCommand::for_missing_key(peer.as_str(), self.has_narrow_keys).as_fix()
    }

    pub fn mark(&self) -> Option<&StopMark> {
        self.record.mark.as_ref()
    }

    pub(crate) fn takeover(&self) -> Option<&Takeover> {
        self.record.takeover.as_ref()
    }

    /// Whether this host was told to keep the domU off.
    pub(crate) fn is_kept_off(&self) -> bool {
        self.mark().is_some_and(|mark| mark.off)
    }
}

/// The checks that `--ignore` names, on the command line or in the domU's entry on either host.
pub(crate) fn ignored_checks(
    here: &DomuView,
    there: Option<&DomuView>,
    ignored_by_option: &[Check],
) -> Vec<Check> {
    let in_entries = [Some(here), there]
        .into_iter()
        .flatten()
        .flat_map(|view| &view.ignored_checks)
        .filter_map(|word| word.parse().ok());
    unique(ignored_by_option.iter().copied().chain(in_entries))
}
