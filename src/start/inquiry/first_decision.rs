//! The decision about a start before the domU's lock is taken. It permits nothing: the gate decides
//! again under the lock.
//!
//! Asking takes time, so this host first decides from what it sees itself. It asks the others only
//! if their answers may end a wait, if it may have missed a `stop` or `start`, or if only they can
//! tell whether a domU that is away still runs.
//!
//! A domU is *shared-only* if it is on a shared resource and writes to no resource of its own. DRBD
//! then cannot show where it runs.

use super::{PeerQuery, log_error};
use crate::core::autostart::boot_state::BootState;
use crate::core::inventory::InventoryScope;
use crate::core::lifecycle::events::PlacementEvent;
use crate::core::placement::DesiredState;
use crate::core::report::names::{DomuName, HostName, unique};
use crate::core::start::{Decision, PeerAnswers, StartCause};
use crate::core::storage::{all_resources_of, is_shared_only, own_resources_of};
use crate::core::stored::state_file::Moment;
use crate::host::observe::inspect::{DrbdState, HostState, ViewPurpose};
use crate::host::peers::PeerState;
use crate::host::start_facts::WantedStart;
use crate::host::store::autostart_files::PlannedStart;
use crate::host::{old_copies, placement};
use crate::system::System;

/// How long a boot waits for DRBD to connect, before it has the absent hosts outdate their replicas.
const DRBD_PATIENCE_SECONDS: u64 = 180;

