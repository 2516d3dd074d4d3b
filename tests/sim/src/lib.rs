//! Simulated Xen hosts: domUs, DRBD, links, processes and clocks in one deterministic model.
//!
//! Only programs are simulated: [`System::run`](xen_drbd::system::System::run) gets `xl list` or
//! `drbdadm primary r0` and returns the output and exit code of the real program, so tests cover
//! the real command lines and parsers. There is no real time, only one process runs at any moment,
//! and random numbers come from a seed.
//!
//! ```no_run
//! use xen_drbd::core::drbd::DrbdVersion;
//! use xen_drbd::core::report::xen::Toolstack;
//! use sim::{Action, DiskForm, Lab, Stage, When};
//!
//! let lab = Lab::pair(DrbdVersion::V84, Toolstack::Xl, DiskForm::Script);
//! lab.inject(When::Stage("web".into(), Stage::Suspended), Action::PowerOff("dom0-beta".into()));
//! let ran = lab.run("dom0-alpha", &["xen-migrate", "migrate", "web"]);
//! assert!(lab.findings().is_empty(), "{}", lab.journal());
//! assert_eq!(lab.runs_on("web"), ["dom0-alpha"]);
//! # let _ = ran;
//! ```
//!
//! Events are numbered ([`Ran::events`]), and [`Lab::inject`] plans an [`Action`] for any of them:
//! a kill, a power failure, a cut link, or another command ([`Action::Run`]), as when two operators
//! work at the same time. A process is killed by a panic with the payload [`Killed`], which is
//! caught where the process was started, so none of its code runs afterwards.

mod crash;
pub mod daemons;
pub mod driver;
pub mod faults;
pub mod hotplug;
mod idle;
pub mod invariants;
pub mod io_errors;
pub mod judge;
pub mod model;
pub mod presets;
pub mod processes;
pub mod programs;
pub mod queries;
mod receivers;
mod record;
pub mod rename;
pub mod script;
mod side_by_side;
pub mod system;
mod watcher;

pub use crate::faults::{Action, Phase, Planned, When};
pub use crate::invariants::{Finding, Kind};
pub use crate::model::xen::Stage;
pub use crate::model::{Fleet, Millis, Pid, Quirk, Version};
pub use crate::presets::DiskForm;
pub use crate::system::SimSystem;

use crate::faults::CurrentEvent;
use crate::model::xen::Life;
use crate::model::{HandlerCall, Stdin};
use crate::programs::{Ctx, Printed};
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::rc::Rc;
use xen_drbd::host::context::Environment;
use xen_drbd::messages::Language;

/// `tests/repository/architecture.rs` checks that the installed executable does not contain this.
pub const MARK: &str = "simulated hosts 7d1f";

/// Runs `xen-migrate`, `xen-drbd-auto` and `migrate2`: `xen_drbd::applets::run`, unless a test
/// replaces it.
pub type Applets = dyn Fn(&SimSystem<'_>, &[String], &Environment) -> i32;

/// The simulated hosts, the planned actions, and the results of commands.
pub struct Lab {
    fleet: Rc<RefCell<Fleet>>,
    plan: RefCell<Vec<Planned>>,
    applets: RefCell<Rc<Applets>>,
    ran: RefCell<Vec<Ran>>,
    depth: Cell<u32>,
    /// For each migration, the output of its xl and the file that it is written to.
    lines: RefCell<BTreeMap<usize, Lines>>,
    /// Set if programs are real processes ([`processes`]).
    real_programs: RefCell<Option<Rc<dyn RealPrograms>>>,
    /// The language of the operator.
    language: RefCell<Rc<Language>>,
    /// The operator's answer to the next question.
    answer: Cell<Option<bool>>,
    daemons: RefCell<Vec<daemons::SimDaemon>>,
    receivers: RefCell<Vec<receivers::WaitingReceiver>>,
    /// Set if workers and programs run side by side.
    strand: OnceCell<side_by_side::Strand>,
}

/// What differs if programs are real processes and the model is kept in a folder ([`processes`]).
pub(crate) trait RealPrograms {
    /// Called after each stage of a migration. Lets other programs use the model, and notices real
    /// processes that have ended.
    fn after_stage(&self, lab: &Lab, guest: &str, stage: Stage);
    /// Sends so many bytes of a round after the first, from this offset in it.
    fn send_round(&self, lab: &Lab, id: usize, offset: u64, bytes: u64);
    /// The calling process was killed in the model: ends this program.
    fn exit_killed(&self, lab: &Lab) -> !;
    /// Runs the transport of a migration as a program, and simulates both xl processes meanwhile.
    fn transport(&self, lab: &Lab, id: usize, command: &str) -> Printed;
    /// Writes a line to standard error.
    fn print_line(&self, line: &str);
    /// Runs a DRBD handler and returns its exit code.
    fn run_handler(&self, call: &HandlerCall) -> i32;
}

/// The output of a migration's xl, and the host and path of its log file.
type Lines = (String, Option<(String, String)>);

/// The result of a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ran {
    pub host: String,
    pub command: String,
    /// 137 if it was killed, 127 if there is no such program.
    pub code: i32,
    pub killed: bool,
    pub out: String,
    pub err: String,
    /// The number of its first event, and of the first event after it.
    pub events: std::ops::Range<u64>,
}

