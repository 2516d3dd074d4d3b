//! Gathers what this host shows of its domUs, for `status` here and for the requests of other
//! hosts.
//!
//! [`LocalStatus`] is this host's inventory with a snapshot of each *listed* domU: those that were
//! named, or else those of `shown_domus`. Its methods also find the problems that belong to no
//! listed domU. [`full_inventory`] puts both into one answer, for commands that ask several hosts.

use super::boot_domus;
use super::table_faults::table_faults;
use crate::core::advice::Note;
use crate::core::command::OwnCommand;
use crate::core::damage::OwnFile;
use crate::core::domu_config::BOOT_FOLDER;
use crate::core::drbd::{Replica, Role};
use crate::core::fleet::{Domu, Fleet, links};
use crate::core::inventory::{HostProblem, Inventory, InventoryScope, UnmanagedDomain, domu_of};
use crate::core::migrate_tab;
use crate::core::migration::split_brain::{self, ResourceProblem};
use crate::core::names::{DomuName, HostName, ResourceName, join};
use crate::core::snapshot::DomuSnapshot;
use crate::core::status_file::MigrationState;
use crate::core::storage::shared::SharedSplitBrain;
use crate::core::storage::why_unmanaged;
use crate::fleet::own_inventory;
use crate::host::context::Context;
use crate::host::observe::generations;
use crate::host::observe::inspect::{self, HostState, InspectError, SnapshotPurpose};
use crate::host::observe::login_sessions;
use crate::host::store::{audit, domu_lists, settings};
use crate::msg;
use crate::system::{SleepEnd, System};
use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

/// This host as a fleet whose other hosts were not asked.
pub(crate) struct LocalStatus {
    pub host_state: HostState,
    pub fleet: Fleet,
    /// The domUs that were inspected.
    names: Vec<DomuName>,
}

impl LocalStatus {
    /// Inspects these domUs, or all that `status` lists if there are no names.
    pub(crate) fn inspect(
        context: Context<'_>,
        named: &[DomuName],
    ) -> Result<LocalStatus, InspectError> {
        inspect_when_settled(context, |host_state| {
            LocalStatus::of(context, host_state, named)
        })
    }

    /// Like `inspect`, without waiting for a migration that is about to begin or to end.
    pub(crate) fn of(
        context: Context<'_>,
        host_state: HostState,
        named: &[DomuName],
    ) -> Result<LocalStatus, InspectError> {
        let host_state = host_state.prefetch_for_many_domus(context.system);
        let names = if named.is_empty() {
            shown_domus(context, &host_state)
        } else {
            named.to_vec()
        };
        let (mut status, snapshot_error) =
            LocalStatus::new(context, host_state, names, &InventoryScope::default())?;
        if named.is_empty() {
            status.find_unmanaged_domains(context.system);
        }
        match snapshot_error {
            Some(error) => Err(error),
            None => Ok(status),
        }
    }

    /// Takes the inventory, and a snapshot of each of `names`. A snapshot that fails is left out,
    /// and the first such error is returned beside the status.
    fn new(
        context: Context<'_>,
        host_state: HostState,
        names: Vec<DomuName>,
        scope: &InventoryScope,
    ) -> Result<(LocalStatus, Option<InspectError>), InspectError> {
        let mut inventory = own_inventory::of(context, host_state.clone(), scope, None)?;
        // On a shared resource DRBD's roles do not show who uses a disk, so the users are listed.
        if host_state.has_shared_guests(context.system) {
            inventory.disk_users = host_state.disk_users(context.system).to_vec();
        }
        let mut error = None;
        for domu in &names {
            match host_state.snapshot(context.system, domu, &[], SnapshotPurpose::General) {
                Ok(snapshot) => inventory.snapshots.push(snapshot),
                Err(why) => error = error.or(Some(why)),
            }
        }
        let status = LocalStatus {
            host_state,
            fleet: Fleet::local(inventory),
            names,
        };
        Ok((status, error))
    }

