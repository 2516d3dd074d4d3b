//! One turn of the daemon, and what the daemon keeps from one turn to the next.
//!
//! Two locks are involved. The daemon holds the *lock of the daemon* as long as it lives, and
//! commands find and signal it by that. Whoever runs a round holds the *lock of the round*.

use super::events::watched_replicas;
use super::interval::{TurnPauses, random_pause};
use super::recovery::{PlannedRecoveries, RecoveryTiming};
use super::resync::PlannedResyncs;
use crate::autostart::round::{self, Round, RoundTrigger};
use crate::core::autostart::boot_state::MIN_CHECK_INTERVAL_SECONDS;
use crate::core::drbd::Replica;
use crate::core::report::exit::{Exit, Failure};
use crate::core::report::names::ResourceName;
use crate::core::stored::state_file::Moment;
use crate::host::context::Context;
use crate::host::observe::inspect::HostState;
use crate::host::store::autostart_files::{self, DAEMON, ROUND_LOCK};
use crate::start::lock::lock;
use crate::system::{LockGuard, System};
use std::time::Duration;

/// The pause after a turn that found another round running.
const RETRY_PAUSE: Duration = Duration::from_secs(2);

/// What the daemon does after a turn.
#[derive(Debug)]
pub enum AfterTurn {
    /// The daemon waits for the next turn.
    Wait {
        /// The latest time for the next turn, by [`Look::clock`].
        until: Duration,
        /// A change of one of these resources starts the next turn earlier.
        watched: Vec<ResourceName>,
    },
    /// The daemon exits.
    Done,
}

/// The state of the daemon between two turns.
pub struct Daemon {
    /// The lock that keeps a second daemon from running. `None` once this one has ended.
    lock: Option<Box<dyn LockGuard>>,

    // What the next turn does.
    /// It checks all domUs, not only the waiting ones.
    checks_all: bool,
    /// The trigger of its round. It stays until a round succeeds, so that the options of
    /// `daemon --start` are not lost.
    trigger: RoundTrigger,
    recoveries: PlannedRecoveries,
    resyncs: PlannedResyncs,

    // What earlier turns have found.
    /// The state of the watched resources as the last turn saw it, for the wait to compare with.
    /// `None` if that turn ran no round, or could not read DRBD.
    pub(super) replicas_of_turn: Option<Vec<Replica>>,
    /// The last state of this host, so that its name and toolstack are not detected at each event.
    host_cache: Option<HostState>,
    host_cache_expires: Duration,
    pauses: TurnPauses,
}

impl Daemon {
    /// Takes the lock of the daemon, for one that checks only the waiting domUs. Fails if another
    /// daemon is running.
    pub fn new(system: &dyn System) -> Result<Daemon, Failure> {
        Daemon::with_trigger(system, RoundTrigger::Recheck)
    }

    /// Like [`Daemon::new`], with the trigger of the first round. A `Start` checks all domUs.
    pub(super) fn with_trigger(
        system: &dyn System,
        trigger: RoundTrigger,
    ) -> Result<Daemon, Failure> {
        let lock = lock(system, DAEMON, "xen-drbd-auto daemon")?;
        Ok(Daemon {
            lock: Some(lock),
            checks_all: matches!(trigger, RoundTrigger::Start(_)),
            trigger,
            recoveries: PlannedRecoveries::default(),
            resyncs: PlannedResyncs::default(),
            replicas_of_turn: None,
            host_cache: None,
            host_cache_expires: Duration::ZERO,
            pauses: TurnPauses::default(),
        })
    }

    /// Recovers the migrations that the last turn has found interrupted, and runs a round, which
    /// starts the domUs that are safe. Then it ends the daemon, or schedules the next turn.
    pub fn run_turn(&mut self, context: Context<'_>) -> AfterTurn {
        let system = context.system;
        if system.is_stop_requested() {
            let round_lock = lock(system, ROUND_LOCK, "xen-drbd-auto ending");
            return self.end(context, round_lock.is_ok());
        }
        // If this turn ends early, the next wait must not compare with an older turn's replicas.
        self.replicas_of_turn = None;
        self.recoveries.run(context);
        self.resyncs.run(context);

        // A `reload` asks for a check of all domUs. Taking its request clears it.
        let is_reload = system.take_reload_request();
        let checks_all = std::mem::take(&mut self.checks_all) || is_reload;
        // This lock is held until the turn has decided whether the daemon ends. Otherwise a `start`
        // could leave its waiting domUs to a daemon that is about to exit.
        let round_lock = lock(system, ROUND_LOCK, "xen-drbd-auto looking again");
        let cache = self.take_host_cache(system.clock());
        let result = match &round_lock {
            Ok(_) => round::run(context, self.trigger, checks_all, cache),
            Err(failure) => Err(failure.clone()),
        };
        let round = match result {
            Ok(round) => round,
            Err(failure) => return self.postpone(system, checks_all, &failure),
        };
        self.trigger = RoundTrigger::Recheck;
        self.host_cache.clone_from(&round.host_state);

        // A migration in flight does not count as work by itself. But a domU that the daemon is to
        // start waits while it has one, so the daemon stays and recovers it.
        if !round.boot_state.has_pending_work() || system.is_stop_requested() {
            return self.end(context, round_lock.is_ok());
        }
        self.schedule_next_turn(system, round)
    }

