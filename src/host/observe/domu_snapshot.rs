//! Takes the [`DomuSnapshot`] of one domU on this host.

use crate::core::asked::Asked;
use crate::core::drbd::{DrbdVersion, Role};
use crate::core::migrate_options::{self, Checked};
use crate::core::names::{DomuName, ResourceName, unique};
use crate::core::needs::Needs;
use crate::core::snapshot::DiskSnapshot;
use crate::core::snapshot::resources_of;
use crate::core::snapshot::{
    CopyName, Crash, DomainSnapshot, DomuSnapshot, PROTOCOL, ResourceSnapshot, copy_name,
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

/// What a snapshot is for. Programs that this does not need are not run.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    General,
    /// This process holds the lock of the domU, and migrates it to another host. Then the free
    /// memory of this host does not matter, nor do the block devices, which only a peer needs.
    Sending,
    /// The domU has just arrived, and is only to be checked.
    Arrival,
}

fn has_third_host(resource: &ResourceSnapshot) -> bool {
    resource.configured.peers.len() > 1
}

impl HostState {
    /// The full snapshot of one domU. `known` has the resources that another host says the domU
    /// has.
    pub(crate) fn snapshot(
        &self,
        system: &dyn System,
        domu: &DomuName,
        known: &[ResourceName],
        purpose: Purpose,
    ) -> Result<DomuSnapshot, InspectError> {
        let mut snapshot = self.snapshot_to_permit(system, domu, known);
        let has_domain = !snapshot.copies.is_empty();
        self.read_together(system, domu, has_domain, purpose)?;
        if purpose == Purpose::Sending {
            // The holder of the lock is this process itself.
            snapshot.busy = None;
        }
        if purpose != Purpose::Arrival {
            let info = self.info.get().map(|info| info.xen.clone());
            let version = info.or_else(|| xen::version(system));
            snapshot.xen = version.unwrap_or_default();
        }
        self.inspect_domain_details(system, purpose, &mut snapshot);
        let mut copies = snapshot.copies.iter();
        if purpose == Purpose::Sending && copies.any(|copy| copy.kind.as_deref() == Some("pv")) {
            // Only `xl info` says whether it can be migrated live.
            self.info(system)?;
        }
        if purpose != Purpose::Arrival {
            let (config, disks) = self.config(system, domu);
            snapshot.config = Asked::Yes(config);
            if !has_domain {
                snapshot.disks = Asked::Yes(disks);
            }
        }
        // The resources: those of its disks, those whose options a migration has changed, and the
        // `known` ones.
        let open = snapshot.state_entry.iter().flat_map(|entry| &entry.open);
        let of_disks = snapshot
            .disks
            .iter()
            .filter_map(|disk| disk.resource.as_ref());
        let names = unique(of_disks.chain(open).chain(known)).into_iter();
        let replicas = names.filter_map(|name| {
            self.drbd
                .replica_with_options_from(system, name, self.options.get())
        });
        snapshot.replicas = replicas.collect();
        // The config may name resources that the running domain does not use.
        if let Asked::Yes(Some(config)) = &mut snapshot.config
            && let Some(boot) = &mut config.boot
        {
            for name in resources_of(&boot.disks) {
                if !snapshot
                    .replicas
                    .iter()
                    .any(|resource| resource.replica.resource == *name)
                {
                    boot.other_replicas
                        .extend(self.drbd.replica_without_options(name));
                }
            }
        }
        let of_config = snapshot.boot().into_iter().flat_map(|boot| &boot.disks);
        snapshot.shared_replicas = self.shared_replicas(snapshot.disks.iter().chain(of_config));
        if purpose != Purpose::Arrival {
            snapshot.disk_users = self.rivals(system, &snapshot);
        }
        snapshot.guests_while_disconnected = self.guests_while_disconnected(system, |name| {
            snapshot.shared_replica(name).is_some()
                || snapshot.replica(name).is_some() && self.is_below_a_guest(system, name)
        });
        let with_thirds = snapshot
            .all_replicas()
            .filter(|resource| has_third_host(resource));
        let with_thirds: Vec<_> = with_thirds
            .map(|resource| resource.replica.resource.clone())
            .collect();
        if purpose != Purpose::Arrival && !with_thirds.is_empty() {
            snapshot.dead_hosts = self
                .drbd
                .still_dead(system, |name| with_thirds.contains(name));
            for name in &with_thirds {
                let hosts = self.drbd.hosts_behind(system, name).into_iter();
                snapshot
                    .ahead_of
                    .extend(hosts.map(|host| (name.clone(), host)));
            }
        }
        // For many domUs, a caller that needs the data generations reads them all together.
        if purpose != Purpose::Arrival && !self.is_for_many {
            self.drbd
                .add_generations(system, generations::replicas_of(&mut snapshot));
        }
        if snapshot.shows_no_trace() && snapshot.busy.is_none() {
            snapshot.old_data = generations::old_data_of_domu(system, &snapshot);
        }
        snapshot.is_rebooting = self.toolstack == Toolstack::Xl
            && snapshot.running().is_none()
            && (xen::is_restarting(system, domu.as_str()) || self.is_back(system, &snapshot));
        if snapshot.state_entry.is_none() && snapshot.is_at_home() && snapshot.shows_no_trace() {
            let boot_state = autostart_files::try_boot_state(system);
            snapshot.was_shut_down =
                boot_state.is_ok_and(|boot_state| boot_state.has_run_here(domu));
        }
        // If the domU migrated, another domU here would lose these resources. Without a domain here
        // there is nothing to migrate.
        if has_domain && purpose != Purpose::Arrival || self.is_for_many {
            snapshot.shared = Asked::Yes(self.shared(system, domu, &snapshot.replicas));
        }
        let mut offers = self.offers.get_or_init(|| details::offers(system)).clone();
        offers.bridges.clone_from(self.bridges(system));
        if let Some(info) = self.info.get() {
            let caps = info.virt_caps.as_ref();
            snapshot.pv_live = caps.map(|caps| caps.iter().any(|c| c == "shadow"));
            snapshot.free_memory = info.free_memory_mib.unwrap_or(0);
            offers.balloon = self.balloon(system, info);
            offers.highest_cpu = info.highest_cpu;
        }
        snapshot.offers = Some(offers);
        snapshot.crash = self.last_crash(system, domu);
        Ok(snapshot)
    }

