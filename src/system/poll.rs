//! Waiting for a state that nothing announces, by looking again and again.

use crate::system::{SleepEnd, System};
use std::time::Duration;

/// A wait with a time limit, which runs from the creation of this value.
pub(crate) struct Poll<'a> {
    system: &'a dyn System,
    until: Duration,
    interval: Duration,
    ends_at_signal: bool,
    /// The deadline of the whole command. Unlike `until`, it leaves no time for a last look.
    deadline: Option<Duration>,
}

impl<'a> Poll<'a> {
    /// A wait within an action that must not be left half done, so no signal ends it.
    pub(crate) fn new(system: &'a dyn System, limit: Duration, interval: Duration) -> Poll<'a> {
        Poll {
            system,
            until: system.clock() + limit,
            interval,
            ends_at_signal: false,
            deadline: None,
        }
    }

    /// The same wait, which SIGINT, SIGTERM or the `deadline` end early.
    pub(crate) fn interruptible(self, deadline: Option<Duration>) -> Poll<'a> {
        Poll {
            ends_at_signal: true,
            deadline,
            ..self
        }
    }

    pub(crate) fn is_over(&self) -> bool {
        self.system.clock() >= self.until
    }

    /// Sleeps until the next look is due. Returns false if the wait is over instead.
    pub(crate) fn pause(&self) -> bool {
        if self.is_over() {
            return false;
        }
        if !self.ends_at_signal {
            self.system.sleep_uninterrupted(self.interval);
            return true;
        }
        let deadline = self.deadline.unwrap_or(Duration::MAX);
        let time = self
            .interval
            .min(deadline.saturating_sub(self.system.clock()));
        self.system.sleep(time) == SleepEnd::Elapsed && self.system.clock() < deadline
    }

    /// Looks until the result is the wanted one or the wait is over, and returns the last result.
    pub(crate) fn wait_until<T>(
        &self,
        mut look: impl FnMut() -> T,
        is_wanted: impl Fn(&T) -> bool,
    ) -> T {
        loop {
            let result = look();
            if is_wanted(&result) || !self.pause() {
                return result;
            }
        }
    }

    /// Returns whether the condition has ended in time.
    pub(crate) fn wait_while(&self, condition: impl FnMut() -> bool) -> bool {
        !self.wait_until(condition, |holds| !holds)
    }
}

/// Makes up to `attempts` attempts, a second apart, and returns the result of the last.
pub(crate) fn with_retries<T, E>(
    system: &dyn System,
    attempts: u32,
    attempt: impl Fn() -> Result<T, E>,
) -> Result<T, E> {
    for _ in 1..attempts {
        if let Ok(result) = attempt() {
            return Ok(result);
        }
        system.sleep_uninterrupted(Duration::from_secs(1));
    }
    attempt()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::system::Look;
    use crate::system::fake::FakeSystem;

    const SECOND: Duration = Duration::from_secs(1);

    fn seconds_of_looks(poll: &Poll<'_>) -> Vec<u64> {
        let mut looks = Vec::new();
        let has_ended = poll.wait_while(|| {
            looks.push(poll.system.clock().as_secs());
            true
        });
        assert!(!has_ended);
        looks
    }

    #[test]
    fn the_last_look_is_not_before_the_limit() {
        let system = FakeSystem::new();
        let poll = Poll::new(&system, 5 * SECOND, 2 * SECOND);
        assert_eq!(seconds_of_looks(&poll), [0, 2, 4, 6]);
    }

    #[test]
    fn the_deadline_of_the_command_is_not_overslept() {
        let system = FakeSystem::new();
        let poll = Poll::new(&system, 60 * SECOND, 2 * SECOND).interruptible(Some(3 * SECOND));
        assert_eq!(seconds_of_looks(&poll), [0, 2]);
        assert_eq!(system.clock(), 3 * SECOND);
    }
}
