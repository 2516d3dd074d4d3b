//! `xen-drbd-auto daemon` on simulated hosts.
//!
//! There are no threads, so a daemon runs only while other processes sleep: when its time has come,
//! when it gets a signal, or when DRBD shows a change of a resource that it waits for.

use crate::Lab;
use crate::model::{Millis, Pid, Quirk};
use crate::programs::{self, Ctx};
use crate::system::SimSystem;
use xen_drbd::autostart::poll::{AfterTurn, Daemon};
use xen_drbd::core::report::names::ResourceName;
use xen_drbd::core::report::xen::Toolstack;
use xen_drbd::host::context::{Context, Environment};

pub(crate) struct SimDaemon {
    host: String,
    pid: Pid,
    toolstack: Option<Toolstack>,
    /// `None` until its first turn.
    state: Option<Daemon>,
    until: Millis,
    watched: Vec<ResourceName>,
    /// What `drbdsetup events2` printed at the end of its last turn.
    shown: String,
}

impl Lab {
    pub(crate) fn start_daemon(&self, host: &str, argv: &[String]) {
        let pid = self.with(|f| {
            f.log(format!("{host}: {} in the background", argv.join(" ")));
            f.start_process(host, &argv.join(" "), crate::model::Stdin::Closed, None)
        });
        let word = argv
            .iter()
            .position(|a| a == "--toolstack")
            .and_then(|at| argv.get(at + 1))
            .map(String::as_str);
        let toolstack = match word {
            Some("xm") => Some(Toolstack::Xm),
            Some("xl") => Some(Toolstack::Xl),
            _ => None,
        };
        self.daemons.borrow_mut().push(SimDaemon {
            host: host.to_string(),
            pid,
            toolstack,
            state: None,
            until: 0,
            watched: vec![],
            shown: String::new(),
        });
    }

    pub(crate) fn has_daemons(&self) -> bool {
        !self.daemons.borrow().is_empty() || self.next_end_of_a_receiver().is_some()
    }

    pub(crate) fn next_turn_of_a_daemon(&self) -> Option<Millis> {
        let daemons = self.daemons.borrow();
        let turn = |daemon: &SimDaemon| if self.is_due(daemon) { 0 } else { daemon.until };
        daemons.iter().map(turn).min()
    }

    /// Runs each daemon that is due. A running daemon is taken out of the list, so it is not run
    /// twice.
    pub(crate) fn run_daemons(&self) {
        self.end_due_receivers();
        let count = self.daemons.borrow().len();
        for _ in 0..count {
            let Some(mut daemon) = self.daemons.borrow_mut().pop() else {
                return;
            };
            let stays = self.with(|f| f.is_alive(&daemon.host, daemon.pid))
                && (!self.is_due(&daemon) || self.turn(&mut daemon));
            if stays {
                self.daemons.borrow_mut().insert(0, daemon);
            } else {
                self.with(|f| f.end_process(&daemon.host, daemon.pid));
            }
        }
    }

    fn is_due(&self, daemon: &SimDaemon) -> bool {
        let signalled = self.with(|f| {
            f.host(&daemon.host)
                .process(daemon.pid)
                .is_some_and(|process| process.stopping || process.reload)
        });
        let misses_events =
            || self.with(|f| f.quirks.contains(&Quirk::NoEvents(daemon.host.clone())));
        daemon.state.is_none()
            || signalled
            || self.clock() >= daemon.until
            || (watched_lines(daemon, &self.events(daemon)) != daemon.shown && !misses_events())
    }

    /// Runs a daemon until it waits again. False if it has ended.
    fn turn(&self, daemon: &mut SimDaemon) -> bool {
        let system = SimSystem::new(self, &daemon.host, daemon.pid);
        // A change during the turn wakes the daemon again.
        let before = self.events(daemon);
        let ended = self.catch_kill(daemon.pid, || {
            let environment = Environment::default();
            let context = Context {
                toolstack: daemon.toolstack,
                ..Context::new(&system, &system, &environment)
            };
            if daemon.state.is_none() {
                match Daemon::new(&system) {
                    Ok(state) => daemon.state = Some(state),
                    Err(_) => return AfterTurn::Done,
                }
            }
            match &mut daemon.state {
                Some(state) => state.run_turn(context),
                None => AfterTurn::Done,
            }
        });
        match ended {
            Some(AfterTurn::Wait { until, watched }) => {
                daemon.until = until.as_millis() as Millis;
                daemon.watched = watched;
                daemon.shown = watched_lines(daemon, &before);
                true
            }
            Some(AfterTurn::Done) | None => false,
        }
    }

    /// What `drbdsetup events2` prints on the daemon's host.
    fn events(&self, daemon: &SimDaemon) -> String {
        let argv = ["drbdsetup", "events2", "--now"].map(String::from);
        let printed = programs::run(&Ctx::new(self, &daemon.host, daemon.pid, None), &argv);
        printed.map(|p| p.out).unwrap_or_default()
    }
}

/// The lines about the daemon's resources, without the progress of a resync.
fn watched_lines(daemon: &SimDaemon, text: &str) -> String {
    let ours = |line: &&str| {
        daemon.watched.iter().any(|name| {
            line.split(' ')
                .any(|w| w.strip_prefix("name:") == Some(name.as_str()))
        })
    };
    let steady = |line: &str| {
        line.split(' ')
            .filter(|w| !w.starts_with("done:"))
            .collect::<Vec<_>>()
            .join(" ")
    };
    text.lines()
        .filter(ours)
        .map(steady)
        .collect::<Vec<_>>()
        .join("\n")
}
