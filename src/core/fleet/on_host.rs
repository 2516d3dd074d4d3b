//! What one host has of one domU, whether that was read from an inventory or from a snapshot.
//!
//! [`DomuOnHost`] is that view, and has a [`DiskOnHost`] for each DRBD resource of the domU. A disk
//! has a *link* to each other host of its resource. The methods answer questions from what this one
//! host shows; in their comments, "here" and "this host" mean the host of the view.
//!
//! A disk is *exclusive* if no other domU may use it at the same time, so that its DRBD roles tell
//! where the domU runs. The others are *shareable*: shared resources, and disks that are only read.
//!
//! A migration is *in flight* until the state file has its end. It is *unfinished* until DRBD's
//! options have been restored as well.
//!
//! The end of the file recognises the domains that an interrupted migration leaves, and adds some
//! related questions to the snapshots themselves.

use super::links::{DrbdLink, links};
use crate::core::contact::Release;
use crate::core::dead_host::DeadHost;
use crate::core::drbd::{Disk, NO_DISK, Replica, ResourceConfig, Role, Suspension};
use crate::core::lifecycle::notes::{StopMark, Takeover};
use crate::core::lock_holder::LockHolder;
use crate::core::names::{DomuName, HostName, ResourceName, add_host};
use crate::core::network::Bridges;
use crate::core::placement::HostRecords;
use crate::core::snapshot::{
    DiskSnapshot, DomainNameKind, DomuSnapshot, ResourceSnapshot, resources_of,
};
use crate::core::status_file::{MigrationState, Moment, StateEntry};
use crate::core::xen::{Domain, Toolstack};

/// One domU on one host: its domains, its disks, and what the host's files say about it.
#[derive(Debug, Clone)]
pub struct DomuOnHost<'a> {
    pub host: &'a HostName,
    pub toolstack: Toolstack,
    pub domains: Vec<DomuDomain<'a>>,
    /// The domU's entry in the state file.
    pub state_entry: Option<&'a StateEntry>,
    /// The hosts of its entry in the table. `None`: the table has no entry for it.
    pub table_hosts: Option<&'a [HostName]>,
    pub has_config: bool,
    pub config_path: Option<&'a str>,
    /// The config is in the folder of `xen-drbd-auto`.
    pub has_config_for_boot: bool,
    pub disks: Vec<DiskOnHost<'a>>,
    /// A disk of its config that is not there, and may be on a shared resource.
    pub missing_disk: Option<&'a DiskSnapshot>,
    pub activity: Activity,
    /// `xen-drbd-auto` waits to start it.
    pub awaits_autostart: bool,
    /// The last `stop` or `start` that this host knows of.
    pub stop_mark: Option<&'a StopMark>,
    /// Why the file with that mark cannot be read.
    pub stop_mark_error: Option<&'a str>,
    /// This host keeps the domU in place of its home.
    pub takeover: Option<&'a Takeover>,
    pub is_in_maintenance: bool,
    pub release: Release,
    pub bridges: Option<&'a Bridges>,
    /// What the host could not find out about itself.
    pub read_errors: &'a [String],
    /// The details. A host sends them only for the domUs of which its inventory does not tell
    /// everything.
    pub snapshot: Option<&'a DomuSnapshot>,
}

/// A domain under one of the domU's names.
#[derive(Debug, Clone, Copy)]
pub struct DomuDomain<'a> {
    pub name_kind: DomainNameKind,
    pub domain: &'a Domain,
}

/// Whether other domUs may use a disk at the same time. Only the roles of an exclusive disk tell
/// where a domU is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskSharing {
    Exclusive,
    /// The domU only reads the disk, and writes to another one.
    ReadOnly,
    /// The domU's volume or image lies on a resource that is always Primary on two hosts.
    SharedResource,
}