    /// Adds to the inventory the domains that xen-drbd does not manage, and why.
    fn find_unmanaged_domains(&mut self, system: &dyn System) {
        let here = &mut self.fleet.here;
        here.unmanaged_domains = unmanaged_domains(system, &self.host_state, &self.names);
        // A domU with an entry is listed, but may be unmanaged all the same: an entry alone does
        // not let it migrate, or get its DRBD monitored.
        for snapshot in &here.snapshots {
            if let Some(why) = snapshot.why_tied_to_this_host() {
                let name = snapshot.domu.to_string();
                here.unmanaged_domains.push(UnmanagedDomain { name, why });
            }
        }
    }

    /// Adds what the rehearsal of another host's death needs to know of this one.
    pub(crate) fn add_capacity(&mut self, system: &dyn System) {
        let here = &mut self.fleet.here;
        here.capacity = Some(self.host_state.capacity(system, here));
    }

    pub(crate) fn domus(&self) -> Vec<Domu<'_>> {
        self.fleet.domus_named(&self.names)
    }

    /// The note for a host without any domU to list, as on the first day: the configs that would
    /// start at boot.
    pub(crate) fn note_of_unused_configs(&self, system: &dyn System) -> Option<Note> {
        if !self.names.is_empty() {
            return None;
        }
        let configs = self
            .fleet
            .here
            .configs
            .iter()
            .filter(|config| config.is_for_boot());
        let mut domus: Vec<&DomuName> = configs.map(|config| &config.domu).collect();
        domus.retain(|domu| {
            !self.host_state.has_domain(domu) && !self.host_state.has_moved_elsewhere(system, domu)
        });
        if domus.is_empty() {
            return None;
        }
        let what = msg!(
            "In {}, but not running here and without an entry: {}",
            BOOT_FOLDER,
            join(domus, ", ")
        );
        Some(Note::new(what, [OwnCommand::ProposeEntries.as_see()]))
    }

    /// Whether this host has anything under the domU's name, so that it is no typing error.
    pub(crate) fn knows(&self, domu: &Domu<'_>) -> bool {
        let here = domu.here();
        here.has_more_than_table_entry()
            || here.table_hosts.is_some()
            || self.host_state.table.faulty_line(&domu.name).is_some()
    }

    /// Problems with the resources of domUs that `status` does not list: a replica that is
    /// StandAlone, of a domU that migrates between other hosts, and one that is still Primary
    /// although its domU has gone.
    pub(crate) fn stray_replica_problems(&self, system: &dyn System) -> Vec<ResourceProblem> {
        let unlisted = self.replicas_of_unlisted_domus();
        let mut problems = self.standalone_problems(system, &unlisted);
        problems.extend(self.unused_primary_problems(system, &unlisted));
        problems
    }

    /// The problems of those `unlisted` replicas that are StandAlone, as after a split brain. A
    /// shared resource gets other advice than that of one domU, because each host may have the
    /// newest data of some of its guests.
    fn standalone_problems(
        &self,
        system: &dyn System,
        unlisted: &[&Replica],
    ) -> Vec<ResourceProblem> {
        let HostState { host, drbd, .. } = &self.host_state;
        let standalone = unlisted
            .iter()
            .copied()
            .filter(|replica| replica.is_standalone());
        let owned = owners(system, &self.host_state, standalone.clone());
        let mut found = Vec::new();
        for resource in
            standalone.filter_map(|replica| drbd.replica_with_options(system, &replica.resource))
        {
            let name = &resource.replica.resource;
            // A resource that allows two Primaries and that no domU owns may be shared, even if no
            // volume on it is active here.
            let may_be_shared = resource.configured.options.two_primaries
                && owned.iter().all(|(own, _)| own != name);
            if may_be_shared || self.host_state.has_guest_on_top(system, name) {
                let guests = self
                    .host_state
                    .guests_while_disconnected(system, |other| other == name);
                let mut split = SharedSplitBrain::new(name);
                split.add_host(
                    host,
                    &resource.replica,
                    Some(&resource.configured),
                    guests.get(name).map(Vec::as_slice),
                );
                found.extend(split.into_split_brain().map(ResourceProblem::from));
            } else {
                found.extend(split_brain::standalone_replica_problem(&resource, host));
            }
        }
        found
    }

    /// The problems of those `unlisted` replicas that are Primary, unless a process is working on
    /// their domU.
    fn unused_primary_problems(
        &self,
        system: &dyn System,
        unlisted: &[&Replica],
    ) -> Vec<ResourceProblem> {
        let drbd = &self.host_state.drbd;
        let mut found = Vec::new();
        let primary = unlisted
            .iter()
            .copied()
            .filter(|replica| replica.role == Role::Primary);
        let busy: HashSet<&DomuName> = self.fleet.here.busy_domus.iter().collect();
        for (name, domu) in owners(system, &self.host_state, primary) {
            if !busy.contains(&domu) {
                found.push(split_brain::unused_primary_problem(
                    &name,
                    &domu,
                    drbd.configured_resource(&name),
                ));
            }
        }
        found
    }

    /// The hosts that DRBD is not connected to, with the resources of domUs that `status` does not
    /// list. Most of these domUs run there.
    pub(crate) fn unconnected_hosts(&self) -> BTreeMap<String, Vec<&ResourceName>> {
        let mut hosts: BTreeMap<String, Vec<&ResourceName>> = BTreeMap::new();
        for replica in self.replicas_of_unlisted_domus() {
            for link in links(
                replica,
                self.host_state.drbd.configured_resource(&replica.resource),
            ) {
                if link.is_trying_to_connect() {
                    let resources = hosts.entry(link.display_name()).or_default();
                    resources.push(&replica.resource);
                }
            }
        }
        hosts
    }

    fn replicas_of_unlisted_domus(&self) -> Vec<&Replica> {
        let snapshots = &self.fleet.here.snapshots;
        let listed = snapshots.iter().flat_map(DomuSnapshot::all_replicas);
        let listed: HashSet<_> = listed.map(|resource| &resource.replica.resource).collect();
        self.host_state
            .drbd
            .replicas
            .iter()
            .filter(|replica| !listed.contains(&replica.resource))
            .collect()
    }

    /// The problems of this host that are neither in DRBD nor in the table: configs from which
    /// nothing can start at boot or that a standby lacks, damaged files, and domUs in login
    /// sessions.
    pub(crate) fn config_problems(&self, system: &dyn System) -> Vec<HostProblem> {
        let mut problems = boot_domus::unusable_configs(system, &self.host_state, &self.names);
        problems.extend(domu_lists::problems(system));
        // Lost entries are not reported if another problem already advises `init`.
        if !problems.iter().any(HostProblem::is_fixed_by_init) {
            let own = self.host_state.own_list(system);
            problems.extend(self.fleet.lost_entries_problem(&self.fleet.here, Some(own)));
        }
        for damaged in self.host_state.damaged_files(system) {
            if !damaged.is_problem_of_domu() {
                problems.push(damaged.problem);
            }
        }
        for error in settings::errors(system) {
            problems.push(HostProblem::new(error, None));
        }
        let is_shown = |domu: &DomuName| self.names.contains(domu);
        for domu in login_sessions::domus_in_login_session(system, &self.host_state, is_shown) {
            problems.push(HostProblem::of_login_session(&domu));
        }
        problems
    }

    /// The problems that belong to no domU.
    fn host_problems(&self, system: &dyn System) -> Vec<HostProblem> {
        let mut problems = self.config_problems(system);
        for stray in self.stray_replica_problems(system) {
            problems.push(HostProblem {
                resource: Some(stray.resource),
                what: stray.what,
                fix: Some(OwnCommand::RecoverAll.to_string()),
                condition: None,
                is_critical: false,
            });
        }
        for fault in table_faults(system, &self.host_state, None) {
            problems.push(HostProblem {
                resource: None,
                what: msg!("{} line {}: {}", migrate_tab::PATH, fault.line, fault.what),
                fix: None,
                condition: None,
                is_critical: false,
            });
        }
        problems
    }

    /// The snapshots that are worth sending, because they tell more than the rest of the inventory:
    /// disks that the domU's config lacks, a reboot, a lost uplink, abandoned data, or a problem.
    fn detailed_snapshots(&self) -> Vec<DomuSnapshot> {
        let here = &self.fleet.here;
        let configured: HashSet<_> = here
            .configs
            .iter()
            .flat_map(|config| config.all_resources().map(|name| (&config.domu, name)))
            .collect();
        let mut snapshots = Vec::new();
        for domu in self.domus() {
            let Some(snapshot) = domu.here().snapshot else {
                continue;
            };
            let has_other_disks = snapshot
                .all_replicas()
                .any(|resource| !configured.contains(&(&domu.name, &resource.replica.resource)));
            if has_other_disks
                || snapshot.is_rebooting
                || snapshot.lacks_an_uplink()
                || !snapshot.abandoned_data().is_empty()
                || !domu.problems().is_empty()
            {
                snapshots.push(snapshot.clone());
            }
        }
        snapshots
    }
}

