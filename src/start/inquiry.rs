//! Asks the other hosts before a start whether they have the domU, and whether it is kept off. DRBD
//! only knows about the disks that the config here names, and that config may be out of date.
//!
//! A start uses a [`StartInquiry`] in two steps. [`StartInquiry::first_decision`] comes before the
//! domU's lock is taken, and asks only if the answers may matter. [`StartInquiry::ask_under_lock`]
//! gets the answers on which the gate decides.
//!
//! Asking also brings this host up to date. It saves the other hosts' marks, which record the last
//! `stop` or `start`, and probes the hosts that were declared dead. An *absent* host is one to
//! which DRBD is not connected. A *rival* is another host that is starting the same domU.

use crate::core::autostart::boot_state::BootState;
use crate::core::dead_host::DeadHost;
use crate::core::message::Message;
use crate::core::names::{DomuName, HostName, ResourceName, add_host, has_host};
use crate::core::placement::DesiredState;
use crate::core::placement::events::{PlacementEvent, PlacementWrite};
use crate::core::snapshot::{DomuSnapshot, ResourceSnapshot, resources_of};
use crate::core::start::Decision;
use crate::core::start::PeerAnswers;
use crate::core::start::{StartCause, shared};
use crate::core::storage::{
    all_resources_of, is_shared_only, shared_resources_of, start_needs_all_sharing_hosts,
};
use crate::fleet::survivors;
use crate::host::observe::inspect::{HostState, SnapshotPurpose};
use crate::host::observe::inventory;
use crate::host::peers::{PeerState, Peers, signs_of_life};
use crate::host::placement;
use crate::host::start_facts::WantedStart;
use crate::host::store::autostart_files::PlannedStart;
use crate::peer::PeerFault;
use crate::peer::ssh::SshFailure;
use crate::start::dead_hosts::wait_for_drbd;
use crate::system::{SleepEnd, System};
use std::time::Duration;

/// How long a host that starts a domU waits for another one to give up.
const RIVAL_TIMEOUT: Duration = Duration::from_secs(45);

/// Asks the other hosts before each start of one command, or of one round of the daemon. A host
/// that has not answered is not asked again, so that only the first domU waits for a dead one.
#[derive(Debug)]
pub(crate) struct StartInquiry {
    peers: Peers,
    /// In a cold move: the resources whose absent hosts were disconnected before the shutdown.
    disconnected_for_move: Vec<ResourceName>,
    /// The answers about the domU that was asked about last.
    pub last_snapshots: Vec<DomuSnapshot>,
}

impl StartInquiry {
    pub(crate) fn new(system: &dyn System, host_state: &HostState) -> StartInquiry {
        StartInquiry {
            peers: Peers::new(system, &host_state.host),
            disconnected_for_move: Vec::new(),
            last_snapshots: Vec::new(),
        }
    }

    /// Notes that these hosts have answered the same command before.
    pub(crate) fn with_answered_hosts(mut self, hosts: &[HostName]) -> StartInquiry {
        for host in hosts {
            self.peers.set_state(host, PeerState::Answered);
        }
        self
    }

    /// Leaves out the hosts that a cold move has disconnected. The guest is down during the move,
    /// so no time is spent waiting for them.
    pub(crate) fn skipping_disconnected_thirds(
        mut self,
        host_state: &HostState,
        resources: &[ResourceName],
    ) -> StartInquiry {
        for name in resources {
            let absent = host_state.drbd.absent_links(name).into_iter();
            for link in absent.filter(|link| link.is_standalone()) {
                for host in &link.hosts {
                    self.peers.set_state(host, PeerState::Skipped);
                }
            }
        }
        self.disconnected_for_move = resources.to_vec();
        self
    }

