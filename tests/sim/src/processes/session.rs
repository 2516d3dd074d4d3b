//! Lets a program use the model: lock and read it, change it, write and unlock it.

use crate::model::{Files, Fleet, Pid, Stdin};
use crate::processes::kernel_files;
use crate::processes::real_process::RealProcess;
use crate::{Lab, Planned};
use fs2::FileExt;
use rustix::process::Signal;
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::rc::Rc;

/// The file of the model.
pub(crate) const STATE: &str = "fleet.json";

#[derive(Debug, Default, Serialize, Deserialize)]
struct SavedState {
    fleet: Fleet,
    plan: Vec<Planned>,
    #[serde(alias = "rest")]
    processes: ProcessState,
}

/// The part of the state that concerns real processes.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct ProcessState {
    /// Real seconds for each simulated second of copying.
    pace: f64,
    #[serde(default)]
    registered: Vec<RegisteredProcess>,
    /// For each migration, the real process that simulates it: the source's xl.
    drivers: BTreeMap<usize, RealProcess>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct RegisteredProcess {
    pub host: String,
    /// Its pid in the model.
    pub pid: Pid,
    pub real: RealProcess,
}

/// The model, locked until [`Session::close`].
pub(crate) struct Session {
    pub lab: Lab,
    dir: PathBuf,
    processes: RefCell<ProcessState>,
    lock: RefCell<Option<File>>,
    /// The file as this session has last read or written it.
    text: RefCell<String>,
}

impl Session {
    /// Writes the initial state.
    pub fn create(dir: &Path, fleet: Fleet, plan: Vec<Planned>) -> io::Result<()> {
        let session = Session {
            lab: Lab::from_fleet(fleet),
            dir: dir.to_path_buf(),
            processes: RefCell::default(),
            lock: RefCell::new(Some(locked(dir)?)),
            text: RefCell::default(),
        };
        session.lab.restore(session.lab.fleet(), plan);
        session.close()
    }

    /// Locks and reads the model.
    pub fn open(dir: &Path) -> io::Result<Session> {
        let session = Session {
            lab: Lab::new(0),
            dir: dir.to_path_buf(),
            processes: RefCell::default(),
            lock: RefCell::new(Some(locked(dir)?)),
            text: RefCell::default(),
        };
        session.load()?;
        Ok(session)
    }

    /// Writes and unlocks the model.
    pub fn close(&self) -> io::Result<()> {
        let written = self.save();
        *self.lock.borrow_mut() = None;
        written
    }

    /// Locks and reads the model again.
    pub fn reopen(&self) -> io::Result<()> {
        *self.lock.borrow_mut() = Some(locked(&self.dir)?);
        self.load()
    }