    /// Only the domains of the domU, its entry, and whether it has crashed. No program is run for
    /// it.
    pub(crate) fn snapshot_of_domains(&self, system: &dyn System, domu: &DomuName) -> DomuSnapshot {
        DomuSnapshot {
            crash: self.last_crash(system, domu),
            ..self.snapshot_to_permit(system, domu, &[])
        }
    }

    fn last_crash(&self, system: &dyn System, domu: &DomuName) -> Option<Crash> {
        match self.toolstack {
            Toolstack::Xl => xen::crash_after_arrival(system, domu.as_str()),
            Toolstack::Xm => None,
        }
    }

    /// Runs the programs that a snapshot needs beside each other, unless their answers are known.
    fn read_together(
        &self,
        system: &dyn System,
        domu: &DomuName,
        has_domain: bool,
        purpose: Purpose,
    ) -> Result<(), InspectError> {
        let ts = self.toolstack;
        let has_arrived = purpose == Purpose::Arrival;
        let wants_info = !has_arrived
            && self.info.get().is_none()
            && (purpose == Purpose::General || xen::version(system).is_none());
        let wants_longs = has_domain && !has_arrived && self.longs.get().is_none();
        let version = self.drbd.major_version;
        let wants_options = self.options.get().is_none()
            && matches!(version, Some(DrbdVersion::V84 | DrbdVersion::V9));
        let config = if has_arrived {
            None
        } else {
            self.likely_config(system, domu)
        };
        let wanted = [
            wants_info.then(|| xen::argv::info(ts)),
            wants_longs.then(|| xen::argv::list_long(ts, None)),
            wants_options.then(drbd::argv::show_all),
            config.as_ref().map(|file| file.dry_run(system, ts)),
        ];
        let calls: Vec<Call> = wanted.into_iter().flatten().collect();
        let mut answers = system.run_all(&calls, calls.len()).into_iter();
        // The answers come in the order of `wanted`, and only for the calls that were made.
        let mut next = |is_wanted: bool| answers.by_ref().take(usize::from(is_wanted)).next();
        if let Some(info) = next(wants_info) {
            let _ = self.info.set(xen::parse_info(ts, info)?);
        }
        if let Some(longs) = next(wants_longs) {
            let longs = xen::parse_all_longs(ts, longs);
            let _ = self.longs.set(longs.unwrap_or_default());
        }
        if let Some(options) = next(wants_options) {
            let _ = self.options.set(drbd::shown(options));
        }
        if let (Some(file), Some(answer)) = (&config, next(config.is_some())) {
            self.configs.learn(ts, file, answer);
        }
        Ok(())
    }

