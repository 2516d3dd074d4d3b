//! `xen-migrate restart DOMU`: shuts the guest down, and starts it from its config on the same host.
//!
//! The command goes to the domU's home first, which sends an edited config to the host that runs
//! the domU, and passes the command there. That host makes sure that the start would be permitted
//! before it touches the guest, and holds the domU's lock until the guest runs again.

mod force;
mod kept_disks;

use crate::core::stored::state_file::StateEntry;
use std::time::Duration;

use super::{LockedDomu, config, stop};
use crate::cli::lifecycle::{RestartArgs, StopArgs};
use crate::core::drbd::Role;
use crate::core::fleet::model::{Domu, DomuOnHost, Fleet};
use crate::core::lifecycle::configs::lost_at_next_start;
use crate::core::protocol::lifecycle::DEFAULT_TIMEOUT;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, Exit, Failure, failed};
use crate::core::report::message::Message;
use crate::core::report::names::DomuName;
use crate::core::start::StartCause;
use crate::core::start::restart::{cause, config_obstacle};
use crate::core::stored::history::Operation;
use crate::core::view::DomuView;
use crate::host::act::actions;
use crate::host::act::shutdown::{OnSignal, release_disks, shut_down, shut_down_guest};
use crate::host::context::Context;
use crate::host::demotion;
use crate::host::observe::hotplug_script;
use crate::host::start_facts::WantedStart;
use crate::host::store::autostart_files;
use crate::host::store::history::HistoryRecorder;
use crate::start::inquiry::PeerQuery;
use crate::start::procedure::{self, Starter};
use crate::start::{memory, single};
use crate::xen;
use crate::{fleet, migration, msg, standby};
use kept_disks::KeptDisks;

/// How the running guest is ended.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Ending {
    /// It has so long to shut down.
    Shutdown(Duration),
    Destroy {
        is_dry_run: bool,
    },
}

pub(crate) fn run(context: Context<'_>, args: &RestartArgs) -> CommandResult {
    let stop = &args.stop;
    let reason = stop.reason.as_deref().or(args.force.then_some("--force"));
    let context = context.with_reason(reason);
    super::for_each_domu(context, &stop.domus, stop.verbosity, &|context, name| {
        if args.force {
            return force::run(context, name, args);
        }
        let fleet = fleet::locate(context, name)?;
        let ending = Ending::Shutdown(stop.timeout.unwrap_or(DEFAULT_TIMEOUT));
        match fleet.domu(name).current_host() {
            Some(runner) if *runner.host != fleet.here.host => {
                pass_to(context, &fleet, runner, name, stop)
            }
            _ => restart_here(context, &fleet, name, ending),
        }
    })
}

fn pass_to(
    context: Context<'_>,
    fleet: &Fleet,
    runner: &DomuOnHost<'_>,
    name: &DomuName,
    args: &StopArgs,
) -> CommandResult {
    let host = runner.host;
    standby::send::sync_after_command(context);
    if !fleet.accepts_commands(host) {
        let there = OwnCommand::Restart(name).as_fix().on(host);
        let why = Note::new(msg!("it is running on {}", host), [there]);
        return Err(refused(name, why));
    }
    let there = fleet.contact_name_of(host);
    fleet::pass_command(context, &fleet.here.host, there, words(name, args))
}

/// The command line for the host that runs the domU.
fn words(name: &DomuName, args: &StopArgs) -> Vec<String> {
    let mut words = vec!["restart".to_string(), name.to_string()];
    if let Some(reason) = &args.reason {
        words.push(format!("--reason={reason}"));
    }
    if let Some(time) = args.timeout {
        words.push(format!("--timeout={}s", time.as_secs()));
    }
    words.extend(args.verbosity.quiet.then(|| "--quiet".to_string()));
    words.extend(args.verbosity.verbose.then(|| "--verbose".to_string()));
    words
}

