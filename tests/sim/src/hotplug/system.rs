//! The [`System`] of `block-drbd`. A fault of one of its programs is armed as `block-drbd PROGRAM`.

use crate::hotplug::xenstore::{self, Keys};
use crate::model::{DomDisk, Domain, Files, Host, Millis, Quirk};
use crate::programs::{self, Ctx, Printed, xl};
use crate::{Lab, SimSystem};
use fs2::FileExt;
use std::cell::{Cell, RefCell};
use std::fs::File;
use std::io;
use std::path::Path;
use std::time::{Duration, SystemTime};
use xen_drbd::host::context::Environment;
use xen_drbd::system::{
    Call, CallError, Console, ExitStatus, Flow, LockError, LockGuard, LockHolder, LockSignal,
    Output, ProgramEvent, SleepEnd, StreamStage, System, To, WorkerEvent,
};
use xen_drbd::system::{Look, Traceless};

pub(super) struct ScriptSystem<'a> {
    lab: &'a Lab,
    host: &'a str,
    /// The domain of the disk; `None` in the background.
    domain: Option<&'a Domain>,
    /// For all that is no event.
    plain: SimSystem<'a>,
    deadline: Cell<Duration>,
    /// The programs that it has started.
    started: RefCell<Vec<String>>,
    /// What it has written to the keys of its disk.
    pub written: RefCell<Keys>,
}

/// One `xl` stays with a guest through its reboots, as its uuid does.
fn xl_pid(uuid: &str) -> u32 {
    u32::from_str_radix(uuid.get(..5).unwrap_or(""), 16).unwrap_or(2)
}

/// The end of the log of the `xl` that monitors a domain. One that first creates it has none.
fn monitor_log(host: &Host, pid: u32) -> Option<String> {
    let is_its = |domain: &&Domain| domain.complete && xl_pid(&domain.uuid) == pid;
    let rebooting = host.hotplug.rebooting.iter().find(is_its);
    let Domain {
        name, id, config, ..
    } = rebooting.or(host.domains.iter().find(is_its))?;
    let mut log = format!("Waiting for domain {name} (domid {id}) to die [pid {pid}]\n");
    if rebooting.is_some() {
        let action = config.on_reboot.as_deref().unwrap_or("restart");
        log += &format!("Action for shutdown reason code 1 is {action}\n");
    }
    Some(log)
}

/// What every process can read of the `xl` that restarts a guest: its log, and its name.
pub(crate) fn file_of_a_reboot(host: &Host, path: &str) -> Option<String> {
    host.xl?;
    for domain in &host.hotplug.rebooting {
        let pid = xl_pid(&domain.uuid);
        if path == format!("/var/log/xen/xl-{}.log", domain.name) {
            return monitor_log(host, pid);
        }
        if path == format!("/proc/{pid}/comm") {
            return Some("xl\n".to_string());
        }
    }
    None
}

fn proc_stat(pid: u32, name: &str, parent: u32) -> String {
    format!("{pid} ({name}) S {parent}{}\n", " 0".repeat(48))
}

impl<'a> ScriptSystem<'a> {
    pub fn new(lab: &'a Lab, host: &'a str, domain: Option<&'a Domain>) -> Self {
        ScriptSystem {
            lab,
            host,
            domain,
            plain: SimSystem::new(lab, host, 0),
            deadline: Cell::new(Duration::MAX),
            started: RefCell::default(),
            written: RefCell::default(),
        }
    }

    /// Runs the applet, and returns its exit code.
    pub fn call(&self, verb: &str, disk: &DomDisk) -> i32 {
        let environment = Environment {
            xenbus_path: self.domain.map(|d| xenstore::backend_path(d, disk)),
            ..Environment::default()
        };
        let argv = ["block-drbd", verb].map(String::from);
        let began = self.lab.clock();
        let code = xen_drbd::applets::run(self, self, &argv, &environment);
        assert!(self.lab.clock() - began < 40_000, "xl kills block-drbd");
        for program in self.started.take() {
            self.note_in_journal(&format!("{verb} started {program}"));
        }
        self.note_in_journal(&format!("{verb} {}: exit {code}", disk.target));
        code
    }

    /// Writes to the simulator's own journal, and not to the host's syslog.
    fn note_in_journal(&self, line: &str) {
        let line = format!("{}: block-drbd: {line}", self.host);
        self.lab.with(|f| f.log(line));
    }

