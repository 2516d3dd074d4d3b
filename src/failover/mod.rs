//! `xen-migrate failover DOMU --reason TEXT`: starts the domU here after the operator has confirmed
//! that its host is dead. `xen-drbd-auto force-start` is its older name.
//!
//! [`crate::core::failover`] decides whether it may. Begin to read at `one/` for one domU, and at
//! `whole_host/` for `failover ALL --host HOST`, which runs such a failover for each domU.
//! `fleet_wide/` has all survivors do that side by side.

mod abandoned;
mod by_lists;
mod cluster_checks;
mod declare;
mod facts;
mod fleet_wide;
mod one;
mod overlooked;
mod power_off;
mod queue;
mod report;
mod running;
mod silence;
mod start;
mod take_back;
mod unfinished;
mod whole_host;

use crate::cli::common;
use crate::cli::common::{BadValue, Verbosity};
use crate::cli::migrate::DomuArgument;
use crate::cli::xen_migrate::{FailoverArgs, FailoverPart};
use crate::core::advice::Advice;
use crate::core::command::{OwnCommand, REASON_PLACEHOLDER};
use crate::core::exit::{CommandResult, Exit, Failure};
use crate::core::message::Message;
use crate::core::names::{DomuName, HostName};
use crate::core::start::StartCause;
use crate::host::context::Context;
use crate::host::observe::{cluster_status, conflicts};
use crate::host::store::maintenance;
use crate::migration::verbosity::{self, VerbosityFilter};
use crate::msg;
use crate::system::To;

pub(crate) fn run(context: Context<'_>, args: &FailoverArgs) -> CommandResult {
    verbosity::run_with(context, args.verbosity, &|context| dispatch(context, args))
}

/// Checks the combination of options, and runs the form of the command that they ask for.
fn dispatch(context: Context<'_>, args: &FailoverArgs) -> CommandResult {
    let reason = args.reason.trim();
    let usage = |text: Message| Err(Failure::new(Exit::Usage, text));
    if args.not_dead {
        return match (&args.which, &args.host) {
            (DomuArgument::All, Some(host)) => take_back::run(context, host),
            _ => usage(msg!("--not-dead goes with: ALL --host HOST")),
        };
    }
    if reason.is_empty() && !args.power_off {
        return usage(msg!(
            "--reason: say in a few words how you know that its host is dead"
        ));
    }
    if !reason.is_empty()
        && let Err(BadValue(why)) = common::reason(reason)
    {
        return usage(msg!("--reason: {}", why));
    }
    if reason == REASON_PLACEHOLDER {
        return usage(msg!(
            "--reason: instead of '...', say how you know that its host is off"
        ));
    }
    match (&args.which, &args.host) {
        (DomuArgument::All, Some(dead)) if args.part.is_part() => {
            fleet_wide::run_part(context, args, dead)
        }
        (DomuArgument::All, Some(dead)) if args.power_off => power_off::run(context, args, dead),
        (DomuArgument::All, Some(dead)) => run_for_host(context, args, dead),
        (DomuArgument::All, None) => usage(msg!("which host is dead? Add: --host HOST")),
        (DomuArgument::Domu(_), Some(host)) => {
            let failure = Failure::new(Exit::Usage, msg!("--host goes with ALL"));
            Err(failure.with_advice(Advice::failover_all_if_dead(host)))
        }
        (DomuArgument::Domu(_), None) if !args.except.is_empty() => {
            usage(msg!("--except goes with ALL"))
        }
        (DomuArgument::Domu(_), None) if args.fleet => usage(msg!("--fleet goes with ALL")),
        (DomuArgument::Domu(_), None) if args.power_off => usage(msg!("--power-off goes with ALL")),
        (DomuArgument::Domu(domu), None) => {
            refuse_if_clustered(context, domu)?;
            // `failover ALL` runs a process for each domU, and marks it with this hidden option.
            let is_part_of_failover_all = args.only_up_to_date;
            let cause = if is_part_of_failover_all {
                StartCause::FailoverAll
            } else {
                StartCause::Failover
            };
            let exit = one::run(context, domu, args, cause)?;
            // `failover ALL` warns once for all its domUs.
            if !is_part_of_failover_all {
                warn_of_maintenance(context);
            }
            Ok(exit)
        }
    }
}

/// Starts the domUs of a dead host, here or on all survivors.
fn run_for_host(context: Context<'_>, args: &FailoverArgs, dead: &HostName) -> CommandResult {
    if args.fleet {
        return fleet_wide::run(context, args, dead);
    }
    whole_host::run(context, args, dead).inspect(|_| warn_of_maintenance(context))
}

/// Warns if this host is in maintenance. A failover starts domUs during a maintenance, but nothing
/// else does. Only the operator knows whether the work on this host is done.
fn warn_of_maintenance(context: Context<'_>) {
    if let Some(mark) = maintenance::description(context.system) {
        let text = msg!(
            "Warning: no domU starts at boot while this host is {}.",
            mark
        );
        let end = OwnCommand::EndMaintenance.to_string();
        let advice = Advice::If(msg!("it is over"), end);
        context
            .console
            .print_with_advice(To::Warning, &text, &[advice], 2);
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
    let console = VerbosityFilter {
        console: context.console,
        verbosity: Verbosity {
            verbose: false,
            quiet: true,
        },
    };
    let context = Context {
        console: &console,
        ..context
    };
    // No operator is there to confirm anything, or to accept old data.
    let args = FailoverArgs {
        which: DomuArgument::Domu(domu.clone()),
        reason: "the cluster has fenced its host".to_string(),
        host: None,
        except: vec![],
        yes: true,
        dead: fenced,
        dry_run: false,
        accept_old_data: false,
        not_dead: false,
        only_up_to_date: true,
        after: vec![],
        denied_by: vec![],
        fleet: false,
        power_off: false,
        unattended: false,
        part: FailoverPart::default(),
        verbosity: console.verbosity,
    };
    one::run(context, domu, &args, StartCause::Fenced)
}