/// The payload of the panic that ends a killed process.
pub(crate) struct Killed(pub Pid);

/// Splits off leading `NAME=value` words, which are the command's environment as in a shell.
/// Resource agents, init scripts and DRBD's handlers need it.
fn split_environment(argv: &[String]) -> (Environment, &[String]) {
    let of = |word: &str, prefix: &str| word.starts_with(prefix) && word.contains('=');
    let is_variable =
        |word: &&String| of(word, "OCF_") || of(word, "DRBD_") || of(word, "RUNLEVEL");
    let count = argv.iter().take_while(is_variable).count();
    let (variables, words) = argv.split_at(count);
    let pair = |word: &String| {
        word.split_once('=')
            .map(|(n, v)| (n.to_string(), v.to_string()))
    };
    let (ocf, mut drbd): (_, std::collections::BTreeMap<_, _>) = variables
        .iter()
        .filter_map(pair)
        .partition(|(name, _)| name.starts_with("OCF_"));
    let environment = Environment {
        runlevel: drbd.remove("RUNLEVEL"),
        ocf,
        drbd,
        ..Environment::default()
    };
    (environment, words)
}

/// Splits off the words behind `<<<`, each of which is a line of the command's standard input.
fn split_input(argv: &[String]) -> (&[String], String) {
    match argv.iter().position(|word| word == "<<<") {
        Some(at) => (&argv[..at], argv[at + 1..].join("\n") + "\n"),
        None => (argv, String::new()),
    }
}

impl Lab {
    pub fn new(seed: u64) -> Lab {
        Lab::from_fleet(Fleet::new(seed))
    }

    pub fn from_fleet(fleet: Fleet) -> Lab {
        Lab {
            fleet: Rc::new(RefCell::new(fleet)),
            plan: RefCell::new(Vec::new()),
            applets: RefCell::new(Rc::new(|system, argv, environment| {
                xen_drbd::applets::run(system, system, argv, environment)
            })),
            ran: RefCell::new(Vec::new()),
            depth: Cell::new(0),
            lines: RefCell::default(),
            real_programs: RefCell::default(),
            language: RefCell::default(),
            answer: Cell::default(),
            daemons: RefCell::default(),
            receivers: RefCell::default(),
            strand: OnceCell::new(),
        }
    }

