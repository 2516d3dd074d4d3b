//! Lets workers, and the programs of `run_all`, overlap in simulated time.
//!
//! Each is a [`Strand`]: a thread with a [`Lab`] of its own. Only the strand that has the model
//! runs. When it waits, it hands the model to the strand that is due first, so the result is always
//! the same. Daemons belong to the first strand, and do not run while it waits for others.

use crate::system::{START_TIME, SimSystem, report_worker};
use crate::{Fleet, Lab, Millis, Pid, Planned, Ran};
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use xen_drbd::system::{Call, CallError, Output, System, Task, To, WorkerEvent};

/// When a strand is due that waits for the end of another.
const NOT_BY_ITSELF: Millis = Millis::MAX;

/// As much as the main thread has.
const STACK_SIZE: usize = 8 << 20;

/// What is handed from strand to strand.
struct Model {
    fleet: Fleet,
    plan: Vec<Planned>,
    ran: Vec<Ran>,
}

#[derive(Default)]
struct Schedule {
    /// The strands that have not ended, by the order in which they began.
    strands: BTreeMap<usize, Entry>,
    begun: usize,
    /// For each host, until when its processors are busy.
    busy_until: BTreeMap<String, Vec<Millis>>,
}

struct Entry {
    due: Millis,
    inbox: Sender<Model>,
}

/// One line of execution.
pub(crate) struct Strand {
    id: usize,
    schedule: Arc<Mutex<Schedule>>,
    inbox: Receiver<Model>,
}

impl Strand {
    fn new(schedule: Arc<Mutex<Schedule>>, due: Millis) -> Strand {
        let (sender, inbox) = mpsc::channel();
        let id = {
            let mut schedule = schedule.lock().expect("the schedule");
            schedule.begun += 1;
            let id = schedule.begun;
            schedule.strands.insert(id, Entry { due, inbox: sender });
            id
        };
        Strand {
            id,
            schedule,
            inbox,
        }
    }

    fn schedule(&self) -> MutexGuard<'_, Schedule> {
        self.schedule.lock().expect("the schedule")
    }

    /// Returns when no other strand is due before this time. The clock may still be short of it.
    fn wait(&self, lab: &Lab, due: Millis) {
        self.schedule().strands.get_mut(&self.id).expect("it").due = due;
        self.hand_over(lab);
        self.take_over(lab);
    }

    fn hand_over(&self, lab: &Lab) {
        let schedule = self.schedule();
        let next = schedule.strands.values().min_by_key(|entry| entry.due);
        let model = Model {
            fleet: lab.fleet.take(),
            plan: lab.plan.take(),
            ran: lab.ran.take(),
        };
        let next = next.expect("the first strand never ends");
        next.inbox.send(model).expect("it waits");
    }

    fn take_over(&self, lab: &Lab) {
        let model = self.inbox.recv().expect("its own entry has the sender");
        lab.restore(model.fleet, model.plan);
        lab.ran.replace(model.ran);
    }

    /// Ends this strand, and wakes the one that has begun it, if that waits for nothing else.
    fn end(&self, lab: &Lab, parent: usize) {
        let mut schedule = self.schedule();
        schedule.strands.remove(&self.id);
        if let Some(parent) = schedule.strands.get_mut(&parent)
            && parent.due == NOT_BY_ITSELF
        {
            parent.due = lab.clock();
        }
        drop(schedule);
        self.hand_over(lab);
    }
}

impl Lab {
    /// From now on, what a command runs in parallel overlaps in time. A program needs one of its
    /// host's processors while it starts.
    pub fn run_side_by_side(&self) {
        self.strand.get_or_init(|| Strand::new(Arc::default(), 0));
    }

    pub(crate) fn is_side_by_side(&self) -> bool {
        self.strand.get().is_some()
    }

    pub(crate) fn let_others_run(&self, until: Millis) {
        if let Some(strand) = self.strand.get() {
            strand.wait(self, until);
        }
    }

    /// Lets the time pass that a processor of the host needs for something, once one is free.
    pub(crate) fn compute(&self, host: &str, time: Millis) {
        let Some(strand) = self.strand.get().filter(|_| time > 0) else {
            return self.pass(time);
        };
        let (now, cpus) = self.with(|f| (f.clock, f.host(host).cpus));
        let mut schedule = strand.schedule();
        let busy_until = schedule.busy_until.entry(host.to_string()).or_default();
        busy_until.resize(cpus as usize, 0);
        let first_free = busy_until.iter_mut().min().expect("a processor");
        let until = now.max(*first_free) + time;
        *first_free = until;
        drop(schedule);
        self.pass(until - now);
    }
}

/// The strands that one process has begun, with results of type `T`.
struct Children<'a, T> {
    lab: &'a Lab,
    sender: Sender<(usize, thread::Result<T>)>,
    results: Receiver<(usize, thread::Result<T>)>,
    begun: usize,
    running: usize,
}

