//! Chooses the pause between two turns of the daemon.
//!
//! A change in DRBD ends a pause early, so the usual one is long. It is shortened when a domU waits
//! for something that DRBD does not announce.

use crate::autostart::round::Round;
use crate::core::autostart::boot_state::{
    MAX_CHECK_INTERVAL_SECONDS, MIN_CHECK_INTERVAL_SECONDS, PEER_PRIMARY_SETTLE_SECONDS,
    REBOOT_GRACE_SECONDS,
};
use crate::core::drbd::Replica;
use crate::system::System;
use std::time::Duration;

/// The first pause of the *backoff*: a series of pauses, each twice as long as the one before.
const FIRST_BACKOFF_PAUSE: Duration = Duration::from_secs(5);

/// The longest pause while a backing device is awaited.
const LATE_DISK_PAUSE: Duration = Duration::from_secs(60);

/// What the choice of a pause keeps for the next one.
#[derive(Default)]
pub(super) struct TurnPauses {
    /// The last pause of the backoff. `None` until one has begun.
    backoff: Option<Duration>,
    /// The state of the watched resources when that pause was chosen.
    replicas: Option<Vec<Replica>>,
}

impl TurnPauses {
    /// The pause after this round. `replicas` is the state of the watched resources in it, or
    /// `None` if DRBD could not be read.
    pub(super) fn choose(
        &mut self,
        system: &dyn System,
        round: &Round,
        replicas: Option<&[Replica]>,
    ) -> Duration {
        let mut pause = random_pause(system);
        let has_late_disk = !round.boot_state.late_disks.is_empty();
        if has_late_disk {
            pause = LATE_DISK_PAUSE;
        }
        // A domU on a shared resource may wait for its volume, or for another host's sshd.
        if round.waits_without_event || has_late_disk {
            pause = pause.min(self.next_backoff_pause(round, replicas));
        }
        if round.waits_for_a_lock {
            pause = pause.min(FIRST_BACKOFF_PAUSE);
        }
        // A domU may be rebooting on another host. It is started if it is still down after this.
        if round.boot_state.awaits_a_reboot() {
            pause = pause.min(Duration::from_secs(REBOOT_GRACE_SECONDS));
        }
        // A peer has just become Primary. If it still is after this, the domU is left to it.
        if round.boot_state.has_unconfirmed_start_on_peer() {
            pause = pause.min(Duration::from_secs(PEER_PRIMARY_SETTLE_SECONDS));
        }
        pause
    }

    /// The next pause of the backoff.
    ///
    /// The backoff begins anew when the domUs may wait for something else than before: after a
    /// change in DRBD, and after a check of all domUs, as for a `reload`.
    fn next_backoff_pause(&mut self, round: &Round, replicas: Option<&[Replica]>) -> Duration {
        let is_same_wait = self.replicas.as_deref() == replicas && !round.checks_all;
        let pause = match self.backoff {
            Some(last) if is_same_wait => last.saturating_mul(2),
            _ => FIRST_BACKOFF_PAUSE,
        };
        self.backoff = Some(pause);
        self.replicas = replicas.map(<[Replica]>::to_vec);
        pause
    }
}

/// The usual pause between two turns. It is random, so that two hosts that have booted together do
/// not always check at the same time.
pub(super) fn random_pause(system: &dyn System) -> Duration {
    let more = system.random_below(MAX_CHECK_INTERVAL_SECONDS - MIN_CHECK_INTERVAL_SECONDS + 1);
    Duration::from_secs(MIN_CHECK_INTERVAL_SECONDS + more)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::system::real::RealSystem;

    #[test]
    fn the_pause_is_four_to_six_minutes() {
        let system = RealSystem::new(None);
        let pauses = (0..3000).map(|_| random_pause(&system).as_secs());
        let pauses: Vec<u64> = pauses.collect();
        assert_eq!(pauses.iter().min(), Some(&240));
        assert_eq!(pauses.iter().max(), Some(&360));
    }
}
