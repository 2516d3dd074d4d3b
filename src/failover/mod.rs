//! `xen-migrate failover HOST|DOMU`: starts domUs after the operator has confirmed that their host
//! is dead.
//!
//! [`crate::core::failover`] plans and decides. Begin to read at [`driver`]. Each survivor starts its
//! [`share`], [`by_name`] is the form for a single domU, and [`one`] is how every domU is started.
//!
//! Every form takes a [`Job`], and adds to a [`FailoverResult`]. It fails only if it ends early.

mod by_name;
mod cluster_checks;
mod declare;
mod driver;
mod facts;
mod host_or_domu;
mod job;
mod one;
mod parts;
mod power_off;
mod queue;
mod report;
mod share;
mod silence;
mod stalls;
mod survey;
mod take_back;
mod tell_cluster;
mod views;

pub(crate) use views::log_result;

use crate::cli::xen_migrate::FailoverArgs;
use crate::core::fleet::model::Fleet;
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, Exit, Failure};
use crate::core::report::names::{DomuName, HostName};
use crate::core::stored::failover_result::FailoverResult;
use crate::host::act::connections::resume::resume_and_await_peers;
use crate::host::context::Context;
use crate::host::remember::inspect_host;
use crate::host::store::maintenance;
use crate::migration::verbosity::{self, VerbosityFilter};
use crate::msg;
use crate::system::To;
use crate::system::console::RedirectedConsole;
use job::{FencedBy, Job, Reader, Work};

/// What a process of a failover works with once it has asked the hosts.
struct FailoverRun<'a> {
    context: Context<'a>,
    job: &'a Job,
    fleet: &'a Fleet,
    result: &'a mut FailoverResult,
}

impl<'a> FailoverRun<'a> {
    fn new(
        context: Context<'a>,
        job: &'a Job,
        fleet: &'a Fleet,
        result: &'a mut FailoverResult,
    ) -> Self {
        FailoverRun {
            context,
            job,
            fleet,
            result,
        }
    }

    fn us(&self) -> &'a HostName {
        &self.fleet.here.host
    }
}

pub(crate) fn run(context: Context<'_>, args: &FailoverArgs) -> CommandResult {
    verbosity::run_with(context, args.verbosity, &|context| {
        let named_host = host_or_domu::named_host(context, args)?;
        run_command(context, &Job::from_args(context, args, named_host)?)
    })
}

fn run_command(context: Context<'_>, job: &Job) -> CommandResult {
    let console = context.console;
    match &job.work {
        Work::TakeBack => return take_back::run(context, job.host()),
        Work::Part {
            part,
            on: Some(host),
        } => return parts::pass_on(context, job, part, host),
        _ => {}
    }
    // With `--json`, standard output has nothing else.
    let beside_json =
        |to, line: &str| console.say(if to == To::Out { To::Warning } else { to }, line);
    let beside_json = RedirectedConsole::new(console, &beside_json);
    let context = match job.reader {
        Reader::Script => context.with_console(&beside_json),
        Reader::Person | Reader::Parent => context,
    };

    let mut result = FailoverResult::default();
    if let Err(failure) = perform(context, job, &mut result) {
        context.err(failure.text());
        result.problems.push(failure);
    }
    if matches!(job.work, Work::AllHere | Work::AllInFleet) && !job.is_dry_run {
        log_result(context.system, job.host(), &result);
    }
    match job.reader {
        Reader::Person => {}
        Reader::Script => console.say(To::Machine, &views::json(job, &result)),
        Reader::Parent => {
            for line in views::lines_for_parent(&result) {
                console.say(To::Machine, &line);
            }
        }
    }
    Ok(result.exit())
}

fn perform(context: Context<'_>, job: &Job, result: &mut FailoverResult) -> CommandResult<()> {
    // A fence or a switch is better evidence than a link.
    if job.fenced_by == FencedBy::Person && !job.is_dry_run {
        let system = context.system;
        system.log_error(resume_and_await_peers(system));
    }
    if let Some(domu) = job.domu() {
        by_name::run(context, job, domu, result)
    } else if let Work::Part { part, .. } = &job.work {
        parts::run_part(context, job, part, result)
    } else if job.fenced_by == FencedBy::Switch {
        power_off::run(context, job, result)
    } else {
        driver::run(context, job, result)
    }
}

/// For the steps after the starts, which print their own errors.
fn record_end_of_cleanup(result: &mut FailoverResult, us: &HostName, exit: Exit) {
    if exit != Exit::Done {
        let text = msg!("{} could not finish what has to follow a failover.", us);
        let problem = Failure::new(exit, text).with_advice(OwnCommand::Check.as_see());
        result.problems.push(problem);
    }
}

/// The failover of a host that our cluster has fenced: on all survivors, or only on this one. Its
/// warnings and errors go to the log.
pub(crate) fn after_fence(
    context: Context<'_>,
    dead: &HostName,
    is_for_fleet: bool,
) -> FailoverResult {
    let system = context.system;
    let work = if is_for_fleet {
        Work::AllInFleet
    } else {
        Work::AllHere
    };
    let job = Job::after_fence(work, vec![dead.clone()], "the cluster has fenced it");
    let to_log = |to, text: &str| {
        if to == To::Err {
            text.lines()
                .for_each(|line| system.log(&format!("failover of {dead}: {line}")));
        }
    };
    let context = Context {
        console: &RedirectedConsole::new(context.console, &to_log),
        requester: Some("Pacemaker"),
        ..context
    };
    let mut result = FailoverResult::default();
    if let Err(failure) = driver::run(context, &job, &mut result) {
        result.problems.push(failure);
        // A reboot may come before the next attempt.
        if inspect_host(context).is_err()
            && let Err(failure) = declare::save_for_primaries(context, &job)
        {
            result.problems.push(failure);
        }
    }
    result
}

/// Warns if this host is in maintenance. A failover starts domUs during a maintenance, but nothing
/// else does. Only the operator knows whether the work on this host is done.
fn warn_of_maintenance(context: Context<'_>) {
    if let Some(mark) = maintenance::description(context.system) {
        let text = msg!(
            "Warning: no domU starts at boot while this host is {}.",
            mark
        );
        let advice = OwnCommand::EndMaintenance.as_fix_if(msg!("it is over"));
        context.print_with_advice(To::Warning, &text, &[advice]);
    }
}

/// Fails a domU over for Pacemaker. The cluster has fenced the dead hosts, so no operator has to
/// confirm that they are off.
pub(crate) fn start_after_fencing(
    context: Context<'_>,
    domu: &DomuName,
    fenced: Vec<HostName>,
) -> CommandResult {
    let work = Work::DomuOfPacemaker(domu.clone());
    let job = Job::after_fence(work, fenced, "the cluster has fenced its host");
    let console = VerbosityFilter {
        console: context.console,
        verbosity: job.verbosity,
    };
    let context = context.with_console(&console);
    one::attempt(context, &job, domu, None, None).map(|_| Exit::Done)
}
