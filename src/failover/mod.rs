//! `xen-migrate failover HOST|DOMU`: starts domUs after the operator has confirmed that their host
//! is dead.
//!
//! [`crate::core::failover`] plans and decides. Begin to read at [`driver`] for a host, and at [`one`]
//! for a single domU, which is also how the domUs of a host are started.
//!
//! Every form takes a [`Job`], and adds to a [`FailoverResult`]. It fails only if it ends early.

mod cluster_checks;
mod declaration;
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
mod running;
mod silence;
mod stalls;
mod start;
mod survey;
mod take_back;
mod tell_cluster;
mod unfinished;
mod views;
mod workers;

pub(crate) use views::log_result;

use crate::cli::xen_migrate::FailoverArgs;
use crate::core::start::StartCause;
use crate::core::stored::failover_result::FailoverResult;
use crate::core::words::advice::Advice;
use crate::core::words::command::OwnCommand;
use crate::core::words::exit::{CommandResult, Exit, Failure};
use crate::core::words::names::{DomuName, HostName};
use crate::host::act::connections::resume::resume_and_await_peers;
use crate::host::context::Context;
use crate::host::observe::{cluster_status, conflicts, hostname};
use crate::host::peers::signs_of_life::inspect_host;
use crate::host::store::maintenance;
use crate::migration::verbosity::{self, VerbosityFilter};
use crate::msg;
use crate::system::To;
use crate::system::console::RedirectedConsole;
use job::{Job, Reader, Voucher, Work};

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
        Reader::Script => Context {
            console: &beside_json,
            ..context
        },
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
    if job.voucher == Voucher::Person && !job.is_dry_run {
        context
            .system
            .log_error(resume_and_await_peers(context.system));
    }
    if let Some(domu) = job.domu() {
        run_for_domu(context, job, domu, result)
    } else if let Work::Part { part, .. } = &job.work {
        parts::run_part(context, job, part, result)
    } else if job.voucher == Voucher::Switch {
        power_off::run(context, job, result)
    } else {
        driver::run(context, job, result)
    }
}

fn run_for_domu(
    context: Context<'_>,
    job: &Job,
    domu: &DomuName,
    result: &mut FailoverResult,
) -> CommandResult<()> {
    let us = hostname::host(context.system)?;
    match refuse_if_clustered(context, domu).and_then(|()| one::run(context, domu, job)) {
        Ok(exit) => {
            result.started(domu, &us);
            note_end_of_cleanup(result, &us, exit);
            // `failover ALL` warns once for all its domUs.
            if job.start_cause() == StartCause::Failover {
                warn_of_maintenance(context);
            }
        }
        Err(failure) => {
            context.err(failure.text());
            result.tried_in_vain(domu, &us, failure);
        }
    }
    Ok(())
}

/// For the steps after the starts, which print their own errors.
fn note_end_of_cleanup(result: &mut FailoverResult, us: &HostName, exit: Exit) {
    if exit != Exit::Done {
        let text = msg!("{} could not finish what has to follow a failover.", us);
        result
            .problems
            .push(Failure::new(exit, text).with_advice(OwnCommand::Check.as_see()));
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

/// Refuses the failover of a domU that Pacemaker manages, because Pacemaker starts it by itself
/// once its host was fenced. While Pacemaker is down, the failover is allowed: then only the
/// operator can start the domU.
fn refuse_if_clustered(context: Context<'_>, domu: &DomuName) -> Result<(), Failure> {
    let system = context.system;
    let is_clustered = conflicts::pacemaker_resource_of(system, domu).is_some();
    if !is_clustered || !cluster_status::is_running(system) {
        return Ok(());
    }
    let text = msg!(
        "Pacemaker runs {}, and starts it when its host was fenced.",
        domu
    );
    let advice = Advice::If(
        msg!("that host is off and cannot be fenced"),
        "stonith_admin --confirm HOST".to_string(),
    );
    Err(Failure::new(Exit::Refused, text).with_advice(advice))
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
    let context = Context {
        console: &console,
        ..context
    };
    one::run(context, domu, &job)
}
