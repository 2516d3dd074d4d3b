//! The fence agent `fence_xen_drbd`, through which our cluster switches a host off.
//!
//! It uses power-tab.txt as `failover --power-off` does. So the passwords stay out of the cluster's
//! configuration, and only a switch that was read again and says "off" completes a fence.

use crate::core::cluster::failed_fence::FailedFence;
use crate::core::cluster::lead;
use crate::core::cluster::switch_check::LevelCheck;
use crate::core::power::{FencingLevel, LevelReading, has_power};
use crate::core::report::exit::{CommandResult, Exit, Failure, failed};
use crate::core::report::message::Message;
use crate::core::report::names::HostName;
use crate::core::report::stored_note::StoredMessage;
use crate::core::stored::state_file::Moment;
use crate::host::context::Context;
use crate::host::observe::{cluster_status, hostname};
use crate::host::store::fences::failed_fence;
use crate::host::store::switch_checks::SwitchChecks;
use crate::msg;
use crate::power::guard::{self, Guard};
use crate::power::{self, SwitchResult};
use crate::system::{System, To};
use std::time::Duration;

const META_DATA: &str = include_str!("fence-meta-data.xml");

const MAX_INPUT_BYTES: usize = 64 * 1024;

/// How often a fence that waits looks whether its host is back.
const LOOK_INTERVAL: Duration = Duration::from_secs(5);

/// The exit code of `status` for a host that is off.
const IS_OFF: i32 = 2;

/// Runs the action of `-o`, or else that of the standard input. Any failure has the exit code 1.
pub(crate) fn run(context: Context<'_>, action: Option<&str>) -> i32 {
    perform(context, action).unwrap_or_else(|failure| {
        context.err(failure.text());
        Exit::Failed.code()
    })
}

fn perform(context: Context<'_>, action: Option<&str>) -> CommandResult<i32> {
    let input = match action {
        Some(_) => Vec::new(),
        None => context.system.read_input(MAX_INPUT_BYTES).map_err(failed)?,
    };
    let input = String::from_utf8_lossy(&input);
    let option = |name: &str| {
        let mut options = input.lines().filter_map(|line| line.trim().split_once('='));
        options
            .rfind(|(key, _)| *key == name)
            .map(|(_, value)| value)
    };
    let target = || -> CommandResult<HostName> {
        option("plug").unwrap_or_default().parse().map_err(failed)
    };

    match action.or(option("action")).unwrap_or_default() {
        "metadata" => context.console.say(To::Machine, META_DATA.trim_end()),
        // A device that has failed would fence nobody. The resource `hosts` asks the switches.
        "monitor" | "validate-all" => {}
        "list" => list(context)?,
        "status" => return status(context, &target()?),
        "off" => fence(context, &target()?)?,
        other => return Err(failed(msg!("no such action: {}", other))),
    }
    Ok(0)
}

/// Prints the other members that have a switch, by the names that the cluster has for them.
fn list(context: Context<'_>) -> CommandResult<()> {
    let table = power::read_table(context.system)?;
    let us = hostname::host(context.system)?;
    for host in cluster_status::members(context.system) {
        if host != us && !table.ways_of(&host).is_empty() {
            context.console.say(To::Machine, host.as_str());
        }
    }
    Ok(())
}

fn status(context: Context<'_>, host: &HostName) -> CommandResult<i32> {
    let table = power::read_table(context.system)?;
    match has_power(&power::read(context.system, &power::ways_of(&table, host)?)) {
        Some(true) => Ok(0),
        Some(false) => Ok(IS_OFF),
        None => Err(failed(msg!("It is unknown whether {} has power.", host))),
    }
}

/// Switches the host off, or remembers why not.
fn fence(context: Context<'_>, host: &HostName) -> CommandResult<()> {
    let system = context.system;
    let result = switch_off(context, host);
    match &result {
        Ok(()) => {
            let _ = failed_fence(host).remove(system);
        }
        Err(failure) => {
            let why = failure.text();
            system.log(&format!("{host} is not fenced: {}", why.english()));
            let failed = FailedFence {
                host: host.clone(),
                at: Moment::from(system.now()),
                why: StoredMessage::of(&why),
            };
            failed_fence(host).save_or_log(system, &failed);
        }
    }
    result
}

