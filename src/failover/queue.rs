//! Keeps the start order of a share, whose domUs each have a thread.
//!
//! Only the calls of `xl create` run one after the other. A thread promotes its disks while the domU
//! before it is being created, and checks and records its domU while the next one is.

use super::silence::SilenceCheck;
use crate::autostart::pause::StartPause;
use crate::core::report::message::Message;
use crate::host::context::Context;
use crate::msg;
use crate::start::claim::CreationTurn;
use crate::system::{SleepEnd, System};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// How long a domU waits for an earlier one. One that hangs must not keep the others down.
const MAX_WAIT: Duration = Duration::from_mins(2);

/// The least time between the beginnings of two threads.
///
/// A domU is created only if the dead hosts were probed in the last few seconds. Each thread begins
/// with such a probe, so beginning them one by one keeps fresh probes coming. Otherwise all probes
/// would grow old together, and the queue would stand still for a new one.
const LAUNCH_INTERVAL: Duration = Duration::from_millis(500);

/// How often a thread checks whether it may go on, when it is about to be its turn.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// How often it checks while it is further back in the queue.
const SLOW_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// How far a domU has come.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Waiting,
    /// Its `xl create` runs, so the next domU may promote its disks.
    Creating,
    /// Its `xl create` has ended, or will not run. The next domU may be created.
    Passed,
}

pub(super) struct Queue(Mutex<QueueState>);

struct QueueState {
    stages: Vec<Stage>,
    pause: StartPause,
    is_dry_run: bool,
    /// When the latest thread begins, by the clock of the system.
    last_launch: Duration,
}

impl Queue {
    pub(super) fn new(length: usize, pause: StartPause, is_dry_run: bool) -> Queue {
        Queue(Mutex::new(QueueState {
            stages: vec![Stage::Waiting; length],
            pause,
            is_dry_run,
            last_launch: Duration::ZERO,
        }))
    }

    fn state(&self) -> MutexGuard<'_, QueueState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until the domU at this position may begin with its checks.
    pub(super) fn join<'a>(&'a self, context: Context<'a>, position: usize) -> QueuePlace<'a> {
        let (mut state, now) = (self.state(), context.system.clock());
        let (mut pause, mut launch) = (state.pause.clone(), now);
        let is_beside_others = state.stages[..position].contains(&Stage::Waiting);
        if is_beside_others && !state.is_dry_run {
            launch = now.max(state.last_launch + LAUNCH_INTERVAL);
        }
        state.last_launch = launch;
        drop(state);
        pause.wait(context);
        if launch > now {
            context.sleep(launch - now);
        }
        QueuePlace {
            context,
            queue: self,
            position,
        }
    }
}

/// The place of one domU. When it is dropped, the later ones no longer wait for it.
pub(super) struct QueuePlace<'a> {
    context: Context<'a>,
    queue: &'a Queue,
    position: usize,
}

impl QueuePlace<'_> {
    /// Begins the configured pause between two starts.
    pub(super) fn record_start(&self) {
        let mut state = self.queue.state();
        if !state.is_dry_run {
            state.pause.record_start(self.context);
        }
    }

    fn reach(&self, stage: Stage) {
        let reached = &mut self.queue.state().stages[self.position];
        *reached = stage.max(*reached);
    }
}

impl Drop for QueuePlace<'_> {
    fn drop(&mut self) {
        self.reach(Stage::Passed);
    }
}

/// A domU in the queue that has passed its checks.
pub(super) struct QueuedStart<'a> {
    place: &'a QueuePlace<'a>,
    /// Checks that the dead hosts stay silent while this domU waits.
    pub silence_check: SilenceCheck,
    /// When it stops waiting for the domU that it is waiting for.
    deadline: Duration,
}

impl<'a> QueuedStart<'a> {
    pub(super) fn new(place: &'a QueuePlace<'a>, silence_check: SilenceCheck) -> Self {
        QueuedStart {
            place,
            silence_check,
            deadline: Duration::ZERO,
        }
    }

    /// Waits until the domU before this one is being created.
    pub(super) fn wait_until_next_in_line(&mut self) -> SleepEnd {
        let position = self.place.position;
        for earlier in 0..position {
            // Each earlier domU gets the full time, so that one that hangs does not change the
            // order of the rest.
            self.deadline = self.place.context.system.clock() + MAX_WAIT;
            let end = if earlier + 1 == position {
                self.wait_for(earlier, Stage::Creating, POLL_INTERVAL)
            } else {
                self.wait_for(earlier, Stage::Passed, SLOW_POLL_INTERVAL)
            };
            if end == SleepEnd::Interrupted {
                return end;
            }
        }
        SleepEnd::Elapsed
    }

    /// Waits until an earlier domU has reached the stage. At the deadline, all give up on that one.
    fn wait_for(&self, earlier: usize, stage: Stage, poll: Duration) -> SleepEnd {
        let queue = self.place.queue;
        while queue.state().stages[earlier] < stage {
            if self.place.context.system.clock() >= self.deadline {
                queue.state().stages[earlier] = Stage::Passed;
            } else if self.place.context.sleep(poll) == SleepEnd::Interrupted {
                return SleepEnd::Interrupted;
            }
        }
        SleepEnd::Elapsed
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
        if let Some(previous) = self.place.position.checked_sub(1) {
            // A signal ends this wait early, and is noticed below.
            self.wait_for(previous, Stage::Passed, POLL_INTERVAL);
        }
        fail_if_stop_requested(system)?;
        // The dead hosts must still be silent. That is checked even if there was no wait, because
        // the promotion may have taken long.
        self.silence_check.check_probes(system)?;
        self.silence_check.check_drbd_now(system)?;
        // A new probe takes time, in which a signal may have arrived.
        fail_if_stop_requested(system)?;
        self.place.reach(Stage::Creating);
        Ok(())
    }

    fn pass_on(&mut self) {
        self.place.reach(Stage::Passed);
    }
}