/// The answer of this host to `status --fleet`, `where`, `failover` and `check`. `asker`: the peer
/// that has sent the request, or `None` on the host where the command runs.
pub(crate) fn full_inventory(
    context: Context<'_>,
    scope: &InventoryScope,
    asker: Option<&HostName>,
) -> Result<Inventory, InspectError> {
    // An inventory for `check` is made separately. Older peers expect the domUs' block devices in
    // it, which the rest of this function leaves out.
    if scope.health {
        return own_inventory::inspect(context, scope, asker);
    }
    let mut status = inspect_when_settled(context, |host_state| {
        let host_state = host_state.prefetch_for_many_domus(context.system);
        let mut names = shown_domus(context, &host_state);
        names.retain(|domu| scope.includes(domu));
        // The inventory is usable without the snapshot of a domU.
        let (status, _snapshot_error) = LocalStatus::new(context, host_state, names, scope)?;
        Ok(status)
    })?;
    let mut snapshots = status.detailed_snapshots();
    // What concerns the host as a whole is left out if only some domUs are asked for.
    let mut problems = if scope.domus.is_empty() {
        status.find_unmanaged_domains(context.system);
        status.host_problems(context.system)
    } else {
        Vec::new()
    };
    status.add_capacity(context.system);
    let mut inventory = status.fleet.here;
    own_inventory::add_failover_refusals(context.system, &status.host_state, &mut inventory);
    // An inventory lists only the resources that are up.
    inventory.replicas.retain(Replica::is_up);
    // Connected disks can disagree without DRBD noticing. Their data generations show that.
    let in_snapshots = snapshots.iter_mut().flat_map(generations::replicas_of);
    let replicas = inventory.replicas.iter_mut().chain(in_snapshots);
    let host_state = &status.host_state;
    host_state.drbd.add_generations(context.system, replicas);
    problems.extend(unread_generation_problems(host_state, &inventory.replicas));
    Ok(Inventory {
        snapshots,
        problems,
        ..inventory
    })
}

