//! What one host has of one domU, whether that was read from an inventory or from a view.
//!
//! [`DomuOnHost`] holds that, and has a [`DiskOnHost`] for each DRBD resource of the domU. Their
//! methods answer questions from what this one host shows. In their comments, "here" and "this
//! host" mean the host that it describes, which need not be the one on which the program runs.
//!
//! This file builds it, and has the simplest questions. The others are sorted by topic:
//!
//! * `disk.rs`: the state of one disk.
//! * `home.rs`: where the domU belongs, by the host's files.
//! * `migration.rs`: how far a migration has come, and what it has left behind.
//! * `other_hosts.rs`: what DRBD here shows of the other hosts.
//! * `views.rs`: related questions for callers that have only a view.

mod disk;
mod home;
mod migration;
mod other_hosts;
mod views;

pub(crate) use disk::{DiskOnHost, DiskSharing};
pub(crate) use migration::is_useless_migration_domain;
pub(crate) use migration::{has_never_run, is_migrated_away_domain};

use crate::core::domu_config::CONFIG_COPIES_FOLDER;
use crate::core::drbd::links::DrbdLink;
use crate::core::host_facts::network::Bridges;
use crate::core::report::advice::Note;
use crate::core::report::names::{HostName, ResourceName};
use crate::core::report::xen::{Domain, Toolstack};
use crate::core::storage::{DiskView, own_resources_of};
use crate::core::stored::domu_record::{StopMark, Takeover};
use crate::core::stored::state_file::StateEntry;
use crate::core::view::{DomainNameKind, DomuView, ResourceView};

/// One domU on one host: its domains, its disks, and what the host's files say about it.
#[derive(Debug, Clone)]
pub struct DomuOnHost<'a> {
    // The host.
    pub host: &'a HostName,
    pub toolstack: Toolstack,
    pub is_in_maintenance: bool,
    pub bridges: Option<&'a Bridges>,
    /// What could not be read for the host's inventory. The errors of `view` are not repeated
    /// here; [`Self::has_read_errors`] looks at both.
    pub read_errors: &'a [String],

    // What the domU has on the host, and what is happening to it.
    pub domains: Vec<DomuDomain<'a>>,
    pub disks: Vec<DiskOnHost<'a>>,
    /// A disk of its config whose path does not exist, and that may be on a shared resource.
    pub missing_disk: Option<&'a DiskView>,
    pub activity: Activity,
    /// `xen-drbd-auto` waits to start it.
    pub awaits_autostart: bool,

    // Its config.
    pub has_config: bool,
    pub config_path: Option<&'a str>,
    /// The config is in the folder of `xen-drbd-auto`.
    pub has_config_for_boot: bool,

    // What the host's other files say about it.
    /// The domU's entry in the state file.
    pub state_entry: Option<&'a StateEntry>,
    /// The hosts of its entry in the table. `None`: the table has no entry for it.
    pub table_hosts: Option<&'a [HostName]>,
    /// The last `stop` or `start` that this host knows of.
    pub stop_mark: Option<&'a StopMark>,
    /// This host keeps the domU in place of its home.
    pub takeover: Option<&'a Takeover>,
    /// The hosts whose lists, as this host has received them, have the domU as their own.
    pub listed_homes: Vec<&'a HostName>,
    /// This host is its home, and has last seen it on a host to which it had not migrated.
    pub was_last_seen_elsewhere: bool,

    /// The view from which this was built. `None`: it was built from the inventory alone.
    /// For `status`, a host sends a view only if there is something unusual about the domU,
    /// such as a problem or a reboot.
    pub view: Option<&'a DomuView>,
}

/// A domain under one of the domU's names, such as `web` or `web--incoming`.
#[derive(Debug, Clone, Copy)]
pub struct DomuDomain<'a> {
    pub name_kind: DomainNameKind,
    pub domain: &'a Domain,
}

/// What a process on the host is doing with the domU.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Activity {
    Idle,
    /// A process holds the domU's lock, to migrate, recover or start it.
    Working,
    /// The host is the target of a live migration, and a process waits for the domU's memory. That
    /// *receiver* holds a lock of its own instead of the domU's.
    Receiving,
}

impl Activity {
    fn of(view: &DomuView) -> Activity {
        if view.domu_lock_holder.is_some() {
            Activity::Working
        } else if view.active_lock_holder().is_some() {
            // The domU's lock is free, so this holder is a receiver.
            Activity::Receiving
        } else {
            Activity::Idle
        }
    }
}

impl<'a> DomuOnHost<'a> {
    /// Whether its config here is a file of the operator, and not a copy from a peer.
    pub(crate) fn has_own_config(&self) -> bool {
        self.config_path
            .is_some_and(|path| !path.starts_with(CONFIG_COPIES_FOLDER))
    }

