//! Enforces `--max-pause`, the limit on how long a live migration may pause the guest.
//!
//! The transport reports each event of the memory stream to a [`PauseGovernor`]. Its
//! [`PauseController`] decides whether the guest must be slowed or the migration cancelled. The
//! governor carries that out: it slows the guest with a cap, and tells the transport to go on or
//! to stop.
//!
//! For a domU on a shared resource, the governor also asks a [`HandoverGuard`] when the memory is
//! complete. If that finds that the target may lack the guest's last writes, the stream is stopped.
//!
//! This runs in the transport of `xl migrate`, which goes on if `xen-migrate` is killed. So even
//! then the limit holds, and the cap is lifted.

use crate::cli::send_stream::SendStreamCli;
use crate::core::memory_stream::options::WireOptions;
use crate::core::pause::controller::{PauseController, PauseLimit};
use crate::core::pause::{MaxPause, MemoryCopyEvent, StreamControl, TransportReport};
use crate::core::report::xen::Toolstack;
use crate::host::act::cap::Throttle;
use crate::migration::handover::HandoverGuard;
use crate::system::{Background, System};
use crate::xen::{self, argv};

/// Connects the controller of the pause to Xen: it sets the caps, and writes the reports to the log.
pub struct PauseGovernor<'a> {
    system: &'a dyn System,
    /// Writes a line to the log of `xl migrate`.
    log: &'a dyn Fn(&str),
    /// Makes all decisions about the pause, and does no I/O.
    controller: PauseController,
    domid: Option<u32>,
    /// Sets and lifts the guest's cap. `None`: there is no limit on the pause.
    throttle: Option<Throttle<'a>>,
    /// The guest's speed in percent, as the controller last wanted it. `None`: full speed.
    wanted_percent: Option<u32>,
    /// The last check before the handover, for a domU on a shared resource.
    guard: Option<HandoverGuard<'a>>,
    /// The guard has refused the handover, so the stream must end.
    is_refused: bool,
    /// A running `xl list`, which tells the controller whether the guest is suspended already.
    suspend_check: Option<Box<dyn Background + 'a>>,
}

impl<'a> PauseGovernor<'a> {
    pub fn new(system: &'a dyn System, log: &'a dyn Fn(&str), cli: &SendStreamCli) -> Self {
        let max_pause = cli.max_pause.and_then(MaxPause::limit);
        let limit = max_pause.map(|time| PauseLimit {
            time,
            may_cancel: !cli.never_cancel,
        });
        let has_bwlimit = WireOptions::from(cli.wire).limit().is_some();
        let throttle = match (&cli.domu, cli.domid, limit) {
            (Some(domu), Some(id), Some(limit)) => {
                Some(Throttle::new(system, domu, id, cli.vcpus, limit.time))
            }
            _ => None,
        };
        PauseGovernor {
            system,
            log,
            controller: PauseController::new(limit, has_bwlimit),
            domid: cli.domid,
            throttle,
            wanted_percent: None,
            guard: cli
                .target
                .as_ref()
                .map(|target| HandoverGuard::new(system, &cli.shared, target)),
            is_refused: false,
            suspend_check: None,
        }
    }

    pub fn has_limit(&self) -> bool {
        self.throttle.is_some()
    }

    /// Takes one event of the stream, changes the guest's cap if need be, and returns what the
    /// transport does next.
    pub fn on_event(&mut self, event: MemoryCopyEvent) -> StreamControl {
        if matches!(event, MemoryCopyEvent::Complete { .. }) {
            self.check_handover();
        }
        if self.is_refused {
            return StreamControl::Stop;
        }
        // The controller gets the answer of `xl list` before it decides on this event. Whether it
        // wants a new one is known only afterwards.
        if event == MemoryCopyEvent::Tick {
            self.poll_suspend_check();
        }
        let control = self.controller.on_event(self.system.clock(), event);
        if event == MemoryCopyEvent::Tick {
            self.start_suspend_check_if_due();
        }
        for report in self.controller.take_reports() {
            self.log_report(&report);
        }
        // If the stream is to end, no time is spent on the cap, because the guest may be standing
        // still. `finish` lifts it.
        if control != StreamControl::Stop {
            self.update_cap();
        }
        control
    }

    /// Gives the guest its own cap back, however the stream has ended.
    pub fn finish(mut self) {
        if self.wanted_percent.is_some() {
            self.lift_cap();
        }
        if let Some(throttle) = self.throttle {
            throttle.finish();
        }
    }

    /// Asks the guard, if there is one, and logs and remembers a refusal.
    fn check_handover(&mut self) {
        if let Some(line) = self.guard.as_ref().and_then(HandoverGuard::refusal) {
            (self.log)(&line);
            self.is_refused = true;
        }
    }

    /// Starts `xl list` if the controller asks for it. It runs in the background: waiting for it
    /// would lengthen the round, and the guest would seem busier than it is.
    fn start_suspend_check_if_due(&mut self) {
        if self.suspend_check.is_none() && self.controller.take_suspend_check() {
            self.suspend_check = Some(self.system.start_in_background(&argv::list(Toolstack::Xl)));
        }
    }

    /// Tells the controller whether the guest is suspended, once `xl list` has answered.
    fn poll_suspend_check(&mut self) {
        let Some(answer) = self
            .suspend_check
            .as_mut()
            .and_then(|listing| listing.try_result())
        else {
            return;
        };
        self.suspend_check = None;
        let domains = xen::parse_domains(Toolstack::Xl, answer).unwrap_or_default();
        match domains.iter().find(|domain| Some(domain.id) == self.domid) {
            Some(domain) if domain.state.is_suspended() => self.controller.record_guest_suspended(),
            Some(_) => self.controller.record_guest_running(),
            None => {}
        }
    }

    /// Sets or lifts the cap, if the controller wants another speed than before.
    fn update_cap(&mut self) {
        if self.controller.percent() == self.wanted_percent {
            return;
        }
        self.wanted_percent = self.controller.percent();
        match self.wanted_percent {
            Some(percent) => self.slow_to(percent),
            None => self.lift_cap(),
        }
    }

    fn slow_to(&mut self, percent: u32) {
        let Some(throttle) = &mut self.throttle else {
            return;
        };
        match throttle.slow_to(percent) {
            Ok(slowdown) => {
                self.controller.set_least_percent(slowdown.least_percent);
                self.controller
                    .record_cap_change(self.system.clock(), Some(slowdown.speed_share));
                // The controller may just have raised its percent to `least_percent`. That is no
                // reason to set the cap again.
                self.wanted_percent = self.controller.percent();
                self.log_report(&TransportReport::Slowed(slowdown.cap));
            }
            Err(why) => {
                self.controller.do_without_caps();
                self.log_report(&TransportReport::NoCap(why.english()));
            }
        }
    }

    /// Lifts the cap, with one immediate retry, since the guest is about to suspend. If that fails
    /// too, the cap is left to `xen-migrate`, which reports it.
    fn lift_cap(&mut self) {
        let Some(throttle) = &mut self.throttle else {
            return;
        };
        if throttle.lift().or_else(|_| throttle.lift()).is_ok() {
            self.controller.record_cap_change(self.system.clock(), None);
            self.log_report(&TransportReport::FullSpeed);
        }
    }

    fn log_report(&self, report: &TransportReport) {
        (self.log)(&report.line());
    }
}
