//! The daemon that checks waiting domUs again and starts them when it is safe.
//!
//! A domU **waits** if it could not be started safely so far, for example because a peer of its
//! disks is not connected. The **watched** resources are the DRBD resources of the waiting domUs.
//!
//! [`run`] alternates between two things, until no domU waits any more:
//!
//! 1. A **turn** ([`Daemon::run_turn`]) recovers interrupted migrations, runs one round, and
//!    chooses the time of the next turn.
//! 2. [`wait`] listens to `drbdsetup events2` until then, and ends early if a watched resource
//!    changes. A missed event only delays a start, because there is a turn every few minutes.

use crate::autostart::round::{self, Round, RoundTrigger};
use crate::autostart::service;
use crate::cli::xen_drbd_auto::StartOptions;
use crate::core::autostart::boot_state::{
    BootState, MAX_CHECK_INTERVAL_SECONDS, MIN_CHECK_INTERVAL_SECONDS, PEER_PRIMARY_SETTLE_SECONDS,
    REBOOT_GRACE_SECONDS,
};
use crate::core::command::OwnCommand;
use crate::core::drbd::Replica;
use crate::core::exit::{CommandResult, Exit, Failure};
use crate::core::names::{DomuName, ResourceName};
use crate::core::status_file::{MigrationState, Moment, StateEntry};
use crate::drbd::{self, Events2State};
use crate::host::context::Context;
use crate::host::observe::inspect::{HostState, HostStateCache};
use crate::host::store::autostart_files;
use crate::migration::recover;
use crate::start::lock::lock;
use crate::system::console::RedirectedConsole;
use crate::system::{Flow, LockGuard, System};
use std::time::Duration;

/// The command that `systemctl status` names for the details.
const SHOW_STATUS: OwnCommand<'_> = OwnCommand::Autostart("status");

/// The pause after a turn that found another round running.
const RETRY_PAUSE: Duration = Duration::from_secs(2);

/// Some domUs wait for something for which DRBD sends no event. Then the daemon checks again after
/// this pause, and doubles it each time. A change in DRBD resets it.
const FIRST_BACKOFF_PAUSE: Duration = Duration::from_secs(5);

/// If `drbdsetup events2` ends within this time, it is not started again before the next turn.
const EVENTS_EARLY_END: Duration = Duration::from_secs(10);

/// What the daemon does after a turn.
#[derive(Debug)]
pub enum AfterTurn {
    /// The daemon waits for the next turn.
    Wait {
        /// The latest time for the next turn, by [`System::clock`].
        until: Duration,
        /// A change of one of these resources starts the next turn earlier.
        watched: Vec<ResourceName>,
    },
    /// The daemon exits.
    Done,
}

/// The state of the daemon between two turns.
pub struct Daemon {
    /// The next turn checks all domUs, not only the waiting ones.
    checks_all: bool,
    /// The trigger of the next round. It stays until a round succeeds, so that the options of
    /// `daemon --start` are not lost.
    trigger: RoundTrigger,
    /// The watched resources in the last turn; `None` if DRBD could not be read.
    last_replicas: Option<Vec<Replica>>,
    known_host: Option<DetectedHost>,
    /// The lock that keeps a second daemon from running. `None` once this one has ended.
    lock: Option<Box<dyn LockGuard>>,
    /// The next turn first recovers the migrations of these domUs.
    domus_to_recover: Vec<DomuName>,
    /// [`Daemon::plan_recovery`] has run before.
    has_planned_recovery: bool,
    backoff: Option<NextBackoff>,
}

/// The name of this host and its toolstack. They are kept for a while, so that they are not
/// detected again for every DRBD event.
struct DetectedHost {
    cache: HostStateCache,
    detected_at: Duration,
}

/// The next backoff pause, see [`FIRST_BACKOFF_PAUSE`].
struct NextBackoff {
    pause: Duration,
    /// The watched resources when the pause was chosen. If they change, the pauses begin anew.
    replicas: Option<Vec<Replica>>,
}

impl Daemon {
    /// Takes the lock of the daemon. Fails if another daemon is running.
    pub fn new(system: &dyn System) -> Result<Daemon, Failure> {
        let lock = lock(system, autostart_files::DAEMON, "xen-drbd-auto waiting")?;
        Ok(Daemon {
            checks_all: false,
            trigger: RoundTrigger::Recheck,
            last_replicas: None,
            known_host: None,
            lock: Some(lock),
            domus_to_recover: Vec::new(),
            has_planned_recovery: false,
            backoff: None,
        })
    }