/// One DRBD resource of the domU.
#[derive(Debug, Clone)]
pub struct DiskOnHost<'a> {
    pub replica: &'a Replica,
    /// The resource as drbd.conf defines it. `None`: the host has a release that does not send its
    /// drbd.conf.
    pub configured: Option<&'a ResourceConfig>,
    pub links: Vec<DrbdLink<'a>>,
    /// A domU that has a domain on this host and the resource in its config, if that is known.
    pub used_by: Option<&'a DomuName>,
    /// Since when the resync has made no progress, if that is long.
    pub resync_stalled_since: Option<Moment>,
    /// The hosts that count as dead for it, by the declarations in this host's inventory.
    pub dead_hosts: Vec<&'a HostName>,
    /// The disk is only Consistent, although no absent host has newer data.
    pub is_ahead_of_absent_peers: bool,
    /// The resource is StandAlone only towards third hosts that a migration in flight has
    /// disconnected.
    pub is_disconnected_for_move: bool,
    pub sharing: DiskSharing,
    /// All domUs that run on it here, if it is shared and not connected.
    pub guests_while_disconnected: Option<&'a [DomuName]>,
}

/// What a process on the host is doing with the domU.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Activity {
    Idle,
    /// A process migrates, recovers or starts the domU.
    Working,
    /// A process waits for its memory.
    Receiving,
}

impl<'a> DomuOnHost<'a> {
    /// The domU as a snapshot shows it. What only an inventory has, such as `awaits_autostart`,
    /// stays empty; `listing.rs` builds the view from inventories.
    pub fn of(snapshot: &'a DomuSnapshot) -> DomuOnHost<'a> {
        let activity = if snapshot.locked_by.is_some() {
            Activity::Working
        } else if snapshot.active_lock_holder().is_some() {
            // Not the domU's own lock, so it is the lock of a receiver.
            Activity::Receiving
        } else {
            Activity::Idle
        };
        let written = resources_of(snapshot.disks.iter().filter(|disk| disk.writable));
        let mut read_only = resources_of(snapshot.disks.iter());
        read_only.retain(|name| !written.contains(name));
        let mut on_host = DomuOnHost {
            host: &snapshot.host,
            toolstack: snapshot.toolstack,
            domains: snapshot
                .domains
                .iter()
                .map(|named| DomuDomain {
                    name_kind: named.name_kind,
                    domain: &named.domain,
                })
                .collect(),
            state_entry: snapshot.state_entry.as_ref(),
            table_hosts: snapshot.table_hosts.as_deref(),
            has_config: snapshot.config.found().is_some(),
            config_path: snapshot.config.found().map(|config| config.path.as_str()),
            has_config_for_boot: snapshot
                .config
                .found()
                .is_some_and(|config| config.is_in_boot_folder()),
            disks: snapshot
                .replicas
                .iter()
                .map(|resource| DiskOnHost::new(&resource.replica, Some(&resource.configured)))
                .collect(),
            missing_disk: snapshot.disks.iter().find(|disk| disk.is_missing()),
            activity,
            awaits_autostart: false,
            stop_mark: snapshot.mark(),
            stop_mark_error: None,
            takeover: snapshot.takeover(),
            is_in_maintenance: snapshot.maintenance.is_some(),
            release: snapshot.capabilities().release,
            bridges: snapshot.bridges(),
            read_errors: &[],
            snapshot: Some(snapshot),
        };
        for resource in &snapshot.shared_replicas {
            let mut disk =
                DiskOnHost::new(&resource.replica, Some(&resource.configured)).into_shared();
            disk.guests_while_disconnected = snapshot
                .guests_while_disconnected
                .get(disk.name())
                .map(Vec::as_slice);
            on_host.disks.push(disk);
        }
        on_host.mark_read_only(&read_only);
        on_host.mark_disconnected_for_move();
        on_host
    }

    /// Marks the disks that a migration in flight has disconnected from third hosts. No migration
    /// begins beside a third host that is StandAlone, so only the migration can have caused it.
    pub(super) fn mark_disconnected_for_move(&mut self) {
        let Some(entry) = self.state_entry.filter(|entry| entry.state.is_in_flight()) else {
            return;
        };
        for disk in &mut self.disks {
            // The migration has changed this resource, and every StandAlone link certainly leads
            // to a host other than that of the migration.
            let mut standalone = disk.links.iter().filter(|link| link.is_standalone());
            disk.is_disconnected_for_move = entry.resources_to_restore.contains(disk.name())
                && disk.replica.is_standalone()
                && disk.link_to(&entry.host).is_some()
                && standalone.all(|link| !link.may_lead_to(&entry.host));
        }
    }

    /// Marks the disks that the domU only reads. A domU that writes to none of its disks gets no
    /// such mark, because their roles have to show where it is.
    pub(super) fn mark_read_only(&mut self, read_only: &[&ResourceName]) {
        // A disk on a shared resource is taken as written: `read_only` has only own resources.
        let is_written =
            |disk: &DiskOnHost<'_>| disk.is_shared() || !read_only.contains(&disk.name());
        let writes_to_any = self.disks.iter().any(is_written);
        for disk in self.disks.iter_mut().filter(|disk| !disk.is_shared()) {
            disk.sharing = if writes_to_any && read_only.contains(&disk.name()) {
                DiskSharing::ReadOnly
            } else {
                DiskSharing::Exclusive
            };
        }
    }

    /// Whether the domU is only on shared resources. Then no role shows where it is, and only the
    /// answers of the other hosts do.
    pub(crate) fn is_only_on_shared_resources(&self) -> bool {
        self.disks.iter().any(|disk| disk.is_shared()) && self.exclusive_disks().next().is_none()
    }

    /// The domain under the domU's own name.
    pub fn domain(&self) -> Option<&'a Domain> {
        let plain = self
            .domains
            .iter()
            .find(|domain| domain.name_kind == DomainNameKind::Plain)?;
        Some(plain.domain)
    }

