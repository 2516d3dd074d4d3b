//! Reads what `status` and `explain` start from: the boot state, and who works on it.

use crate::core::autostart::boot_state::BootState;
use crate::core::stored::state_file::Moment;
use crate::host::store::autostart_files;
use crate::system::{LockHolder, LockHolderState, System};

/// How many seconds after its planned check the daemon counts as not responding. A check can take
/// some seconds on a busy host.
const LATE_AFTER_SECONDS: u64 = 60;

/// The boot state, and the processes that work on it.
pub(super) struct StatusInput {
    pub boot_state: BootState,
    /// The process that holds the daemon's lock.
    pub daemon: Option<LockHolder>,
    /// The process that holds the lock for a round.
    pub round_holder: Option<LockHolder>,
    /// When the daemon should have checked, if it is late.
    pub missed_check: Option<Moment>,
    /// Why the boot state or a lock could not be read.
    pub read_errors: Vec<String>,
}

impl StatusInput {
    pub(super) fn inspect(system: &dyn System) -> StatusInput {
        let mut read_errors = Vec::new();
        let boot_state = autostart_files::try_boot_state(system).unwrap_or_else(|why| {
            read_errors.push(why);
            BootState::default()
        });
        let mut holder = |name| {
            let holder = system.lock_holder(name);
            let unknown = holder
                .iter()
                .filter(|who| who.state == LockHolderState::Unknown);
            read_errors.extend(unknown.map(|who| format!("cannot read the lock {name}: {who}")));
            holder
        };
        let daemon = holder(autostart_files::DAEMON);
        let round_holder = holder(autostart_files::ROUND_LOCK);
        let now = Moment::from(system.now());
        let round_state = round_holder.as_ref().map(|who| who.state);
        let missed_check = boot_state
            .next_check
            .filter(|due| daemon.is_some() && is_late(*due, now, round_state));
        StatusInput {
            boot_state,
            daemon,
            round_holder,
            missed_check,
            read_errors,
        }
    }
}

/// Whether a round has written the boot state. Until then, its version is 0.
pub(super) fn has_run_since_boot(boot_state: &BootState) -> bool {
    boot_state.version > 0
}

/// Whether the daemon has missed its planned check. A round that creates many domUs may take long,
/// so that does not count while a round is running, unless its process is suspended (SIGSTOP).
fn is_late(due: Moment, now: Moment, round: Option<LockHolderState>) -> bool {
    now.0.saturating_sub(due.0) > LATE_AFTER_SECONDS
        && round.is_none_or(|state| state == LockHolderState::Suspended)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_daemon_is_late_unless_a_round_is_running() {
        let (running, suspended) = (
            Some(LockHolderState::Running),
            Some(LockHolderState::Suspended),
        );
        for (now, round, late) in [
            (1000 + LATE_AFTER_SECONDS, None, false),
            (1000 + LATE_AFTER_SECONDS + 1, None, true),
            (9000, running, false),
            (9000, suspended, true),
            (1000, suspended, false),
            (0, None, false),
        ] {
            assert_eq!(
                is_late(Moment(1000), Moment(now), round),
                late,
                "{now} {round:?}"
            );
        }
    }
}
