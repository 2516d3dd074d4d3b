//! Settles a migration: inspects both hosts, decides, and acts, until nothing is left to do.
//!
//! Each decision is a [`Settlement`] from [`crate::core::migration::outcome`]: where the domU is,
//! which steps to do now, and what has to stay pending. This file has the loop around that, and
//! knows how long to wait and when to give up. An *attempt* is one execution of the steps of a
//! decision.
//!
//! A peer is *temporarily unreachable* if its inspection has failed in a way that may pass, as with
//! a lost connection. Only such a peer is waited for. If it denies the key, for instance, waiting
//! would not help.

use super::{BothViews, DEAD_PEER_LIMIT, Session};
use crate::core::action::{Action, Side, Step};
use crate::core::migration::outcome::{self, Outcome, PeerView, Settlement};
use crate::core::migration::{Migration, Transfer};
use crate::core::report::advice::Advice;
use crate::core::report::exit::CommandResult;
use crate::core::report::message::Message;
use crate::core::report::names::{join, unique};
use crate::core::stored::state_file::Moment;
use crate::core::view::DomuView;
use crate::host::peers::roles;
use crate::migration::placement;
use crate::msg;
use crate::peer::{PeerError, PeerFault, RemoteHost};
use crate::system::SleepEnd;
use std::ops::ControlFlow;
use std::time::Duration;

/// The time between two inspections while the loop waits.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// How long a wait may last before it is announced.
const ANNOUNCE_WAIT_AFTER: Duration = Duration::from_secs(2);

/// How long to wait for a migration that is still moving, and for a temporarily unreachable peer to
/// which DRBD is connected. Without that connection, the shorter [`DEAD_PEER_LIMIT`] applies.
const WAIT_LIMIT: Duration = Duration::from_secs(60);

/// How long a domU may take to become healthy on the target: its disks connect only once it runs.
const STARTUP_LIMIT: Duration = Duration::from_secs(30);

/// How long to wait for a domain that has no name. `xl list` shows `(null)` for a second or two
/// while a domain is built or torn down.
const NAMELESS_DOMAIN_LIMIT: Duration = Duration::from_secs(10);

/// More attempts than any recovery needs. Going on beyond that is a bug.
const MAX_ATTEMPTS: u32 = 20;

/// After so many attempts have failed in a row, [`Session::settle`] gives up.
const MAX_FAILED_ATTEMPTS: u32 = 3;

/// What inspecting the peer has given. `None`: there is no migration key to ask it with.
type PeerInspectionResult = Option<Result<DomuView, PeerError>>;

/// Something that still needs time.
struct ReasonToWait {
    what: Message,
    /// When to give up, counted from the start of the loop.
    limit: Duration,
}

