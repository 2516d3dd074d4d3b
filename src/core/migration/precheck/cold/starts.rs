//! Asks the gate before a cold move about the two starts that may follow the shutdown: the
//! *arrival* on the target, and the *rollback* on the source if the arrival fails.
//!
//! The guest still runs, so the gate would refuse both on the views as they are. It is
//! therefore given the facts as they will be after the shutdown.

use super::config_owner;
use crate::core::drbd::Role;
use crate::core::drbd::links::DrbdLink;
use crate::core::migration::precheck::{Checks, Objection, fix_that_and_retry};
use crate::core::placement::Placement;
use crate::core::replication::thirds;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::check::Check;
use crate::core::report::names::ResourceName;
use crate::core::start::{PeerAnswers, StartCause, StartFacts, may_start};
use crate::core::storage;
use crate::core::storage::DiskView;
use crate::core::stored::state_file::{MigrationState, StateEntry};
use crate::core::view::{DomuView, ResourceView, config_disks};
use crate::msg;

impl Checks<'_> {
    /// Checks that the gate would permit the arrival and the rollback. Only the first refusal is
    /// reported.
    pub(super) fn check_both_starts(&mut self, source: &DomuView, target: &DomuView) {
        // The resources of the disks in use, which the source demotes after the shutdown.
        let handed_over = &self.migration.affected_resources;
        let leaving = self
            .migration
            .entry_before_cold_move(&source.domu, handed_over);
        let arriving = StateEntry {
            state: MigrationState::Arriving,
            host: source.host.clone(),
            home: Some(leaving.home.clone().unwrap_or_else(|| source.host.clone())),
            ..leaving.clone()
        };
        let target_after_shutdown = with_source_demoted(target, source, handed_over);
        let in_use = source.disks.iter().as_slice();
        let owner = config_owner(source, target, self.migration);
        let with_absent_thirds = thirds::resources_to_disconnect(source, target);
        let arrival = ForeseenStart {
            host: &target_after_shutdown,
            partner: source,
            disks: config_disks(owner).unwrap_or(in_use),
            entry: &arriving,
            cause: StartCause::ColdArrival,
        };
        // The source's view may stay Primary. In a rollback the gate accepts that role for the
        // resources that the entry `leaving` names.
        let rollback = ForeseenStart {
            host: source,
            partner: target,
            disks: config_disks(source).unwrap_or(in_use),
            entry: &leaving,
            cause: StartCause::ColdRollback,
        };
        let objection = arrival
            .objection(&with_absent_thirds)
            .or_else(|| rollback.objection(&with_absent_thirds));
        self.objections.extend(objection);
    }
}

/// The target as it will be when the source has demoted the resources `handed_over`.
fn with_source_demoted(
    target: &DomuView,
    source: &DomuView,
    handed_over: &[ResourceName],
) -> DomuView {
    let mut target = target.clone();
    for resource in &mut target.replicas {
        if !handed_over.contains(resource.name()) {
            continue;
        }
        for peer in &mut resource.replica.peers {
            if DrbdLink::of(peer, Some(&resource.configured)).is_to_partner(&source.host) {
                peer.role = Role::Secondary;
            }
        }
    }
    target
}

/// One of the two starts that a cold move may need, as the gate is asked about it beforehand.
struct ForeseenStart<'a> {
    /// The host that would start the domU.
    host: &'a DomuView,
    /// The other end of the move.
    partner: &'a DomuView,
    /// The disks of the config that would be started, or those in use if they are not known.
    disks: &'a [DiskView],
    /// What the state file of `host` will say of the domU.
    entry: &'a StateEntry,
    cause: StartCause,
}

impl ForeseenStart<'_> {
    /// The objection if the gate would refuse this start after the shutdown. On the resources
    /// `with_absent_thirds`, the absent hosts will have been disconnected by then.
    fn objection(&self, with_absent_thirds: &[ResourceName]) -> Option<Objection> {
        let host = self.host;
        let (replicas, configured): (Vec<_>, Vec<_>) = self
            .resources(with_absent_thirds)
            .into_iter()
            .map(|resource| (resource.replica, resource.configured))
            .unzip();
        let partner_without_domu = vec![DomuView {
            domains: Vec::new(),
            ..self.partner.clone()
        }];
        // The guest will be down, so neither host has a domain. The facts that are left empty are
        // not foreseen: the real start asks the gate again, with all of them.
        let permit = may_start(&StartFacts {
            cause: self.cause,
            domu: &host.domu,
            disks: self.disks,
            placement: Placement::UNKNOWN,
            domains: vec![],
            state_entry: Some(self.entry),
            why_host_takes_no_domus: None,
            replicas: &replicas,
            interrupted_claims: &[],
            configured: &configured,
            trust_quorum: false,
            dead_peers: &[],
            doubts: &[],
            outlived_peer_disks: &[],
            disk_jobs: &[],
            local_disk_users: &host.disk_users,
            lock_holder: None,
            read_errors: &host.read_errors,
            answers: &PeerAnswers {
                were_asked: true,
                // On a shared resource the gate wants two answers from each host.
                views: partner_without_domu.clone(),
                first_views: partner_without_domu,
                disconnected_for_move: with_absent_thirds.to_vec(),
                ..PeerAnswers::default()
            },
        });
        Some(self.objection_for(permit.err()?.evidence()))
    }

    /// All resources that the host's view has, since the config may name any of them. On the
    /// resources `with_absent_thirds`, the links to the absent thirds are shown as StandAlone.
    fn resources(&self, with_absent_thirds: &[ResourceName]) -> Vec<ResourceView> {
        let host = self.host;
        // The partner, by the name that the state entry has for it.
        let partner = &self.entry.host;
        // The domU's own resources.
        let mut resources = host.replicas.clone();
        for resource in &mut resources {
            if with_absent_thirds.contains(resource.name()) {
                resource.assume_lost_thirds_disconnected(partner);
            }
        }
        // Those that only the config names.
        if let Some(requirements) = host.config_requirements() {
            resources.extend(requirements.other_replicas.iter().cloned());
        }
        // The shared ones below its disks.
        resources.extend(host.shared_replicas.iter().cloned());
        // Those below the disks that an inquiry has asked about. A host without the domU's config
        // shows them nowhere else.
        if let Some(details) = host.details() {
            resources.extend(details.replicas.iter().cloned());
        }
        resources
    }

    /// Turns the gate's reason against this start into an objection to the move.
    fn objection_for(&self, evidence: Note) -> Objection {
        let (host, disks) = (self.host, self.disks);
        let what = msg!(
            "{} could not start on {}: {}",
            host.domu,
            host.host,
            evidence.what
        );
        let advice = match evidence.advice.into_iter().next() {
            // A start on a shared resource needs an answer from each of its hosts, and a live
            // migration needs no start. So that replaces the gate's advice. The text presumes that
            // a host is absent, but it is given for any refusal that has advice.
            Some(_) if storage::start_needs_all_sharing_hosts(disks) => {
                Advice::Do(msg!("Migrate it live, or wait until that host is back."))
            }
            Some(advice) => advice.on(&host.host),
            None => fix_that_and_retry(),
        };
        Objection::new(Check::Drbd, what, advice)
    }
}