    /// Checks the waiting domUs and starts those that are safe.
    pub fn run_turn(&mut self, context: Context<'_>) -> AfterTurn {
        let system = context.system;
        if system.is_stop_requested() {
            let round_lock = lock(system, autostart_files::ROUND_LOCK, "xen-drbd-auto ending");
            return self.end(context, round_lock.is_ok());
        }
        // If this turn ends early, the next wait must not compare with an older turn's replicas.
        self.last_replicas = None;
        recover_interrupted(context, &self.domus_to_recover);
        // `|` and not `||`: `take_reload_request` must always be called, to clear the signal.
        let checks_all = std::mem::take(&mut self.checks_all) | system.take_reload_request();
        // The lock of the round is held until the end of the turn, so that a `start` finds this
        // daemon either waiting or gone.
        let round_lock = lock(
            system,
            autostart_files::ROUND_LOCK,
            "xen-drbd-auto looking again",
        );
        let now = system.clock();
        let (cache, detected_at) = match self.take_fresh_host(now) {
            Some(host) => (Some(host.cache), host.detected_at),
            None => (None, now),
        };
        let result = match &round_lock {
            Ok(_) => round::run(context, self.trigger, checks_all, cache),
            Err(failure) => Err(failure.clone()),
        };
        let mut round = match result {
            Ok(round) => round,
            Err(failure) => return self.postpone(system, checks_all, &failure),
        };
        self.trigger = RoundTrigger::Recheck;
        let host_state = round.host_state.take();
        let recover_now = self.plan_recovery(host_state.as_ref(), &round.boot_state);
        let observed = host_state.as_ref().and_then(replicas_if_readable);
        self.known_host = host_state.map(|state| DetectedHost {
            cache: state.to_cache(),
            detected_at,
        });
        if !round.boot_state.has_pending_work() || system.is_stop_requested() {
            return self.end(context, round_lock.is_ok());
        }

        // `watched_replicas` and `wait` need them sorted.
        round.watched_resources.sort_unstable();
        round.watched_resources.dedup();
        self.last_replicas =
            observed.map(|observed| watched_replicas(observed, &round.watched_resources));
        // The backoff advances here even if the next turn follows at once.
        let usual_pause = self.choose_pause(system, &round, checks_all);
        let pause = if recover_now {
            Duration::ZERO
        } else {
            usual_pause
        };
        schedule_next_turn(system, round, pause)
    }

    /// Takes what an earlier turn has detected of this host, unless that is too long ago.
    fn take_fresh_host(&mut self, now: Duration) -> Option<DetectedHost> {
        let max_age = Duration::from_secs(MIN_CHECK_INTERVAL_SECONDS);
        self.known_host
            .take()
            .filter(|host| now < host.detected_at + max_age)
    }

    /// The pause after this round: a few minutes, or less if something is due that no event of DRBD
    /// will announce.
    fn choose_pause(&mut self, system: &dyn System, round: &Round, checks_all: bool) -> Duration {
        let mut pause = random_pause(system);
        if round.waits_without_event {
            pause = pause.min(self.next_backoff_pause(checks_all));
        }
        if round.boot_state.awaits_a_reboot() {
            pause = pause.min(Duration::from_secs(REBOOT_GRACE_SECONDS));
        }
        if round.boot_state.awaits_a_peers_start() {
            pause = pause.min(Duration::from_secs(PEER_PRIMARY_SETTLE_SECONDS));
        }
        pause
    }