impl Session<'_> {
    /// Inspects both hosts, decides, does the steps, and starts again, until nothing is left to do
    /// or to wait for.
    pub(crate) fn settle(&mut self, migration: &Migration) -> CommandResult<Settlement> {
        let mut settle_loop = SettleLoop {
            migration: migration.clone(),
            start: self.context.system.clock(),
            was_signalled_before: self.context.should_stop(),
            session: self,
            is_placement_saved: false,
            attempts: 0,
            failures_in_a_row: 0,
            step_error: None,
            announced_wait: Message::default(),
        };
        let mut settlement = settle_loop.run()?;
        settlement.step_error = settle_loop.step_error;
        // If the domU was taken over from a dead home, the record of that has to move with it. The
        // loop does that only if the peer answers, so it may still be left to do.
        if matches!(settlement.outcome, Outcome::Arrived(_)) && !settle_loop.is_placement_saved {
            placement::record_unconfirmed_arrival(self, migration);
        }
        Ok(settlement)
    }

    /// A shortcut after `xl` has reported success: writes the state file here, and asks the target
    /// to clean up its own side. That saves an inspection of both hosts and an attempt.
    ///
    /// Returns the views that both hosts take afterwards, or `None` if the shortcut was not
    /// taken.
    fn finish_on_target(&mut self, migration: &Migration) -> CommandResult<Option<BothViews>> {
        // A cold move has no dual-primary mode to end, and without a key the target cannot be
        // asked.
        let is_live_success = migration.success_reported && migration.transfer == Transfer::Live;
        let Some(peer) = self.peer.as_ref().filter(|_| is_live_success) else {
            return Ok(None);
        };
        let arrived = migration.entry_when_arrived(&self.domu);
        let unrestored = migration.affected_resources.clone();
        // A domU that has gone home leaves no entry here, unless options have to be restored.
        if arrived.is_some() || !unrestored.is_empty() {
            let entry = migration.interim_entry(&self.domu, arrived, unrestored);
            if self.set_entry(Some(entry)).is_err() {
                // This is only a shortcut. The loop will find out what is left to do.
                return Ok(None);
            }
        }
        self.context.step(msg!(
            "  {}: disabling dual-primary mode, saving that the domU has arrived",
            peer.host
        ));
        self.inspect_here_while(RemoteHost::finish_migration)
            .map(Some)
    }

    /// Whether DRBD is still connected after the steps of `settlement`. If all of them were on this
    /// host, the view `here` from before them is recent enough. Otherwise DRBD is asked again.
    fn is_connected_after(&self, settlement: &Settlement, here: &DomuView) -> bool {
        if settlement.steps.iter().all(|step| step.side == Side::Here) {
            here.replicas.iter().all(|r| r.replica.is_connected())
        } else {
            self.is_replicating()
        }
    }

    /// If the steps have told DRBD to connect, gives it time for its handshake, or to find a split
    /// brain.
    fn wait_for_handshakes(&self, steps: &[Step]) {
        let connecting = unique(steps.iter().filter_map(|step| match &step.action {
            Action::Connect(resource) => Some(resource),
            _ => None,
        }));
        if connecting.is_empty() {
            return;
        }
        let resources = join(connecting, ", ");
        self.context
            .warn(msg!("Waiting 5 s for DRBD to connect {} ...", resources));
        let system = self.context.system;
        system.sleep_uninterrupted(Duration::from_secs(5));
    }
}

/// The loop of [`Session::settle`], with what it remembers from one inspection to the next.
struct SettleLoop<'s, 'a> {
    session: &'s mut Session<'a>,
    /// The migration, with what the loop has seen and tried so far.
    migration: Migration,
    /// When the loop began. All limits count from then.
    start: Duration,
    /// SIGINT or SIGTERM came before the loop began. The loop runs all the same, because it has to
    /// find out where the domU is. Such a signal only shortens the wait for an unreachable peer.
    was_signalled_before: bool,
    /// A decision has said where the domU runs, and the record of its takeover, if it has one, was
    /// moved to that host.
    is_placement_saved: bool,
    attempts: u32,
    failures_in_a_row: u32,
    /// The error to report if the loop ends now.
    step_error: Option<Message>,
    /// The last reason to wait that was printed.
    announced_wait: Message,
}