    /// Leaves out the absent hosts, for a failover, which probes them itself. They are noted as
    /// probed in vain, because a host that is only `Skipped` is still probed if it counts as dead.
    pub(crate) fn skipping_absent_hosts(
        mut self,
        host_state: &HostState,
        planned: &PlannedStart,
    ) -> StartInquiry {
        for name in all_resources_of(&planned.disks) {
            for link in host_state.drbd.absent_links(name) {
                for host in &link.hosts {
                    self.peers.set_state(host, PeerState::NotReachedByProbe);
                }
            }
        }
        self
    }

    /// Asks the other hosts about the domU. It also stores what it learns on the way: their marks,
    /// and the signs of life of hosts that were declared dead.
    pub(crate) fn ask(
        &mut self,
        system: &dyn System,
        host_state: &HostState,
        planned: &PlannedStart,
    ) -> PeerAnswers {
        let resources = all_resources_of(&planned.disks);
        let hosts = hosts_to_ask(host_state, planned);
        // A resync between the survivors can erase the proof that a dead host has not been back.
        survivors::renew_absence_proofs(system, &host_state.host, &host_state.drbd, &resources);
        let declared_here = signs_of_life::end_declarations_by_drbd(system, &host_state.drbd);
        self.probe_dead_hosts(system, host_state, &declared_here, &resources);
        let snapshots = self.ask_hosts(
            system,
            host_state,
            &hosts,
            &[(&planned.domu, resources.clone())],
        );
        let declared_dead =
            self.check_peer_declarations(system, host_state, &snapshots, &resources);
        // The hosts without an answer, for whatever reason. Without a migration key no host could
        // be asked, so none counts.
        let mut silent_hosts = hosts;
        silent_hosts.retain(|host| {
            self.peers.has_key() && !snapshots.iter().any(|there| there.host.same_host(host))
        });
        self.last_snapshots.clone_from(&snapshots);
        PeerAnswers {
            were_asked: true,
            snapshots,
            // Only `ask_under_lock` asks twice.
            first_snapshots: Vec::new(),
            unanswered_hosts: silent_hosts,
            declared_dead,
            disconnected_for_move: self.disconnected_for_move.clone(),
        }
    }

    /// Returns the declarations in the other hosts' `snapshots` that still hold, because they count
    /// here too. If a host that was declared dead responds, the host that has declared it is told.
    fn check_peer_declarations(
        &mut self,
        system: &dyn System,
        host_state: &HostState,
        snapshots: &[DomuSnapshot],
        resources: &[&ResourceName],
    ) -> Vec<DeadHost> {
        let declared_by_peers = snapshots.iter().flat_map(|there| there.dead_hosts.clone());
        let mut declared: Vec<DeadHost> = declared_by_peers.collect();
        self.probe_dead_hosts(system, host_state, &declared, resources);
        declared.retain(|dead| !self.peers.has_responded(&dead.host));
        for there in snapshots {
            for dead in &there.dead_hosts {
                if self.peers.has_responded(&dead.host) {
                    signs_of_life::report_to_peer(
                        system,
                        &host_state.host,
                        &there.host,
                        &dead.host,
                    );
                }
            }
        }
        declared
    }

    /// Like `ask`, for a caller that holds the domU's lock, and starts it on these answers.
    ///
    /// On a shared resource the hosts are asked twice. A host lists its domains before it reads its
    /// lock, so one answer can miss a start that ends in between. See [`shared`].
    pub(crate) fn ask_under_lock(
        &mut self,
        system: &dyn System,
        host_state: &HostState,
        planned: &PlannedStart,
        cause: StartCause,
    ) -> PeerAnswers {
        let mut first = self.ask(system, host_state, planned);
        if !start_needs_all_sharing_hosts(&planned.disks) {
            return first;
        }
        let here = host_state.minimal_snapshot(system, &planned.domu, &[]);
        let until = system.clock() + RIVAL_TIMEOUT;
        loop {
            if !shared::should_wait_for_rivals(&here, &first.snapshots, cause) {
                if shared::first_answers_forbid_start(&here, &first.snapshots, cause) {
                    return first;
                }
                let second = self.ask(system, host_state, planned);
                if !shared::should_wait_for_rivals(&here, &second.snapshots, cause) {
                    return PeerAnswers {
                        first_snapshots: first.snapshots,
                        ..second
                    };
                }
            }
            // The first or the second answers show a rival that is expected to give up. This host
            // waits for that, and then needs both answers anew.
            if system.clock() >= until
                || system.sleep(Duration::from_secs(1)) == SleepEnd::Interrupted
            {
                // The wait is over. These answers have no `first_snapshots`, so the gate will not
                // permit the start on them.
                return self.ask(system, host_state, planned);
            }
            first = self.ask(system, host_state, planned);
        }
    }

