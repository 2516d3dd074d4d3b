//! `xen-migrate power HOST [on|off]`: shows or switches the power of a host.
//!
//! `off` is for a host that was emptied. A dead one is switched off by `failover --power-off`.

use super::SwitchResult;
use super::guard::{self, Guard};
use crate::cli::power::{PowerArgs, PowerOrder};
use crate::core::power::agent::Order;
use crate::core::power::{FencingLevel, LevelReading, Power, PowerTable, has_power};
use crate::core::report::exit::{CommandResult, Exit, Failure, failed};
use crate::core::report::names::HostName;
use crate::host::context::Context;
use crate::host::observe::hostname;
use crate::msg;
use std::slice;

pub(crate) fn run(context: Context<'_>, args: &PowerArgs) -> CommandResult {
    let table = super::read_table(context.system)?;
    let ways = super::ways_of(&table, &args.host)?;
    match args.order {
        None => show(context, &args.host, &ways),
        Some(PowerOrder::On) => switch_on(context, &args.host, &ways),
        Some(PowerOrder::Off) => switch_off(context, args, &table, &ways),
    }
}

fn show(context: Context<'_>, host: &HostName, ways: &[&FencingLevel]) -> CommandResult {
    let readings = super::read(context.system, ways);
    print_switches(context, host, &readings);
    match has_power(&readings) {
        Some(true) => context.out(msg!("{} is on.", host)),
        Some(false) => context.out(msg!("{} is off.", host)),
        None => {
            let text = msg!("It is unknown whether {} has power.", host);
            return Err(Failure::new(Exit::Unreachable, text));
        }
    }
    Ok(Exit::Done)
}

fn print_switches(context: Context<'_>, host: &HostName, readings: &[LevelReading<'_>]) {
    for (switch, power) in readings.iter().flat_map(LevelReading::switches) {
        if let Some(why) = switch.fault_of_line(host) {
            context.warn(msg!("Warning: {}: {}", switch.to_string(), why));
        }
        let switch = switch.to_string();
        match power {
            Power::On => context.out(msg!("{}: on", switch)),
            Power::Off => context.out(msg!("{}: off", switch)),
            Power::Unknown(why) => context.err(msg!("{}: {}", switch, why)),
        }
    }
}

/// Any way can keep the host off, so all are switched on.
fn switch_on(context: Context<'_>, host: &HostName, ways: &[&FencingLevel]) -> CommandResult {
    let system = context.system;
    system.log(&format!("switching {host} on"));
    // A BMC answers only when the outlets are on.
    let mut outlets_first = ways.to_vec();
    outlets_first.sort_by_key(|way| way.needs_power_of_host());
    for way in outlets_first {
        if !context.should_stop() {
            super::give_order(system, way, Order::On);
        }
    }
    let readings = super::read(system, ways);
    print_switches(context, host, &readings);
    let mut answers = readings.iter().flat_map(|reading| &reading.answers);
    if !answers.all(|power| *power == Power::On) {
        return Err(failed(msg!(
            "Not every switch of {} says that it is on. A BMC that has just got its power back may need a minute.",
            host
        )));
    }
    context.out(msg!("{} is on.", host));
    Ok(Exit::Done)
}

fn switch_off(
    context: Context<'_>,
    args: &PowerArgs,
    table: &PowerTable,
    ways: &[&FencingLevel],
) -> CommandResult {
    let host = &args.host;
    if hostname::host(context.system)? == *host {
        let text = msg!("A host cannot switch itself off. Type this on another one.");
        return Err(Failure::new(Exit::Refused, text));
    }
    let is_off = || has_power(&super::read(context.system, ways)) == Some(false);
    let (mut guard, before) = match Guard::for_emptied(context, table, host) {
        // A host that is off cannot show that it is empty.
        Err(refusal) if refusal.exit == Exit::Unreachable && is_off() => {
            context.out(msg!("{} is off.", host));
            return Ok(Exit::Done);
        }
        guarded => guarded?,
    };
    guard.check_no_switch_is_swapped(host)?;
    if !args.yes {
        context.confirm(&msg!(
            "{} runs no domU. Cut its power, without a shutdown? [y/N]",
            host
        ))?;
    }
    // The host has just answered, and is asked again afterwards.
    let has_other_proof = true;
    if super::switch_off(context, ways, has_other_proof, &mut guard)? != SwitchResult::Off {
        return Err(failed(msg!("No switch confirms that {} is off.", host)));
    }
    let after = guard::ask_about_emptied(context, host)
        .map_err(|failure| super::after_switching(failure, host))?;
    super::check_wiring(&before, &after, slice::from_ref(host))?;
    Ok(Exit::Done)
}