impl SettleLoop<'_, '_> {
    /// Runs the loop, and returns its last decision.
    fn run(&mut self) -> CommandResult<Settlement> {
        let system = self.session.context.system;
        let mut first_views = self.session.finish_on_target(&self.migration)?;
        loop {
            let (here, there) = match first_views.take() {
                Some(views) => views,
                None => (self.session.inspect_here()?, self.session.inspect_peer()),
            };
            self.session.last_peer_view = there.clone().and_then(Result::ok);
            let waited = system.clock().saturating_sub(self.start);
            // A domain without a name may be this domU, so nothing is decided while there is one.
            let is_nameless_there = matches!(&there, Some(Ok(it)) if it.nameless_domain_count > 0);
            if waited < NAMELESS_DOMAIN_LIMIT
                && (here.nameless_domain_count > 0 || is_nameless_there)
            {
                system.sleep_uninterrupted(LOOK_INTERVAL);
                continue;
            }

            let settlement = self.decide_and_save_placement(&here, &there, waited);
            if matches!(settlement.outcome, Outcome::Arrived(_)) {
                roles::record_of_domu(system, &here);
            }
            let is_peer_temporarily_unreachable =
                matches!(&there, Some(Err(error)) if error.is_transient());
            if is_peer_temporarily_unreachable {
                // If a step has failed, that is probably why. So its error is not reported.
                self.step_error = None;
            }
            let wait = self.reason_to_wait(&settlement, &here, is_peer_temporarily_unreachable);

            // A decision can have steps as well as a reason to wait. The steps come first.
            if !settlement.steps.is_empty() {
                if self.attempt_steps(&settlement, &here).is_break() {
                    return Ok(settlement);
                }
                // Inspect again at once, to see what the steps have achieved.
                if wait.is_none() {
                    continue;
                }
            }

            // End if there is nothing to wait for, or the time is up.
            let Some(wait) = wait.filter(|wait| waited < wait.limit) else {
                if settlement.is_over() && settlement.steps.is_empty() {
                    // Nothing is left to do. So a step that has failed was done after all, and only
                    // its answer was lost.
                    self.step_error = None;
                }
                return Ok(settlement);
            };
            if waited >= ANNOUNCE_WAIT_AFTER {
                self.announce_wait(wait, is_peer_temporarily_unreachable);
            }
            // A signal ends the loop, unless one had come before the loop began.
            if self.was_signalled_before {
                system.sleep_uninterrupted(LOOK_INTERVAL);
            } else if self.session.context.sleep(LOOK_INTERVAL) == SleepEnd::Interrupted {
                return Ok(settlement);
            }
        }
    }

    /// Decides from the views. If that settles where the domU runs, and the peer has answered,
    /// it also moves the record of the domU's takeover to that host, once.
    fn decide_and_save_placement(
        &mut self,
        here: &DomuView,
        there: &PeerInspectionResult,
        waited: Duration,
    ) -> Settlement {
        // A receiver that is left on the target gets this long to end by itself. After that, the
        // decision is to stop it.
        self.migration.has_waited_for_receiver = waited >= STARTUP_LIMIT;
        self.migration.now = Moment::from(self.session.context.system.now());
        let settlement = decide(here, there, &self.migration);
        if !self.is_placement_saved
            && let Some(Ok(there)) = there
        {
            self.is_placement_saved =
                placement::record_outcome(self.session, &settlement.outcome, here, there);
        }
        settlement
    }

    /// What still needs time, if anything.
    fn reason_to_wait(
        &self,
        settlement: &Settlement,
        here: &DomuView,
        is_peer_temporarily_unreachable: bool,
    ) -> Option<ReasonToWait> {
        let (what, limit) = match &settlement.outcome {
            Outcome::InProgress(what) if settlement.steps.is_empty() => (what.clone(), WAIT_LIMIT),
            Outcome::ArrivedWithProblems(what) => (what.clone(), STARTUP_LIMIT),
            // The peer is only needed while the domU's location is unknown, or a cleanup pending.
            _ if is_peer_temporarily_unreachable && !settlement.is_over() => {
                let what = msg!("{} does not answer", self.migration.to);
                (what, self.limit_for_unreachable_peer(here))
            }
            _ => return None,
        };
        Some(ReasonToWait { what, limit })
    }

    fn limit_for_unreachable_peer(&self, here: &DomuView) -> Duration {
        let peer = &self.migration.to;
        let mut replicas = here.replicas.iter();
        // A peer to which DRBD is connected is up, and so is worth the longer wait.
        let is_alive = replicas.any(|resource| resource.is_connected_to(peer));
        if is_alive && !self.was_signalled_before {
            WAIT_LIMIT
        } else {
            DEAD_PEER_LIMIT
        }
    }

