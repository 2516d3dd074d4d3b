//! Asks the other hosts before a start whether they have the domU, and whether it is kept off. DRBD
//! only knows about the disks that the config here names, and that config may be out of date.

use crate::core::autostart::diary::Diary;
use crate::core::dead_host::DeadHost;
use crate::core::message::Message;
use crate::core::names::{DomuName, HostName, ResourceName, add_host, has_host};
use crate::core::snapshot::{DomuSnapshot, ReplicaSeen, resources_of};
use crate::core::start::Decision;
use crate::core::start::PeerAnswers;
use crate::core::start::{StartCause, shared};
use crate::core::storage::{all_resources_of, is_shared_only, needs_answers, shared_resources_of};
use crate::fleet::survivors;
use crate::host::observe::inspect::{HostState, Purpose};
use crate::host::observe::inventory;
use crate::host::observe::reachability::pass_on_sign_of_life;
use crate::host::store::autostart_files::PlannedStart;
use crate::host::store::domu_notes;
use crate::peer::ssh::{self, Trouble};
use crate::peer::{PeerError, PeerFault};
use crate::start::dead_hosts::{find_alive, wait_for_drbd};
use crate::start::facts::WantedStart;
use crate::system::{SleepEnd, System};
use std::time::Duration;

/// How long a host that starts a domU waits for another one to give up.
const RIVAL_TIME: Duration = Duration::from_secs(45);

/// The other hosts, during one command or one round of the daemon.
#[derive(Debug, Default)]
pub(crate) struct Peers {
    /// The hosts that have not answered. They are not asked again, so that only the first domU
    /// waits for a dead host.
    unreachable: Vec<HostName>,
    /// The hosts that were called dead and have been looked for, and those of them that respond.
    sought: Vec<HostName>,
    alive: Vec<HostName>,
    /// See [`PeerAnswers::held_off`].
    held_off: Vec<ResourceName>,
    /// The hosts that have answered earlier in this command.
    answering: Vec<HostName>,
    /// The hosts without a disk that may run a domU on a shared resource.
    diskless: Vec<HostName>,
    /// The answers about the domU that was asked about last.
    pub last_seen: Vec<DomuSnapshot>,
}

impl Peers {
    pub(crate) fn after_answers_of(answering: Vec<HostName>) -> Peers {
        Peers {
            answering,
            ..Peers::default()
        }
    }

    /// For a cold move. Its guest is down, so it does not wait for the hosts that it has held off.
    pub(crate) fn holding_off(host_state: &HostState, resources: &[ResourceName]) -> Peers {
        let mut unreachable = Vec::new();
        for name in resources {
            let absent = host_state.drbd.absent_disks(name).into_iter();
            let parted = absent.filter(|link| link.is_standalone());
            unreachable.extend(parted.flat_map(|link| link.hosts));
        }
        Peers {
            unreachable,
            held_off: resources.to_vec(),
            ..Peers::default()
        }
    }

    /// What the other hosts say of the domU. Their stop marks are saved here.
    pub(crate) fn ask(
        &mut self,
        system: &dyn System,
        host_state: &HostState,
        planned: &PlannedStart,
    ) -> PeerAnswers {
        let resources = all_resources_of(&planned.disks);
        self.diskless = diskless_sharers(host_state, planned);
        survivors::renew_proofs(system, &host_state.host, &host_state.drbd, &resources);
        let said_here = host_state.drbd.called_dead(system);
        self.seek(system, host_state, &said_here, &resources);
        let seen = self.learn(system, host_state, &[(&planned.domu, resources.clone())]);
        let said_there = seen.iter().flat_map(|there| there.dead_hosts.clone());
        let mut called_dead: Vec<DeadHost> = said_there.collect();
        self.seek(system, host_state, &called_dead, &resources);
        for there in &seen {
            add_host(&mut self.alive, &there.host);
        }
        called_dead.retain(|dead| !has_host(&self.alive, &dead.host));
        for there in &seen {
            for dead in there
                .dead_hosts
                .iter()
                .filter(|it| has_host(&self.alive, &it.host))
            {
                pass_on_sign_of_life(system, &host_state.host, &there.host, &dead.host);
            }
        }
        let mut silent = Vec::new();
        if ssh::has_key(system, &host_state.host) {
            silent = self.hosts(host_state);
            silent.retain(|host| !seen.iter().any(|there| there.host.same_host(host)));
        }
        self.last_seen.clone_from(&seen);
        PeerAnswers {
            were_asked: true,
            seen,
            earlier: Vec::new(),
            silent,
            called_dead,
            held_off: self.held_off.clone(),
        }
    }

