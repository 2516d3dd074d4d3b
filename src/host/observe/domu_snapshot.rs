//! Takes the [`DomuSnapshot`] of one domU on this host: its domains, config, disks and replicas.
//! Migrations and starts decide by these snapshots, and peers ask for them.
//!
//! [`HostState::minimal_snapshot`] has what is known without running Xen's or DRBD's tools.
//! [`HostState::snapshot`] begins with that and adds the rest step by step, as far as the
//! [`SnapshotPurpose`] needs it. What the tools print is cached in the [`HostState`], so the
//! snapshots of several domUs share it.

use crate::core::asked::IfRequested;
use crate::core::drbd::{DrbdVersion, Role};
use crate::core::migrate_options::{self, CheckedOptions};
use crate::core::names::{DomuName, ResourceName, unique};
use crate::core::needs::Needs;
use crate::core::snapshot::DiskSnapshot;
use crate::core::snapshot::resources_of;
use crate::core::snapshot::{
    Crash, DomainNameKind, DomainSnapshot, DomuSnapshot, PROTOCOL, ResourceSnapshot,
    domain_name_kind,
};
use crate::core::wire::WireAbilities;
use crate::core::xen::{Domain, Toolstack};
use crate::drbd;
use crate::host::observe::inspect::{DisksOfDomain, HostState, InspectError};
use crate::host::observe::shared_resources::resources_below;
use crate::host::observe::{details, generations, hostname, inventory};
use crate::host::store::caps;
use crate::host::store::domu_lock::{lock_name, receive_lock_name};
use crate::host::store::{autostart_files, domu_notes};
use crate::host::store::{maintenance, shutdown_mark};
use crate::peer::ssh;
use crate::system::{Call, System};
use crate::xen::{self, XenError};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// What a snapshot is for. Programs that the purpose does not need are not run.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum SnapshotPurpose {
    /// Everything is read.
    General,
    /// This process holds the lock of the domU, and migrates it to another host. Then the free
    /// memory of this host does not matter, nor do the block devices, which only a peer needs.
    Sending,
    /// The domU has just arrived, and only its domains and replicas are to be checked. What a start
    /// or a further migration would need is left out: the version of Xen, `xl info`, the config,
    /// the other users of its disks, absent hosts and data generations.
    Arrival,
}

fn has_third_host(resource: &ResourceSnapshot) -> bool {
    resource.configured.peers.len() > 1
}

impl HostState {
    /// The snapshot of one domU, with all that `purpose` needs. `known_resources` are the resources
    /// that another host says the domU has.
    pub(crate) fn snapshot(
        &self,
        system: &dyn System,
        domu: &DomuName,
        known_resources: &[ResourceName],
        purpose: SnapshotPurpose,
    ) -> Result<DomuSnapshot, InspectError> {
        // See `SnapshotPurpose::Arrival` for what is left out then.
        let is_arrival = purpose == SnapshotPurpose::Arrival;
        let mut snapshot = self.minimal_snapshot(system, domu, known_resources);
        let has_domain = !snapshot.domains.is_empty();
        self.prefetch_in_parallel(system, domu, has_domain, purpose)?;
        if purpose == SnapshotPurpose::Sending {
            // The holder of the lock is this process itself.
            snapshot.locked_by = None;
        }
        if !is_arrival {
            let cached = self.info.get().map(|info| info.xen_version.clone());
            let version = cached.or_else(|| xen::version(system));
            snapshot.xen_version = version.unwrap_or_default();
        }
        self.inspect_domain_details(system, purpose, &mut snapshot);
        let mut domains = snapshot.domains.iter();
        let is_pv = domains.any(|domain| domain.guest_type.as_deref() == Some("pv"));
        if purpose == SnapshotPurpose::Sending && is_pv {
            // Only `xl info` says whether a PV guest can be migrated live. This caches its answer
            // for `add_host_facts`.
            self.info(system)?;
        }
        if !is_arrival {
            let (config, disks) = self.find_config(system, domu);
            snapshot.config = IfRequested::Known(config);
            // A domain has given its disks above, and they may differ from those of the config.
            if !has_domain {
                snapshot.disks = IfRequested::Known(disks);
            }
        }

        self.add_drbd_facts(system, known_resources, purpose, &mut snapshot);
        self.add_why_not_running(system, domu, &mut snapshot);
        // If the domU migrated, another domU here would lose these resources. A report on many
        // domUs needs them even without a domain, to say who uses the disks of a stopped domU.
        let may_migrate = has_domain && !is_arrival;
        if may_migrate || self.is_for_many_domus {
            snapshot.resources_used_by_others =
                IfRequested::Known(self.other_users_of_resources(system, domu, &snapshot.replicas));
        }
        self.add_host_facts(system, &mut snapshot);
        snapshot.crash = self.last_crash(system, domu);
        Ok(snapshot)
    }