impl PeerQuery<'_> {
    /// The decision before the domU's lock is taken. The other hosts are asked only if their
    /// answers may change it.
    pub(crate) fn first_decision(
        &mut self,
        wanted: WantedStart<'_>,
        boot_state: &BootState,
    ) -> Decision {
        let (system, host_state, planned) = (self.system, self.host_state, wanted.planned);
        let decide = |answers: &PeerAnswers| {
            wanted.preview_decision(system, host_state, boot_state, answers)
        };
        let not_asked = PeerAnswers::default();
        let mut decision = decide(&not_asked);
        if matches!(decision, Decision::Wait(_))
            && wanted.cause == StartCause::Boot
            && self.ask_about_moves(planned)
        {
            decision = decide(&not_asked);
        }
        let has_waited = self.has_waited_for_drbd(wanted, boot_state);
        if matches!(decision, Decision::Wait(_))
            && (has_waited || self.may_answers_end_wait(wanted))
        {
            let mut answers = self.ask(planned);
            if wanted.cause.is_automatic() && !has_waited {
                answers.own_generations.clear();
            }
            return decide(&answers);
        }
        let is_shared_only = is_shared_only(&planned.disks);
        let must_ask = self.may_have_missed_mark(wanted, &decision)
            || (is_shared_only && matches!(decision, Decision::Migrated(_)));
        if !must_ask {
            return decision;
        }
        let answers = self.ask(planned);
        // Only the answers show where a shared-only domU runs. For any other DRBD does, so the hosts
        // were asked only for their marks, which the decision reads from this host's files.
        let decision = decide(if is_shared_only { &answers } else { &not_asked });
        if matches!(&decision, Decision::LeftAlone(reason) if reason.is_stopped_on_purpose) {
            record_end(system, host_state, &planned.domu);
        }
        decision
    }

    /// A peer may be absent from DRBD because it has replaced the replica here. Returns whether one
    /// tells of that.
    fn ask_about_moves(&mut self, planned: &PlannedStart) -> bool {
        let (system, us, drbd) = (self.system, &self.host_state.host, &self.host_state.drbd);
        let mut hosts = absent_hosts(drbd, planned);
        hosts.retain(|host| {
            self.peers.has_key() && matches!(self.peers.state(host), PeerState::NotAsked)
        });
        let answers = self
            .peers
            .inventories(system, &hosts, &[InventoryScope::default()], &[]);
        let inventories = answers.iter().flat_map(|(_, answer)| answer);
        self.has_blank_peer |= inventories.clone().any(|it| !it.lost_replicas.is_empty());
        old_copies::learn_from_answers(system, us, &drbd.conf.resources, inventories);
        !old_copies::all(system, us, drbd).is_empty()
    }

    /// Whether another host may know more, when what this host sees is not enough for a start.
    fn may_answers_end_wait(&self, wanted: WantedStart<'_>) -> bool {
        let (drbd, planned) = (&self.host_state.drbd, wanted.planned);
        // The holder of an old copy may be back, although it counts as dead here.
        let mut resources = own_resources_of(&planned.disks).into_iter();
        if resources.any(|name| old_copies::may_have_been_needed(self.system, name)) {
            return true;
        }
        // Only the other hosts can say that they do not run a shared-only domU.
        if is_shared_only(&planned.disks) {
            return true;
        }
        // A connected host may know more about an absent one, and a blank one speaks for itself.
        if self.has_blank_peer || has_absent_and_connected_peer(drbd, planned) {
            return true;
        }
        // If an absent host has answered earlier in this command, an operator should be told that it
        // is up, and not be advised to fail over. Its answer about the domU tells why it is absent.
        let has_answered = |host: &HostName| matches!(self.peers.state(host), PeerState::Answered);
        wanted.cause == StartCause::Operator && absent_hosts(drbd, planned).iter().any(has_answered)
    }

    /// Whether an automatic start has waited long enough, and a peer is still absent.
    fn has_waited_for_drbd(&self, wanted: WantedStart<'_>, boot_state: &BootState) -> bool {
        let decisions = boot_state.domus.get(wanted.planned.boot_state_key());
        let waiting_since = decisions.and_then(|it| it.waiting_since());
        let now = Moment::from(self.system.now());
        let mut resources = own_resources_of(&wanted.planned.disks).into_iter();
        wanted.cause.is_automatic()
            && waiting_since.is_some_and(|since| now.0.abs_diff(since.0) >= DRBD_PATIENCE_SECONDS)
            && resources.any(|name| !self.host_state.drbd.absent_links(name).is_empty())
    }

    /// Whether the start may depend on a `stop` or `start` that this host has missed while it was down.
    fn may_have_missed_mark(&self, wanted: WantedStart<'_>, decision: &Decision) -> bool {
        // Only the automatic starts heed a mark.
        if !wanted.cause.is_automatic() {
            return false;
        }
        // The domU has migrated away and does not seem to run there. It may have been turned off.
        if matches!(decision, Decision::Migrated(reason) if !reason.is_healthy) {
            return true;
        }
        // The mark here keeps the domU from starting, but a `start` may have followed. Which config
        // would boot has no bearing on that.
        let (domu, config_path) = (&wanted.planned.domu, None);
        let placement = self.host_state.placement(self.system, domu, config_path);
        placement.desired_state != DesiredState::Running
    }
}

/// The hosts that are absent from one of the domU's own resources.
fn absent_hosts(drbd: &DrbdState, planned: &PlannedStart) -> Vec<HostName> {
    let resources = own_resources_of(&planned.disks).into_iter();
    let links = resources.flat_map(|name| drbd.absent_links(name));
    unique(links.flat_map(|link| link.hosts))
}

/// Whether one of the domU's resources, its own or a shared one, has both an absent and a connected
/// peer.
fn has_absent_and_connected_peer(drbd: &DrbdState, planned: &PlannedStart) -> bool {
    all_resources_of(&planned.disks).into_iter().any(|name| {
        drbd.kernel_replica(name)
            .is_some_and(|replica| replica.has_connected_peer())
            && !drbd.absent_links(name).is_empty()
    })
}

/// Records that a domU that is off has ended. If it was away and now runs nowhere, that removes its
/// state entry here, so that it counts as at home again.
fn record_end(system: &dyn System, host_state: &HostState, domu: &DomuName) {
    // No migration follows. This kind of view is chosen because it does not read the block
    // devices, which are not needed here.
    let purpose = ViewPurpose::Sending;
    if let Ok(here) = host_state.view(system, domu, &[], purpose) {
        let recorded = placement::record_here(system, &here, PlacementEvent::Ended);
        log_error(system, domu, recorded);
    }
}
