//! Starts a survivor's *share*: the domUs that the plan gives to this host.
//!
//! Each domU has a thread, which makes all checks again. The threads run side by side, but create
//! their domUs one after the other, in the order of a [`Queue`].

use super::job::{FencedBy, Job};
use super::queue::Queue;
use super::{cluster_checks, one, silence};
use crate::autostart::pause::StartPause;
use crate::cli::common::Verbosity;
use crate::core::report::exit::{CommandResult, Exit, Failure, failed};
use crate::core::report::names::{DomuName, HostName, HostResolver};
use crate::core::stored::failover_result::FailoverResult;
use crate::host::act::stalls;
use crate::host::context::Context;
use crate::host::observe::{hostname, inspect};
use crate::host::store::{history, last_probes};
use crate::messages::Language;
use crate::migration::verbosity::VerbosityFilter;
use crate::msg;
use crate::system::{Console, System, To};
use std::sync::{Mutex, PoisonError};

/// How many domUs are worked on at the same time. Each logs in to every other host, and sshd there
/// refuses more than ten logins at once (`MaxStartups 10`).
const MAX_PARALLEL_STARTS: usize = 8;

/// Fails only if no domU was tried.
pub(super) fn start(
    context: Context<'_>,
    job: &Job,
    domus: &[DomuName],
) -> CommandResult<FailoverResult> {
    let system = context.system;
    let us = hostname::host(system)?;
    let mut job = job.clone();
    job.is_confirmed = true;
    if job.fenced_by == FencedBy::Nobody {
        job.dead.clear();
    }
    // Without a person, each start needs a completed fence anyway.
    if !job.is_dry_run
        && !job.dead.is_empty()
        && !job.is_unattended()
        && let Some(note) = cluster_checks::heard_by_cluster(system, &job.dead)
    {
        return Err(Failure::of_note(Exit::Refused, note));
    }
    let mut probes_lock = None;
    if !job.is_dry_run {
        let drbd = inspect::drbd_state(system, &us);
        // The coordinator may have heard of the fence before this host has.
        stalls::end_after_fences(system, &us, &drbd);
        probes_lock = silence::share_probes(system, &drbd.replicas, &job.dead);
    }

    let mut result = FailoverResult::default();
    let outcomes = start_side_by_side(context, &job, &us, domus);
    for (domu, outcome) in domus.iter().zip(outcomes) {
        match outcome {
            Ok(()) => result.started(domu, &us),
            Err(failure) => result.tried_in_vain(domu, &us, failure),
        }
    }
    for host in &job.dead {
        if last_probes::of_running_failover(system, host).is_some_and(|it| it.has_responded) {
            result.responders.push(host.clone());
        }
    }
    if probes_lock.is_some() {
        last_probes::forget(system, &job.dead);
    }
    Ok(result)
}

/// Returns the outcomes in the order of `domus`.
fn start_side_by_side(
    context: Context<'_>,
    job: &Job,
    us: &HostName,
    domus: &[DomuName],
) -> Vec<CommandResult<()>> {
    let pause = StartPause::read(context);
    // With a pause between two starts, a domU would be checked long before its start.
    let at_once = if pause.is_set() && !job.is_dry_run {
        1
    } else {
        MAX_PARALLEL_STARTS
    };
    let queue = Queue::new(domus.len(), pause, job.is_dry_run);
    let interrupted =
        |domu: &DomuName| Err(failed(msg!("The failover of {} was interrupted.", domu)));
    let outcomes = Mutex::new(Vec::from_iter(domus.iter().map(interrupted)));

    // A context cannot be sent to a thread, but these parts of it can.
    let (language, requester) = (context.console.language(), history::requester(context));
    let (toolstack, root, path) = (context.toolstack, context.root, context.path);
    let (environment, deadline) = (context.environment, context.deadline);
    let resolver = HostResolver::in_force();
    let task = |position: usize, system: &dyn System, say: &dyn Fn(To, &str)| {
        let _names = resolver.put_in_force();
        let console = ThreadConsole { say, language };
        let context = Context {
            toolstack,
            root,
            path,
            deadline,
            requester: requester.as_deref(),
            ..Context::new(system, &console, environment)
        };
        let place = queue.join(context, position);
        if context.should_stop() {
            return;
        }
        // The plan has printed the warnings already.
        let verbose = job.verbosity.verbose;
        let quiet = VerbosityFilter {
            console: &console,
            verbosity: Verbosity {
                verbose,
                quiet: !verbose,
            },
        };
        let quiet = context.with_console(&quiet);
        let domu = &domus[position];
        let outcome = one::attempt(quiet, job, domu, None, Some(&place));
        match &outcome {
            Ok(_) => {
                place.record_start();
                if !verbose {
                    context.out(one::success_text(job, domu, us));
                }
            }
            Err(failure) => context.err(failure.text()),
        }
        outcomes.lock().unwrap_or_else(PoisonError::into_inner)[position] = outcome.map(drop);
    };
    let say = |to, line: &str| context.console.say(to, line);
    context.system.run_tasks(domus.len(), at_once, &task, &say);
    outcomes
        .into_inner()
        .unwrap_or_else(PoisonError::into_inner)
}

/// Sends the lines of a thread to the console of the command.
struct ThreadConsole<'a> {
    say: &'a dyn Fn(To, &str),
    language: &'a Language,
}

impl Console for ThreadConsole<'_> {
    fn say(&self, to: To, text: &str) {
        (self.say)(to, text);
    }

    fn language(&self) -> &Language {
        self.language
    }
}