    fn unlisted(&self) -> Option<&Domain> {
        self.domain.filter(|domain| {
            let listed = self.lab.domain(self.host, domain.id);
            listed.is_none_or(|it| it.freed_at.is_some())
        })
    }

    /// libxl calls the script before the domain loses its name, and the simulator only afterwards.
    fn list_as_before(&self, list: &mut String) {
        if let Some(domain) = self.unlisted() {
            if let Some(nameless) = self.lab.domain(self.host, domain.id) {
                *list = list.replace(&xl::domain_row(&nameless), "");
            }
            *list += &xl::domain_row(domain);
        }
    }

    fn keys(&self) -> Keys {
        let unlisted = self.unlisted();
        self.lab.with(|f| xenstore::keys(f, self.host, unlisted))
    }

    /// Never while an arriving guest is paused.
    fn may_look_for_a_dead_host(&self) -> bool {
        let record = self.lab.with(|f| f.host(self.host).record());
        record["dead_hosts"].get(0).is_some()
            && self
                .domain
                .is_some_and(|it| !it.name.ends_with("--incoming"))
    }

    fn program(&self, argv: &[String]) -> Option<Printed> {
        // No guest waits for a demotion.
        let precedes_demotion = argv.last().is_some_and(|it| it.contains(" protect "));
        match argv[0].as_str() {
            "ssh" if !self.may_look_for_a_dead_host() && !precedes_demotion => {
                panic!("block-drbd must not ask another host")
            }
            "xenstore-read" => Some(xenstore::read(&self.keys(), &argv[1..])),
            "xenstore-ls" => Some(xenstore::list_backends(&self.keys())),
            "xenstore-write" => {
                for pair in argv[1..].chunks(2) {
                    let key = pair[0].rsplit('/').next()?.to_string();
                    self.written.borrow_mut().insert(key, pair[1].clone());
                }
                Some(Printed::ok(""))
            }
            _ => {
                let mut printed = programs::run(&Ctx::new(self.lab, self.host, 0, None), argv)?;
                if argv == ["xl", "list"] {
                    self.list_as_before(&mut printed.out);
                }
                Some(printed)
            }
        }
    }

    fn proc_file(&self, path: &str) -> Option<String> {
        let parent = self.domain.map(|domain| xl_pid(&domain.uuid));
        self.lab.with(|f| {
            let host = f.host(self.host);
            if path == "/proc/net/tcp" {
                let mut running = f.migrations.iter().filter(|m| m.is_running());
                let receives = running.any(|m| m.to.as_deref() == Some(self.host));
                return receives.then(|| "0: 020200C0:1F42 010200C0:A001 01\n".to_string());
            }
            host.xl?;
            if path == "/proc/self/stat" {
                return Some(proc_stat(1, "block-drbd", parent?));
            }
            if let Some(pid) = path
                .strip_prefix("/proc/")
                .and_then(|p| p.strip_suffix("/fd/2"))
            {
                return monitor_log(host, pid.parse().ok()?);
            }
            let booting = host.hotplug.booting.iter().map(|uuid| xl_pid(uuid));
            let monitors = host.domains.iter().filter(|domain| domain.complete);
            let monitors = monitors.map(|domain| xl_pid(&domain.uuid));
            let mut pids = booting.chain(monitors).chain(parent);
            let pid = pids.find(|pid| path == format!("/proc/{pid}/stat"))?;
            Some(proc_stat(pid, "xl", 1))
        })
    }
}

/// No other call runs at the same time.
struct NoLock;

impl LockGuard for NoLock {}

impl Look for ScriptSystem<'_> {
    fn traceless(&self) -> Traceless<'_> {
        Traceless::of(self)
    }

    fn now(&self) -> SystemTime {
        self.plain.now()
    }

    fn clock(&self) -> Duration {
        self.plain.clock()
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        match self.proc_file(&path.to_string_lossy()) {
            Some(text) => Ok(text.into_bytes()),
            None => self.plain.read(path),
        }
    }

    fn read_part(&self, path: &Path, _: u64, length: usize) -> io::Result<Vec<u8>> {
        let path = path.to_string_lossy();
        let block = self
            .lab
            .with(|f| f.first_block_text(self.host, &path, length));
        Ok(block.unwrap_or_else(|| vec![0; length]))
    }

    fn list(&self, folder: &Path) -> io::Result<Vec<String>> {
        self.plain.list(folder)
    }

    /// Real processes have real locks.
    fn lock_holder(&self, name: &str) -> Option<LockHolder> {
        let root = self.lab.with(|f| match &f.host(self.host).files {
            Files::Folder(root) => Some(root.clone()),
            Files::Memory(_) => None,
        });
        let Some(root) = root else {
            return self.plain.lock_holder(name);
        };
        let file = File::open(root.join(format!("run/xen-migrate/{name}.lock"))).ok()?;
        FileExt::try_lock_shared(&file).err()?;
        // The file has `pid PID PURPOSE since TIME`.
        let text = io::read_to_string(file).ok()?;
        Some(LockHolder::running(text.trim().splitn(3, ' ').last()?))
    }

    fn log(&self, line: &str) {
        self.lab
            .with(|f| f.host_mut(self.host).syslog.push(line.to_string()));
        self.note_in_journal(line);
    }
}