fn switch_off(context: Context<'_>, host: &HostName) -> CommandResult<()> {
    let system = context.system;
    let (table, us) = (power::read_table(system)?, hostname::host(system)?);
    if us == *host {
        return Err(failed(msg!(
            "A host cannot switch itself off. Type this on another one."
        )));
    }
    let config = cluster_status::our_config(system);
    let survivor = config.as_ref().and_then(|it| it.preferred_survivor());

    let ways = power::ways_of(&table, host)?;
    let mut guard = Guard::for_lost(context, &table, host)?;

    // Both of a pair read the switches of both, so a silent one delays them alike.
    let mut to_read = ways.clone();
    let checks = SwitchChecks::read(system);
    let was_silent = |way: &FencingLevel| checks.of(way).is_some_and(|it| !it.has_answered);
    if table.ways_of(&us).into_iter().all(was_silent) {
        // A BMC on a shared port is silent only for its own host.
        guard.skip_switches_of(&us);
    } else if survivor.is_some() {
        to_read.extend(table.ways_of(&us));
    }
    guard.read(&to_read);
    let answered_at = system.clock();
    let mut readings = guard.read(&ways);
    if has_power(&readings) == Some(false) {
        check_off_is_credible(system, host, &readings, guard.has_seen_up(host))?;
        system.log(&format!("{host} is off already"));
        return Ok(());
    }

    // A silent switch would only use up the lead, or keep the watchdog's turn waiting.
    let mut reasons: Vec<Message> = readings.iter().flat_map(LevelReading::complaints).collect();
    readings.retain(LevelReading::has_answered);
    if readings.is_empty() {
        return Err(unconfirmed(host, reasons));
    }

    let now = Moment::from(system.now());
    let failure = failed_fence(host).known(system);
    let follows_failure = failure.is_some_and(|it| it.is_recent(now));
    let mut turn = 0;
    if let Some(first_host) = survivor {
        let data = guard::own_data(system)?;
        data.check_may_win_against(host)?;
        turn = data.turn(*first_host == us);
    }
    wait_while_lost(
        system,
        host,
        answered_at + lead::wait(turn, follows_failure),
    )?;

    let answering: Vec<&FencingLevel> = readings.iter().map(|reading| reading.way).collect();
    let has_other_proof = false;
    match power::switch_off(context, &answering, has_other_proof, &mut guard)? {
        SwitchResult::Off => Ok(()),
        SwitchResult::Unconfirmed(more) => {
            reasons.extend(more);
            Err(unconfirmed(host, reasons))
        }
    }
}

/// Nobody can be asked here, so a switch that is off already is believed, unless it was off while
/// its host was up.
fn check_off_is_credible(
    system: &dyn System,
    host: &HostName,
    readings: &[LevelReading<'_>],
    is_up: bool,
) -> CommandResult<()> {
    let checks = SwitchChecks::read(system);
    let mut reasons = Vec::new();
    for LevelReading { way, .. } in readings.iter().filter(|it| it.is_off()) {
        if !is_up && !checks.of(way).is_some_and(LevelCheck::is_of_other_machine) {
            return Ok(());
        }
        reasons.push(msg!(
            "{} was off already while {} was up.",
            way.to_string(),
            host
        ));
    }
    Err(unconfirmed(host, reasons))
}

/// Gives up as soon as the host is back, because the cluster does nothing else during a fence.
fn wait_while_lost(system: &dyn System, host: &HostName, until: Duration) -> CommandResult<()> {
    // No look is so late that it could delay the order.
    while system.clock() + 2 * LOOK_INTERVAL < until {
        system.sleep_uninterrupted(LOOK_INTERVAL);
        guard::check_is_lost(system, host)?;
    }
    system.sleep_uninterrupted(until.saturating_sub(system.clock()));
    Ok(())
}

fn unconfirmed(host: &HostName, reasons: Vec<Message>) -> Failure {
    let what = msg!("No switch confirms that {} is off.", host);
    failed(Message::join([what, Message::join(reasons, "; ")], " "))
}