/// `overview` is what the hosts have shown before the domU was locked.
fn restart_here(
    context: Context<'_>,
    overview: &Fleet,
    name: &DomuName,
    ending: Ending,
) -> CommandResult {
    let (locked, fleet) =
        LockedDomu::lock_and_ask_hosts(context, name, "restart", StateEntry::is_unfinished)?;
    let (domu, us) = (fleet.domu(name), &fleet.here.host);
    let domain = match ending {
        Ending::Shutdown(_) => {
            stop::check_may_stop(&domu).map(|()| domu.here().running_domain())?
        }
        // A guest that is paused or has crashed can be reset too.
        Ending::Destroy { .. } => stop::check_may_end(&domu).map(|()| domu.here().domain())?,
    };
    if domain.is_none() {
        return Err(not_running(&domu, domu.here()));
    }
    if let Some(why) = locked.host_state.drbd.read_errors.first() {
        return Err(refused(name, Message::plain(why.clone()).into()));
    }
    let planned = &single::find_config(context, &locked.host_state, name)?;
    config::check_is_current(context, &domu).map_err(|why| refused(name, why))?;
    if let Some(home) = domu.home().filter(|home| domu.on(home).is_none()) {
        context.warn(msg!(
            "Warning: {} does not answer, so an edit of the config there may be missing.",
            home
        ));
    }
    config::warn_of_ignored_files(context, &locked);
    let has_our_script = hotplug_script::is_from_xen_drbd(context.system) == Some(true);
    let wanted = WantedStart::new(planned, cause(&locked.here, &planned.disks, has_our_script));
    let obstacle = config_obstacle(overview, &locked.here)
        .or_else(|| foreseen_refusal(context, &locked, &fleet, wanted));
    if let Some(why) = obstacle {
        return Err(refused(name, why));
    }
    if let Some(lost) = lost_at_next_start(&locked.here, &locked.here, &wanted.own_resources()) {
        context.warn(msg!(
            "Warning: with {}, {} loses what it has now: {}",
            planned.path,
            name,
            lost
        ));
    }
    if ending == (Ending::Destroy { is_dry_run: true }) {
        context.out(msg!("Dry run: no changes made."));
        return Ok(Exit::Done);
    }
    migration::fail_if_cancelled(context)?;

    let recording = HistoryRecorder::begin(context, Operation::Restart, name).with_target(us);
    context.warn(match ending {
        Ending::Shutdown(_) => msg!("Shutting down {} on {} ...", name, us),
        Ending::Destroy { .. } => msg!("Destroying {} on {} ...", name, us),
    });
    recording.end_with(shut_down_and_start(
        context, &locked, &fleet, wanted, ending,
    ))?;
    context.out(msg!("{} is now running on {}.", name, us));
    if domu.is_kept_off() {
        super::start::record_that_it_should_run(context, &domu)?;
    }
    Ok(Exit::Done)
}

fn not_running(domu: &Domu<'_>, on: &DomuOnHost<'_>) -> Failure {
    let (name, us) = (&domu.name, domu.here().host);
    let what = msg!("{} is not running on {}", name, on.host);
    let start = on.how_to_start(name).as_seen_from(us);
    refused(name, Note::new(what, [start.when(msg!("it should run"))]))
}

/// Asks the gate about this host as it will be after the shutdown.
fn foreseen_refusal(
    context: Context<'_>,
    locked: &LockedDomu,
    fleet: &Fleet,
    wanted: WantedStart<'_>,
) -> Option<Note> {
    let (system, here, planned) = (context.system, &locked.here, wanted.planned);
    let mut after = locked.host_state.clone();
    after
        .domains
        .retain(|domain| domain.name != here.domu.as_str());
    if wanted.cause == StartCause::Restart {
        // A new disk may be that of a domU which is down, and then DRBD does not object.
        if let Some(why) =
            after.why_disks_are_foreign(system, &here.domu, &planned.path, &planned.disks)
        {
            return Some(why.into());
        }
        for replica in &mut after.drbd.replicas {
            let mut of_others = here.resources_used_by_others.iter();
            if here.replica(&replica.resource).is_some()
                && !of_others.any(|(used, _)| *used == replica.resource)
            {
                replica.role = Role::Secondary;
            }
        }
    }
    let answers = PeerQuery::new(system, &after)
        .keeping_answers_of_bystanders(planned, fleet)
        .ask_under_lock(planned, wanted.cause);
    let boot_state = autostart_files::try_boot_state(system).unwrap_or_default();
    let receiver = None;
    let refusal = wanted
        .request_permit(system, &after, &boot_state, receiver, &answers)
        .err()?;
    // The gate's advice is for a domU that is down.
    Some(msg!("would not start again: {}", refusal.evidence().what).into())
}

