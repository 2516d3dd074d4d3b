//! Makes sure that the dead hosts are still silent when a `failover ALL` gets to start a domU.
//!
//! A share has one thread for each domU, and these *workers* create their domUs one after
//! the other. A dead host may come back while a worker waits for its turn. So a [`SilenceCheck`]
//! looks for it in two ways:
//!
//! * By a *probe*: an attempt to reach it, from here and from the witnesses. The last one must be
//!   only a few seconds old.
//! * In DRBD, which may have met it again.
//!
//! A probe of a dead host is slow, because it ends by a timeout. But the workers begin one by one,
//! each with a probe, and share the results in a file (`last_probes`), to which other processes add
//! signs of life. So when its turn comes, a
//! worker can usually rely on the probe of one that has just begun.
//!
//! The very first probe, by `failover ALL` itself, is not shared: a single failed connection must
//! not be enough for a start. After a fence it is, so the workers then only listen for signs of life.

use super::facts::CheckedFailover;
use super::job::Job;
use crate::core::drbd::links::resource_connected_to;
use crate::core::drbd::{Replica, Role};
use crate::core::failover::is_recent_probe;
use crate::core::fleet::Fleet;
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, ResourceName};
use crate::host::observe::inspect::DrbdState;
use crate::host::peers::{Peers, signs_of_life};
use crate::host::store::last_probes;
use crate::msg;
use crate::system::{LockGuard, System};
use std::time::SystemTime;

/// Held by `failover ALL` while its workers share their probes.
pub(super) struct SharedProbes<'a> {
    system: &'a dyn System,
    hosts: &'a [HostName],
    _lock: Box<dyn LockGuard>,
}

impl<'a> SharedProbes<'a> {
    /// Begins to share the probes of the dead `hosts`. Returns `None` if it cannot take the lock:
    /// another `failover ALL` then shares its probes already, and their results must be kept.
    pub(super) fn begin(
        system: &'a dyn System,
        replicas: &[Replica],
        hosts: &'a [HostName],
    ) -> Option<SharedProbes<'a>> {
        let lock = system
            .lock(last_probes::LOCK, "xen-migrate failover ALL")
            .ok()?;
        // The file also tells the workers which disks were Primary before any of them promoted one.
        // `has_failed_handshake` needs that.
        let primaries = replicas
            .iter()
            .filter(|replica| replica.role == Role::Primary);
        let already_primary: Vec<ResourceName> =
            primaries.map(|replica| replica.resource.clone()).collect();
        last_probes::begin(system, hosts, &already_primary);
        Some(SharedProbes {
            system,
            hosts,
            _lock: lock,
        })
    }

    /// Removes the records of the hosts. Without this call they stay until the next `begin` for the
    /// same hosts replaces them.
    pub(super) fn end(self) {
        last_probes::forget(self.system, self.hosts);
    }
}

/// Tells the other workers which of the `dead` hosts have responded to this one.
pub(super) fn share_responses(system: &dyn System, fleet: &Fleet, dead: &[HostName]) {
    for host in dead.iter().filter(|host| !fleet.may_be_dead(host)) {
        last_probes::note_response(system, host);
    }
}

/// Checks again, until the domU is created, that the dead hosts of a plan show no sign of life.
pub(super) struct SilenceCheck {
    us: HostName,
    dead_hosts: Vec<HostName>,
    /// These need no further probe.
    fenced_and_silent: Vec<HostName>,
    witnesses: Vec<HostName>,
    /// DRBD at the time of the plan.
    drbd_at_plan: DrbdState,
    /// When this worker last found the hosts silent.
    last_silent_at: SystemTime,
}

impl SilenceCheck {
    /// Takes the dead hosts of a plan that has just been made. Making it has probed them, so this
    /// also saves the time of that probe for the other workers.
    pub(super) fn from_plan(
        system: &dyn System,
        job: &Job,
        checked: &CheckedFailover<'_>,
    ) -> SilenceCheck {
        let dead_hosts = checked.hosts_relied_on().to_vec();
        let probed_at = system.now();
        last_probes::note_silence(system, &dead_hosts, probed_at);
        SilenceCheck {
            us: checked.fleet.here.host.clone(),
            dead_hosts,
            fenced_and_silent: job.silent.clone(),
            witnesses: checked.fleet.witnesses().into_iter().cloned().collect(),
            drbd_at_plan: checked.gate.host_state.drbd.clone(),
            last_silent_at: probed_at,
        }
    }