    pub fn running_domain(&self) -> Option<&'a Domain> {
        self.domain().filter(|domain| domain.state.is_executing())
    }

    pub(crate) fn is_rebooting(&self) -> bool {
        self.snapshot.is_some_and(|snapshot| snapshot.is_rebooting)
    }

    /// Whether this host was told to keep the domU off. It may not have heard of a later `start`.
    pub(crate) fn is_kept_off(&self) -> bool {
        self.stop_mark.is_some_and(|mark| mark.off)
    }

    pub(crate) fn has_state(&self, state: MigrationState) -> bool {
        self.state_entry.is_some_and(|entry| entry.state == state)
    }

    /// The host to which the domU went from here, by the state file.
    pub(crate) fn sent_to(&self) -> Option<&'a HostName> {
        let entry = self.state_entry?;
        matches!(entry.state, MigrationState::Away | MigrationState::Passed).then_some(&entry.host)
    }

    pub(crate) fn has_migration_in_flight(&self) -> bool {
        self.state_entry
            .is_some_and(|entry| entry.state.is_in_flight())
    }

    /// Whether a migration has not ended, or has left a domain.
    pub(crate) fn is_in_migration(&self) -> bool {
        self.has_migration_in_flight()
            || self
                .domains
                .iter()
                .any(|domain| domain.name_kind != DomainNameKind::Plain)
    }

    /// What the host's files say about where the domU belongs.
    pub(crate) fn records(&self) -> HostRecords<'a> {
        HostRecords {
            table_hosts: self.table_hosts,
            state_entry: self.state_entry,
            config_path: self.config_path,
            takeover: self.takeover,
            stop_mark: self.stop_mark,
            notes_read_error: self.stop_mark_error,
            ..HostRecords::empty(self.host)
        }
    }

    /// Whether the table sends the domU to other hosts. An entry that names this host itself does
    /// not count: it was copied from the table of the home.
    pub(crate) fn has_own_entry(&self) -> bool {
        self.records().has_own_table_entry()
    }

    /// The domU's home as far as this host knows: by the state file, else by the table.
    pub fn home(&self) -> Option<&'a HostName> {
        self.records().home()
    }

    /// Whether the table has the domU as its own, and does not just forward a visitor. The state
    /// file alone does not tell: a domU whose home is unknown arrives as if it came home.
    pub(crate) fn is_home_by_table(&self) -> bool {
        self.has_own_entry() && self.is_home()
    }

    /// Whether the domU runs here since a takeover from that host, or from an unknown one, and the
    /// table here does not claim it.
    pub(crate) fn runs_in_place_of(&self, home: &HostName) -> bool {
        let is_from_there = |takeover: &Takeover| {
            takeover
                .home
                .as_ref()
                .is_none_or(|other| other.same_host(home))
        };
        self.running_domain().is_some()
            && self.takeover.is_some_and(is_from_there)
            && !self.has_own_entry()
    }

    /// The state entry of a finished migration, such as away or visiting, if the domU runs nowhere.
    /// An unfinished one is left to `recover`.
    pub(crate) fn entry_of_ended_visit(&self) -> Option<&'a StateEntry> {
        self.state_entry
            .filter(|entry| !entry.is_unfinished() && self.seems_stopped_everywhere())
    }

    /// The home by the state file, if it [is retired](Self::is_retired). `None` also while a
    /// migration is unfinished, which `recover` has to end first.
    pub(crate) fn retired_home(&self) -> Option<&'a HostName> {
        let entry = self.state_entry.filter(|entry| !entry.is_unfinished())?;
        let home = entry.home_for(self.host);
        self.is_retired(home).then_some(home)
    }

    /// The state entry of a migration that this host can end alone, because it is clear without the
    /// other host that the domU belongs here.
    pub(crate) fn entry_recoverable_without_peer(&self) -> Option<&'a StateEntry> {
        let entry = self.state_entry?;
        let is_here = match entry.state {
            // Only the cleanup is left.
            MigrationState::Here => true,
            // The domU has arrived. There is something to end only if options are to be restored.
            MigrationState::Visiting => entry.is_unfinished(),
            // The domU belongs on another host.
            MigrationState::Away | MigrationState::Passed => false,
            // The entry does not tell how the migration has ended, but a running domain does.
            MigrationState::Leaving | MigrationState::Returning | MigrationState::Arriving => {
                self.running_domain().is_some()
            }
        };
        // A domain such as `web--incoming` shows that more than the entry has to be cleaned up.
        let has_leftover_domain = self
            .domains
            .iter()
            .any(|domain| domain.name_kind != DomainNameKind::Plain);
        (is_here && !has_leftover_domain).then_some(entry)
    }

    /// Whether `host` has disks of the domU, and is declared dead for all of them. This goes by
    /// `declarations`, which may include those of other hosts, and not by the disks' `dead_hosts`.
    pub(crate) fn is_declared_dead(&self, host: &HostName, declarations: &[DeadHost]) -> bool {
        let is_declared_dead = |disk: &DiskOnHost<'_>| {
            let mut declarations = declarations.iter();
            declarations.any(|declaration| {
                declaration.host.same_host(host) && declaration.disks.contains_key(disk.name())
            })
        };
        let mut disks = self
            .disks
            .iter()
            .filter(|disk| disk.may_be_on(host))
            .peekable();
        disks.peek().is_some() && disks.all(is_declared_dead)
    }

    /// Whether `host` is retired: neither the table nor drbd.conf names it for the domU any more.
    pub(crate) fn is_retired(&self, host: &HostName) -> bool {
        let mut table_hosts = self.table_hosts.into_iter().flatten();
        !host.same_host(self.host)
            && !table_hosts.any(|other| other.same_host(host))
            // Without a disk, nothing shows which hosts drbd.conf names.
            && !self.disks.is_empty()
            && self.disks.iter().all(|disk| !disk.may_be_on(host))
    }

    /// Whether this host has only forwarded the domU, and its home is retired: see
    /// [`Self::retired_home`].
    pub(crate) fn has_forwarded_for_retired_home(&self) -> bool {
        self.has_state(MigrationState::Passed) && self.retired_home().is_some()
    }

    pub(crate) fn is_home(&self) -> bool {
        self.records().is_home()
    }

    pub fn disk(&self, name: &ResourceName) -> Option<&DiskOnHost<'a>> {
        self.disks.iter().find(|disk| disk.name() == name)
    }

    /// The links of all disks of the domU.
    pub fn links(&self) -> impl Iterator<Item = &DrbdLink<'a>> {
        self.disks.iter().flat_map(|disk| &disk.links)
    }

    /// The hosts with one of its disks that DRBD is still trying to connect to, and that are not
    /// among that disk's `dead_hosts`. Tiebreakers are left out.
    pub(crate) fn absent_hosts_not_declared_dead(&self) -> Vec<HostName> {
        let mut hosts = Vec::new();
        for disk in &self.disks {
            let lost = disk
                .links
                .iter()
                .filter(|link| link.is_trying_to_connect() && !link.is_diskless);
            for host in lost.filter_map(DrbdLink::host) {
                if !disk.dead_hosts.iter().any(|dead| dead.same_host(host)) {
                    add_host(&mut hosts, host);
                }
            }
        }
        hosts
    }

    /// The disks that no other domU may use at the same time. Their roles tell where the domU is.
    pub(crate) fn exclusive_disks(&self) -> impl Iterator<Item = &DiskOnHost<'a>> {
        self.disks.iter().filter(|disk| disk.is_exclusive())
    }

    pub(crate) fn exclusive_disk_links(&self) -> impl Iterator<Item = &DrbdLink<'a>> {
        self.exclusive_disks().flat_map(|disk| &disk.links)
    }

    /// Whether DRBD proves that the domU runs nowhere. An exclusive disk that is Secondary
    /// everywhere proves that. Without one, the shared resources must be Secondary on all other
    /// hosts, because any Primary could run the domU.
    pub(crate) fn is_stopped_everywhere(&self) -> bool {
        let mut shared = self.disks.iter().filter(|disk| disk.is_shared());
        self.seems_stopped_everywhere()
            && (!self.is_only_on_shared_resources()
                || shared.all(DiskOnHost::is_secondary_elsewhere))
    }

    /// Whether no domain is here, and the exclusive disks are Secondary on all hosts. A domU that
    /// is only on shared resources may still run on another host. Why the domU is down plays no
    /// part: it may also be off.
    pub(crate) fn seems_stopped_everywhere(&self) -> bool {
        self.domains.is_empty()
            && !self.disks.is_empty()
            // A guest that reboots has no domain for a moment, and without an exclusive disk no
            // role would show it.
            && !(self.is_only_on_shared_resources() && self.is_rebooting())
            && self
                .exclusive_disks()
                .all(DiskOnHost::is_secondary_everywhere)
    }

    /// Whether something could not be found out, so there may be more of the domU than is shown.
    pub(crate) fn has_read_errors(&self) -> bool {
        !self.read_errors.is_empty()
            || self
                .snapshot
                .is_some_and(|snapshot| !snapshot.read_errors.is_empty())
    }

    /// Whether the host has more of the domU than an entry in its table.
    pub(crate) fn has_more_than_table_entry(&self) -> bool {
        !self.domains.is_empty()
            || self.state_entry.is_some()
            || self.has_config
            || !self.disks.is_empty()
    }
}