    /// Adds what DRBD shows of the domU's disks, and who else uses them. `snapshot` must have its
    /// disks and its config already.
    fn add_drbd_facts(
        &self,
        system: &dyn System,
        known_resources: &[ResourceName],
        purpose: SnapshotPurpose,
        snapshot: &mut DomuSnapshot,
    ) {
        let is_arrival = purpose == SnapshotPurpose::Arrival;
        self.add_replicas(system, known_resources, snapshot);
        self.add_other_replicas_of_config(snapshot);
        let of_config = snapshot
            .config_requirements()
            .into_iter()
            .flat_map(|requirements| &requirements.disks);
        snapshot.shared_replicas = self.shared_replicas(snapshot.disks.iter().chain(of_config));
        if !is_arrival {
            snapshot.disk_users = self.conflicting_disk_users(system, snapshot);
        }
        // The advice for a split brain must spare all guests on a resource. Besides a shared one,
        // a resource of the domU itself can have volumes or images of guests on it.
        snapshot.guests_while_disconnected = self.guests_while_disconnected(system, |name| {
            snapshot.shared_replica(name).is_some()
                || (snapshot.replica(name).is_some() && self.has_guest_on_top(system, name))
        });
        if is_arrival {
            return;
        }
        self.add_absent_hosts(system, snapshot);
        // For many domUs, a caller that needs the data generations reads them all together.
        if !self.is_for_many_domus {
            self.drbd
                .add_generations(system, generations::replicas_of(snapshot));
        }
    }

    /// Adds the replicas of the domU's resources: those of its disks, those whose options a
    /// migration has changed, and the `known_resources`.
    fn add_replicas(
        &self,
        system: &dyn System,
        known_resources: &[ResourceName],
        snapshot: &mut DomuSnapshot,
    ) {
        let with_changed_options = snapshot
            .state_entry
            .iter()
            .flat_map(|entry| &entry.resources_to_restore);
        let of_disks = snapshot
            .disks
            .iter()
            .filter_map(|disk| disk.resource.as_ref());
        let names = unique(of_disks.chain(with_changed_options).chain(known_resources)).into_iter();
        let replicas = names.filter_map(|name| {
            self.drbd
                .replica_with_options_from(system, name, self.drbd_options.get())
        });
        snapshot.replicas = replicas.collect();
    }

    /// Adds the replicas that only the config names, because the running domain does not use them.
    fn add_other_replicas_of_config(&self, snapshot: &mut DomuSnapshot) {
        if let IfRequested::Known(Some(config)) = &mut snapshot.config
            && let Some(requirements) = &mut config.requirements
        {
            for name in resources_of(&requirements.disks) {
                if !snapshot
                    .replicas
                    .iter()
                    .any(|resource| resource.replica.resource == *name)
                {
                    requirements
                        .other_replicas
                        .extend(self.drbd.replica_without_options(name));
                }
            }
        }
    }