    /// Probes the hosts that were declared dead for one of these resources, once for each.
    fn probe_dead_hosts(
        &mut self,
        system: &dyn System,
        host_state: &HostState,
        declared: &[DeadHost],
        resources: &[&ResourceName],
    ) {
        let mut hosts = Vec::new();
        for dead in declared {
            let is_relied_on = resources.iter().any(|name| dead.disks.contains_key(name));
            let state = self.peers.state(&dead.host);
            if is_relied_on
                && !matches!(
                    state,
                    PeerState::ReachedByProbe | PeerState::NotReachedByProbe
                )
            {
                add_host(&mut hosts, &dead.host);
            }
        }
        if hosts.is_empty() {
            return;
        }
        // If such a host is up again, DRBD gets the time to connect to it.
        wait_for_drbd(system, &host_state.drbd, resources);
        let mut witnesses = inventory::peers(host_state);
        witnesses.retain(|host| !has_host(&hosts, host) && self.is_worth_asking(host));
        self.peers.probe(system, &hosts, &witnesses);
    }

    fn is_worth_asking(&self, host: &HostName) -> bool {
        match self.peers.state(host) {
            PeerState::NotAsked
            | PeerState::NoKey
            | PeerState::Answered
            | PeerState::ReachedByProbe => true,
            // Asking again costs little, because these errors come at once. And a host that is
            // booting may have its sshd and Xen a moment later.
            PeerState::Failed(error) => matches!(
                error.fault,
                PeerFault::Refused | PeerFault::Unreachable(SshFailure::NoSession)
            ),
            PeerState::Skipped | PeerState::Silent(_) | PeerState::NotReachedByProbe => false,
        }
    }

    /// The decision before the domU's lock is taken. The other hosts are asked only if their
    /// answers may change it.
    pub(crate) fn first_decision(
        &mut self,
        system: &dyn System,
        host_state: &HostState,
        wanted: WantedStart<'_>,
        boot_state: &BootState,
    ) -> Decision {
        let not_asked = PeerAnswers::default();
        let decision = wanted.preview_decision(system, host_state, boot_state, &not_asked);
        if matches!(decision, Decision::Wait(_)) && self.may_answers_end_wait(host_state, wanted) {
            let answers = self.ask(system, host_state, wanted.planned);
            return wanted.preview_decision(system, host_state, boot_state, &answers);
        }
        // On a shared resource DRBD cannot show whether a domU that is away still runs there.
        let is_away_on_shared =
            is_shared_only(&wanted.planned.disks) && matches!(decision, Decision::Migrated(_));
        if may_have_missed_mark(system, host_state, wanted, &decision) || is_away_on_shared {
            return self.decide_with_current_marks(system, host_state, wanted, boot_state);
        }
        decision
    }

    /// Asks the other hosts, which saves their marks here, and then decides again.
    fn decide_with_current_marks(
        &mut self,
        system: &dyn System,
        host_state: &HostState,
        wanted: WantedStart<'_>,
        boot_state: &BootState,
    ) -> Decision {
        let answers = self.ask(system, host_state, wanted.planned);
        let decision = if is_shared_only(&wanted.planned.disks) {
            // Only the answers show where the domU runs.
            wanted.preview_decision(system, host_state, boot_state, &answers)
        } else {
            // DRBD shows that, so only the marks were needed. Before a start, the gate still gets
            // new answers under the lock.
            wanted.preview_decision(system, host_state, boot_state, &PeerAnswers::default())
        };
        if matches!(&decision, Decision::Ignored(reason) if reason.is_stopped_on_purpose) {
            record_end(system, host_state, &wanted.planned.domu);
        }
        decision
    }