    /// Like `ask`, for a caller that holds the domU's lock, and starts it on these answers.
    /// [`shared`] says why there are two rounds on a shared resource.
    pub(crate) fn ask_under_lock(
        &mut self,
        system: &dyn System,
        host_state: &HostState,
        planned: &PlannedStart,
        cause: StartCause,
    ) -> PeerAnswers {
        let mut first = self.ask(system, host_state, planned);
        if !needs_answers(&planned.disks) {
            return first;
        }
        let here = host_state.snapshot_to_permit(system, &planned.domu, &[]);
        let until = system.clock() + RIVAL_TIME;
        loop {
            if !shared::asks_again(&here, &first.seen, cause) {
                if shared::is_settled_by(&here, &first.seen, cause) {
                    return first;
                }
                let second = self.ask(system, host_state, planned);
                if !shared::asks_again(&here, &second.seen, cause) {
                    return PeerAnswers {
                        earlier: first.seen,
                        ..second
                    };
                }
            }
            if system.clock() >= until || system.sleep(Duration::from_secs(1)) == SleepEnd::Stopped
            {
                // Without earlier answers, these permit nothing.
                return self.ask(system, host_state, planned);
            }
            first = self.ask(system, host_state, planned);
        }
    }

    /// For a failover, which deals with the absent hosts itself.
    pub(crate) fn only_connected(host_state: &HostState, planned: &PlannedStart) -> Peers {
        let mut absent = Vec::new();
        for name in all_resources_of(&planned.disks) {
            let links = host_state.drbd.absent_disks(name).into_iter();
            absent.extend(links.flat_map(|link| link.hosts));
        }
        Peers {
            sought: absent.clone(),
            unreachable: absent,
            ..Peers::default()
        }
    }

    fn hosts(&self, host_state: &HostState) -> Vec<HostName> {
        let mut hosts = inventory::peers(host_state);
        for host in &self.diskless {
            add_host(&mut hosts, host);
        }
        hosts
    }

    /// Looks for the hosts that were called dead for one of these resources, once for each.
    fn seek(
        &mut self,
        system: &dyn System,
        host_state: &HostState,
        said: &[DeadHost],
        resources: &[&ResourceName],
    ) {
        let mut hosts = Vec::new();
        for dead in said {
            let is_relied_on = resources.iter().any(|name| dead.disks.contains_key(name));
            if is_relied_on && !has_host(&self.sought, &dead.host) {
                add_host(&mut hosts, &dead.host);
            }
        }
        if hosts.is_empty() {
            return;
        }
        wait_for_drbd(system, &host_state.drbd, resources);
        let mut witnesses = inventory::peers(host_state);
        witnesses.retain(|host| !has_host(&hosts, host) && !self.unreachable.contains(host));
        let alive = find_alive(system, &host_state.host, &hosts, &witnesses);
        let silent = hosts.iter().filter(|host| !has_host(&alive, host));
        self.unreachable.extend(silent.cloned());
        self.alive.extend(alive);
        self.sought.extend(hosts);
    }

    /// The decision before the domU's lock is taken. This host may have been down at a `stop` or at a
    /// later `start`, so the others are asked about a domU that seems to be off.
    pub(crate) fn first_decision(
        &mut self,
        system: &dyn System,
        host_state: &HostState,
        wanted: WantedStart<'_>,
        diary: &Diary,
    ) -> Decision {
        let domu = &wanted.planned.domu;
        let not_asked = PeerAnswers::default();
        let decision = wanted.decision(system, host_state, diary, &not_asked);
        let is_shared = is_shared_only(&wanted.planned.disks);
        if matches!(decision, Decision::Wait(_))
            && (is_shared
                || has_witness(host_state, wanted.planned)
                || self.absent_host_answers(host_state, wanted.planned))
        {
            let answers = self.ask(system, host_state, wanted.planned);
            return wanted.decision(system, host_state, diary, &answers);
        }
        let has_ended_away = matches!(&decision, Decision::Migrated(seen) if !seen.well);
        let may_have_ended_away = is_shared && matches!(decision, Decision::Migrated(_));
        let may_be_off =
            wanted.cause.heeds_stop() && (has_ended_away || may_be_kept_off(system, domu));
        if !may_be_off && !may_have_ended_away {
            return decision;
        }
        let answers = self.ask(system, host_state, wanted.planned);
        let answers = if is_shared { &answers } else { &not_asked };
        let decision = wanted.decision(system, host_state, diary, answers);
        if matches!(&decision, Decision::Ignored(seen) if seen.stopped)
            && let Ok(here) = host_state.snapshot(system, domu, &[], Purpose::Sending)
        {
            log_error(system, domu, domu_notes::end_visit(system, &here));
        }
        decision
    }

    /// DRBD misses a host that is up. Its answer tells why.
    fn absent_host_answers(&self, host_state: &HostState, planned: &PlannedStart) -> bool {
        let resources = resources_of(&planned.disks).into_iter();
        let mut absent = resources.flat_map(|name| host_state.drbd.absent_disks(name));
        absent.any(|link| self.answering.iter().any(|host| link.leads_to(host)))
    }