    /// For the resources with more than two hosts, adds the hosts that count as dead, and the
    /// absent hosts that the disk here has gone on without.
    /// Only there can a connected peer need to know what this host knows about an absent one.
    fn add_absent_hosts(&self, system: &dyn System, snapshot: &mut DomuSnapshot) {
        let with_thirds = snapshot
            .all_replicas()
            .filter(|resource| has_third_host(resource));
        let with_thirds: Vec<_> = with_thirds
            .map(|resource| resource.replica.resource.clone())
            .collect();
        if !with_thirds.is_empty() {
            snapshot.dead_hosts = self
                .drbd
                .valid_dead_declarations(system, |name| with_thirds.contains(name));
            for name in &with_thirds {
                let hosts = self.drbd.hosts_behind(system, name).into_iter();
                snapshot
                    .ahead_of_absent_hosts
                    .extend(hosts.map(|host| (name.clone(), host)));
            }
        }
    }

    /// Adds what is known about a domU that does not run here: whether its disks have data that a
    /// failover has abandoned, whether it is rebooting, and whether it was shut down at home.
    fn add_why_not_running(
        &self,
        system: &dyn System,
        domu: &DomuName,
        snapshot: &mut DomuSnapshot,
    ) {
        // A command that holds the domU's lock may be changing its disks.
        if snapshot.seems_stopped_everywhere() && snapshot.locked_by.is_none() {
            snapshot.old_data = generations::old_data_of_domu(system, snapshot);
        }
        // A guest that reboots has no running domain for a moment, and must not count as stopped.
        snapshot.is_rebooting = self.toolstack == Toolstack::Xl
            && snapshot.running_domain().is_none()
            && (xen::is_restarting(system, domu.as_str())
                || self.has_just_rebooted(system, snapshot));
        // The boot state tells a domU that was shut down from one that has not run since the boot.
        // With a state entry, its domain here may have ended by a migration instead.
        if snapshot.state_entry.is_none()
            && snapshot.is_at_home()
            && snapshot.seems_stopped_everywhere()
        {
            let boot_state = autostart_files::try_boot_state(system);
            snapshot.was_shut_down =
                boot_state.is_ok_and(|boot_state| boot_state.has_run_here(domu));
        }
    }

    /// Adds what this host offers to a domU, such as bridges, memory and CPUs. The facts from
    /// `xl info` are added only if its answer is cached.
    fn add_host_facts(&self, system: &dyn System, snapshot: &mut DomuSnapshot) {
        let mut offers = self.offers.get_or_init(|| details::offers(system)).clone();
        offers.bridges.clone_from(self.bridges(system));
        if let Some(info) = self.info.get() {
            // Xen needs shadow paging to migrate a PV guest live.
            let caps = info.virt_caps.as_ref();
            snapshot.can_live_migrate_pv = caps.map(|caps| caps.iter().any(|c| c == "shadow"));
            snapshot.free_memory = info.free_memory_mib.unwrap_or(0);
            offers.balloon = self.balloon(system, info);
            offers.highest_cpu = info.highest_cpu;
        }
        snapshot.offers = Some(offers);
    }

    /// Only the domains of the domU, its entry, and whether it has crashed. No program is run for
    /// it.
    pub(crate) fn snapshot_of_domains(&self, system: &dyn System, domu: &DomuName) -> DomuSnapshot {
        DomuSnapshot {
            crash: self.last_crash(system, domu),
            ..self.minimal_snapshot(system, domu, &[])
        }
    }

    fn last_crash(&self, system: &dyn System, domu: &DomuName) -> Option<Crash> {
        match self.toolstack {
            Toolstack::Xl => xen::crash_after_arrival(system, domu.as_str()),
            Toolstack::Xm => None,
        }
    }