impl<'a, T: Send + 'static> Children<'a, T> {
    fn of(lab: &'a Lab) -> Self {
        let (sender, results) = mpsc::channel();
        Children {
            lab,
            sender,
            results,
            begun: 0,
            running: 0,
        }
    }

    fn parent(&self) -> &'a Strand {
        self.lab.strand.get().expect("side by side")
    }

    /// The work begins when this process next waits.
    fn begin(&mut self, work: impl FnOnce(&Lab) -> T + Send + 'static) {
        let thread = thread::Builder::new().stack_size(STACK_SIZE);
        thread.spawn(self.add(work)).expect("a thread");
    }

    /// Adds a strand, and returns what its thread has to run.
    fn add<W>(&mut self, work: W) -> impl FnOnce() + Send + use<T, W>
    where
        W: FnOnce(&Lab) -> T + Send,
    {
        let strand = Strand::new(Arc::clone(&self.parent().schedule), self.lab.clock());
        let (parent, who, results) = (self.parent().id, self.begun, self.sender.clone());
        let depth = self.lab.depth.get();
        self.begun += 1;
        self.running += 1;
        move || {
            let lab = Lab::new(0);
            lab.depth.set(depth);
            let strand = lab.strand.get_or_init(|| strand);
            strand.take_over(&lab);
            let result = catch_unwind(AssertUnwindSafe(|| work(&lab)));
            // The parent may have been killed.
            let _ = results.send((who, result));
            strand.end(&lab, parent);
        }
    }

    /// Waits for the end of one, and returns its number and its result. `None` if none is running.
    fn next_ended(&mut self) -> Option<(usize, T)> {
        while self.running > 0 {
            if let Ok((who, result)) = self.results.try_recv() {
                self.running -= 1;
                return Some((who, result.unwrap_or_else(|panic| resume_unwind(panic))));
            }
            self.parent().wait(self.lab, NOT_BY_ITSELF);
        }
        None
    }
}

/// See [`System::run_all`].
pub(crate) fn run_all(
    lab: &Lab,
    host: &str,
    pid: Pid,
    calls: &[Call],
    most: usize,
) -> Vec<Result<Output, CallError>> {
    let mut programs = Children::of(lab);
    let mut answers = BTreeMap::new();
    for call in calls {
        if programs.running >= most {
            answers.extend(programs.next_ended());
        }
        let (host, call) = (host.to_string(), call.clone());
        programs.begin(move |lab| SimSystem::new(lab, &host, pid).run(&call));
    }
    while let Some((number, answer)) = programs.next_ended() {
        answers.insert(number, answer);
    }
    answers.into_values().collect()
}

/// See [`System::run_workers`].
pub(crate) fn run_workers(
    lab: &Lab,
    host: &str,
    pid: Pid,
    foreman: &mut dyn FnMut(WorkerEvent<'_>) -> Option<Vec<String>>,
) {
    let mut workers = Children::of(lab);
    loop {
        while let Some(argv) = foreman(WorkerEvent::SlotFree) {
            let what = format!("begin {}", argv.join(" "));
            let number = lab.begin(host, pid, &what);
            let worker_host = host.to_string();
            workers.begin(move |lab| {
                lab.compute(&worker_host, START_TIME);
                lab.run_worker(&worker_host, pid, &argv)
            });
            lab.finish(number, host, pid, &what);
        }
        let Some((who, (printed, code))) = workers.next_ended() else {
            return;
        };
        lab.exit_if_killed(host, pid);
        report_worker(foreman, who, &printed, code);
    }
}

/// See [`System::run_tasks`].
pub(crate) fn run_tasks(
    lab: &Lab,
    host: &str,
    pid: Pid,
    count: usize,
    most: usize,
    task: &Task<'_>,
    say: &dyn Fn(To, &str),
) {
    let mut tasks = Children::of(lab);
    let mut ends = Vec::new();
    let (sender, lines) = mpsc::channel();
    thread::scope(|scope| {
        for number in 0..count {
            if tasks.running >= most {
                ends.extend(tasks.next_ended());
            }
            let sender = sender.clone();
            // A panic is passed on only at the end, because the scope waits for all strands.
            let run = tasks.add(move |lab| {
                let send = |to, line: &str| drop(sender.send((to, line.to_string())));
                let run = || lab.run_task(host, pid, |system| task(number, system, &send));
                catch_unwind(AssertUnwindSafe(run))
            });
            let thread = thread::Builder::new().stack_size(STACK_SIZE);
            thread.spawn_scoped(scope, run).expect("a thread");
        }
        while let Some(end) = tasks.next_ended() {
            ends.push(end);
        }
    });
    for (_, end) in ends {
        end.unwrap_or_else(|panic| resume_unwind(panic));
    }
    for (to, line) in lines.try_iter() {
        say(to, &line);
    }
}