    /// Replaces xen-drbd's commands, for tests of the simulator itself.
    pub fn set_applets(
        &self,
        applets: impl Fn(&SimSystem<'_>, &[String], &Environment) -> i32 + 'static,
    ) {
        *self.applets.borrow_mut() = Rc::new(applets);
    }

    /// Reads or changes the model. If that destroys a domain, its hotplug scripts run afterwards.
    pub fn with<T>(&self, f: impl FnOnce(&mut Fleet) -> T) -> T {
        let value = f(&mut self.fleet.borrow_mut());
        self.remove_disks_of_destroyed();
        value
    }

    /// Apart from [`Lab::with`], which is compiled once for each of its hundreds of callers.
    fn remove_disks_of_destroyed(&self) {
        loop {
            if self.fleet.borrow().time_in_helper.is_some() {
                return;
            }
            let removed = self.fleet.borrow_mut().next_removed();
            let Some((host, domain)) = removed else {
                return;
            };
            self.remove_disks(&host, &domain);
        }
    }

    /// Sets the language of commands that an operator runs. Messages between hosts stay English.
    pub fn set_language(&self, language: Language) {
        *self.language.borrow_mut() = Rc::new(language);
    }

    /// Gives the next command a terminal, and this answer to its question.
    pub fn answer(&self, yes: bool) {
        self.answer.set(Some(yes));
    }

    pub(crate) fn has_answer(&self) -> bool {
        self.answer.get().is_some()
    }

    /// Removes the prepared answer; `None` if a question has used it.
    pub fn take_answer(&self) -> Option<bool> {
        self.answer.take()
    }

    /// Runs a command on a host as an operator does.
    pub fn run(&self, host: &str, argv: &[&str]) -> Ran {
        self.run_until(host, argv, None)
    }

    /// The same, with SIGTERM after this time. For commands that wait: a daemon in the foreground,
    /// `--wait`.
    pub fn run_for(&self, host: &str, argv: &[&str], time: Millis) -> Ran {
        let until = self.clock() + time;
        self.run_until(host, argv, Some(until))
    }

    fn run_until(&self, host: &str, argv: &[&str], stop_at: Option<Millis>) -> Ran {
        let argv: Vec<String> = argv.iter().map(|a| (*a).to_string()).collect();
        let command = argv.join(" ");
        let first = self.with(|f| f.events + 1);
        if !self.with(|f| f.host(host).powered) {
            let events = first..first;
            return Ran {
                host: host.into(),
                command,
                code: 255,
                killed: false,
                out: String::new(),
                err: format!("{host} is off\n"),
                events,
            };
        }
        assert!(
            self.depth.get() < 8,
            "commands within commands within commands: {command}"
        );
        self.depth.set(self.depth.get() + 1);
        let pid = self.with(|f| {
            f.log(format!("{host}# {command}"));
            let pid = f.start_process(host, &command, Stdin::Closed, None);
            if let Some(process) = f.host_mut(host).process_mut(pid) {
                process.stop_at = stop_at;
            }
            pid
        });
        let (environment, words) = split_environment(&argv);
        let (words, input) = split_input(words);
        let system = SimSystem::new(self, host, pid)
            .with_language(Rc::clone(&self.language.borrow()))
            .with_input(input.as_bytes());
        let seemingly_newest = self.with(|f| f.seemingly_newest(&command));
        let would_agree = self.answer.get() == Some(true);
        let ended = self.catch_kill(pid, || self.exec(&system, words, &environment));
        let (out, err) = system.take_output();
        drop(system);
        self.with(|f| {
            f.end_process(host, pid);
            f.check();
        });
        self.depth.set(self.depth.get() - 1);
        let (code, killed) = match ended {
            Some(printed) => (printed.code, false),
            None => (137, true),
        };
        self.with(|f| {
            f.log(format!(
                "{host}# {command} → {}",
                if killed {
                    "killed".to_string()
                } else {
                    format!("exit {code}")
                }
            ))
        });
        let events = first..self.with(|f| f.events + 1);
        let ran = Ran {
            host: host.into(),
            command,
            code,
            killed,
            out,
            err,
            events,
        };
        let has_agreed = would_agree && !self.has_answer();
        self.with(|f| f.note_command(&ran, &seemingly_newest, has_agreed));
        ran
    }

    /// Runs a worker of `migrate ALL` as a process of its own, which gets the same signals as its
    /// parent. Without an exit code, it was killed.
    pub(crate) fn run_worker(
        &self,
        host: &str,
        parent: Pid,
        argv: &[String],
    ) -> (Printed, Option<i32>) {
        let pid = self.start_child(host, parent, &argv.join(" "));
        let system = SimSystem::new(self, host, pid);
        let ended = self.catch_kill(pid, || self.exec(&system, argv, &Environment::default()));
        let (out, err) = system.take_output();
        drop(system);
        self.with(|f| {
            f.end_process(host, pid);
            f.check();
        });
        (
            Printed {
                out,
                err,
                ..Printed::default()
            },
            ended.map(|printed| printed.code),
        )
    }

    /// Starts a process that gets the signals of its parent.
    fn start_child(&self, host: &str, parent: Pid, command: &str) -> Pid {
        self.with(|f| {
            let (stopping, stop_at) = f
                .host(host)
                .process(parent)
                .map_or((false, None), |p| (p.stopping, p.stop_at));
            let pid = f.start_process(host, command, Stdin::Closed, None);
            if let Some(process) = f.host_mut(host).process_mut(pid) {
                (process.stopping, process.stop_at) = (stopping, stop_at);
            }
            pid
        })
    }

    /// Runs a thread of `parent`. It has locks of its own, so it is modelled as a process. If that
    /// is killed, so is the parent, which begins no further one.
    pub(crate) fn run_task(&self, host: &str, parent: Pid, task: impl FnOnce(&SimSystem<'_>)) {
        if !self.with(|f| f.is_alive(host, parent)) {
            return;
        }
        let pid = self.start_child(host, parent, "xen-migrate failover");
        let system = SimSystem::new(self, host, pid);
        if self.catch_kill(pid, || task(&system)).is_none() {
            self.kill(host, parent);
        }
        drop(system);
        self.with(|f| {
            f.end_process(host, pid);
            f.check();
        });
    }

    /// Runs one of xen-drbd's commands or another program for a process; its output is captured.
    pub(crate) fn exec(
        &self,
        system: &SimSystem<'_>,
        argv: &[String],
        environment: &Environment,
    ) -> Printed {
        let name = argv
            .first()
            .map_or("", |a| a.rsplit('/').next().unwrap_or(a));
        if matches!(
            name,
            "xen-migrate"
                | "xen-drbd-auto"
                | "migrate2"
                | "xen-drbd"
                | "domu"
                | "drbd-helper"
                | "hosts"
                | "fence_xen_drbd"
        ) {
            let applets = Rc::clone(&self.applets.borrow());
            return Printed {
                code: applets(system, argv, environment),
                ..Printed::default()
            };
        }
        let input = xen_drbd::system::System::read_input(system, usize::MAX).unwrap_or_default();
        let ctx = Ctx {
            upstream: system.upstream(),
            input: &input,
            ..Ctx::new(self, system.host(), system.pid(), system.stream())
        };
        let printed = programs::run(&ctx, argv)
            .unwrap_or_else(|| Printed::fail(127, format!("sh: 1: {name}: not found\n")));
        system.capture(&printed);
        printed
    }

    /// Runs the code of a process. `None` if the process was killed.
    pub(crate) fn catch_kill<T>(&self, pid: Pid, body: impl FnOnce() -> T) -> Option<T> {
        match catch_unwind(AssertUnwindSafe(body)) {
            Ok(value) => Some(value),
            Err(payload) => match payload.downcast::<Killed>() {
                Ok(killed) if killed.0 == pid => None,
                Ok(killed) => resume_unwind(killed),
                Err(other) => resume_unwind(other),
            },
        }
    }

    pub fn inject(&self, when: When, action: Action) {
        self.plan.borrow_mut().push(Planned { when, action });
    }

    /// Plans an action for this time from now.
    pub fn inject_in(&self, time: Millis, action: Action) {
        self.inject(When::At(self.clock() + time), action);
    }

    /// The number of planned actions that have not happened yet.
    pub fn planned(&self) -> usize {
        self.plan.borrow().len()
    }

    /// Lets simulated time pass on all hosts.
    pub fn pass(&self, time: Millis) {
        if self
            .with(|f| f.time_in_helper.as_mut().map(|it| *it += time))
            .is_some()
        {
            return;
        }
        let has_handlers = self.with(|f| f.has_any_handler() && !f.is_in_folder());
        if self.depth.get() > 0 || !self.has_daemons() && !has_handlers {
            return self.only_pass(time);
        }
        // In steps of a second, because daemons and handlers run between them.
        let until = self.clock() + time;
        self.run_daemons();
        while self.clock() < until {
            self.only_pass((until - self.clock()).min(1000));
            self.run_daemons();
            let calls = match has_handlers {
                true => self.with(|f| std::mem::take(&mut f.handler_calls)),
                false => vec![],
            };
            calls.iter().for_each(|call| self.call_handler(call));
        }
    }

    /// Runs the kernel's `usermode_helper`, whose variables are in front of its command line.
    pub(crate) fn run_helper(&self, host: &str, argv: &[String]) -> i32 {
        let (environment, words) = split_environment(argv);
        let pid = self.with(|f| f.start_process(host, &words.join(" "), Stdin::Closed, None));
        let code = self
            .exec(&SimSystem::new(self, host, pid), words, &environment)
            .code;
        self.with(|f| f.end_process(host, pid));
        code
    }

    /// Runs a handler for DRBD, which takes its exit code as the answer.
    pub(crate) fn call_handler(&self, call: &HandlerCall) {
        if !self.with(|f| f.host(&call.host).powered) {
            return;
        }
        let code = match self.real_programs() {
            Some(real) => real.run_handler(call),
            None => {
                let variables = call
                    .variables()
                    .map(|(name, value)| format!("{name}={value}"));
                let words = variables.iter().map(String::as_str);
                let words: Vec<&str> = words.chain(["xen-drbd", &call.event]).collect();
                self.run(&call.host, &words).code
            }
        };
        self.with(|f| f.handler_ended(call, code));
    }

    fn only_pass(&self, time: Millis) {
        let until = self.clock() + time;
        self.let_others_run(until);
        while let Some((at, action)) = self.next_timed(until) {
            self.pass_until(at);
            self.perform(&action, None);
            self.with(Fleet::check);
        }
        self.pass_until(until);
        self.with(Fleet::check);
    }

    /// `block-drbd` in the background gets a turn each second.
    fn pass_until(&self, until: Millis) {
        while self.clock() < until {
            let has_tasks = !self.hosts_with_hotplug_tasks().is_empty();
            let mut step = until - self.clock();
            if has_tasks || self.with(|f| f.has_domain_to_reap()) {
                step = step.min(1000);
            }
            self.with(|f| f.pass(step));
            self.run_hotplug_tasks();
        }
    }

    fn next_timed(&self, until: Millis) -> Option<(Millis, Action)> {
        let mut plan = self.plan.borrow_mut();
        let (index, at) = plan
            .iter()
            .enumerate()
            .filter_map(|(i, p)| match p.when {
                When::At(t) if t <= until => Some((i, t)),
                _ => None,
            })
            .min_by_key(|(_, t)| *t)?;
        Some((at, plan.remove(index).action))
    }

    /// Begins an event: numbers it, performs the actions planned for it, and ends the caller if one
    /// of them killed it.
    pub(crate) fn begin(&self, host: &str, pid: Pid, what: &str) -> u64 {
        let number = self.with(|f| {
            f.events += 1;
            f.log(format!("{host}[{pid}] {what}"));
            f.events
        });
        self.run_planned(
            &CurrentEvent {
                number,
                host,
                what,
                stage: None,
                phase: Phase::Before,
            },
            pid,
        );
        self.exit_if_killed(host, pid);
        number
    }

    pub(crate) fn finish(&self, number: u64, host: &str, pid: Pid, what: &str) {
        self.with(Fleet::check);
        self.run_planned(
            &CurrentEvent {
                number,
                host,
                what,
                stage: None,
                phase: Phase::After,
            },
            pid,
        );
        self.exit_if_killed(host, pid);
    }

    /// Enters a stage of a migration, which is an event of the process that called xl.
    pub(crate) fn stage(&self, host: &str, pid: Pid, guest: &str, stage: Stage) {
        let what = format!("migration of {guest}: {stage:?}");
        let number = self.with(|f| {
            f.events += 1;
            f.log(format!("{host}[{pid}] {what}"));
            f.events
        });
        for phase in [Phase::Before, Phase::After] {
            self.run_planned(
                &CurrentEvent {
                    number,
                    host,
                    what: &what,
                    stage: Some((guest, stage)),
                    phase,
                },
                pid,
            );
        }
        self.with(Fleet::check);
        if let Some(real) = self.real_programs() {
            real.after_stage(self, guest, stage);
        }
    }

    fn run_planned(&self, now: &CurrentEvent<'_>, pid: Pid) {
        let mut due = Vec::new();
        self.plan.borrow_mut().retain_mut(|planned| {
            let hit = planned.is_due(now);
            if hit {
                due.push(planned.action.clone());
            }
            !hit
        });
        for action in due {
            self.perform(&action, Some((now.host, pid)));
        }
    }

    /// Ends the calling process if it was killed.
    pub(crate) fn exit_if_killed(&self, host: &str, pid: Pid) {
        if !self.with(|f| f.is_alive(host, pid)) {
            if let Some(real) = self.real_programs() {
                real.exit_killed(self);
            }
            resume_unwind(Box::new(Killed(pid)));
        }
    }

    pub fn perform(&self, action: &Action, caller: Option<(&str, Pid)>) {
        self.with(|f| f.log(format!("** {action}")));
        let now = self.clock();
        let until = |time: &Option<Millis>| time.map(|t| now + t);
        match action {
            Action::KillCaller => {
                if let Some((host, pid)) = caller {
                    self.kill(host, pid);
                }
            }
            Action::KillTools(host) => self
                .tools(host)
                .into_iter()
                .for_each(|pid| self.kill(host, pid)),
            Action::Terminate(host) | Action::Interrupt(host) => {
                self.tools(host).into_iter().for_each(|pid| {
                    let interrupted = matches!(action, Action::Interrupt(_));
                    self.with(|f| {
                        if let Some(process) = f.host_mut(host).process_mut(pid) {
                            process.stopping = true;
                            process.interrupted = interrupted;
                        }
                    });
                })
            }
            Action::KillSender(guest) => self.migration(guest, |m| m.sender_gone = true),
            Action::KillReceiver(guest) => self.migration(guest, |m| m.target_gone = true),
            Action::EndTransport(guest) => self.migration(guest, |m| m.transport_ended = true),
            Action::PowerOff(host) => self.with(|f| f.power_off(host)),
            Action::Boot(host) => self.with(|f| f.boot(host)),
            Action::Unplug(host) => programs::fence_agents::unplug(self, host),
            Action::Plug(host) => self.with(|f| f.host_mut(host).outlets_off.clear()),
            Action::Node(node, state) => {
                programs::pacemaker::set_state(self, node, state).expect("a known state")
            }
            Action::Fence(target, host) => {
                let ran = programs::pacemaker::fence(self, target, host);
                self.ran.borrow_mut().push(ran);
            }
            Action::Replace(host) => self.replace_host(host),
            Action::NewHostKey(host) => programs::host_keys::renew(self, host),
            Action::FailDisk(host, resource) => self.with(|f| f.fail_disk(host, resource)),
            Action::StuckTarget(resource, source, target) => {
                self.with(|f| f.leave_target_waiting(resource, source, target))
            }
            Action::StuckSource(resource, source, target) => self.with(|f| {
                let state = xen_drbd::core::drbd::Replication::SyncSource;
                f.leave_source_waiting(resource, source, target, state)
            }),
            Action::ReplaceDisk(host, resource) => self.with(|f| f.replace_disk(host, resource)),
            Action::LateDisk(host, resource, is_late) => self.with(|f| {
                f.replica_mut(host, resource).expect("a replica").is_late = *is_late;
            }),
            Action::ReadDisk(host, resource) => {
                self.with(|f| f.request(host, resource));
            }
            Action::Write(host, path, text) => self.put(host, path, text),
            Action::Lock(host, name, purpose) => self.with(|f| f.hold_lock(host, name, purpose)),
            Action::Unlock(host, name) => self.with(|f| {
                let taker = f.host(host).locks.get(name).expect("a held lock").taker;
                f.end_process(host, taker);
            }),
            Action::Cut(a, b, time) => self.with(|f| f.cut(a, b, true, true, until(time))),
            Action::CutDrbd(a, b, time) => self.with(|f| f.cut(a, b, true, false, until(time))),
            Action::CutSsh(a, b, time) => self.with(|f| f.cut(a, b, false, true, until(time))),
            Action::Mend(a, b) => self.with(|f| f.mend(a, b)),
            Action::Run(host, argv) => {
                let argv: Vec<&str> = argv.iter().map(String::as_str).collect();
                let ran = self.run(host, &argv);
                self.ran.borrow_mut().push(ran);
            }
            Action::Arm(quirk) => self.with(|f| f.quirks.push(quirk.clone())),
            Action::Disarm(quirk) => self.with(|f| f.quirks.retain(|q| q != quirk)),
            Action::GuestReboots(guest) => self.reboot_guest(guest),
            Action::GuestEnds(guest, 'c') => self.crash_guest(guest),
            Action::GuestEnds(guest, letter) => self.with(|f| {
                for host in f.hosts.values_mut() {
                    for domain in host
                        .domains
                        .iter_mut()
                        .filter(|d| &d.guest == guest && d.executes())
                    {
                        domain.life = Life::Shutdown(*letter);
                    }
                }
            }),
        }
    }

    fn kill(&self, host: &str, pid: Pid) {
        self.with(|f| {
            f.log(format!("{host}[{pid}] killed"));
            f.end_process(host, pid);
        });
    }

    fn tools(&self, host: &str) -> Vec<Pid> {
        let ours = |command: &str| {
            let program = command.split(' ').next().unwrap_or(command);
            // It belongs to xl, as its transport: `Action::EndTransport` ends it.
            if command.split(' ').nth(1) == Some(xen_drbd::cli::send_stream::VERB) {
                return false;
            }
            matches!(
                program.rsplit('/').next(),
                Some("xen-migrate" | "migrate2" | "xen-drbd-auto" | "xen-drbd")
            )
        };
        self.with(|f| {
            f.host(host)
                .processes
                .iter()
                .filter(|p| p.alive && ours(&p.command))
                .map(|p| p.pid)
                .collect()
        })
    }

    fn migration(&self, guest: &str, change: impl FnOnce(&mut model::xen::Migration)) {
        self.with(|f| {
            if let Some(m) = f
                .migrations
                .iter_mut()
                .rev()
                .find(|m| m.guest == guest && m.is_running())
            {
                change(m);
            }
        });
    }

    /// Sets where the output of a migration's xl goes: to a file, or to its caller.
    pub(crate) fn open_lines(&self, id: usize, host: &str, log: Option<&str>) {
        let log = log.map(|path| (host.to_string(), path.to_string()));
        self.lines.borrow_mut().insert(id, (String::new(), log));
    }

    /// Adds a line to the output of a migration's xl.
    pub(crate) fn add_line(&self, id: usize, line: &str) {
        if let Some(real) = self.real_programs() {
            real.print_line(line);
            return;
        }
        let mut lines = self.lines.borrow_mut();
        let (text, log) = lines.entry(id).or_default();
        text.push_str(line);
        text.push('\n');
        if let Some((host, path)) = log {
            self.write(host, path, text);
        }
    }

    pub(crate) fn take_lines(&self, id: usize) -> String {
        self.lines
            .borrow_mut()
            .get_mut(&id)
            .map(|(text, _)| std::mem::take(text))
            .unwrap_or_default()
    }

    pub(crate) fn has_log(&self, id: usize) -> bool {
        self.lines
            .borrow()
            .get(&id)
            .is_some_and(|(_, log)| log.is_some())
    }

    /// Writes a file as a program of the host does.
    pub(crate) fn write(&self, host: &str, path: &str, text: &str) {
        self.with(|f| {
            let _ = f.host_mut(host).files.write(path, text.as_bytes(), 0o600);
        });
    }

    pub(crate) fn real_programs(&self) -> Option<Rc<dyn RealPrograms>> {
        self.real_programs.borrow().clone()
    }

    /// From now on programs are real processes, until this is called with `None`.
    pub(crate) fn set_real_programs(&self, real_programs: Option<Rc<dyn RealPrograms>>) {
        *self.real_programs.borrow_mut() = real_programs;
    }

    pub fn clear_plan(&self) {
        self.plan.borrow_mut().clear();
    }

    pub fn plan(&self) -> Vec<Planned> {
        self.plan.borrow().clone()
    }

    /// Replaces the state with a saved one.
    pub(crate) fn restore(&self, fleet: Fleet, plan: Vec<Planned>) {
        *self.fleet.borrow_mut() = fleet;
        *self.plan.borrow_mut() = plan;
    }

    pub(crate) fn shared(&self) -> Rc<RefCell<Fleet>> {
        Rc::clone(&self.fleet)
    }
}