    /// Runs the programs that a snapshot needs in parallel, and caches their answers. A program
    /// whose answer is cached already is not run.
    fn prefetch_in_parallel(
        &self,
        system: &dyn System,
        domu: &DomuName,
        has_domain: bool,
        purpose: SnapshotPurpose,
    ) -> Result<(), InspectError> {
        let toolstack = self.toolstack;
        let has_arrived = purpose == SnapshotPurpose::Arrival;
        // A sender does not need the free memory. It runs `xl info` here only for the version of
        // Xen, if sysfs does not have that.
        let wants_info = !has_arrived
            && self.info.get().is_none()
            && (purpose == SnapshotPurpose::General || xen::version(system).is_none());
        let wants_domain_details =
            has_domain && !has_arrived && self.domain_details.get().is_none();
        let version = self.drbd.major_version;
        let wants_options = self.drbd_options.get().is_none()
            && matches!(version, Some(DrbdVersion::V84 | DrbdVersion::V9));
        let config = if has_arrived {
            None
        } else {
            self.unparsed_config_named_after(system, domu)
        };
        let wanted = [
            wants_info.then(|| xen::argv::info(toolstack)),
            wants_domain_details.then(|| xen::argv::list_long(toolstack, None)),
            wants_options.then(drbd::argv::show_all),
            config
                .as_ref()
                .map(|file| file.dry_run_call(system, toolstack)),
        ];
        let calls: Vec<Call> = wanted.into_iter().flatten().collect();
        let mut answers = system.run_all(&calls, calls.len()).into_iter();
        // The answers come in the order of `wanted`, and only for the calls that were made.
        let mut next_answer_if = |is_wanted: bool| if is_wanted { answers.next() } else { None };
        if let Some(info) = next_answer_if(wants_info) {
            let _ = self.info.set(xen::parse_info(toolstack, info)?);
        }
        if let Some(domain_details) = next_answer_if(wants_domain_details) {
            let domain_details = xen::parse_all_stored_configs(toolstack, domain_details);
            let _ = self.domain_details.set(domain_details.unwrap_or_default());
        }
        if let Some(options) = next_answer_if(wants_options) {
            let _ = self.drbd_options.set(drbd::parse_show_all(options));
        }
        if let (Some(file), Some(answer)) = (&config, next_answer_if(config.is_some())) {
            self.config_reader
                .cache_dry_run_output(toolstack, file, answer);
        }
        Ok(())
    }

    /// A snapshot without disks, DRBD's options and the config, for which neither Xen's nor DRBD's
    /// tools are run. It is enough for [`crate::core::migration::authorize`] to judge the request
    /// of a peer.
    pub(crate) fn minimal_snapshot(
        &self,
        system: &dyn System,
        domu: &DomuName,
        known_resources: &[ResourceName],
    ) -> DomuSnapshot {
        let state_entry = self.status_file.state_entry(domu).cloned();
        let snapshot_of_domain = |domain: &Domain| {
            Some(DomainSnapshot {
                name_kind: domain_name_kind(domu, &domain.name)?,
                domain: domain.clone(),
                block_devices: None,
                guest_type: None,
                has_lost_xl_monitor: false,
                has_migration_cap: false,
            })
        };
        let with_changed_options = state_entry
            .iter()
            .flat_map(|state_entry| &state_entry.resources_to_restore);
        let names: BTreeSet<&ResourceName> = with_changed_options.chain(known_resources).collect();
        let replicas = names
            .into_iter()
            .filter_map(|name| self.drbd.replica_without_options(name));
        let options = self.entry_options(domu);
        let ignored = options.iter().flat_map(|options| &options.ignored_checks);
        DomuSnapshot {
            protocol: PROTOCOL,
            version: env!("CARGO_PKG_VERSION").to_string(),
            host: self.host.clone(),
            fqdn: self
                .fqdn
                .get_or_init(|| hostname::fqdn(system, &self.host))
                .clone(),
            domu: domu.clone(),
            toolstack: self.toolstack,
            xen_version: String::new(),
            can_live_migrate_pv: None,
            free_memory: 0,
            domains: self.domains.iter().filter_map(snapshot_of_domain).collect(),
            nameless_domain_count: self.domains.iter().filter(|d| d.name == "(null)").count()
                as u32,
            disks: IfRequested::NotRequested,
            replicas: replicas.collect(),
            shared_replicas: Vec::new(),
            guests_while_disconnected: BTreeMap::new(),
            disk_users: Vec::new(),
            has_unread_disks: false,
            differing_replicas: Vec::new(),
            major_version: self.drbd.major_version,
            config: IfRequested::NotRequested,
            resources_used_by_others: IfRequested::NotRequested,
            bridges_used: IfRequested::NotRequested,
            interfaces: self.interfaces.clone(),
            no_block_drbd: system.access(Path::new(inventory::BLOCK_DRBD)).is_err(),
            shutting_down: shutdown_mark::why_shutting_down(system).is_some(),
            may_go_down: shutdown_mark::may_go_down(system),
            was_just_emptied: shutdown_mark::was_just_emptied(system),
            table_hosts: self.table.entry(domu).map(|e| e.hosts.clone()),
            locked_by: system.lock_holder(&lock_name(domu)),
            receive_lock_holder: system.lock_holder(&receive_lock_name(domu)),
            read_errors: self.drbd.read_errors.clone(),
            maintenance: maintenance::description(system),
            notes: Some(domu_notes::read(system, domu).unwrap_or_default()),
            old_data: Vec::new(),
            was_shut_down: false,
            has_no_key: !ssh::has_key(system, &self.host),
            dead_hosts: Vec::new(),
            ahead_of_absent_hosts: Vec::new(),
            wire_abilities: Some(WireAbilities {
                frames: true,
                aes: system.has_aes(),
                zstd: true,
            }),
            needs: Needs::default(),
            offers: None,
            ignored_checks: ignored.map(ToString::to_string).collect(),
            max_pause: self
                .table
                .entry(domu)
                .and_then(|entry| migrate_options::written_max_pause(&entry.options))
                .map(str::to_string),
            crash: None,
            is_rebooting: false,
            state_entry,
        }
    }