impl<'a> DiskOnHost<'a> {
    /// An exclusive disk with only what DRBD shows of it. [`DomuOnHost`] corrects its `sharing`,
    /// and `add_inventory_facts` in `listing.rs` adds what an inventory knows.
    pub fn new(replica: &'a Replica, configured: Option<&'a ResourceConfig>) -> DiskOnHost<'a> {
        DiskOnHost {
            replica,
            used_by: None,
            resync_stalled_since: None,
            dead_hosts: Vec::new(),
            is_ahead_of_absent_peers: false,
            is_disconnected_for_move: false,
            sharing: DiskSharing::Exclusive,
            guests_while_disconnected: None,
            configured,
            links: links(replica, configured),
        }
    }

    /// The same disk, marked as a shared resource.
    pub(super) fn into_shared(self) -> DiskOnHost<'a> {
        DiskOnHost {
            sharing: DiskSharing::SharedResource,
            ..self
        }
    }

    pub(crate) fn is_shared(&self) -> bool {
        self.sharing == DiskSharing::SharedResource
    }

    pub(crate) fn is_exclusive(&self) -> bool {
        self.sharing == DiskSharing::Exclusive
    }

    pub fn name(&self) -> &'a ResourceName {
        &self.replica.resource
    }

    pub fn is_primary(&self) -> bool {
        self.replica.role == Role::Primary
    }

    pub(crate) fn link_to(&self, host: &HostName) -> Option<&DrbdLink<'a>> {
        self.links.iter().find(|link| link.leads_to(host))
    }

    /// Whether `host` may have a replica of this disk. The name is not enough: two pairs of hosts
    /// may each have an `r0`. Without any link, nothing is known that would rule a host out.
    pub(crate) fn may_be_on(&self, host: &HostName) -> bool {
        self.links.is_empty() || self.links.iter().any(|link| link.may_lead_to(host))
    }

    /// Whether this host has no disk on purpose, by `disk none` in drbd.conf (DRBD 9).
    pub(crate) fn is_diskless(&self) -> bool {
        self.configured
            .is_some_and(ResourceConfig::has_diskless_volume)
    }

    /// Whether a volume that should have a disk here has lost it.
    pub(crate) fn has_failed(&self) -> bool {
        let volumes = self.configured.iter().flat_map(|file| &file.volumes);
        let without_disk = volumes.filter(|volume| volume.disk == NO_DISK);
        let diskless_on_purpose: Vec<u32> = without_disk.map(|volume| volume.number).collect();
        let mut volumes = self.replica.volumes.iter();
        volumes.any(|volume| volume.disk.is_lost() && !diskless_on_purpose.contains(&volume.number))
    }

    /// Whether a volume has no disk here on purpose, and no connected host has a good one for it.
    pub(super) fn reaches_no_disk(&self) -> bool {
        let connected = self.links.iter().filter(|link| link.is_connected());
        let peers = connected.filter_map(|link| link.peer);
        let peer_volumes = peers.flat_map(|peer| &peer.volumes);
        let up_to_date_on_peers: Vec<u32> = peer_volumes
            .filter(|volume| volume.disk == Disk::UpToDate)
            .map(|volume| volume.number)
            .collect();
        let mut volumes = self.configured.iter().flat_map(|file| &file.volumes);
        volumes
            .any(|volume| volume.disk == NO_DISK && !up_to_date_on_peers.contains(&volume.number))
    }

    /// Whether this host is Primary, and its writes wait or fail because too few hosts are
    /// connected.
    pub(super) fn lacks_quorum(&self) -> bool {
        let mut volumes = self.replica.volumes.iter();
        self.is_primary()
            && (self.replica.suspended.contains(&Suspension::Quorum)
                || volumes.any(|volume| volume.quorum == Some(false)))
    }

    /// Why DRBD holds back what is read and written here. `None` also if this host is not Primary.
    pub(super) fn suspension(&self) -> Option<&'a Suspension> {
        if !self.is_primary() {
            return None;
        }
        self.replica.suspended.first()
    }

    /// The link to the second of two hosts that have every write, if there are two. The first is
    /// this host, or a peer if the disk here is not UpToDate.
    pub(super) fn second_up_to_date_link(&self) -> Option<&DrbdLink<'a>> {
        let mut up_to_date = self.links.iter().filter(|link| link.is_up_to_date());
        if self.replica.is_up_to_date() {
            up_to_date.next()
        } else {
            up_to_date.nth(1)
        }
    }

    /// Whether DRBD's output was understood, and has every volume of drbd.conf.
    pub(crate) fn is_state_fully_known(&self) -> bool {
        self.replica.unrecognized_line.is_none()
            && self
                .configured
                .is_none_or(|file| file.volumes_missing_in_kernel(self.replica).is_empty())
    }

    pub(crate) fn is_secondary_elsewhere(&self) -> bool {
        self.is_state_fully_known()
            && !self.links.is_empty()
            && self.links.iter().all(DrbdLink::is_secondary)
    }

    pub(crate) fn is_secondary_everywhere(&self) -> bool {
        self.replica.role == Role::Secondary && self.is_secondary_elsewhere()
    }
}

