//! Follows a simulated program for the process that has started it.

use crate::model::{Fleet, Millis, Pid};
use crate::programs::Watching;
use crate::{Killed, Lab};
use std::cell::{Cell, RefCell};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;
use std::time::Duration;
use xen_drbd::system::{Call, Flow, ProgramEvent, SilenceLimitAfterLine, silence_limit_in_force};

/// Passes the events of a running program to the code that watches it, and applies the limits.
pub(crate) struct Watcher<'w> {
    fleet: Rc<RefCell<Fleet>>,
    host: String,
    pid: Pid,
    seen: RefCell<&'w mut dyn FnMut(ProgramEvent<'_>) -> Flow>,
    limit: Option<Duration>,
    quiet_limit: Cell<Option<Duration>>,
    quiet_after: Option<SilenceLimitAfterLine>,
    turn_limit: Option<Duration>,
    watches_xenstore: bool,
    sent_bytes: Cell<u64>,
    began: Millis,
    last_event: Cell<Millis>,
    stopped: Cell<bool>,
}

impl<'w> Watcher<'w> {
    pub(crate) fn new(
        lab: &Lab,
        host: &str,
        pid: Pid,
        call: &Call,
        seen: &'w mut dyn FnMut(ProgramEvent<'_>) -> Flow,
    ) -> Self {
        Watcher {
            fleet: lab.shared(),
            host: host.to_string(),
            pid,
            seen: RefCell::new(seen),
            limit: call.limit,
            quiet_limit: Cell::new(call.silence_limit),
            quiet_after: call.silence_limit_after,
            turn_limit: call.queue_limit,
            watches_xenstore: call.companion.as_ref().is_some_and(|beside| {
                let failure = lab.with(|f| f.take_quirk(host, &beside.to_string()));
                beside.program == "xenstore-watch" && failure.is_none()
            }),
            sent_bytes: Cell::new(0),
            began: lab.clock(),
            last_event: Cell::new(lab.clock()),
            stopped: Cell::new(false),
        }
    }

    fn report(&self, event: ProgramEvent<'_>) {
        let alive = self.fleet.borrow().is_alive(&self.host, self.pid);
        let Ok(mut seen) = self.seen.try_borrow_mut() else {
            return;
        };
        if !alive || self.stopped.get() {
            return;
        }
        // If the watching process is killed, its panic must not end processes of other hosts, which
        // are further up on the stack.
        match catch_unwind(AssertUnwindSafe(|| seen(event))) {
            Ok(Flow::Continue) => {}
            Ok(Flow::Stop) => self.stopped.set(true),
            Err(payload) if payload.is::<Killed>() => {}
            Err(other) => std::panic::resume_unwind(other),
        }
    }

    fn clock(&self) -> Millis {
        self.fleet.borrow().clock
    }
}

impl Watching for Watcher<'_> {
    fn line(&self, line: &str) {
        self.last_event.set(self.clock());
        if let Some(after) = self.quiet_after.filter(|it| line.contains(it.line)) {
            self.quiet_limit.set(Some(after.limit));
        }
        self.report(ProgramEvent::Line(line));
    }

    fn sent(&self, bytes: u64) {
        self.last_event.set(self.clock());
        self.sent_bytes.set(bytes);
        self.report(ProgramEvent::BytesSent(bytes));
    }

    fn tick(&self) {
        self.report(ProgramEvent::Tick);
        if !self.fleet.borrow().is_alive(&self.host, self.pid) {
            return;
        }
        let now = self.clock();
        let over = |limit: Option<Duration>, since: Millis| {
            limit.is_some_and(|l| now - since >= l.as_millis() as Millis)
        };
        let quiet = silence_limit_in_force(
            self.quiet_limit.get(),
            self.turn_limit,
            self.sent_bytes.get(),
        );
        if over(self.limit, self.began) || over(quiet, self.last_event.get()) {
            self.stopped.set(true);
        }
    }

    fn suspending(&self) {
        if self.watches_xenstore {
            self.report(ProgramEvent::CompanionLines(1));
            self.report(ProgramEvent::CompanionLines(2));
        }
    }

    fn is_stopped(&self) -> bool {
        self.stopped.get()
    }
}