    /// Records what the wait compares with and what the next turn recovers, and saves the time of that
    /// turn in the boot state.
    fn schedule_next_turn(&mut self, system: &dyn System, mut round: Round) -> AfterTurn {
        // `watched_replicas` and `wait` need them sorted.
        round.watched_resources.sort_unstable();
        round.watched_resources.dedup();
        let host_state = round.host_state.as_ref();
        self.replicas_of_turn = host_state
            .and_then(replicas_if_readable)
            .map(|replicas| watched_replicas(replicas, &round.watched_resources));

        let replicas = self.replicas_of_turn.as_deref();
        let usual_pause = self.pauses.choose(system, &round, replicas);
        let of_recoveries = self.recoveries.plan(host_state, &round.boot_state);
        let of_resyncs = self.resyncs.plan(system, host_state, &round.boot_state);
        // A resync must not hurry a recovery, which may be waiting for that of the other host.
        let timing = if self.recoveries.is_empty() {
            of_resyncs
        } else {
            of_recoveries
        };
        let pause = match timing {
            RecoveryTiming::AtOnce => Duration::ZERO,
            RecoveryTiming::AfterUsualPause => usual_pause,
        };
        round.boot_state.next_check = Some(Moment::from(system.now() + pause));
        system.log_error(autostart_files::save_boot_state(system, &round.boot_state));
        AfterTurn::Wait {
            until: system.clock() + pause,
            watched: round.watched_resources,
        }
    }

    /// Takes what an earlier turn has detected of this host, unless that is too old.
    fn take_host_cache(&mut self, now: Duration) -> Option<HostState> {
        if now >= self.host_cache_expires {
            self.host_cache = None;
            self.host_cache_expires = now + Duration::from_secs(MIN_CHECK_INTERVAL_SECONDS);
        }
        self.host_cache.take()
    }

    /// The end of a turn whose round failed, or could not begin because another one is running.
    fn postpone(&mut self, system: &dyn System, checks_all: bool, failure: &Failure) -> AfterTurn {
        // A check of all domUs that was due now is left to the next turn.
        self.checks_all |= checks_all;
        system.log(&format!(
            "next check postponed: {}",
            failure.text().english().replace('\n', ";")
        ));
        let pause = match failure.exit {
            // Another process holds the lock of the round.
            Exit::Refused => RETRY_PAUSE,
            _ => random_pause(system),
        };
        AfterTurn::Wait {
            until: system.clock() + pause,
            watched: vec![],
        }
    }

    /// Ends the daemon, unless a `reload` has just arrived. Without the lock of the round, the boot
    /// state is not saved: another process is running a round then, and saves it itself.
    fn end(&mut self, context: Context<'_>, holds_round_lock: bool) -> AfterTurn {
        let system = context.system;
        let mut boot_state = autostart_files::boot_state(system, context.console);
        boot_state.next_check = None;
        let is_stopped_early = system.is_stop_requested() && boot_state.has_pending_work();
        boot_state.daemon_stopped_at = is_stopped_early.then(|| Moment::from(system.now()));
        if holds_round_lock {
            let _ = autostart_files::save_boot_state(system, &boot_state);
        }
        self.lock = None;
        // A `reload` may have sent its signal just before the lock was released. A later one finds
        // no daemon, and does a `start` instead. So none is lost.
        if !system.is_stop_requested()
            && system.take_reload_request()
            && let Ok(daemon) = Daemon::new(system)
        {
            *self = Daemon {
                checks_all: true,
                ..daemon
            };
            return AfterTurn::Wait {
                until: system.clock(),
                watched: vec![],
            };
        }
        system.log(if boot_state.has_pending_work() {
            "the waiting was ended"
        } else {
            "nothing waits any more: the daemon goes"
        });
        AfterTurn::Done
    }
}

/// The replicas of this host. `None` if DRBD could not be read completely.
fn replicas_if_readable(host_state: &HostState) -> Option<Vec<Replica>> {
    let drbd = &host_state.drbd;
    let is_readable = drbd.read_errors.is_empty() && drbd.major_version.is_some();
    is_readable.then(|| drbd.replicas.clone())
}