/// Whether a domain is useless once the other host of its migration is dead, so that `failover`
/// removes it. The caller must hold the domU's lock, so that no `xl migrate` continues with it.
pub(crate) fn is_useless_migration_domain(domain: &Domain, entry: &StateEntry) -> bool {
    let is_unused_incoming = entry.state.is_incoming() && has_never_run(&entry.domu, domain);
    is_unused_incoming || is_migrated_away_domain(domain, entry)
}

/// Whether this is an incoming domain that has never run. `xl` renames it and lets it run only when
/// its memory is complete and the sender has permitted it.
pub(super) fn has_never_run(domu: &DomuName, domain: &Domain) -> bool {
    let state = &domain.state;
    domain.name == domu.incoming_name() && state.paused && state.shutdown.is_none() && !state.dying
}

/// Whether this is the domain that is left here when the target of a migration dies at the end.
/// `xl` gives it this name when the target has received everything, and then the target runs. So
/// this domain is older than the disks.
pub(super) fn is_migrated_away_domain(domain: &Domain, entry: &StateEntry) -> bool {
    entry.state == MigrationState::Leaving
        && domain.name == entry.domu.migrated_away_name()
        && domain.state.is_suspended()
        && !domain.state.dying
}

impl DomuSnapshot {
    /// The process that migrates, recovers or starts the domU.
    pub fn lock_holder(&self) -> Option<&LockHolder> {
        self.locked_by
            .as_ref()
            .or(self.receive_lock_holder.as_ref())
    }

