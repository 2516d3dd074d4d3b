//! Runs this program in several processes at once, and reads what they print line by line.
//!
//! As a process of its own, a worker that fails does not stop the others, and one that outlives
//! this process still finishes its migration and writes the state file. Each has its own process
//! group: Ctrl-C reaches only this process, which passes it on once.

use crate::system::real::RealSystem;
use crate::system::running::{self, ChildProgram};
use crate::system::{System, To, WorkerEvent, service};
use rustix::process::Signal;
use std::io;
use std::time::Duration;

/// Is told of each event. At `SlotFree` it returns the arguments of the next worker, or `None` if
/// none is to start now. So the handler alone limits how many run at once. Its answer to other
/// events is ignored.
type Handler<'a> = dyn FnMut(WorkerEvent<'_>) -> Option<Vec<String>> + 'a;

/// One running worker.
struct WorkerProcess {
    /// The workers are numbered from 0, in the order of their starts.
    number: usize,
    program: ChildProgram,
    /// The worker was sent SIGTERM.
    is_stopping: bool,
}

/// Starts the workers that `handler` asks for, and tells it what they print and how they end.
/// Returns when none runs and `handler` asks for no more. This is [`System::run_workers`].
pub(crate) fn run_workers(real: &RealSystem, handler: &mut Handler<'_>) {
    let mut workers: Vec<WorkerProcess> = Vec::new();
    let mut started = 0;
    loop {
        while let Some(argv) = handler(WorkerEvent::SlotFree) {
            let worker = started;
            started += 1;
            let program = service::own_command(real, &argv).and_then(|(call, command)| {
                ChildProgram::start_command(real, &call, command).map_err(io::Error::other)
            });
            match program {
                Ok(program) => workers.push(WorkerProcess {
                    number: worker,
                    program,
                    is_stopping: false,
                }),
                Err(why) => {
                    let line = &format!("{} could not be started: {why}", argv.join(" "));
                    let (to, code) = (To::Err, Some(1));
                    handler(WorkerEvent::Line { worker, to, line });
                    handler(WorkerEvent::Ended { worker, code });
                }
            }
        }
        if workers.is_empty() {
            return;
        }
        let count_before = workers.len();
        workers.retain_mut(|worker| worker.follow(real, handler));
        // If a worker has ended, ask for the next one at once. Otherwise wait for news.
        if workers.len() == count_before {
            let programs = workers.iter().map(|worker| &worker.program);
            running::wait_for(real, programs, Duration::from_secs(1));
        }
    }
}

impl WorkerProcess {
    /// Passes on what the worker has printed and, when it has ended, its exit code. Sends it
    /// SIGTERM once if this process is stopping. Returns whether it still runs.
    fn follow(&mut self, real: &RealSystem, handler: &mut Handler<'_>) -> bool {
        let (worker, program) = (self.number, &mut self.program);
        if real.is_stop_requested() && !self.is_stopping {
            self.is_stopping = true;
            program.send_signal(Signal::TERM);
        }
        let status = program.status();
        let has_ended = !matches!(status, Ok(None));
        if has_ended {
            program.read_rest(real);
        } else {
            program.read();
        }
        for (printed, to) in [(&mut program.out, To::Out), (&mut program.err, To::Err)] {
            // Nothing reads these lines again, so the buffer may drop them all.
            for line in &printed.take_new_lines(has_ended, 0) {
                handler(WorkerEvent::Line { worker, to, line });
            }
        }
        if has_ended {
            let code = status.ok().flatten().and_then(|status| status.code());
            handler(WorkerEvent::Ended { worker, code });
        }
        !has_ended
    }
}
