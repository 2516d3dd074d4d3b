//! Asks and switches the power of other hosts, through the fence agents of power-tab.txt.
//!
//! Only a switch that was on, is asked again and says "off" is a proof. What an agent says of its
//! own work is none.

pub(crate) mod checks;
pub(crate) mod command;
pub(crate) mod guard;

use crate::core::fleet::model::{Fleet, NoAnswer};
use crate::core::power::agent::{self, Order};
use crate::core::power::{
    FencingLevel, LevelReading, POWER_TAB, Power, PowerTable, Switch, has_gone_off, has_power,
};
use crate::core::report::advice::Advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, Exit, Failure};
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, join};
use crate::core::report::similar::did_you_mean;
use crate::host::context::Context;
use crate::host::store::power_tab;
use crate::msg;
use crate::system::{Call, CallError, Input, Output, System};
use guard::Guard;
use std::time::Duration;

/// An agent waits 20 seconds for a silent BMC. The one for Redfish would wait for ever.
const STATUS_LIMIT: Duration = Duration::from_secs(30);

/// An agent gives up on a host that stays on after about 30 seconds.
const SWITCH_LIMIT: Duration = Duration::from_secs(90);

const MAX_PARALLEL_AGENTS: usize = 8;

/// What has come of the orders to switch a host off.
#[derive(PartialEq)]
pub(crate) enum SwitchResult {
    Off,
    /// With the reason of each switch that was tried.
    Unconfirmed(Vec<Message>),
}

pub(crate) fn read_table(system: &dyn System) -> CommandResult<PowerTable> {
    power_tab::read(system).map_err(|note| Failure::of_note(Exit::Usage, note))
}

/// The ways of a host, of which it must have one.
pub(crate) fn ways_of<'a>(
    table: &'a PowerTable,
    host: &HostName,
) -> CommandResult<Vec<&'a FencingLevel>> {
    let ways = table.ways_of(host);
    if !ways.is_empty() {
        return Ok(ways);
    }
    let text = msg!("{} has no switch for {}.", POWER_TAB, host);
    let advice = did_you_mean(host.as_str(), &table.hosts())
        .unwrap_or_else(|| Advice::See("man power-tab.txt".to_string()));
    Err(Failure::new(Exit::Usage, text).with_advice(advice))
}

/// Asks all switches of these ways, side by side.
pub(crate) fn read<'a>(system: &dyn System, ways: &[&'a FencingLevel]) -> Vec<LevelReading<'a>> {
    let switches = ways.iter().flat_map(|way| &way.switches);
    let calls: Vec<Call> = switches.map(|switch| call(switch, Order::Status)).collect();
    let mut outputs = system.run_all(&calls, MAX_PARALLEL_AGENTS).into_iter();
    let mut readings = Vec::new();
    for &way in ways {
        let mut answers = Vec::new();
        for (switch, output) in way.switches.iter().zip(&mut outputs) {
            answers.push(match output {
                Ok(output) => switch.power(output.code(), &output.stdout, &output.stderr),
                Err(error) => Power::Unknown(why_not_run(&error)),
            });
        }
        readings.push(LevelReading { way, answers });
    }
    readings
}

/// Tries the ways of one host in order, until its switches say that it is off. Prints why a way
/// has failed. A way must have been seen on, unless `has_other_proof` that the host is off.
pub(crate) fn switch_off<'a>(
    context: Context<'_>,
    ways: &[&'a FencingLevel],
    has_other_proof: bool,
    guard: &mut Guard<'a>,
) -> CommandResult<SwitchResult> {
    let system = context.system;
    let mut reasons = Vec::new();
    let mut earlier = guard.read(ways);
    for (position, way) in ways.iter().enumerate() {
        match guard.allow_order(&way.host) {
            Err(failure) if position > 0 => return Err(after_switching(failure, &way.host)),
            allowed => allowed?,
        }
        if context.should_stop() {
            break;
        }
        context.out(msg!("Switching {} off: {}", way.host, way.to_string()));
        system.log(&format!("switching {} off: {way}", way.host));
        let complaints = give_order(system, way, Order::Off);
        // An agent can fail and have switched all the same.
        let readings = read(system, ways);
        let is_credible = has_other_proof || has_gone_off(&earlier, &readings);
        if is_credible && has_power(&readings) == Some(false) {
            context.out(msg!("{} is off.", way.host));
            system.log(&format!("{} is off", way.host));
            return Ok(SwitchResult::Off);
        }
        for ((switch, power), complaint) in readings[position].switches().zip(complaints) {
            let why = match power {
                Power::Off => msg!("it is off, but that is not enough"),
                Power::On => complaint.unwrap_or_else(|| msg!("it is still on")),
                Power::Unknown(why) => complaint.unwrap_or_else(|| why.clone()),
            };
            let reason = msg!("{}: {}", switch.to_string(), why);
            system.log(&reason.english());
            context.err(reason.clone());
            reasons.push(reason);
        }
        earlier.extend(readings);
    }
    Ok(SwitchResult::Unconfirmed(reasons))
}

