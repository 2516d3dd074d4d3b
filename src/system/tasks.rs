//! Runs work in threads, see [`System::run_tasks`].

use crate::system::real::RealSystem;
use crate::system::{System, Task, To};
use rustix::process::{Resource, getrlimit, setrlimit};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, Sender};
use std::thread;

/// The stack of a thread is as large as that of the main one, which runs the same code.
const STACK_SIZE: usize = 8 << 20;

/// The usual soft limit of a process.
const FILES_OF_THREAD: u64 = 1024;

pub(super) fn run(
    real: &RealSystem,
    count: usize,
    max_parallel: usize,
    task: &Task<'_>,
    say: &dyn Fn(To, &str),
) {
    // Each thread may have as many pipes open as a process of its own.
    let mut limit = getrlimit(Resource::Nofile);
    let wanted = limit
        .current
        .map(|it| it.max(FILES_OF_THREAD * max_parallel as u64));
    limit.current = wanted.map(|it| it.min(limit.maximum.unwrap_or(it)));
    let _ = setrlimit(Resource::Nofile, limit);

    let next = AtomicUsize::new(0);
    let work = |sender: Sender<(To, String)>| {
        let mut own = RealSystem::new(real.root.clone());
        own.path = real.path.clone();
        own.syslog_tag = real.syslog_tag.clone();
        own.timeouts = real.timeouts;
        own.started = real.started;
        // The new system catches only the signals from now on.
        if real.is_stop_requested() {
            own.signals.request_stop();
        }
        let send = |to, line: &str| drop(sender.send((to, line.to_string())));
        loop {
            let number = next.fetch_add(1, Ordering::SeqCst);
            if number >= count {
                return;
            }
            task(number, &own, &send);
        }
    };
    let (sender, lines) = mpsc::channel();
    thread::scope(|scope| {
        let mut has_thread = false;
        for _ in 0..max_parallel.min(count) {
            let thread = thread::Builder::new().stack_size(STACK_SIZE);
            let sender = sender.clone();
            has_thread |= thread.spawn_scoped(scope, || work(sender)).is_ok();
        }
        if has_thread {
            drop(sender);
        } else {
            work(sender);
        }
        for (to, line) in lines {
            say(to, &line);
        }
    });
}
