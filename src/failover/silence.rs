//! Makes sure that the dead hosts are still silent, for a failover that has waited for its turn.
//!
//! Each failover of a `failover ALL` probes the dead hosts while earlier domUs are being created,
//! and shares the result. So when its turn comes, it can usually rely on a recent probe by a later
//! failover, and need not wait for one of its own.
//!
//! The first probe, by `failover ALL` itself, is not shared: a single failed connection must not be
//! enough for a start.

use crate::core::drbd::Role;
use crate::core::failover::{FailoverPlan, is_recent_probe};
use crate::core::fleet::{Fleet, connected_to};
use crate::core::message::Message;
use crate::core::names::{HostName, ResourceName};
use crate::host::observe::inspect::DrbdState;
use crate::host::peers::{Peers, signs_of_life};
use crate::host::store::last_probes;
use crate::msg;
use crate::system::{LockGuard, System};
use std::time::SystemTime;

/// The probes that the failovers of one `failover ALL` share.
pub(super) struct SharedProbes<'a> {
    system: &'a dyn System,
    hosts: &'a [HostName],
    _lock: Box<dyn LockGuard>,
}

impl<'a> SharedProbes<'a> {
    /// Begins to share the probes of the dead `hosts`. `None`: another `failover ALL` shares
    /// its probes already, and what it has seen must stay.
    pub(super) fn begin(
        system: &'a dyn System,
        fleet: &Fleet,
        hosts: &'a [HostName],
    ) -> Option<SharedProbes<'a>> {
        let lock = system
            .lock("shared-probes", "xen-migrate failover ALL")
            .ok()?;
        let primaries = fleet
            .here
            .replicas
            .iter()
            .filter(|replica| replica.role == Role::Primary);
        let own_resources: Vec<ResourceName> =
            primaries.map(|replica| replica.resource.clone()).collect();
        last_probes::begin(system, hosts, &own_resources);
        Some(SharedProbes {
            system,
            hosts,
            _lock: lock,
        })
    }

    pub(super) fn end(self) {
        last_probes::forget(self.system, self.hosts);
    }
}

/// Tells the other failovers which of the `dead` hosts have responded to this one.
pub(super) fn share_responses(system: &dyn System, fleet: &Fleet, dead: &[HostName]) {
    for host in dead.iter().filter(|host| !fleet.may_be_dead(host)) {
        last_probes::note_response(system, host);
    }
}

/// The hosts on whose silence a start relies.
pub(super) struct Silence {
    us: HostName,
    hosts: Vec<HostName>,
    witnesses: Vec<HostName>,
    /// DRBD at the time of the plan.
    drbd: DrbdState,
    /// When this process last found the hosts silent.
    probed: SystemTime,
}

impl Silence {
    /// Takes the dead hosts of a plan that has just been made. Making it has probed them, so this
    /// also saves the time of that probe for the other failovers.
    pub(super) fn of(
        system: &dyn System,
        plan: &FailoverPlan,
        fleet: &Fleet,
        drbd: &DrbdState,
    ) -> Silence {
        // If all peers are connected, DRBD itself shows that none of them runs the domU.
        let hosts = if plan.by_force.is_empty() {
            Vec::new()
        } else {
            plan.dead.clone()
        };
        let probed = system.now();
        last_probes::renew(system, &hosts, probed);
        Silence {
            us: fleet.here.host.clone(),
            hosts,
            witnesses: fleet.witnesses().into_iter().cloned().collect(),
            drbd: drbd.clone(),
            probed,
        }
    }

    /// Notes that this process has just found the hosts silent.
    fn note_probe(&mut self, system: &dyn System) {
        let now = system.now();
        self.probed = now;
        last_probes::renew(system, &self.hosts, now);
    }

    /// Fails if a host has responded to anybody here. Probes them again if the last probe is old.
    pub(super) fn check_probes(&mut self, system: &dyn System) -> Result<(), Message> {
        self.check_no_response(system)?;
        if self
            .hosts
            .iter()
            .all(|host| self.has_recent_probe(system, host))
        {
            return Ok(());
        }
        let mut peers = Peers::new(system, &self.us);
        peers.probe(system, &self.hosts, &self.witnesses);
        if let Some(host) = self.hosts.iter().find(|host| peers.has_responded(host)) {
            return Err(responded_message(host));
        }
        self.note_probe(system);
        self.check_no_response(system)
    }

    /// Fails if DRBD has met one of the hosts since the plan, with the disk of any domU. That sign
    /// of life is saved, and ends the declaration that the host is dead.
    pub(super) fn check_drbd(&self, system: &dyn System, now: &DrbdState) -> Result<(), Message> {
        for host in &self.hosts {
            let is_connected = connected_to(&now.replicas, &now.files.resources, host).is_some();
            if is_connected || self.has_failed_handshake(system, now, host) {
                signs_of_life::note(system, host, "DRBD has met it");
                return Err(responded_message(host));
            }
        }
        Ok(())
    }

    /// Like `check_drbd`, but asks the kernel for the present state itself.
    pub(super) fn check_drbd_now(&self, system: &dyn System) -> Result<(), Message> {
        let now = DrbdState {
            replicas: self.drbd.replicas_now(system)?,
            ..self.drbd.clone()
        };
        self.check_drbd(system, &now)
    }

    /// Whether a disk that a failover has promoted has become StandAlone towards the host. That
    /// shows that the host is up: one that was only cut off is Primary too, so DRBD finds a split
    /// brain when they meet. The disks of this host's own domUs prove nothing: a migration or the
    /// operator may have disconnected them.
    fn has_failed_handshake(&self, system: &dyn System, now: &DrbdState, host: &HostName) -> bool {
        let is_standalone = |drbd: &DrbdState, name| {
            let mut links = drbd.absent_links(name).into_iter();
            links.any(|link| link.is_standalone() && link.may_lead_to(host))
        };
        let own =
            last_probes::find(system, host).map_or_else(Vec::new, |probe| probe.own_resources);
        now.replicas.iter().any(|replica| {
            let name = &replica.resource;
            replica.role == Role::Primary
                && !own.contains(name)
                && is_standalone(now, name)
                && !is_standalone(&self.drbd, name)
        })
    }

    fn check_no_response(&self, system: &dyn System) -> Result<(), Message> {
        for host in &self.hosts {
            if last_probes::find(system, host).is_some_and(|probe| probe.has_responded) {
                return Err(responded_message(host));
            }
        }
        Ok(())
    }

    fn has_recent_probe(&self, system: &dyn System, host: &HostName) -> bool {
        let shared = last_probes::find(system, host).and_then(|probe| probe.ended);
        let last = shared.map_or(self.probed, |ended| ended.max(self.probed));
        is_recent_probe(last, system.now())
    }
}

fn responded_message(host: &HostName) -> Message {
    msg!("{} has responded, so it does not count as dead.", host)
}