fn shut_down_and_start(
    context: Context<'_>,
    locked: &LockedDomu,
    fleet: &Fleet,
    wanted: WantedStart<'_>,
    ending: Ending,
) -> CommandResult {
    let (here, name) = (&locked.here, &locked.here.domu);
    let start = OwnCommand::Start(name);
    let still_running = |why: Message| {
        let text = msg!("{} may still be running on {}: {}", name, here.host, why);
        let mut failure = failed(text);
        if let Ending::Shutdown(_) = ending {
            let force = format!("{} --force", OwnCommand::Restart(name));
            failure = failure.with_advice(Advice::If(msg!("it hangs"), force));
        }
        failure.with_advice(start.as_fix_if(msg!("it ends after all")))
    };
    let started = if wanted.cause == StartCause::Reboot {
        let kept = KeptDisks::keep(context, here)?;
        let ended = destroy_if_forced(context, here, ending)
            .and_then(|timeout| shut_down_guest(context, here, timeout, OnSignal::KeepWaiting));
        let started = ended.map(|_| start_again(context, locked, fleet, wanted));
        kept.end();
        let started = started.map_err(still_running)?;
        if started.is_err()
            && let Err(why) = release_disks(context, here)
        {
            context.warn(msg!("Warning: {}", why));
        }
        started
    } else {
        let has_ended = || super::inspect(context, name).is_ok_and(|now| stop::has_ended(&now));
        let timeout = destroy_if_forced(context, here, ending).map_err(still_running)?;
        match shut_down(context, here, timeout, OnSignal::KeepWaiting) {
            Ok(()) => start_again(context, locked, fleet, wanted),
            Err(why) if has_ended() => Err(why),
            Err(why) => return Err(still_running(why)),
        }
    };
    started.map_err(|why| {
        failed(msg!(
            "{} was shut down, and has not started again: {}",
            name,
            why
        ))
        .with_advice(start.as_fix_if(msg!("that is corrected")))
    })?;
    Ok(Exit::Done)
}

/// Returns the time for the shutdown that follows. After a destruction, that only has to wait for
/// the end of a reboot which the guest has just begun.
fn destroy_if_forced(
    context: Context<'_>,
    here: &DomuView,
    ending: Ending,
) -> Result<Duration, Message> {
    if let Ending::Shutdown(timeout) = ending {
        return Ok(timeout);
    }
    demotion::before_end_of_guest(context.system, here);
    for domain in here.domains.iter().map(|it| &it.domain) {
        actions::destroy(context.system, here.toolstack, domain.id, &domain.name)?;
    }
    Ok(DEFAULT_TIMEOUT)
}

fn start_again(
    context: Context<'_>,
    locked: &LockedDomu,
    fleet: &Fleet,
    wanted: WantedStart<'_>,
) -> Result<(), Message> {
    let (system, toolstack) = (context.system, locked.here.toolstack);
    let domains = xen::domains(system, toolstack).unwrap_or_default();
    if memory::must_wait(system, toolstack, &domains, wanted.planned) {
        memory::wait(system, toolstack, || false);
    }
    let mut starter =
        Starter::begin(context, "xen-migrate restart").map_err(|failure| failure.text())?;
    let inquiry = &mut PeerQuery::new(system, &locked.host_state)
        .keeping_answers_of_bystanders(wanted.planned, fleet);
    let check = procedure::check(wanted, &starter.boot_state, inquiry)?;
    let claim = starter.claim(check);
    let result = starter.finish(wanted, claim, None);
    if let Some(why) = result.save_error {
        context.warn(msg!("Warning: {}", why));
    }
    result.outcome.check_is_start()
}

fn refused(name: &DomuName, why: Note) -> Failure {
    let text = msg!(
        "{} was not restarted (no changes made):\n  {}",
        name,
        why.what
    );
    Failure::of_note(Exit::Refused, Note::new(text, why.advice))
}
