//! The input of the gate: what this host shows of a domU, and what the other hosts have answered.

use crate::core::drbd::generation::DataGeneration;
use crate::core::drbd::links::{DrbdLink, links};
use crate::core::drbd::{Replica, ResourceConfig};
use crate::core::host_facts::lock_holder::LockHolder;
use crate::core::inventory::UnfinishedDisk;
use crate::core::placement::Placement;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::report::xen::Domain;
use crate::core::start::{DiskDoubt, StartCause};
use crate::core::storage;
use crate::core::storage::DiskView;
use crate::core::stored::dead_host::{DeadHost, DiskDeclaration};
use crate::core::stored::stale_generations::OldGeneration;
use crate::core::stored::state_file::{MigrationState, StateEntry};
use crate::core::view::DomuView;
use crate::msg;
use std::collections::BTreeMap;

/// What this host knows about a domU with a valid config.
#[derive(Debug, Clone)]
pub struct StartFacts<'a> {
    // What is to be started, and why.
    pub cause: StartCause,
    pub domu: &'a DomuName,
    /// The disks of the config that will boot.
    pub disks: &'a [DiskView],

    // Where the domU is, and who works on it.
    /// Where it belongs, and whether it should run.
    pub placement: Placement,
    /// The domains on this host that have the domU's name, or one of its names during a migration.
    pub domains: Vec<&'a Domain>,
    pub state_entry: Option<&'a StateEntry>,
    /// Another process that holds the domU's lock or receives the domU.
    pub lock_holder: Option<LockHolder>,

    // DRBD on this host.
    /// All resources that the kernel shows, also those of other domUs.
    pub replicas: &'a [Replica],
    /// All resources in drbd.conf.
    pub configured: &'a [ResourceConfig],
    /// Resources that may be Primary because a claim of this host was interrupted.
    pub interrupted_claims: &'a [ResourceName],

    // What may make up for a missing peer, or for its failed disk.
    /// Whether a quorum may replace a missing peer. A quorum keeps the missing host from writing,
    /// but a domU there may still run. So an admin must allow it.
    pub trust_quorum: bool,
    /// The peers of its disks that an operator has declared dead.
    pub dead_peers: &'a [DiskDeclaration],
    /// The failed disks of peers that its guest has outlived.
    pub outlived_peer_disks: &'a [OldGeneration],

    // What else may forbid the start.
    /// Why this host takes no domUs: it is in maintenance, or shuts down. `None`: it takes
    /// them.
    pub why_host_takes_no_domus: Option<Note>,
    /// Which guest of this host uses which volume. Empty unless the domU is on a shared resource.
    pub local_disk_users: &'a [storage::DiskUser],
    /// What speaks against its disks, whatever DRBD says of them.
    pub doubts: &'a [DiskDoubt],
    /// The unfinished jobs of `disk`. They only explain why a replica is StandAlone.
    pub disk_jobs: &'a [UnfinishedDisk],
    /// What this host could not read, and why.
    pub read_errors: &'a [String],
    pub answers: &'a PeerAnswers,
}

/// What the other hosts have said about the domU over ssh. They can forbid a start that DRBD
/// allows.
#[derive(Debug, Clone, Default)]
pub struct PeerAnswers {
    /// Whether the other hosts were asked. The first preview does without them, and so do
    /// `xl create` and most failovers. Then the other fields are empty.
    pub were_asked: bool,
    /// This host has no migration key, and a peer's key here may only migrate.
    pub has_narrow_keys: bool,
    /// What each host that has answered shows of the domU.
    pub views: Vec<DomuView>,
    /// The answers to the first request. On a shared resource the hosts are asked twice, and
    /// `views` has the second answers.
    pub first_views: Vec<DomuView>,
    /// The hosts that were asked and have not answered.
    pub unanswered_hosts: Vec<HostName>,
    /// Those of them to which no request could even be sent, each with the reason.
    pub not_sent_to: Vec<(HostName, Message)>,
    /// A message for each host that has an unsupported version.
    pub unsupported_hosts: Vec<Message>,
    /// The hosts that count as dead on one of those that have answered, and do not respond here
    /// either.
    pub declared_dead: Vec<DeadHost>,
    /// The generations of the replicas here that DRBD cannot connect to a host which has answered.
    /// Without them, no start has another host outdate its replica.
    pub own_generations: BTreeMap<ResourceName, DataGeneration>,
    /// In a cold move: the resources whose absent hosts both ends have disconnected before the
    /// shutdown.
    pub disconnected_for_move: Vec<ResourceName>,
    /// A host that has started a guest of this name meanwhile, on other disks. For the operator's
    /// start, only one that does not answer.
    pub name_taken_by: Option<HostName>,
}

