//! `xen-drbd send-stream` between a simulated xl and its ssh. No bytes flow, but its real governor
//! is told of the rounds.

use crate::model::{Pid, Stdin};
use crate::programs::{Ctx, Watching};
use crate::{Lab, SimSystem};
use std::cell::{Cell, RefCell};
use xen_drbd::cli::send_stream::{SendStreamCli, VERB};
use xen_drbd::core::pause::{MemoryCopyEvent, StreamControl};
use xen_drbd::migration::governor::PauseGovernor;

/// Runs `ssh` with a watcher that stands for the transport. `log` writes a line to xl's log.
pub(crate) fn around<T>(
    ctx: &Ctx<'_>,
    cli: &SendStreamCli,
    log: &dyn Fn(&str),
    ssh: impl FnOnce(&dyn Watching) -> T,
) -> T {
    let (lab, host) = (ctx.lab, ctx.host);
    // Without a limit or a shared resource it runs no program and writes no file.
    let acts = cli.max_pause.is_some() || !cli.shared.is_empty();
    let pid = acts.then(|| {
        let command = format!("xen-drbd {VERB}");
        lab.with(|f| f.start_process(host, &command, Stdin::Closed, None))
    });
    let system = SimSystem::new(lab, host, pid.unwrap_or(ctx.caller));
    let begin = || PauseGovernor::new(&system, log, cli);
    let governor = match pid {
        Some(pid) => lab.catch_kill(pid, begin),
        None => Some(begin()),
    };
    let transport = Transport {
        lab,
        host,
        pid,
        xl: ctx.watch,
        governor: RefCell::new(governor),
        has_ended: Cell::new(false),
    };
    let ended = ssh(&transport);
    if let Some(pid) = pid {
        if transport.is_alive()
            && let Some(governor) = transport.governor.into_inner()
        {
            lab.catch_kill(pid, || governor.finish());
        }
        lab.with(|f| f.end_process(host, pid));
    }
    ended
}

struct Transport<'a> {
    lab: &'a Lab,
    host: &'a str,
    pid: Option<Pid>,
    /// The watcher of xl.
    xl: Option<&'a dyn Watching>,
    /// `None`: the process was killed as it began.
    governor: RefCell<Option<PauseGovernor<'a>>>,
    has_ended: Cell<bool>,
}

impl Transport<'_> {
    fn is_alive(&self) -> bool {
        let is_alive = |pid| self.lab.with(|f| f.is_alive(self.host, pid));
        self.pid.is_none_or(is_alive)
    }
}

impl Watching for Transport<'_> {
    fn line(&self, line: &str) {
        self.xl.inspect(|xl| xl.line(line));
    }

    fn sent(&self, bytes: u64) {
        self.xl.inspect(|xl| xl.sent(bytes));
    }

    fn tick(&self) {
        self.xl.inspect(|xl| xl.tick());
    }

    fn suspending(&self) {
        self.xl.inspect(|xl| xl.suspending());
    }

    fn is_stopped(&self) -> bool {
        self.has_ended.get() || !self.is_alive() || self.xl.is_some_and(Watching::is_stopped)
    }

    fn copy(&self, event: MemoryCopyEvent) -> StreamControl {
        let steer = || match self.governor.borrow_mut().as_mut() {
            Some(governor) => governor.on_event(event),
            None => StreamControl::Stop,
        };
        let steering = match self.pid {
            Some(_) if self.is_stopped() => None,
            Some(pid) => self.lab.catch_kill(pid, steer),
            None => Some(steer()),
        };
        let steering = steering.unwrap_or(StreamControl::Stop);
        self.has_ended.set(steering == StreamControl::Stop);
        steering
    }
}