/// Corrects a failure that would promise that nothing has changed.
pub(crate) fn after_switching(mut failure: Failure, host: &HostName) -> Failure {
    failure.exit = exit_after_switching(failure.exit);
    let undo = OwnCommand::PowerOn(host).as_fix_if(msg!("{} should have its power back", host));
    failure.with_advice(undo)
}

pub(crate) fn exit_after_switching(exit: Exit) -> Exit {
    match exit {
        Exit::Usage | Exit::Refused | Exit::Unreachable => Exit::Failed,
        other => other,
    }
}

/// Fails if the switching has hit the wrong machine: a host that was to go off answers, or another
/// one no longer does.
pub(crate) fn check_wiring(
    before: &Fleet,
    after: &Fleet,
    switched: &[HostName],
) -> CommandResult<()> {
    for witness in before.witnesses() {
        let is_gone = !after.has_answered(witness)
            && after.no_answer(witness).is_none_or(NoAnswer::is_silence);
        if is_gone && !switched.contains(witness) {
            let text = msg!(
                "{} has fallen silent with the switching. {} may name its switch for {}. No domU was started.",
                witness,
                POWER_TAB,
                join(switched, ", ")
            );
            let mut failure = Failure::new(Exit::Undecided, text);
            for host in switched {
                failure =
                    failure.with_advice(OwnCommand::PowerOn(host).as_fix_if(msg!("that is so")));
            }
            return Err(failure);
        }
    }
    match switched.iter().find(|host| after.has_answered(host)) {
        Some(host) => Err(wrong_switch(host)),
        None => Ok(()),
    }
}

/// The failure for a host that responds after it was switched off.
pub(crate) fn wrong_switch(host: &HostName) -> Failure {
    let text = msg!(
        "{} still responds, although its switch is off. {} may name the switch of another machine, which is off now.",
        host,
        POWER_TAB
    );
    let undo = Advice::If(msg!("that is so"), OwnCommand::PowerOn(host).to_string());
    Failure::new(Exit::Undecided, text).with_advice(undo)
}

/// Gives the order to all switches of a way, and returns for each why it has failed, if it has.
fn give_order(system: &dyn System, way: &FencingLevel, order: Order) -> Vec<Option<Message>> {
    let switches = way.switches.iter();
    let calls: Vec<Call> = switches.clone().map(|switch| call(switch, order)).collect();
    let outputs = system.run_all(&calls, MAX_PARALLEL_AGENTS);
    let complaint = |(switch, output): (&Switch, Result<Output, CallError>)| match output {
        Ok(output) if output.is_success() => None,
        Ok(output) => switch
            .why_read_only()
            .or_else(|| Some(switch.complaint(&output.stdout, &output.stderr))),
        Err(error) => Some(why_not_run(&error)),
    };
    switches.zip(outputs).map(complaint).collect()
}

/// The options that an agent knows. `None` if it does not tell.
pub(crate) fn known_options(system: &dyn System, agent: &str) -> Option<Vec<String>> {
    let output = system.run(&Call::new(agent, ["-o", "metadata"])).ok()?;
    agent::known_options(&output.stdout)
}

fn call(switch: &Switch, order: Order) -> Call {
    let limit = match order {
        Order::Status => STATUS_LIMIT,
        Order::On | Order::Off => SWITCH_LIMIT,
    };
    let no_arguments: [&str; 0] = [];
    Call {
        stdin: Input::Bytes(switch.input(order).into_bytes()),
        // An ipmitool that is left over could switch the host off after the operator has moved on.
        ends_with_children: true,
        ..Call::new(&switch.agent, no_arguments).with_time_limit(limit)
    }
}

/// Leaves out what the agent has printed, which can have a password.
fn why_not_run(error: &CallError) -> Message {
    match error {
        CallError::NotFound(_) => msg!("this agent is not installed"),
        CallError::TimedOut { limit, .. } => msg!("no answer within {} s", limit.as_secs()),
        other => Message::plain(other.to_string()),
    }
}
