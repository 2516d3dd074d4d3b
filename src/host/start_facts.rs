//! Collects what this host knows about a domU into [`StartFacts`], and asks the gate whether the
//! domU may start here.
//!
//! A forecast only reads. A start also ends the declaration about a dead host that DRBD has met again,
//! saves what the answers tell of old data, records forks, and ends this host's own fence.

use super::store::record::WholeRecord;
use crate::core::autostart::boot_state::BootState;
use crate::core::fleet::model::is_useless_migration_domain;
use crate::core::placement::Placement;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::names::{DomuName, ResourceName};
use crate::core::report::xen::Domain;
use crate::core::start::forecast;
use crate::core::start::{self, Decision, DiskDoubt, PeerAnswers, Permit, StartCause, StartFacts};
use crate::core::storage::{all_resources_of, own_resources_of, shared_resources_of, volumes};
use crate::core::stored::dead_host::{DeadHost, DiskDeclaration};
use crate::core::stored::domu_list::volume_missing_from_config;
use crate::core::stored::stale_generations::StaleGenerations;
use crate::core::view::{DomuView, domain_name_kind};
use crate::host::disk_doubts;
use crate::host::observe::inspect::HostState;
use crate::host::peers::{before_joining, signs_of_life};
use crate::host::stale_generations::own_entries;
use crate::host::store::autostart_files::{self, PlannedStart};
use crate::host::store::{disk_jobs, domu_lock, maintenance, record};
use crate::msg;
use crate::system::{LockHolder, Look, System};

/// Why the gate is asked.
enum Occasion<'a> {
    /// For a start, which alone may change something on the way.
    Start {
        system: &'a dyn System,
        /// Another process that works on the domU.
        busy: Option<LockHolder>,
    },
    /// For advice. No other host is contacted.
    Forecast,
}

impl Occasion<'_> {
    /// Whether a change to the record would outlast a reboot. Only a write shows that, so a forecast
    /// goes by the last one.
    fn is_record_writable(&self, system: &dyn Look) -> bool {
        match self {
            Occasion::Start { system, .. } => record::is_writable(*system),
            Occasion::Forecast => !record::is_only_in_memory(system),
        }
    }
}

/// A start that the gate is to be asked about: from which config, and for what cause.
#[derive(Clone, Copy)]
pub(crate) struct WantedStart<'a> {
    pub planned: &'a PlannedStart,
    pub cause: StartCause,
    /// Whether the operator lets DRBD's quorum stand in for a missing peer.
    pub trust_quorum: bool,
}

impl<'a> WantedStart<'a> {
    /// A start that does not trust DRBD's quorum.
    pub(crate) fn new(planned: &'a PlannedStart, cause: StartCause) -> Self {
        WantedStart {
            planned,
            cause,
            trust_quorum: false,
        }
    }

    /// A start that takes `trust_quorum` from the boot state, where the last `xen-drbd-auto start`
    /// for all domUs has saved it.
    pub(crate) fn with_saved_trust_quorum(
        planned: &'a PlannedStart,
        cause: StartCause,
        boot_state: &BootState,
    ) -> Self {
        WantedStart {
            planned,
            cause,
            trust_quorum: boot_state.trust_quorum,
        }
    }

    /// The resources of the config, without the shared ones.
    pub(crate) fn own_resources(self) -> Vec<ResourceName> {
        let resources = own_resources_of(&self.planned.disks);
        resources.into_iter().cloned().collect()
    }

    /// Asks the gate for the permit to start. The caller holds the domU's lock. `busy` is another
    /// process that works on the domU all the same, such as one that receives it. The error is the
    /// gate's reason to refuse.
    pub(crate) fn request_permit(
        self,
        system: &dyn System,
        host_state: &HostState,
        boot_state: &BootState,
        busy: Option<LockHolder>,
        answers: &PeerAnswers,
    ) -> Result<Permit, Decision> {
        let occasion = Occasion::Start { system, busy };
        self.with_facts(system, host_state, boot_state, occasion, answers, |facts| {
            // The gate must also know of stale LVM mappings, but the search for them is slow. So it
            // is skipped if a preview shows that the gate refuses anyway.
            let preview = start::decide(facts);
            let mut doubts = match preview {
                Decision::MayStart(_) => {
                    disk_doubts::stale_mappings(system, host_state, facts.disks)
                }
                _ => Vec::new(),
            };
            doubts.extend_from_slice(facts.doubts);
            start::may_start(&StartFacts {
                doubts: &doubts,
                ..facts.clone()
            })
        })
    }

