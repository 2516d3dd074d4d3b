//! `xen-migrate start DOMU`: starts the domU here with the checks of a start at boot, and takes
//! back a `stop`.

use crate::cli::lifecycle::StartArgs;
use crate::core::command::OwnCommand;
use crate::core::contact::Ability;
use crate::core::exit::{CommandResult, Exit, Failure};
use crate::core::fleet::{Domu, Fleet, Problem};
use crate::core::names::DomuName;
use crate::core::placement::events::{PlacementEvent, changes};
use crate::core::start::StartCause;
use crate::fleet::LocalStatus;
use crate::host::act::login_scope;
use crate::host::context::Context;
use crate::host::placement;
use crate::lifecycle::LockedDomu;
use crate::lifecycle::marks::{self, MarkingCommand};
use crate::migration::verbosity;
use crate::standby;
use crate::start::single;
use crate::system::To;
use crate::{fleet, msg};

pub(crate) fn run(context: Context<'_>, args: &StartArgs) -> CommandResult {
    let context = Context {
        reason: args.reason.as_deref(),
        ..context
    };
    verbosity::run_with(context, args.verbosity, &|context| {
        start(context, &args.domu)
    })
}

/// Starts the domU unless it runs already, here or elsewhere. In both cases it then records that
/// the domU should run.
fn start(context: Context<'_>, name: &DomuName) -> CommandResult {
    let locked = LockedDomu::lock_known_and_not_migrating(context, name, "start")?;
    let fleet = fleet::ask_for_snapshots(context, &locked.host_state, &locked.here)?;
    let domu = fleet.domu(name);
    // A domU that was created by hand has its processes in the operator's login session, and they
    // could be killed with it.
    if let Some(domain) = domu.here().running_domain() {
        login_scope::move_domu_out_of_login_session(context.system, name, domain);
    }
    // The start is skipped for a domU that is rebooting, or that runs elsewhere and has no domain
    // here. If it has a domain here, the start is tried, and reports on that domain itself.
    let running_on = domu.current_host().filter(|on_host| {
        on_host.is_rebooting()
            || (on_host.running_domain().is_some() && domu.here().domains.is_empty())
    });
    if let Some(on_host) = running_on {
        context.out(msg!("{} is already running on {}.", name, on_host.host));
    } else {
        // A domU that has ended while it was away is taken out of the state files first. The start
        // would otherwise leave it to its last host.
        let change = changes(&domu, PlacementEvent::Starting);
        for unsaved in placement::save(context.system, &change)? {
            context.warn(msg!("Warning: {}", unsaved.error.message()));
        }
        // The start takes the lock itself, and decides again under it.
        drop(locked);
        // The start is told which hosts have just answered, because that is a sign of life.
        let answering: Vec<_> = domu
            .on_other_answering_hosts()
            .iter()
            .map(|on_host| on_host.host.clone())
            .collect();
        let trust_quorum = false;
        single::start_with_answered_hosts(
            context,
            name,
            StartCause::Operator,
            trust_quorum,
            &answering,
        )
        .map_err(|failure| disk_in_use(context, name, &failure).unwrap_or(failure))?;
        warn_if_not_at_home(context, &domu);
    }

    send_config(context, &fleet, &domu);
    // The mark is changed last, so that a start that was refused leaves the domU off.
    let order = placement::stop_or_start_order(context, domu.here().host);
    let change = changes(&domu, PlacementEvent::Started(&order));
    let unsaved = placement::save(context.system, &change)?;
    // `domu` is from before the start. If it had no mark, no `stop` is known by which a host that
    // misses this start would keep the domU off.
    if domu.stop_mark().is_some() {
        marks::warn_of_unnotified(context, &domu, MarkingCommand::Start, &unsaved);
    }
    Ok(Exit::Done)
}

/// A better failure for a refused start, if another domain uses the domU's disk, as after a rename.
/// The gate only sees a Primary, and its advice to demote would not work.
fn disk_in_use(context: Context<'_>, name: &DomuName, failure: &Failure) -> Option<Failure> {
    if failure.exit != Exit::Refused {
        return None;
    }
    let status = LocalStatus::inspect(context, std::slice::from_ref(name)).ok()?;
    let mut problems = status.fleet.domu(name).problems().into_iter();
    let problem = problems.find(|found| matches!(found.problem, Problem::DiskUsedBy(..)))?;
    let note = problem.note(&status.fleet.here.host);
    let refusal = single::not_started(name, failure.exit, note.what);
    Some(note.advice.into_iter().fold(refusal, Failure::with_advice))
}

/// Warns if the domU was started on its standby. It has no entry there, so `migrate ALL` does not
/// move it. `domu` is from before the start.
fn warn_if_not_at_home(context: Context<'_>, domu: &Domu<'_>) {
    let (name, here) = (&domu.name, domu.here());
    if let Some(home) = domu.home().filter(|home| !home.same_host(here.host))
        && here.state_entry.is_none()
        && here.domains.is_empty()
    {
        let mut text = msg!("Warning: the home of {} is {}.", name, home);
        if !here.has_config_for_boot && !placement::has_takeover(context.system, name) {
            text = msg!("{} {}", text, msg!("It does not start at boot here."));
        }
        let reverse = OwnCommand::Reverse(name).as_fix_if(msg!("{} should run at home", name));
        let reverse = match domu.on(home) {
            Some(home) => home.how_to_receive(reverse),
            None => reverse.on(home),
        };
        let indent = 2;
        context
            .console
            .print_with_advice(To::Warning, &text, &[reverse], indent);
    }
}

/// If this host is the domU's home, sends the config to the standbys whose release takes no lists.
/// The others get it with the list.
fn send_config(context: Context<'_>, fleet: &Fleet, domu: &Domu<'_>) {
    let Some(here) = domu.here().snapshot.filter(|here| here.is_at_home()) else {
        return;
    };
    for there in domu
        .on_other_answering_hosts()
        .iter()
        .filter_map(|on_host| on_host.snapshot)
    {
        let address = fleet.address_of(&there.host);
        let takes_lists = there.capabilities().supports(Ability::Lists);
        let is_standby = domu
            .here()
            .disks
            .iter()
            .all(|disk| disk.may_be_on(&there.host));
        if !takes_lists
            && is_standby
            && let Err(error) =
                standby::configs::send_to(context.system, here, &mut there.clone(), address)
        {
            context.warn(msg!("Warning: {}", error.message()));
        }
    }
}