/// A problem for each replica whose data generation is needed, but could not be read. A
/// disagreement with its peers would go unseen.
fn unread_generation_problems(host_state: &HostState, replicas: &[Replica]) -> Vec<HostProblem> {
    let mut problems = Vec::new();
    for replica in replicas {
        if replica.data_generation.is_none() && host_state.drbd.needs_data_generation(replica) {
            problems.push(HostProblem {
                resource: Some(replica.resource.clone()),
                what: msg!(
                    "cannot read the data generation of DRBD {}",
                    replica.resource
                ),
                fix: None,
                condition: None,
                is_critical: false,
            });
        }
    }
    problems
}

/// Inspects this host, and repeats that for up to three seconds while a domU is `arriving` and no
/// process works on it. That would look like an interrupted migration, but is normal for a moment:
/// between the announcement of a migration and its memory, and between its end and the source's
/// last request.
fn inspect_when_settled(
    context: Context<'_>,
    status_of: impl Fn(HostState) -> Result<LocalStatus, InspectError>,
) -> Result<LocalStatus, InspectError> {
    let mut status = status_of(inspect::host_state(context.system, context.toolstack)?)?;
    for _ in 0..3 {
        let looks_interrupted = status.fleet.here.snapshots.iter().any(|snapshot| {
            let state = snapshot.state_entry.as_ref().map(|entry| entry.state);
            state == Some(MigrationState::Arriving) && snapshot.active_lock_holder().is_none()
        });
        if !looks_interrupted || context.sleep(Duration::from_secs(1)) == SleepEnd::Interrupted {
            break;
        }
        status = status_of(inspect::host_state(context.system, context.toolstack)?)?;
    }
    Ok(status)
}