    /// The domU as a view shows it. What only an inventory has, such as `awaits_autostart`,
    /// stays empty; `listing/` builds it from inventories.
    pub fn of(view: &'a DomuView) -> DomuOnHost<'a> {
        let config = view.config.found();
        let domains = view.domains.iter().map(|named| DomuDomain {
            name_kind: named.name_kind,
            domain: &named.domain,
        });
        let mut on_host = DomuOnHost {
            host: &view.host,
            toolstack: view.toolstack,
            is_in_maintenance: view.maintenance.is_some(),
            bridges: view.bridges(),
            read_errors: &[],
            domains: domains.collect(),
            disks: disks_of_view(view),
            missing_disk: view.disks.iter().find(|disk| disk.is_missing()),
            activity: Activity::of(view),
            awaits_autostart: false,
            has_config: config.is_some(),
            config_path: config.map(|config| config.path.as_str()),
            has_config_for_boot: config.is_some_and(|config| config.is_in_boot_folder()),
            state_entry: view.state_entry.as_ref(),
            table_hosts: view.table_hosts.as_deref(),
            stop_mark: view.mark(),
            takeover: view.takeover(),
            listed_homes: view.listed_homes.iter().collect(),
            was_last_seen_elsewhere: false,
            view: Some(view),
        };
        let written = own_resources_of(view.disks.iter().filter(|disk| disk.writable));
        let mut read_only = own_resources_of(view.disks.iter());
        read_only.retain(|name| !written.contains(name));
        on_host.mark_read_only(&read_only);
        on_host.mark_disconnected_for_migration();
        on_host
    }

    /// The same host, if it had nothing of the domU.
    pub(super) fn without_domu(&self) -> DomuOnHost<'a> {
        DomuOnHost {
            domains: Vec::new(),
            disks: Vec::new(),
            missing_disk: None,
            activity: Activity::Idle,
            awaits_autostart: false,
            has_config: false,
            config_path: None,
            has_config_for_boot: false,
            state_entry: None,
            table_hosts: None,
            stop_mark: None,
            takeover: None,
            listed_homes: Vec::new(),
            was_last_seen_elsewhere: false,
            view: None,
            ..*self
        }
    }

    /// Sets the `sharing` of the domU's own resources: those in `read_only` become `ReadOnly`, and
    /// the others `Exclusive`.
    ///
    /// If the domU only reads all of its disks, they all count as exclusive, because no other disk
    /// could show where it is.
    pub(super) fn mark_read_only(&mut self, read_only: &[&ResourceName]) {
        // A disk on a shared resource is always taken as written to.
        let is_only_read =
            |disk: &DiskOnHost<'_>| !disk.is_shared() && read_only.contains(&disk.name());
        let writes_to_any = !self.disks.iter().all(is_only_read);
        for disk in self.disks.iter_mut().filter(|disk| !disk.is_shared()) {
            disk.sharing = if writes_to_any && read_only.contains(&disk.name()) {
                DiskSharing::ReadOnly
            } else {
                DiskSharing::Exclusive
            };
        }
    }

    /// The domain under the domU's own name.
    pub fn domain(&self) -> Option<&'a Domain> {
        let mut domains = self.domains.iter();
        let plain = domains.find(|it| it.name_kind == DomainNameKind::Plain)?;
        Some(plain.domain)
    }

    pub fn running_domain(&self) -> Option<&'a Domain> {
        self.domain().filter(|domain| domain.state.is_executing())
    }

    /// Whether the guest is rebooting, and so has no running domain for a moment.
    pub(crate) fn is_rebooting(&self) -> bool {
        self.view.is_some_and(|view| view.is_rebooting)
    }

    /// Whether this host was told to keep the domU off. It may not have heard of a later `start`.
    pub(crate) fn is_kept_off(&self) -> bool {
        self.stop_mark.is_some_and(|mark| mark.off)
    }

    pub fn disk(&self, name: &ResourceName) -> Option<&DiskOnHost<'a>> {
        self.disks.iter().find(|disk| disk.name() == name)
    }

    /// The links of all disks of the domU.
    pub fn links(&self) -> impl Iterator<Item = &DrbdLink<'a>> {
        self.disks.iter().flat_map(|disk| &disk.links)
    }

    /// The disks that no other domU may use at the same time. Their roles tell where the domU is.
    pub(crate) fn exclusive_disks(&self) -> impl Iterator<Item = &DiskOnHost<'a>> {
        self.disks.iter().filter(|disk| disk.is_exclusive())
    }

    pub(crate) fn exclusive_disk_links(&self) -> impl Iterator<Item = &DrbdLink<'a>> {
        self.exclusive_disks().flat_map(|disk| &disk.links)
    }

    /// Whether the domU has a shared resource and no exclusive disk. Then no role shows where it
    /// is, and only the answers of the other hosts do.
    pub(crate) fn is_only_on_shared_resources(&self) -> bool {
        self.disks.iter().any(|disk| disk.is_shared()) && self.exclusive_disks().next().is_none()
    }

    /// Whether something could not be found out, so there may be more of the domU than is shown.
    pub(crate) fn has_read_errors(&self) -> bool {
        !self.read_errors.is_empty() || self.view.is_some_and(|it| !it.read_errors.is_empty())
    }

    /// Whether the host has more of the domU than an entry in its table.
    pub(crate) fn has_more_than_table_entry(&self) -> bool {
        !self.domains.is_empty()
            || self.state_entry.is_some()
            || self.has_config
            || !self.disks.is_empty()
    }

    /// Why the domU would not start on this host, as that has foreseen it.
    pub(crate) fn start_refusal(&self) -> Option<Note> {
        Some(self.view?.start_refusal.as_ref()?.to_note())
    }
}

/// The resources of a view: first the domU's own, then the shared ones.
fn disks_of_view<'a>(view: &'a DomuView) -> Vec<DiskOnHost<'a>> {
    let disk_of = |it: &'a ResourceView| DiskOnHost::new(&it.replica, Some(&it.configured));
    let mut disks = Vec::from_iter(view.replicas.iter().map(disk_of));
    for resource in &view.shared_replicas {
        let mut disk = disk_of(resource).into_shared();
        let guests = view.guests_while_disconnected.get(disk.name());
        disk.guests_while_disconnected = guests.map(Vec::as_slice);
        disks.push(disk);
    }
    disks
}
