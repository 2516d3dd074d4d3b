//! `xen-migrate disk`: lists, adds, grows, moves, rebuilds and removes the disks of domUs.
//! [`crate::core::disk`] decides.
//!
//! The host on which it is typed drives the work ([`hosts`], [`work`]). Each host, this one too,
//! answers its orders ([`serve`]) by what it sees ([`inspect`]) and does ([`steps`]).

mod dry_run;
mod fill;
pub(crate) mod free_space;
pub(crate) mod guests;
mod hosts;
mod image;
#[cfg(test)]
mod image_tests;
mod inspect;
pub(crate) mod kept;
mod list;
mod lvm;
mod old_hosts;
mod output;
mod placeholder;
mod progress;
mod qemu_image;
mod request;
mod resync_rate;
mod serve;
pub(crate) mod snapshots;
mod standby_check;
mod steps;
mod take_out;
mod verify;
mod work;

pub(crate) use serve::end_removals_that_await;

use crate::cli::disk::{DiskAddArgs, DiskArgs, DiskConsent, DiskVerb};
use crate::core::disk::plan::{self, DiskPlan};
use crate::core::disk::request::DiskRequest;
use crate::core::report::advice::Note;
use crate::core::report::exit::{CommandResult, Exit, Failure, failed};
use crate::core::report::message::ToMessage;
use crate::core::report::names::HostName;
use crate::host::context::Context;
use crate::host::observe::hostname;
use crate::msg;
use crate::system::LockError;
use hosts::DiskHosts;

/// A command holds this from before its survey to its end. So of two that run at once, at least one
/// sees the other.
const COMMAND_LOCK: &str = "disk";

pub(crate) fn run(context: Context<'_>, args: &DiskArgs) -> CommandResult {
    match &args.verb {
        _ if args.step => serve::serve(context),
        None => list::run(context, args),
        Some(_) if args.json => Err(Failure::new(
            Exit::Usage,
            msg!("--json is only for the list of disks."),
        )),
        Some(verb) => change(context, args, verb),
    }
}

fn change(context: Context<'_>, args: &DiskArgs, verb: &DiskVerb) -> CommandResult {
    let command = request::command_line(verb, &hostname::host(context.system)?);
    let search = HostSearch {
        named: &request::named_hosts(verb)?,
        program: args.program.as_ref(),
        with_records: !matches!(
            verb,
            DiskVerb::Add(DiskAddArgs { domu: None, .. }) | DiskVerb::Grow { .. }
        ),
    };
    let consent = request::consent(verb);
    search.run(context, &command, |hosts| match verb {
        DiskVerb::Add(add) if let Some(domu) = &add.domu => {
            guests::add_disk::run(hosts, add, domu, &command)
        }
        DiskVerb::Cancel { which, .. } => take_out::cancel(hosts, which.0.as_ref(), consent),
        DiskVerb::Remove { name, .. } => take_out::remove(hosts, name, consent),
        _ => do_jobs(hosts, verb, consent),
    })
}

/// The hosts that a command needs, as [`DiskHosts::find`] takes them.
#[derive(Clone, Copy)]
struct HostSearch<'a> {
    named: &'a [HostName],
    program: Option<&'a String>,
    with_records: bool,
}

impl<'a> HostSearch<'a> {
    fn for_domus(program: Option<&'a String>) -> HostSearch<'a> {
        HostSearch {
            named: &[],
            program,
            with_records: true,
        }
    }

    /// Finds the hosts, and does the work of `command` while no other command runs on any of them.
    fn run<T>(
        self,
        context: Context<'_>,
        command: &str,
        work: impl FnOnce(&mut DiskHosts<'_>) -> CommandResult<T>,
    ) -> CommandResult<T> {
        let us = hostname::host(context.system)?;
        let _lock = match context.system.lock(COMMAND_LOCK, command) {
            Err(LockError::Held(holder)) => {
                return Err(unchanged(other_command(&us, &holder.purpose)));
            }
            lock => lock.map_err(failed)?,
        };
        let mut hosts = DiskHosts::find(context, self.named, self.program, self.with_records)?;
        for host in &hosts.survey.hosts[1..] {
            if let Some(command) = &host.running_command {
                return Err(unchanged(other_command(&host.host, command)));
            }
        }
        work(&mut hosts)
    }
}

fn do_jobs(hosts: &mut DiskHosts<'_>, verb: &DiskVerb, consent: DiskConsent) -> CommandResult {
    let context = hosts.context;
    if let DiskVerb::Grow { name, .. } = verb {
        verify::await_routine_verify(hosts, name).map_err(unchanged)?;
    }
    let request = request::read(verb, hosts).map_err(unchanged)?;
    let plan = checked_plan(hosts, request).map_err(unchanged)?;
    output::print_plan(context, &plan, &hosts.survey);
    for warning in standby_check::warnings(hosts, &plan) {
        context.warn(warning);
    }
    if plan.jobs.is_empty() && !plan.skipped.is_empty() {
        return Err(Failure::new(Exit::Refused, msg!("No changes made.")));
    }
    if is_agreed(context, consent, !plan.jobs.is_empty())? {
        work::carry_out(hosts, &plan)?;
    }
    Ok(if plan.skipped.is_empty() {
        Exit::Done
    } else {
        Exit::PartlyFailed
    })
}

/// Whether to carry out the plan that has been printed. An answer of no is the error.
fn is_agreed(context: Context<'_>, consent: DiskConsent, has_work: bool) -> CommandResult<bool> {
    if !has_work {
        context.out(msg!("Nothing to do: that is so already."));
    } else if consent.dry_run {
        context.out(msg!("Dry run: no changes made."));
    } else if !consent.yes {
        context.confirm(&msg!("Go ahead? [y/N]"))?;
    }
    Ok(has_work && !consent.dry_run)
}

/// The plan for a request, if the hosts find nothing wrong with it.
fn checked_plan(hosts: &DiskHosts<'_>, request: DiskRequest) -> CommandResult<DiskPlan> {
    let plan = plan::plan(&[request], &hosts.survey, hosts.random_id())?;
    dry_run::rehearse_plan(hosts, &plan)?;
    Ok(plan)
}

fn other_command(host: &HostName, command: &str) -> Failure {
    refused(msg!(
        "One disk command runs at a time, and {} is running this: {}",
        host,
        command
    ))
}

fn refused(why: impl ToMessage) -> Failure {
    Failure::new(Exit::Refused, why)
}

fn as_failure(why: Note) -> Failure {
    Failure::of_note(Exit::Failed, why)
}

fn unchanged(failure: Failure) -> Failure {
    Failure::new(failure.exit, msg!("{}\nNo changes made.", failure.text()))
}
