//! Runs one `failover DOMU` process, a *worker*, for each domU that `failover ALL` starts.
//!
//! Each worker makes all checks again. The workers run side by side, but create their domUs one
//! after the other, in the order of a [`queue`]. `xl` refuses those for which there is no memory.

use super::named_dead_hosts;
use crate::autostart::pause::StartPause;
use crate::cli::xen_migrate::FailoverArgs;
use crate::core::drbd::Replica;
use crate::core::exit::Exit;
use crate::core::names::{DomuName, HostName};
use crate::failover::queue;
use crate::failover::silence::SharedProbes;
use crate::host::context::Context;
use crate::host::store::history;
use crate::msg;
use crate::system::{To, WorkerEvent};
use std::slice;
use std::time::Duration;

/// How many failovers run at the same time. Each failover logs in to every other host, and sshd
/// there refuses more than ten logins at once (`MaxStartups 10`).
const MAX_PARALLEL_FAILOVERS: usize = 8;

/// Runs the workers for `domus`, and returns their exit codes. While they run, they share their
/// probes of the dead hosts. `replicas` are those of this host before the first promotion.
pub(crate) fn run_failovers(
    context: Context<'_>,
    args: &FailoverArgs,
    dead: &HostName,
    us: &HostName,
    replicas: &[Replica],
    domus: &[DomuName],
) -> Vec<Exit> {
    let all_dead = named_dead_hosts(args, dead);
    let probes = if args.dry_run {
        None
    } else {
        SharedProbes::begin(context.system, replicas, &all_dead)
    };
    let pause = StartPause::read(context);
    // The operator can configure a pause between two starts. Then the workers run one at a time.
    // Otherwise a worker would make its checks, wait through the pauses of all earlier domUs, and
    // start its own on what it had seen long before.
    let at_once = if pause.is_set() && !args.dry_run {
        1
    } else {
        MAX_PARALLEL_FAILOVERS
    };
    let mut launcher = FailoverLauncher {
        context,
        args,
        dead,
        pause,
        at_once,
        waiting: domus.iter(),
        running: Vec::new(),
        just_begun: None,
        next_launch: Duration::ZERO,
    };
    let mut exits: Vec<Exit> = Vec::new();
    context.system.run_workers(&mut |event| match event {
        WorkerEvent::SlotFree => launcher.next_argv(),
        WorkerEvent::Line { to, line, .. } => {
            context.console.say(to, line);
            None
        }
        WorkerEvent::Ended { worker, code } => {
            let exit = code.map_or(Exit::Failed, Exit::from_code);
            // Workers are numbered in the order of their start, which is that of `domus`.
            let domu = &domus[worker];
            launcher.note_end(domu, exit);
            // With `--verbose` the process has printed its result itself.
            if exit == Exit::Done && !args.verbosity.verbose {
                let text = if args.dry_run {
                    msg!(
                        "Dry run: no changes made. {} could be started on {}.",
                        domu,
                        us
                    )
                } else {
                    msg!("{} is now running on {}.", domu, us)
                };
                context.console.print_message(To::Out, &text);
            }
            exits.push(exit);
            None
        }
    });
    if let Some(probes) = probes {
        probes.end();
    }
    // A domU whose failover has never begun counts as failed.
    exits.resize(domus.len(), Exit::Failed);
    exits
}

/// Decides when the process for the next domU begins.
struct FailoverLauncher<'c, 'a> {
    context: Context<'c>,
    args: &'a FailoverArgs,
    dead: &'a HostName,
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
        let (context, args) = (self.context, self.args);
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
        if !self.running.is_empty() && !args.dry_run && !until_launch.is_zero() {
            context.system.sleep_uninterrupted(until_launch);
        }
        self.next_launch = context.system.clock() + queue::LAUNCH_INTERVAL;
        // A signal or the deadline may have come during these waits.
        if context.should_stop() {
            return None;
        }
        let mut argv = failover_argv(context, args, self.dead, domu);
        // The process is told which earlier ones still run, to create its domU after them.
        argv.extend(
            self.running
                .iter()
                .map(|earlier| format!("--after={earlier}")),
        );
        self.running.push(domu);
        self.just_begun = Some(domu);
        Some(argv)
    }

    fn note_end(&mut self, domu: &DomuName, exit: Exit) {
        self.running.retain(|other| *other != domu);
        if exit == Exit::Done && !self.args.dry_run {
            self.pause.note_start(self.context);
        }
    }
}

/// The command line of the process that fails one domU over. Unless `--verbose` was given it has
/// `--quiet`, because the warnings were printed already.
///
/// The hidden option `--only-up-to-date` marks the process as a part of `failover ALL`. A typed
/// `failover DOMU` may start on old data. With this option it may not, unless `--accept-old-data`
/// allows that again.
fn failover_argv(
    context: Context<'_>,
    args: &FailoverArgs,
    dead: &HostName,
    domu: &DomuName,
) -> Vec<String> {
    let verbosity = if args.verbosity.verbose {
        "--verbose"
    } else {
        "--quiet"
    };
    let reason = format!("--reason={}", args.reason);
    let words = [
        "xen-migrate",
        "failover",
        domu.as_str(),
        "--yes",
        "--only-up-to-date",
        verbosity,
        &reason,
    ];
    let mut argv: Vec<String> = words.map(String::from).into();
    if args.dry_run {
        argv.push("--dry-run".to_string());
    }
    if args.unattended {
        argv.push("--unattended".to_string());
    }
    if args.accept_old_data {
        argv.push("--accept-old-data".to_string());
    }
    let all_dead = named_dead_hosts(args, dead).into_iter();
    argv.extend(all_dead.map(|host| format!("--dead={host}")));
    argv.extend(
        args.denied_by
            .iter()
            .map(|host| format!("--denied-by={host}")),
    );
    argv.extend(history::worker_options(context));
    argv
}
