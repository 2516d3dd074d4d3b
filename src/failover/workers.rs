//! Runs one `failover DOMU` process, a *worker*, for each domU that `failover ALL` starts.
//!
//! Each worker makes all checks again. The workers run side by side, but create their domUs one
//! after the other, in the order of a [`queue`]. `xl` refuses those for which there is no memory.

use crate::autostart::pause::StartPause;
use crate::core::drbd::Replica;
use crate::core::stored::failover_result::FailoverResult;
use crate::core::words::exit::Exit;
use crate::core::words::exit::failed;
use crate::core::words::names::{DomuName, HostName};
use crate::failover::job::{Job, Work};
use crate::failover::queue;
use crate::failover::silence::SharedProbes;
use crate::failover::views;
use crate::host::context::Context;
use crate::host::store::last_probes;
use crate::msg;
use crate::system::WorkerEvent;
use std::slice;
use std::time::Duration;

/// How many failovers run at the same time. Each failover logs in to every other host, and sshd
/// there refuses more than ten logins at once (`MaxStartups 10`).
const MAX_PARALLEL_FAILOVERS: usize = 8;

/// Runs the workers for `domus`, and returns their results. While they run, they share their
/// probes of the dead hosts. `replicas` are those of this host before the first promotion.
pub(crate) fn run_failovers(
    context: Context<'_>,
    job: &Job,
    us: &HostName,
    replicas: &[Replica],
    domus: &[DomuName],
) -> FailoverResult {
    let probes = if job.is_dry_run {
        None
    } else {
        SharedProbes::begin(context.system, replicas, &job.dead)
    };
    let pause = StartPause::read(context);
    // The operator can configure a pause between two starts. Then the workers run one at a time.
    // Otherwise a worker would make its checks, wait through the pauses of all earlier domUs, and
    // start its own on what it had seen long before.
    let at_once = if pause.is_set() && !job.is_dry_run {
        1
    } else {
        MAX_PARALLEL_FAILOVERS
    };
    let mut launcher = FailoverLauncher {
        context,
        job,
        pause,
        at_once,
        waiting: domus.iter(),
        running: Vec::new(),
        just_begun: None,
        next_launch: Duration::ZERO,
    };
    let mut result = FailoverResult::default();
    // This stays for a domU whose worker never begins, or is killed.
    for domu in domus {
        result.tried_in_vain(
            domu,
            us,
            failed(msg!("The failover of {} was interrupted.", domu)),
        );
    }
    context.system.run_workers(&mut |event| match event {
        WorkerEvent::SlotFree => launcher.next_argv(),
        WorkerEvent::Line { to, line, .. } => {
            match views::result_in_line(line) {
                Some(of_worker) => result.merge(of_worker),
                None => context.console.say(to, line),
            }
            None
        }
        WorkerEvent::Ended { worker, code } => {
            let exit = code.map_or(Exit::Failed, Exit::from_code);
            // Workers are numbered in the order of their start, which is that of `domus`.
            let domu = &domus[worker];
            launcher.note_end(domu, exit);
            // With `--verbose` the process has printed its result itself.
            if exit == Exit::Done && !job.verbosity.verbose {
                let text = if job.is_dry_run {
                    msg!(
                        "Dry run: no changes made. {} could be started on {}.",
                        domu,
                        us
                    )
                } else {
                    msg!("{} is now running on {}.", domu, us)
                };
                context.out(text);
            }
            None
        }
    });
    for host in &job.dead {
        if last_probes::of_running_failover(context.system, host)
            .is_some_and(|probe| probe.has_responded)
        {
            result.responders.push(host.clone());
        }
    }
    if let Some(probes) = probes {
        probes.end();
    }
    result
}

/// Decides when the process for the next domU begins.
struct FailoverLauncher<'c, 'a> {
    context: Context<'c>,
    job: &'a Job,
    pause: StartPause,
    /// How many processes may run at the same time.
    at_once: usize,
    /// The domUs whose processes have not begun.
    waiting: slice::Iter<'a, DomuName>,
    /// The domUs whose processes have begun, and not ended.
    running: Vec<&'a DomuName>,
    /// The domU of the latest process, which may not have joined the queue yet.
    just_begun: Option<&'a DomuName>,
    /// The earliest time for a process to begin beside others, by the clock of the system.
    next_launch: Duration,
}

impl FailoverLauncher<'_, '_> {
    /// Waits until the next process is due, and returns its command line. `None`: enough of them
    /// run, no domU is left, or this command has to stop.
    fn next_argv(&mut self) -> Option<Vec<String>> {
        let (context, job) = (self.context, self.job);
        // The previous process must be in the queue first, or the next could overtake it.
        if let Some(domu) = self.just_begun.take()
            && self.running.contains(&domu)
        {
            queue::wait_until_joined(context.system, domu);
        }
        if self.running.len() == self.at_once || context.system.is_stop_requested() {
            return None;
        }
        let domu = self.waiting.next()?;
        self.pause.wait(context);
        // Each worker begins with a slow probe of the dead hosts, and shares the result, which is
        // valid for a few seconds. If they all began at once, their probes would all expire at
        // once, and the queue would stand still for a new one. So they begin some time apart.
        let until_launch = self.next_launch.saturating_sub(context.system.clock());
        if !self.running.is_empty() && !job.is_dry_run && !until_launch.is_zero() {
            context.system.sleep_uninterrupted(until_launch);
        }
        self.next_launch = context.system.clock() + queue::LAUNCH_INTERVAL;
        // A signal or the deadline may have come during these waits.
        if context.should_stop() {
            return None;
        }
        // The process is told which earlier ones still run, to create its domU after them.
        let after = self.running.iter().copied().cloned().collect();
        let mut child = job.child(Work::DomuOfAll {
            domu: domu.clone(),
            after,
        });
        // The warnings were printed already.
        child.verbosity.quiet = !job.verbosity.verbose;
        self.running.push(domu);
        self.just_begun = Some(domu);
        Some(child.argv(context))
    }

    fn note_end(&mut self, domu: &DomuName, exit: Exit) {
        self.running.retain(|other| *other != domu);
        if exit == Exit::Done && !self.job.is_dry_run {
            self.pause.note_start(self.context);
        }
    }
}