    /// Returns the next backoff pause, and doubles it for the next call. See
    /// [`FIRST_BACKOFF_PAUSE`].
    fn next_backoff_pause(&mut self, begins_anew: bool) -> Duration {
        let pause = match self.backoff.take() {
            Some(next) if next.replicas == self.last_replicas && !begins_anew => next.pause,
            _ => FIRST_BACKOFF_PAUSE,
        };
        self.backoff = Some(NextBackoff {
            pause: pause.saturating_mul(2),
            replicas: self.last_replicas.clone(),
        });
        pause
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

    /// Notes which interrupted migrations the next turn recovers, and returns whether that turn
    /// follows at once. After a power failure both hosts of a migration may boot together. To keep
    /// them from recovering it at the same time, the source begins at once, and the target later.
    fn plan_recovery(&mut self, host_state: Option<&HostState>, boot_state: &BootState) -> bool {
        let mut in_flight: Vec<&StateEntry> = Vec::new();
        if let Some(state) = host_state {
            let entries = state.status_file.state_entries.iter();
            in_flight.extend(entries.filter(|entry| entry.state.is_in_flight()));
            in_flight.retain(|entry| !is_left_to_home(entry, state, boot_state));
        }
        let is_source = |entry: &&StateEntry| entry.state == MigrationState::Leaving;
        // Only the first plan hurries. Otherwise a recovery that keeps failing would be repeated
        // without a pause.
        let at_once = !self.has_planned_recovery && in_flight.iter().any(is_source);
        self.has_planned_recovery = true;
        if at_once {
            // The migrations to this host are left to a later turn.
            in_flight.retain(is_source);
        }
        self.domus_to_recover = in_flight.iter().map(|entry| entry.domu.clone()).collect();
        at_once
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

/// Saves the time of the next turn in the boot state, and returns the wait until then.
fn schedule_next_turn(system: &dyn System, mut round: Round, pause: Duration) -> AfterTurn {
    round.boot_state.next_check = Some(Moment::from(system.now() + pause));
    if let Err(why) = autostart_files::save_boot_state(system, &round.boot_state) {
        system.log(&why.english());
    }
    AfterTurn::Wait {
        until: system.clock() + pause,
        watched: round.watched_resources,
    }
}

/// The replicas of this host. `None` if DRBD could not be read completely.
fn replicas_if_readable(host_state: &HostState) -> Option<Vec<Replica>> {
    let drbd = &host_state.drbd;
    let is_readable = drbd.read_errors.is_empty() && drbd.major_version.is_some();
    is_readable.then(|| drbd.replicas.clone())
}

/// Whether an interrupted migration to the domU's home is left to that home, which may have lost
/// its power too. A recovery from here would leave the domU stopped, because this host starts no
/// domU twice in one boot. The home starts it after its own recovery.
fn is_left_to_home(entry: &StateEntry, host_state: &HostState, boot_state: &BootState) -> bool {
    entry.state == MigrationState::Leaving
        && entry
            .home
            .as_ref()
            .is_some_and(|home| home.same_host(&entry.host))
        && boot_state.has_run_here(&entry.domu)
        && !host_state.has_domain(&entry.domu)
}

/// The usual pause between two turns.
fn random_pause(system: &dyn System) -> Duration {
    let more = system.random_below(MAX_CHECK_INTERVAL_SECONDS - MIN_CHECK_INTERVAL_SECONDS + 1);
    Duration::from_secs(MIN_CHECK_INTERVAL_SECONDS + more)
}

/// Recovers migrations that a power failure has interrupted. If one cannot be recovered, its domU
/// goes on waiting.
fn recover_interrupted(context: Context<'_>, domus: &[DomuName]) {
    let silent = RedirectedConsole::new(context.console, &|_, _| {});
    let quiet = Context {
        console: &silent,
        ..context
    };
    for domu in domus {
        let exit =
            recover::end_interrupted_migration(quiet, domu).unwrap_or_else(|failure| failure.exit);
        let text = format!("xen-migrate recover {domu}: exit {}", exit.code());
        context.system.log(&text);
    }
}

/// Runs the daemon in the foreground, until no domU waits or it is stopped. `start` has the
/// options of `daemon --start`, the service, whose first turn does the work of `start`.
pub fn run(context: Context<'_>, start: Option<StartOptions>) -> CommandResult<i32> {
    let system = context.system;
    // The service replaces a daemon that an admin has started. There can be only one, and if the
    // service failed, the service manager would not start it again.
    let has_replaced_daemon = start.is_some() && service::stop_daemon(context)?;
    // If the boot state wants a daemon and none was running, the last one has crashed, and the
    // service manager has restarted it. Then the earlier decisions stay valid. Otherwise a domU
    // that an admin has shut down since would be started again. But after a round over all domUs
    // that was interrupted, some may have no decision yet, so all are checked.
    let before = autostart_files::boot_state(system, context.console);
    let resumes_after_crash = start.is_some()
        && !has_replaced_daemon
        && before.wants_a_daemon()
        && !before.has_unfinished_round;
    let mut daemon = Daemon::new(system)?;
    daemon.checks_all = start.is_some() && !resumes_after_crash;
    daemon.trigger = match start {
        Some(options) if resumes_after_crash => RoundTrigger::Resume(options),
        Some(options) => RoundTrigger::Start(options),
        None => RoundTrigger::Recheck,
    };
    let mut must_print_warnings = start.is_some();
    let mut last_start = None;
    loop {
        let began = system.clock();
        let turn = daemon.run_turn(context);
        if std::mem::take(&mut must_print_warnings) {
            // Print the same warnings as `start`, once, so that the service has them in its
            // journal.
            service::print_warnings(
                context,
                &autostart_files::boot_state(system, context.console),
            );
        }
        match turn {
            AfterTurn::Done => {
                let how = if system.is_stop_requested() {
                    "the waiting was ended"
                } else {
                    "nothing waits any more"
                };
                system.notify_service_manager(&format!("READY=1\nSTATUS={how}; {SHOW_STATUS}"));
                return Ok(0);
            }
            AfterTurn::Wait { until, watched } => {
                // The service is ready when every domU was checked once. Each turn resets the
                // watchdog of the service manager.
                system.notify_service_manager(&format!(
                    "READY=1\nWATCHDOG=1\nSTATUS=waiting; {SHOW_STATUS}"
                ));
                wait(
                    system,
                    until,
                    &watched,
                    daemon.last_replicas.take(),
                    &mut last_start,
                );
                limit_turn_rate(system, began);
            }
        }
    }
}

/// Waits until the given time, a signal, or a change of a watched resource compared with
/// `observed`. `last_start` passes from one wait to the next, see [`ChangeFilter::last_start`].
fn wait(
    system: &dyn System,
    until: Duration,
    watched: &[ResourceName],
    observed: Option<Vec<Replica>>,
    last_start: &mut Option<WaitStart>,
) {
    let call = (!watched.is_empty()).then(drbd::argv::events2);
    let mut filter = ChangeFilter {
        watched,
        before: observed,
        last_start,
        state: Events2State::default(),
    };
    let mut on_line = |line: &str| {
        if filter.is_changed_by(line) {
            Flow::Stop
        } else {
            Flow::Continue
        }
    };
    let start = system.clock();
    let waited = system.wait(call.as_ref(), until, &mut on_line);
    // If `drbdsetup events2` has ended, the next turn starts it again, and sees the missed changes.
    // But if it ended at once, for example because this DRBD 8.4 has none, that would be a busy
    // loop. So wait out the pause without events.
    if waited.is_err() && system.clock().saturating_sub(start) <= EVENTS_EARLY_END {
        let _ = system.wait(None, until, &mut |_| Flow::Continue);
    }
}

/// Sleeps if the last turn began less than a second ago. A connection that comes back causes
/// several events within a moment, and one that keeps failing causes them for ever. The next turn
/// sees what they have changed.
fn limit_turn_rate(system: &dyn System, began: Duration) {
    let next = began + Duration::from_secs(1);
    system.sleep(next.saturating_sub(system.clock()));
}

/// The watched resources at the start of a wait, as the turn and as the first events showed them.
#[derive(PartialEq)]
struct WaitStart {
    by_turn: Option<Vec<Replica>>,
    by_events: Vec<Replica>,
}

/// Compares the events of DRBD with an earlier state. The progress of a resync is not a change.
struct ChangeFilter<'a> {
    /// The watched resources, sorted by name.
    watched: &'a [ResourceName],
    /// The state to compare with. `None`: the first state that the events describe.
    before: Option<Vec<Replica>>,
    /// How the previous wait began. It is replaced when the first events of this one are complete.
    last_start: &'a mut Option<WaitStart>,
    state: Events2State,
}

impl ChangeFilter<'_> {
    /// Applies an event, and returns whether a watched resource now differs from its earlier state.
    /// The first events describe the current state, so they also show changes since then.
    fn is_changed_by(&mut self, line: &str) -> bool {
        let is_start = !self.state.is_complete();
        self.state.apply(line);
        if !self.state.is_complete() {
            return false;
        }
        let now = watched_replicas(self.state.replicas(), self.watched);
        if is_start {
            let start = Some(WaitStart {
                by_turn: self.before.clone(),
                by_events: now.clone(),
            });
            // On DRBD 8 a turn reads /proc/drbd, which describes some states differently, such as a
            // missing volume. So if this wait begins with the same two states as the last one,
            // their difference is no change, and later events are compared with the first events.
            if start == *self.last_start {
                self.before = None;
            }
            *self.last_start = start;
        }
        let before = self.before.get_or_insert_with(|| now.clone());
        *before != now
    }
}

/// Returns the watched resources, sorted by name. `watched` must be sorted.
///
/// The unsent data and the progress of a resync are left out: they change without an event.
fn watched_replicas(mut replicas: Vec<Replica>, watched: &[ResourceName]) -> Vec<Replica> {
    replicas.retain(|r| watched.binary_search(&r.resource).is_ok());
    replicas.sort_unstable_by(|a, b| a.resource.cmp(&b.resource));
    for peer in replicas.iter_mut().flat_map(|replica| &mut replica.peers) {
        for volume in &mut peer.volumes {
            volume.out_of_sync_kib = None;
            volume.sync_progress = None;
        }
    }
    replicas
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::system::fake::FakeSystem;
    use crate::system::real::RealSystem;

    const DUMP: [&str; 9] = [
        "exists resource name:r0 role:Secondary suspended:no",
        "exists connection name:r0 peer-node-id:1 conn-name:b connection:Connecting role:Unknown",
        "exists device name:r0 volume:0 minor:0 disk:UpToDate",
        "exists peer-device name:r0 peer-node-id:1 conn-name:b volume:0 replication:Off peer-disk:DUnknown",
        "exists resource name:r1 role:Secondary suspended:no",
        "exists connection name:r1 peer-node-id:1 conn-name:b connection:Connected role:Primary",
        "exists device name:r1 volume:0 minor:1 disk:UpToDate",
        "exists peer-device name:r1 peer-node-id:1 conn-name:b volume:0 replication:Established peer-disk:UpToDate",
        "exists -",
    ];

    #[test]
    fn the_pause_is_four_to_six_minutes() {
        let system = RealSystem::new(None);
        let pauses = (0..3000).map(|_| random_pause(&system).as_secs());
        let pauses: Vec<u64> = pauses.collect();
        assert_eq!(pauses.iter().min(), Some(&240));
        assert_eq!(pauses.iter().max(), Some(&360));
    }

    #[test]
    fn the_first_event_counts_at_once_and_then_there_is_a_turn_a_second() {
        let ms = Duration::from_millis;
        let changes = [
            (60_000, "connection:Connected role:Unknown"),
            (60_100, "connection:Connected role:Secondary"),
            (60_300, "connection:Connecting role:Unknown"),
            (61_500, "connection:Connected role:Secondary"),
            (90_000, "connection:Connected role:Primary"),
        ];
        let change = |(at, what): &(u64, &str)| {
            let line = format!("change connection name:r0 peer-node-id:1 conn-name:b {what}");
            (ms(*at), line)
        };
        let dump = DUMP[..4].iter().map(|line| (ms(0), line.to_string()));
        let events: Vec<(Duration, String)> = dump.chain(changes.iter().map(change)).collect();
        let system = FakeSystem::new().events(events.clone());
        let mut turns = Vec::new();
        while system.clock() < ms(100_000) {
            let began = system.clock();
            turns.push(began.as_millis());
            let mut snapshot = Events2State::default();
            let past = events.iter().filter(|(at, _)| *at <= began);
            past.for_each(|(_, line)| snapshot.apply(line));
            system.sleep(ms(30));
            wait(
                &system,
                ms(100_000),
                &names(&["r0"]),
                Some(snapshot.replicas()),
                &mut None,
            );
            limit_turn_rate(&system, began);
        }
        assert_eq!(turns, [0, 60_000, 61_000, 62_000, 90_000]);
    }

    /// How many turns a standby with DRBD 8.4 has in 100 quiet seconds. The kernel has one volume.
    fn turns_on_84(volumes_in_drbd_conf: u32) -> usize {
        let proc_drbd =
            " 0: cs:Connected ro:Secondary/Primary ds:UpToDate/UpToDate C r-----\n    ns:0 oos:0\n";
        let events = [
            "exists resource name:r0 role:Secondary suspended:no",
            "exists connection name:r0 peer-node-id:0 conn-name:peer connection:Connected role:Primary",
            "exists device name:r0 volume:0 minor:0 disk:UpToDate",
            "exists peer-device name:r0 peer-node-id:0 conn-name:peer volume:0 replication:Established peer-disk:UpToDate",
        ];
        let mut xml = String::from("<resource name='r0'><host name='a'>");
        for n in 0..volumes_in_drbd_conf {
            xml += &format!("<volume vnr='{n}'><device minor='{n}'/></volume>");
        }
        xml += "</host></resource>";
        let files = drbd::dump_xml::parse_dump(&xml, "a").unwrap();
        let minors = drbd::proc_drbd::minors(proc_drbd).unwrap();
        let watched = names(&["r0"]);
        let observed = watched_replicas(
            drbd::proc_drbd::replicas(&minors, &files.resources),
            &watched,
        );

        let events = events.map(|line| (Duration::ZERO, line.to_string()));
        let system = FakeSystem::new().events(events.to_vec());
        let until = Duration::from_secs(100);
        let mut last_start = None;
        let mut turns = 0;
        while system.clock() < until {
            let began = system.clock();
            turns += 1;
            wait(
                &system,
                until,
                &watched,
                Some(observed.clone()),
                &mut last_start,
            );
            limit_turn_rate(&system, began);
        }
        turns
    }

    #[test]
    fn the_daemon_sleeps_on_drbd_84() {
        assert_eq!(turns_on_84(1), 1);
    }

    #[test]
    fn the_daemon_sleeps_while_a_volume_is_missing() {
        assert_eq!(turns_on_84(2), 2);
    }

    fn names(names: &[&str]) -> Vec<ResourceName> {
        names.iter().map(|name| name.parse().unwrap()).collect()
    }

    /// Whether an event of the dump or of these lines is a change since `seen`.
    fn is_change(watched: &[&str], observed: &str, lines: &[&str]) -> bool {
        let watched = names(watched);
        let before = watched_replicas(Events2State::parse(observed).replicas(), &watched);
        let mut filter = ChangeFilter {
            watched: &watched,
            before: Some(before),
            last_start: &mut None,
            state: Events2State::default(),
        };
        DUMP.iter()
            .chain(lines)
            .any(|line| filter.is_changed_by(line))
    }

    #[test]
    fn an_unchanged_state_is_no_change() {
        let observed = DUMP.join("\n");
        assert!(!is_change(&["r0", "r1"], &observed, &[]));
        // Progress of a resync, repeated events, and events of other resources.
        let same = [
            "change peer-device name:r0 peer-node-id:1 conn-name:b volume:0 done:12.00",
            "change connection name:r1 peer-node-id:1 conn-name:b connection:Connected role:Primary",
            "change path name:r0 peer-node-id:1 conn-name:b established:yes",
            "change connection name:r2 peer-node-id:1 conn-name:b connection:Connected role:Secondary",
            "change resource name:r0 write-ordering:flush",
        ];
        assert!(!is_change(&["r0", "r1"], &observed, &same));
        assert!(!is_change(
            &["r0"],
            &observed,
            &["change connection name:r1 peer-node-id:1 connection:StandAlone"]
        ));
    }

    #[test]
    fn changes_are_noticed() {
        let observed = DUMP.join("\n");
        for line in [
            "change connection name:r0 peer-node-id:1 conn-name:b connection:Connected role:Secondary",
            "change resource name:r0 role:Primary",
            "change device name:r0 volume:0 disk:Diskless",
            "change peer-device name:r0 peer-node-id:1 volume:0 replication:SyncTarget",
            "destroy resource name:r0",
            "create device name:r0 volume:1 minor:7",
            "rename resource name:r0 new_name:r7",
            "rename resource name:r2 new_name:r1",
        ] {
            let brought = format!("{line}\n").starts_with("rename resource name:r2");
            let first = if brought {
                vec!["exists resource name:r2 role:Secondary"]
            } else {
                vec![]
            };
            let lines: Vec<&str> = first.into_iter().chain([line]).collect();
            assert!(is_change(&["r0", "r1"], &observed, &lines), "{line}");
        }
    }

    #[test]
    fn changes_before_the_first_event_are_noticed() {
        let observed = DUMP.join("\n").replace("role:Primary", "role:Secondary");
        assert!(is_change(&["r0", "r1"], &observed, &[]));
        assert!(!is_change(&["r0"], &observed, &[]));
    }

    #[test]
    fn after_an_unknown_event_there_are_no_changes() {
        let lines = [
            "change device name:r0 disk:UpToDate",
            "change resource name:r0 role:Primary",
        ];
        assert!(!is_change(&["r0"], &DUMP.join("\n"), &lines));
    }
}
