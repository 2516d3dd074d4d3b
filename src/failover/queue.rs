//! Keeps the start order in a `failover ALL`, which runs the failover of each domU as a separate
//! process.
//!
//! Only their calls of `xl create` run one after the other. A failover promotes its disks while the
//! domU before it is being created, and checks and records its domU while the next one is.
//!
//! Each failover takes two locks when it joins the queue, and shows its progress by releasing them:
//!
//! 1. `queued-DOMU`, when its `xl create` begins. The next failover may then promote its disks.
//! 2. `uncreated-DOMU`, when its `xl create` has ended. The next failover may then run its own.
//!
//! The locks end with the process, so one that is killed holds nobody up.

use super::silence::SilenceCheck;
use crate::core::words::message::Message;
use crate::core::words::names::DomuName;
use crate::host::context::Context;
use crate::msg;
use crate::start::claim::CreationTurn;
use crate::system::{LockGuard, SleepEnd, System};
use std::time::Duration;

/// How long a failover waits for an earlier one. One that hangs must not keep the other domUs down.
const MAX_WAIT: Duration = Duration::from_secs(120);

/// How long a new process may take to join the queue.
const JOIN_TIMEOUT: Duration = Duration::from_secs(2);

/// The least time between the beginnings of two failovers.
///
/// A domU is created only if some failover has probed the dead hosts in the last few seconds. Each
/// failover begins with such a probe, so beginning them one by one keeps fresh probes coming.
/// Otherwise all probes would grow old together, and the queue would stand still for a new one.
pub(super) const LAUNCH_INTERVAL: Duration = Duration::from_millis(500);

/// How often a failover checks whether it may go on, when it is about to be its turn. Every delay
/// then keeps a domU down.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// How often a failover checks whether it may go on, while it is further back in the queue.
const SLOW_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The name of the lock that a failover holds until the creation of its domU begins.
fn queued_lock(domu: &DomuName) -> String {
    format!("queued-{domu}")
}

/// The name of the lock that a failover holds until the creation of its domU has ended.
fn uncreated_lock(domu: &DomuName) -> String {
    format!("uncreated-{domu}")
}

/// Waits until the failover of this domU is in the queue, so that the next one cannot overtake it.
pub(super) fn wait_until_joined(system: &dyn System, domu: &DomuName) {
    let until = system.clock() + JOIN_TIMEOUT;
    while system.lock_holder(&uncreated_lock(domu)).is_none() && system.clock() < until {
        system.sleep_uninterrupted(POLL_INTERVAL);
    }
}

/// The place of one failover in the queue.
pub(super) struct QueuePlace<'a> {
    context: Context<'a>,
    /// The domUs before this one, in their order.
    earlier_domus: &'a [DomuName],
    /// The guards of [`queued_lock`] and [`uncreated_lock`]. Setting one to `None` releases it.
    queued_guard: Option<Box<dyn LockGuard>>,
    uncreated_guard: Option<Box<dyn LockGuard>>,
}

impl<'a> QueuePlace<'a> {
    /// Takes both locks. If that fails, the domU is started all the same, and the later ones do not
    /// wait for it.
    pub(super) fn join(
        context: Context<'a>,
        domu: &DomuName,
        earlier_domus: &'a [DomuName],
    ) -> Self {
        let purpose = format!("xen-migrate failover {domu}");
        QueuePlace {
            context,
            earlier_domus,
            queued_guard: context.system.lock(&queued_lock(domu), &purpose).ok(),
            uncreated_guard: context.system.lock(&uncreated_lock(domu), &purpose).ok(),
        }
    }

    /// Waits until nobody holds the lock, but no longer than `until`.
    fn wait_for_release(&self, lock: &str, poll: Duration, until: Duration) -> SleepEnd {
        let system = self.context.system;
        while system.lock_holder(lock).is_some() && system.clock() < until {
            if self.context.sleep(poll) == SleepEnd::Interrupted {
                return SleepEnd::Interrupted;
            }
        }
        SleepEnd::Elapsed
    }
}

/// A failover in the queue that has passed its checks.
pub(super) struct QueuedStart<'a> {
    place: QueuePlace<'a>,
    /// Checks that the dead hosts stay silent while this failover waits.
    pub silence_check: SilenceCheck,
    /// When it stops waiting for the previous failover, whichever of its two locks it waits for.
    /// It is zero until [`Self::wait_until_next_in_line`] sets it.
    wait_deadline: Duration,
}

impl<'a> QueuedStart<'a> {
    pub(super) fn new(place: QueuePlace<'a>, silence_check: SilenceCheck) -> Self {
        QueuedStart {
            wait_deadline: Duration::ZERO,
            place,
            silence_check,
        }
    }

    /// Waits until the domU before this one is being created.
    pub(super) fn wait_until_next_in_line(&mut self) -> SleepEnd {
        let system = self.place.context.system;
        let Some((previous, further_ahead)) = self.place.earlier_domus.split_last() else {
            return SleepEnd::Elapsed;
        };
        // Each earlier domU gets the full waiting time, so that slow starts, or one that hangs, do
        // not change the order of the rest.
        for domu in further_ahead {
            let until = system.clock() + MAX_WAIT;
            let lock = uncreated_lock(domu);
            let end = self
                .place
                .wait_for_release(&lock, SLOW_POLL_INTERVAL, until);
            if end == SleepEnd::Interrupted {
                return SleepEnd::Interrupted;
            }
        }
        self.wait_deadline = system.clock() + MAX_WAIT;
        self.place
            .wait_for_release(&queued_lock(previous), POLL_INTERVAL, self.wait_deadline)
    }
}

fn fail_if_stop_requested(system: &dyn System) -> Result<(), Message> {
    if system.is_stop_requested() {
        return Err(msg!("cancelled"));
    }
    Ok(())
}

impl CreationTurn for QueuedStart<'_> {
    /// Waits for the previous domU's `xl create` to end, but not beyond the deadline. An error
    /// means that this domU must not be created.
    fn wait(&mut self) -> Result<(), Message> {
        let system = self.place.context.system;
        if let Some(previous) = self.place.earlier_domus.last() {
            // A signal ends this wait early, and is noticed below.
            self.place.wait_for_release(
                &uncreated_lock(previous),
                POLL_INTERVAL,
                self.wait_deadline,
            );
        }
        fail_if_stop_requested(system)?;
        // The dead hosts must still be silent. That is checked even if there was no wait, because
        // the promotion may have taken long.
        self.silence_check.check_probes(system)?;
        self.silence_check.check_drbd_now(system)?;
        // A new probe takes time, in which a signal may have arrived.
        fail_if_stop_requested(system)?;
        // This domU's `xl create` begins now, so the next failover may promote its disks.
        self.place.queued_guard = None;
        Ok(())
    }

    /// Releases both locks, so that the next domU can be created.
    fn pass_on(&mut self) {
        self.place.queued_guard = None;
        self.place.uncreated_guard = None;
    }
}