    /// Like `lock_holder`, but a receiver does not count if DRBD is not connected to its sender:
    /// that migration cannot succeed any more.
    pub fn active_lock_holder(&self) -> Option<&LockHolder> {
        if let Some(entry) = &self.state_entry
            && entry.state.is_in_flight()
            && self
                .all_replicas()
                .any(|resource| resource.is_cut_off_from(&entry.host))
        {
            return self.locked_by.as_ref();
        }
        self.lock_holder()
    }

    /// Whether dual-primary mode is enabled for a migration, not by drbd.conf.
    pub(crate) fn is_dual_primary_enabled(&self) -> bool {
        self.replicas
            .iter()
            .any(ResourceSnapshot::is_temporarily_dual_primary)
    }

    pub(crate) fn is_in_migration(&self) -> bool {
        DomuOnHost::of(self).is_in_migration()
    }

    pub(crate) fn is_at_home(&self) -> bool {
        DomuOnHost::of(self).is_home()
    }

    pub(crate) fn is_stopped_everywhere(&self) -> bool {
        DomuOnHost::of(self).is_stopped_everywhere()
    }

    pub(crate) fn seems_stopped_everywhere(&self) -> bool {
        DomuOnHost::of(self).seems_stopped_everywhere()
    }
}

impl ResourceSnapshot {
    pub fn links(&self) -> Vec<DrbdLink<'_>> {
        links(&self.replica, Some(&self.configured))
    }

    /// The connections to that host. If none is known to lead there, any of them may: the table
    /// can have the host under another name than drbd.conf.
    pub(crate) fn links_towards(&self, host: &HostName) -> Vec<DrbdLink<'_>> {
        let mut links = self.links();
        links.retain(|link| link.peer.is_some());
        if links.iter().any(|link| link.leads_to(host)) {
            links.retain(|link| link.leads_to(host));
        }
        links
    }

    /// Whether the resource is up, but not connected to that host. The kernel may have no
    /// connection for it at all.
    fn is_cut_off_from(&self, host: &HostName) -> bool {
        let links = self.links_towards(host);
        self.replica.is_up() && (links.is_empty() || !links.iter().all(DrbdLink::is_connected))
    }
}
