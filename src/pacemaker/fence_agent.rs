//! The fence agent `fence_xen_drbd`, through which our cluster switches a host off.
//!
//! It uses power-tab.txt as `failover --power-off` does. So the passwords stay out of the cluster's
//! configuration, and only a switch that was read again and says "off" completes a fence.

use crate::core::exit::{CommandResult, Exit, Failure, failed};
use crate::core::names::HostName;
use crate::core::power::{Power, TrustedWays, Way, has_power};
use crate::host::context::Context;
use crate::host::observe::{cluster_status, hostname};
use crate::msg;
use crate::power;
use crate::system::To;
use std::time::Duration;

const META_DATA: &str = include_str!("fence-meta-data.xml");

const MAX_INPUT_BYTES: usize = 64 * 1024;

/// How long one of a pair waits before it switches the other off. With ten seconds of lead, the
/// first has always survived switches that take four.
const HEAD_START: Duration = Duration::from_secs(15);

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
        // A device that has failed would fence nobody. `check` asks the switches.
        "monitor" | "validate-all" => {}
        "list" => list(context)?,
        "status" => return status(context, &target()?),
        "off" => switch_off(context, &target()?)?,
        other => return Err(failed(msg!("no such action: {}", other))),
    }
    Ok(0)
}

/// Prints the other members that have a switch, by the names that the cluster has for them.
fn list(context: Context<'_>) -> CommandResult<()> {
    let (table, us) = (
        power::read_table(context.system)?,
        hostname::host(context.system)?,
    );
    let config = cluster_status::our_config(context.system);
    for host in config.map(|config| config.names()).unwrap_or_default() {
        if !host.same_host(&us) && !table.ways_of(&host).is_empty() {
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

fn switch_off(context: Context<'_>, host: &HostName) -> CommandResult<()> {
    let system = context.system;
    let (table, us) = (power::read_table(system)?, hostname::host(system)?);
    if us.same_host(host) {
        return Err(failed(msg!(
            "A host cannot switch itself off. Type this on another one."
        )));
    }
    let config = cluster_status::our_config(system);
    let survivor = config
        .as_ref()
        .and_then(|config| config.preferred_survivor());

    // Both of a pair read the switches of both, so a silent one delays them alike.
    let mut to_read = power::ways_of(&table, host)?;
    let way_count = to_read.len();
    if survivor.is_some() {
        to_read.extend(table.ways_of(&us));
    }
    let mut readings = power::read(system, &to_read);
    readings.truncate(way_count);
    // Nobody can be asked here. But `setup` has refused a switch that was off while its host was up.
    if has_power(&readings) == Some(false) {
        system.log(&format!("{host} is off already"));
        return Ok(());
    }
    if survivor.is_some_and(|survivor| survivor.same_host(host)) {
        system.sleep_uninterrupted(HEAD_START);
    }

    // A silent switch would only use up the head start, or keep the watchdog's turn waiting.
    readings.retain(|reading| {
        reading
            .answers
            .iter()
            .all(|power| !matches!(power, Power::Unknown(_)))
    });
    let answering: Vec<&Way> = readings.iter().map(|reading| reading.way).collect();
    let trusted = TrustedWays::seen_on(&readings);
    if power::switch_off(context, &answering, trusted, &mut || Ok(()))? {
        return Ok(());
    }
    Err(Failure::new(
        Exit::Failed,
        msg!("No switch confirms that {} is off.", host),
    ))
}