    /// What [`crate::core::migration::authorize`] needs to judge the request of a peer: without
    /// disks, options and config. No program is run for it.
    pub(crate) fn snapshot_to_permit(
        &self,
        system: &dyn System,
        domu: &DomuName,
        known: &[ResourceName],
    ) -> DomuSnapshot {
        let state_entry = self.status_file.state_entry(domu).cloned();
        let copy = |domain: &Domain| {
            Some(DomainSnapshot {
                called: copy_name(domu, &domain.name)?,
                domain: domain.clone(),
                blocks: None,
                kind: None,
                unwatched: false,
                slowed: false,
            })
        };
        let open = state_entry.iter().flat_map(|state_entry| &state_entry.open);
        let names: BTreeSet<&ResourceName> = open.chain(known).collect();
        let replicas = names
            .into_iter()
            .filter_map(|name| self.drbd.replica_without_options(name));
        let options = self.entry_options(domu);
        let ignored = options.iter().flat_map(|options| &options.ignored);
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
            xen: String::new(),
            pv_live: None,
            free_memory: 0,
            copies: self.domains.iter().filter_map(copy).collect(),
            nameless: self.domains.iter().filter(|d| d.name == "(null)").count() as u32,
            disks: Asked::No,
            replicas: replicas.collect(),
            shared_replicas: Vec::new(),
            guests_while_disconnected: BTreeMap::new(),
            disk_users: Vec::new(),
            has_unread_disks: false,
            differing_replicas: Vec::new(),
            major_version: self.drbd.major_version,
            config: Asked::No,
            shared: Asked::No,
            bridges_used: Asked::No,
            interfaces: self.interfaces.clone(),
            no_block_drbd: system.access(Path::new(inventory::BLOCK_DRBD)).is_err(),
            shutting_down: shutdown_mark::why_shutting_down(system).is_some(),
            may_go_down: shutdown_mark::may_go_down(system),
            was_just_emptied: shutdown_mark::was_just_emptied(system),
            listed: self.table.entry(domu).map(|e| e.hosts.clone()),
            busy: system.lock_holder(&lock_name(domu)),
            receiving: system.lock_holder(&receive_lock_name(domu)),
            read_errors: self.drbd.read_errors.clone(),
            maintenance: maintenance::mark(system),
            notes: Some(domu_notes::read(system, domu).unwrap_or_default()),
            old_data: Vec::new(),
            was_shut_down: false,
            has_no_key: !ssh::has_key(system, &self.host),
            dead_hosts: Vec::new(),
            ahead_of: Vec::new(),
            wire: Some(WireAbilities {
                frames: true,
                aes: system.has_aes(),
                zstd: true,
            }),
            needs: Needs::default(),
            offers: None,
            ignored: ignored.map(ToString::to_string).collect(),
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

    /// Like `snapshot_to_permit`, with the resources of these disks.
    pub(crate) fn snapshot_with_disks(
        &self,
        system: &dyn System,
        domu: &DomuName,
        disks: &[DiskSnapshot],
    ) -> DomuSnapshot {
        let own: Vec<_> = resources_of(disks).into_iter().cloned().collect();
        DomuSnapshot {
            shared_replicas: self.shared_replicas(disks),
            ..self.snapshot_to_permit(system, domu, &own)
        }
    }

    /// The options of the domU's entry in the table. An entry with an error has none.
    fn entry_options(&self, domu: &DomuName) -> Option<Checked> {
        migrate_options::check(self.toolstack, &self.table.entry(domu)?.options).ok()
    }

    /// Adds what the toolstack has stored of each domain.
    fn inspect_domain_details(
        &self,
        system: &dyn System,
        purpose: Purpose,
        snapshot: &mut DomuSnapshot,
    ) {
        let is_primary = snapshot
            .replicas
            .iter()
            .all(|r| r.replica.role == Role::Primary);
        for copy in &mut snapshot.copies {
            let (ts, id) = (self.toolstack, copy.domain.id);
            let is_plain = copy.called == CopyName::Plain;
            if purpose != Purpose::Sending && !self.is_for_many {
                let blocks = xen::block_devices(system, ts, id);
                if let Err(error) = &blocks
                    && is_plain
                    && !matches!(error, XenError::UnknownDomain(_))
                {
                    snapshot.read_errors.push(error.to_string());
                }
                copy.blocks = blocks.ok();
            }
            copy.unwatched = ts == Toolstack::Xl && xen::is_unwatched(system, &copy.domain);
            copy.slowed = caps::is_set(system, &snapshot.domu, copy.domain.id);
            // After an arrival, the details below only serve to explain a block device that is not
            // connected (state 4) or a resource that is not Primary. An HVM guest need not connect
            // its block devices, and the domU may not use that resource.
            let mut blocks = copy.blocks.iter().flatten();
            if purpose == Purpose::Arrival && is_primary && blocks.all(|block| block.state == 4) {
                continue;
            }
            match self.long(system, id) {
                Ok(long) => {
                    copy.domain.uuid = xen::uuid(system, ts, &snapshot.xen, &long);
                    copy.kind = long.kind;
                    if snapshot.disks.known().is_none_or(Vec::is_empty) {
                        let disks =
                            self.running_disks(system, &long.disks, &mut snapshot.read_errors);
                        snapshot.disks = Asked::Yes(disks);
                    }
                    snapshot.bridges_used = Asked::Yes(long.bridges);
                    snapshot.needs = long.needs;
                    // A boot file that is missing here too is not required of another host.
                    let exists = |path: &String| system.access(Path::new(path)).is_ok();
                    snapshot.needs.boot_files.retain(exists);
                }
                Err(error) if is_plain && copy.domain.state.executes() => {
                    snapshot.read_errors.push(error.to_string());
                }
                Err(_) => {}
            }
        }
    }

    /// The other domUs that run here and use these resources.
    fn shared(
        &self,
        system: &dyn System,
        domu: &DomuName,
        replicas: &[ResourceSnapshot],
    ) -> Vec<(ResourceName, DomuName)> {
        let mut shared = Vec::new();
        for (domain, disks) in self.domains_with_disks(system) {
            let is_other = copy_name(domu, &domain.name).is_none();
            let Some(user) = domain.name.parse::<DomuName>().ok().filter(|_| is_other) else {
                continue;
            };
            for resource in unique([resources_of(disks), resources_below(disks)].concat()) {
                if replicas.iter().any(|r| r.replica.resource == *resource) {
                    shared.push((resource.clone(), user.clone()));
                }
            }
        }
        shared
    }

    /// Each domain with its disks. They are matched by id, because up to Xen 4.4 `xl list -l`
    /// prints the name that a domain was created with.
    pub(crate) fn domains_with_disks(
        &self,
        system: &dyn System,
    ) -> impl Iterator<Item = (&Domain, &[DiskSnapshot])> {
        let all = self.domain_disks.get_or_init(|| {
            let read = |long: &xen::Long| {
                Some(DisksOfDomain {
                    id: long.id?,
                    disks: self.present_disks(system, &long.disks),
                })
            };
            self.longs(system).iter().filter_map(read).collect()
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
    fn long(&self, system: &dyn System, id: u32) -> Result<xen::Long, XenError> {
        let mut longs = self.longs(system).iter();
        // `xl list -l` leaves out a domain that it cannot read. Asked for that one alone, it says
        // why.
        match longs.find(|long| long.id == Some(id)) {
            Some(long) => Ok(long.clone()),
            None => xen::long(system, self.toolstack, id),
        }
    }

    /// What the toolstack has stored of all domains (`xl list -l`). Empty if that cannot be read.
    pub(super) fn longs(&self, system: &dyn System) -> &[xen::Long] {
        let call = xen::argv::list_long(self.toolstack, None);
        let read = || xen::parse_all_longs(self.toolstack, system.run(&call)).unwrap_or_default();
        self.longs.get_or_init(read)
    }
}