/// The domUs that `status` lists.
fn shown_domus(context: Context<'_>, host_state: &HostState) -> Vec<DomuName> {
    let mut domus = known_domus(context, host_state);
    domus.extend(boot_domus::expected_to_run(
        context.system,
        host_state,
        &domus,
    ));
    // A domU with a config here and damaged notes is listed too, so that the damage is shown.
    for failed in audit::damaged_domu_notes(context.system) {
        if let OwnFile::DomuNotes(domu) = failed.file
            && !domus.contains(&domu)
            && host_state.find_config(context.system, &domu).0.is_some()
        {
            domus.push(domu);
        }
    }
    domus
}

/// The domUs of the table and of the state file, those that were taken over, those with a domain
/// that a migration has left, and every domU on DRBD that runs here.
pub(crate) fn known_domus(context: Context<'_>, host_state: &HostState) -> Vec<DomuName> {
    let HostState {
        table, status_file, ..
    } = host_state;
    let mut domus: Vec<DomuName> = table
        .entries
        .iter()
        .map(|entry| entry.domu.clone())
        .collect();
    domus.extend(table.faulty_domus());
    domus.extend(
        status_file
            .state_entries
            .iter()
            .map(|entry| entry.domu.clone()),
    );
    domus.extend(host_state.taken_over(context.system).keys().cloned());
    let with_entry: HashSet<DomuName> = domus.iter().cloned().collect();
    for domain in &host_state.domains {
        // A domain with another name than its domU, such as `web--incoming`, is from a migration.
        if let Some(domu) = domu_of(&domain.name)
            && !with_entry.contains(&domu)
            && (domain.name != domu.as_str() || may_be_on_drbd(context.system, host_state, &domu))
        {
            domus.push(domu);
        }
    }
    // A domU for which this host is only a standby is listed if its replica here is StandAlone,
    // which may be a split brain. If the replica has several peers, `stray_replica_problems`
    // reports it instead.
    let standalone = host_state
        .drbd
        .replicas
        .iter()
        .filter(|replica| replica.is_standalone() && replica.peers.len() == 1);
    for (_, domu) in owners(context.system, host_state, standalone) {
        domus.push(domu);
    }
    let mut seen = HashSet::new();
    domus.retain(|domu| seen.insert(domu.clone()));
    domus
}

/// Whether the domU has a disk on DRBD, or read errors may hide one. If its snapshot fails
/// altogether, the answer is no, and [`unmanaged_domains`] reports the error.
fn may_be_on_drbd(system: &dyn System, host_state: &HostState, domu: &DomuName) -> bool {
    let snapshot = host_state.snapshot(system, domu, &[], SnapshotPurpose::General);
    snapshot.is_ok_and(|snapshot| {
        !snapshot.replicas.is_empty()
            || !snapshot.shared_resources().is_empty()
            || !snapshot.read_errors.is_empty()
    })
}

/// The domains here that are not among `known`, each with the reason.
pub(crate) fn unmanaged_domains(
    system: &dyn System,
    host_state: &HostState,
    known: &[DomuName],
) -> Vec<UnmanagedDomain> {
    let known: HashSet<&DomuName> = known.iter().collect();
    let mut found = Vec::new();
    for domain in host_state
        .domains
        .iter()
        .filter(|domain| domain.is_guest(&host_state.domains))
    {
        let why = match domu_of(&domain.name) {
            Some(domu) if known.contains(&domu) => continue,
            Some(domu) => match host_state.snapshot(system, &domu, &[], SnapshotPurpose::General) {
                Ok(snapshot) => why_unmanaged(snapshot.disks.iter().as_slice()),
                Err(why) => Some(why.into()),
            },
            None => Some(msg!("its name cannot be used")),
        };
        let name = domain.name.clone();
        found.extend(why.map(|why| UnmanagedDomain { name, why }));
    }
    found
}

/// The domUs whose configs have these resources. Reading the configs takes time, so without any
/// resource they are not read.
fn owners<'a>(
    system: &dyn System,
    host_state: &HostState,
    replicas: impl Iterator<Item = &'a Replica>,
) -> Vec<(ResourceName, DomuName)> {
    let names: HashSet<&ResourceName> = replicas.map(|replica| &replica.resource).collect();
    if names.is_empty() {
        return Vec::new();
    }
    let mut owners = host_state.resource_owners(system);
    owners.retain(|(name, _)| names.contains(name));
    owners
}