impl System for ScriptSystem<'_> {
    fn run(&self, call: &Call) -> Result<Output, CallError> {
        let argv = [std::slice::from_ref(&call.program), &call.args].concat();
        let command = format!("block-drbd {}", argv.join(" "));
        self.started.borrow_mut().push(argv.join(" "));
        let left = self.deadline.get().saturating_sub(self.clock());
        let printed = match self.lab.with(|f| f.take_quirk(self.host, &command)) {
            Some(Quirk::Instead { code, err, .. }) => Some(Printed::fail(code, err)),
            None if !left.is_zero() => self.program(&argv),
            _ => {
                let limit = call.limit.map_or(left, |limit| limit.min(left));
                self.sleep(limit);
                let (call, detail) = (call.to_string(), String::new());
                return Err(CallError::TimedOut {
                    call,
                    limit,
                    detail,
                });
            }
        };
        let printed = printed.ok_or_else(|| CallError::NotFound(call.program.clone()))?;
        Ok(Output {
            status: ExitStatus::Exit(printed.code),
            stdout: printed.out,
            stderr: printed.err,
        })
    }

    fn set_program_deadline(&self, deadline: Duration) {
        self.deadline.set(deadline);
    }

    fn sleep(&self, time: Duration) -> SleepEnd {
        self.lab.with(|f| f.pass(time.as_millis() as Millis));
        SleepEnd::Elapsed
    }

    fn replace(&self, path: &Path, text: &[u8]) -> io::Result<()> {
        let path = path.to_string_lossy();
        self.lab
            .with(|f| f.host_mut(self.host).files.replace(&path, text))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let path = path.to_string_lossy();
        self.lab.with(|f| f.host_mut(self.host).files.remove(&path));
        Ok(())
    }

    fn lock(&self, _: &str, _: &str) -> Result<Box<dyn LockGuard>, LockError> {
        Ok(Box::new(NoLock))
    }

    fn spawn_daemon(&self, argv: &[String]) -> io::Result<()> {
        self.lab.start_hotplug_task(self.host, argv);
        Ok(())
    }

    fn is_stop_requested(&self) -> bool {
        false
    }

    fn take_reload_request(&self) -> bool {
        false
    }

    fn notify_service_manager(&self, _: &str) {}

    fn random_below(&self, _: u64) -> u64 {
        unimplemented!()
    }

    fn watch(
        &self,
        _: &Call,
        _: &mut dyn FnMut(ProgramEvent<'_>) -> Flow,
    ) -> Result<Output, CallError> {
        unimplemented!()
    }

    fn relay(&self, _: &Call, _: &mut dyn FnMut(StreamStage) -> Flow) -> Result<Output, CallError> {
        unimplemented!()
    }

    fn wait(
        &self,
        _: Option<&Call>,
        _: Duration,
        _: &mut dyn FnMut(&str) -> Flow,
    ) -> Result<(), CallError> {
        unimplemented!()
    }

    fn run_workers(&self, _: &mut dyn FnMut(WorkerEvent<'_>) -> Option<Vec<String>>) {
        unimplemented!()
    }

    fn run_tasks(
        &self,
        _: usize,
        _: usize,
        _: &xen_drbd::system::Task<'_>,
        _: &dyn Fn(xen_drbd::system::To, &str),
    ) {
        unimplemented!()
    }

    fn signal_lock_holder(&self, _: &str, _: LockSignal) -> io::Result<bool> {
        unimplemented!()
    }
}

impl Console for ScriptSystem<'_> {
    fn say(&self, _: To, text: &str) {
        self.note_in_journal(text);
    }
}