    /// Notes that this worker has just found the hosts silent.
    fn note_probe(&mut self, system: &dyn System) {
        let now = system.now();
        self.last_silent_at = now;
        last_probes::note_silence(system, &self.dead_hosts, now);
    }

    /// Fails if a dead host has responded to any worker. Probes the dead hosts again if the last
    /// probe is old.
    pub(super) fn check_probes(&mut self, system: &dyn System) -> Result<(), Message> {
        self.check_no_response(system)?;
        if self.dead_hosts.iter().all(|host| {
            self.fenced_and_silent.contains(host) || self.has_recent_probe(system, host)
        }) {
            return Ok(());
        }
        let mut peers = Peers::new(system, &self.us);
        peers.probe(system, &self.dead_hosts, &self.witnesses);
        if let Some(host) = self
            .dead_hosts
            .iter()
            .find(|host| peers.has_responded(host))
        {
            return Err(responded_message(host));
        }
        self.note_probe(system);
        // The probe has taken time, in which a host may have responded to another worker.
        self.check_no_response(system)
    }

    /// Fails if DRBD has had contact with a dead host since the plan, on the disk of any domU. That
    /// sign of life is saved, and ends the declaration that the host is dead.
    pub(super) fn check_drbd(&self, system: &dyn System, drbd: &DrbdState) -> Result<(), Message> {
        for host in &self.dead_hosts {
            let is_connected =
                resource_connected_to(&drbd.replicas, &drbd.conf.resources, host).is_some();
            if is_connected || self.has_failed_handshake(system, drbd, host) {
                signs_of_life::record(system, host, "DRBD has met it");
                return Err(responded_message(host));
            }
        }
        Ok(())
    }

    /// Like `check_drbd`, but asks the kernel for the present state itself.
    pub(super) fn check_drbd_now(&self, system: &dyn System) -> Result<(), Message> {
        let drbd = DrbdState {
            replicas: self.drbd_at_plan.query_replicas(system)?,
            ..self.drbd_at_plan.clone()
        };
        self.check_drbd(system, &drbd)
    }

    /// Whether a disk that a worker has promoted has become StandAlone towards the host. That
    /// shows that the host is up. A host that was only cut off is Primary too, so when the two meet
    /// again, DRBD finds a split brain and disconnects.
    ///
    /// The disks that were Primary before `failover ALL` prove nothing. They belong to this host's
    /// own domUs, and a migration or the operator may have disconnected them.
    fn has_failed_handshake(&self, system: &dyn System, drbd: &DrbdState, host: &HostName) -> bool {
        let is_standalone = |state: &DrbdState, name| {
            let mut links = state.absent_links(name).into_iter();
            links.any(|link| link.is_standalone() && link.may_lead_to(host))
        };
        // Without a shared record no disk is excepted, which can only prevent a start.
        let already_primary = last_probes::find(system, host)
            .map_or_else(Vec::new, |probe| probe.already_primary_resources);
        drbd.replicas.iter().any(|replica| {
            let name = &replica.resource;
            replica.role == Role::Primary
                && !already_primary.contains(name)
                && is_standalone(drbd, name)
                && !is_standalone(&self.drbd_at_plan, name)
        })
    }

    /// Fails if the shared file says that a dead host has responded.
    fn check_no_response(&self, system: &dyn System) -> Result<(), Message> {
        for host in &self.dead_hosts {
            if last_probes::find(system, host).is_some_and(|probe| probe.has_responded) {
                return Err(responded_message(host));
            }
        }
        Ok(())
    }

    /// Whether this worker or another one has found the host silent in the last few seconds.
    fn has_recent_probe(&self, system: &dyn System, host: &HostName) -> bool {
        let shared = last_probes::find(system, host).and_then(|probe| probe.last_silent_at);
        let last = shared.map_or(self.last_silent_at, |shared| {
            shared.max(self.last_silent_at)
        });
        is_recent_probe(last, system.now())
    }
}

fn responded_message(host: &HostName) -> Message {
    msg!("{} has responded, so it does not count as dead.", host)
}
