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
use crate::core::drbd::{Replica, Role};
use crate::core::failover::is_recent_probe;
use crate::core::fleet::model::Fleet;
use crate::core::report::message::{Message, ToMessage};
use crate::core::report::names::HostName;
use crate::host::observe::inspect::DrbdState;
use crate::host::peers::{Peers, signs_of_life};
use crate::host::store::last_probes;
use crate::msg;
use crate::system::{LockGuard, System};
use std::time::SystemTime;

/// Begins to share the probes of the dead `hosts`, for as long as the lock is held. `None` if it is
/// taken: another `failover ALL` then shares its probes already, and their results must be kept.
pub(super) fn share_probes(
    system: &dyn System,
    replicas: &[Replica],
    hosts: &[HostName],
) -> Option<Box<dyn LockGuard>> {
    let purpose = "xen-migrate failover ALL";
    let lock = system.lock(last_probes::LOCK, purpose).ok()?;
    // The file also tells the workers which disks were Primary before any of them promoted one.
    // `has_failed_handshake` needs that.
    let primaries = replicas.iter().filter(|it| it.role == Role::Primary);
    let already_primary = Vec::from_iter(primaries.map(|it| it.resource.clone()));
    last_probes::begin(system, hosts, &already_primary);
    Some(lock)
}

/// Tells the other workers which of the `dead` hosts have responded to this one.
pub(super) fn share_responses(system: &dyn System, fleet: &Fleet, dead: &[HostName]) {
    for host in dead.iter().filter(|host| !fleet.may_be_dead(host)) {
        last_probes::record_response(system, host);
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
        last_probes::record_silence(system, &dead_hosts, probed_at);
        SilenceCheck {
            us: checked.fleet.here.host.clone(),
            dead_hosts,
            fenced_and_silent: job.silent.clone(),
            witnesses: checked.fleet.witnesses().into_iter().cloned().collect(),
            drbd_at_plan: checked.gate.host_state.drbd.clone(),
            last_silent_at: probed_at,
        }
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
        if let Some(host) = self.dead_hosts.iter().find(|it| peers.has_responded(it)) {
            return Err(responded_message(host));
        }
        self.last_silent_at = system.now();
        last_probes::record_silence(system, &self.dead_hosts, self.last_silent_at);
        // The probe has taken time, in which a host may have responded to another worker.
        self.check_no_response(system)
    }

    /// Fails if DRBD has had contact with a dead host since the plan, on the disk of any domU. That
    /// sign of life is saved, and ends the declaration that the host is dead.
    pub(super) fn check_drbd(&self, system: &dyn System, drbd: &DrbdState) -> Result<(), Message> {
        for host in &self.dead_hosts {
            let is_connected = drbd.resource_connected_to(host).is_some();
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
        let own = self.last_silent_at;
        is_recent_probe(shared.map_or(own, |shared| shared.max(own)), system.now())
    }
}

pub(super) fn responded_message(host: impl ToMessage) -> Message {
    msg!("{} has responded, so it does not count as dead.", host)
}