impl PeerAnswers {
    /// The second answers, and then the first.
    pub(in crate::core::start) fn all_views(&self) -> impl Iterator<Item = &DomuView> {
        self.views.iter().chain(&self.first_views)
    }
}

impl<'a> StartFacts<'a> {
    /// The resource in drbd.conf.
    pub(in crate::core::start) fn resource_config(
        &self,
        name: &ResourceName,
    ) -> Option<&'a ResourceConfig> {
        self.configured.iter().find(|c| c.resource == *name)
    }

    /// The replica of a resource here. `None` if it is down.
    pub(in crate::core::start) fn replica(&self, name: &ResourceName) -> Option<&'a Replica> {
        let mut replicas = self.replicas.iter();
        replicas.find(|r| r.resource == *name && r.is_up())
    }

    /// The links of a resource here. There are none if it is down.
    pub(in crate::core::start) fn links(&self, name: &ResourceName) -> Vec<DrbdLink<'a>> {
        match self.replica(name) {
            Some(replica) => links(replica, self.resource_config(name)),
            None => Vec::new(),
        }
    }

    /// Whether even a failover could not start the domU from the disks in reach.
    pub(in crate::core::start) fn lacks_usable_disk(&self) -> bool {
        let resources = storage::all_resources_of(self.disks).into_iter();
        let mut replicas = resources.filter_map(|name| self.replica(name));
        replicas.any(Replica::reaches_no_usable_disk)
    }

    /// Whether the domU is on a shared resource, or may be, and writes to no resource of its own.
    pub(in crate::core::start) fn is_shared_only(&self) -> bool {
        storage::is_shared_only(self.disks)
    }

    /// Whether it is known why the resource is Primary here without the domU. Then that role is no
    /// sign that something else uses it, and does not prevent the start.
    pub(in crate::core::start) fn is_primary_role_explained(&self, name: &ResourceName) -> bool {
        // For `xl create`, `block-drbd` has found that nothing uses the device.
        if self.cause == StartCause::Hotplug {
            return true;
        }
        // A failover, or the restart on the source of a failed cold move, takes the place of a
        // migration that did not end. That may have left the resources of its entry Primary.
        let may_follow_migration =
            self.cause.is_failover() || self.cause == StartCause::ColdRollback;
        let is_in_migration = self.state_entry.is_some_and(|entry| {
            entry.state.is_in_flight() && entry.resources_to_restore.contains(name)
        });
        (may_follow_migration && is_in_migration) || self.interrupted_claims.contains(name)
    }

    /// The evidence for a domU that has ended on the host to which its `entry` has sent it.
    pub(in crate::core::start) fn stopped_away_note(&self, entry: &StateEntry) -> Note {
        let host = &entry.host;
        let advice = match entry.state {
            // `xen-migrate start` ends such a visit before it asks the gate. If the gate still
            // finds the visit, the end of the domU could not be confirmed.
            MigrationState::Away if self.cause == StartCause::Operator => {
                Advice::failover_after_end_on(host, self.domu)
            }
            // Somebody may have shut it down there.
            MigrationState::Away => Advice::start_if_wanted(self.domu),
            // This host has passed the domU on, and is not its home.
            _ => Advice::recover(self.domu),
        };
        Note::new(msg!("stopped on {}", host), [advice])
    }
}