    /// Whether another host may know more, when what this host sees is not enough for a start.
    fn may_answers_end_wait(&self, host_state: &HostState, wanted: WantedStart<'_>) -> bool {
        // On a shared resource, only the other hosts can say that they do not run the domU.
        is_shared_only(&wanted.planned.disks)
            || has_witness(host_state, wanted.planned)
            // The operator is then told that this host is up, and is not advised to fail over.
            || (wanted.cause == StartCause::Operator
                && self.has_absent_host_answered(host_state, wanted.planned))
    }

    /// Whether DRBD misses a host that has answered. Its answer about the domU tells why.
    fn has_absent_host_answered(&self, host_state: &HostState, planned: &PlannedStart) -> bool {
        let resources = resources_of(&planned.disks).into_iter();
        let mut absent = resources.flat_map(|name| host_state.drbd.absent_links(name));
        let has_answered = |host: &HostName| matches!(self.peers.state(host), PeerState::Answered);
        absent.any(|link| link.hosts.iter().any(has_answered))
    }

    /// Fetches and saves the marks that this host has missed, for the domUs that it does not start
    /// at boot but might start in a failover. `planned` are those that it starts at boot.
    ///
    /// It asks about a domU that is off here, which may have been started since, and about one with
    /// a disk that no host uses, which may have been turned off.
    pub(crate) fn learn_missed_marks(
        &mut self,
        system: &dyn System,
        host_state: &HostState,
        planned: &[&PlannedStart],
    ) {
        let starts_at_boot = |domu: &DomuName| planned.iter().any(|start| start.domu == *domu);
        let marks = placement::marks(system);
        let is_other_off = marks
            .iter()
            .any(|(domu, mark)| mark.off && !starts_at_boot(domu));
        // Usually there is no such domU. That can be seen without reading any config.
        if !has_other_unused_resource(host_state, planned) && !is_other_off {
            return;
        }
        let owners = host_state.resource_owners(system);
        let mut domus = Vec::new();
        for (name, domu) in &owners {
            let is_off = marks.get(domu).is_some_and(|mark| mark.off);
            if !starts_at_boot(domu) && (is_off || is_unused(host_state, name)) {
                domus.push((domu, vec![name]));
            }
        }
        // `owners` has a domU's resources in a row. The domU is asked about once, with the first.
        domus.dedup_by_key(|(domu, _)| *domu);
        self.ask_hosts(system, host_state, &inventory::peers(host_state), &domus);
    }

    /// Asks `hosts` about these domUs, saves their marks here, and returns their snapshots. The
    /// resources beside each domU are not sent: they only decide whose marks are trusted.
    fn ask_hosts(
        &mut self,
        system: &dyn System,
        host_state: &HostState,
        hosts: &[HostName],
        domus: &[(&DomuName, Vec<&ResourceName>)],
    ) -> Vec<DomuSnapshot> {
        let Some((first, _)) = domus.first() else {
            return Vec::new();
        };
        let mut hosts = hosts.to_vec();
        hosts.retain(|host| self.is_worth_asking(host));
        let wanted: Vec<_> = domus
            .iter()
            .map(|(domu, _)| ((*domu).clone(), vec![]))
            .collect();
        let snapshots = self.peers.ask_all(system, &hosts, &wanted);
        // One line of the log for each host that has failed, under the name of the first domU.
        for host in &hosts {
            if let PeerState::Failed(error) | PeerState::Silent(error) = self.peers.state(host) {
                let why = error.reason();
                system.log(&format!("{first}: cannot ask whether it runs there: {why}"));
            }
        }
        for there in &snapshots {
            save_trusted_mark(system, host_state, there, domus);
        }
        snapshots
    }
}