    /// Does the steps of the decision. `Break` ends the loop: all is done, or it gives up with
    /// `step_error`.
    fn attempt_steps(&mut self, settlement: &Settlement, here: &DomuView) -> ControlFlow<()> {
        let session = &*self.session;
        self.attempts += 1;
        if self.attempts > MAX_ATTEMPTS {
            // What this host cannot finish, the peer's `recover` may.
            self.step_error = Some(msg!(
                "no progress after {} attempts. Please report this, and run recover on {}",
                MAX_ATTEMPTS,
                self.migration.to
            ));
            return ControlFlow::Break(());
        }
        match session.execute(&self.migration.to, &settlement.steps) {
            Ok(()) => {
                self.step_error = None;
                self.failures_in_a_row = 0;
                // If the steps have only restored options and written state files, all is done
                // without another inspection. But if DRBD has lost its connection meanwhile, the
                // loop goes on, and decides again with that known.
                if settlement.needs_no_reinspection()
                    && session.is_connected_after(settlement, here)
                {
                    return ControlFlow::Break(());
                }
                record_steps_tried(&mut self.migration, &settlement.steps);
                session.wait_for_handshakes(&settlement.steps);
            }
            Err(why) => {
                let context = session.context;
                context.step(msg!("  {}: failed: {}", session.us, why));
                self.step_error = Some(why);
                self.failures_in_a_row += 1;
                if self.failures_in_a_row >= MAX_FAILED_ATTEMPTS {
                    return ControlFlow::Break(());
                }
                context.system.sleep_uninterrupted(Duration::from_secs(2));
            }
        }
        ControlFlow::Continue(())
    }

    /// Prints the reason to wait, unless the person knows it already: from the last such line, or
    /// from the warning that DRBD has lost the peer.
    fn announce_wait(&mut self, wait: ReasonToWait, is_peer_temporarily_unreachable: bool) {
        let ReasonToWait { what, limit } = wait;
        let is_known = what == self.announced_wait
            || (is_peer_temporarily_unreachable && self.session.has_warned_of_lost_peer.get());
        if !is_known {
            let text = msg!("Waiting up to {} s: {}", limit.as_secs(), what);
            self.session.context.warn(text);
            self.announced_wait = what;
        }
    }
}

/// Records the steps that are tried only once, so that the next decision does not repeat them.
fn record_steps_tried(migration: &mut Migration, steps: &[Step]) {
    for step in steps {
        match &step.action {
            Action::Connect(resource) => {
                migration.resources_tried_to_connect.push(resource.clone())
            }
            Action::ConnectTo(..) => migration.has_reconnected_thirds = true,
            Action::Resume { .. } => migration.has_tried_resume = true,
            _ => {}
        }
    }
}

/// The decision from both views. If anything is left to do and the peer could not be inspected,
/// the first advice says how to reach it.
fn decide(here: &DomuView, there: &PeerInspectionResult, migration: &Migration) -> Settlement {
    let error = there.as_ref().and_then(|there| there.as_ref().err());
    let reason = error.map(PeerError::message).unwrap_or_default();
    let peer = match there {
        Some(Ok(there)) => PeerView::Inspected(there),
        Some(Err(_)) => PeerView::Unavailable(&reason),
        None => PeerView::NoMigrationKey,
    };
    let mut settlement = outcome::settle(here, peer, migration);
    let is_anything_left = !settlement.pending.is_empty() || !settlement.advice.is_empty();
    if let Some(advice) = error.and_then(|error| error.advice.clone())
        && is_anything_left
    {
        settlement.advice.insert(0, advice);
    }
    let fault = error.map(|error| error.fault);
    if matches!(fault, Some(PeerFault::Unreachable(_))) && settlement.needs_later_recover {
        // The plain advice to run `recover` is replaced by one that says when.
        settlement.needs_later_recover = false;
        let later = Advice::recover_once_reachable(&here.domu, &migration.to);
        settlement.advice.push(later);
    }
    settlement
}