    /// Collects the facts for the gate, and calls `ask_gate` with them. They borrow from local
    /// variables, so they cannot be returned. See the top of the module for what this writes.
    fn with_facts<T>(
        self,
        system: &dyn Look,
        host_state: &HostState,
        boot_state: &BootState,
        occasion: Occasion<'_>,
        answers: &PeerAnswers,
        ask_gate: impl FnOnce(&StartFacts<'_>) -> T,
    ) -> T {
        let domu = &self.planned.domu;
        // A failover destroys the domain that an interrupted migration has left, but only when all
        // checks have passed. So the gate is shown this host as if that domain were gone already.
        let without_leftover_domain = leftover_migration_domain(host_state, domu)
            .filter(|_| self.cause.is_failover())
            .map(|leftover| without_domain(host_state, leftover));
        let host_state = without_leftover_domain.as_ref().unwrap_or(host_state);

        let drbd = &host_state.drbd;
        let dead_peers = self.dead_peers(system, host_state, &occasion, answers);

        // The gate refuses a domU that has a domain here. The next two searches are skipped then.
        let domains = domains_of_domu(host_state, domu);
        let is_down_here = domains.is_empty();

        // On a shared resource the gate checks that no other guest here uses the domU's volumes.
        // Finding those guests reads all configs.
        let is_on_shared_resource = !shared_resources_of(&self.planned.disks).is_empty();
        let local_disk_users = if is_down_here && is_on_shared_resource {
            host_state.running_and_imminent_disk_users(system)
        } else {
            Vec::new()
        };

        // The doubts are what speaks against the disks, whatever DRBD says.
        let disks = drbd.disks(system, &host_state.host);
        let mut doubts = Vec::new();
        if is_down_here {
            doubts = disk_doubts::by_record(system, |record| {
                self.doubts_about_data(system, record, host_state, &occasion, answers)
            });
        }
        let placement = host_state.placement(system, domu, Some(&self.planned.path));
        doubts.extend(self.doubts_about_config(system, host_state, &placement, answers));
        let left_behind = self.left_behind(host_state.left_behind(system), answers);

        let mut busy = None;
        if let Occasion::Start {
            system,
            busy: holder,
        } = occasion
        {
            busy = holder;
            if is_down_here {
                doubts.extend(self.end_fence_and_record_forks(system, host_state));
            }
            let told = answers.views.iter();
            disks.learn(
                system,
                Vec::from_iter(told.map(|it| (&it.host, it.left_behind.clone()))),
            );
        }

        let mut jobs = Vec::new();
        if drbd.replicas.iter().any(|it| it.is_standalone()) {
            jobs = disk_jobs::read_all(system);
        }

        ask_gate(&StartFacts {
            cause: self.cause,
            domu,
            disks: &self.planned.disks,
            placement,
            domains,
            state_entry: host_state.state_file.state_entry(domu),
            why_host_takes_no_domus: why_host_takes_no_domus(system),
            replicas: &host_state.drbd.replicas,
            // A claim restores the options at its end. So if some are left, it was interrupted.
            interrupted_claims: &boot_state.resources_to_restore_for(domu),
            configured: &host_state.drbd.conf.resources,
            trust_quorum: self.trust_quorum,
            dead_peers: &dead_peers,
            outlived_peer_disks: &disk_doubts::outlived_disks(
                disks,
                &left_behind,
                &own_resources_of(&self.planned.disks),
                answers,
                self.cause.may_outdate_peers(),
            ),
            doubts: &doubts,
            local_disk_users: &local_disk_users,
            disk_jobs: &jobs,
            lock_holder: busy,
            read_errors: &host_state.drbd.read_errors,
            answers,
        })
    }

    /// The peers of the domU's disks that count as dead, or have lost their replicas.
    fn dead_peers(
        self,
        system: &dyn Look,
        host_state: &HostState,
        occasion: &Occasion<'_>,
        answers: &PeerAnswers,
    ) -> Vec<DiskDeclaration> {
        let drbd = &host_state.drbd;
        let declared_here = match occasion {
            Occasion::Start { system, .. } => signs_of_life::declarations_in_force(*system, drbd),
            Occasion::Forecast => drbd.declared_dead_hosts(system),
        };
        let declarations = self.dead_host_declarations(declared_here, answers);
        let resources = all_resources_of(&self.planned.disks);
        let mut dead_peers = drbd.dead_peers(system, &declarations, &resources);
        for there in &answers.views {
            let lost = &there.lost_replicas;
            dead_peers.extend(drbd.blank_peers(system, &there.host, lost, &resources));
        }
        dead_peers
    }

    /// The generations of the domU's disks that were left behind, by this host and by the `answers`.
    fn left_behind(self, here: &StaleGenerations, answers: &PeerAnswers) -> StaleGenerations {
        let resources = all_resources_of(&self.planned.disks);
        let mut all = here.about(|it| resources.contains(&it));
        for there in &answers.views {
            all.merge(&there.left_behind);
        }
        all.for_domu(
            &self.planned.domu,
            &shared_resources_of(&self.planned.disks),
        )
    }

    /// Why the disks may not have the newest data, by the records here and on the other hosts.
    fn doubts_about_data(
        self,
        system: &dyn Look,
        record: &WholeRecord,
        host_state: &HostState,
        occasion: &Occasion<'_>,
        answers: &PeerAnswers,
    ) -> Vec<DiskDoubt> {
        let (drbd, us) = (&host_state.drbd, &host_state.host);
        let others = &answers.views;
        let resources = all_resources_of(&self.planned.disks);
        let left_behind = self.left_behind(&record.left_behind, answers);
        let disks = drbd.disks(system, us);
        let is_writable = || occasion.is_record_writable(system);
        let mut doubts = Vec::new();
        for name in &resources {
            doubts.extend(disk_doubts::old_data_doubt(
                disks,
                record,
                &left_behind,
                name,
                &is_writable,
            ));
        }
        if answers.were_asked {
            doubts.extend(disk_doubts::filled_peers(record, &resources, others));
        }
        doubts.extend(DiskDoubt::by_lost_record(others.iter()));
        doubts.extend(disk_doubts::newer_config(
            system,
            host_state,
            self.planned,
            others,
        ));
        let own = own_resources_of(&self.planned.disks);
        doubts.extend(disk_doubts::unverified_disks(
            system, record, us, drbd, &own, others,
        ));
        doubts
    }

    /// Why the config may be out of date, or name disks that are not the domU's to use.
    fn doubts_about_config(
        self,
        system: &dyn Look,
        host_state: &HostState,
        placement: &Placement,
        answers: &PeerAnswers,
    ) -> Vec<DiskDoubt> {
        let mut doubts = Vec::new();
        // If this host has taken the domU over before, its config is newer than the lists.
        if self.cause.is_failover() && !placement.is_taken_over() {
            doubts.extend(self.other_volume_doubt(system, host_state));
        }
        doubts.extend(self.doubts_by_silent_hosts(system, host_state, placement, answers));
        // `failover ALL` starts what a boot would, so it must not start a clone either.
        if self.cause == StartCause::FailoverAll {
            let PlannedStart {
                domu, path, disks, ..
            } = self.planned;
            let why = host_state.why_disks_are_foreign(system, domu, path, disks);
            doubts.extend(why.map(DiskDoubt::DiskOfOther));
        }
        doubts
    }

    /// Returns the doubt if the fence of this host may still stand.
    fn end_fence_and_record_forks(
        self,
        system: &dyn System,
        host_state: &HostState,
    ) -> Option<DiskDoubt> {
        // A failover does this in its own checks: the gate also judges it for each inventory.
        if self.cause.is_failover() || self.cause == StartCause::ColdRollback {
            return None;
        }
        let resources = own_resources_of(&self.planned.disks);
        let standbys = before_joining::connected_hosts(&host_state.drbd, &resources);
        let peer = before_joining::end_own_fence(system, &host_state.host, &standbys);
        if self.cause.is_automatic() || self.cause == StartCause::Operator {
            let disks = host_state.drbd.disks(system, &host_state.host);
            own_entries::record_forks(system, disks, &self.own_resources());
        }
        peer.map(DiskDoubt::FenceMayStand)
    }

    /// The doubt if the lists of other hosts say that the domU has used a volume on a shared
    /// resource, and this config lacks that volume.
    fn other_volume_doubt(self, system: &dyn Look, host_state: &HostState) -> Option<DiskDoubt> {
        let in_config = volumes::written_shared_volumes(&self.planned.disks);
        let lists = host_state.received_lists(system);
        let missing = volume_missing_from_config(lists, &self.planned.domu, &in_config)?;
        Some(DiskDoubt::OtherVolume(missing.path.clone()))
    }

    /// What speaks against this start because of the hosts without an answer.
    fn doubts_by_silent_hosts(
        self,
        system: &dyn Look,
        host_state: &HostState,
        placement: &Placement,
        answers: &PeerAnswers,
    ) -> Vec<DiskDoubt> {
        // A failover by name asks the hosts later, and then judges the doubt itself.
        let is_by_name = self.cause == StartCause::Failover;
        if !is_by_name && self.cause != StartCause::Operator && !self.cause.is_automatic() {
            return Vec::new();
        }
        let (drbd, domu) = (&host_state.drbd, &self.planned.domu);
        let resources = Vec::from_iter(all_resources_of(&self.planned.disks).into_iter().cloned());
        let mut found = Vec::new();
        if !is_by_name {
            let (us, planned) = (&host_state.host, self.planned);
            let doubt = disk_doubts::left_open_by_silent_hosts(system, us, planned, answers);
            found.extend(doubt);
        }
        for (host, list) in host_state.received_lists(system) {
            let is_connected = || drbd.resource_connected_to(host).is_some();
            if answers.unanswered_hosts.contains(host) || (is_by_name && is_connected()) {
                let replicas = drbd.replicas.iter();
                let replicas = replicas.map(|it| (it, drbd.configured_resource(&it.resource)));
                found.extend(DiskDoubt::by_list_of_silent_host(
                    (host, list),
                    domu,
                    placement.is_mere_standby(),
                    &resources,
                    replicas,
                ));
            }
        }
        found
    }

    /// The declarations of dead hosts that count for this start, whether made here or on a peer.
    fn dead_host_declarations(
        self,
        made_here: Vec<DeadHost>,
        answers: &PeerAnswers,
    ) -> Vec<DeadHost> {
        // The answers have only those whose host does not respond to this host either.
        let made_on_peers = answers.declared_dead.clone();
        let mut declarations = [made_here, made_on_peers].concat();
        // On a shared resource, a declaration counts only for the domUs that it names. So the other
        // declarations lose the shared resources of this domU.
        let shared = shared_resources_of(&self.planned.disks);
        for dead in &mut declarations {
            if !dead.domus.contains(&self.planned.domu) {
                dead.disks.retain(|name, _| !shared.contains(&name));
            }
        }
        declarations
    }

    /// What the gate would decide at this moment. It takes no lock, so it permits nothing.
    pub(crate) fn preview_decision(
        self,
        system: &dyn System,
        host_state: &HostState,
        boot_state: &BootState,
        answers: &PeerAnswers,
    ) -> Decision {
        // A failover ends a receiver and takes the domU's lock itself, so for it the domU does not
        // count as busy.
        let busy =
            domu_lock_holder(system, &self.planned.domu).filter(|_| !self.cause.is_failover());
        let occasion = Occasion::Start { system, busy };
        self.with_facts(
            system,
            host_state,
            boot_state,
            occasion,
            answers,
            start::decide,
        )
    }
}

/// Why `xen-migrate start` would be refused or fail on this host. `None` also if the domU is not
/// down, or has no config to ask about.
pub(crate) fn foreseen_refusal(
    system: &dyn Look,
    host_state: &HostState,
    here: &DomuView,
) -> Option<Note> {
    let config = here.config.found()?;
    if config.read_error.is_some() || config.has_foreign_disk || !here.may_be_down() {
        return None;
    }
    let correct = Advice::Do(msg!("Correct it on {}.", here.host));
    let planned = match autostart_files::plan_start_of_found(system, host_state, config) {
        Ok(planned) => planned,
        Err(why) => return Some(Note::new(why.into(), [correct])),
    };
    let wanted = WantedStart::new(&planned, StartCause::Operator);
    let refusal = wanted.with_facts(
        system,
        host_state,
        &autostart_files::try_boot_state(system).unwrap_or_default(),
        Occasion::Forecast,
        &PeerAnswers::default(),
        forecast::refusal,
    );
    refusal.or_else(|| host_state.boot_obstacle(system, &here.domu, config))
}

/// Why this host takes no domUs: it shuts down or is in maintenance. For a maintenance, the note
/// has the command that ends it.
fn why_host_takes_no_domus(system: &dyn Look) -> Option<Note> {
    let why = maintenance::why_host_refuses_domus(system)?;
    let end = OwnCommand::EndMaintenance.as_fix_if(msg!("the maintenance is over"));
    let is_in_maintenance = maintenance::description(system).is_some();
    Some(Note::new(why, is_in_maintenance.then_some(end)))
}

/// The process that migrates, receives or starts the domU.
pub(crate) fn domu_lock_holder(system: &dyn Look, domu: &DomuName) -> Option<LockHolder> {
    system
        .lock_holder(&domu_lock::lock_name(domu))
        .or_else(|| system.lock_holder(&domu_lock::receive_lock_name(domu)))
}

/// The domains of the domU on this host, including those with the names that a migration gives
/// them.
pub(crate) fn domains_of_domu<'a>(host_state: &'a HostState, domu: &DomuName) -> Vec<&'a Domain> {
    let domains = host_state.domains.iter();
    Vec::from_iter(domains.filter(|it| domain_name_kind(domu, &it.name).is_some()))
}

/// The domain that the migration in the state file has left behind, if the domU has no other one
/// here. It is an incoming domain that has never run, or one that has migrated away.
pub(crate) fn leftover_migration_domain<'a>(
    host_state: &'a HostState,
    domu: &DomuName,
) -> Option<&'a Domain> {
    let entry = host_state.state_file.state_entry(domu)?;
    match domains_of_domu(host_state, domu)[..] {
        [only] if is_useless_migration_domain(only, entry) => Some(only),
        _ => None,
    }
}

/// The state of this host as it would be without that domain.
fn without_domain(host_state: &HostState, domain: &Domain) -> HostState {
    let mut rest = host_state.clone();
    rest.domains.retain(|other| other.id != domain.id);
    rest
}