/// Saves the mark in another host's snapshot, if drbd.conf gives that host one of the resources
/// that `domus` has for the domU. A host without its disks must not turn a domU off or on.
fn save_trusted_mark(
    system: &dyn System,
    host_state: &HostState,
    there: &DomuSnapshot,
    domus: &[(&DomuName, Vec<&ResourceName>)],
) {
    let Some(mark) = there.mark() else { return };
    let has_a_disk = domus
        .iter()
        .filter(|(domu, _)| **domu == there.domu)
        .flat_map(|(_, resources)| resources)
        .filter_map(|name| host_state.drbd.configured_resource(name))
        .any(|file| file.has_host(&there.host));
    if has_a_disk {
        let write = PlacementWrite::Mark(mark.clone());
        let saved = placement::save_here(system, &there.domu, &write);
        log_error(system, &there.domu, saved);
    }
}

/// Records that a domU that is off has ended. If it was away, it is at home from now on.
fn record_end(system: &dyn System, host_state: &HostState, domu: &DomuName) {
    // Nothing is sent. That purpose leaves out the block devices, which are not needed here.
    if let Ok(here) = host_state.snapshot(system, domu, &[], SnapshotPurpose::Sending) {
        let recorded = placement::record_here(system, &here, PlacementEvent::Ended);
        log_error(system, domu, recorded);
    }
}

/// Whether no host uses the resource.
fn is_unused(host_state: &HostState, name: &ResourceName) -> bool {
    let resource = host_state.drbd.replica_without_options(name);
    resource
        .as_ref()
        .is_some_and(ResourceSnapshot::is_secondary_everywhere)
}

/// Whether there is an unused resource that belongs to none of the `planned` starts.
fn has_other_unused_resource(host_state: &HostState, planned: &[&PlannedStart]) -> bool {
    let planned_resources: Vec<_> = planned
        .iter()
        .flat_map(|start| resources_of(&start.disks))
        .collect();
    let replicas = host_state.drbd.replicas.iter();
    replicas
        .map(|replica| &replica.resource)
        .any(|name| !planned_resources.contains(&name) && is_unused(host_state, name))
}

/// Whether the start may depend on a `stop` or `start` that this host has missed while it was down:
/// the domU has migrated away and seems to be down there, or its mark here keeps it from starting.
fn may_have_missed_mark(
    system: &dyn System,
    host_state: &HostState,
    wanted: WantedStart<'_>,
    decision: &Decision,
) -> bool {
    if !wanted.cause.is_blocked_by_stop_mark() {
        return false;
    }
    if matches!(decision, Decision::Migrated(evidence) if !evidence.is_healthy) {
        return true;
    }
    let domu = &wanted.planned.domu;
    host_state.placement(system, domu, None).desired_state != DesiredState::Running
}

/// The peers of this host, and the hosts without a disk that may run the domU on a shared resource.
fn hosts_to_ask(host_state: &HostState, planned: &PlannedStart) -> Vec<HostName> {
    let mut hosts = inventory::peers(host_state);
    for name in shared_resources_of(&planned.disks) {
        let Some(resource) = host_state.drbd.replica_without_options(name) else {
            continue;
        };
        for link in resource.links() {
            // A host that DRBD shows as Secondary cannot run the domU.
            if link.is_diskless && !link.is_secondary() {
                for host in &link.hosts {
                    add_host(&mut hosts, host);
                }
            }
        }
    }
    hosts
}

/// Whether a host with a disk is absent, and another one is connected. The connected one may know
/// more about the absent one.
fn has_witness(host_state: &HostState, planned: &PlannedStart) -> bool {
    let drbd = &host_state.drbd;
    all_resources_of(&planned.disks).into_iter().any(|name| {
        drbd.kernel_replica(name)
            .is_some_and(|replica| replica.has_connected_peer())
            && !drbd.absent_links(name).is_empty()
    })
}

fn log_error(system: &dyn System, domu: &DomuName, result: Result<(), Message>) {
    if let Err(why) = result {
        system.log(&format!("{domu}: {}", why.english()));
    }
}
