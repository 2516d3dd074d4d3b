//! Collects what this host knows about a domU, and has it decided.

use crate::core::advice::Note;
use crate::core::autostart::boot_state::BootState;
use crate::core::command::OwnCommand;
use crate::core::fleet::is_left_over;
use crate::core::names::{DomuName, ResourceName};
use crate::core::snapshot::{copy_name, resources_of};
use crate::core::standby::volumes;
use crate::core::start::{self, Decision, DiskDoubt, PeerAnswers, Permit, StartCause, StartFacts};
use crate::core::storage::{all_resources_of, shared_resources_of};
use crate::core::xen::Domain;
use crate::host::disk_doubts;
use crate::host::observe::inspect::HostState;
use crate::host::outlived_disks;
use crate::host::peers::signs_of_life;
use crate::host::store::autostart_files::PlannedStart;
use crate::host::store::{domu_lock, maintenance};
use crate::msg;
use crate::system::{Holder, System};

/// A domU that is to be started from this config.
#[derive(Clone, Copy)]
pub(crate) struct WantedStart<'a> {
    pub planned: &'a PlannedStart,
    pub cause: StartCause,
    pub trust_quorum: bool,
}

impl<'a> WantedStart<'a> {
    /// A start with the options of the last `start` for all domUs.
    pub(crate) fn as_saved(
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
        let resources = resources_of(&self.planned.disks);
        resources.into_iter().cloned().collect()
    }

    /// Asks the gate for the permit to start. `busy` is another process that works on the domU.
    pub(crate) fn permit(
        self,
        system: &dyn System,
        host_state: &HostState,
        boot_state: &BootState,
        busy: Option<Holder>,
        answers: &PeerAnswers,
    ) -> Result<Permit, Decision> {
        self.with_facts(system, host_state, boot_state, busy, answers, |facts| {
            // LVM is slow, so it is asked only when nothing else keeps the domU off this host.
            if !matches!(start::decide(facts), Decision::Claim(_)) {
                return start::may_start(facts);
            }
            let mut doubts = disk_doubts::stale_mappings(system, host_state, facts.disks);
            doubts.extend_from_slice(facts.doubts);
            start::may_start(&StartFacts {
                doubts: &doubts,
                ..facts.clone()
            })
        })
    }

    /// Collects the facts for the gate, and calls `decide` with them.
    fn with_facts<T>(
        self,
        system: &dyn System,
        host_state: &HostState,
        boot_state: &BootState,
        busy: Option<Holder>,
        answers: &PeerAnswers,
        decide: impl FnOnce(&StartFacts<'_>) -> T,
    ) -> T {
        let domu = &self.planned.domu;
        // A failover removes what a migration has left, when all checks have passed.
        let without_left_over = left_over(host_state, domu)
            .filter(|_| self.cause.is_failover())
            .map(|copy| without(host_state, copy));
        let host_state = without_left_over.as_ref().unwrap_or(host_state);
        let drbd = &host_state.drbd;
        let mut declarations = [
            signs_of_life::note_from_drbd(system, drbd),
            answers.called_dead.clone(),
        ]
        .concat();
        let shared = shared_resources_of(&self.planned.disks);
        for dead in declarations
            .iter_mut()
            .filter(|dead| !dead.domus.contains(domu))
        {
            dead.disks.retain(|name, _| !shared.contains(&name));
        }
        let dead_peers = drbd.dead_peers(
            system,
            &declarations,
            &all_resources_of(&self.planned.disks),
        );
        let copies = copies(host_state, domu);
        let local_users = if shared.is_empty() || !copies.is_empty() {
            Vec::new()
        } else {
            host_state.present_and_coming_users(system)
        };
        let mut doubts = Vec::new();
        if copies.is_empty() {
            let others = Vec::from_iter(&answers.snapshots);
            doubts = disk_doubts::old_data(system, host_state, self.planned, &others);
        }
        let placement = host_state.placement(system, domu, Some(&self.planned.path));
        // After a takeover the lists are older than the config here.
        if self.cause.is_failover() && !placement.is_taken_over() {
            let configured = volumes::of_disks(&self.planned.disks);
            let missing = volumes::missing(host_state.received_lists(system), domu, &configured);
            doubts.extend(missing.map(|volume| DiskDoubt::OtherVolume(volume.path.clone())));
        }
        disk_doubts::remember(system, domu, &doubts);
        decide(&StartFacts {
            cause: self.cause,
            domu,
            disks: &self.planned.disks,
            placement,
            copies,
            state_entry: host_state.status_file.state_entry(domu),
            closed: why_closed(system),
            replicas: &host_state.drbd.replicas,
            ours: &boot_state.guarded_for(domu),
            configured: &host_state.drbd.files.resources,
            trust_quorum: self.trust_quorum,
            dead_peers: &dead_peers,
            outlived: &outlived_disks::find(system, drbd, &resources_of(&self.planned.disks)),
            doubts: &doubts,
            local_users: &local_users,
            busy,
            read_errors: &host_state.drbd.read_errors,
            answers,
        })
    }

    /// What would be decided now. It takes no lock, so it permits nothing.
    pub(crate) fn decision(
        self,
        system: &dyn System,
        host_state: &HostState,
        boot_state: &BootState,
        answers: &PeerAnswers,
    ) -> Decision {
        let busy = worker(system, &self.planned.domu).filter(|_| !self.cause.is_failover());
        self.with_facts(system, host_state, boot_state, busy, answers, start::decide)
    }
}

fn why_closed(system: &dyn System) -> Option<Note> {
    let why = maintenance::closed(system)?;
    let end = OwnCommand::EndMaintenance.when(msg!("the maintenance is over"));
    Some(Note::new(why, maintenance::mark(system).map(|_| end)))
}

/// The process that migrates, receives or starts the domU.
pub(crate) fn worker(system: &dyn System, domu: &DomuName) -> Option<Holder> {
    system
        .lock_holder(&domu_lock::lock_name(domu))
        .or_else(|| system.lock_holder(&domu_lock::receive_lock_name(domu)))
}

pub(crate) fn copies<'a>(host_state: &'a HostState, domu: &DomuName) -> Vec<&'a Domain> {
    host_state
        .domains
        .iter()
        .filter(|d| copy_name(domu, &d.name).is_some())
        .collect()
}

/// The domain that the migration in the state file has left, if the domU has no other one here.
pub(crate) fn left_over<'a>(host_state: &'a HostState, domu: &DomuName) -> Option<&'a Domain> {
    let entry = host_state.status_file.state_entry(domu)?;
    match copies(host_state, domu)[..] {
        [only] if is_left_over(only, entry) => Some(only),
        _ => None,
    }
}

fn without(host_state: &HostState, domain: &Domain) -> HostState {
    let mut without = host_state.clone();
    without.domains.retain(|other| other.id != domain.id);
    without
}