    /// Runs something that takes real time while the model is unlocked. Ends this program if the
    /// model cannot be written or read.
    pub fn unlocked<T>(&self, f: impl FnOnce() -> T) -> T {
        or_exit(self.close());
        let value = f();
        or_exit(self.reopen());
        value
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    pub fn pace(&self) -> f64 {
        self.processes.borrow().pace
    }

    pub fn set_pace(&self, pace: f64) {
        self.processes.borrow_mut().pace = pace;
    }

    pub fn register(&self, host: &str, real: RealProcess, command: &str) -> Pid {
        if let Some(registered) = self
            .processes
            .borrow()
            .registered
            .iter()
            .find(|p| p.real == real && p.host == host)
        {
            return registered.pid;
        }
        let pid = self
            .lab
            .with(|f| f.start_process(host, command, Stdin::Closed, None));
        self.register_as(host, real, pid);
        pid
    }

    pub fn has_process_on(&self, host: &str) -> bool {
        let processes = self.processes.borrow();
        processes.registered.iter().any(|it| it.host == host)
    }

    /// Registers a real process for a pid that the model has already.
    fn register_as(&self, host: &str, real: RealProcess, pid: Pid) {
        let registered = RegisteredProcess {
            host: host.to_string(),
            pid,
            real,
        };
        let mut processes = self.processes.borrow_mut();
        if !processes.registered.iter().any(|p| p.pid == pid) {
            processes.registered.push(registered);
        }
    }

    /// Registers the real process that simulates a migration.
    pub fn set_driver(&self, id: usize, real: RealProcess) {
        let (host, sender) = self
            .lab
            .with(|f| (f.migrations[id].from.clone(), f.migrations[id].sender));
        self.register_as(&host, real, sender);
        self.processes.borrow_mut().drivers.insert(id, real);
    }

    /// The migration that a real process simulates.
    pub fn driven_by(&self, real: RealProcess) -> Option<usize> {
        self.processes
            .borrow()
            .drivers
            .iter()
            .find(|(_, driver)| **driver == real)
            .map(|(id, _)| *id)
    }

    /// The real processes on a host that got SIGTERM in the model.
    pub fn asked_to_stop(&self, host: &str) -> Vec<RealProcess> {
        let asked = |pid: Pid| {
            self.lab
                .with(|f| f.host(host).process(pid).is_some_and(|p| p.stopping))
        };
        self.processes
            .borrow()
            .registered
            .iter()
            .filter(|p| p.host == host && asked(p.pid))
            .map(|p| p.real)
            .collect()
    }

    fn load(&self) -> io::Result<()> {
        let text = fs::read_to_string(self.dir.join(STATE))?;
        if text.is_empty() || text != *self.text.borrow() {
            let saved = parse(&text)?;
            let mut fleet = saved.fleet;
            for host in fleet.hosts.values_mut() {
                host.files = Files::Folder(self.dir.join("hosts").join(&host.name).join("root"));
            }
            self.lab.restore(fleet, saved.plan);
            *self.processes.borrow_mut() = saved.processes;
            *self.text.borrow_mut() = text;
        }
        self.remove_ended();
        Ok(())
    }

    /// Ends the processes in the model whose real processes have ended.
    fn remove_ended(&self) {
        let mut processes = self.processes.borrow_mut();
        let (living, dead): (Vec<RegisteredProcess>, Vec<RegisteredProcess>) =
            processes.registered.drain(..).partition(|p| p.real.lives());
        processes.registered = living;
        let lives = |pid: Pid| processes.registered.iter().any(|p| p.pid == pid);
        self.lab.with(|f| {
            for registered in &dead {
                f.end_process(&registered.host, registered.pid);
            }
            let clock = f.clock;
            for (id, driver) in &processes.drivers {
                let Some(m) = f
                    .migrations
                    .get_mut(*id)
                    .filter(|m| m.is_running() && !driver.lives())
                else {
                    continue;
                };
                m.sender_gone = true;
                // A receiver that still runs continues without its sender.
                if !m.receiver.is_some_and(lives) {
                    m.ended = Some(clock);
                }
            }
        });
    }

    /// Kills the real processes that were killed in the model, except this one, which ends itself,
    /// and sends the other signals.
    fn send_signals(&self) {
        let this = RealProcess::this();
        let mut processes = self.processes.borrow_mut();
        processes.registered.retain(|registered| {
            let found = self
                .lab
                .with(|f| f.is_alive(&registered.host, registered.pid));
            if found {
                return true;
            }
            if Some(registered.real) != this {
                registered.real.signal(Signal::KILL);
            }
            false
        });
        for registered in &processes.registered {
            self.lab.with(|f| {
                let Some(process) = f
                    .host_mut(&registered.host)
                    .process_mut(registered.pid)
                    .filter(|p| p.stopping)
                else {
                    return;
                };
                process.stopping = false;
                registered.real.signal(if process.interrupted {
                    Signal::INT
                } else {
                    Signal::TERM
                });
            });
        }
    }

    fn save(&self) -> io::Result<()> {
        self.send_signals();
        let lines = self.lab.with(|f| std::mem::take(&mut f.journal));
        if !lines.is_empty() {
            let mut journal = OpenOptions::new()
                .create(true)
                .append(true)
                .open(self.dir.join("journal.txt"))?;
            journal.write_all((lines.join("\n") + "\n").as_bytes())?;
        }
        kernel_files::write(&self.lab, &self.dir)?;
        let saved = SavedState {
            fleet: self.lab.fleet(),
            plan: self.lab.plan(),
            processes: self.processes.borrow().clone(),
        };
        let text = serde_json::to_string(&saved)?;
        if text != *self.text.borrow() {
            put(&self.dir.join(STATE), &text)?;
            *self.text.borrow_mut() = text;
        }
        Ok(())
    }
}

/// Reads the model without a lock, because its file is always replaced as a whole.
pub(crate) fn read_fleet(dir: &Path) -> io::Result<Rc<Fleet>> {
    Ok(Rc::clone(&read(dir)?.fleet))
}

/// The real process that simulates a migration, if it still runs. Reads without a lock.
pub(crate) fn read_driver(dir: &Path, id: usize) -> io::Result<Option<RealProcess>> {
    Ok(read(dir)?
        .drivers
        .get(&id)
        .copied()
        .filter(|real| real.lives()))
}

/// The file as a process without the lock has seen it.
struct Seen {
    text: String,
    fleet: Rc<Fleet>,
    drivers: BTreeMap<usize, RealProcess>,
}

/// Waiting processes read the file a hundred times a second, so it is parsed only if it has changed.
fn read(dir: &Path) -> io::Result<Rc<Seen>> {
    thread_local!(static LAST: RefCell<Option<Rc<Seen>>> = RefCell::default());
    let text = fs::read_to_string(dir.join(STATE))?;
    if let Some(last) = LAST.with_borrow(Clone::clone).filter(|it| it.text == text) {
        return Ok(last);
    }
    let saved = parse(&text)?;
    let seen = Rc::new(Seen {
        text,
        fleet: Rc::new(saved.fleet),
        drivers: saved.processes.drivers,
    });
    LAST.set(Some(Rc::clone(&seen)));
    Ok(seen)
}

fn parse(text: &str) -> io::Result<SavedState> {
    serde_json::from_str(text).map_err(io::Error::other)
}

fn locked(dir: &Path) -> io::Result<File> {
    let file = OpenOptions::new()
        .create(true)
        .truncate(false)
        .write(true)
        .open(dir.join("fleet.lock"))?;
    file.lock_exclusive()?;
    Ok(file)
}

/// Replaces a file atomically.
pub(crate) fn put(path: &Path, text: &str) -> io::Result<()> {
    let beside = path.with_extension(format!("{}.new", std::process::id()));
    fs::write(&beside, text)?;
    fs::rename(&beside, path)
}

/// Ends this program if the model cannot be read or written.
pub(crate) fn or_exit<T>(result: io::Result<T>) -> T {
    result.unwrap_or_else(|why| {
        eprintln!("lab: the fleet cannot be read or kept: {why}");
        std::process::exit(125)
    })
}