    /// Like `minimal_snapshot`, with the resources of these disks.
    pub(crate) fn minimal_snapshot_for_disks(
        &self,
        system: &dyn System,
        domu: &DomuName,
        disks: &[DiskSnapshot],
    ) -> DomuSnapshot {
        let own: Vec<_> = resources_of(disks).into_iter().cloned().collect();
        DomuSnapshot {
            shared_replicas: self.shared_replicas(disks),
            ..self.minimal_snapshot(system, domu, &own)
        }
    }

    /// The options of the domU's entry in the table. An entry with an error has none.
    fn entry_options(&self, domu: &DomuName) -> Option<CheckedOptions> {
        migrate_options::check(self.toolstack, &self.table.entry(domu)?.options).ok()
    }

    /// Adds what the toolstack has stored of each domain.
    fn inspect_domain_details(
        &self,
        system: &dyn System,
        purpose: SnapshotPurpose,
        snapshot: &mut DomuSnapshot,
    ) {
        let are_all_primary = snapshot
            .replicas
            .iter()
            .all(|r| r.replica.role == Role::Primary);
        for observed in &mut snapshot.domains {
            let (toolstack, id) = (self.toolstack, observed.domain.id);
            let has_plain_name = observed.name_kind == DomainNameKind::Plain;
            // The block devices are only needed to check a domU at the end of its migration, on its
            // target. Neither the source nor a report on many domUs does that.
            if purpose != SnapshotPurpose::Sending && !self.is_for_many_domus {
                let blocks = xen::block_devices(system, toolstack, id);
                // It is no error if the domain has ended since it was listed, or if it is a
                // temporary one of a migration, such as `web--incoming`.
                if let Err(error) = &blocks
                    && has_plain_name
                    && !matches!(error, XenError::UnknownDomain(_))
                {
                    snapshot.read_errors.push(error.to_string());
                }
                observed.block_devices = blocks.ok();
            }
            observed.has_lost_xl_monitor =
                toolstack == Toolstack::Xl && xen::has_lost_monitor(system, &observed.domain);
            observed.has_migration_cap = caps::is_set(system, &snapshot.domu, observed.domain.id);
            // After an arrival, the details below are read only if a block device is not connected
            // or a resource is not Primary. They may show that this is harmless: an HVM guest need
            // not connect its block devices, and the domU may not use that resource.
            let mut blocks = observed.block_devices.iter().flatten();
            if purpose == SnapshotPurpose::Arrival
                && are_all_primary
                && blocks.all(|block| block.is_connected())
            {
                continue;
            }
            match self.details_of_domain(system, id) {
                Ok(stored) => {
                    observed.domain.uuid =
                        xen::uuid(system, toolstack, &snapshot.xen_version, &stored);
                    observed.guest_type = stored.kind;
                    // Of several domains, the first that has disks gives them.
                    if snapshot.disks.known().is_none_or(Vec::is_empty) {
                        let disks =
                            self.running_disks(system, &stored.disks, &mut snapshot.read_errors);
                        snapshot.disks = IfRequested::Known(disks);
                    }
                    snapshot.bridges_used = IfRequested::Known(stored.bridges);
                    snapshot.needs = stored.needs;
                    // A boot file that is missing here too is not required of another host.
                    let exists = |path: &String| system.access(Path::new(path)).is_ok();
                    snapshot.needs.boot_files.retain(exists);
                }
                // Only the domain that runs the domU has to be readable. Any other may be in the
                // middle of its creation or its end.
                Err(error) if has_plain_name && observed.domain.state.is_executing() => {
                    snapshot.read_errors.push(error.to_string());
                }
                Err(_) => {}
            }
        }
    }