    /// Learns what became of the domUs that are not started at boot, but by a failover.
    pub(crate) fn catch_up(
        &mut self,
        system: &dyn System,
        host_state: &HostState,
        planned: &[&PlannedStart],
    ) {
        let is_planned = |domu: &DomuName| planned.iter().any(|it| it.domu == *domu);
        let is_unused = |name: &ResourceName| {
            let seen = host_state.drbd.replica_without_options(name);
            seen.as_ref()
                .is_some_and(ReplicaSeen::is_secondary_everywhere)
        };
        // Mostly there is none, and then no config has to be read.
        let taken: Vec<_> = planned
            .iter()
            .flat_map(|it| resources_of(&it.disks))
            .collect();
        let mut resources = host_state.drbd.replicas.iter().map(|it| &it.resource);
        let marks = domu_notes::marks(system);
        if !resources.any(|name| !taken.contains(&name) && is_unused(name))
            && !marks
                .iter()
                .any(|(domu, mark)| mark.off && !is_planned(domu))
        {
            return;
        }
        let owners = host_state.owners(system);
        let mut domus = Vec::new();
        for (name, domu) in &owners {
            let is_off = marks.get(domu).is_some_and(|mark| mark.off);
            if !is_planned(domu) && (is_off || is_unused(name)) {
                domus.push((domu, vec![name]));
            }
        }
        domus.dedup_by_key(|(domu, _)| *domu);
        self.learn(system, host_state, &domus);
    }

    /// Looks at these domUs on the other hosts, and saves the marks of those that have their disks.
    fn learn(
        &mut self,
        system: &dyn System,
        host_state: &HostState,
        domus: &[(&DomuName, Vec<&ResourceName>)],
    ) -> Vec<DomuSnapshot> {
        let snapshots = self.look(system, host_state, domus.iter().map(|(domu, _)| *domu));
        for there in &snapshots {
            let Some(mark) = there.mark() else { continue };
            let has_a_disk = domus
                .iter()
                .filter(|(domu, _)| **domu == there.domu)
                .flat_map(|(_, resources)| resources)
                .filter_map(|name| host_state.drbd.file(name))
                .any(|file| file.has_host(&there.host));
            if has_a_disk {
                log_error(
                    system,
                    &there.domu,
                    domu_notes::save_mark(system, &there.domu, mark),
                );
            }
        }
        snapshots
    }

    fn look<'a>(
        &mut self,
        system: &dyn System,
        host_state: &HostState,
        domus: impl Iterator<Item = &'a DomuName>,
    ) -> Vec<DomuSnapshot> {
        let us = &host_state.host;
        let domus: Vec<_> = domus.map(|domu| (domu.clone(), vec![])).collect();
        let Some((first, _)) = domus.first() else {
            return Vec::new();
        };
        let mut hosts = self.hosts(host_state);
        hosts.retain(|host| !self.unreachable.contains(host));
        let requests: Vec<_> = hosts.iter().map(|host| (host, &domus[..])).collect();

        let mut snapshots = Vec::new();
        for (host, answer) in hosts.iter().zip(inventory::looks(system, us, &requests)) {
            match answer {
                Ok(found) => snapshots.extend(found),
                Err(error) => {
                    let why = error.reason();
                    system.log(&format!("{first}: cannot ask whether it runs there: {why}"));
                    if !is_worth_asking_again(&error) {
                        self.unreachable.push(host.clone());
                    }
                }
            }
        }
        // The table may have this host under another name.
        snapshots.retain(|there| there.host != *us);
        snapshots
    }
}

fn diskless_sharers(host_state: &HostState, planned: &PlannedStart) -> Vec<HostName> {
    let mut hosts = Vec::new();
    for name in shared_resources_of(&planned.disks) {
        let Some(seen) = host_state.drbd.replica_without_options(name) else {
            continue;
        };
        for link in seen.links() {
            if link.is_diskless && !link.is_secondary() {
                hosts.extend(link.hosts);
            }
        }
    }
    hosts
}

/// A host with a disk is absent, and another one is connected. That one may know more about it.
fn has_witness(host_state: &HostState, planned: &PlannedStart) -> bool {
    let drbd = &host_state.drbd;
    all_resources_of(&planned.disks).into_iter().any(|name| {
        drbd.shown(name).is_some_and(|it| it.has_connected_peer())
            && !drbd.absent_disks(name).is_empty()
    })
}

fn may_be_kept_off(system: &dyn System, domu: &DomuName) -> bool {
    let notes = domu_notes::read(system, domu).ok();
    notes.is_none_or(|notes| notes.mark.is_some_and(|mark| mark.off))
}

fn log_error(system: &dyn System, domu: &DomuName, result: Result<(), Message>) {
    if let Err(why) = result {
        system.log(&format!("{domu}: {}", why.english()));
    }
}

/// Whether to ask the host again for the next domU. These errors come at once, and a host that is
/// booting may have its sshd and Xen a moment later.
fn is_worth_asking_again(error: &PeerError) -> bool {
    matches!(
        error.fault,
        PeerFault::Refused | PeerFault::Unreachable(Trouble::NoSession)
    )
}