    /// The other domUs that run here and use these resources.
    fn other_users_of_resources(
        &self,
        system: &dyn System,
        domu: &DomuName,
        replicas: &[ResourceSnapshot],
    ) -> Vec<(ResourceName, DomuName)> {
        let mut users = Vec::new();
        for (domain, disks) in self.domains_with_disks(system) {
            let is_own_domain = domain_name_kind(domu, &domain.name).is_some();
            if is_own_domain {
                continue;
            }
            let Ok(user) = domain.name.parse::<DomuName>() else {
                continue;
            };
            for resource in unique([resources_of(disks), resources_below(disks)].concat()) {
                if replicas.iter().any(|r| r.replica.resource == *resource) {
                    users.push((resource.clone(), user.clone()));
                }
            }
        }
        users
    }

    /// Each domain with its disks. They are matched by id, because up to Xen 4.4 `xl list -l`
    /// prints the name that a domain was created with.
    pub(crate) fn domains_with_disks(
        &self,
        system: &dyn System,
    ) -> impl Iterator<Item = (&Domain, &[DiskSnapshot])> {
        let all = self.domain_disks.get_or_init(|| {
            let read = |stored: &xen::StoredDomainConfig| {
                Some(DisksOfDomain {
                    id: stored.id?,
                    disks: self.disks_without_guesses(system, &stored.disks),
                })
            };
            self.details_of_all_domains(system)
                .iter()
                .filter_map(read)
                .collect()
        });
        all.iter().filter_map(|of_domain| {
            let domain = self
                .domains
                .iter()
                .find(|domain| domain.id == of_domain.id)?;
            Some((domain, of_domain.disks.as_slice()))
        })
    }

    /// What the toolstack has stored of a domain.
    fn details_of_domain(
        &self,
        system: &dyn System,
        id: u32,
    ) -> Result<xen::StoredDomainConfig, XenError> {
        let mut all_domains = self.details_of_all_domains(system).iter();
        // `xl list -l` leaves out a domain that it cannot read. Asked for that one alone, it says
        // why.
        match all_domains.find(|stored| stored.id == Some(id)) {
            Some(stored) => Ok(stored.clone()),
            None => xen::stored_config(system, self.toolstack, id),
        }
    }

    /// What the toolstack has stored of all domains (`xl list -l`). Empty if that cannot be read.
    pub(super) fn details_of_all_domains(&self, system: &dyn System) -> &[xen::StoredDomainConfig] {
        let call = xen::argv::list_long(self.toolstack, None);
        let read =
            || xen::parse_all_stored_configs(self.toolstack, system.run(&call)).unwrap_or_default();
        self.domain_details.get_or_init(read)
    }
}
